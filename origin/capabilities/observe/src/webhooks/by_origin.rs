//! A relay gets neither the URL nor the secret of a stored webhook, so an origin posts its events.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use headwater_cluster::cluster::Cluster;
use headwater_context::calls::CallKind;
use http::StatusCode;
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::Webhooks;
use super::batches::Posted;
use super::delivery::Receiver;

/// They share a connection with the cluster's own requests.
static CALLS: Semaphore = Semaphore::const_new(8);
/// The batches that an origin posts at once, each by a connection of its own.
static BATCHES: Semaphore = Semaphore::const_new(256);
/// After this time an origin begins no further event of a batch.
const POSTING_TIME: Duration = Duration::from_millis(500);

/// What the origin checks before it signs an event.
#[derive(Deserialize)]
struct Event {
    event: String,
    session: Session,
}

#[derive(Deserialize)]
struct Session {
    id: String,
}

pub(super) async fn post(cluster: &Cluster, id: &str, event: &[u8]) -> anyhow::Result<StatusCode> {
    let _slot = CALLS.acquire().await?;
    let body = [id.as_bytes(), b" ", event].concat();
    let answer = cluster.call_origin(CallKind::PostWebhook.with_body(&body)).await;
    Ok(StatusCode::from_bytes(&answer.map_err(anyhow::Error::msg)?)?)
}

pub(super) async fn post_all(
    cluster: &Cluster,
    id: &str,
    events: &[Bytes],
) -> anyhow::Result<Posted> {
    let _slot = CALLS.acquire().await?;
    let body = [id.as_bytes(), b" ", &events.join(&b'\n')].concat();
    let answer = cluster.call_origin(CallKind::PostWebhooks.with_body(&body)).await;
    let posted: Option<Posted> = serde_json::from_slice(&answer.map_err(anyhow::Error::msg)?)?;
    posted.context("the origin does not know the webhook")
}

/// A call's webhook and events.
fn split(call: &[u8]) -> (&str, &str) {
    str::from_utf8(call).ok().and_then(|call| call.split_once(' ')).unwrap_or_default()
}

/// `None` for other events than a session's: a relay must not have a `lot.closed` signed.
fn session_in(event: &str) -> Option<Session> {
    let read: Event = serde_json::from_str(event).ok()?;
    read.event.starts_with("session.").then_some(read.session)
}

impl Webhooks {
    /// `None` also if this origin has not applied the webhook yet.
    fn stored(&self, id: &str) -> Option<Arc<Receiver>> {
        self.receivers.load().iter().find(|receiver| receiver.stored_id() == Some(id)).cloned()
    }

    /// Queues an older relay's event. The answer is an HTTP status.
    pub(crate) fn answer_relay(&self, call: &[u8]) -> Vec<u8> {
        let (id, event) = split(call);
        let status = match (session_in(event), self.stored(id)) {
            (None, _) => StatusCode::BAD_REQUEST,
            (_, None) => StatusCode::SERVICE_UNAVAILABLE,
            (Some(session), Some(receiver)) => {
                receiver.queue(&session.id, Bytes::copy_from_slice(event.as_bytes()));
                StatusCode::ACCEPTED
            }
        };
        status.as_str().into()
    }

    /// Posts a relay's events in their order. The answer is a [`Posted`], or `null`.
    pub(crate) async fn answer_relays_batch(&self, call: &[u8]) -> Vec<u8> {
        let (id, events) = split(call);
        let posted = match self.stored(id) {
            Some(receiver) => Some(post_in_turn(&receiver, events).await),
            None => None,
        };
        // Numbers and texts always serialize.
        serde_json::to_vec(&posted).unwrap_or_default()
    }
}

async fn post_in_turn(receiver: &Receiver, events: &str) -> Posted {
    let (mut posted, deadline) = (Posted::default(), Instant::now() + POSTING_TIME);
    let Ok(_slot) = BATCHES.try_acquire() else { return posted };
    for event in events.lines().take_while(|_| Instant::now() < deadline) {
        if session_in(event).is_none() {
            receiver.refuse("a relay may report only its sessions");
        } else if let Err(why) = receiver.post_once(Bytes::copy_from_slice(event.as_bytes())).await
        {
            posted.failure = Some(why);
            break;
        }
        posted.settled += 1;
    }
    posted
}
