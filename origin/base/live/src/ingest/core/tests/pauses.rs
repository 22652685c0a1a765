//! H.264 and audio that pause, drift or come late while the other track goes on.

use headwater_media::{GroupHeader, HoldBack};

use super::sender::{Player, SECOND, Sender, captured, real_h264, slice};
use super::*;
use crate::video_transcoder::VideoTranscoder;

/// A publisher that has been regular for five seconds.
fn begun(has_audio: bool) -> Sender {
    let mut sender = Sender::new(has_audio);
    sender.run(5 * SECOND);
    sender
}

fn first_discontinuity(sender: &Sender) -> DiscontinuitySeq {
    sender.video.played[0].header.discontinuity
}

fn sent_frames(sender: &Sender) -> (usize, usize) {
    (sender.video.offsets().count(), sender.audio.offsets().count())
}

#[test]
fn a_regular_stream_and_one_whose_link_stalls_keep_their_frames() {
    let mut sender = begun(true);
    sender.run_with(6 * SECOND, |conduct| conduct.is_stalled = true);
    sender.run(19 * SECOND);
    assert_eq!(sent_frames(&sender), (901, 1_407));
    assert_eq!((sender.video.played.len(), sender.audio.played.len()), (901, 1_407));
    assert!(sender.lip_sync_error(0) < 100);
    assert_eq!(sender.rig.core.warnings(), [""; 0]);
}

#[test]
fn video_goes_on_through_a_still_and_resumes_in_time() {
    let mut sender = begun(true);
    for _ in 0..60 {
        sender.run_with(SECOND, |conduct| conduct.is_video_paused = true);
        assert!(sender.audio.end() - sender.video.end() < 500_000);
    }
    assert!(sender.has_warning("last frame is repeated"));
    assert_eq!(sender.rig.core.warnings().len(), 1, "the keyframe interval is not to blame");
    sender.run(10 * SECOND);
    assert!(sender.lip_sync_error(0) < 100);
    assert_eq!((sender.video.repeats(), sender.video.holes), (1_800, 0));
    let [video, audio] = ["video", "audio"].map(|name| sender.rig.groups(name));
    assert!(video.windows(2).chain(audio.windows(2)).all(|it| it[1].seq() == it[0].seq().next()));
    assert!(parts_filled(&video).iter().all(|percent| (85..=100).contains(percent)));
    sender.run(20 * SECOND);
    sender.run(20 * SECOND);
    assert_eq!(sender.rig.core.warnings(), [""; 0]);
}

#[test]
fn frames_at_a_low_rate_are_shown_when_they_were_captured() {
    for one_in in [2, 5, 6, 10, 30, 60] {
        let mut sender = begun(true);
        sender.run_with(20 * SECOND, |conduct| conduct.video_one_in = Some(one_in));
        sender.run(10 * SECOND);
        assert!(sender.lip_sync_error(0) < 100, "one in {one_in}: {}", sender.lip_sync_error(0));
    }
}

#[test]
fn video_alone_goes_on_by_the_clock() {
    let mut sender = begun(false);
    let before = sender.video.end();
    sender.run_with(20 * SECOND, |conduct| conduct.is_video_paused = true);
    assert!(sender.video.end() - before > 17 * SECOND);
    sender.run(5 * SECOND);
    assert!(sender.lip_sync_error(0) < 100);
    assert_eq!(sender.video.holes, 0);
    assert!(
        sender
            .video
            .played
            .iter()
            .all(|it| it.header.discontinuity == first_discontinuity(&sender))
    );
}

#[test]
fn video_that_pauses_after_its_first_frame_begins() {
    let mut sender = Sender::new(true);
    sender.run(20_000);
    sender.run_with(4 * SECOND, |conduct| conduct.is_video_paused = true);
    assert!(sender.video.repeats() > 100 && sender.audio.played.len() > 180);
}

#[test]
fn late_video_loses_no_frame_catches_up_and_is_waited_for_next_time() {
    let mut sender = begun(true);
    sender.run_with(1_500_000, |conduct| conduct.is_video_stalled = true);
    sender.run(4_500_000);
    let repeats = sender.video.repeats();
    assert!(repeats > 20);
    sender.run_with(1_400_000, |conduct| conduct.is_video_stalled = true);
    sender.run(2_600_000);
    assert_eq!((sender.video.offsets().count(), sender.video.repeats()), (451, repeats));
    let shown: Vec<_> = sender.video.played.iter().map(|played| played.at).collect();
    assert!(shown.is_sorted_by(|a, b| a < b));
    assert!(sender.lip_sync_error(8 * SECOND) < 100);
}

