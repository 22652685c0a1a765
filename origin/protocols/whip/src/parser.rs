//! Converts depacketized frames to the bus format, and detects keyframes and codec configuration.

use bytes::Bytes;
use headwater_media::Codec;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::codec::vp8::Vp8Config;
use headwater_media::codec::vp9::Vp9Config;
use headwater_media::codec::{
    AccessUnit, Assembler, CodecError, DisplayOrder, FrameStamp, FrameTimes, Resolution, TimedUnit,
    av1, h264,
};
use headwater_sfu::IncomingCodec;

/// A frame in the bus format.
#[derive(Debug, PartialEq)]
pub(crate) struct Unit {
    /// Empty when there is nothing to decode.
    pub(crate) payload: Bytes,
    pub(crate) keyframe: bool,
    /// The codec configuration, if it changed.
    pub(crate) config: Option<Codec>,
    pub(crate) stamp: Option<FrameStamp>,
}

/// Parses the frames of one encoded stream.
pub(crate) struct FrameParser {
    kind: Kind,
    /// For codecs whose frame boundaries come from RTP.
    times: FrameTimes,
}

enum Kind {
    H264(Box<Assembler<h264::ParameterSets>>),
    Av1(Box<av1::TemporalUnits>),
    /// The last keyframe's configuration.
    Vp8(Option<Vp8Config>),
    /// The last keyframe's configuration.
    Vp9(Option<Vp9Config>),
    /// The negotiated configuration, until it is first reported.
    Opus(Option<OpusConfig>),
}

impl FrameParser {
    /// `sets` are the H.264 parameter sets from the offer.
    pub(crate) fn new(codec: IncomingCodec, sets: &[Vec<u8>]) -> Self {
        let kind = match codec {
            IncomingCodec::H264 => {
                let mut assembler = Box::<Assembler<_>>::default();
                for set in sets {
                    if let Err(error) = assembler.add_set(set) {
                        tracing::debug!(%error, "invalid parameter set in the offer");
                    }
                }
                Kind::H264(assembler)
            }
            IncomingCodec::Vp8 => Kind::Vp8(None),
            IncomingCodec::Vp9 => Kind::Vp9(None),
            IncomingCodec::Av1 => Kind::Av1(Box::default()),
            IncomingCodec::Opus { channels } => Kind::Opus(Some(OpusConfig {
                channels,
                // No priming samples to trim: a session joins a running stream.
                pre_skip: 0,
                input_sample_rate: 48_000,
            })),
        };
        Self { kind, times: FrameTimes::default() }
    }

    /// The video resolution, if `data` declares it.
    pub(crate) fn size(codec: IncomingCodec, sets: &[Vec<u8>], data: &Bytes) -> Option<Resolution> {
        let config = match codec {
            IncomingCodec::H264 => {
                let mut units = h264::AccessUnits::new();
                sets.iter().for_each(|set| units.add_set(set).unwrap_or_default());
                units.annex_b(data).ok()?.config_changed.map(Codec::H264)
            }
            _ => Self::new(codec, sets).parse_frame(data).ok()?.config,
        };
        config?.resolution()
    }

    /// Discards partial state after packet loss.
    pub(crate) fn reset(&mut self) {
        if let Kind::H264(assembler) = &mut self.kind {
            assembler.reset();
        }
    }

    /// Takes the data up to an RTP marker, which need not be one frame, and returns the completed
    /// frames.
    pub(crate) fn take(
        &mut self,
        data: &Bytes,
        stamp: FrameStamp,
    ) -> Vec<Result<Unit, CodecError>> {
        if let Kind::H264(assembler) = &mut self.kind {
            assembler.push_annex_b(data, Some(stamp));
            let found = std::iter::from_fn(|| assembler.poll());
            let units = found.map(|found| {
                let TimedUnit { unit, stamp } = found?;
                Ok(Unit { stamp, ..to_unit(unit, Codec::H264) })
            });
            return units.collect();
        }
        let stamp = match self.kind {
            Kind::Opus(_) => Some(stamp),
            _ => self.times.next(Some(stamp), DisplayOrder::AsDecoded),
        };
        vec![self.parse_frame(data).map(|unit| Unit { stamp, ..unit })]
    }

    /// Whether the stream uses intra refresh, so that decoding can start only at its first
    /// keyframe.
    pub(crate) fn has_intra_refresh(&self) -> bool {
        matches!(&self.kind, Kind::H264(assembler) if assembler.has_intra_refresh())
    }

    /// Whether the last keyframe came without usable parameter sets.
    pub(crate) fn lacks_sets(&self) -> bool {
        matches!(&self.kind, Kind::H264(assembler) if assembler.lacks_sets())
    }

    /// Parses a frame of a codec whose frame boundaries come from RTP.
    fn parse_frame(&mut self, data: &Bytes) -> Result<Unit, CodecError> {
        match &mut self.kind {
            Kind::H264(_) => Err(CodecError::Unsupported("H.264 without frame assembly")),
            Kind::Av1(units) => units.take(data).map(|unit| to_unit(unit, Codec::Av1)),
            Kind::Vp8(known) => {
                Ok(pass_through(data, known, Vp8Config::from_keyframe(data)?, Codec::Vp8))
            }
            Kind::Vp9(known) => {
                Ok(pass_through(data, known, Vp9Config::from_keyframe(data)?, Codec::Vp9))
            }
            Kind::Opus(config) => Ok(Unit {
                payload: data.clone(),
                keyframe: true,
                config: config.take().map(Codec::Opus),
                stamp: None,
            }),
        }
    }
}

fn to_unit<C>(unit: AccessUnit<C>, codec: impl FnOnce(C) -> Codec) -> Unit {
    let config = unit.config_changed.map(codec);
    Unit { payload: unit.payload, keyframe: unit.keyframe, config, stamp: None }
}

