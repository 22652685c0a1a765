//! Repeatedly kills a stream's owner, then a leader that owns no stream.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::viewers::STALL_UNNOTICED;
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio, Viewers, claims};
use headwater_tests::options::{count_or, is_long};
use headwater_tests::timing::with_slack;

use crate::cluster::{STALL_MAX, assert_consistent, claims_within, report};

const STREAM: &str = "live/cam";
/// Extra observation time, so that a stall is recorded in full.
const AFTER: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_survives_its_owners_death_and_is_unaffected_by_a_leaders() {
    let mut trio = Trio::start("failover", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    let publisher = Publisher::start(&clip, urls, 0);
    trio.owner(STREAM).await.expect("the stream is published");
    // This many LL-HLS viewers and as many WHEP viewers, spread over the nodes.
    let crowd = if is_long() { 20 } else { 3 };
    let recorder = Recorder::crowd(&trio.members, STREAM, crowd);
    recorder.advance_all(0..3, 10).await.expect("every node serves the stream");
    let mut viewers = Viewers::join(&trio.members, STREAM, (0..crowd).map(|viewer| viewer % 3))
        .await
        .expect("viewers");
    kill_owners(&mut trio, &recorder, &mut viewers).await;
    kill_leaders(&mut trio, &recorder, &publisher, &mut viewers).await;
    assert_consistent(&recorder).await;
    publisher.stop().await;
}

async fn kill_owners(trio: &mut Trio, recorder: &Recorder, viewers: &mut Viewers) {
    let (mut freezes, mut whep) = (Vec::new(), Vec::new());
    for kill in 1..=count_or(2) {
        let owner = trio.owner(STREAM).await.expect("an owner");
        let leads = trio.leader().await.expect("a leader") == owner;
        let rest: Vec<usize> = (0..3).filter(|index| *index != owner).collect();
        viewers.stalls().await.expect("all viewers receive media");
        let killed = Instant::now();
        trio.members[owner].kill().await.expect("the node was running");
        viewers.abandon(owner).await;
        for node in &rest {
            recorder.advance(*node, 5).await.expect("the stream continues");
        }
        tokio::time::sleep(AFTER).await;
        let now = Instant::now();
        let longest = recorder.stalls(&rest, killed, now);
        let stalls = viewers.stalls().await.expect("all viewers receive media");
        println!(
            "kill {kill}: owner {} (leads: {leads}), no new part for {longest:?}, WHEP {stalls:?}",
            owner + 1
        );
        freezes.extend(longest);
        whep.extend(stalls);
        trio.members[owner].restart().await.expect("the node restarts");
        trio.wait_healthy().await.expect("the node votes again");
        recorder.advance(owner, 3).await.expect("the node serves again");
        viewers.play(&trio.members, owner).await.expect("playback restarts");
    }
    report("owner killed, no new part on another node", &freezes);
    report("owner killed, WHEP stall on another node", &whep);
    for freeze in freezes.iter().chain(&whep) {
        assert!(*freeze <= with_slack(STALL_MAX), "viewers saw a freeze of {freeze:?}");
    }
}

async fn kill_leaders(
    trio: &mut Trio,
    recorder: &Recorder,
    publisher: &Publisher,
    viewers: &mut Viewers,
) {
    let (mut freezes, mut again) = (Vec::new(), Vec::new());
    for kill in 1..=count_or(1) {
        let leader = trio.leader().await.expect("a leader");
        let rest: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
        if trio.owner(STREAM).await.expect("an owner") == leader {
            publisher.move_to(rest[0]).await.expect("publishing starts");
            until("another node owns the stream", || async {
                trio.owner(STREAM).await.expect("an owner") != leader
            })
            .await
            .expect("the stream moves");
            recorder.advance(leader, 5).await.expect("the stream continues");
        }
        viewers.stalls().await.expect("all viewers receive media");
        let killed = Instant::now();
        trio.members[leader].kill().await.expect("the node was running");
        let client = trio.members[rest[1]].client();
        let claimed = claims::until_granted(&client, &format!("new/{kill}"), claims_within()).await;
        println!("leader {} killed: claims again after {claimed:?}", leader + 1);
        again.push(claimed.expect("claims work again"));
        viewers.abandon(leader).await;
        for node in &rest {
            recorder.advance(*node, 5).await.expect("the stream continues");
        }
        let now = Instant::now();
        freezes.extend(recorder.stalls(&rest, killed, now));
        freezes.extend(viewers.stalls().await.expect("all viewers receive media"));
        trio.members[leader].restart().await.expect("the node restarts");
        trio.wait_healthy().await.expect("the node votes again");
        recorder.advance(leader, 3).await.expect("the node serves again");
        viewers.play(&trio.members, leader).await.expect("playback restarts");
    }
    report("leader killed, no new part or packet on another node", &freezes);
    report("leader killed, claims work again", &again);
    for freeze in freezes {
        assert!(freeze <= with_slack(STALL_UNNOTICED), "viewers noticed: {freeze:?}");
    }
}
