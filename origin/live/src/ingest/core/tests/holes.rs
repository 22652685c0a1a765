//! Outages within one publisher session.

use super::*;

/// The group and discontinuity numbers of a track's groups.
fn numbered(bed: &Bed, name: &str) -> Vec<(u64, u64)> {
    let groups = bed.groups(name);
    groups.iter().map(|group| (group.seq().0, group.header().discontinuity.0)).collect()
}

#[test]
fn a_hole_in_all_tracks_is_a_discontinuity_which_sound_and_picture_share() {
    let mut bed = Bed::new(true, true);
    bed.run(0, 130, 60);
    bed.now = bed.now.plus_micros(3_000_000);
    // The link recovers after three seconds. The keyframe must be requested, so audio arrives
    // first.
    for sound in 366..376 {
        bed.now = bed.now.plus_micros(20_000);
        bed.audio(sound * 960).unwrap();
    }
    bed.run(226, 130, 60);
    let expected = [(0, 0), (1, 0), (2, 0), (3, 1), (4, 1), (5, 1)];
    assert_eq!(numbered(&bed, "video"), expected);
    assert_eq!(numbered(&bed, "audio"), expected);
    for (video, audio) in bed.groups("video").iter().zip(bed.groups("audio").iter()) {
        for group in [video, audio] {
            let length = group.end().since(group.header().start).micros();
            assert!(length <= 2_100_000, "no group has the hole in it: {length}");
        }
        let apart = audio.header().start.micros() - video.frame(0).unwrap().pts.micros();
        assert!(apart.abs() <= 20_000, "{apart}");
    }
}

#[test]
fn a_picture_of_which_nothing_is_missing_goes_on_in_its_group() {
    // The link is down for 700 ms; video is retransmitted, audio is not.
    let mut bed = Bed::new(true, true);
    bed.run(0, 90, 60);
    bed.now = bed.now.plus_micros(700_000);
    let mut sound = 111 * 5 / 3;
    for _ in 0..3 {
        bed.audio(sound * 960).unwrap();
        sound += 1;
    }
    for n in 90..240 {
        if n >= 111 {
            bed.now = bed.now.plus_micros(33_333);
            sound_up_to(&mut bed, &mut sound, n);
        }
        bed.video(n * FRAME, n % 60 == 0).unwrap();
    }
    let expected = [(0, 0), (1, 0), (2, 0), (3, 0)];
    assert_eq!(numbered(&bed, "video"), expected);
    assert_eq!(numbered(&bed, "audio"), expected);
}

#[test]
fn a_hole_in_sound_alone_is_a_discontinuity() {
    let mut bed = Bed::new(false, true);
    bed.run(0, 90, 60);
    bed.now = bed.now.plus_micros(700_000);
    bed.run(111, 30, 60);
    assert_eq!(numbered(&bed, "audio"), [(0, 0), (1, 0), (2, 1)]);
}

#[test]
fn sound_goes_on_alone_when_the_picture_does_not_come_back_after_a_hole() {
    let mut bed = Bed::new(true, true);
    bed.run(0, 90, 60);
    let before = bed.groups("audio").iter().map(|group| group.len()).sum::<u32>();
    bed.now = bed.now.plus_micros(3_000_000);
    for sound in 300..360 {
        bed.now = bed.now.plus_micros(20_000);
        bed.audio(sound * 960).unwrap();
    }
    let after = bed.groups("audio").iter().map(|group| group.len()).sum::<u32>();
    assert_eq!(after - before, 60, "none is lost");
    assert_eq!(numbered(&bed, "audio").last(), Some(&(2, 1)));
}

#[test]
fn a_picture_that_stands_still_and_goes_on_without_a_keyframe_stays_in_its_group() {
    let mut bed = Bed::new(true, false);
    bed.run(0, 35, 600);
    bed.now = bed.now.plus_micros(700_000);
    for n in 56..70 {
        bed.now = bed.now.plus_micros(33_333);
        bed.video(n * FRAME, false).unwrap();
    }
    assert_eq!(numbered(&bed, "video"), [(0, 0)]);
}

