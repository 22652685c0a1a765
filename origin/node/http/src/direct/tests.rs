//! Loopback tests of the direct path and the handover to hyper.
#![allow(clippy::disallowed_methods, reason = "tests: they measure how long something takes")]

mod tls;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use axum::body::Body;
use bytes::Bytes;
use headwater_hls::packager::Rope;
use headwater_hls::service::http1::serialize;
use headwater_hls::service::{HlsBody, Reply, SharedWriter};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::server::{HttpOptions, HttpServer, Service};
use crate::{Content, Ends};

/// Timeout for events that must happen.
const TIMEOUT: Duration = Duration::from_secs(10);
const BIG_BYTES: usize = 16 << 20;
/// Larger than a socket's buffers, and different at every offset.
static SEGMENT: LazyLock<Bytes> =
    LazyLock::new(|| (0..2_u32 << 20).flat_map(u32::to_be_bytes).collect());

/// Echoes the request path. `/hls/wait` and `/wait` block until `open` is set, `/hls/big` and
/// `/big` return a large body, `/media` a segment in pieces, and `/hls/queued` waits for a shared
/// response.
struct Echo {
    open: watch::Sender<bool>,
    waiting: AtomicUsize,
    /// Requests waiting for a shared response.
    queued: Mutex<Vec<(Arc<SharedWriter>, u64)>>,
    timeout: Duration,
}

struct WaitGuard<'a>(&'a AtomicUsize);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Echo {
    async fn wait(&self) {
        self.waiting.fetch_add(1, Ordering::SeqCst);
        let _guard = WaitGuard(&self.waiting);
        let _ = self.open.subscribe().wait_for(|open| *open).await;
    }
}

impl Service for Echo {
    fn takes(&self, path: &str) -> bool {
        path.starts_with("/hls/")
    }

    async fn answer(&self, request: &Request<()>, _: SocketAddr) -> Reply {
        let path = request.uri().path();
        let mut body = Bytes::copy_from_slice(path.as_bytes());
        if path == "/hls/wait" {
            self.wait().await;
        } else if path == "/hls/big" {
            body = vec![b'a'; BIG_BYTES].into();
        } else if path == "/hls/segment" {
            body = SEGMENT.clone();
        }
        Reply::with_body(body)
    }

    fn park(
        &self,
        request: &Request<()>,
        _: SocketAddr,
        writer: &Arc<SharedWriter>,
    ) -> Option<Duration> {
        request.uri().path().starts_with("/hls/queued").then(|| {
            let ticket = writer.begin_wait(Box::new(()));
            self.queued.lock().push((Arc::clone(writer), ticket));
            self.timeout
        })
    }

    fn late(&self) -> Reply {
        Reply::with_body("late")
    }

    async fn call(self: Arc<Self>, request: Request<Incoming>) -> Response<Body> {
        let path = request.uri().path();
        if path == "/wait" {
            self.wait().await;
        } else if path == "/big" {
            let piece = Bytes::from(vec![b'a'; BIG_BYTES / 256]);
            let pieces = (0..256).map(move |_| Ok::<_, std::io::Error>(piece.clone()));
            return Response::new(Body::from_stream(futures_util::stream::iter(pieces)));
        }
        Response::new(Body::from(format!("hyper {path}")))
    }

    async fn call_at(self: Arc<Self>, request: Request<Incoming>, _: Ends) -> Response<Content> {
        if request.uri().path() != "/media" {
            return self.call(request).await.map(Content::Other);
        }
        // Audio packets, and then video frames.
        let (audio, video) = SEGMENT.split_at(100_000);
        let pieces = audio.chunks(333).chain(video.chunks(10_007));
        let rope = Rope::new(pieces.map(|piece| SEGMENT.slice_ref(piece)));
        Response::new(Content::Media(HlsBody::new(rope)))
    }
}

struct Running {
    echo: Arc<Echo>,
    address: SocketAddr,
    drain: CancellationToken,
    force: CancellationToken,
    server: tokio::task::JoinHandle<()>,
}

