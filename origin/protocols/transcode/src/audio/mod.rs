//! Audio bridges: on-demand transcodes from AAC to Opus for WebRTC, and from Opus to AAC for HLS.
//!
//! A bridge adds an audio track with the same groups to the broadcast. It runs while it has
//! listeners and lingers afterwards, and copies the frames while the source has its codec. The bridge of a further language is local: its track is in a
//! broadcast of its own, which only this node's WebRTC sessions read.

mod codecs;
mod converter;
mod pcm;
mod recode;
pub(crate) mod soundtrack;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use headwater_live::clock::Clock;
use headwater_live::ownership::PauseDetector;
use headwater_live::streams::{Streams, TranscodedTracks, TranscodedWriter};
use headwater_media::{
    Broadcast, BroadcastState, Epoch, Item, Labels, RenditionRequest, Start, StreamName, Track,
    TrackName,
};
use parking_lot::Mutex;

pub use self::codecs::AudioTarget;
use self::converter::Converter;
pub use self::pcm::PcmFormat;
pub use self::recode::{aac_recoder, pcm_recoder};
#[doc(hidden)]
pub use crate::deprecated::audio::*;

/// Number of groups before the newest at which a new bridge starts.
const GROUPS_BACK: usize = 3;
/// Polling interval while writing is paused until the node confirms that it owns the stream.
const PAUSED_INTERVAL: Duration = Duration::from_millis(10);

/// Settings of the audio bridges.
#[derive(Clone, Debug)]
pub struct AudioOptions {
    /// How long a bridge keeps running after its last listener leaves (30 s).
    pub linger: Duration,
    /// Target part duration, the same as for other tracks.
    pub part_target: Duration,
    /// Output bitrate for either codec (128 kb/s).
    pub bitrate_bps: u32,
    /// `[limits] audio_bridges` (256): maximum concurrent bridges. Each uses about 1 % of a core.
    pub bridges_max: usize,
}

impl Default for AudioOptions {
    fn default() -> Self {
        Self {
            linger: Duration::from_secs(30),
            part_target: Duration::from_millis(135),
            bitrate_bps: 128_000,
            bridges_max: 256,
        }
    }
}

/// All bridges of the node. Cheap to clone.
#[derive(Clone)]
pub struct AudioBridges {
    shared: Arc<Shared>,
}

struct Shared {
    clock: Clock,
    options: AudioOptions,
    owned_tracks: OwnedTracks,
    running: Mutex<Running>,
    /// A bridge was refused because of `bridges_max` since the last one started.
    full: AtomicBool,
    /// A bridge was refused because its track could not be added, since the last one started.
    track_refused: AtomicBool,
}

/// Returns the destination for a broadcast's transcoded tracks, or `None` if another node owns it.
/// Only the owner transcodes, so that all nodes serve identical bytes.
pub type OwnedTracks = Arc<dyn Fn(&Broadcast) -> Option<TranscodedTracks> + Send + Sync>;

/// A bridge's stream, its output, and the track that it reads.
type Key = (StreamName, AudioTarget, TrackName);

/// The running bridges.
type Running = HashMap<Key, Arc<Lease>>;

/// Tracks the demand for one bridge.
struct Lease {
    source: Track,
    /// The broadcast that `tracks` belong to.
    output: Broadcast,
    tracks: TranscodedTracks,
    listeners: AtomicUsize,
    /// Wall-clock time in microseconds.
    last_wanted: AtomicI64,
}

/// Keeps a bridge running until dropped.
pub struct Listening {
    clock: Clock,
    lease: Arc<Lease>,
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.lease.last_wanted.store(self.clock.now().micros(), Ordering::Relaxed);
        self.lease.listeners.fetch_sub(1, Ordering::Relaxed);
    }
}

fn source(broadcast: &Broadcast) -> Option<Track> {
    broadcast.track(&TrackName::audio())
}

fn has_codec(track: &Track, target: AudioTarget) -> bool {
    track.config().is_some_and(|config| target.is(&config.codec))
}

#[allow(clippy::disallowed_methods, reason = "driver: dates the request")]
fn request_from_owner(broadcast: &Broadcast, target: AudioTarget) {
    let (name, at, backlog) = (target.track_name(), Instant::now(), Duration::ZERO);
    broadcast.request_rendition(RenditionRequest { name, at, backlog });
}

