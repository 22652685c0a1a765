use bytes::Bytes;
use headwater_media::codec::Resolution;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::codec::vp8::Vp8Config;
use headwater_media::upstream::NoUpstream;
use headwater_media::{BroadcastState, ClockRate, Codec, Labels, MediaKind, MediaTime, TrackName};

use super::*;
use crate::clock::Clock;
use crate::fallback::FallbackSession;
use crate::ingest::{RawFrame, TrackId};
use crate::ownership::Standalone;
use crate::sessions::{Role, SessionHandle, SessionInfo, Sessions};
use crate::streams::{Admission, Policy, StreamsOptions};

const FRAME_MICROS: i64 = 20_000;

struct Rig {
    streams: Streams,
    sessions: Sessions,
    name: StreamName,
}

impl Rig {
    fn new(options: StreamsOptions) -> Self {
        let clock = Clock::start();
        let streams = Streams::new(clock, options, Standalone::new(), NoUpstream);
        Self { streams, sessions: Sessions::new(clock, 100), name: "show".parse().unwrap() }
    }

    async fn fallback(&self) -> Result<Publisher, PublishError> {
        let id = FallbackSession { publisher_left: None }.id(1);
        self.streams.start_fallback(&self.name, id, 2).await
    }

    async fn publish(&self) -> (Publisher, SessionHandle) {
        let (stream, peer) = (self.name.clone(), "127.0.0.1:9".parse().unwrap());
        let info = SessionInfo { role: Role::Publisher, protocol: "srt", stream, peer };
        let session = self.sessions.open(info).unwrap();
        (self.streams.publish(&self.name, &session).await.unwrap(), session)
    }

    /// Sends frames whose first byte is a silent Opus packet's, and whose second is their number.
    fn send(&self, to: &mut Publisher, track: TrackId, numbers: std::ops::Range<u8>, key: u8) {
        let start = self.streams.shared.clock.now();
        for number in numbers {
            let micros = i64::from(number) * FRAME_MICROS;
            let time = MediaTime::new(micros, ClockRate::MICROS);
            let payload = Bytes::from(vec![0xf8, number]);
            let keyframe = key > 0 && number % key == 0;
            let frame = RawFrame { pts: time, dts: time, keyframe, capture: None, payload };
            to.push(track, frame, start.plus_micros(micros)).unwrap();
        }
    }

    /// The numbers in the newest group of the video.
    fn newest_frames(&self) -> Vec<u8> {
        let video = self.streams.get(&self.name).unwrap().track(&TrackName::video()).unwrap();
        let group = video.newest().unwrap();
        (0..group.len()).map(|index| group.frame(index).unwrap().payload[1]).collect()
    }
}

fn add_video(publisher: &mut Publisher) -> TrackId {
    let track = publisher.add_track(MediaKind::Video).unwrap();
    let resolution = Resolution { width: 640, height: 360 };
    publisher.configure(track, Codec::Vp8(Vp8Config { resolution })).unwrap();
    track
}

fn add_audio(publisher: &mut Publisher) -> TrackId {
    let track = publisher.add_track(MediaKind::Audio).unwrap();
    let config = OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 };
    publisher.configure(track, Codec::Opus(config)).unwrap();
    track
}

/// Lets all tasks run until they wait.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_fallback_goes_on_until_the_publishers_first_keyframe_under_either_policy() {
    for policy in [Policy::Reject, Policy::Replace] {
        let rig = Rig::new(StreamsOptions { policy, ..StreamsOptions::default() });
        let mut fallback = rig.fallback().await.unwrap();
        let own = add_video(&mut fallback);
        rig.send(&mut fallback, own, 0..10, 50);
        assert_eq!(rig.streams.may_publish(&rig.name), Ok(Admission::Free));
        let (mut publisher, session) = rig.publish().await;
        let video = add_video(&mut publisher);
        let labels =
            Labels { language: headwater_media::Language::parse("de"), ..Labels::default() };
        publisher.label(video, labels.clone());
        publisher.warn("own", "a warning");
        rig.send(&mut publisher, video, 95..100, 100);
        settle().await;
        assert!(rig.streams.is_on_fallback(&rig.name) && fallback.reason().is_none());

        rig.send(&mut publisher, video, 100..110, 100);
        settle().await;
        assert_eq!(fallback.reason(), Some(EndReason::Replaced));
        assert_eq!(rig.newest_frames(), Vec::from_iter(100..110), "without a further frame");
        rig.send(&mut publisher, video, 110..115, 100);
        assert_eq!(rig.newest_frames(), Vec::from_iter(100..115));
        let snapshot = rig.streams.snapshot(&rig.name).unwrap();
        assert_eq!(snapshot.publisher, Some(session.id()));
        assert!(snapshot.warnings.contains(&"a warning".to_owned()));
        assert!(publisher.broadcast().is(&snapshot.broadcast));
        assert_eq!(*snapshot.broadcast.tracks()[0].labels(), labels);
        drop(publisher);
        assert_eq!(snapshot.broadcast.state(), BroadcastState::Waiting);
    }
}

