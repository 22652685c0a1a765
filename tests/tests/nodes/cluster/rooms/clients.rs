//! Rights, moderation, bad input, messages through the tree, and the log's proof and repair.

use std::time::Duration;

use axum::routing::post;
use axum::{Json, Router};
use futures_util::{SinkExt as _, StreamExt as _, stream};
use headwater_access::signing;
use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::cluster::{Clip, Member, Trio};
use headwater_tests::node::binary;
use headwater_tests::program::Program;
use http::StatusCode;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio_tungstenite::tungstenite::Message;

use super::socket::Socket;
use super::{GUESTS, call, log_of, operate};

const ROOM: &str = "sale/main";

async fn single(name: &str, config: &str) -> Trio {
    let mut trio = Trio::new(name, &[GUESTS]).expect("a node");
    trio.members[0].configure(config).expect("a configuration");
    trio.members[0].restart().await.expect("the node starts");
    trio
}

async fn guest(node: &Member, name: &str) -> Socket {
    Socket::join(vec![node.http], format!("/rooms/{ROOM}?name={name}")).await
}

fn bid(id: &str, amount: impl Into<Value>) -> Value {
    json!({ "kind": "bid", "id": id, "lot": "1", "amount": amount.into() })
}

fn chat(text: &str) -> Value {
    json!({ "kind": "chat", "id": text, "text": text })
}

