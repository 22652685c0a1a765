use std::net::SocketAddr;
use std::sync::atomic::AtomicUsize;

use bytes::Bytes;
use headwater_media::codec::Resolution;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::codec::vp8::Vp8Config;
use headwater_media::upstream::NoUpstream;
use headwater_media::{BroadcastState, ClockRate, Codec, MediaKind, MediaTime};

use super::*;
use crate::ingest::{Publisher, RawFrame, TrackId};
use crate::ownership::Standalone;
use crate::sessions::{Role, SessionHandle, SessionInfo, Sessions};

fn name(text: &str) -> StreamName {
    StreamName::parse(text).unwrap()
}

fn open(sessions: &Sessions, stream: &str) -> SessionHandle {
    let peer: SocketAddr = "127.0.0.1:9".parse().unwrap();
    let info = SessionInfo { role: Role::Publisher, protocol: "srt", stream: name(stream), peer };
    sessions.open(info).unwrap()
}

fn rig(options: StreamsOptions) -> (Streams, Sessions) {
    let clock = Clock::start();
    (Streams::new(clock, options, Standalone::new(), NoUpstream), Sessions::new(clock, 100))
}

#[tokio::test]
async fn a_second_publisher_is_refused_by_default() {
    let (streams, sessions) = rig(StreamsOptions::default());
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
async fn a_silent_publisher_can_be_replaced() {
    let takeover_after = Duration::from_millis(30);
    let (streams, sessions) = rig(StreamsOptions { takeover_after, ..StreamsOptions::default() });
    let (first, second) = (open(&sessions, "a"), open(&sessions, "a"));
    let silent = streams.publish(&name("a"), &first).await.unwrap();
    assert_eq!(streams.may_publish(&name("a")), Err(PublishError::Busy(name("a"))));
    tokio::time::sleep(takeover_after).await;
    assert_eq!(streams.may_publish(&name("a")), Ok(Admission::GivesWay));
    let next = streams.publish(&name("a"), &second).await.unwrap();
    assert_eq!(silent.reason(), Some(EndReason::Replaced));
    // Its protocol buffers frames before delivering them.
    next.set_receive_latency(Duration::from_secs(60));
    tokio::time::sleep(takeover_after).await;
    assert_eq!(streams.may_publish(&name("a")), Err(PublishError::Busy(name("a"))));
}

#[tokio::test]
async fn a_second_publisher_takes_over_under_the_replace_policy() {
    let options = StreamsOptions { policy: Policy::Replace, ..StreamsOptions::default() };
    let (streams, sessions) = rig(options);
    let (first, second) = (open(&sessions, "a"), open(&sessions, "a"));
    let mut old = streams.publish(&name("a"), &first).await.unwrap();
    let new = streams.publish(&name("a"), &second).await.unwrap();
    assert!(old.ended().is_cancelled());
    assert_eq!(old.reason(), Some(EndReason::Replaced));
    assert!(old.add_track(MediaKind::Video).is_err());
    drop(old);
    let broadcast = streams.get(&name("a")).unwrap();
    assert_eq!(broadcast.state(), BroadcastState::Live, "dropping the old publisher has no effect");
    drop(new);
    assert_eq!(broadcast.state(), BroadcastState::Waiting);
}

#[tokio::test]
async fn a_broadcast_ends_after_the_reconnect_window_and_epochs_keep_rising() {
    let options =
        StreamsOptions { reconnect_window: Duration::from_millis(50), ..StreamsOptions::default() };
    let (streams, sessions) = rig(options);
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
    let (streams, sessions) = rig(StreamsOptions::default());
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
async fn the_stream_limit_holds_and_wait_returns_a_new_stream() {
    let (streams, sessions) = rig(StreamsOptions { streams_max: 1, ..StreamsOptions::default() });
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
async fn a_keyframe_request_reaches_the_publisher_from_every_layer() {
    let (streams, sessions) = rig(StreamsOptions::default());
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
    let start = Clock::start().now();
    for n in 0..50 {
        let time = MediaTime::new(n * 960, ClockRate::OPUS);
        let payload = Bytes::from_static(&[0xf8, 0xff, 0xfe]);
        let frame = RawFrame { pts: time, dts: time, keyframe: true, capture: None, payload };
        publisher.push(track, frame, start.plus_micros(n * 20_000)).unwrap();
    }
}

#[tokio::test]
async fn a_stream_that_never_had_a_frame_does_not_wait_for_its_publisher() {
    let (streams, sessions) = rig(StreamsOptions { streams_max: 2, ..StreamsOptions::default() });
    let (blank, played) = (open(&sessions, "blank"), open(&sessions, "played"));
    let offered = streams.publish(&name("blank"), &blank).await.unwrap();
    let mut publisher = streams.publish(&name("played"), &played).await.unwrap();
    play(&mut publisher);
    drop((offered, publisher));
    streams.sweep();
    assert!(streams.get(&name("blank")).is_some(), "kept for an immediate retry");
    tokio::time::sleep(EMPTY_STREAM_WINDOW).await;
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
    start: WallTime,
}

impl Camera {
    fn at(&self, n: i64) -> WallTime {
        self.start.plus_micros(n * 40_000)
    }

    fn video(&mut self, n: i64, size: usize) {
        let time = MediaTime::new(n * 3_600, ClockRate::VIDEO);
        let payload = Bytes::from(vec![0; size]);
        let keyframe = n % 100 == 0;
        let frame = RawFrame { pts: time, dts: time, keyframe, capture: None, payload };
        self.publisher.push(self.track, frame, self.at(n)).unwrap();
    }
}

#[tokio::test]
async fn frames_are_buffered_while_a_node_confirms_its_ownership() {
    let (streams, sessions) = rig(StreamsOptions::default());
    let session = open(&sessions, "a");
    let mut publisher = streams.publish(&name("a"), &session).await.unwrap();
    let track = publisher.add_track(MediaKind::Video).unwrap();
    let resolution = Resolution { width: 64, height: 64 };
    publisher.configure(track, Codec::Vp8(Vp8Config { resolution })).unwrap();
    let mut camera = Camera { publisher, track, start: Clock::start().now() };
    let newest = || streams.get(&name("a")).unwrap().tracks()[0].newest().unwrap();
    let pause_detector = streams.pause_detector();
    for n in 0..50 {
        pause_detector.beat(camera.at(n));
        camera.video(n, 100);
    }
    let (group, before) = (newest().seq(), newest().len());
    for n in 60..80 {
        camera.video(n, 100);
    }
    assert_eq!(newest().len(), before, "buffered until ownership is confirmed");
    pause_detector.beat(camera.at(80));
    camera.video(80, 100);
    assert_eq!((newest().seq(), newest().len()), (group, before + 21));

    // The buffer overflows: video resumes at a keyframe, which is requested.
    for n in 90..95 {
        camera.video(n, 1 << 20);
    }
    pause_detector.beat(camera.at(95));
    camera.video(95, 100);
    assert_eq!(newest().len(), before + 21);
    let now = camera.at(95);
    assert!(camera.publisher.wants_keyframe(now));
    camera.video(100, 100);
    camera.video(101, 100);
    assert!(newest().seq() > group && newest().header().independent);
}

#[tokio::test]
async fn a_broadcast_outlasts_its_window_while_a_claim_is_pending() {
    let options = StreamsOptions { reconnect_window: Duration::ZERO, ..StreamsOptions::default() };
    let (streams, sessions) = rig(options);
    drop(streams.publish(&name("a"), &open(&sessions, "a")).await.unwrap());
    let claim = streams.shared.table.read(&name("a"), Published::pending_claim);
    streams.sweep();
    assert!(streams.get(&name("a")).is_some());
    drop(claim);
    streams.sweep();
    assert!(streams.get(&name("a")).is_none());
}

const THREADS: usize = 8;

/// Runs `work` on several threads at once, each with its own runtime.
fn in_parallel(work: impl AsyncFn(usize) + Sync) {
    let barrier = std::sync::Barrier::new(THREADS);
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let (work, barrier) = (&work, &barrier);
            scope.spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
                barrier.wait();
                runtime.block_on(work(thread));
            });
        }
    });
}

