//! What earlier releases have written opens whole. The nodes run on a clock of the test's own, since
//! the certificates in the folders expire.

use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use headwater_tests::cluster::Member;
use headwater_tests::cluster::claims::offer;
use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::namespace::run_isolated;
use headwater_tests::program::Program;
use serde_json::{Value, json};

use crate::cluster::guards::support::{Scratch, answer_with};
use crate::cluster::kept::{frames_in, is_revoked, licensed_key, token};
use crate::cluster::rooms::{call, log_of, operate};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures");
const NAMES: [&str; 4] = ["eu-1", "eu-2", "eu-3", "us-1"];
/// 2026-12-28, when all certificates were valid.
const SOON_AFTER: i64 = 1_798_416_000;
/// 2028-01-01, when all have expired.
const A_YEAR_LATER: i64 = 1_830_297_600;
const ROOM: &str = "auction/lot-7";
const ROOM_LOG: &[u8] = include_bytes!("../../../fixtures/room-log-1.ndjson");
const CERTIFICATE: &str = "30e8af41b47e6a0425b925ddf46e3246e7957a5ed2516e8493e18a44af729076";

/// Three origins and a relay on copies of released folders, not started yet.
fn unpack(folder: &Path, archives: &[&str], date: i64) -> Vec<Member> {
    std::fs::create_dir_all(folder).expect("a folder");
    for archive in archives {
        let archive = format!("{FIXTURES}/{archive}.tar.gz");
        let unpacked = Command::new("tar").args(["xzf", &archive, "-C"]).arg(folder).status();
        assert!(unpacked.is_ok_and(|status| status.success()), "the data can be unpacked");
    }
    let today = SystemTime::now().duration_since(UNIX_EPOCH).expect("a date").as_secs() as i64;
    let member = |(index, name): (usize, &str)| {
        // The address that the other nodes have stored for it.
        let listen = format!("127.0.0.{}:4443", index + 1);
        let role = if index < 3 { "origin" } else { "relay" };
        let settings =
            [("CLUSTER__LISTEN", &*listen), ("CLUSTER__NAME", name), ("CLUSTER__ROLE", role)];
        let mut member =
            Member::new(index, folder.join(format!("at-{name}")), &settings).expect("a node");
        std::fs::rename(folder.join(name), member.data()).expect("its data");
        if let Ok(config) = std::fs::read_to_string(folder.join(format!("{name}.toml"))) {
            member.configure(&config).expect("its configuration");
        }
        member.wrap_command(&["env", "-C", folder.to_str().expect("a path")]);
        member.use_fake_clock().expect("libfaketime");
        member.set_clock(date - today).expect("its clock");
        member
    };
    NAMES.into_iter().enumerate().map(member).collect()
}

async fn start(members: &mut [Member]) {
    members.iter_mut().for_each(|member| member.launch(None).expect("the process starts"));
    for member in members {
        member.ready().await.expect("the node opens its data");
    }
}

/// Publishes a stream, and returns its epoch and its first segment's number.
async fn claim(node: &Member, stream: &str) -> (u64, u64) {
    let request = http::Request::post(format!("/whip/{stream}?token={}", token(json!({}))));
    let request = request.header("content-type", "application/sdp");
    let granted = node.client().send(request, offer().into()).await.expect("a response");
    assert_eq!(granted.status, 201, "{}", String::from_utf8_lossy(&granted.body));
    let logged = || node.logged("publishing").into_iter().find(|line| line["stream"] == stream);
    until("the node logs the publisher", || async { logged().is_some() })
        .await
        .expect("no timeout");
    let line = logged().expect("the line");
    (line["epoch"].as_u64().expect("an epoch"), line["first_group"].as_u64().expect("a number"))
}