/// The reason of a refusal, or "accepted".
fn outcome(receipt: &Value) -> &str {
    assert_eq!(receipt["accepted"], receipt["reason"].is_null(), "{receipt}");
    receipt["reason"].as_str().unwrap_or("accepted")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bid_from_a_stalled_connection_counts_only_if_it_is_repeated() {
    let trio = single("room-stall", "").await;
    let node = &trio.members[0];
    let terms = json!({ "start": 100, "increment": 10 });
    operate(node, "PUT", &format!("{ROOM}/-/lots/1"), &terms).await;
    let mut ann = guest(node, "ann").await;
    for _ in 0..3 {
        ann.ask(json!({ "kind": "ping" })).await;
    }
    // It reads nothing, and so answers no ping.
    tokio::time::sleep(Duration::from_secs(21)).await;
    let answer = ann.ask_once(bid("late", 500)).await;
    assert_eq!([&answer["kind"], &answer["id"]], ["error", "late"], "{answer}");
    assert_eq!(outcome(&ann.ask(bid("fresh", 100)).await), "accepted", "500 has not counted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lot_closes_by_itself_and_its_log_proves_the_bids() {
    let trio = single("room-lot", "").await;
    let node = &trio.members[0];
    let mut ann = guest(node, "ann").await;
    assert_eq!(outcome(&ann.ask(bid("early", 100)).await), "not-open");
    let now = ann.ask(json!({ "kind": "ping" })).await["time"].as_u64().expect("a time");
    let terms =
        json!({ "start": 100, "increment": 10, "closes_at": now + 3_000, "extend_by": "4s" });
    operate(node, "PUT", &format!("{ROOM}/-/lots/1"), &terms).await;
    let mut first = bid("a", 100);
    first["shown"] = json!(now + 3_600_000);
    let receipt = ann.ask(&first).await;
    assert_eq!(outcome(&receipt), "accepted");
    let (status, repeated) = call(node, "POST", &format!("/rooms/{ROOM}?name=ann"), &first).await;
    assert_eq!(
        (status, &repeated["hash"], &repeated["seq"]),
        (200, &receipt["hash"], &receipt["seq"])
    );
    assert_eq!(outcome(&ann.ask(bid("b", 109)).await), "too-low");
    assert_eq!(outcome(&ann.ask(bid("a", 500)).await), "invalid");
    operate(node, "PUT", &format!("{ROOM}/-/lots/1"), &terms).await;
    for amount in [json!(-1), json!(110.5), json!(1e300), json!("110")] {
        assert_eq!(outcome(&ann.ask(bid("c", amount)).await), "invalid");
    }
    assert_eq!(outcome(&ann.ask("bid 110").await), "invalid");
    assert_eq!(outcome(&ann.ask(chat(&"x".repeat(9_000))).await), "too-large");

    let closed = ann.wait_for(|it| it["state"] == "closed").await;
    let bid_at = receipt["time"].as_u64().expect("a time");
    assert_eq!(
        [&closed["leader"], &closed["price"], &closed["closes_at"]],
        [&json!("guest:ann"), &json!(100), &json!(bid_at + 4_000)]
    );
    assert!(
        ann.of_kind("bid").all(|it| it["shown"].as_u64() <= Some(bid_at)),
        "a wrong clock is capped"
    );
    assert_eq!(outcome(&ann.ask(bid("late", 500)).await), "closed");

    let (file, log) = (trio.folder().join("log.ndjson"), log_of(node, ROOM).await);
    let verify = async |log: &[u8]| {
        std::fs::write(&file, log).expect("a file");
        let words = ["room", "verify", &file.to_string_lossy(), "--receipt", &receipt.to_string()]
            .map(str::to_owned);
        Program::start(&binary().expect("the binary").to_string_lossy(), words)
            .expect("a process")
            .finish(TIMEOUT)
            .await
            .expect("an end")
    };
    assert_eq!(verify(&log).await.out.lines().last(), Some("the receipt is entry 2"));
    let changed = verify(
        String::from_utf8_lossy(&log).replace(r#""amount":100"#, r#""amount":900"#).as_bytes(),
    )
    .await;
    assert!(
        !changed.status.success() && changed.err.contains("line 2: entry 2 was changed"),
        "{}",
        changed.err
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_and_moderators_decide_who_may_say_what() {
    let filter = async |Json(asked): Json<Value>| match asked["text"].as_str() {
        Some("spam") => (StatusCode::FORBIDDEN, ""),
        Some("darn") => (StatusCode::OK, r#"{"text": "****"}"#),
        Some("break") => (StatusCode::INTERNAL_SERVER_ERROR, ""),
        _ => (StatusCode::NO_CONTENT, ""),
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (address, secret) =
        (listener.local_addr().expect("an address"), signing::random_text(32).expect("a secret"));
    tokio::spawn(axum::serve(listener, Router::new().route("/", post(filter))).into_future());
    let trio = single(
        "room-rights",
        &format!("[rooms]\nfilter = 'http://{address}/'\n[[auth.keys]]\nsecret = '{secret}'\n"),
    )
    .await;
    let node = &trio.members[0];
    let token = |subject: Option<&str>, room: &[&str]| {
        signing::sign(
            &secret,
            &json!({ "play": [ROOM], "sub": subject, "room": room, "exp": 4e9 as u64 }),
        )
        .expect("a token")
    };
    let join = async |subject, room| {
        Socket::join(vec![node.http], format!("/rooms/{ROOM}?token={}", token(subject, room))).await
    };
    operate(node, "PUT", &format!("{ROOM}/-/lots/1"), &json!({})).await;
    let (mut viewer, mut unnamed) =
        (join(Some("viewer"), &["read"]).await, join(None, &["chat", "bid"]).await);
    let mut ann = join(Some("ann"), &["chat", "bid"]).await;
    assert_eq!(outcome(&viewer.ask(chat("hello")).await), "not-allowed");
    assert_eq!(outcome(&viewer.ask(bid("a", 5)).await), "not-allowed");
    assert_eq!(outcome(&unnamed.ask(bid("a", 5)).await), "not-allowed");
    assert_eq!(outcome(&ann.ask(bid("a", 5)).await), "accepted");

    for (text, expected) in [
        ("spam", "filtered"),
        ("break", "filter-failed"),
        ("darn", "accepted"),
        ("<b>\"\n", "accepted"),
    ] {
        assert_eq!(outcome(&ann.ask(chat(text)).await), expected);
    }
    viewer.wait_for(|it| it["text"] == "<b>\"\n").await;
    let masked = viewer.of_kind("chat").next().cloned().expect("a message");
    assert_eq!([&masked["text"], &masked["subject"]], ["****", "ann"]);

    let act = async |method, path: &str, room, body| {
        call(
            node,
            method,
            &format!("/api/v1/rooms/{ROOM}/-/{path}?token={}", token(Some("mod"), room)),
            &body,
        )
        .await
        .0
    };
    let message = format!("messages/{}", masked["cursor"].as_str().expect("a cursor"));
    assert_eq!(act("DELETE", &message, &["chat"], Value::Null).await, 403);
    assert_eq!(act("PUT", "lots/2", &["moderate"], json!({})).await, 403);
    assert_eq!(act("DELETE", &message, &["moderate"], Value::Null).await, 204);
    assert_eq!(viewer.wait_for(|it| it["kind"] == "deleted").await["message"], masked["cursor"]);
    assert_eq!(join(Some("late"), &["read"]).await.of_kind("chat").count(), 1);

    assert_eq!(act("PUT", "slow-mode", &["moderate"], json!({ "interval": "1h" })).await, 200);
    assert_eq!(outcome(&ann.ask(chat("one")).await), "accepted");
    assert_eq!(outcome(&ann.ask(chat("two")).await), "too-many");
    assert_eq!(act("PUT", "bans/ann", &["moderate"], Value::Null).await, 200);
    assert_eq!(outcome(&ann.ask(bid("b", 6)).await), "not-allowed");
    assert_eq!(outcome(&ann.ask(chat("three")).await), "not-allowed");
    assert_eq!(act("DELETE", "bans/ann", &["moderate"], Value::Null).await, 200);
    assert_eq!(outcome(&ann.ask(bid("c", 6)).await), "accepted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_is_refused_and_others_get_all_that_was_accepted() {
    const FLOOD: usize = 5_000;
    let trio = single("room-flood", "").await;
    let node = &trio.members[0];
    let connect = async |name| {
        tokio_tungstenite::connect_async(format!("ws://{}/rooms/{ROOM}?name={name}", node.http))
            .await
            .expect("a socket")
            .0
    };
    let (_never_read, mut other) = (connect("deaf").await, guest(node, "other").await);
    let (mut sink, answers) = connect("flooder").await.split();
    let mut flood = stream::iter(
        (0..FLOOD).map(|number| Ok(Message::text(chat(&number.to_string()).to_string()))),
    );
    let receipts = answers
        .filter_map(async |frame| {
            serde_json::from_str::<Value>(frame.ok()?.to_text().ok()?)
                .ok()
                .filter(|it| it["kind"] == "receipt")
        })
        .take(FLOOD)
        .collect::<Vec<_>>();
    let (sent, receipts) = tokio::join!(sink.send_all(&mut flood), receipts);
    sent.expect("the socket stays open");
    let count = |wanted| receipts.iter().filter(|it| outcome(it) == wanted).count();
    assert!(count("too-many") > FLOOD / 2 && count("too-many") + count("accepted") == FLOOD);
    assert_eq!(outcome(&other.ask(chat("still here")).await), "accepted");
    other.wait_for(|it| it["text"] == "still here").await;
    assert_eq!(other.of_kind("chat").count(), count("accepted") + 1);
}

/// The first event after `cursor`, by server-sent events.
async fn first_event_after(node: &Member, cursor: &str) -> Value {
    let mut stream = tokio::net::TcpStream::connect(node.http).await.expect("a connection");
    let request = format!(
        "GET /rooms/{ROOM}/-/events HTTP/1.1\r\nhost: {}\r\nlast-event-id: {cursor}\r\n\r\n",
        node.http
    );
    stream.write_all(request.as_bytes()).await.expect("a request");
    let mut lines = BufReader::new(stream).lines();
    loop {
        let line = tokio::time::timeout(TIMEOUT, lines.next_line()).await.expect("no timeout");
        let line = line.ok().flatten().expect("an event");
        let event =
            line.strip_prefix("data: ").and_then(|data| serde_json::from_str::<Value>(data).ok());
        if let Some(event) = event.filter(|event| event["kind"] != "welcome") {
            return event;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chat_questions_votes_and_reactions_reach_every_node() {
    let mut trio = Trio::start("room-tree", &[GUESTS]).await.expect("three origins");
    trio.add(3, &[GUESTS, ("CLUSTER__ROLE", "relay"), ("CLUSTER__REGION", "eu")])
        .await
        .expect("a relay");
    operate(
        &trio.members[3],
        "PUT",
        &format!("{ROOM}/-/polls/p"),
        &json!({ "question": "Which?", "choices": ["a", "b"] }),
    )
    .await;
    let mut sockets = Vec::new();
    for (index, member) in trio.members.iter().enumerate() {
        sockets.push(guest(member, &index.to_string()).await);
    }
    let question =
        sockets[3].ask(json!({ "kind": "question", "id": 1, "text": "Why?" })).await["message"]
            .clone();
    for (index, socket) in sockets.iter_mut().enumerate() {
        assert_eq!(outcome(&socket.ask(chat(&index.to_string())).await), "accepted");
        for (id, expected) in [(1, "accepted"), (2, "already-voted")] {
            let vote = json!({ "kind": "vote", "id": id, "poll": "p", "choice": index.min(1) });
            assert_eq!(outcome(&socket.ask(vote).await), expected);
            socket.ask(json!({ "kind": "upvote", "question": question })).await;
            socket.ask(json!({ "kind": "reaction", "name": "clap" })).await;
        }
    }
    for socket in &mut sockets {
        socket.wait_for(|it| it["kind"] == "poll" && it["votes"] == json!([1, 3])).await;
        socket.wait_for(|it| it["kind"] == "question" && it["votes"] == 4).await;
        while socket
            .of_kind("reactions")
            .filter_map(|it| it["counts"]["clap"].as_u64())
            .sum::<u64>()
            < 8
        {
            let known = socket.received.clone();
            socket.wait_for(|it| it["kind"] == "reactions" && !known.contains(it)).await;
        }
        assert_eq!(
            socket.of_kind("chat").map(|it| &it["text"]).collect::<Vec<_>>(),
            ["0", "1", "2", "3"]
        );
    }
    let seen = &sockets[0].received;
    let at = seen.iter().position(|it| it["text"] == "1").expect("a message");
    assert_eq!(
        first_event_after(&trio.members[3], seen[at]["cursor"].as_str().expect("a cursor")).await,
        seen[at + 1]
    );

    // The first origin hosts a room whose stream is not live.
    trio.members[0].kill().await.expect("the node was running");
    assert_eq!(outcome(&sockets[3].ask(chat("after")).await), "accepted");
    for socket in &mut sockets[1..] {
        socket.wait_for(|it| it["text"] == "after").await;
    }
    assert_eq!(guest(&trio.members[2], "late").await.of_kind("chat").count(), 5);

    // A publisher moves the room to its origin, which has had no listener.
    let asked = call(
        &trio.members[1],
        "POST",
        "/rooms/sale/later",
        &json!({ "kind": "question", "id": 1, "text": "When?" }),
    )
    .await
    .1;
    let clip = Clip::create().await.expect("a clip");
    let _encoder = clip.publish(&trio.members[2].rtmp_url("sale/later")).expect("an encoder");
    until("it is live", || trio.members[2].owns("sale/later")).await.expect("no timeout");
    let upvote = json!({ "kind": "upvote", "question": asked["message"] });
    assert_eq!(call(&trio.members[2], "POST", "/rooms/sale/later", &upvote).await.0, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_origin_that_gets_a_snapshot_fetches_the_entries_before_it() {
    /// More than lie between two snapshots.
    const RAFT_ENTRIES: usize = 5_500;
    let mut trio = Trio::start("room-snapshot", &[GUESTS]).await.expect("three origins");
    operate(&trio.members[0], "PUT", &format!("{ROOM}/-/lots/1"), &json!({})).await;
    trio.members[2].kill().await.expect("the node was running");
    let receipt = guest(&trio.members[0], "ann").await.ask(bid("a", 5)).await;
    let client = trio.members[0].client();
    let filled = stream::iter(0..RAFT_ENTRIES).for_each_concurrent(64, async |_| {
        let undrain = || {
            client.send(
                http::Request::delete("/api/v1/cluster/nodes/node-1/drain"),
                Default::default(),
            )
        };
        while undrain().await.expect("a response").status == 503 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    tokio::time::timeout(4 * TIMEOUT, filled).await.expect("no timeout");
    let log = log_of(&trio.members[0], ROOM).await;
    trio.members[2].restart().await.expect("the node restarts");
    let folder = trio.members[2].data().join("rooms");
    let is_complete = || async {
        std::fs::read_dir(&folder)
            .into_iter()
            .flatten()
            .flatten()
            .any(|file| std::fs::read(file.path()).is_ok_and(|it| it == log))
    };
    until("its file is complete", is_complete).await.expect("no timeout");
    until("it was fetched", || async {
        trio.members[2].log().contains("a room's log is complete again")
    })
    .await
    .expect("no timeout");
    for member in &mut trio.members {
        member.kill().await.expect("the node was running");
    }
    for member in &mut trio.members {
        member.launch(None).expect("the process starts");
    }
    trio.wait_healthy().await.expect("a healthy cluster");
    let mut ann = guest(&trio.members[2], "ann").await;
    assert_eq!(ann.ask(bid("a", 5)).await["hash"], receipt["hash"]);
    assert_eq!(ann.wait_for(|it| it["leader"] == "guest:ann").await["price"], 5);
}
