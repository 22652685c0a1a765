//! Decoding and encoding, as tasks in paused time instead of on their threads.

use std::sync::atomic::Ordering;

use headwater_media::Start;
use headwater_media::codec::sei;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::*;
use crate::video::decoding::{Decoding, SharedDecoding};
use crate::video::encoding::{self, Control, Setup, Sink};
use crate::video::timing::Timing;
use crate::video::writing::Writing;
use crate::video::{TranscodeError, Transcoder};

type Task = JoinHandle<Result<(), TranscodeError>>;

struct Rendition {
    track: Track,
    control: Arc<Control>,
    decoding: Task,
    encoding: Task,
}

impl Rendition {
    /// Of 72p, from the source's first group on.
    fn start(source: &Source) -> Self {
        Self::start_with(source, "72p", without_ffmpeg(), &SharedDecoding::default())
    }

    fn start_with(
        source: &Source,
        size: &str,
        options: VideoOptions,
        shared: &SharedDecoding,
    ) -> Self {
        let name = TrackName::parse(&format!("video-{size}")).unwrap();
        let writer = source.tracks.open(&name).unwrap();
        let track = source.broadcast.track(&name).unwrap();
        let (raw_frames, queued) = mpsc::channel(4);
        let from = (source.track(), GroupSeq(0));
        let decoding =
            Decoding::new(Transcoder::new(without_ffmpeg()), shared.clone(), from, raw_frames);
        let control = Arc::<Control>::default();
        let setup = Setup {
            transcoder: Transcoder::new(options),
            rung: size.parse().unwrap(),
            first_version: ConfigVersion(0),
            from: (GroupSeq(0), 0),
            sink: Sink::Track(Writing::new(writer)),
            keyframe_requests: track.keyframe_requests(),
            control: Arc::clone(&control),
        };
        let decoding = tokio::spawn(decoding.run());
        Self { track, control, decoding, encoding: tokio::spawn(encoding::run(setup, queued)) }
    }

    /// The numbers of the frames in each group, once all that the source has is transcoded.
    async fn shown(&self) -> Vec<Vec<u32>> {
        settle().await;
        self.track.window().iter().map(|group| shown(group)).collect()
    }
}

/// Paused time passes only when no task has work left.
async fn settle() {
    tokio::time::sleep(Duration::from_secs(1)).await;
}

