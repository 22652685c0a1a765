//! Group boundaries and numbers with unusual keyframe intervals, layers and cameras.

use super::*;

/// A 60 ms Opus packet, which does not divide a second evenly.
const LONG_PACKET: &[u8] = &[0x18, 0, 0];

impl Rig {
    pub(super) fn push(&mut self, track: TrackId, time: MediaTime, keyframe: bool, data: &[u8]) {
        let payload = Bytes::copy_from_slice(data);
        let frame = RawFrame { pts: time, dts: time, keyframe, capture: None, payload };
        self.core.push(self.epoch, track, frame, self.now).unwrap();
    }

    fn newest(&self, name: &str) -> u64 {
        self.groups(name).last().map_or(0, |group| group.seq().0)
    }
}

fn seqs(groups: &[Arc<Group>]) -> Vec<u64> {
    groups.iter().map(|group| group.seq().0).collect()
}

#[test]
fn groups_cut_without_a_keyframe_have_the_same_numbers_in_audio_and_video() {
    // The limit is 10 s, or 2.5 s after initial 2 s groups. Audio runs `ahead` of video by this
    // many frames.
    for (regular, ahead) in [(1, 0), (1, -6), (1, 6), (121, 0), (121, -6), (121, 6)] {
        let mut rig = Rig::new(true, true);
        let (mut packet, mut before) = (0, (0, 0));
        for n in 0..30 * 200 {
            rig.now = rig.now.plus_micros(33_333);
            rig.video(n * FRAME, n < regular && n % 60 == 0).unwrap();
            while packet * 2_880 * 30 < (n + 1 + ahead) * 48_000 {
                let time = MediaTime::new(packet * 2_880, ClockRate::OPUS);
                rig.push(rig.audio.unwrap(), time, true, LONG_PACKET);
                packet += 1;
            }
            let newest = (rig.newest("video"), rig.newest("audio"));
            let steps = (newest.0 - before.0, newest.1 - before.1);
            assert!(steps.0 <= 1 && steps.1 <= 1, "a number is missing at {n}: {newest:?}");
            assert!(newest.0.abs_diff(newest.1) <= 1, "{n}: {newest:?}");
            before = newest;
        }
        assert!(before.0 >= 18, "groups were cut: {before:?}");
        for group in rig.groups("audio").iter().filter(|group| group.final_len().is_some()) {
            let micros = group.end().since(group.header().start).micros();
            let target = i64::from(group.header().target_duration_s.unwrap());
            assert_eq!((micros + 500_000) / 1_000_000, target, "{micros}");
        }
    }
}

#[test]
fn a_keyframe_just_after_a_cut_without_one_begins_a_group() {
    // 29.97 fps with a keyframe every 300 frames: 10.01 s.
    let mut rig = Rig::new(true, false);
    let mut keyframes = 0;
    for n in 0..300 * 6 + 10 {
        rig.now = rig.now.plus_micros(33_367);
        rig.video(n * 3_003, n % 300 == 0).unwrap();
        keyframes += u64::from(n % 300 == 0);
        let last = rig.groups("video").last().cloned();
        if n % 300 == 10 {
            let last = last.unwrap();
            assert!(last.header().independent, "players can begin at keyframe {keyframes}");
            assert_eq!(last.len(), 11);
        }
    }
}

#[test]
fn a_keyframe_after_a_pause_begins_a_group_however_short_the_last_one_was() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 70, 60);
    rig.now = rig.now.plus_micros(30_000_000);
    rig.run(970, 10, 60);
    let last = rig.groups("video").last().cloned().unwrap();
    assert_eq!(last.len(), 10);
    assert!(last.header().independent);
}

#[test]
fn no_segment_is_longer_than_the_target_duration_when_the_camera_slows_down() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 120, 60);
    // 5 fps in low light, still with a keyframe every 60 frames.
    for n in 0..60 {
        rig.now = rig.now.plus_micros(200_000);
        rig.video((120 + n * 6) * FRAME, n % 60 == 0).unwrap();
        // One audio packet in four is lost.
        for packet in (200 + n * 10..210 + n * 10).filter(|packet| packet % 4 != 0) {
            rig.audio(packet * 960).unwrap();
        }
    }
    for name in ["video", "audio"] {
        let groups = rig.groups(name);
        assert!(groups.len() >= 6, "all are still there");
        for group in groups.iter().filter(|group| group.final_len().is_some()) {
            let micros = group.end().since(group.header().start).micros();
            assert!((micros + 500_000) / 1_000_000 <= 2, "{name}: {micros}");
        }
    }
}