impl Running {
    fn start(header_timeout: Duration, write_timeout: Duration) -> Self {
        Self::with_timeouts(header_timeout, header_timeout, write_timeout)
    }

    fn with_timeouts(
        header_timeout: Duration,
        idle_timeout: Duration,
        write_timeout: Duration,
    ) -> Self {
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let options =
            HttpOptions { listen, connections: 10, header_timeout, write_timeout, idle_timeout };
        Self::of(HttpServer::bind(options).unwrap(), header_timeout)
    }

    /// `timeout` is that of queued requests.
    fn of(server: HttpServer, timeout: Duration) -> Self {
        let address = server.address().unwrap();
        let echo = Arc::new(Echo {
            open: watch::channel(false).0,
            waiting: AtomicUsize::new(0),
            queued: Mutex::default(),
            timeout,
        });
        let (drain, force) = (CancellationToken::new(), CancellationToken::new());
        let server = tokio::spawn(server.run(Arc::clone(&echo), drain.clone(), force.clone()));
        Self { echo, address, drain, force, server }
    }

    fn with_long_timeouts() -> Self {
        Self::start(TIMEOUT * 2, TIMEOUT * 2)
    }

    async fn client(&self, input: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(input.as_bytes()).await.unwrap();
        stream
    }

    async fn until_waiting(&self, count: usize) {
        let begun = Instant::now();
        while self.echo.waiting.load(Ordering::SeqCst) != count {
            assert!(begun.elapsed() < TIMEOUT, "expected {count} waiting requests");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Waits until `count` requests are queued, and takes them.
    async fn queued(&self, count: usize) -> Vec<(Arc<SharedWriter>, u64)> {
        let begun = Instant::now();
        while self.echo.queued.lock().len() < count {
            assert!(begun.elapsed() < TIMEOUT, "expected {count} queued requests");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        std::mem::take(&mut *self.echo.queued.lock())
    }

    /// Sends `text` to all queued requests; returns how many accepted it.
    async fn give(&self, count: usize, text: &Bytes) -> usize {
        let given = |(writer, ticket): &(Arc<SharedWriter>, u64)| {
            writer.send(*ticket, text, Instant::now())
        };
        self.queued(count).await.iter().filter(|queued| given(queued)).count()
    }
}

fn response(text: &'static str) -> Bytes {
    serialize(&Reply::with_body(text))
}

#[tokio::test]
async fn each_queued_request_gets_its_shared_response() {
    let running = Running::with_long_timeouts();
    let mut client = running.client(&get("/hls/queued")).await;
    for text in ["one", "two", "three"] {
        assert_eq!(running.give(1, &response(text)).await, 1);
        read_to(&mut client, text).await;
        client.write_all(get("/hls/queued").as_bytes()).await.unwrap();
    }
    let (writer, ticket) = running.queued(1).await.remove(0);
    writer.fall_back(ticket);
    read_to(&mut client, "/hls/queued").await;
    assert!(!writer.send(ticket, &response("stale"), Instant::now()), "the ticket is stale");
}

#[tokio::test]
async fn a_pipelined_request_is_served_after_the_queued_one() {
    let running = Running::with_long_timeouts();
    let ahead = get("/hls/queued") + &get("/hls/next");
    let mut client = running.client(&ahead).await;
    assert_eq!(running.give(1, &response("first")).await, 1);
    read_to(&mut client, "/hls/next").await;
    // The same when it arrives while the first is already waiting.
    client.write_all(get("/hls/queued").as_bytes()).await.unwrap();
    let queued = running.queued(1).await;
    client.write_all(get("/hls/last").as_bytes()).await.unwrap();
    assert!(queued[0].0.send(queued[0].1, &response("second"), Instant::now()));
    read_to(&mut client, "/hls/last").await;
}

#[tokio::test]
async fn the_connection_finishes_a_partly_written_shared_response() {
    let running = Running::with_long_timeouts();
    let mut client = running.client(&get("/hls/queued")).await;
    let big = serialize(&Reply::with_body(vec![b'b'; BIG_BYTES]));
    assert_eq!(running.give(1, &big).await, 1);
    let mut got = vec![0; big.len()];
    client.read_exact(&mut got).await.unwrap();
    assert!(got == big);
}

#[tokio::test]
async fn a_queued_request_ends_on_timeout_or_disconnect() {
    let running = Running::start(Duration::from_millis(50), TIMEOUT);
    let mut client = running.client(&get("/hls/queued")).await;
    read_to(&mut client, "late").await;
    let running = Running::with_long_timeouts();
    let client = running.client(&get("/hls/queued")).await;
    let queued = running.queued(1).await;
    drop(client);
    let begun = Instant::now();
    while queued[0].0.is_waiting(queued[0].1) {
        assert!(begun.elapsed() < TIMEOUT, "the disconnect was not noticed");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert!(!queued[0].0.send(queued[0].1, &response("unread"), Instant::now()));
}

#[tokio::test]
async fn a_queued_request_gets_its_own_response_during_a_drain() {
    let running = Running::with_long_timeouts();
    let mut client = running.client(&get("/hls/queued")).await;
    drop(running.queued(1).await);
    running.drain.cancel();
    let mut got = String::new();
    client.read_to_string(&mut got).await.unwrap();
    assert!(got.contains("connection: close") && got.ends_with("/hls/queued"), "{got}");
}

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n")
}

/// Reads until the input ends with `end`.
async fn read_to(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut all = Vec::new();
    let reading = async {
        while !all.ends_with(end.as_bytes()) {
            assert!(stream.read_buf(&mut all).await.unwrap() > 0, "the connection closed early");
        }
    };
    tokio::time::timeout(TIMEOUT, reading).await.expect("the response arrives");
    String::from_utf8(all).unwrap()
}

/// Reads until the connection closes or fails.
async fn read_all(stream: &mut TcpStream) -> Vec<u8> {
    let mut all = Vec::new();
    let reading = async { while stream.read_buf(&mut all).await.is_ok_and(|count| count > 0) {} };
    tokio::time::timeout(TIMEOUT, reading).await.expect("closes in time");
    all
}

#[tokio::test]
async fn pipelined_requests_stay_in_order_across_the_handover_to_hyper() {
    let running = Running::with_long_timeouts();
    let input = get("/hls/1") + &get("/hls/2") + &get("/other") + &get("/hls/3");
    let mut stream = running.client(&input).await;
    let text = read_to(&mut stream, "hyper /hls/3").await;
    let positions = ["\r\n\r\n/hls/1HTTP", "\r\n\r\n/hls/2HTTP", "\r\n\r\nhyper /otherHTTP"];
    let positions = positions.map(|marker| text.find(marker));
    assert!(positions.is_sorted() && positions.iter().all(Option::is_some), "{text}");
}

#[tokio::test]
async fn a_popular_segment_is_sent_unchanged_from_a_file() {
    let has_file = || {
        let open = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        open.flat_map(|entry| std::fs::metadata(entry.path()))
            .any(|file| file.len() == SEGMENT.len() as u64)
    };
    let server = Running::with_long_timeouts();
    let (mut stream, begun, mut from_file) = (server.client("").await, Instant::now(), 0);
    let mut received = vec![0; serialize(&Reply::with_body(SEGMENT.clone())).len()];
    while from_file < 2 * super::files::REQUESTS_MIN {
        assert!(begun.elapsed() < TIMEOUT, "no file was made");
        from_file += u32::from(!headwater_system::SENDS_FROM_FILES || has_file());
        stream.write_all(get("/hls/segment").as_bytes()).await.unwrap();
        stream.read_exact(&mut received).await.unwrap();
        assert!(received.starts_with(b"HTTP/1.1 200 OK\r\n") && received.ends_with(&SEGMENT));
    }
    // A client that leaves in mid-response harms no other.
    server.client(&get("/hls/segment")).await.read_u8().await.unwrap();
    stream.write_all(get("/hls/last").as_bytes()).await.unwrap();
    assert!(read_to(&mut stream, "/hls/last").await.starts_with("HTTP/1.1 200 OK"));
}

#[tokio::test]
async fn a_head_sent_byte_by_byte_works_on_both_paths() {
    let running = Running::with_long_timeouts();
    for (path, answer) in [("/hls/1", "\r\n\r\n/hls/1"), ("/other", "hyper /other")] {
        let mut stream = running.client("").await;
        stream.set_nodelay(true).unwrap();
        for byte in get(path).bytes() {
            stream.write_all(&[byte]).await.unwrap();
            tokio::task::yield_now().await;
        }
        read_to(&mut stream, answer).await;
    }
}

#[tokio::test]
async fn the_last_response_has_connection_close() {
    let running = Running::with_long_timeouts();
    let input =
        "GET /hls/1 HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n".to_owned() + &get("/hls/2");
    let text = String::from_utf8(read_all(&mut running.client(&input).await).await).unwrap();
    assert!(text.starts_with("HTTP/1.1 200 OK\r\n"), "{text}");
    assert!(text.contains("\r\nconnection: close\r\n") && text.contains("\r\ndate: "), "{text}");
    assert!(text.ends_with("\r\n\r\n/hls/1"), "{text}");
}

#[tokio::test]
async fn a_disconnect_cancels_a_request_but_pipelining_does_not() {
    let running = Running::with_long_timeouts();
    let gone = running.client(&get("/hls/wait")).await;
    let mut stays = running.client(&get("/hls/wait")).await;
    running.until_waiting(2).await;
    drop(gone);
    running.until_waiting(1).await;
    stays.write_all(get("/hls/2").as_bytes()).await.unwrap();
    running.echo.open.send_replace(true);
    let text = read_to(&mut stays, "\r\n\r\n/hls/2").await;
    assert!(text.contains("\r\n\r\n/hls/waitHTTP/1.1"), "{text}");
}

#[tokio::test]
async fn a_silent_client_times_out_but_a_waiting_one_does_not() {
    let limit = Duration::from_millis(200);
    let running = Running::start(limit, TIMEOUT * 2);
    let mut waits = running.client(&get("/hls/wait")).await;
    running.until_waiting(1).await;
    for opening in ["", "GET /hls/1 HTTP/1.1\r\nHost:", &get("/hls/1")] {
        let begun = Instant::now();
        let mut stream = running.client(opening).await;
        read_all(&mut stream).await;
        assert!(begun.elapsed() >= limit / 2, "{opening:?} was closed too early");
    }
    running.echo.open.send_replace(true);
    read_to(&mut waits, "\r\n\r\n/hls/wait").await;
}

#[tokio::test]
async fn a_request_just_before_the_timeout_is_served() {
    let limit = Duration::from_millis(800);
    let running = Running::start(limit, TIMEOUT);
    let stream = running.client("").await;
    let sender = tokio::spawn(async move {
        stream.writable().await.unwrap();
        tokio::time::sleep(limit / 2).await;
        assert!(stream.try_write(get("/hls/1").as_bytes()).unwrap() > 0);
        stream
    });
    tokio::time::sleep(limit / 4).await;
    // Block the runtime so that it sees the request only after the timeout has expired.
    std::thread::sleep(limit);
    let mut stream = sender.await.unwrap();
    read_to(&mut stream, "\r\n\r\n/hls/1").await;
}

#[tokio::test]
async fn the_idle_timeout_applies_after_the_first_request() {
    let (limit, idle) = (Duration::from_millis(100), Duration::from_secs(3));
    let running = Running::with_timeouts(limit, idle, TIMEOUT * 2);
    for path in ["/hls/1", "/other"] {
        let mut stream = running.client(&get(path)).await;
        for _ in 0..2 {
            read_to(&mut stream, path).await;
            // The connection stays open and silent.
            let more = tokio::time::timeout(limit * 3, stream.read_u8()).await;
            assert!(more.is_err(), "{path}: {more:?}");
            stream.write_all(get(path).as_bytes()).await.unwrap();
        }
        read_to(&mut stream, path).await;
        assert!(read_all(&mut stream).await.is_empty());
    }
}

#[tokio::test]
async fn a_stalled_reader_times_out_but_a_slow_one_does_not() {
    let timeout = Duration::from_millis(1_500);
    let running = Running::start(TIMEOUT * 2, timeout);
    let connect = async || {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        let mut stream = socket.connect(running.address).await.unwrap();
        stream.write_all(get("/hls/big").as_bytes()).await.unwrap();
        stream
    };
    let begun = Instant::now();
    let stalled = connect().await;
    let mut slow = connect().await;
    // One MiB per tenth of the timeout, which exceeds the timeout in total. Much smaller reads
    // would not work: the kernel reports a socket writable only once a third of its buffer is free.
    let (mut all, mut piece) = (0, vec![0; 1 << 20]);
    let mut pace = tokio::time::interval(timeout / 10);
    while all + piece.len() < BIG_BYTES {
        pace.tick().await;
        all += slow.read_exact(&mut piece).await.unwrap();
    }
    assert!(begun.elapsed() > timeout, "{:?}", begun.elapsed());
    let mut rest = vec![0; BIG_BYTES - all];
    slow.read_exact(&mut rest).await.expect("the slow reader gets everything");
    let begun = Instant::now();
    let is_cut =
        || stalled.try_write(b"G").is_err_and(|e| e.kind() != std::io::ErrorKind::WouldBlock);
    while !is_cut() {
        assert!(begun.elapsed() < TIMEOUT, "the stalled reader is still connected");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn a_drain_closes_idle_connections_and_finishes_requests() {
    let running = Running::with_long_timeouts();
    let mut idle = running.client(&get("/hls/1")).await;
    read_to(&mut idle, "\r\n\r\n/hls/1").await;
    let mut waits = running.client(&get("/hls/wait")).await;
    running.until_waiting(1).await;
    running.drain.cancel();
    assert!(read_all(&mut idle).await.is_empty());
    running.echo.open.send_replace(true);
    let text = String::from_utf8(read_all(&mut waits).await).unwrap();
    assert!(text.contains("\r\nconnection: close\r\n"), "{text}");
    tokio::time::timeout(TIMEOUT, running.server).await.expect("closes in time").unwrap();
}

#[tokio::test]
async fn requests_sent_before_a_drain_are_served_on_both_paths() {
    for (input, end) in [
        (get("/hls/1"), "\r\n\r\n/hls/1"),
        (get("/other"), "hyper /other"),
        (get("/hls/1") + &get("/hls/2"), "\r\n\r\n/hls/2"),
        (get("/hls/1") + &get("/other"), "hyper /other"),
    ] {
        let running = Running::with_long_timeouts();
        let mut client = running.client(&get("/hls/0")).await;
        read_to(&mut client, "\r\n\r\n/hls/0").await;
        assert_eq!(client.try_write(input.as_bytes()).unwrap(), input.len());
        running.drain.cancel();
        let text = String::from_utf8(read_all(&mut client).await).unwrap();
        assert!(text.ends_with(end), "{input:?}: {text}");
        tokio::time::timeout(TIMEOUT, running.server).await.expect("closes in time").unwrap();
    }
}

/// An HTTP/2 client and its connection task.
async fn http2_client(
    running: &Running,
) -> (http2::SendRequest<Empty<Bytes>>, tokio::task::JoinHandle<hyper::Result<()>>) {
    let stream = TcpStream::connect(running.address).await.unwrap();
    let (client, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    (client, tokio::spawn(connection))
}

async fn fetch(client: &mut http2::SendRequest<Empty<Bytes>>, path: &str) -> hyper::Result<Bytes> {
    let request = Request::get(format!("http://a{path}")).body(Empty::new()).unwrap();
    Ok(client.send_request(request).await?.into_body().collect().await?.to_bytes())
}

#[tokio::test]
async fn an_idle_http2_connection_times_out_but_a_waiting_one_does_not() {
    let limit = Duration::from_millis(200);
    let running = Running::start(limit, TIMEOUT * 2);
    let (mut waits, waits_end) = http2_client(&running).await;
    let waiting = tokio::spawn(async move { fetch(&mut waits, "/wait").await });
    running.until_waiting(1).await;
    let begun = Instant::now();
    let (mut idle, idle_end) = http2_client(&running).await;
    for _ in 0..2 {
        assert_eq!(fetch(&mut idle, "/other").await.unwrap(), "hyper /other");
    }
    // A graceful shutdown, not an error.
    tokio::time::timeout(TIMEOUT, idle_end).await.expect("closes in time").unwrap().unwrap();
    assert!(begun.elapsed() >= limit, "{:?}", begun.elapsed());
    assert!(!waits_end.is_finished());
    running.echo.open.send_replace(true);
    assert_eq!(waiting.await.unwrap().unwrap(), "hyper /wait");
    tokio::time::timeout(TIMEOUT, waits_end).await.expect("closes in time").unwrap().unwrap();
}

#[tokio::test]
async fn a_stalled_http2_stream_lets_the_other_streams_finish() {
    stall_http2("http://a/big").await;
}

#[tokio::test]
async fn stalled_media_by_http2_lets_the_other_streams_finish() {
    stall_http2("http://a/media").await;
}

async fn stall_http2(url: &str) {
    let timeout = Duration::from_millis(200);
    let running = Running::start(TIMEOUT * 2, timeout);
    let (client, _) = http2_client(&running).await;
    let mut waits = client.clone();
    let mut waiting = tokio::spawn(async move { fetch(&mut waits, "/wait").await });
    running.until_waiting(1).await;
    let mut stalls = client.clone();
    let request = Request::get(url).body(Empty::new()).unwrap();
    let unread = stalls.send_request(request).await.unwrap();
    // New requests are refused.
    let mut late = client;
    let began = Instant::now();
    while fetch(&mut late, "/other").await.is_ok() {
        assert!(began.elapsed() < TIMEOUT, "new requests are still accepted");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // Requests in flight are still served.
    let early = tokio::time::timeout(timeout * 3, &mut waiting).await;
    assert!(early.is_err(), "{early:?}");
    running.echo.open.send_replace(true);
    assert_eq!(waiting.await.unwrap().unwrap(), "hyper /wait");
    running.drain.cancel();
    tokio::time::timeout(TIMEOUT, running.server).await.expect("closes in time").unwrap();
    drop(unread);
}

#[tokio::test]
async fn a_drain_answers_the_requests_of_an_http2_connection_and_ends_it() {
    let running = Running::with_long_timeouts();
    let (mut client, end) = http2_client(&running).await;
    let waiting = tokio::spawn(async move { fetch(&mut client, "/wait").await });
    running.until_waiting(1).await;
    running.drain.cancel();
    running.echo.open.send_replace(true);
    assert_eq!(waiting.await.unwrap().unwrap(), "hyper /wait");
    tokio::time::timeout(TIMEOUT, end).await.expect("closes in time").unwrap().unwrap();
    tokio::time::timeout(TIMEOUT, running.server).await.expect("closes in time").unwrap();
}

#[tokio::test]
async fn force_closes_connections_that_outlast_a_drain() {
    let running = Running::with_long_timeouts();
    let mut waits = running.client(&get("/hls/wait")).await;
    running.until_waiting(1).await;
    running.drain.cancel();
    running.force.cancel();
    assert!(read_all(&mut waits).await.is_empty());
    running.until_waiting(0).await;
    tokio::time::timeout(TIMEOUT, running.server).await.expect("closes in time").unwrap();
}
