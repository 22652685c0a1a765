//! The cluster's time: the median of the origins' clocks.
//!
//! Another node's clock is kept as its distance from this node's monotonic clock, so a jump of this
//! node's system clock moves only its own reading.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{NodeId, WallTime};

/// A clock that is further from the cluster's time is a fault.
const OFFSET_MAX_MS: u64 = 1_000;
/// Within this of the median, a node uses its own clock, which has no jitter from round trips.
const NOISE_MS: u64 = 50;
/// A reading is wrong by at most half its round trip, which this keeps well below a fault.
pub(crate) const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);
/// An origin that has not answered for this long no longer counts.
const READING_LIFETIME: Duration = Duration::from_secs(3);
/// The fewest clocks among which a wrong one is outvoted.
const CLOCKS_MIN: usize = 3;
/// A leader that has not read a majority's clocks after this long stamps batches with what it has.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(3);

/// A node's answer when it is asked for the time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Reading {
    /// Its system clock.
    own: WallTime,
    /// The cluster's time, as it knows it.
    cluster: WallTime,
    /// Whether a majority of origins is behind `cluster`.
    is_agreed: bool,
}

/// This node's two clocks, read together.
#[derive(Clone, Copy)]
pub(crate) struct Now {
    pub(crate) instant: Instant,
    pub(crate) system: WallTime,
}

/// An origin whose clock is more than a second from the cluster's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct WrongClock {
    /// The origin's id.
    #[schemars(with = "u64")]
    pub node: NodeId,
    /// How far its clock is ahead, in milliseconds; negative if it is behind.
    pub offset_ms: i64,
    /// Whether a majority of origins agrees on the time. If not, the cluster's time is one origin's,
    /// and may be the wrong one.
    pub outvoted: bool,
}

/// The origins after a round of comparisons.
pub(crate) struct Round {
    /// All of them, also those that are down. Empty while this node does not know them.
    pub(crate) origins: BTreeSet<NodeId>,
    pub(crate) leader: Option<NodeId>,
    /// How many of them run a version that does not tell its time.
    pub(crate) older: usize,
}

/// What a clock showed, or would have shown, at [`Clocks::start`], in milliseconds since 1970.
type Base = i64;

struct Peer {
    base: Base,
    /// The cluster's time, if that origin knows an agreed one.
    agreed: Option<Base>,
    read_at: Instant,
}

/// What one node knows of the origins' clocks.
pub(crate) struct Clocks {
    me: NodeId,
    start: Instant,
    peers: BTreeMap<NodeId, Peer>,
    /// The last time that had a majority. It stands in for the clocks that do not answer.
    agreed: Option<Base>,
    /// The origin whose clock decides, in a cluster that is too small to outvote one.
    decider: Option<NodeId>,
    /// Since when this node has led without a break.
    leads_since: Option<Instant>,
    is_settled: bool,
}

impl Clocks {
    pub(crate) fn new(me: NodeId, start: Instant) -> Self {
        Self {
            me,
            start,
            peers: BTreeMap::new(),
            agreed: None,
            decider: None,
            leads_since: None,
            is_settled: false,
        }
    }

    /// The cluster's time.
    pub(crate) fn time(&self, now: Now) -> WallTime {
        let time = self.cluster_base(now).saturating_add(self.elapsed_ms(now.instant));
        WallTime(u64::try_from(time).unwrap_or(0))
    }

