//! Outages within one publisher session.

use super::*;

/// The group and discontinuity numbers of a track's groups.
fn numbered(rig: &Rig, name: &str) -> Vec<(u64, u64)> {
    let groups = rig.groups(name);
    groups.iter().map(|group| (group.seq().0, group.header().discontinuity.0)).collect()
}

#[test]
fn an_outage_is_one_discontinuity_for_audio_and_video() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 130, 60);
    rig.now = rig.now.plus_micros(3_000_000);
    // The link recovers after three seconds. The keyframe must be requested, so audio arrives
    // first.
    for packet in 366..376 {
        rig.now = rig.now.plus_micros(20_000);
        rig.audio(packet * 960).unwrap();
    }
    rig.run(226, 130, 60);
    let expected = [(0, 0), (1, 0), (2, 0), (3, 1), (4, 1), (5, 1)];
    assert_eq!(numbered(&rig, "video"), expected);
    assert_eq!(numbered(&rig, "audio"), expected);
    for (video, audio) in rig.groups("video").iter().zip(rig.groups("audio").iter()) {
        for group in [video, audio] {
            let length = group.end().since(group.header().start).micros();
            assert!(length <= 2_100_000, "no group spans the outage: {length}");
        }
        let apart = audio.header().start.micros() - video.frame(0).unwrap().pts.micros();
        assert!(apart.abs() <= 20_000, "{apart}");
    }
}

#[test]
fn fully_retransmitted_video_continues_its_group() {
    // The link is down for 700 ms; video is retransmitted, audio is not.
    let mut rig = Rig::new(true, true);
    rig.run(0, 90, 60);
    rig.now = rig.now.plus_micros(700_000);
    let mut packet = 111 * 5 / 3;
    for _ in 0..3 {
        rig.audio(packet * 960).unwrap();
        packet += 1;
    }
    for n in 90..240 {
        if n >= 111 {
            rig.now = rig.now.plus_micros(33_333);
            audio_up_to(&mut rig, &mut packet, n);
        }
        rig.video(n * FRAME, n % 60 == 0).unwrap();
    }
    let expected = [(0, 0), (1, 0), (2, 0), (3, 0)];
    assert_eq!(numbered(&rig, "video"), expected);
    assert_eq!(numbered(&rig, "audio"), expected);
}

#[test]
fn an_outage_of_an_audio_only_stream_is_a_discontinuity() {
    let mut rig = Rig::new(false, true);
    rig.run(0, 90, 60);
    rig.now = rig.now.plus_micros(700_000);
    rig.run(111, 30, 60);
    assert_eq!(numbered(&rig, "audio"), [(0, 0), (1, 0), (2, 1)]);
}

#[test]
fn audio_continues_alone_when_video_does_not_resume_after_an_outage() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 90, 60);
    let before = rig.groups("audio").iter().map(|group| group.len()).sum::<u32>();
    rig.now = rig.now.plus_micros(3_000_000);
    for packet in 300..360 {
        rig.now = rig.now.plus_micros(20_000);
        rig.audio(packet * 960).unwrap();
    }
    let after = rig.groups("audio").iter().map(|group| group.len()).sum::<u32>();
    assert_eq!(after - before, 60, "none is lost");
    assert_eq!(numbered(&rig, "audio").last(), Some(&(2, 1)));
}

#[test]
fn video_that_freezes_and_resumes_without_a_keyframe_stays_in_its_group() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 35, 600);
    rig.now = rig.now.plus_micros(700_000);
    for n in 56..70 {
        rig.now = rig.now.plus_micros(33_333);
        rig.video(n * FRAME, false).unwrap();
    }
    assert_eq!(numbered(&rig, "video"), [(0, 0)]);
}

#[test]
fn an_outage_is_a_discontinuity_even_without_a_keyframe_after_it() {
    // SRT continues without a keyframe. The outage may be shorter or longer than a group.
    for dead in [21, 66, 105] {
        let mut rig = Rig::new(true, true);
        rig.run(0, 95, 60);
        rig.now = rig.now.plus_micros(dead * 33_333);
        let mut packet = (95 + dead) * 5 / 3;
        for n in 95 + dead..330 {
            rig.now = rig.now.plus_micros(33_333);
            rig.video(n * FRAME, n % 60 == 0).unwrap();
            while packet * 960 * 30 < (n + 1) * 48_000 {
                rig.audio(packet * 960).unwrap();
                packet += 1;
            }
        }
        let (video, audio) = (numbered(&rig, "video"), numbered(&rig, "audio"));
        assert_eq!(video, audio, "{dead}");
        assert_eq!(
            video.last().map(|(_, of)| *of),
            Some(1),
            "{dead}: one outage, one discontinuity"
        );
        for pair in rig.groups("video").windows(2) {
            let gap = pair[1].header().start.since(pair[0].end()).micros();
            let marked = pair[1].header().discontinuity != pair[0].header().discontinuity;
            assert!(marked || gap < 200_000, "{dead}: {gap}");
        }
    }
}

#[test]
fn low_frame_rates_and_silent_microphones_cause_no_discontinuity() {
    for (video, step_micros) in [(true, 1_000_000), (true, 500_000), (false, 400_000)] {
        let mut rig = Rig::new(video, !video);
        rig.run(0, 60, 60);
        for n in 1..40 {
            rig.now = rig.now.plus_micros(step_micros);
            let at = MediaTime::new(2_000_000 + n * step_micros, ClockRate::MICROS);
            if video {
                rig.video(at.to_rate(ClockRate::VIDEO).ticks(), n % 4 == 2).unwrap();
            } else {
                rig.audio(at.to_rate(ClockRate::OPUS).ticks()).unwrap();
            }
        }
        let name = if video { "video" } else { "audio" };
        assert!(numbered(&rig, name).iter().all(|(_, of)| *of == 0), "{step_micros}");
    }
}

