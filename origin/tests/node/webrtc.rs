//! WHIP and WHEP signalling: statuses, headers and the session life cycle (RFC 9725).

use headwater_media::StreamName;

use crate::support::{Response, Running, publishing, request};

const SDP: (&str, &str) = ("Content-Type", "application/sdp");
const JSON: (&str, &str) = ("Content-Type", "application/json");
const FRAGMENT: (&str, &str) = ("Content-Type", "application/trickle-ice-sdpfrag");

/// An offer with one audio and one video m-line in this direction.
pub(crate) fn offer(direction: &str) -> String {
    let transport = "a=ice-ufrag:abcd\r\na=ice-pwd:abcdefghijklmnopqrstuvwx\r\n\
        a=fingerprint:sha-256 00:11:22:33:44:55:66:77:88:99:AA:BB:CC:DD:EE:FF:\
        00:11:22:33:44:55:66:77:88:99:AA:BB:CC:DD:EE:FF\r\na=setup:actpass\r\na=rtcp-mux\r\n";
    format!(
        "v=0\r\no=- 1 2 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\na=group:BUNDLE 0 1\r\n\
         m=audio 9 UDP/TLS/RTP/SAVPF 111\r\nc=IN IP4 0.0.0.0\r\na=mid:0\r\na={direction}\r\n\
         a=rtpmap:111 opus/48000/2\r\n{transport}\
         m=video 9 UDP/TLS/RTP/SAVPF 96\r\nc=IN IP4 0.0.0.0\r\na=mid:1\r\na={direction}\r\n\
         a=rtpmap:96 VP8/90000\r\n{transport}"
    )
}