    /// Whether this node has compared clocks, as far as it can. A leader stamps nothing before.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_settled
    }

    pub(crate) fn reading(&self, now: Now) -> Reading {
        Reading { own: now.system, cluster: self.time(now), is_agreed: self.agreed.is_some() }
    }

    /// Takes another origin's answer to a request that was sent at `asked`.
    pub(crate) fn record(&mut self, node: NodeId, reading: Reading, asked: Instant, now: Instant) {
        let Some(read_at) = midpoint(asked, now) else { return };
        let agreed = reading.is_agreed.then(|| self.base_of(reading.cluster, read_at));
        self.peers.insert(node, Peer { base: self.base_of(reading.own, read_at), agreed, read_at });
    }

    /// On a relay: takes the cluster's time from its origin's answer.
    pub(crate) fn follow(&mut self, reading: Reading, asked: Instant, now: Instant) {
        let Some(read_at) = midpoint(asked, now) else { return };
        self.agreed = Some(self.base_of(reading.cluster, read_at));
        self.is_settled = true;
    }

    /// On an origin: draws the conclusions from a round's answers.
    pub(crate) fn conclude(&mut self, round: &Round, now: Now) {
        let Round { origins, leader, older } = round;
        self.peers.retain(|node, _| origins.contains(node));
        if origins.len() < CLOCKS_MIN {
            self.agreed = None;
            self.decider = Some(leader.unwrap_or(self.me));
            self.is_settled |= !origins.is_empty();
            return;
        }
        self.decider = None;
        let majority = origins.len() / 2 + 1;
        self.agreed = self.agreement(majority, now);
        let leads_since = self.leads_since.unwrap_or(now.instant);
        self.leads_since = (*leader == Some(self.me)).then_some(leads_since);
        let has_waited = now.instant.saturating_duration_since(leads_since) >= LEADER_WAIT_MAX;
        let has_asked_enough = self.clocks(now).count() + older >= majority;
        self.is_settled |= has_asked_enough || has_waited;
    }

    /// The time that a majority is behind, now or by an earlier round of any origin.
    fn agreement(&self, majority: usize, now: Now) -> Option<Base> {
        let base = self.cluster_base(now);
        let is_near = |(_, clock): &(NodeId, Base)| clock.abs_diff(base) <= OFFSET_MAX_MS;
        let has_majority = self.clocks(now).filter(is_near).count() >= majority;
        let has_median = self.clocks(now).count() >= CLOCKS_MIN.max(majority);
        if has_majority || has_median || self.agreed.is_some() {
            return Some(base);
        }
        self.fresh_peers(now.instant).find_map(|(_, peer)| peer.agreed)
    }

    /// How far this node's system clock is ahead of the cluster's time, in milliseconds.
    pub(crate) fn own_offset_ms(&self, now: Now) -> i64 {
        self.base_of(now.system, now.instant).saturating_sub(self.cluster_base(now))
    }

    /// The clocks, among this node's and those that it has read, that are too far off.
    pub(crate) fn wrong_clocks(&self, now: Now) -> Vec<WrongClock> {
        let base = self.cluster_base(now);
        let outvoted = self.agreed.is_some();
        let wrong = self.clocks(now).filter(|(_, clock)| clock.abs_diff(base) > OFFSET_MAX_MS);
        let describe = |(node, clock): (NodeId, Base)| WrongClock {
            node,
            offset_ms: clock.saturating_sub(base),
            outvoted,
        };
        wrong.map(describe).collect()
    }

    fn cluster_base(&self, now: Now) -> Base {
        let own = self.base_of(now.system, now.instant);
        let mut bases: Vec<Base> = self.clocks(now).map(|(_, base)| base).collect();
        let base = match (self.decider, self.agreed) {
            (Some(decider), _) => {
                let clock = self.clocks(now).find(|(node, _)| *node == decider);
                clock.map_or(own, |(_, base)| base)
            }
            (None, agreed) if bases.len() >= CLOCKS_MIN => median(bases, agreed.unwrap_or(own)),
            (None, Some(agreed)) => {
                bases.push(agreed);
                median(bases, agreed)
            }
            // Nothing tells which is right. A lot that closes late does less harm than an early one.
            (None, None) => bases.into_iter().min().unwrap_or(own),
        };
        if base.abs_diff(own) <= NOISE_MS { own } else { base }
    }

    /// This node's clock, and those of the origins that answer.
    fn clocks(&self, now: Now) -> impl Iterator<Item = (NodeId, Base)> {
        let own = (self.me, self.base_of(now.system, now.instant));
        let peers = self.fresh_peers(now.instant).map(|(node, peer)| (*node, peer.base));
        std::iter::once(own).chain(peers)
    }

    fn fresh_peers(&self, now: Instant) -> impl Iterator<Item = (&NodeId, &Peer)> {
        let is_fresh =
            move |peer: &Peer| now.saturating_duration_since(peer.read_at) <= READING_LIFETIME;
        self.peers.iter().filter(move |(_, peer)| is_fresh(peer))
    }

    fn base_of(&self, time: WallTime, at: Instant) -> Base {
        i64::try_from(time.0).unwrap_or(i64::MAX).saturating_sub(self.elapsed_ms(at))
    }

    fn elapsed_ms(&self, at: Instant) -> i64 {
        i64::try_from(at.saturating_duration_since(self.start).as_millis()).unwrap_or(i64::MAX)
    }
}

/// When the other node most likely read its clock; `None` if the answer took too long to tell.
fn midpoint(asked: Instant, answered: Instant) -> Option<Instant> {
    let round_trip = answered.saturating_duration_since(asked);
    (round_trip <= ROUND_TRIP_MAX).then(|| asked + round_trip / 2)
}

/// Of two middle values it takes the one nearer to `tie_break`: their mean would be no clock's time.
fn median(mut bases: Vec<Base>, tie_break: Base) -> Base {
    bases.sort_unstable();
    let middle = [bases.len().saturating_sub(1) / 2, bases.len() / 2];
    let middle = middle.into_iter().filter_map(|index| bases.get(index).copied());
    middle.min_by_key(|base| base.abs_diff(tie_break)).unwrap_or(tie_break)
}

#[cfg(test)]
mod tests;
