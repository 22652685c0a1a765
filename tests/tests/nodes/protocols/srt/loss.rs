//! Retransmission recovers every frame on a lossy link.

use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_tests::options::seconds_or;

use super::listener::Listener;
use super::programs::{Video, publish, succeeds};
use super::proxy::{Link, Proxy};
use crate::protocols::support::{frames, track};

const FRAME_RATE: u32 = 30;

#[tokio::test(flavor = "multi_thread")]
async fn no_frame_is_lost_at_3_percent_loss_and_30_ms_of_jitter() {
    let listener = Listener::start(None);
    let link = Link {
        seed: 7,
        loss_percent: 3,
        delay: Duration::from_millis(10),
        jitter: Duration::from_millis(30),
    };
    let proxy = Proxy::start(listener.address, link).await;
    let count = seconds_or(10) * FRAME_RATE;
    // libsrt does not flush when a program exits, so send extra frames to cover the latency below.
    let sent = count + 4 * FRAME_RATE;
    // Time for many retransmissions at a round trip of 20 to 80 ms, even if the machine stalls.
    let url = Listener::url(proxy.address, "publish:cam", "&latency=2000000");
    let publisher = publish(Video::H264, sent, &url);
    let broadcast = listener.broadcast("cam").await;
    let video_track = track(&broadcast, "video").await;
    let video_frames = frames(&video_track, count as usize).await;
    for pair in video_frames.windows(2) {
        assert_eq!(pair[0].dts.plus(pair[0].duration), pair[1].dts);
        assert_eq!(pair[0].duration.ticks(), 3_000);
    }
    let session = listener.sessions.list();
    assert!(session.iter().all(|session| session.frames_dropped == 0), "{session:?}");
    succeeds(publisher).await;
    let (lost, passed) = (proxy.lost.load(Ordering::Relaxed), proxy.passed.load(Ordering::Relaxed));
    assert!(lost * 100 > passed * 2, "the link lost only {lost} of {}", lost + passed);
    listener.stop().await;
}
