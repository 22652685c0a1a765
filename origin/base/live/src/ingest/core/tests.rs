use std::sync::Arc;

use bytes::Bytes;
use headwater_media::Group;
use headwater_media::codec::h264::H264Config;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::codec::{FrameRate, Resolution};
use headwater_media::limits::BusLimits;
use headwater_media::{ClockRate, DiscontinuitySeq, GroupSeq, StreamName, Track};

use super::*;

mod boundaries;
mod handover;
mod irregular;
mod muted;
mod outages;
mod pauses;
mod reconnect;
mod sender;
mod stills;
mod unsteady;

const FRAME: i64 = 3_000;

fn h264(level: u8) -> Codec {
    Codec::H264(H264Config {
        sps: vec![Bytes::from_static(&[0x67])],
        pps: vec![Bytes::from_static(&[0x68])],
        profile: 66,
        constraints: 0xc0,
        level,
        resolution: Resolution { width: 640, height: 360 },
        frame_rate: Some(FrameRate { num: 30, den: 1 }),
        reorder_frames: 0,
    })
}

fn opus() -> Codec {
    Codec::Opus(OpusConfig { channels: 2, pre_skip: 312, input_sample_rate: 48_000 })
}

/// A stream and its publisher, with a simulated clock.
struct Rig {
    core: StreamCore,
    epoch: Epoch,
    now: WallTime,
    video: Option<TrackId>,
    audio: Option<TrackId>,
}

impl Rig {
    fn new(video: bool, audio: bool) -> Self {
        let name = StreamName::parse("test").unwrap();
        let broadcast = Broadcast::new(name, BusLimits::default());
        let core = StreamCore::new(broadcast, IngestOptions::default());
        let now = WallTime(1_700_000_000_000_000);
        let mut rig = Self { core, epoch: Epoch(0), now, video: None, audio: None };
        rig.begin(video, audio);
        rig
    }

    fn begin(&mut self, video: bool, audio: bool) {
        self.begin_as(video, audio, false);
    }

    fn begin_as(&mut self, video: bool, audio: bool, was_standby: bool) {
        let id = SessionId::from_random([self.epoch.0 as u8; 16]);
        let numbers = self.core.numbers();
        self.epoch = numbers.epoch.next();
        let grant = Grant {
            epoch: self.epoch,
            first_group: numbers.next_group,
            discontinuity: DiscontinuitySeq(self.epoch.0 - 1),
            reserved_to: GroupSeq(numbers.next_group.0 + 16),
        };
        self.core.begin_as(id, self.now, grant, was_standby);
        let mut add = |kind, codec| {
            let track = self.core.add_track(self.epoch, kind, None).unwrap();
            self.core.configure(self.epoch, track, codec).unwrap();
            track
        };
        self.video = video.then(|| add(MediaKind::Video, h264(31)));
        self.audio = audio.then(|| add(MediaKind::Audio, opus()));
    }

    /// Adds a smaller simulcast layer.
    fn layer(&mut self) -> TrackId {
        let layer = Some((self.video.unwrap(), Resolution { width: 640, height: 360 }));
        let track = self.core.add_track(self.epoch, MediaKind::Video, layer).unwrap();
        self.core.configure(self.epoch, track, h264(30)).unwrap();
        track
    }

    fn video(&mut self, timestamp: i64, keyframe: bool) -> Result<(), PushError> {
        let time = MediaTime::new(timestamp, ClockRate::VIDEO);
        let payload = Bytes::from_static(&[0; 100]);
        let frame = RawFrame { pts: time, dts: time, keyframe, capture: None, payload };
        self.core.push(self.epoch, self.video.unwrap(), frame, self.now)
    }

    fn audio(&mut self, timestamp: i64) -> Result<(), PushError> {
        let time = MediaTime::new(timestamp, ClockRate::OPUS);
        // A 20 ms CELT packet.
        let payload = Bytes::from_static(&[0xf8, 0xff, 0xfe]);
        let frame = RawFrame { pts: time, dts: time, keyframe: true, capture: None, payload };
        self.core.push(self.epoch, self.audio.unwrap(), frame, self.now)
    }

