//! The data of release 8889048: shared rules, keys, a room with plain lots, and recordings.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures_util::future::join_all;
use headwater_tests::cluster::Member;
use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::namespace::run_isolated;
use headwater_tests::program::Program;
use serde_json::{Value, json};

use super::data::{claim, fixture, headwater, set_date, start, unpack};
use crate::cluster::guards::support::{Scratch, answer_with};
use crate::cluster::kept::{frames_in, is_revoked, licensed_key, token};
use crate::cluster::rooms::{call, log_of, operate};

/// 2026-12-28, when all certificates were valid.
const SOON_AFTER: i64 = 1_798_416_000;
const YEAR_2099_MS: u64 = 4_070_908_800_000;
const KEY_ID: u128 = 0x7ccd_9dc0_cdd5_468a_0968_0000_0000_0000;
const ROOM: &str = "auction/lot-7";
const ROOM_LOG: &[u8] = include_bytes!("../../../../fixtures/room-log-1.ndjson");
const CERTIFICATE: &str = "30e8af41b47e6a0425b925ddf46e3246e7957a5ed2516e8493e18a44af729076";

#[test]
fn data_of_the_second_release_opens_whole() {
    run_isolated(async {
        let scratch = Scratch::new("released-2");
        let mut members = unpack(&scratch.0, &["cluster-data-2", "recordings-1"], SOON_AFTER);
        // Only `eu-1` has the rules in its file, so they must come from the cluster.
        start(&mut members[1..]).await;
        for node in &members[1..] {
            assert!(is_revoked(node, "refund-1").await && is_revoked(node, "refund-2").await);
            check_rules(node).await;
            assert_eq!(certificate_of(node).await, CERTIFICATE);
        }
        check_room(&members[1]).await;
        start(&mut members[..1]).await;
        for node in &members {
            assert_eq!(log_of(node, ROOM).await, ROOM_LOG);
        }
        check_cluster(&members[1]).await;
        check_recordings(&members[3]).await;
        let verified = headwater(&["room", "verify", &fixture("room-log-1.ndjson")]).await;
        assert!(verified.contains("25 entries, the last with hash f962cd48da5f"), "{verified}");

        // The room goes on under the newer rules, and older programs no longer open the folders.
        operate(&members[0], "POST", &format!("{ROOM}/-/lots/7/close"), &Value::Null).await;
        assert!(log_of(&members[2], ROOM).await.starts_with(ROOM_LOG));
        check_sale(&members[3]).await;
        let format = || std::fs::read_to_string(members[2].data().join("cluster/format"));
        until("the folder is marked", || async { format().is_ok_and(|it| it == "3\n") })
            .await
            .expect("no timeout");
    });
}

#[test]
fn origins_that_start_together_and_are_left_alone_keep_the_way_back() {
    run_isolated(async {
        let scratch = Scratch::new("released-2-alone");
        let mut members = unpack(&scratch.0, &["cluster-data-2", "recordings-1"], SOON_AFTER);
        let origins = &mut members[..3];
        start(origins).await;
        // The leader looks after a lot that waits.
        let has_committed = async |node: &Member| {
            let metrics = node.client().send(http::Request::get("/metrics"), Bytes::new()).await;
            String::from_utf8_lossy(&metrics.expect("metrics").body)
                .contains("\nheadwater_room_batches_total")
        };
        let any = || async { join_all(origins.iter().map(has_committed)).await.contains(&true) };
        until("an origin has committed a batch of its own", any).await.expect("no timeout");
        for origin in origins.iter() {
            assert_eq!(
                std::fs::read_to_string(origin.data().join("cluster/format")).expect("a format"),
                "1\n"
            );
        }
    });
}

/// The node applies `[auth]`, `[[drm]]` and `[[ads]]`.
async fn check_rules(node: &Member) {
    let status_of = async |query: &str| {
        let request = http::Request::get(format!("/play/cam2/-/status{query}"));
        let request = request.header("x-forwarded-for", "203.0.113.9");
        node.client().send(request, Bytes::new()).await.expect("a response")
    };
    assert_eq!(status_of("?user=studio&pass=wrong").await.status, 401);
    let status = status_of("?user=studio&pass=a-made-up-password").await;
    let status: Value = serde_json::from_slice(&status.body).expect("JSON");
    assert_eq!(status["slate"], "https://www.example.org/back-soon.png", "{status}");
    // Only an origin with `[[drm]]` in its file has keys, but all know which streams need one.
    let ask_for_licence = async |stream: &str| {
        let path = format!("/drm/clearkey?stream={stream}&token={}", token(json!({})));
        let key_id = BASE64_URL_SAFE_NO_PAD.encode(KEY_ID.to_be_bytes());
        call(node, "POST", &path, &json!({ "kids": [key_id] })).await
    };
    assert_eq!(ask_for_licence("paid/film").await.1["type"], "key-unavailable");
    assert_eq!(ask_for_licence("cam1").await.0, 404);
}

/// The old room runs a sale, and its log goes on from the old one.
async fn check_sale(relay: &Member) {
    let floor_bid = json!({ "source": "floor", "subject": "12" });
    for (method, resource, body) in [
        ("PUT", "sale", json!({ "currency": "EUR" })),
        ("POST", "lots", json!([{ "lot": "101", "title": "Clock" }])),
        ("POST", "lots/101/open", Value::Null),
        ("POST", "lots/101/bids", floor_bid),
    ] {
        operate(relay, method, &format!("{ROOM}/-/{resource}"), &body).await;
    }
    let log = log_of(relay, ROOM).await;
    assert!(log.starts_with(ROOM_LOG));
    let file = relay.data().with_extension("ndjson");
    std::fs::write(&file, log).expect("a file");
    let verified = headwater(&["room", "verify", file.to_str().expect("a path")]).await;
    assert!(verified.contains("follows the rules"), "{verified}");
}

