//! Applies the changes that `membership` decides while this node leads, and transfers leadership
//! when it drains.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver as _;

use super::liveness::until_not_alone;
use super::{Inner, Mode};
use crate::command::NodeState;
use crate::id::NodeId;
use crate::membership::{Change, MembershipState, next_change, successor};
use crate::raft::PeerAddress;
use crate::view::View;

/// Nothing signals that a learner has caught up, so it is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Minimum interval between checks: a busy directory changes constantly.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// A change that takes longer is retried.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum wait for a leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Reconciles Raft's membership with the directory until the node stops.
pub(super) async fn run(cluster: Arc<Inner>) {
    let mut view = cluster.view.clone();
    loop {
        until_not_alone(&cluster).await;
        tokio::time::sleep(POLL_INTERVAL_MIN).await;
        tokio::select! {
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            changed = view.changed() => if changed.is_err() { return },
        }
        if cluster.leader() != Some(cluster.identity.node()) {
            continue;
        }
        let seen = cluster.view();
        let me = seen.node(cluster.identity.node()).map(|node| node.state());
        // If there is no successor yet, keep promoting learners so that there will be one.
        if me == Some(NodeState::Draining) && cluster.transfer_leadership().await {
            continue;
        }
        let Some(change) = next_change(&cluster.membership(seen)) else { continue };
        match tokio::time::timeout(CHANGE_TIMEOUT, apply(&cluster, &change)).await {
            Ok(Ok(())) => tracing::info!(?change, "membership changed"),
            Ok(Err(error)) => tracing::debug!(?change, error, "membership not changed"),
            Err(_) => tracing::warn!(?change, "membership change timed out"),
        }
    }
}

async fn apply(cluster: &Inner, change: &Change) -> Result<(), String> {
    let one = |node: &NodeId| BTreeSet::from([*node]);
    let at = |node: &NodeId, address: &String| {
        BTreeMap::from([(*node, PeerAddress { address: address.clone() })])
    };
    let members = match change {
        Change::Settle(voters) => ChangeMembers::ReplaceAllVoters(voters.clone()),
        Change::Remove(node) if *node == cluster.identity.node() => {
            let handed = cluster.transfer_leadership().await;
            return handed.then_some(()).ok_or_else(|| "no other voter can lead".to_owned());
        }
        Change::Remove(node) => {
            let voters = cluster.voters();
            match voters.contains(node) {
                true => ChangeMembers::RemoveVoters(one(node)),
                false => ChangeMembers::RemoveNodes(one(node)),
            }
        }
        Change::Readdress(node, address) => ChangeMembers::SetNodes(at(node, address)),
        Change::AddLearner(node, address) => ChangeMembers::AddNodes(at(node, address)),
        Change::Promote(node) => ChangeMembers::AddVoterIds(one(node)),
    };
    let Some(raft) = cluster.raft() else { return Ok(()) };
    let changed = raft.change_membership(members, false).await;
    changed.map(|_| ()).map_err(|error| error.to_string())
}

impl Inner {
    /// The membership as this node knows it.
    pub(super) fn membership(&self, view: Arc<View>) -> MembershipState {
        let Some(raft) = self.raft() else {
            return MembershipState::for_relay(view, self.voters());
        };
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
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

    pub(super) fn voters(&self) -> BTreeSet<NodeId> {
        match &self.mode {
            Mode::Origin { raft, .. } => {
                raft.metrics().borrow_watched().membership_config.voter_ids().collect()
            }
            Mode::Relay(upstream) => upstream.leadership().voters.into_iter().collect(),
        }
    }

    /// Transfers leadership if this node has it. Returns false if there is no successor.
    pub(super) async fn transfer_leadership(&self) -> bool {
        let me = self.identity.node();
        if self.leader() != Some(me) {
            return true;
        }
        let Some(to) = successor(&self.membership(self.view()), me) else { return false };
        let Some(raft) = self.raft() else { return false };
        tracing::info!(to = to.0, "handing leadership over");
        if raft.trigger().transfer_leader(to).await.is_ok() {
            let wait = raft.wait(Some(TRANSFER_TIMEOUT));
            let _ = wait.metrics(|metrics| metrics.current_leader != Some(me), "handed over").await;
        }
        true
    }
}