#[test]
fn audio_that_lagged_before_an_outage_resumes_in_the_new_discontinuity() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 60, 60);
    // The next keyframe has arrived, but the matching audio has not.
    rig.now = rig.now.plus_micros(33_333);
    rig.video(60 * FRAME, true).unwrap();
    rig.now = rig.now.plus_micros(2_000_000);
    for packet in 202..270 {
        rig.now = rig.now.plus_micros(20_000);
        rig.audio(packet * 960).unwrap();
    }
    rig.run(160, 60, 60);
    assert_eq!(numbered(&rig, "audio"), [(0, 0), (2, 1), (3, 1)]);
    assert_eq!(numbered(&rig, "video"), [(0, 0), (1, 0), (3, 1)]);
}

/// Publishes 20 ms audio packets up to the end of video frame `n`.
fn audio_up_to(rig: &mut Rig, packet: &mut i64, n: i64) {
    while *packet * 960 * 30 < (n + 1) * 48_000 {
        rig.audio(*packet * 960).unwrap();
        *packet += 1;
    }
}

/// The largest PTS-DTS offset, in microseconds.
fn ahead(rig: &Rig, name: &str) -> i64 {
    let groups = rig.groups(name);
    let frames = groups.iter().flat_map(|group| (0..group.len()).filter_map(|n| group.frame(n)));
    frames.map(|frame| frame.pts.since(frame.dts).micros()).max().unwrap()
}

#[test]
fn a_video_only_stream_catches_up_after_a_long_outage_without_a_keyframe() {
    for from in (60..120).step_by(7) {
        let mut rig = Rig::new(true, false);
        rig.run(0, from, 60);
        rig.now = rig.now.plus_micros(10_000_000);
        for n in from + 300..from + 500 {
            rig.now = rig.now.plus_micros(33_333);
            rig.video(n * FRAME, n % 60 == 0).unwrap();
        }
        assert!(ahead(&rig, "video") <= 250_000, "{from}: {}", ahead(&rig, "video"));
        assert_eq!(numbered(&rig, "video").last().unwrap().1, 1, "{from}");
    }
}

#[test]
fn video_that_resumes_long_after_audio_joins_its_discontinuity() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 126, 60);
    rig.now = rig.now.plus_micros(3_000_000);
    let mut packet = 216 * 5 / 3;
    for n in 216..400 {
        rig.now = rig.now.plus_micros(33_333);
        audio_up_to(&mut rig, &mut packet, n);
        // Video resumes more than a second later, in mid-GOP.
        if n >= 249 {
            rig.video(n * FRAME, n % 60 == 0).unwrap();
        }
    }
    assert!(ahead(&rig, "video") <= 250_000, "{}", ahead(&rig, "video"));
    let of = |name: &str| {
        let groups = rig.groups(name);
        let after = groups.iter().filter(|group| group.header().start.micros() > 6_000_000);
        after.map(|group| group.header().discontinuity.0).collect::<Vec<_>>()
    };
    assert!(of("video").iter().chain(&of("audio")).all(|of| *of == 1), "{:?}", of("video"));
}

#[test]
fn audio_and_a_layer_stay_aligned_while_the_former_leader_is_stopped() {
    for dead in [18, 30, 45, 75] {
        let mut rig = Rig::new(true, true);
        let lower = rig.layer();
        let mut packet = 0;
        for n in 0..640 {
            rig.now = rig.now.plus_micros(33_333);
            if (219..219 + dead).contains(&n) {
                packet = (n + 1) * 5 / 3;
                continue;
            }
            audio_up_to(&mut rig, &mut packet, n);
            let since_back = n - 219 - dead;
            if !(0..240).contains(&since_back) {
                rig.video(n * FRAME, n % 60 == 0 || since_back == 240).unwrap();
            }
            if !(0..5).contains(&since_back) {
                let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
                rig.push(lower, time, n % 60 == 0 || since_back == 5, &[0; 10]);
            }
        }
        for name in ["audio", "video-360p"] {
            for pair in rig.groups(name).windows(2) {
                let skipped = pair[1].seq().0 - pair[0].seq().0 - 1;
                let missing = pair[1].header().start.since(pair[0].end()).micros();
                let marked = pair[1].header().discontinuity != pair[0].header().discontinuity;
                assert!(skipped == 0 || marked || missing > 400_000, "{dead}, {name}: {pair:?}");
            }
        }
    }
}

#[test]
fn audio_resumes_on_the_same_track_after_a_long_pause() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 120, 60);
    let (audio, track) = (rig.audio.take(), rig.track("audio"));
    rig.run(120, 900, 60);
    rig.audio = audio;
    rig.run(1_020, 120, 60);
    assert!(!track.is_finished(), "WebRTC viewers get audio again");
    let (video, audio) = (rig.groups("video"), track.window());
    for (video, audio) in video.iter().rev().zip(audio.iter().rev()).take(2) {
        assert_eq!(audio.seq(), video.seq());
        let apart = audio.header().start.micros() - video.frame(0).unwrap().pts.micros();
        assert!(apart.abs() <= 20_000, "{apart}");
    }
}
