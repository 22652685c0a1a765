//! Demuxes a publisher's FLV tags into codec configurations and frames on one timeline.

use std::collections::VecDeque;

use bytes::Bytes;
use headwater_media::codec::{CodecError, FrameStamp, ParsedFrame, VideoRange};
use headwater_media::time::widen;
use headwater_media::{ClockRate, Codec, Labels, Language, MediaKind, MediaTime};
use thiserror::Error;

use super::amf0::Value;
use super::flv::{AudioCodec, AudioTag, FlvError, VideoCodec, VideoPacket, audio_tags, video_tags};
use super::parser::{AudioParser, Units, VideoParser};
#[allow(deprecated, reason = "re-exports old names")]
#[doc(hidden)]
pub use crate::deprecated::{TrackEvent, TrackFrame, Tracks};

/// Maximum tracks per publisher.
const TRACKS_MAX: usize = 32;
/// Frames without a sequence header that trigger a warning. A few may precede the header.
const MISSING_HEADER_FRAMES: u32 = 50;
/// Key of [`DemuxEvent::IntraRefresh`] in `warned`.
const INTRA_REFRESH: &str = "rtmp_intra_refresh";

/// Why a publisher's tag was dropped.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TagError {
    /// It is not an FLV tag.
    #[error("FLV: {0}")]
    Flv(#[from] FlvError),
    /// Its codec header or access unit is invalid.
    #[error("{0}")]
    Codec(#[from] CodecError),
    /// A frame arrived before its sequence header.
    #[error("a frame arrived before its sequence header")]
    NoHeader,
}

/// Identifies one of a publisher's tracks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrackKey {
    /// Video or audio.
    pub kind: MediaKind,
    /// The Enhanced RTMP track id; 0 is the default track.
    pub id: u8,
}

/// Output of [`Demuxer`].
#[derive(Debug, Clone, PartialEq)]
pub enum DemuxEvent {
    /// The default track of this kind is expected. Emitted once per kind.
    Announce(MediaKind),
    /// A track's codec configuration: the first one and every change.
    Configure(TrackKey, Codec),
    /// A track's language or video range. Emitted after its configuration.
    Label(TrackKey, Labels),
    /// A frame.
    Frame(DemuxedFrame),
    /// A warning for the operator. Emitted once per key.
    Warn(&'static str, String),
    /// Like `Warn`, for media omitted from the stream.
    Omit(&'static str, String),
    /// The stream uses intra refresh, so only its first frame is a keyframe. Emitted once.
    IntraRefresh,
}

/// A frame on the publisher's timeline, in microseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DemuxedFrame {
    /// Its track.
    pub track: TrackKey,
    /// Presentation time.
    pub pts: MediaTime,
    /// Decode time.
    pub dts: MediaTime,
    /// Whether decoding can start here.
    pub keyframe: bool,
    /// The frame in the bus format.
    pub payload: Bytes,
}

#[derive(Debug)]
struct Track {
    key: TrackKey,
    parser: Option<Parser>,
    /// Whether its last header was unsupported.
    is_omitted: bool,
    config: Option<Codec>,
    labels: Labels,
    is_announced: bool,
    /// Frames received without a sequence header.
    frames_without_header: u32,
}

#[derive(Debug)]
enum Parser {
    Video(VideoParser),
    Audio(AudioParser),
}

/// Demuxes the tags of one publisher.
#[derive(Debug, Default)]
pub struct Demuxer {
    /// The last tag's unwrapped time in milliseconds.
    last_millis: Option<i64>,
    tracks: Vec<Track>,
    warned: Vec<&'static str>,
    events: VecDeque<DemuxEvent>,
}

impl Demuxer {
    /// The next event. Drain after each tag.
    pub fn poll(&mut self) -> Option<DemuxEvent> {
        self.events.pop_front()
    }

    /// Handles `onMetaData`: announces the default tracks if their codecs are supported.
    pub fn metadata(&mut self, metadata: &Value) {
        let video = metadata
            .get("videocodecid")
            .and_then(|id| codec_id(id, VideoCodec::from_number, VideoCodec::from_four_cc));
        if video.is_some_and(is_supported_video) {
            self.announce(TrackKey { kind: MediaKind::Video, id: 0 });
        }
        let audio = metadata
            .get("audiocodecid")
            .and_then(|id| codec_id(id, AudioCodec::from_number, AudioCodec::from_four_cc));
        if audio.is_some_and(is_supported_audio) {
            self.announce(TrackKey { kind: MediaKind::Audio, id: 0 });
        }
        self.language(0, metadata);
        if let Some(Value::Object(tracks)) = metadata.get("audioTrackIdInfoMap") {
            for (id, info) in tracks {
                id.parse().into_iter().for_each(|id| self.language(id, info));
            }
        }
    }

