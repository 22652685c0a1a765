//! The HTTP listener: accepts connections and enforces their limits and timeouts.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use headwater_hls::service::{Reply, Seat};
use headwater_live::listen;
use headwater_live::slots::{Idle, Open, Places};
use http::{Request, Response};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use hyper_util::server::conn::auto;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::direct::{Closing, Ended, Terms, Why};
use super::{direct, library, refusal};

/// Concurrent streams per HTTP/2 connection. A player uses about ten; a shared proxy opens more
/// connections.
const H2_STREAMS_MAX: u32 = 256;
/// hyper's send buffer per HTTP/2 stream.
const H2_QUEUE_BYTES: usize = 64 << 10;
/// Maximum request header size. Enough for long tokens and the cookies of other services on the
/// host.
pub(super) const HEADER_BYTES_MAX: u32 = 32 << 10;
/// Maximum number of header fields. hyper has this limit for HTTP/1 but none for HTTP/2, where a
/// one-byte field can expand to a hundred bytes in memory.
pub(super) const HEADER_FIELDS_MAX: usize = 100;
/// Keepalive pings on idle HTTP/2 connections.
const H2_PING_INTERVAL: Duration = Duration::from_secs(20);
const H2_PING_TIMEOUT: Duration = Duration::from_secs(20);
/// Extra loopback connections beyond the limit, so that the operator can reach a full node.
const OWN_CONNECTIONS: usize = 8;
/// Grace period before an idle connection may be evicted, so that polling players keep theirs.
const IDLE_KEPT: Duration = Duration::from_secs(10);

/// Pause after a failed accept, while closing connections free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// One in this many consecutive accept failures is logged.
const ACCEPT_FAILURES_A_LINE: u64 = 200;

/// Listener options.
#[derive(Clone, Copy, Debug)]
pub struct HttpOptions {
    /// TCP address and port (`[http] listen`).
    pub listen: SocketAddr,
    /// Maximum open connections (`[limits] http_connections`). A further one evicts a long-idle
    /// connection, or gets 503.
    pub connections: usize,
    /// Maximum time from accept to the first complete request header (`[limits]
    /// http_header_timeout`).
    pub header_timeout: Duration,
    /// Maximum time a client may read nothing of a response (`[limits] http_write_timeout`).
    pub write_timeout: Duration,
    /// Maximum time between requests (`[limits] http_idle_timeout`).
    pub idle_timeout: Duration,
}

/// Request extension: the client's address.
#[derive(Clone, Copy, Debug)]
pub struct Peer(pub SocketAddr);

/// Request extension: the local address that the client connected to. Absent on the direct path.
#[derive(Clone, Copy, Debug)]
pub struct Local(pub SocketAddr);

/// Handles requests for all connections.
pub trait Service: Send + Sync + 'static {
    /// Whether plain requests for `path` use the direct path ([`Self::answer`]).
    fn takes(&self, path: &str) -> bool;

    /// Handles a request on the direct path. Dropping the future cancels it.
    fn answer(&self, request: &Request<()>, peer: SocketAddr)
    -> impl Future<Output = Reply> + Send;

    /// Queues the request in `seat` for a response shared with other waiting requests, and returns
    /// its timeout. `None` if [`Self::answer`] should handle it.
    fn park(&self, request: &Request<()>, peer: SocketAddr, seat: &Arc<Seat>) -> Option<Duration> {
        let _ = (request, peer, seat);
        None
    }

    /// The response to a queued request that timed out.
    fn late(&self) -> Reply;

    /// Handles any other request. It carries the [`Peer`] extension.
    fn call(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> impl Future<Output = Response<Body>> + Send;
}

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
        let mut places = Places::new("http", self.options.connections, IDLE_KEPT);
        let closing = Arc::new(Closing::default());
        let mut tasks = JoinSet::new();
        let builder = Arc::new(self.builder());
        let mut failures = 0_u64;
        loop {
            let accepted = tokio::select! {
                () = drain.cancelled() => break,
                Some(over) = tasks.join_next_with_id() => {
                    places.leave(over.map_or_else(|error| error.id(), |(id, ())| id));
                    continue;
                }
                accepted = self.listener.accept() => accepted,
            };
            let (stream, peer) = match accepted {
                Ok((stream, peer)) => (stream, listen::unmapped(peer)),
                Err(error) => {
                    if failures.is_multiple_of(ACCEPT_FAILURES_A_LINE) {
                        tracing::warn!(%error, failures, "cannot accept an HTTP connection");
                    }
                    failures += 1;
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            failures = 0;
            let spare = if peer.ip().is_loopback() { OWN_CONNECTIONS } else { 0 };
            if !places.has_room(spare) {
                refuse(&stream);
                continue;
            }
            let idle = Idle::new();
            let connection = Connection {
                builder: Arc::clone(&builder),
                service: Arc::clone(&service),
                closing: Arc::clone(&closing),
                peer,
                idle: idle.clone(),
                options: self.options,
            };
            places.take(peer, idle, tasks.spawn(connection.serve(stream)));
        }
        drop(self.listener);
        closing.begin();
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
            // `library` closes idle connections before this fires.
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
    if let Err(error) = SockRef::from(stream).send(&refusal::full()) {
        tracing::debug!(%error, "the refused HTTP client is gone already");
    }
}

struct Connection<S> {
    builder: Arc<auto::Builder<TokioExecutor>>,
    service: Arc<S>,
    closing: Arc<Closing>,
    peer: SocketAddr,
    idle: Idle,
    options: HttpOptions,
}

impl<S: Service> Connection<S> {
    /// Serves on the direct path until a request is not plain, then with hyper.
    async fn serve(self, stream: TcpStream) {
        let (peer, options) = (self.peer, self.options);
        let unread = SockRef::from(&stream).set_tcp_user_timeout(Some(options.write_timeout));
        if let Err(error) = stream.set_nodelay(true).and(unread) {
            tracing::debug!(%error, "cannot set TCP_NODELAY or TCP_USER_TIMEOUT");
        }
        let _open = Open::new(metrics::gauge!("headwater_http_connections"));
        let terms = Terms {
            service: &*self.service,
            header_timeout: options.header_timeout,
            idle_timeout: options.idle_timeout,
            write_timeout: options.write_timeout,
            closing: &self.closing,
            idle: &self.idle,
        };
        let ended = direct::serve(stream, peer, terms).await;
        let why = match ended {
            // Boxed: hyper's state takes several KiB, and most connections never need it.
            Ended::Library(stream, unread) => {
                let terms = library::Terms {
                    builder: &self.builder,
                    service: &self.service,
                    options,
                    closing: &self.closing,
                    idle: &self.idle,
                };
                Box::pin(library::serve(stream, unread, peer, terms)).await
            }
            Ended::Closed(why) => why,
        };
        match why {
            Why::Wanted => {}
            Why::Silent => {
                metrics::counter!("headwater_http_header_timeouts_total").increment(1);
                tracing::debug!(%peer, "no request within the time for its header");
            }
            Why::Stalled => {
                metrics::counter!("headwater_http_write_timeouts_total").increment(1);
                tracing::debug!(%peer, "an answer was not taken in time");
            }
            Why::Idle => {
                metrics::counter!("headwater_http_idle_timeouts_total").increment(1);
                tracing::debug!(%peer, "no request for too long");
            }
            Why::Failed(error) => tracing::debug!(%peer, %error, "HTTP connection failed"),
        }
    }
}
