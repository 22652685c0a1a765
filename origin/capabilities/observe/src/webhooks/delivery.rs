//! Delivers events to one receiver: signed, with retries, from bounded queues.

use headwater_config::HttpUrl;
use headwater_context::gather::is_left_to_origin;
use headwater_context::meeting::{ReceiverId, Undelivered};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::{digest, hmac};
use bytes::Bytes;
use headwater_access::log_limit::LogLimit;
use headwater_access::url_for_display;
use headwater_cluster::cluster::Cluster;
use headwater_live::clock::Clock;
use headwater_media::StreamName;
use headwater_tls::HttpsClient;
use http::header::CONTENT_TYPE;
use http::{Request, StatusCode};
use tokio::sync::mpsc;

use super::batches::{self, Origin, Posted};
use super::{Webhooks, by_origin};
use crate::config::Webhook;

/// Queues per receiver, each with one request in flight.
const QUEUES: usize = 8;
const QUEUE_EVENTS_MAX: usize = 2_048;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Ends before the call of the relay that waits for it.
const RELAYED_TIMEOUT: Duration = Duration::from_secs(4);
/// The pause before each attempt, in seconds.
pub(super) const PAUSES: [u64; 6] = [0, 1, 2, 4, 8, 16];
/// Answers that refuse the event itself. A 401 or a 404 may be a deployment's passing mistake.
const FINAL_REFUSALS: [StatusCode; 3] =
    [StatusCode::BAD_REQUEST, StatusCode::GONE, StatusCode::UNPROCESSABLE_ENTITY];

static FAILURES: LogLimit = LogLimit::new();

pub(super) struct Receiver {
    id: ReceiverId,
    sender: Arc<Sender>,
    queues: [mpsc::Sender<Bytes>; QUEUES],
    hasher: RandomState,
}

impl Receiver {
    /// Its tasks end once it is dropped and its queues are empty.
    pub(super) fn start(webhook: &Webhook, stored_id: Option<String>, all: &Webhooks) -> Self {
        let Webhooks { client, clock, tasks, upstream, .. } = all;
        let (webhook, upstream) = (webhook.clone(), upstream.load_full());
        let sender = Arc::new(Sender {
            webhook,
            stored_id,
            upstream,
            client: client.clone(),
            clock: *clock,
        });
        let queues = std::array::from_fn(|_| {
            let (queue, events) = mpsc::channel(QUEUE_EVENTS_MAX);
            tasks.spawn(Arc::clone(&sender).empty(events));
            queue
        });
        let hash = digest::digest(&digest::SHA256, sender.url().as_bytes());
        Self { id: hex(&hash.as_ref()[..8]), sender, queues, hasher: RandomState::new() }
    }

    pub(super) fn webhook(&self) -> &Webhook {
        &self.sender.webhook
    }

    pub(super) fn stored_id(&self) -> Option<&str> {
        self.sender.stored_id.as_deref()
    }

    pub(super) fn wants(&self, event: &str, stream: &StreamName) -> bool {
        let streams = &self.webhook().streams;
        self.wants_event(event)
            && (streams.is_empty() || streams.iter().any(|pattern| pattern.matches(stream)))
    }

    pub(super) fn wants_event(&self, event: &str) -> bool {
        let events = &self.webhook().events;
        events.is_empty() || events.iter().any(|wanted| wanted.as_str() == event)
    }

    /// The same on all nodes and across restarts, and no secret of the URL.
    pub(super) fn id(&self) -> ReceiverId {
        self.id.clone()
    }

    /// Sends an event once. `Ok`: the receiver has taken it, or has refused it for good.
    pub(super) async fn attempt(&self, event: Bytes) -> Result<(), Undelivered> {
        let why = match tokio::time::timeout(REQUEST_TIMEOUT, self.sender.post(event)).await {
            Ok(Ok(status)) if status.is_success() => {
                count("delivered");
                return Ok(());
            }
            Ok(Ok(status)) if FINAL_REFUSALS.contains(&status) => {
                self.sender.give_up("failed", &format!("it answered {status}"));
                return Ok(());
            }
            Ok(Ok(status)) => format!("it answered {status}"),
            Ok(Err(error)) => format!("{error:#}"),
            Err(_) => format!("no answer within {REQUEST_TIMEOUT:?}"),
        };
        count("postponed");
        if FAILURES.may_log() {
            let receiver = url_for_display(self.sender.url());
            tracing::warn!(receiver, why, "a webhook event waits for its receiver");
        }
        Err(Undelivered)
    }

    /// Never waits: if the queue is full, the event is dropped.
    pub(super) fn queue(&self, topic: &str, event: Bytes) {
        let queue = self.queues.get(self.hasher.hash_one(topic) as usize % QUEUES);
        if queue.is_none_or(|queue| queue.try_send(event).is_err()) {
            self.sender.give_up("dropped", "too many events are waiting for it");
        }
    }

