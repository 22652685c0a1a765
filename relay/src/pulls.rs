//! Pulls streams from other nodes: one subscription per stream, however many viewers.
//!
//! A stream is pulled when its first viewer arrives, moves between hops at the exact frame, and is
//! dropped some time after the last viewer has left. On a hop that is too slow for all, streams
//! without viewers have lower priority. [`Parents`] names the possible parents, `choice` picks one.
#![allow(clippy::disallowed_methods, reason = "a driver reads the clock")]

mod entry;
mod holders;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

pub use headwater_media::flow::ReceiveStats;
use headwater_media::limits::BusLimits;
use headwater_media::upstream::{PullGuard, Upstream, UpstreamError};
use headwater_media::{
    Broadcast, BroadcastState, Epoch, GroupSeq, StreamName, TrackName, TrackWriter,
};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::{Notify, watch};

use self::entry::Entry;
pub use self::entry::SWITCH_TIMEOUT;
use self::holders::Holders;
pub use self::holders::{AHEAD, UNWATCHED, WATCHED};
use crate::choice::ChoiceOptions;
use crate::hop::{FetchError, Flow, Hold, Hop, PulledStream};
use crate::intake::{CutOutcome, Intake, RefuseReason};
use crate::parent::{Refusal, Terms};
use crate::route::StreamPath;
use crate::wire::StartAt;

#[doc(hidden)]
pub use crate::deprecated::pulls::*;

/// Maximum time between checks of all streams.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The connection to a node.
#[derive(Clone, Debug)]
pub enum HopState {
    /// It is being opened; call [`Pulls::reconsider`] when it is there.
    Opening,
    /// It is open.
    Hop(Hop),
    /// The node does not answer.
    None,
}

/// A node from which a stream may be pulled.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The node.
    pub node: u64,
    /// The connection to it.
    pub way: HopState,
    /// Whether to use it only after the others have failed for a while.
    pub last_resort: bool,
}

/// A stream that needs a parent.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// The stream.
    pub stream: &'a StreamName,
    /// Its present parent. If it is among the candidates, it is replaced only by better ones that
    /// have been stable for a while; otherwise at once. None while the parents of a new owner are
    /// looked for.
    pub current: Option<u64>,
    /// The last parent's refusal, if any.
    pub refusal: Option<&'a Refusal>,
    /// No parent has delivered it for a while: a last resort may be used.
    pub starves: bool,
}

/// Names the nodes from which a stream may be pulled.
pub trait Parents: Send + Sync + 'static {
    /// The possible parents of a stream, the best first. Called when a stream is first wanted, when
    /// its hop fails, after [`Pulls::reconsider`], and from time to time. Must not block, nor call
    /// [`Pulls`].
    fn parents(&self, wanted: Wanted<'_>) -> Vec<Candidate>;
}

/// How streams are pulled.
#[derive(Clone, Debug)]
pub struct PullOptions {
    /// How long a stream without viewers is kept (`[relay] linger`, 30 s). A longer time saves
    /// returning viewers the start-up, and costs bandwidth meanwhile.
    pub linger: Duration,
    /// When one parent is replaced by another.
    pub choice: ChoiceOptions,
    /// How long after the last frame from any parent a stream ends here, until a parent delivers it
    /// again (30 s, as long as its window).
    pub orphaned_after: Duration,
    /// How long to wait for a group that a newer one overtook (2 s).
    pub patience: Duration,
    /// What tracks may store.
    pub limits: BusLimits,
    /// Maximum number of pulled streams (`[limits] streams`, 1000).
    pub streams_max: usize,
}

impl Default for PullOptions {
    fn default() -> Self {
        Self {
            linger: Duration::from_secs(30),
            choice: ChoiceOptions::default(),
            orphaned_after: Duration::from_secs(30),
            patience: Duration::from_secs(2),
            limits: BusLimits::default(),
            streams_max: 1_000,
        }
    }
}

/// Why a stream cannot be pulled.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum PullError {
    /// `streams_max` is reached.
    #[error("the node already pulls {0} streams from others: raise `[limits] streams`")]
    TooManyStreams(usize),
}

