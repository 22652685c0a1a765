//! Demuxes a publisher's FLV tags into codec configurations and frames on one timeline.

use std::collections::VecDeque;

use bytes::Bytes;
use headwater_media::codec::{CodecError, FrameStamp, VideoRange};
use headwater_media::time::widen;
use headwater_media::{ClockRate, Codec, Labels, Language, MediaKind, MediaTime};
use thiserror::Error;

use super::amf0::Value;
use super::decoder::{AudioDecoder, Unit, Units, VideoDecoder};
use super::flv::{AudioCodec, AudioTag, FlvError, VideoCodec, VideoTag, audio_tags, video_tags};

/// Maximum tracks per publisher.
const TRACKS_MAX: usize = 32;
/// Frames without a sequence header that trigger a warning. A few may precede the header.
const HEADLESS_FRAMES: u32 = 50;
/// Key of [`TrackEvent::IntraRefresh`] in `warned`.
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
    #[error("a frame came before its codec's header")]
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

/// Output of [`Tracks`].
#[derive(Debug, Clone, PartialEq)]
pub enum TrackEvent {
    /// The default track of this kind is expected. Emitted once per kind.
    Announce(MediaKind),
    /// A track's codec configuration: the first one and every change.
    Configure(TrackKey, Codec),
    /// A track's language or video range. Emitted after its configuration.
    Label(TrackKey, Labels),
    /// A frame.
    Frame(TrackFrame),
    /// A warning for the operator. Emitted once per key.
    Warn(&'static str, String),
    /// Like `Warn`, for media omitted from the stream.
    LeaveOut(&'static str, String),
    /// The stream uses intra refresh, so only its first frame is a keyframe. Emitted once.
    IntraRefresh,
}

/// A frame on the publisher's timeline, in microseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrackFrame {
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
    decoder: Option<Decoder>,
    /// Whether its last header was unsupported.
    is_left_out: bool,
    config: Option<Codec>,
    labels: Labels,
    is_announced: bool,
    /// Frames received without a sequence header.
    headless: u32,
}

#[derive(Debug)]
enum Decoder {
    Video(VideoDecoder),
    Audio(AudioDecoder),
}

/// Demuxes the tags of one publisher.
#[derive(Debug, Default)]
pub struct Tracks {
    /// The last tag's unwrapped time in milliseconds.
    last_millis: Option<i64>,
    tracks: Vec<Track>,
    warned: Vec<&'static str>,
    events: VecDeque<TrackEvent>,
}

impl Tracks {
    /// The next event. Drain after each tag.
    pub fn poll(&mut self) -> Option<TrackEvent> {
        self.events.pop_front()
    }

    /// Handles `onMetaData`: announces the default tracks if their codecs are supported.
    pub fn metadata(&mut self, metadata: &Value) {
        let video = metadata
            .get("videocodecid")
            .and_then(|id| named(id, VideoCodec::from_number, VideoCodec::from_four_cc));
        if video.is_some_and(is_carried_video) {
            self.announce(TrackKey { kind: MediaKind::Video, id: 0 });
        }
        let audio = metadata
            .get("audiocodecid")
            .and_then(|id| named(id, AudioCodec::from_number, AudioCodec::from_four_cc));
        if audio.is_some_and(is_carried_audio) {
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
            self.events.push_back(TrackEvent::Label(key, labels));
        }
    }

    /// Flushes buffered frames at the end of the stream.
    pub fn finish(&mut self) {
        for at in 0..self.tracks.len() {
            let Some(Track { key, decoder: Some(Decoder::Video(decoder)), .. }) =
                self.tracks.get_mut(at)
            else {
                continue;
            };
            let (key, units) = (*key, decoder.finish());
            // The stream is over, so errors no longer matter.
            self.units(key, units).ok();
        }
    }

