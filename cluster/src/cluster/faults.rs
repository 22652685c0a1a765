//! Detects faults of this node, and updates the cluster's metrics.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::tick;

use super::Inner;
use crate::endpoint::Alpn;
use crate::identity::Refusal;

/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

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
                 begin here until space is freed. Bids need a majority of origins that can write",
            ),
            Fault::Stopped(why) => write!(
                f,
                "this node has stopped taking part; its live streams go on, and no new ones begin here. \
                 Fix the cause and start it again: {why}"
            ),
        }
    }
}

/// Updates this node's fault and metrics until it stops. Separate from registration, which blocks
/// for a long time on a node that its peers refuse.
pub(super) async fn run(cluster: Arc<Inner>) {
    loop {
        tick::next(POLL_INTERVAL).await;
        update_fault(&cluster);
        update_metrics(&cluster);
    }
}

/// Derives this node's fault from the directory, its peers' refusals and its store.
fn update_fault(cluster: &Inner) {
    let refusal = match cluster.upstream() {
        Some(upstream) => upstream.refusal(),
        None => {
            // Other refusals may only mean that a different node now has a peer's old address.
            let mut links = cluster.links.all(Alpn::Control).into_iter();
            links.find_map(|(_, link)| link.refusal().filter(Refusal::is_own_fault))
        }
    };
    let view = cluster.view();
    let me = &cluster.identity;
    let superseded =
        view.node(me.node()).is_some_and(|node| node.info.incarnation > me.incarnation());
    let fault = match refusal {
        _ if superseded => Some(Fault::Duplicate),
        _ if view.is_removed(me.node()) => Some(Fault::Removed),
        Some(Refusal::DuplicateNode) => Some(Fault::Duplicate),
        Some(Refusal::RemovedNode) => Some(Fault::Removed),
        // An origin renews its own certificate.
        Some(Refusal::ExpiredCertificate)
            if cluster.upstream().is_some() && cluster.is_expired() =>
        {
            Some(Fault::Expired)
        }
        // A fault clears with its cause, for example when the duplicate process is stopped.
        _ => {
            let is_full = cluster.disk_space.is_full().then_some(Fault::DiskFull);
            cluster.raft_failure().map(Fault::Stopped).or(is_full)
        }
    };
    cluster.set_fault(fault);
}

fn update_metrics(cluster: &Inner) {
    #[allow(clippy::cast_precision_loss, reason = "gauges are floats; all are far below 2^53")]
    let set = |name: &'static str, value: u64| metrics::gauge!(name).set(value as f64);
    let view = cluster.view();
    let links = cluster.links.all(Alpn::Control);
    let connected = match cluster.upstream() {
        Some(upstream) => usize::from(upstream.connection().is_some()),
        None => links.iter().filter(|(_, link)| link.live().is_some()).count(),
    };
    let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    set("headwater_cluster_leader", u64::from(cluster.leader() == Some(cluster.identity.node())));
    let leadership = cluster.leadership(Instant::now());
    set("headwater_cluster_has_leader", u64::from(leadership.quorum));
    set("headwater_cluster_term", cluster.term());
    set("headwater_cluster_applied_index", view.index());
    set("headwater_cluster_nodes", count(view.nodes().count()));
    set("headwater_cluster_connected_nodes", count(connected));
    set("headwater_cluster_owned_streams", count(view.owned_streams_count()));
}
