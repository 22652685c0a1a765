//! Parses codec headers as far as containers, playlists and protocols need them. Nothing here
//! encodes or decodes.

pub mod aac;
pub mod ac3;
mod access_unit;
mod aspect;
mod assembler;
pub mod av1;
pub mod bits;
mod colors;
#[doc(hidden)]
pub mod filler;
mod frame_times;
pub mod h264;
pub mod h265;
pub mod mpeg_audio;
pub mod nal;
pub mod opus;
mod range;
#[doc(hidden)]
pub mod sei;
pub mod silence;
#[doc(hidden)]
pub mod slice_headers;
#[cfg(test)]
pub(crate) mod testing;
#[doc(hidden)]
pub mod time_code;
pub mod vp8;
pub mod vp9;

pub use access_unit::{AccessUnit, AccessUnits, InBandSets, UnitKind, UnitPosition};
pub use aspect::PixelAspect;
pub use assembler::{Assembler, ParsedFrame, TimedUnit};
pub use bits::BitReader;
pub use colors::Colors;
pub use frame_times::{DisplayOrder, FrameTimes};
pub use range::VideoRange;

use thiserror::Error;

use crate::time::MediaTime;

/// A frame's timestamps as supplied by its publisher.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FrameStamp {
    /// Presentation time.
    pub pts: MediaTime,
    /// Decoding time.
    pub dts: MediaTime,
}

/// What a track carries.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum MediaKind {
    /// Video.
    Video,
    /// Audio.
    Audio,
}

/// A frame size in pixels, after cropping.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Resolution {
    /// Columns.
    pub width: u32,
    /// Rows.
    pub height: u32,
}

/// Frames per second, as a ratio.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct FrameRate {
    /// Numerator.
    pub num: u32,
    /// Denominator; never 0.
    pub den: u32,
}

impl FrameRate {
    /// The ratio in lowest terms. `None` if a term is 0 or too large, or the rate exceeds 1000 Hz,
    /// as variable-rate encoders declare.
    fn plausible(num: u64, den: u64) -> Option<Self> {
        let (mut divisor, mut rest) = (num, den);
        while rest != 0 {
            (divisor, rest) = (rest, divisor % rest);
        }
        if num == 0 || den == 0 || num / den > 1_000 {
            return None;
        }
        let term = |term: u64| u32::try_from(term / divisor).ok();
        Some(Self { num: term(num)?, den: term(den)? })
    }
}

/// An unusable codec header: the peer's fault.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CodecError {
    /// The data ends inside the header.
    #[error("{0} is truncated")]
    Truncated(&'static str),
    /// A value that is forbidden by the specification or implausible.
    #[error("{what}: {value} is not allowed")]
    Invalid {
        /// Which field.
        what: &'static str,
        /// Its value.
        value: u64,
    },
    /// Valid, but not supported.
    #[error("{0} is not supported")]
    Unsupported(&'static str),
    /// The frame's first slice was lost.
    #[error("the beginning of a frame is missing")]
    Headless,
}

/// Rejects a size or count above `max`; `what` names it in the error.
pub(crate) fn check_max(what: &'static str, value: usize, max: usize) -> Result<(), CodecError> {
    if value > max { Err(CodecError::Invalid { what, value: value as u64 }) } else { Ok(()) }
}

/// Rejects a field that differs from `expected`; `what` names it in the error.
fn check_eq<T: PartialEq + Into<u64>>(
    what: &'static str,
    value: T,
    expected: T,
) -> Result<(), CodecError> {
    if value == expected { Ok(()) } else { Err(CodecError::Invalid { what, value: value.into() }) }
}

/// A track's codec and its configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Codec {
    /// ITU-T H.264.
    H264(h264::H264Config),
    /// ITU-T H.265.
    H265(h265::H265Config),
    /// AV1.
    Av1(av1::Av1Config),
    /// VP8.
    Vp8(vp8::Vp8Config),
    /// VP9.
    Vp9(vp9::Vp9Config),
    /// AAC.
    Aac(aac::AacConfig),
    /// Opus.
    Opus(opus::OpusConfig),
}

impl Codec {
    /// Video or audio.
    #[must_use]
    pub fn kind(&self) -> MediaKind {
        match self {
            Self::H264(_) | Self::H265(_) | Self::Av1(_) | Self::Vp8(_) | Self::Vp9(_) => {
                MediaKind::Video
            }
            Self::Aac(_) | Self::Opus(_) => MediaKind::Audio,
        }
    }