    /// Publishes `count` frames of 30 fps video from frame `from`, with a keyframe every `gop` and
    /// the matching audio, in real time.
    fn run(&mut self, from: i64, count: i64, gop: i64) {
        let mut packet = from * 5 / 3;
        for n in from..from + count {
            self.now = self.now.plus_micros(33_333);
            if self.video.is_some() {
                self.video(n * FRAME, (n - from) % gop == 0).unwrap();
            }
            while self.audio.is_some() && packet * 960 * 30 < (n + 1) * 48_000 {
                self.audio(packet * 960).unwrap();
                packet += 1;
            }
        }
    }

    fn track(&self, name: &str) -> Track {
        self.core.broadcast.track(&TrackName::parse(name).unwrap()).unwrap()
    }

    fn groups(&self, name: &str) -> Arc<Vec<Arc<Group>>> {
        self.track(name).window()
    }
}

#[test]
fn audio_is_cut_where_the_video_was_and_numbers_agree() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 240, 60);
    let (video, audio) = (rig.groups("video"), rig.groups("audio"));
    let seqs = |groups: &[Arc<Group>]| groups.iter().map(|g| g.seq().0).collect::<Vec<_>>();
    assert_eq!(seqs(&video), [0, 1, 2, 3]);
    assert_eq!(seqs(&audio), [0, 1, 2, 3]);
    for (v, a) in video.iter().zip(audio.iter()) {
        let video_at = v.frame(0).unwrap().pts.micros();
        let audio_at = a.frame(0).unwrap().pts.micros();
        assert!((audio_at - video_at).abs() <= 10_000, "{video_at} {audio_at}");
        assert_eq!(v.header().discontinuity, a.header().discontinuity);
        let apart = v.header().wall.micros_since(a.header().wall) - (video_at - audio_at);
        assert!(apart.abs() <= 1, "both use one wall clock");
    }
    assert_eq!(video[1].final_len(), Some(60));
}

#[test]
fn lip_sync_is_the_publishers_to_the_tick() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 120, 60);
    let video = rig.groups("video")[1].frame(7).unwrap().pts;
    let audio = rig.groups("audio")[1].frame(7).unwrap().pts;
    let video_from_zero = video.micros() - (67 * 33_333 + 1);
    let audio_from_zero = audio.micros() - (107 * 20_000);
    assert!((video_from_zero - audio_from_zero).abs() <= 20_000);
}

#[test]
fn a_frame_is_on_the_bus_as_soon_as_it_is_pushed() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 30, 60);
    for n in 30..60 {
        rig.now = rig.now.plus_micros(33_333);
        rig.video(n * FRAME, false).unwrap();
        assert_eq!(rig.groups("video")[0].len(), n as u32 + 1);
    }
}

#[test]
fn a_regular_gop_is_announced_and_the_first_group_fixes_the_target_duration() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 241, 60);
    let headers: Vec<_> = rig.groups("video").iter().map(|g| g.header().clone()).collect();
    let expected: Vec<_> = headers.iter().map(|h| h.expected_frames).collect();
    assert_eq!(expected, [None, None, Some(60), Some(60), Some(60)]);
    let targets: Vec<_> = headers.iter().map(|h| h.target_duration_s).collect();
    assert_eq!(targets, [None, Some(2), Some(2), Some(2), Some(2)]);
}