    fn language(&mut self, id: u8, info: &Value) {
        let language = info.get("language").and_then(Value::as_str).and_then(Language::parse);
        if language.is_some() {
            self.label(TrackKey { kind: MediaKind::Audio, id }, |labels| {
                labels.language = language
            });
        }
    }

    fn label(&mut self, key: TrackKey, change: impl FnOnce(&mut Labels)) {
        let Some(track) = self.track(key) else { return };
        change(&mut track.labels);
        if track.config.is_some() {
            let labels = track.labels.clone();
            self.events.push_back(DemuxEvent::Label(key, labels));
        }
    }

    /// Flushes buffered frames at the end of the stream.
    pub fn finish(&mut self) {
        for at in 0..self.tracks.len() {
            let Some(Track { key, parser: Some(Parser::Video(parser)), .. }) =
                self.tracks.get_mut(at)
            else {
                continue;
            };
            let (key, units) = (*key, parser.finish());
            // The stream is over, so errors no longer matter.
            self.units(key, units).ok();
        }
    }

    /// Unwraps a 32-bit timestamp to the value nearest to the last tag of any track.
    pub(crate) fn widened(&self, time: u32) -> i64 {
        widen(time.into(), 32, self.last_millis)
    }

    fn millis(&mut self, time: u32) -> i64 {
        *self.last_millis.insert(self.widened(time))
    }

    /// Handles the body of a video message.
    ///
    /// # Errors
    /// If a tag is invalid and was dropped.
    pub fn video(&mut self, time: u32, body: Bytes) -> Result<(), TagError> {
        let millis = self.millis(time);
        let mut result = Ok(());
        for (id, tag) in video_tags(body)? {
            result =
                result.and(self.video_tag(TrackKey { kind: MediaKind::Video, id }, millis, tag));
        }
        result
    }

    fn video_tag(&mut self, key: TrackKey, millis: i64, tag: VideoPacket) -> Result<(), TagError> {
        match tag {
            VideoPacket::Header(codec, _) | VideoPacket::Frame { codec, .. }
                if !is_supported_video(codec) =>
            {
                let text = format!(
                    "the video is left out because {} is not supported: set the encoder to \
                     H.264, H.265, AV1 or VP9 (ffmpeg: -c:v libx264)",
                    codec.name()
                );
                self.omit("rtmp_video_codec", text);
                Ok(())
            }
            VideoPacket::Header(codec, record) => {
                let known = self.tracks.iter_mut().find(|track| track.key == key);
                let read = match known.and_then(|track| track.parser.as_mut()) {
                    Some(Parser::Video(parser)) if parser.codec() == codec => {
                        let units = parser.finish();
                        let config = parser.configure(&record);
                        self.units(key, units)?;
                        config.map(|config| (None, config))
                    }
                    _ => VideoParser::new(codec, &record)
                        .map(|(parser, config)| (Some(Parser::Video(parser)), config)),
                };
                self.header(key, read)
            }
            VideoPacket::Frame { codec, composition, nanos, data, .. } => {
                let dts = micros(millis, nanos);
                let pts = dts.saturating_add(i64::from(composition).saturating_mul(1_000));
                let time = |micros| MediaTime::new(micros, ClockRate::MICROS);
                let stamp = FrameStamp { pts: time(pts), dts: time(dts) };
                let from_frame = || VideoParser::from_keyframe(codec, &data).map(Parser::Video);
                let matches_codec = |parser: &Parser| matches!(parser, Parser::Video(parser) if parser.codec() == codec);
                let Some(Parser::Video(parser)) = self.parser(key, matches_codec, from_frame)?
                else {
                    return Ok(());
                };
                let units = parser.take(&data, stamp);
                if parser.has_intra_refresh() && !self.warned.contains(&INTRA_REFRESH) {
                    self.warned.push(INTRA_REFRESH);
                    self.events.push_back(DemuxEvent::IntraRefresh);
                }
                self.units(key, units)
            }
            VideoPacket::TsHeader(_) => {
                let text = "the video's header is in MPEG-2 TS format, which is not supported over \
                            RTMP: send an av1C sequence start";
                self.warn("rtmp_video_ts_header", text.to_owned());
                Ok(())
            }
            VideoPacket::Transfer(transfer) => {
                let range = transfer.map_or(VideoRange::Sdr, VideoRange::of);
                self.label(key, |labels| labels.range = range);
                Ok(())
            }
            VideoPacket::End => Ok(()),
        }
    }

