//! A small H.264 source that the tests encode themselves. Each frame is flat, and its brightness tells
//! its number.

mod child;
mod nut;
mod pipeline;
mod stills;
mod thumbnails;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use headwater_live::clock::Clock;
use headwater_live::ownership::PauseDetector;
use headwater_live::streams::TranscodedTracks;
use headwater_media::codec::{Resolution, h264};
use headwater_media::limits::BusLimits;
use headwater_media::{
    Broadcast, ClockRate, Codec, ConfigVersion, DiscontinuitySeq, Epoch, Frame, Group, GroupHeader,
    GroupSeq, MediaDuration, MediaKind, MediaTime, PartPlan, PlannedRendition, Track, TrackConfig,
    TrackName, TrackWriter, WallTime,
};
use openh264::formats::YUVSource as _;

use super::VideoOptions;
use super::colors::Colors;
use super::decoder::Decoder;
use super::encoder::Encoder;
use super::raw_frame::RawFrame;

pub(super) const SIZE: Resolution = Resolution { width: 160, height: 120 };
pub(super) const GROUP_FRAMES: u32 = 4;
const FRAME_TICKS: u32 = 9_000;
const BLACK: u32 = 16;
/// From one frame's brightness to the next, well above the encoders' error.
const BRIGHTNESS_STEP: u32 = 8;
/// A slice that no decoder can read, after its length.
pub(super) const DAMAGED: &[u8] = b"\0\0\0\x04\x65\xff\xff\xff";

/// Settings with which no ffmpeg is found, also where one is installed.
pub(super) fn without_ffmpeg() -> VideoOptions {
    VideoOptions { ffmpeg: "./missing/ffmpeg".into(), ..VideoOptions::default() }
}

/// A stream that this node owns.
pub(super) struct Source {
    pub(super) broadcast: Broadcast,
    pub(super) tracks: TranscodedTracks,
    pub(super) pause_detector: Arc<PauseDetector>,
    pub(super) writer: TrackWriter,
    pub(super) size: Resolution,
    /// The profile that its configuration states.
    pub(super) profile: u8,
    /// The number of the next frame.
    next: u32,
}

impl Source {
    pub(super) fn new() -> Self {
        Self::with_limits(BusLimits::default())
    }

    pub(super) fn with_limits(limits: BusLimits) -> Self {
        let broadcast = Broadcast::new("cam".parse().unwrap(), limits);
        let writer = broadcast.add_track(TrackName::video(), MediaKind::Video).unwrap();
        let pause_detector = Arc::new(PauseDetector::new(Duration::from_secs(1)));
        let clock = (Clock::start(), Arc::clone(&pause_detector));
        let tracks = TranscodedTracks::new(broadcast.clone(), clock, Vec::new());
        tracks.begin(Epoch(1));
        Self { broadcast, tracks, pause_detector, writer, size: SIZE, profile: 66, next: 0 }
    }

    pub(super) fn track(&self) -> Track {
        self.writer.track()
    }

    pub(super) fn write_groups(&mut self, count: u32) {
        (0..count).for_each(|_| self.write_group(|_, _| {}));
    }

    /// Writes and ends a group. `change` gets each frame with its index.
    pub(super) fn write_group(&mut self, change: impl Fn(u32, &mut Frame)) {
        let mut encoder = encoder(self.size);
        let mut units = h264::AccessUnits::default();
        for index in 0..GROUP_FRAMES {
            encoder.send(&flat_frame(self.size, self.next), index == 0).unwrap();
            let annex_b = encoder.receive().now_or_never().unwrap().unwrap();
            let unit = units.annex_b(&annex_b).unwrap();
            let pts = MediaTime::new((self.next * FRAME_TICKS).into(), ClockRate::VIDEO);
            if let Some(codec) = unit.config_changed {
                self.begin_group(h264::H264Config { profile: self.profile, ..codec }, pts);
            }
            let mut frame = Frame {
                pts,
                dts: pts,
                duration: MediaDuration::new(FRAME_TICKS.into(), ClockRate::VIDEO),
                keyframe: unit.keyframe,
                capture: WallTime(pts.micros()),
                payload: unit.payload,
            };
            change(index, &mut frame);
            self.writer.append(frame).unwrap();
            self.next += 1;
        }
        self.writer.end_group();
    }

    fn begin_group(&mut self, codec: h264::H264Config, start: MediaTime) {
        let header = GroupHeader {
            seq: GroupSeq((self.next / GROUP_FRAMES).into()),
            epoch: Epoch(1),
            discontinuity: DiscontinuitySeq(0),
            start,
            wall: WallTime(start.micros()),
            independent: true,
            expected_frames: None,
            target_duration_s: Some(1),
            config: Arc::new(config(Codec::H264(codec))),
        };
        self.writer.begin_group(header).unwrap();
    }
}

fn config(codec: Codec) -> TrackConfig {
    let parts = PartPlan { target_ticks: FRAME_TICKS, frame_ticks: FRAME_TICKS };
    TrackConfig { version: ConfigVersion(0), codec, rate: ClockRate::VIDEO, parts }
}

fn encoder(resolution: Resolution) -> Encoder {
    let plan = PlannedRendition {
        name: TrackName::video(),
        resolution,
        bitrate: 500_000,
        version: ConfigVersion(0),
        is_listed: true,
        problem: None,
    };
    let colors = Colors::of(&plan.codec(), &[]);
    Encoder::new(&VideoOptions::default(), &plan, &config(plan.codec()), colors).unwrap()
}

fn flat_frame(size: Resolution, number: u32) -> RawFrame {
    let brightness = u8::try_from(BLACK + number * BRIGHTNESS_STEP).unwrap();
    let mut data = vec![brightness; (size.width * size.height) as usize];
    data.resize(RawFrame::bytes(size), 128);
    RawFrame::new(size, Bytes::from(data)).unwrap()
}

fn number_of(raw_frame: &RawFrame) -> u32 {
    let luma = raw_frame.y();
    let mean = luma.iter().copied().map(u32::from).sum::<u32>() / luma.len() as u32;
    (mean + BRIGHTNESS_STEP / 2 - BLACK) / BRIGHTNESS_STEP
}

fn frames(group: &Group) -> impl Iterator<Item = &Frame> {
    (0..group.len()).map(|index| group.frame(index).unwrap())
}

/// The numbers of the frames that a player which starts at this group shows.
pub(super) fn shown(group: &Group) -> Vec<u32> {
    let mut decoder = Decoder::built_in(&group.header().config.codec).unwrap();
    frames(group).for_each(|frame| decoder.send(frame).unwrap());
    decoder.finish().unwrap();
    let decoded = std::iter::from_fn(|| decoder.receive().now_or_never());
    decoded.map(|decoded| number_of(&decoded.unwrap().1.unwrap())).collect()
}
