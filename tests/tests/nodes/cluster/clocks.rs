//! Wall clocks jump, as when they are set by hand or a virtual machine migrates.

use std::sync::Arc;

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio};

use crate::cluster::assert_consistent;

const STREAM: &str = "live/cam";
const DAY_S: i64 = 86_400;

/// Waits until the nodes' clocks differ by the configured offsets.
async fn wait_for_offsets(trio: &Trio, clocks: [i64; 3]) {
    let step = || async {
        let mut off = 0;
        let first = trio.members[0].seconds_of_day().await.unwrap_or(-1);
        for (member, ahead) in trio.members.iter().zip(clocks) {
            let seen = member.seconds_of_day().await.unwrap_or(-1) - first;
            // The nodes are queried in turn, so allow two seconds.
            off += i64::from((seen - (ahead - clocks[0])).rem_euclid(DAY_S) > 2);
        }
        off == 0
    };
    until("the clocks have jumped", step).await.expect("libfaketime works");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_survives_clock_jumps_and_a_change_of_owner() {
    let clocks = |trio: &mut Trio| {
        trio.members.iter_mut().for_each(|member| member.use_fake_clock().expect("a fake clock"));
    };
    let mut trio = Trio::start_prepared("clocks", &[], clocks).await.expect("three origins");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    let publisher = Publisher::start(&clip, urls, 0);
    assert_eq!(trio.owner(STREAM).await.expect("the stream is published"), 0);
    let recorder = Recorder::start(&trio.members, STREAM);
    for clocks in [[30, 0, -30], [-30, 3_600, 0]] {
        for (member, ahead) in trio.members.iter().zip(clocks) {
            member.set_clock(ahead).expect("a fake clock");
        }
        wait_for_offsets(&trio, clocks).await;
        recorder.advance_all(0..3, 5).await.expect("every node continues");
    }
    trio.members[0].kill().await.expect("the node was running");
    recorder.advance_all([1, 2], 10).await.expect("the stream continues on the next owner");
    trio.members[0].restart().await.expect("the node restarts with its clock behind the others");
    trio.wait_healthy().await.expect("the node votes again");
    recorder.advance(0, 5).await.expect("the node serves again");
    assert_consistent(&recorder).await;
    publisher.stop().await;
}
