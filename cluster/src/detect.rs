//! The failure detector for origins, based on local activity and peers' reports.
//!
//! A peer that is silent for `suspect_after` is suspected. It is confirmed dead once a second live
//! node suspects it too, so that one broken link marks no node down. If no second node is left,
//! suspicion is enough.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::id::{Incarnation, NodeId};

/// Timings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DetectorOptions {
    /// The peers' keep-alive interval, which sets the detector's resolution.
    pub keep_alive: Duration,
    /// Silence after which a peer is suspected. Three keep-alives tolerate one lost and one late.
    pub suspect_after: Duration,
}

impl Default for DetectorOptions {
    fn default() -> Self {
        Self { keep_alive: Duration::from_millis(100), suspect_after: Duration::from_millis(300) }
    }
}

impl DetectorOptions {
    /// How long a peer's suspicion counts without being repeated; peers repeat it at each
    /// keep-alive.
    fn suspicion_lasts(&self) -> Duration {
        self.suspect_after.max(self.keep_alive * 3)
    }
}

/// A peer's health.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Health {
    /// It is responsive.
    Alive,
    /// It is silent; this is reported to the leader.
    Suspect,
    /// It is silent for another node too; the leader marks it down.
    Confirmed,
}

/// A change in a peer's health.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Change {
    /// The peer.
    pub peer: NodeId,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Its new health.
    pub health: Health,
}

#[derive(Debug)]
struct Peer {
    incarnation: Incarnation,
    last_active: Instant,
    /// The nodes that suspect it, and when each last reported that.
    suspected_by: BTreeMap<NodeId, Instant>,
    reported: Health,
}

/// The detector of one node.
#[derive(Debug)]
pub struct Detector {
    options: DetectorOptions,
    peers: BTreeMap<NodeId, Peer>,
    polled: Instant,
}

impl Detector {
    /// Creates a detector without peers.
    #[must_use]
    pub fn new(options: DetectorOptions, now: Instant) -> Self {
        Self { options, peers: BTreeMap::new(), polled: now }
    }

    /// Sets the peers to monitor, excluding this node. New peers and new incarnations count as
    /// active now.
    pub fn watch(&mut self, peers: impl IntoIterator<Item = (NodeId, Incarnation)>, now: Instant) {
        let mut old = std::mem::take(&mut self.peers);
        for (id, incarnation) in peers {
            let known = old.remove(&id).filter(|peer| peer.incarnation >= incarnation);
            let peer = known.unwrap_or_else(|| Peer {
                incarnation,
                last_active: now,
                suspected_by: BTreeMap::new(),
                reported: Health::Alive,
            });
            self.peers.insert(id, peer);
        }
    }

    /// Records activity of this incarnation of the peer.
    pub fn heard(&mut self, peer: NodeId, incarnation: Incarnation, now: Instant) {
        let Some(peer) = self.peers.get_mut(&peer) else { return };
        if incarnation < peer.incarnation {
            return;
        }
        if incarnation > peer.incarnation {
            peer.incarnation = incarnation;
            peer.suspected_by.clear();
        }
        peer.last_active = peer.last_active.max(now);
    }

    /// Records that `observer` suspects this incarnation of the peer.
    pub fn suspicion_from(
        &mut self,
        observer: NodeId,
        peer: NodeId,
        incarnation: Incarnation,
        now: Instant,
    ) {
        // Ignore unknown observers, and reports of a node about itself.
        if observer == peer || !self.peers.contains_key(&observer) {
            return;
        }
        if let Some(peer) = self.peers.get_mut(&peer)
            && peer.incarnation == incarnation
        {
            peer.suspected_by.insert(observer, now);
        }
    }

