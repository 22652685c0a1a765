//! The trace of a WHEP start: its steps on this node, and the stream's way here from its owner.

use crate::config;
use headwater_context::calls::CallKind;
use headwater_context::meeting::StartTrace;
use std::sync::Arc;
use std::time::Duration;

use headwater_cluster::id::NodeId;
use headwater_media::{SessionId, StreamName, WallTime};
use headwater_sfu::SessionStats;
use http::HeaderMap;
use serde::{Deserialize, Serialize};

use super::otlp::{KeyValue, SPAN_INTERNAL, SPAN_SERVER, STATUS_ERROR, Span, Status, attribute};
use super::{Telemetry, nanoseconds};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// Deeper than any tree.
const HOPS_MAX: u8 = 8;

/// Asks a node for its part in bringing a stream to the viewer's node.
#[derive(Serialize, Deserialize)]
struct Forwarding {
    stream: StreamName,
    trace_id: u128,
    parent: u64,
    /// Microseconds since the trace began. Clocks may differ.
    age: i64,
    hops: u8,
}

/// A start that is being traced. Dropped early, it ends as failed.
pub(crate) struct Trace {
    telemetry: Arc<Telemetry>,
    stream: StreamName,
    id: u128,
    /// The client's own span.
    parent: Option<u64>,
    root: u64,
    began: WallTime,
    /// The current step and its start.
    step: (&'static str, WallTime),
    session: Option<SessionId>,
    failure: Option<String>,
}

fn random_id() -> u64 {
    std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0).max(1)
}

/// The trace and the span in a W3C `traceparent`.
fn parse_parent(headers: &HeaderMap) -> Option<(u128, u64)> {
    let mut fields = headers.get("traceparent")?.to_str().ok()?.split('-').skip(1);
    let ids = (
        u128::from_str_radix(fields.next()?, 16).ok()?,
        u64::from_str_radix(fields.next()?, 16).ok()?,
    );
    Some(ids).filter(|(trace, span)| *trace != 0 && *span != 0)
}

fn span(
    name: &str,
    (trace_id, id, parent): (u128, u64, Option<u64>),
    (start, end): (WallTime, WallTime),
    attributes: Vec<KeyValue>,
) -> Span {
    Span {
        trace_id: trace_id.to_be_bytes().into(),
        span_id: id.to_be_bytes().into(),
        parent_span_id: parent.map(|id| id.to_be_bytes().into()).unwrap_or_default(),
        name: name.to_owned(),
        kind: SPAN_INTERNAL,
        start: nanoseconds(start),
        end: nanoseconds(end),
        attributes,
        status: None,
    }
}

impl Telemetry {
    /// Begins a trace with the step `authorize`, within `[telemetry] traces_per_second`.
    pub(crate) fn trace(
        self: &Arc<Self>,
        stream: &StreamName,
        headers: &HeaderMap,
    ) -> Option<Trace> {
        let (began, mut traced) = (self.context.clock.now(), self.traced.lock());
        let second = began.micros() / 1_000_000;
        *traced = (second, if traced.0 == second { traced.1.saturating_add(1) } else { 1 });
        if !self.is_on()
            || traced.1 > self.context.config().section::<config::Telemetry>().traces_per_second
        {
            return None;
        }
        let (id, parent) = parse_parent(headers).unzip();
        Some(Trace {
            telemetry: Arc::clone(self),
            stream: stream.clone(),
            id: id.unwrap_or_else(|| u128::from(random_id()) << 64 | u128::from(random_id())),
            parent,
            root: random_id(),
            began,
            step: ("authorize", began),
            session: None,
            failure: Some("the client has left".into()),
        })
    }