/// Why frames could not be added to the group in flight.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum FillError {
    /// The other node refused or did not deliver them.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The stream is not pulled here.
    #[error("the stream is not pulled from another node")]
    NotTaken,
    /// The frames do not fit.
    #[error("the frames do not fit: {}", .0.as_str())]
    Refused(RefuseReason),
}

/// All streams that the node pulls. Cheap to clone; clones share them.
#[derive(Clone)]
pub struct Pulls {
    shared: Arc<Shared>,
}

struct Shared {
    options: PullOptions,
    table: Mutex<Table>,
    changed: Arc<Notify>,
}

#[derive(Default)]
struct Table {
    entries: HashMap<StreamName, Entry>,
    last_source: u64,
}

impl Table {
    /// Whether another stream may be pulled. If necessary, drops the one that has been without
    /// viewers for longest, or one that was pulled ahead of demand.
    fn make_room(&mut self, streams_max: usize) -> bool {
        if self.entries.len() < streams_max {
            return true;
        }
        let spare = self
            .entries
            .iter()
            .filter(|(_, entry)| entry.idle_since.is_some() || entry.holders.priority() <= AHEAD);
        let first = spare.min_by_key(|(_, entry)| (entry.idle_since.is_none(), entry.idle_since));
        let first = first.map(|(name, _)| name.clone());
        let gone = first.and_then(|name| self.entries.remove(&name));
        if gone.is_none() {
            metrics::counter!("headwater_relay_pulls_refused_total").increment(1);
        }
        gone.map(|mut entry| entry.release()).is_some()
    }
}

/// Keeps a stream pulled for a viewer. After the last one is dropped, the stream stays for
/// `linger`.
pub struct Pull {
    shared: Arc<Shared>,
    pulled: Arc<PulledStream>,
    broadcast: watch::Receiver<Broadcast>,
    /// Changed only under the table's lock.
    priority: AtomicU8,
}

impl Pull {
    /// The stream on this node, which is read like one that is published here. It has no tracks
    /// until they have arrived.
    #[must_use]
    pub fn broadcast(&self) -> Broadcast {
        self.broadcast.borrow().clone()
    }

    /// The current epoch.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.pulled.intake.lock().epoch()
    }

    /// The stream's status on this node, for children.
    #[must_use]
    pub fn path(&self) -> watch::Receiver<StreamPath> {
        self.pulled.intake.lock().path()
    }

    /// Whether the stream is still pulled by this instance: a publisher of this node may have
    /// become its owner.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.entry(&mut self.shared.table.lock()).is_some()
    }

    /// Its entry, unless the stream was dropped or is pulled again by another instance.
    fn entry<'a>(&self, table: &'a mut Table) -> Option<&'a mut Entry> {
        let entry = table.entries.get_mut(&self.pulled.name);
        entry.filter(|entry| Arc::ptr_eq(&entry.pulled, &self.pulled))
    }

    /// Sets the priority of this holder: [`WATCHED`] unless changed. On a hop that is too slow for
    /// all, higher ones go first.
    pub fn prefer(&self, priority: u8) {
        let mut table = self.shared.table.lock();
        let before = self.priority.swap(priority, Ordering::Relaxed);
        if before != priority
            && let Some(entry) = self.entry(&mut table)
        {
            entry.holders.remove(before);
            entry.holders.add(priority);
            self.shared.changed.notify_one();
        }
    }
}

impl Drop for Pull {
    fn drop(&mut self) {
        let mut table = self.shared.table.lock();
        if let Some(entry) = self.entry(&mut table) {
            let before = entry.holders.priority();
            entry.holders.remove(self.priority.load(Ordering::Relaxed));
            if entry.holders.count() == 0 {
                entry.idle_since = Some(Instant::now());
            }
            if entry.idle_since.is_some() || entry.holders.priority() != before {
                self.shared.changed.notify_one();
            }
        }
    }
}

/// A child's priority also applies to this node's own subscription, but never exceeds that of local
/// viewers.
impl Hold for Pull {
    fn terms(&self, terms: Terms) {
        self.prefer(terms.priority.clamp(UNWATCHED, WATCHED));
    }
}

