//! Decides the next change that aligns Raft's membership with the directory. Any leader can
//! continue where the previous one stopped.
//!
//! A registered origin becomes a learner, then a voter once its log has caught up, and is dropped
//! when the directory lists it as removed. A node that is merely down keeps its vote: only an
//! operator knows that it will not return.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::{ChangeMembers, RaftMetrics};

use crate::command::{NodeState, Role};
use crate::id::NodeId;
use crate::raft::{PeerAddress, TypeConfig};
use crate::view::View;

#[doc(hidden)]
pub use crate::deprecated::membership::*;

/// Maximum voters. Each commit waits for a majority, so more would be slower and hardly safer.
/// Further origins stay learners.
pub const VOTERS_MAX: usize = 7;

/// A learner within this many entries of the leader counts as caught up.
pub const CAUGHT_UP_ENTRIES: u64 = 100;

/// The leader's knowledge of the membership.
#[derive(Debug)]
pub struct MembershipState {
    /// The directory.
    pub view: Arc<View>,
    /// The voters of each configuration; there are two during joint consensus.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// Addresses of voters and learners.
    pub addresses: BTreeMap<NodeId, String>,
    /// The last index that each node has replicated.
    pub matched: BTreeMap<NodeId, Option<u64>>,
    /// The last index of the leader's log.
    pub last: u64,
}

impl MembershipState {
    /// What an origin's Raft knows.
    #[doc(hidden)]
    pub fn of(metrics: &RaftMetrics<TypeConfig>, view: Arc<View>) -> MembershipState {
        let membership = metrics.membership_config.membership();
        let matched = metrics.replication.iter().flatten();
        MembershipState {
            view,
            voters: membership.get_joint_config().clone(),
            addresses: membership.nodes().map(|(id, node)| (*id, node.address.clone())).collect(),
            matched: matched.map(|(id, log)| (*id, log.as_ref().map(|log| log.index))).collect(),
            last: metrics.last_log_index.unwrap_or(0),
        }
    }

    fn has_caught_up(&self, node: NodeId) -> bool {
        let matched = self.matched.get(&node).copied().flatten();
        matched.is_some_and(|matched| matched >= self.last.saturating_sub(CAUGHT_UP_ENTRIES))
    }

    /// A relay knows only the voters, from its feed.
    pub(crate) fn for_relay(view: Arc<View>, voters: BTreeSet<NodeId>) -> MembershipState {
        let (addresses, matched) = (BTreeMap::new(), BTreeMap::new());
        MembershipState { view, voters: vec![voters], addresses, matched, last: 0 }
    }
}

/// A change of membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Completes a joint configuration that another leader left behind.
    Settle(BTreeSet<NodeId>),
    /// Drops a removed node.
    Remove(NodeId),
    /// Updates a node's address.
    Readdress(NodeId, String),
    /// Adds a learner.
    AddLearner(NodeId, String),
    /// Makes a learner a voter.
    Promote(NodeId),
}

impl Change {
    #[doc(hidden)]
    pub fn for_raft(&self, voters: &BTreeSet<NodeId>) -> ChangeMembers<NodeId, PeerAddress> {
        let one = |node: &NodeId| BTreeSet::from([*node]);
        let at = |node: &NodeId, address: &String| {
            BTreeMap::from([(*node, PeerAddress { address: address.clone() })])
        };
        match self {
            Change::Settle(voters) => ChangeMembers::ReplaceAllVoters(voters.clone()),
            Change::Remove(node) if voters.contains(node) => ChangeMembers::RemoveVoters(one(node)),
            Change::Remove(node) => ChangeMembers::RemoveNodes(one(node)),
            Change::Readdress(node, address) => ChangeMembers::SetNodes(at(node, address)),
            Change::AddLearner(node, address) => ChangeMembers::AddNodes(at(node, address)),
            Change::Promote(node) => ChangeMembers::AddVoterIds(one(node)),
        }
    }
}

