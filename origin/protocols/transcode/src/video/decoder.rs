//! Decodes a track's frames: ordinary H.264 and VP8 within the process, all else with ffmpeg.

use std::collections::VecDeque;
use std::path::Path;

use bytes::Bytes;
use headwater_media::codec::{Resolution, h264, nal};
use headwater_media::{ClockRate, Codec, Frame};
use openh264::OpenH264API;
use openh264::decoder::{DecoderConfig, Flush};
use oxideav_vp8::Vp8DecoderState;

use super::TranscodeError;
use super::colors::Colors;
use super::ffmpeg::{Ffmpeg, Input};
use super::ladder::{is_interlaced, is_plain_h264};
use super::raw_frame::RawFrame;

/// openh264 decodes larger frames, but not in real time.
const BUILT_IN_PIXELS_MAX: u64 = 1_920 * 1_088;
/// Above this, ffmpeg decodes with several threads, each of which delays the output by a frame.
const ONE_THREAD_PIXELS_MAX: u64 = 1_280 * 720;
/// The most frames that H.264 reorders.
const REORDER_MAX: usize = 16;
/// The timestamp that ffmpeg gets for the first frame: later ones may be shown before it.
const FIRST_TICKS: i64 = 900_000;
const TEMPORAL_DELIMITER: [u8; 2] = [0x12, 0];

/// A frame in display order: its PTS in ticks, and its raw frame unless that was lost.
pub(super) type Decoded = (i64, Option<RawFrame>);

/// A decoder for one codec configuration.
pub(super) struct Decoder {
    codec: Codec,
    engine: Engine,
    /// See [`Self::in_decode_order`].
    relabels: bool,
}

enum Engine {
    BuiltIn(BuiltIn),
    /// With the size of its output, and what is subtracted from timestamps.
    Ffmpeg(Box<Ffmpeg>, Resolution, Option<i64>),
}

fn pixels(codec: &Codec) -> u64 {
    codec.resolution().map_or(0, |size| u64::from(size.width) * u64::from(size.height))
}

/// Whether the built-in decoder cannot take this codec.
pub(super) fn needs_ffmpeg(codec: &Codec) -> bool {
    let is_known = match codec {
        Codec::H264(config) => is_plain_h264(config),
        other => matches!(other, Codec::Vp8(_)),
    };
    !is_known || pixels(codec) > BUILT_IN_PIXELS_MAX
}

impl Decoder {
    /// The built-in decoder; see [`needs_ffmpeg`].
    pub(super) fn built_in(codec: &Codec) -> Result<Self, TranscodeError> {
        let input = if matches!(codec, Codec::Vp8(_)) { Format::Vp8 } else { Format::H264 };
        let engine = Engine::BuiltIn(BuiltIn::new(input)?);
        Ok(Self { codec: codec.clone(), engine, relabels: false })
    }

    /// The built-in decoder for H.264, which returns each frame at once, and so not in display order.
    ///
    /// openh264 does that only for the baseline profiles, but decodes all of High under their name.
    /// To flush it instead would use up its buffers.
    pub(super) fn in_decode_order(config: &h264::H264Config) -> Result<Self, TranscodeError> {
        Ok(Self { relabels: true, ..Self::built_in(&Codec::H264(config.clone()))? })
    }

    /// A child process that also deinterlaces, and converts to even sides and 8-bit 4:2:0.
    pub(super) fn ffmpeg(
        codec: &Codec,
        keyframe: &Frame,
        program: &Path,
    ) -> Result<Self, TranscodeError> {
        let (tag, options) = match codec {
            Codec::H264(_) => (b"H264", ""),
            Codec::H265(_) => (b"HEVC", "-c:v hevc"),
            Codec::Av1(_) => (b"AV01", ""),
            Codec::Vp8(_) => (b"VP80", ""),
            Codec::Vp9(_) | Codec::Aac(_) | Codec::Opus(_) => (b"VP90", ""),
        };
        let size = codec.resolution().ok_or(TranscodeError::NoDecoder)?;
        let (width, height) = (size.width & !1, size.height & !1);
        let threads = if pixels(codec) > ONE_THREAD_PIXELS_MAX { 3 } else { 1 };
        let is_interlaced = matches!(codec, Codec::H264(config) if is_interlaced(config));
        let deinterlace = if is_interlaced { "yadif=deint=interlaced," } else { "" };
        let range = Colors::of(codec, &keyframe.payload).range_name();
        let before = format!("-filter_threads 1 -threads {threads} {options}");
        let after = format!(
            "-vf {deinterlace}scale={width}:{height}:out_range={range},format=yuv420p -enc_time_base 1:90000 \
             -c:v rawvideo -threads 1"
        );
        let input = Input { tag: *tag, size, ticks_per_second: ClockRate::VIDEO.hz() };
        let child = Box::new(Ffmpeg::start(program, &input, (&before, &after))?);
        Ok(Self {
            codec: codec.clone(),
            engine: Engine::Ffmpeg(child, Resolution { width, height }, None),
            relabels: false,
        })
    }

    /// Takes the next frame in decoding order.
    pub(super) fn send(&mut self, frame: &Frame) -> Result<(), TranscodeError> {
        let (pts, data) = (frame.pts.ticks(), elementary(&self.codec, frame, self.relabels)?);
        match &mut self.engine {
            Engine::BuiltIn(decoder) => decoder.decode(pts, &data, frame.keyframe)?,
            Engine::Ffmpeg(child, _, offset) => {
                child.send(pts - *offset.get_or_insert(pts - FIRST_TICKS), data)
            }
        }
        Ok(())
    }

