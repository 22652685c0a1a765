use std::net::SocketAddr;

use bytes::Bytes;
use headwater_media::codec::Resolution;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::codec::vp8::Vp8Config;
use headwater_media::upstream::NoUpstream;
use headwater_media::{BroadcastState, ClockRate, Codec, MediaKind, MediaTime};

use super::*;
use crate::ingest::{RawFrame, TrackId};
use crate::ownership::Standalone;
use crate::sessions::{Role, SessionInfo, Sessions};

fn name(text: &str) -> StreamName {
    StreamName::parse(text).unwrap()
}

fn open(sessions: &Sessions, stream: &str) -> SessionHandle {
    let peer: SocketAddr = "127.0.0.1:9".parse().unwrap();
    let info = SessionInfo { role: Role::Publisher, protocol: "srt", stream: name(stream), peer };
    sessions.open(info).unwrap()
}

fn bed(options: StreamsOptions) -> (Streams, Sessions) {
    let clock = Clock::start();
    (Streams::new(clock, options, Standalone::new(), NoUpstream), Sessions::new(clock, 100))
}

#[tokio::test]
async fn a_second_publisher_is_refused_by_default() {
    let (streams, sessions) = bed(StreamsOptions::default());
    let (first, second) = (open(&sessions, "a"), open(&sessions, "a"));
    let publisher = streams.publish(&name("a"), &first).await.unwrap();
    assert_eq!(
        streams.publish(&name("a"), &second).await.unwrap_err(),
        PublishError::Busy(name("a"))
    );
    drop(publisher);
    assert!(streams.publish(&name("a"), &second).await.is_ok(), "the first one has left");
}

#[tokio::test]
async fn a_publisher_that_fell_silent_gives_way_to_a_second_one() {
    let takeover_after = Duration::from_millis(30);
    let (streams, sessions) = bed(StreamsOptions { takeover_after, ..StreamsOptions::default() });
    let (first, second) = (open(&sessions, "a"), open(&sessions, "a"));
    let silent = streams.publish(&name("a"), &first).await.unwrap();
    assert_eq!(streams.may_publish(&name("a")), Err(PublishError::Busy(name("a"))));
    tokio::time::sleep(takeover_after).await;
    assert_eq!(streams.may_publish(&name("a")), Ok(Standing::GivesWay));
    let next = streams.publish(&name("a"), &second).await.unwrap();
    assert_eq!(silent.reason(), Some(EndReason::Replaced));
    // Its protocol buffers frames before delivering them.
    next.comes_late(Duration::from_secs(60));
    tokio::time::sleep(takeover_after).await;
    assert_eq!(streams.may_publish(&name("a")), Err(PublishError::Busy(name("a"))));
}

#[tokio::test]
async fn a_second_publisher_takes_over_where_the_policy_says_so() {
    let options = StreamsOptions { policy: Policy::Replace, ..StreamsOptions::default() };
    let (streams, sessions) = bed(options);
    let (first, second) = (open(&sessions, "a"), open(&sessions, "a"));
    let mut old = streams.publish(&name("a"), &first).await.unwrap();
    let new = streams.publish(&name("a"), &second).await.unwrap();
    assert!(old.ended().is_cancelled());
    assert_eq!(old.reason(), Some(EndReason::Replaced));
    assert!(old.add_track(MediaKind::Video).is_err());
    drop(old);
    let broadcast = streams.get(&name("a")).unwrap();
    assert_eq!(broadcast.state(), BroadcastState::Live, "the old one's leaving changes nothing");
    drop(new);
    assert_eq!(broadcast.state(), BroadcastState::Waiting);
}

