//! The QUIC endpoint between nodes: mutual TLS, with five protocols selected by ALPN.
//!
//! | ALPN | carries | open to |
//! | --- | --- | --- |
//! | `headwater-raft/1` | Raft's requests (`transport`) | origins |
//! | `headwater-control/1` | proposals, progress, status, life cycle (`control`) | members |
//! | `headwater-relay/1` | media between nodes (`headwater-relay`) | members |
//! | `headwater-transcode/1` | video to a node that transcodes it, and back | members |
//! | `headwater-join/1` | join requests (`control::join`) | any client with a token |
//!
//! A connection is handed out only after the peer's certificate is verified and `Admit` accepts it.
//! Until then the peer may send 64 KiB, and the number of such connections is limited.

mod accept;
mod congestion;
mod refused;
#[cfg(test)]
mod tests;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use headwater_system::buffers;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{
    ConnectionError, EndpointConfig, IdleTimeout, MtuDiscoveryConfig, TransportConfig, VarInt,
};
use quinn_proto::RandomConnectionIdGenerator;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::sync::mpsc;

use self::congestion::LiveConfig;
pub use refused::Refused;

use crate::id::NodeId;
use crate::identity::{
    Identity, IdentityError, JoinToken, Refusal, Subject, client_config, failed,
    join_client_config, peer_of, server_config,
};

/// A connection's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Alpn {
    /// Raft's requests.
    Raft,
    /// Requests between nodes.
    Control,
    /// Media.
    Relay,
    /// Join requests.
    Join,
}

impl Alpn {
    /// All protocols.
    pub const ALL: [Alpn; 4] = [Alpn::Raft, Alpn::Control, Alpn::Relay, Alpn::Join];

    /// The ALPN identifier. The relay's equals `wire::ALPN` in `headwater-relay`.
    pub const fn name(self) -> &'static str {
        match self {
            Alpn::Raft => "headwater-raft/1",
            Alpn::Control => "headwater-control/1",
            Alpn::Relay => "headwater-relay/1",
            Alpn::Join => "headwater-join/1",
        }
    }

    fn read(bytes: &[u8]) -> Option<Alpn> {
        let known = Alpn::ALL.into_iter().find(|alpn| alpn.name().as_bytes() == bytes);
        known.or((bytes == TRANSCODE_ALPN).then_some(Alpn::Relay))
    }
}

/// It is admitted like [`Alpn::Relay`], and has a queue of its own.
pub(crate) const TRANSCODE_ALPN: &[u8] = b"headwater-transcode/1";

/// Decides whether to admit a node with a valid certificate.
pub trait Admit: Send + Sync + 'static {
    /// Admits or refuses the node for this protocol.
    fn admit(&self, subject: &Subject, alpn: Alpn) -> Result<(), Refusal>;
}

/// Limits and timeouts of the endpoint.
#[derive(Debug, Clone)]
pub struct EndpointOptions {
    /// The UDP address to listen on.
    pub listen: SocketAddr,
    /// Ping interval on idle connections. The failure detector suspects a peer after three missed
    /// pings. Default 100 ms.
    pub keep_alive: Duration,
    /// Silence after which a connection is closed: longer than any pause that should not need a new
    /// handshake, shorter than an operator would wait. Default 3 s.
    pub idle_timeout: Duration,
    /// Maximum connections; each pair of nodes needs four. Default 4096.
    pub connections_max: usize,
    /// Maximum connections per node. A node opens one per protocol, and may reconnect before the
    /// old one has timed out. Default 16.
    pub connections_per_node_max: usize,
    /// Maximum unauthenticated connections, applied to handshakes and to joiners. Default 64.
    pub strangers_max: usize,
    /// Maximum concurrent streams of a peer, per stream type. Default 256.
    pub streams_max: u32,
}

impl EndpointOptions {
    /// The defaults, listening on this address.
    pub fn new(listen: SocketAddr) -> EndpointOptions {
        EndpointOptions {
            listen,
            keep_alive: Duration::from_millis(100),
            idle_timeout: Duration::from_secs(3),
            connections_max: 4_096,
            connections_per_node_max: 16,
            strangers_max: 64,
            streams_max: 256,
        }
    }
}

