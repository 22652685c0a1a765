//! A cached check of whether the cluster has a quorum.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_cluster::cluster::Cluster;
use tokio::sync::Mutex;

/// Each check may make the leader contact every origin, so results are reused.
const CACHE_TTL: Duration = Duration::from_millis(250);

/// The latest quorum check. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct Quorum(Arc<Mutex<Option<(Instant, bool)>>>);

impl Quorum {
    /// Whether a majority responds now. Raft's known leader does not show this: it outlives the
    /// leader.
    pub(crate) async fn check(&self, cluster: &Cluster) -> bool {
        let (this, cluster) = (self.clone(), cluster.clone());
        // Spawned so that it finishes if the request is dropped: without a quorum, the check takes
        // longer than some monitors wait.
        tokio::spawn(async move { this.refresh(&cluster).await }).await.unwrap_or(false)
    }

    async fn refresh(&self, cluster: &Cluster) -> bool {
        // Concurrent callers wait here and share the result.
        let mut cached = self.0.lock().await;
        if let Some((at, has_quorum)) = *cached
            && at.elapsed() < CACHE_TTL
        {
            return has_quorum;
        }
        let has_quorum = cluster.linearizable().await.is_ok();
        *cached = Some((Instant::now(), has_quorum));
        has_quorum
    }
}
