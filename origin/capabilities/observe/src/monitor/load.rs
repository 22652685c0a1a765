//! The node's load, as shares of what it can carry.

use crate::Probes;
use headwater_context::Context;
use schemars::JsonSchema;
use serde::Serialize;

/// An idle node, a few streams and some hundred viewers.
const MEMORY_ADVISED: f64 = 256.0 * 1_048_576.0;

/// Shares of what the node can carry, of which 1 is full.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
pub struct Load {
    /// The highest of the others.
    highest: f64,
    cpu: f64,
    uplink: f64,
    sessions: f64,
    webrtc: f64,
    /// Null without a memory limit.
    memory: Option<f64>,
}

impl Load {
    pub fn of(context: &Context, probes: &Probes) -> Self {
        let [cpu, uplink, sessions, webrtc] = [
            f64::from(probes.tree.load().cpu_permille) / 1_000.0,
            uplink(context, probes),
            context.sessions.count() as f64 / f64::from(context.startup.limits.sessions).max(1.0),
            (probes.sfu)().map_or(0.0, |sfu| sfu.load_share()),
        ]
        .map(rounded);
        let memory = memory_limit()
            .and_then(|limit| Some(rounded(headwater_context::metrics::resident_bytes()? / limit)));
        let highest = [cpu, uplink, sessions, webrtc].into_iter().chain(memory).fold(0.0, f64::max);
        Self { highest, cpu, uplink, sessions, webrtc, memory }
    }

    pub(super) fn record(self) {
        metrics::gauge!("headwater_load_ratio").set(self.highest);
        let shares = [
            ("cpu", self.cpu),
            ("uplink", self.uplink),
            ("sessions", self.sessions),
            ("webrtc", self.webrtc),
        ];
        for (resource, share) in
            shares.into_iter().chain(self.memory.map(|share| ("memory", share)))
        {
            metrics::gauge!("headwater_resource_load_ratio", "resource" => resource).set(share);
        }
    }
}

fn rounded(share: f64) -> f64 {
    (share * 1_000.0).round() / 1_000.0
}

pub(super) fn uplink(context: &Context, probes: &Probes) -> f64 {
    probes.tree.load().sent_bytes_per_s as f64 * 8.0
        / context.startup.cluster.capacity.0.max(1) as f64
}

fn memory_limit() -> Option<f64> {
    headwater_system::memory::container_limit().map(|bytes| bytes as f64)
}

pub fn warn_of_little_memory() {
    if let Some(limit) = memory_limit().filter(|limit| *limit < MEMORY_ADVISED) {
        tracing::warn!(
            limit_mib = limit / 1_048_576.0,
            "this container has little memory: an idle node takes 50 MiB, a stream of 2.5 Mb/s about 15 more, and 100 \
             WebRTC viewers 15; raise its limit, or lower [limits] streams and sessions and [media] window"
        );
    }
}
