//! The interface through which every protocol publishes frames.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_media::codec::{Resolution, h264};
use headwater_media::event::Content;
use headwater_media::scte35::{Cue, CueError};
use headwater_media::{Broadcast, Codec, Epoch, Labels, MediaKind, MediaTime, SessionId, WallTime};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::core::{NO_PARAMETER_SETS, StreamCore};
use super::cue::{CueObserver, PlacedCue};
use super::pause_buffer::{PauseBuffer, Step};
use super::takeover::Takeover;
use super::types::{EndReason, PushError, RawFrame, TrackId};
use crate::events::{EventReceipt, EventRefusal, When};
use crate::ownership::PauseDetector;

/// Retry interval for a keyframe that is due.
const KEYFRAME_RETRY_MICROS: i64 = 300_000;
/// Minimum interval between keyframe requests on behalf of viewers.
const VIEWER_REQUEST_INTERVAL_MICROS: i64 = 1_000_000;

/// The right to publish a stream, and the input for its frames. Once it is dropped, the broadcast
/// waits `reconnect_window` for a new publisher.
///
/// All tracks of a publisher must share one timeline; its origin does not matter.
pub struct Publisher {
    core: Arc<Mutex<StreamCore>>,
    broadcast: Broadcast,
    session: SessionId,
    epoch: Epoch,
    pause_detector: Arc<PauseDetector>,
    buffer: PauseBuffer,
    control: PublisherControl,
    on_leave: Option<Box<dyn FnOnce() + Send + Sync>>,
    viewer_requests: Vec<watch::Receiver<u64>>,
    /// See [`Self::leave_out`].
    left_out: BTreeMap<&'static str, String>,
    last_request: Option<WallTime>,
    last_viewer_request: Option<WallTime>,
    pub(crate) on_cue: Option<CueObserver>,
    /// While a fallback has the stream. `core` is then one that no viewer can find.
    takeover: Option<Arc<Takeover>>,
}

/// A handle that ends a publisher's session, and reports why it ended.
#[derive(Clone)]
pub struct PublisherControl {
    pub(crate) epoch: Epoch,
    /// Cancelled when the session must end.
    pub ended: CancellationToken,
    pub(crate) reason: Arc<Mutex<Option<EndReason>>>,
}

impl PublisherControl {
    /// Ends the publisher's session. The first reason given is kept.
    pub fn end(&self, reason: EndReason) {
        self.reason.lock().get_or_insert(reason);
        self.ended.cancel();
    }

    /// Why the session must end.
    #[must_use]
    pub fn reason(&self) -> Option<EndReason> {
        *self.reason.lock()
    }
}

impl Publisher {
    pub(crate) fn new(
        core: Arc<Mutex<StreamCore>>,
        session: SessionId,
        epoch: Epoch,
        pause_detector: Arc<PauseDetector>,
        on_leave: Box<dyn FnOnce() + Send + Sync>,
    ) -> (Self, PublisherControl) {
        let control =
            PublisherControl { epoch, ended: CancellationToken::new(), reason: Arc::default() };
        let broadcast = core.lock().broadcast().clone();
        broadcast.set_left_out(None);
        let publisher = Self {
            core,
            broadcast,
            session,
            epoch,
            pause_detector,
            buffer: PauseBuffer::default(),
            control: control.clone(),
            on_leave: Some(on_leave),
            viewer_requests: Vec::new(),
            left_out: BTreeMap::new(),
            last_request: None,
            last_viewer_request: None,
            on_cue: None,
            takeover: None,
        };
        (publisher, control)
    }

    /// The session that publishes.
    #[must_use]
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// The broadcast it feeds.
    #[must_use]
    pub fn broadcast(&self) -> &Broadcast {
        &self.broadcast
    }

    fn alive(&self) -> Result<(), PushError> {
        match self.control.reason() {
            Some(reason) => Err(PushError::Ended(reason)),
            None => Ok(()),
        }
    }

    /// Announces a track. Call it as early as possible: audio waits for announced video. The first
    /// track of a kind is named `video` or `audio`, later ones `video-2` and so on.
    ///
    /// # Errors
    /// The session has ended, or the broadcast has reached its track limit.
    pub fn add_track(&mut self, kind: MediaKind) -> Result<TrackId, PushError> {
        self.add(kind, None)
    }

