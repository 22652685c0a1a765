//! The one interface in which all ingest ends.
//!
//! Not here: the cutting and mending behind it (`core`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_media::codec::{Resolution, h264};
use headwater_media::{Broadcast, Codec, Epoch, Labels, MediaKind, SessionId, WallTime};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::core::StreamCore;
use super::held::{Held, Step};
use super::policy::{EndReason, PushError, RawFrame, TrackId};
use crate::ownership::Pulse;

/// How often a publisher is asked again for a keyframe that is due.
const KEYFRAME_RETRY_MICROS: i64 = 300_000;
/// Viewers' wishes reach the publisher at most once a second.
const KEYFRAME_WISHES_MICROS: i64 = 1_000_000;

/// A publisher's right to a stream, and the way in for its frames. Dropping it is the publisher's
/// leaving: the broadcast waits for its return for `reconnect_window`.
///
/// All times of one publisher are on one timeline, whatever its zero: audio and video compare.
pub struct Publisher {
    core: Arc<Mutex<StreamCore>>,
    broadcast: Broadcast,
    session: SessionId,
    epoch: Epoch,
    pulse: Arc<Pulse>,
    held: Held,
    control: PublisherControl,
    on_leave: Option<Box<dyn FnOnce() + Send + Sync>>,
    wishes: Vec<watch::Receiver<u64>>,
    /// See [`Self::leave_out`].
    left_out: BTreeMap<&'static str, String>,
    asked: Option<WallTime>,
    asked_for_viewers: Option<WallTime>,
}

/// What the stream directory keeps of a publisher, to end it; its session follows it to that end.
#[derive(Clone)]
pub struct PublisherControl {
    pub(crate) epoch: Epoch,
    /// Cancelled when the session must end.
    pub ended: CancellationToken,
    pub(crate) reason: Arc<Mutex<Option<EndReason>>>,
}

impl PublisherControl {
    /// Ends the publisher's session, for the first reason given.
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
        pulse: Arc<Pulse>,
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
            pulse,
            held: Held::default(),
            control: control.clone(),
            on_leave: Some(on_leave),
            wishes: Vec::new(),
            left_out: BTreeMap::new(),
            asked: None,
            asked_for_viewers: None,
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

    /// Announces a track, as soon as it is known to come: audio waits for announced video. The
    /// first of its kind is named `video` or `audio`, further ones `video-2` …
    ///
    /// # Errors
    /// The session is over or the broadcast has all the tracks it may have.
    pub fn add_track(&mut self, kind: MediaKind) -> Result<TrackId, PushError> {
        self.add(kind, None)
    }

    /// Announces a further encoding of a picture, such as a simulcast layer: `video-360p`.
    ///
    /// # Errors
    /// As [`Self::add_track`].
    pub fn add_layer(&mut self, of: TrackId, size: Resolution) -> Result<TrackId, PushError> {
        self.add(MediaKind::Video, Some((of, size)))
    }

    fn add(
        &mut self,
        kind: MediaKind,
        layer: Option<(TrackId, Resolution)>,
    ) -> Result<TrackId, PushError> {
        self.alive()?;
        let mut core = self.core.lock();
        let id = core.add_track(self.epoch, kind, layer)?;
        self.held.add_track(id, kind);
        if kind == MediaKind::Video {
            self.wishes.extend(core.track(id).map(|track| track.keyframe_requests()));
        }
        drop(core);
        // The publisher before may have said something else.
        self.label(id, Labels::default());
        Ok(id)
    }

    /// Says what playlists tell of a track beside its codec.
    pub fn label(&self, track: TrackId, labels: Labels) {
        let track = self.core.lock().track(track);
        if let Some(track) = track {
            self.broadcast.label_track(track.name(), labels);
        }
    }

    /// Gives a track's codec headers, at first and whenever they change; they take effect with
    /// the next keyframe.
    ///
    /// # Errors
    /// The session is over, or there is no such track of the codec's kind.
    pub fn configure(&mut self, track: TrackId, codec: Codec) -> Result<(), PushError> {
        self.alive()?;
        if has_interlaced_b_frames(&codec) {
            let text = "the video is interlaced, which players by LL-HLS show with combs, besides having B-frames: \
                        set the encoder to progressive (ffmpeg: -vf yadif, without -flags +ildct+ilme)";
            self.warn("interlaced", text);
        }
        if !self.held.is_empty() {
            self.held.configure(track, codec);
            return Ok(());
        }
        self.core.lock().configure(self.epoch, track, codec)
    }

