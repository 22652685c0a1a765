//! The registry of the node's streams: those published here and those pulled from other nodes.

mod admission;
mod events;
mod fallback;
mod published;
mod remote;
mod standby;
mod table;
mod transcoded;

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_media::flow::ReceiveStats;
use headwater_media::handover::Extension;
use headwater_media::limits::BusLimits;
use headwater_media::upstream::Upstream;
use headwater_media::{Broadcast, Epoch, SessionId, StreamName, TrackName, WallTime, clock_step};
use thiserror::Error;
use tokio::sync::watch;

pub use self::admission::Admission;
use self::published::Published;
pub use self::standby::{IngestRole, Redundancy};
use self::table::{Stream, Table};
pub use self::transcoded::{TRANSCODED_TRACKS, TranscodedTracks, TranscodedWriter};
use crate::clock::Clock;
#[doc(hidden)]
pub use crate::deprecated::streams::*;
use crate::events::SharedEventSettings;
use crate::ingest::{CueObserver, EndReason, IngestOptions, PlacedCue};
use crate::ownership::{ClaimError, OwnerUpdate, Ownership, PauseDetector};
use crate::video_transcoder::{SharedTranscoder, VideoTranscoder};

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
const SETTLE_AFTER_MICROS: i64 = 1_000_000;

/// Reconnect window of a stream that never had a frame. No viewer waits for it, so its name and
/// slot are freed early; a publisher that retries at once still gets them.
const EMPTY_STREAM_WINDOW: Duration = Duration::from_secs(1);

/// A publisher that has sent a frame since keeps its own time.
const SILENCE_MIN: Duration = Duration::from_millis(100);

/// Time for a source to connect. Players give up on a playlist after ten seconds.
const ON_DEMAND_WAIT: Duration = Duration::from_secs(6);

/// Why a stream cannot be published.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PublishError {
    /// It has a publisher and the policy is to refuse a second one.
    #[error(
        "stream {0} already has a publisher; stop it, use another name, or set \
         `[ingest] policy = \"replace\"`. One more may stand by, with `role=backup`"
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
    pub fn is_relay(&self) -> bool {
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
    upstream: Box<dyn Upstream>,
    pause_detector: Arc<PauseDetector>,
    table: Table,
    /// Set before a drain visits the table, and read under the entry guard when a publisher starts.
    /// So each publisher is either refused or seen by the drain.
    draining: AtomicBool,
    /// Incremented when a stream is added or removed.
    changes: watch::Sender<u64>,
    on_cue: OnceLock<CueObserver>,
    has_fallback: OnceLock<fallback::HasFallback>,
    redundancy: OnceLock<Arc<dyn Redundancy>>,
    on_demand: OnceLock<DemandObserver>,
    event_settings: SharedEventSettings,
    transcoder: SharedTranscoder,
    /// The steps of the clock that the streams have followed.
    clock_step_micros: AtomicI64,
    /// Whether [`Streams::sweep`] has been called, so that frames may wait for it.
    is_swept: AtomicBool,
}

type DemandObserver = Box<dyn Fn(&StreamName) -> bool + Send + Sync>;

impl Streams {
    /// An empty registry. `ownership` grants streams to publishers; `upstream` pulls the streams
    /// that other nodes own.
    #[must_use]
    pub fn new(
        clock: Clock,
        options: StreamsOptions,
        ownership: Arc<dyn Ownership>,
        upstream: impl Upstream,
    ) -> Self {
        let shared = Shared {
            clock,
            ownership,
            upstream: Box::new(upstream),
            pause_detector: Arc::new(PauseDetector::new(options.pause_max)),
            table: Table::default(),
            draining: AtomicBool::new(false),
            changes: watch::channel(0).0,
            on_cue: OnceLock::new(),
            has_fallback: OnceLock::new(),
            redundancy: OnceLock::new(),
            on_demand: OnceLock::new(),
            event_settings: Arc::default(),
            transcoder: Arc::default(),
            is_swept: AtomicBool::new(false),
            clock_step_micros: AtomicI64::new(clock_step::micros()),
            options,
        };
        Self { shared: Arc::new(shared) }
    }

    /// Calls `observer`, which must not block, with publishers' SCTE-35 cues. Only the first call has an effect.
    pub fn observe_cues(&self, observer: impl Fn(&StreamName, PlacedCue) + Send + Sync + 'static) {
        self.shared.on_cue.get_or_init(|| Arc::new(observer));
    }

    /// Tells `observer`, which must not block, of viewers who ask for a stream that is not live. It returns
    /// whether that starts the stream. Only the first call has an effect.
    pub fn observe_demand(&self, observer: impl Fn(&StreamName) -> bool + Send + Sync + 'static) {
        self.shared.on_demand.get_or_init(|| Box::new(observer));
    }