async fn certificate_of(node: &Member) -> String {
    let line = format!(
        "openssl s_client -connect {}:8443 -servername live.example.org </dev/null 2>/dev/null \
         | openssl x509 -outform der | sha256sum",
        node.http.ip()
    );
    let served = async || {
        let openssl = Program::start("sh", ["-c", &line]).expect("a shell");
        openssl.finish(TIMEOUT).await.expect("it ends")
    };
    until("the node has a certificate", || async { served().await.err.is_empty() })
        .await
        .expect("no timeout");
    served().await.out.chars().take(64).collect()
}

async fn check_cluster(node: &Member) {
    let status = node.status().await.expect("a status");
    let ids: Vec<_> =
        status["nodes"].as_array().expect("nodes").iter().map(|it| &it["id"]).collect();
    assert_eq!(
        json!([status["cluster"], ids, status["gateways"], status["max_children"]]),
        json!(["b6b2d3ea3b2881b8f7d75e9dae2d5862", [1, 2, 3, 4], 1, 16])
    );
    for (stream, last) in
        [("cam1", (1, 62_240_875)), (ROOM, (3, 62_240_975)), ("cam2", (1, 62_240_950))]
    {
        let next = claim(node, stream).await;
        assert!(next.0 > last.0 && next.1 > last.1, "{stream}: {next:?}");
    }
    let folder = node.data().with_extension("joiner");
    let mut joiner = Member::new(4, folder, &[("CLUSTER__ROLE", "relay")]).expect("a node");
    set_date(&mut joiner, SOON_AFTER + 60);
    let sponsor = std::net::SocketAddr::new(node.http.ip(), 4443);
    joiner.launch(Some((sponsor, &node.token().await.expect("a token")))).expect("it starts");
    joiner.ready().await.expect("it joins");
    assert_eq!(joiner.status().await.expect("a status")["this"], 7);
}

async fn check_room(node: &Member) {
    let room = operate(node, "GET", ROOM, &Value::Null).await;
    let columns = |list: &str, members: &[&str]| -> Value {
        let rows = room[list].as_array().expect("a list").iter();
        rows.map(|row| members.iter().map(|member| row[member].clone()).collect::<Value>())
            .collect()
    };
    assert_eq!(
        columns("lots", &["lot", "state", "leader"]),
        json!([
            ["6", "closed", "paddle-2"],
            ["7", "open", "paddle-3"],
            ["8", "waiting", null],
            ["9", "closed", null]
        ])
    );
    assert_eq!(json!([room["lots"][0]["price"], room["lots"][1]["price"]]), json!([13_000, 5_500]));
    let (open, waiting, unsold) = (&room["lots"][1], &room["lots"][2], &room["lots"][3]);
    assert_eq!(open["closes_at"], Value::Null);
    assert_eq!(waiting["opens_at"], YEAR_2099_MS);
    assert_eq!(unsold["bids"], 0);
    assert_eq!(
        columns("polls", &["poll", "state"]),
        json!([["break", "closed"], ["next", "open"], ["sound", "closed"]])
    );
    assert_eq!(
        json!([room["polls"][0]["votes"], room["polls"][1]["votes"]]),
        json!([[0, 1], [1, 2]])
    );
    assert_eq!(
        json!([
            room["bans"],
            room["slow_mode"],
            room["product"]["title"],
            room["product"]["price"]
        ]),
        json!([["paddle-8", "paddle-9"], 10_000, "Catalogue", 1_500])
    );
    for (subject, lot, amount, seq) in [("paddle-1", "6", 12_000, 2), ("paddle-3", "7", 5_500, 16)]
    {
        let path = format!("/rooms/{ROOM}?token={}", token(json!({ "sub": subject })));
        let repeat = json!({ "kind": "bid", "id": "1", "lot": lot, "amount": amount });
        assert_eq!(call(node, "POST", &path, &repeat).await.1["seq"], seq);
        let vote = json!({ "kind": "vote", "id": "again", "poll": "next", "choice": 0 });
        assert_eq!(call(node, "POST", &path, &vote).await.1["reason"], "already-voted");
    }
}

async fn check_recordings(node: &Member) {
    let key = licensed_key(node, "paid/film", KEY_ID).await;
    assert_eq!(key, 0x5549_ad67_0aea_ff9f_aafb_6bca_ca74_ce7f);
    let spooled = "20261227T043417.676Z";
    let last_segment =
        format!("/vod/cam2/-/video.m3u8?recording={spooled}&token={}", token(json!({})));
    answer_with(&node.client(), &last_segment, "62240919.m4s").await;
    answer_with(&node.client(), &last_segment.replace("video", "audio"), "62240919.m4s").await;
    for (stream, recording, frames) in [
        ("cam1", "20261227T043355.577Z", [120, 188]),
        ("paid/film", "20261227T043403.390Z", [120, 188]),
        ("cam2", spooled, [150, 237]),
    ] {
        for (track, frames) in ["video", "audio"].into_iter().zip(frames) {
            assert_eq!(frames_in(node, stream, recording, track).await, frames, "{stream} {track}");
        }
    }
}
