//! Group boundaries and numbers with unusual keyframe intervals, layers and cameras.

use super::*;

/// A 60 ms Opus packet, which does not divide a second evenly.
const LONG_PACKET: &[u8] = &[0x18, 0, 0];

impl Bed {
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
fn groups_cut_without_a_keyframe_have_the_same_numbers_in_sound_and_picture() {
    // The limit is 10 s, or 2.5 s after initial 2 s groups. Audio runs `ahead` of video by this
    // many frames.
    for (regular, ahead) in [(1, 0), (1, -6), (1, 6), (121, 0), (121, -6), (121, 6)] {
        let mut bed = Bed::new(true, true);
        let (mut sound, mut before) = (0, (0, 0));
        for n in 0..30 * 200 {
            bed.now = bed.now.plus_micros(33_333);
            bed.video(n * FRAME, n < regular && n % 60 == 0).unwrap();
            while sound * 2_880 * 30 < (n + 1 + ahead) * 48_000 {
                let time = MediaTime::new(sound * 2_880, ClockRate::OPUS);
                bed.push(bed.audio.unwrap(), time, true, LONG_PACKET);
                sound += 1;
            }
            let newest = (bed.newest("video"), bed.newest("audio"));
            let steps = (newest.0 - before.0, newest.1 - before.1);
            assert!(steps.0 <= 1 && steps.1 <= 1, "a number is missing at {n}: {newest:?}");
            assert!(newest.0.abs_diff(newest.1) <= 1, "{n}: {newest:?}");
            before = newest;
        }
        assert!(before.0 >= 18, "groups were cut: {before:?}");
        for group in bed.groups("audio").iter().filter(|group| group.final_len().is_some()) {
            let micros = group.end().since(group.header().start).micros();
            let target = i64::from(group.header().target_duration_s.unwrap());
            assert_eq!((micros + 500_000) / 1_000_000, target, "{micros}");
        }
    }
}

#[test]
fn a_keyframe_just_after_a_cut_without_one_begins_a_group() {
    // 29.97 fps with a keyframe every 300 frames: 10.01 s.
    let mut bed = Bed::new(true, false);
    let mut keyframes = 0;
    for n in 0..300 * 6 + 10 {
        bed.now = bed.now.plus_micros(33_367);
        bed.video(n * 3_003, n % 300 == 0).unwrap();
        keyframes += u64::from(n % 300 == 0);
        let last = bed.groups("video").last().cloned();
        if n % 300 == 10 {
            let last = last.unwrap();
            assert!(last.header().independent, "players can begin at keyframe {keyframes}");
            assert_eq!(last.len(), 11);
        }
    }
}

#[test]
fn a_keyframe_after_a_pause_begins_a_group_however_short_the_last_one_was() {
    let mut bed = Bed::new(true, false);
    bed.run(0, 70, 60);
    bed.now = bed.now.plus_micros(30_000_000);
    bed.run(970, 10, 60);
    let last = bed.groups("video").last().cloned().unwrap();
    assert_eq!(last.len(), 10);
    assert!(last.header().independent);
}

#[test]
fn no_segment_is_longer_than_the_target_duration_when_the_camera_slows_down() {
    let mut bed = Bed::new(true, true);
    bed.run(0, 120, 60);
    // 5 fps in low light, still with a keyframe every 60 frames.
    for n in 0..60 {
        bed.now = bed.now.plus_micros(200_000);
        bed.video((120 + n * 6) * FRAME, n % 60 == 0).unwrap();
        // One audio packet in four is lost.
        for sound in (200 + n * 10..210 + n * 10).filter(|sound| sound % 4 != 0) {
            bed.audio(sound * 960).unwrap();
        }
    }
    for name in ["video", "audio"] {
        let groups = bed.groups(name);
        assert!(groups.len() >= 6, "all are still there");
        for group in groups.iter().filter(|group| group.final_len().is_some()) {
            let micros = group.end().since(group.header().start).micros();
            assert!((micros + 500_000) / 1_000_000 <= 2, "{name}: {micros}");
        }
    }
}

#[test]
fn the_target_duration_holds_for_sound_that_comes_ahead_of_the_picture() {
    let mut bed = Bed::new(true, true);
    let mut sound = 0;
    for n in 0..200 {
        bed.now = bed.now.plus_micros(33_333);
        bed.video(n * FRAME, n % 72 == 0).unwrap();
        while sound * 960 * 30 < (n + 8) * 48_000 {
            bed.audio(sound * 960).unwrap();
            sound += 1;
        }
    }
    let target = bed.groups("video").last().unwrap().header().target_duration_s.unwrap();
    let groups = bed.groups("audio");
    assert_eq!(seqs(&groups), [0, 1, 2]);
    for group in groups.iter() {
        let micros = group.end().since(group.header().start).micros();
        assert!((micros + 500_000) / 1_000_000 <= i64::from(target), "{micros}: {target}");
    }
}

#[test]
fn sound_and_picture_keep_the_same_numbers_however_late_the_pictures_come() {
    for late in [0, 10, 17, 24] {
        let mut bed = Bed::new(true, true);
        bed.core.set_keyframes_on_request(bed.epoch);
        let mut sound = 0;
        for n in 0..600 {
            bed.now = bed.now.plus_micros(33_333);
            bed.video(n * FRAME, n % 60 == 0).unwrap();
            let ahead = if n < 30 { 0 } else { late };
            while sound * 960 * 30 < (n + 1 + ahead) * 48_000 {
                bed.audio(sound * 960).unwrap();
                sound += 1;
            }
        }
        let (pictures, sounds) = (seqs(&bed.groups("video")), seqs(&bed.groups("audio")));
        assert_eq!(pictures, (0..10).collect::<Vec<_>>(), "{late}");
        assert!(sounds.starts_with(&pictures) && sounds.len() < 12, "{late}: {sounds:?}");
    }
}

#[test]
fn layers_begin_with_their_keyframes_though_sound_is_far_ahead() {
    let mut bed = Bed::new(true, true);
    bed.core.set_keyframes_on_request(bed.epoch);
    let lower = bed.layer();
    let mut sound = 0;
    for n in 0..600 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        bed.now = bed.now.plus_micros(13_333);
        bed.push(lower, time, n % 60 == 0, &[0; 10]);
        bed.now = bed.now.plus_micros(20_000);
        bed.video(n * FRAME, n % 60 == 0).unwrap();
        let ahead = if n < 30 { 0 } else { 17 };
        while sound * 960 * 30 < (n + 1 + ahead) * 48_000 {
            bed.audio(sound * 960).unwrap();
            sound += 1;
        }
    }
    let (upper, lower) = (bed.groups("video"), bed.groups("video-360p"));
    assert_eq!(seqs(&upper), (0..10).collect::<Vec<_>>());
    assert_eq!(seqs(&lower), seqs(&upper));
    assert!(lower.iter().all(|group| group.header().independent));
    assert_eq!(lower.iter().map(|group| group.len()).sum::<u32>(), 600, "none is lost");
}