    /// Announces another encoding of a video track, such as the simulcast layer `video-360p`.
    ///
    /// # Errors
    /// As [`Self::add_track`].
    pub fn add_layer(&mut self, of: TrackId, size: Resolution) -> Result<TrackId, PushError> {
        self.add(MediaKind::Video, Some((of, size)))
    }

    pub(super) fn add(
        &mut self,
        kind: MediaKind,
        layer: Option<(TrackId, Resolution)>,
    ) -> Result<TrackId, PushError> {
        self.alive()?;
        let mut core = self.core.lock();
        let id = core.add_track(self.epoch, kind, layer)?;
        self.buffer.add_track(id, kind);
        if kind == MediaKind::Video {
            self.viewer_requests.extend(core.track(id).map(|track| track.keyframe_requests()));
        }
        drop(core);
        // Clear the labels of the previous publisher.
        self.label(id, Labels::default());
        if let Some(takeover) = &self.takeover {
            takeover.add_track(id, (kind, layer))?;
        }
        Ok(id)
    }

    /// Sets the labels that playlists show for a track.
    pub fn label(&self, track: TrackId, labels: Labels) {
        let track = self.core.lock().track(track);
        if let Some(track) = track {
            self.broadcast.label_track(track.name(), labels);
        }
    }

    /// Sets a track's codec configuration, initially and on every change. It takes effect at the
    /// next keyframe.
    ///
    /// # Errors
    /// The session has ended, or there is no such track of the codec's kind.
    pub fn configure(&mut self, track: TrackId, codec: Codec) -> Result<(), PushError> {
        self.alive()?;
        if has_interlaced_b_frames(&codec) {
            let text = "the video is interlaced and has B-frames, so LL-HLS players show combing: \
                        set the encoder to progressive (ffmpeg: -vf yadif, without -flags +ildct+ilme)";
            self.warn("interlaced", text);
        }
        if let Some(takeover) = &self.takeover {
            self.core.lock().configure(self.epoch, track, codec.clone())?;
            return takeover.configure(track, codec);
        }
        if !self.buffer.is_empty() {
            self.buffer.configure(track, codec);
            return Ok(());
        }
        self.core.lock().configure(self.epoch, track, codec)
    }

    /// Adds a frame that arrived at `now`. A track's frames must be in decode order. After a
    /// process pause they are buffered until the node has confirmed its ownership.
    ///
    /// # Errors
    /// See [`PushError::is_fatal`] for those that must end the session.
    pub fn push(
        &mut self,
        track: TrackId,
        frame: RawFrame,
        now: WallTime,
    ) -> Result<(), PushError> {
        self.push_received(track, frame, now, now)
    }

