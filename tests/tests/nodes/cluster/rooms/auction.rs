//! 200 bidders on three origins and a relay, while the stream's owner and then the leader are killed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Publisher, Trio};
use headwater_tests::options::count_or;
use headwater_tests::random::Random;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::history::{self, Bid, INCREMENT, START};
use super::socket::Socket;
use super::{GUESTS, log_of, operate};

const ROOM: &str = "sale/main";
const BIDDERS: usize = 200;
/// Bids that are accepted before and after each kill.
const BIDS_BETWEEN: usize = 25;
const THINKING_MS_MAX: usize = 1_000;

/// Bids until the lot is closed. Returns the bids, and all that it was told.
async fn bid(
    index: usize,
    mut nodes: Vec<SocketAddr>,
    lot: String,
    accepted: Arc<AtomicUsize>,
) -> (Vec<Bid>, Socket) {
    let first = index % nodes.len();
    nodes.rotate_left(first);
    let mut socket = Socket::join(nodes, format!("/rooms/{ROOM}?name={index}")).await;
    let (mut random, mut bids) = (Random(index as u64 * 7_919 + 1), Vec::new());
    loop {
        tokio::time::sleep(Duration::from_millis(random.below(THINKING_MS_MAX) as u64)).await;
        socket.ask(json!({ "kind": "ping" })).await;
        let known = socket
            .of_kind("lot")
            .rfind(|it| it["lot"] == lot)
            .and_then(|it| it["minimum"].as_u64());
        let amount = known.unwrap_or(START) + random.below(2 * INCREMENT as usize) as u64;
        let sent = Instant::now();
        let receipt = socket.ask(json!({ "kind": "bid", "id": format!("{lot}-{}", bids.len()), "lot": lot, "amount": amount })).await;
        let is_closed = receipt["reason"] == "closed";
        accepted.fetch_add(usize::from(receipt["accepted"] == true), Ordering::Relaxed);
        bids.push(Bid {
            subject: format!("guest:{index}"),
            amount,
            sent,
            answered: Instant::now(),
            receipt,
        });
        if is_closed {
            socket.wait_for(|it| it["lot"] == lot && it["state"] == "closed").await;
            return (bids, socket);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_bid_is_lost_when_the_owner_and_then_the_leader_die() {
    let mut trio = Trio::start("auction", &[GUESTS]).await.expect("three origins");
    trio.add(3, &[GUESTS, ("CLUSTER__ROLE", "relay")]).await.expect("a relay");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let _publisher =
        Publisher::start(&clip, trio.members[..3].iter().map(|it| it.rtmp_url(ROOM)).collect(), 0);
    let nodes: Vec<_> = trio.members.iter().map(|member| member.http).collect();
    for round in 0..count_or(1) {
        let (lot, accepted) = (format!("lot-{round}"), Arc::new(AtomicUsize::new(0)));
        let terms = json!({ "start": START, "increment": INCREMENT });
        operate(&trio.members[3], "PUT", &format!("{ROOM}/-/lots/{lot}"), &terms).await;
        let bidders: JoinSet<_> = (0..BIDDERS)
            .map(|index| bid(index, nodes.clone(), lot.clone(), Arc::clone(&accepted)))
            .collect();
        let bidding = || async {
            let enough = accepted.load(Ordering::Relaxed) + BIDS_BETWEEN;
            until("bids are accepted", || async { accepted.load(Ordering::Relaxed) >= enough })
                .await
                .expect("no timeout");
        };
        for is_leader in [false, true] {
            bidding().await;
            let victim = if is_leader { trio.leader().await } else { trio.owner(ROOM).await }
                .expect("a node");
            trio.members[victim].kill().await.expect("the node was running");
            bidding().await;
            trio.members[victim].restart().await.expect("the node restarts");
            trio.wait_healthy().await.expect("a healthy cluster");
        }
        operate(&trio.members[0], "POST", &format!("{ROOM}/-/lots/{lot}/close"), &Value::Null)
            .await;
        let (bids, sockets): (Vec<_>, Vec<_>) = bidders.join_all().await.into_iter().unzip();
        let log = log_of(&trio.members[3], ROOM).await;
        for origin in &trio.members[..3] {
            assert!(log_of(origin, ROOM).await == log, "every node exports the same log");
        }
        check(&lot, &bids.concat(), &sockets, &log);
    }
}

fn check(lot: &str, bids: &[Bid], sockets: &[Socket], log: &[u8]) {
    history::check(bids).expect("a linearizable history");
    for (fault, history) in history::with_faults(bids) {
        assert!(history::check(&history).is_err(), "the check misses {fault}");
    }
    headwater_room::verify::verify(log, None).expect("an intact chain");
    let entries = serde_json::Deserializer::from_slice(log)
        .into_iter::<Value>()
        .map(|entry| entry.expect("JSON"));
    let logged: Vec<_> =
        entries.filter(|entry| entry["kind"] == "bid" && entry["lot"] == lot).collect();
    let mut accepted: Vec<_> = bids.iter().filter(|bid| bid.is_accepted()).collect();
    accepted.sort_by_key(|bid| bid.amount);
    let members = |bid: &Value, subject: Value| {
        json!([subject, bid["id"], bid["amount"], bid["seq"], bid["hash"]])
    };
    let in_log: Vec<_> =
        logged.iter().map(|entry| members(entry, entry["subject"].clone())).collect();
    assert_eq!(
        in_log,
        accepted.iter().map(|bid| members(&bid.receipt, json!(bid.subject))).collect::<Vec<_>>()
    );
    let winner = accepted.last().expect("a winner");
    for socket in sockets {
        let last = socket.of_kind("lot").rfind(|it| it["lot"] == lot).expect("the lot");
        assert_eq!(
            (&last["leader"], &last["price"]),
            (&json!(winner.subject), &json!(winner.amount))
        );
        let told: Vec<_> = socket
            .of_kind("bid")
            .filter(|it| it["lot"] == lot)
            .map(|it| members(it, it["subject"].clone()))
            .collect();
        assert!(
            in_log.ends_with(&told),
            "since it joined, a listener is told every bid once, in order: {:?}",
            told.iter().map(|it| &it[3]).collect::<Vec<_>>()
        );
    }
    let slowest = bids.iter().map(|bid| bid.answered - bid.sent).max().unwrap_or_default();
    println!(
        "{lot}: {} bids, {} accepted, the slowest receipt after {slowest:?}",
        bids.len(),
        accepted.len()
    );
}
