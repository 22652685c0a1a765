//! Generates a stream's video frames: type, size, timestamps and stamp of each.

use std::collections::VecDeque;

use bytes::Bytes;
use headwater_media::codec::h264::{H264Config, unit_type};
use headwater_media::codec::nal::AccessUnitBuilder;

use super::h264::{self, Kind, Numbers, PCM_BYTES};
use super::{Settings, StampPlace};
use crate::stamp::{SEI_BYTES, Stamp};

/// Size of a keyframe in P-frames. A B-frame is half the size of one.
const KEY_WEIGHT: f64 = 5.0;
const B_WEIGHT: f64 = 0.5;
/// Distance between reference frames if there are B-frames.
const MINI_GOP: u64 = 3;
/// With keyframes on request, one is still generated after this many keyframe intervals, for
/// servers that never ask.
const ON_REQUEST_GOP_FACTOR: u64 = 5;
const START_CODE: [u8; 4] = [0, 0, 0, 1];
/// Clock rate of video timestamps.
const VIDEO_HZ: u64 = 90_000;

/// A video frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessUnit {
    /// Its stamp.
    pub stamp: Stamp,
    /// Whether decoding can start here.
    pub keyframe: bool,
    /// Presentation time in ticks of 90 kHz from the start of the stream.
    pub pts: u64,
    /// Decoding time in ticks of 90 kHz from the start of the stream.
    pub dts: u64,
    /// NAL units without start codes or lengths: parameter sets (keyframes only), stamp, slice.
    pub units: Vec<Vec<u8>>,
}

impl AccessUnit {
    /// The NAL units with start codes, for WebRTC engines and MPEG-TS.
    #[must_use]
    pub fn annex_b(&self) -> Vec<u8> {
        let bytes = self.units.iter().map(|unit| unit.len() + START_CODE.len()).sum();
        let mut out = Vec::with_capacity(bytes);
        for unit in &self.units {
            out.extend_from_slice(&START_CODE);
            out.extend_from_slice(unit);
        }
        out
    }

    /// Stamp and slice with 4-byte lengths, without parameter sets: for containers that carry those
    /// separately.
    #[must_use]
    pub fn without_parameter_sets(&self) -> Bytes {
        let units = || self.units.iter().filter(|unit| !is_parameter_set(unit));
        let mut builder = AccessUnitBuilder::with_capacity(units().map(|u| u.len() + 4).sum());
        for unit in units() {
            // Units generated here never exceed the length field.
            let _ = builder.push(unit);
        }
        builder.finish()
    }
}

fn is_parameter_set(unit: &[u8]) -> bool {
    matches!(unit_type(unit), 7 | 8)
}

/// Generates a stream's frames.
#[derive(Debug)]
pub struct Video {
    settings: Settings,
    stream: u32,
    sps: Vec<u8>,
    pps: Vec<u8>,
    /// Frames planned, in decoding order, with their index in presentation order.
    planned: VecDeque<(Kind, u64)>,
    /// Number of frames generated.
    generated: u64,
    /// Presentation index of the next frame to plan.
    display_index: u64,
    /// Presentation index of the last keyframe.
    key_index: u64,
    gop_left: u64,
    numbers: Numbers,
    wants_key: bool,
    /// Keyframe interval without requests, as a multiple of the usual one.
    gop_factor: u64,
    random: u64,
    /// Bytes still to be spent to reach the bitrate.
    byte_budget: f64,
}

impl Video {
    /// Creates a generator. The seed only affects raw samples.
    #[must_use]
    pub fn new(settings: Settings, stream: u32, seed: u64) -> Self {
        Self {
            settings,
            stream,
            sps: h264::sps(&settings),
            pps: h264::pps(),
            planned: VecDeque::new(),
            generated: 0,
            display_index: 0,
            key_index: 0,
            gop_left: 0,
            numbers: Numbers { frame_num: 0, idr_pic_id: 0, picture_order: 0 },
            wants_key: false,
            gop_factor: 1,
            random: seed | 1,
            byte_budget: 0.0,
        }
    }

    /// The decoder configuration from the parameter sets.
    ///
    /// # Errors
    /// The settings are not valid in H.264.
    pub fn config(&self) -> Result<H264Config, headwater_media::codec::CodecError> {
        let set = |unit: &[u8]| vec![Bytes::copy_from_slice(unit)];
        H264Config::from_parameter_sets(set(&self.sps), set(&self.pps))
    }

    /// When the next frame is due, in microseconds from the start of the stream.
    #[must_use]
    pub fn due_us(&self) -> u64 {
        self.at(self.generated, 1_000_000)
    }

    /// Generates keyframes on request, as a browser does; without requests only after
    /// `ON_REQUEST_GOP_FACTOR` times the usual interval.
    pub fn keyframes_on_request(&mut self) {
        self.gop_factor = ON_REQUEST_GOP_FACTOR;
    }

    /// Makes the next possible frame a keyframe.
    pub fn want_keyframe(&mut self) {
        self.wants_key = true;
    }

