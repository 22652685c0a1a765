//! Watches the node once a second: its publishers' health, its load, and relays that are gone.

mod load;
mod lost_relays;
mod memory;
mod publisher;
mod sample;
#[cfg(test)]
mod tests;

use crate::Probes;
use headwater_context::Context;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use headwater_live::fallback::is_fallback;
use headwater_media::{SessionId, StreamName, tick};
use parking_lot::Mutex;
use serde_json::json;

pub use self::load::{Load, warn_of_little_memory};
use self::lost_relays::LostRelays;
pub use self::publisher::HealthView;
pub(crate) use self::publisher::problem_kinds;
use self::publisher::{Change, PublisherHealth};
use crate::history::{History, PublisherStep};
use crate::quality::Quality;
use crate::webhooks::Webhooks;
use headwater_context::metrics::write_family;

const INTERVAL: Duration = Duration::from_secs(1);
/// The same on a node without streams.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Monitor {
    pub(crate) context: Arc<Context>,
    probes: Probes,
    webhooks: Arc<Webhooks>,
    pub(crate) quality: Arc<Quality>,
    publishers: Mutex<HashMap<StreamName, (SessionId, PublisherHealth)>>,
    pub(crate) history: Mutex<History>,
    /// An origin's copy of the whole cluster's. Locked after `history`.
    pub(crate) copied_history: Mutex<History>,
    is_uplink_full: AtomicBool,
}

impl Monitor {
    pub(crate) fn new(
        context: &Arc<Context>,
        probes: Probes,
        webhooks: Arc<Webhooks>,
    ) -> Arc<Self> {
        let quality = Arc::new(Quality::new(Arc::clone(context), Arc::clone(&probes.sfu)));
        let (publishers, is_uplink_full) = (Mutex::default(), AtomicBool::new(false));
        Arc::new(Self {
            context: Arc::clone(context),
            probes,
            webhooks,
            quality,
            publishers,
            history: Mutex::default(),
            copied_history: Mutex::default(),
            is_uplink_full,
        })
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut changes, mut lost_relays) = (self.context.streams.watch(), LostRelays::default());
        let mut memory = memory::MemoryGuard::default();
        loop {
            memory.check(&self.context, self.bitrates()).await;
            changes.mark_unchanged();
            if self.context.streams.is_empty() {
                tokio::select! {
                    () = tick::next(IDLE_INTERVAL) => {}
                    _ = changes.changed() => {}
                }
            }
            tick::next(INTERVAL).await;
            let config = self.context.config();
            self.quality.sweep();
            self.check_publishers();
            self.extend_history();
            let limit = f64::from(config.limits.uplink_load) / 100.0;
            self.is_uplink_full.store(
                limit > 0.0 && load::uplink(&self.context, &self.probes) >= limit,
                Ordering::Relaxed,
            );
            lost_relays.forget(&self.context, config.cluster.forget_relays_after).await;
        }
    }

    /// Of the publishers. A source that nobody uses keeps no window, so sources are left out.
    fn bitrates(&self) -> HashMap<StreamName, u64> {
        let is_source = |session| self.context.sessions.protocol(session) == Some("pull");
        let publishers = self.publishers.lock();
        let pushed = publishers.iter().filter(|(_, (session, _))| !is_source(*session));
        pushed.map(|(name, (_, health))| (name.clone(), health.bitrate())).collect()
    }

    /// Whether `[limits] uplink_load` refuses further viewers.
    pub(crate) fn is_uplink_full(&self) -> bool {
        self.is_uplink_full.load(Ordering::Relaxed)
    }

    pub(crate) fn now_ms(&self) -> u64 {
        (self.context.clock.now().micros() / 1_000) as u64
    }

    fn extend_history(&self) {
        let (now, mut history) = (self.now_ms(), self.history.lock());
        if !history.is_due(now) {
            return;
        }
        for (stream, (_, health)) in self.publishers.lock().iter() {
            let bitrate = health.bitrate().try_into().unwrap_or(u32::MAX);
            history.add_publisher(
                stream,
                now,
                PublisherStep { bitrate, problems: health.problem_bits() },
            );
        }
        history.add_audiences(now, &self.quality.audiences());
    }

    fn check_publishers(&self) {
        let mut publishers = self.publishers.lock();
        let mut before = std::mem::take(&mut *publishers);
        for name in self.context.streams.names().0 {
            let Some(snapshot) = self.context.streams.snapshot(&name) else { continue };
            let Some(session) = snapshot.publisher.filter(|id| !is_fallback(*id)) else { continue };
            let known = before.remove(&name).filter(|(known, _)| *known == session);
            let mut health = known.map(|(_, health)| health).unwrap_or_default();
            for change in health.check(
                sample::take(&self.context, &self.probes.sfu, session, &snapshot.broadcast),
                &snapshot.warnings,
            ) {
                match change {
                    Change::Began(problem) => {
                        // Ingest has logged its own warnings.
                        if problem.kind != publisher::ENCODER {
                            tracing::warn!(stream = %name, kind = problem.kind, "{}", problem.message);
                        }
                        self.webhooks.report_problem(&name, json!(problem));
                    }
                    Change::Ended(kind) => {
                        tracing::info!(stream = %name, kind, "the publisher's problem is over")
                    }
                }
            }
            publishers.insert(name, (session, health));
        }
    }

    pub(crate) fn health_of(&self, stream: &StreamName) -> Option<HealthView> {
        self.publishers.lock().get(stream).map(|(_, health)| health.describe())
    }

    /// All metrics as Prometheus text.
    pub(crate) fn metrics(&self) -> String {
        metrics::gauge!("headwater_hls_viewers")
            .set(headwater_hls::service::viewers_in_all(&self.context.packager) as f64);
        Load::of(&self.context, &self.probes).record();
        let mut text = headwater_context::metrics::render();
        self.quality.write_metrics(&mut text);
        let publishers = self.publishers.lock();
        let bitrates = publishers
            .iter()
            .map(|(name, (_, health))| (format!(r#"stream="{name}""#), health.bitrate() as f64));
        write_family(&mut text, "headwater_publisher_bits_per_second", bitrates);
        let problems = publishers.iter().flat_map(|(name, (_, health))| {
            health.states().map(move |(kind, holds)| {
                (format!(r#"kind="{kind}",stream="{name}""#), f64::from(holds))
            })
        });
        write_family(&mut text, "headwater_publisher_problem", problems);
        text
    }
}