#[test]
fn a_cadence_mistaken_at_the_start_is_corrected_with_the_next_group() {
    let mut rig = Rig::new(true, false);
    // The camera starts with a burst, as under load: 7 frames in 120 ms, then 30 fps.
    for n in 0..7 {
        rig.now = rig.now.plus_micros(17_000);
        rig.video(n * 1_530, n == 0).unwrap();
    }
    let mut timestamp = 7 * 1_530;
    for n in 0..200 {
        rig.now = rig.now.plus_micros(33_333);
        rig.video(timestamp, n % 60 == 53).unwrap();
        timestamp += FRAME;
    }
    let plans: Vec<_> = rig.groups("video").iter().map(|g| g.header().config.parts).collect();
    assert_eq!(plans.last().unwrap().frame_ticks, 3_000, "{plans:?}");
    assert!(plans.iter().all(|plan| plan.target_ticks == plans[0].target_ticks));
    let last = rig.groups("video").last().unwrap().clone();
    assert!((2..last.len()).all(|n| last.frame(n).unwrap().duration.ticks() == 3_000));
}

#[test]
fn a_publisher_without_keyframes_is_cut_at_the_limit_and_warned() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 30 * 35, 100_000);
    let groups = rig.groups("video");
    let independent: Vec<_> = groups.iter().map(|g| g.header().independent).collect();
    assert_eq!(independent, [true, false, false, false]);
    for group in &groups[..3] {
        let length = group.end().since(group.header().start).micros();
        assert!(length <= 10_490_000, "{length}");
    }
    assert_eq!(groups[1].header().target_duration_s, Some(10));
    assert!(rig.core.warnings()[0].contains("keyframe"), "{:?}", rig.core.warnings());
    rig.run(30 * 35, 30 * 12, 60);
    assert!(rig.core.warnings().is_empty(), "keyframes are regular again");
}

#[test]
fn later_groups_never_round_to_more_than_the_target_duration() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 120, 60);
    rig.run(120, 900, 200);
    for group in rig.groups("video").iter().filter(|g| g.final_len().is_some()) {
        let micros = group.end().since(group.header().start).micros();
        assert!((micros + 500_000) / 1_000_000 <= 2, "{micros}");
    }
}

#[test]
fn early_scene_cuts_do_not_make_the_target_duration_too_short() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 27, 60);
    rig.run(27, 36, 60);
    rig.run(63, 300, 60);
    let groups = rig.groups("video");
    assert!(groups.iter().all(|group| group.header().independent), "no group was cut");
    assert_eq!(groups.last().unwrap().header().target_duration_s, Some(2));
    // Regular one-second groups get a target duration of one second.
    let mut rig = Rig::new(true, false);
    rig.run(0, 120, 30);
    assert_eq!(rig.groups("video").last().unwrap().header().target_duration_s, Some(1));
}

#[test]
fn an_intra_only_stream_does_not_get_a_group_per_frame() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 300, 1);
    let groups = rig.groups("video").len();
    assert!((15..=21).contains(&groups), "{groups} groups in ten seconds");
}

#[test]
fn audio_alone_makes_groups_of_the_keyframe_interval() {
    let mut rig = Rig::new(false, true);
    rig.run(0, 300, 60);
    let groups = rig.groups("audio");
    assert_eq!(groups[0].final_len(), Some(100));
    assert_eq!(groups[0].header().target_duration_s, Some(2));
    assert!(groups.len() >= 4);
}

#[test]
fn audio_continues_alone_when_announced_video_has_no_keyframe() {
    let mut rig = Rig::new(true, true);
    let mut packet = 0;
    for n in 0..300 {
        rig.now = rig.now.plus_micros(33_333);
        rig.video(n * FRAME, false).unwrap();
        while packet * 960 * 30 < (n + 1) * 48_000 {
            rig.audio(packet * 960).unwrap();
            packet += 1;
        }
    }
    assert!(rig.groups("audio").len() >= 3, "{:?}", rig.groups("audio"));
    assert!(rig.groups("video").is_empty());
    assert!(rig.core.warnings()[0].contains("no keyframe"));
    // The video starts after all, and becomes the leader.
    rig.run(300, 130, 60);
    let (video, audio) = (rig.groups("video"), rig.groups("audio"));
    assert!(video.len() >= 2);
    assert_eq!(video.last().unwrap().seq(), audio.last().unwrap().seq());
}