/// The next change that is due.
pub fn next_change(members: &MembershipState) -> Option<Change> {
    let MembershipState { view, voters, addresses, .. } = members;
    let (Some(current), true) = (voters.last(), voters.len() <= 1) else {
        return voters.last().map(|target| Change::Settle(target.clone()));
    };
    // If all voters are removed, they stay until another node can lead.
    let all_leave = current.iter().all(|voter| view.is_removed(*voter));
    let mut gone = addresses.keys().filter(|node| view.is_removed(**node));
    if let Some(gone) = gone.clone().find(|node| !all_leave || !current.contains(*node)) {
        return Some(Change::Remove(*gone));
    }
    let leaves = gone.next().copied();
    let origins = view.nodes().filter(|node| node.info.role == Role::Origin);
    let up = origins.filter(|node| node.state() != NodeState::Down);
    for node in up {
        let (id, address) = (node.info.id, &node.info.address);
        match addresses.get(&id) {
            None => return Some(Change::AddLearner(id, address.clone())),
            Some(known) if known != address => {
                return Some(Change::Readdress(id, address.clone()));
            }
            Some(_) if current.contains(&id) => {}
            Some(_) if current.len() >= VOTERS_MAX => {}
            Some(_) if node.state() != NodeState::Up && leaves.is_none() => {}
            Some(_) if members.has_caught_up(id) => return Some(Change::Promote(id)),
            Some(_) => {}
        }
    }
    leaves.map(Change::Remove)
}

/// The voter to transfer leadership to: one that is up, in the preferred region, with the longest log.
/// If this node was removed it cannot stay, so a draining voter is accepted too.
pub fn successor(members: &MembershipState, me: NodeId) -> Option<NodeId> {
    let voters = members.voters.last()?;
    let best = |wanted: NodeState| {
        let fit = voters.iter().filter(|node| {
            let state = members.view.node(**node).map(|node| node.state());
            **node != me && state == Some(wanted)
        });
        let merit = |node: &&NodeId| {
            let is_preferred =
                members.view.is_in_leader_region(**node) && members.has_caught_up(**node);
            (is_preferred, members.matched.get(node).copied().flatten())
        };
        fit.max_by_key(merit).copied()
    };
    let leaving = || members.view.is_removed(me).then(|| best(NodeState::Draining)).flatten();
    best(NodeState::Up).or_else(leaving)
}