#[test]
fn the_target_duration_holds_for_sound_that_went_on_alone_in_the_first_group() {
    let mut bed = Bed::new(true, true);
    bed.run(0, 30, 60);
    for sound in 50..650 {
        bed.now = bed.now.plus_micros(20_000);
        bed.audio(sound * 960).unwrap();
    }
    bed.run(390, 130, 60);
    let target = bed.groups("video").last().unwrap().header().target_duration_s;
    let first = bed.groups("audio")[0].clone();
    let micros = first.end().since(first.header().start).micros();
    assert!(micros > 9_000_000, "the whole group: {micros}");
    assert_eq!(target, Some(10));
}

#[test]
fn no_sound_is_lost_where_its_stamps_are_a_little_early() {
    let mut bed = Bed::new(true, true);
    let mut sound = 0;
    for n in 0..150 {
        bed.now = bed.now.plus_micros(33_333);
        bed.video(n * FRAME, n % 60 == 0).unwrap();
        // Every packet but the first is timestamped 8 ms early.
        while (sound * 960 + 600) * 60 < (2 * n + 1) * 48_000 {
            bed.audio(sound * 960 + if sound == 0 { 600 } else { 216 }).unwrap();
            sound += 1;
        }
    }
    let groups = bed.groups("audio");
    assert_eq!(seqs(&groups), [0, 1, 2]);
    assert_eq!(groups.iter().map(|group| i64::from(group.len())).sum::<i64>(), sound);
}