    /// Sends a relay's event once. The error is the cause of a failure that may pass.
    pub(super) async fn post_once(&self, event: Bytes) -> Result<(), String> {
        match attempt_within(RELAYED_TIMEOUT, self.sender.post(event)).await {
            Ok(()) => count("delivered"),
            Err(Failure { why, is_final: true }) => self.refuse(&why),
            Err(Failure { why, is_final: false }) => return Err(why),
        }
        Ok(())
    }

    pub(super) fn refuse(&self, why: &str) {
        self.sender.give_up("failed", why);
    }
}

struct Sender {
    webhook: Webhook,
    stored_id: Option<String>,
    upstream: Option<Arc<Cluster>>,
    client: HttpsClient,
    clock: Clock,
}

impl Sender {
    fn url(&self) -> &str {
        self.webhook.url.as_ref().map_or("", HttpUrl::as_str)
    }

    /// Delivers a queue's events until it is closed.
    async fn empty(self: Arc<Self>, mut queue: mpsc::Receiver<Bytes>) {
        let (Some(id), Some(cluster)) = (&self.stored_id, &self.upstream) else {
            while let Some(event) = queue.recv().await {
                self.deliver(event).await;
            }
            return;
        };
        batches::forward(queue, &ByOrigin { sender: &self, cluster, id }).await;
    }

    async fn deliver(&self, event: Bytes) {
        match post_with_retries(|| self.post(event.clone())).await {
            Ok(()) => count("delivered"),
            Err(why) => self.give_up("failed", &why),
        }
    }

    async fn post(&self, event: Bytes) -> anyhow::Result<StatusCode> {
        if let (Some(id), Some(cluster)) = (&self.stored_id, &self.upstream) {
            return by_origin::post(cluster, id, &event).await;
        }
        let mut request = Request::post(self.url()).header(CONTENT_TYPE, "application/json");
        if let Some(secret) = &self.webhook.secret {
            let time = self.clock.now().0 / 1_000_000;
            request = request.header("headwater-signature", signature(&secret.0, time, &event));
        }
        Ok(self.client.send(request.body(event)?).await?.status())
    }

    fn give_up(&self, result: &'static str, why: &str) {
        count(result);
        if FAILURES.may_log() {
            tracing::warn!(receiver = url_for_display(self.url()), why, "a webhook event is lost");
        }
    }
}

/// A relay's sender for a stored webhook.
struct ByOrigin<'a> {
    sender: &'a Sender,
    cluster: &'a Cluster,
    id: &'a str,
}

impl Origin for ByOrigin<'_> {
    fn takes_batches(&self) -> bool {
        is_left_to_origin(self.cluster)
    }

    async fn post(&self, events: &[Bytes]) -> anyhow::Result<Posted> {
        by_origin::post_all(self.cluster, self.id, events).await
    }

    async fn deliver_one(&self, event: Bytes) {
        self.sender.deliver(event).await;
    }

    fn give_up(&self, why: &str) {
        self.sender.give_up("failed", why);
    }
}

/// Why the receiver has not taken an event.
struct Failure {
    why: String,
    is_final: bool,
}

async fn attempt_within(
    timeout: Duration,
    post: impl Future<Output = anyhow::Result<StatusCode>>,
) -> Result<(), Failure> {
    let (why, is_final) = match tokio::time::timeout(timeout, post).await {
        Ok(Ok(status)) if status.is_success() => return Ok(()),
        Ok(Ok(status)) => {
            let is_temporary =
                [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status);
            (format!("it answered {status}"), !is_temporary && !status.is_server_error())
        }
        Ok(Err(error)) => (format!("{error:#}"), false),
        Err(_) => (format!("no answer within {timeout:?}"), false),
    };
    Err(Failure { why, is_final })
}

/// Posts until the receiver takes the event or refuses it, or the attempts are used up. The error is
/// the last attempt's cause.
async fn post_with_retries<F>(post: impl Fn() -> F) -> Result<(), String>
where
    F: Future<Output = anyhow::Result<StatusCode>>,
{
    let mut why = String::new();
    for pause in PAUSES {
        tokio::time::sleep(Duration::from_secs(pause)).await;
        let Err(failure) = attempt_within(REQUEST_TIMEOUT, post()).await else { return Ok(()) };
        why = failure.why;
        if failure.is_final {
            break;
        }
    }
    Err(why)
}

fn count(result: &'static str) {
    metrics::counter!("headwater_webhook_events_total", "result" => result).increment(1);
}

/// For events that there was no room to keep.
pub(super) fn count_dropped(events: usize) {
    if events == 0 {
        return;
    }
    metrics::counter!("headwater_webhook_events_total", "result" => "dropped")
        .increment(events as u64);
    if FAILURES.may_log() {
        tracing::warn!(events, "webhook events are lost: too many are waiting for their receivers");
    }
}

fn signature(secret: &str, time: i64, body: &[u8]) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let tag = hmac::sign(&key, &[format!("{time}.").as_bytes(), body].concat());
    format!("t={time},v1={}", hex(tag.as_ref()))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests;
