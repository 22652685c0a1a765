//! Connection limits against clients on other machines. Each test has a network of its own, in which
//! the node has its default ports and 203.0.113.0/24 stands for the internet.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;

use aws_lc_rs::hmac;
use h3_quinn::quinn;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::process::{Process, empty_folder, until};
use crate::support::{TIMEOUT, request, send};
use crate::webrtc::offer;

const HTTP: u16 = 8080;
const HTTPS: u16 = 8443;
const RTMP: u16 = 1935;
const RTMPS: u16 = 1936;
const WEBRTC: u16 = 8189;

/// Ends in `[limits]`.
const OPEN: &str = "auth.open = true\nwebrtc.workers = 1\n\
                    [limits]\nhttp_header_timeout = '5min'\nwebrtc_connect_timeout = '5min'\n";
const TLS: &str = "[http.tls]\ncertificate = 'both.pem'\nhttp3 = true\n[rtmp.tls]\n";
const WEBSOCKET: &str = "GET /rooms/sale HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\n\
                         Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                         Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
const EVENTS: &str = "GET /rooms/sale/-/events HTTP/1.1\r\nHost: a\r\n\r\n";

/// Runs the calling test again in a new network namespace. True in that run.
fn is_in_own_network() -> bool {
    const INSIDE: &str = "TEST_HAS_OWN_NETWORK";
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let in_namespace = |program: &str| {
        let setup = "ip link set lo up && ip address add 203.0.113.1/24 dev lo && exec \"$@\"";
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net", "sh", "-c", setup, "sh", program]);
        command
    };
    if !in_namespace("true").status().is_ok_and(|status| status.success()) {
        let why = "this test needs `unshare`, `ip` and the right to make namespaces";
        let may_skip = std::env::var("TESTS_MAY_SKIP").is_ok_and(|value| value == "1");
        assert!(may_skip, "{why}; run as root; `tests/run unit` skips this test for other users");
        eprintln!("SKIPPED: {why}");
        return false;
    }
    let mut again = in_namespace(std::env::current_exe().unwrap().to_str().unwrap());
    again.args(["--exact", std::thread::current().name().unwrap()]).env(INSIDE, "1");
    let (_, out, err) = crate::cli::outcome(again.output().unwrap());
    assert!(out.contains("ok. 1 passed"), "{out}{err}");
    false
}

async fn start_with_tls(name: &str, limits: &str) -> (Process, CertificateDer<'static>) {
    let folder = empty_folder(name);
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let both = made.cert.pem() + &made.signing_key.serialize_pem();
    std::fs::write(folder.join("both.pem"), both).unwrap();
    let node = Process::start(folder, &format!("{OPEN}{limits}\n{TLS}"), 1_024).await;
    (node, made.cert.der().clone())
}

fn client(host: u8) -> SocketAddr {
    ([203, 0, 113, host], 0).into()
}

async fn connect(host: u8, port: u16) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(client(host)).unwrap();
    socket.connect(([127, 0, 0, 1], port).into()).await.unwrap()
}

/// How many of these silent connections the node has not closed.
fn open(streams: &[TcpStream]) -> usize {
    let is_open = |stream: &&TcpStream| {
        stream.try_read(&mut [0; 1_024]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    };
    streams.iter().filter(is_open).count()
}

/// Sends `request`, and returns the connection, or the text of a refusal.
async fn listen(host: u8, request: &str) -> Result<TcpStream, String> {
    let mut stream = connect(host, HTTP).await;
    let mut response = Vec::with_capacity(1_024);
    // A refusal may come, and reset the connection, before the request is written.
    let written = stream.write_all(request.as_bytes()).await;
    let read = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut response)).await.unwrap();
    let response = String::from_utf8_lossy(&response);
    match response.get(9..12) {
        Some("101" | "200") => Ok(stream),
        _ => Err(format!("{response} {written:?} {read:?}")),
    }
}

#[tokio::test]
async fn one_address_gets_its_share_of_every_tcp_listener_before_it_sends_a_byte() {
    if !is_in_own_network() {
        return;
    }
    let limits = "http_connections = 32\nrtmp_connections = 32\nwebrtc_tcp_half_open = 16";
    let _node = start_with_tls("crowd-tcp", limits).await;
    for port in [HTTP, HTTPS, RTMP, RTMPS, WEBRTC] {
        let mut greedy = Vec::new();
        for _ in 0..20 {
            greedy.push(connect(7, port).await);
        }
        let other = [connect(8, port).await];
        // The node has dealt with the other client once it has closed one of these.
        let mut last = Vec::new();
        for _ in 0..5 {
            last.push(connect(9, port).await);
        }
        let has_refused = async || (open(&greedy) <= 4 && open(&last) <= 4).then_some(());
        until("the node closes what exceeds a share", has_refused).await;
        assert_eq!([open(&greedy), open(&other), open(&last)], [4, 1, 4], "port {port}");
    }
}

