//! Network partitions, created with nftables in the test's own network namespace.

use std::sync::Arc;
use std::time::Instant;

use headwater_tests::cluster::member::{PATIENCE, until};
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio, claims};
use headwater_tests::namespace::run_isolated;
use headwater_tests::program::Program;

use crate::{TAKEN_BACK, claims_within};

const STREAM: &str = "live/cam";

/// More groups than an owner reserves in advance.
const BEYOND_RESERVED: u64 = 20;

#[test]
fn an_isolated_leader_is_replaced_and_its_stream_goes_on_where_its_publisher_goes() {
    run_isolated(cut_off());
}

#[test]
fn after_a_long_cut_an_owners_viewers_follow_to_the_publisher_that_the_others_have_meanwhile() {
    run_isolated(cut_for_long());
}

async fn nft(rule: &str) {
    let said = Program::start("nft", [rule]).expect("nft");
    let said = said.finish(PATIENCE).await.expect("it ends");
    assert!(said.status.success(), "{rule}: {}", said.err);
}

/// Drops all cluster traffic to and from the node at `place`. HTTP is unaffected.
async fn cut(trio: &Trio, place: usize) {
    nft("add table ip cut").await;
    nft("add chain ip cut output { type filter hook output priority 0; }").await;
    let one = trio.members[place].cluster;
    for other in trio.members.iter().filter(|member| member.place != place) {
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

async fn cut_off() {
    let trio = Trio::start("partition", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::make().await.expect("a clip"));
    let leader = trio.leader().await.expect("a leader");
    let next = (leader + 1) % 3;
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    let publisher = Publisher::start(&clip, urls, leader);
    trio.owner(STREAM).await.expect("it is published");
    let recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance_all(0..3, 10).await.expect("every node serves it");

    cut(&trio, leader).await;
    let since = Instant::now();
    let client = trio.members[next].client();
    let again = claims::until_granted(&client, "majority", claims_within()).await;
    println!("the leader is cut off: the others grant claims after {again:?}");
    again.expect("the majority goes on");
    let refused = claims::claim(&trio.members[leader].client(), "minority/a").await;
    assert_eq!(refused.expect("an answer").status, 503, "the minority grants nothing");
    recorder.advance(leader, 5).await.expect("what is live goes on where it is published");
    println!("at the owner, no new part for {:?}", recorder.silence(leader, since, Instant::now()));

    let (in_flight, _) = recorder.ledger.lock().newest(next, "video");
    // The old encoder stays connected; a second one publishes to the majority side.
    publisher.move_to(next).await.expect("it publishes");
    for node in (0..3).filter(|node| *node != leader) {
        recorder.advance(node, 5).await.expect("the stream goes on");
    }
    nft("delete table ip cut").await;
    let lost = "the cluster has given the stream to another publisher meanwhile";
    until("it finds itself fenced", || async { !trio.members[leader].logged(lost).is_empty() })
        .await
        .expect("the old owner ends its session");
    recorder.advance(leader, 5).await.expect("it serves the stream from its new owner");
    assert_eq!(trio.owner(STREAM).await.expect("an owner"), next);
    recorder.verify(0..3).await;
    println!("{:?}", recorder.ledger.lock().totals());
    let taken_back = trio.members[leader].logged(TAKEN_BACK);
    assert!(!taken_back.is_empty(), "segment {in_flight} has two versions");
    // The one exception: the isolated owner served more of the segment in progress than the
    // majority received, and learned where it ends only after the partition healed.
    let in_flight = in_flight.to_string();
    let mut complaints = recorder.judge();
    complaints.retain(|why| !why.contains(&in_flight) || why.contains("at one time"));
    assert!(complaints.is_empty(), "{complaints:#?}");
    publisher.stop().await;
}

async fn cut_for_long() {
    let window = ("INGEST__RECONNECT_WINDOW", "2s");
    let trio = Trio::start("long-cut", &[window]).await.expect("three origins");
    let clip = Arc::new(Clip::make().await.expect("a clip"));
    let leader = trio.leader().await.expect("a leader");
    let next = (leader + 1) % 3;
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    let publisher = Publisher::start(&clip, urls, leader);
    trio.owner(STREAM).await.expect("it is published");
    let recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance(leader, 5).await.expect("it is served");
    let newest = |node| recorder.ledger.lock().newest(node, "video").0;

    cut(&trio, leader).await;
    let beyond = newest(leader) + BEYOND_RESERVED;
    until("it uses numbers that nobody reserved", || async { newest(leader) > beyond })
        .await
        .expect("what is live goes on");
    // The old encoder stays connected; a second one publishes to the majority side.
    publisher.move_to(next).await.expect("it publishes");
    recorder.advance(next, 5).await.expect("the stream goes on");
    let numbers = (newest(leader), newest(next));
    println!("newest segments of the old and the new owner: {numbers:?}");
    assert!(numbers.0 < numbers.1, "who has had the old owner's cannot go on: {numbers:?}");

    nft("delete table ip cut").await;
    until("it follows", || async { newest(leader) > numbers.1 }).await.expect("its viewers go on");
    assert_eq!(trio.owner(STREAM).await.expect("an owner"), next);
    publisher.stop().await;
}