impl PullGuard for Pull {
    fn broadcast(&self) -> Broadcast {
        self.broadcast()
    }
}

impl Upstream for Pulls {
    fn pull(&self, stream: &StreamName) -> Result<Box<dyn PullGuard>, UpstreamError> {
        Ok(Box::new(self.pull(stream)?))
    }

    fn attach(
        &self,
        broadcast: &Broadcast,
        writers: Vec<TrackWriter>,
    ) -> Result<Box<dyn PullGuard>, UpstreamError> {
        Ok(Box::new(self.attach(broadcast, writers)?))
    }

    fn detach(&self, stream: &StreamName) -> Option<(Broadcast, Vec<TrackWriter>)> {
        self.detach(stream)
    }

    fn get(&self, stream: &StreamName) -> Option<(Broadcast, Epoch)> {
        self.get(stream)
    }

    fn receive_stats(&self, stream: &StreamName) -> Option<ReceiveStats> {
        self.receive_stats(stream)
    }
}

impl Pulls {
    /// No streams yet. Nothing is pulled until [`Self::run`] is polled.
    #[must_use]
    pub fn new(options: PullOptions) -> Self {
        let (table, changed) = (Mutex::default(), Arc::default());
        Self { shared: Arc::new(Shared { options, table, changed }) }
    }

    /// Pulls `stream` for one more viewer.
    ///
    /// # Errors
    /// The limit is reached.
    pub fn pull(&self, stream: &StreamName) -> Result<Pull, PullError> {
        self.pull_from(stream, (Epoch(0), &StartAt::Newest), WATCHED)
    }

    /// Pulls `stream` ahead of demand, if there is capacity, until that is needed for viewers.
    ///
    /// # Errors
    /// The limit is reached.
    pub fn pull_ahead(&self, stream: &StreamName) -> Result<Pull, PullError> {
        let table = self.shared.table.lock();
        let count = table.entries.len();
        if count >= self.shared.options.streams_max && !table.entries.contains_key(stream) {
            return Err(PullError::TooManyStreams(count));
        }
        drop(table);
        self.pull_from(stream, (Epoch(0), &StartAt::Newest), AHEAD)
    }

    /// As [`Self::pull`], for a child: if the stream is not pulled yet, it starts in that epoch
    /// with the child's present groups. `priority` is that of the child's subscription.
    ///
    /// # Errors
    /// The limit is reached.
    pub fn pull_from(
        &self,
        stream: &StreamName,
        from: (Epoch, &StartAt),
        priority: u8,
    ) -> Result<Pull, PullError> {
        let shared = &self.shared;
        let mut table = shared.table.lock();
        let count = table.entries.len();
        if !table.entries.contains_key(stream) {
            if !table.make_room(shared.options.streams_max) {
                return Err(PullError::TooManyStreams(count));
            }
            let mut intake =
                Intake::new(stream.clone(), shared.options.limits, shared.options.patience);
            intake.fence(from.0);
            intake.begin_at(from.1);
            table.entries.insert(stream.clone(), self.entry_of(stream, intake));
            metrics::gauge!("headwater_relay_pulled_streams").increment(1.0);
            shared.changed.notify_one();
        }
        let Some(entry) = table.entries.get_mut(stream) else {
            return Err(PullError::TooManyStreams(count));
        };
        if entry.holders.priority() < priority {
            shared.changed.notify_one();
        }
        entry.holders.add(priority);
        entry.idle_since = None;
        let broadcast = entry.pulled.intake.lock().broadcast();
        let (pulled, priority) = (Arc::clone(&entry.pulled), AtomicU8::new(priority));
        Ok(Pull { shared: Arc::clone(shared), pulled, broadcast, priority })
    }

    fn entry_of(&self, stream: &StreamName, intake: Intake) -> Entry {
        let pulled = PulledStream {
            name: stream.clone(),
            intake: Mutex::new(intake),
            refused: Mutex::default(),
            changed: Arc::clone(&self.shared.changed),
            flow: Flow::default(),
        };
        Entry::new(pulled, self.shared.options.choice, Instant::now())
    }