    /// Generates the next frame. `sent_us` is the time in its stamp.
    pub fn next_unit(&mut self, sent_us: u64) -> AccessUnit {
        let (kind, display_index) = self.planned.pop_front().unwrap_or_else(|| self.plan());
        self.number(kind, display_index);
        let stamp = Stamp { stream: self.stream, sequence: self.generated, sent_us };
        let delay = u64::from(self.settings.b_frames);
        let (dts, pts) =
            (self.at(self.generated, VIDEO_HZ), self.at(display_index + delay, VIDEO_HZ));
        self.generated += 1;
        let mut units = Vec::with_capacity(4);
        if kind == Kind::Idr {
            units.extend([self.sps.clone(), self.pps.clone()]);
        }
        let (slice, has_stamp) = self.slice(kind, stamp);
        if !has_stamp {
            units.push(stamp.to_sei());
        }
        units.push(slice);
        AccessUnit { stamp, keyframe: kind == Kind::Idr, pts, dts, units }
    }

    /// Time of a frame, at `hz` ticks per second.
    fn at(&self, frame: u64, hz: u64) -> u64 {
        let (num, den) = self.settings.fps;
        frame * hz * u64::from(den) / u64::from(num.max(1))
    }

    /// Plans the next frames: a keyframe, or a reference frame with the B-frames before it.
    fn plan(&mut self) -> (Kind, u64) {
        if self.gop_left == 0 || self.wants_key {
            self.wants_key = false;
            self.gop_left = self.settings.gop_frames() * self.gop_factor - 1;
            let display_index = self.display_index;
            self.display_index += 1;
            return (Kind::Idr, display_index);
        }
        let distance = if self.settings.b_frames { MINI_GOP.min(self.gop_left) } else { 1 };
        self.gop_left -= distance;
        let first = self.display_index;
        self.display_index += distance;
        self.planned.extend((first..self.display_index - 1).map(|index| (Kind::B, index)));
        (Kind::P, self.display_index - 1)
    }

    fn number(&mut self, kind: Kind, display_index: u64) {
        if kind == Kind::Idr {
            self.key_index = display_index;
            self.numbers.frame_num = 0;
            self.numbers.idr_pic_id = self.numbers.idr_pic_id.wrapping_add(1) & 1;
        }
        let order = 2 * (display_index.saturating_sub(self.key_index));
        // The field has 16 bits and wraps.
        self.numbers.picture_order = (order & 0xffff) as u16;
    }

    /// Encodes the slice. Returns whether it contains the stamp.
    fn slice(&mut self, kind: Kind, stamp: Stamp) -> (Vec<u8>, bool) {
        self.byte_budget += self.bytes(kind);
        let wanted = self.byte_budget.max(0.0) as usize;
        let first_raw = (self.next_random() >> 40) as u32;
        let first_raw = if kind == Kind::Idr { 0 } else { first_raw };
        let (settings, numbers) = (self.settings, self.numbers);
        let overhead = SEI_BYTES + 4;
        let mark = (settings.stamp == StampPlace::Slice).then(|| stamp.to_mark());
        let (mut rest, mut has_stamp) = (mark.as_deref(), false);
        let slice = h264::slice(
            &settings,
            kind,
            numbers,
            wanted.saturating_sub(overhead),
            first_raw,
            || {
                let mut samples = self.samples();
                if let Some(mark) = rest.take() {
                    samples.iter_mut().zip(mark).for_each(|(sample, byte)| *sample = *byte);
                    has_stamp = true;
                }
                samples
            },
        );
        // Carries over unspent or overspent bytes, up to one second's worth.
        let second = self.settings.bitrate as f64 / 8.0;
        self.byte_budget =
            (self.byte_budget - (slice.len() + overhead) as f64).clamp(-second, second);
        // `frame_num` grows by one after each reference frame (§7.4.3).
        if kind != Kind::B {
            self.numbers.frame_num = self.numbers.frame_num.wrapping_add(1);
        }
        (slice, has_stamp)
    }

    /// A frame's share of the bitrate, in bytes.
    fn bytes(&self, kind: Kind) -> f64 {
        let (num, den) = self.settings.fps;
        let frames = self.settings.gop_frames() as f64;
        let gop_bytes =
            self.settings.bitrate as f64 / 8.0 * frames * f64::from(den) / f64::from(num.max(1));
        let rest = frames - 1.0;
        let b = if self.settings.b_frames { rest * 2.0 / 3.0 } else { 0.0 };
        let unit = gop_bytes / (KEY_WEIGHT + (rest - b) + b * B_WEIGHT);
        unit * match kind {
            Kind::Idr => KEY_WEIGHT,
            Kind::P => 1.0,
            Kind::B => B_WEIGHT,
        }
    }

    /// Random samples without bytes below 16: grey noise.
    fn samples(&mut self) -> [u8; PCM_BYTES] {
        let mut samples = [0; PCM_BYTES];
        for chunk in samples.as_chunks_mut().0 {
            let noise = self.next_random() & 0x3f3f_3f3f_3f3f_3f3f | 0x4040_4040_4040_4040;
            *chunk = noise.to_le_bytes();
        }
        samples
    }

    /// Xorshift: fast and reproducible.
    fn next_random(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random
    }
}
