//! Five origins in three regions, with the default timeouts. The leader's region is cut off during a sale.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_tests::cluster::fleet::{NodeSpec, origin, relay};
use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::cluster::{Clip, Fleet, Publisher, Recorder};
use headwater_tests::namespace::run_isolated;
use headwater_tests::options::count_or;
use headwater_tests::program::Program;
use headwater_tests::wan::Link;
use headwater_tests::wan::link::Fault;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{BETWEEN_REGIONS, INSIDE_REGION, STREAM};
use crate::cluster::rooms::socket::Socket;

const NODES: [NodeSpec; 7] = [
    origin("b1", "b"),
    origin("a1", "a"),
    origin("a2", "a"),
    origin("b2", "b"),
    origin("c1", "c"),
    relay("a3", "a"),
    relay("c2", "c"),
];
const ROOM: &str = "sale/main";
const THINKING: Duration = Duration::from_millis(300);
/// Long enough for a needless election, and for a lost region to count as down everywhere.
const WATCHING: Duration = Duration::from_secs(10);
const GOAL: Duration = Duration::from_secs(5);

/// An accepted bid.
struct Bid {
    node: usize,
    sent: Instant,
    answered: Instant,
    receipt: Value,
}

type Bids = Arc<Mutex<Vec<Bid>>>;

/// Bids at one node, for a lot of its own, until it is dropped.
async fn bid(node: usize, address: SocketAddr, bids: Bids) {
    let mut socket = Socket::join(vec![address], format!("/rooms/{ROOM}?name={node}")).await;
    for amount in 1.. {
        let (id, sent) = (format!("bid-{amount}"), Instant::now());
        let bid = json!({ "kind": "bid", "id": id, "lot": node.to_string(), "amount": amount });
        let receipt = socket.ask(bid).await;
        assert_eq!(receipt["accepted"], true, "{receipt}");
        bids.lock().push(Bid { node, sent, answered: Instant::now(), receipt });
        tokio::time::sleep(THINKING).await;
    }
}

/// Calls the room's API on the node's own host, where an operator needs no token.
async fn operate(fleet: &Fleet, node: usize, path: &str, put: Option<Value>) -> String {
    let url = format!("http://127.0.0.1:8080/api/v1/rooms/{ROOM}/-/{path}");
    let body = put.map(|body| body.to_string());
    let mut words =
        vec!["netns", "exec", fleet.network.hosts()[node].namespace(), "curl", "-fsS", &url];
    words.extend(body.iter().flat_map(|body| ["-X", "PUT", "--json", body]));
    let output = Program::start("ip", words).expect("curl").finish(TIMEOUT).await.expect("it ends");
    assert!(output.status.success(), "{path}: {}", output.err);
    output.out
}

async fn until_the_leader_is_in(fleet: &Fleet, region: &str) {
    let leads_there = || async {
        let status = fleet.members[0].poll_status().await;
        let mut nodes = status["nodes"].as_array().into_iter().flatten();
        nodes.any(|node| node["leader"] == true && node["region"] == region)
    };
    until("the leader is in the preferred region", leads_there).await.expect("no timeout");
}

async fn until_all_bid_again(bids: &Bids, nodes: &[usize], since: Instant) -> Duration {
    let first_at = |node| {
        let bids = bids.lock();
        bids.iter().find(|bid| bid.node == node && bid.sent > since).map(|bid| bid.answered)
    };
    let all_have = || async { nodes.iter().all(|node| first_at(*node).is_some()) };
    until("bids are taken", all_have).await.expect("no timeout");
    nodes.iter().filter_map(|node| first_at(*node)).max().expect("nodes") - since
}

fn print_receipt_times(bids: &Bids, since: Instant) {
    for (node, spec) in NODES.iter().enumerate() {
        let bids = bids.lock();
        let own = bids.iter().filter(|bid| bid.node == node && bid.sent > since);
        let mut times: Vec<_> = own.map(|bid| bid.answered - bid.sent).collect();
        times.sort_unstable();
        let (median, longest) = (times[times.len() / 2], times[times.len() - 1]);
        println!("a receipt at {}: p50 {median:.0?}, max {longest:.0?}", spec.name);
    }
}

