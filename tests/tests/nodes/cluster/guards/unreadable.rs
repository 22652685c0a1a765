//! A shared value that cannot be read refuses, is told, and keeps its bytes. Its neighbours work.

use headwater_live::streams::IngestRole;
use headwater_media::StreamName;
use headwater_tests::cluster::member::until;

use super::support::{Embedded, Receiver, Scratch, answer_with, get, recording_of, send};

/// These two streams share the shard 33.
const BAD: &str = "a";
const GOOD: &str = "cam110";
const SHARD: u32 = 33;
const BAD_ENTRY: &str = r#""a":{"from": "a newer release"}"#;
const BREAK: &str = r#"{"duration": "15s", "url": "https://ads.example/ad.m3u8"}"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_whose_drm_rule_is_unreadable_is_neither_served_nor_recorded() {
    let scratch = Scratch::new("unreadable-rule");
    let sections = scratch.record() + "[[drm]]\nstreams = \"other\"\n";
    let node = Embedded::start(&scratch, &sections).await;
    let entry = r#"{"drm":[[["paid"],{"scheme":"from a newer release"}]],"ads":[]}"#;
    node.set_shared("stream-rules/9", entry).await;
    let _publishers = [node.publish("paid").await, node.publish("free").await];

    recording_of(&node.client, "free").await;
    let (status, problem) =
        answer_with(&node.client, "/hls/paid/index.m3u8", "key-unavailable").await;
    assert!(status == 503 && problem.contains("cannot read a [[drm]] of node 9"), "{problem}");
    answer_with(&node.client, "/api/v1/streams/paid", "cannot read a [[drm]]").await;
    assert!(node.app.access.check_clear(&StreamName::parse("paid").expect("a name")).is_err());
    assert!(!scratch.0.join("recordings/paid").exists());
    assert_eq!(node.shared("stream-rules/9"), entry, "although the cluster has no such node");

    node.set_shared("stream-rules/9", "damaged").await;
    answer_with(&node.client, "/api/v1/streams/free", "in the clear").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreadable_entry_refuses_its_stream_and_not_its_neighbour_in_the_shard() {
    let scratch = Scratch::new("unreadable-entry");
    let node = Embedded::start(&scratch, &scratch.record()).await;
    let shards = ["recordings", "ad-breaks", "standbys"].map(|map| format!("{map}/{SHARD}"));
    for shard in &shards {
        node.set_shared(shard, &format!("{{{BAD_ENTRY}}}")).await;
    }
    let _publishers = [node.publish(BAD).await, node.publish(GOOD).await];

    let _backup = node.publish_as(GOOD, Some(IngestRole::Backup)).await.expect("it stands by");
    let refusal = node.publish_as(BAD, Some(IngestRole::Backup)).await.expect_err("a refusal");
    assert!(refusal.to_string().contains("cannot read"), "{refusal}");
    recording_of(&node.client, GOOD).await;
    for (method, action, body) in [
        ("POST", "record", ""),
        ("POST", "interstitials", BREAK),
        ("GET", "interstitials", ""),
        ("POST", "switch", ""),
    ] {
        let path = |stream| format!("/api/v1/streams/{stream}/-/{action}");
        let (status, problem) = send(&node.client, method, &path(BAD), body).await;
        assert!(status == 503 && problem.contains("state-unreadable"), "{action}: {problem}");
        let (status, answer) = send(&node.client, method, &path(GOOD), body).await;
        assert!([200, 201].contains(&status), "{action}: {answer}");
    }
    for path in [format!("/play/{BAD}/-/breaks"), format!("/vod/{BAD}/-/dvr.m3u8?dvr=1h")] {
        assert_eq!(get(&node.client, &path).await.0, 503, "{path}");
    }
    assert_eq!(get(&node.client, "/api/v1/recordings").await.0, 200);
    let (_, described) = get(&node.client, &format!("/api/v1/streams/{BAD}")).await;
    for shard in &shards {
        assert!(described.contains(shard), "{described}");
        let stored = node.shared(shard);
        assert!(stored.contains(BAD_ENTRY) && stored.contains(GOOD), "{stored}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_runs_goes_on_when_its_shard_becomes_unreadable() {
    let scratch = Scratch::new("unreadable-shard");
    let node = Embedded::start(&scratch, &scratch.record()).await;
    let publisher = node.publish_as(BAD, Some(IngestRole::Main)).await.expect("it is admitted");
    recording_of(&node.client, BAD).await;
    let shards = ["recordings", "standbys"].map(|map| format!("{map}/{SHARD}"));
    for shard in &shards {
        node.set_shared(shard, "damaged").await;
    }

    let (_, list) = answer_with(&node.client, "/api/v1/recordings", "unknown").await;
    let mut seen = std::collections::BTreeSet::from([list]);
    while seen.len() < 4 {
        let last = get(&node.client, "/api/v1/recordings").await.1;
        until("the recording grows", || async {
            get(&node.client, "/api/v1/recordings").await.1 != last
        })
        .await
        .expect("no timeout");
        seen.insert(last);
    }
    assert!(!publisher.is_finished());
    assert_eq!(shards.map(|shard| node.shared(&shard)), ["damaged"; 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_the_cluster_cannot_keep_is_still_sent() {
    let (scratch, receiver) = (Scratch::new("unreadable-notice"), Receiver::start(true).await);
    let node = Embedded::start(&scratch, &(scratch.record() + &receiver.section())).await;
    let shard = format!("recording-notices/{SHARD}");
    node.set_shared(&shard, "damaged").await;
    let publisher = node.publish(BAD).await;
    let recording = recording_of(&node.client, BAD).await;
    drop(publisher);
    assert_eq!(receiver.wait_for(1, true).await[0]["recording"]["id"], recording);
    assert_eq!(node.shared(&shard), "damaged");
}
