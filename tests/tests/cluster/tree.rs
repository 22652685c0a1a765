//! A region with a gateway relay and a second relay that pulls from it; the gateway is killed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Member, Publisher, Recorder, Trio};
use headwater_tests::timing::with_slack;

const STREAM: &str = "live/cam";
/// The relays' indices, after the origins'.
const RELAYS: std::ops::Range<usize> = 3..5;
/// Maximum stall when a parent dies: 300 ms to detect the silence, plus one 200 ms part.
const FREEZE_MAX: Duration = Duration::from_millis(500);

/// The index of the parent that a relay last logged.
fn parent_of(relay: &Member) -> Option<usize> {
    let taken = relay.logged("parent selected");
    let node = taken.last()?["node"].as_u64()?;
    usize::try_from(node).ok()?.checked_sub(1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn below_a_gateway_that_is_killed_the_stream_goes_on_and_every_byte_is_the_same() {
    let mut trio = Trio::start("tree", &[("RELAY__GATEWAYS", "1")]).await.expect("three origins");
    until("the cluster has agreed on one gateway", || async {
        trio.members[0].status().await["gateways"] == 1
    })
    .await
    .expect("it has");
    // The cluster's setting overrides the relays' own.
    let settings =
        [("CLUSTER__ROLE", "relay"), ("CLUSTER__REGION", "eu"), ("RELAY__GATEWAYS", "3")];
    for place in RELAYS {
        trio.add(place, &settings).await.expect("a relay");
    }
    let said = trio.members[RELAYS.start].command("cluster status").await.expect("a status");
    assert!(said.out.contains("WARNING: [relay] gateways = 3 has no effect"), "{}", said.out);
    let clip = Arc::new(Clip::make().await.expect("a clip"));
    let publisher = Publisher::start(&clip, vec![trio.members[0].rtmp_url(STREAM)], 0);
    assert_eq!(trio.owner(STREAM).await.expect("it is published"), 0);
    let recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance_all(0..trio.members.len(), 10).await.expect("every node serves it");
    // A relay that stalled briefly may pull from the owner for a while.
    let pair = || {
        let parents = RELAYS.map(|place| (place, parent_of(&trio.members[place])));
        let parents: Vec<_> = parents.collect();
        let (gateway, _) = *parents.iter().find(|(_, parent)| *parent == Some(0))?;
        parents
            .iter()
            .find(|(_, parent)| *parent == Some(gateway))
            .map(|(leaf, _)| (gateway, *leaf))
    };
    until("one takes it from the owner, and the other from that one", || async {
        pair().is_some()
    })
    .await
    .expect("as planned");
    let (gateway, leaf) = pair().expect("as planned");

    trio.members[gateway].kill().await.expect("it ran");
    let killed = Instant::now();
    recorder.advance(leaf, 10).await.expect("the stream goes on");
    let silence = recorder.silence(leaf, killed, Instant::now());
    println!("below the killed gateway, no new part for {silence:?}");
    assert!(silence <= with_slack(FREEZE_MAX), "viewers saw a freeze of {silence:?}");
    assert_ne!(parent_of(&trio.members[leaf]), Some(gateway));
    trio.members[gateway].restart().await.expect("it comes back");
    recorder.advance(gateway, 3).await.expect("it serves again");

    let said = trio.members[1].command("cluster set --gateways 3").await.expect("an answer");
    assert!(said.status.success(), "{}", said.err);
    until("the relay has nothing against that", || async {
        let status = trio.members[gateway].status().await;
        status["gateways"] == 3 && status["warning"].is_null()
    })
    .await
    .expect("it has not");

    recorder.verify(0..trio.members.len()).await;
    let totals = recorder.ledger.lock().totals();
    let complaints = recorder.judge();
    println!("{totals:?}");
    assert_eq!(totals.gaps, 0, "no frame is missing anywhere");
    assert!(complaints.is_empty(), "{complaints:#?}");
    publisher.stop().await;
}
