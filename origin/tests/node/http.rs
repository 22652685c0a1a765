//! The HTTP server: health, API, errors, timeouts, limits, draining.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::support::{Running, TIMEOUT, fields, publishing, request, send};

#[tokio::test]
async fn a_fresh_node_is_healthy_ready_and_describes_itself() {
    let node = Running::start("fresh", |_| {}).await;
    for path in ["/healthz", "/readyz"] {
        let response = node.get(path).await;
        assert_eq!(
            (response.status, response.json()["status"].as_str()),
            (200, Some("ok")),
            "{path}"
        );
    }
    let response = node.get("/api/v1/node").await;
    assert_eq!(response.status, 200);
    assert_eq!(response.json()["listeners"]["http"], node.http.to_string());
    assert_eq!(response.json()["state"], "running");
    assert_eq!(node.get("/api/v1/streams").await.json()["streams"], serde_json::json!([]));
    assert_eq!(node.get("/api/v1/sessions").await.json()["total"], 0);
    let metrics = node.get("/metrics").await;
    assert!(metrics.header("content-type").starts_with("text/plain; version=0.0.4"));
    assert!(String::from_utf8_lossy(&metrics.body).contains("headwater_process_open_fds"));
    node.stop().await.unwrap();
}

#[tokio::test]
async fn errors_are_problems_and_every_response_names_the_server() {
    let node = Running::start("problems", |_| {}).await;
    let id = "0".repeat(32);
    for (method, path, status, slug) in [
        ("GET", "/nowhere", 404, "not-found"),
        ("GET", "/api/v1/nowhere", 404, "not-found"),
        ("POST", "/api/v1/streams", 405, "method-not-allowed"),
        ("GET", "/api/v1/streams/a/b", 404, "stream-not-found"),
        ("GET", "/api/v1/streams/a//b", 400, "invalid-stream-name"),
        ("GET", "/api/v1/streams/a%20b", 400, "invalid-stream-name"),
        ("GET", "/api/v1/sessions?limit=x", 400, "invalid-query"),
        ("GET", "/api/v1/sessions?stream=a//b", 400, "invalid-stream-name"),
        ("DELETE", "/api/v1/sessions/1", 404, "session-not-found"),
        ("DELETE", "/api/v1/sessions/%ff", 404, "session-not-found"),
        ("DELETE", &format!("/api/v1/sessions/{id}"), 404, "session-not-found"),
    ] {
        let response = node.send(request(method, path, &[], "")).await;
        assert_eq!(response.status, status, "{method} {path}");
        assert_eq!(response.header("content-type"), "application/problem+json", "{path}");
        assert_eq!(response.json()["type"], slug, "{path}");
        assert_eq!(response.json()["status"], status, "{path}");
        assert!(response.header("server").starts_with("headwater/"), "{path}");
        assert_eq!(response.header("allow").is_empty(), status != 405, "{path}");
    }
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_load_balancers_options_check_succeeds() {
    let node = Running::start("options", |_| {}).await;
    for path in ["/", "*", "/nowhere", "/healthz", "/api/v1/node", "/play/a", "/hls/a/index.m3u8"] {
        // HAProxy's health check sends no Host header.
        let mut stream = TcpStream::connect(node.http).await.unwrap();
        let requests = format!("OPTIONS {path} HTTP/1.0\r\n\r\n");
        stream.write_all(requests.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.0 204 "), "{path}: {response}");
    }
    node.stop().await.unwrap();
}

#[tokio::test]
async fn pages_of_one_configured_origin_play_with_cookies() {
    let mut extended = headwater::config::ExtendedConfig::default();
    let origin = headwater::config::Input::Text("https://www.example.org");
    extended.hls.allow_origin = headwater::config::Value::read(origin).unwrap();
    let raw = crate::support::config("credentials", |_| {}).values().clone();
    let node = Running::with(headwater::config::Config::from_parts(raw, extended).unwrap()).await;
    for method in ["OPTIONS", "GET"] {
        let response = node.send(request(method, "/hls/a/index.m3u8", &[], "")).await;
        let allowed = response.header("access-control-allow-origin");
        assert_eq!(allowed, "https://www.example.org", "{method}");
        assert_eq!(response.header("access-control-allow-credentials"), "true", "{method}");
    }
    node.stop().await.unwrap();
}

#[tokio::test]
async fn routes_match_the_openapi_document() {
    let node = Running::start("openapi", |_| {}).await;
    let document = node.get("/api/v1/openapi.json").await.json();
    let paths = document["paths"].as_object().unwrap();
    assert!(paths.len() >= 34, "a released path is missing: {:?}", Vec::from_iter(paths.keys()));
    let id = "0".repeat(32);
    for (path, operations) in paths {
        let real = path
            .replace("{stream}", "a/b")
            .replace("{session}", &id)
            .replace("{node}", "b")
            .replace(['{', '}'], "");
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            let described = operations.get(method.to_lowercase());
            let response = node.send(request(method, &real, &[], "")).await;
            let documented = described.is_some_and(|operation| {
                !operation["responses"][response.status.to_string()].is_null()
            });
            assert!(
                documented || (described.is_none() && response.status == 405),
                "{method} {path}"
            );
        }
    }
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_session_is_listed_by_stream_and_kicked_by_id() {
    let node = Running::start("kick", |_| {}).await;
    let stream = headwater_media::StreamName::parse("a/b").unwrap();
    let handle = publishing(&node, &stream);
    let publisher = node.app.streams.publish(&stream, &handle).await.unwrap();
    let response = node.get("/api/v1/streams/a/b").await.json();
    assert_eq!(response["publisher"]["id"], handle.id().to_string());
    assert_eq!(response["publisher"]["protocol"], "rtmp");
    assert_eq!(
        (response["viewers"].as_u64(), response["hls_viewers"].as_u64()),
        (Some(0), Some(0))
    );
    // The OpenAPI document lists exactly the fields that are served.
    let document = node.get("/api/v1/openapi.json").await.json();

    let described = |schema: &str| fields(&document["components"]["schemas"][schema]["properties"]);
    assert_eq!(fields(&response), described("Stream"));
    let mut session = described("Session");
    session.retain(|field| field != "subject");
    assert_eq!(fields(&response["publisher"]), session);
    assert_eq!(fields(&node.get("/api/v1/node").await.json()), described("Node"));
    let tree = node.get("/api/v1/cluster/tree/a/b").await.json();
    assert_eq!(fields(&tree), described("Tree"));
    assert_eq!(fields(&tree["nodes"][0]), described("TreeNode"));
    assert_eq!((&tree["depth"], &tree["nodes"][0]["place"]), (&0.into(), &"owner".into()));
    assert_eq!(node.get("/api/v1/sessions?stream=other").await.json()["total"], 0);
    let listed = node.get("/api/v1/sessions?stream=a/b&limit=0").await.json();
    assert_eq!(
        (listed["total"].as_u64(), listed["sessions"].as_array().unwrap().len()),
        (Some(1), 0)
    );
    let path = format!("/api/v1/sessions/{}", handle.id());
    assert_eq!(node.send(request("DELETE", &path, &[], "")).await.status, 204);
    tokio::time::timeout(TIMEOUT, publisher.ended().cancelled()).await.unwrap();
    drop((publisher, handle));
    assert_eq!(node.send(request("DELETE", &path, &[], "")).await.status, 404);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn cleartext_http2_is_served_on_the_same_port() {
    let node = Running::start("h2c", |_| {}).await;
    let response = send(node.http, request("GET", "/healthz", &[], ""), true).await;
    assert_eq!((response.status, response.version), (200, http::Version::HTTP_2));
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_request_by_http2_has_no_more_header_fields_than_one_by_http1() {
    let node = Running::start("fields", |_| {}).await;
    for (fields, status) in [(90, 200), (101, 431)] {
        let headers = vec![("x", "y"); fields];
        let response = send(node.http, request("GET", "/healthz", &headers, ""), true).await;
        assert_eq!(response.status, status, "{fields} fields");
    }
    node.stop().await.unwrap();
}

#[tokio::test]
async fn slow_and_silent_clients_time_out() {
    let limit = Duration::from_millis(300);
    let node = Running::start("loris", |raw| raw.limits.http_header_timeout = limit).await;
    for opening in ["", "P", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "GET / HTTP/1.1\r\nHost: a\r\nX: "]
    {
        let mut stream = TcpStream::connect(node.http).await.unwrap();
        stream.write_all(opening.as_bytes()).await.unwrap();
        let began = Instant::now();
        let mut all = Vec::new();
        let read = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut all)).await;
        assert!(read.is_ok(), "{opening:?} is never disconnected");
        assert!(began.elapsed() >= limit / 2, "{opening:?} is cut off too early");
    }
    assert_eq!(node.get("/healthz").await.status, 200);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_client_that_does_not_read_its_responses_is_disconnected() {
    let timeout = Duration::from_secs(1);
    let node = Running::start("stall", |raw| raw.limits.http_write_timeout = timeout).await;
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    let mut stream = socket.connect(node.http).await.unwrap();
    let requests = b"GET /api/v1/openapi.json HTTP/1.1\r\nHost: a\r\n\r\n".repeat(500);
    // The node stops reading once it cannot write.
    let _ = tokio::time::timeout(timeout / 2, stream.write_all(&requests)).await;
    let began = Instant::now();
    let cut_off = async {
        // Probe by writing: reading would unblock the node.
        while !stream.try_write(b"G").is_err_and(|error| error.kind() != ErrorKind::WouldBlock) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, cut_off).await.expect("the client is disconnected");
    assert!(began.elapsed() >= timeout / 4, "{:?}", began.elapsed());
    assert_eq!(node.get("/healthz").await.status, 200);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn unread_api_responses_to_remote_clients_are_limited() {
    let node = Running::start("untaken", |raw| {
        raw.auth.open = true;
        raw.limits.api_answers = headwater::config::ByteSize::mib(1);
    })
    .await;
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    let mut stream = socket.connect(node.http).await.unwrap();
    // Hand-written HTTP/2 (RFC 9113), because a real client would read the responses. Flow-control
    // windows are huge, and the foreign host name keeps the caller from counting as the operator.
    let mut raw = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    let mut frame = |kind: u8, flags: u8, id: u32, payload: &[u8]| {
        raw.extend([0, 0, u8::try_from(payload.len()).unwrap(), kind, flags]);
        raw.extend(id.to_be_bytes());
        raw.extend(payload);
    };
    frame(4, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff]);
    frame(8, 0, 0, &[0x7f, 0, 0, 0]);
    let text = |index: u8, value: &str| {
        [&[index, u8::try_from(value.len()).unwrap()], value.as_bytes()].concat()
    };
    let requests =
        [vec![0x82, 0x86], text(4, "/api/v1/openapi.json"), text(1, "node.example")].concat();
    (0..250).for_each(|request| frame(1, 5, 2 * request + 1, &requests));
    stream.write_all(&raw).await.unwrap();
    let refused = async {
        let name = "headwater_http_answers_refused_total";
        loop {
            let metrics = node.get("/metrics").await.body;
            let metrics = String::from_utf8_lossy(&metrics).into_owned();
            if metrics.lines().any(|line| line.starts_with(name) && !line.ends_with(" 0")) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, refused).await.expect("no response was refused");
    drop(stream);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn an_oversized_content_length_is_rejected_before_the_body_arrives() {
    let node = Running::start("announced", |_| {}).await;
    let mut stream = TcpStream::connect(node.http).await.unwrap();
    let head = "POST /whip/a HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/sdp\r\n\
        Content-Length: 99999999999\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut buffer = [0; 64];
    let read = tokio::time::timeout(Duration::from_secs(5), stream.read(&mut buffer)).await;
    assert!(read.unwrap().unwrap() > 0 && buffer.starts_with(b"HTTP/1.1 413 "), "{buffer:?}");
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_closed_node_trusts_neither_proxies_nor_foreign_names() {
    let node = Running::start("near", |_| {}).await;
    let proxied: &[(&str, &str)] = &[("X-Forwarded-For", "203.0.113.9")];
    let foreign: &[(&str, &str)] = &[("Host", "rebound.example.org")];
    for (path, headers, status) in [
        ("/api/v1/node", proxied, 401),
        ("/metrics", proxied, 401),
        ("/hls/a/index.m3u8", proxied, 401),
        ("/healthz", proxied, 200),
        ("/api/v1/node", foreign, 401),
        ("/metrics", foreign, 401),
        ("/hls/a/index.m3u8", foreign, 404),
        ("/metrics", &[], 200),
    ] {
        let response = node.send(request("GET", path, headers, "")).await;
        assert_eq!(response.status, status, "{path} {headers:?}");
        if status == 401 {
            assert_eq!(response.json()["type"], "not-allowed", "{path}");
            assert_eq!(response.header("www-authenticate"), "Bearer", "{path}");
        }
    }
    node.stop().await.unwrap();
    let node = Running::start("near-open", |raw| raw.auth.open = true).await;
    for headers in [proxied, foreign] {
        let response = node.send(request("GET", "/api/v1/node", headers, "")).await;
        assert_eq!(response.status, 200, "{headers:?}");
    }
    node.stop().await.unwrap();
}

#[tokio::test]
async fn whole_session_ids_and_addresses_are_shown_to_operators_alone() {
    let node = Running::start("near-ids", |raw| raw.auth.open = true).await;
    let stream = headwater_media::StreamName::parse("a/b").unwrap();
    let handle = publishing(&node, &stream);
    let publisher = node.app.streams.publish(&stream, &handle).await.unwrap();
    let (id, peer) = (handle.id().to_string(), node.http.to_string());
    let proxied = [("X-Forwarded-For", "203.0.113.9")];
    for (headers, id, peer) in [(&[][..], &*id, &*peer), (&proxied[..], &id[..8], "hidden")] {
        let get = |path| node.send(request("GET", path, headers, ""));
        let (one, all) = (get("/api/v1/streams/a/b").await, get("/api/v1/streams").await);
        let sessions = get("/api/v1/sessions").await.json();
        for shown in [
            &one.json()["publisher"],
            &all.json()["streams"][0]["publisher"],
            &sessions["sessions"][0],
        ] {
            assert_eq!((&shown["id"], &shown["peer"]), (&id.into(), &peer.into()), "{headers:?}");
        }
    }
    drop((publisher, handle));
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_connection_above_the_limit_gets_503_and_the_others_continue() {
    let node = Running::start("full", |raw| raw.limits.http_connections = 4).await;
    // Local clients get eight extra slots. Each connection uses its own source address, or it would
    // soon be evicted.
    let mut all = Vec::new();
    for host in 1..=12 {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from(([127, 0, 1, host], 0))).unwrap();
        let mut stream = socket.connect(node.http).await.unwrap();
        assert!(serves_request(&mut stream).await);
        all.push(stream);
    }
    let mut last = TcpStream::connect(node.http).await.unwrap();
    let mut response = Vec::new();
    last.read_to_end(&mut response).await.unwrap();
    assert_problem(&response, 503, "too-many-connections");
    for stream in &mut all {
        assert!(serves_request(stream).await, "an existing connection is still served");
    }
    drop(all);
    node.stop().await.unwrap();
}

/// Whether a connection serves one more request successfully.
async fn serves_request(stream: &mut TcpStream) -> bool {
    // If the node has closed it, the read below fails.
    let _ = stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n").await;
    let mut response = Vec::new();
    while !response.ends_with(b"}") {
        let read = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut response)).await;
        if !matches!(read.unwrap(), Ok(1..)) {
            return false;
        }
    }
    response.starts_with(b"HTTP/1.1 200 ")
}

#[tokio::test]
async fn at_the_limit_a_new_connection_evicts_an_idle_one() {
    let node = Running::start("slots", |raw| raw.limits.http_connections = 1).await;
    // Local clients get eight extra slots. When one address holds them all, its connections may be
    // evicted after half a second of idleness.
    let mut all = Vec::new();
    for _ in 0..9 {
        let mut stream = TcpStream::connect(node.http).await.unwrap();
        assert!(serves_request(&mut stream).await);
        all.push(stream);
    }
    let began = Instant::now();
    loop {
        let mut newcomer = TcpStream::connect(node.http).await.unwrap();
        if serves_request(&mut newcomer).await {
            all.push(newcomer);
            break;
        }
        assert!(began.elapsed() < TIMEOUT, "no idle connection is evicted");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let mut open = 0;
    for stream in &mut all {
        open += usize::from(serves_request(stream).await);
    }
    assert_eq!(open, 9, "exactly one connection is evicted");
    drop(all);
    node.stop().await.unwrap();
}

/// Asserts that `response` is one complete response with a problem of this status and type.
fn assert_problem(response: &[u8], status: u16, slug: &str) {
    let text = String::from_utf8_lossy(response);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no head: {text:?}"));
    assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{text}");
    assert!(head.contains("\r\nServer: headwater/"), "{text}");
    assert!(head.contains("\r\nContent-Type: application/problem+json"), "{text}");
    let json: serde_json::Value = serde_json::from_str(body).unwrap();
    assert_eq!((json["type"].as_str(), json["status"].as_u64()), (Some(slug), Some(status.into())));
}

#[tokio::test]
async fn malformed_http_gets_a_problem_that_names_the_server() {
    let node = Running::start("malformed", |_| {}).await;
    // Well above the limit, which is enforced only approximately.
    let long = "a".repeat(100 << 10);
    for (raw, status, slug) in [
        ("nonsense\r\n\r\n".to_owned(), 400, "malformed-request"),
        ("GET / HTTP/1.1\r\nHo st: a\r\n\r\n".to_owned(), 400, "malformed-request"),
        (format!("GET / HTTP/1.1\r\nHost: a\r\nX: {long}\r\n\r\n"), 431, "header-too-large"),
        (format!("GET / HTTP/1.1\r\n{}\r\n", "X: 1\r\n".repeat(200)), 431, "header-too-large"),
    ] {
        // As the first request, and after a valid one.
        for before in ["", "GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n"] {
            let mut stream = TcpStream::connect(node.http).await.unwrap();
            let mut response = Vec::new();
            if !before.is_empty() {
                stream.write_all(before.as_bytes()).await.unwrap();
                while !response.ends_with(b"}") {
                    assert!(stream.read_buf(&mut response).await.unwrap() > 0);
                }
                response.clear();
            }
            // The node may close the connection before reading everything.
            let _ = stream.write_all(raw.as_bytes()).await;
            let read = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut response)).await;
            assert!(read.is_ok(), "the connection stays open");
            assert_problem(&response, status, slug);
        }
    }
    let metrics = node.get("/metrics").await;
    assert!(String::from_utf8_lossy(&metrics.body).contains("headwater_http_malformed_total "));
    node.stop().await.unwrap();
}

#[tokio::test]
async fn an_invalid_host_header_gets_a_problem_and_closes_the_connection() {
    let node = Running::start("host", |_| {}).await;
    for path in ["/healthz", "/hls/a/index.m3u8"] {
        for hosts in ["", "Host: a\r\nHost: a\r\n", "Host: a b\r\n", "Host: u@a\r\n"] {
            let mut stream = TcpStream::connect(node.http).await.unwrap();
            let raw = format!("GET {path} HTTP/1.1\r\n{hosts}\r\n");
            stream.write_all(raw.as_bytes()).await.unwrap();
            let mut response = Vec::new();
            let read = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut response)).await;
            assert!(read.is_ok(), "the connection stays open");
            let response = String::from_utf8(response).unwrap();
            assert!(response.starts_with("HTTP/1.1 400 "), "{raw:?}: {response}");
            assert!(response.contains("\"type\":\"invalid-host\""), "{raw:?}: {response}");
            assert!(response.contains("\r\nserver: headwater/"), "{raw:?}: {response}");
        }
    }
    // HTTP/1.0 needs no Host header.
    let mut stream = TcpStream::connect(node.http).await.unwrap();
    stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n").await.unwrap();
    let mut response = Vec::new();
    tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut response)).await.unwrap().unwrap();
    assert!(response.starts_with(b"HTTP/1.0 200 "), "{response:?}");
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_drain_ends_within_its_time_whatever_clients_do() {
    let node = Running::start("drain", |raw| {
        raw.general.drain_timeout = Duration::from_millis(500);
        raw.limits.http_header_timeout = 2 * TIMEOUT;
    })
    .await;
    // A request that is never completed.
    let mut stream = TcpStream::connect(node.http).await.unwrap();
    stream.write_all(b"GET /healthz HTTP/1.1\r\nHost:").await.unwrap();
    let address = node.http;
    tokio::time::timeout(TIMEOUT, node.stop()).await.unwrap().unwrap();
    assert!(TcpStream::connect(address).await.is_err());
}

#[tokio::test]
async fn an_idle_node_drains_immediately_and_removes_its_record() {
    let node = Running::start("idle", |raw| raw.general.drain_timeout = 2 * TIMEOUT).await;
    assert_eq!(node.get("/readyz").await.status, 200);
    let record = headwater::node::read_record(&crate::support::folder("idle")).unwrap();
    assert_eq!(record.api, format!("http://{}", node.http));
    let health = node.app.health.clone();
    node.begin_drain();
    tokio::time::timeout(TIMEOUT, node.stop()).await.unwrap().unwrap();
    assert_eq!(health.ready().reasons, ["the node is draining"]);
    assert!(headwater::node::read_record(&crate::support::folder("idle")).is_err());
}