#[test]
fn the_target_duration_holds_for_audio_that_arrives_ahead_of_video() {
    let mut rig = Rig::new(true, true);
    let mut packet = 0;
    for n in 0..200 {
        rig.now = rig.now.plus_micros(33_333);
        rig.video(n * FRAME, n % 72 == 0).unwrap();
        while packet * 960 * 30 < (n + 8) * 48_000 {
            rig.audio(packet * 960).unwrap();
            packet += 1;
        }
    }
    let target = rig.groups("video").last().unwrap().header().target_duration_s.unwrap();
    let groups = rig.groups("audio");
    assert_eq!(seqs(&groups), [0, 1, 2]);
    for group in groups.iter() {
        let micros = group.end().since(group.header().start).micros();
        assert!((micros + 500_000) / 1_000_000 <= i64::from(target), "{micros}: {target}");
    }
}

#[test]
fn audio_and_video_keep_the_same_numbers_when_video_is_late() {
    for late in [0, 10, 17, 24] {
        let mut rig = Rig::new(true, true);
        rig.core.set_keyframes_on_request(rig.epoch);
        let mut packet = 0;
        for n in 0..600 {
            rig.now = rig.now.plus_micros(33_333);
            rig.video(n * FRAME, n % 60 == 0).unwrap();
            let ahead = if n < 30 { 0 } else { late };
            while packet * 960 * 30 < (n + 1 + ahead) * 48_000 {
                rig.audio(packet * 960).unwrap();
                packet += 1;
            }
        }
        let (video, audio) = (seqs(&rig.groups("video")), seqs(&rig.groups("audio")));
        assert_eq!(video, (0..10).collect::<Vec<_>>(), "{late}");
        assert!(audio.starts_with(&video) && audio.len() < 12, "{late}: {audio:?}");
    }
}

#[test]
fn layers_begin_with_their_keyframes_when_audio_is_far_ahead() {
    let mut rig = Rig::new(true, true);
    rig.core.set_keyframes_on_request(rig.epoch);
    let lower = rig.layer();
    let mut packet = 0;
    for n in 0..600 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        rig.now = rig.now.plus_micros(13_333);
        rig.push(lower, time, n % 60 == 0, &[0; 10]);
        rig.now = rig.now.plus_micros(20_000);
        rig.video(n * FRAME, n % 60 == 0).unwrap();
        let ahead = if n < 30 { 0 } else { 17 };
        while packet * 960 * 30 < (n + 1 + ahead) * 48_000 {
            rig.audio(packet * 960).unwrap();
            packet += 1;
        }
    }
    let (upper, lower) = (rig.groups("video"), rig.groups("video-360p"));
    assert_eq!(seqs(&upper), (0..10).collect::<Vec<_>>());
    assert_eq!(seqs(&lower), seqs(&upper));
    assert!(lower.iter().all(|group| group.header().independent));
    assert_eq!(lower.iter().map(|group| group.len()).sum::<u32>(), 600, "none is lost");
}

#[test]
fn the_target_duration_holds_for_audio_that_continued_alone_in_the_first_group() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 30, 60);
    for packet in 50..650 {
        rig.now = rig.now.plus_micros(20_000);
        rig.audio(packet * 960).unwrap();
    }
    rig.run(390, 130, 60);
    let target = rig.groups("video").last().unwrap().header().target_duration_s;
    let first = rig.groups("audio")[0].clone();
    let micros = first.end().since(first.header().start).micros();
    assert!(micros > 9_000_000, "the whole group: {micros}");
    assert_eq!(target, Some(10));
}

#[test]
fn no_audio_is_lost_when_its_timestamps_are_slightly_early() {
    let mut rig = Rig::new(true, true);
    let mut packet = 0;
    for n in 0..150 {
        rig.now = rig.now.plus_micros(33_333);
        rig.video(n * FRAME, n % 60 == 0).unwrap();
        // Every packet but the first is timestamped 8 ms early.
        while (packet * 960 + 600) * 60 < (2 * n + 1) * 48_000 {
            rig.audio(packet * 960 + if packet == 0 { 600 } else { 216 }).unwrap();
            packet += 1;
        }
    }
    let groups = rig.groups("audio");
    assert_eq!(seqs(&groups), [0, 1, 2]);
    assert_eq!(groups.iter().map(|group| i64::from(group.len())).sum::<i64>(), packet);
}

