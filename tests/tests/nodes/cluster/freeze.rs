//! An owner is paused while its stream moves to another node. On resuming, it still has its old
//! publisher, and must find out that it is fenced before serving any of that media.

use std::sync::Arc;
use std::time::Duration;

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio};
use headwater_tests::options::is_long;

use crate::cluster::{WITHDRAWN, assert_consistent};

const STREAM: &str = "live/cam";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_owner_is_fenced_and_no_uri_has_two_versions() {
    let trio = Trio::start("freeze", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    // Start on a follower; the rotation below also reaches the leader, node 1.
    let publisher = Publisher::start(&clip, urls, 1);
    trio.owner(STREAM).await.expect("the stream is published");
    let recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance_all(0..3, 10).await.expect("every node serves the stream");
    let freeze = Duration::from_secs(if is_long() { 10 } else { 3 });
    for _ in 0..3 {
        // On a busy machine another node may have been declared dead, so look up the owner.
        let owner = trio.owner(STREAM).await.expect("an owner");
        let member = &trio.members[owner];
        // Logged after its session has ended: fenced, or timed out after 10 s of silence.
        let follows = "following the stream's new owner";
        let before = (member.logged(follows).len(), recorder.ledger.lock().newest(owner, "video"));
        member.signal("STOP").await.expect("the node is paused");
        // The old encoder stays connected, and its frames queue up.
        publisher.move_to((owner + 1) % 3).await.expect("publishing starts");
        let moved = std::time::Instant::now();
        for node in (0..3).filter(|node| *node != owner) {
            recorder.advance(node, 5).await.expect("the stream continues");
        }
        tokio::time::sleep(freeze.saturating_sub(moved.elapsed())).await;
        member.signal("CONT").await.expect("the node resumes");
        until("the old owner is fenced", || async { member.logged(follows).len() > before.0 })
            .await
            .expect("the old owner ends its session");
        recorder.advance(owner, 5).await.expect("the node serves the stream from its new owner");
        assert_ne!(trio.owner(STREAM).await.expect("an owner"), owner);
        assert!(!member.owns(STREAM).await, "two owners");
        recorder.verify(0..3).await;
        println!(
            "owner {} paused for {freeze:?}: was at {:?}, is at {:?}; segments withdrawn: {}",
            owner + 1,
            before.1,
            recorder.ledger.lock().newest(owner, "video"),
            member.logged(WITHDRAWN).len()
        );
    }
    assert_consistent(&recorder).await;
    publisher.stop().await;
}
