//! Old public items: the single-track API, built on the multitrack one.
#![allow(deprecated, reason = "old items refer to each other")]

use bytes::Bytes;
use headwater_media::{Codec, MediaKind, MediaTime};

use crate::amf0::Value;
use crate::flv::{AudioTag, FlvError, TrackTags, VideoCodec, VideoPacket, audio_tags, video_tags};
use crate::tracks::{DemuxEvent, DemuxedFrame, Demuxer, TagError, TrackKey};

/// The default track's tag, and whether the packet had other tracks.
#[deprecated(note = "use `TrackTags`")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parsed<T> {
    /// The default track's tag, if the packet has one.
    pub tag: Option<T>,
    /// Whether there were other tracks.
    pub other_tracks: bool,
}

impl<T> From<TrackTags<T>> for Parsed<T> {
    fn from(tags: TrackTags<T>) -> Self {
        let other_tracks = tags.iter().any(|(track, _)| *track != 0);
        let tag = tags.into_iter().find(|(track, _)| *track == 0).map(|(_, tag)| tag);
        Self { tag, other_tracks }
    }
}

/// [`VideoPacket`] without `Transfer`.
#[deprecated(note = "use `VideoPacket`")]
#[allow(missing_docs, reason = "documented on `VideoPacket`")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VideoTag {
    Header(VideoCodec, Bytes),
    Frame { codec: VideoCodec, keyframe: bool, composition: i32, nanos: u32, data: Bytes },
    End,
    TsHeader(VideoCodec),
}

/// Parses the default track of an audio message.
///
/// # Errors
/// See [`audio_tags`].
#[deprecated(note = "use `audio_tags`")]
pub fn parse_audio(body: Bytes) -> Result<Parsed<AudioTag>, FlvError> {
    audio_tags(body).map(Parsed::from)
}

/// Parses the default track of a video message.
///
/// # Errors
/// See [`video_tags`].
#[deprecated(note = "use `video_tags`")]
pub fn parse_video(body: Bytes) -> Result<Parsed<VideoTag>, FlvError> {
    let Parsed { tag, other_tracks } = Parsed::from(video_tags(body)?);
    let tag = tag.and_then(|packet| match packet {
        VideoPacket::Header(codec, record) => Some(VideoTag::Header(codec, record)),
        VideoPacket::Frame { codec, keyframe, composition, nanos, data } => {
            Some(VideoTag::Frame { codec, keyframe, composition, nanos, data })
        }
        VideoPacket::End => Some(VideoTag::End),
        VideoPacket::TsHeader(codec) => Some(VideoTag::TsHeader(codec)),
        VideoPacket::Transfer(_) => None,
    });
    Ok(Parsed { tag, other_tracks })
}

/// [`DemuxEvent`] for the default tracks.
#[deprecated(note = "use `DemuxEvent`")]
#[allow(missing_docs, reason = "documented on `DemuxEvent`")]
#[derive(Debug, Clone, PartialEq)]
pub enum TrackEvent {
    Announce(MediaKind),
    Configure(Codec),
    Frame(TrackFrame),
    Warn(&'static str, String),
}

/// [`DemuxedFrame`] of a default track.
#[deprecated(note = "use `DemuxedFrame`")]
#[allow(missing_docs, reason = "documented on `DemuxedFrame`")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrackFrame {
    pub kind: MediaKind,
    pub pts: MediaTime,
    pub dts: MediaTime,
    pub keyframe: bool,
    pub payload: Bytes,
}

/// A [`Demuxer`] that ignores all but the default tracks and ends a frame with each tag.
#[deprecated(note = "use `Demuxer`")]
#[derive(Debug, Default)]
pub struct Tracks(Demuxer);

impl Tracks {
    /// See [`Demuxer::poll`].
    pub fn poll(&mut self) -> Option<TrackEvent> {
        std::iter::from_fn(|| self.0.poll()).find_map(|event| match event {
            DemuxEvent::Announce(kind) => Some(TrackEvent::Announce(kind)),
            DemuxEvent::Configure(TrackKey { id: 0, .. }, codec) => {
                Some(TrackEvent::Configure(codec))
            }
            DemuxEvent::Frame(DemuxedFrame { track, pts, dts, keyframe, payload }) => {
                let frame = TrackFrame { kind: track.kind, pts, dts, keyframe, payload };
                (track.id == 0).then_some(TrackEvent::Frame(frame))
            }
            DemuxEvent::Warn(key, text) | DemuxEvent::Omit(key, text) => {
                Some(TrackEvent::Warn(key, text))
            }
            DemuxEvent::Configure(..) | DemuxEvent::Label(..) | DemuxEvent::IntraRefresh => None,
        })
    }

    /// See [`Demuxer::metadata`].
    pub fn metadata(&mut self, metadata: &Value) {
        self.0.metadata(metadata);
    }

    /// See [`Demuxer::video`].
    ///
    /// # Errors
    /// If the tag is invalid and was dropped.
    pub fn video(&mut self, time: u32, body: Bytes) -> Result<(), TagError> {
        let result = self.0.video(time, body);
        self.finish();
        result
    }

    /// See [`Demuxer::audio`].
    ///
    /// # Errors
    /// If the tag is invalid and was dropped.
    pub fn audio(&mut self, time: u32, body: Bytes) -> Result<(), TagError> {
        self.0.audio(time, body)
    }

    /// See [`Demuxer::finish`].
    pub fn finish(&mut self) {
        self.0.finish();
    }
}

#[cfg(test)]
mod tests {
    use crate::session::Event;
    use crate::testing::{RECORDED, recorded_events};
    use crate::tracks::{TrackEvent, Tracks};

    #[test]
    fn each_frame_is_emitted_with_its_own_tag() {
        let (mut tracks, mut frames) = (Tracks::default(), 0);
        for event in recorded_events(RECORDED) {
            let Event::Video(time, body) = event else { continue };
            tracks.video(time, body).unwrap();
            while let Some(event) = tracks.poll() {
                if let TrackEvent::Frame(frame) = event {
                    assert_eq!(frame.dts.micros(), i64::from(time) * 1_000);
                    frames += 1;
                }
            }
        }
        assert_eq!(frames, 30);
    }
}