#[test]
fn audio_can_wait_for_the_keyframe_of_a_slow_camera_but_not_for_ever() {
    let mut rig = Rig::new(true, true);
    rig.core.wait_long_for_video(rig.epoch);
    for packet in 0..600 {
        rig.now = rig.now.plus_micros(20_000);
        rig.audio(packet * 960).unwrap();
        assert!(packet > 500 || rig.groups("audio").is_empty());
    }
    assert!(!rig.groups("audio").is_empty());
}

#[test]
fn video_that_does_not_start_is_blamed_on_what_it_lacks() {
    let mut rig = Rig::new(true, true);
    for packet in 0..300 {
        rig.now = rig.now.plus_micros(20_000);
        rig.audio(packet * 960).unwrap();
    }
    let has_only =
        |rig: &Rig, text| matches!(&rig.core.warnings()[..], [only] if only.contains(text));
    assert!(has_only(&rig, "announced video but sends none"), "{:?}", rig.core.warnings());
    let without_keyframes = |rig: &mut Rig, frames: std::ops::Range<i64>| {
        for n in frames {
            rig.now = rig.now.plus_micros(33_333);
            rig.video(n * FRAME, false).unwrap();
            (n * 5 / 3..(n + 1) * 5 / 3).for_each(|packet| rig.audio(packet * 960).unwrap());
        }
    };
    without_keyframes(&mut rig, 180..360);
    assert!(has_only(&rig, "no keyframe"), "{:?}", rig.core.warnings());
    rig.core.warn(NO_PARAMETER_SETS, "no parameter sets".into());
    without_keyframes(&mut rig, 360..370);
    assert!(has_only(&rig, "no parameter sets"), "{:?}", rig.core.warnings());
    rig.video(370 * FRAME, true).unwrap();
    assert_eq!(rig.core.warnings(), [""; 0]);
}

#[test]
fn a_video_only_stream_without_a_keyframe_gets_a_warning() {
    // SRT sends the headers with keyframes, RTMP before them.
    for has_headers in [false, true] {
        let mut rig = Rig::new(has_headers, false);
        if !has_headers {
            rig.video = Some(rig.core.add_track(rig.epoch, MediaKind::Video, None).unwrap());
        }
        for n in 0..180 {
            rig.now = rig.now.plus_micros(33_333);
            assert_eq!(rig.video(n * FRAME, false).is_ok(), has_headers);
            assert_eq!(rig.core.warnings().len(), usize::from(n > 150), "{n}");
        }
        assert!(rig.core.warnings()[0].contains("no keyframe"));
        rig.core.configure(rig.epoch, rig.video.unwrap(), h264(31)).unwrap();
        rig.run(180, 60, 60);
        assert_eq!(rig.core.warnings(), [""; 0], "a keyframe arrived");
    }
}

#[test]
fn stalled_video_skips_only_its_own_group_numbers() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 120, 60);
    let before = rig.groups("video").last().unwrap().seq();
    for packet in 200..700 {
        rig.now = rig.now.plus_micros(20_000);
        rig.audio(packet * 960).unwrap();
    }
    rig.now = rig.now.plus_micros(10_000);
    rig.video(420 * FRAME, true).unwrap();
    let video = rig.groups("video").last().unwrap().seq();
    assert!(video.0 > before.0 + 1, "audio continued with its own group numbers");
    rig.audio(701 * 960).unwrap();
    assert_eq!(rig.groups("audio").last().unwrap().seq(), video);
    for group in rig.groups("audio").iter().filter(|g| g.final_len().is_some()) {
        let micros = group.end().since(group.header().start).micros();
        assert!((micros + 500_000) / 1_000_000 <= 2, "{micros}");
    }
}

