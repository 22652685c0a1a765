//! The registry of the node's streams: those published here and those pulled from other nodes.

mod admission;
mod entry;
mod remote;
mod transcoded;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use headwater_media::flow::ReceiveStats;
use headwater_media::handover::{Extension, Stop};
use headwater_media::limits::BusLimits;
use headwater_media::upstream::Upstream;
use headwater_media::{
    Broadcast, BroadcastState, Epoch, SessionId, StreamName, TrackWriter, WallTime,
};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;

use self::entry::Entry;
pub use self::transcoded::TRANSCODED_TRACKS;
use crate::clock::Clock;
use crate::ingest::{
    EndReason, Heritage, IngestOptions, Publisher, PublisherControl, StreamCore, floor_of_unknown,
};
use crate::ownership::{Ask, ClaimError, Granted, News, Ownership, Pulse};
use crate::sessions::SessionHandle;
pub use crate::streams::admission::Standing;
use crate::streams::remote::Taken;
pub use crate::streams::transcoded::{MadeTracks, MadeWriter};

/// What happens to a second publisher on a live name (`[ingest] policy`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Policy {
    /// It is refused.
    #[default]
    Reject,
    /// It takes over; the first one's session ends.
    Replace,
}

/// Settings of the stream registry.
#[derive(Clone, Debug)]
pub struct StreamsOptions {
    /// A second publisher on a live name (`[ingest] policy`, reject).
    pub policy: Policy,
    /// A publisher that has been silent this long may be replaced under either policy (2 s): a
    /// killed encoder reconnects before its old session times out.
    pub takeover_after: Duration,
    /// How long a broadcast waits for its publisher to reconnect (`[ingest] reconnect_window`, 10
    /// s).
    pub reconnect_window: Duration,
    /// Maximum number of streams published on this node (`[limits] streams`, 1000).
    pub streams_max: usize,
    /// Limits and settings for publishers.
    pub ingest: IngestOptions,
    /// After a longer process pause, the node confirms its ownership with the cluster before it
    /// accepts frames (300 ms): other nodes may have declared it dead.
    pub pause_max: Duration,
    /// Limits of the tracks' buffers.
    pub bus: BusLimits,
}

impl Default for StreamsOptions {
    fn default() -> Self {
        Self {
            policy: Policy::Reject,
            takeover_after: Duration::from_secs(2),
            reconnect_window: Duration::from_secs(10),
            streams_max: 1_000,
            ingest: IngestOptions::default(),
            pause_max: Duration::from_millis(300),
            bus: BusLimits::default(),
        }
    }
}

/// Time after which the open groups of a fenced publisher are ended if no successor has appeared. A
/// claim is decided sooner than this.
const SETTLED_MICROS: i64 = 1_000_000;

/// Reconnect window of a stream that never had a frame. No viewer waits for it, so its name and
/// slot are freed early; a publisher that retries at once still gets them.
const BLANK_WAIT: Duration = Duration::from_secs(1);

/// Why a stream cannot be published.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PublishError {
    /// It has a publisher and the policy is to refuse a second one.
    #[error(
        "stream {0} already has a publisher; stop it, use another name, or set \
         `[ingest] policy = \"replace\"`"
    )]
    Busy(StreamName),
    /// `[limits] streams` is reached.
    #[error("the node has {0} streams, its limit (`[limits] streams`)")]
    TooManyStreams(usize),
    /// The node no longer accepts publishers.
    #[error("the node is shutting down")]
    Draining,
    /// The cluster refused the claim.
    #[error("{0}")]
    Claim(#[from] ClaimError),
}

impl PublishError {
    /// Whether this node is a relay, which never accepts publishers.
    #[must_use]
    pub fn is_of_relay(&self) -> bool {
        matches!(self, Self::Claim(ClaimError::Relay(_)))
    }

    /// Whether the cause is that the stream already has a publisher.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        matches!(self, Self::Busy(_) | Self::Claim(ClaimError::Busy { .. }))
    }
}