#[test]
fn a_hole_after_which_no_keyframe_comes_is_a_discontinuity_all_the_same() {
    // SRT continues without a keyframe. The outage may be shorter or longer than a group.
    for dead in [21, 66, 105] {
        let mut bed = Bed::new(true, true);
        bed.run(0, 95, 60);
        bed.now = bed.now.plus_micros(dead * 33_333);
        let mut sound = (95 + dead) * 5 / 3;
        for n in 95 + dead..330 {
            bed.now = bed.now.plus_micros(33_333);
            bed.video(n * FRAME, n % 60 == 0).unwrap();
            while sound * 960 * 30 < (n + 1) * 48_000 {
                bed.audio(sound * 960).unwrap();
                sound += 1;
            }
        }
        let (video, audio) = (numbered(&bed, "video"), numbered(&bed, "audio"));
        assert_eq!(video, audio, "{dead}");
        assert_eq!(video.last().map(|(_, of)| *of), Some(1), "{dead}: one hole, one discontinuity");
        for pair in bed.groups("video").windows(2) {
            let hole = pair[1].header().start.since(pair[0].end()).micros();
            let marked = pair[1].header().discontinuity != pair[0].header().discontinuity;
            assert!(marked || hole < 200_000, "{dead}: {hole}");
        }
    }
}

#[test]
fn slow_pictures_and_silent_microphones_make_no_discontinuity() {
    for (video, step_micros) in [(true, 1_000_000), (true, 500_000), (false, 400_000)] {
        let mut bed = Bed::new(video, !video);
        bed.run(0, 60, 60);
        for n in 1..40 {
            bed.now = bed.now.plus_micros(step_micros);
            let at = MediaTime::new(2_000_000 + n * step_micros, ClockRate::MICROS);
            if video {
                bed.video(at.to_rate(ClockRate::VIDEO).ticks(), n % 4 == 2).unwrap();
            } else {
                bed.audio(at.to_rate(ClockRate::OPUS).ticks()).unwrap();
            }
        }
        let name = if video { "video" } else { "audio" };
        assert!(numbered(&bed, name).iter().all(|(_, of)| *of == 0), "{step_micros}");
    }
}

#[test]
fn sound_that_was_behind_its_picture_before_a_hole_goes_on_in_the_new_discontinuity() {
    let mut bed = Bed::new(true, true);
    bed.run(0, 60, 60);
    // The next keyframe has arrived, but the matching audio has not.
    bed.now = bed.now.plus_micros(33_333);
    bed.video(60 * FRAME, true).unwrap();
    bed.now = bed.now.plus_micros(2_000_000);
    for sound in 202..270 {
        bed.now = bed.now.plus_micros(20_000);
        bed.audio(sound * 960).unwrap();
    }
    bed.run(160, 60, 60);
    assert_eq!(numbered(&bed, "audio"), [(0, 0), (2, 1), (3, 1)]);
    assert_eq!(numbered(&bed, "video"), [(0, 0), (1, 0), (3, 1)]);
}

/// Publishes 20 ms audio packets up to the end of video frame `n`.
fn sound_up_to(bed: &mut Bed, sound: &mut i64, n: i64) {
    while *sound * 960 * 30 < (n + 1) * 48_000 {
        bed.audio(*sound * 960).unwrap();
        *sound += 1;
    }
}

/// The largest PTS-DTS offset, in microseconds.
fn ahead(bed: &Bed, name: &str) -> i64 {
    let groups = bed.groups(name);
    let frames = groups.iter().flat_map(|group| (0..group.len()).filter_map(|n| group.frame(n)));
    frames.map(|frame| frame.pts.since(frame.dts).micros()).max().unwrap()
}

