//! Serves a connection with hyper after the direct path has handed it over.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use headwater_live::slots::Idle;
use http::Request;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::direct::{Closing, Why};
use super::idle::Requests;
use super::refusal::Worded;
use super::server::{HEADER_BYTES_MAX, HttpOptions, Local, Peer, Service};
use super::stall::Bodies;

/// Shared server state, borrowed by one connection.
pub(super) struct Terms<'a, S> {
    pub(super) builder: &'a auto::Builder<TokioExecutor>,
    pub(super) service: &'a Arc<S>,
    pub(super) options: HttpOptions,
    pub(super) closing: &'a Closing,
    /// Set while no request is in flight.
    pub(super) idle: &'a Idle,
}

/// How many [`HttpOptions::write_timeout`] periods other requests may continue beside a stalled
/// response. Without a limit, an event stream would keep the connection open forever.
const STALLS_MAX: u32 = 5;

/// What the connection's timer waits for.
enum Due {
    /// The first request. hyper's own timeout starts only once it has detected the protocol.
    First,
    /// The next idle check.
    Idle,
    /// The client closing after a graceful shutdown.
    End,
}

/// Serves a connection until it closes. `unread` was already read from the socket.
pub(super) async fn serve<S: Service>(
    stream: TcpStream,
    unread: Bytes,
    peer: SocketAddr,
    terms: Terms<'_, S>,
) -> Why {
    let options = terms.options;
    let local = stream.local_addr().map(Local).ok();
    let asked = Arc::new(AtomicBool::new(false));
    let requests = Arc::new(Requests::new(terms.idle.clone()));
    let bodies = Arc::new(Bodies::new(options.write_timeout));
    let handler = {
        let (service, bodies) = (Arc::clone(terms.service), Arc::clone(&bodies));
        let (asked, requests) = (Arc::clone(&asked), Arc::clone(&requests));
        hyper::service::service_fn(move |mut request: Request<Incoming>| {
            asked.store(true, Ordering::Relaxed);
            let underway = requests.begin();
            request.extensions_mut().insert(Peer(peer));
            if let Some(local) = local {
                request.extensions_mut().insert(local);
            }
            let (service, bodies) = (Arc::clone(&service), Arc::clone(&bodies));
            async move {
                let answer = service.call(request).await;
                Ok::<_, Infallible>(answer.map(|body| bodies.watch(body, underway)))
            }
        })
    };
    let socket = Worded::new(TokioIo::new(stream), unread, HEADER_BYTES_MAX, terms.idle.clone());
    let connection = terms.builder.serve_connection(socket, handler).into_owned();
    let mut connection = std::pin::pin!(connection);
    let mut closing = std::pin::pin!(terms.closing.begun());
    let mut told = false;
    let mut stalls = 0;
    let mut look = tokio::time::interval(options.write_timeout);
    look.tick().await;
    let mut due = Due::First;
    let begun = Instant::now();
    let timer = tokio::time::sleep(options.header_timeout.min(options.idle_timeout));
    let mut timer = std::pin::pin!(timer);
    loop {
        let wait = tokio::select! {
            // Poll the connection before shutting down: hyper discards requests it has not parsed
            // yet.
            biased;
            ended = &mut connection => return match ended {
                Ok(()) if matches!(due, Due::End) => Why::Idle,
                Ok(()) => Why::Wanted,
                Err(error) => Why::Failed(io::Error::other(error)),
            },
            () = &mut closing, if !told => {
                told = true;
                connection.as_mut().graceful_shutdown();
                continue;
            }
            _ = look.tick() => {
                let stalled = bodies.stalled();
                stalls = if stalled > 0 { stalls + 1 } else { 0 };
                if stalled > 0 && (stalled >= requests.underway() || stalls > STALLS_MAX) {
                    return Why::Stalled;
                }
                // A proxy may multiplex many clients over HTTP/2. Let the other requests finish;
                // GOAWAY sends new ones to another connection.
                if stalled > 0 && !told {
                    told = true;
                    connection.as_mut().graceful_shutdown();
                }
                continue;
            }
            () = &mut timer => match (&due, requests.idle_for(std::time::Instant::now())) {
                (Due::First, _) if !asked.load(Ordering::Relaxed) => {
                    match options.header_timeout.saturating_sub(begun.elapsed()) {
                        Duration::ZERO => return Why::Silent,
                        left => left,
                    }
                }
                (Due::First, idle) => {
                    due = Due::Idle;
                    options.idle_timeout.saturating_sub(idle.unwrap_or_default())
                }
                (Due::Idle, Some(idle)) if idle >= options.idle_timeout => {
                    due = Due::End;
                    connection.as_mut().graceful_shutdown();
                    options.header_timeout
                }
                (Due::Idle, idle) => options.idle_timeout - idle.unwrap_or_default(),
                // A request raced with the shutdown.
                (Due::End, None) => options.header_timeout,
                (Due::End, Some(_)) => return Why::Idle,
            },
        };
        timer.as_mut().reset(Instant::now() + wait);
    }
}