#[tokio::test]
async fn websockets_and_event_streams_keep_their_slots_until_they_close() {
    if !is_in_own_network() {
        return;
    }
    let config = format!("{OPEN}http_connections = 8\n");
    let node = Process::start(empty_folder("crowd-rooms"), &config, 1_024).await;
    let mut held = Vec::new();
    for host in 1..=4 {
        held.push(listen(host, WEBSOCKET).await.unwrap());
        held.push(listen(host, EVENTS).await.unwrap());
        let refusal = listen(host, WEBSOCKET).await.unwrap_err();
        assert!(
            refusal.contains("503") && refusal.contains("client_connection_share"),
            "{refusal}"
        );
    }
    assert!(listen(5, WEBSOCKET).await.unwrap_err().contains("[limits] http_connections"));
    assert_eq!(node.call("GET", "/api/v1/streams", "").await.status, 200, "the operator");
    drop(held.remove(0));
    until("a closed WebSocket frees its slot", async || listen(5, WEBSOCKET).await.ok()).await;
}

#[tokio::test]
async fn a_reload_changes_the_share_and_exempts_proxies() {
    if !is_in_own_network() {
        return;
    }
    let config = format!("{OPEN}http_connections = 20\nclient_connection_share = 5\n");
    let node = Process::start(empty_folder("crowd-reload"), &config, 1_024).await;
    let fill = async |host| {
        let mut held = Vec::new();
        while held.len() < 5
            && let Ok(stream) = listen(host, EVENTS).await
        {
            held.push(stream);
        }
        held
    };
    assert_eq!(fill(1).await.len(), 1);
    let changed = config.replace("share = 5", "share = 15");
    let changed = format!("auth.proxies = '203.0.113.3'\n{changed}");
    std::fs::write(node.folder.join("headwater.toml"), changed).unwrap();
    assert_eq!(node.reload().await.json()["needs_restart"], serde_json::json!([]));
    assert_eq!([fill(2).await.len(), fill(3).await.len()], [3, 5]);
}

#[tokio::test]
async fn one_address_gets_its_share_of_http3() {
    if !is_in_own_network() {
        return;
    }
    let (_node, certificate) = start_with_tls("crowd-http3", "http_connections = 8").await;
    let mut roots = RootCertStore::empty();
    roots.add(certificate).unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let mut tls = builder.with_root_certificates(roots).with_no_client_auth();
    tls.alpn_protocols = vec![b"h3".into()];
    let tls = Arc::new(quinn::crypto::rustls::QuicClientConfig::try_from(tls).unwrap());
    let connect = async |from: SocketAddr| {
        let (config, node) = (quinn::ClientConfig::new(tls.clone()), ([127, 0, 0, 1], HTTPS));
        let endpoint = quinn::Endpoint::client(from).unwrap();
        endpoint.connect_with(config, node.into(), "localhost").unwrap().await.ok()
    };
    let mut held = Vec::new();
    for host in 1..=4 {
        held.push(connect(client(host)).await.unwrap());
        assert!(connect(client(host)).await.is_none());
    }
    assert!(connect(client(5)).await.is_none());
    held.remove(0).close(0_u8.into(), b"");
    held.push(until("a closed connection frees its slot", async || connect(client(1)).await).await);
    assert!(connect(([127, 0, 0, 1], 0).into()).await.is_some(), "the operator");
}

/// An ICE check (RFC 8445) for the session of this SDP answer, framed for TCP (RFC 4571).
fn ice_check(answer: &str) -> Vec<u8> {
    const INTEGRITY_BYTES: usize = 24;
    let field = |name| answer.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    let length = |bytes: usize| u16::try_from(bytes).unwrap().to_be_bytes();
    let attribute = |kind: u16, value: &[u8]| {
        let padding = vec![0; value.len().next_multiple_of(4) - value.len()];
        [&kind.to_be_bytes(), &length(value.len()), value, &padding].concat()
    };
    let user = attribute(0x0006, format!("{}:abcd", field("a=ice-ufrag:")).as_bytes());
    let (priority, controlling) = (attribute(0x0024, &[1; 4]), attribute(0x802a, &[1; 8]));
    let body = [user, priority, controlling].concat();
    let size = length(body.len() + INTEGRITY_BYTES);
    let signed = [&[0, 1][..], &size, &[0x21, 0x12, 0xa4, 0x42], &[7; 12], &body].concat();
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, field("a=ice-pwd:").as_bytes());
    let integrity = attribute(0x0008, hmac::sign(&key, &signed).as_ref());
    [&length(signed.len() + INTEGRITY_BYTES)[..], &signed, &integrity].concat()
}

