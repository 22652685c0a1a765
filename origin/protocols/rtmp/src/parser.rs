//! Converts the codec headers and access units in FLV tags to the bus format.

use bytes::Bytes;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::aac::adts::{AdtsFrames, AdtsHeader};
use headwater_media::codec::av1::{self, Av1Config};
use headwater_media::codec::h264::{self, H264Config};
use headwater_media::codec::h265::{self, H265Config};
use headwater_media::codec::opus::{self, OpusConfig};
use headwater_media::codec::vp9::Vp9Config;
use headwater_media::codec::{
    AccessUnits, Assembler, CodecError, DisplayOrder, FrameStamp, FrameTimes, InBandSets,
    ParsedFrame,
};
use headwater_media::{ClockRate, Codec, MediaDuration, MediaTime};

use super::flv::{AudioCodec, VideoCodec};

pub(super) type Units = Vec<Result<ParsedFrame, CodecError>>;

/// Parser state of a video track.
#[derive(Debug)]
pub(super) struct VideoParser {
    codec: VideoCodec,
    frames: VideoFrames,
    /// Timestamps for codecs with exactly one frame per tag.
    times: FrameTimes,
}

#[derive(Debug)]
enum VideoFrames {
    /// With the NAL length size.
    H264(Box<Assembler<h264::ParameterSets>>, u8),
    /// With the NAL length size.
    H265(Box<Assembler<h265::ParameterSets>>, u8),
    Av1(av1::TemporalUnits),
    /// With the configuration of the last keyframe.
    Vp9(Option<Vp9Config>),
}

/// NAL length size if there is no configuration record.
const LENGTH_BYTES: u8 = 4;

impl VideoParser {
    /// Creates an unconfigured parser.
    fn of(codec: VideoCodec) -> Result<Self, CodecError> {
        let frames = match codec {
            VideoCodec::Avc => VideoFrames::H264(Box::default(), LENGTH_BYTES),
            VideoCodec::Hevc => VideoFrames::H265(Box::default(), LENGTH_BYTES),
            VideoCodec::Av1 => VideoFrames::Av1(av1::TemporalUnits::new()),
            VideoCodec::Vp9 => VideoFrames::Vp9(None),
            VideoCodec::Legacy(_) | VideoCodec::FourCc(_) => {
                return Err(CodecError::Unsupported("this video codec over RTMP"));
            }
        };
        Ok(Self { codec, frames, times: FrameTimes::default() })
    }

    /// Parses a decoder configuration record. Returns no configuration if only the frames carry it.
    pub(super) fn new(
        codec: VideoCodec,
        record: &Bytes,
    ) -> Result<(Self, Option<Codec>), CodecError> {
        let mut parser = Self::of(codec)?;
        let config = parser.configure(record)?;
        Ok((parser, config))
    }

    /// Applies a new record for the same codec.
    pub(super) fn configure(&mut self, record: &Bytes) -> Result<Option<Codec>, CodecError> {
        match &mut self.frames {
            VideoFrames::H264(assembler, length_size) => {
                let (config, size) = H264Config::from_avcc(record)?;
                assembler.set_config(config.clone())?;
                *length_size = size;
                Ok(Some(Codec::H264(config)))
            }
            VideoFrames::H265(assembler, length_size) => {
                let (config, size) = H265Config::from_hvcc(record)?;
                assembler.set_config(config.clone())?;
                *length_size = size;
                Ok(Some(Codec::H265(config)))
            }
            VideoFrames::Av1(units) => {
                let config = match Av1Config::from_av1c(record) {
                    Ok(config) => config,
                    // No sequence header: keyframes carry it.
                    Err(CodecError::Unsupported(_)) => return Ok(None),
                    Err(error) => return Err(error),
                };
                units.set_config(config.clone());
                Ok(Some(Codec::Av1(config)))
            }
            // `vpcC` lacks the resolution: configure from keyframes.
            VideoFrames::Vp9(_) => Ok(None),
        }
    }

    /// For cameras that send parameter sets only in keyframes, never in a record. `None` if this
    /// frame has none.
    pub(super) fn from_keyframe(codec: VideoCodec, data: &Bytes) -> Option<Self> {
        fn has_parameter_sets<S: InBandSets>(data: &Bytes) -> bool {
            let unit = AccessUnits::<S>::new().length_prefixed(data, LENGTH_BYTES);
            unit.is_ok_and(|unit| unit.config_changed.is_some())
        }
        let has_parameter_sets = match codec {
            VideoCodec::Avc => has_parameter_sets::<h264::ParameterSets>(data),
            VideoCodec::Hevc => has_parameter_sets::<h265::ParameterSets>(data),
            _ => false,
        };
        if has_parameter_sets { Self::of(codec).ok() } else { None }
    }

    pub(super) fn codec(&self) -> VideoCodec {
        self.codec
    }