/// The bridges that take CPU. The others copy.
fn converting(running: &Running) -> usize {
    running.iter().filter(|((_, target, _), lease)| !has_codec(&lease.source, *target)).count()
}

impl AudioBridges {
    /// Creates a set with no running bridges.
    #[must_use]
    pub fn new(clock: Clock, options: AudioOptions, owned_tracks: OwnedTracks) -> Self {
        let running = Mutex::default();
        let (full, track_refused) = Default::default();
        Self {
            shared: Arc::new(Shared { clock, options, owned_tracks, running, full, track_refused }),
        }
    }

    /// Whether another node owns the stream and can supply transcoded audio, which owners do at
    /// the request of the nodes that pull from them.
    #[must_use]
    pub fn is_transcoded_remotely(&self, broadcast: &Broadcast) -> bool {
        let config = source(broadcast).and_then(|track| track.config());
        (self.shared.owned_tracks)(broadcast).is_none()
            && config.is_some_and(|config| AudioTarget::can_read(&config.codec))
    }

    /// Whether the published audio is already in `target`.
    #[must_use]
    pub fn is_source(&self, broadcast: &Broadcast, target: AudioTarget) -> bool {
        source(broadcast).is_some_and(|track| has_codec(&track, target))
    }

    /// Keeps a running bridge alive for a player that uses the source but was offered `target`.
    /// Does nothing while other bridges are being refused for lack of slots.
    pub fn prolong(&self, broadcast: &Broadcast, target: AudioTarget) {
        if self.is_source(broadcast, target) {
            return;
        }
        if broadcast.track(&target.track_name()).is_some() && self.is_transcoded_remotely(broadcast)
        {
            return request_from_owner(broadcast, target);
        }
        let key = (broadcast.name().clone(), target, TrackName::audio());
        let running = self.shared.running.lock();
        let others_wait = self.shared.full.load(Ordering::Relaxed)
            && converting(&running) >= self.shared.options.bridges_max;
        if let Some(lease) = running.get(&key).filter(|_| !others_wait) {
            lease.last_wanted.store(self.shared.clock.now().micros(), Ordering::Relaxed);
        }
    }

    /// Registers a listener for `broadcast`'s audio in `target`, starting a bridge if needed.
    /// `None` if no bridge is needed or none can be started. If another node owns the stream, this
    /// requests it there, and must be repeated every few seconds.
    #[must_use]
    pub fn listen(&self, broadcast: &Broadcast, target: AudioTarget) -> Option<Listening> {
        let Some(tracks) = (self.shared.owned_tracks)(broadcast) else {
            request_from_owner(broadcast, target);
            return None;
        };
        let key = (broadcast.name().clone(), target, TrackName::audio());
        let mut running = self.shared.running.lock();
        // A bridge from an earlier ownership of the stream is about to end, so ignore it. A current
        // one continues whatever codec a new publisher sends: its listeners know no other track.
        if let Some(lease) = running.get(&key).filter(|lease| lease.tracks.is(&tracks)) {
            return Some(self.join(lease));
        }
        self.start(&mut running, key, (broadcast, source(broadcast)?), (broadcast.clone(), tracks))
    }

    /// A further audio track of `broadcast` as Opus, converted on this node if necessary. `None` if
    /// that is impossible, or has not begun within `timeout`.
    #[doc(hidden)]
    pub async fn local_opus(
        &self,
        broadcast: &Broadcast,
        source: &Track,
        timeout: Duration,
    ) -> Option<(Track, Option<Listening>)> {
        if has_codec(source, AudioTarget::Opus) {
            return Some((source.clone(), None));
        }
        let listening = self.listen_locally(broadcast, source)?;
        let track = listening.lease.output.track(&AudioTarget::Opus.track_name())?;
        let has_begun = tokio::time::timeout(timeout, track.ready()).await.ok()?;
        has_begun.then_some((track, Some(listening)))
    }

    fn listen_locally(&self, broadcast: &Broadcast, source: &Track) -> Option<Listening> {
        let key = (broadcast.name().clone(), AudioTarget::Opus, source.name().clone());
        let mut running = self.shared.running.lock();
        if let Some(lease) = running.get(&key).filter(|lease| lease.source.is(source)) {
            return Some(self.join(lease));
        }
        let output = Broadcast::new(broadcast.name().clone(), *broadcast.limits());
        // No other node reads it, so ownership does not matter.
        let never_paused = Arc::new(PauseDetector::new(Duration::MAX));
        let tracks =
            TranscodedTracks::new(output.clone(), (self.shared.clock, never_paused), Vec::new());
        tracks.begin(Epoch(0));
        self.start(&mut running, key, (broadcast, source.clone()), (output, tracks))
    }

