//! Applies the changes that `membership` decides while this node leads, and transfers leadership
//! when it drains, its disk is full, or another region is preferred.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::Instant;

use super::liveness::until_not_alone;
use super::{Inner, Mode};
use crate::command::NodeState;
use crate::control::messages::{Request, Response};
use crate::endpoint::Alpn;
use crate::id::NodeId;
use crate::membership::{Change, MembershipState, next_change, preferred_successor, successor};
use crate::view::View;

/// Nothing signals that a learner has caught up, so it is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Minimum interval between checks: a busy directory changes constantly.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// A change that takes longer is retried.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum wait for a leadership transfer, or a learner's answer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a voter of the preferred region must be fit to lead before it does. Each handover holds
/// bids up, so a region that comes and goes must not get one each time.
const PREFERRED_AFTER: Duration = Duration::from_secs(5);

/// Reconciles Raft's membership with the directory until the node stops.
pub(super) async fn run(cluster: Arc<Inner>) {
    let mut view = cluster.changes.clone();
    let mut misplaced_since = None;
    loop {
        until_not_alone(&cluster).await;
        tokio::time::sleep(POLL_INTERVAL_MIN).await;
        tokio::select! {
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            changed = view.changed() => if changed.is_err() { return },
        }
        if cluster.leader() != Some(cluster.identity.node()) {
            misplaced_since = None;
            continue;
        }
        let seen = cluster.view();
        let me = seen.node(cluster.identity.node()).map(|node| node.state());
        // If there is no successor yet, keep promoting learners so that there will be one.
        // With a full disk it proposes nothing, so no lot would close on time.
        let must_hand_over = me == Some(NodeState::Draining) || cluster.disk_space.is_full();
        if must_hand_over && cluster.transfer_leadership().await {
            continue;
        }
        move_to_preferred_region(&cluster, &mut misplaced_since).await;
        let Some(change) = next_safe_change(&cluster, seen).await else { continue };
        match tokio::time::timeout(CHANGE_TIMEOUT, apply(&cluster, &change)).await {
            Ok(Ok(())) => tracing::info!(?change, "membership changed"),
            Ok(Err(error)) => tracing::debug!(?change, error, "membership not changed"),
            Err(_) => tracing::warn!(?change, "membership change timed out"),
        }
    }
}

/// Hands leadership over once a better leader has been at hand for long enough.
async fn move_to_preferred_region(cluster: &Inner, misplaced_since: &mut Option<Instant>) {
    let members = cluster.membership(cluster.view());
    let Some(better) = preferred_successor(&members, cluster.identity.node()) else {
        *misplaced_since = None;
        return;
    };
    if misplaced_since.get_or_insert_with(Instant::now).elapsed() < PREFERRED_AFTER {
        return;
    }
    *misplaced_since = None;
    if is_complete(cluster, better).await {
        cluster.hand_over_to(better).await;
    }
}

/// The next change, leaving out the learners that still fetch what a snapshot did not bring.
async fn next_safe_change(cluster: &Inner, view: Arc<View>) -> Option<Change> {
    let mut members = cluster.membership(view);
    loop {
        match next_change(&members)? {
            Change::Promote(node) if !is_complete(cluster, node).await => {
                members.matched.remove(&node);
            }
            change => return Some(change),
        }
    }
}

async fn is_complete(cluster: &Inner, origin: NodeId) -> bool {
    let link = cluster.links.get(Alpn::Control, origin).and_then(|link| link.live());
    let cannot_tell = link.is_some_and(|live| live.hello.protocol.1 < Request::MayVote.since());
    let asked = cluster.request(origin, &Request::MayVote, TRANSFER_TIMEOUT);
    cannot_tell || matches!(Box::pin(asked).await, Response::Done)
}

async fn apply(cluster: &Inner, change: &Change) -> Result<(), String> {
    if *change == Change::Remove(cluster.identity.node()) {
        let handed = cluster.transfer_leadership().await;
        return handed.then_some(()).ok_or_else(|| "no other voter can lead".to_owned());
    }
    let members = change.for_raft(&cluster.voters());
    let Some(raft) = cluster.raft() else { return Ok(()) };
    let changed = raft.change_membership(members, false).await;
    changed.map(|_| ()).map_err(|error| error.to_string())
}

impl Inner {
    /// Whether this node has applied its own registration, and with it any snapshot, and its
    /// application has the rest. With a full disk it could not store a vote.
    pub(super) fn may_vote(&self) -> bool {
        self.view().node(self.identity.node()).is_some()
            && !self.disk_space.is_full()
            && self.application.as_ref().is_none_or(|application| application.is_complete())
    }

    /// The membership as this node knows it.
    pub(super) fn membership(&self, view: Arc<View>) -> MembershipState {
        let Some(raft) = self.raft() else {
            return MembershipState::for_relay(view, self.voters());
        };
        MembershipState::of(&raft.metrics().borrow_watched(), view)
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
        self.hand_over_to(to).await;
        true
    }

    async fn hand_over_to(&self, to: NodeId) {
        let (Some(raft), me) = (self.raft(), self.identity.node()) else { return };
        tracing::info!(to = to.0, "handing leadership over");
        if raft.trigger().transfer_leader(to).await.is_ok() {
            let wait = raft.wait(Some(TRANSFER_TIMEOUT));
            let _ = wait.metrics(|metrics| metrics.current_leader != Some(me), "handed over").await;
        }
    }
}