/// The successor of a leader that stands outside the preferred region, if that is inside.
pub(crate) fn preferred_successor(members: &MembershipState, me: NodeId) -> Option<NodeId> {
    let view = &members.view;
    let is_better = |node: &NodeId| view.is_in_leader_region(*node) && members.has_caught_up(*node);
    successor(members, me).filter(is_better).filter(|_| !view.is_in_leader_region(me))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, NodeInfo};
    use crate::id::{Incarnation, NodeName, Region};
    use crate::state::State;

    fn info(id: u64, role: Role) -> NodeInfo {
        NodeInfo {
            id: NodeId(id),
            name: NodeName::parse("n").unwrap(),
            role,
            region: Region::parse("r").unwrap(),
            address: format!("10.0.0.{id}:4443"),
            http: vec![],
            capacity_mbps: 0,
            incarnation: Incarnation(1),
        }
    }

    fn view(commands: &[Command]) -> Arc<View> {
        let mut state = State::default();
        for (index, command) in commands.iter().enumerate() {
            state.apply(index as u64 + 1, command);
        }
        Arc::new(state.directory().into())
    }

    fn members(view: &Arc<View>, voters: &[u64], learners: &[u64]) -> MembershipState {
        let all = voters.iter().chain(learners);
        MembershipState {
            view: view.clone(),
            voters: vec![voters.iter().copied().map(NodeId).collect()],
            addresses: all.map(|id| (NodeId(*id), format!("10.0.0.{id}:4443"))).collect(),
            matched: BTreeMap::new(),
            last: 1_000,
        }
    }

    fn put(id: u64) -> Command {
        Command::PutNode(info(id, Role::Origin))
    }

    #[test]
    fn a_new_origin_learns_first_and_votes_when_it_has_caught_up() {
        let view = view(&[put(1), put(2), Command::PutNode(info(3, Role::Relay))]);
        let mut now = members(&view, &[1], &[]);
        let learner = Change::AddLearner(NodeId(2), "10.0.0.2:4443".into());
        assert_eq!(next_change(&now), Some(learner));
        now = members(&view, &[1], &[2]);
        for (matched, change) in
            [(None, None), (Some(899), None), (Some(900), Some(Change::Promote(NodeId(2))))]
        {
            now.matched.insert(NodeId(2), matched);
            assert_eq!(next_change(&now), change, "{matched:?}");
        }
        assert_eq!(next_change(&members(&view, &[1, 2], &[])), None);
    }

    #[test]
    fn a_dead_voter_keeps_its_vote_until_it_is_removed() {
        let down = Command::SetNodeState {
            id: NodeId(2),
            incarnation: Incarnation(1),
            state: NodeState::Down,
        };
        let mut commands = vec![put(1), put(2), put(3), down];
        assert_eq!(next_change(&members(&view(&commands), &[1, 2, 3], &[])), None);
        commands.push(Command::RemoveNode { id: NodeId(2) });
        let view = view(&commands);
        assert_eq!(next_change(&members(&view, &[1, 2, 3], &[])), Some(Change::Remove(NodeId(2))));
    }

    #[test]
    fn voters_that_are_all_removed_stay_until_another_one_votes() {
        let removed = [1, 2].map(|id| Command::RemoveNode { id: NodeId(id) });
        let view = view(&[&[put(1), put(2), put(3)], &removed[..]].concat());
        let mut now = members(&view, &[1, 2], &[3]);
        now.matched.insert(NodeId(3), Some(1_000));
        assert_eq!(next_change(&now), Some(Change::Promote(NodeId(3))));
        let now = members(&view, &[1, 2, 3], &[]);
        assert_eq!(next_change(&now), Some(Change::Remove(NodeId(1))));
        assert_eq!(successor(&now, NodeId(1)), Some(NodeId(3)));
    }

    #[test]
    fn leadership_goes_to_the_preferred_region_once_a_voter_there_is_up_and_has_caught_up() {
        let in_eu = |id| {
            let region = Region::parse("eu").unwrap();
            Command::PutNode(NodeInfo { region, ..info(id, Role::Origin) })
        };
        let glob = format!(":{}", crate::layout::LEADER_REGION);
        let prefer = Command::PutPolicy { glob, policy: "eu".into(), expects: None };
        let set = |id, state| Command::SetNodeState { id, incarnation: Incarnation(1), state };
        let chosen = |more: &[Command], leader, matched_in_eu| {
            let view = view(&[&[put(1), put(2), in_eu(3), in_eu(4)], more].concat());
            let mut now = members(&view, &[1, 2, 3, 4], &[]);
            let matched = [(1, 1_000), (2, 1_000), (3, matched_in_eu), (4, 0)];
            now.matched = matched.map(|(id, index)| (NodeId(id), Some(index))).into();
            let me = NodeId(leader);
            (preferred_successor(&now, me).map(|it| it.0), successor(&now, me).unwrap().0)
        };
        let preferring = std::slice::from_ref(&prefer);
        assert_eq!(chosen(&[], 1, 990), (None, 2));
        assert_eq!(chosen(preferring, 1, 990), (Some(3), 3));
        assert_eq!(chosen(preferring, 1, 500), (None, 2));
        assert_eq!(chosen(preferring, 4, 990), (None, 3));
        for state in [NodeState::Down, NodeState::Draining] {
            assert_eq!(chosen(&[prefer.clone(), set(NodeId(3), state)], 1, 990), (None, 2));
        }
    }

    #[test]
    fn a_member_that_the_directory_does_not_know_yet_stays() {
        let view = view(&[]);
        assert_eq!(next_change(&members(&view, &[1], &[])), None);
    }

    #[test]
    fn a_joint_configuration_is_completed_first() {
        let view = view(&[put(1), put(2), put(3)]);
        let mut now = members(&view, &[1], &[2]);
        now.voters.push([NodeId(1), NodeId(2)].into());
        assert_eq!(next_change(&now), Some(Change::Settle([NodeId(1), NodeId(2)].into())));
    }

    #[test]
    fn a_changed_address_is_replicated() {
        let view = view(&[put(1)]);
        let mut now = members(&view, &[1], &[]);
        now.addresses.insert(NodeId(1), String::new());
        let change = Change::Readdress(NodeId(1), "10.0.0.1:4443".into());
        assert_eq!(next_change(&now), Some(change));
    }

    #[test]
    fn the_furthest_voter_that_stays_succeeds_a_leader_that_leaves() {
        let draining = Command::SetNodeState {
            id: NodeId(4),
            incarnation: Incarnation(1),
            state: NodeState::Draining,
        };
        let view = view(&[put(1), put(2), put(3), put(4), draining]);
        let mut now = members(&view, &[1, 2, 3, 4], &[]);
        now.matched = [(2, 10), (3, 12), (4, 99)].map(|(n, at)| (NodeId(n), Some(at))).into();
        assert_eq!(successor(&now, NodeId(1)), Some(NodeId(3)));
        assert_eq!(successor(&members(&view, &[1], &[]), NodeId(1)), None);
    }

    #[test]
    fn there_are_seven_voters_at_most() {
        let commands: Vec<Command> = (1..=8).map(put).collect();
        let view = view(&commands);
        let mut now = members(&view, &[1, 2, 3, 4, 5, 6, 7], &[8]);
        now.matched.insert(NodeId(8), Some(1_000));
        assert_eq!(next_change(&now), None);
    }
}