/// Publishes two simulcast layers with a keyframe every 60 frames. The lower layer's frames arrive
/// first, and its keyframes are `late` frames after the upper layer's.
fn simulcast(late: i64) -> Bed {
    let mut bed = Bed::new(true, false);
    let lower = bed.layer();
    for n in 0..400 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        bed.now = bed.now.plus_micros(13_333);
        bed.push(lower, time, n % 60 == if n < 60 { 0 } else { late }, &[0; 10]);
        bed.now = bed.now.plus_micros(20_000);
        bed.video(n * FRAME, n % 60 == 0).unwrap();
    }
    bed
}

#[test]
fn every_group_of_a_simulcast_layer_begins_with_its_keyframe() {
    for late in [0, 1, 3] {
        let bed = simulcast(late);
        let (upper, lower) = (bed.groups("video"), bed.groups("video-360p"));
        assert_eq!(seqs(&upper), seqs(&lower), "{late}");
        assert!(lower.iter().all(|group| group.header().independent), "{late}");
        assert_eq!(lower.iter().map(|group| group.len()).sum::<u32>(), 400, "none is lost");
    }
}

#[test]
fn a_layer_whose_picture_changes_its_size_begins_a_group_with_its_new_headers() {
    for changes in [60, 70, 100] {
        let mut bed = Bed::new(true, false);
        let (upper, lower) = (bed.video.unwrap(), bed.layer());
        for n in 0..200 {
            let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
            if n == changes {
                for track in [upper, lower] {
                    bed.core.configure(bed.epoch, track, h264(40)).unwrap();
                }
            }
            let keyframe = n % 60 == 0 || n == changes;
            bed.now = bed.now.plus_micros(13_333);
            bed.push(lower, time, keyframe, &[0; 10]);
            bed.now = bed.now.plus_micros(20_000);
            bed.video(n * FRAME, keyframe).unwrap();
        }
        for name in ["video", "video-360p"] {
            let groups = bed.groups(name);
            let of = |codec| {
                let groups = groups.iter().filter(|group| group.header().config.codec == codec);
                groups.map(|group| i64::from(group.len())).sum::<i64>()
            };
            assert_eq!(of(h264(40)), 200 - changes, "{name}, {changes}");
            assert!(groups.iter().all(|group| group.header().independent), "{name}, {changes}");
        }
        assert_eq!(seqs(&bed.groups("video")), seqs(&bed.groups("video-360p")), "{changes}");
    }
}

#[test]
fn a_layer_whose_keyframes_are_its_own_waits_for_none_of_the_leaders() {
    let bed = simulcast(30);
    let (upper, lower) = (bed.groups("video"), bed.groups("video-360p"));
    assert_eq!(seqs(&upper), seqs(&lower));
    assert_eq!(lower.iter().map(|group| group.len()).sum::<u32>(), 400, "none is lost");
}

