//! Encodes an image or an MP4 file as clips: one track each, in a given format, to be looped.

mod file;
mod framing;
mod image;
mod movie;
#[cfg(test)]
mod tests;
mod writer;

use std::sync::Arc;

use bytes::Bytes;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::codec::silence::Silence;
use headwater_media::codec::{CodecError, Resolution};
use headwater_media::{ClockRate, Codec, TrackConfig};
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

pub use self::file::MediaFile;
use self::writer::VideoWriter;
use super::{TranscodeError, ladder, thread};

const SECOND_MICROS: i64 = 1_000_000;
/// 30 frames a second.
const USUAL_FRAME_TICKS: u32 = 3_000;
/// From 60 frames a second down to 10.
const FRAME_TICKS: std::ops::RangeInclusive<u32> = 1_500..=9_000;
/// The largest frame that openh264 encodes, by its long and its short side.
const SIDES_MAX: (u32, u32) = (3_840, 2_160);
/// The smallest.
const SIDE_MIN: u32 = 16;
/// The AudioSpecificConfig of AAC-LC in stereo at 48 kHz.
const USUAL_AAC: [u8; 2] = [0x11, 0x90];

/// Why a file cannot be used. No message quotes the file's content.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClipError {
    /// With what it is instead.
    #[error("it is {0}: use a PNG or JPEG image, or an MP4 file")]
    OtherFormat(&'static str),
    /// With the decoder's message.
    #[error("it is damaged ({0}): export it again")]
    Damaged(String),
    /// With the image's size.
    #[error("the image has {0} × {1} pixels, which is too many: scale it down")]
    TooManyPixels(u32, u32),
    /// An MP4 file has only audio.
    #[error("it has no video: use an image, or a file with video")]
    NoVideo,
    /// With the kind of track, and the cause.
    #[error("its {0} cannot be used, since {1}: export it with H.264 and AAC")]
    Track(&'static str, String),
    /// With the codec.
    #[error(
        "its video ({0}) needs ffmpeg: install that on every origin, or export the file as H.264 \
         of up to 1080p"
    )]
    NeedsFfmpeg(String),
    /// With the limit in minutes.
    #[error("it is longer than {0} minutes: shorten it")]
    TooLong(i64),
    /// The clip outgrew [`Job::bytes_max`].
    #[error(
        "its encoding does not fit `[limits] fallback_memory`: raise that, or shorten the file"
    )]
    NoMemory,
    /// [`Job::cancelled`].
    #[error("it is no longer needed")]
    Cancelled,
    /// With the codec's message.
    #[error("transcoding it has failed ({0})")]
    Failed(String),
}

impl From<TranscodeError> for ClipError {
    fn from(error: TranscodeError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<CodecError> for ClipError {
    fn from(error: CodecError) -> Self {
        Self::Damaged(error.to_string())
    }
}

/// What a clip is encoded as. Origins share it as JSON.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ClipFormat {
    /// With square pixels.
    H264 {
        /// In pixels.
        width: u32,
        /// In pixels.
        height: u32,
        /// A frame's duration at 90 kHz.
        frame_ticks: u32,
    },
    /// AAC-LC, with this AudioSpecificConfig.
    Aac(Vec<u8>),
    /// With the fields of [`OpusConfig`].
    Opus {
        /// One or two.
        channels: u8,
        /// In samples.
        pre_skip: u16,
        /// In Hz.
        input_sample_rate: u32,
    },
}

impl ClipFormat {
    /// The format that is closest to a track's, of those that can be encoded.
    #[must_use]
    pub fn closest_to(config: &TrackConfig) -> Self {
        let has_silence = Silence::of(&config.codec).is_some();
        match (&config.codec, config.codec.display_size()) {
            (_, Some(size)) => Self::video(size, config.parts.frame_ticks),
            (Codec::Aac(aac), _) if has_silence && aac.frame_samples == 1_024 => {
                Self::Aac(aac.asc.to_vec())
            }
            (Codec::Opus(opus), _) if has_silence => Self::Opus {
                channels: opus.channels,
                pre_skip: opus.pre_skip,
                input_sample_rate: opus.input_sample_rate,
            },
            _ => Self::usual_audio(),
        }
    }

    /// The audio that most encoders send.
    #[must_use]
    pub fn usual_audio() -> Self {
        Self::Aac(USUAL_AAC.to_vec())
    }

    fn video(size: Resolution, frame_ticks: u32) -> Self {
        let (long, short) = (size.width.max(size.height), size.width.min(size.height));
        let fitting_lines = u64::from(short) * u64::from(SIDES_MAX.0) / u64::from(long.max(1));
        let lines = u32::try_from(fitting_lines).unwrap_or(u32::MAX).min(SIDES_MAX.1);
        let size = if short <= lines { size } else { ladder::scaled(size, lines).unwrap_or(size) };
        let side = |pixels: u32| pixels.clamp(SIDE_MIN, SIDES_MAX.0) & !1;
        let is_usual = FRAME_TICKS.contains(&frame_ticks);
        let frame_ticks = if is_usual { frame_ticks } else { USUAL_FRAME_TICKS };
        Self::H264 { width: side(size.width), height: side(size.height), frame_ticks }
    }
}

/// One frame of a clip, in the bus's format.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClipFrame {
    /// The access unit.
    pub payload: Bytes,
    /// Whether decoding can start here.
    pub keyframe: bool,
}

