//! Background tasks of every node: registration, links, fault checks and certificate renewal.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::Inner;
use crate::command::{Answer, Command, NodeInfo, Role};
use crate::control::messages::{Request, Response};
use crate::endpoint::{Admit, Alpn};
use crate::feed::attend;
use crate::id::NodeId;
use crate::identity::{PendingKey, Refusal, Request as CertificateRequest, Subject, VALIDITY};
use crate::view::View;

/// Polling interval for conditions that no directory change signals.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Minimum interval between checks.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(20);
/// Retry interval after a failed renewal, which has a month to succeed.
const RENEW_EVERY: Duration = Duration::from_secs(600);
/// Interval between checks whether a renewal is due.
const RENEWAL_LOOK_EVERY: Duration = Duration::from_secs(5);
/// Maximum time for an origin to sign a certificate.
const SIGN_WITHIN: Duration = Duration::from_secs(5);

/// A condition of this node that needs an operator's attention.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// Another process with this node's id is alive.
    Duplicate,
    /// The node was removed from the cluster.
    Removed,
    /// Its certificate expired while it was offline.
    Expired,
    /// The data folder's disk is full. The node recovers once space is freed.
    DiskFull,
    /// Raft has stopped because its store failed.
    Stopped(String),
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Duplicate => f.write_str(
                "another process with this node's id is alive, or was after this data folder was \
                 copied. Stop one of the two, and let it rejoin with an empty data folder",
            ),
            Fault::Removed => f.write_str(
                "this node was removed from the cluster; rejoin with an empty data folder and a \
                 new token",
            ),
            Fault::Expired => f.write_str(
                "this node's certificate expired while it was offline; rejoin with an empty data \
                 folder and a new token",
            ),
            Fault::DiskFull => f.write_str(
                "the disk that has the node's data folder is full: live streams go on, and no new ones \
                 begin here until space is freed",
            ),
            Fault::Stopped(why) => write!(
                f,
                "this node has stopped taking part; its live streams go on, and no new ones begin here. \
                 Fix the cause and start it again: {why}"
            ),
        }
    }
}

/// Admits nodes that have not been removed. Raft connections are allowed only between origins.
pub(crate) struct Door {
    pub(crate) view: watch::Receiver<Arc<View>>,
    /// This node's role.
    pub(crate) role: Role,
    /// The current voters, updated by [`run`].
    pub(crate) voters: Voters,
}

/// The voters as this node last saw them.
pub(crate) type Voters = Arc<Mutex<BTreeSet<NodeId>>>;

