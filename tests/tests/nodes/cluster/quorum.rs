//! With two of three origins paused, live streams continue, and new publishers are rejected with a
//! protocol-specific reason.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_tests::cluster::member::TIMEOUT;
use headwater_tests::cluster::{Clip, Member, Publisher, Recorder, Trio, claims};
use headwater_tests::timing::with_slack;
use serde_json::Value;

use crate::cluster::assert_consistent;

const STREAM: &str = "live/cam";
/// `[cluster] propose_within`, plus time for the response.
const REFUSED_WITHIN: Duration = Duration::from_millis(2_500);
/// Maximum interval between parts of an undisturbed stream.
const PART_INTERVAL_MAX: Duration = Duration::from_millis(700);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_quorum_live_streams_continue_and_new_publishers_are_rejected() {
    let trio = Trio::start("quorum", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let alone = &trio.members[2];
    let publisher = Publisher::start(&clip, vec![alone.rtmp_url(STREAM)], 0);
    trio.owner(STREAM).await.expect("the stream is published");
    let recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance_all(0..3, 10).await.expect("every node serves the stream");
    for member in &trio.members[..2] {
        member.signal("STOP").await.expect("the node is paused");
    }
    let stopped = Instant::now();
    by_whip(alone).await;
    by_rtmp(alone, &clip).await;
    by_srt(alone, &clip).await;
    recorder.advance(2, 10).await.expect("the live stream continues");
    let metrics = alone.client().get("/metrics").await.expect("its metrics").body;
    let leaderless = "headwater_cluster_has_leader 0";
    assert!(String::from_utf8_lossy(&metrics).lines().any(|line| line == leaderless));
    let stall = recorder.stall(2, stopped, Instant::now());
    println!("no new part for {stall:?} at most, {:?} without quorum", stopped.elapsed());
    assert!(stall < with_slack(PART_INTERVAL_MAX), "the live stream stalled for {stall:?}");
    assert_eq!(publisher.starts().len(), 1, "the publisher never reconnected");

    for member in &trio.members[..2] {
        member.signal("CONT").await.expect("the node resumes");
    }
    for member in &trio.members {
        let again = claims::until_granted(&member.client(), "again", TIMEOUT).await;
        println!("node {} grants claims again after {again:?}", member.index + 1);
        again.expect("claims work again");
    }
    recorder.advance_all(0..3, 5).await.expect("every node serves it again");
    assert_consistent(&recorder).await;
    publisher.stop().await;
}

async fn by_whip(member: &Member) {
    let response = claims::claim(&member.client(), "new/whip").await.expect("a response");
    let problem: Value = serde_json::from_slice(&response.body).expect("a problem in JSON");
    assert_eq!((response.status, problem["type"].as_str()), (503, Some("no-quorum")), "{problem}");
    assert!(response.headers.contains_key("retry-after"), "{:?}", response.headers);
    println!("WHIP: 503 no-quorum after {:?}", response.took);
    assert!(response.took < with_slack(REFUSED_WITHIN));
}

async fn by_rtmp(member: &Member, clip: &Clip) {
    let began = Instant::now();
    let encoder = clip.publish(&member.rtmp_url("new/rtmp")).expect("an encoder");
    let output = encoder.finish(TIMEOUT).await.expect("the encoder is refused");
    println!("RTMP: refused after {:?}: {}", began.elapsed(), output.err.trim());
    assert!(!output.status.success());
    assert!(output.err.contains("majority"), "the refusal says why: {}", output.err);
}

async fn by_srt(member: &Member, clip: &Clip) {
    let began = Instant::now();
    let url = format!("srt://{}?mode=caller&streamid=publish:new/srt", member.srt);
    let encoder = clip.publish(&url).expect("an encoder");
    let output = encoder.finish(TIMEOUT).await.expect("the encoder is refused");
    println!("SRT: refused after {:?}: {}", began.elapsed(), output.err.trim());
    assert!(!output.status.success());
    // libsrt's notation for 1503.
    assert!(output.err.contains("PREDEFINED:503"), "the refusal is SRT's 1503: {}", output.err);
}