    /// Takes a frame that arrived at `now`; frames of a track come in decoding order. After a pause of the
    /// node they wait until it knows that the stream is still its own.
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

    /// Takes a frame that began to arrive at `came` and is complete `now`: the node may have paused between
    /// the two.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn push_received(
        &mut self,
        track: TrackId,
        frame: RawFrame,
        came: WallTime,
        now: WallTime,
    ) -> Result<(), PushError> {
        self.alive()?;
        if self.pulse.is_late(now) {
            self.held.push(track, frame, came);
            return Ok(());
        }
        for step in self.held.take() {
            let done = match step {
                Step::Configure(track, codec) => {
                    self.core.lock().configure(self.epoch, track, codec)
                }
                Step::Push(track, frame, came) => self.take(track, frame, came),
            };
            match done {
                Err(error) if error.is_fatal() => return Err(error),
                Err(error) => tracing::debug!(%error, "a frame that waited is lost"),
                Ok(()) => {}
            }
        }
        self.take(track, frame, came)
    }

    fn take(&mut self, track: TrackId, frame: RawFrame, now: WallTime) -> Result<(), PushError> {
        if self.held.is_incomplete(track, &frame) {
            metrics::counter!("headwater_ingest_dropped_total", "reason" => "paused").increment(1);
            return Ok(());
        }
        self.core.lock().push(self.epoch, track, frame, now)
    }

    /// Says that its protocol holds what comes back for so long, from the beginning on.
    pub fn comes_late(&self, by: Duration) {
        self.core.lock().comes_late(self.epoch, by);
    }

    /// Counts bytes that came and made no frame towards the publisher's bit rate.
    ///
    /// # Errors
    /// It is over the limit, which must end the session.
    pub fn charge(&mut self, bytes: usize, now: WallTime) -> Result<(), PushError> {
        self.core.lock().charge(self.epoch, bytes, now)
    }

    /// Says that this publisher makes keyframes when asked, so that [`Self::wants_keyframe`]
    /// sets the length of its groups: it is known before the first has ended.
    pub fn set_keyframes_on_request(&mut self) {
        self.core.lock().set_keyframes_on_request(self.epoch);
    }

    /// Whether to ask the publisher for a keyframe now: at the start, at `keyframe_interval`, and
    /// when viewers wish for one, but for them once a second at most. Call it every 50 ms or so;
    /// a true answer counts as asked.
    pub fn wants_keyframe(&mut self, now: WallTime) -> bool {
        let waited = |since: Option<WallTime>, micros: i64| {
            since.is_none_or(|since| now.micros_since(since) >= micros)
        };
        let mut wished = false;
        if waited(self.asked_for_viewers, KEYFRAME_WISHES_MICROS) {
            for wish in &mut self.wishes {
                wished |= wish.has_changed().unwrap_or(false);
                wish.mark_unchanged();
            }
        }
        if wished {
            self.asked_for_viewers = Some(now);
        }
        let due = waited(self.asked, KEYFRAME_RETRY_MICROS)
            && (self.held.wants_keyframe(now) || self.core.lock().keyframe_due(self.epoch, now));
        if wished || due {
            self.asked = Some(now);
        }
        wished || due
    }

    /// Records something that the operator should know about this stream, under a key so that it
    /// is said once: `text` says what is wrong and what to do.
    pub fn warn(&self, key: &'static str, text: impl Into<String>) {
        self.core.lock().warn(key, text.into());
    }

    /// Warns of something that the publisher sends and no output carries; viewers of a stream that has nothing else
    /// are told too.
    pub fn leave_out(&mut self, key: &'static str, text: String) {
        self.left_out.insert(key, text.clone());
        let all: Vec<&str> = self.left_out.values().map(String::as_str).collect();
        self.broadcast.set_left_out(Some(all.join("; ")));
        self.warn(key, text);
    }

    /// Warns that decoding can start at no further keyframe.
    pub fn warn_of_intra_refresh(&self) {
        let text = "the encoder spreads its keyframes over many frames (intra refresh), so that players can begin at \
                    the first one alone: turn intra refresh off and set the keyframe interval to 2 s (OBS: \
                    Keyframe Interval; ffmpeg: -g, with -x264-params intra-refresh=0)";
        self.warn("intra_refresh", text);
    }

    /// Cancelled when the session must end: then close it and say [`Self::reason`] to the peer.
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

/// Of these the core names the B-frames alone.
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
