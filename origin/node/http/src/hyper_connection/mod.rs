//! Serves a connection with hyper after the direct path has handed it over.
//!
//! One task runs the protocol, the requests and the deadlines. In each turn it reads, answers all
//! that it can, and then writes once.

mod body;
mod cork;
mod deadlines;
mod streams;
#[cfg(test)]
mod tests;
mod wakeups;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode, Version};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::io::AsyncRead;

use self::body::ResponseBody;
pub(crate) use self::cork::Records;
use self::cork::{Cork, Corkable, corkable};
use self::deadlines::{Deadlines, Ending};
use self::streams::{Spawner, Streams};
use self::wakeups::{Part, Wakeups};
use crate::early_errors::ErrorRewriter;
use crate::idle::Requests;
use crate::service::{CloseCause, Content, Ends, HEADER_BYTES_MAX, ServerContext, Service};
use crate::stall::Bodies;

/// Concurrent streams per HTTP/2 connection. A player uses about ten; a shared proxy opens more
/// connections.
const H2_STREAMS_MAX: u32 = 256;
/// hyper's send buffer per HTTP/2 stream.
const H2_QUEUE_BYTES: usize = 64 << 10;
/// Keepalive pings on idle HTTP/2 connections.
const H2_PING_INTERVAL: Duration = Duration::from_secs(20);
const H2_PING_TIMEOUT: Duration = Duration::from_secs(20);
/// How often the parts of a connection may wake each other before other connections get a turn.
const ROUNDS_MAX: usize = 8;

/// Serves a connection until it closes. `unread` was already read from the socket.
pub(crate) async fn serve<S: Service>(
    stream: impl AsyncRead + Records + Send + 'static,
    unread: Bytes,
    ends: Ends,
    server: ServerContext<'_, S>,
) -> CloseCause {
    let (stream, cork) = corkable(stream);
    let mut socket =
        ErrorRewriter::new(TokioIo::new(stream), unread, HEADER_BYTES_MAX, server.idle.clone());
    let (closed, shutdown) = (socket.closed(), server.shutdown);
    // Boxed, so that an upgraded connection does not keep the memory of hyper's state.
    let cause = Box::pin(serve_requests(socket, cork, ends, server)).await;
    // After an upgrade another task has the socket, but this one has its slot.
    tokio::select! {
        biased;
        () = closed => {}
        () = shutdown.begun() => {}
    }
    cause
}

fn builder(spawner: Spawner) -> auto::Builder<Spawner> {
    let mut builder = auto::Builder::new(spawner);
    builder
        .http1()
        // `Deadlines` closes a connection whose next request does not arrive.
        .header_read_timeout(None)
        .max_buf_size(HEADER_BYTES_MAX as usize)
        .half_close(false);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(H2_STREAMS_MAX)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_send_buf_size(H2_QUEUE_BYTES)
        .keep_alive_interval(H2_PING_INTERVAL)
        .keep_alive_timeout(H2_PING_TIMEOUT);
    builder
}

/// Serves requests until the connection closes or is upgraded.
async fn serve_requests<S: Service, T: AsyncRead + Records + Send + 'static>(
    socket: ErrorRewriter<TokioIo<Corkable<T>>>,
    cork: Cork<T>,
    ends: Ends,
    server: ServerContext<'_, S>,
) -> CloseCause {
    let requests = Arc::new(Requests::new(server.idle.clone()));
    let bodies = Arc::new(Bodies::new(server.options.write_timeout));
    let handler = hyper::service::service_fn(|request: Request<Incoming>| {
        let (in_flight, is_http2) = (requests.begin(), request.version() == Version::HTTP_2);
        let (service, bodies) = (Arc::clone(server.service), Arc::clone(&bodies));
        // Boxed at once: hyper would move its few kilobytes several times.
        Box::pin(async move {
            let answer = service.call_at(request, ends).await;
            if answer.status() == StatusCode::SWITCHING_PROTOCOLS {
                in_flight.never_end();
            }
            Ok::<_, !>(answer.map(|content| match content {
                Content::Media(body) if is_http2 => {
                    ResponseBody::media(body.rope().clone(), bodies.guard(in_flight))
                }
                other => ResponseBody::Other(bodies.watch(other.into(), in_flight)),
            }))
        })
    });
    let (mut streams, wakeups) = (Streams::default(), Wakeups::new());
    let builder = builder(streams.spawner());
    let mut connection = pin!(builder.serve_connection_with_upgrades(socket, handler));
    let mut deadlines = Deadlines::new(server.options, server.shutdown, &requests, &bodies);
    let mut is_http2 = false;
    std::future::poll_fn(|task| {
        let mut protocol = wakeups.context(Part::Protocol);
        for woken in std::iter::from_fn(|| wakeups.take()).take(ROUNDS_MAX) {
            // Also before a shutdown: hyper discards requests that it has not parsed yet.
            if (woken.has(Part::Protocol) || woken.has(Part::Deadlines))
                && let Poll::Ready(ended) = connection.as_mut().poll(&mut protocol)
            {
                let failed = |error| CloseCause::Failed(io::Error::other(error));
                return Poll::Ready(ended.map_or_else(failed, |()| deadlines.close_cause()));
            }
            let has_new = streams.accept_new();
            if has_new && !std::mem::replace(&mut is_http2, true) {
                cork.begin();
            }
            if has_new || woken.has(Part::Streams) {
                streams.poll(&mut wakeups.context(Part::Streams));
            }
            while woken.has(Part::Deadlines)
                && let Poll::Ready(ending) = deadlines.poll(&mut wakeups.context(Part::Deadlines))
            {
                match ending {
                    Ending::Graceful => connection.as_mut().graceful_shutdown(),
                    Ending::Abrupt(cause) => return Poll::Ready(cause),
                }
                protocol.waker().wake_by_ref();
            }
        }
        if is_http2 && let Poll::Ready(Err(error)) = cork.poll_send(&mut protocol) {
            return Poll::Ready(error.into());
        }
        wakeups.end_turn(task.waker());
        Poll::Pending
    })
    .await
}