    /// Only the first call has an effect.
    #[doc(hidden)]
    pub fn use_video_transcoder(&self, transcoder: VideoTranscoder) {
        self.shared.transcoder.get_or_init(|| transcoder);
    }

    /// Starts a stream that is pulled on demand. Returns how long a viewer should wait for it: zero for other streams.
    pub fn demand(&self, name: &StreamName) -> Duration {
        let starts = self.shared.on_demand.get().is_some_and(|observer| observer(name));
        if starts { ON_DEMAND_WAIT } else { Duration::ZERO }
    }

    /// Wakes the tasks that wait for a stream.
    pub fn changed(&self) {
        self.shared.changes.send_modify(|version| *version += 1);
    }

    /// The broadcast of that name, if it is published here or already pulled. See also
    /// [`Self::find`].
    #[must_use]
    pub fn get(&self, name: &StreamName) -> Option<Broadcast> {
        self.shared.table.streams.get(name).map(|stream| stream.broadcast().clone())
    }

    /// The broadcast of that name and its epoch, if this node owns it.
    #[must_use]
    pub fn owned(&self, name: &StreamName) -> Option<(Broadcast, Epoch)> {
        self.shared.table.read(name, |stream| (stream.broadcast.clone(), stream.epoch()))
    }

    /// How a stream is received, from its publisher or from another node.
    #[must_use]
    pub fn receive_stats(&self, name: &StreamName) -> Option<ReceiveStats> {
        let published = self.shared.table.read(name, |stream| stream.core.lock().receive_stats());
        published.unwrap_or_else(|| self.shared.upstream.receive_stats(name))
    }

    /// All broadcasts, sorted by name.
    #[must_use]
    pub fn list(&self) -> Vec<Broadcast> {
        let streams = self.shared.table.streams.iter();
        let mut all: Vec<_> = streams.map(|stream| stream.broadcast().clone()).collect();
        all.sort_by(|a, b| a.name().cmp(b.name()));
        all
    }