/// Publishes two simulcast layers with a keyframe every 60 frames. The lower layer's frames arrive
/// first, and its keyframes are `late` frames after the upper layer's.
fn simulcast(late: i64) -> Rig {
    let mut rig = Rig::new(true, false);
    let lower = rig.layer();
    for n in 0..400 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        rig.now = rig.now.plus_micros(13_333);
        rig.push(lower, time, n % 60 == if n < 60 { 0 } else { late }, &[0; 10]);
        rig.now = rig.now.plus_micros(20_000);
        rig.video(n * FRAME, n % 60 == 0).unwrap();
    }
    rig
}

#[test]
fn every_group_of_a_simulcast_layer_begins_with_its_keyframe() {
    for late in [0, 1, 3] {
        let rig = simulcast(late);
        let (upper, lower) = (rig.groups("video"), rig.groups("video-360p"));
        assert_eq!(seqs(&upper), seqs(&lower), "{late}");
        assert!(lower.iter().all(|group| group.header().independent), "{late}");
        assert_eq!(lower.iter().map(|group| group.len()).sum::<u32>(), 400, "none is lost");
    }
}

#[test]
fn a_layer_that_changes_resolution_begins_a_group_with_its_new_headers() {
    for changes in [60, 70, 100] {
        let mut rig = Rig::new(true, false);
        let (upper, lower) = (rig.video.unwrap(), rig.layer());
        for n in 0..200 {
            let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
            if n == changes {
                for track in [upper, lower] {
                    rig.core.configure(rig.epoch, track, h264(40)).unwrap();
                }
            }
            let keyframe = n % 60 == 0 || n == changes;
            rig.now = rig.now.plus_micros(13_333);
            rig.push(lower, time, keyframe, &[0; 10]);
            rig.now = rig.now.plus_micros(20_000);
            rig.video(n * FRAME, keyframe).unwrap();
        }
        for name in ["video", "video-360p"] {
            let groups = rig.groups(name);
            let of = |codec| {
                let groups = groups.iter().filter(|group| group.header().config.codec == codec);
                groups.map(|group| i64::from(group.len())).sum::<i64>()
            };
            assert_eq!(of(h264(40)), 200 - changes, "{name}, {changes}");
            assert!(groups.iter().all(|group| group.header().independent), "{name}, {changes}");
        }
        assert_eq!(seqs(&rig.groups("video")), seqs(&rig.groups("video-360p")), "{changes}");
    }
}

#[test]
fn a_layer_with_unaligned_keyframes_does_not_wait_for_the_leader() {
    let rig = simulcast(30);
    let (upper, lower) = (rig.groups("video"), rig.groups("video-360p"));
    assert_eq!(seqs(&upper), seqs(&lower));
    assert_eq!(lower.iter().map(|group| group.len()).sum::<u32>(), 400, "none is lost");
}

#[test]
fn a_layer_leads_while_the_first_one_is_stopped() {
    let mut rig = Rig::new(true, true);
    let lower = rig.layer();
    let (stopped, mut packet) = (150..430, 0);
    for n in 0..900 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        rig.now = rig.now.plus_micros(13_333);
        let keyframe = n % 60 == 0 || n == stopped.end;
        rig.push(lower, time, keyframe, &[0; 10]);
        while packet * 960 * 30 < (n + 1) * 48_000 {
            rig.audio(packet * 960).unwrap();
            packet += 1;
        }
        rig.now = rig.now.plus_micros(20_000);
        if !stopped.contains(&n) {
            rig.video(n * FRAME, keyframe).unwrap();
        }
    }
    let (upper, lower) = (rig.groups("video"), rig.groups("video-360p"));
    let audio = rig.groups("audio");
    for group in upper.iter().chain(lower.iter()) {
        assert!(group.header().independent, "group {}", group.seq());
    }
    assert_eq!(seqs(&lower), seqs(&audio), "audio follows");
    assert_eq!(lower.iter().map(|group| group.len()).sum::<u32>(), 900, "none is lost");
    let newest = |groups: &[Arc<Group>]| groups.last().unwrap().seq();
    assert_eq!(newest(&upper), newest(&lower), "the first one leads again");
}