    /// Handles the body of an audio message.
    ///
    /// # Errors
    /// If a tag is invalid and was dropped.
    pub fn audio(&mut self, time: u32, body: Bytes) -> Result<(), TagError> {
        let millis = self.millis(time);
        let mut result = Ok(());
        for (id, tag) in audio_tags(body)? {
            result =
                result.and(self.audio_tag(TrackKey { kind: MediaKind::Audio, id }, millis, tag));
        }
        result
    }

    fn audio_tag(&mut self, key: TrackKey, millis: i64, tag: AudioTag) -> Result<(), TagError> {
        match tag {
            AudioTag::Header(codec, _) | AudioTag::Frame { codec, .. }
                if !is_supported_audio(codec) =>
            {
                let text = format!(
                    "the audio is left out because {} is not supported: set the encoder to AAC \
                     or Opus (ffmpeg: -c:a aac)",
                    codec.name()
                );
                self.omit("rtmp_audio_codec", text);
                Ok(())
            }
            AudioTag::Header(codec, header) => {
                let read = AudioParser::new(codec, &header);
                self.header(
                    key,
                    read.map(|(parser, config)| (Some(Parser::Audio(parser)), Some(config))),
                )
            }
            AudioTag::Frame { codec, nanos, data } => {
                let time = MediaTime::new(micros(millis, nanos), ClockRate::MICROS);
                let from_frame = || AudioParser::from_frame(codec, &data).map(Parser::Audio);
                let matches_codec = |parser: &Parser| matches!(parser, Parser::Audio(parser) if parser.codec() == codec);
                let Some(Parser::Audio(parser)) = self.parser(key, matches_codec, from_frame)?
                else {
                    return Ok(());
                };
                let units = parser.take(&data, time);
                self.units(key, units)
            }
            AudioTag::End => Ok(()),
        }
    }

    /// The parser for a frame: the track's own if its codec matches, else one created from the
    /// frame. `None` if the track is omitted.
    fn parser(
        &mut self,
        key: TrackKey,
        matches_codec: impl Fn(&Parser) -> bool,
        from_frame: impl FnOnce() -> Option<Parser>,
    ) -> Result<Option<&mut Parser>, TagError> {
        let Some(track) = self.track(key) else { return Ok(None) };
        if !track.is_omitted && !track.parser.as_ref().is_some_and(matches_codec) {
            let Some(parser) = from_frame() else {
                self.count_missing_header(key);
                return Err(TagError::NoHeader);
            };
            track.parser = Some(parser);
        }
        let track = self.track(key).filter(|track| !track.is_omitted);
        Ok(track.and_then(|track| track.parser.as_mut()))
    }

    /// Finds or adds a track; `None` at the limit.
    fn track(&mut self, key: TrackKey) -> Option<&mut Track> {
        if let Some(at) = self.tracks.iter().position(|track| track.key == key) {
            return self.tracks.get_mut(at);
        }
        if self.tracks.len() >= TRACKS_MAX {
            let text = format!("more than {TRACKS_MAX} tracks: the rest are ignored");
            self.warn("rtmp_tracks", text);
            return None;
        }
        self.tracks.push(Track {
            key,
            parser: None,
            is_omitted: false,
            config: None,
            labels: Labels::default(),
            is_announced: false,
            frames_without_header: 0,
        });
        self.tracks.last_mut()
    }

    /// Only default tracks are announced: nothing waits for the others.
    fn announce(&mut self, key: TrackKey) {
        let Some(track) = self.track(key) else { return };
        if !std::mem::replace(&mut track.is_announced, true) && key.id == 0 {
            self.events.push_back(DemuxEvent::Announce(key.kind));
        }
    }

