//! A relay follows any live origin, rejects publishers, serves the origins' streams and outlives
//! them. Also covers the removal of a running origin.

use std::time::{Duration, Instant};

use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::cluster::{Clip, Member, Trio, claims};
use headwater_tests::timing::with_slack;
use serde_json::Value;

const STREAM: &str = "live/cam";
/// `[cluster] suspect_after`, plus time to find another origin.
const SWITCHED_WITHIN: Duration = Duration::from_millis(700);

fn node<'a>(status: &'a Value, name: &str) -> &'a Value {
    let nodes = status["nodes"].as_array().into_iter().flatten();
    nodes.into_iter().find(|node| node["name"] == name).unwrap_or(&Value::Null)
}

/// The index of the origin that feeds the relay.
async fn fed_by(relay: &Member) -> usize {
    until("an origin feeds it", || async { relay.poll_status().await["fed_by"].is_u64() })
        .await
        .expect("no timeout");
    let status = relay.status().await.expect("a status");
    let index =
        status["fed_by"].as_u64().and_then(|number| number.checked_sub(1)).expect("an origin");
    usize::try_from(index).expect("an index")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_follows_any_live_origin_and_rejects_publishers() {
    let mut trio = Trio::start("relay", &[]).await.expect("three origins");
    let settings = [("CLUSTER__ROLE", "relay"), ("CLUSTER__REGION", "eu")];
    let mut relay = Member::new(3, trio.folder().join("relay"), &settings).expect("a relay");
    let token = trio.members[0].token().await.expect("a token");
    relay.launch(Some((trio.members[0].cluster, &token))).expect("the process starts");
    relay.ready().await.expect("the node is ready");
    let seen = relay.command("cluster status").await.expect("a status");
    println!("{}", seen.out);
    until("the origins know the relay", || async {
        let status = trio.members[1].poll_status().await;
        let own = node(&status, "node-4");
        let (role, state) = ((&own["role"], &own["region"]), (&own["state"], &own["voter"]));
        role == (&"relay".into(), &"eu".into()) && state == (&"up".into(), &false.into())
    })
    .await
    .expect("no timeout");

    let clip = Clip::create().await.expect("a clip");
    refuses(&relay, &clip).await;

    // The relay serves the origins' streams, and switches feeds when its origin is paused.
    let feeder = fed_by(&relay).await;
    let owner = (feeder + 1) % 3;
    let url = trio.members[owner].rtmp_url(STREAM);
    let _encoder = clip.publish(&url).expect("an encoder");
    let playlist = format!("/hls/{STREAM}/-/video/index.m3u8");
    let client = relay.client();
    let serves = || async {
        client.get(&playlist).await.is_ok_and(|response| {
            response.status == 200 && String::from_utf8_lossy(&response.body).contains("#EXTINF")
        })
    };
    until("the relay serves the stream", serves).await.expect("no timeout");
    let feeder = fed_by(&relay).await;
    let before = relay.logged("an origin feeds this relay").len();
    trio.members[feeder].signal("STOP").await.expect("the node is paused");
    let stopped = Instant::now();
    // Watch the log: the API would first query the paused origin for the current state.
    let feeds = || relay.logged("an origin feeds this relay").len();
    until("another origin feeds it", || async { feeds() > before }).await.expect("no timeout");
    let took = stopped.elapsed();
    assert_ne!(fed_by(&relay).await, feeder);
    println!("another origin feeds the relay {took:?} after one fell silent");
    assert!(took < with_slack(SWITCHED_WITHIN), "{took:?}");
    trio.members[feeder].signal("CONT").await.expect("the node resumes");

    // A killed relay is marked down, and up again after a restart.
    relay.kill().await.expect("the node was running");
    let killed = Instant::now();
    until("the relay is down", || async { has_state(&trio.members[owner], "down").await })
        .await
        .expect("down");
    println!("a dead relay is down after {:?}", killed.elapsed());
    relay.restart().await.expect("the node restarts");
    until("the relay is up", || async { has_state(&trio.members[owner], "up").await })
        .await
        .expect("up");

    // Without origins it keeps its last known state, and reconnects when they return.
    for member in &mut trio.members {
        member.kill().await.expect("the node was running");
    }
    until("the relay reports that it has no feed", || async {
        let status = relay.poll_status().await;
        status["fed_by"].is_null() && status["nodes"].as_array().is_some_and(|all| all.len() == 4)
    })
    .await
    .expect("the relay keeps its last state");
    assert_eq!(client.get("/readyz").await.expect("a response").status, 200);
    let stream = client.get(&format!("/api/v1/streams/{STREAM}")).await.expect("a response");
    let stream = String::from_utf8_lossy(&stream.body);
    assert!(!stream.contains("is published on another node"), "{stream}");
    for member in &mut trio.members {
        member.launch(None).expect("the process starts");
    }
    fed_by(&relay).await;
}

async fn has_state(at: &Member, state: &str) -> bool {
    node(&at.poll_status().await, "node-4")["state"] == state
}

async fn refuses(relay: &Member, clip: &Clip) {
    let response = claims::claim(&relay.client(), "new/whip").await.expect("a response");
    let problem: Value = serde_json::from_slice(&response.body).expect("a problem in JSON");
    let actual = (response.status, problem["type"].as_str());
    assert_eq!(actual, (403, Some("relay-takes-no-publishers")), "{problem}");
    println!("{}", problem["detail"]);
    assert!(problem["detail"].as_str().is_some_and(|text| text.contains("node-1 at http://")));
    let encoder = clip.publish(&relay.rtmp_url("new/rtmp")).expect("an encoder");
    let output = encoder.finish(TIMEOUT).await.expect("the encoder is refused");
    assert!(output.err.contains("relays take no publishers"), "{}", output.err);
    let url = format!("srt://{}?mode=caller&streamid=publish:new/srt", relay.srt);
    let output = clip.publish(&url).expect("an encoder").finish(TIMEOUT).await.expect("refused");
    // libsrt's notation for 1403.
    assert!(output.err.contains("PREDEFINED:403"), "{}", output.err);
}

/// Whether `origin`, which owns `live/other`, has a hop to `node`.
async fn has_hop(origin: &Member, node: u64) -> bool {
    let response =
        origin.client().get("/api/v1/cluster/tree/live/other").await.expect("a response");
    let tree: Value = serde_json::from_slice(&response.body).expect("a tree");
    let hops = tree["hops"].as_array().expect("its hops");
    hops.iter().any(|hop| hop["node"] == node)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_origin_that_is_removed_ends_its_publishers_sessions_and_says_why() {
    let trio = Trio::start("removed", &[]).await.expect("three origins");
    let clip = Clip::create().await.expect("a clip");
    let gone = &trio.members[2];
    let encoder = clip.publish(&gone.rtmp_url(STREAM)).expect("an encoder");
    assert_eq!(trio.owner(STREAM).await.expect("the stream is published"), 2);
    let _other = clip.publish(&trio.members[0].rtmp_url("live/other")).expect("an encoder");
    let client = gone.client();
    let takes = || async {
        let response = client.get("/hls/live/other/-/video/index.m3u8").await;
        response.is_ok_and(|response| response.status == 200)
    };
    until("the node pulls another stream", takes).await.expect("no timeout");
    assert!(has_hop(&trio.members[0], 3).await);
    let output = trio.members[0].command("cluster remove node-3").await.expect("a response");
    assert!(output.status.success(), "{}", output.err);
    let output = encoder.finish(TIMEOUT).await.expect("its session ends");
    assert!(output.err.contains("removed from its cluster"), "{}", output.err);
    assert!(!gone.owns(STREAM).await);
    let disconnected = || async { !has_hop(&trio.members[0], 3).await };
    until("its hop is closed", disconnected).await.expect("no timeout");
    let other = &trio.members[0];
    let _encoder = clip.publish(&other.rtmp_url(STREAM)).expect("an encoder");
    assert_eq!(trio.owner(STREAM).await.expect("another node takes the stream"), 0);
}
