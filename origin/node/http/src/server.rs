//! The HTTP listener: accepts connections and enforces their limits and timeouts.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headwater_access::Access;
use headwater_live::listen;
use headwater_live::proxy_protocol::Arrivals;
use headwater_live::share::ClientShare;
use headwater_live::slots::{Idle, Open, Slots};
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::CancellationToken;

pub use super::service::{HttpOptions, Local, Peer, Service};
use crate::direct::{BodyFiles, Ended};
use crate::guest::Guest;
use crate::service::{CloseCause, Ends, ServerContext, ShutdownSignal};
use crate::socket::Socket;
use crate::{direct, early_errors, hyper_connection, tls};

/// Files of popular segments, if descriptors are plentiful.
pub const SEGMENT_FILES_MAX: usize = 64;

/// This machine's connections beyond the limit, so that the operator can reach a full node.
pub(crate) const OPERATOR_RESERVE: usize = 8;
/// Grace period before an idle connection may be evicted, so that polling players keep theirs.
const IDLE_GRACE: Duration = Duration::from_secs(10);

/// Pause after a failed accept, while closing connections free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// One in this many consecutive accept failures is logged.
const ACCEPT_FAILURES_PER_LOG: u64 = 200;

/// The limits that a node sets besides [`HttpOptions`], whose fields are fixed.
pub struct HttpLimits {
    /// The part of the connections that one address may hold.
    pub share: ClientShare,
    /// Maximum temporary files of popular segments.
    pub segment_files: usize,
}

/// A bound listener.
pub struct HttpServer {
    listener: TcpListener,
    options: HttpOptions,
    limits: HttpLimits,
    tls: Option<(Arc<ServerConfig>, Access)>,
    guest: Option<Arc<dyn Guest>>,
    occupancy: Occupancy,
}

/// How many of a listener's connections are in use.
#[derive(Clone)]
pub struct Occupancy {
    open: Arc<AtomicUsize>,
    max: usize,
}

impl Occupancy {
    /// From 0 to 1.
    pub fn share(&self) -> f64 {
        self.open.load(Ordering::Relaxed) as f64 / self.max.max(1) as f64
    }
}

impl HttpServer {
    /// Binds the listener.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub fn bind(options: HttpOptions) -> io::Result<Self> {
        let limits = HttpLimits { share: ClientShare::whole(), segment_files: SEGMENT_FILES_MAX };
        let occupancy = Occupancy { open: Arc::default(), max: options.connections };
        let listener = listen::tcp(options.listen)?;
        Ok(Self { listener, options, limits, tls: None, guest: None, occupancy })
    }

    #[doc(hidden)]
    #[must_use]
    pub fn occupancy(&self) -> Occupancy {
        self.occupancy.clone()
    }

    #[doc(hidden)]
    #[must_use]
    pub fn with_limits(self, limits: HttpLimits) -> Self {
        Self { limits, ..self }
    }

    /// Serves HTTPS. `access` limits each client's handshakes.
    #[doc(hidden)]
    #[must_use]
    pub fn with_tls(self, config: Arc<ServerConfig>, access: Access) -> Self {
        Self { tls: Some((config, access)), ..self }
    }

    /// Shares the HTTPS port with WebRTC.
    #[doc(hidden)]
    #[must_use]
    pub fn with_guest(self, guest: Option<Arc<dyn Guest>>) -> Self {
        Self { guest, ..self }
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
        let mut slots = Slots::new(
            if self.tls.is_some() { "https" } else { "http" },
            self.options.connections,
            IDLE_GRACE,
        );
        let shutdown = Arc::new(ShutdownSignal::default());
        let mut tasks = JoinSet::new();
        let files = BodyFiles::new(self.limits.segment_files);
        let (mut arrivals, mut failures) = (Arrivals::default(), 0_u64);
        loop {
            self.occupancy.open.store(tasks.len(), Ordering::Relaxed);
            let may_accept = slots.may_accept(tasks.len());
            let accepted = tokio::select! {
                // Closed connections free their slots first.
                biased;
                () = drain.cancelled() => break,
                Some(finished) = tasks.join_next_with_id() => {
                    slots.remove(finished.map_or_else(|error| error.id(), |(id, ())| id));
                    continue;
                }
                accepted = arrivals.accept(&self.listener, self.limits.share.access()), if may_accept => accepted,
            };
            let (stream, peer) = match accepted {
                Ok(accepted) => accepted,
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
            if !self.admit(&stream, peer, &mut slots) {
                continue;
            }
            let idle = Idle::new();
            let connection = Connection {
                service: Arc::clone(&service),
                shutdown: Arc::clone(&shutdown),
                files: Arc::clone(&files),
                peer,
                idle: idle.clone(),
                options: self.options,
                tls: self.tls.as_ref().map(|(config, _)| Arc::clone(config)),
                guest: self.guest.clone(),
            };
            slots.insert(peer, idle, tasks.spawn(connection.serve(stream)));
        }
        drop((self.listener, arrivals));
        shutdown.begin();
        let ended = async { while tasks.join_next().await.is_some() {} };
        tokio::select! {
            () = ended => {}
            () = force.cancelled() => {}
        }
        tasks.shutdown().await;
    }

    /// Whether a new connection gets a slot.
    fn admit(&self, stream: &TcpStream, peer: SocketAddr, slots: &mut Slots) -> bool {
        if let Some((_, access)) = &self.tls
            && access.count_handshake(peer.ip()).is_err()
        {
            return false;
        }
        let share = &self.limits.share;
        let spare = if share.is_own(peer.ip()) { OPERATOR_RESERVE } else { 0 };
        let response = if !slots.is_within_share(peer, share) {
            early_errors::share_used()
        } else if !slots.has_room(spare) {
            early_errors::full()
        } else {
            return true;
        };
        metrics::counter!("headwater_http_connections_refused_total").increment(1);
        // One non-blocking write, unless that would take a TLS handshake.
        if self.tls.is_none()
            && let Err(error) = SockRef::from(stream).send(&response)
        {
            tracing::debug!(%error, "cannot send 503 to a refused HTTP client");
        }
        false
    }
}

