//! An owner is paused while its stream moves to another node. On resuming, it still has its old
//! publisher, and must find out that it is fenced before serving any of that media.

use std::sync::Arc;
use std::time::Duration;

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio};
use headwater_tests::timing::env_or;

use crate::{TAKEN_BACK, judge};

const STREAM: &str = "live/cam";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_that_was_stopped_finds_itself_fenced_and_no_name_has_two_versions() {
    let trio = Trio::start("freeze", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::make().await.expect("a clip"));
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    // Start on a follower; the rotation below also reaches the leader, node 1.
    let publisher = Publisher::start(&clip, urls, 1);
    trio.owner(STREAM).await.expect("it is published");
    let recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance_all(0..3, 10).await.expect("every node serves it");
    let freeze = Duration::from_secs(env_or("CLUSTER_FREEZE_SECONDS", 3).into());
    for _ in 0..3 {
        // On a busy machine another node may have been declared dead, so look up the owner.
        let owner = trio.owner(STREAM).await.expect("an owner");
        let member = &trio.members[owner];
        // Logged after its session has ended: fenced, or timed out after 10 s of silence.
        let follows = "following the stream's new owner";
        let before = (member.logged(follows).len(), recorder.ledger.lock().newest(owner, "video"));
        member.signal("STOP").await.expect("it stops");
        // The old encoder stays connected, and its frames queue up.
        publisher.move_to((owner + 1) % 3).await.expect("it publishes");
        let moved = std::time::Instant::now();
        for node in (0..3).filter(|node| *node != owner) {
            recorder.advance(node, 5).await.expect("the stream goes on");
        }
        tokio::time::sleep(freeze.saturating_sub(moved.elapsed())).await;
        member.signal("CONT").await.expect("it goes on");
        until("it finds itself fenced", || async { member.logged(follows).len() > before.0 })
            .await
            .expect("it ends its session");
        recorder.advance(owner, 5).await.expect("it serves the stream from its new owner");
        assert_ne!(trio.owner(STREAM).await.expect("an owner"), owner);
        assert!(!member.owns(STREAM).await, "two owners");
        recorder.verify(0..3).await;
        println!(
            "owner {} stopped for {freeze:?}: had {:?}, is at {:?}; segments it took back: {}",
            owner + 1,
            before.1,
            recorder.ledger.lock().newest(owner, "video"),
            member.logged(TAKEN_BACK).len()
        );
    }
    judge(&recorder).await;
    publisher.stop().await;
}