#[test]
fn audio_that_pauses_becomes_silence() {
    let mut sender = begun(true);
    sender.run_with(20 * SECOND, |conduct| conduct.is_audio_paused = true);
    assert!(sender.video.end() - sender.audio.end() < 200_000);
    assert!(sender.has_warning("viewers get silence"));
    sender.run(5 * SECOND);
    assert!(sender.lip_sync_error(0) < 100);
    assert_eq!((sender.audio.offsets().count(), sender.audio.holes), (470, 0));
}

#[test]
fn audio_whose_timestamps_leave_its_pause_out_returns_in_sync() {
    let mut sender = begun(true);
    sender.run_with(10 * SECOND, |conduct| conduct.is_audio_paused = true);
    sender.conduct.audio_jumped = -10 * SECOND;
    sender.run(10 * SECOND);
    assert!(sender.audio.offsets().filter(|(at, _)| *at > 15 * SECOND).count() > 350);
    assert!(sender.lip_sync_error(0) < 45_000, "{}", sender.lip_sync_error(0));
}

#[test]
fn an_outage_of_both_tracks_is_a_discontinuity_and_not_filled() {
    let mut sender = begun(true);
    sender.run_with(8 * SECOND, |it| (it.is_audio_paused, it.is_video_paused) = (true, true));
    sender.run(5 * SECOND);
    assert_eq!(sender.video.repeats(), 0);
    assert!(sender.audio.played.iter().all(|played| captured(&played.frame).is_some()));
    assert_eq!(
        sender.video.played.back().unwrap().header.discontinuity,
        first_discontinuity(&sender).next()
    );
}

#[test]
fn video_resumes_with_audio_whose_clock_stood_still_in_an_outage() {
    let hole_before_video = |later_ms: i64| {
        let mut sender = begun(true);
        sender.run_with(3 * SECOND, |it| (it.is_audio_paused, it.is_video_paused) = (true, true));
        sender.conduct.audio_jumped = -1_900_000;
        sender.run_with(later_ms * 1_000, |it| it.is_video_paused = true);
        sender.run(5 * SECOND);
        let resumed = |player: &Player| {
            let mut after = player.played.iter();
            after.find(|it| it.header.discontinuity > first_discontinuity(&sender)).unwrap().at
        };
        (resumed(&sender.video) - resumed(&sender.audio)) / 1_000
    };
    let holes_ms: Vec<_> = (0..800).step_by(50).map(hole_before_video).collect();
    assert!(holes_ms.iter().all(|hole| hole.abs() < 100), "{holes_ms:?}");
}

#[test]
fn one_wrong_timestamp_starts_no_pause_of_the_other_track() {
    let mut sender = begun(true);
    let rig = &mut sender.rig;
    rig.push(
        rig.video.unwrap(),
        MediaTime::new(6_900_000, ClockRate::MICROS),
        false,
        &slice(false, 0),
    );
    sender.run(5 * SECOND);
    assert_eq!(sender.audio.offsets().count(), sender.audio.played.len());
}

#[test]
fn a_publisher_cannot_have_more_filled_than_time_has_passed() {
    let mut sender = begun(false);
    for step in 1..1_000 {
        let time = MediaTime::new(5 * SECOND + step * 1_900_000, ClockRate::MICROS);
        sender.rig.push(sender.rig.video.unwrap(), time, false, &slice(false, 0));
    }
    let filled = sender.rig.core.session.as_ref().unwrap().tracks[0].filled_micros;
    assert!((14 * SECOND..16 * SECOND).contains(&filled), "{filled}");
}

/// Sends one frame in place of the usual video, at its DTS. Times are in frames.
fn send_reordered(sender: &mut Sender, dts: i64, pts: i64, keyframe: bool) {
    sender.conduct.is_video_paused = true;
    sender.run((dts * SECOND / 30 - sender.time).max(0));
    let [dts, pts] = [dts, pts].map(|frames| MediaTime::new(frames * FRAME, ClockRate::VIDEO));
    let payload = slice(keyframe, pts.micros());
    let frame = RawFrame { pts, dts, keyframe, capture: None, payload };
    let rig = &mut sender.rig;
    rig.core.push(rig.epoch, rig.video.unwrap(), frame, rig.now).unwrap();
    sender.read();
}

