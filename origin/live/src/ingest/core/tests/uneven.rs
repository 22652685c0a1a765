//! Sources that pause, change their frame rate, or send frames that must be queued.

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
fn browsers_decode_on_after_a_pause_within_a_group() {
    for pause in [10, 21, 45, 80] {
        let mut bed = Bed::new(true, false);
        bed.run(0, 70, 60);
        bed.now = bed.now.plus_micros(pause * 33_333);
        for n in 70 + pause..300 + pause {
            bed.now = bed.now.plus_micros(33_333);
            bed.video(n * FRAME, (n - pause) % 60 == 0).unwrap();
        }
        let groups = bed.groups("video");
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
        assert!(nothing <= allowed, "no picture for {nothing} µs: {pair:?}");
    }
}

#[test]
fn a_still_screen_of_few_frames_a_second_keeps_up_with_the_time() {
    for per_second in [1, 2, 3, 4] {
        let mut bed = Bed::new(true, false);
        bed.run(0, 120, 60);
        for n in 0..40 * per_second {
            bed.now = bed.now.plus_micros(1_000_000 / per_second);
            let stamp = 120 * FRAME + n * 90_000 / per_second;
            bed.video(stamp, n % (4 * per_second) == 0).unwrap();
        }
        let groups = bed.groups("video");
        assert_decoded(&groups);
        assert_shown_on(&groups, 40_000);
        for frame in groups.iter().flat_map(|group| group.frame(group.len() - 1)) {
            let behind = frame.pts.since(frame.dts.plus(frame.duration)).micros();
            assert!((-100_000..=200_000).contains(&behind), "{per_second}: {behind}");
        }
    }
}

impl Bed {
    /// Publishes a frame whose PTS is `by` ticks after its DTS.
    fn video_shown_later(&mut self, dts: i64, by: i64, keyframe: bool) -> Result<(), PushError> {
        let [pts, dts] = [dts + by, dts].map(|ticks| MediaTime::new(ticks, ClockRate::VIDEO));
        let payload = Bytes::from_static(&[0; 100]);
        let frame = RawFrame { pts, dts, keyframe, capture: None, payload };
        self.core.push(self.epoch, self.video.unwrap(), frame, self.now)
    }
}

#[test]
fn an_encoder_that_leaves_pictures_out_before_each_keyframe_leaves_no_hole() {
    // `reordered`: the PTS-DTS offset in frames, as with B-frames. `missing`: frames skipped of 60.
    for (reordered, missing) in [0, 2].iter().flat_map(|n| [21, 30, 41, 59].map(|it| (*n, it))) {
        let mut bed = Bed::new(true, true);
        let mut sound = 0;
        for n in 0..1_800 {
            bed.now = bed.now.plus_micros(33_333);
            if !(300..1_200).contains(&n) || n % 60 < 60 - missing {
                bed.video_shown_later(n * FRAME, reordered * FRAME, n % 60 == 0).unwrap();
            }
            while sound * 960 * 30 < (n + 1) * 48_000 {
                bed.audio(sound * 960).unwrap();
                sound += 1;
            }
        }
        let groups = bed.groups("video");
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
        assert!(bed.core.warnings().is_empty(), "{:?}", bed.core.warnings());
    }
}

