//! Repeatedly kills a stream's owner, then a leader that owns no stream.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::viewers::UNNOTICED;
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio, Viewers, claims};
use headwater_tests::timing::{env_or, with_slack};

use crate::{FREEZE_MAX, claims_within, judge, report};

const STREAM: &str = "live/cam";
/// Extra observation time, so that a stall is recorded in full.
const AFTER: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_show_goes_on_when_its_owner_is_killed_and_nobody_notices_a_leaders_death() {
    let mut trio = Trio::start("failover", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::make().await.expect("a clip"));
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    let publisher = Publisher::start(&clip, urls, 0);
    trio.owner(STREAM).await.expect("it is published");
    // This many LL-HLS viewers and as many WHEP viewers, spread over the nodes.
    let crowd = env_or("CLUSTER_VIEWERS", 3) as usize;
    let recorder = Recorder::crowd(&trio.members, STREAM, crowd);
    recorder.advance_all(0..3, 10).await.expect("every node serves it");
    let mut viewers = Viewers::join(&trio.members, STREAM, (0..crowd).map(|seat| seat % 3))
        .await
        .expect("viewers");
    owners(&mut trio, &recorder, &mut viewers).await;
    leaders(&mut trio, &recorder, &publisher, &mut viewers).await;
    judge(&recorder).await;
    publisher.stop().await;
}

async fn owners(trio: &mut Trio, recorder: &Recorder, viewers: &mut Viewers) {
    let (mut freezes, mut whep) = (Vec::new(), Vec::new());
    for kill in 1..=env_or("CLUSTER_KILLS", 2) {
        let owner = trio.owner(STREAM).await.expect("an owner");
        let leads = trio.leader().await.expect("a leader") == owner;
        let rest: Vec<usize> = (0..3).filter(|place| *place != owner).collect();
        viewers.silences().await.expect("all play");
        let killed = Instant::now();
        trio.members[owner].kill().await.expect("it ran");
        viewers.abandon(owner).await;
        for node in &rest {
            recorder.advance(*node, 5).await.expect("the stream goes on");
        }
        tokio::time::sleep(AFTER).await;
        let now = Instant::now();
        let longest = recorder.silences(&rest, killed, now);
        let silences = viewers.silences().await.expect("all play");
        println!(
            "kill {kill}: owner {} (leads: {leads}), no new part for {longest:?}, WHEP {silences:?}",
            owner + 1
        );
        freezes.extend(longest);
        whep.extend(silences);
        trio.members[owner].restart().await.expect("it comes back on its data folder");
        trio.whole().await.expect("it votes again");
        recorder.advance(owner, 3).await.expect("it serves again");
        viewers.play(&trio.members, owner).await.expect("they play again");
    }
    report("owner killed, no new part on another node", &freezes);
    report("owner killed, no picture or no sound by WHEP from another node", &whep);
    for freeze in freezes.iter().chain(&whep) {
        assert!(*freeze <= with_slack(FREEZE_MAX), "viewers saw a freeze of {freeze:?}");
    }
}

async fn leaders(
    trio: &mut Trio,
    recorder: &Recorder,
    publisher: &Publisher,
    viewers: &mut Viewers,
) {
    let (mut freezes, mut again) = (Vec::new(), Vec::new());
    for kill in 1..=env_or("CLUSTER_LEADER_KILLS", 1) {
        let leader = trio.leader().await.expect("a leader");
        let rest: Vec<usize> = (0..3).filter(|place| *place != leader).collect();
        if trio.owner(STREAM).await.expect("an owner") == leader {
            publisher.move_to(rest[0]).await.expect("it publishes");
            until("another node owns the stream", || async {
                trio.owner(STREAM).await.expect("an owner") != leader
            })
            .await
            .expect("it moves");
            recorder.advance(leader, 5).await.expect("the stream goes on");
        }
        viewers.silences().await.expect("all play");
        let killed = Instant::now();
        trio.members[leader].kill().await.expect("it ran");
        let client = trio.members[rest[1]].client();
        let claimed = claims::until_granted(&client, &format!("new/{kill}"), claims_within()).await;
        println!("leader {} killed: claims again after {claimed:?}", leader + 1);
        again.push(claimed.expect("claims work again"));
        viewers.abandon(leader).await;
        for node in &rest {
            recorder.advance(*node, 5).await.expect("the stream goes on");
        }
        let now = Instant::now();
        freezes.extend(recorder.silences(&rest, killed, now));
        freezes.extend(viewers.silences().await.expect("all play"));
        trio.members[leader].restart().await.expect("it comes back");
        trio.whole().await.expect("it votes again");
        recorder.advance(leader, 3).await.expect("it serves again");
        viewers.play(&trio.members, leader).await.expect("they play again");
    }
    report("leader killed, no new part or packet on another node", &freezes);
    report("leader killed, claims work again", &again);
    for freeze in freezes {
        assert!(freeze <= with_slack(UNNOTICED), "viewers noticed: {freeze:?}");
    }
}
