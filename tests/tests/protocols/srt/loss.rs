//! Retransmission recovers every frame on a lossy link.

use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_tests::timing::env_or;

use super::programs::{Video, publish, succeeds};
use super::proxy::{Link, Proxy};
use super::world::World;
use crate::support::{frames, track};

const FRAMES_A_SECOND: u32 = 30;

#[tokio::test(flavor = "multi_thread")]
async fn no_frame_is_lost_at_3_percent_loss_and_30_ms_of_jitter() {
    let world = World::start(None);
    let link = Link {
        seed: 7,
        loss_percent: 3,
        delay: Duration::from_millis(10),
        jitter: Duration::from_millis(30),
    };
    let proxy = Proxy::start(world.address, link).await;
    // `LOSS_SECONDS` sets the duration; the release check uses 60.
    let count = env_or("LOSS_SECONDS", 10) * FRAMES_A_SECOND;
    // libsrt does not flush when a program exits, so send extra frames to cover the latency below.
    let sent = count + 4 * FRAMES_A_SECOND;
    // Time for many retransmissions at a round trip of 20 to 80 ms, even if the machine stalls.
    let url = World::url(proxy.address, "publish:cam", "&latency=2000000");
    let publisher = publish(Video::H264, sent, &url);
    let broadcast = world.broadcast("cam").await;
    let pictures = track(&broadcast, "video").await;
    let shown = frames(&pictures, count as usize).await;
    for pair in shown.windows(2) {
        assert_eq!(pair[0].dts.plus(pair[0].duration), pair[1].dts);
        assert_eq!(pair[0].duration.ticks(), 3_000);
    }
    let session = world.sessions.list();
    assert!(session.iter().all(|session| session.frames_dropped == 0), "{session:?}");
    succeeds(publisher).await;
    let (lost, passed) = (proxy.lost.load(Ordering::Relaxed), proxy.passed.load(Ordering::Relaxed));
    assert!(lost * 100 > passed * 2, "the link lost only {lost} of {}", lost + passed);
    world.stop().await;
}