    /// Ends the input, so that the frames held for reordering come out.
    pub(super) fn finish(&mut self) -> Result<(), TranscodeError> {
        match &mut self.engine {
            Engine::BuiltIn(decoder) => decoder.flush()?,
            Engine::Ffmpeg(child, ..) => child.finish(),
        }
        Ok(())
    }

    /// See [`Ffmpeg::expect_output`].
    pub(super) fn expect_output(&mut self) {
        if let Engine::Ffmpeg(child, ..) = &mut self.engine {
            child.expect_output();
        }
    }

    /// Waits for the next raw frame. ffmpeg skips those that it cannot decode. Cancel-safe.
    pub(super) async fn receive(&mut self) -> Result<Decoded, TranscodeError> {
        match &mut self.engine {
            Engine::BuiltIn(decoder) => match decoder.ready.pop_front() {
                Some(decoded) => Ok(decoded),
                None => std::future::pending().await,
            },
            Engine::Ffmpeg(child, size, offset) => {
                let packet = child.receive().await?;
                let ticks = (packet.seconds * f64::from(ClockRate::VIDEO.hz())).round() as i64;
                Ok((ticks + offset.unwrap_or(0), RawFrame::new(*size, packet.data)))
            }
        }
    }

    /// Whether this is the built-in decoder and it has met a frame that it cannot decode.
    pub(super) fn is_stuck(&self) -> bool {
        matches!(&self.engine, Engine::BuiltIn(decoder) if decoder.has_failed)
    }
}

/// A frame as decoders read it, with the codec's headers before a keyframe.
fn elementary(codec: &Codec, frame: &Frame, relabels: bool) -> Result<Bytes, TranscodeError> {
    let sets = match codec {
        Codec::H264(config) => [&[][..], &config.sps, &config.pps],
        Codec::H265(config) => [&config.vps[..], &config.sps, &config.pps],
        Codec::Av1(config) => {
            let header = if frame.keyframe { &config.sequence_header[..] } else { &[] };
            return Ok([&TEMPORAL_DELIMITER, header, &frame.payload].concat().into());
        }
        _ => return Ok(frame.payload.clone()),
    };
    let sets = sets.into_iter().flatten().filter(|_| frame.keyframe).map(|set| &set[..]);
    let mut data = Vec::with_capacity(frame.payload.len());
    for unit in sets.chain(nal::length_prefixed_units(&frame.payload, 4)?) {
        data.extend_from_slice(&[0, 0, 0, 1]);
        if relabels && h264::unit_type(unit) == h264::nal_type::SPS {
            data.extend(h264::as_scalable_baseline(unit)?);
        } else {
            data.extend_from_slice(unit);
        }
    }
    Ok(data.into())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    H264,
    Vp8,
}

enum Library {
    H264(openh264::decoder::Decoder),
    Vp8(Box<Vp8DecoderState>),
}

impl Library {
    /// `None` if the frame cannot be decoded, and `Some(None)` if it is held for reordering.
    fn decode(&mut self, data: &[u8]) -> Option<Option<RawFrame>> {
        match self {
            Self::H264(decoder) => match decoder.decode(data).ok()? {
                Some(raw_frame) => RawFrame::copy_of(&raw_frame).map(Some),
                None => Some(None),
            },
            Self::Vp8(decoder) => RawFrame::from_vp8(&decoder.decode_frame(data).ok()?).map(Some),
        }
    }
}

/// A library returns no timestamps, so each raw frame gets the lowest that is waiting.
struct BuiltIn {
    format: Format,
    decoder: Library,
    /// Highest first.
    waiting: Vec<i64>,
    ready: VecDeque<Decoded>,
    /// Raw frames are lost until the next keyframe.
    has_failed: bool,
}

impl BuiltIn {
    fn new(format: Format) -> Result<Self, TranscodeError> {
        let decoder = if format == Format::Vp8 {
            let decoder = Vp8DecoderState::new().with_max_pixels_per_frame(BUILT_IN_PIXELS_MAX);
            Library::Vp8(Box::new(decoder))
        } else {
            // Flushing after each frame breaks B-frames.
            let config = DecoderConfig::new().flush_after_decode(Flush::NoFlush);
            let api = OpenH264API::from_source();
            Library::H264(openh264::decoder::Decoder::with_api_config(api, config)?)
        };
        Ok(Self { format, decoder, waiting: Vec::new(), ready: VecDeque::new(), has_failed: false })
    }

    fn decode(&mut self, pts: i64, data: &[u8], keyframe: bool) -> Result<(), TranscodeError> {
        if self.has_failed && keyframe {
            let lost = self.waiting.drain(..).rev().map(|pts| (pts, None));
            let ready = self.ready.drain(..).chain(lost).collect();
            *self = Self { ready, ..Self::new(self.format)? };
        }
        self.waiting.insert(self.waiting.partition_point(|known| *known > pts), pts);
        let decoded = if self.has_failed { None } else { self.decoder.decode(data) };
        if matches!(decoded, Some(None)) && self.waiting.len() <= REORDER_MAX {
            return Ok(());
        }
        let raw_frame = decoded.flatten();
        self.has_failed |= raw_frame.is_none();
        self.ready.extend(self.waiting.pop().map(|pts| (pts, raw_frame)));
        Ok(())
    }

    fn flush(&mut self) -> Result<(), TranscodeError> {
        let Library::H264(decoder) = &mut self.decoder else { return Ok(()) };
        let held = decoder.flush_remaining()?;
        let mut held = held.iter().map(RawFrame::copy_of);
        self.ready.extend(self.waiting.drain(..).rev().map(|pts| (pts, held.next().flatten())));
        Ok(())
    }
}