#[test]
fn a_screen_that_is_still_at_first_is_not_taken_for_slow() {
    // The frame rate declared in the headers, if any.
    for declared in [None, Some(FrameRate { num: 1, den: 1 })] {
        let mut bed = Bed::new(true, false);
        let Codec::H264(config) = h264(31) else { unreachable!() };
        let codec = Codec::H264(H264Config { frame_rate: declared, ..config });
        bed.core.configure(bed.epoch, bed.video.unwrap(), codec).unwrap();
        if declared.is_none() {
            bed.core.set_keyframes_on_request(bed.epoch);
        }
        for n in 0..4 {
            bed.now = bed.now.plus_micros(1_000_000);
            bed.video(n * 90_000, n % 2 == 0).unwrap();
        }
        bed.run(120, 900, 60);
        let groups = bed.groups("video");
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
fn pictures_of_a_shared_screen_are_shown_in_order_however_they_come() {
    let mut state = 11u64;
    let mut random = move |below: u64| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % below
    };
    let mut bed = Bed::new(true, false);
    bed.run(0, 70, 60);
    let (mut at, mut keyframe) = (70, 60);
    while at < 9_000 {
        // Typing, scrolling and idle periods.
        let step = [1, 2, 6, 7, 30][random(5) as usize] + i64::from(random(9) == 0) * 30;
        at += step;
        bed.now = bed.now.plus_micros(step * 33_333);
        let is_due = at - keyframe >= 60;
        keyframe = if is_due { at } else { keyframe };
        bed.video(at * FRAME, is_due).unwrap();
    }
    let groups = bed.groups("video");
    assert_decoded(&groups);
    assert_shown_on(&groups, 3_000_000);
    let lengths = groups.iter().map(|group| group.end().since(group.header().start).seconds());
    assert!(lengths.clone().all(|seconds| seconds < 2.5), "{:?}", lengths.collect::<Vec<_>>());
    let cut = groups.iter().filter(|group| !group.header().independent).count();
    // A group that starts two seconds before its keyframe has no room for the whole GOP.
    assert!(cut * 2 < groups.len(), "{cut} of {} were cut without a keyframe", groups.len());
}

#[test]
fn a_keyframe_is_asked_for_in_time_and_not_just_before_the_encoders_own() {
    let mut bed = Bed::new(true, false);
    bed.run(0, 120, 60);
    for after in [0, 50_000, 200_000] {
        let now = bed.now.plus_micros(after);
        assert!(!bed.core.keyframe_due(bed.epoch, now), "the encoder's own is on its way");
    }
    // A static screen at 1 fps: the keyframe fills the second before it.
    for (at, is_keyframe) in [(150, false), (180, false), (210, true), (240, false)] {
        bed.now = bed.now.plus_micros(1_000_000);
        bed.video(at * FRAME, is_keyframe).unwrap();
    }
    let soon = bed.now.plus_micros(40_000);
    assert!(bed.core.keyframe_due(bed.epoch, soon), "the segment is two seconds long");
}

#[test]
fn a_picture_lasts_for_some_time_though_the_timeline_has_run_ahead() {
    let mut bed = Bed::new(true, false);
    bed.run(0, 61, 60);
    let mut at = 60;
    // An animation for two groups, then scrolling, then a pause.
    for (step, count) in [(3, 40), (1, 30), (12, 1), (1, 100)] {
        for _ in 0..count {
            at += step;
            bed.now = bed.now.plus_micros(step * 33_333);
            bed.video(at * FRAME, at % 60 < step).unwrap();
        }
    }
    let groups = bed.groups("video");
    let frames = groups.iter().flat_map(|group| (0..group.len()).filter_map(|n| group.frame(n)));
    assert!(frames.map(|frame| frame.duration.ticks()).all(|ticks| ticks > 0));
    assert_decoded(&groups);
}

#[test]
fn sound_that_waits_for_announced_video_goes_on_when_time_or_room_is_up() {
    let celt = [0xe0, 0, 0];
    // Timestamps that barely advance; 2.5 ms packets; large packets within half a second.
    for (count, ticks, micros, size) in
        [(60, 48, 100_000, 3), (1_100, 120, 2_500, 3), (17, 960, 20_000, 1 << 20)]
    {
        let mut bed = Bed::new(true, true);
        let mut data = vec![0; size];
        data[..3].copy_from_slice(&celt);
        for n in 0..count {
            bed.now = bed.now.plus_micros(micros);
            let time = MediaTime::new(n * ticks, ClockRate::OPUS);
            bed.push(bed.audio.unwrap(), time, true, &data);
        }
        let frames = bed.groups("audio").iter().map(|group| i64::from(group.len())).sum::<i64>();
        assert_eq!(frames, count, "all that came is there");
    }
}

#[test]
fn sound_keeps_the_time_when_its_packets_change_their_length() {
    let (short, long): (&[u8], &[u8]) = (&[0xf8, 0, 0], &[0x18, 0, 0]);
    for (first, then) in [((long, 2_880), (short, 960)), ((short, 960), (long, 2_880))] {
        let mut bed = Bed::new(false, true);
        let mut stamp = 0;
        while stamp < 60 * 48_000 {
            let (packet, ticks) = if stamp < 2_880 { first } else { then };
            bed.now = bed.now.plus_micros(ticks * 1_000 / 48);
            bed.push(bed.audio.unwrap(), MediaTime::new(stamp, ClockRate::OPUS), true, packet);
            stamp += ticks;
        }
        let groups = bed.groups("audio");
        let last = groups.last().unwrap();
        let ahead = last.end().micros() - bed.now.micros_since(bed.core.zero.unwrap());
        assert!((0..100_000).contains(&ahead), "{ahead} after a minute");
        let filled = parts_filled(&groups[2..]);
        assert!(filled.len() > 50);
        assert!(filled.iter().all(|percent| (85..=100).contains(percent)), "{filled:?}");
    }
}

#[test]
fn an_encoder_with_long_groups_that_is_joined_between_keyframes_is_not_cut_for_good() {
    let mut bed = Bed::new(true, true);
    let mut sound = 0;
    // Audio stops waiting for video, whose next keyframe is 8 s away.
    for n in 0..180 {
        bed.now = bed.now.plus_micros(33_333);
        bed.video(n * FRAME, false).unwrap();
        while sound * 960 * 30 < (n + 1) * 48_000 {
            bed.audio(sound * 960).unwrap();
            sound += 1;
        }
    }
    assert!(!bed.groups("audio").is_empty() && bed.groups("video").is_empty());
    bed.run(180, 900, 250);
    let groups = bed.groups("video");
    assert!(groups.len() >= 3);
    assert!(groups.iter().all(|group| group.header().independent), "no group was cut");
}

#[test]
fn only_a_publisher_that_makes_keyframes_when_asked_is_known_from_its_first_group() {
    for (on_request, gop, targets) in
        [(true, 60, (Some(2), Some(2))), (false, 250, (None, Some(8)))]
    {
        let mut bed = Bed::new(true, false);
        if on_request {
            bed.core.set_keyframes_on_request(bed.epoch);
        }
        bed.run(0, 760, gop);
        let groups = bed.groups("video");
        let target = |at: usize| groups[at].header().target_duration_s;
        assert_eq!((target(0), target(groups.len() - 1)), targets);
        assert!(groups.iter().all(|group| group.header().independent), "no group was cut");
    }
}
