//! A relay gets neither the URL nor the secret of a stored webhook, so an origin posts its events.

use std::sync::Arc;

use anyhow::Context as _;
use bytes::Bytes;
use headwater_cluster::cluster::Cluster;
use headwater_context::calls::CallKind;
use http::StatusCode;
use serde::Deserialize;
use tokio::sync::Semaphore;

use super::Webhooks;
use super::delivery::Receiver;

/// They share a connection with the cluster's own requests.
static CALLS: Semaphore = Semaphore::const_new(8);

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

/// Returns how many of the events the origin has taken.
pub(super) async fn offer(cluster: &Cluster, id: &str, events: &[Bytes]) -> anyhow::Result<usize> {
    let _slot = CALLS.acquire().await?;
    let body = [id.as_bytes(), b" ", &events.join(&b'\n')].concat();
    let answer = cluster.call_origin(CallKind::PostWebhooks.with_body(&body)).await;
    let taken: Option<usize> = serde_json::from_slice(&answer.map_err(anyhow::Error::msg)?)?;
    taken.context("the origin does not know the webhook")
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

    /// Queues a relay's event. The answer is an HTTP status.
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

    /// Queues a relay's events until one finds no slot. The answer is their number, or `null`.
    pub(crate) fn answer_relays_batch(&self, call: &[u8]) -> Vec<u8> {
        let (id, events) = split(call);
        let Some(receiver) = self.stored(id) else { return b"null".into() };
        let mut taken = 0;
        for event in events.lines() {
            match session_in(event) {
                Some(session) if !receiver.has_slot_for_relay(&session.id) => break,
                Some(session) => {
                    receiver.queue(&session.id, Bytes::copy_from_slice(event.as_bytes()));
                }
                None => receiver.refuse("a relay may report only its sessions"),
            }
            taken += 1;
        }
        taken.to_string().into()
    }
}
