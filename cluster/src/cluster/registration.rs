//! Keeps this node registered in the directory, and its links consistent with the member list.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::Inner;
use super::liveness::until_not_alone;
use crate::command::{Answer, Command, NodeInfo, Role};
use crate::endpoint::{Admit, Alpn};
use crate::id::NodeId;
use crate::identity::{Refusal, Subject};
use crate::view::View;

/// Polling interval for conditions that no directory change signals.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum interval between checks.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);

/// Admits nodes that have not been removed. Raft connections are allowed only between origins.
pub(super) struct Admission {
    pub(super) view: watch::Receiver<Arc<View>>,
    /// This node's role.
    pub(super) role: Role,
    /// The current voters, updated by [`run`].
    pub(super) voters: Voters,
}

/// The voters as this node last saw them.
pub(super) type Voters = Arc<Mutex<BTreeSet<NodeId>>>;

impl Admit for Admission {
    fn admit(&self, subject: &Subject, alpn: Alpn) -> Result<(), Refusal> {
        // A removed node still has to vote on its own removal.
        let votes = alpn == Alpn::Raft && self.voters.lock().contains(&subject.node);
        let view = self.view.borrow();
        if view.is_removed(subject.node) && !votes
            || view.is_former_origin(subject.node, subject.role)
        {
            return Err(Refusal::RemovedNode);
        }
        match (alpn, subject.role, self.role) {
            (Alpn::Raft, Role::Relay, _) | (Alpn::Raft, _, Role::Relay) => {
                Err(Refusal::NotAnOrigin)
            }
            _ => Ok(()),
        }
    }
}

/// Keeps this node's directory entry and its links up to date until it stops.
pub(super) async fn run(cluster: Arc<Inner>, info: NodeInfo) {
    let mut view = cluster.changes.clone();
    loop {
        // Streams may change many times a second, and the nodes rarely do.
        tokio::time::sleep(POLL_INTERVAL_MIN).await;
        let seen = view.borrow_and_update().clone();
        update_links(&cluster, &seen);
        cluster.links.close_idle(tokio::time::Instant::now());
        let registered = seen.node(info.id).is_some_and(|node| node.info == info);
        if registered {
            until_not_alone(&cluster).await;
        } else {
            register(&cluster, &info).await;
        }
        tokio::select! {
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            changed = view.changed() => if changed.is_err() { return },
        }
    }
}

/// Registers this node in the directory.
pub(super) async fn register(cluster: &Inner, info: &NodeInfo) {
    match cluster.propose(Command::PutNode(info.clone())).await {
        Ok(Answer::Refused(refusal)) => {
            tracing::debug!(%refusal, "the directory refuses this node's entry");
        }
        Ok(_) => {}
        Err(error) => tracing::debug!(%error, "this node is not in the directory yet"),
    }
}

/// Maintains one control link to each other origin, and none to removed nodes.
fn update_links(cluster: &Inner, view: &View) {
    if cluster.upstream().is_some() {
        // Apart from media connections, a relay connects only to the origin that feeds it.
        return disconnect_removed(cluster, view);
    }
    let me = cluster.identity.node();
    for peer in cluster.identity.peers() {
        let known = view.node(peer.node).is_some() || view.is_removed(peer.node);
        if !known && peer.node != me {
            cluster.links.to(Alpn::Control, peer.node, &peer.address);
        }
    }
    // After a restart the log knows the members before the directory does.
    for (node, address) in &cluster.membership(cluster.view()).addresses {
        let known = *node == me || view.node(*node).is_some() || view.is_removed(*node);
        if !known && !address.is_empty() {
            cluster.links.to(Alpn::Control, *node, address);
        }
    }
    for node in view.nodes().filter(|node| node.info.id != me) {
        // A relay may be unreachable from outside, so it opens the connection.
        if node.info.role == Role::Origin && !node.info.address.is_empty() {
            cluster.links.to(Alpn::Control, node.info.id, &node.info.address);
            // Raft's client would keep the address that it was created with.
            cluster.links.readdress(Alpn::Raft, node.info.id, &node.info.address);
        }
    }
    for (node, _, connection) in
        cluster.registry().map(|registry| registry.inbound()).unwrap_or_default()
    {
        cluster.links.add_alternative(node, &connection.remote_address().to_string());
    }
    disconnect_removed(cluster, view);
}

/// Closes the connections of removed nodes.
fn disconnect_removed(cluster: &Inner, view: &View) {
    let linked = cluster.links.nodes();
    let inbound = cluster.registry().map(|registry| registry.nodes()).unwrap_or_default();
    // A removed voter stays connected: its vote may be needed to commit its removal.
    let voters = cluster.voters();
    cluster.voters_seen.lock().clone_from(&voters);
    let gone = |node: &NodeId| view.is_removed(*node) && !voters.contains(node);
    for node in linked.into_iter().chain(inbound).filter(gone) {
        cluster.links.disconnect(node);
        if let Some(registry) = cluster.registry() {
            registry.disconnect(node);
        }
    }
}
