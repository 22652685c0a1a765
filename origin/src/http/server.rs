//! The HTTP listener: connections in, requests to the service, bounded in number and in time.
//! A driver file.
//!
//! Not here: what a request gets (`routes`), how requests for media are read (`direct`), the other
//! requests' connections (`library`).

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

/// Streams of one HTTP/2 connection at a time. A player uses about ten; a shared proxy opens
/// further connections.
const H2_STREAMS_MAX: u32 = 256;
/// Bytes of an answer that the library takes into its own queue at a time.
const H2_QUEUE_BYTES: usize = 64 << 10;
/// Bytes of a request's header. Enough for long tokens and cookies of other services on the host.
pub(super) const HEADER_BYTES_MAX: u32 = 32 << 10;
/// And the most fields in it. The library has the same bound for HTTP/1, and none for HTTP/2, where a field
/// may come as one byte and take a hundred here.
pub(super) const HEADER_FIELDS_MAX: usize = 100;
/// How often an idle HTTP/2 connection is pinged, and how long an answer may take.
const H2_PING_INTERVAL: Duration = Duration::from_secs(20);
const H2_PING_TIMEOUT: Duration = Duration::from_secs(20);
/// Connections of this machine beyond the limit: when players have taken all, its operator can still ask the
/// node what it does, and tell it what to do.
const OWN_CONNECTIONS: usize = 8;
/// So long nobody else gets the place of one that has no request under way: players that poll keep theirs.
const IDLE_KEPT: Duration = Duration::from_secs(10);

/// Pause after a failed accept: descriptors come back as connections end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Failures in a row that make one line of the log.
const ACCEPT_FAILURES_A_LINE: u64 = 200;

/// Options of the listener.
#[derive(Clone, Copy, Debug)]
pub struct HttpOptions {
    /// TCP address and port (`[http] listen`).
    pub listen: SocketAddr,
    /// Open connections (`[limits] http_connections`). Further ones get the place of one that is idle for
    /// long, else 503.
    pub connections: usize,
    /// How long the first request's header may take, from the connection's start
    /// (`[limits] http_header_timeout`).
    pub header_timeout: Duration,
    /// How long a client may take nothing of an answer (`[limits] http_write_timeout`).
    pub write_timeout: Duration,
    /// How long a connection may be without a further request (`[limits] http_idle_timeout`).
    pub idle_timeout: Duration,
}

/// The client's address, as an extension of every request.
#[derive(Clone, Copy, Debug)]
pub struct Peer(pub SocketAddr);

/// The address at which the client reached the node, as an extension of requests that the library reads.
#[derive(Clone, Copy, Debug)]
pub struct Local(pub SocketAddr);

/// Answers requests. Shared by all connections.
pub trait Service: Send + Sync + 'static {
    /// Whether `answer` is to be asked, where a request is plain enough for the direct path.
    fn takes(&self, path: &str) -> bool;

    /// Answers a request of the direct path. Dropping the future gives up waiting.
    fn answer(&self, request: &Request<()>, peer: SocketAddr)
    -> impl Future<Output = Reply> + Send;

    /// Lets the request wait in `seat` with others who wait for the same, so long at most; none
    /// where [`Self::answer`] is to be asked.
    fn park(&self, request: &Request<()>, peer: SocketAddr, seat: &Arc<Seat>) -> Option<Duration> {
        let _ = (request, peer, seat);
        None
    }

    /// The answer to a request that has waited in vain for so long.
    fn late(&self) -> Reply;

    /// Answers one request, which bears [`Peer`] as an extension.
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
    /// Binds.
    ///
    /// # Errors
    /// The address cannot be had.
    pub fn bind(options: HttpOptions) -> io::Result<Self> {
        Ok(Self { listener: listen::tcp(options.listen)?, options })
    }

    /// Where it listens.
    ///
    /// # Errors
    /// The system does not say.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves until `drain`; then takes no connection, lets requests under way finish, and closes
    /// what is left when `force` comes.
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
        // Whatever has not ended is dropped where it stands.
        tasks.shutdown().await;
    }

    fn builder(&self) -> auto::Builder<TokioExecutor> {
        let mut builder = auto::Builder::new(TokioExecutor::new());
        builder
            .http1()
            .timer(TokioTimer::new())
            // Where there is no request at all, `library` closes the connection before that.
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

/// Answers 503 with one write, without waiting, and leaves the connection to be closed.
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
    /// Serves a connection to its end: by the direct path until something comes that is not
    /// plain, and by the library from there on.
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
            // The library's state is some KiB, which most connections do without.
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
