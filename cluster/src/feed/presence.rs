//! Decides which relays are alive.
//!
//! A relay connects to only one origin, so the all-to-all failure detector (`detect`) cannot cover
//! it. Instead each origin reports its relays to the leader several times per second. The leader
//! marks a relay down once it has gone unreported for longer than it needs to find another origin.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::command::NodeState;
use crate::id::{Incarnation, NodeId};

#[derive(Debug, Clone, Copy)]
struct LastSeen {
    incarnation: Incarnation,
    at: Instant,
}

/// What an origin knows of the relays.
#[derive(Debug)]
pub(crate) struct Presence {
    /// Silence after which an origin stops reporting a relay.
    suspect_after: Duration,
    /// Time without any report after which a relay is down.
    down_after: Duration,
    /// The relays in the directory, and when each incarnation was first listed.
    known: BTreeMap<NodeId, LastSeen>,
    /// Relays active on this origin.
    local: BTreeMap<NodeId, LastSeen>,
    /// Relays reported by any origin, including this one.
    reported: BTreeMap<NodeId, LastSeen>,
    leader_since: Option<Instant>,
    /// Time of the last call to `set_leader`.
    last_tick: Option<Instant>,
}

/// Records activity of `node`; a newer incarnation replaces an older one.
fn note(
    table: &mut BTreeMap<NodeId, LastSeen>,
    node: NodeId,
    incarnation: Incarnation,
    at: Instant,
) {
    let seen = table.entry(node).or_insert(LastSeen { incarnation, at });
    if incarnation >= seen.incarnation {
        *seen = LastSeen { incarnation, at };
    }
}

impl Presence {
    pub(crate) fn new(suspect_after: Duration) -> Presence {
        // A relay notices a silent origin after `suspect_after`, then needs a few attempts of a few
        // round trips each to find another. 500 ms for those is five intercontinental round trips.
        let down_after = suspect_after.saturating_mul(2).saturating_add(Duration::from_millis(500));
        Presence {
            suspect_after,
            down_after,
            known: BTreeMap::new(),
            local: BTreeMap::new(),
            reported: BTreeMap::new(),
            leader_since: None,
            last_tick: None,
        }
    }

    /// Sets the relays to track.
    pub(crate) fn watch(
        &mut self,
        relays: impl IntoIterator<Item = (NodeId, Incarnation)>,
        now: Instant,
    ) {
        let before = std::mem::take(&mut self.known);
        for (id, incarnation) in relays {
            let same = before.get(&id).filter(|known| known.incarnation == incarnation);
            let at = same.map_or(now, |known| known.at);
            self.known.insert(id, LastSeen { incarnation, at });
        }
        let known = &self.known;
        self.local.retain(|id, _| known.contains_key(id));
        self.reported.retain(|id, _| known.contains_key(id));
    }

    /// Records whether this origin is the leader; call it on every tick. A new leader has no
    /// reports yet, so it restarts the grace period, as does a leader that was stalled.
    pub(crate) fn set_leader(&mut self, leads: bool, now: Instant) {
        let stalled = |last_tick| now.saturating_duration_since(last_tick) > self.suspect_after;
        let since = self.leader_since.filter(|_| !self.last_tick.is_some_and(stalled));
        self.leader_since = leads.then(|| since.unwrap_or(now));
        self.last_tick = Some(now);
    }

    /// Records activity of a relay on this origin.
    pub(crate) fn seen(&mut self, relay: NodeId, incarnation: Incarnation, now: Instant) {
        if self.known.contains_key(&relay) {
            note(&mut self.local, relay, incarnation, now);
        }
    }

    /// The relays recently active on this origin.
    pub(crate) fn present(&self, now: Instant) -> Vec<(NodeId, Incarnation)> {
        let fresh = |seen: &LastSeen| now.saturating_duration_since(seen.at) <= self.suspect_after;
        let fresh = self.local.iter().filter(|(_, seen)| fresh(seen));
        fresh.map(|(id, seen)| (*id, seen.incarnation)).collect()
    }

    /// Records an origin's report.
    pub(crate) fn record_report(&mut self, relays: &[(NodeId, Incarnation)], now: Instant) {
        for (relay, incarnation) in relays {
            if self.known.contains_key(relay) {
                note(&mut self.reported, *relay, *incarnation, now);
            }
        }
    }