/// Receive window of an unauthenticated peer, in bytes.
const UNAUTHENTICATED_WINDOW: u32 = 64 * 1024;
/// Streams that an unauthenticated peer may open.
const UNAUTHENTICATED_STREAMS: u32 = 4;
/// Receive window of a member's connection: 1 Gbit/s at a round-trip time of 100 ms.
const MEMBER_WINDOW: u32 = 16 * 1024 * 1024;
/// Receive window of one stream, so that no single group or snapshot blocks the others.
const STREAM_WINDOW: u32 = 4 * 1024 * 1024;
/// Keep-alive interval for connections that have a heartbeat of their own, or need none.
const SLOW_KEEP_ALIVE: Duration = Duration::from_secs(1);
/// Maximum UDP payload, if the path supports it. quinn passes up to ten datagrams to the kernel at
/// once, and the kernel accepts 64 KiB.
const DATAGRAM_MAX: u16 = 6_500;
/// Socket buffer size in each direction, in bytes.
const SOCKET_BUFFER: usize = 4 << 20;
/// Nodes are up to about 100 ms apart; quinn's default of 333 ms would cost a second for each lost
/// first packet.
const INITIAL_RTT: Duration = Duration::from_millis(100);
/// Handshake timeout. A handshake takes at most three round trips, and a dead node must not block
/// the caller.
const HANDSHAKE_MAX: Duration = Duration::from_secs(2);
/// Maximum queued inbound connections per protocol.
const INBOUND_MAX: usize = 64;

/// A connection to another node, for the crates that do not name the QUIC library.
#[doc(hidden)]
pub type NodeConnection = quinn::Connection;

/// An inbound connection.
#[derive(Debug)]
pub struct Inbound {
    /// The authenticated peer; `None` only for a joiner.
    pub peer: Option<Subject>,
    /// The connection.
    pub connection: quinn::Connection,
    _counted: accept::Counted,
}

/// Inbound connections, by protocol.
#[derive(Debug)]
pub struct InboundQueues {
    /// `headwater-raft/1`
    pub raft: mpsc::Receiver<Inbound>,
    /// `headwater-control/1`
    pub control: mpsc::Receiver<Inbound>,
    /// `headwater-relay/1`
    pub relay: mpsc::Receiver<Inbound>,
    /// `headwater-join/1`
    pub join: mpsc::Receiver<Inbound>,
}

/// Why connecting failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The address does not resolve, or is not `host:port`.
    #[error("{address}: {source}")]
    Address {
        /// The address.
        address: String,
        /// The cause.
        source: io::Error,
    },
    /// One side refused the connection.
    #[error("{} refuses ({refusal}): {detail}", if *.by_us { "this node" } else { "the other node" })]
    Refused {
        /// Whether this side refused.
        by_us: bool,
        /// The reason.
        refusal: Refusal,
        /// A description.
        detail: String,
    },
    /// The address leads to this node.
    #[error("the address leads to this node itself")]
    Itself,
    /// The peer does not respond.
    #[error("{0} does not answer")]
    Silent(String),
    /// The connection broke.
    #[error("the connection broke: {0}")]
    Broken(String),
    /// This node has no endpoint, or has closed it.
    #[error("this node's cluster endpoint is not open")]
    Closed,
    /// This node's own certificate is unusable.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// A handle to the endpoint; clones share it.
#[derive(Clone)]
pub struct Endpoint {
    inner: Arc<Inner>,
}

struct Inner {
    quic: quinn::Endpoint,
    identity: Arc<Identity>,
    options: EndpointOptions,
    refused: Refused,
    transcode_queue: parking_lot::Mutex<Option<mpsc::Receiver<Inbound>>>,
}

