//! Wall clocks jump, as when they are set by hand or a virtual machine migrates.

use std::sync::Arc;

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio};

use crate::judge;

const STREAM: &str = "live/cam";
const DAY_S: i64 = 86_400;

/// Waits until the nodes' clocks differ by the configured offsets.
async fn apart(trio: &Trio, clocks: [i64; 3]) {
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
async fn the_show_goes_on_whatever_the_nodes_clocks_say_and_over_a_change_of_owner() {
    let clocks = |trio: &mut Trio| {
        trio.members.iter_mut().for_each(|member| member.own_clock().expect("a clock of its own"));
    };
    let mut trio = Trio::start_after("clocks", &[], clocks).await.expect("three origins");
    let clip = Arc::new(Clip::make().await.expect("a clip"));
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    let publisher = Publisher::start(&clip, urls, 0);
    assert_eq!(trio.owner(STREAM).await.expect("it is published"), 0);
    let recorder = Recorder::start(&trio.members, STREAM);
    for clocks in [[30, 0, -30], [-30, 3_600, 0]] {
        for (member, ahead) in trio.members.iter().zip(clocks) {
            member.set_clock(ahead).expect("a clock of its own");
        }
        apart(&trio, clocks).await;
        recorder.advance_all(0..3, 5).await.expect("every node goes on");
    }
    trio.members[0].kill().await.expect("it ran");
    recorder.advance_all([1, 2], 10).await.expect("the stream goes on at the next owner");
    trio.members[0].restart().await.expect("it comes back, an hour before the others");
    trio.whole().await.expect("it votes again");
    recorder.advance(0, 5).await.expect("it serves again");
    judge(&recorder).await;
    publisher.stop().await;
}
