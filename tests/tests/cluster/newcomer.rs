//! A stream fails over to a node that had no viewers for it, and so none of its media.

use std::sync::Arc;
use std::time::Instant;

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio, Viewers};
use headwater_tests::timing::with_slack;

use crate::{FREEZE_MAX, judge};

const STREAM: &str = "live/cam";
/// Logged when a node starts pulling a stream from another.
const TAKEN: &str = "parent selected";
/// Logged when a new owner has learned the stream's state from another node.
const TOLD: &str = "it knows how the stream went on";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewers_see_and_hear_on_when_the_stream_goes_to_a_node_that_had_nothing_of_it() {
    let mut trio = Trio::start("newcomer", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::make().await.expect("a clip"));
    let urls = [0, 2].map(|place| trio.members[place].rtmp_url(STREAM)).into();
    let publisher = Publisher::start(&clip, urls, 0);
    assert_eq!(trio.owner(STREAM).await.expect("it is published"), 0);
    // No viewers on the third node.
    let recorder = Recorder::start(&trio.members[..2], STREAM);
    for node in 0..2 {
        recorder.advance(node, 5).await.expect("both serve it");
    }
    let mut viewers = Viewers::join(&trio.members, STREAM, 0..2).await.expect("viewers");
    viewers.silences().await.expect("all play");
    let killed = Instant::now();
    trio.members[0].kill().await.expect("it ran");
    viewers.abandon(0).await;
    recorder.advance(1, 10).await.expect("the stream goes on");
    let by_hls = recorder.silence(1, killed, Instant::now());
    let by_whep = viewers.silences().await.expect("all play");
    println!("no new part for {by_hls:?}, no picture and no sound by WHEP for {by_whep:?}");
    assert_eq!(trio.owner(STREAM).await.expect("an owner"), 2);
    for freeze in by_whep.into_iter().chain([by_hls]) {
        assert!(freeze <= with_slack(FREEZE_MAX), "viewers saw a freeze of {freeze:?}");
    }
    judge(&recorder).await;
    publisher.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_asked_for_the_stream_after_its_owners_death_still_asks_how_it_went_on() {
    let mut trio = Trio::start("asked", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::make().await.expect("a clip"));
    let encoder = clip.publish(&trio.members[0].rtmp_url(STREAM)).expect("an encoder");
    let recorder = Recorder::start(&trio.members[1..2], STREAM);
    recorder.advance(0, 5).await.expect("the second serves it");
    // If the hop to the owner is slow to open, the second node may be pulling through the third.
    let followed = !trio.members[2].logged(TAKEN).is_empty();
    trio.members[0].kill().await.expect("it ran");
    drop(encoder);
    let asked = trio.members[2].client();
    let viewer = tokio::spawn(async move { asked.get("/hls/live/cam/index.m3u8").await });
    let taken = || async { !trio.members[2].logged(TAKEN).is_empty() };
    until("the third takes it from the second", taken).await.expect("it does");
    assert!(trio.members[2].logged(TOLD).is_empty());
    // The publisher retries if there is no leader yet.
    let publisher = Publisher::start(&clip, vec![trio.members[2].rtmp_url(STREAM)], 0);
    recorder.advance(0, 10).await.expect("the stream goes on");
    if publisher.starts().len() == 1 {
        assert_eq!(trio.members[2].logged(TOLD).is_empty(), followed);
    }
    viewer.await.expect("no panic").expect("an answer");
    judge(&recorder).await;
    publisher.stop().await;
}