#[test]
fn data_of_the_first_release_opens_and_sequence_numbers_continue() {
    run_isolated(async {
        let scratch = Scratch::new("released-1");
        let mut members = unpack(&scratch.0, &["cluster-data-1"], SOON_AFTER);
        start(&mut members).await;
        until("all former nodes are known", || async {
            let nodes =
                members[0].poll_status().await["nodes"].as_array().cloned().unwrap_or_default();
            let voters = nodes.iter().filter(|node| node["voter"] == true).count();
            nodes.len() == 4 && voters == 3 && nodes.iter().all(|node| node["state"] == "up")
        })
        .await
        .expect("three origins and a relay");
        assert_eq!(members[3].status().await.expect("a status")["gateways"], 1);
        assert!(claim(&members[1], ROOM).await.1 > 61_458_311);
    });
}

#[test]
fn data_of_the_second_release_opens_whole() {
    run_isolated(async {
        let scratch = Scratch::new("released-2");
        let mut members = unpack(&scratch.0, &["cluster-data-2", "recordings-1"], SOON_AFTER);
        // Only `eu-1` has the rules in its file, so they must come from the cluster.
        start(&mut members[1..]).await;
        for node in &members[1..] {
            assert!(is_revoked(node, "refund-1").await && is_revoked(node, "refund-2").await);
            assert_eq!(log_of(node, ROOM).await, ROOM_LOG);
            assert_eq!(certificate_of(node).await, CERTIFICATE);
        }
        check_room(&members[1]).await;
        start(&mut members[..1]).await;
        check_cluster(&members[1]).await;
        check_recordings(&members[3]).await;
        let exported = format!("{FIXTURES}/room-log-1.ndjson");
        let verify = Program::start(
            headwater_tests::node::binary().expect("the node").to_str().expect("a path"),
            ["room", "verify", &exported],
        );
        let verified = verify.expect("the command").finish(TIMEOUT).await.expect("it ends");
        assert!(
            verified.status.success() && verified.out.contains("f962cd48da5f"),
            "{}",
            verified.err
        );

        // The room goes on under the newer rules, and older programs no longer open the folders.
        operate(&members[0], "POST", &format!("{ROOM}/-/lots/7/close"), &Value::Null).await;
        assert!(log_of(&members[2], ROOM).await.starts_with(ROOM_LOG));
        check_sale(&members[3]).await;
        let format = || std::fs::read_to_string(members[2].data().join("cluster/format"));
        until("the folder is marked", || async { format().is_ok_and(|it| it == "2\n") })
            .await
            .expect("no timeout");
    });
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
    let report = headwater_room::verify::Audit::default().run(&log[..]).expect("an intact log");
    assert!(log.starts_with(ROOM_LOG) && report.replayed_lots == Some(1));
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
    joiner.use_fake_clock().expect("libfaketime");
    let today = SystemTime::now().duration_since(UNIX_EPOCH).expect("a date").as_secs() as i64;
    joiner.set_clock(SOON_AFTER + 60 - today).expect("its clock");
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
    let key = licensed_key(node, "paid/film", 0x7ccd_9dc0_cdd5_468a_0968_0000_0000_0000).await;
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

#[test]
fn after_a_year_origins_come_back_and_a_relay_says_what_to_do() {
    run_isolated(async {
        let scratch = Scratch::new("released-expired");
        let mut members = unpack(&scratch.0, &["cluster-data-2"], A_YEAR_LATER);
        start(&mut members[..3]).await;
        assert_eq!(log_of(&members[2], ROOM).await, ROOM_LOG);
        let join_token = members[0].token().await.expect("a token");
        let relay = &mut members[3];
        relay.launch(None).expect("the process starts");
        let (status, answer) = answer_with(&relay.client(), "/readyz", "certificate expired").await;
        assert!(status == 503 && answer.contains("empty data folder and a new token"), "{answer}");

        relay.kill().await.expect("it was running");
        std::fs::remove_dir_all(relay.data()).expect("its data");
        relay.launch(Some((([127, 0, 0, 1], 4443).into(), &join_token))).expect("it starts");
        relay.ready().await.expect("the remedy works");
    });
}
