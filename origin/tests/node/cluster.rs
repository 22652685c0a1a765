//! Cluster administration through the API and the command line: joining, status, draining, removal,
//! recovery.

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use bytes::Bytes;
use headwater::config::{Input, RawConfig, Value};
use headwater_live::ingest::{EndReason, Publisher, RawFrame};
use headwater_media::codec::opus::OpusConfig;
use headwater_media::{ClockRate, Codec, MediaKind, MediaTime, StreamName, TrackName};
use http_body_util::BodyExt as _;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::Value as Json;

use crate::cli::{headwater, outcome, run};
use crate::support::{Running, TIMEOUT, config, fields, folder, publishing, request};
use crate::webrtc::offer;

const JSON: (&str, &str) = ("Content-Type", "application/json");

fn read<T: Value>(text: &str) -> T {
    T::read(Input::Text(text)).unwrap()
}

async fn token(node: &Running) -> String {
    let created = node.send(request("POST", "/api/v1/cluster/join-tokens", &[JSON], "{}")).await;
    assert_eq!(created.status, 201, "{:?}", created.body);
    created.json()["token"].as_str().unwrap().to_owned()
}

/// Starts a node that joins the cluster of `first`.
async fn join(first: &Running, folder: &str, name: &str) -> Running {
    join_with(first, folder, name, |_| {}).await
}

async fn join_with(
    first: &Running,
    folder: &str,
    name: &str,
    change: impl FnOnce(&mut RawConfig),
) -> Running {
    let (token, to) = (token(first).await, first.app.cluster.local_address().unwrap());
    Running::start(folder, |raw| {
        raw.cluster.name = read(name);
        raw.cluster.join = read(&to.to_string());
        raw.cluster.join_token = read(&token);
        change(raw);
    })
    .await
}

