//! Timed lots while the clocks of one origin, and then of all, are ahead.

use std::time::{SystemTime, UNIX_EPOCH};

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Member, Trio};
use serde_json::{Value, json};

use super::{call, operate};

const AHEAD_S: i64 = 7_200;
const WARNING: &str = "a node's clock is off the cluster's time: synchronize it by NTP";

/// Whether the room takes a lot that closes in an hour of the true time.
async fn takes_a_lot(node: &Member, room: &str) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970");
    let terms = json!({ "closes_at": (now.as_secs() + 3_600) * 1_000 });
    call(node, "PUT", &format!("/api/v1/rooms/{room}/-/lots/1"), &terms).await.0 == 200
}

async fn is_open(node: &Member, room: &str) -> bool {
    operate(node, "GET", room, &Value::Null).await["lots"][0]["state"] == "open"
}

fn set_clocks(trio: &Trio, ahead_s: i64) {
    for origin in &trio.members[..3] {
        origin.set_clock(ahead_s).expect("a fake clock");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fast_leader_is_outvoted_and_a_wrong_time_ends_with_its_repair() {
    let clocks = |trio: &mut Trio| {
        trio.members.iter_mut().for_each(|member| member.use_fake_clock().expect("a fake clock"));
    };
    let mut trio = Trio::start_prepared("wrong-clock", &[], clocks).await.expect("three origins");
    trio.add(3, &[("CLUSTER__ROLE", "relay")]).await.expect("a relay");
    let leader = trio.leader().await.expect("a leader");
    let (fast, other, relay) =
        (&trio.members[leader], &trio.members[(leader + 1) % 3], &trio.members[3]);
    until("the first lot is taken", || takes_a_lot(other, "first")).await.expect("a lot");

    fast.set_clock(AHEAD_S).expect("a fake clock");
    let names_the_clock = || async {
        let status = other.command("cluster status").await.expect("a status");
        status.out.lines().any(|line| line.starts_with("FAULT") && line.contains("s ahead of"))
    };
    until("the status names the clock", names_the_clock).await.expect("a fault");
    until("the second lot is taken", || takes_a_lot(fast, "second")).await.expect("a lot");
    assert!(is_open(other, "first").await);

    set_clocks(&trio, AHEAD_S);
    let has_closed = || async { !is_open(other, "first").await };
    until("the majority's time closes the lot", has_closed).await.expect("a closed lot");
    let has_noticed = || async { !relay.logged(WARNING).is_empty() };
    until("the relay has the origins' time", has_noticed).await.expect("a warning");

    set_clocks(&trio, 0);
    until("the time has gone back", || takes_a_lot(other, "third")).await.expect("a lot");
    assert!(is_open(other, "third").await);
    assert!(!is_open(other, "first").await);
}