fn damage(damaged_index: u32) -> impl Fn(u32, &mut Frame) {
    move |index, frame| {
        if index == damaged_index {
            frame.payload = DAMAGED.into();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rendition_has_its_sources_frames_with_their_groups_and_times_at_its_own_size() {
    let mut source = Source::new();
    source.write_groups(2);
    let rendition = Rendition::start(&source);
    assert_eq!(rendition.shown().await, [[0, 1, 2, 3], [4, 5, 6, 7]]);
    let times = |track: &Track| {
        let window = track.window();
        let of_frame = |group: &Group, frame: &Frame| {
            (group.seq(), group.header().wall, frame.dts, frame.pts, frame.duration, frame.capture)
        };
        let all = window.iter().flat_map(|group| frames(group).map(|frame| of_frame(group, frame)));
        all.collect::<Vec<_>>()
    };
    assert_eq!(times(&rendition.track), times(&source.track()));
    let size = rendition.track.config().unwrap().codec.resolution();
    assert_eq!(size, Some(Resolution { width: 96, height: 72 }));
}

#[tokio::test(start_paused = true)]
async fn a_rendition_follows_its_source_to_another_size() {
    let mut source = Source::new();
    source.write_groups(1);
    source.size = Resolution { width: 120, height: 160 };
    source.write_groups(1);
    let rendition = Rendition::start(&source);
    assert_eq!(rendition.shown().await, [[0, 1, 2, 3], [4, 5, 6, 7]]);
    let size = rendition.track.config().unwrap().codec.resolution();
    assert_eq!(size, Some(Resolution { width: 72, height: 96 }));
}

#[tokio::test(start_paused = true)]
async fn closed_captions_stay_with_their_frame() {
    let captions = [[0xfc, b'H', b'i']];
    let mut source = Source::new();
    source.write_group(|index, frame| {
        if index == 2 {
            frame.payload = sei::with_caption_data(frame.payload.clone(), &captions);
        }
    });
    let rendition = Rendition::start(&source);
    settle().await;
    let group = rendition.track.newest().unwrap();
    let codec = &group.header().config.codec;
    let found: Vec<_> =
        frames(&group).map(|frame| sei::caption_data(codec, &frame.payload)).collect();
    assert_eq!(found, [&[][..], &[], &captions, &[]]);
}

#[tokio::test(start_paused = true)]
async fn after_a_damaged_frame_the_last_good_one_is_repeated_until_the_next_keyframe() {
    let mut source = Source::new();
    source.write_group(damage(2));
    source.write_group(damage(0));
    source.write_groups(1);
    let rendition = Rendition::start(&source);
    assert_eq!(rendition.shown().await, [[0, 1, 1, 1], [1, 1, 1, 1], [8, 9, 10, 11]]);
}

#[tokio::test(start_paused = true)]
async fn a_rendition_starts_at_the_next_group_if_the_first_keyframe_is_damaged() {
    let mut source = Source::new();
    source.write_group(damage(0));
    source.write_groups(1);
    assert_eq!(Rendition::start(&source).shown().await, [[4, 5, 6, 7]]);
}

#[tokio::test(start_paused = true)]
async fn a_source_that_never_decodes_ends_its_rendition_with_an_error() {
    let mut source = Source::new();
    (0..4).for_each(|_| source.write_group(damage(0)));
    let rendition = Rendition::start(&source);
    settle().await;
    assert!(rendition.decoding.now_or_never().unwrap().unwrap().is_err());
    assert!(rendition.encoding.now_or_never().unwrap().unwrap().is_err());
}

#[tokio::test]
async fn an_encoder_that_is_missing_or_keeps_ending_ends_its_rendition_with_an_error() {
    for (program, words) in [("./missing/ffmpeg", "cannot run"), ("false", "it has stopped")] {
        let mut source = Source::new();
        source.write_groups(1);
        let options =
            VideoOptions { ffmpeg: program.into(), encoder: "libx264".into(), ..without_ffmpeg() };
        let rendition = Rendition::start_with(&source, "72p", options, &SharedDecoding::default());
        let error = rendition.encoding.await.unwrap().unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
        rendition.decoding.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_rendition_catches_up_shares_the_decoder_and_outlasts_the_first() {
    let mut source = Source::new();
    let shared = SharedDecoding::default();
    source.write_groups(1);
    let first = Rendition::start_with(&source, "72p", without_ffmpeg(), &shared);
    settle().await;
    let late = Rendition::start_with(&source, "96p", without_ffmpeg(), &shared);
    settle().await;
    assert!(late.decoding.is_finished());
    first.control.cancel.cancel();
    settle().await;
    source.write_groups(1);
    assert_eq!(late.shown().await, [[0, 1, 2, 3], [4, 5, 6, 7]]);
    late.control.cancel.cancel();
    settle().await;
    assert!(first.decoding.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_rendition_without_viewers_ends_with_a_complete_group() {
    let mut source = Source::new();
    source.write_groups(1);
    let rendition = Rendition::start(&source);
    settle().await;
    rendition.control.is_idle.store(true, Ordering::Relaxed);
    source.write_groups(1);
    assert_eq!(rendition.shown().await, [[0, 1, 2, 3]]);
    assert_eq!(rendition.track.newest().unwrap().final_len(), Some(GROUP_FRAMES));
    rendition.encoding.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_cut_short_by_a_stop_is_a_gap_and_is_not_transcoded_again() {
    let mut source = Source::new();
    source.write_groups(2);
    let stopped = Rendition::start(&source);
    let mut cursor = stopped.track.read(Start::Oldest);
    while stopped.track.newest().is_none_or(|group| group.is_empty()) {
        cursor.next().await;
    }
    stopped.control.cancel.cancel();
    stopped.encoding.await.unwrap().unwrap();
    assert!(stopped.track.newest().unwrap().is_incomplete());
    source.tracks.close(stopped.track.name());
    assert_eq!(Rendition::start(&source).shown().await, [[4, 5, 6, 7]]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_suspended_writes_nothing_until_its_ownership_is_confirmed() {
    let mut source = Source::new();
    source.write_groups(1);
    source.pause_detector.beat(WallTime(0));
    let rendition = Rendition::start(&source);
    assert!(rendition.shown().await.is_empty());
    source.pause_detector.disable();
    assert_eq!(rendition.shown().await, [[0, 1, 2, 3]]);
}

#[test]
fn b_frames_take_the_places_of_the_sources_frames_in_display_order() {
    const DISPLAY_ORDER: [u32; 4] = [0, 3, 1, 2];
    let ticks = |number: u32| i64::from(number * FRAME_TICKS);
    let mut source = Source::new();
    source.write_group(|index, frame| {
        frame.pts = MediaTime::new(ticks(DISPLAY_ORDER[index as usize]), ClockRate::VIDEO);
    });
    let group = source.track().newest().unwrap();
    let mut timing = Timing::default();
    for index in 0..GROUP_FRAMES {
        timing.add(headwater_media::bus::FrameRef { group: Arc::clone(&group), index });
    }
    // The decoder skips the frame that is shown third.
    let timed =
        [0, 1, 3].map(|number| timing.decoded(ticks(number), Some(flat_frame(SIZE, number))));
    let places: Vec<_> = timed
        .iter()
        .flatten()
        .map(|timed| (timed.source.index, timed.pts.ticks(), number_of(&timed.raw_frame)))
        .collect();
    assert_eq!(places, [(0, ticks(0), 0), (1, ticks(1), 1), (2, ticks(2), 1), (3, ticks(3), 3)]);
}