    /// A short name for logs, metrics and the API: `h264`, `h265`, `av1`, `vp8`, `vp9`, `aac`,
    /// `opus`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::H264(_) => "h264",
            Self::H265(_) => "h265",
            Self::Av1(_) => "av1",
            Self::Vp8(_) => "vp8",
            Self::Vp9(_) => "vp9",
            Self::Aac(_) => "aac",
            Self::Opus(_) => "opus",
        }
    }

    /// The frame size, for video.
    #[must_use]
    pub fn resolution(&self) -> Option<Resolution> {
        match self {
            Self::H264(config) => Some(config.resolution),
            Self::H265(config) => Some(config.resolution),
            Self::Av1(config) => Some(config.resolution),
            Self::Vp8(config) => Some(config.resolution),
            Self::Vp9(config) => Some(config.resolution),
            Self::Aac(_) | Self::Opus(_) => None,
        }
    }

    /// The display size: the frame size stretched by the pixel aspect ratio, never shrunk.
    #[must_use]
    pub fn display_size(&self) -> Option<Resolution> {
        let size = self.resolution()?;
        let Some(PixelAspect { width, height }) = self.pixels() else { return Some(size) };
        let scale = |side: u32, by: u16, of: u16| {
            let (side, by, of) = (u64::from(side), u64::from(by), u64::from(of.max(1)));
            u32::try_from((side * by + of / 2) / of).unwrap_or(u32::MAX)
        };
        Some(if width > height {
            Resolution { width: scale(size.width, width, height), ..size }
        } else {
            Resolution { height: scale(size.height, height, width), ..size }
        })
    }

    /// The pixel aspect ratio, if the header declares non-square pixels.
    #[must_use]
    pub fn pixels(&self) -> Option<PixelAspect> {
        match self {
            Self::H264(config) => h264::Sps::parse(config.sps.first()?).ok()?.pixels,
            Self::H265(config) => h265::Sps::parse(config.sps.first()?).ok()?.pixels,
            _ => None,
        }
    }

    /// The dynamic range that the header of H.265 or AV1 declares.
    #[must_use]
    pub fn range(&self) -> VideoRange {
        match self {
            Self::H265(config) => {
                let sps = config.sps.first().and_then(|sps| h265::Sps::parse(sps).ok());
                sps.map_or(VideoRange::Sdr, |sps| sps.range)
            }
            Self::Av1(config) => config.range(),
            _ => VideoRange::Sdr,
        }
    }

    /// The colours that the video declares. VP9 has them only in each `keyframe`.
    #[must_use]
    pub fn colors(&self, keyframe: &[u8]) -> Colors {
        match self {
            Self::H264(config) => config.colors(),
            Self::H265(config) => config.colors(),
            Self::Av1(config) => config.colors(),
            Self::Vp9(config) => config.colors(keyframe),
            // VP8 has no other matrix than BT.601 (RFC 6386 §9.2).
            Self::Vp8(_) => Colors { matrix: Some(6), ..Colors::default() },
            Self::Aac(_) | Self::Opus(_) => Colors::default(),
        }
    }

    /// The frame rate that the header declares; the actual rate may differ.
    #[must_use]
    pub fn frame_rate(&self) -> Option<FrameRate> {
        match self {
            Self::H264(config) => config.frame_rate,
            Self::H265(config) => config.frame_rate,
            Self::Av1(config) => config.frame_rate,
            Self::Vp8(_) | Self::Vp9(_) | Self::Aac(_) | Self::Opus(_) => None,
        }
    }

    /// Sample rate and channel count, for audio.
    #[must_use]
    pub fn audio(&self) -> Option<(u32, u8)> {
        match self {
            Self::Aac(config) => Some((config.sample_rate, config.channels)),
            Self::Opus(config) => Some((48_000, config.channels)),
            _ => None,
        }
    }

    /// The RFC 6381 string for `CODECS`.
    #[must_use]
    pub fn codecs_string(&self) -> String {
        match self {
            Self::H264(config) => config.codecs_string(),
            Self::H265(config) => config.codecs_string(),
            Self::Av1(config) => config.codecs_string(),
            Self::Vp8(config) => config.codecs_string(),
            Self::Vp9(config) => config.codecs_string(),
            Self::Aac(config) => config.codecs_string(),
            Self::Opus(config) => config.codecs_string(),
        }
    }
}