#[test]
fn a_pause_within_a_group_makes_no_segment_longer_than_the_target_duration() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 150, 60);
    // Five seconds are lost, including a keyframe.
    rig.now = rig.now.plus_micros(5_000_000);
    for n in 300..450 {
        rig.now = rig.now.plus_micros(33_333);
        rig.video(n * FRAME, n % 60 == 0 && n > 300).unwrap();
        for packet in [n * 5 / 3, n * 5 / 3 + 1].iter().take(if n % 3 == 1 { 1 } else { 2 }) {
            let _ = rig.audio(packet * 960);
        }
    }
    for name in ["video", "audio"] {
        let groups = rig.groups(name);
        for group in groups.iter().filter(|g| g.final_len().is_some()) {
            let micros = group.end().since(group.header().start).micros();
            assert!((micros + 500_000) / 1_000_000 <= 2, "{name} {}: {micros}", group.seq());
        }
        assert!(groups.last().unwrap().end().micros() > 15_000_000, "it caught up");
    }
    let groups = rig.groups("video");
    let cadences = groups.iter().map(|group| group.header().config.parts.frame_ticks);
    assert_eq!(
        cadences.collect::<Vec<_>>(),
        vec![3_000; groups.len()],
        "the pause does not change the cadence"
    );
}

#[test]
fn a_reconnecting_publisher_resumes_after_a_gap() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 150, 60);
    let old_epoch = rig.epoch;
    assert!(rig.core.halt(rig.epoch));
    rig.core.end_groups();
    assert_eq!(rig.core.broadcast.state(), BroadcastState::Waiting);
    assert!(
        rig.groups("video").last().unwrap().final_len().is_some(),
        "received frames are playable"
    );
    let last = rig.groups("video").last().unwrap().seq();
    let end = rig.groups("video").last().unwrap().end();
    rig.now = rig.now.plus_micros(3_000_000);
    rig.begin(true, true);
    rig.run(0, 130, 60);
    let groups = rig.groups("video");
    let first_new = groups.iter().find(|g| g.header().epoch == rig.epoch).unwrap();
    assert_eq!(first_new.seq().0, last.0 + 3, "two gaps cover the three seconds");
    assert_eq!(first_new.header().discontinuity.0, 0);
    assert!(first_new.header().start.ticks() >= end.ticks() + 2 * 90_000, "the timeline advanced");
    let versions: Vec<_> = groups.iter().map(|g| g.header().config.version.0).collect();
    assert!(versions.iter().all(|v| *v == 0), "the same headers keep their init section");
    assert!(!rig.core.halt(old_epoch), "the old session has no effect");
    assert_eq!(rig.groups("audio").last().unwrap().seq(), groups.last().unwrap().seq());
}

#[test]
fn changed_headers_take_effect_at_a_keyframe_under_a_new_version() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 65, 60);
    let track = rig.video.unwrap();
    rig.core.configure(rig.epoch, track, h264(40)).unwrap();
    rig.now = rig.now.plus_micros(33_333);
    rig.video(65 * FRAME, false).unwrap();
    assert_eq!(rig.groups("video").last().unwrap().len(), 5, "nothing under the wrong headers");
    rig.run(66, 30, 60);
    let last = rig.groups("video").last().unwrap().clone();
    assert_eq!(
        u64::from(last.header().config.version.0),
        last.seq().0,
        "named after its first group"
    );
    assert_eq!(last.header().config.codec, h264(40));
    assert_eq!(last.len(), 30);
}

#[test]
fn a_fenced_session_can_do_nothing() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 30, 60);
    let old = rig.epoch;
    rig.begin(true, false);
    let time = MediaTime::new(0, ClockRate::VIDEO);
    let payload = Bytes::from_static(&[0]);
    let frame = RawFrame { pts: time, dts: time, keyframe: true, capture: None, payload };
    assert!(rig.core.push(old, TrackId(0), frame, rig.now).is_err());
    assert!(rig.core.add_track(old, MediaKind::Audio, None).is_err());
}

