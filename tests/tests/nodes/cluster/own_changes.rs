//! A node that has confirmed a change shows it in its very next answer, also if it is not the leader.

use headwater_tests::cluster::{Member, Trio};
use serde_json::{Value, json};

use crate::cluster::kept::{SECRET, token};
use crate::cluster::rooms::call;

async fn change(node: &Member, method: &str, path: &str, body: Value) {
    let (status, problem) = call(node, method, &format!("/api/v1/{path}"), &body).await;
    assert_eq!(status, 204, "{method} {path}: {problem}");
}

/// The relay's state, as `node` sees it.
async fn relay_state(node: &Member) -> Option<Value> {
    let status = node.status().await.expect("a status");
    let nodes = status["nodes"].as_array().expect("the nodes");
    nodes.iter().find(|other| other["name"] == "node-4").map(|relay| relay["state"].clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_confirmed_change_is_in_the_nodes_next_answer() {
    // No node dies here, so a busy machine must not make one count as down.
    let patient = [("CLUSTER__SUSPECT_AFTER", "5s"), ("CLUSTER__PROPOSE_WITHIN", "10s")];
    let mut trio = Trio::new("own-changes", &patient).expect("ports");
    let config = format!("[[auth.keys]]\nsecret = {SECRET:?}");
    trio.members.iter().for_each(|node| node.configure(&config).expect("a file"));
    trio.form().await.expect("three origins");
    let settings = [("CLUSTER__ROLE", "relay"), patient[0], patient[1]];
    let mut relay = Member::new(3, trio.folder().join("relay"), &settings).expect("a relay");
    let join_token = trio.members[0].token().await.expect("a token");
    relay.launch(Some((trio.members[0].cluster, &join_token))).expect("the process starts");
    relay.ready().await.expect("the relay is ready");

    for (round, node) in (3..21).zip(trio.members.iter().cycle()) {
        change(node, "PUT", "cluster/tree", json!({ "max_children": round })).await;
        assert_eq!(node.status().await.expect("a status")["max_children"], round);

        change(node, "PUT", "cluster/nodes/node-4/drain", Value::Null).await;
        assert_eq!(relay_state(node).await, Some("draining".into()));
        change(node, "DELETE", "cluster/nodes/node-4/drain", Value::Null).await;
        assert_ne!(relay_state(node).await, Some("draining".into()));

        let jti = format!("ticket-{round}");
        let playlist = format!("/hls/film/index.m3u8?token={}", token(json!({ "jti": jti })));
        change(node, "DELETE", &format!("tokens/{jti}"), Value::Null).await;
        let (status, problem) = call(node, "GET", &playlist, &Value::Null).await;
        assert!(status == 401 && problem["detail"].to_string().contains("revoked"), "{problem}");
    }
    change(&trio.members[2], "DELETE", "cluster/nodes/node-4", Value::Null).await;
    assert_eq!(relay_state(&trio.members[2]).await, None);
}