    /// Adds a frame that began to arrive at `arrival` and is complete at `now`. The process may
    /// have paused in between.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn push_received(
        &mut self,
        track: TrackId,
        frame: RawFrame,
        arrival: WallTime,
        now: WallTime,
    ) -> Result<(), PushError> {
        self.alive()?;
        if self.takeover.is_some() {
            return self.push_while_waiting(track, frame, arrival, now);
        }
        if self.pause_detector.is_late(now) {
            self.buffer.push(track, frame, arrival);
            return Ok(());
        }
        for step in self.buffer.take() {
            let done = match step {
                Step::Configure(track, codec) => {
                    self.core.lock().configure(self.epoch, track, codec)
                }
                Step::Push(track, frame, arrival) => self.forward(track, frame, arrival),
            };
            match done {
                Err(error) if error.is_fatal() => return Err(error),
                Err(error) => tracing::debug!(%error, "dropped a buffered frame"),
                Ok(()) => {}
            }
        }
        self.forward(track, frame, arrival)
    }

    fn forward(&mut self, track: TrackId, frame: RawFrame, now: WallTime) -> Result<(), PushError> {
        if self.buffer.is_undecodable(track, &frame) {
            metrics::counter!("headwater_ingest_dropped_total", "reason" => "paused").increment(1);
            return Ok(());
        }
        self.core.lock().push(self.epoch, track, frame, now)
    }

    /// Passes on an SCTE-35 cue that takes effect at `time`, or else at once. A cue before the first
    /// frame is dropped.
    pub fn cue(&self, cue: Cue, time: Option<MediaTime>) {
        let placed = self.core.lock().place_cue(self.epoch, time);
        if let (Some((at, date)), Some(on_cue)) = (placed, &self.on_cue) {
            on_cue(self.broadcast.name(), PlacedCue { cue, at, date });
        }
    }

    /// Adds an event; a time in `when` is on the publisher's timeline. A refusal becomes a warning.
    #[doc(hidden)]
    pub fn event(&self, content: Content, when: When, now: WallTime) {
        drop(self.try_event(content, when, now));
    }

    /// Like [`Self::event`], for a protocol that can answer.
    #[doc(hidden)]
    pub fn try_event(
        &self,
        content: Content,
        when: When,
        now: WallTime,
    ) -> Result<EventReceipt, EventRefusal> {
        self.core.lock().post_of_publisher(self.epoch, content, when, now)
    }

    /// Says when the frame with this `pts` was captured, by the encoder's own clock.
    #[doc(hidden)]
    pub fn note_encoder_clock(&self, pts: MediaTime, captured: WallTime) {
        self.core.lock().note_encoder_clock(self.epoch, captured.0.saturating_sub(pts.micros()));
    }

    /// Warns of an SCTE-35 section that cannot be used.
    pub fn warn_of_cue(&self, error: &CueError) {
        metrics::counter!("headwater_ad_cues_total", "result" => "invalid").increment(1);
        self.warn("cue", format!("an SCTE-35 cue was ignored because {error}: check the encoder"));
    }

    /// Declares how long the protocol buffers frames before delivering them, so that the publisher
    /// does not count as silent before its first frame.
    pub fn set_receive_latency(&self, by: Duration) {
        self.core.lock().set_receive_latency(self.epoch, by);
    }

    /// Counts received bytes that produced no frame towards the publisher's bitrate.
    ///
    /// # Errors
    /// The bitrate limit is exceeded; the session must end.
    pub fn charge(&mut self, bytes: usize, now: WallTime) -> Result<(), PushError> {
        self.core.lock().charge(self.epoch, bytes, now)
    }

    /// Declares that this publisher honours keyframe requests. [`Self::wants_keyframe`] then
    /// determines the group duration, so it is known before the first group ends.
    pub fn set_keyframes_on_request(&mut self) {
        self.core.lock().set_keyframes_on_request(self.epoch);
    }

    /// Lets audio wait for the first keyframe as long as a camera may take. For a stream whose viewers
    /// are there from its start: one that began with audio alone would stay without video.
    pub fn wait_long_for_video(&mut self) {
        self.core.lock().wait_long_for_video(self.epoch);
    }

    /// Says how many frames the group of a track's next keyframe has, so that playlists hint its end.
    pub fn announce_group(&mut self, track: TrackId, frames: u32) {
        self.core.lock().announce_group(self.epoch, track, frames);
    }

    /// Whether to request a keyframe now: at the start, every `keyframe_interval`, and for viewers
    /// at most once per second. Call it about every 50 ms; `true` counts as a request sent.
    pub fn wants_keyframe(&mut self, now: WallTime) -> bool {
        let waited = |since: Option<WallTime>, micros: i64| {
            since.is_none_or(|since| now.micros_since(since) >= micros)
        };
        let mut requested = false;
        if waited(self.last_viewer_request, VIEWER_REQUEST_INTERVAL_MICROS) {
            for requests in &mut self.viewer_requests {
                requested |= requests.has_changed().unwrap_or(false);
                requests.mark_unchanged();
            }
        }
        if requested {
            self.last_viewer_request = Some(now);
        }
        let due = waited(self.last_request, KEYFRAME_RETRY_MICROS)
            && (self.buffer.wants_keyframe(now) || self.core.lock().keyframe_due(self.epoch, now));
        if requested || due {
            self.last_request = Some(now);
        }
        requested || due
    }

    /// Whether silence may be a still screen, because the publisher sends video alone.
    #[doc(hidden)]
    #[must_use]
    pub fn may_be_still(&self) -> bool {
        self.core.lock().may_be_still()
    }

    /// Records a warning for the operator, once per `key`. `text` should give cause and remedy.
    pub fn warn(&self, key: &'static str, text: impl Into<String>) {
        self.core.lock().warn(key, text.into());
    }

    /// Warns about published media that no output carries. Viewers see the text too if the stream
    /// has nothing else.
    pub fn leave_out(&mut self, key: &'static str, text: String) {
        self.left_out.insert(key, text.clone());
        let all: Vec<&str> = self.left_out.values().map(String::as_str).collect();
        self.broadcast.set_left_out(Some(all.join("; ")));
        self.warn(key, text);
    }

    /// Warns that the encoder uses intra refresh, so there are no further keyframes to start at.
    pub fn warn_of_intra_refresh(&self) {
        let text = "the encoder uses intra refresh instead of keyframes, so players can start only at \
                    the first frame: turn intra refresh off and set the keyframe interval to 2 s \
                    (OBS: Keyframe Interval; ffmpeg: -g, with -x264-params intra-refresh=0)";
        self.warn("intra_refresh", text);
    }

    /// Warns that keyframes come without usable parameter sets, until the video starts.
    pub fn warn_of_missing_parameter_sets(&self) {
        let text = "the video cannot start because its parameter sets (SPS and PPS) are missing or \
                    damaged: set the encoder to repeat its headers at each keyframe (ffmpeg: -bsf:v \
                    dump_extra)";
        let mut core = self.core.lock();
        if !core.has_video() {
            core.warn(NO_PARAMETER_SETS, text.into());
        }
    }

    /// Cancelled when the session must end. Close it then, and send [`Self::reason`] to the peer.
    #[must_use]
    pub fn ended(&self) -> CancellationToken {
        self.control.ended.clone()
    }

    /// Why the session must end.
    #[must_use]
    pub fn reason(&self) -> Option<EndReason> {
        self.control.reason()
    }

    /// The handle through which the registry ends this publisher.
    #[must_use]
    pub fn control(&self) -> PublisherControl {
        self.control.clone()
    }
}

