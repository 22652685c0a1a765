//! Where the origins stand: the region that should have the leader, and what a layout cannot survive.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::id::{NodeId, Region};
use crate::view::View;

/// The shared value with the name of the region that the operator prefers.
pub(crate) const LEADER_REGION: &str = "leader-region";

impl View {
    /// The region in which the leader should be, if the operator has named one.
    #[doc(hidden)]
    #[must_use]
    pub fn leader_region(&self) -> Option<&str> {
        self.shared(LEADER_REGION).and_then(|name| str::from_utf8(name).ok())
    }

    /// False if no region is preferred.
    pub(crate) fn is_in_leader_region(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| Some(node.info.region.as_str()) == self.leader_region())
    }
}

/// A warning for each region without which the other voters are no majority. A cluster in a single
/// region gets none, as nothing of it would be left to go on.
pub(crate) fn region_warnings(view: &View, voters: &BTreeSet<NodeId>) -> Vec<String> {
    let regions: BTreeSet<&Region> = view.nodes().map(|node| &node.info.region).collect();
    if regions.len() < 2 {
        return Vec::new();
    }
    let mut votes: BTreeMap<&Region, usize> = BTreeMap::new();
    for node in voters.iter().filter_map(|voter| view.node(*voter)) {
        *votes.entry(&node.info.region).or_default() += 1;
    }
    let all = voters.len();
    let warning = |(region, count)| {
        format!(
            "the region {region} has {count} of {all} votes: if it fails, no region takes bids or \
             new publishers. Five origins in three regions survive the loss of any one"
        )
    };
    votes.into_iter().filter(|(_, count)| count * 2 >= all).map(warning).collect()
}

/// A warning if a leader's `lease` could end between two answers of a voter that is this far away.
pub(crate) fn distance_warning(
    name: &str,
    round_trip: Duration,
    lease: Duration,
) -> Option<String> {
    // The next heartbeat leaves when the last is answered, and a lease counts from its leaving.
    if round_trip * 2 < lease {
        return None;
    }
    let millis = round_trip.as_millis();
    let needed = (millis * 3).next_multiple_of(100);
    Some(format!(
        "the round trip to {name} takes {millis} ms, which delays bids and elections: set [cluster] \
         election_min = \"{}ms\" and election_max = \"{needed}ms\" on all origins",
        needed / 2
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, NodeInfo, Role};
    use crate::id::{Incarnation, NodeName};
    use crate::state::State;

    /// Each letter is a node's region: a capital for an origin.
    fn regions_warned_of(nodes: &str) -> String {
        let (mut state, mut voters) = (State::default(), BTreeSet::new());
        for (id, letter) in (1..).zip(nodes.chars()) {
            let role = if letter.is_uppercase() { Role::Origin } else { Role::Relay };
            voters.extend((role == Role::Origin).then_some(NodeId(id)));
            let info = NodeInfo {
                id: NodeId(id),
                name: NodeName::parse("n").unwrap(),
                role,
                region: Region::parse(&letter.to_lowercase().to_string()).unwrap(),
                address: String::new(),
                http: Vec::new(),
                capacity_mbps: 0,
                incarnation: Incarnation(1),
            };
            state.apply(id, &Command::PutNode(info));
        }
        let warnings = region_warnings(&state.directory().into(), &voters);
        warnings.iter().filter_map(|warning| warning.split(' ').nth(2)).collect()
    }

    #[test]
    fn a_region_is_named_if_the_others_are_no_majority() {
        for (nodes, named) in [
            ("AAAa", ""),
            ("AAAb", "a"),
            ("AAB", "a"),
            ("AABB", "ab"),
            ("AABC", "a"),
            ("ABC", ""),
            ("AABBCccc", ""),
            ("ABBBC", "b"),
        ] {
            assert_eq!(regions_warned_of(nodes), named, "{nodes}");
        }
    }

    #[test]
    fn a_voter_is_too_far_once_two_round_trips_outlast_the_lease() {
        let ms = Duration::from_millis;
        assert_eq!(distance_warning("au-1", ms(160), ms(400)), None);
        let warning = distance_warning("au-1", ms(280), ms(400)).unwrap();
        assert!(warning.contains("\"450ms\" and election_max = \"900ms\""), "{warning}");
        assert_eq!(distance_warning("au-1", ms(280), ms(900)), None);
    }
}
