//! HTTP/2 connections over a socket in memory. Timeouts and drains are tested with the direct path's.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Context;

use axum::body::Body;
use futures_util::future::join_all;
use headwater_hls::service::Reply;
use headwater_live::slots::Idle;
use http::Response;
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::TokioExecutor;
use tokio::io::{AsyncWrite, DuplexStream, ReadBuf, duplex};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::*;
use crate::service::{HttpOptions, ShutdownSignal};

/// Answers `/BYTES` with that many bytes in pieces of 3,000, once it is open. Panics for other paths.
struct Parts(watch::Sender<bool>);

fn content(bytes: usize) -> Bytes {
    (0..bytes).map(|at| (at % 251) as u8).collect()
}

impl Service for Parts {
    fn takes(&self, _: &str) -> bool {
        false
    }

    async fn answer(&self, _: &Request<()>, _: SocketAddr) -> Reply {
        unreachable!()
    }

    fn late(&self) -> Reply {
        unreachable!()
    }

    async fn call(self: Arc<Self>, request: Request<Incoming>) -> Response<Body> {
        let whole = content(request.uri().path()[1..].parse().expect("planted"));
        self.0.subscribe().wait_for(|is_open| *is_open).await.unwrap();
        let pieces = whole.chunks(3_000).map(|piece| io::Result::Ok(whole.slice_ref(piece)));
        Response::new(Body::from_stream(futures_util::stream::iter(pieces.collect::<Vec<_>>())))
    }
}

/// Counts the writes.
struct Counted(DuplexStream, Arc<AtomicUsize>);

impl Records for Counted {}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for Counted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

struct Connected {
    parts: Arc<Parts>,
    writes: Arc<AtomicUsize>,
    client: SendRequest<Empty<Bytes>>,
    server_task: JoinHandle<CloseCause>,
}

impl Connected {
    /// The socket holds `buffer_bytes`.
    async fn new(buffer_bytes: usize) -> Self {
        let (near, far) = duplex(buffer_bytes);
        let (parts, writes) = (Arc::new(Parts(watch::channel(true).0)), Arc::default());
        let (service, socket) = (Arc::clone(&parts), Counted(near, Arc::clone(&writes)));
        let server_task = tokio::spawn(async move {
            let (listen, timeout) = (([127, 0, 0, 1], 0).into(), Duration::from_secs(60));
            let options = HttpOptions {
                listen,
                connections: 1,
                header_timeout: timeout,
                write_timeout: timeout,
                idle_timeout: timeout,
            };
            let (shutdown, idle) = (&ShutdownSignal::default(), &Idle::new());
            let server = ServerContext { service: &service, options: &options, shutdown, idle };
            serve(socket, Bytes::new(), Ends { peer: listen, local: None }, server).await
        });
        let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(far));
        let (client, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        Self { parts, writes, client, server_task }
    }

    fn get(&self, path: impl std::fmt::Display) -> JoinHandle<hyper::Result<Bytes>> {
        let request = Request::get(format!("http://node/{path}")).body(Empty::new()).unwrap();
        let response = self.client.clone().send_request(request);
        tokio::spawn(async { Ok(response.await?.into_body().collect().await?.to_bytes()) })
    }
}

/// With the clock paused, this returns once every task waits.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

#[tokio::test(start_paused = true)]
async fn all_responses_that_are_due_leave_in_one_write() {
    let connected = Connected::new(1 << 20).await;
    connected.parts.0.send_replace(false);
    let sizes = [900, 700, 40_000, 2_000];
    let responses = sizes.map(|bytes| connected.get(bytes));
    settle().await;
    connected.writes.store(0, Ordering::Relaxed);
    connected.parts.0.send_replace(true);
    for (response, bytes) in join_all(responses).await.into_iter().zip(sizes) {
        assert_eq!(response.unwrap().unwrap(), content(bytes));
    }
    assert_eq!(connected.writes.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn many_large_responses_pass_a_narrow_socket_whole() {
    let connected = Connected::new(5_000).await;
    let sizes = (0..300).map(|at| if at % 50 == 0 { 300_000 } else { at * 7 });
    let responses = join_all(sizes.clone().map(|bytes| connected.get(bytes))).await;
    for (response, bytes) in responses.into_iter().zip(sizes) {
        assert!(response.unwrap().unwrap() == content(bytes), "{bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_panics_fails_only_its_own_request() {
    let connected = Connected::new(5_000).await;
    connected.parts.0.send_replace(false);
    let waiting = connected.get(10);
    assert!(connected.get("panic").await.unwrap().is_err());
    connected.parts.0.send_replace(true);
    assert_eq!(waiting.await.unwrap().unwrap(), content(10));
}

#[tokio::test(start_paused = true)]
async fn a_request_is_cancelled_with_its_stream_or_its_connection() {
    let connected = Connected::new(5_000).await;
    connected.parts.0.send_replace(false);
    let [first, second] = [10, 20].map(|bytes| connected.get(bytes));
    settle().await;
    assert_eq!(connected.parts.0.receiver_count(), 2);
    first.abort();
    settle().await;
    assert_eq!(connected.parts.0.receiver_count(), 1);
    // As when the listener evicts the connection.
    connected.server_task.abort();
    assert!(second.await.unwrap().is_err());
    assert_eq!(connected.parts.0.receiver_count(), 0);
}