/// Passes a frame through unchanged. Keyframes have a `header`.
fn pass_through<C: Clone + PartialEq>(
    data: &Bytes,
    known: &mut Option<C>,
    header: Option<C>,
    codec: impl FnOnce(C) -> Codec,
) -> Unit {
    let keyframe = header.is_some();
    let changed = header.filter(|header| known.as_ref() != Some(header));
    if changed.is_some() {
        known.clone_from(&changed);
    }
    Unit { payload: data.clone(), keyframe, config: changed.map(codec), stamp: None }
}

#[cfg(test)]
mod tests {
    use headwater_media::{ClockRate, MediaTime};

    use super::*;

    const SPS: &[u8] = &[0x67, 0x42, 0xc0, 0x1f, 0xd9, 0x00, 0x50, 0x05, 0xb8, 0x10];
    const PPS: &[u8] = &[0x68, 0xcb, 0x83, 0xcb, 0x20];

    fn at(millis: i64) -> FrameStamp {
        let time = MediaTime::new(millis, ClockRate::MILLIS);
        FrameStamp { pts: time, dts: time }
    }

    fn only(parser: &mut FrameParser, data: &Bytes) -> Result<Unit, CodecError> {
        parser.take(data, at(0)).pop().unwrap()
    }

    /// A VP8 keyframe's header of this width, 16 rows (RFC 6386 §9.1).
    fn vp8(keyframe: bool, width: u8) -> Bytes {
        let tag = u8::from(!keyframe);
        Bytes::from(vec![0x10 | tag, 0, 0, 0x9d, 0x01, 0x2a, width, 0, 16, 0, 0, 0])
    }

    #[test]
    fn the_config_is_reported_only_when_it_changes() {
        let mut parser = FrameParser::new(IncomingCodec::Vp8, &[]);
        let mut widths = Vec::new();
        for (keyframe, width) in [(true, 32), (false, 32), (true, 32), (true, 64)] {
            let unit = only(&mut parser, &vp8(keyframe, width)).unwrap();
            assert_eq!(unit.keyframe, keyframe);
            let size = unit.config.and_then(|config| config.resolution());
            widths.push(size.map(|size| size.width));
        }
        assert_eq!(widths, [Some(32), None, None, Some(64)]);
    }

    #[test]
    fn opus_headers_come_from_the_negotiation_once() {
        let mut parser = FrameParser::new(IncomingCodec::Opus { channels: 1 }, &[]);
        let first = only(&mut parser, &Bytes::from_static(&[0xfc, 0, 0])).unwrap();
        assert_eq!(first.config.and_then(|config| config.audio()), Some((48_000, 1)));
        assert_eq!(only(&mut parser, &Bytes::from_static(&[0xfc, 0, 0])).unwrap().config, None);
    }

    /// A slice with a start code: first_mb_in_slice 0 or 1, slice_type 7 or 5, pps 0.
    fn slice(keyframe: bool, is_first: bool) -> Bytes {
        let head = match (keyframe, is_first) {
            (true, true) => [0x65, 0b1000_1000, 0xc0],
            (true, false) => [0x65, 0b0100_0010, 0x3f],
            (false, true) => [0x41, 0b1001_1010, 0xc0],
            (false, false) => [0x41, 0b0100_0110, 0xbf],
        };
        [&[0, 0, 0, 1][..], &head, &[0xff; 9]].concat().into()
    }

    #[test]
    fn a_marker_on_each_slice_multiplies_no_frames() {
        let sets = [SPS.to_vec(), PPS.to_vec()];
        for marked in [false, true] {
            let mut parser = FrameParser::new(IncomingCodec::H264, &sets);
            let mut times = Vec::new();
            for n in 0..10 {
                let slices = [slice(n == 0, true), slice(n == 0, false)];
                let pieces = if marked { slices.to_vec() } else { vec![slices.concat().into()] };
                for piece in pieces {
                    for unit in parser.take(&piece, at(n * 20)) {
                        let unit = unit.unwrap();
                        assert_eq!(unit.payload.len(), 2 * (4 + 3 + 9));
                        assert_eq!(
                            unit.keyframe,
                            times.is_empty(),
                            "uses the parameter sets from the offer"
                        );
                        assert_eq!(unit.config.is_some(), unit.keyframe);
                        times.push(unit.stamp.unwrap().pts.ticks());
                    }
                }
            }
            // With a marker per slice, the last frame is not known to be complete.
            let expected: Vec<_> = (0..if marked { 9 } else { 10 }).map(|n| n * 20).collect();
            assert_eq!(times, expected);
        }
    }

    #[test]
    fn a_keyframe_without_its_first_slice_is_refused() {
        let mut parser = FrameParser::new(IncomingCodec::H264, &[SPS.to_vec(), PPS.to_vec()]);
        let mut errors = Vec::new();
        for piece in [slice(true, false), slice(false, true), slice(false, true)] {
            errors.extend(parser.take(&piece, at(0)).into_iter().filter_map(Result::err));
        }
        assert_eq!(errors, [CodecError::Headless]);
    }

    #[test]
    fn garbage_is_an_error_or_nothing_and_never_a_keyframe() {
        for codec in [IncomingCodec::H264, IncomingCodec::Vp9, IncomingCodec::Av1] {
            for bytes in [&[][..], &[0xff], &[0, 0, 0, 1], &[0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f]] {
                let units =
                    FrameParser::new(codec, &[]).take(&Bytes::copy_from_slice(bytes), at(0));
                let is_keyframe = |unit: Result<Unit, _>| unit.is_ok_and(|unit| unit.keyframe);
                assert!(!units.into_iter().any(is_keyframe), "{codec:?} {bytes:?}");
            }
        }
    }
}
