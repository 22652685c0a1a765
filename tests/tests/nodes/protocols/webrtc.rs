//! An independent WebRTC implementation publishes a real encoder's output over WHIP, and plays it
//! over WHEP into a real decoder.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_tests::conformance::client::Client;
use headwater_tests::conformance::follow::{Target, follow};
use headwater_tests::node::{Node, free};
use headwater_tests::program::{Program, static_ffmpeg};
use headwater_tests::webrtc::{Codec, SrtpProtectionProfile, Viewer, WhipClient};

use crate::protocols::support::{TIMEOUT, encode_test_source};

/// Two seconds of video.
const FRAMES: u32 = 60;

/// Sends a test pattern and a tone as plain RTP.
fn encode(codec: Codec, client: &WhipClient) -> Program {
    let encoder = match codec {
        Codec::H264 => "libx264 -preset ultrafast -profile:v baseline -bf 0",
        Codec::Vp8 => "libvpx -deadline realtime -cpu-used 8",
        Codec::Vp9 => "libvpx-vp9 -deadline realtime -cpu-used 8 -lag-in-frames 0",
        Codec::Av1 => "libsvtav1 -preset 12 -svtav1-params pred-struct=1:rc=2",
        Codec::Opus => unreachable!("not a video codec"),
    };
    let [video, audio] = client.inputs() else { panic!("expected two tracks") };
    let output = format!(
        "-v error -map 0:v -pix_fmt yuv420p -b:v 500k -g 30 -c:v {encoder} \
         -strict -2 -f rtp rtp://{video}?pkt_size=1200 \
         -map 1:a -c:a libopus -ac 2 -b:a 64k -f rtp rtp://{audio}"
    );
    encode_test_source(&static_ffmpeg().expect("the static ffmpeg"), &output)
}

/// Decodes two seconds of RTP from these ports and prints the audio volume. It may have to wait for
/// the second keyframe: the client discards packets while it completes its DTLS handshake.
async fn decode(codec: Codec, ports: (u16, u16)) -> Program {
    let description = format!(
        "v=0\r\no=- 0 0 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\n{}{}",
        codec.description(ports.0),
        Codec::Opus.description(ports.1)
    );
    let file = std::env::temp_dir().join(format!("headwater-test-{}.sdp", ports.0));
    std::fs::write(&file, description).expect("a file");
    let frames = FRAMES.to_string();
    let input = "-hide_banner -nostdin -protocol_whitelist file,udp,rtp -i";
    let mut arguments: Vec<&str> = input.split_whitespace().collect();
    let named = file.to_string_lossy();
    arguments.push(&named);
    arguments.extend(["-map", "0:v", "-frames:v", &frames, "-progress", "pipe:1", "-f", "null"]);
    arguments.push("-");
    arguments.extend("-map 0:a -t 2 -af volumedetect -f null -".split_whitespace());
    let program = Program::start(&static_ffmpeg().expect("the static ffmpeg"), arguments)
        .expect("ffmpeg starts");
    // Wait until it listens before sending to it.
    let listens = async {
        let port = format!(":{:04X} ", ports.1);
        while !std::fs::read_to_string("/proc/net/udp").is_ok_and(|all| all.contains(&port)) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, listens).await.expect("the decoder listens");
    std::fs::remove_file(&file).expect("the SDP file is removed");
    program
}

async fn round_trip(codec: Codec) {
    let node = Node::start(&[]).await.expect("a node");
    let client = node.client();
    let publisher = WhipClient::publish(&client, "peer/show", &[codec, Codec::Opus]).await;
    let publisher = publisher.expect("publishing starts");
    let mut encoder = encode(codec, &publisher);
    node.live("peer/show").await.expect("the stream is live");

    let ports = free(4).expect("ports");
    let ports = (ports, ports + 2);
    let decoder = decode(codec, ports).await;
    let to = |port| Some(([127, 0, 0, 1], port).into());
    let codecs = [(codec, to(ports.0)), (Codec::Opus, to(ports.1))];
    let viewer = Viewer::play(&client, "peer/show", &codecs).await.expect("playback starts");
    let output = decoder.finish(TIMEOUT).await.expect("two seconds arrive");
    assert!(output.status.success(), "{}", output.err);
    let frame = format!("frame={FRAMES}\n");
    assert!(output.out.contains(&frame), "{}\n{}", output.out, output.err);
    let loudness = output.err.split("mean_volume: ").nth(1).and_then(|rest| rest.split(' ').next());
    let loudness: f32 = loudness.and_then(|text| text.parse().ok()).expect("audio was decoded");
    assert!(loudness > -40.0, "the tone is at {loudness} dB");

    // HLS does not support VP8.
    if codec != Codec::Vp8 {
        follow_hls(&client).await;
    }
    assert!(encoder.is_running(), "the encoder is still running");
    assert!(viewer.peer.is_connected());
    viewer.peer.close().await.expect("the viewer leaves");
    publisher.close().await.expect("the publisher leaves");
}