#[tokio::test]
async fn a_broadcast_waits_for_its_publisher_and_then_ends_and_its_numbers_go_on() {
    let options =
        StreamsOptions { reconnect_window: Duration::from_millis(50), ..StreamsOptions::default() };
    let (streams, sessions) = bed(options);
    let session = open(&sessions, "a");
    drop(streams.publish(&name("a"), &session).await.unwrap());
    let broadcast = streams.get(&name("a")).unwrap();
    let again = open(&sessions, "a");
    let publisher = streams.publish(&name("a"), &again).await.unwrap();
    assert_eq!(broadcast.state(), BroadcastState::Live, "back in time: the same broadcast");
    drop(publisher);
    tokio::time::timeout(Duration::from_secs(5), async {
        let mut changes = streams.watch();
        while streams.get(&name("a")).is_some() {
            streams.sweep();
            let _ = tokio::time::timeout(Duration::from_millis(5), changes.changed()).await;
        }
    })
    .await
    .unwrap();
    assert_eq!(broadcast.state(), BroadcastState::Ended);
    let again = streams.publish(&name("a"), &session).await.unwrap();
    assert!(format!("{again:?}").contains("Epoch(3)"), "epochs only rise: {again:?}");
}

#[tokio::test]
async fn a_kick_and_a_drain_end_the_publisher_with_their_reasons() {
    let (streams, sessions) = bed(StreamsOptions::default());
    let (a, b) = (open(&sessions, "a"), open(&sessions, "b"));
    let (kicked, drained) = (
        streams.publish(&name("a"), &a).await.unwrap(),
        streams.publish(&name("b"), &b).await.unwrap(),
    );
    assert!(sessions.kick(a.id()));
    kicked.ended().cancelled().await;
    assert_eq!(kicked.reason(), Some(EndReason::Kicked));
    assert!(!drained.ended().is_cancelled());
    streams.drain();
    assert_eq!(drained.reason(), Some(EndReason::Draining));
    assert_eq!(streams.publish(&name("c"), &a).await.unwrap_err(), PublishError::Draining);
}

#[tokio::test]
async fn the_number_of_streams_is_bounded_and_a_waiter_gets_what_it_waits_for() {
    let (streams, sessions) = bed(StreamsOptions { streams_max: 1, ..StreamsOptions::default() });
    let (a, b) = (open(&sessions, "a"), open(&sessions, "b"));
    let waiting = tokio::spawn({
        let streams = streams.clone();
        async move { streams.wait(&name("a"), Duration::from_secs(5)).await }
    });
    tokio::task::yield_now().await;
    let _publisher = streams.publish(&name("a"), &a).await.unwrap();
    assert!(waiting.await.unwrap().is_some());
    assert_eq!(streams.publish(&name("b"), &b).await.unwrap_err(), PublishError::TooManyStreams(1));
    assert!(streams.wait(&name("b"), Duration::from_millis(1)).await.is_none());
}

#[tokio::test]
async fn a_viewers_wish_for_a_keyframe_reaches_the_publisher_from_every_layer() {
    let (streams, sessions) = bed(StreamsOptions::default());
    let session = open(&sessions, "a");
    let mut publisher = streams.publish(&name("a"), &session).await.unwrap();
    for _ in 0..3 {
        publisher.add_track(MediaKind::Video).unwrap();
    }
    let mut now = Clock::start().now();
    // The initial keyframe request is sent regardless, and not repeated at once.
    assert!(publisher.wants_keyframe(now));
    for layer in publisher.broadcast().clone().tracks().iter() {
        now = now.plus_micros(10_000_000);
        assert!(publisher.wants_keyframe(now));
        now = now.plus_micros(100_000);
        assert!(!publisher.wants_keyframe(now));
        layer.request_keyframe();
        assert!(publisher.wants_keyframe(now), "{}", layer.name());
    }
}

/// Publishes enough audio for one group.
fn play(publisher: &mut Publisher) {
    let track = publisher.add_track(MediaKind::Audio).unwrap();
    let config = OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 };
    publisher.configure(track, Codec::Opus(config)).unwrap();
    let begun = Clock::start().now();
    for n in 0..50 {
        let time = MediaTime::new(n * 960, ClockRate::OPUS);
        let payload = Bytes::from_static(&[0xf8, 0xff, 0xfe]);
        let frame = RawFrame { pts: time, dts: time, keyframe: true, capture: None, payload };
        publisher.push(track, frame, begun.plus_micros(n * 20_000)).unwrap();
    }
}