#[test]
fn an_oversized_frame_or_excessive_bitrate_is_fatal() {
    let mut rig = Rig::new(true, false);
    let time = MediaTime::new(0, ClockRate::VIDEO);
    let big = |size: usize| RawFrame {
        pts: time,
        dts: time,
        keyframe: true,
        capture: None,
        payload: Bytes::from(vec![0; size]),
    };
    let refused = rig.core.push(rig.epoch, TrackId(0), big(50 << 20), rig.now).unwrap_err();
    assert!(matches!(refused, PushError::FrameTooLarge { .. }) && refused.is_fatal());
    let mut last = Ok(());
    for _ in 0..30 {
        rig.now = rig.now.plus_micros(1_000);
        last = rig.core.push(rig.epoch, TrackId(0), big(1 << 20), rig.now);
        if last.is_err() {
            break;
        }
    }
    let refused = last.unwrap_err();
    assert!(matches!(refused, PushError::Bitrate { .. }) && refused.is_fatal(), "{refused}");
}

#[test]
fn a_hundred_thousand_tiny_frames_stay_within_every_bound() {
    let mut rig = Rig::new(true, false);
    for n in 0..100_000i64 {
        rig.now = rig.now.plus_micros(10);
        let _ = rig.video(n, n == 0);
    }
    for group in rig.groups("video").iter() {
        assert!(group.len() <= BusLimits::default().group_frames);
    }
}

#[test]
fn a_new_publisher_without_audio_ends_the_audio_track() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 120, 60);
    let audio = rig.track("audio");
    rig.core.halt(rig.epoch);
    rig.core.end_groups();
    rig.begin(true, false);
    rig.run(0, 200, 60);
    assert!(audio.is_finished());
    assert_eq!(rig.core.broadcast.tracks().len(), 1);
    assert_eq!(rig.groups("video").last().unwrap().header().epoch, rig.epoch);
}

/// H.264 Main, 640x360, without `max_num_reorder_frames`, as written by NVENC and phones.
fn h264_without_vui() -> Codec {
    let sps = Bytes::from_static(&[0x67, 0x4d, 0, 0x1e, 0xf4, 5, 1, 0x7f, 0xca, 0x80]);
    let pps = Bytes::from_static(&[0x68, 0xce, 0x3c, 0x80]);
    let config = H264Config::from_parameter_sets(vec![sps], vec![pps]).unwrap();
    assert_eq!((config.resolution.height, config.reorder_frames), (360, 8));
    Codec::H264(config)
}

/// PTS and DTS of `count` frames from `from`, in the pattern I, P, B, B, P …
fn b_frames(from: i64, count: i64) -> impl Iterator<Item = (i64, i64)> {
    (0..count).map(move |n| {
        let shown = match n % 3 {
            _ if n == 0 => 0,
            1 => n + 2,
            _ => n - 1,
        };
        (from + shown + 1, from + n)
    })
}

impl Rig {
    /// Publishes frames with these PTS and DTS, in frames at 30 fps; the first is a keyframe.
    fn reordered(&mut self, frames: impl Iterator<Item = (i64, i64)>) {
        for (n, (pts, dts)) in frames.enumerate() {
            self.now = self.now.plus_micros(33_333);
            let time = |frames: i64| MediaTime::new(frames * FRAME, ClockRate::VIDEO);
            let payload = Bytes::from_static(&[0; 100]);
            let (pts, dts) = (time(pts), time(dts));
            let frame = RawFrame { pts, dts, keyframe: n == 0, capture: None, payload };
            self.core.push(self.epoch, self.video.unwrap(), frame, self.now).unwrap();
        }
    }

