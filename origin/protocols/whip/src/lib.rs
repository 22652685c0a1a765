//! WHIP ingest: passes a session's frames from the SFU's threads to its [`Publisher`]. Frames are
//! timed by their capture times, which are aligned across tracks. Signalling is not here.

#[doc(hidden)]
pub mod events;
mod metric_help;
mod parser;
mod sdp;

#[doc(hidden)]
pub use metric_help::METRICS;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use headwater_live::clock::Clock;
use headwater_live::events::{EventRefusal, When};
use headwater_live::ingest::{Publisher, PushError, RawFrame, TrackId};
use headwater_live::sessions::SessionHandle;
use headwater_media::codec::{CodecError, FrameStamp};
use headwater_media::{ClockRate, MediaKind, MediaTime, WallTime};
use headwater_sfu::{
    CloseReason, IncomingCodec, IncomingFrame, PublisherSink, SinkClosed, TrackSlot,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::parser::{FrameParser, Unit};
use self::sdp::{MediaLine, accepted_lines, parameter_sets, sends_keyframes_on_request};

/// Receives a session's frames. Clones share state: the SFU has one, the HTTP handler another.
#[derive(Clone)]
pub struct WhipSink {
    clock: Clock,
    keyframes_on_request: bool,
    /// The offer's parameter sets, by m-line.
    sets: Arc<[Vec<Vec<u8>>]>,
    state: Arc<Mutex<State>>,
    arrived: Arc<Notify>,
}

/// Frames buffered during a claim, which takes about 100 ms: four seconds of 30 fps video with
/// audio.
const PENDING_FRAMES_MAX: usize = 384;
/// Bytes buffered during a claim: 1.3 seconds at the default maximum publisher bitrate.
const PENDING_BYTES_MAX: usize = 16 << 20;

enum State {
    /// The stream is not claimed yet: the offer is being answered, or the current publisher stays
    /// until media arrives. Frames are buffered, starting with a keyframe.
    Answering(Pending),
    Live(Box<Live>),
    Closed,
}

struct Live {
    publisher: Publisher,
    session: SessionHandle,
    tracks: Vec<Track>,
    sets: Arc<[Vec<Vec<u8>>]>,
    warned_of_intra_refresh: bool,
    /// A keyframe lost its first slice, which the RTP layer cannot detect, so request another.
    needs_keyframe: bool,
}

/// Frames received before the stream was claimed.
#[derive(Default)]
struct Pending {
    frames: Vec<IncomingFrame>,
    bytes: usize,
    /// The buffer overflowed. Later frames are dropped too, since their keyframe is gone.
    full: bool,
}

impl Pending {
    fn keep(&mut self, frame: IncomingFrame) {
        let bytes = self.bytes.saturating_add(frame.data.len());
        self.full |= self.frames.len() >= PENDING_FRAMES_MAX || bytes > PENDING_BYTES_MAX;
        if self.full {
            let dropped = 1 + std::mem::take(&mut self.frames).len() as u64;
            metrics::counter!("headwater_ingest_dropped_total", "reason" => "before_claim")
                .increment(dropped);
        } else {
            self.bytes = bytes;
            self.frames.push(frame);
        }
    }
}

/// One encoded stream of the session.
struct Track {
    line: MediaLine,
    /// Its RTP source, known from the first frame.
    slot: Option<TrackSlot>,
    id: TrackId,
    parser: Option<(IncomingCodec, FrameParser)>,
    /// A frame is missing, so nothing can be decoded until the next keyframe.
    awaits_keyframe: bool,
}

impl Track {
    fn new(line: MediaLine, slot: Option<TrackSlot>, id: TrackId) -> Self {
        Self { line, slot, id, parser: None, awaits_keyframe: false }
    }
}

impl WhipSink {
    /// A sink for a session whose `offer` is about to be answered.
    #[must_use]
    pub fn new(clock: Clock, offer: &str) -> Self {
        let state = Arc::new(Mutex::new(State::Answering(Pending::default())));
        let keyframes_on_request = sends_keyframes_on_request(offer);
        let sets = parameter_sets(offer).into();
        Self { clock, keyframes_on_request, sets, state, arrived: Arc::default() }
    }

    /// Starts publishing once the stream is claimed, beginning with the buffered frames. `answer`
    /// is the SDP answer, which lists the tracks.
    pub fn begin(&self, mut publisher: Publisher, session: SessionHandle, answer: &str) {
        if self.keyframes_on_request {
            publisher.set_keyframes_on_request();
        }
        let mut tracks = Vec::new();
        for line in accepted_lines(answer) {
            match publisher.add_track(line.kind) {
                Ok(id) => tracks.push(Track::new(line, None, id)),
                Err(error) => tracing::warn!(session = %session.id(), %error, "cannot add a track"),
            }
        }
        let mut state = self.state.lock();
        if let State::Answering(pending) = &mut *state {
            let pending = std::mem::take(pending);
            let sets = Arc::clone(&self.sets);
            let mut live = Box::new(Live {
                publisher,
                session,
                tracks,
                sets,
                warned_of_intra_refresh: false,
                needs_keyframe: false,
            });
            let taken =
                pending.frames.into_iter().try_for_each(|frame| live.frame(self.clock, frame));
            // After an error, the next frame closes the session.
            *state = taken.map_or(State::Closed, |()| State::Live(live));
        }
    }

    /// Takes an event as a WHEP source sends it to its viewers.
    #[doc(hidden)]
    pub fn event_of_source(&self, message: &[u8]) {
        let State::Live(live) = &*self.state.lock() else { return };
        match serde_json::from_slice(message).map(|message| events::content_of(&message)) {
            Ok(Some(content)) => live.publisher.event(content, When::NextFrame, self.clock.now()),
            Ok(None) => {}
            Err(_) => {
                live.publisher.warn("source_event", "the source sends an event that cannot be read")
            }
        }
    }

    /// Waits for a frame to arrive before the stream is claimed.
    pub async fn first_frame(&self) {
        self.arrived.notified().await;
    }
}

impl PublisherSink for WhipSink {
    fn frame(&mut self, frame: IncomingFrame) -> Result<(), SinkClosed> {
        let mut state = self.state.lock();
        match &mut *state {
            State::Live(live) => live.frame(self.clock, frame),
            State::Answering(pending) => {
                pending.keep(frame);
                self.arrived.notify_one();
                Ok(())
            }
            State::Closed => Err(SinkClosed),
        }
    }

    fn wants_keyframe(&mut self, now: Instant) -> bool {
        match &mut *self.state.lock() {
            State::Live(live) => {
                let needs_keyframe = std::mem::take(&mut live.needs_keyframe);
                live.publisher.wants_keyframe(self.clock.at(now)) || needs_keyframe
            }
            State::Answering(_) | State::Closed => false,
        }
    }

    fn event(&mut self, message: &[u8]) -> Option<Vec<u8>> {
        events::answer(events::read(message).and_then(
            |(content, when)| match &*self.state.lock() {
                State::Live(live) => live.publisher.try_event(content, when, self.clock.now()),
                State::Answering(_) | State::Closed => Err(EventRefusal::NotLive),
            },
        ))
    }

    fn encoder_clock(&mut self, capture: WallTime, by_encoder: WallTime) {
        if let State::Live(live) = &*self.state.lock() {
            live.publisher.note_encoder_clock(
                MediaTime::new(capture.micros(), ClockRate::MICROS),
                by_encoder,
            );
        }
    }

    fn closed(&mut self, reason: CloseReason) {
        // Moved out, so that the publisher is dropped outside the lock.
        let state = std::mem::replace(&mut *self.state.lock(), State::Closed);
        if let State::Live(live) = state {
            tracing::info!(stream = %live.publisher.broadcast().name(),
                session = %live.session.id(), reason = reason.label(), "WHIP session closed");
        }
    }
}

impl Live {
    fn frame(&mut self, clock: Clock, frame: IncomingFrame) -> Result<(), SinkClosed> {
        let counters = Arc::clone(self.session.counters());
        counters.frames_in.fetch_add(1, Ordering::Relaxed);
        let bytes = u64::try_from(frame.data.len()).unwrap_or(u64::MAX);
        counters.bytes_in.fetch_add(bytes, Ordering::Relaxed);
        let taken = self.take(clock, frame);
        if !matches!(taken, Ok(true)) {
            counters.frames_dropped.fetch_add(1, Ordering::Relaxed);
        }
        match taken {
            Err(error) if error.is_fatal() => {
                let session = self.session.id();
                tracing::warn!(stream = %self.publisher.broadcast().name(), %session, %error,
                    "WHIP session ended");
                Err(SinkClosed)
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Parses and publishes a frame; false if any of it was dropped.
    fn take(&mut self, clock: Clock, frame: IncomingFrame) -> Result<bool, PushError> {
        let Some(at) = self.track(&frame)? else { return Ok(false) };
        let Some(track) = self.tracks.get_mut(at) else { return Err(PushError::NoTrack) };
        if !matches!(&track.parser, Some((codec, _)) if *codec == frame.codec) {
            let sets = self.sets.get(frame.track.line).map_or(&[][..], Vec::as_slice);
            track.parser = Some((frame.codec, FrameParser::new(frame.codec, sets)));
        }
        let Some((_, parser)) = &mut track.parser else { return Err(PushError::NoTrack) };
        if !frame.contiguous && track.line.kind == MediaKind::Video {
            parser.reset();
            track.awaits_keyframe = true;
        }
        let time = MediaTime::new(frame.capture.micros(), ClockRate::MICROS);
        let mut is_complete = true;
        if parser.has_intra_refresh() && !std::mem::replace(&mut self.warned_of_intra_refresh, true)
        {
            self.publisher.warn_of_intra_refresh();
        }
        if parser.lacks_sets() {
            self.publisher.warn_of_missing_parameter_sets();
        }
        for unit in parser.take(&frame.data, FrameStamp { pts: time, dts: time }) {
            is_complete &= match unit {
                Ok(unit) => self.push(clock, at, &frame, unit)?,
                Err(error) => self.unusable(at, &frame, &error),
            };
        }
        Ok(is_complete)
    }

    fn unusable(&mut self, at: usize, frame: &IncomingFrame, error: &CodecError) -> bool {
        tracing::debug!(session = %self.session.id(), %error, "dropped a malformed frame");
        metrics::counter!("headwater_whip_frames_unusable_total").increment(1);
        if let Some(track) = self.tracks.get_mut(at) {
            track.awaits_keyframe |= track.line.kind == MediaKind::Video;
        }
        self.needs_keyframe |= frame.keyframe && *error == CodecError::Headless;
        false
    }

    /// Publishes a frame; false if it was dropped as undecodable.
    fn push(
        &mut self,
        clock: Clock,
        at: usize,
        frame: &IncomingFrame,
        unit: Unit,
    ) -> Result<bool, PushError> {
        let Some(track) = self.tracks.get_mut(at) else { return Err(PushError::NoTrack) };
        let Some(FrameStamp { pts, dts }) = unit.stamp.filter(|_| !unit.payload.is_empty()) else {
            return Ok(false);
        };
        track.awaits_keyframe &= !unit.keyframe;
        if track.awaits_keyframe {
            metrics::counter!("headwater_whip_frames_undecodable_total").increment(1);
            return Ok(false);
        }
        if let Some(codec) = unit.config {
            self.publisher.configure(track.id, codec)?;
        }
        let raw = RawFrame {
            pts,
            dts,
            keyframe: unit.keyframe,
            capture: Some(WallTime(pts.micros())),
            payload: unit.payload,
        };
        self.publisher.push_received(track.id, raw, clock.at(frame.received), clock.now())?;
        Ok(true)
    }

    /// The index of the frame's track: an existing one, the one announced for its m-line, or a new
    /// one. A new simulcast layer is named by its resolution, so this is `None` until that is
    /// known.
    fn track(&mut self, frame: &IncomingFrame) -> Result<Option<usize>, PushError> {
        let slot = &frame.track;
        if let Some(at) = self.tracks.iter().position(|track| track.slot.as_ref() == Some(slot)) {
            return Ok(Some(at));
        }
        let announced = |track: &Track| {
            track.slot.is_none() && track.line.is_primary(slot.line, slot.rid.as_deref())
        };
        let mut tracks = self.tracks.iter_mut().enumerate();
        if let Some((at, track)) = tracks.find(|(_, it)| announced(it)) {
            track.slot = Some(slot.clone());
            return Ok(Some(at));
        }
        let of_line =
            |track: &&Track| track.line.kind == slot.kind && track.line.index == slot.line;
        let source = self.tracks.iter().find(of_line).map(|track| track.id);
        let id = if let Some(source) = source.filter(|_| slot.kind == MediaKind::Video) {
            let sets = self.sets.get(slot.line).map_or(&[][..], Vec::as_slice);
            let Some(size) = FrameParser::size(frame.codec, sets, &frame.data) else {
                return Ok(None);
            };
            self.publisher.add_layer(source, size)?
        } else {
            self.publisher.add_track(slot.kind)?
        };
        let line = MediaLine { kind: slot.kind, index: slot.line, first_layer: None };
        self.tracks.push(Track::new(line, Some(slot.clone()), id));
        Ok(Some(self.tracks.len() - 1))
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "tests read the clock")]
mod tests {
    use bytes::Bytes;
    use headwater_live::ownership::Standalone;
    use headwater_live::sessions::{Role, SessionInfo, Sessions};
    use headwater_live::streams::{Streams, StreamsOptions};
    use headwater_media::StreamName;
    use headwater_media::upstream::NoUpstream;
    use headwater_sfu::CloseReason;

    use super::*;

    fn audio_frame(clock: Clock, n: i64, size: usize) -> IncomingFrame {
        let mut data = vec![0; size];
        data[0] = 0xfc;
        IncomingFrame {
            track: TrackSlot { kind: MediaKind::Audio, line: 0, rid: None },
            codec: IncomingCodec::Opus { channels: 2 },
            time: MediaTime::new(n * 960, ClockRate::OPUS),
            capture: clock.now().plus_micros(n * 20_000),
            synced: true,
            keyframe: true,
            contiguous: true,
            data: Bytes::from(data),
            received: Instant::now(),
        }
    }

    /// How many of the frames sent before the claim reach the stream.
    async fn published_of(frames: i64, size: usize) -> u64 {
        let (clock, sessions) = (Clock::start(), Sessions::new(Clock::start(), 10));
        let streams = Streams::new(clock, StreamsOptions::default(), Standalone::new(), NoUpstream);
        let stream = StreamName::parse("cam").unwrap();
        let (role, peer) = (Role::Publisher, "127.0.0.1:9".parse().unwrap());
        let info = SessionInfo { role, protocol: "whip", stream: stream.clone(), peer };
        let session = sessions.open(info).unwrap();
        let counters = Arc::clone(session.counters());
        let mut sink = WhipSink::new(clock, "");
        for n in 0..frames {
            sink.frame(audio_frame(clock, n, size)).unwrap();
        }
        sink.first_frame().await;
        let publisher = streams.publish(&stream, &session).await.unwrap();
        sink.begin(publisher, session, "m=audio 9 x 111\r\na=recvonly\r\n");
        sink.closed(CloseReason::Requested);
        counters.frames_in.load(Ordering::Relaxed)
    }

    #[tokio::test]
    async fn frames_received_during_the_claim_are_published_up_to_a_limit() {
        assert_eq!(published_of(50, 100).await, 50);
        assert_eq!(published_of(1 + PENDING_FRAMES_MAX as i64, 100).await, 0, "too many frames");
        assert_eq!(published_of(40, PENDING_BYTES_MAX / 32).await, 0, "too many bytes");
    }
}
