//! `[[webhooks]]`: tells the operator's services about streams, sessions, lots and publishers' problems.

mod delivery;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use headwater_access::signing::random_text;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::view::View;
use headwater_live::clock::Clock;
use headwater_live::sessions::{SessionChange, SessionSnapshot};
use headwater_media::{StreamName, WallTime};
use headwater_tls::HttpsClient;
use serde_json::{Value, json};
use tokio_util::task::TaskTracker;

use self::delivery::Receiver;
use crate::config::Webhook;
use crate::http::App;

/// Maximum wait for queued events when the node stops.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

const LOT_CLOSED: &str = "lot.closed";
/// Digits of an entry's hash in the id of its event.
const ID_DIGITS: usize = 24;

/// Names a receiver by its URL.
pub(crate) type ReceiverId = String;

/// An event that its source keeps, and offers again until each receiver has answered.
pub(crate) struct KeptEvent {
    /// The same in every attempt, from any node.
    pub(crate) id: String,
    pub(crate) name: &'static str,
    pub(crate) stream: StreamName,
    /// When it happened.
    pub(crate) time: WallTime,
    /// The member of the body that describes it, and its value.
    pub(crate) detail: (&'static str, Value),
}

/// The receiver does not have the event yet. The cause is in the log.
#[derive(Debug)]
pub(crate) struct Undelivered;

pub(crate) struct Webhooks {
    receivers: ArcSwap<Vec<Arc<Receiver>>>,
    client: HttpsClient,
    clock: Clock,
    node: u64,
    tasks: TaskTracker,
}

impl Webhooks {
    /// Starts reporting the node's sessions.
    pub(crate) fn new(app: &App, client: HttpsClient) -> Arc<Self> {
        let (receivers, tasks) = (ArcSwap::default(), TaskTracker::new());
        let webhooks = Arc::new(Self {
            receivers,
            client,
            clock: app.clock,
            node: app.cluster.node().0,
            tasks,
        });
        webhooks.configure(&app.config.extended().webhooks);
        let observer = Arc::clone(&webhooks);
        app.sessions.observe(move |change, session, subject| {
            observer.report_session(change, session, subject)
        });
        webhooks
    }

    /// Replaces the receivers. Events that are queued are still delivered.
    pub(crate) fn configure(&self, webhooks: &[Webhook]) {
        let known = self.receivers.load();
        let receiver = |webhook| match known.iter().find(|it| it.webhook() == webhook) {
            Some(receiver) => Arc::clone(receiver),
            None => Arc::new(Receiver::start(webhook, &self.client, self.clock, &self.tasks)),
        };
        self.receivers.store(Arc::new(webhooks.iter().map(receiver).collect()));
    }

    /// Gives queued events a moment to leave.
    pub(crate) async fn finish(&self) {
        self.receivers.store(Arc::default());
        self.tasks.close();
        if tokio::time::timeout(FINISH_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!("the node stops before all webhook events are delivered");
        }
    }

    /// Reports streams as the cluster records them, so a failover is neither an end nor a start.
    pub(crate) async fn report_streams(self: Arc<Self>, cluster: Cluster) {
        let mut views = cluster.view();
        let mut before = views.borrow_and_update().clone();
        while views.changed().await.is_ok() {
            let now = views.borrow_and_update().clone();
            if !self.receivers.load().is_empty() {
                self.report_changes(&cluster, &before, &now);
            }
            before = now;
        }
    }

    /// A stream's owner reports it; if that has died, the leader does.
    fn report_changes(&self, cluster: &Cluster, before: &View, now: &View) {
        for (event, owned, other) in
            [("stream.ended", before, now), ("stream.started", now, before)]
        {
            for (name, record) in owned.owned_streams() {
                let owner = record.claimant;
                let is_own =
                    (owner.node, owner.incarnation) == (cluster.node(), cluster.incarnation());
                let is_orphan =
                    event == "stream.ended" && !now.is_alive(owner.node, owner.incarnation);
                let has_changed = other.stream(name).is_none_or(|it| it.owner().is_none());
                if has_changed && (is_own || is_orphan && cluster.is_leader()) {
                    self.send(event, name, name.as_str(), ("session", || Value::Null));
                }
            }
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

    /// Reports the entry of a room's log that closed a lot, from memory.
    pub(crate) fn report_lot(&self, room: &StreamName, entry: &str) {
        let body = self.body_of(&lot_closed(room, entry));
        let receivers = self.receivers.load();
        let wanting = receivers.iter().filter(|receiver| receiver.wants(LOT_CLOSED, room));
        wanting.for_each(|receiver| receiver.queue(room.as_str(), body.clone()));
    }

    /// This node's receivers of `lot.closed`, for any room.
    pub(crate) fn lot_receivers(&self) -> BTreeSet<ReceiverId> {
        let receivers = self.receivers.load();
        receivers.iter().filter(|it| it.wants_event(LOT_CLOSED)).map(|it| it.id()).collect()
    }

    /// Makes one attempt to deliver a closing. A receiver that does not want this room has it already.
    pub(crate) async fn offer_lot(
        &self,
        to: &str,
        room: &StreamName,
        entry: &str,
    ) -> Result<(), Undelivered> {
        let is_wanted = self.receivers_of(LOT_CLOSED, room).iter().any(|id| id == to);
        if !is_wanted && self.lot_receivers().contains(to) {
            return Ok(());
        }
        self.offer(to, &lot_closed(room, entry)).await
    }

    pub(crate) fn report_problem(&self, stream: &StreamName, problem: Value) {
        self.send("publisher.unhealthy", stream, stream.as_str(), ("problem", || problem));
    }

    /// This node's receivers of an event.
    pub(crate) fn receivers_of(&self, event: &str, stream: &StreamName) -> Vec<ReceiverId> {
        let receivers = self.receivers.load();
        let wanting = receivers.iter().filter(|receiver| receiver.wants(event, stream));
        let ids: BTreeSet<_> = wanting.map(|receiver| receiver.id()).collect();
        ids.into_iter().collect()
    }

    /// Makes one attempt to deliver an event to one receiver.
    pub(crate) async fn offer(&self, to: &str, event: &KeptEvent) -> Result<(), Undelivered> {
        let receivers = self.receivers.load_full();
        let receiver = receivers
            .iter()
            .find(|receiver| receiver.id() == to && receiver.wants(event.name, &event.stream))
            .ok_or(Undelivered)?;
        receiver.attempt(self.body_of(event)).await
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
        let mut receivers = receivers.iter().filter(|it| it.wants(event, stream)).peekable();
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

/// The event for an entry of a room's log. It depends on nothing else.
fn lot_closed(room: &StreamName, entry: &str) -> KeptEvent {
    // The rooms offer only entries that they have just written or parsed, with a hash and a time.
    let entry: Value = serde_json::from_str(entry).unwrap_or_default();
    KeptEvent {
        id: entry["hash"].as_str().unwrap_or_default().chars().take(ID_DIGITS).collect(),
        name: LOT_CLOSED,
        stream: room.clone(),
        time: WallTime(entry["time"].as_i64().unwrap_or(0).saturating_mul(1_000)),
        detail: ("lot", entry),
    }
}