    /// Records that `observer` no longer suspects the peer.
    pub fn suspicion_ends(&mut self, observer: NodeId, peer: NodeId) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.suspected_by.remove(&observer);
        }
    }

    /// The peer's health; `None` if it is not monitored.
    #[must_use]
    pub fn health(&self, peer: NodeId, now: Instant) -> Option<Health> {
        self.peers.get(&peer).map(|known| self.evaluate(peer, known, now))
    }

    /// The peer's last activity; `None` if it is not monitored.
    #[must_use]
    pub fn heard_at(&self, peer: NodeId) -> Option<Instant> {
        self.peers.get(&peer).map(|known| known.last_active)
    }

    fn is_silent(&self, peer: &Peer, now: Instant) -> bool {
        now.saturating_duration_since(peer.last_active) >= self.options.suspect_after
    }

    fn evaluate(&self, id: NodeId, peer: &Peer, now: Instant) -> Health {
        if !self.is_silent(peer, now) {
            return Health::Alive;
        }
        let mut others = (self.peers.iter())
            .filter(|(other, state)| **other != id && !self.is_silent(state, now))
            .map(|(other, _)| other)
            .peekable();
        let alone = others.peek().is_none();
        let second = others.any(|other| {
            peer.suspected_by.get(other).is_some_and(|at| {
                now.saturating_duration_since(*at) < self.options.suspicion_lasts()
            })
        });
        if alone || second { Health::Confirmed } else { Health::Suspect }
    }

    /// Returns the changes since the last call. Call it at least every `keep_alive`.
    pub fn poll(&mut self, now: Instant) -> Vec<Change> {
        // If this process was stalled (SIGSTOP, a suspended machine), the silence says nothing
        // about its peers.
        let gap = now.saturating_duration_since(self.polled);
        if gap >= self.options.suspect_after {
            for peer in self.peers.values_mut() {
                peer.last_active = now;
                peer.suspected_by.clear();
            }
        }
        self.polled = self.polled.max(now);
        let mut changes = Vec::new();
        for (id, peer) in &self.peers {
            let health = self.evaluate(*id, peer, now);
            if health != peer.reported {
                changes.push(Change { peer: *id, incarnation: peer.incarnation, health });
            }
        }
        for change in &changes {
            if let Some(peer) = self.peers.get_mut(&change.peer) {
                peer.reported = change.health;
            }
        }
        changes
    }

    /// The peers that this node suspects, to be reported at each keep-alive.
    pub fn suspected(&self, now: Instant) -> impl Iterator<Item = (NodeId, Incarnation)> {
        (self.peers.iter())
            .filter(move |(_, peer)| self.is_silent(peer, now))
            .map(|(id, peer)| (*id, peer.incarnation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Incarnation = Incarnation(1);

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    #[allow(clippy::disallowed_methods, reason = "tests need a start time")]
    fn watching(peers: &[u64]) -> (Detector, Instant) {
        let now = Instant::now();
        let mut detector = Detector::new(DetectorOptions::default(), now);
        detector.watch(peers.iter().map(|id| (NodeId(*id), ONE)), now);
        (detector, now)
    }

    /// Advances time in keep-alive steps, with keep-alives from the peers in `alive`.
    fn pass(detector: &mut Detector, from: Instant, to: Instant, alive: &[u64]) -> Vec<Change> {
        let mut changes = Vec::new();
        let mut now = from;
        while now < to {
            now += ms(100);
            for id in alive {
                detector.heard(NodeId(*id), ONE, now);
            }
            changes.extend(detector.poll(now));
        }
        changes
    }

    fn change(peer: u64, health: Health) -> Change {
        Change { peer: NodeId(peer), incarnation: ONE, health }
    }

    #[test]
    fn a_silent_peer_is_confirmed_by_a_second_observer_and_not_before() {
        let (mut detector, t) = watching(&[2, 3]);
        let changes = pass(&mut detector, t, t + ms(300), &[3]);
        assert_eq!(changes, [change(2, Health::Suspect)]);
        assert_eq!(pass(&mut detector, t + ms(300), t + ms(2000), &[3]), []);
        let now = t + ms(2000);
        assert_eq!(detector.suspected(now).collect::<Vec<_>>(), [(NodeId(2), ONE)]);
        detector.suspicion_from(NodeId(3), NodeId(2), ONE, now);
        assert_eq!(detector.poll(now), [change(2, Health::Confirmed)]);
        detector.heard(NodeId(2), ONE, now);
        assert_eq!(detector.poll(now), [change(2, Health::Alive)]);
    }

    #[test]
    fn the_last_observer_decides_alone() {
        let (mut detector, t) = watching(&[2]);
        let changes = pass(&mut detector, t, t + ms(300), &[]);
        assert_eq!(changes, [change(2, Health::Confirmed)]);
        let (mut detector, t) = watching(&[2, 3]);
        let changes = pass(&mut detector, t, t + ms(300), &[]);
        assert_eq!(changes, [change(2, Health::Confirmed), change(3, Health::Confirmed)]);
    }

    #[test]
    fn stale_retracted_and_invalid_suspicions_do_not_count() {
        let (mut detector, t) = watching(&[2, 3]);
        detector.suspicion_from(NodeId(3), NodeId(2), ONE, t);
        let changes = pass(&mut detector, t, t + ms(400), &[3]);
        assert_eq!(changes, [change(2, Health::Suspect)], "the report predates the silence");
        let now = t + ms(400);
        detector.suspicion_from(NodeId(9), NodeId(2), ONE, now);
        detector.suspicion_from(NodeId(2), NodeId(2), ONE, now);
        detector.suspicion_from(NodeId(3), NodeId(2), Incarnation(7), now);
        assert_eq!(detector.poll(now), []);
        detector.suspicion_from(NodeId(3), NodeId(2), ONE, now);
        detector.suspicion_ends(NodeId(3), NodeId(2));
        assert_eq!(detector.poll(now), []);
    }

    #[test]
    fn a_stalled_node_suspects_no_peer() {
        let (mut detector, t) = watching(&[2, 3]);
        assert_eq!(pass(&mut detector, t, t + ms(200), &[2, 3]), []);
        let resumed = t + ms(10_000);
        assert_eq!(detector.poll(resumed), []);
        assert_eq!(pass(&mut detector, resumed, resumed + ms(1000), &[2, 3]), []);
    }

    #[test]
    fn a_new_incarnation_clears_all_suspicions() {
        let (mut detector, t) = watching(&[2, 3]);
        pass(&mut detector, t, t + ms(300), &[3]);
        let now = t + ms(300);
        detector.suspicion_from(NodeId(3), NodeId(2), ONE, now);
        detector.heard(NodeId(2), Incarnation(2), now);
        let changes = detector.poll(now);
        let two = Incarnation(2);
        let alive = Change { peer: NodeId(2), incarnation: two, health: Health::Alive };
        assert_eq!(changes, [alive]);
        detector.heard(NodeId(2), ONE, now + ms(250));
        detector.heard(NodeId(3), ONE, now + ms(250));
        assert_eq!(detector.health(NodeId(2), now + ms(300)), Some(Health::Suspect));
        assert_eq!(detector.health(NodeId(9), now), None);
    }
}
