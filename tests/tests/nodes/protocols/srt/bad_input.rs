//! Garbage datagrams on the SRT port do not disturb a running stream.

use std::time::Duration;

use headwater_media::BroadcastState;
use headwater_tests::random::Random;
use tokio::net::UdpSocket;

use super::listener::Listener;
use super::programs::{Video, publish, succeeds};
use crate::protocols::support::{frames, track};

/// An induction request (draft-sharabayko-srt-01 §4.3.1.1), as a half-open caller sends it.
fn induction(socket_id: u32) -> Vec<u8> {
    let mut packet = vec![0; 64];
    packet[0] = 0x80;
    packet[16..20].copy_from_slice(&4u32.to_be_bytes());
    packet[22..24].copy_from_slice(&2u16.to_be_bytes());
    packet[36..40].copy_from_slice(&1u32.to_be_bytes());
    packet[40..44].copy_from_slice(&socket_id.to_be_bytes());
    packet
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_and_half_open_callers_leave_a_stream_untouched() {
    let listener = Listener::start(None);
    // High latency leaves time to retransmit what a full socket buffer drops.
    let url = Listener::url(listener.address, "publish:cam", "&latency=2000000");
    let publisher = publish(Video::H264, 210, &url);
    let broadcast = listener.broadcast("cam").await;
    let video_track = track(&broadcast, "video").await;
    let sender = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut random = Random(1);
    // About five times the stream's own packets: enough to interfere, but not so many that the
    // kernel drops the publisher's, which no server could prevent.
    for round in 0..10_000u32 {
        let datagram = if round % 2 == 0 {
            induction(round + 1)
        } else {
            (0..round % 3_000).map(|_| random.below(256) as u8).collect()
        };
        // A full socket buffer is not a failure.
        let _ = sender.send_to(&datagram, listener.address).await;
        if round % 4 == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    // Excludes frames before the first keyframe, and those still unsent when ffmpeg exits.
    let video_frames = frames(&video_track, 150).await;
    for pair in video_frames.windows(2) {
        assert_eq!(pair[0].dts.plus(pair[0].duration), pair[1].dts);
        assert_eq!(pair[0].duration.ticks(), 3_000, "no frame is missing");
    }
    succeeds(publisher).await;
    assert_ne!(broadcast.state(), BroadcastState::Ended);
    assert!(listener.streams.list().len() == 1 && listener.sessions.list().len() <= 1);
    listener.stop().await;
}
