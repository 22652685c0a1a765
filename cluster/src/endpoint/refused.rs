//! Counts refusals by reason, and logs them at a limited rate.

#![allow(clippy::disallowed_methods, reason = "driver: rate-limits its log")]

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::id::NodeId;
use crate::identity::Refusal;

/// One log message per second and reason, so that a persistent client cannot fill the disk. The
/// counter is exact.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Counts of refusals since startup, by reason.
#[derive(Clone, Default)]
pub struct Refused(Arc<Table>);

#[derive(Default)]
struct Table {
    counts: [AtomicU64; Refusal::ALL.len()],
    logged: Mutex<[Option<Instant>; Refusal::ALL.len()]>,
}

impl Refused {
    /// Counts and logs a refusal.
    pub fn note(
        &self,
        refusal: Refusal,
        peer: SocketAddr,
        node: Option<NodeId>,
        detail: &dyn fmt::Display,
    ) {
        let index = refusal.index();
        if let Some(count) = self.0.counts.get(index) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        metrics::counter!("headwater_cluster_refused_total", "reason" => refusal.name())
            .increment(1);
        if self.may_log(index) {
            let node = node.map(|node| node.0);
            // The detail may quote an untrusted peer: escape it to prevent log injection.
            let detail = detail.to_string();
            let detail = detail.escape_debug();
            tracing::warn!(%peer, node, reason = refusal.name(), %detail, "refused on the cluster port");
        }
    }

    /// The number of refusals for this reason.
    pub fn count(&self, refusal: Refusal) -> u64 {
        self.0.counts.get(refusal.index()).map_or(0, |count| count.load(Ordering::Relaxed))
    }

    /// The total number of refusals.
    pub fn total(&self) -> u64 {
        self.0.counts.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }

    fn may_log(&self, index: usize) -> bool {
        let now = Instant::now();
        let mut logged = self.0.logged.lock();
        let Some(last) = logged.get_mut(index) else { return false };
        let due = last.is_none_or(|last| now.duration_since(last) >= LOG_INTERVAL);
        if due {
            *last = Some(now);
        }
        due
    }
}

impl fmt::Debug for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = Refusal::ALL.iter().map(|&refusal| (refusal.name(), self.count(refusal)));
        f.debug_map().entries(counts.filter(|(_, count)| *count > 0)).finish()
    }
}