#[test]
#[ignore = "too heavy for a small machine"]
fn a_sale_and_its_stream_go_on_without_the_leaders_region() {
    run_isolated(sale(BETWEEN_REGIONS));
}

#[test]
#[ignore = "too heavy for a small machine"]
fn the_same_with_regions_twice_as_far_apart() {
    run_isolated(sale(Link::delayed(Duration::from_millis(80)).with_loss(1_000)));
}

async fn sale(between_regions: Link) {
    let settings = [("ROOMS__GUESTS", "sale/**")];
    let fleet = Fleet::start(&NODES, (INSIDE_REGION, between_regions), &settings).await;
    let fleet = fleet.expect("seven nodes");
    let first = &fleet.members[0];
    assert_eq!(first.status().await.expect("a status")["layout_warnings"], json!([]));
    let set = first.command("cluster set --leader-region a").await.expect("the command");
    assert!(set.status.success(), "{}", set.err);
    until_the_leader_is_in(&fleet, "a").await;

    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let publisher = Publisher::start(&clip, vec![first.rtmp_url(STREAM)], 0);
    let recorder = Recorder::start(&fleet.members, STREAM);
    let (bids, mut bidders) = (Bids::default(), JoinSet::new());
    for (node, member) in fleet.members.iter().enumerate() {
        let terms = json!({ "start": 1, "increment": 1 });
        operate(&fleet, 0, &format!("lots/{node}"), Some(terms)).await;
        bidders.spawn(bid(node, member.http, Arc::clone(&bids)));
        recorder.advance(node, 3).await.expect("the node serves the stream");
    }
    let all: Vec<_> = (0..NODES.len()).collect();
    let others: Vec<_> = (0..NODES.len()).filter(|node| NODES[*node].region != "a").collect();

    let (began, term) = (Instant::now(), first.poll_status().await["term"].clone());
    tokio::time::sleep(WATCHING).await;
    assert_eq!(first.poll_status().await["term"], term, "distance causes no election");
    print_receipt_times(&bids, began);

    for round in 1..=count_or(2) {
        for other in ["b", "c"] {
            fleet.network.fault("a", other, Fault::Cut).expect("two regions");
        }
        let cut = Instant::now();
        let pause = until_all_bid_again(&bids, &others, cut).await;
        let camera = format!("live/new-{round}");
        let newcomer = Publisher::start(&clip, vec![fleet.members[4].rtmp_url(&camera)], 0);
        until("a new publisher is taken", || fleet.members[4].owns(&camera))
            .await
            .expect("in time");
        tokio::time::sleep_until((cut + WATCHING).into()).await;
        let stall = recorder.stalls(&others, cut, Instant::now()).into_iter().max().expect("nodes");

        fleet.network.heal_all();
        let back = until_all_bid_again(&bids, &all, Instant::now()).await;
        fleet.wait_healthy().await.expect("the region joins again");
        until_the_leader_is_in(&fleet, "a").await;
        recorder.advance_all(all.clone(), 3).await.expect("all nodes serve the stream");
        newcomer.stop().await;
        println!(
            "cut {round}: bids after {pause:.1?}, video paused {stall:.1?}, back after {back:.1?}"
        );
        assert!(pause < GOAL && stall < GOAL, "the goal is missed");
    }

    assert!(bidders.try_join_next().is_none(), "a bidder has failed");
    bidders.shutdown().await;
    assert_eq!(publisher.starts().len(), 1, "the publisher was never disconnected");
    for origin in (0..NODES.len()).filter(|node| !NODES[*node].relay) {
        let log = operate(&fleet, origin, "log", None).await.into_bytes();
        headwater_room::verify::verify(&log[..], None).expect("an intact chain");
        let entries = serde_json::Deserializer::from_slice(&log).into_iter::<Value>();
        let hashes: Vec<_> = entries.map(|entry| entry.expect("JSON")["hash"].clone()).collect();
        assert!(
            bids.lock().iter().all(|bid| hashes.contains(&bid.receipt["hash"])),
            "a bid is lost"
        );
    }
    let violations = recorder.check();
    publisher.stop().await;
    assert!(violations.is_empty(), "{violations:#?}");
}