    /// The state change that the leader should propose for a relay listed as `state`, if any.
    pub(crate) fn verdict(
        &self,
        relay: NodeId,
        state: NodeState,
        now: Instant,
    ) -> Option<(Incarnation, NodeState)> {
        let (leader_since, known) = (self.leader_since?, self.known.get(&relay)?);
        let seen = self.reported.get(&relay);
        let seen = seen.filter(|seen| seen.incarnation == known.incarnation);
        let since = |at: Instant| now.saturating_duration_since(at);
        match (state, seen) {
            (NodeState::Down, Some(seen)) => {
                let fresh = since(seen.at) <= self.suspect_after;
                fresh.then_some((known.incarnation, NodeState::Up))
            }
            (NodeState::Down, None) => None,
            (NodeState::Up | NodeState::Draining, seen) => {
                let last = seen.map_or(known.at, |seen| seen.at.max(known.at)).max(leader_since);
                let gone = since(last) > self.down_after;
                gone.then_some((known.incarnation, NodeState::Down))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "tests need a start time")]

    use super::*;

    const RELAY: NodeId = NodeId(7);
    const INCARNATION: Incarnation = Incarnation(2);

    fn leader(start: Instant) -> Presence {
        let mut presence = Presence::new(Duration::from_millis(300));
        presence.set_leader(true, start);
        presence.watch([(RELAY, INCARNATION)], start);
        presence
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_relay_that_switches_origins_in_time_is_not_marked_down() {
        let start = Instant::now();
        let mut presence = leader(start);
        presence.record_report(&[(RELAY, INCARNATION)], start + ms(5_000));
        let silent = start + ms(6_000);
        assert_eq!(presence.verdict(RELAY, NodeState::Up, silent), None);
        presence.record_report(&[(RELAY, INCARNATION)], silent);
        assert_eq!(presence.verdict(RELAY, NodeState::Up, silent + ms(1_100)), None);
        let down = Some((INCARNATION, NodeState::Down));
        assert_eq!(presence.verdict(RELAY, NodeState::Up, silent + ms(1_101)), down);
        assert_eq!(presence.verdict(RELAY, NodeState::Draining, silent + ms(1_101)), down);
    }

    #[test]
    fn a_down_relay_is_marked_up_only_on_a_recent_report() {
        let start = Instant::now();
        let mut presence = leader(start);
        assert_eq!(presence.verdict(RELAY, NodeState::Down, start + ms(1)), None);
        presence.record_report(&[(RELAY, INCARNATION)], start + ms(10));
        let up = Some((INCARNATION, NodeState::Up));
        assert_eq!(presence.verdict(RELAY, NodeState::Down, start + ms(20)), up);
        assert_eq!(presence.verdict(RELAY, NodeState::Down, start + ms(400)), None);
    }

    #[test]
    fn a_new_leader_and_a_new_incarnation_get_a_grace_period() {
        let start = Instant::now();
        let mut presence = leader(start);
        presence.set_leader(false, start + ms(10));
        assert_eq!(presence.verdict(RELAY, NodeState::Up, start + ms(9_000)), None);
        presence.set_leader(true, start + ms(9_000));
        assert_eq!(presence.verdict(RELAY, NodeState::Up, start + ms(10_000)), None);
        assert!(presence.verdict(RELAY, NodeState::Up, start + ms(10_101)).is_some());
        let restarted = Incarnation(3);
        presence.watch([(RELAY, restarted)], start + ms(20_000));
        // Reports about the previous incarnation are ignored.
        presence.record_report(&[(RELAY, INCARNATION)], start + ms(20_900));
        assert_eq!(presence.verdict(RELAY, NodeState::Up, start + ms(21_000)), None);
        let down = Some((restarted, NodeState::Down));
        assert_eq!(presence.verdict(RELAY, NodeState::Up, start + ms(21_101)), down);
    }

    #[test]
    fn a_stalled_leader_restarts_the_grace_period() {
        let start = Instant::now();
        let mut presence = leader(start);
        presence.set_leader(true, start + ms(200));
        assert!(presence.verdict(RELAY, NodeState::Up, start + ms(1_101)).is_some());
        presence.set_leader(true, start + ms(9_000));
        assert_eq!(presence.verdict(RELAY, NodeState::Up, start + ms(10_000)), None);
        assert!(presence.verdict(RELAY, NodeState::Up, start + ms(10_101)).is_some());
    }

    #[test]
    fn an_origin_reports_only_known_active_relays() {
        let start = Instant::now();
        let mut presence = leader(start);
        presence.seen(RELAY, INCARNATION, start);
        presence.seen(NodeId(99), INCARNATION, start);
        assert_eq!(presence.present(start + ms(300)), [(RELAY, INCARNATION)]);
        assert!(presence.present(start + ms(301)).is_empty());
        presence.record_report(&[(NodeId(99), INCARNATION)], start);
        presence.watch([], start);
        assert!(presence.present(start).is_empty() && presence.reported.is_empty());
    }
}