    /// Adds this node's span to another's trace, and asks its own parent for one.
    pub(crate) async fn answer(&self, call: &[u8]) {
        let Ok(Forwarding { stream, trace_id, parent, age, hops }) = serde_json::from_slice(call)
        else {
            return;
        };
        let began = self.context.clock.now().plus_micros(age.saturating_neg());
        let subscribed = self.probes.tree.subscribed_at(&stream).filter(|at| *at >= began);
        let start = subscribed.unwrap_or(began);
        let tracks = self
            .context
            .streams
            .get(&stream)
            .map(|broadcast| broadcast.tracks())
            .unwrap_or_default();
        let arrived =
            tracks.iter().filter_map(|track| track.window().first()?.slot(0)?.arrived()).min();
        let role = if self.context.streams.owned(&stream).is_some() { "owner" } else { "relay" };
        let attributes = vec![
            attribute("headwater.stream", &stream),
            attribute(
                "headwater.subscription",
                if subscribed.is_some() { "new" } else { "existing" },
            ),
        ];
        let (id, end) = (random_id(), arrived.map_or(start, |at| at.max(start)));
        self.queue(Span {
            kind: SPAN_SERVER,
            ..span(
                &format!("{role}-forward"),
                (trace_id, id, Some(parent)),
                (start, end),
                attributes,
            )
        });
        self.ask_parent(Forwarding {
            stream,
            trace_id,
            parent: id,
            age,
            hops: hops.saturating_add(1),
        })
        .await;
    }

    async fn ask_parent(&self, call: Forwarding) {
        let parent =
            self.context.streams.receive_stats(&call.stream).and_then(|stats| stats.parent);
        if let Some(parent) = parent.filter(|_| call.hops < HOPS_MAX) {
            let call = CallKind::Trace.with_body(&serde_json::to_vec(&call).unwrap_or_default());
            if let Err(error) = Box::pin(self.context.cluster.call_node(NodeId(parent), call)).await
            {
                tracing::debug!(parent, error, "a trace lacks a node's span");
            }
        }
    }
}

impl StartTrace for Trace {
    fn step(&mut self, next: &'static str) {
        let now = self.telemetry.context.clock.now();
        let (name, start) = std::mem::replace(&mut self.step, (next, now));
        self.telemetry.queue(span(
            name,
            (self.id, random_id(), Some(self.root)),
            (start, now),
            Vec::new(),
        ));
    }

    fn fail(mut self: Box<Self>, why: String) {
        self.failure = Some(why);
    }

    fn follow(self: Box<Self>, session: SessionId) {
        tokio::spawn(self.until_first_frame(session));
    }
}

impl Trace {
    async fn until_first_frame(mut self: Box<Self>, session: SessionId) {
        type IsDone = fn(&SessionStats) -> bool;
        self.session = Some(session);
        let telemetry = Arc::clone(&self.telemetry);
        for (step, is_done) in [
            ("connect", (|session| session.connected) as IsDone),
            ("first-frame", |session| session.frames > 0),
        ] {
            self.step(step);
            let stats = || (telemetry.probes.sfu)()?.session(session);
            let wait = async {
                while stats().is_some_and(|stats| !is_done(&stats)) {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            };
            if tokio::time::timeout(STEP_TIMEOUT, wait).await.is_err() || stats().is_none() {
                return self.fail(format!("the session has not got past {step}"));
            }
        }
        self.failure = None;
        let age = telemetry.context.clock.now().micros_since(self.began);
        let call = Forwarding {
            stream: self.stream.clone(),
            trace_id: self.id,
            parent: self.root,
            age,
            hops: 0,
        };
        drop(self);
        telemetry.ask_parent(call).await;
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        self.step("");
        let session = self
            .session
            .map(|id| attribute("headwater.session", id.to_string().get(..8).unwrap_or_default()));
        let attributes =
            [attribute("headwater.stream", &self.stream)].into_iter().chain(session).collect();
        let root =
            span("whep", (self.id, self.root, self.parent), (self.began, self.step.1), attributes);
        let status = self.failure.take().map(|message| Status { message, code: STATUS_ERROR });
        self.telemetry.queue(Span { kind: SPAN_SERVER, status, ..root });
    }
}