    /// Handles a tag's data, which may be more or less than one frame. Returns completed frames.
    pub(super) fn take(&mut self, data: &Bytes, stamp: FrameStamp) -> Units {
        let unit = match &mut self.frames {
            VideoFrames::H264(assembler, length_size) => {
                assembler.push_length_prefixed(data, *length_size, Some(stamp));
                return assembler.drain(Codec::H264);
            }
            VideoFrames::H265(assembler, length_size) => {
                assembler.push_length_prefixed(data, *length_size, Some(stamp));
                return assembler.drain(Codec::H265);
            }
            VideoFrames::Av1(units) => {
                units.take(data).map(|unit| ParsedFrame::new(unit, Codec::Av1))
            }
            VideoFrames::Vp9(last) => Vp9Config::from_keyframe(data).map(|found| {
                let keyframe = found.is_some();
                let config = found.filter(|config| last.as_ref() != Some(config));
                if let Some(config) = &config {
                    *last = Some(config.clone());
                }
                let config = config.map(Codec::Vp9);
                ParsedFrame { payload: data.clone(), keyframe, config, stamp: None }
            }),
        };
        let stamp = self.times.next(Some(stamp), DisplayOrder::AsDecoded);
        vec![unit.map(|unit| ParsedFrame { stamp, ..unit })]
    }

    /// Whether the stream uses intra refresh, so that only its first frame is a keyframe.
    pub(super) fn has_intra_refresh(&self) -> bool {
        match &self.frames {
            VideoFrames::H264(assembler, _) => assembler.has_intra_refresh(),
            _ => false,
        }
    }

    /// Flushes the last frame, which waits for the start of the next.
    pub(super) fn finish(&mut self) -> Units {
        match &mut self.frames {
            VideoFrames::H264(assembler, _) => {
                assembler.finish();
                assembler.drain(Codec::H264)
            }
            VideoFrames::H265(assembler, _) => {
                assembler.finish();
                assembler.drain(Codec::H265)
            }
            VideoFrames::Av1(_) | VideoFrames::Vp9(_) => Vec::new(),
        }
    }
}

/// Parser state of an audio track.
#[derive(Debug)]
pub(super) struct AudioParser {
    codec: AudioCodec,
    /// The last configuration from an ADTS header.
    adts: Option<AacConfig>,
}

impl AudioParser {
    /// Parses an AudioSpecificConfig or an Opus identification header.
    pub(super) fn new(codec: AudioCodec, header: &[u8]) -> Result<(Self, Codec), CodecError> {
        let config = match codec {
            AudioCodec::Aac => Codec::Aac(AacConfig::from_asc(header)?),
            AudioCodec::Opus => Codec::Opus(OpusConfig::from_opus_head(header)?),
            AudioCodec::Legacy(_) | AudioCodec::FourCc(_) => {
                return Err(CodecError::Unsupported("this audio codec over RTMP"));
            }
        };
        Ok((Self { codec, adts: None }, config))
    }

    /// For AAC that has ADTS headers instead of an AudioSpecificConfig.
    pub(super) fn from_frame(codec: AudioCodec, data: &[u8]) -> Option<Self> {
        (codec == AudioCodec::Aac && has_adts(data)).then_some(Self { codec, adts: None })
    }

    pub(super) fn codec(&self) -> AudioCodec {
        self.codec
    }

    /// Splits a tag's data at `time` into packets.
    pub(super) fn take(&mut self, data: &Bytes, time: MediaTime) -> Units {
        let unit = |payload, config, time| {
            let stamp = Some(FrameStamp { pts: time, dts: time });
            ParsedFrame { payload, keyframe: true, config, stamp }
        };
        if self.codec == AudioCodec::Opus {
            let checked = opus::packet_duration_samples(data);
            return vec![checked.map(|_| unit(data.clone(), None, time))];
        }
        if !has_adts(data) {
            return vec![Ok(unit(data.clone(), None, time))];
        }
        let mut next = time;
        let frames = AdtsFrames::new(data).map(|frame| {
            let frame = frame?;
            let (config, block) = AacConfig::from_adts(&frame, self.adts.as_ref())?;
            let payload = data.slice_ref(block);
            let time = next;
            if let Some(rate) = ClockRate::new(config.sample_rate) {
                next = next.plus(MediaDuration::new(config.frame_samples.into(), rate));
            }
            let is_changed = self.adts.as_ref() != Some(&config);
            let changed = is_changed.then(|| Codec::Aac(config.clone()));
            self.adts = Some(config);
            Ok(unit(payload, changed, time))
        });
        frames.collect()
    }
}

/// Whether `data` starts with a complete ADTS frame. Raw AAC never starts with that sync word.
fn has_adts(data: &[u8]) -> bool {
    AdtsHeader::parse(data).is_ok_and(|header| header.frame_bytes <= data.len())
}
