//! What the listener and both connection drivers share: the [`Service`] trait, limits and shutdown.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use futures_util::FutureExt as _;
use headwater_hls::service::{HlsBody, Reply, SharedWriter};
use headwater_live::slots::Idle;
use http::{Request, Response};
use hyper::body::Incoming;
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};

/// Maximum request header size. Enough for long tokens and the cookies of other services on the
/// host.
pub(crate) const HEADER_BYTES_MAX: u32 = 32 << 10;
/// Maximum number of header fields. hyper has this limit for HTTP/1 but none for HTTP/2, where a
/// one-byte field can expand to a hundred bytes in memory.
pub(crate) const HEADER_FIELDS_MAX: usize = 100;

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

/// Request extension: it came to the HTTPS listener.
#[derive(Clone, Copy, Debug)]
pub struct Tls;

/// Both ends of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Ends {
    /// The client's address.
    pub peer: SocketAddr,
    /// Absent if the system does not tell it.
    pub local: Option<Local>,
}

impl Ends {
    /// Gives a request its [`Peer`] and [`Local`] extensions.
    pub fn add_to<B>(self, request: &mut Request<B>) {
        request.extensions_mut().insert(Peer(self.peer));
        if let Some(local) = self.local {
            request.extensions_mut().insert(local);
        }
    }
}

/// The body of a response.
#[derive(Debug)]
pub enum Content {
    /// Shared bytes, which HTTP/2 sends in fewer frames than they have pieces.
    Media(HlsBody),
    /// Anything else.
    Other(Body),
}

impl From<Content> for Body {
    fn from(content: Content) -> Self {
        match content {
            Content::Media(body) => Self::new(body),
            Content::Other(body) => body,
        }
    }
}

/// Handles requests for all connections.
pub trait Service: Send + Sync + 'static {
    /// Whether plain requests for `path` use the direct path ([`Self::answer`]).
    fn takes(&self, path: &str) -> bool;

    /// Handles a request on the direct path. Dropping the future cancels it.
    fn answer(&self, request: &Request<()>, peer: SocketAddr)
    -> impl Future<Output = Reply> + Send;

    /// Queues the request in `writer` for a response shared with other waiting requests, and returns
    /// its timeout. `None` if [`Self::answer`] should handle it.
    fn park(
        &self,
        request: &Request<()>,
        peer: SocketAddr,
        writer: &Arc<SharedWriter>,
    ) -> Option<Duration> {
        let _ = (request, peer, writer);
        None
    }

    /// The response to a queued request that timed out.
    fn late(&self) -> Reply;

    /// Handles any other request. It carries the [`Peer`] extension.
    fn call(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> impl Future<Output = Response<Body>> + Send;

    /// Like [`Self::call`], for a service that answers some requests without extensions.
    #[doc(hidden)]
    fn call_at(
        self: Arc<Self>,
        mut request: Request<Incoming>,
        ends: Ends,
    ) -> impl Future<Output = Response<Content>> + Send {
        ends.add_to(&mut request);
        self.call(request).map(|response| response.map(Content::Other))
    }
}

/// Server state that a connection driver borrows.
pub(crate) struct ServerContext<'a, S> {
    pub(crate) service: &'a Arc<S>,
    pub(crate) options: &'a HttpOptions,
    pub(crate) shutdown: &'a ShutdownSignal,
    /// Set while the connection has no request in flight.
    pub(crate) idle: &'a Idle,
}

/// Tells connections to close between requests. Each registers its waker once and afterwards only
/// checks the flag.
#[derive(Default)]
pub(crate) struct ShutdownSignal {
    now: AtomicBool,
    wake: CancellationToken,
}

impl ShutdownSignal {
    /// Stops connections from waiting for further requests.
    pub(crate) fn begin(&self) {
        self.now.store(true, Ordering::Release);
        self.wake.cancel();
    }

    /// Resolves once [`Self::begin`] was called.
    pub(crate) fn begun(&self) -> WaitForCancellationFuture<'_> {
        self.wake.cancelled()
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.now.load(Ordering::Acquire)
    }
}

/// Why a connection closed.
#[derive(Debug)]
pub(crate) enum CloseCause {
    /// The client closed it or asked to, or the node is draining.
    Normal,
    /// The first request did not arrive in time.
    HeaderTimeout,
    /// The client did not read a response in time.
    WriteTimeout,
    /// No further request arrived in time.
    IdleTimeout,
    /// The socket failed.
    Failed(io::Error),
}

impl From<io::Error> for CloseCause {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}