#[tokio::test]
async fn webrtc_connections_still_count_once_they_have_a_session() {
    if !is_in_own_network() {
        return;
    }
    // With so few files, an address may have two connections, and one of them without a session.
    let node = Process::start(empty_folder("crowd-webrtc"), OPEN, 256).await;
    let sdp = [("Content-Type", "application/sdp")];
    let answer = send(node.http, request("POST", "/whip/a", &sdp, &offer("sendonly")), false).await;
    let check = ice_check(str::from_utf8(&answer.body).unwrap());
    let answered = async |host| {
        let mut stream = connect(host, WEBRTC).await;
        stream.write_all(&check).await.ok()?;
        tokio::time::timeout(TIMEOUT, stream.read_u16()).await.unwrap().ok()?;
        Some(stream)
    };
    let (first, _second) = (answered(7).await.unwrap(), answered(7).await.unwrap());
    assert!(answered(7).await.is_none() && answered(8).await.is_some());
    drop(first);
    until("a closed connection frees its slot", async || answered(7).await).await;
}

#[tokio::test]
async fn a_crowd_leaves_descriptors_for_the_nodes_files_and_its_operator() {
    const FILES: usize = 256;
    if !is_in_own_network() {
        return;
    }
    let node = Process::start(empty_folder("crowd-files"), OPEN, FILES).await;
    let (mut held, mut refused) = (Vec::new(), 0);
    for host in (1..=30).cycle().take(FILES + 44) {
        match listen(host, WEBSOCKET).await {
            Ok(stream) => held.push(stream),
            Err(refusal) => refused += usize::from(refusal.contains("too-many-connections")),
        }
        held.extend([connect(host, RTMP).await, connect(host, WEBRTC).await]);
    }
    assert!(refused > 44, "{refused}");
    assert!(node.open_files() < FILES - 64, "{} files are open", node.open_files());
    let lot = r#"{"title": "A", "currency": "EUR", "start": 1, "increment": 1}"#;
    for (method, path, body) in [
        ("POST", "/api/v1/cluster/join-tokens", "{}"),
        ("PUT", "/api/v1/rooms/sale/-/lots/1", lot),
        ("GET", "/api/v1/rooms/sale/-/log", ""),
    ] {
        let response = node.call(method, path, body).await;
        assert!((200..300).contains(&response.status), "{path}: {:?}", response.body);
    }
    let has_file = async || std::fs::read_dir(node.folder.join("data/rooms")).ok()?.next();
    until("the room has its file", has_file).await.unwrap();
    assert!(!node.log().contains("Too many open files"), "{}", node.log());
}

#[tokio::test]
async fn one_http2_connection_gets_only_its_addresss_share_of_the_waiting_requests() {
    if !is_in_own_network() {
        return;
    }
    // Players of a source that does not answer wait for it.
    let source = "[[pull]]\nstream = 'cam'\nfrom = 'rtsp://127.0.0.1:8554/cam'\nwhen = 'watched'";
    let _camera = tokio::net::TcpListener::bind("127.0.0.1:8554").await.unwrap();
    let config = format!("{OPEN}hls_waiting = 8\n{source}");
    let node = Process::start(empty_folder("crowd-hls"), &config, 1_024).await;
    let mut requests = tokio::task::JoinSet::new();
    for (host, count) in [(7, 8), (8, 2)] {
        let io = hyper_util::rt::TokioIo::new(connect(host, HTTP).await);
        let handshake =
            hyper::client::conn::http2::handshake(hyper_util::rt::TokioExecutor::new(), io);
        let (mut sender, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        for _ in 0..count {
            let response =
                sender.send_request(request("GET", "http://a/hls/cam/index.m3u8", &[], ""));
            requests.spawn(async move { (host, response.await.unwrap().status().as_u16()) });
        }
    }
    for _ in 0..6 {
        assert_eq!(requests.join_next().await.unwrap().unwrap(), (7, 503));
    }
    let four_wait = async || {
        let metrics = node.call("GET", "/metrics", "").await.body;
        String::from_utf8_lossy(&metrics)
            .contains("headwater_hls_waiting_requests 4\n")
            .then_some(())
    };
    until("each address has two requests waiting", four_wait).await;
}