    fn join(&self, lease: &Arc<Lease>) -> Listening {
        lease.last_wanted.store(self.shared.clock.now().micros(), Ordering::Relaxed);
        lease.listeners.fetch_add(1, Ordering::Relaxed);
        Listening { clock: self.shared.clock, lease: Arc::clone(lease) }
    }

    fn start(
        &self,
        running: &mut Running,
        key: Key,
        (broadcast, source): (&Broadcast, Track),
        (output, tracks): (Broadcast, TranscodedTracks),
    ) -> Option<Listening> {
        let (target, now) = (key.1, self.shared.clock.now().micros());
        let codec = source.config()?.codec.clone();
        let is_needless = target.is(&codec) && !tracks.needs_copy(&target.track_name());
        if is_needless || !AudioTarget::can_read(&codec) {
            return None;
        }
        if !target.is(&codec) && converting(running) >= self.shared.options.bridges_max {
            metrics::counter!("headwater_audio_bridges_refused_total").increment(1);
            // Log once: callers retry constantly.
            if !self.shared.full.swap(true, Ordering::Relaxed) {
                tracing::warn!(stream = %broadcast.name(), limit = self.shared.options.bridges_max,
                    "no audio bridge: `[limits] audio_bridges` is reached, and some viewers get no audio");
            }
            return None;
        }
        let writer = match tracks.open(&target.track_name()) {
            Ok(writer) => writer,
            Err(error) => {
                if !self.shared.track_refused.swap(true, Ordering::Relaxed) {
                    tracing::warn!(stream = %broadcast.name(), %error, "no audio bridge: cannot add its track");
                }
                return None;
            }
        };
        let (listeners, last_wanted) = (AtomicUsize::new(1), AtomicI64::new(now));
        let lease = Arc::new(Lease { source, output, tracks, listeners, last_wanted });
        running.insert(key.clone(), Arc::clone(&lease));
        self.shared.full.store(false, Ordering::Relaxed);
        self.shared.track_refused.store(false, Ordering::Relaxed);
        let mut converter = Converter::new(target, writer, self.shared.options.clone());
        let shared = Arc::clone(&self.shared);
        let (broadcast, registered) = (broadcast.clone(), Arc::clone(&lease));
        tokio::spawn(async move {
            // Created inside the task: dropping it takes the lock that is held here.
            let registration = Registration { shared, key, broadcast, lease: registered };
            run(&registration, &mut converter).await;
        });
        Some(Listening { clock: self.shared.clock, lease })
    }

    /// Returns the broadcast's audio track in `target`, waiting up to `timeout` for a bridge to
    /// start. The second value keeps that bridge running.
    pub async fn track(
        &self,
        broadcast: &Broadcast,
        target: AudioTarget,
        timeout: Duration,
    ) -> Option<(Track, Option<Listening>)> {
        let source = source(broadcast)?;
        if has_codec(&source, target) {
            return Some((source, None));
        }
        let listening = self.listen(broadcast, target);
        if listening.is_none() && !self.is_transcoded_remotely(broadcast) {
            return None;
        }
        let begun = async {
            let track = wait_for_track(broadcast, &target.track_name()).await?;
            track.ready().await.then_some(track)
        };
        let track = tokio::time::timeout(timeout, begun).await.ok()??;
        Some((track, listening))
    }
}

/// Waits for the track `name`; `None` if the broadcast ends first.
async fn wait_for_track(broadcast: &Broadcast, name: &TrackName) -> Option<Track> {
    let mut changes = broadcast.watch();
    loop {
        if let Some(track) = broadcast.track(name) {
            return Some(track);
        }
        if broadcast.state() == BroadcastState::Ended || !changes.changed().await {
            return None;
        }
    }
}

/// A bridge's entry in [`Running`]. Removed on drop, including on panic.
struct Registration {
    shared: Arc<Shared>,
    key: Key,
    broadcast: Broadcast,
    lease: Arc<Lease>,
}