impl Endpoint {
    /// Binds the socket and starts accepting connections. Must be called within a tokio runtime.
    pub fn open(
        identity: Arc<Identity>,
        options: EndpointOptions,
        admit: Arc<dyn Admit>,
    ) -> Result<(Endpoint, InboundQueues), OpenError> {
        let alpns = Alpn::ALL.iter().map(|alpn| alpn.name().as_bytes());
        let alpns: Vec<&[u8]> = alpns.chain([TRANSCODE_ALPN]).collect();
        let tls = server_config(&identity, &alpns)?;
        let crypto = QuicServerConfig::try_from(tls).map_err(failed)?;
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(crypto));
        let inbound = transport(&options, UNAUTHENTICATED_STREAMS, UNAUTHENTICATED_WINDOW);
        server.transport_config(Arc::new(inbound));
        server.max_incoming(options.strangers_max);
        let quic = bind(options.listen, server, identity.reset_key())
            .map_err(|source| OpenError::Listen { address: options.listen, source })?;
        let (refused, transcode_queue) = Default::default();
        let inner = Inner { quic, identity, options, refused, transcode_queue };
        let endpoint = Endpoint { inner: Arc::new(inner) };
        let queues = accept::start(&endpoint, admit);
        Ok((endpoint, queues))
    }

    /// The bound address, including a port chosen by the system.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        self.inner.quic.local_addr()
    }

    /// This node's id.
    pub(crate) fn node(&self) -> NodeId {
        self.inner.identity.node()
    }

    /// Counts of refusals.
    pub fn refused(&self) -> &Refused {
        &self.inner.refused
    }

    /// Connects to `address` (`host:port`), where the peer must be `node`. The peer may still close
    /// the connection after checking our certificate; the first exchange shows that.
    pub async fn connect(
        &self,
        address: &str,
        alpn: Alpn,
        node: Option<NodeId>,
    ) -> Result<quinn::Connection, ConnectError> {
        self.connect_as(address, alpn, node, alpn == Alpn::Control).await
    }

    /// Like [`Self::connect`]. Only a connection that `detects_failures` has frequent keep-alives.
    pub(crate) async fn connect_as(
        &self,
        address: &str,
        alpn: Alpn,
        node: Option<NodeId>,
        detects_failures: bool,
    ) -> Result<quinn::Connection, ConnectError> {
        self.connect_by_name(address, alpn.name().as_bytes(), node, detects_failures).await
    }

    /// The queue of inbound connections with [`TRANSCODE_ALPN`]. Can be taken once.
    pub(crate) fn take_transcode_queue(&self) -> Option<mpsc::Receiver<Inbound>> {
        self.inner.transcode_queue.lock().take()
    }

    pub(crate) async fn connect_by_name(
        &self,
        address: &str,
        alpn: &[u8],
        node: Option<NodeId>,
        detects_failures: bool,
    ) -> Result<quinn::Connection, ConnectError> {
        let tls = client_config(&self.inner.identity, alpn, node)?;
        let options = &self.inner.options;
        let client = client(tls, outbound_transport(options, detects_failures))?;
        let result = dial(&self.inner.quic, address, client, Some(self.node())).await;
        result.map_err(|(error, peer)| {
            if let (ConnectError::Refused { by_us: true, refusal, detail }, Some(peer)) =
                (&error, peer)
            {
                self.inner.refused.note(*refusal, peer, node, detail);
            }
            error
        })
    }

    /// Closes all connections and stops accepting new ones.
    pub async fn close(&self) {
        self.inner.quic.close(VarInt::from_u32(0), b"shutting down");
        // Gives the close frames time to go out, without waiting long for dead peers.
        let _ = tokio::time::timeout(Duration::from_millis(300), self.inner.quic.wait_idle()).await;
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint").field("address", &self.local_address().ok()).finish()
    }
}

/// A restarted process answers its predecessor's connections with stateless resets (RFC 9000
/// §10.3), so peers notice at once instead of after the idle timeout. Both processes must therefore
/// use the same reset key and accept each other's connection ids.
fn bind(
    listen: SocketAddr,
    server: quinn::ServerConfig,
    reset_key: hmac::Key,
) -> io::Result<quinn::Endpoint> {
    let mut config = EndpointConfig::new(Arc::new(reset_key));
    config.cid_generator(|| Box::new(RandomConnectionIdGenerator::default()));
    config.max_udp_payload_size(DATAGRAM_MAX).map_err(io::Error::other)?;
    let runtime = quinn::default_runtime().ok_or_else(|| io::Error::other("not within tokio"))?;
    quinn::Endpoint::new(config, Some(server), socket(listen)?, runtime)
}