    /// The stream as it is here, if it is pulled.
    #[must_use]
    pub fn get(&self, stream: &StreamName) -> Option<(Broadcast, Epoch)> {
        let pulled = self.pulled(stream)?;
        let intake = pulled.intake.lock();
        let broadcast = intake.broadcast().borrow().clone();
        Some((broadcast, intake.epoch()))
    }

    /// The epoch up to which groups in flight ended as agreed. If the directory's is higher,
    /// [cut](Self::cut) the group in flight before [fencing](Self::fence).
    #[must_use]
    pub fn settled(&self, stream: &StreamName) -> Option<Epoch> {
        Some(self.pulled(stream)?.intake.lock().settled())
    }

    /// The pulled streams, and their number of viewers on this node.
    #[must_use]
    pub fn list(&self) -> Vec<(StreamName, usize)> {
        let table = self.shared.table.lock();
        table.entries.iter().map(|(name, entry)| (name.clone(), entry.holders.count())).collect()
    }

    /// The present parent of a stream.
    #[must_use]
    pub fn parent_of(&self, stream: &StreamName) -> Option<u64> {
        self.shared.table.lock().entries.get(stream)?.parent()
    }

    /// Where a stream comes from, if it is pulled.
    #[must_use]
    pub fn receive_stats(&self, stream: &StreamName) -> Option<ReceiveStats> {
        let table = self.shared.table.lock();
        let entry = table.entries.get(stream)?;
        let flow = &entry.pulled.flow;
        Some(ReceiveStats { parent: entry.parent(), bytes: flow.bytes(), delay: flow.delay() })
    }

    fn pulled(&self, stream: &StreamName) -> Option<Arc<PulledStream>> {
        self.shared.table.lock().entries.get(stream).map(|entry| Arc::clone(&entry.pulled))
    }

    /// Asks [`Parents`] again, for one stream or all, after owners or hops have changed.
    pub fn reconsider(&self, stream: Option<&StreamName>) {
        if let Some(stream) = stream {
            return self.update(stream, Entry::reconsider);
        }
        self.shared.table.lock().entries.values_mut().for_each(Entry::reconsider);
        self.shared.changed.notify_one();
    }

    /// Changes the entry of a stream, if it is pulled, and wakes the task that chooses parents.
    fn update(&self, stream: &StreamName, change: impl FnOnce(&mut Entry)) {
        let mut table = self.shared.table.lock();
        let Some(entry) = table.entries.get_mut(stream) else { return };
        change(entry);
        drop(table);
        self.shared.changed.notify_one();
    }

    /// The directory reports this epoch for the stream: data from a lower one is dropped.
    pub fn fence(&self, stream: &StreamName, epoch: Epoch) {
        self.update(stream, |entry| entry.fence(epoch, Instant::now()));
    }

    /// The directory still reports this epoch, though a parent may have reported a higher one.
    pub fn confirm(&self, stream: &StreamName, epoch: Epoch) {
        self.update(stream, |entry| entry.confirm(epoch, Instant::now()));
    }

    /// The open group of a track and its number of frames on this node.
    #[must_use]
    pub fn in_flight(&self, stream: &StreamName, track: &TrackName) -> Option<(GroupSeq, u32)> {
        self.pulled(stream)?.intake.lock().in_flight(track)
    }

    /// Ends the group that was in flight when its owner died after `frames` frames, as agreed by
    /// the cluster.
    pub fn cut(
        &self,
        stream: &StreamName,
        track: &TrackName,
        group: GroupSeq,
        frames: u32,
    ) -> CutOutcome {
        match self.pulled(stream) {
            Some(pulled) => pulled.intake.lock().cut(track, group, frames),
            None => CutOutcome::NotOpen,
        }
    }