    /// Counts a frame without a header, and warns once the header is overdue.
    fn count_missing_header(&mut self, key: TrackKey) {
        let Some(track) = self.tracks.iter_mut().find(|track| track.key == key) else { return };
        track.frames_without_header = track.frames_without_header.saturating_add(1);
        if track.frames_without_header < MISSING_HEADER_FRAMES {
            return;
        }
        let (warning, name, header) = match key.kind {
            MediaKind::Video => ("rtmp_no_video_header", "video", "sequence header (avcC)"),
            MediaKind::Audio => ("rtmp_no_audio_header", "audio", "AudioSpecificConfig"),
        };
        let text = format!(
            "the {name} is left out because its {header} is missing: restart the encoder's \
             stream, or publish by SRT"
        );
        self.warn(warning, text);
    }

    fn units(&mut self, key: TrackKey, units: Units) -> Result<(), TagError> {
        let mut result = Ok(());
        for unit in units {
            match unit {
                Ok(ParsedFrame { payload, keyframe, config, stamp }) => {
                    config.into_iter().for_each(|config| self.configure(key, config));
                    if let Some(FrameStamp { pts, dts }) = stamp.filter(|_| !payload.is_empty()) {
                        let frame = DemuxedFrame { track: key, pts, dts, keyframe, payload };
                        self.events.push_back(DemuxEvent::Frame(frame));
                    }
                }
                Err(error) => result = Err(error.into()),
            }
        }
        result
    }

    fn configure(&mut self, key: TrackKey, config: Codec) {
        self.announce(key);
        let Some(track) = self.track(key).filter(|track| track.config.as_ref() != Some(&config))
        else {
            return;
        };
        let is_first = track.config.replace(config.clone()).is_none();
        let labels = track.labels.clone();
        self.events.push_back(DemuxEvent::Configure(key, config));
        if is_first && labels != Labels::default() {
            self.events.push_back(DemuxEvent::Label(key, labels));
        }
    }

    /// Applies a parsed header. A valid but unsupported one omits the track with a warning.
    fn header(
        &mut self,
        key: TrackKey,
        read: Result<(Option<Parser>, Option<Codec>), CodecError>,
    ) -> Result<(), TagError> {
        match read {
            Ok((parser, config)) => {
                if let Some(track) = self.track(key) {
                    track.is_omitted = false;
                    track.parser = parser.or(track.parser.take());
                }
                config.into_iter().for_each(|config| self.configure(key, config));
                Ok(())
            }
            Err(CodecError::Unsupported(what)) => {
                if let Some(track) = self.track(key) {
                    track.is_omitted = true;
                }
                let (warning, name, remedy) = match key.kind {
                    MediaKind::Video => ("rtmp_video_header", "video", "8-bit 4:2:0 H.264"),
                    MediaKind::Audio => ("rtmp_audio_header", "audio", "stereo AAC-LC or Opus"),
                };
                let text = format!(
                    "the {name} is left out because {what} is not supported: set the encoder to \
                     {remedy}"
                );
                self.omit(warning, text);
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn omit(&mut self, key: &'static str, text: String) {
        if !self.warned.contains(&key) {
            self.warned.push(key);
            self.events.push_back(DemuxEvent::Omit(key, text));
        }
    }

    fn warn(&mut self, key: &'static str, text: String) {
        if !self.warned.contains(&key) {
            self.warned.push(key);
            self.events.push_back(DemuxEvent::Warn(key, text));
        }
    }
}

fn is_supported_video(codec: VideoCodec) -> bool {
    !matches!(codec, VideoCodec::Legacy(_) | VideoCodec::FourCc(_))
}

fn is_supported_audio(codec: AudioCodec) -> bool {
    !matches!(codec, AudioCodec::Legacy(_) | AudioCodec::FourCc(_))
}

/// Parses a codec id from metadata: a number or a FourCC string.
fn codec_id<T>(
    id: &Value,
    from_number: impl Fn(u32) -> T,
    from_four_cc: impl Fn([u8; 4]) -> T,
) -> Option<T> {
    match id {
        Value::Number(number) => exact_u32(*number).map(from_number),
        Value::String(text) => text.as_bytes().try_into().ok().map(from_four_cc),
        _ => None,
    }
}

/// Converts a double that is exactly a `u32`.
fn exact_u32(number: f64) -> Option<u32> {
    let fits = number.fract() == 0.0 && (0.0..=f64::from(u32::MAX)).contains(&number);
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked above")]
    fits.then_some(number as u32)
}

fn micros(millis: i64, nanos: u32) -> i64 {
    millis.saturating_mul(1_000).saturating_add(i64::from(nanos / 1_000))
}

#[cfg(test)]
mod tests;
