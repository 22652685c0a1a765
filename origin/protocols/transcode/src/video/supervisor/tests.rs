//! The end of a stream, which reaches its source before its renditions.

use headwater_live::clock::Clock;
use headwater_live::ownership::PauseDetector;
use headwater_media::codec::Resolution;
use headwater_media::codec::h264::H264Config;
use headwater_media::limits::BusLimits;
use headwater_media::{
    BroadcastState, ClockRate, DiscontinuitySeq, Epoch, GroupHeader, MediaTime, PartPlan,
    StreamName, TrackWriter, WallTime,
};

use super::*;
use crate::video::VideoOptions;

/// Adds a track of 360p with one open group, which starts at `second`.
fn add_track(broadcast: &Broadcast, name: &str, second: i64) -> TrackWriter {
    let codec = Codec::H264(H264Config {
        sps: Vec::new(),
        pps: Vec::new(),
        profile: 100,
        constraints: 0,
        level: 40,
        resolution: Resolution { width: 640, height: 360 },
        frame_rate: None,
        reorder_frames: 0,
    });
    let (rate, parts) = (ClockRate::VIDEO, PartPlan { target_ticks: 18_000, frame_ticks: 3_000 });
    let header = GroupHeader {
        seq: GroupSeq(1),
        epoch: Epoch(1),
        discontinuity: DiscontinuitySeq(0),
        start: MediaTime::new(second * 90_000, rate),
        wall: WallTime(0),
        independent: true,
        expected_frames: None,
        target_duration_s: Some(2),
        config: Arc::new(TrackConfig { version: ConfigVersion(0), codec, rate, parts }),
    };
    let name = TrackName::parse(name).unwrap();
    let mut writer = broadcast.add_track(name, MediaKind::Video).unwrap();
    writer.begin_group(header).unwrap();
    writer
}

fn broadcast() -> Broadcast {
    Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default())
}

#[tokio::test]
async fn no_rendition_starts_or_fails_once_its_source_or_broadcast_has_ended() {
    for (has_source_ended, has_broadcast_ended) in [(false, false), (true, false), (false, true)] {
        let broadcast = broadcast();
        let writer = add_track(&broadcast, "video", 0);
        let source = writer.track();
        let clock = (Clock::start(), Arc::new(PauseDetector::new(Duration::from_secs(1))));
        let tracks = TranscodedTracks::new(broadcast.clone(), clock, Vec::new());
        tracks.begin(Epoch(1));
        let ladder = Ladder { rungs: vec!["240p".parse().unwrap()], always: true };
        let transcoder = Transcoder::new(VideoOptions::default());
        let mut supervisor = Supervisor::new(transcoder, broadcast, tracks, ladder);
        if has_source_ended {
            writer.finish();
        }
        if has_broadcast_ended {
            supervisor.broadcast.set_state(BroadcastState::Ended);
        }
        supervisor.update(Some(&source), Instant::now());
        assert_eq!(supervisor.running.is_empty(), has_source_ended || has_broadcast_ended);
        assert!(supervisor.problems.is_empty());
    }
}

#[test]
fn a_gap_marker_that_only_the_source_has_is_no_lag() {
    let broadcast = broadcast();
    let mut source = add_track(&broadcast, "video", 2);
    let rendition = add_track(&broadcast, "video-240p", 0);
    assert_eq!(lag(&source.track(), &rendition.track()), Some(Duration::from_secs(2)));
    source.end_group();
    assert_eq!(lag(&source.track(), &rendition.track()), None);
}
