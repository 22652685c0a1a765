//! `[telemetry]`: sends metrics and traces by OTLP over HTTP. Nothing waits for the receiver.

mod convert;
mod otlp;
#[cfg(test)]
mod tests;
mod trace;

use crate::{Probes, config};
use headwater_context::Context;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use headwater_media::WallTime;
use http::Request;
use http::header::CONTENT_TYPE;
use parking_lot::Mutex;
use prost::Message;

use self::otlp::{Span, attribute};
use crate::monitor::Monitor;

/// Further spans are dropped until the next request.
const SPANS_MAX: usize = 8_192;
const SPANS_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Telemetry {
    context: Arc<Context>,
    probes: Probes,
    spans: Mutex<Vec<Span>>,
    /// The current second, and the traces begun in it.
    traced: Mutex<(i64, u32)>,
    is_failing: Mutex<bool>,
}

fn nanoseconds(time: WallTime) -> u64 {
    u64::try_from(time.micros()).unwrap_or(0).saturating_mul(1_000)
}

impl Telemetry {
    pub(crate) fn new(context: Arc<Context>, probes: Probes) -> Arc<Self> {
        Arc::new(Self {
            context,
            probes,
            spans: Mutex::default(),
            traced: Mutex::default(),
            is_failing: Mutex::default(),
        })
    }

    fn is_on(&self) -> bool {
        self.context.config().section::<config::Telemetry>().otlp.is_some()
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(self: Arc<Self>, monitor: Arc<Monitor>) {
        let (mut sent_at, mut reloads) = (self.context.clock.now(), self.context.reloads.clone());
        loop {
            if !self.is_on() {
                if reloads.changed().await.is_err() {
                    return;
                }
                continue;
            }
            tokio::time::sleep(SPANS_INTERVAL).await;
            let spans = std::mem::take(&mut *self.spans.lock());
            self.send("traces", &spans).await;
            let (now, interval) = (
                self.context.clock.now(),
                self.context.config().section::<config::Telemetry>().interval,
            );
            if i128::from(now.micros_since(sent_at)) >= interval.as_micros().cast_signed() {
                sent_at = now;
                self.send(
                    "metrics",
                    &convert::metrics(
                        &monitor.metrics(),
                        nanoseconds(self.probes.started),
                        nanoseconds(now),
                    ),
                )
                .await;
            }
        }
    }

    fn queue(&self, span: Span) {
        let mut spans = self.spans.lock();
        if spans.len() < SPANS_MAX && self.is_on() {
            spans.push(span);
        }
    }

    async fn send(&self, signal: &'static str, items: &[impl Message]) {
        if items.is_empty() {
            return;
        }
        let sent = tokio::time::timeout(REQUEST_TIMEOUT, self.post(signal, items))
            .await
            .context("no answer in time")
            .flatten();
        let result = if sent.is_ok() { "ok" } else { "failed" };
        metrics::counter!("headwater_telemetry_exports_total", "signal" => signal, "result" => result).increment(1);
        match (std::mem::replace(&mut *self.is_failing.lock(), sent.is_err()), sent) {
            (false, Err(error)) => tracing::warn!(
                signal,
                error = format!("{error:#}"),
                "cannot send to [telemetry] otlp"
            ),
            (true, Ok(())) => tracing::info!(signal, "[telemetry] otlp answers again"),
            _ => {}
        }
    }

    async fn post(&self, signal: &str, items: &[impl Message]) -> anyhow::Result<()> {
        let config = self.context.config();
        let settings = config.section::<config::Telemetry>();
        let Some(url) = &settings.otlp else { return Ok(()) };
        let base = ["/", "/v1/traces", "/v1/metrics"]
            .into_iter()
            .fold(url.as_str(), |url, end| url.trim_end_matches(end));
        let mut request = Request::post(format!("{base}/v1/{signal}"))
            .header(CONTENT_TYPE, "application/x-protobuf");
        for header in &settings.headers {
            request = header.add_to(request);
        }
        let (cluster, view) = (&self.context.cluster, self.context.cluster.view().borrow().clone());
        let name = view
            .node(cluster.node())
            .map_or_else(|| cluster.node().to_string(), |node| node.info.name.to_string());
        let resource = vec![
            attribute("service.name", "headwater"),
            attribute("service.version", env!("CARGO_PKG_VERSION")),
            attribute("service.instance.id", name),
            attribute("cloud.region", &config.cluster.region),
        ];
        let status = self
            .context
            .client
            .send(request.body(otlp::export(resource, items).into())?)
            .await?
            .status();
        anyhow::ensure!(status.is_success(), "status {status}");
        Ok(())
    }
}