/// Creates a socket whose buffers fit simultaneous keyframes of many streams, if the system allows
/// it.
fn socket(listen: SocketAddr) -> io::Result<std::net::UdpSocket> {
    let socket = Socket::new(Domain::for_address(listen), Type::DGRAM, Some(Protocol::UDP))?;
    let granted = buffers::grow_receive(&socket, SOCKET_BUFFER)?;
    buffers::grow_send(&socket, SOCKET_BUFFER)?;
    if granted < SOCKET_BUFFER {
        tracing::info!(
            granted,
            wanted = SOCKET_BUFFER,
            "the cluster socket's receive buffer is smaller than requested: raise net.core.rmem_max"
        );
    }
    socket.bind(&listen.into())?;
    Ok(socket.into())
}

/// Connects as a joiner: without a certificate, trusting only the token's CA.
pub(crate) async fn connect_to_join(
    address: &str,
    token: &JoinToken,
) -> Result<(quinn::Endpoint, quinn::Connection), ConnectError> {
    let tls = join_client_config(token, Alpn::Join.name().as_bytes())?;
    let mut transport = TransportConfig::default();
    transport.initial_rtt(INITIAL_RTT);
    transport.max_concurrent_bidi_streams(VarInt::from_u32(0));
    transport.max_concurrent_uni_streams(VarInt::from_u32(0));
    let first = resolve(address).await?.first().copied();
    let any: SocketAddr = match first {
        Some(SocketAddr::V6(_)) => (std::net::Ipv6Addr::UNSPECIFIED, 0).into(),
        _ => (std::net::Ipv4Addr::UNSPECIFIED, 0).into(),
    };
    let quic = quinn::Endpoint::client(any)
        .map_err(|source| ConnectError::Address { address: address.into(), source })?;
    let result = dial(&quic, address, client(tls, transport)?, None).await;
    Ok((quic, result.map_err(|(error, _)| error)?))
}

/// Why the endpoint could not be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The address is in use or not local.
    #[error("cannot listen on {address} (UDP): {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// The node's certificate is unusable.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// The settings of both sides, for a peer that may open `streams` of each type and fill `window`.
fn transport(options: &EndpointOptions, streams: u32, window: u32) -> TransportConfig {
    let mut transport = TransportConfig::default();
    // Data centre links often carry more than Ethernet's 1,500 bytes, and fewer datagrams are
    // cheaper for both ends.
    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(DATAGRAM_MAX);
    transport.mtu_discovery_config(Some(discovery));
    transport.max_idle_timeout(IdleTimeout::try_from(options.idle_timeout).ok());
    transport.max_concurrent_bidi_streams(VarInt::from_u32(streams));
    transport.max_concurrent_uni_streams(VarInt::from_u32(streams));
    transport.receive_window(VarInt::from_u32(window));
    transport.stream_receive_window(VarInt::from_u32(STREAM_WINDOW));
    transport.initial_rtt(INITIAL_RTT);
    // Either side may send media, though usually the server does.
    let controller = LiveConfig { window_max: MEMBER_WINDOW.into() };
    transport.congestion_controller_factory(Arc::new(controller));
    transport
}

fn outbound_transport(options: &EndpointOptions, detects_failures: bool) -> TransportConfig {
    let mut transport = transport(options, options.streams_max, MEMBER_WINDOW);
    let keep_alive = match detects_failures {
        true => options.keep_alive,
        false => SLOW_KEEP_ALIVE.min(options.idle_timeout / 3),
    };
    transport.keep_alive_interval(Some(keep_alive));
    transport
}

fn client(
    tls: rustls::ClientConfig,
    transport: TransportConfig,
) -> Result<quinn::ClientConfig, ConnectError> {
    let crypto = QuicClientConfig::try_from(tls).map_err(failed)?;
    let mut client = quinn::ClientConfig::new(Arc::new(crypto));
    client.transport_config(Arc::new(transport));
    Ok(client)
}

