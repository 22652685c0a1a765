//! Asks other nodes for the time, and reports the clocks that are wrong.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use futures_util::future::join_all;
use headwater_media::tick;

use super::upstream::Upstream;
use super::{Cluster, Inner};
use crate::command::Role;
use crate::control::messages::{Request, Response};
use crate::id::{NodeId, WallTime};
use crate::time::{Now, ROUND_TRIP_MAX, Round, WrongClock};

const ORIGIN_INTERVAL: Duration = Duration::from_millis(500);
/// Relays are many, and their clocks decide nothing.
const RELAY_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between rounds while a new origin's batches may wait for them.
const FIRST_INTERVAL: Duration = Duration::from_millis(50);

impl Cluster {
    /// The cluster's time, with which the leader stamps batches.
    #[doc(hidden)]
    #[must_use]
    pub fn time(&self) -> WallTime {
        self.inner.wall_time()
    }

    /// On an origin: the origins whose clocks are more than a second from the cluster's time.
    #[doc(hidden)]
    #[must_use]
    pub fn wrong_clocks(&self) -> Vec<WrongClock> {
        match self.role() {
            Role::Origin => self.inner.clocks.lock().wrong_clocks(self.inner.now()),
            Role::Relay => Vec::new(),
        }
    }
}

impl Inner {
    pub(super) fn now(&self) -> Now {
        let since = self.wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default();
        let system = WallTime(u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
        Now { instant: Instant::now(), system }
    }

    /// The cluster's time.
    pub(super) fn wall_time(&self) -> WallTime {
        self.clocks.lock().time(self.now())
    }
}

/// Keeps this node's idea of the cluster's time current until the node stops.
pub(super) async fn run(cluster: Arc<Inner>) {
    let mut reported = BTreeSet::new();
    loop {
        match cluster.upstream() {
            Some(upstream) => follow_origin(&cluster, upstream).await,
            None => compare(&cluster).await,
        }
        reported = report(&cluster, &reported);
        let is_settled = cluster.clocks.lock().is_settled();
        if is_settled && cluster.net.is_none() {
            // No other node can join.
            return;
        }
        match (cluster.upstream(), is_settled) {
            (None, false) => tokio::time::sleep(FIRST_INTERVAL).await,
            (Some(_), true) => tick::next(RELAY_INTERVAL).await,
            _ => tick::next(ORIGIN_INTERVAL).await,
        }
    }
}

async fn follow_origin(cluster: &Inner, upstream: &Upstream) {
    let asked = Instant::now();
    if let Some(Response::Time(reading)) = upstream.request(&Request::Time, ROUND_TRIP_MAX).await {
        cluster.clocks.lock().follow(reading, asked, Instant::now());
    }
}

async fn compare(cluster: &Inner) {
    let view = cluster.view();
    // After a start, the log names the voters before the directory has been replayed.
    let mut origins = cluster.voters();
    let listed = view.nodes().filter(|node| node.info.role == Role::Origin);
    origins.extend(listed.map(|node| node.info.id));
    origins.retain(|node| !view.is_removed(*node));
    let others = origins.iter().filter(|node| **node != cluster.identity.node());
    let answers = join_all(others.map(|node| ask(cluster, *node)).collect::<Vec<_>>()).await;
    let older = answers.iter().filter(|answer| matches!(answer, Response::Failed(_))).count();
    let round = Round { origins, leader: cluster.leader(), older };
    cluster.clocks.lock().conclude(&round, cluster.now());
}

/// Records an origin's clock. The answer is `Failed` if the origin is too old to tell.
async fn ask(cluster: &Inner, node: NodeId) -> Response {
    let asked = Instant::now();
    let answer = cluster.request(node, &Request::Time, ROUND_TRIP_MAX).await;
    if let Response::Time(reading) = answer {
        cluster.clocks.lock().record(node, reading, asked, Instant::now());
    }
    answer
}

/// Sets the metric, and logs what has changed since `reported`. Returns the nodes with wrong clocks.
fn report(cluster: &Inner, reported: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let now = cluster.now();
    let wrong = cluster.clocks.lock().wrong_clocks(now);
    #[allow(clippy::cast_precision_loss, reason = "gauges are floats")]
    let offset = cluster.clocks.lock().own_offset_ms(now) as f64 / 1_000.0;
    metrics::gauge!("headwater_cluster_clock_offset_seconds").set(offset);
    for clock in wrong.iter().filter(|clock| !reported.contains(&clock.node)) {
        tracing::warn!(
            node = clock.node.0,
            ahead_ms = clock.offset_ms,
            "a node's clock is off the cluster's time: synchronize it by NTP"
        );
    }
    wrong.iter().map(|clock| clock.node).collect()
}
