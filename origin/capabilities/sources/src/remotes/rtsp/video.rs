//! Turns RTP packets of H.264 (RFC 6184) or H.265 (RFC 7798) into frames.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use headwater_media::codec::{Assembler, CodecError, FrameStamp, ParsedFrame, h264, h265, nal};
use headwater_media::{ClockRate, Codec, MediaTime};

use super::message::field;
use super::rtp::Packet;
use super::sdp::Media;

const START_CODE: &[u8] = &[0, 0, 0, 1];
/// The default of `[limits] frame_bytes`.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// The most frames that either codec reorders.
const REORDER_MAX: usize = 16;
/// The frame interval where the headers state none.
const INTERVAL_MICROS: i64 = 33_333;

pub(super) type Parsed = Vec<Result<ParsedFrame, CodecError>>;

enum Units {
    H264(Box<Assembler<h264::ParameterSets>>),
    H265(Box<Assembler<h265::ParameterSets>>),
}

/// What a packet's payload is.
enum Shape<'a> {
    Single(&'a [u8]),
    /// Units, each after its size.
    Aggregate(&'a [u8]),
    Fragment {
        header: [u8; 2],
        is_first: bool,
        is_last: bool,
        data: &'a [u8],
    },
}

/// One track's depacketizer.
pub(super) struct Video {
    units: Units,
    /// The frame so far, with start codes, so that units which a camera has joined come apart.
    frame: Vec<u8>,
    /// The RTP timestamp and the time of the frame, once it has a slice. Those of parameter sets
    /// are often another frame's.
    timing: Option<(u32, Option<MediaTime>)>,
    is_in_fragment: bool,
    is_damaged: bool,
    has_started: bool,
    decode_times: DecodeTimes,
}

impl Video {
    /// `None` for another codec.
    pub(super) fn new(media: &Media) -> Option<Self> {
        let (mut units, names): (_, &[_]) = match media.encoding.as_str() {
            "H264" => (Units::H264(Box::default()), &["sprop-parameter-sets"]),
            "H265" | "HEVC" => {
                (Units::H265(Box::default()), &["sprop-vps", "sprop-sps", "sprop-pps"])
            }
            _ => return None,
        };
        let sets = names
            .iter()
            .filter_map(|name| field(&media.parameters, name))
            .flat_map(|sets| sets.split(','));
        for set in sets
            .filter_map(|set| BASE64_STANDARD_NO_PAD.decode(set.trim().trim_end_matches('=')).ok())
        {
            for set in nal::annex_b_units(&[START_CODE, &set].concat()) {
                let added = match &mut units {
                    Units::H264(assembler) => assembler.add_set(set),
                    Units::H265(assembler) => assembler.add_set(set),
                };
                // The stream's own may do.
                added.unwrap_or_else(
                    |error| tracing::debug!(%error, "a camera describes a bad parameter set"),
                );
            }
        }
        let (frame, timing, decode_times) = Default::default();
        Some(Self {
            units,
            frame,
            timing,
            is_in_fragment: false,
            is_damaged: false,
            has_started: false,
            decode_times,
        })
    }

    /// Whether keyframes come without parameter sets, and whether intra refresh replaces them.
    pub(super) fn faults(&self) -> (bool, bool) {
        match &self.units {
            Units::H264(assembler) => (assembler.lacks_sets(), assembler.has_intra_refresh()),
            Units::H265(assembler) => (assembler.lacks_sets(), false),
        }
    }

    /// Packets are missing before the next one.
    pub(super) fn lose(&mut self) {
        self.is_damaged |= self.timing.is_some() || self.is_in_fragment;
        self.is_in_fragment = false;
        match &mut self.units {
            Units::H264(assembler) => assembler.reset(),
            Units::H265(assembler) => assembler.reset(),
        }
    }

    /// `time` places a timestamp on the timeline.
    pub(super) fn push(
        &mut self,
        packet: &Packet,
        time: impl FnOnce(u32) -> Option<MediaTime>,
        out: &mut Parsed,
    ) {
        let payload = packet.payload.strip_prefix(START_CODE).unwrap_or(&packet.payload);
        self.correct_codec(payload);
        let Some(shape) = self.shape(payload) else { return };
        let continues =
            matches!(shape, Shape::Fragment { is_first: false, .. }) && self.is_in_fragment;
        // Some cameras set no marker.
        if !continues && self.timing.is_some_and(|(timestamp, _)| timestamp != packet.timestamp) {
            self.flush(out);
        }
        let has_slice = match shape {
            Shape::Single(unit) => self.add(unit),
            Shape::Aggregate(mut rest) => {
                let mut has_slice = false;
                while let Some((size, after)) = rest.split_first_chunk()
                    && let Some((unit, after)) =
                        after.split_at_checked(u16::from_be_bytes(*size).into())
                {
                    has_slice |= self.add(unit);
                    rest = after;
                }
                has_slice
            }
            Shape::Fragment { header, is_first, is_last, data } => {
                let header = &header[..self.header_bytes()];
                if is_first {
                    self.add(header);
                }
                self.is_damaged |= !is_first && !continues;
                self.frame.extend_from_slice(data);
                self.is_in_fragment = !is_last;
                // Whatever its type says: some cameras send a whole keyframe as an SPS.
                !self.is_sei(header)
            }
        };
        if has_slice && self.timing.is_none() {
            self.timing = Some((packet.timestamp, time(packet.timestamp)));
        }
        self.is_damaged |= self.frame.len() > FRAME_BYTES_MAX;
        if packet.marker && self.timing.is_some() && !self.is_in_fragment {
            self.flush(out);
        } else if self.is_damaged {
            self.frame.clear();
        }
    }

    /// Some cameras describe the codec that they had before.
    fn correct_codec(&mut self, payload: &[u8]) {
        let other = match (&self.units, payload) {
            _ if self.has_started => return,
            // H.265's VPS, aggregate and fragment; H.264's SPS and fragment of a keyframe.
            (Units::H264(_), [0x40 | 0x60 | 0x62, 1, ..]) => Units::H265(Box::default()),
            (
                Units::H265(_),
                [0x27 | 0x67, 66 | 77 | 100, ..]
                | [0x3c | 0x7c, 0x85, ..]
                | [0x18 | 0x78, 0, _, 0x27 | 0x67, ..],
            ) => Units::H264(Box::default()),
            _ => return,
        };
        (self.units, self.timing, self.is_in_fragment, self.is_damaged) =
            (other, None, false, false);
        self.frame.clear();
    }

    fn header_bytes(&self) -> usize {
        if matches!(self.units, Units::H264(_)) { 1 } else { 2 }
    }

    fn is_sei(&self, unit: &[u8]) -> bool {
        match self.units {
            Units::H264(_) => h264::unit_type(unit) == 6,
            Units::H265(_) => matches!(h265::unit_type(unit), 39 | 40),
        }
    }

    fn shape<'a>(&self, payload: &'a [u8]) -> Option<Shape<'a>> {
        let fragment = |header, flags: u8, data| Shape::Fragment {
            header,
            is_first: flags & 0x80 != 0,
            is_last: flags & 0x40 != 0,
            data,
        };
        match (&self.units, payload) {
            (Units::H264(_), [first, rest @ ..]) => match (first & 31, rest) {
                (1..=23, _) => Some(Shape::Single(payload)),
                (24, _) => Some(Shape::Aggregate(rest)),
                (28, [flags, data @ ..]) => {
                    Some(fragment([first & 0x60 | flags & 31, 0], *flags, data))
                }
                _ => None,
            },
            (Units::H265(_), [first, second, rest @ ..]) => match (first >> 1 & 63, rest) {
                (0..=47, _) => Some(Shape::Single(payload)),
                (48, _) => Some(Shape::Aggregate(rest)),
                (49, [flags, data @ ..]) => {
                    Some(fragment([first & 1 | (flags & 63) << 1, *second], *flags, data))
                }
                _ => None,
            },
            _ => None,
        }
    }

    /// Adds a unit, or its beginning, and returns whether it is a slice.
    fn add(&mut self, unit: &[u8]) -> bool {
        self.is_in_fragment = false;
        self.frame.extend_from_slice(START_CODE);
        self.frame.extend_from_slice(unit);
        !unit.is_empty()
            && match self.units {
                Units::H264(_) => (1..=5).contains(&h264::unit_type(unit)),
                Units::H265(_) => h265::unit_type(unit) < 32,
            }
    }

    fn flush(&mut self, out: &mut Parsed) {
        let stamp =
            self.timing.take().and_then(|(_, time)| time).map(|pts| FrameStamp { pts, dts: pts });
        let frames = match &mut self.units {
            _ if std::mem::take(&mut self.is_damaged) => vec![Err(CodecError::Headless)],
            Units::H264(assembler) => {
                assembler.push_annex_b(&self.frame, stamp);
                assembler.drain(Codec::H264)
            }
            Units::H265(assembler) => {
                assembler.push_annex_b(&self.frame, stamp);
                assembler.drain(Codec::H265)
            }
        };
        // Between frames, many cameras would each hold the space of a keyframe.
        self.frame = Vec::new();
        self.is_in_fragment = false;
        for mut frame in frames {
            if let Ok(ParsedFrame { config, stamp, .. }) = &mut frame {
                config.iter().for_each(|codec| self.decode_times.configure(codec));
                self.has_started |= config.is_some();
                if let Some(stamp) = stamp.as_mut().filter(|_| self.has_started) {
                    stamp.dts = MediaTime::new(
                        self.decode_times.next(stamp.pts.micros()),
                        ClockRate::MICROS,
                    );
                }
            }
            out.push(frame);
        }
    }
}

