//! Orders the origins that a relay asks for a feed.
//!
//! Origins that are up rank first, then those in the relay's region; recently failed ones rank
//! last. Each relay breaks ties differently, so that relays spread over the origins, also after one
//! dies.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::command::{NodeState, Role};
use crate::id::{NodeId, Region};
use crate::identity::Peer;
use crate::view::View;

/// How long a failed origin ranks last: longer than a restart, but short enough that a relay soon
/// returns to its own region.
const FAILED_FOR: Duration = Duration::from_secs(5);

/// Placeholder for whichever node answers at an address; real ids start at 1.
pub(crate) const ANY_NODE: NodeId = NodeId(0);

/// Origins that failed recently.
#[derive(Debug, Default)]
pub(crate) struct Failures(BTreeMap<NodeId, Instant>);

impl Failures {
    pub(crate) fn note(&mut self, origin: NodeId, now: Instant) {
        self.0.retain(|_, at| now.saturating_duration_since(*at) < FAILED_FOR);
        self.0.insert(origin, now);
    }

    fn has(&self, origin: NodeId, now: Instant) -> bool {
        let at = self.0.get(&origin);
        at.is_some_and(|at| now.saturating_duration_since(*at) < FAILED_FOR)
    }
}

/// A relay's inputs to the ordering.
pub(crate) struct Context<'a> {
    pub(crate) me: NodeId,
    pub(crate) region: &'a Region,
    pub(crate) view: &'a View,
    /// The origins that it received when it joined.
    pub(crate) peers: &'a [Peer],
    /// Origins that have connected to it. After a restore it knows no other.
    pub(crate) callers: &'a [Peer],
    /// The seed address, for when all origins have moved.
    pub(crate) seed: Option<&'a str>,
    pub(crate) failures: &'a Failures,
    /// Its current origin, which is excluded.
    pub(crate) current: Option<NodeId>,
}

/// The origins in the order in which they should be asked.
pub(crate) fn candidates(context: &Context<'_>, now: Instant) -> Vec<Peer> {
    let known = context.view.nodes().filter(|node| node.info.role == Role::Origin);
    let known = known.map(|node| {
        let rank = match node.state() {
            NodeState::Up => 0,
            NodeState::Draining => 1,
            // It may have returned without this relay learning of it.
            NodeState::Down => 2,
        };
        let remote = node.info.region != *context.region;
        let peer = Peer { node: node.info.id, address: node.info.address.clone() };
        (rank, remote, peer)
    });
    let is_unknown = |peer: &&Peer| {
        context.view.node(peer.node).is_none() && !context.view.is_removed(peer.node)
    };
    let initial = context.peers.iter().filter(is_unknown).map(|peer| (2, true, peer.clone()));
    let callers = context.callers.iter().filter(is_unknown).map(|peer| (0, false, peer.clone()));
    let mut all: Vec<_> = known.chain(initial).chain(callers).collect();
    // Another origin may have the address of one that has failed.
    let is_expected_at =
        |at: &str, peer: &Peer| peer.address == at && !context.failures.has(peer.node, now);
    let seed = context.seed.filter(|at| !all.iter().any(|(_, _, peer)| is_expected_at(at, peer)));
    all.extend(seed.map(|at| (3, true, Peer { node: ANY_NODE, address: at.to_owned() })));
    all.retain(|(_, _, peer)| !peer.address.is_empty() && Some(peer.node) != context.current);
    all.sort_by_key(|(rank, remote, peer)| {
        let failed = context.failures.has(peer.node, now);
        (failed, *rank, *remote, spread(context.me, peer.node), peer.node)
    });
    all.into_iter().map(|(_, _, peer)| peer).collect()
}