#[tokio::test]
async fn a_stream_that_never_had_a_frame_does_not_wait_for_its_publisher() {
    let (streams, sessions) = bed(StreamsOptions { streams_max: 2, ..StreamsOptions::default() });
    let (blank, played) = (open(&sessions, "blank"), open(&sessions, "played"));
    let offered = streams.publish(&name("blank"), &blank).await.unwrap();
    let mut publisher = streams.publish(&name("played"), &played).await.unwrap();
    play(&mut publisher);
    drop((offered, publisher));
    streams.sweep();
    assert!(streams.get(&name("blank")).is_some(), "who tries again at once has it still");
    tokio::time::sleep(BLANK_WAIT).await;
    streams.sweep();
    assert!(streams.get(&name("blank")).is_none());
    assert!(streams.get(&name("played")).is_some(), "its viewers wait");
    let next = open(&sessions, "next");
    assert!(streams.publish(&name("next"), &next).await.is_ok(), "there is room");
}

/// A 25 fps publisher with a simulated clock.
struct Camera {
    publisher: Publisher,
    track: TrackId,
    begun: WallTime,
}

impl Camera {
    fn at(&self, n: i64) -> WallTime {
        self.begun.plus_micros(n * 40_000)
    }

    fn picture(&mut self, n: i64, size: usize) {
        let time = MediaTime::new(n * 3_600, ClockRate::VIDEO);
        let payload = Bytes::from(vec![0; size]);
        let keyframe = n % 100 == 0;
        let frame = RawFrame { pts: time, dts: time, keyframe, capture: None, payload };
        self.publisher.push(self.track, frame, self.at(n)).unwrap();
    }
}

#[tokio::test]
async fn frames_that_come_while_a_node_asks_for_its_streams_wait_and_are_not_lost() {
    let (streams, sessions) = bed(StreamsOptions::default());
    let session = open(&sessions, "a");
    let mut publisher = streams.publish(&name("a"), &session).await.unwrap();
    let track = publisher.add_track(MediaKind::Video).unwrap();
    let resolution = Resolution { width: 64, height: 64 };
    publisher.configure(track, Codec::Vp8(Vp8Config { resolution })).unwrap();
    let mut camera = Camera { publisher, track, begun: Clock::start().now() };
    let newest = || streams.get(&name("a")).unwrap().tracks()[0].newest().unwrap();
    let pulse = streams.pulse();
    for n in 0..50 {
        pulse.beat(camera.at(n));
        camera.picture(n, 100);
    }
    let (group, before) = (newest().seq(), newest().len());
    for n in 60..80 {
        camera.picture(n, 100);
    }
    assert_eq!(newest().len(), before, "it does not know");
    pulse.beat(camera.at(80));
    camera.picture(80, 100);
    assert_eq!((newest().seq(), newest().len()), (group, before + 21));

    // The buffer overflows: video resumes at a keyframe, which is requested.
    for n in 90..95 {
        camera.picture(n, 1 << 20);
    }
    pulse.beat(camera.at(95));
    camera.picture(95, 100);
    assert_eq!(newest().len(), before + 21);
    let now = camera.at(95);
    assert!(camera.publisher.wants_keyframe(now));
    camera.picture(100, 100);
    camera.picture(101, 100);
    assert!(newest().seq() > group && newest().header().independent);
}

#[tokio::test]
async fn a_broadcast_outlasts_its_window_while_the_cluster_is_asked_for_it() {
    let options = StreamsOptions { reconnect_window: Duration::ZERO, ..StreamsOptions::default() };
    let (streams, sessions) = bed(options);
    drop(streams.publish(&name("a"), &open(&sessions, "a")).await.unwrap());
    let asked = streams.shared.table.lock().live.get(&name("a")).map(Entry::await_answer);
    streams.sweep();
    assert!(streams.get(&name("a")).is_some());
    drop(asked);
    streams.sweep();
    assert!(streams.get(&name("a")).is_none());
}