/// Decode times, which RTP lacks: the presentation times in order, as many frames late as are reordered.
#[derive(Default)]
struct DecodeTimes {
    depth: usize,
    /// The headers do not state the depth, so the frames show it.
    can_grow: bool,
    interval: i64,
    unused: BinaryHeap<Reverse<i64>>,
    last: Option<i64>,
}

impl DecodeTimes {
    fn configure(&mut self, codec: &Codec) {
        (self.depth, self.can_grow) = match codec {
            Codec::H264(config) if config.reorder_is_open() => (self.depth, true),
            Codec::H264(config) => (config.reorder_frames.into(), false),
            Codec::H265(config) => ((config.reorder_frames() as usize).min(REORDER_MAX), false),
            _ => (0, false),
        };
        let interval = codec
            .frame_rate()
            .map(|rate| 1_000_000 * i64::from(rate.den) / i64::from(rate.num.max(1)));
        self.interval = interval
            .filter(|interval| (4_000..=200_000).contains(interval))
            .unwrap_or(INTERVAL_MICROS);
    }

    fn next(&mut self, pts: i64) -> i64 {
        if self.can_grow && self.depth < REORDER_MAX && Some(pts) < self.last {
            self.depth += 1;
        }
        self.unused.push(Reverse(pts));
        let Some(&Reverse(lowest)) = self.unused.peek() else { return pts };
        let missing = (self.depth + 1).saturating_sub(self.unused.len());
        while self.unused.len() > self.depth {
            self.unused.pop();
        }
        let dts = match self.last {
            _ if self.depth == 0 => pts,
            last => (lowest - missing as i64 * self.interval)
                .max(last.map_or(i64::MIN, |last| last + 1_000)),
        };
        *self.last.insert(dts)
    }
}
