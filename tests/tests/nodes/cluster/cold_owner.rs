//! A stream fails over to a node that had no viewers for it, and so none of its media.

use std::sync::Arc;
use std::time::Instant;

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio, Viewers};
use headwater_tests::timing::with_slack;

use crate::cluster::{STALL_MAX, assert_consistent};

const STREAM: &str = "live/cam";
/// Logged when a node starts pulling a stream from another.
const PULLING: &str = "parent selected";
/// Logged when a new owner has learned the stream's state from another node.
const STATE_LEARNED: &str = "fetched the stream's timeline from another node";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn playback_continues_when_the_stream_moves_to_a_node_without_its_media() {
    let mut trio = Trio::start("cold-owner", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let urls = [0, 2].map(|index| trio.members[index].rtmp_url(STREAM)).into();
    let publisher = Publisher::start(&clip, urls, 0);
    assert_eq!(trio.owner(STREAM).await.expect("the stream is published"), 0);
    // No viewers on the third node.
    let recorder = Recorder::start(&trio.members[..2], STREAM);
    for node in 0..2 {
        recorder.advance(node, 5).await.expect("both serve it");
    }
    let mut viewers = Viewers::join(&trio.members, STREAM, 0..2).await.expect("viewers");
    viewers.stalls().await.expect("all viewers receive media");
    let killed = Instant::now();
    trio.members[0].kill().await.expect("the node was running");
    viewers.abandon(0).await;
    recorder.advance(1, 10).await.expect("the stream continues");
    let by_hls = recorder.stall(1, killed, Instant::now());
    let by_whep = viewers.stalls().await.expect("all viewers receive media");
    println!("LL-HLS stall {by_hls:?}, WHEP stalls {by_whep:?}");
    assert_eq!(trio.owner(STREAM).await.expect("an owner"), 2);
    for freeze in by_whep.into_iter().chain([by_hls]) {
        assert!(freeze <= with_slack(STALL_MAX), "viewers saw a freeze of {freeze:?}");
    }
    assert_consistent(&recorder).await;
    publisher.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_owner_that_only_began_pulling_after_the_failure_still_queries_the_stream_state() {
    let mut trio = Trio::start("late-pull", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let encoder = clip.publish(&trio.members[0].rtmp_url(STREAM)).expect("an encoder");
    let recorder = Recorder::start(&trio.members[1..2], STREAM);
    recorder.advance(0, 5).await.expect("the second serves it");
    // If the hop to the owner is slow to open, the second node may be pulling through the third.
    let followed = !trio.members[2].logged(PULLING).is_empty();
    trio.members[0].kill().await.expect("the node was running");
    drop(encoder);
    let client = trio.members[2].client();
    let viewer = tokio::spawn(async move { client.get("/hls/live/cam/index.m3u8").await });
    let pulling = || async { !trio.members[2].logged(PULLING).is_empty() };
    until("the third node pulls from the second", pulling).await.expect("no timeout");
    assert!(trio.members[2].logged(STATE_LEARNED).is_empty());
    // The publisher retries if there is no leader yet.
    let publisher = Publisher::start(&clip, vec![trio.members[2].rtmp_url(STREAM)], 0);
    recorder.advance(0, 10).await.expect("the stream continues");
    if publisher.starts().len() == 1 {
        assert_eq!(trio.members[2].logged(STATE_LEARNED).is_empty(), followed);
    }
    viewer.await.expect("no panic").expect("a response");
    assert_consistent(&recorder).await;
    publisher.stop().await;
}
