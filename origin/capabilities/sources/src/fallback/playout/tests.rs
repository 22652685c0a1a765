use headwater_media::codec::aac::AacConfig;
use headwater_transcode::video::clip::{ClipFormat, Extent, Job, MediaFile};

use super::*;
use crate::fallback::tests::png;

const SECOND: i64 = 1_000_000;

/// Video at 29.97 frames a second and audio at 44.1 kHz, neither of which fits the period of a second.
async fn clips(width: u32) -> Vec<Arc<Clip>> {
    let file = Arc::new(MediaFile::open(png(9).into(), "./missing".into()).await.unwrap());
    let video = ClipFormat::H264 { width, height: 16, frame_ticks: 3_003 };
    let audio = ClipFormat::Aac(AacConfig::lc(44_100, 2).unwrap().asc.to_vec());
    let mut clips = Vec::new();
    for format in [video, audio] {
        let (file, cancelled) = (Arc::clone(&file), Default::default());
        let job = Job {
            file,
            format,
            extent: Extent::Still,
            keyframe_interval_s: 1,
            bytes_max: usize::MAX,
            cancelled,
        };
        clips.push(Arc::new(job.run().await.unwrap()));
    }
    clips
}

/// Wakes it as its driver does.
fn play(playout: &mut Playout, until: i64) -> Vec<Due> {
    let mut all = Vec::new();
    while playout.wake_at() < until {
        let now = playout.wake_at();
        all.extend(std::iter::from_fn(|| playout.poll(now)));
        assert!(all.last().unwrap().frame.dts.micros() <= now);
    }
    all
}

#[track_caller]
fn assert_gapless(all: &[Due]) {
    for (track, ticks) in [(0, 3_003), (1, 1_024)] {
        let own = all.iter().filter(|due| due.track == track);
        assert!(own.zip(0..).all(|(due, index)| due.frame.dts.ticks() == index * ticks));
    }
}

#[tokio::test]
async fn for_an_hour_no_track_has_a_gap_and_each_period_begins_within_a_frame_of_its_time() {
    let all = play(&mut Playout::new(&clips(16).await), 3_600 * SECOND);
    assert_gapless(&all);
    assert!(all.is_sorted_by_key(|due| due.frame.dts.micros()));
    assert_eq!(all.iter().filter(|due| due.codec.is_some()).count(), 2);
    let keyframes = all.iter().filter(|due| due.track == 0 && due.frame.keyframe);
    let lags: Vec<_> =
        keyframes.zip(0..).map(|(it, n)| it.frame.dts.micros() - n * SECOND).collect();
    assert_eq!(lags.len(), 3_600);
    assert!(lags.iter().all(|lag| (0..33_367).contains(lag)));
}

#[tokio::test]
async fn another_reel_begins_at_the_next_keyframe_without_a_gap() {
    let mut playout = Playout::new(&clips(16).await);
    let mut all = play(&mut playout, SECOND + SECOND / 2);
    playout.replace(clips(32).await);
    all.extend(play(&mut playout, 5 * SECOND));
    assert_gapless(&all);
    let is_new = |due: &&Due| {
        due.codec.as_ref().and_then(Codec::resolution).is_some_and(|it| it.width == 32)
    };
    let first = &all.iter().find(is_new).unwrap().frame;
    assert!(first.keyframe);
    assert_eq!(first.dts.ticks(), 60 * 3_003);
}

#[tokio::test]
async fn after_a_stall_it_goes_on_at_a_keyframe_and_leaves_out_the_backlog() {
    let mut playout = Playout::new(&clips(16).await);
    play(&mut playout, SECOND / 2);
    let resumed: Vec<_> = std::iter::from_fn(|| playout.poll(60 * SECOND)).collect();
    assert_eq!(resumed.len(), 2);
    assert!(resumed.iter().all(|due| due.frame.keyframe && due.frame.dts.micros() == 60 * SECOND));
}
