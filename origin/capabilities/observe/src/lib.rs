//! What the node tells of itself and its viewers: quality, publishers' health, load, telemetry and
//! webhooks; and content steering, which follows players' reports.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod config;
mod history;
mod metric_help;
mod monitor;
mod probes;
mod quality;
mod reports;
mod steering;
mod telemetry;
#[cfg(test)]
mod tests;
mod webhooks;

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use headwater_config::Tree;
use headwater_context::calls::CallKind;
use headwater_context::meeting::{Events, StartObserver, StartTrace};
use headwater_context::{Capability, Context};
use headwater_hls::service::RequestObserver;
use headwater_http::api::Api;
use headwater_media::StreamName;
use http::HeaderMap;
use http::request::Parts;

pub use self::config::{EventName, Pathway, SCHEMA, Steering, Telemetry, Webhook};
pub use self::metric_help::METRICS;
use self::monitor::Monitor;
pub use self::monitor::{HealthView, Load, warn_of_little_memory};
pub use self::probes::Probes;
use self::quality::Report;
pub use self::quality::{ClusterQuality, QualityView};
pub use self::steering::steering_offer;
use self::webhooks::{StreamEvents, Webhooks};

/// Observes a node.
pub struct Observer {
    context: Arc<Context>,
    monitor: Arc<Monitor>,
    telemetry: Arc<telemetry::Telemetry>,
    webhooks: Arc<Webhooks>,
    stream_events: Arc<StreamEvents>,
    steering: steering::Steering,
    history_sums: history::Sums,
}

impl Observer {
    pub fn new(context: &Arc<Context>, probes: Probes) -> Arc<Self> {
        let webhooks = Webhooks::new(context);
        Arc::new(Self {
            context: Arc::clone(context),
            history_sums: history::Sums::default(),
            monitor: Monitor::new(context, probes.clone(), Arc::clone(&webhooks)),
            telemetry: telemetry::Telemetry::new(Arc::clone(context), probes),
            stream_events: StreamEvents::new(&webhooks, &context.cluster),
            webhooks,
            steering: steering::Steering::default(),
        })
    }

    /// For capabilities with events of their own.
    pub fn events(&self) -> Arc<dyn Events> {
        self.webhooks.clone()
    }

    /// For the HLS service.
    pub fn requests(&self) -> Arc<dyn RequestObserver> {
        self.monitor.quality.clone()
    }

    /// Takes the CMCD in the request of a client that may play `stream`.
    pub fn take_report(&self, stream: &StreamName, request: &Parts) {
        if let Some(report) = Report::of_request(request.uri.query(), &request.headers) {
            self.monitor.quality.take(stream, &report);
        }
    }

    pub async fn quality(&self) -> ClusterQuality {
        self.monitor.quality.of_cluster().await
    }

    /// `None` unless the stream's publisher is connected to this node.
    pub fn health_of(&self, stream: &StreamName) -> Option<HealthView> {
        self.monitor.health_of(stream)
    }

    /// All metrics as Prometheus text.
    pub fn metrics(&self) -> String {
        self.monitor.metrics()
    }
}

#[async_trait]
impl Capability for Observer {
    fn routes(self: Arc<Self>) -> Router {
        reports::router().with_state(self)
    }

    fn api(self: Arc<Self>, api: &mut Api) {
        history::add(&mut api.with(self));
    }

    async fn run(self: Arc<Self>) {
        // On tasks of their own, so that a slow one delays no other.
        let mut tasks = tokio::task::JoinSet::new();
        tasks.spawn(Arc::clone(&self.monitor).run());
        tasks.spawn(history::copies::run(Arc::clone(&self.monitor)));
        tasks.spawn(Arc::clone(&self.telemetry).run(Arc::clone(&self.monitor)));
        tasks.spawn(Arc::clone(&self.stream_events).run());
        while tasks.join_next().await.is_some() {}
    }

    fn calls(&self) -> &'static [CallKind] {
        &[
            CallKind::PlaybackQuality,
            CallKind::Trace,
            CallKind::StreamHistory,
            CallKind::HistoryStep,
            CallKind::ClusterHistory,
            CallKind::ClusterQuality,
            CallKind::PostWebhook,
            CallKind::PostWebhooks,
        ]
    }

    async fn answer(&self, kind: CallKind, call: &[u8]) -> Vec<u8> {
        match kind {
            CallKind::PlaybackQuality => self.monitor.quality.answer(),
            CallKind::StreamHistory => history::answer(self, call),
            CallKind::ClusterHistory => history::answer_relay(self, call).await,
            CallKind::ClusterQuality => self.monitor.quality.answer_relay(call).await,
            CallKind::HistoryStep => history::copies::answer(&self.monitor, call),
            CallKind::PostWebhook => self.webhooks.answer_relay(call),
            CallKind::PostWebhooks => self.webhooks.answer_relays_batch(call).await,
            _ => {
                self.telemetry.answer(call).await;
                Vec::new()
            }
        }
    }

    fn reloaded(&self, _: &Tree, new: &Tree) {
        self.webhooks.configure(new);
    }

    async fn finish(&self) {
        self.stream_events.finish().await;
        self.webhooks.finish().await;
    }
}

impl StartObserver for Observer {
    fn is_uplink_full(&self) -> bool {
        self.monitor.is_uplink_full()
    }

    fn lacks_memory(&self) -> bool {
        self.context.sessions.lacks_memory()
    }

    fn trace(&self, stream: &StreamName, headers: &HeaderMap) -> Option<Box<dyn StartTrace>> {
        Some(Box::new(self.telemetry.trace(stream, headers)?))
    }
}

/// Reads untrusted text as a player's report, for fuzzing.
pub fn fuzz_target(text: &str) {
    Report::parse([text]);
}