    /// Unwraps a 32-bit timestamp to the value nearest to the last tag of any track.
    fn millis(&mut self, time: u32) -> i64 {
        *self.last_millis.insert(widen(time.into(), 32, self.last_millis))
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

    fn video_tag(&mut self, key: TrackKey, millis: i64, tag: VideoTag) -> Result<(), TagError> {
        match tag {
            VideoTag::Header(codec, record) => {
                if !self.carries_video(codec) {
                    return Ok(());
                }
                let known = self.tracks.iter_mut().find(|track| track.key == key);
                let read = match known.and_then(|track| track.decoder.as_mut()) {
                    Some(Decoder::Video(decoder)) if decoder.codec() == codec => {
                        let units = decoder.finish();
                        let config = decoder.configure(&record);
                        self.units(key, units)?;
                        config.map(|config| (None, config))
                    }
                    _ => VideoDecoder::new(codec, &record)
                        .map(|(decoder, config)| (Some(Decoder::Video(decoder)), config)),
                };
                self.header(key, read)
            }
            VideoTag::Frame { codec, composition, nanos, data, .. } => {
                if !self.carries_video(codec) {
                    return Ok(());
                }
                let dts = micros(millis, nanos);
                let pts = dts.saturating_add(i64::from(composition).saturating_mul(1_000));
                let time = |micros| MediaTime::new(micros, ClockRate::MICROS);
                let stamp = FrameStamp { pts: time(pts), dts: time(dts) };
                let begun = || VideoDecoder::from_keyframe(codec, &data).map(Decoder::Video);
                let is_its = |decoder: &Decoder| matches!(decoder, Decoder::Video(decoder) if decoder.codec() == codec);
                let Some(Decoder::Video(decoder)) = self.decoder(key, is_its, begun)? else {
                    return Ok(());
                };
                let units = decoder.take(&data, stamp);
                if decoder.has_intra_refresh() && !self.warned.contains(&INTRA_REFRESH) {
                    self.warned.push(INTRA_REFRESH);
                    self.events.push_back(TrackEvent::IntraRefresh);
                }
                self.units(key, units)
            }
            VideoTag::TsHeader(_) => {
                let text = "the video's header is in MPEG-2 TS form, which is not carried over \
                            RTMP: send an av1C sequence start";
                self.warn("rtmp_video_ts_header", text.to_owned());
                Ok(())
            }
            VideoTag::Transfer(transfer) => {
                let range = transfer.map_or(VideoRange::Sdr, VideoRange::of);
                self.label(key, |labels| labels.range = range);
                Ok(())
            }
            VideoTag::End => Ok(()),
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
            AudioTag::Header(codec, header) => {
                if !self.carries_audio(codec) {
                    return Ok(());
                }
                let read = AudioDecoder::new(codec, &header);
                self.header(
                    key,
                    read.map(|(decoder, config)| (Some(Decoder::Audio(decoder)), Some(config))),
                )
            }
            AudioTag::Frame { codec, nanos, data } => {
                if !self.carries_audio(codec) {
                    return Ok(());
                }
                let time = MediaTime::new(micros(millis, nanos), ClockRate::MICROS);
                let begun = || AudioDecoder::from_frame(codec, &data).map(Decoder::Audio);
                let is_its = |decoder: &Decoder| matches!(decoder, Decoder::Audio(decoder) if decoder.codec() == codec);
                let Some(Decoder::Audio(decoder)) = self.decoder(key, is_its, begun)? else {
                    return Ok(());
                };
                let units = decoder.take(&data, time);
                self.units(key, units)
            }
            AudioTag::End => Ok(()),
        }
    }

    /// The parser for a frame: the track's own if its codec matches, else one created from the
    /// frame. `None` if the track is omitted.
    fn decoder(
        &mut self,
        key: TrackKey,
        is_its: impl Fn(&Decoder) -> bool,
        begun: impl FnOnce() -> Option<Decoder>,
    ) -> Result<Option<&mut Decoder>, TagError> {
        let Some(track) = self.track(key) else { return Ok(None) };
        if !track.is_left_out && !track.decoder.as_ref().is_some_and(is_its) {
            let Some(decoder) = begun() else {
                self.note_headless(key);
                return Err(TagError::NoHeader);
            };
            track.decoder = Some(decoder);
        }
        let track = self.track(key).filter(|track| !track.is_left_out);
        Ok(track.and_then(|track| track.decoder.as_mut()))
    }

    /// Finds or adds a track; `None` at the limit.
    fn track(&mut self, key: TrackKey) -> Option<&mut Track> {
        let known = self.tracks.iter().position(|track| track.key == key);
        if known.is_none() && self.tracks.len() >= TRACKS_MAX {
            let text = format!("more than {TRACKS_MAX} tracks: the others are left out");
            self.warn("rtmp_tracks", text);
            return None;
        }
        if known.is_none() {
            self.tracks.push(Track {
                key,
                decoder: None,
                is_left_out: false,
                config: None,
                labels: Labels::default(),
                is_announced: false,
                headless: 0,
            });
        }
        match known {
            Some(at) => self.tracks.get_mut(at),
            None => self.tracks.last_mut(),
        }
    }

    /// Only default tracks are announced: nothing waits for the others.
    fn announce(&mut self, key: TrackKey) {
        let Some(track) = self.track(key) else { return };
        if !std::mem::replace(&mut track.is_announced, true) && key.id == 0 {
            self.events.push_back(TrackEvent::Announce(key.kind));
        }
    }

    /// Counts a frame without a header, and warns once the header is overdue.
    fn note_headless(&mut self, key: TrackKey) {
        let Some(track) = self.tracks.iter_mut().find(|track| track.key == key) else { return };
        track.headless = track.headless.saturating_add(1);
        if track.headless < HEADLESS_FRAMES {
            return;
        }
        let (warning, name, header) = match key.kind {
            MediaKind::Video => ("rtmp_no_video_header", "video", "sequence header (avcC)"),
            MediaKind::Audio => ("rtmp_no_audio_header", "audio", "AudioSpecificConfig"),
        };
        let text = format!(
            "the {name} is left out, for its codec's header has not come ({header}): restart the encoder's \
             stream, or publish by SRT"
        );
        self.warn(warning, text);
    }

    fn units(&mut self, key: TrackKey, units: Units) -> Result<(), TagError> {
        let mut result = Ok(());
        for unit in units {
            match unit {
                Ok(Unit { payload, keyframe, config, stamp }) => {
                    config.into_iter().for_each(|config| self.configure(key, config));
                    if let Some(FrameStamp { pts, dts }) = stamp.filter(|_| !payload.is_empty()) {
                        let frame = TrackFrame { track: key, pts, dts, keyframe, payload };
                        self.events.push_back(TrackEvent::Frame(frame));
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
        self.events.push_back(TrackEvent::Configure(key, config));
        if is_first && labels != Labels::default() {
            self.events.push_back(TrackEvent::Label(key, labels));
        }
    }

    /// Applies a parsed header. A valid but unsupported one omits the track with a warning.
    fn header(
        &mut self,
        key: TrackKey,
        read: Result<(Option<Decoder>, Option<Codec>), CodecError>,
    ) -> Result<(), TagError> {
        match read {
            Ok((decoder, config)) => {
                if let Some(track) = self.track(key) {
                    track.is_left_out = false;
                    track.decoder = decoder.or(track.decoder.take());
                }
                config.into_iter().for_each(|config| self.configure(key, config));
                Ok(())
            }
            Err(CodecError::Unsupported(what)) => {
                if let Some(track) = self.track(key) {
                    track.is_left_out = true;
                }
                let (warning, name, remedy) = match key.kind {
                    MediaKind::Video => ("rtmp_video_header", "video", "8-bit 4:2:0 H.264"),
                    MediaKind::Audio => ("rtmp_audio_header", "audio", "stereo AAC-LC or Opus"),
                };
                let text = format!(
                    "the {name} is left out, for {what} is not supported: set the encoder to \
                     {remedy}"
                );
                self.leave_out(warning, text);
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn carries_video(&mut self, codec: VideoCodec) -> bool {
        let carried = is_carried_video(codec);
        if !carried {
            let text = format!(
                "the video is {}, which is not carried, and is left out: set the encoder to \
                 H.264, H.265, AV1 or VP9 (ffmpeg: -c:v libx264)",
                codec.name()
            );
            self.leave_out("rtmp_video_codec", text);
        }
        carried
    }

    fn carries_audio(&mut self, codec: AudioCodec) -> bool {
        let carried = is_carried_audio(codec);
        if !carried {
            let text = format!(
                "the audio is {}, which is not carried, and is left out: set the encoder to AAC \
                 or Opus (ffmpeg: -c:a aac)",
                codec.name()
            );
            self.leave_out("rtmp_audio_codec", text);
        }
        carried
    }

    fn leave_out(&mut self, key: &'static str, text: String) {
        if !self.warned.contains(&key) {
            self.warned.push(key);
            self.events.push_back(TrackEvent::LeaveOut(key, text));
        }
    }

    fn warn(&mut self, key: &'static str, text: String) {
        if !self.warned.contains(&key) {
            self.warned.push(key);
            self.events.push_back(TrackEvent::Warn(key, text));
        }
    }
}

fn is_carried_video(codec: VideoCodec) -> bool {
    !matches!(codec, VideoCodec::Legacy(_) | VideoCodec::FourCc(_))
}

fn is_carried_audio(codec: AudioCodec) -> bool {
    !matches!(codec, AudioCodec::Legacy(_) | AudioCodec::FourCc(_))
}

/// Parses a codec id from metadata: a number or a FourCC string.
fn named<T>(
    id: &Value,
    from_number: impl Fn(u32) -> T,
    from_four_cc: impl Fn([u8; 4]) -> T,
) -> Option<T> {
    match id {
        Value::Number(number) => whole(*number).map(from_number),
        Value::String(text) => text.as_bytes().try_into().ok().map(from_four_cc),
        _ => None,
    }
}

/// Converts a double that is exactly a `u32`.
fn whole(number: f64) -> Option<u32> {
    let fits = number.fract() == 0.0 && (0.0..=f64::from(u32::MAX)).contains(&number);
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked above")]
    fits.then_some(number as u32)
}

fn micros(millis: i64, nanos: u32) -> i64 {
    millis.saturating_mul(1_000).saturating_add(i64::from(nanos / 1_000))
}

#[cfg(test)]
mod tests;