#[test]
fn a_layer_leads_if_the_first_one_never_starts() {
    let mut rig = Rig::new(true, true);
    let lower = rig.layer();
    let mut packet = 0;
    for n in 0..165 {
        let on_time = rig.now.plus_micros(33_333);
        // One frame is lost and retransmitted.
        rig.now = on_time.plus_micros(if n == 70 { 100_000 } else { 0 });
        rig.push(lower, MediaTime::new(n * FRAME, ClockRate::VIDEO), n % 60 == 0, &n.to_be_bytes());
        rig.now = on_time;
        while packet * 960 * 30 < (n + 1) * 48_000 {
            rig.audio(packet * 960).unwrap();
            packet += 1;
        }
    }
    let (lower, audio) = (rig.groups("video-360p"), rig.groups("audio"));
    assert_eq!(seqs(&lower), seqs(&audio), "audio follows");
    assert_eq!(
        lower.iter().map(|group| group.len()).sum::<u32>(),
        165,
        "all frames are released after five seconds"
    );
    let frames = lower.iter().flat_map(|group| (0..group.len()).map(|at| group.frame(at).unwrap()));
    let order: Vec<_> = frames.map(|frame| frame.payload.to_vec()).collect();
    assert!(order.is_sorted(), "in decode order");
    assert!(rig.core.warnings().is_empty(), "the operator cannot fix this");
}

/// A stream of two cameras, and the second one's track.
fn two_cameras() -> (Rig, TrackId) {
    let mut rig = Rig::new(true, false);
    let second = rig.core.add_track(rig.epoch, MediaKind::Video, None).unwrap();
    rig.core.configure(rig.epoch, second, h264(30)).unwrap();
    (rig, second)
}

#[test]
fn a_second_cameras_groups_begin_with_its_own_keyframes() {
    // Its keyframes are `late` frames after the first camera's. If that makes a segment too long,
    // it is split until both are in step.
    for (late, cut) in [(0, 0), (12, 0), (30, 2)] {
        let (mut rig, second) = two_cameras();
        for n in 0..900 {
            let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
            rig.now = rig.now.plus_micros(33_333);
            rig.video(n * FRAME, n % 60 == 0).unwrap();
            rig.push(second, time, n == 0 || n % 60 == late, &[0; 10]);
            let end = |name: &str| rig.groups(name).last().map(|group| group.end());
            assert_eq!(end("video-2"), end("video"), "it is never delayed");
        }
        let (first, second) = (rig.groups("video"), rig.groups("video-2"));
        assert_eq!(seqs(&second), seqs(&first), "{late}");
        let dependent = second.iter().filter(|group| !group.header().independent).count();
        assert_eq!(dependent, cut, "{late}");
    }
}

#[test]
fn a_second_camera_that_resizes_on_every_frame_skips_few_numbers() {
    let (mut rig, second) = two_cameras();
    for n in 0..300 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        let grows = (70..110).contains(&n);
        if grows {
            rig.core.configure(rig.epoch, second, h264(n as u8)).unwrap();
        }
        rig.now = rig.now.plus_micros(33_333);
        rig.video(n * FRAME, n % 60 == 0).unwrap();
        rig.push(second, time, n % 60 == 0 || grows, &[0; 10]);
    }
    let numbers = seqs(&rig.groups("video"));
    let skipped: u64 = numbers.windows(2).map(|pair| pair[1] - pair[0] - 1).sum();
    assert!((1..=5).contains(&skipped), "{numbers:?}");
    let last = rig.groups("video-2").last().unwrap().header().config.codec.clone();
    assert_eq!(last, h264(109), "the final configuration");
}

#[test]
fn a_second_cameras_keyframes_may_arrive_just_before_the_firsts() {
    let (mut rig, second) = two_cameras();
    for n in 0..900 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        rig.now = rig.now.plus_micros(33_333);
        // The arrival order varies.
        let comes_first = n > 0 && n / 60 % 3 != 1;
        if comes_first {
            rig.push(second, time, n % 60 == 0, &[0; 10]);
        }
        rig.video(n * FRAME, n % 60 == 0).unwrap();
        if !comes_first {
            rig.push(second, time, n % 60 == 0, &[0; 10]);
        }
    }
    let (first, second) = (rig.groups("video"), rig.groups("video-2"));
    assert_eq!(seqs(&second), seqs(&first));
    assert!(second.iter().all(|group| group.header().independent));
}

