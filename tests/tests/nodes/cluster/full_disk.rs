//! A node with a full disk reports it and stops taking part in decisions, while its streams and the
//! cluster continue.

use std::sync::Arc;

use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio, claims};
use headwater_tests::skip;

use crate::cluster::assert_consistent;
use crate::cluster::small_disk::Disk;

const STREAM: &str = "live/cam";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_a_full_disk_while_its_streams_and_the_cluster_continue() {
    let mut trio = Trio::start("disk", &[]).await.expect("three origins");
    trio.members[2].kill().await.expect("the node was running");
    let Some(disk) = Disk::mount_over(&trio.members[2].data(), "4m") else {
        return skip::or_fail("no file system can be mounted here (root)");
    };
    trio.members[2].restart().await.expect("the node restarts");
    trio.wait_healthy().await.expect("the node votes");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let publisher = Publisher::start(&clip, vec![trio.members[2].rtmp_url(STREAM)], 0);
    trio.owner(STREAM).await.expect("the stream is published");
    let recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance_all(0..3, 5).await.expect("every node serves the stream");

    disk.fill();
    let (others, full) = (trio.members[0].client(), &trio.members[2]);
    until("the node reports its full disk", || async {
        // Every claim is appended to every node's log.
        claims::until_granted(&others, "more", TIMEOUT)
            .await
            .expect("the other nodes grant claims");
        let ready = full.client().get("/readyz").await.expect("a response");
        ready.status == 503 && String::from_utf8_lossy(&ready.body).contains("disk")
    })
    .await
    .expect("no timeout");
    let status = full.command("cluster status").await.expect("the program exits");
    assert!(status.out.contains("FAULT"), "{}", status.out);
    recorder.advance_all(0..3, 10).await.expect("the live stream continues");
    assert_eq!(publisher.starts().len(), 1, "the publisher never reconnected");
    assert_consistent(&recorder).await;
    publisher.stop().await;
    // After its publisher leaves the full node, another node can take the stream.
    let next = Publisher::start(&clip, vec![trio.members[0].rtmp_url(STREAM)], 0);
    until("the others know that its publisher has left", || async {
        trio.members[0].owns(STREAM).await
    })
    .await
    .expect("another node takes the stream");
    next.stop().await;

    disk.empty();
    trio.members[2].ready().await.expect("the node recovers without a restart");
    trio.wait_healthy().await.expect("the node catches up");
}
