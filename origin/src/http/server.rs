//! The HTTP listener: accepts connections and enforces their limits and timeouts.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headwater_live::listen;
use headwater_live::slots::{Idle, Open, Slots};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use hyper_util::server::conn::auto;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::direct::Ended;
use super::service::{CloseCause, HEADER_BYTES_MAX, ServerContext, ShutdownSignal};
pub use super::service::{HttpOptions, Local, Peer, Service};
use super::{direct, early_errors, hyper_connection};

/// Concurrent streams per HTTP/2 connection. A player uses about ten; a shared proxy opens more
/// connections.
const H2_STREAMS_MAX: u32 = 256;
/// hyper's send buffer per HTTP/2 stream.
const H2_QUEUE_BYTES: usize = 64 << 10;
/// Keepalive pings on idle HTTP/2 connections.
const H2_PING_INTERVAL: Duration = Duration::from_secs(20);
const H2_PING_TIMEOUT: Duration = Duration::from_secs(20);
/// Extra loopback connections beyond the limit, so that the operator can reach a full node.
const LOOPBACK_RESERVE: usize = 8;
/// Grace period before an idle connection may be evicted, so that polling players keep theirs.
const IDLE_GRACE: Duration = Duration::from_secs(10);

/// Pause after a failed accept, while closing connections free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// One in this many consecutive accept failures is logged.
const ACCEPT_FAILURES_PER_LOG: u64 = 200;

/// A bound listener.
pub struct HttpServer {
    listener: TcpListener,
    options: HttpOptions,
}

impl HttpServer {
    /// Binds the listener.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub fn bind(options: HttpOptions) -> io::Result<Self> {
        Ok(Self { listener: listen::tcp(options.listen)?, options })
    }

    /// The bound address.
    ///
    /// # Errors
    /// The operating system does not report it.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves until `drain`, then stops accepting and lets requests in flight finish. `force`
    /// closes the remaining connections.
    pub async fn run<S: Service>(
        self,
        service: Arc<S>,
        drain: CancellationToken,
        force: CancellationToken,
    ) {
        let mut slots = Slots::new("http", self.options.connections, IDLE_GRACE);
        let shutdown = Arc::new(ShutdownSignal::default());
        let mut tasks = JoinSet::new();
        let builder = Arc::new(self.builder());
        let mut failures = 0_u64;
        loop {
            let accepted = tokio::select! {
                () = drain.cancelled() => break,
                Some(finished) = tasks.join_next_with_id() => {
                    slots.remove(finished.map_or_else(|error| error.id(), |(id, ())| id));
                    continue;
                }
                accepted = self.listener.accept() => accepted,
            };
            let (stream, peer) = match accepted {
                Ok((stream, peer)) => (stream, listen::unmapped(peer)),
                Err(error) => {
                    if failures.is_multiple_of(ACCEPT_FAILURES_PER_LOG) {
                        tracing::warn!(%error, failures, "cannot accept an HTTP connection");
                    }
                    failures += 1;
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            failures = 0;
            let spare = if peer.ip().is_loopback() { LOOPBACK_RESERVE } else { 0 };
            if !slots.has_room(spare) {
                refuse(&stream);
                continue;
            }
            let idle = Idle::new();
            let connection = Connection {
                builder: Arc::clone(&builder),
                service: Arc::clone(&service),
                shutdown: Arc::clone(&shutdown),
                peer,
                idle: idle.clone(),
                options: self.options,
            };
            slots.insert(peer, idle, tasks.spawn(connection.serve(stream)));
        }
        drop(self.listener);
        shutdown.begin();
        let ended = async { while tasks.join_next().await.is_some() {} };
        tokio::select! {
            () = ended => {}
            () = force.cancelled() => {}
        }
        tasks.shutdown().await;
    }

    fn builder(&self) -> auto::Builder<TokioExecutor> {
        let mut builder = auto::Builder::new(TokioExecutor::new());
        builder
            .http1()
            .timer(TokioTimer::new())
            // `hyper_connection` closes idle connections before this fires.
            .header_read_timeout(self.options.idle_timeout + self.options.header_timeout)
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
}

/// Sends 503 in one non-blocking write.
fn refuse(stream: &TcpStream) {
    metrics::counter!("headwater_http_connections_refused_total").increment(1);
    if let Err(error) = SockRef::from(stream).send(&early_errors::full()) {
        tracing::debug!(%error, "cannot send 503 to a refused HTTP client");
    }
}

struct Connection<S> {
    builder: Arc<auto::Builder<TokioExecutor>>,
    service: Arc<S>,
    shutdown: Arc<ShutdownSignal>,
    peer: SocketAddr,
    idle: Idle,
    options: HttpOptions,
}

impl<S: Service> Connection<S> {
    /// Serves on the direct path until a request is not plain, then with hyper.
    async fn serve(self, stream: TcpStream) {
        let (peer, options) = (self.peer, self.options);
        let user_timeout = SockRef::from(&stream).set_tcp_user_timeout(Some(options.write_timeout));
        if let Err(error) = stream.set_nodelay(true).and(user_timeout) {
            tracing::debug!(%error, "cannot set TCP_NODELAY or TCP_USER_TIMEOUT");
        }
        let _open = Open::new(metrics::gauge!("headwater_http_connections"));
        let context = || ServerContext {
            service: &self.service,
            options: &self.options,
            shutdown: &self.shutdown,
            idle: &self.idle,
        };
        let cause = match direct::serve(stream, peer, context()).await {
            // Boxed: hyper's state takes several KiB, and most connections never need it.
            Ended::Hyper(stream, unread) => {
                Box::pin(hyper_connection::serve(stream, unread, peer, &self.builder, context()))
                    .await
            }
            Ended::Closed(cause) => cause,
        };
        match cause {
            CloseCause::Normal => {}
            CloseCause::HeaderTimeout => {
                metrics::counter!("headwater_http_header_timeouts_total").increment(1);
                tracing::debug!(%peer, "HTTP request header timed out");
            }
            CloseCause::WriteTimeout => {
                metrics::counter!("headwater_http_write_timeouts_total").increment(1);
                tracing::debug!(%peer, "HTTP response write timed out");
            }
            CloseCause::IdleTimeout => {
                metrics::counter!("headwater_http_idle_timeouts_total").increment(1);
                tracing::debug!(%peer, "idle HTTP connection timed out");
            }
            CloseCause::Failed(error) => tracing::debug!(%peer, %error, "HTTP connection failed"),
        }
    }
}