async fn resolve(address: &str) -> Result<Vec<SocketAddr>, ConnectError> {
    let failed = |source| ConnectError::Address { address: address.to_owned(), source };
    let found: Vec<SocketAddr> =
        tokio::net::lookup_host(address).await.map_err(failed)?.take(8).collect();
    match found.is_empty() {
        true => Err(failed(io::Error::new(io::ErrorKind::NotFound, "the name has no address"))),
        false => Ok(found),
    }
}

/// Tries each address that the name resolves to, skipping those that lead to `me`. An error
/// includes the address that it applies to.
async fn dial(
    quic: &quinn::Endpoint,
    address: &str,
    client: quinn::ClientConfig,
    me: Option<NodeId>,
) -> Result<quinn::Connection, (ConnectError, Option<SocketAddr>)> {
    let mut last = (ConnectError::Silent(address.to_owned()), None);
    for target in resolve(address).await.map_err(|error| (error, None))? {
        // The TLS server name is unused: the peer is identified by the URI in its certificate.
        let connecting = match quic.connect_with(client.clone(), target, "headwater.invalid") {
            Ok(connecting) => connecting,
            Err(quinn::ConnectError::EndpointStopping) => {
                return Err((ConnectError::Closed, None));
            }
            Err(error) => {
                last = (ConnectError::Broken(error.to_string()), Some(target));
                continue;
            }
        };
        match tokio::time::timeout(HANDSHAKE_MAX, connecting).await {
            Err(_) => last = (ConnectError::Silent(address.to_owned()), Some(target)),
            Ok(Ok(connection))
                if me.is_some() && peer_of(&connection).map(|peer| peer.node) == me =>
            {
                connection.close(VarInt::from_u32(0), b"this node connected to itself");
                last = (ConnectError::Itself, Some(target));
            }
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => last = (failure(&error, address), Some(target)),
        }
    }
    Err(last)
}

/// Converts a connection error for the connecting side.
pub(crate) fn failure(error: &ConnectionError, address: &str) -> ConnectError {
    match (refusal_of(error), error) {
        (Some((refusal, detail)), error) => {
            let by_us = matches!(error, ConnectionError::TransportError(_));
            ConnectError::Refused { by_us, refusal, detail }
        }
        (None, ConnectionError::TimedOut) => ConnectError::Silent(address.to_owned()),
        (None, error) => ConnectError::Broken(error.to_string()),
    }
}

/// The refusal, by either side, that closed a connection; `None` if it closed for another reason.
pub(crate) fn refusal_of(error: &ConnectionError) -> Option<(Refusal, String)> {
    let alert = |code: u64| u8::try_from(code.checked_sub(0x100)?).ok();
    match error {
        ConnectionError::TransportError(error) => {
            let alert = alert(u64::from(error.code))?;
            // Only the client expects a specific node (NotValidForName).
            let refusal = match (alert, error.reason.contains("NotValidForName")) {
                (42, true) => Refusal::OtherNode,
                _ => Refusal::of_alert(alert),
            };
            Some((refusal, error.reason.clone()))
        }
        ConnectionError::ConnectionClosed(close) => {
            let detail = String::from_utf8_lossy(&close.reason).into_owned();
            Some((Refusal::of_alert(alert(u64::from(close.error_code))?), detail))
        }
        ConnectionError::ApplicationClosed(close) => {
            let detail = String::from_utf8_lossy(&close.reason).into_owned();
            Some((Refusal::of_code(close.error_code.into_inner())?, detail))
        }
        ConnectionError::VersionMismatch => {
            Some((Refusal::Version, "no common QUIC version".into()))
        }
        _ => None,
    }
}

/// Closes a connection with an error code that identifies the refusal.
pub(crate) fn refuse(connection: &quinn::Connection, refusal: Refusal, detail: &str) {
    let detail = detail.get(..detail.len().min(200)).unwrap_or(refusal.name());
    connection.close(VarInt::from_u32(refusal.code()), detail.as_bytes());
}
