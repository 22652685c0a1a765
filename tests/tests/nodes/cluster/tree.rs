//! A region with a gateway relay and a second relay that pulls from it; the gateway is killed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Member, Publisher, Recorder, Trio};
use headwater_tests::timing::with_slack;

const STREAM: &str = "live/cam";
/// The relays' indices, after the origins'.
const RELAYS: std::ops::Range<usize> = 3..5;
/// Maximum stall when a parent dies: 300 ms to detect the silence, plus 200 ms for the next part.
const STALL_MAX: Duration = Duration::from_millis(500);

/// The index of the parent that a relay last logged.
fn parent_of(relay: &Member) -> Option<usize> {
    let taken = relay.logged("parent selected");
    let node = taken.last()?["node"].as_u64()?;
    usize::try_from(node).ok()?.checked_sub(1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downstream_of_a_killed_gateway_the_stream_continues_with_identical_bytes() {
    let mut trio = Trio::start("tree", &[("RELAY__GATEWAYS", "1")]).await.expect("three origins");
    until("the cluster has agreed on one gateway", || async {
        trio.members[0].poll_status().await["gateways"] == 1
    })
    .await
    .expect("no timeout");
    // The cluster's setting overrides the relays' own.
    let settings =
        [("CLUSTER__ROLE", "relay"), ("CLUSTER__REGION", "eu"), ("RELAY__GATEWAYS", "3")];
    for index in RELAYS {
        trio.add(index, &settings).await.expect("a relay");
    }
    let output = trio.members[RELAYS.start].command("cluster status").await.expect("a status");
    assert!(output.out.contains("WARNING: [relay] gateways = 3 has no effect"), "{}", output.out);
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let publisher = Publisher::start(&clip, vec![trio.members[0].rtmp_url(STREAM)], 0);
    assert_eq!(trio.owner(STREAM).await.expect("the stream is published"), 0);
    let recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance_all(0..trio.members.len(), 10).await.expect("every node serves the stream");
    // A relay that stalled briefly may pull from the owner for a while.
    let pair = || {
        let parents = RELAYS.map(|index| (index, parent_of(&trio.members[index])));
        let parents: Vec<_> = parents.collect();
        let (gateway, _) = *parents.iter().find(|(_, parent)| *parent == Some(0))?;
        parents
            .iter()
            .find(|(_, parent)| *parent == Some(gateway))
            .map(|(leaf, _)| (gateway, *leaf))
    };
    until("one relay pulls from the owner, and the other from that relay", || async {
        pair().is_some()
    })
    .await
    .expect("as planned");
    let (gateway, leaf) = pair().expect("as planned");

    trio.members[gateway].kill().await.expect("the node was running");
    let killed = Instant::now();
    recorder.advance(leaf, 10).await.expect("the stream continues");
    let stall = recorder.stall(leaf, killed, Instant::now());
    println!("below the killed gateway, no new part for {stall:?}");
    assert!(stall <= with_slack(STALL_MAX), "viewers saw a freeze of {stall:?}");
    assert_ne!(parent_of(&trio.members[leaf]), Some(gateway));
    trio.members[gateway].restart().await.expect("the node restarts");
    recorder.advance(gateway, 3).await.expect("the node serves again");

    let output = trio.members[1].command("cluster set --gateways 3").await.expect("a response");
    assert!(output.status.success(), "{}", output.err);
    until("the relay's warning is gone", || async {
        let status = trio.members[gateway].poll_status().await;
        status["gateways"] == 3 && status["warning"].is_null()
    })
    .await
    .expect("no timeout");

    recorder.verify(0..trio.members.len()).await;
    let totals = recorder.ledger.lock().totals();
    let violations = recorder.check();
    println!("{totals:?}");
    assert_eq!(totals.gaps, 0, "no frame is missing anywhere");
    assert!(violations.is_empty(), "{violations:#?}");
    publisher.stop().await;
}