    /// Whether no stream is published here or pulled.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.shared.table.streams.is_empty()
    }

    /// The names of the streams that are published here, and of those that are pulled.
    #[must_use]
    pub fn names(&self) -> (Vec<StreamName>, Vec<StreamName>) {
        let (mut published, mut pulled) = (Vec::new(), Vec::new());
        for stream in &self.shared.table.streams {
            match stream.value() {
                Stream::Published(_) => published.push(stream.key().clone()),
                Stream::Pulled(_) => pulled.push(stream.key().clone()),
            }
        }
        (published, pulled)
    }

    /// The current state of a stream.
    #[must_use]
    pub fn snapshot(&self, name: &StreamName) -> Option<StreamSnapshot> {
        let stream = self.shared.table.streams.get(name)?;
        let (publisher, since, warnings) = match stream.value() {
            Stream::Published(stream) => {
                let core = stream.core.lock();
                (core.publisher(), stream.since, core.warnings())
            }
            Stream::Pulled(stream) => (None, stream.since, Vec::new()),
        };
        Some(StreamSnapshot { broadcast: stream.broadcast().clone(), publisher, since, warnings })
    }

    /// The transcoded tracks of a broadcast, if it is published on this node.
    #[must_use]
    pub fn transcoded_tracks(&self, broadcast: &Broadcast) -> Option<TranscodedTracks> {
        let tracks = self.shared.table.read(broadcast.name(), |stream| {
            stream.broadcast.is(broadcast).then(|| stream.transcoded.clone())
        })??;
        tracks.expect_other_codec(self.may_change_codec(broadcast.name()));
        Some(tracks)
    }

    /// Tracks that a previous owner transcoded and that this node should resume.
    #[must_use]
    pub fn pending_transcodes(&self) -> Vec<(Broadcast, TranscodedTracks, TrackName)> {
        let mut pending = Vec::new();
        self.shared.table.for_each(|stream| {
            for name in stream.transcoded.pending() {
                pending.push((stream.broadcast.clone(), stream.transcoded.clone(), name));
            }
        });
        pending
    }

    /// Waits for a broadcast of that name, until `timeout` or until the node drains.
    pub async fn wait(&self, name: &StreamName, timeout: Duration) -> Option<Broadcast> {
        let mut changes = self.watch();
        let found = async {
            loop {
                if let Some(broadcast) = self.find(name) {
                    return Some(broadcast);
                }
                if self.is_draining() {
                    return None;
                }
                if changes.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        tokio::time::timeout(timeout, found).await.ok().flatten()
    }

    /// A receiver that wakes when a stream is added or removed.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<u64> {
        let mut changes = self.shared.changes.subscribe();
        changes.mark_changed();
        changes
    }

    /// The detector that must be fed while the node knows that it owns its streams.
    #[must_use]
    pub fn pause_detector(&self) -> &PauseDetector {
        &self.shared.pause_detector
    }

    /// Waits until the cluster has applied all updates about this node's streams.
    pub async fn flush_updates(&self) {
        self.shared.ownership.told().await;
    }

    /// Refuses new publishers; existing ones continue.
    pub fn refuse_publishers(&self) {
        self.shared.draining.store(true, Ordering::SeqCst);
    }

    /// Whether new publishers are refused because the node is about to stop.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.shared.draining.load(Ordering::SeqCst)
    }

    /// Refuses new publishers and ends the existing ones.
    pub fn drain(&self) {
        self.refuse_publishers();
        self.shared.table.for_each(|stream| {
            if let Some(publisher) = &stream.publisher {
                publisher.end(EndReason::Draining);
            }
        });
        self.changed();
    }

    /// Whether any stream has a publisher on this node.
    #[must_use]
    pub fn has_publishers(&self) -> bool {
        self.shared.table.streams.iter().any(|stream| {
            matches!(stream.value(), Stream::Published(stream) if stream.publisher.is_some())
        })
    }

    /// Ends every published broadcast at once, so that players see its end. The last step of a
    /// drain.
    pub fn end_all(&self) {
        self.end_where(|_| true);
        self.changed();
    }

    /// Ends a broadcast at once, if this node owns it in `epoch`. Its publisher may start the next.
    #[doc(hidden)]
    #[must_use]
    pub fn end(&self, name: &StreamName, epoch: Epoch) -> bool {
        let ended = self.end_where(|stream| {
            stream.broadcast.name() == name
                && stream.epoch() == epoch
                && !stream.has_pending_claim()
        });
        if ended {
            self.changed();
        }
        ended
    }

    /// Ends and removes the published streams that match; returns whether there were any.
    fn end_where(&self, should_end: impl Fn(&Published) -> bool) -> bool {
        let mut ended = false;
        self.shared.table.streams.retain(|_, stream| match stream {
            Stream::Published(stream) if should_end(stream) => {
                let stop = stream.end(self.shared.clock.now());
                self.shared.ownership.tell(OwnerUpdate::Released(stop));
                self.shared.table.release_slot();
                ended = true;
                false
            }
            _ => true,
        });
        ended
    }

    /// Records that the cluster has confirmed an extension of a stream's numbers.
    pub fn confirm_extension(&self, extension: &Extension) {
        self.shared.table.read(&extension.stream, |stream| {
            stream.core.lock().confirm_extension(extension);
        });
    }

    /// Fills the pause of a silent publisher, unless another stands by and waits for that silence.
    fn fill_by_clock(&self, stream: &Published, now: WallTime) {
        let has_standby = || {
            let redundancy = self.shared.redundancy.get();
            redundancy.is_some_and(|redundancy| redundancy.has_standby(stream.broadcast.name()))
        };
        if stream.silence(now).is_some_and(|silence| silence >= SILENCE_MIN) && !has_standby() {
            stream.core.lock().fill_by_clock(now);
        }
    }

    /// Ends broadcasts whose reconnect window has expired, fills the pauses of silent publishers, and
    /// reserves group numbers for streams that are running out. Call it a few times per second.
    pub fn sweep(&self) {
        self.shared.is_swept.store(true, Ordering::Relaxed);
        let steps = clock_step::micros();
        let step = steps - self.shared.clock_step_micros.swap(steps, Ordering::Relaxed);
        if step != 0 {
            self.shared.table.streams.iter_mut().for_each(|mut stream| stream.step_clock(step));
        }
        let now = self.shared.clock.now();
        let window = self.shared.options.reconnect_window;
        let ended = self.end_where(|stream| {
            if stream.waiting_since.is_none() || stream.has_pending_claim() {
                return false;
            }
            let window =
                if stream.never_had_frames() { window.min(EMPTY_STREAM_WINDOW) } else { window };
            Duration::from_micros(stream.waited(now).unsigned_abs()) >= window
        });
        // After a pause another node may have taken over, and the cluster decides where groups end.
        let is_confirmed = !self.shared.pause_detector.is_late(now);
        let mut extensions = Vec::new();
        self.shared.table.for_each(|stream| {
            if is_confirmed {
                if stream.waited(now) >= SETTLE_AFTER_MICROS {
                    stream.settle(None);
                }
                stream.add_gap_markers(now);
                self.fill_by_clock(stream, now);
            }
            if stream.publisher.is_some() {
                let numbers = stream.core.lock().numbers();
                extensions.extend(numbers.needed_extension(stream.broadcast.name()));
            }
        });
        if !extensions.is_empty() {
            self.shared.ownership.tell(OwnerUpdate::Extend(extensions));
        }
        metrics::gauge!("headwater_streams").set(self.shared.table.used_slots() as f64);
        if ended {
            self.changed();
        }
    }
}

#[cfg(test)]
mod tests;
