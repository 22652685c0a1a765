//! A publisher without audio that takes over a stream with audio.

use headwater_media::codec::aac::AacConfig;

use super::sender::{SECOND, Sender, real_h264};
use super::*;

/// A stream that has had audio for four seconds, and now has a publisher of video alone.
fn taken_over(was_standby: bool) -> Sender {
    let mut sender = Sender::new(true);
    sender.run(4 * SECOND - 20_000);
    let rig = &mut sender.rig;
    rig.core.halt(rig.epoch);
    rig.core.end_groups();
    rig.begin_as(true, false, was_standby);
    rig.core.configure(rig.epoch, rig.video.unwrap(), real_h264(30)).unwrap();
    sender
}

fn audio_behind_micros(rig: &Rig) -> i64 {
    let [video, audio] = ["video", "audio"].map(|name| rig.track(name).newest().unwrap().end());
    video.micros() - audio.micros()
}

fn numbers(rig: &Rig, track: &str) -> Vec<(GroupSeq, DiscontinuitySeq)> {
    rig.groups(track).iter().map(|group| (group.seq(), group.header().discontinuity)).collect()
}

#[test]
fn silence_keeps_up_with_the_video_also_through_a_still() {
    let mut sender = taken_over(true);
    sender.run(SECOND);
    for _ in 0..100 {
        sender.run(70_000);
        assert!(audio_behind_micros(&sender.rig).abs() < 70_000);
    }
    assert_eq!(sender.rig.core.warnings(), [""; 0]);
    sender.run_with(6 * SECOND, |conduct| conduct.is_video_paused = true);
    assert!(sender.video.repeats() > 100 && sender.rig.core.may_be_still());
    assert!(audio_behind_micros(&sender.rig).abs() < 200_000);
    sender.run(6 * SECOND);
    let groups = numbers(&sender.rig, "video");
    assert_eq!(numbers(&sender.rig, "audio"), groups);
    assert!(groups.iter().all(|(_, discontinuity)| *discontinuity == groups[0].1));
}

#[test]
fn audio_that_is_announced_late_takes_the_place_of_the_silence() {
    for (hz, channels) in [(48_000, 2), (48_000, 1)] {
        let mut sender = taken_over(true);
        sender.run(3 * SECOND);
        let rig = &mut sender.rig;
        let audio = rig.core.add_track(rig.epoch, MediaKind::Audio, None).unwrap();
        let aac = Codec::Aac(AacConfig::lc(hz, channels).unwrap());
        rig.core.configure(rig.epoch, audio, aac.clone()).unwrap();
        rig.audio = Some(audio);
        // A viewer who joins now has not met the gap between the publishers.
        sender.audio.join_at_newest(&rig.track("audio"));
        sender.run(7 * SECOND);
        assert_eq!(sender.rig.core.broadcast.tracks().len(), 2);
        assert_eq!(sender.rig.track("audio").config().unwrap().codec, aac);
        assert!(sender.audio.offsets().any(|(captured, _)| captured > 13 * SECOND));
        assert!(sender.lip_sync_error(10 * SECOND) < 45_000);
    }
}

#[test]
fn a_publisher_that_merely_reconnects_without_audio_ends_that_track() {
    let mut sender = taken_over(false);
    sender.run(7 * SECOND);
    assert_eq!(sender.rig.core.broadcast.tracks().len(), 1);
}