/// A stream as the API shows it.
#[derive(Clone, Debug)]
pub struct StreamSnapshot {
    /// Its tracks and state.
    pub broadcast: Broadcast,
    /// Its publisher's session, while it has one.
    pub publisher: Option<SessionId>,
    /// When it was first published.
    pub since: WallTime,
    /// Warnings for the operator, one sentence each.
    pub warnings: Vec<String>,
}

/// All streams of the node. Clones are cheap and share their state.
#[derive(Clone)]
pub struct Streams {
    shared: Arc<Shared>,
}

struct Shared {
    clock: Clock,
    options: StreamsOptions,
    ownership: Arc<dyn Ownership>,
    /// What is taken from other nodes.
    pulls: Box<dyn Upstream>,
    pulse: Arc<Pulse>,
    table: Mutex<Table>,
    /// Rises when a stream appears or goes.
    changes: watch::Sender<u64>,
}

#[derive(Default)]
struct Table {
    /// Published here.
    live: HashMap<StreamName, Entry>,
    /// Published elsewhere and watched here.
    taken: HashMap<StreamName, Taken>,
    draining: bool,
}

impl Streams {
    /// None yet. `ownership` is asked before anybody publishes; by `pulls` come the streams that
    /// others publish.
    #[must_use]
    pub fn new(
        clock: Clock,
        options: StreamsOptions,
        ownership: Arc<dyn Ownership>,
        pulls: impl Upstream,
    ) -> Self {
        let pulls = Box::new(pulls);
        let pulse = Arc::new(Pulse::new(options.pause_max));
        let table = Mutex::default();
        let changes = watch::channel(0).0;
        let shared = Shared { clock, options, ownership, pulls, pulse, table, changes };
        Self { shared: Arc::new(shared) }
    }

    /// Gives `session` the right to publish `name`, once the cluster has granted it: a new
    /// broadcast, or the one that waits.
    ///
    /// # Errors
    /// It is taken, the node or the cluster is full, there is no quorum, or the node shuts down.
    pub async fn publish(
        &self,
        name: &StreamName,
        session: &SessionHandle,
    ) -> Result<Publisher, PublishError> {
        let ask = self.ask(name, session.id())?;
        let _awaited = self.shared.table.lock().live.get(name).map(Entry::await_answer);
        let granted = self.claim(ask).await.inspect_err(|error| {
            let reason = match error {
                ClaimError::Busy { .. } => "busy",
                ClaimError::NoQuorum => "no_quorum",
                ClaimError::TooManyStreams(_) => "limit",
                ClaimError::NotHere(_) => "not_here",
                ClaimError::Relay(_) => "relay",
            };
            refused(reason);
        })?;
        self.begin(name, session, granted)
    }

    /// What the cluster is to be asked; a look at the node's own limits and policy first.
    fn ask(&self, name: &StreamName, session: SessionId) -> Result<Ask, PublishError> {
        let standing = self.may_publish(name)?;
        let takeover =
            standing == Standing::GivesWay || self.shared.options.policy == Policy::Replace;
        let floor = floor_of_unknown(self.shared.clock.now());
        let left = self.left(name);
        let takeover_after = self.shared.options.takeover_after;
        Ok(Ask { stream: name.clone(), session, takeover, takeover_after, left, floor })
    }

    /// The epoch in which the stream waits here for its publisher.
    fn left(&self, name: &StreamName) -> Option<Epoch> {
        let table = self.shared.table.lock();
        let waiting = table.live.get(name).filter(|entry| entry.publisher.is_none());
        waiting.map(|entry| entry.core.lock().numbers().epoch)
    }