async fn follow_hls(client: &Client) {
    let time = Duration::from_secs(4);
    let target = Target { stream: "peer/show".into(), rendition: "video".into(), time };
    let outcome = follow(client, &target, None).await.expect("LL-HLS plays");
    assert_eq!(outcome.violations, Vec::<String>::new());
    assert!(outcome.parts > 10, "{outcome:?}");
}

#[tokio::test]
async fn an_independent_client_publishes_and_plays_h264_and_opus() {
    round_trip(Codec::H264).await;
}

#[tokio::test]
async fn an_independent_client_publishes_and_plays_vp8_and_opus() {
    round_trip(Codec::Vp8).await;
}

#[tokio::test]
async fn an_independent_client_publishes_and_plays_vp9_and_opus() {
    round_trip(Codec::Vp9).await;
}

#[tokio::test]
async fn an_independent_client_publishes_and_plays_av1_and_opus() {
    round_trip(Codec::Av1).await;
}

#[tokio::test]
async fn a_full_node_refuses_viewers_with_the_reason_and_still_takes_publishers() {
    let settings = [("LIMITS__WEBRTC_LOAD", "1"), ("WEBRTC__WORKERS", "1")];
    let node = Node::start(&settings).await.expect("a node");
    let (client, codecs) = (node.client(), [Codec::H264, Codec::Opus]);
    let publisher = WhipClient::publish(&client, "peer/full", &codecs).await;
    let publisher = publisher.expect("publishing starts");
    let _encoder = encode(Codec::H264, &publisher);
    node.live("peer/full").await.expect("the stream is live");
    let mut viewers = Vec::new();
    let refusal = loop {
        assert!(viewers.len() < 100, "no viewer was refused");
        match Viewer::play(&client, "peer/full", &codecs.map(|codec| (codec, None))).await {
            Ok(viewer) => viewers.push(viewer),
            Err(refusal) => break refusal.to_string(),
        }
    };
    assert!(refusal.contains(" 503 ") && refusal.contains("[limits] webrtc_load"), "{refusal}");
    assert!(viewers.iter().all(|viewer| viewer.peer.is_connected()));
    WhipClient::publish(&client, "peer/other", &codecs).await.expect("publishing starts");
}

#[tokio::test]
async fn every_srtp_profile_is_played_without_a_loss() {
    let node = Node::start(&[]).await.expect("a node");
    let client = node.client();
    let codecs = [Codec::H264, Codec::Opus];
    let publisher = WhipClient::publish(&client, "peer/sealed", &codecs).await;
    let publisher = publisher.expect("publishing starts");
    let _encoder = encode(Codec::H264, &publisher);
    node.live("peer/sealed").await.expect("the stream is live");
    let profiles = [
        SrtpProtectionProfile::Srtp_Aes128_Cm_Hmac_Sha1_80,
        SrtpProtectionProfile::Srtp_Aead_Aes_128_Gcm,
        SrtpProtectionProfile::Srtp_Aead_Aes_256_Gcm,
    ];
    let client = &client;
    let plays = profiles.map(|profile| async move {
        let codecs = codecs.map(|codec| (codec, None));
        let playing = Viewer::play_with_srtp(client, "peer/sealed", &codecs, &[profile]).await;
        let viewer = playing.expect("playback starts");
        let (video, audio) = (&viewer.video, &viewer.audio);
        let enough = async {
            while video.frames.load(Relaxed) < FRAMES.into() || audio.packets.load(Relaxed) < 50 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, enough).await.unwrap_or_else(|_| {
            panic!("{profile:?}: {video:?} {audio:?}");
        });
        assert_eq!((video.lost.load(Relaxed), audio.lost.load(Relaxed)), (0, 0), "{profile:?}");
        viewer.peer.close().await.expect("the viewer leaves");
    });
    join_all(plays).await;
    publisher.close().await.expect("the publisher leaves");
}