async fn until(what: &str, node: &Running, path: &str, holds: impl Fn(u16, &Json) -> bool) {
    let end = Instant::now() + TIMEOUT;
    loop {
        let response = node.get(path).await;
        let json = response.json();
        if holds(response.status, &json) {
            return;
        }
        assert!(Instant::now() < end, "timed out waiting until {what}: {json}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn node_of<'a>(status: &'a Json, name: &str) -> &'a Json {
    let nodes = status["nodes"].as_array().unwrap();
    nodes.iter().find(|node| node["name"] == name).unwrap_or(&Json::Null)
}

async fn until_all_vote(node: &Running, names: &[&str]) {
    until("all vote", node, "/api/v1/cluster", |_, status| {
        names.iter().all(|name| node_of(status, name)["voter"] == true)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_leads_its_cluster_and_its_status_matches_the_openapi_document() {
    let name = |raw: &mut RawConfig| raw.cluster.name = read("solo");
    let node = Running::start("solo", name).await;
    assert_eq!(node.get("/readyz").await.status, 200);
    let status = node.get("/api/v1/cluster").await.json();
    assert_eq!((&status["leader"], &status["this"]), (&1.into(), &1.into()));
    assert_eq!(node_of(&status, "solo")["state"], "up");

    let document = node.get("/api/v1/openapi.json").await.json();
    let described = |schema: &str| fields(&document["components"]["schemas"][schema]["properties"]);
    assert_eq!(fields(&status), described("Cluster"));
    assert_eq!(fields(&status["nodes"][0]), described("ClusterNode"));
    let created = node.send(request("POST", "/api/v1/cluster/join-tokens", &[JSON], "{}")).await;
    assert_eq!(fields(&created.json()), described("JoinToken"));
    let cluster = status["cluster"].clone();
    node.stop().await.unwrap();

    let node = Running::restart("solo", name).await;
    let status = node.get("/api/v1/cluster").await.json();
    assert_eq!((&status["cluster"], &status["nodes"][0]["incarnation"]), (&cluster, &2.into()));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_answers_for_a_webrtc_session() {
    let first = Running::start("balanced-a", |raw| raw.cluster.name = read("a")).await;
    let second = join(&first, "balanced-b", "b").await;
    until("it is ready", &second, "/readyz", |status, _| status == 200).await;
    let open = async |path, direction| {
        let sdp = [("Content-Type", "application/sdp")];
        let created = first.send(request("POST", path, &sdp, &offer(direction))).await;
        created.header("location").to_owned()
    };
    let publisher = open("/whip/a", "sendonly").await;
    let viewer = open("/whep/a", "recvonly").await;

    let restart = "a=ice-ufrag:efgh\r\na=ice-pwd:efghefghijklmnopqrstuvwx\r\n";
    let headers = [("Content-Type", "application/trickle-ice-sdpfrag"), ("If-Match", "*")];
    let restarted = second.send(request("PATCH", &publisher, &headers, restart)).await;
    assert_eq!(restarted.status, 200);
    assert!(String::from_utf8_lossy(&restarted.body).contains("a=candidate"));
    assert!(!restarted.header("etag").is_empty());
    let stranger = [("X-Forwarded-For", "203.0.113.9")];
    assert_eq!(second.send(request("DELETE", &viewer, &stranger, "")).await.status, 401);

    let client = Client::builder(TokioExecutor::new()).build_http::<String>();
    let feed_of = async |viewer: &str| {
        let url = format!("http://{}{viewer}/sse/viewercount", second.http);
        let mut feed = client.get(url.parse().unwrap()).await.unwrap().into_body();
        let event = feed.frame().await.unwrap().unwrap().into_data().unwrap();
        assert!(event.starts_with(b"event: viewercount"), "{event:?}");
        feed
    };
    let feed = feed_of(&viewer).await;
    assert_eq!(second.send(request("DELETE", &viewer, &[], "")).await.status, 200);
    tokio::time::timeout(TIMEOUT, feed.collect()).await.unwrap().unwrap();
    assert_eq!(second.get(&viewer).await.json()["type"], "session-not-found");

    let feed = feed_of(&open("/whep/a", "recvonly").await).await;
    first.stop().await.unwrap();
    tokio::time::timeout(TIMEOUT, feed.collect()).await.unwrap().unwrap();
    // Without a majority, the first node never counts as down.
    assert_eq!(second.get(&publisher).await.json()["type"], "session-unreachable");
    second.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_join_by_tokens_drain_and_are_removed() {
    let first = Running::start("three-a", |raw| raw.cluster.name = read("a")).await;
    let second = join(&first, "three-b", "b").await;
    let third = join(&first, "three-c", "c").await;
    until_all_vote(&first, &["a", "b", "c"]).await;
    for node in [&first, &second, &third] {
        until("the node is ready", node, "/readyz", |status, _| status == 200).await;
    }

    // Any node accepts the request to drain another.
    let drain = |path: &'static str| second.send(request("PUT", path, &[], ""));
    assert_eq!(drain("/api/v1/cluster/nodes/a/drain").await.status, 204);
    until("the node drains", &first, "/readyz", |status, json| {
        status == 503 && json["reasons"][0] == "the cluster drains the node"
    })
    .await;
    until("another leads", &second, "/api/v1/cluster", |_, status| {
        let leader = &status["leader"];
        node_of(status, "a")["state"] == "draining" && !leader.is_null() && *leader != 1
    })
    .await;

    // Undo the drain.
    let back = second.send(request("DELETE", "/api/v1/cluster/nodes/a/drain", &[], "")).await;
    assert_eq!(back.status, 204);
    until("the drain is undone", &first, "/readyz", |status, _| status == 200).await;

    // A removed node reports that it was removed.
    let removed = second.send(request("DELETE", "/api/v1/cluster/nodes/c", &[], "")).await;
    assert_eq!(removed.status, 204);
    until("the node knows that it was removed", &third, "/readyz", |status, json| {
        status == 503 && json["reasons"].to_string().contains("removed from the cluster")
    })
    .await;
    until("the other node no longer lists it", &second, "/api/v1/cluster", |_, status| {
        status["nodes"].as_array().unwrap().iter().all(|node| node["name"] != "c")
    })
    .await;
    let gone = second.send(request("DELETE", "/api/v1/cluster/nodes/c", &[], "")).await;
    assert_eq!((gone.status, &gone.json()["type"]), (404, &"node-not-found".into()));
    third.stop().await.unwrap();
    second.stop().await.unwrap();
    first.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_cluster_requests_get_a_problem_type() {
    let node = Running::start("refuses", |raw| raw.cluster.name = read("a")).await;
    let tokens = "/api/v1/cluster/join-tokens";
    let text: (&str, &str) = ("Content-Type", "text/plain");
    let proxied: (&str, &str) = ("X-Forwarded-For", "203.0.113.9");
    for (method, path, headers, body, status, slug) in [
        ("POST", tokens, &[][..], "", 415, "unsupported-media-type"),
        ("POST", tokens, &[text][..], "{}", 415, "unsupported-media-type"),
        ("POST", tokens, &[JSON], "", 400, "invalid-request"),
        ("POST", tokens, &[JSON], "{\"expires\": \"soon\"}", 400, "invalid-request"),
        ("POST", tokens, &[JSON], "{\"expires\": \"0s\"}", 400, "invalid-request"),
        ("POST", tokens, &[JSON], "{\"expires\": \"721h\"}", 400, "invalid-request"),
        ("POST", tokens, &[JSON], "{\"for\": 1}", 400, "invalid-request"),
        ("POST", tokens, &[JSON, proxied], "{}", 401, "not-allowed"),
        ("GET", "/api/v1/cluster", &[proxied], "", 401, "not-allowed"),
        ("PUT", "/api/v1/cluster/nodes/a/drain", &[proxied], "", 401, "not-allowed"),
        ("DELETE", "/api/v1/cluster/nodes/a", &[proxied], "", 401, "not-allowed"),
        ("DELETE", "/api/v1/cluster/nodes/a", &[], "", 409, "last-origin"),
        ("DELETE", "/api/v1/cluster/nodes/7", &[], "", 404, "node-not-found"),
        ("PUT", "/api/v1/cluster/nodes/%ff/drain", &[], "", 404, "node-not-found"),
        ("POST", "/api/v1/cluster/nodes/a/drain", &[], "", 405, "method-not-allowed"),
    ] {
        let response = node.send(request(method, path, headers, body)).await;
        let actual = (response.status, response.json()["type"].clone());
        assert_eq!(actual, (status, slug.into()), "{method} {path} {headers:?} {body}");
    }
    let too_long = node.send(request("POST", tokens, &[JSON], r#"{"expires": "90d"}"#)).await;
    assert_eq!(too_long.json()["detail"], "expires: a join token lasts 30 days at most");
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_port_may_be_taken_while_a_node_is_alone_and_only_then() {
    // The default port, on an address that only this test uses.
    let taken = UdpSocket::bind("127.0.0.77:4443").unwrap();
    let alone = |raw: &mut RawConfig| {
        raw.general.bind = read("127.0.0.77");
        raw.cluster.listen = RawConfig::default().cluster.listen;
    };
    let node = Running::start("port-alone", alone).await;
    assert_eq!(node.app.cluster.local_address(), None);
    assert_eq!(node.get("/readyz").await.status, 200);
    node.stop().await.unwrap();

    let refused = |change: &dyn Fn(&mut RawConfig), name: &str| {
        let config = config(name, |raw| change(raw));
        async {
            let error = headwater::node::Node::bind(config).await.err().unwrap();
            format!("{error:#}")
        }
    };
    // An explicitly configured address must be available.
    let given = |raw: &mut RawConfig| raw.cluster.listen = read("127.0.0.77:4443");
    let error = refused(&given, "port-given").await;
    assert!(error.contains("cannot listen on 127.0.0.77:4443 ([cluster] listen)"), "{error}");
    // Once another node has joined, the default port must be available too.
    drop(taken);
    let first = Running::start("port-a", alone).await;
    let second = join(&first, "port-b", "b").await;
    until_all_vote(&first, &["b"]).await;
    first.stop().await.unwrap();
    let began = Instant::now();
    let _taken = loop {
        match UdpSocket::bind("127.0.0.77:4443") {
            Err(_) if began.elapsed() < TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            bound => break bound.unwrap(),
        }
    };
    let error = refused(&alone, "port-a").await;
    assert!(error.contains("cannot listen on 127.0.0.77:4443 ([cluster] listen)"), "{error}");
    second.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_show_and_change_the_cluster_of_a_running_node() {
    let first = Running::start("commands-a", |raw| raw.cluster.name = read("a")).await;
    let url = format!("http://{}", first.http);
    let (code, out, err) =
        tokio::task::block_in_place(|| run(&["cluster", "join-token", "--api", &url]));
    assert_eq!(code, Some(0), "{err}");
    let token = out.strip_suffix('\n').unwrap();
    assert!(token.starts_with("hwjoin1-") && !token.contains(char::is_whitespace), "{out:?}");
    assert!(err.starts_with("for one node, until 20"), "{err}");
    let to = first.app.cluster.local_address().unwrap();
    let file = folder("commands-token");
    std::fs::write(&file, &out).unwrap();
    let second = Running::start("commands-b", |raw| {
        raw.cluster.name = read("b");
        raw.cluster.region = read("eu-west");
        raw.cluster.join = read(&to.to_string());
        raw.cluster.join_token_file = Some(file.clone());
    })
    .await;
    until_all_vote(&first, &["a", "b"]).await;

    tokio::task::block_in_place(|| {
        let (code, out, err) = run(&["cluster", "status", "--api", &url]);
        assert_eq!(code, Some(0), "{err}");
        let mut lines = out.lines();
        assert!(lines.next().unwrap().contains("led by a (1); seen from node 1"), "{out}");
        assert!(lines.next().unwrap().starts_with("ID  NAME  ROLE    REGION"), "{out}");
        assert!(out.contains("2   b     origin  eu-west"), "{out}");
        let data = folder("commands-b");
        let data = data.to_str().unwrap();
        let (code, out, _) = run(&["cluster", "status", "--json", "--data", data]);
        assert_eq!(code, Some(0));
        let json: Json = serde_json::from_str(&out).unwrap();
        assert_eq!((&json["this"], &json["leader"]), (&2.into(), &1.into()));
        assert!(json["term"].is_u64());
        assert_eq!(
            node_of(&json, "b")["address"].as_str().unwrap().split_once(':').unwrap().0,
            "127.0.0.1"
        );

        let (code, out, err) = run(&["cluster", "explain", "a/b", "--api", &url]);
        assert_eq!(code, Some(1), "{out}");
        assert!(err.contains("a/b has no publisher"), "{err}");

        let drained = "b is draining: it accepts no new publishers until it restarts\n";
        let (code, out, err) = run(&["cluster", "drain", "b", "--api", &url]);
        assert_eq!((code, out.as_str(), err.as_str()), (Some(0), drained, ""));
        let (code, _, err) = run(&["cluster", "drain", "a", "--api", &url]);
        assert!(code == Some(0) && err.contains("no origin is left"), "{err}");
        let (code, out, err) = run(&["cluster", "drain", "--end", "a", "--api", &url]);
        assert_eq!((code, out.as_str()), (Some(0), "a accepts publishers again\n"), "{err}");
        let (code, out, err) = run(&["cluster", "remove", "2", "--api", &url]);
        assert_eq!((code, out.as_str()), (Some(0), "2 is removed\n"), "{err}");
        let (code, _, err) = run(&["cluster", "remove", "2", "--api", &url]);
        assert!(code == Some(1) && err.contains("the cluster has no node"), "{err}");
    });
    second.stop().await.unwrap();
    first.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_good_for_one_node_and_not_needed_by_one_that_has_joined() {
    let first = Running::start("token-a", |raw| raw.cluster.name = read("a")).await;
    let to = first.app.cluster.local_address().unwrap().to_string();
    let token = token(&first).await;
    let joins = |raw: &mut RawConfig| {
        raw.cluster.join = read(&to);
        raw.cluster.join_token = read(&token);
    };
    let second = Running::start("token-b", joins).await;
    let number = second.app.cluster.node();
    second.stop().await.unwrap();
    let _ = std::fs::remove_dir_all(folder("token-c"));
    let error = headwater::node::Node::bind(config("token-c", joins)).await.err().unwrap();
    assert!(format!("{error:#}").contains("the join token was used"), "{error:#}");
    // The join options may stay in place; the token is no longer needed.
    let second = Running::restart("token-b", |raw| raw.cluster.join = read(&to)).await;
    assert_eq!(second.app.cluster.node(), number);
    second.stop().await.unwrap();
    first.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_that_has_a_cluster_joins_no_other_one() {
    let first = Running::start("other-a", |raw| raw.cluster.name = read("a")).await;
    let (token, to) = (token(&first).await, first.app.cluster.local_address().unwrap());
    let data = folder("other-b");
    let _ = std::fs::remove_dir_all(&data);
    let init = ["cluster", "init", "--data", data.to_str().unwrap()];
    let (code, _, err) = tokio::task::block_in_place(|| run(&init));
    assert_eq!(code, Some(0), "{err}");
    let joins = |raw: &mut RawConfig| {
        raw.cluster.join = read(&to.to_string());
        raw.cluster.join_token = read(&token);
    };
    let error = headwater::node::Node::bind(config("other-b", joins)).await.err().unwrap();
    let error = format!("{error:#}");
    assert!(
        error.contains("belongs to the cluster") && error.contains("leave --join out"),
        "{error}"
    );
    first.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn recovering_a_survivor_as_a_new_cluster_requires_force() {
    let first = Running::start("recover-a", |raw| raw.cluster.name = read("a")).await;
    let second = join(&first, "recover-b", "b").await;
    until_all_vote(&first, &["a", "b"]).await;
    let data = folder("recover-a");
    let recover = |more: &[&str]| {
        let mut arguments = vec!["cluster", "recover", "--data", data.to_str().unwrap()];
        arguments.extend(more);
        tokio::task::block_in_place(|| run(&arguments))
    };
    let (code, _, err) = recover(&["--force"]);
    assert!(code == Some(1) && err.contains("in use by another process"), "{err}");
    second.stop().await.unwrap();
    first.stop().await.unwrap();

    let (code, out, err) = recover(&[]);
    assert_eq!((code, out.as_str()), (Some(1), ""));
    assert!(err.contains("They must never run again"), "{err}");
    let began = Instant::now();
    let (code, out, err) = loop {
        match recover(&["--force"]) {
            // The stopped node's last task may still hold the directory lock.
            (Some(1), _, err) if err.contains("in use") && began.elapsed() < TIMEOUT => {}
            done => break done,
        }
    };
    assert_eq!(code, Some(0), "{err}");
    assert!(
        err.contains("WARNING") && out.contains("node 1 is a cluster of its own"),
        "{out}{err}"
    );
    assert!(out.ends_with("removed: 2\n"), "{out}");
    let first = Running::restart("recover-a", |raw| raw.cluster.name = read("a")).await;
    until("the node leads by itself", &first, "/api/v1/cluster", |_, status| {
        status["leader"] == 1 && status["nodes"].as_array().unwrap().len() == 1
    })
    .await;
    let third = join(&first, "recover-c", "c").await;
    until_all_vote(&first, &["a", "c"]).await;
    third.stop().await.unwrap();
    first.stop().await.unwrap();
}

#[test]
fn cluster_init_works_once_per_data_folder() {
    let data = folder("init");
    let _ = std::fs::remove_dir_all(&data);
    let arguments = ["cluster", "init", "--data", data.to_str().unwrap()];
    let (code, out, err) = run(&arguments);
    assert_eq!(code, Some(0), "{err}");
    assert!(out.contains("is node 1 of the new cluster "), "{out}");
    let (code, out, err) = run(&arguments);
    assert_eq!((code, out.as_str()), (Some(1), ""));
    assert!(err.contains("already belongs to a node of a cluster"), "{err}");
}

#[test]
fn joining_without_a_token_explains_how_to_get_one() {
    let data = folder("no-token");
    let mut command = headwater(&["serve", "--join", "127.0.0.1:9", "--data"]);
    let (code, _, err) = outcome(command.arg(&data).output().unwrap());
    assert_eq!(code, Some(1));
    assert!(err.contains("headwater cluster join-token"), "{err}");
}

/// Publishes one second of audio.
fn push_audio(node: &Running, publisher: &mut Publisher) {
    let track = publisher.add_track(MediaKind::Audio).unwrap();
    let opus = OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 };
    publisher.configure(track, Codec::Opus(opus)).unwrap();
    for n in 0..50 {
        let at = MediaTime::new(n * 20_000, ClockRate::MICROS);
        let payload = Bytes::from_static(&[0xfc, 0, 0, 0]);
        let frame = RawFrame { pts: at, dts: at, keyframe: true, capture: None, payload };
        publisher.push(track, frame, node.app.clock.now()).unwrap();
    }
}

/// Publishes at `node` as soon as another node has released the stream.
async fn take_over(node: &Running, stream: &StreamName) -> Publisher {
    let begun = Instant::now();
    loop {
        let handle = publishing(node, stream);
        match node.app.streams.publish(stream, &handle).await {
            Ok(publisher) => return publisher,
            Err(error) => assert!(error.is_busy(), "{error}"),
        }
        assert!(begun.elapsed() < TIMEOUT, "the other node never releases the stream");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Frames that are pushed all at once reach the bus when that burst is over.
async fn first_target_duration(node: &Running, stream: &StreamName) -> Option<u32> {
    let track = node.app.streams.get(stream)?.track(&TrackName::audio())?;
    assert!(tokio::time::timeout(TIMEOUT, track.ready()).await.unwrap());
    track.newest()?.header().target_duration_s
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_owner_inherits_the_target_duration_without_having_pulled_the_stream() {
    let first = Running::start("heir-a", |raw| raw.cluster.name = read("a")).await;
    let second = join_with(&first, "heir-b", "b", |raw| {
        raw.ingest.keyframe_interval = read("5s");
    })
    .await;
    until_all_vote(&first, &["a", "b"]).await;
    // Retry: the query to the previous owner has a short timeout, and the first one also has to
    // connect.
    let mut taken = Vec::new();
    while taken.last() != Some(&Some(2)) {
        assert!(taken.len() < 5, "the target duration is not inherited: {taken:?}");
        let stream = StreamName::parse(&format!("cam/{}", taken.len())).unwrap();
        let handle = publishing(&first, &stream);
        let mut publisher = first.app.streams.publish(&stream, &handle).await.unwrap();
        push_audio(&first, &mut publisher);
        assert_eq!(first_target_duration(&first, &stream).await, Some(2));
        drop(publisher);

        let mut publisher = take_over(&second, &stream).await;
        push_audio(&second, &mut publisher);
        taken.push(first_target_duration(&second, &stream).await);
    }
    second.stop().await.unwrap();
    first.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_publisher_is_replaced_by_one_on_another_node() {
    let first = Running::start("silent-a", |raw| raw.cluster.name = read("a")).await;
    let second = join(&first, "silent-b", "b").await;
    until_all_vote(&first, &["a", "b"]).await;
    let stream = StreamName::parse("cam").unwrap();
    let handle = publishing(&first, &stream);
    let mut silent = first.app.streams.publish(&stream, &handle).await.unwrap();
    push_audio(&first, &mut silent);
    let begun = Instant::now();
    drop(take_over(&second, &stream).await);
    assert!(begun.elapsed() >= Duration::from_millis(1_900), "after {:?}", begun.elapsed());
    silent.ended().cancelled().await;
    assert_eq!(silent.reason(), Some(EndReason::Replaced));
    second.stop().await.unwrap();
    first.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_that_reconnects_immediately_finds_its_stream_free() {
    let node = Running::start("at-once", |_| {}).await;
    let stream = StreamName::parse("cam").unwrap();
    for time in 0..20 {
        let handle = publishing(&node, &stream);
        let publisher = node.app.streams.publish(&stream, &handle).await;
        drop(publisher.unwrap_or_else(|error| panic!("time {time}: {error}")));
    }
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hot_stream_is_pulled_before_it_has_viewers() {
    let first = Running::start("hot-a", |raw| raw.cluster.name = read("a")).await;
    let second = join_with(&first, "hot-b", "b", |raw| raw.relay.hot = read("hot/*")).await;
    until_all_vote(&first, &["a", "b"]).await;
    let streams = ["cold/cam", "hot/cam"].map(|name| StreamName::parse(name).unwrap());
    let mut published = Vec::new();
    for stream in &streams {
        let handle = publishing(&first, stream);
        let mut publisher = first.app.streams.publish(stream, &handle).await.unwrap();
        push_audio(&first, &mut publisher);
        published.push((publisher, handle));
    }
    until("its media arrives", &second, "/api/v1/cluster/tree/hot/cam", |_, tree| {
        tree["coming"]["bytes"].as_u64().is_some_and(|bytes| bytes > 0)
    })
    .await;
    assert!(
        second.app.streams.receive_stats(&streams[0]).is_none(),
        "the cold stream is not pulled"
    );
    drop(published);
    second.stop().await.unwrap();
    first.stop().await.unwrap();
}
