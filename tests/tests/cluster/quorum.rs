//! With two of three origins paused, live streams continue, and new publishers are rejected with a
//! protocol-specific reason.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_tests::cluster::member::PATIENCE;
use headwater_tests::cluster::{Clip, Member, Publisher, Recorder, Trio, claims};
use headwater_tests::timing::with_slack;
use serde_json::Value;

use crate::judge;

const STREAM: &str = "live/cam";
/// `[cluster] propose_within`, plus time for the response.
const REFUSED_WITHIN: Duration = Duration::from_millis(2_500);
/// Maximum interval between parts of an undisturbed stream.
const FLOWS: Duration = Duration::from_millis(700);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_live_streams_go_on_and_new_publishers_are_told_to_come_again() {
    let trio = Trio::start("quorum", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::make().await.expect("a clip"));
    let alone = &trio.members[2];
    let publisher = Publisher::start(&clip, vec![alone.rtmp_url(STREAM)], 0);
    trio.owner(STREAM).await.expect("it is published");
    let recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance_all(0..3, 10).await.expect("every node serves it");
    for member in &trio.members[..2] {
        member.signal("STOP").await.expect("it stops");
    }
    let stopped = Instant::now();
    by_whip(alone).await;
    by_rtmp(alone, &clip).await;
    by_srt(alone, &clip).await;
    recorder.advance(2, 10).await.expect("the live stream goes on");
    let metrics = alone.client().get("/metrics").await.expect("its metrics").body;
    let leaderless = "headwater_cluster_has_leader 0";
    assert!(String::from_utf8_lossy(&metrics).lines().any(|line| line == leaderless));
    let silence = recorder.silence(2, stopped, Instant::now());
    println!("no new part for {silence:?} at most, {:?} without quorum", stopped.elapsed());
    assert!(silence < with_slack(FLOWS), "the live stream stood still for {silence:?}");
    assert_eq!(publisher.starts().len(), 1, "its publisher was left alone");

    for member in &trio.members[..2] {
        member.signal("CONT").await.expect("it goes on");
    }
    for member in &trio.members {
        let again = claims::until_granted(&member.client(), "again", PATIENCE).await;
        println!("node {} grants claims again after {again:?}", member.place + 1);
        again.expect("claims work again");
    }
    recorder.advance_all(0..3, 5).await.expect("every node serves it again");
    judge(&recorder).await;
    publisher.stop().await;
}

async fn by_whip(member: &Member) {
    let answer = claims::claim(&member.client(), "new/whip").await.expect("an answer");
    let problem: Value = serde_json::from_slice(&answer.body).expect("a problem in JSON");
    assert_eq!((answer.status, problem["type"].as_str()), (503, Some("no-quorum")), "{problem}");
    assert!(answer.headers.contains_key("retry-after"), "{:?}", answer.headers);
    println!("WHIP: 503 no-quorum after {:?}", answer.took);
    assert!(answer.took < with_slack(REFUSED_WITHIN));
}

async fn by_rtmp(member: &Member, clip: &Clip) {
    let began = Instant::now();
    let encoder = clip.publish(&member.rtmp_url("new/rtmp")).expect("an encoder");
    let said = encoder.finish(PATIENCE).await.expect("it is refused");
    println!("RTMP: refused after {:?}: {}", began.elapsed(), said.err.trim());
    assert!(!said.status.success());
    assert!(said.err.contains("majority"), "the refusal says why: {}", said.err);
}

async fn by_srt(member: &Member, clip: &Clip) {
    let began = Instant::now();
    let url = format!("srt://{}?mode=caller&streamid=publish:new/srt", member.srt);
    let encoder = clip.publish(&url).expect("an encoder");
    let said = encoder.finish(PATIENCE).await.expect("it is refused");
    println!("SRT: refused after {:?}: {}", began.elapsed(), said.err.trim());
    assert!(!said.status.success());
    // libsrt's notation for 1503.
    assert!(said.err.contains("PREDEFINED:503"), "the refusal is SRT's 1503: {}", said.err);
}