#[tokio::test(start_paused = true)]
async fn audio_takes_over_alone_unless_video_is_on_its_way_to_a_keyframe() {
    for has_video in [false, true] {
        let rig = Rig::new(StreamsOptions::default());
        let _fallback = rig.fallback().await.unwrap();
        let (mut publisher, _session) = rig.publish().await;
        let audio = add_audio(&mut publisher);
        if has_video {
            let video = add_video(&mut publisher);
            rig.send(&mut publisher, video, 0..10, 0);
        }
        rig.send(&mut publisher, audio, 0..255, 1);
        settle().await;
        assert_eq!(rig.streams.is_on_fallback(&rig.name), has_video);
    }
}

#[tokio::test(start_paused = true)]
async fn a_publisher_that_leaves_or_is_kicked_before_a_keyframe_leaves_the_fallback_alone() {
    let rig = Rig::new(StreamsOptions::default());
    let fallback = rig.fallback().await.unwrap();
    drop(rig.publish().await);
    let (publisher, session) = rig.publish().await;
    assert!(rig.sessions.kick(session.id()));
    settle().await;
    assert_eq!((publisher.reason(), fallback.reason()), (Some(EndReason::Kicked), None));
}

#[tokio::test(start_paused = true)]
async fn of_two_waiting_publishers_the_first_keyframe_wins_and_its_protocol_hears_of_its_end() {
    let rig = Rig::new(StreamsOptions::default());
    let _fallback = rig.fallback().await.unwrap();
    let mut both = [rig.publish().await, rig.publish().await];
    let controls = both.each_ref().map(|(publisher, _)| publisher.control());
    for (publisher, _) in both.iter_mut().rev() {
        let video = add_video(publisher);
        rig.send(publisher, video, 0..10, 50);
        settle().await;
    }
    assert_eq!(
        controls.each_ref().map(PublisherControl::reason),
        [Some(EndReason::Replaced), None]
    );
    rig.streams.drain();
    settle().await;
    assert_eq!(controls[1].reason(), Some(EndReason::Draining));
}

#[tokio::test]
async fn a_fallback_replaces_no_publisher_not_even_a_silent_one() {
    let (policy, takeover_after) = (Policy::Replace, Duration::ZERO);
    let rig = Rig::new(StreamsOptions { policy, takeover_after, ..StreamsOptions::default() });
    let (publisher, _session) = rig.publish().await;
    assert!(rig.fallback().await.is_err_and(|error| error.is_busy()));
    assert!(!rig.streams.end_fallback(&rig.name));
    assert_eq!(publisher.reason(), None);
}

#[tokio::test]
async fn a_fallback_before_any_publisher_leaves_room_for_keyframes_two_seconds_apart() {
    let rig = Rig::new(StreamsOptions::default());
    let mut fallback = rig.fallback().await.unwrap();
    let video = add_video(&mut fallback);
    rig.send(&mut fallback, video, 0..250, 50);
    let broadcast = rig.streams.get(&rig.name).unwrap();
    assert_eq!(broadcast.tracks()[0].newest().unwrap().header().target_duration_s, Some(2));
    assert!(rig.streams.end_fallback(&rig.name));
    assert_eq!(broadcast.state(), BroadcastState::Ended);
}