#[test]
fn a_layer_leads_while_the_first_one_is_stopped() {
    let mut bed = Bed::new(true, true);
    let lower = bed.layer();
    let (stopped, mut sound) = (150..430, 0);
    for n in 0..900 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        bed.now = bed.now.plus_micros(13_333);
        let keyframe = n % 60 == 0 || n == stopped.end;
        bed.push(lower, time, keyframe, &[0; 10]);
        while sound * 960 * 30 < (n + 1) * 48_000 {
            bed.audio(sound * 960).unwrap();
            sound += 1;
        }
        bed.now = bed.now.plus_micros(20_000);
        if !stopped.contains(&n) {
            bed.video(n * FRAME, keyframe).unwrap();
        }
    }
    let (upper, lower) = (bed.groups("video"), bed.groups("video-360p"));
    let sound = bed.groups("audio");
    for group in upper.iter().chain(lower.iter()) {
        assert!(group.header().independent, "group {}", group.seq());
    }
    assert_eq!(seqs(&lower), seqs(&sound), "the sound follows");
    assert_eq!(lower.iter().map(|group| group.len()).sum::<u32>(), 900, "none is lost");
    let newest = |groups: &[Arc<Group>]| groups.last().unwrap().seq();
    assert_eq!(newest(&upper), newest(&lower), "the first one leads again");
}

#[test]
fn a_layer_leads_where_the_first_one_never_comes() {
    let mut bed = Bed::new(true, true);
    let lower = bed.layer();
    let mut sound = 0;
    for n in 0..165 {
        let on_time = bed.now.plus_micros(33_333);
        // One frame is lost and retransmitted.
        bed.now = on_time.plus_micros(if n == 70 { 100_000 } else { 0 });
        bed.push(lower, MediaTime::new(n * FRAME, ClockRate::VIDEO), n % 60 == 0, &n.to_be_bytes());
        bed.now = on_time;
        while sound * 960 * 30 < (n + 1) * 48_000 {
            bed.audio(sound * 960).unwrap();
            sound += 1;
        }
    }
    let (lower, sound) = (bed.groups("video-360p"), bed.groups("audio"));
    assert_eq!(seqs(&lower), seqs(&sound), "the sound follows");
    assert_eq!(
        lower.iter().map(|group| group.len()).sum::<u32>(),
        165,
        "after five seconds, and all of it"
    );
    let frames = lower.iter().flat_map(|group| (0..group.len()).map(|at| group.frame(at).unwrap()));
    let order: Vec<_> = frames.map(|frame| frame.payload.to_vec()).collect();
    assert!(order.is_sorted(), "in the order in which they are decoded");
    assert!(bed.core.warnings().is_empty(), "nobody can do anything about it");
}

/// A stream of two cameras, and the second one's track.
fn two_cameras() -> (Bed, TrackId) {
    let mut bed = Bed::new(true, false);
    let second = bed.core.add_track(bed.epoch, MediaKind::Video, None).unwrap();
    bed.core.configure(bed.epoch, second, h264(30)).unwrap();
    (bed, second)
}

#[test]
fn a_second_cameras_groups_begin_with_its_own_keyframes() {
    // Its keyframes are `late` frames after the first camera's. If that makes a segment too long,
    // it is split until both are in step.
    for (late, cut) in [(0, 0), (12, 0), (30, 2)] {
        let (mut bed, second) = two_cameras();
        for n in 0..900 {
            let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
            bed.now = bed.now.plus_micros(33_333);
            bed.video(n * FRAME, n % 60 == 0).unwrap();
            bed.push(second, time, n == 0 || n % 60 == late, &[0; 10]);
            let end = |name: &str| bed.groups(name).last().map(|group| group.end());
            assert_eq!(end("video-2"), end("video"), "it is never held back");
        }
        let (first, second) = (bed.groups("video"), bed.groups("video-2"));
        assert_eq!(seqs(&second), seqs(&first), "{late}");
        let dependent = second.iter().filter(|group| !group.header().independent).count();
        assert_eq!(dependent, cut, "{late}");
    }
}

#[test]
fn a_second_camera_that_changes_its_size_with_every_picture_leaves_few_numbers_out() {
    let (mut bed, second) = two_cameras();
    for n in 0..300 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        let grows = (70..110).contains(&n);
        if grows {
            bed.core.configure(bed.epoch, second, h264(n as u8)).unwrap();
        }
        bed.now = bed.now.plus_micros(33_333);
        bed.video(n * FRAME, n % 60 == 0).unwrap();
        bed.push(second, time, n % 60 == 0 || grows, &[0; 10]);
    }
    let numbers = seqs(&bed.groups("video"));
    let skipped: u64 = numbers.windows(2).map(|pair| pair[1] - pair[0] - 1).sum();
    assert!((1..=5).contains(&skipped), "{numbers:?}");
    let last = bed.groups("video-2").last().unwrap().header().config.codec.clone();
    assert_eq!(last, h264(109), "its size in the end");
}