    /// Fetches the missing frames of the group in flight from `hop` and adds them.
    ///
    /// # Errors
    /// The other node lacks them, or they do not fit.
    pub async fn fill(
        &self,
        hop: &Hop,
        stream: &StreamName,
        track: &TrackName,
        group: GroupSeq,
    ) -> Result<(), FillError> {
        let pulled = self.pulled(stream).ok_or(FillError::NotTaken)?;
        let open = pulled.intake.lock().in_flight(track).filter(|(seq, _)| *seq == group);
        let (_, from) = open.ok_or(FillError::NotTaken)?;
        let (fetched, events) =
            hop.request_group(stream.clone(), track.clone(), (group, from), false).await?;
        let (first, frames) = (fetched.first_frame, fetched.frames.into_iter().zip(events));
        let filled = pulled.intake.lock().fetched_with(track, group, first, frames);
        filled.map_err(FillError::Refused)
    }

    /// Ends a stream that has ended in the cluster, but whose end did not arrive by a hop.
    pub fn end(&self, stream: &StreamName) {
        if let Some(pulled) = self.pulled(stream) {
            let mut intake = pulled.intake.lock();
            if intake.broadcast().borrow().state() != BroadcastState::Ended {
                intake.end();
            }
        }
    }

    /// Continues a stream that was published on this node with data from its new owner: readers of
    /// its broadcast notice no change. `writers` are those of its tracks, with their groups ended.
    ///
    /// # Errors
    /// The limit is reached; the broadcast has then ended.
    pub fn attach(
        &self,
        broadcast: &Broadcast,
        writers: Vec<TrackWriter>,
    ) -> Result<Pull, PullError> {
        let (stream, options) = (broadcast.name(), &self.shared.options);
        let intake = Intake::attach(broadcast, writers, options.patience);
        let entry = self.entry_of(stream, intake);
        let mut table = self.shared.table.lock();
        let old = if table.make_room(options.streams_max) {
            table.entries.insert(stream.clone(), entry)
        } else {
            let count = table.entries.len();
            drop(table);
            // Nothing else has its writers, so it must be ended here.
            entry.pulled.intake.lock().end();
            return Err(PullError::TooManyStreams(count));
        };
        drop(table);
        metrics::gauge!("headwater_relay_pulled_streams").increment(1.0);
        if let Some(mut old) = old {
            old.release();
        }
        self.pull(stream)
    }

    /// Hands a stream over to a publisher of this node: its broadcast, which viewers continue to
    /// read, and the writers of its tracks with their open groups.
    #[must_use]
    pub fn detach(&self, stream: &StreamName) -> Option<(Broadcast, Vec<TrackWriter>)> {
        let entry = self.shared.table.lock().entries.remove(stream)?;
        metrics::gauge!("headwater_relay_pulled_streams").decrement(1.0);
        Some(entry.detach())
    }

    /// Keeps every stream on its best parent among `parents`; runs until it is dropped.
    pub async fn run(self, parents: Arc<dyn Parents>) {
        loop {
            let notified = self.shared.changed.notified();
            let wake_at = self.step(parents.as_ref(), Instant::now());
            let has_streams = !self.shared.table.lock().entries.is_empty();
            tokio::select! {
                () = notified => {}
                () = tokio::time::sleep_until(wake_at.into()), if has_streams => {}
            }
        }
    }

    /// Does what is due; returns when to check again at the latest.
    fn step(&self, parents: &dyn Parents, now: Instant) -> Instant {
        let options = &self.shared.options;
        let mut wake_at = now + CHECK_INTERVAL;
        let mut table = self.shared.table.lock();
        let Table { entries, last_source } = &mut *table;
        entries.retain(|_, entry| {
            let release_at = entry.idle_since.map(|since| since + options.linger);
            if release_at.is_some_and(|at| at <= now) {
                entry.release();
                return false;
            }
            let choose_at = entry.step(parents, last_source, options.orphaned_after, now);
            wake_at = release_at.map_or(choose_at, |at| choose_at.min(at)).min(wake_at);
            true
        });
        wake_at
    }
}

impl std::fmt::Debug for Pulls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let count = self.shared.table.lock().entries.len();
        f.debug_struct("Pulls").field("streams", &count).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Pull {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pull").field("stream", &self.pulled.name).finish_non_exhaustive()
    }
}