impl Running {
    async fn publish(&self, stream: &str) -> Response {
        let path = format!("/whip/{stream}");
        self.send(request("POST", &path, &[SDP], &offer("sendonly"))).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_answer_wrong_requests_as_rfc_9725_says() {
    let node = Running::start("whip-table", |_| {}).await;
    let (send, receive) = (offer("sendonly"), offer("recvonly"));
    let large = format!("v=0\r\n{}", "a=x\r\n".repeat(20_000));
    let text = ("Content-Type", "text/plain");
    let gone = format!("/whip/a/-/{}", "0".repeat(32));
    let events = format!("/whep/a/-/{}/sse", "0".repeat(32));
    let feed = format!("{events}/active");
    let tag = ("If-Match", "\"x\"");
    type Case<'a> = (&'a str, &'a str, &'a [(&'a str, &'a str)], &'a str, u16, &'a str);
    let cases: [Case<'_>; 28] = [
        ("PUT", "/whip/a", &[SDP], &send, 405, "method-not-allowed"),
        ("DELETE", "/whip/a", &[], "", 405, "method-not-allowed"),
        ("PATCH", "/whep/a", &[], "", 405, "method-not-allowed"),
        ("POST", &gone, &[SDP], &send, 405, "method-not-allowed"),
        ("POST", "/whip/a", &[], &send, 415, "unsupported-media-type"),
        ("POST", "/whip/a", &[text], &send, 415, "unsupported-media-type"),
        ("POST", "/whip/a", &[SDP], "hello", 400, "malformed-sdp"),
        ("POST", "/whip/a", &[SDP], "", 400, "malformed-sdp"),
        ("POST", "/whip/a", &[SDP], &large, 413, "body-too-large"),
        ("POST", "/whip/a//b", &[SDP], &send, 400, "invalid-stream-name"),
        ("POST", "/whip/a", &[SDP], &receive, 422, "not-acceptable"),
        ("POST", "/whip/a/", &[SDP], &receive, 422, "not-acceptable"),
        ("POST", "/whip", &[SDP], &send, 404, "not-found"),
        ("POST", "/whep/a", &[SDP], &receive, 404, "stream-not-found"),
        ("POST", "/whep/a?wait=x", &[SDP], &receive, 400, "invalid-query"),
        ("DELETE", &gone, &[], "", 404, "session-not-found"),
        ("DELETE", "/whip/a/-/1", &[], "", 404, "session-not-found"),
        ("PATCH", &gone, &[FRAGMENT, tag], "", 404, "session-not-found"),
        ("GET", &gone, &[], "", 404, "session-not-found"),
        ("GET", &events, &[], "", 404, "session-not-found"),
        ("POST", &events, &[JSON], "[\"active\"]", 404, "session-not-found"),
        ("DELETE", &events, &[], "", 405, "method-not-allowed"),
        ("POST", &feed, &[JSON], "[]", 405, "method-not-allowed"),
        ("GET", &feed, &[], "", 404, "session-not-found"),
        ("DELETE", &feed, &[], "", 404, "session-not-found"),
        ("GET", "/whep/a/-/x/y", &[], "", 404, "session-not-found"),
        ("POST", "/whip/%ff", &[SDP], &send, 400, "invalid-stream-name"),
        ("DELETE", "/whep/%ff/-/x", &[], "", 400, "invalid-stream-name"),
    ];
    for (method, path, headers, body, status, slug) in cases {
        let response = node.send(request(method, path, headers, body)).await;
        assert_eq!(response.status, status, "{method} {path} {slug}");
        if !slug.is_empty() {
            assert_eq!(response.json()["type"], slug, "{method} {path}");
        }
        assert_eq!(response.header("access-control-allow-origin"), "*", "{method} {path}");
        assert_eq!(response.header("allow").is_empty(), status != 405, "{method} {path}");
    }
    let absent = node.send(request("POST", "/whep/a", &[SDP], &receive)).await;
    assert!(!absent.header("retry-after").is_empty());
    assert_eq!(node.app.sessions.list().len(), 0, "no refused offer leaves a session");
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_player_gets_retry_after_until_the_publisher_sends_media() {
    let node = Running::start("whep-silent", |_| {}).await;
    let stream = StreamName::parse("a").unwrap();
    let publisher = node.app.streams.publish(&stream, &publishing(&node, &stream)).await.unwrap();
    let response = node.send(request("POST", "/whep/a", &[SDP], &offer("recvonly"))).await;
    assert_eq!((response.status, &response.json()["type"]), (404, &"stream-not-found".into()));
    assert!(!response.header("retry-after").is_empty());
    drop(publisher);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn remote_clients_neither_publish_nor_play_on_a_closed_node() {
    let node = Running::start("whip-stranger", |_| {}).await;
    assert_eq!(node.publish("b").await.status, 201);
    let headers = [SDP, ("X-Forwarded-For", "203.0.113.9")];
    for (path, direction) in [("/whip/a", "sendonly"), ("/whep/b", "recvonly")] {
        let response = node.send(request("POST", path, &headers, &offer(direction))).await;
        assert_eq!(
            (response.status, &response.json()["type"]),
            (401, &"not-allowed".into()),
            "{path}"
        );
    }
    assert_eq!(node.app.sessions.list().len(), 1);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn players_that_wait_for_their_stream_have_a_limit() {
    let node = Running::start("whep-wait", |raw| raw.limits.whep_waiting = 1).await;
    let send_request = || node.send(request("POST", "/whep/a?wait=60", &[SDP], &offer("recvonly")));
    let refused = tokio::select! {
        response = send_request() => response,
        response = send_request() => response,
    };
    assert_eq!((refused.status, &refused.json()["type"]), (503, &"limit-reached".into()));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_address_gets_its_share_of_the_waiting_players() {
    let node = Running::start("whep-share", |raw| {
        raw.auth.open = true;
        raw.limits.whep_waiting = 4;
    })
    .await;
    let silent = StreamName::parse("silent").unwrap();
    let publisher = node.app.streams.publish(&silent, &publishing(&node, &silent)).await.unwrap();
    let play = |path, from| {
        node.send(request("POST", path, &[SDP, ("X-Forwarded-For", from)], &offer("recvonly")))
    };
    for (path, from) in
        [("/whep/a?wait=60", "203.0.113.7"), ("/whep/silent?wait=60", "203.0.113.8")]
    {
        let both = [Box::pin(play(path, from)), Box::pin(play(path, from))];
        let (refused, _, _waiting) = futures_util::future::select_all(both).await;
        let detail = refused.json()["detail"].to_string();
        assert!(refused.status == 503 && detail.contains("client_connection_share"), "{detail}");
        assert_eq!(play("/whep/a?wait=1", "203.0.113.9").await.status, 404, "another may wait");
    }
    drop(publisher);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_is_created_patched_and_deleted_once() {
    let node = Running::start("whip-life", |raw| {
        let text = "stun:stun.example.org:3478";
        let server = headwater::config::Input::Text(text);
        raw.webrtc.ice_servers = headwater::config::Value::read(server).unwrap();
    })
    .await;
    let created = node.publish("a/b").await;
    assert_eq!(created.status, 201);
    assert_eq!(created.header("content-type"), "application/sdp");
    assert_eq!(created.header("accept-patch"), FRAGMENT.1);
    assert_eq!(created.header("link"), "<stun:stun.example.org:3478>; rel=\"ice-server\"");
    assert!(created.header("access-control-expose-headers").contains("Location"));
    assert!(String::from_utf8_lossy(&created.body).contains("a=recvonly"));
    let (location, etag) = (created.header("location"), created.header("etag"));
    assert!(location.starts_with("/whip/a/b/-/"), "{location}");

    let other = location.replace("/a/b/", "/other/");
    let trickle = "a=ice-ufrag:abcd\r\na=ice-pwd:abcdefghijklmnopqrstuvwx\r\nm=audio 9 RTP/AVP 0\r\n\
        a=mid:0\r\na=candidate:1 1 UDP 2130706431 127.0.0.1 9 typ host\r\na=end-of-candidates\r\n";
    let stale = [FRAGMENT, ("If-Match", "\"stale\"")];
    let fresh = [FRAGMENT, ("If-Match", etag)];
    for (path, headers, status) in [
        (location, &fresh[1..], 415),
        (location, &fresh[..1], 204),
        (location, &stale, 412),
        (&*other, &fresh, 404),
        (location, &fresh, 204),
    ] {
        let response = node.send(request("PATCH", path, headers, trickle)).await;
        assert_eq!(response.status, status, "PATCH {path} {headers:?}");
    }
    let json =
        "{\"candidate\": \"candidate:1 1 udp 1 10.9.0.2 50000 typ host\", \"sdpMid\": \"0\"}";
    let restart = trickle.replace("abcd", "efgh");
    for (body, status, slug) in
        [(json, 400, "malformed-sdp-fragment"), (&restart, 428, "precondition-required")]
    {
        let response = node.send(request("PATCH", location, &fresh[..1], body)).await;
        assert_eq!((response.status, &response.json()["type"]), (status, &slug.into()), "{body}");
    }
    let headers = [FRAGMENT, ("If-Match", "*")];
    let response = node.send(request("PATCH", location, &headers, &restart)).await;
    assert_eq!((response.status, response.header("content-type")), (200, FRAGMENT.1));
    assert_ne!(response.header("etag"), etag);

    assert_eq!(node.send(request("DELETE", &other, &[], "")).await.status, 404);
    assert_eq!(node.send(request("DELETE", location, &[], "")).await.status, 200);
    assert_eq!(node.send(request("DELETE", location, &[], "")).await.status, 404);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_publisher_is_refused_and_a_broken_offer_takes_nothing() {
    let node = Running::start("whip-busy", |_| {}).await;
    let first = node.publish("a").await;
    assert_eq!(first.status, 201);
    let second = node.publish("a").await;
    assert_eq!((second.status, second.json()["type"].as_str()), (409, Some("stream-busy")));
    assert_eq!(node.app.sessions.list().len(), 1);
    node.stop().await.unwrap();

    let node = Running::start("whip-replace", |raw| {
        raw.ingest.policy = headwater::config::SecondPublisher::Replace;
    })
    .await;
    let first = node.publish("a").await;
    assert_eq!(node.send(request("POST", "/whip/a", &[SDP], "v=0")).await.status, 400);
    assert_eq!(node.app.sessions.list().len(), 1);
    let second = node.publish("a").await;
    assert_eq!((first.status, second.status), (201, 201));
    let publisher = node.get("/api/v1/streams/a").await.json();
    let session = publisher["publisher"]["id"].as_str().unwrap();
    assert!(
        first.header("location").ends_with(session),
        "a publisher without media replaces no other"
    );
    let ended = node.send(request("DELETE", second.header("location"), &[], "")).await;
    assert_eq!(ended.status, 200);
    let began = std::time::Instant::now();
    while node.app.sessions.list().len() != 1 {
        assert!(began.elapsed() < crate::support::TIMEOUT, "the deleted session remains");
        tokio::task::yield_now().await;
    }
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn players_can_probe_an_endpoint_with_head() {
    let node = Running::start("whep-head", |_| {}).await;
    for path in ["/whep/a", "/whip/a", "/a/whep", "/a/b/whip/"] {
        for method in ["HEAD", "GET"] {
            let response = node.send(request(method, path, &[], "")).await;
            assert_eq!((response.status, response.body.len()), (200, 0), "{method} {path}");
            assert_eq!(response.header("content-type"), "application/sdp", "{method} {path}");
        }
    }
    let session = node.publish("a").await;
    let response = node.send(request("HEAD", session.header("location"), &[], "")).await;
    assert_eq!(response.status, 204);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn mediamtx_urls_work_and_do_not_bypass_a_proxys_access_rules() {
    let node = Running::start("stream-first", |raw| raw.auth.open = true).await;
    let proxied = [SDP, ("X-Forwarded-For", "203.0.113.9")];
    let moved = node.send(request("POST", "/a/b/whip?x=1", &proxied, &offer("sendonly"))).await;
    assert_eq!((moved.status, moved.header("location")), (307, "/whip/a/b?x=1"));

    let created = node.send(request("POST", "/a/b/whip", &[SDP], &offer("sendonly"))).await;
    let location = created.header("location");
    assert_eq!((created.status, location.starts_with("/whip/a/b/-/")), (201, true), "{location}");
    let played = node.send(request("POST", "/a/b/whep", &[SDP], &offer("recvonly"))).await;
    assert_eq!(played.status, 201);
    // As MediaMTX's own pages do it.
    let trickle = "a=ice-ufrag:abcd\r\na=ice-pwd:abcdefghijklmnopqrstuvwx\r\n\
        m=audio 9 UDP/TLS/RTP/SAVPF 111\r\na=mid:0\r\n\
        a=candidate:1 1 udp 2130706431 127.0.0.1 9 typ host\r\n";
    let headers = [FRAGMENT, ("If-Match", "*")];
    assert_eq!(node.send(request("PATCH", location, &headers, trickle)).await.status, 204);
    assert_eq!(node.send(request("DELETE", location, &[], "")).await.status, 200);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn preflights_name_methods_and_headers() {
    let node = Running::start("whip-cors", |_| {}).await;
    for (path, methods) in [
        ("/whip/a", "GET, HEAD, POST, OPTIONS"),
        ("/whep/a", "GET, HEAD, POST, OPTIONS"),
        ("/a/whep", "GET, HEAD, POST, OPTIONS"),
        ("/whip/a/-/x", "GET, HEAD, PATCH, DELETE, OPTIONS"),
        ("/whep/a/-/x", "GET, HEAD, PATCH, DELETE, OPTIONS"),
        ("/whep/a/-/x/sse", "GET, POST, OPTIONS"),
        ("/whep/a/-/x/layer", "GET, POST, OPTIONS"),
        ("/whep/a/-/x/sse/active", "GET, DELETE, OPTIONS"),
    ] {
        let response = node.send(request("OPTIONS", path, &[("Origin", "https://x")], "")).await;
        assert_eq!((response.status, response.body.len()), (200, 0), "{path}");
        assert_eq!(response.header("access-control-allow-methods"), methods, "{path}");
        let headers = response.header("access-control-allow-headers");
        assert_eq!(
            headers, "Authorization, Content-Type, If-Match, traceparent, tracestate",
            "{path}"
        );
    }
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_player_that_has_not_connected_is_a_session_and_no_viewer() {
    let node = Running::start("whep-half", |_| {}).await;
    assert_eq!(node.publish("a").await.status, 201);
    let created = node.send(request("POST", "/whep/a", &[SDP], &offer("recvonly"))).await;
    assert_eq!(created.status, 201);
    assert_eq!(node.get("/api/v1/sessions?stream=a").await.json()["total"], 2);
    assert_eq!(node.get("/api/v1/streams/a").await.json()["viewers"], 0);
    node.stop().await.unwrap();
}

/// All event types of a feed.
const EVENTS: &str = "active,inactive,layers,reconnect,viewercount";

#[tokio::test(flavor = "multi_thread")]
async fn an_event_feed_is_created_without_a_body_and_can_be_deleted() {
    let node = Running::start("whep-feed", |_| {}).await;
    assert_eq!(node.publish("a").await.status, 201);
    let created = node.send(request("POST", "/whep/a", &[SDP], &offer("recvonly"))).await;
    assert_eq!(created.status, 201);
    let events = format!("{}/sse", created.header("location"));
    let feed = node.send(request("POST", &events, &[], "")).await;
    let location = feed.header("location");
    assert_eq!((feed.status, location), (201, &*format!("{events}/{EVENTS}")));
    let second = node.send(request("POST", &events, &[], "[\"active\"]")).await;
    assert_eq!(second.status, 415, "a body needs a Content-Type");

    assert_eq!(node.send(request("DELETE", location, &[], "")).await.status, 200);
    for method in ["GET", "DELETE"] {
        let gone = node.send(request(method, location, &[], "")).await;
        assert_eq!((gone.status, &gone.json()["type"]), (404, &"feed-not-found".into()));
    }
    assert_eq!(node.send(request("POST", &events, &[], "")).await.status, 201);
    assert_eq!(node.send(request("DELETE", location, &[], "")).await.status, 200);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_respond_with_503_and_retry_after() {
    let node = Running::start("whip-full", |raw| raw.limits.sessions = 1).await;
    assert_eq!(node.publish("a").await.status, 201);
    let full = node.publish("b").await;
    assert_eq!((full.status, full.json()["type"].as_str()), (503, Some("limit-reached")));
    assert!(!full.header("retry-after").is_empty());
    node.stop().await.unwrap();

    let node = Running::start("webrtc-off", |raw| raw.webrtc.enabled = false).await;
    let off = node.publish("a").await;
    assert_eq!((off.status, off.json()["type"].as_str()), (503, Some("webrtc-off")));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_request_body_times_out() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let node = Running::start("whip-body", |raw| {
        raw.limits.http_body_timeout = std::time::Duration::from_millis(200);
    })
    .await;
    let mut stream = tokio::net::TcpStream::connect(node.http).await.unwrap();
    let head = "POST /whip/a HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/sdp\r\n\
        Content-Length: 100\r\n\r\nv=0";
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut response = [0; 64];
    let read = tokio::time::timeout(crate::support::TIMEOUT, stream.read(&mut response)).await;
    assert!(read.unwrap().unwrap() > 0);
    assert!(response.starts_with(b"HTTP/1.1 408 "), "{}", String::from_utf8_lossy(&response));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_are_served_and_bad_names_are_not() {
    let node = Running::start("pages", |_| {}).await;
    for path in ["/", "/publish/a/b", "/play/a"] {
        let response = node.get(path).await;
        assert_eq!(response.status, 200, "{path}");
        assert!(response.header("content-type").starts_with("text/html"), "{path}");
    }
    assert_eq!(node.get("/play/a//b").await.status, 400);
    assert_eq!(node.get("/assets/nothing.js").await.status, 404);
    node.stop().await.unwrap();
}