#[test]
fn an_encoder_with_b_frames_that_falls_to_one_frame_a_second_stays_in_time() {
    let mut sender = begun(true);
    let shown = (6..20).map(|second| second * 30);
    let decoded = [151, 152].into_iter().chain(shown.clone());
    for (dts, pts) in decoded.zip(shown) {
        send_reordered(&mut sender, dts, pts, pts % 60 == 0);
    }
    sender.run(3 * SECOND);
    assert_eq!(sender.video.offsets().count(), 165);
    assert!(sender.lip_sync_error(0) < 45_000, "{}", sender.lip_sync_error(0));
}

#[test]
fn b_frames_at_one_frame_a_second_go_on_together_and_leave_no_hole() {
    let mut sender = begun(true);
    // In seconds, and in decode order. The last is followed by regular frames.
    let shown = [6, 10, 8, 7, 9, 12, 11, 13, 14, 18, 16, 15, 17].map(|second| second * 30);
    let decoded = [151, 152].into_iter().chain((6..).map(|second| second * 30));
    let regular = (541..600).map(|frame| (frame - 2, frame));
    for (dts, pts) in decoded.zip(shown).chain(regular) {
        send_reordered(&mut sender, dts, pts, false);
        assert!(sender.audio.end() - sender.video.end() < 1_500_000, "at {dts}");
    }
    let mut played: Vec<_> = sender.video.played.iter().collect();
    assert!(played.iter().all(|it| it.frame.dts.ticks() <= it.frame.pts.ticks()));
    played.sort_by_key(|it| it.at);
    assert!(played.windows(2).all(|pair| (1..200_000).contains(&(pair[1].at - pair[0].at))));
    let captures: Vec<_> = played.iter().filter_map(|it| captured(&it.frame)).collect();
    assert!(captures.is_sorted() && captures.len() == 151 + 13 + 59);
    assert_eq!(sender.video.holes, 0);
    assert!(sender.lip_sync_error(18 * SECOND) < 45_000);
}

#[test]
fn b_frames_whose_decode_times_lie_before_a_pause_wait_for_its_end() {
    let mut sender = begun(true);
    // The pause lasts from 151 to 750.
    for (dts, pts) in [(151, 753), (152, 751), (751, 752), (752, 756), (753, 754), (754, 755)] {
        send_reordered(&mut sender, dts, pts, false);
    }
    assert_eq!(sender.video.offsets().count(), 157);
    assert!(sender.lip_sync_error(0) < 100, "{}", sender.lip_sync_error(0));
    assert!(sender.video.repeats() > 580);
}

#[test]
fn a_layer_that_the_publisher_stops_is_not_filled() {
    let mut sender = Sender::new(true);
    let layer = sender.rig.layer();
    sender.rig.core.configure(sender.rig.epoch, layer, real_h264(30)).unwrap();
    for frame in 0..300 {
        sender.run((frame + 1) * SECOND / 30 / 10_000 * 10_000 - sender.time);
        if frame < 100 {
            let (time, keyframe) =
                (MediaTime::new(frame * FRAME, ClockRate::VIDEO), frame % 60 == 0);
            sender.rig.push(layer, time, keyframe, &slice(keyframe, 0));
        }
    }
    sender.run_with(5 * SECOND, |conduct| conduct.is_video_paused = true);
    assert_eq!(sender.rig.groups("video-360p").iter().map(|group| group.len()).sum::<u32>(), 100);
    assert!(sender.video.repeats() > 100);
}

#[test]
fn much_correction_is_reported_with_its_cause() {
    let mut sender = begun(true);
    (sender.conduct.audio_slow, sender.conduct.clock_slow) = (-5_000, 30_000);
    for _ in 0..60 {
        sender.run(900_000);
        sender.run_with(100_000, |conduct| conduct.is_audio_paused = true);
    }
    for text in ["audio is missing", "timestamps run 3.0 % slow"] {
        assert!(sender.has_warning(text), "{:?}", sender.rig.core.warnings());
    }
    let mut sender = begun(true);
    sender.conduct.audio_slow = -5_000;
    (0..6).for_each(|_| sender.run(10 * SECOND));
    assert!(
        sender.has_warning("% fast against its timestamps"),
        "{:?}",
        sender.rig.core.warnings()
    );
}