/// SplitMix64 of both ids, which gives each relay its own order.
fn spread(relay: NodeId, origin: NodeId) -> u64 {
    let mix = |seed: u64| {
        let mut z = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    };
    mix(mix(relay.0) ^ origin.0)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "tests need a start time")]

    use super::*;
    use crate::command::{Command, NodeInfo};
    use crate::id::{Incarnation, NodeName};
    use crate::state::State;

    fn info(id: u64, role: Role, region: &str) -> NodeInfo {
        NodeInfo {
            id: NodeId(id),
            name: NodeName::parse("n").unwrap(),
            role,
            region: Region::parse(region).unwrap(),
            address: format!("10.0.0.{id}:4443"),
            http: vec![],
            capacity_mbps: 0,
            incarnation: Incarnation(1),
        }
    }

    fn view(nodes: &[(u64, Role, &str, NodeState)]) -> View {
        let mut state = State::default();
        for (id, role, region, now) in nodes {
            state.apply(1, &Command::PutNode(info(*id, *role, region)));
            let (id, incarnation) = (NodeId(*id), Incarnation(1));
            state.apply(1, &Command::SetNodeState { id, incarnation, state: *now });
        }
        state.directory().into()
    }

    fn order(me: u64, view: &View, failures: &Failures, current: Option<u64>) -> Vec<u64> {
        let context = Context {
            me: NodeId(me),
            region: &Region::parse("eu").unwrap(),
            view,
            peers: &[],
            callers: &[],
            seed: None,
            failures,
            current: current.map(NodeId),
        };
        candidates(&context, Instant::now()).iter().map(|peer| peer.node.0).collect()
    }

    #[test]
    fn live_nearby_origins_rank_first_and_recently_failed_ones_last() {
        use NodeState::{Down, Draining, Up};
        let origin = Role::Origin;
        let view = view(&[
            (1, origin, "us", Up),
            (2, origin, "eu", Up),
            (3, origin, "eu", Down),
            (4, origin, "eu", Draining),
            (9, Role::Relay, "eu", Up),
        ]);
        let mut failures = Failures::default();
        assert_eq!(order(9, &view, &failures, None), [2, 1, 4, 3]);
        assert_eq!(order(9, &view, &failures, Some(2)), [1, 4, 3]);
        failures.note(NodeId(2), Instant::now());
        assert_eq!(order(9, &view, &failures, None), [1, 4, 3, 2]);
    }

    #[test]
    fn initial_peers_and_the_seed_address_are_fallbacks() {
        let peers =
            [7, 8].map(|id| Peer { node: NodeId(id), address: format!("10.0.0.{id}:4443") });
        let mut state = State::default();
        state.apply(1, &Command::PutNode(info(8, Role::Origin, "us")));
        state.apply(2, &Command::RemoveNode { id: NodeId(8) });
        let view = View::from(state.directory());
        let (failures, region) = (Failures::default(), Region::parse("eu").unwrap());
        let context = Context {
            me: NodeId(9),
            region: &region,
            view: &view,
            peers: &peers,
            callers: &[],
            seed: None,
            failures: &failures,
            current: None,
        };
        assert_eq!(candidates(&context, Instant::now()), [peers[0].clone()]);
        let moved = |seed| candidates(&Context { seed: Some(seed), ..context }, Instant::now());
        let any_node = Peer { node: ANY_NODE, address: "10.1.0.1:4443".into() };
        assert_eq!(moved("10.1.0.1:4443"), [peers[0].clone(), any_node]);
        assert_eq!(moved(&peers[0].address), [peers[0].clone()], "no duplicate address");

        let mut failed = Failures::default();
        failed.note(peers[0].node, Instant::now());
        let replaced = Context { seed: Some(&peers[0].address), failures: &failed, ..context };
        let at_its_address = Peer { node: ANY_NODE, ..peers[0].clone() };
        assert_eq!(candidates(&replaced, Instant::now()), [at_its_address, peers[0].clone()]);

        let callers = [Peer { node: NodeId(10_001), address: "10.2.0.1:4443".into() }];
        let called = candidates(&Context { callers: &callers, ..context }, Instant::now());
        assert_eq!(called, [callers[0].clone(), peers[0].clone()]);
    }

    #[test]
    fn relays_spread_over_the_origins() {
        let origins: Vec<_> = (1..=3).map(|id| (id, Role::Origin, "us", NodeState::Up)).collect();
        let view = view(&origins);
        let mut first = BTreeMap::new();
        for relay in 100..400 {
            let order = order(relay, &view, &Failures::default(), None);
            *first.entry(order[0]).or_insert(0) += 1;
        }
        assert!(first.values().all(|count| (60..140).contains(count)), "{first:?}");
    }
}
