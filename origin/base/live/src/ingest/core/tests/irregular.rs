//! Sources that change their frame rate, send frames that must be queued, or pause with video that
//! cannot be repeated.

use super::*;

/// Checks that a browser decodes every frame. It treats a step of more than twice the last frame's
/// duration as a discontinuity, and drops frames up to the next keyframe (Media Source Extensions,
/// coded frame processing).
fn assert_decoded(groups: &[Arc<Group>]) {
    let frames = groups.iter().flat_map(|group| (0..group.len()).filter_map(|n| group.frame(n)));
    let frames: Vec<_> = frames.collect();
    for pair in frames.windows(2) {
        let step = pair[1].dts.since(pair[0].dts).ticks();
        let allowed = 0..=2 * pair[0].duration.ticks();
        assert!(pair[1].keyframe || allowed.contains(&step), "dropped by browsers: {pair:?}");
    }
}

#[test]
fn browsers_keep_decoding_after_a_pause_within_a_group() {
    for pause in [10, 21, 45, 80] {
        let mut rig = Rig::new(true, false);
        rig.run(0, 70, 60);
        rig.now = rig.now.plus_micros(pause * 33_333);
        for n in 70 + pause..300 + pause {
            rig.now = rig.now.plus_micros(33_333);
            rig.video(n * FRAME, (n - pause) % 60 == 0).unwrap();
        }
        let groups = rig.groups("video");
        assert_decoded(&groups);
        let last = groups.last().unwrap();
        let last = last.frame(last.len() - 1).unwrap();
        assert!((0..=9_000).contains(&last.pts.since(last.dts).ticks()), "caught up: {last:?}");
        let mut filled = parts_filled(&groups);
        // The part that fills the pause, if a segment has room for it.
        let longer = filled.extract_if(.., |percent| *percent > 100).count();
        assert_eq!(longer, usize::from(pause < 41), "{pause}");
        assert!(filled.iter().all(|percent| *percent >= 85), "{filled:?}");
    }
}

/// Checks that HLS players always have a frame to show, with gaps of at most `allowed`
/// microseconds.
fn assert_shown_on(groups: &[Arc<Group>], allowed: i64) {
    let shown = groups.iter().flat_map(|group| {
        let config = &group.header().config;
        let frames = (0..group.len()).filter_map(|n| group.frame(n));
        frames.map(|frame| (config.shown_from(frame), frame.duration))
    });
    let shown: Vec<_> = shown.collect();
    for pair in shown.windows(2) {
        assert!(pair[1].0.since(pair[0].0).ticks() > 0, "in order: {pair:?}");
        let nothing = pair[1].0.since(pair[0].0.plus(pair[0].1)).micros();
        assert!(nothing <= allowed, "no frame for {nothing} µs: {pair:?}");
    }
}

#[test]
fn a_static_screen_at_a_low_frame_rate_keeps_up_with_real_time() {
    for per_second in [1, 2, 3, 4] {
        let mut rig = Rig::new(true, false);
        rig.run(0, 120, 60);
        for n in 0..40 * per_second {
            rig.now = rig.now.plus_micros(1_000_000 / per_second);
            let timestamp = 120 * FRAME + n * 90_000 / per_second;
            rig.video(timestamp, n % (4 * per_second) == 0).unwrap();
        }
        let groups = rig.groups("video");
        assert_decoded(&groups);
        assert_shown_on(&groups, 40_000);
        for frame in groups.iter().flat_map(|group| group.frame(group.len() - 1)) {
            let behind = frame.pts.since(frame.dts.plus(frame.duration)).micros();
            assert!((-100_000..=200_000).contains(&behind), "{per_second}: {behind}");
        }
    }
}

impl Rig {
    /// Publishes a frame whose PTS is `by` ticks after its DTS.
    fn video_shown_later(&mut self, dts: i64, by: i64, keyframe: bool) -> Result<(), PushError> {
        let [pts, dts] = [dts + by, dts].map(|ticks| MediaTime::new(ticks, ClockRate::VIDEO));
        let payload = Bytes::from_static(&[0; 100]);
        let frame = RawFrame { pts, dts, keyframe, capture: None, payload };
        self.core.push(self.epoch, self.video.unwrap(), frame, self.now)
    }
}