    /// The stream was granted: the session publishes it from now on.
    fn begin(
        &self,
        name: &StreamName,
        session: &SessionHandle,
        Granted { grant, heritage }: Granted,
    ) -> Result<Publisher, PublishError> {
        let now = self.shared.clock.now();
        let mut table = self.shared.table.lock();
        let epoch = grant.epoch;
        // The node may have filled up, or begun to drain, while the claim was on its way.
        let (known, count) = (table.live.contains_key(name), table.live.len());
        if table.draining || (!known && count >= self.shared.options.streams_max) {
            let draining = table.draining;
            drop(table);
            self.give_back(name, grant);
            if draining {
                return Err(PublishError::Draining);
            }
            refused("limit");
            return Err(PublishError::TooManyStreams(count));
        }
        // Another node may have been granted the stream since, and be followed already.
        let followed = self.shared.pulls.get(name).map(|(_, followed)| followed);
        if followed.is_some_and(|followed| followed > epoch)
            || self.shared.ownership.is_over(name, epoch)
        {
            refused("busy");
            return Err(PublishError::Busy(name.clone()));
        }
        if !table.live.contains_key(name) {
            let entry = self.new_entry(&mut table, name, heritage, now);
            table.live.insert(name.clone(), entry);
        }
        let Some(entry) = table.live.get_mut(name) else {
            return Err(PublishError::TooManyStreams(0));
        };
        {
            let core = entry.core.lock();
            // Two sessions of this node may have asked at once.
            if core.numbers().epoch >= epoch {
                refused("busy");
                return Err(PublishError::Busy(name.clone()));
            }
            if let Some(current) = &entry.publisher {
                current.end(EndReason::Replaced);
            }
            drop(core);
            entry.settle(None);
            entry.core.lock().begin(session.id(), now, grant);
            entry.made.begin(epoch);
        }
        let (weak, pulse) = (Arc::downgrade(&self.shared), Arc::clone(&self.shared.pulse));
        let left = name.clone();
        let on_leave = Box::new(move || Shared::leave(&weak, &left, epoch));
        let (publisher, control) =
            Publisher::new(Arc::clone(&entry.core), session.id(), epoch, pulse, on_leave);
        tokio::spawn(end_when_kicked(session.kicked(), control.clone()));
        entry.publisher = Some(control);
        entry.waiting_since = None;
        drop(table);
        self.changed();
        tracing::info!(stream = %name, session = %session.id(), epoch = epoch.0,
            first_group = grant.first_group.0, protocol = session.info().protocol, "publishing");
        Ok(publisher)
    }

    /// A new broadcast, or the one that was taken from the stream's owner until now.
    fn new_entry(
        &self,
        table: &mut Table,
        name: &StreamName,
        heritage: Option<Heritage>,
        now: WallTime,
    ) -> Entry {
        let ingest = self.shared.options.ingest.clone();
        // What nobody has watched for a while may still come in.
        table.taken.remove(name);
        let taken = self.shared.pulls.detach(name);
        let (core, made) = match taken {
            Some((broadcast, mut writers)) if broadcast.state() != BroadcastState::Ended => {
                // What the owner before made of the sound is made here from now on.
                let is_made = |one: &mut TrackWriter| {
                    TRANSCODED_TRACKS.contains(&one.track().name().as_str())
                };
                let made = writers.extract_if(.., is_made).collect();
                let mut core = StreamCore::adopt(broadcast, ingest, writers);
                // There was nothing to adopt if it was asked for here only after its owner's death.
                core.inherit(heritage);
                (core, made)
            }
            _ => {
                let broadcast = Broadcast::new(name.clone(), self.shared.options.bus);
                let mut core = StreamCore::new(broadcast, ingest);
                core.inherit(heritage);
                (core, Vec::new())
            }
        };
        let clock = (self.shared.clock, Arc::clone(&self.shared.pulse));
        let made = MadeTracks::new(core.broadcast().clone(), clock, made);
        Entry::new(core, made, now)
    }

    /// Wakes who waits for a stream.
    pub fn changed(&self) {
        self.shared.changes.send_modify(|version| *version += 1);
    }

    /// The broadcast of that name, while it is live or waits for its publisher.
    #[must_use]
    pub fn get(&self, name: &StreamName) -> Option<Broadcast> {
        self.shared.table.lock().get(name)
    }

    /// The broadcast of that name and its epoch, if this node owns it: for other nodes.
    #[must_use]
    pub fn owned(&self, name: &StreamName) -> Option<(Broadcast, Epoch)> {
        let table = self.shared.table.lock();
        let entry = table.live.get(name)?;
        let epoch = entry.core.lock().numbers().epoch;
        Some((entry.broadcast.clone(), epoch))
    }