/// The time before a publisher takes over from a fallback.
impl Publisher {
    pub(crate) fn core(&self) -> &Arc<Mutex<StreamCore>> {
        &self.core
    }

    /// Begins that time. The token is cancelled if the publisher leaves during it.
    pub(crate) fn wait_for_takeover(&mut self) -> (Arc<Takeover>, CancellationToken) {
        let left = CancellationToken::new();
        let (on_leave, leaves) = (self.on_leave.take(), left.clone());
        self.on_leave = Some(Box::new(move || {
            leaves.cancel();
            on_leave.into_iter().for_each(|on_leave| on_leave());
        }));
        (Arc::clone(self.takeover.insert(Arc::default())), left)
    }

    #[cold]
    fn push_while_waiting(
        &mut self,
        track: TrackId,
        frame: RawFrame,
        arrival: WallTime,
        now: WallTime,
    ) -> Result<(), PushError> {
        let Some(takeover) = self.takeover.clone() else { return Err(PushError::NoTrack) };
        if let Some(successor) = takeover.take_successor() {
            self.continue_as(successor);
            return self.push_received(track, frame, arrival, now);
        }
        self.forward(track, frame.clone(), arrival)?;
        let has_begun = self.broadcast.tracks().iter().any(|track| track.newest().is_some());
        takeover.push((track, frame), (arrival, now), has_begun)
    }

    fn continue_as(&mut self, successor: Self) {
        let mut waiting = std::mem::replace(self, successor);
        // It has not left.
        waiting.on_leave = None;
        self.take_declarations(&waiting.core.lock());
        for (key, text) in std::mem::take(&mut waiting.left_out) {
            self.leave_out(key, text);
        }
    }

    /// Takes the labels, warnings and other declarations of the session that has waited.
    pub(super) fn take_declarations(&self, waiting: &StreamCore) {
        self.core.lock().take_declarations(self.epoch, waiting);
        let tracks = (0..).map(TrackId).map_while(|id| Some((id, waiting.track(id)?)));
        tracks.for_each(|(id, track)| self.label(id, (*track.labels()).clone()));
    }
}

/// The core's codec warning mentions only the B-frames of such a stream.
fn has_interlaced_b_frames(codec: &Codec) -> bool {
    let Codec::H264(config) = codec else { return false };
    let sps = config.sps.first().and_then(|set| h264::Sps::parse(set).ok());
    sps.is_some_and(|sps| sps.interlaced && sps.reorder_declared && sps.reorder_frames > 0)
}

impl Drop for Publisher {
    fn drop(&mut self) {
        if let Some(on_leave) = self.on_leave.take() {
            on_leave();
        }
    }
}

impl std::fmt::Debug for Publisher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Publisher")
            .field("stream", self.broadcast.name())
            .field("session", &self.session)
            .field("epoch", &self.epoch)
            .finish_non_exhaustive()
    }
}