#[test]
fn two_video_tracks_of_a_browser_stay_aligned_with_irregular_keyframes() {
    let (mut rig, second) = two_cameras();
    rig.core.set_keyframes_on_request(rig.epoch);
    let mut n = 0;
    for distance in [60, 35, 60, 60].into_iter().cycle().take(16) {
        for at in 0..distance {
            let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
            rig.now = rig.now.plus_micros(33_333);
            if n > 0 {
                rig.push(second, time, at == 0, &[0; 10]);
            }
            rig.video(n * FRAME, at == 0).unwrap();
            if n == 0 {
                rig.push(second, time, true, &[0; 10]);
            }
            n += 1;
        }
    }
    let (first, second) = (rig.groups("video"), rig.groups("video-2"));
    assert_eq!(seqs(&second), seqs(&first));
    assert!(second.iter().all(|group| group.header().independent));
}

#[test]
fn a_second_cameras_groups_begin_with_its_keyframes_when_the_first_has_stopped() {
    let (mut rig, second) = two_cameras();
    for n in 0..900 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        rig.now = rig.now.plus_micros(33_333);
        if n < 200 {
            rig.video(n * FRAME, n % 60 == 0).unwrap();
        }
        rig.push(second, time, n % 60 == 10 || n == 0, &[0; 10]);
    }
    let groups = rig.groups("video-2");
    let dependent = groups.iter().filter(|group| !group.header().independent).count();
    assert!(groups.len() >= 15 && dependent <= 1, "{dependent} of {}", groups.len());
}

#[test]
fn a_second_camera_never_leads_the_first() {
    let (mut rig, second) = two_cameras();
    for n in 0..900 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        rig.now = rig.now.plus_micros(33_333);
        rig.push(second, time, n % 60 == 30, &[0; 10]);
        // The first pauses while the second has its keyframe.
        if !(200..225).contains(&n) {
            rig.video(n * FRAME, n % 60 == 0).unwrap();
        }
    }
    let first = rig.groups("video");
    assert!(first.len() >= 14 && first.iter().all(|group| group.header().independent));
}

#[test]
fn layers_are_named_by_their_source_and_resolution() {
    let mut rig = Rig::new(false, false);
    let mut add = |layer| rig.core.add_track(rig.epoch, MediaKind::Video, layer).unwrap();
    let size = |width, height| Resolution { width, height };
    let (first, second) = (add(None), add(None));
    for (of, size) in [
        (first, size(640, 360)),
        (first, size(720, 1_280)),
        (second, size(640, 360)),
        (first, size(640, 360)),
    ] {
        add(Some((of, size)));
    }
    let tracks = rig.core.broadcast.tracks();
    let names: Vec<_> = tracks.iter().map(|track| track.name().as_str()).collect();
    let layers = ["video-360p", "video-720p", "video-2-360p", "video-360p-2"];
    assert_eq!(names, [&["video", "video-2"][..], &layers].concat());
    let sources: Vec<_> = tracks.iter().map(|track| track.name().source_name()).collect();
    assert_eq!(sources, ["video", "video-2", "video", "video", "video-2", "video"]);
}

#[test]
fn a_number_that_playlists_have_hinted_is_skipped_for_video_of_another_size() {
    // The third group is the first whose length is announced.
    for (frames, width, next) in [(180, 480, 4), (180, 640, 3), (170, 480, 3), (120, 480, 2)] {
        let mut rig = Rig::new(true, true);
        rig.run(0, frames, 60);
        let Codec::H264(before) = h264(31) else { panic!("H.264") };
        let codec = H264Config { resolution: Resolution { width, height: 360 }, ..before };
        rig.core.configure(rig.epoch, rig.video.unwrap(), Codec::H264(codec)).unwrap();
        rig.run(frames, 10, 60);
        assert_eq!((rig.newest("video"), rig.newest("audio")), (next, next), "{frames} {width}");
    }
}