#[test]
fn a_camera_without_sound_that_was_away_for_long_is_shown_in_time_though_no_keyframe_comes() {
    for from in (60..120).step_by(7) {
        let mut bed = Bed::new(true, false);
        bed.run(0, from, 60);
        bed.now = bed.now.plus_micros(10_000_000);
        for n in from + 300..from + 500 {
            bed.now = bed.now.plus_micros(33_333);
            bed.video(n * FRAME, n % 60 == 0).unwrap();
        }
        assert!(ahead(&bed, "video") <= 250_000, "{from}: {}", ahead(&bed, "video"));
        assert_eq!(numbered(&bed, "video").last().unwrap().1, 1, "{from}");
    }
}

#[test]
fn a_picture_that_comes_back_long_after_its_sound_joins_it_in_the_new_discontinuity() {
    let mut bed = Bed::new(true, true);
    bed.run(0, 126, 60);
    bed.now = bed.now.plus_micros(3_000_000);
    let mut sound = 216 * 5 / 3;
    for n in 216..400 {
        bed.now = bed.now.plus_micros(33_333);
        sound_up_to(&mut bed, &mut sound, n);
        // Video resumes more than a second later, in mid-GOP.
        if n >= 249 {
            bed.video(n * FRAME, n % 60 == 0).unwrap();
        }
    }
    assert!(ahead(&bed, "video") <= 250_000, "{}", ahead(&bed, "video"));
    let of = |name: &str| {
        let groups = bed.groups(name);
        let after = groups.iter().filter(|group| group.header().start.micros() > 6_000_000);
        after.map(|group| group.header().discontinuity.0).collect::<Vec<_>>()
    };
    assert!(of("video").iter().chain(&of("audio")).all(|of| *of == 1), "{:?}", of("video"));
}

#[test]
fn sound_and_a_layer_keep_the_same_groups_while_the_layer_that_led_stays_away() {
    for dead in [18, 30, 45, 75] {
        let mut bed = Bed::new(true, true);
        let lower = bed.layer();
        let mut sound = 0;
        for n in 0..640 {
            bed.now = bed.now.plus_micros(33_333);
            if (219..219 + dead).contains(&n) {
                sound = (n + 1) * 5 / 3;
                continue;
            }
            sound_up_to(&mut bed, &mut sound, n);
            let since_back = n - 219 - dead;
            if !(0..240).contains(&since_back) {
                bed.video(n * FRAME, n % 60 == 0 || since_back == 240).unwrap();
            }
            if !(0..5).contains(&since_back) {
                let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
                bed.push(lower, time, n % 60 == 0 || since_back == 5, &[0; 10]);
            }
        }
        for name in ["audio", "video-360p"] {
            for pair in bed.groups(name).windows(2) {
                let skipped = pair[1].seq().0 - pair[0].seq().0 - 1;
                let missing = pair[1].header().start.since(pair[0].end()).micros();
                let marked = pair[1].header().discontinuity != pair[0].header().discontinuity;
                assert!(skipped == 0 || marked || missing > 400_000, "{dead}, {name}: {pair:?}");
            }
        }
    }
}

#[test]
fn sound_that_stops_for_long_while_the_picture_goes_on_comes_back_on_its_track() {
    let mut bed = Bed::new(true, true);
    bed.run(0, 120, 60);
    let (audio, track) = (bed.audio.take(), bed.track("audio"));
    bed.run(120, 900, 60);
    bed.audio = audio;
    bed.run(1_020, 120, 60);
    assert!(!track.is_finished(), "who listens by WebRTC hears it again");
    let (video, audio) = (bed.groups("video"), track.window());
    for (video, audio) in video.iter().rev().zip(audio.iter().rev()).take(2) {
        assert_eq!(audio.seq(), video.seq());
        let apart = audio.header().start.micros() - video.frame(0).unwrap().pts.micros();
        assert!(apart.abs() <= 20_000, "{apart}");
    }
}
