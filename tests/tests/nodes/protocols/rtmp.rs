//! Real encoders publish over RTMP and Enhanced RTMP; the tests check the frames on the bus.

use std::net::SocketAddr;
use std::sync::Arc;

use headwater::ownership::alone::{self, Alone};
use headwater_access::Access;
use headwater_live::clock::Clock;
use headwater_live::sessions::Sessions;
use headwater_live::streams::{Streams, StreamsOptions};
use headwater_media::{Broadcast, BroadcastState, Codec, Frame, StreamName};
use headwater_rtmp::{RtmpDeps, RtmpOptions, RtmpServer};
use headwater_tests::program::{Program, static_ffmpeg};
use tokio_util::sync::CancellationToken;

use crate::protocols::support::{TIMEOUT, encode_test_source, frames, track, until};

struct Node {
    address: SocketAddr,
    streams: Streams,
    sessions: Sessions,
    shutdown: CancellationToken,
}

async fn node() -> Node {
    let clock = Clock::start();
    let sessions = Sessions::new(clock, 10);
    let streams = Streams::new(clock, StreamsOptions::default(), Alone::new(), alone::pulls());
    let deps = RtmpDeps {
        access: Arc::new(Access::new(false)),
        sessions: sessions.clone(),
        streams: streams.clone(),
        clock,
    };
    let listen = SocketAddr::from(([127, 0, 0, 1], 0));
    let server = RtmpServer::bind(RtmpOptions { listen, ..RtmpOptions::default() }, deps);
    let server = server.await.expect("a free port");
    let address = server.local_addr().expect("bound");
    let shutdown = CancellationToken::new();
    tokio::spawn(server.run(shutdown.clone()));
    Node { address, streams, sessions, shutdown }
}

impl Node {
    /// Publishes a test pattern at 30 fps and a tone.
    fn publish(&self, ffmpeg: &str, codecs: &str, path: &str) -> Program {
        encode_test_source(
            ffmpeg,
            &format!("-v error -g 30 {codecs} -f flv rtmp://{}/{path}", self.address),
        )
    }

    async fn broadcast(&self, name: &str) -> Broadcast {
        let name = StreamName::parse(name).expect("a name");
        self.streams.wait(&name, TIMEOUT).await.expect("the stream appears")
    }
}

/// A track's codec and its first `count` frames.
async fn read(broadcast: &Broadcast, name: &str, count: usize) -> (Codec, Vec<Frame>) {
    let track = track(broadcast, name).await;
    let frames = frames(&track, count).await;
    (track.config().expect("a track with frames has a codec").codec.clone(), frames)
}

fn check_video(frames: &[Frame]) {
    assert!(frames[0].keyframe, "a stream begins with a keyframe");
    assert!(frames.iter().filter(|frame| frame.keyframe).count() >= 2);
    for pair in frames.windows(2) {
        assert_eq!(pair[0].dts.plus(pair[0].duration), pair[1].dts, "no gap in decoding times");
    }
    let mut presented: Vec<_> = frames.iter().map(|frame| frame.pts.micros()).collect();
    presented.sort_unstable();
    // With B-frames, the last frames' neighbours in presentation order may not have arrived yet.
    for pair in presented[..presented.len() - 4].windows(2) {
        let step = pair[1] - pair[0];
        assert!((32_000..=35_000).contains(&step), "a frame is displayed for {step} µs");
    }
}

/// Packet durations in microseconds.
const AAC_PACKET: i64 = 21_333;
const OPUS_PACKET: i64 = 20_000;

fn check_audio(frames: &[Frame], packet: i64) {
    for pair in frames.windows(2) {
        assert_eq!(pair[0].dts.plus(pair[0].duration), pair[1].dts, "no gap in the audio");
        // A missing packet would lengthen the previous one.
        assert_eq!(pair[0].duration.micros(), packet, "no audio packet is missing");
        assert!(!pair[0].payload.is_empty());
    }
}

#[tokio::test]
async fn ffmpeg_publishes_h264_with_b_frames_and_aac() {
    let node = node().await;
    let codecs = "-c:v libx264 -preset veryfast -bf 2 -c:a aac";
    let publisher = node.publish("ffmpeg", codecs, "live/cam?token=abc");
    let broadcast = node.broadcast("live/cam").await;
    let (codec, video) = read(&broadcast, "video", 75).await;
    let Codec::H264(config) = codec else { panic!("{codec:?}") };
    assert_eq!((config.resolution.width, config.resolution.height), (320, 180));
    check_video(&video);
    let reordered = video.iter().any(|frame| frame.pts.since(frame.dts).micros() > 60_000);
    assert!(reordered, "B-frames keep their composition times");
    let (codec, audio) = read(&broadcast, "audio", 100).await;
    assert!(matches!(&codec, Codec::Aac(aac) if aac.sample_rate == 48_000), "{codec:?}");
    check_audio(&audio, AAC_PACKET);
    let distance = audio[0].pts.micros() - video[0].pts.micros();
    assert!(distance.abs() < 150_000, "audio and video start {distance} µs apart");
    let sessions = node.sessions.list();
    assert_eq!(sessions[0].info.protocol, "rtmp");
    assert!(sessions[0].frames_in > 150 && sessions[0].bytes_in > 10_000);
    drop(publisher);
    until("the publisher's disconnect", || broadcast.state() == BroadcastState::Waiting).await;
    assert!(node.sessions.list().is_empty());
    node.shutdown.cancel();
}

#[tokio::test]
async fn ffmpeg_publishes_h265_and_opus_by_enhanced_rtmp() {
    let ffmpeg = static_ffmpeg().expect("the static ffmpeg");
    let node = node().await;
    let codecs = "-c:v libx265 -preset ultrafast -x265-params log-level=error -c:a libopus";
    let _publisher = node.publish(&ffmpeg, codecs, "live/cam");
    let broadcast = node.broadcast("live/cam").await;
    let (codec, video) = read(&broadcast, "video", 75).await;
    let Codec::H265(config) = codec else { panic!("{codec:?}") };
    assert_eq!((config.resolution.width, config.resolution.height), (320, 180));
    check_video(&video);
    let (codec, audio) = read(&broadcast, "audio", 100).await;
    assert!(matches!(codec, Codec::Opus(_)), "{codec:?}");
    check_audio(&audio, OPUS_PACKET);
    node.shutdown.cancel();
}

#[tokio::test]
async fn ffmpeg_publishes_av1_and_aac_by_enhanced_rtmp() {
    let ffmpeg = static_ffmpeg().expect("the static ffmpeg");
    let node = node().await;
    let codecs = "-c:v libsvtav1 -preset 12 -c:a aac";
    let _publisher = node.publish(&ffmpeg, codecs, "live/cam");
    let broadcast = node.broadcast("live/cam").await;
    let (codec, video) = read(&broadcast, "video", 75).await;
    let Codec::Av1(config) = codec else { panic!("{codec:?}") };
    assert_eq!((config.resolution.width, config.resolution.height), (320, 180));
    check_video(&video);
    let (codec, audio) = read(&broadcast, "audio", 100).await;
    assert!(matches!(codec, Codec::Aac(_)), "{codec:?}");
    check_audio(&audio, AAC_PACKET);
    node.shutdown.cancel();
}
