//! A relay gets neither the URL nor the secret of a stored webhook, so an origin posts its events.

use bytes::Bytes;
use headwater_cluster::cluster::Cluster;
use headwater_context::calls::CallKind;
use http::StatusCode;
use serde::Deserialize;
use tokio::sync::Semaphore;

use super::Webhooks;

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

impl Webhooks {
    /// Queues a relay's event. The answer is an HTTP status.
    pub(crate) fn answer_relay(&self, call: &[u8]) -> Vec<u8> {
        let (id, body) =
            str::from_utf8(call).ok().and_then(|call| call.split_once(' ')).unwrap_or_default();
        // A relay must not have a `lot.closed` signed.
        let event = serde_json::from_str::<Event>(body)
            .ok()
            .filter(|read| read.event.starts_with("session."));
        let receivers = self.receivers.load();
        let status =
            match (event, receivers.iter().find(|receiver| receiver.stored_id() == Some(id))) {
                (None, _) => StatusCode::BAD_REQUEST,
                // This origin may not have applied the webhook yet.
                (_, None) => StatusCode::SERVICE_UNAVAILABLE,
                (Some(event), Some(receiver)) => {
                    receiver.queue(&event.session.id, Bytes::copy_from_slice(body.as_bytes()));
                    StatusCode::ACCEPTED
                }
            };
        status.as_str().into()
    }
}