struct Connection<S> {
    service: Arc<S>,
    shutdown: Arc<ShutdownSignal>,
    files: Arc<BodyFiles>,
    peer: SocketAddr,
    idle: Idle,
    options: HttpOptions,
    tls: Option<Arc<ServerConfig>>,
    guest: Option<Arc<dyn Guest>>,
}

impl<S: Service> Connection<S> {
    fn context(&self) -> ServerContext<'_, S> {
        let Self { service, options, shutdown, idle, .. } = self;
        ServerContext { service, options, shutdown, idle }
    }

    /// Serves on the direct path until a request is not plain, then with hyper.
    async fn serve_requests(&self, socket: Socket) -> CloseCause {
        match direct::serve(socket, self.peer, self.context(), &self.files).await {
            Ended::Hyper(socket, unread) => {
                let ends = Ends { peer: self.peer, local: socket.tcp.local_addr().map(Local).ok() };
                // Boxed: most connections by HTTP/1.1 never need it.
                Box::pin(hyper_connection::serve(socket, unread, ends, self.context())).await
            }
            Ended::Closed(cause) => cause,
        }
    }

    /// Makes the TLS handshake. The error says why there is nothing to serve.
    async fn accept_tls(
        &self,
        config: Arc<ServerConfig>,
        stream: TcpStream,
    ) -> Result<Socket, CloseCause> {
        let handshake = tls::accept(config, stream, self.guest.as_deref());
        let handshake = tokio::time::timeout(self.options.header_timeout, handshake);
        let handshake = tokio::select! {
            handshake = handshake => handshake,
            () = self.shutdown.begun() => return Err(CloseCause::Normal),
        };
        match handshake {
            Ok(Ok(stream)) => stream.map(Socket::from).ok_or(CloseCause::Normal),
            Ok(Err(error)) => {
                metrics::counter!("headwater_tls_handshake_failures_total", "protocol" => "https")
                    .increment(1);
                Err(CloseCause::Failed(error))
            }
            Err(_) => Err(CloseCause::HeaderTimeout),
        }
    }

    async fn serve(self, stream: TcpStream) {
        let (peer, options) = (self.peer, self.options);
        let user_timeout = headwater_system::end_when_stalled(&stream, options.write_timeout);
        if let Err(error) = stream.set_nodelay(true).and(user_timeout) {
            tracing::debug!(%error, "cannot set TCP_NODELAY or TCP_USER_TIMEOUT");
        }
        let _open = Open::new(metrics::gauge!("headwater_http_connections"));
        let socket = match self.tls.clone() {
            Some(config) => Box::pin(self.accept_tls(config, stream)).await,
            None => Ok(Socket { tcp: stream, tls: None }),
        };
        let cause = match socket {
            Ok(socket) => self.serve_requests(socket).await,
            Err(cause) => cause,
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
