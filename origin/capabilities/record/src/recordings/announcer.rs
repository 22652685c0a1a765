//! Delivers `recording.finished` at least once: keeps the cluster's notices current, and sends those
//! that are due.

mod relays;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use crate::RecordingId;
use futures_util::future::join_all;
use headwater_access::log_limit::LogLimit;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_live::clock::Clock;
use headwater_media::{StreamName, WallTime};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use super::STATES;
use super::notices::{self, EVENT, Facts, NOTICES, Notice};
use headwater_context::meeting::{Events, ReceiverId};
use headwater_context::shared_map::ChangeError;

/// Interval between checks while there are notices or uploads.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long an origin that is down is waited for, since it may restart with segments in its spool.
const ABSENCE_MICROS_MAX: i64 = 10_000_000;
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(15);
/// Attempts for an event that the cluster cannot keep.
const UNKEPT_ATTEMPTS: u32 = 8;
/// How long a node that stops waits for receivers.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

/// A recording of a stream.
pub(super) type Key = (StreamName, RecordingId);
/// The recordings in this node's spool, each with its storage's location.
pub(super) type Uploads = BTreeMap<Key, String>;

/// The notices in one version of the cluster's configuration.
type Notices = Arc<BTreeMap<Key, Notice>>;

pub(super) struct Announcer {
    cluster: Cluster,
    clock: Clock,
    webhooks: Arc<dyn Events>,
    cached: Mutex<Option<(u64, Notices)>>,
    /// The uploads whose notice the cluster cannot store.
    unkept: Mutex<BTreeSet<Key>>,
    /// The notices of recordings that this node has seen end, and has uploaded.
    uploaded: Mutex<BTreeSet<Key>>,
    unkept_deliveries: TaskTracker,
    /// Tells of a new upload.
    pub(super) wake: Notify,
}

/// Since when each node has been down.
#[derive(Default)]
struct Absences(HashMap<NodeId, WallTime>);

impl Absences {
    fn update(&mut self, view: &View, now: WallTime) {
        let down = view.nodes().filter(|node| node.state() == NodeState::Down);
        let since = |id| self.0.get(&id).copied().unwrap_or(now);
        self.0 = down.map(|node| (node.info.id, since(node.info.id))).collect();
    }

    fn is_gone(&self, view: &View, id: NodeId, now: WallTime) -> bool {
        let is_overdue = |since: &WallTime| now.micros_since(*since) >= ABSENCE_MICROS_MAX;
        view.node(id).is_none_or(|node| {
            let is_down =
                node.state() == NodeState::Down && self.0.get(&id).is_some_and(is_overdue);
            // A restored cluster may have given the id to a relay.
            is_down || node.info.role == Role::Relay && !view.is_trusted(id)
        })
    }
}

