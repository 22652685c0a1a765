//! `[[webhooks]]`: tells the operator's services about streams, sessions, lots and publishers' problems.

mod batches;
mod by_origin;
mod delivery;
mod streams;
#[cfg(test)]
mod tests;

use async_trait::async_trait;
use headwater_context::Context;
use headwater_context::meeting::{Events, KeptEvent, ReceiverId, Undelivered};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use headwater_access::signing::random_text;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::Role;
use headwater_config::Tree;
use headwater_live::clock::Clock;
use headwater_live::sessions::{SessionChange, SessionSnapshot};
use headwater_media::StreamName;
use headwater_tls::HttpsClient;
use serde_json::{Value, json};
use tokio_util::task::TaskTracker;

use self::delivery::Receiver;
pub(crate) use self::streams::StreamEvents;
use crate::config::Webhook;

/// Maximum wait for queued events when the node stops.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Webhooks {
    receivers: ArcSwap<Vec<Arc<Receiver>>>,
    client: HttpsClient,
    clock: Clock,
    node: u64,
    reconnect_window: Duration,
    /// On a relay, until it stops: its sessions hold this, and the cluster holds them.
    upstream: ArcSwapOption<Cluster>,
    tasks: TaskTracker,
}

impl Webhooks {
    /// Starts reporting the node's sessions.
    pub(crate) fn new(context: &Context) -> Arc<Self> {
        let (receivers, tasks) = (ArcSwap::default(), TaskTracker::new());
        let webhooks = Arc::new(Self {
            receivers,
            client: context.client.clone(),
            clock: context.clock,
            node: context.cluster.node().0,
            reconnect_window: context.startup.ingest.reconnect_window,
            upstream: ArcSwapOption::from_pointee(
                (context.cluster.role() == Role::Relay).then(|| context.cluster.clone()),
            ),
            tasks,
        });
        webhooks.configure(&context.config());
        let observer = Arc::clone(&webhooks);
        context.sessions.observe(move |change, session, subject| {
            observer.report_session(change, session, subject)
        });
        webhooks
    }

    /// Replaces the receivers. Events that are queued are still delivered.
    pub(crate) fn configure(&self, config: &Tree) {
        let (known, in_file) = (self.receivers.load(), config.by_source::<Webhook>().0.len());
        let receiver = |(position, webhook): (usize, &Webhook)| {
            let id = (position >= in_file).then(|| config.id_of::<Webhook>(position));
            let same = known
                .iter()
                .find(|known| known.webhook() == webhook && known.stored_id() == id.as_deref());
            same.cloned().unwrap_or_else(|| Arc::new(Receiver::start(webhook, id, self)))
        };
        self.receivers.store(Arc::new(config.list().iter().enumerate().map(receiver).collect()));
    }

    /// Gives queued events a moment to leave.
    pub(crate) async fn finish(&self) {
        self.receivers.store(Arc::default());
        self.upstream.store(None);
        self.tasks.close();
        if tokio::time::timeout(FINISH_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!("the node stops before all webhook events are delivered");
        }
    }

    fn report_session(
        &self,
        change: SessionChange,
        session: &SessionSnapshot,
        subject: Option<&str>,
    ) {
        let event = match change {
            SessionChange::Started => "session.started",
            SessionChange::Ended => "session.ended",
        };
        let (id, info) = (session.id.to_string(), &session.info);
        let describe = || {
            json!({
                "id": id, "role": info.role.as_str(), "protocol": info.protocol,
                "ip": info.peer.ip(), "subject": subject, "since": session.since.to_rfc3339_millis(),
                "bytes_in": session.bytes_in, "bytes_out": session.bytes_out,
            })
        };
        self.send(event, &info.stream, &id, ("session", describe));
    }

    pub(crate) fn report_problem(&self, stream: &StreamName, problem: Value) {
        self.send("publisher.unhealthy", stream, stream.as_str(), ("problem", || problem));
    }

    fn body_of(&self, event: &KeptEvent) -> Bytes {
        let (member, detail) = &event.detail;
        let body = json!({
            "id": event.id, "event": event.name, "time": event.time.to_rfc3339_millis(),
            "node": self.node, "stream": event.stream.as_str(), *member: detail,
        });
        body.to_string().into()
    }

    /// Queues an event. Those with the same `topic` arrive in order.
    fn send(
        &self,
        event: &str,
        stream: &StreamName,
        topic: &str,
        (member, describe): (&str, impl FnOnce() -> Value),
    ) {
        let receivers = self.receivers.load();
        let mut receivers =
            receivers.iter().filter(|receiver| receiver.wants(event, stream)).peekable();
        if receivers.peek().is_none() {
            return;
        }
        let body = json!({
            "id": random_text(12).ok(), "event": event, "time": self.clock.now().to_rfc3339_millis(),
            "node": self.node, "stream": stream.as_str(), member: describe(),
        });
        let body = Bytes::from(body.to_string());
        receivers.for_each(|receiver| receiver.queue(topic, body.clone()));
    }
}

#[async_trait]
impl Events for Webhooks {
    fn receivers_of(&self, event: &str, stream: &StreamName) -> Vec<ReceiverId> {
        let receivers = self.receivers.load();
        let wanting = receivers.iter().filter(|receiver| receiver.wants(event, stream));
        let ids: BTreeSet<_> = wanting.map(|receiver| receiver.id()).collect();
        ids.into_iter().collect()
    }

    async fn offer(&self, to: &str, event: &KeptEvent) -> Result<(), Undelivered> {
        let receivers = self.receivers.load_full();
        let receiver = receivers
            .iter()
            .find(|receiver| receiver.id() == to && receiver.wants(event.name, &event.stream))
            .ok_or(Undelivered)?;
        receiver.attempt(self.body_of(event)).await
    }

    fn all_receivers_of(&self, event: &str) -> BTreeSet<ReceiverId> {
        let receivers = self.receivers.load();
        receivers
            .iter()
            .filter(|receiver| receiver.wants_event(event))
            .map(|receiver| receiver.id())
            .collect()
    }

    fn queue(&self, event: &KeptEvent) {
        let (body, receivers) = (self.body_of(event), self.receivers.load());
        for receiver in
            receivers.iter().filter(|receiver| receiver.wants(event.name, &event.stream))
        {
            receiver.queue(event.stream.as_str(), body.clone());
        }
    }
}