#[test]
fn limits_hold_while_threads_open_publish_and_close() {
    const SESSIONS_MAX: usize = 6;
    const STREAMS_MAX: usize = 3;
    let options = StreamsOptions {
        streams_max: STREAMS_MAX,
        reconnect_window: Duration::ZERO,
        takeover_after: Duration::MAX,
        ..StreamsOptions::default()
    };
    let (streams, _) = rig(options);
    let sessions = Sessions::new(Clock::start(), SESSIONS_MAX);
    let names = ["a", "b", "c", "d", "e"].map(name);
    // Raised after acquiring and lowered before releasing, so they never overcount.
    let [open_now, publishing, published] = [0; 3].map(AtomicUsize::new);
    let publishers_of = [0; 5].map(AtomicUsize::new);
    in_parallel(async |thread| {
        for round in 0..2_000 {
            let n = (thread + round) % names.len();
            let role = if round % 3 == 0 { Role::Viewer } else { Role::Publisher };
            let peer = "127.0.0.1:9".parse().unwrap();
            let info = SessionInfo { role, protocol: "srt", stream: names[n].clone(), peer };
            let Ok(session) = sessions.open(info) else {
                std::thread::yield_now();
                continue;
            };
            assert!(open_now.fetch_add(1, Ordering::SeqCst) < SESSIONS_MAX);
            if role == Role::Viewer {
                assert!(sessions.viewers(&names[n]) > 0);
                let _ = (streams.find(&names[n]), streams.list(), sessions.list());
            } else if let Ok(publisher) = streams.publish(&names[n], &session).await {
                assert!(publishing.fetch_add(1, Ordering::SeqCst) < STREAMS_MAX);
                assert_eq!(publishers_of[n].fetch_add(1, Ordering::SeqCst), 0, "two publishers");
                published.fetch_add(1, Ordering::SeqCst);
                std::thread::yield_now();
                assert_eq!(publisher.reason(), None);
                publishers_of[n].fetch_sub(1, Ordering::SeqCst);
                publishing.fetch_sub(1, Ordering::SeqCst);
            }
            streams.sweep();
            open_now.fetch_sub(1, Ordering::SeqCst);
        }
    });
    assert!(published.into_inner() > STREAMS_MAX, "slots were reused");
    streams.sweep();
    assert_eq!((streams.list().len(), streams.shared.table.used_slots()), (0, 0));
    assert!(sessions.list().is_empty() && names.iter().all(|name| sessions.viewers(name) == 0));
    let all: Vec<_> = (0..SESSIONS_MAX).map(|_| open(&sessions, "a")).collect();
    assert_eq!(sessions.list().len(), all.len(), "no session slot has leaked");
}