impl Registration {
    /// Unregisters the bridge if it has been idle for `linger`. Also returns true if it was already
    /// unregistered.
    fn unregister_if_idle(&self) -> bool {
        let mut running = self.shared.running.lock();
        if !running.get(&self.key).is_some_and(|current| Arc::ptr_eq(current, &self.lease)) {
            return true;
        }
        let last_wanted = self.lease.last_wanted.load(Ordering::Relaxed);
        let idle = self.shared.clock.now().micros() - last_wanted;
        let linger = self.shared.options.linger.as_micros();
        let linger = i64::try_from(linger).unwrap_or(i64::MAX);
        if self.lease.listeners.load(Ordering::Relaxed) > 0 || idle <= linger {
            return false;
        }
        self.unregister(&mut running);
        true
    }

    /// Closes the track under the lock that `listen` opens it with, and only once: a later bridge
    /// may own the name by now.
    fn unregister(&self, running: &mut Running) {
        if running.get(&self.key).is_some_and(|current| Arc::ptr_eq(current, &self.lease)) {
            running.remove(&self.key);
            self.lease.tracks.close(&self.key.1.track_name());
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.unregister(&mut self.shared.running.lock());
        if !self.lease.output.is(&self.broadcast) {
            // Also if a newer bridge has taken its entry.
            self.lease.tracks.close(&self.key.1.track_name());
        }
        metrics::gauge!("headwater_audio_bridges").decrement(1.0);
        tracing::info!(stream = %self.key.0, codec = self.key.1.as_str(), "audio bridge stopped");
    }
}

/// Starts far enough back for a player to begin, skipping groups that the writer does not need. A
/// longer backlog would delay the live edge.
fn start_position(source: &Track, writer: &TranscodedWriter) -> Start {
    let window = source.window();
    let Some(newest) = window.last() else { return Start::Oldest };
    let recent = window.iter().skip(window.len().saturating_sub(1 + GROUPS_BACK));
    let first = recent.map(|group| group.header()).find(|header| writer.wants(header));
    Start::At(first.map_or(newest.seq().next(), |header| header.seq), 0)
}

/// Runs one bridge until it is idle or its source ends.
async fn run(registration: &Registration, converter: &mut Converter) {
    let (stream, target, _) = &registration.key;
    let Lease { source, output, .. } = &*registration.lease;
    metrics::gauge!("headwater_audio_bridges").increment(1.0);
    tracing::info!(%stream, codec = target.as_str(), "audio bridge started");
    let mut cursor = source.read(start_position(source, converter.writer()));
    let mut watch = registration.broadcast.watch();
    let label = || {
        let labels = Labels::clone(&source.labels());
        output.label_track(&target.track_name(), labels);
    };
    label();
    loop {
        let item = tokio::select! {
            item = cursor.next() => item,
            // A broadcast can end without its source track changing.
            changed = watch.changed() => {
                if !changed || registration.broadcast.state() == BroadcastState::Ended { return }
                label();
                continue

            }
        };
        while converter.writer().must_wait() {
            tokio::time::sleep(PAUSED_INTERVAL).await;
        }
        let boundary = matches!(item, Item::Group { .. });
        if boundary && !output.is(&registration.broadcast) {
            output.set_clock_ahead(source.clock_ahead_micros());
        }
        if matches!(item, Item::End) || converter.writer().is_closed() {
            return;
        }
        if let Err(error) = converter.push(item) {
            metrics::counter!("headwater_audio_bridge_errors_total").increment(1);
            tracing::debug!(%stream, %error, "the audio bridge dropped some audio");
        }
        if boundary && registration.unregister_if_idle() {
            return;
        }
        // Yield while working through a backlog.
        tokio::task::consume_budget().await;
    }
}

/// Resumes the previous owner's transcodes when a stream moves to this node, for their existing
/// listeners. Unused bridges end by themselves.
pub async fn resume_bridges(streams: Streams, bridges: AudioBridges) {
    let mut changes = streams.watch();
    while changes.changed().await.is_ok() {
        for (broadcast, tracks, name) in streams.pending_transcodes() {
            let target = AudioTarget::ALL.into_iter().find(|target| target.track_name() == name);
            if target.is_some_and(|target| bridges.listen(&broadcast, target).is_none()) {
                tracks.close(&name);
            }
        }
    }
}

#[cfg(test)]
mod tests;
