//! Network partitions, created with nftables in the test's own network namespace.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio, claims};
use headwater_tests::namespace::run_isolated;
use headwater_tests::program::Program;

use crate::cluster::{WITHDRAWN, claims_within};

const STREAM: &str = "live/cam";

/// More groups than an owner reserves in advance.
const BEYOND_RESERVED: u64 = 20;

#[test]
fn an_isolated_leader_is_replaced_and_its_stream_follows_the_publisher() {
    run_isolated(short_partition());
}

#[test]
fn after_a_long_partition_the_old_owners_viewers_switch_to_the_new_publisher() {
    run_isolated(long_partition());
}

async fn nft(rule: &str) {
    let output = Program::start("nft", [rule]).expect("nft");
    let output = output.finish(TIMEOUT).await.expect("the program exits");
    assert!(output.status.success(), "{rule}: {}", output.err);
}

/// Drops all cluster traffic to and from the node at `index`. HTTP is unaffected.
async fn cut(trio: &Trio, index: usize) {
    nft("add table ip cut").await;
    nft("add chain ip cut output { type filter hook output priority 0; }").await;
    let one = trio.members[index].cluster;
    for other in trio.members.iter().filter(|member| member.index != index) {
        for (from, to) in [(one, other.cluster), (other.cluster, one)] {
            nft(&format!(
                "add rule ip cut output ip saddr {} ip daddr {} udp dport {} drop",
                from.ip(),
                to.ip(),
                to.port()
            ))
            .await;
        }
    }
}

async fn short_partition() {
    let trio = Trio::start("partition", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let leader = trio.leader().await.expect("a leader");
    let next = (leader + 1) % 3;
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    let publisher = Publisher::start(&clip, urls, leader);
    trio.owner(STREAM).await.expect("the stream is published");
    let recorder = Recorder::start(&trio.members, STREAM);
    for node in 0..3 {
        recorder.advance(node, 5).await.expect("every node serves the stream");
    }

    cut(&trio, leader).await;
    let since = Instant::now();
    let client = trio.members[next].client();
    let again = claims::until_granted(&client, "majority", claims_within()).await;
    println!("the leader is cut off: the others grant claims after {again:?}");
    again.expect("the majority grants claims");
    let refused = claims::claim(&trio.members[leader].client(), "minority/a").await;
    assert_eq!(refused.expect("a response").status, 503, "the minority grants nothing");
    recorder.advance(leader, 5).await.expect("the live stream continues on its owner");
    println!("at the owner, no new part for {:?}", recorder.stall(leader, since, Instant::now()));

    // The old encoder stays connected; a second one publishes to the majority side.
    publisher.move_to(next).await.expect("publishing starts");
    for node in (0..3).filter(|node| *node != leader) {
        recorder.advance(node, 5).await.expect("the stream continues");
    }
    nft("delete table ip cut").await;
    let lost = "the cluster has given the stream to another publisher meanwhile";
    until("the old owner is fenced", || async { !trio.members[leader].logged(lost).is_empty() })
        .await
        .expect("the old owner ends its session");
    recorder.advance(leader, 5).await.expect("the node serves the stream from its new owner");
    assert_eq!(trio.owner(STREAM).await.expect("an owner"), next);
    recorder.verify(0..3).await;
    println!("{:?}", recorder.ledger.lock().totals());
    // The one exception: the isolated owner served more of the segment in progress than the
    // majority received, and learned where it ends only after the partition healed. Its number
    // differs between renditions if the cut fell near its end.
    let withdrawn = trio.members[leader].logged(WITHDRAWN);
    let renditions: BTreeSet<_> = withdrawn.iter().map(|line| line["rendition"].as_str()).collect();
    assert!(!withdrawn.is_empty(), "the segment in progress has two versions");
    assert_eq!(withdrawn.len(), renditions.len(), "one segment of a rendition: {withdrawn:?}");
    let mut violations = recorder.check();
    for line in &withdrawn {
        let segment =
            format!("{} {}", line["rendition"].as_str().expect("a name"), line["segment"]);
        violations.retain(|why| !why.starts_with(&segment) || why.contains("at one time"));
    }
    assert!(violations.is_empty(), "{violations:#?}");
    publisher.stop().await;
}

async fn long_partition() {
    let window = ("INGEST__RECONNECT_WINDOW", "2s");
    let trio = Trio::start("long-cut", &[window]).await.expect("three origins");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let leader = trio.leader().await.expect("a leader");
    let next = (leader + 1) % 3;
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    let publisher = Publisher::start(&clip, urls, leader);
    trio.owner(STREAM).await.expect("the stream is published");
    let recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance(leader, 5).await.expect("the stream is served");
    let newest = |node| recorder.ledger.lock().newest(node, "video").0;

    cut(&trio, leader).await;
    let beyond = newest(leader) + BEYOND_RESERVED;
    until("the owner is past its reserved numbers", || async { newest(leader) > beyond })
        .await
        .expect("the live stream continues");
    // The old encoder stays connected; a second one publishes to the majority side.
    publisher.move_to(next).await.expect("publishing starts");
    recorder.advance(next, 5).await.expect("the stream continues");
    let numbers = (newest(leader), newest(next));
    println!("newest segments of the old and the new owner: {numbers:?}");
    assert!(
        numbers.0 < numbers.1,
        "the new owner's numbers are not above the old one's: {numbers:?}"
    );

    nft("delete table ip cut").await;
    until("the old owner follows the new one", || async { newest(leader) > numbers.1 })
        .await
        .expect("its viewers get the new owner's parts");
    assert_eq!(trio.owner(STREAM).await.expect("an owner"), next);
    publisher.stop().await;
}