impl Admit for Door {
    fn admit(&self, subject: &Subject, alpn: Alpn) -> Result<(), Refusal> {
        // A removed node still has to vote on its own removal.
        let votes = alpn == Alpn::Raft && self.voters.lock().contains(&subject.node);
        if self.view.borrow().is_removed(subject.node) && !votes {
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
pub(crate) async fn run(cluster: Arc<Inner>, info: NodeInfo) {
    let mut view = cluster.view.clone();
    loop {
        // A busy directory changes a thousand times per second, its node list rarely.
        tokio::time::sleep(LOOK_AGAIN_AFTER).await;
        let seen = view.borrow_and_update().clone();
        link_up(&cluster, &seen);
        let entered = seen.node(info.id).is_some_and(|node| node.info == info);
        if !entered {
            enter(&cluster, &info).await;
        }
        tokio::select! {
            () = tokio::time::sleep(LOOK_EVERY) => {}
            changed = view.changed() => if changed.is_err() { return },
        }
    }
}

/// Registers this node in the directory.
pub(crate) async fn enter(cluster: &Inner, info: &NodeInfo) {
    match cluster.propose(Command::PutNode(info.clone())).await {
        Ok(Answer::Refused(refusal)) => {
            tracing::debug!(%refusal, "the directory refuses this node's entry");
        }
        Ok(_) => {}
        Err(error) => tracing::debug!(%error, "this node is not in the directory yet"),
    }
}

/// Maintains one control link to each other origin, and none to removed nodes.
fn link_up(cluster: &Inner, view: &View) {
    if cluster.following().is_some() {
        // Apart from media connections, a relay connects only to the origin that feeds it.
        return part_up(cluster, view);
    }
    let me = cluster.identity.node();
    for peer in cluster.identity.peers() {
        let known = view.node(peer.node).is_some() || view.is_removed(peer.node);
        if !known && peer.node != me {
            cluster.links.to(Alpn::Control, peer.node, &peer.address);
        }
    }
    // After a restart the log knows the members before the directory does.
    for (node, address) in &cluster.situation(cluster.view()).addresses {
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
        cluster.registry().map(|registry| registry.met()).unwrap_or_default()
    {
        cluster.links.perhaps_at(node, &connection.remote_address().to_string());
    }
    part_up(cluster, view);
}

/// Closes the connections of removed nodes.
fn part_up(cluster: &Inner, view: &View) {
    let linked = cluster.links.nodes();
    let met = cluster.registry().map(|registry| registry.nodes()).unwrap_or_default();
    // A removed voter stays connected: its vote may be needed to commit its removal.
    let voters = cluster.voters();
    cluster.voters_seen.lock().clone_from(&voters);
    let gone = |node: &NodeId| view.is_removed(*node) && !voters.contains(node);
    for node in linked.into_iter().chain(met).filter(gone) {
        cluster.links.part_with(node);
        if let Some(registry) = cluster.registry() {
            registry.part_with(node);
        }
    }
}

/// Updates this node's fault and metrics until it stops. Separate from registration, which blocks
/// for a long time on a node that its peers refuse.
pub(crate) async fn look_out(cluster: Arc<Inner>) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        look_for_faults(&cluster);
        tell_metrics(&cluster);
    }
}

fn tell_metrics(cluster: &Inner) {
    #[allow(clippy::cast_precision_loss, reason = "gauges are floats; all are far below 2^53")]
    let set = |name: &'static str, value: u64| metrics::gauge!(name).set(value as f64);
    let view = cluster.view();
    let links = cluster.links.all(Alpn::Control);
    let connected = match cluster.following() {
        Some(following) => usize::from(following.feeder().is_some()),
        None => links.iter().filter(|(_, link)| link.live().is_some()).count(),
    };
    let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    set("headwater_cluster_leader", u64::from(cluster.leader() == Some(cluster.identity.node())));
    let standing = match cluster.following() {
        Some(following) => following.standing(),
        None => attend::standing(cluster, Instant::now()),
    };
    set("headwater_cluster_has_leader", u64::from(standing.quorum));
    set("headwater_cluster_term", cluster.term());
    set("headwater_cluster_applied_index", view.index());
    set("headwater_cluster_nodes", count(view.nodes().count()));
    set("headwater_cluster_connected_nodes", count(connected));
    set("headwater_cluster_owned_streams", count(view.owned_streams_count()));
}

/// Whether the refusal indicates a fault of the refused node.
pub(crate) fn is_of_us(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::DuplicateNode | Refusal::RemovedNode | Refusal::ExpiredCertificate)
}

/// Derives this node's fault from the directory, its peers' refusals and its store.
fn look_for_faults(cluster: &Inner) {
    let told = match cluster.following() {
        Some(following) => following.refusal(),
        None => {
            // Other refusals may only mean that a different node now has a peer's old address.
            let mut links = cluster.links.all(Alpn::Control).into_iter();
            links.find_map(|(_, link)| link.refusal().filter(is_of_us))
        }
    };
    let view = cluster.view();
    let me = &cluster.identity;
    let superseded =
        view.node(me.node()).is_some_and(|node| node.info.incarnation > me.incarnation());
    let fault = match told {
        _ if superseded => Some(Fault::Duplicate),
        _ if view.is_removed(me.node()) => Some(Fault::Removed),
        Some(Refusal::DuplicateNode) => Some(Fault::Duplicate),
        Some(Refusal::RemovedNode) => Some(Fault::Removed),
        // An origin renews its own certificate.
        Some(Refusal::ExpiredCertificate)
            if cluster.following().is_some() && cluster.is_expired() =>
        {
            Some(Fault::Expired)
        }
        // A fault clears with its cause, for example when the duplicate process is stopped.
        _ => {
            let is_full = cluster.room.is_full().then_some(Fault::DiskFull);
            cluster.raft_failure().map(Fault::Stopped).or(is_full)
        }
    };
    cluster.set_fault(fault);
}

/// Renews the certificate whenever that is due, until the node stops.
pub(crate) async fn renew(cluster: Arc<Inner>) {
    let mut failed: Option<Instant> = None;
    loop {
        let now = cluster.wall_clock();
        metrics::gauge!("headwater_cluster_certificate_remaining_seconds")
            .set(cluster.identity.certificate().remaining(now).as_secs_f64());
        // Also due if the clock was far off at startup and has since been corrected.
        let due = cluster.identity.is_renewal_due(now);
        if due && failed.is_none_or(|at| at.elapsed() >= RENEW_EVERY) {
            failed = None;
            match renew_now(&cluster).await {
                Ok(()) => tracing::info!("renewed this node's certificate"),
                Err(error) => tracing::warn!(error, "cannot renew this node's certificate"),
            }
            // A new certificate is due at once if the signer's clock is months off.
            if cluster.identity.is_renewal_due(now) {
                failed = Some(Instant::now());
            }
        }
        tokio::time::sleep(RENEWAL_LOOK_EVERY).await;
    }
}

/// An origin signs its own certificate; a relay asks the origin that feeds it.
pub(crate) async fn renew_now(cluster: &Inner) -> Result<(), String> {
    let pending = PendingKey::create().map_err(|error| error.to_string())?;
    let identity = &cluster.identity;
    if let Ok(authority) = identity.authority() {
        let request =
            CertificateRequest::read(pending.request()).map_err(|error| error.to_string())?;
        let signed = authority.sign(&request, &identity.subject(), cluster.wall_clock(), VALIDITY);
        let certificate = signed.map_err(|error| error.to_string())?;
        return identity.renew(&pending, &certificate).map_err(|error| error.to_string());
    }
    let Some(following) = cluster.following() else {
        return Err("this origin has no CA key".into());
    };
    let request = Request::Renew { request: pending.request().to_vec() };
    match following.ask(&request, SIGN_WITHIN).await {
        Some(Response::Certificate(certificate)) => {
            identity.renew(&pending, &certificate).map_err(|error| error.to_string())
        }
        Some(Response::Failed(why)) => Err(why),
        _ => Err("no origin answers".into()),
    }
}