    /// How a stream comes here, from its publisher or another node.
    #[must_use]
    pub fn coming(&self, name: &StreamName) -> Option<ReceiveStats> {
        let table = self.shared.table.lock();
        let published = table.live.get(name).map(|entry| entry.core.lock().coming());
        drop(table);
        published.unwrap_or_else(|| self.shared.pulls.receive_stats(name))
    }

    /// All broadcasts, by name.
    #[must_use]
    pub fn list(&self) -> Vec<Broadcast> {
        let table = self.shared.table.lock();
        let live = table.live.values().map(|entry| entry.broadcast.clone());
        let taken = table.taken.values().map(|taken| taken.broadcast.clone());
        let mut all: Vec<_> = live.chain(taken).collect();
        drop(table);
        all.sort_by(|a, b| a.name().cmp(b.name()));
        all
    }

    /// A stream with what the directory knows of it.
    #[must_use]
    pub fn snapshot(&self, name: &StreamName) -> Option<StreamSnapshot> {
        let table = self.shared.table.lock();
        let Some(entry) = table.live.get(name) else {
            let taken = table.taken.get(name)?;
            let (broadcast, since) = (taken.broadcast.clone(), taken.since);
            return Some(StreamSnapshot {
                broadcast,
                publisher: None,
                since,
                warnings: Vec::new(),
            });
        };
        let core = entry.core.lock();
        Some(StreamSnapshot {
            broadcast: entry.broadcast.clone(),
            publisher: core.publisher(),
            since: entry.since,
            warnings: core.warnings(),
        })
    }

    /// Waits up to `timeout` for a broadcast of that name; no longer than until the node drains.
    pub async fn wait(&self, name: &StreamName, timeout: Duration) -> Option<Broadcast> {
        let mut changes = self.watch();
        let found = async {
            loop {
                if let Some(broadcast) = self.find(name) {
                    return Some(broadcast);
                }
                if self.shared.table.lock().draining {
                    return None;
                }
                if changes.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        tokio::time::timeout(timeout, found).await.ok().flatten()
    }

    /// Wakes when a stream appears or goes.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<u64> {
        let mut changes = self.shared.changes.subscribe();
        changes.mark_changed();
        changes
    }

    /// Beats while the node knows that its streams are its own.
    #[must_use]
    pub fn pulse(&self) -> &Pulse {
        &self.shared.pulse
    }

    /// Waits until the cluster knows what became of the streams.
    pub async fn told(&self) {
        self.shared.ownership.told().await;
    }

    /// Takes no publishers any more. Those that there are go on.
    pub fn refuse_publishers(&self) {
        self.shared.table.lock().draining = true;
    }

    /// Whether it takes no publishers any more: the node is about to stop.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.shared.table.lock().draining
    }

    /// Takes no publishers any more and ends those that there are.
    pub fn drain(&self) {
        let mut table = self.shared.table.lock();
        table.draining = true;
        for entry in table.live.values() {
            if let Some(publisher) = &entry.publisher {
                publisher.end(EndReason::Draining);
            }
        }
        drop(table);
        self.changed();
    }

    /// Whether somebody publishes here.
    #[must_use]
    pub fn has_publishers(&self) -> bool {
        self.shared.table.lock().live.values().any(|entry| entry.publisher.is_some())
    }

    /// Ends every broadcast at once, so that players see its end: the last act of a drain.
    pub fn end_all(&self) {
        let mut table = self.shared.table.lock();
        let names: Vec<_> = table.live.keys().cloned().collect();
        self.end(&mut table, &names);
        drop(table);
        self.changed();
    }

    fn end(&self, table: &mut Table, names: &[StreamName]) {
        for name in names {
            if let Some(stop) = table.end(name, self.shared.clock.now()) {
                self.shared.ownership.tell(News::Released(stop));
            }
        }
    }

    /// The cluster has taken note of what it was told of a stream's numbers.
    pub fn extended(&self, extension: &Extension) {
        if let Some(entry) = self.shared.table.lock().live.get(&extension.stream) {
            entry.core.lock().extended(extension);
        }
    }

