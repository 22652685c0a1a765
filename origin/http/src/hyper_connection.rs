//! Serves a connection with hyper after the direct path or the TLS handshake has handed it over.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use crate::early_errors::ErrorRewriter;
use crate::idle::Requests;
use crate::service::{CloseCause, HEADER_BYTES_MAX, Local, Peer, ServerContext, Service};
use crate::stall::Bodies;

/// How many write timeouts other requests may continue for beside a stalled response. Without a
/// limit, an event stream would keep the connection open forever.
const STALLS_MAX: u32 = 5;

/// What the connection's timer waits for.
enum TimerPhase {
    /// The first request. hyper's own timeout starts only once it has detected the protocol.
    FirstRequest,
    /// The next idle check.
    Idle,
    /// The client closing after a graceful shutdown.
    Close,
}

/// Serves a connection until it closes. `unread` was already read from the socket.
pub(crate) async fn serve<S: Service>(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    unread: Bytes,
    peer: SocketAddr,
    local: Option<Local>,
    builder: &auto::Builder<TokioExecutor>,
    server: ServerContext<'_, S>,
) -> CloseCause {
    let mut socket =
        ErrorRewriter::new(TokioIo::new(stream), unread, HEADER_BYTES_MAX, server.idle.clone());
    let (closed, shutdown) = (socket.closed(), server.shutdown);
    // Boxed, so that an upgraded connection does not keep the memory of hyper's state.
    let cause = Box::pin(serve_requests(socket, peer, local, builder, server)).await;
    // After an upgrade another task has the socket, but this one has its slot.
    tokio::select! {
        biased;
        () = closed => {}
        () = shutdown.begun() => {}
    }
    cause
}

/// Serves requests until the connection closes or is upgraded.
async fn serve_requests<S: Service>(
    socket: ErrorRewriter<TokioIo<impl AsyncRead + AsyncWrite + Unpin + Send + 'static>>,
    peer: SocketAddr,
    local: Option<Local>,
    builder: &auto::Builder<TokioExecutor>,
    server: ServerContext<'_, S>,
) -> CloseCause {
    let options = server.options;
    let has_request = Arc::new(AtomicBool::new(false));
    let requests = Arc::new(Requests::new(server.idle.clone()));
    let bodies = Arc::new(Bodies::new(options.write_timeout));
    let handler = {
        let (service, bodies) = (Arc::clone(server.service), Arc::clone(&bodies));
        let (has_request, requests) = (Arc::clone(&has_request), Arc::clone(&requests));
        hyper::service::service_fn(move |mut request: Request<Incoming>| {
            has_request.store(true, Ordering::Relaxed);
            let in_flight = requests.begin();
            request.extensions_mut().insert(Peer(peer));
            if let Some(local) = local {
                request.extensions_mut().insert(local);
            }
            let (service, bodies) = (Arc::clone(&service), Arc::clone(&bodies));
            async move {
                let answer = service.call(request).await;
                if answer.status() == StatusCode::SWITCHING_PROTOCOLS {
                    in_flight.never_end();
                }
                Ok::<_, Infallible>(answer.map(|body| bodies.watch(body, in_flight)))
            }
        })
    };
    let connection = builder.serve_connection_with_upgrades(socket, handler).into_owned();
    let mut connection = std::pin::pin!(connection);
    let mut shutdown = std::pin::pin!(server.shutdown.begun());
    let mut is_closing = false;
    let mut stalls = 0;
    let mut stall_check = tokio::time::interval(options.write_timeout);
    stall_check.tick().await;
    let mut phase = TimerPhase::FirstRequest;
    let begun = Instant::now();
    let timer = tokio::time::sleep(options.header_timeout.min(options.idle_timeout));
    let mut timer = std::pin::pin!(timer);
    loop {
        let wait = tokio::select! {
            // Poll the connection before shutting down: hyper discards requests it has not parsed
            // yet.
            biased;
            ended = &mut connection => return match ended {
                Ok(()) if matches!(phase, TimerPhase::Close) => CloseCause::IdleTimeout,
                Ok(()) => CloseCause::Normal,
                Err(error) => CloseCause::Failed(io::Error::other(error)),
            },
            () = &mut shutdown, if !is_closing => {
                is_closing = true;
                connection.as_mut().graceful_shutdown();
                continue;
            }
            _ = stall_check.tick() => {
                let stalled = bodies.stalled();
                stalls = if stalled > 0 { stalls + 1 } else { 0 };
                if stalled > 0 && (stalled >= requests.in_flight() || stalls > STALLS_MAX) {
                    return CloseCause::WriteTimeout;
                }
                // A proxy may multiplex many clients over HTTP/2. Let the other requests finish;
                // GOAWAY sends new ones to another connection.
                if stalled > 0 && !is_closing {
                    is_closing = true;
                    connection.as_mut().graceful_shutdown();
                }
                continue;
            }
            () = &mut timer => match (&phase, requests.idle_for(std::time::Instant::now())) {
                (TimerPhase::FirstRequest, _) if !has_request.load(Ordering::Relaxed) => {
                    match options.header_timeout.saturating_sub(begun.elapsed()) {
                        Duration::ZERO => return CloseCause::HeaderTimeout,
                        left => left,
                    }
                }
                (TimerPhase::FirstRequest, idle) => {
                    phase = TimerPhase::Idle;
                    options.idle_timeout.saturating_sub(idle.unwrap_or_default())
                }
                (TimerPhase::Idle, Some(idle)) if idle >= options.idle_timeout => {
                    phase = TimerPhase::Close;
                    connection.as_mut().graceful_shutdown();
                    options.header_timeout
                }
                (TimerPhase::Idle, idle) => options.idle_timeout - idle.unwrap_or_default(),
                // A request raced with the shutdown.
                (TimerPhase::Close, None) => options.header_timeout,
                (TimerPhase::Close, Some(_)) => return CloseCause::IdleTimeout,
            },
        };
        timer.as_mut().reset(Instant::now() + wait);
    }
}