impl Announcer {
    pub(super) fn new(cluster: Cluster, clock: Clock, webhooks: Arc<dyn Events>) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            clock,
            webhooks,
            cached: Mutex::default(),
            unkept: Mutex::default(),
            uploaded: Mutex::default(),
            unkept_deliveries: TaskTracker::new(),
            wake: Notify::new(),
        })
    }

    fn view(&self) -> Arc<View> {
        self.cluster.view().borrow().clone()
    }

    fn notices(&self) -> Notices {
        let (view, mut cached) = (self.view(), self.cached.lock());
        let version = view.config().version;
        if let Some((_, notices)) = cached.as_ref().filter(|(known, _)| *known == version) {
            return Arc::clone(notices);
        }
        let mut notices = BTreeMap::new();
        for (stream, of_stream) in NOTICES.readable(&view) {
            notices
                .extend(of_stream.into_iter().map(|notice| ((stream.clone(), notice.id), notice)));
        }
        Arc::clone(&cached.insert((version, Arc::new(notices))).1)
    }

    /// Whether the spool may forget that the recording is over.
    pub(super) fn is_ready_for_end(&self, key: &Key) -> bool {
        let is_uploader = |notice: &Notice| notice.uploaders.contains(&self.cluster.node());
        self.notices().get(key).is_some_and(is_uploader)
            || self.unkept.lock().contains(key)
            // A relay does not know the origins' receivers.
            || self.cluster.role() == Role::Origin && self.webhooks.receivers_of(EVENT, &key.0).is_empty()
    }

    /// Takes the news that a recording is over, and that this node has uploaded its share.
    pub(super) fn finished(self: &Arc<Self>, key: Key, to: String) {
        if self.notices().contains_key(&key) {
            self.uploaded.lock().insert(key);
            return;
        }
        let (stream, id) = key;
        let event = Arc::new(Notice::new(id, to).event(&stream, self.clock.now()));
        for receiver in self.webhooks.receivers_of(EVENT, &stream) {
            let (webhooks, event) = (Arc::clone(&self.webhooks), Arc::clone(&event));
            self.unkept_deliveries.spawn(async move {
                for failures in 0..UNKEPT_ATTEMPTS {
                    if webhooks.offer(&receiver, &event).await.is_ok() {
                        return;
                    }
                    tokio::time::sleep(pause_after(failures)).await;
                }
                count_lost(&event.stream, id, 1, "the cluster could not keep it");
            });
        }
    }

    /// Offers what this node would send next, for a node that stops and has left its cluster. The
    /// notices stay, so these events come again.
    pub(super) async fn finish(&self) {
        let (notices, this) = (self.notices(), self.cluster.node());
        let mut events = BTreeMap::<&ReceiverId, Vec<_>>::new();
        for (key, notice) in notices.iter() {
            let is_last = notice.uploaders.iter().all(|node| *node == this);
            let is_ready = notice.is_due() || is_last && self.uploaded.lock().contains(key);
            if !is_ready {
                continue;
            }
            for (receiver, _) in notice.receivers.iter().filter(|(_, by)| **by == Some(this)) {
                events.entry(receiver).or_default().push(notice.event(&key.0, self.clock.now()));
            }
        }
        let offers = events.into_iter().map(|(receiver, events)| async move {
            for event in &events {
                if self.webhooks.offer(receiver, event).await.is_err() {
                    return;
                }
            }
        });
        self.unkept_deliveries.close();
        let all = async { tokio::join!(join_all(offers), self.unkept_deliveries.wait()) };
        if tokio::time::timeout(FINISH_TIMEOUT, all).await.is_err() {
            tracing::warn!("the node stops before all receivers have {EVENT}");
        }
    }

    /// Ends with the cluster.
    pub(super) async fn run(self: &Arc<Self>, uploads: impl Fn() -> Uploads) {
        if self.cluster.role() == Role::Relay {
            return self.report_uploads(uploads).await;
        }
        let (mut views, mut absences) = (self.cluster.changes(), Absences::default());
        let mut senders = HashMap::<ReceiverId, AbortOnDropHandle<()>>::new();
        loop {
            let (view, uploads) = (views.borrow_and_update().clone(), uploads());
            absences.update(&view, self.clock.now());
            self.unkept.lock().retain(|key| uploads.contains_key(key));
            self.advance_all(&uploads, &absences).await;
            let notices = self.notices();
            self.uploaded.lock().retain(|key| notices.contains_key(key));
            senders.retain(|_, task| !task.is_finished());
            for (_, receiver) in self.due(&notices) {
                if !senders.contains_key(receiver) {
                    let task = tokio::spawn(Arc::clone(self).send_to(receiver.clone()));
                    senders.insert(receiver.clone(), AbortOnDropHandle::new(task));
                }
            }
            let is_idle = notices.is_empty() && uploads.is_empty();
            if is_idle {
                absences = Absences::default();
            }
            tokio::select! {
                changed = views.changed(), if is_idle => if changed.is_err() { return },
                () = tokio::time::sleep(INTERVAL), if !is_idle => {}
                () = self.wake.notified() => {}
            }
        }
    }

    /// Stores what this node knows and the notices lack.
    async fn advance_all(&self, uploads: &Uploads, absences: &Absences) {
        static REFUSALS: LogLimit = LogLimit::new();
        let notices = self.notices();
        let mut receivers = (None, Vec::new());
        for key in notices.keys().chain(uploads.keys().filter(|key| !notices.contains_key(key))) {
            let (stream, id) = key;
            if receivers.0.replace(stream) != Some(stream) {
                receivers.1 = self.webhooks.receivers_of(EVENT, stream);
            }
            let uploading_to = uploads.get(key).map(String::as_str);
            let advance = |notice: Option<&Notice>| {
                let (view, now) = (self.view(), self.clock.now());
                let is_due = notice.is_some_and(Notice::is_due) && uploading_to.is_none();
                let facts = Facts {
                    this: self.cluster.node(),
                    uploader: self.cluster.node(),
                    now,
                    uploading_to,
                    is_over: is_due || is_over(&view, key),
                    receivers: &receivers.1,
                    is_gone: &|node| absences.is_gone(&view, node, now),
                };
                notices::advanced(notice, *id, &facts)
            };
            let is_needless = receivers.1.is_empty() && !notices.contains_key(key);
            if is_needless || self.unkept.lock().contains(key) {
                continue;
            }
            if advance(notices.get(key)).as_ref() == notices.get(key) {
                continue;
            }
            match self.store(key, advance).await {
                Ok(()) => {}
                Err(error) if error.is_temporary() => {
                    return tracing::debug!(%stream, %error, "cannot update a recording's notice yet");
                }
                Err(error) => {
                    self.unkept.lock().extend(uploading_to.map(|_| key.clone()));
                    if REFUSALS.may_log() {
                        tracing::error!(%stream, recording = %id, %error,
                            "the cluster cannot keep {EVENT}, so it is lost if this node or its receiver fails");
                    }
                }
            }
        }
    }

    async fn store(
        &self,
        (stream, id): &Key,
        advance: impl Fn(Option<&Notice>) -> Option<Notice>,
    ) -> Result<(), ChangeError> {
        let stored = NOTICES.change_shard(&self.cluster, stream, |shard| {
            let mut expired = 0;
            let change = |old: Option<&Notice>| {
                let (new, count) = (advance(old), |notice: &Notice| notice.receivers.len());
                expired = old.map_or(0, count).saturating_sub(new.as_ref().map_or(0, count));
                new
            };
            shard.change(stream, |stored| notices::replace(stored, *id, change))?;
            Ok((expired, notices::trim(shard)?))
        });
        let (expired, trimmed) = stored.await?;
        count_lost(stream, *id, expired, "no origin has had its receiver for a week");
        for (stream, notice) in trimmed {
            count_lost(&stream, notice.id, notice.receivers.len(), "too many events are waiting");
        }
        Ok(())
    }

    /// The deliveries that this node is to make.
    fn due<'a>(&self, notices: &'a Notices) -> Vec<(&'a Key, &'a ReceiverId)> {
        let (this, mut due) = (Some(self.cluster.node()), Vec::new());
        for (key, notice) in notices.iter().filter(|(_, notice)| notice.is_due()) {
            let own = notice.receivers.iter().filter(|(_, sender)| **sender == this);
            due.extend(own.map(|(receiver, _)| (key, receiver)));
        }
        due
    }

    /// Sends one receiver its events, one at a time, until none is due.
    async fn send_to(self: Arc<Self>, receiver: ReceiverId) {
        let mut failures = 0;
        loop {
            let notices = self.notices();
            let mut due = self.due(&notices);
            due.retain(|(_, to)| **to == receiver);
            due.sort_by_key(|((_, id), _)| *id);
            // After a failure the next one is tried, so an event that is always refused blocks no other.
            let Some(at) = (failures as usize).checked_rem(due.len()) else { return };
            let key = due[at].0;
            let event = notices[key].event(&key.0, self.clock.now());
            if self.webhooks.offer(&receiver, &event).await.is_ok() {
                self.acknowledge(key, &receiver).await;
                failures = 0;
            } else {
                tokio::time::sleep(pause_after(failures)).await;
                failures = failures.wrapping_add(1);
            }
        }
    }

    /// Waits for a quorum, so that the receiver does not get the event again and again meanwhile.
    async fn acknowledge(&self, (stream, id): &Key, receiver: &ReceiverId) {
        let without_receiver = |notice: Option<&Notice>| {
            let mut notice = notice?.clone();
            notice.receivers.remove(receiver);
            Some(notice).filter(|notice| !notice.receivers.is_empty())
        };
        let change = |stored: &mut _| drop(notices::replace(stored, *id, without_receiver));
        while let Err(error) = NOTICES.change(&self.cluster, stream, change).await {
            if !error.is_temporary() {
                tracing::error!(%stream, %error, "cannot note that {EVENT} was delivered");
                return tokio::time::sleep(RETRY_MAX).await;
            }
            tokio::time::sleep(RETRY_FIRST).await;
        }
    }
}

/// A recording whose state cannot be read may still run.
fn is_over(view: &View, (stream, id): &Key) -> bool {
    let state = STATES.get(view, stream);
    state.is_ok_and(|state| state.is_none_or(|state| state.id != *id || state.is_stopped))
}

fn pause_after(failures: u32) -> Duration {
    RETRY_FIRST.saturating_mul(2u32.saturating_pow(failures)).min(RETRY_MAX)
}

fn count_lost(stream: &StreamName, recording: RecordingId, events: usize, why: &str) {
    if events > 0 {
        metrics::counter!("headwater_webhook_events_total", "result" => "dropped")
            .increment(events as u64);
        tracing::error!(%stream, %recording, why, "{EVENT} is lost");
    }
}