    fn reorder_frames(&self) -> u8 {
        let groups = self.groups("video");
        match &groups.last().unwrap().header().config.codec {
            Codec::H264(config) => config.reorder_frames,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn undeclared_b_frames_are_detected_from_timestamps() {
    let mut rig = Rig::new(true, false);
    rig.core.configure(rig.epoch, rig.video.unwrap(), h264_without_vui()).unwrap();
    rig.reordered((0..30).map(|n| (n, n)));
    assert_eq!(rig.reorder_frames(), 0, "the times are in order: WebRTC can carry it");
    assert_eq!(rig.core.warnings(), [""; 0]);
    // B-frames appear after all, and take effect at the next keyframe.
    rig.reordered(b_frames(30, 30));
    rig.reordered(b_frames(60, 30));
    assert_eq!(rig.reorder_frames(), 8);
    assert!(rig.core.warnings().iter().any(|text| text.contains("B-frames")));

    let mut rig = Rig::new(true, false);
    rig.core.configure(rig.epoch, rig.video.unwrap(), h264_without_vui()).unwrap();
    rig.reordered(b_frames(0, 30));
    assert_eq!(rig.reorder_frames(), 8, "reordering is detected at once");
    assert!(rig.core.warnings().iter().any(|text| text.contains("B-frames")));
}

#[test]
fn a_group_cut_between_b_frames_does_not_change_the_cadence() {
    let mut rig = Rig::new(true, false);
    // One-second groups fix the target duration; the two-second GOPs that follow are split.
    rig.run(0, 120, 30);
    rig.core.halt(rig.epoch);
    rig.core.end_groups();
    rig.begin(true, false);
    for group in 0..10 {
        rig.reordered(b_frames(1_000 + group * 60, 60));
    }
    let groups = rig.groups("video");
    let second = groups.iter().filter(|group| group.header().epoch == rig.epoch);
    let parts: Vec<_> = second.map(|group| group.header().config.parts).collect();
    assert!(parts.len() >= 18, "the groups are cut");
    assert!(parts.iter().all(|plan| *plan == parts[0]), "{parts:?}");
    for frame in groups.iter().flat_map(|group| (0..group.len()).filter_map(|n| group.frame(n))) {
        assert_eq!(frame.duration.ticks(), FRAME);
    }
}

/// Part durations in percent of their target, without each group's last part.
fn parts_filled(groups: &[Arc<Group>]) -> Vec<i64> {
    let mut filled = Vec::new();
    for group in groups {
        let plan = group.header().config.parts;
        let (mut sum, mut of_group) = (0, Vec::new());
        for frame in (0..group.len()).filter_map(|n| group.frame(n)) {
            sum += frame.duration.ticks();
            if plan.is_full(sum.unsigned_abs()) {
                of_group.push(sum * 100 / i64::from(plan.target_ticks));
                sum = 0;
            }
        }
        if sum == 0 {
            of_group.pop();
        }
        filled.extend(of_group);
    }
    filled
}

#[test]
fn a_camera_that_skips_frames_keeps_its_cadence_and_its_init_section() {
    let mut rig = Rig::new(true, false);
    for group in 0..20i64 {
        for n in 0..60i64 {
            rig.now = rig.now.plus_micros(33_333);
            // Every other group is in low light, with a third of its frames missing.
            if n % 3 != 2 || group % 2 == 0 {
                rig.video((group * 60 + n) * FRAME, n == 0).unwrap();
            }
        }
    }
    let groups = rig.groups("video");
    let first = &groups[0].header().config;
    assert!(groups.iter().all(|group| group.header().config.version == first.version));
    assert!(parts_filled(&groups).iter().all(|percent| (85..=100).contains(percent)));
    for frame in groups.iter().flat_map(|group| (0..group.len()).filter_map(|n| group.frame(n))) {
        assert!(frame.pts.since(frame.dts).ticks() >= 0, "{frame:?}");
    }
}

#[test]
fn a_source_of_an_odd_rate_fills_its_parts() {
    for frame in [11_250, 6_400, 4_100] {
        let mut rig = Rig::new(true, false);
        for n in 0..120 {
            rig.now = rig.now.plus_micros(frame * 100 / 9);
            rig.video(n * frame, n % 30 == 0).unwrap();
        }
        let filled = parts_filled(&rig.groups("video"));
        assert!(filled.len() > 20);
        assert!(filled.iter().all(|percent| (85..=100).contains(percent)), "{frame}: {filled:?}");
    }
}