#[test]
fn racing_publishers_fill_exactly_the_stream_limit() {
    for _ in 0..50 {
        let (streams, sessions) =
            rig(StreamsOptions { streams_max: 3, ..StreamsOptions::default() });
        in_parallel(async |thread| {
            let stream = format!("cam{thread}");
            if let Err(error) = streams.publish(&name(&stream), &open(&sessions, &stream)).await {
                assert_eq!(error, PublishError::TooManyStreams(3));
            }
        });
        assert_eq!(streams.list().len(), 3);
    }
}

#[test]
fn a_publisher_that_races_with_a_drain_is_refused_or_ended() {
    for _ in 0..50 {
        let (streams, sessions) = rig(StreamsOptions::default());
        let publishers = parking_lot::Mutex::new(Vec::new());
        in_parallel(async |thread| {
            for round in 0..10 {
                if (thread, round) == (0, 5) {
                    streams.drain();
                }
                let stream = format!("cam{thread}-{round}");
                match streams.publish(&name(&stream), &open(&sessions, &stream)).await {
                    Ok(publisher) => publishers.lock().push(publisher),
                    Err(error) => assert_eq!(error, PublishError::Draining),
                }
            }
        });
        for publisher in publishers.into_inner() {
            assert_eq!(publisher.reason(), Some(EndReason::Draining));
        }
    }
}