#[test]
fn dates_follow_a_step_of_the_nodes_clock_and_the_timeline_goes_on() {
    for step in [3_600 * SECOND, -3_600 * SECOND] {
        let mut sender = begun(true);
        sender.start = sender.start.plus_micros(step);
        sender.rig.core.step_clock(step);
        sender.run(20 * SECOND);
        let last = sender.video.played.back().unwrap();
        assert!(sender.rig.now.micros_since(last.date()).abs() < 100_000);
        assert_eq!(last.header.discontinuity, first_discontinuity(&sender).next());
        assert_eq!((sender.video.played.len(), sender.audio.played.len()), (751, 1_172));
        assert!(sender.lip_sync_error(0) < 100);
    }
}

#[test]
fn the_hold_back_is_fixed_by_the_first_group_and_limits_later_tracks() {
    let mut rig = Rig::new(true, false);
    let transcoder = VideoTranscoder { has_ladder: Box::new(|_, _| true), stills: None };
    rig.core.use_transcoder(Arc::new(transcoder.into()));
    let publish = |rig: &mut Rig, frames: std::ops::Range<i64>| {
        for n in frames {
            rig.now = rig.now.plus_micros(50_000);
            rig.video(n * 4_500, n % 40 == 0).unwrap();
            for packet in
                (n * 5 / 2..(n + 1) * 5 / 2).filter(|_| rig.audio.is_some()).collect::<Vec<_>>()
            {
                rig.audio(packet * 960).unwrap();
            }
        }
    };
    publish(&mut rig, 0..100);
    let fixed = Some(HoldBack::new(100_000, true));
    assert_eq!(rig.core.broadcast.hold_back(), fixed, "two frames at 20 fps");
    let audio = rig.core.add_track(rig.epoch, MediaKind::Audio, None).unwrap();
    rig.core.configure(rig.epoch, audio, opus()).unwrap();
    rig.audio = Some(audio);
    publish(&mut rig, 100..200);
    assert_eq!(rig.core.broadcast.hold_back(), fixed);
    assert_eq!(rig.track("audio").config().unwrap().parts.target_ticks, 4_800);
}

#[test]
fn a_buffer_that_is_sent_first_is_dated_by_its_end_and_loses_nothing() {
    // The publisher goes on, falls silent, or leaves.
    let endings: [fn(&mut Sender); 3] = [
        |sender| sender.run(SECOND),
        |sender| sender.run_with(SECOND, |conduct| conduct.is_stalled = true),
        |sender| assert!(sender.rig.core.halt(sender.rig.epoch)),
    ];
    for end in endings {
        let mut sender = Sender::new(true);
        sender.run_with(7 * SECOND, |conduct| conduct.is_stalled = true);
        sender.run(10_000);
        assert!(sender.video.played.is_empty());
        end(&mut sender);
        sender.read();
        assert!(sender.video.played.len() > 210 && sender.audio.played.len() > 328);
        for played in sender.video.played.iter().chain(&sender.audio.played) {
            let error = played.date().micros_since(sender.start) - captured(&played.frame).unwrap();
            assert!(error.abs() < 200_000, "{error}");
        }
    }
}

#[test]
fn the_tracks_of_a_buffer_are_cut_alike_also_if_audio_began_before_it() {
    for before in [0, 10_000, 30_000] {
        let mut sender = Sender::new(true);
        sender.run(before);
        sender.run_with(7 * SECOND, |conduct| conduct.is_stalled = true);
        sender.run(2 * SECOND);
        let numbers = |name| sender.rig.groups(name).iter().map(|it| it.seq()).collect::<Vec<_>>();
        assert_eq!(numbers("audio"), numbers("video"));
        assert_eq!(sender.rig.core.target.settled_s(), Some(2));
    }
}

#[test]
fn a_first_frame_that_is_a_little_late_causes_no_step_of_the_dates() {
    let mut sender = Sender::new(true);
    sender.run_with(80_000, |conduct| conduct.is_stalled = true);
    sender.run(12 * SECOND);
    let zero = |header: &GroupHeader| header.wall.micros() - header.start.micros();
    let zeros: Vec<_> = sender.video.played.iter().map(|played| zero(&played.header)).collect();
    assert!(zeros.iter().all(|zero| zero.abs_diff(zeros[0]) < 1_000));
}

#[test]
fn a_regular_stream_does_not_wait_for_a_burst() {
    let mut sender = Sender::new(true);
    sender.run(70_000);
    assert_eq!(sender.video.played.len(), 3);
}
