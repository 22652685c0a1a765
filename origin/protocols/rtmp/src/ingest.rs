//! Feeds the tags of a publisher or a source to a [`Publisher`].

use std::sync::Arc;
use std::sync::atomic::Ordering;

use headwater_live::events::When;
use headwater_live::ingest::{Publisher, PushError, RawFrame, TrackId};
use headwater_live::sessions::SessionCounters;
use headwater_media::{Codec, WallTime};

use crate::cue::CueMessage;
use crate::data::DataMessage;
use crate::session::Event;
use crate::tracks::{DemuxEvent, DemuxedFrame, Demuxer, TagError, TrackKey};

/// Invalid tags per minute that end the session. Occasional ones never add up.
const BAD_TAGS_MAX: u32 = 64;
const BAD_TAGS_WINDOW_MICROS: i64 = 60_000_000;

/// Why the session must end.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IngestError {
    /// The stream takes no more frames.
    #[error(transparent)]
    Push(#[from] PushError),
    /// With the last one's fault.
    #[error("more than {BAD_TAGS_MAX} tags could not be read; the last: {0}")]
    BadTags(TagError),
}

/// One publisher's FLV tags.
pub struct FlvIngest {
    publisher: Publisher,
    counters: Arc<SessionCounters>,
    tracks: Demuxer,
    ids: Vec<(TrackKey, TrackId)>,
    bad_tags: u32,
    /// Start of the `bad_tags` window.
    bad_since: WallTime,
}

impl FlvIngest {
    /// Feeds `publisher`, and counts the frames.
    #[must_use]
    pub fn new(publisher: Publisher, counters: Arc<SessionCounters>) -> Self {
        let (tracks, ids, bad_tags, bad_since) = Default::default();
        Self { publisher, counters, tracks, ids, bad_tags, bad_since }
    }

    /// The publisher being fed.
    #[must_use]
    pub fn publisher(&self) -> &Publisher {
        &self.publisher
    }

    /// Handles media, metadata and the stream's end.
    ///
    /// # Errors
    /// Only errors that must end the session.
    pub fn handle(&mut self, event: Event, now: WallTime) -> Result<(), IngestError> {
        let mut parsed = Ok(());
        match event {
            Event::Metadata(metadata) => self.tracks.metadata(&metadata),
            Event::Video(time, body) => parsed = self.tracks.video(time, body),
            Event::Audio(time, body) => parsed = self.tracks.audio(time, body),
            Event::Unpublished => self.tracks.finish(),
            Event::Publish(_) | Event::Close(_) => {}
        }
        parsed.or_else(|error| self.count_bad_tag(error, now))?;
        while let Some(event) = self.tracks.poll() {
            self.apply(event, now)?;
        }
        Ok(())
    }

    pub(crate) fn pass_data(&self, messages: Vec<DataMessage>, now: WallTime) {
        for message in messages {
            match message {
                DataMessage::Cue(CueMessage { cues: Ok(cues), time }) => {
                    cues.into_iter().for_each(|cue| self.publisher.cue(cue, time))
                }
                DataMessage::Cue(CueMessage { cues: Err(error), .. }) => {
                    self.publisher.warn_of_cue(&error)
                }
                // Some encoders give data messages no time.
                DataMessage::Event(0, content) => {
                    self.publisher.event(content, When::NextFrame, now)
                }
                DataMessage::Event(time, content) => self.publisher.event(
                    content,
                    When::Time(self.tracks.widened(time) * 1_000),
                    now,
                ),
                DataMessage::Dropped(why) => {
                    self.publisher.warn(why, format!("an RTMP data message was dropped: {why}"))
                }
            }
        }
    }

    /// Counts a dropped tag. Too many end the session.
    fn count_bad_tag(&mut self, error: TagError, now: WallTime) -> Result<(), IngestError> {
        if now.micros_since(self.bad_since) > BAD_TAGS_WINDOW_MICROS {
            (self.bad_tags, self.bad_since) = (0, now);
        }
        // Frames before their sequence header are common and do not count against the limit.
        let counts = error != TagError::NoHeader;
        self.bad_tags += u32::from(counts);
        self.counters.frames_dropped.fetch_add(1, Ordering::Relaxed);
        metrics::counter!("headwater_rtmp_tags_dropped_total").increment(1);
        if counts && self.bad_tags == 1 {
            let (stream, session) = (self.publisher.broadcast().name(), self.publisher.session());
            tracing::warn!(%stream, %session, %error, "an RTMP tag was dropped");
        }
        if self.bad_tags > BAD_TAGS_MAX { Err(IngestError::BadTags(error)) } else { Ok(()) }
    }

    fn apply(&mut self, event: DemuxEvent, now: WallTime) -> Result<(), PushError> {
        match event {
            DemuxEvent::Announce(kind) => {
                let added = self.publisher.add_track(kind);
                self.added(TrackKey { kind, id: 0 }, added)?;
            }
            DemuxEvent::Configure(key, codec) => {
                if self.track(key).is_none() {
                    let added = self.add_extra_track(key, &codec);
                    self.added(key, added)?;
                }
                let Some(track) = self.track(key) else { return Ok(()) };
                if let Err(error) = self.publisher.configure(track, codec) {
                    return self.on_push_error(error);
                }
            }
            DemuxEvent::Label(key, labels) => {
                if let Some(track) = self.track(key) {
                    self.publisher.label(track, labels);
                }
            }
            DemuxEvent::Frame(frame) => {
                let Some(track) = self.track(frame.track) else { return Ok(()) };
                self.counters.frames_in.fetch_add(1, Ordering::Relaxed);
                let DemuxedFrame { pts, dts, keyframe, payload, .. } = frame;
                let raw = RawFrame { pts, dts, keyframe, capture: None, payload };
                if let Err(error) = self.publisher.push(track, raw, now) {
                    return self.on_push_error(error);
                }
            }
            DemuxEvent::Warn(key, text) => {
                metrics::counter!("headwater_rtmp_warnings_total", "warning" => key).increment(1);
                self.publisher.warn(key, text);
            }
            DemuxEvent::Omit(key, text) => {
                metrics::counter!("headwater_rtmp_warnings_total", "warning" => key).increment(1);
                self.publisher.leave_out(key, text);
            }
            DemuxEvent::IntraRefresh => self.publisher.warn_of_intra_refresh(),
        }
        Ok(())
    }

    fn track(&self, key: TrackKey) -> Option<TrackId> {
        self.ids.iter().find(|(known, _)| *known == key).map(|(_, id)| *id)
    }

    /// Adds a non-default track. Additional video tracks are layers of the first.
    fn add_extra_track(&mut self, key: TrackKey, codec: &Codec) -> Result<TrackId, PushError> {
        let base = self.ids.iter().find(|(other, _)| other.kind == key.kind);
        match (base, codec.resolution()) {
            (Some((_, base)), Some(size)) => self.publisher.add_layer(*base, size),
            _ => self.publisher.add_track(key.kind),
        }
    }

    fn added(&mut self, key: TrackKey, added: Result<TrackId, PushError>) -> Result<(), PushError> {
        match added {
            Ok(id) => {
                self.ids.push((key, id));
                Ok(())
            }
            Err(error) => self.on_push_error(error),
        }
    }

    fn on_push_error(&self, error: PushError) -> Result<(), PushError> {
        if error.is_fatal() {
            return Err(error);
        }
        self.counters.frames_dropped.fetch_add(1, Ordering::Relaxed);
        tracing::debug!(stream = %self.publisher.broadcast().name(), %error, "a frame was dropped");
        Ok(())
    }
}
