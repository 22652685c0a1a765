//! Which renditions are offered, started and suspended.

use headwater_media::limits::BusLimits;
use headwater_media::rendition::{REQUEST_LINGER, RenditionRequest};

use super::*;
use crate::video::VideoOptions;
use crate::video::tests::{Source, shown, without_ffmpeg};

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn ladder(rungs: &[&str], always: bool) -> Ladder {
    Ladder { rungs: rungs.iter().map(|rung| rung.parse().unwrap()).collect(), always }
}

pub(super) fn name(size: &str) -> TrackName {
    TrackName::parse(&format!("video-{size}")).unwrap()
}

/// A supervisor that has seen its source's first group.
pub(super) struct Supervised {
    pub(super) source: Source,
    pub(super) supervisor: Supervisor,
}

impl Supervised {
    fn new(mut source: Source, options: VideoOptions, ladder: Ladder) -> Self {
        source.write_groups(1);
        let (broadcast, tracks) = (source.broadcast.clone(), source.tracks.clone());
        let supervisor = Supervisor::new(Transcoder::new(options), broadcast, tracks, ladder);
        let mut supervised = Self { source, supervisor };
        supervised.update(Instant::now());
        supervised
    }

    pub(super) fn update(&mut self, now: Instant) {
        self.supervisor.update(Some(&self.source.track()), now);
    }

    pub(super) fn plan(&self, size: &str) -> PlannedRendition {
        self.source.broadcast.rendition(name(size).as_str()).unwrap()
    }

    pub(super) fn is_running(&self, size: &str) -> bool {
        self.source.broadcast.track(&name(size)).is_some()
    }

    /// Waits until a rendition's thread ends, and tells the supervisor.
    pub(super) async fn join_thread(&mut self) {
        let ended = tokio::time::timeout(TIMEOUT, self.supervisor.threads.join_next()).await;
        let (name, outcome) = ended.expect("a thread ends").unwrap().unwrap();
        self.supervisor.stopped(&name, outcome);
    }
}

#[tokio::test]
async fn a_rendition_runs_from_a_viewers_request_until_that_has_lapsed() {
    let mut stream = Supervised::new(Source::new(), without_ffmpeg(), ladder(&["72p"], false));
    assert!(stream.plan("72p").is_offered() && !stream.is_running("72p"));
    let now = Instant::now();
    let request = RenditionRequest { name: name("72p"), at: now, backlog: Duration::ZERO };
    stream.source.broadcast.request_rendition(request);
    stream.update(now);
    let track = stream.source.broadcast.track(&name("72p")).unwrap();
    assert!(track.ready().await);
    stream.update(now + 2 * REQUEST_LINGER);
    stream.source.write_groups(1);
    stream.join_thread().await;
    assert_eq!(shown(&track.newest().unwrap()), [0, 1, 2, 3]);
    assert!(stream.plan("72p").is_offered() && !stream.is_running("72p"));
}

#[tokio::test]
async fn at_the_nodes_limit_the_smallest_runs_and_the_others_are_not_offered() {
    let options = VideoOptions { renditions_max: 1, ..without_ffmpeg() };
    let mut stream = Supervised::new(Source::new(), options, ladder(&["96p", "72p"], true));
    stream.update(Instant::now());
    assert!(stream.is_running("72p") && stream.plan("72p").is_offered());
    assert!(!stream.is_running("96p"));
    assert_eq!(stream.plan("96p").problem, Some(RenditionProblem::Overloaded));
    let transcoder = Arc::clone(&stream.supervisor.transcoder);
    drop(stream);
    assert_eq!(transcoder.permits.available_permits(), 1);
}

#[tokio::test]
async fn a_rendition_that_needs_a_missing_ffmpeg_says_so_and_does_not_start() {
    const HIGH_10: u8 = 110;
    for (profile, encoder) in [(HIGH_10, BUILT_IN_ENCODER), (66, "libx264")] {
        let mut source = Source::new();
        source.profile = profile;
        let options = VideoOptions { encoder: encoder.into(), ..without_ffmpeg() };
        let stream = Supervised::new(source, options, ladder(&["72p"], true));
        assert_eq!(stream.plan("72p").problem, Some(RenditionProblem::NeedsFfmpeg));
        assert!(!stream.is_running("72p"));
    }
}

#[tokio::test]
async fn a_rendition_whose_track_cannot_be_added_is_not_offered() {
    let source = Source::with_limits(BusLimits { tracks: 1, ..BusLimits::default() });
    let before = Instant::now();
    let mut stream = Supervised::new(source, without_ffmpeg(), ladder(&["72p"], true));
    stream.update(before);
    assert_eq!(stream.plan("72p").problem, Some(RenditionProblem::Failed));
}

#[tokio::test]
async fn a_failed_rendition_is_tried_again_after_a_pause_that_doubles() {
    let options =
        VideoOptions { encoder: "libx264".into(), ffmpeg: "false".into(), ..without_ffmpeg() };
    let mut stream = Supervised::new(Source::new(), options, ladder(&["72p"], true));
    for pause in [30, 60].map(Duration::from_secs) {
        let before = Instant::now();
        // The decoder tries further groups before it gives up.
        stream.source.write_groups(3);
        stream.join_thread().await;
        stream.update(before + pause - Duration::from_millis(1));
        assert_eq!(stream.plan("72p").problem, Some(RenditionProblem::Failed));
        assert!(!stream.is_running("72p"));
        stream.update(Instant::now() + pause);
        assert!(stream.plan("72p").is_offered() && stream.is_running("72p"));
    }
}

#[tokio::test]
async fn after_a_reload_a_size_keeps_its_bitrate_and_a_removed_one_gets_no_new_viewers() {
    let first = ladder(&["96p", "72p@100kbps"], true);
    let mut stream = Supervised::new(Source::new(), without_ffmpeg(), first);
    stream.supervisor.take_ladder(ladder(&["80p", "72p@200kbps"], true));
    stream.update(Instant::now());
    assert_eq!(stream.plan("72p").bitrate, 100_000);
    assert!(stream.is_running("96p") && !stream.plan("96p").is_offered());
    assert!(stream.is_running("80p"));
}

#[tokio::test]
async fn a_publisher_with_its_own_layers_gets_no_ladder() {
    let source = Source::new();
    let _layer = source.broadcast.add_track(name("90p"), MediaKind::Video).unwrap();
    let stream = Supervised::new(source, without_ffmpeg(), ladder(&["72p"], true));
    assert!(stream.source.broadcast.renditions().is_empty());
}

#[test]
fn a_rendition_starts_far_enough_back_for_its_viewer_but_not_before_a_change_of_size() {
    let mut source = Source::new();
    source.write_groups(1);
    source.size.width /= 2;
    source.write_groups(4);
    let writer = source.tracks.open(&name("72p")).unwrap();
    // A group lasts 400 ms.
    for (backlog_ms, first) in [(0, 4), (100, 3), (1_000, 2), (60_000, 1)] {
        let backlog = Duration::from_millis(backlog_ms);
        assert_eq!(first_group(&source.track(), &writer, backlog), GroupSeq(first), "{backlog:?}");
    }
}
