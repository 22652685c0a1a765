//! What an operator sees of the rooms' logs, and what a stranger does not.

use headwater_room::file_of;
use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Member, Trio};
use serde_json::{Value, json};

use super::{GUESTS, call, log_of, operate};
use crate::cluster::guards::support::Receiver;
use crate::cluster::kept::{SECRET, token};

async fn sell(node: &Member, room: &str) {
    operate(node, "PUT", &format!("{room}/-/lots/1"), &json!({})).await;
    operate(node, "POST", &format!("{room}/-/lots/1/close"), &Value::Null).await;
}

async fn has_file(node: &Member, room: &str, log: Option<&[u8]>) {
    let file = node.data().join("rooms").join(file_of(room));
    until("the file is as it should be", || async { std::fs::read(&file).ok().as_deref() == log })
        .await
        .expect("no timeout");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_origin_with_a_log_is_kept_unless_forced_and_the_status_names_the_room() {
    let mut trio = Trio::start("last-copy", &[GUESTS, ("CLUSTER__JOIN_SECRET", SECRET)])
        .await
        .expect("three origins");
    for room in ["sale/a", "sale/b"] {
        sell(&trio.members[0], room).await;
    }
    let log = log_of(&trio.members[0], "sale/a").await;
    for node in &trio.members {
        has_file(node, "sale/a", Some(&log)).await;
    }
    trio.members[2].kill().await.expect("it was running");
    let node = &trio.members[0];
    until("it is down", || async { node.poll_status().await["nodes"][2]["state"] == "down" })
        .await
        .expect("no timeout");
    for node in &trio.members[..2] {
        std::fs::remove_file(node.data().join("rooms").join(file_of("sale/a"))).expect("the file");
    }

    let refused = node.command("cluster remove node-3").await.expect("the command");
    assert!(
        refused.err.contains("these rooms: sale/a.") && !refused.status.success(),
        "{}",
        refused.err
    );
    let request =
        http::Request::post("/api/v1/cluster/join-tokens").header("headwater-join-secret", SECRET);
    let request = request.header("content-type", "application/json");
    let successor =
        node.client().send(request, r#"{"replaces": "node-3"}"#.into()).await.expect("an answer");
    assert!(
        successor.status == 503 && String::from_utf8_lossy(&successor.body).contains("last-copy")
    );
    until("the status names the faults of both", || async {
        let status = node.command("cluster status").await.expect("the command").out;
        ["node-1 (1)", "node-2 (2)"]
            .iter()
            .all(|name| status.contains(&format!("FAULT of {name}: no origin")))
    })
    .await
    .expect("no timeout");
    assert_eq!(call(node, "GET", "/api/v1/rooms/sale/a/-/log", &Value::Null).await.0, 503);
    assert_eq!(call(node, "GET", "/readyz", &Value::Null).await.0, 200);
    operate(node, "PUT", "sale/b/-/lots/2", &json!({})).await;

    let file = trio.folder().join("backup.tar");
    let backup =
        node.command(&format!("cluster backup {}", file.display())).await.expect("the command");
    assert!(
        !backup.status.success() && backup.err.contains("these rooms: sale/a."),
        "{}",
        backup.err
    );
    assert!(!file.exists() && file.with_extension("tar.incomplete").exists());
    let forced = node.command("cluster remove node-3 --force").await.expect("the command");
    assert!(
        forced.status.success() && forced.err.trim_end().ends_with("room sale/a"),
        "{}",
        forced.err
    );
    operate(node, "DELETE", "sale/a", &Value::Null).await;
    until("no fault is left", || async { node.poll_status().await["room_faults"] == json!([]) })
        .await
        .expect("no timeout");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closing_outlives_its_sender_and_its_room_can_then_be_deleted_everywhere() {
    let (mut trio, receiver) =
        (Trio::new("closings", &[]).expect("ports"), Receiver::start(false).await);
    trio.members
        .iter()
        .for_each(|node| node.configure(&receiver.section_for("lot.closed")).expect("a file"));
    trio.form().await.expect("three origins");
    sell(&trio.members[1], "sale").await;
    let refused = receiver.wait_for(1, false).await.remove(0);
    assert_eq!(call(&trio.members[0], "DELETE", "/api/v1/rooms/sale", &Value::Null).await.0, 409);
    let sender = refused["node"].as_u64().expect("a node") as usize - 1;
    trio.members[sender].kill().await.expect("it was running");
    receiver.come_up();
    let taken = receiver.wait_for(1, true).await.remove(0);
    assert_eq!((&taken["id"], &taken["lot"]), (&refused["id"], &refused["lot"]));

    operate(&trio.members[(sender + 1) % 3], "DELETE", "sale", &Value::Null).await;
    trio.members[sender].restart().await.expect("it restarts");
    for node in &trio.members {
        has_file(node, "sale", None).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_an_open_node_a_stranger_gets_no_log_no_bans_and_no_private_room() {
    let mut trio = Trio::new("stranger", &[]).expect("ports");
    let node = &mut trio.members[0];
    let rules = "[[auth.rules]]\nstreams = \"private\"\nplay = \"token\"\n";
    node.configure(&format!("[auth]\nopen = true\n[[auth.keys]]\nsecret = {SECRET:?}\n{rules}"))
        .expect("a file");
    node.restart().await.expect("the node starts");
    for room in ["private", "public/a", "public/b"] {
        operate(node, "PUT", &format!("{room}/-/bans/troll"), &Value::Null).await;
    }
    // With `token=` in it, a request comes from another machine.
    let get = async |path: &str, token: &str| {
        call(node, "GET", &format!("/api/v1/rooms{path}token={token}"), &Value::Null).await
    };
    let names = |page: &Value| -> Value {
        page["rooms"].as_array().expect("rooms").iter().map(|room| room["room"].clone()).collect()
    };
    let (_, page) = get("?limit=1&", "").await;
    assert_eq!((names(&page), &page["next"]), (json!(["public/a"]), &json!("public/a")));
    let (_, page) = get("?after=public/a&", "").await;
    assert_eq!((names(&page), &page["next"]), (json!(["public/b"]), &Value::Null));
    let (viewer, auditor) = (token(json!({})), token(json!({ "api": true })));
    for (path, token, status, has_bans) in [
        ("/public/a?", "", 200, false),
        ("/private?", "", 403, false),
        ("/private?", &viewer, 200, false),
        ("/private?", &auditor, 200, true),
        ("/public/a/-/log?", "", 403, false),
        ("/public/a/-/log?", &viewer, 403, false),
        ("/private/-/log?", &auditor, 200, true),
    ] {
        let answer = get(path, token).await;
        let answer_status = if answer.0 == 401 { 403 } else { answer.0 };
        assert_eq!(
            (answer_status, answer.1.to_string().contains("troll")),
            (status, has_bans),
            "{path}"
        );
    }
    assert_eq!(names(&get("?", &auditor).await.1), json!(["private", "public/a", "public/b"]));
    assert_eq!(call(node, "GET", "/api/v1/cluster/backup?token=", &Value::Null).await.0 / 100, 4);
}