    /// Ends broadcasts whose publisher has not come back within the window, and has numbers
    /// reserved for those that run short of them. The node's driver calls it a few times a second.
    pub fn sweep(&self) {
        let now = self.shared.clock.now();
        let window = self.shared.options.reconnect_window;
        let mut table = self.shared.table.lock();
        let over = |entry: &Entry| {
            let window = if entry.is_blank() { window.min(BLANK_WAIT) } else { window };
            let waited = Duration::from_micros(entry.waited(now).unsigned_abs());
            entry.publisher.is_none() && !entry.is_asked_for() && waited >= window
        };
        let names: Vec<_> = table
            .live
            .iter()
            .filter(|(_, entry)| entry.waiting_since.is_some() && over(entry))
            .map(|(name, _)| name.clone())
            .collect();
        self.end(&mut table, &names);
        // After a pause others may have gone on without this node: their word settles it.
        if !self.shared.pulse.is_late(now) {
            let settled = |entry: &&mut Entry| entry.waited(now) >= SETTLED_MICROS;
            table.live.values_mut().filter(settled).for_each(|entry| entry.settle(None));
            table.live.values().for_each(|entry| entry.mark_absence(now));
        }
        let live = table.live.len();
        let wanted = table.wanted_numbers();
        drop(table);
        if !wanted.is_empty() {
            self.shared.ownership.tell(News::Extend(wanted));
        }
        metrics::gauge!("headwater_streams").set(live as f64);
        if !names.is_empty() {
            self.changed();
        }
    }
}

async fn end_when_kicked(kicked: tokio_util::sync::CancellationToken, control: PublisherControl) {
    tokio::select! {
        () = kicked.cancelled() => control.end(EndReason::Kicked),
        () = control.ended.cancelled() => {}
    }
}

fn refused(reason: &'static str) {
    metrics::counter!("headwater_publish_refused_total", "reason" => reason).increment(1);
}

impl Shared {
    /// A publisher's handle was dropped.
    fn leave(shared: &Weak<Self>, name: &StreamName, epoch: Epoch) {
        let Some(shared) = shared.upgrade() else { return };
        let now = shared.clock.now();
        let mut table = shared.table.lock();
        let Some(entry) = table.live.get_mut(name) else { return };
        let current = entry.publisher.as_ref().is_some_and(|control| control.epoch == epoch);
        if let Some(control) = entry.publisher.take_if(|_| current) {
            // Lets the task that watches for a kick go.
            control.ended.cancel();
            entry.halt(epoch, now);
            // After a pause others may have gone on without this node.
            if !shared.pulse.is_late(now) {
                entry.settle(None);
            }
            shared.ownership.tell(News::Paused(entry.stop(now)));
            tracing::info!(stream = %name, epoch = epoch.0, "the publisher has left");
        }
    }
}

impl Table {
    fn get(&self, name: &StreamName) -> Option<Broadcast> {
        let live = self.live.get(name).map(|entry| &entry.broadcast);
        live.or_else(|| self.taken.get(name).map(|taken| &taken.broadcast)).cloned()
    }

    fn end(&mut self, name: &StreamName, now: WallTime) -> Option<Stop> {
        let mut entry = self.live.remove(name)?;
        entry.settle(None);
        if let Some(publisher) = &entry.publisher {
            publisher.end(EndReason::Draining);
        }
        entry.core.lock().end();
        entry.made.end();
        let stop = entry.stop(now);
        tracing::info!(stream = %name, next_group = stop.next_group.0, "the stream has ended");
        Some(stop)
    }

    /// What the cluster should take note of, of the streams that are published here.
    fn wanted_numbers(&self) -> Vec<Extension> {
        let published = self.live.iter().filter(|(_, entry)| entry.publisher.is_some());
        let wish = |(name, entry): (&StreamName, &Entry)| entry.core.lock().numbers().wish(name);
        published.filter_map(wish).collect()
    }
}

#[cfg(test)]
mod tests;