#[test]
fn a_second_cameras_keyframes_may_come_just_before_the_firsts() {
    let (mut bed, second) = two_cameras();
    for n in 0..900 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        bed.now = bed.now.plus_micros(33_333);
        // The arrival order varies.
        let comes_first = n > 0 && n / 60 % 3 != 1;
        if comes_first {
            bed.push(second, time, n % 60 == 0, &[0; 10]);
        }
        bed.video(n * FRAME, n % 60 == 0).unwrap();
        if !comes_first {
            bed.push(second, time, n % 60 == 0, &[0; 10]);
        }
    }
    let (first, second) = (bed.groups("video"), bed.groups("video-2"));
    assert_eq!(seqs(&second), seqs(&first));
    assert!(second.iter().all(|group| group.header().independent));
}

#[test]
fn two_pictures_of_a_browser_begin_together_however_irregular_its_keyframes_are() {
    let (mut bed, second) = two_cameras();
    bed.core.set_keyframes_on_request(bed.epoch);
    let mut n = 0;
    for distance in [60, 35, 60, 60].into_iter().cycle().take(16) {
        for at in 0..distance {
            let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
            bed.now = bed.now.plus_micros(33_333);
            if n > 0 {
                bed.push(second, time, at == 0, &[0; 10]);
            }
            bed.video(n * FRAME, at == 0).unwrap();
            if n == 0 {
                bed.push(second, time, true, &[0; 10]);
            }
            n += 1;
        }
    }
    let (first, second) = (bed.groups("video"), bed.groups("video-2"));
    assert_eq!(seqs(&second), seqs(&first));
    assert!(second.iter().all(|group| group.header().independent));
}

#[test]
fn a_second_cameras_groups_begin_with_its_keyframes_when_the_first_has_stopped() {
    let (mut bed, second) = two_cameras();
    for n in 0..900 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        bed.now = bed.now.plus_micros(33_333);
        if n < 200 {
            bed.video(n * FRAME, n % 60 == 0).unwrap();
        }
        bed.push(second, time, n % 60 == 10 || n == 0, &[0; 10]);
    }
    let groups = bed.groups("video-2");
    let dependent = groups.iter().filter(|group| !group.header().independent).count();
    assert!(groups.len() >= 15 && dependent <= 1, "{dependent} of {}", groups.len());
}

#[test]
fn a_second_camera_never_leads_the_first() {
    let (mut bed, second) = two_cameras();
    for n in 0..900 {
        let time = MediaTime::new(n * FRAME, ClockRate::VIDEO);
        bed.now = bed.now.plus_micros(33_333);
        bed.push(second, time, n % 60 == 30, &[0; 10]);
        // The first pauses while the second has its keyframe.
        if !(200..225).contains(&n) {
            bed.video(n * FRAME, n % 60 == 0).unwrap();
        }
    }
    let first = bed.groups("video");
    assert!(first.len() >= 14 && first.iter().all(|group| group.header().independent));
}

#[test]
fn layers_are_named_by_their_picture_and_size() {
    let mut bed = Bed::new(false, false);
    let mut add = |layer| bed.core.add_track(bed.epoch, MediaKind::Video, layer).unwrap();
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
    let tracks = bed.core.broadcast.tracks();
    let names: Vec<_> = tracks.iter().map(|track| track.name().as_str()).collect();
    let layers = ["video-360p", "video-720p", "video-2-360p", "video-360p-2"];
    assert_eq!(names, [&["video", "video-2"][..], &layers].concat());
    let pictures: Vec<_> = tracks.iter().map(|track| track.name().source_name()).collect();
    assert_eq!(pictures, ["video", "video-2", "video", "video", "video-2", "video"]);
}