#[test]
fn frames_skipped_before_each_keyframe_leave_no_gap() {
    // `reordered`: the PTS-DTS offset in frames, as with B-frames. `missing`: frames skipped of 60.
    for (reordered, missing) in [0, 2].iter().flat_map(|n| [21, 30, 41, 59].map(|it| (*n, it))) {
        let mut rig = Rig::new(true, true);
        let mut packet = 0;
        for n in 0..1_800 {
            rig.now = rig.now.plus_micros(33_333);
            if !(300..1_200).contains(&n) || n % 60 < 60 - missing {
                rig.video_shown_later(n * FRAME, reordered * FRAME, n % 60 == 0).unwrap();
            }
            while packet * 960 * 30 < (n + 1) * 48_000 {
                rig.audio(packet * 960).unwrap();
                packet += 1;
            }
        }
        let groups = rig.groups("video");
        assert_decoded(&groups);
        assert_shown_on(&groups, 40_000);
        let lengths = groups.iter().map(|group| group.end().since(group.header().start).micros());
        assert!(
            lengths.clone().all(|micros| micros < 2_500_000),
            "{:?}",
            lengths.collect::<Vec<_>>()
        );
        let cut = groups.iter().filter(|group| !group.header().independent).count();
        assert!(cut <= 1, "{cut} were cut without a keyframe");
        let warnings = rig.core.warnings();
        assert!(warnings.iter().all(|text| text.contains("video pauses")), "{warnings:?}");
    }
}

#[test]
fn an_initially_static_screen_does_not_get_a_slow_cadence() {
    // The frame rate declared in the headers, if any.
    for declared in [None, Some(FrameRate { num: 1, den: 1 })] {
        let mut rig = Rig::new(true, false);
        let Codec::H264(config) = h264(31) else { unreachable!() };
        let codec = Codec::H264(H264Config { frame_rate: declared, ..config });
        rig.core.configure(rig.epoch, rig.video.unwrap(), codec).unwrap();
        if declared.is_none() {
            rig.core.set_keyframes_on_request(rig.epoch);
        }
        for n in 0..4 {
            rig.now = rig.now.plus_micros(1_000_000);
            rig.video(n * 90_000, n % 2 == 0).unwrap();
        }
        rig.run(120, 900, 60);
        let groups = rig.groups("video");
        let lengths = groups.iter().skip(3).map(|group| group.end().since(group.header().start));
        let lengths: Vec<_> = lengths.map(|length| length.micros() / 1_000).collect();
        let regular = lengths.iter().filter(|ms| (1_900..2_100).contains(*ms)).count();
        assert!(lengths.len() <= regular + 4 && regular >= 11, "{declared:?}: {lengths:?}");
        let last = groups.last().unwrap();
        let last = last.frame(last.len() - 1).unwrap();
        let ahead = last.pts.since(last.dts).micros();
        assert!((0..100_000).contains(&ahead), "{declared:?}: {ahead}");
    }
}

#[test]
fn irregular_screen_share_frames_are_presented_in_order() {
    let mut state = 11u64;
    let mut random = move |below: u64| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % below
    };
    let mut rig = Rig::new(true, false);
    rig.run(0, 70, 60);
    let (mut at, mut keyframe) = (70, 60);
    while at < 9_000 {
        // Typing, scrolling and idle periods.
        let step = [1, 2, 6, 7, 30][random(5) as usize] + i64::from(random(9) == 0) * 30;
        at += step;
        rig.now = rig.now.plus_micros(step * 33_333);
        let is_due = at - keyframe >= 60;
        keyframe = if is_due { at } else { keyframe };
        rig.video(at * FRAME, is_due).unwrap();
    }
    let groups = rig.groups("video");
    assert_decoded(&groups);
    assert_shown_on(&groups, 3_000_000);
    let lengths = groups.iter().map(|group| group.end().since(group.header().start).seconds());
    assert!(lengths.clone().all(|seconds| seconds < 2.5), "{:?}", lengths.collect::<Vec<_>>());
    let cut = groups.iter().filter(|group| !group.header().independent).count();
    // A group that starts two seconds before its keyframe has no room for the whole GOP.
    assert!(cut * 2 < groups.len(), "{cut} of {} were cut without a keyframe", groups.len());
}

#[test]
fn a_keyframe_is_requested_in_time_but_not_just_before_the_encoders_own() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 120, 60);
    for after in [0, 50_000, 200_000] {
        let now = rig.now.plus_micros(after);
        assert!(!rig.core.keyframe_due(rig.epoch, now), "the encoder's own keyframe is imminent");
    }
    // A static screen at 1 fps: the keyframe fills the second before it.
    for (at, is_keyframe) in [(150, false), (180, false), (210, true), (240, false)] {
        rig.now = rig.now.plus_micros(1_000_000);
        rig.video(at * FRAME, is_keyframe).unwrap();
    }
    let soon = rig.now.plus_micros(40_000);
    assert!(rig.core.keyframe_due(rig.epoch, soon), "the segment is two seconds long");
}

