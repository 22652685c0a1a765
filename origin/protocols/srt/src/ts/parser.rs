//! Parses one elementary stream's PES packets into frames in the bus format.

use std::iter::repeat_n;

use bytes::Bytes;
use headwater_live::recode::NewRecoder;
use headwater_media::codec::{Assembler, CodecError, FrameStamp, ParsedFrame, av1, h264, h265};
use headwater_media::ts::{Pes, StreamFormat};
use headwater_media::{ClockRate, Codec, MediaTime};

use super::audio::{AdtsStream, ParsedAudio, opus};
use super::converted_audio::{LatmAudio, TranscodedAudio};

/// The parser for one codec.
pub(super) enum Parser {
    H264(Box<Assembler<h264::ParameterSets>>),
    H265(Box<Assembler<h265::ParameterSets>>),
    Av1(Box<av1::TemporalUnits>),
    Aac(AdtsStream),
    /// Channel count, and whether the configuration was emitted.
    Opus(u8, bool),
    Latm(LatmAudio),
    Transcoded(Box<TranscodedAudio>),
}

pub(super) type Units = Vec<Result<ParsedFrame, CodecError>>;

impl Parser {
    pub(super) fn new(codec: StreamFormat, new_recoder: NewRecoder) -> Self {
        match codec {
            StreamFormat::H264 => Self::H264(Box::default()),
            StreamFormat::H265 => Self::H265(Box::default()),
            StreamFormat::Av1 => Self::Av1(Box::default()),
            StreamFormat::AacAdts => Self::Aac(AdtsStream::default()),
            StreamFormat::Opus { channels } => Self::Opus(channels, false),
            StreamFormat::AacLatm => Self::Latm(LatmAudio::default()),
            StreamFormat::MpegAudio | StreamFormat::Ac3 => {
                Self::Transcoded(Box::new(TranscodedAudio::new(codec, new_recoder)))
            }
        }
    }

    /// Handles a PES packet and returns the frames that it completes.
    pub(super) fn push(&mut self, pes: &Pes) -> Units {
        let at = |ticks| MediaTime::new(ticks, ClockRate::VIDEO);
        let stamp = pes.pts.map(|pts| FrameStamp { pts: at(pts), dts: at(pes.dts.unwrap_or(pts)) });
        match self {
            Self::H264(assembler) => {
                assembler.push_bytes(&pes.data, stamp);
                assembler.drain(Codec::H264)
            }
            Self::H265(assembler) => {
                assembler.push_bytes(&pes.data, stamp);
                assembler.drain(Codec::H265)
            }
            Self::Av1(units) => vec![units.take(&pes.data).map(|unit| ParsedFrame {
                payload: unit.payload,
                keyframe: unit.keyframe,
                config: unit.config_changed.map(Codec::Av1),
                stamp,
            })],
            Self::Aac(adts) => adts.push(pes).units(),
            Self::Opus(channels, configured) => opus(pes, *channels, configured).units(),
            Self::Latm(latm) => latm.push(pes).units(),
            Self::Transcoded(audio) => audio.push(pes).units(),
        }
    }

    /// Flushes the last frame at the end of the stream.
    pub(super) fn finish(&mut self) -> Units {
        match self {
            Self::H264(assembler) => {
                assembler.finish();
                assembler.drain(Codec::H264)
            }
            Self::H265(assembler) => {
                assembler.finish();
                assembler.drain(Codec::H265)
            }
            _ => Vec::new(),
        }
    }

    /// Discards partial state after a loss.
    pub(super) fn reset(&mut self) {
        match self {
            Self::H264(assembler) => assembler.reset(),
            Self::H265(assembler) => assembler.reset(),
            Self::Aac(adts) => adts.reset(),
            Self::Av1(_) | Self::Opus(..) => {}
            Self::Latm(latm) => latm.reset(),
            Self::Transcoded(audio) => audio.reset(),
        }
    }

    /// Whether the stream uses intra refresh, so that only its first frame is a keyframe.
    pub(super) fn has_intra_refresh(&self) -> bool {
        match self {
            Self::H264(assembler) => assembler.has_intra_refresh(),
            _ => false,
        }
    }

    /// Whether the last keyframe came without usable parameter sets.
    pub(super) fn lacks_sets(&self) -> bool {
        match self {
            Self::H264(assembler) => assembler.lacks_sets(),
            Self::H265(assembler) => assembler.lacks_sets(),
            _ => false,
        }
    }

    /// Bytes of the incomplete frame.
    pub(super) fn buffered(&self) -> usize {
        match self {
            Self::H264(assembler) => assembler.buffered(),
            Self::H265(assembler) => assembler.buffered(),
            _ => 0,
        }
    }
}

impl ParsedAudio {
    fn units(self) -> Units {
        let unit =
            |payload, config, stamp| Ok(ParsedFrame { payload, keyframe: true, config, stamp });
        let headers = self.codec.map(|codec| unit(Bytes::new(), Some(codec), None));
        let error = self.error.map(Err);
        let untimed =
            repeat_n((), self.untimed).map(|()| unit(Bytes::from_static(&[0]), None, None));
        let frames = self
            .frames
            .into_iter()
            .map(|(time, payload)| unit(payload, None, Some(FrameStamp { pts: time, dts: time })));
        headers.into_iter().chain(error).chain(untimed).chain(frames).collect()
    }
}