/// One track's frames, of equal duration, for one period or a little more. The first is a keyframe.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Clip {
    /// Its codec and headers.
    pub codec: Codec,
    /// That of `frame_ticks`.
    pub rate: ClockRate,
    /// A frame's duration.
    pub frame_ticks: u32,
    /// The time after which it repeats.
    pub period_micros: i64,
    /// In decode order, which is also their display order.
    pub frames: Vec<ClipFrame>,
}

impl Clip {
    /// The memory that it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.frames.iter().map(|frame| frame.payload.len() + size_of::<ClipFrame>()).sum()
    }
}

/// How many frames of `frame_ticks` cover a period.
fn frames_in(period_micros: i64, frame_ticks: u32, rate: ClockRate) -> usize {
    let period = period_micros.unsigned_abs() * u64::from(rate.hz());
    period.div_ceil(u64::from(frame_ticks.max(1)) * SECOND_MICROS.unsigned_abs()) as usize
}

/// How much of a file a clip has.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Extent {
    /// Its first frame for one keyframe interval, or silence. This is quick to encode.
    Still,
    /// All of it. For an image that is the same.
    Whole,
}

/// A clip to encode.
pub struct Job {
    /// What it shows.
    pub file: Arc<MediaFile>,
    /// What it is encoded as.
    pub format: ClipFormat,
    /// How much of the file it has.
    pub extent: Extent,
    /// The distance of video keyframes, in seconds. A loop's last groups may be shorter.
    pub keyframe_interval_s: u32,
    /// The memory that it may take.
    pub bytes_max: usize,
    /// Ends the work early.
    pub cancelled: CancellationToken,
}

impl Job {
    /// Encodes the clip on a thread of low priority.
    ///
    /// # Errors
    /// See [`ClipError`].
    pub async fn run(self) -> Result<Clip, ClipError> {
        thread::spawn("clip", async move { Ok(self.encode().await) }).await?
    }

    async fn encode(&self) -> Result<Clip, ClipError> {
        match self.format {
            ClipFormat::H264 { width, height, frame_ticks } => {
                self.video(Resolution { width, height }, frame_ticks).await
            }
            ClipFormat::Aac(ref asc) => self.audio(Codec::Aac(AacConfig::from_asc(asc)?)),
            ClipFormat::Opus { channels, pre_skip, input_sample_rate } => {
                self.audio(Codec::Opus(OpusConfig { channels, pre_skip, input_sample_rate }))
            }
        }
    }

    fn keyframe_interval_micros(&self) -> i64 {
        i64::from(self.keyframe_interval_s.max(1)) * SECOND_MICROS
    }

    fn period_micros(&self) -> i64 {
        self.movie().map_or(self.keyframe_interval_micros(), |movie| movie.period_micros)
    }

    /// `None` for a still.
    fn movie(&self) -> Option<&movie::Movie> {
        self.file.movie().filter(|_| self.extent == Extent::Whole)
    }

    async fn video(&self, size: Resolution, frame_ticks: u32) -> Result<Clip, ClipError> {
        if ClipFormat::video(size, frame_ticks) != self.format {
            return Err(TranscodeError::Scale.into());
        }
        let mut writer = VideoWriter::new(self, size, frame_ticks)?;
        match self.movie() {
            Some(movie) => movie.decode(|micros, frame| writer.show_from(micros, frame)).await?,
            None => writer.show_from(0, self.file.first_frame().await?)?,
        }
        writer.finish()
    }

    fn audio(&self, codec: Codec) -> Result<Clip, ClipError> {
        let unsupported = || ClipError::Failed(format!("no encoder for {}", codec.codecs_string()));
        let silence = Silence::of(&codec).ok_or_else(unsupported)?;
        let rate = codec.audio().and_then(|(hz, _)| ClockRate::new(hz)).ok_or_else(unsupported)?;
        let period_micros = self.period_micros();
        let mut packets = match self.movie() {
            Some(movie) => movie.encode_audio(&codec)?,
            None => Vec::new(),
        };
        let count = frames_in(period_micros, silence.samples, rate);
        packets.resize(count, Bytes::from_static(silence.payload));
        let frames = packets.into_iter().map(|payload| ClipFrame { payload, keyframe: true });
        let frames = frames.collect();
        let clip = Clip { codec, rate, frame_ticks: silence.samples, period_micros, frames };
        if clip.bytes() > self.bytes_max { Err(ClipError::NoMemory) } else { Ok(clip) }
    }
}