#[test]
fn durations_stay_positive_when_the_timeline_runs_ahead() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 61, 60);
    let mut at = 60;
    // An animation for two groups, then scrolling, then a pause.
    for (step, count) in [(3, 40), (1, 30), (12, 1), (1, 100)] {
        for _ in 0..count {
            at += step;
            rig.now = rig.now.plus_micros(step * 33_333);
            rig.video(at * FRAME, at % 60 < step).unwrap();
        }
    }
    let groups = rig.groups("video");
    let frames = groups.iter().flat_map(|group| (0..group.len()).filter_map(|n| group.frame(n)));
    assert!(frames.map(|frame| frame.duration.ticks()).all(|ticks| ticks > 0));
    assert_decoded(&groups);
}

#[test]
fn audio_waiting_for_video_is_released_on_timeout_or_a_full_queue() {
    // Timestamps that barely advance; 2.5 ms packets; large packets within half a second.
    for (count, ticks, micros, size, header) in
        [(60, 48, 100_000, 3, 0xe0), (1_100, 120, 2_500, 3, 0xe0), (17, 960, 20_000, 1 << 20, 0xf8)]
    {
        let mut rig = Rig::new(true, true);
        let mut data = vec![0; size];
        data[0] = header;
        for n in 0..count {
            rig.now = rig.now.plus_micros(micros);
            let time = MediaTime::new(n * ticks, ClockRate::OPUS);
            rig.push(rig.audio.unwrap(), time, true, &data);
        }
        let frames = rig.groups("audio").iter().map(|group| i64::from(group.len())).sum::<i64>();
        assert_eq!(frames, count, "no frame is lost");
    }
}

#[test]
fn audio_stays_in_sync_when_its_packet_duration_changes() {
    let (short, long): (&[u8], &[u8]) = (&[0xf8, 0, 0], &[0x18, 0, 0]);
    for (first, then) in [((long, 2_880), (short, 960)), ((short, 960), (long, 2_880))] {
        let mut rig = Rig::new(false, true);
        let mut timestamp = 0;
        while timestamp < 60 * 48_000 {
            let (packet, ticks) = if timestamp < 2_880 { first } else { then };
            rig.now = rig.now.plus_micros(ticks * 1_000 / 48);
            rig.push(rig.audio.unwrap(), MediaTime::new(timestamp, ClockRate::OPUS), true, packet);
            timestamp += ticks;
        }
        let groups = rig.groups("audio");
        let last = groups.last().unwrap();
        let ahead = last.end().micros() - rig.now.micros_since(rig.core.zero.unwrap());
        assert!((0..100_000).contains(&ahead), "{ahead} after a minute");
        let filled = parts_filled(&groups[2..]);
        assert!(filled.len() > 50);
        assert!(filled.iter().all(|percent| (85..=100).contains(percent)), "{filled:?}");
    }
}

#[test]
fn joining_a_long_gop_between_keyframes_does_not_split_later_groups() {
    let mut rig = Rig::new(true, true);
    let mut packet = 0;
    // Audio stops waiting for video, whose next keyframe is 8 s away.
    for n in 0..180 {
        rig.now = rig.now.plus_micros(33_333);
        rig.video(n * FRAME, false).unwrap();
        while packet * 960 * 30 < (n + 1) * 48_000 {
            rig.audio(packet * 960).unwrap();
            packet += 1;
        }
    }
    assert!(!rig.groups("audio").is_empty() && rig.groups("video").is_empty());
    rig.run(180, 900, 250);
    let groups = rig.groups("video");
    assert!(groups.len() >= 3);
    assert!(groups.iter().all(|group| group.header().independent), "no group was cut");
}

#[test]
fn the_target_duration_is_known_at_once_only_with_keyframes_on_request() {
    for (on_request, gop, targets) in
        [(true, 60, (Some(2), Some(2))), (false, 250, (None, Some(8)))]
    {
        let mut rig = Rig::new(true, false);
        if on_request {
            rig.core.set_keyframes_on_request(rig.epoch);
        }
        rig.run(0, 760, gop);
        let groups = rig.groups("video");
        let target = |at: usize| groups[at].header().target_duration_s;
        assert_eq!((target(0), target(groups.len() - 1)), targets);
        assert!(groups.iter().all(|group| group.header().independent), "no group was cut");
    }
}
