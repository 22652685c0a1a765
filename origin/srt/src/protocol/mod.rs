//! The SRT protocol without sockets, clocks or tasks (draft-sharabayko-srt-01): live mode, as a
//! listener whose connections send and receive.
//!
//! Datagrams and the time go into a [`Listener`]; datagrams, events and the next wake-up come out.
//! Nothing here knows the rest of the node: what stream ids mean and who may connect is for the
//! caller of [`Listener::accept`] and [`Listener::reject`] to decide.

mod clock;
mod connection;
mod crypto;
mod fuzz;
mod handshake;
mod key_material;
mod listener;
mod packet;
mod random;
mod receive;
mod send;
#[cfg(test)]
mod simulation;

use std::net::SocketAddr;
use std::time::Duration;

pub use fuzz::fuzz_target;
pub(crate) use listener::{Listener, REFUSAL_DELAY};
pub(crate) use packet::PAYLOAD_BYTES_MAX;

/// Reject codes of the protocol, as libsrt numbers them. Codes from [`HTTP`] on are an HTTP status.
pub(crate) mod reject {
    /// A malformed handshake.
    pub(crate) const ROGUE: u32 = 4;
    /// No room for another connection.
    pub(crate) const BACKLOG: u32 = 5;
    /// An unknown version of the handshake.
    pub(crate) const VERSION: u32 = 8;
    /// Another passphrase.
    pub(crate) const BAD_SECRET: u32 = 10;
    /// One side has a passphrase, the other has none.
    pub(crate) const UNSECURE: u32 = 11;
    /// Stream mode, as for files.
    pub(crate) const MESSAGE_API: u32 = 12;
    /// Congestion control other than live.
    pub(crate) const CONGESTION: u32 = 13;
    /// A packet filter.
    pub(crate) const FILTER: u32 = 14;
    /// A group of links.
    pub(crate) const GROUP: u32 = 15;
    /// A cipher that is not supported.
    pub(crate) const CIPHER: u32 = 17;
    /// Added to an HTTP status.
    pub(crate) const HTTP: u32 = 1_000;
}

/// How a [`Listener`] behaves.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// Time from sending a packet to its delivery, unless the peer asks for more.
    pub(crate) latency: Duration,
    /// What callers must encrypt with. None: those that encrypt are refused.
    pub(crate) passphrase: Option<String>,
    /// Maximum number of connections.
    pub(crate) connections_max: usize,
    /// Handshakes answered in a second.
    pub(crate) handshakes_per_second: u32,
    /// Packets that a connection's receive buffer holds.
    pub(crate) receive_packets: usize,
    /// Packets that a connection's send buffer holds.
    pub(crate) send_packets: usize,
    /// Maximum silence of a peer.
    pub(crate) peer_idle: Duration,
    /// Packets sent under one key before the next key takes over.
    pub(crate) key_packets: u64,
}

/// A connection's number; unique while it is open.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, PartialOrd, Ord)]
pub(crate) struct ConnId(pub(crate) u32);

/// What happened.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// A caller passed the handshake, its passphrase included: answer with [`Listener::accept`] or
    /// [`Listener::reject`].
    Connect {
        /// The connection.
        id: ConnId,
        /// The caller's address.
        peer: SocketAddr,
        /// The stream id as it came, untrusted. Empty from callers with a version 4 handshake.
        stream_id: Vec<u8>,
        /// AES key length in bytes; 0 without encryption.
        key_length: u8,
    },
    /// The next payload, in order.
    Data {
        /// The connection.
        id: ConnId,
        /// One message.
        payload: Vec<u8>,
    },
    /// The peer or a timeout ended the connection.
    Closed {
        /// The connection.
        id: ConnId,
        /// How.
        reason: CloseReason,
        /// Its final counts.
        stats: ConnStats,
    },
    /// A caller was refused, by us or by the protocol.
    Refused {
        /// The caller's address.
        peer: SocketAddr,
        /// See [`reject`].
        code: u32,
    },
}

/// How a connection ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CloseReason {
    /// The peer closed it.
    Shutdown,
    /// The peer fell silent.
    Timeout,
    /// The peer encrypts, and there is no passphrase here.
    Unsecure,
}

/// Why a payload cannot be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SendRefused {
    /// No such open connection.
    Gone,
    /// The send buffer is full: the network or the peer is too slow.
    Full,
    /// Larger than a packet's payload.
    TooLarge,
    /// The peer no longer acknowledges anything.
    Unheard,
}

/// Counts of one connection since it opened.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct ConnStats {
    /// Data packets received, every copy.
    pub(crate) packets_received: u64,
    /// Data packets found missing.
    pub(crate) packets_lost: u64,
    /// Retransmitted packets received.
    pub(crate) packets_recovered: u64,
    /// Missing packets that did not arrive in time.
    pub(crate) packets_dropped: u64,
    /// Data packets that did not fit the connection's encryption.
    pub(crate) packets_undecryptable: u64,
    /// Data packets sent, every copy.
    pub(crate) packets_sent: u64,
    /// Retransmitted packets sent.
    pub(crate) packets_resent: u64,
    /// Packets dropped unacknowledged because they were too late for the peer.
    pub(crate) packets_expired: u64,
    /// The round trip time; zero until it is measured.
    pub(crate) rtt: Duration,
}

/// Counts of discarded datagrams since the start.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct PortStats {
    /// Not SRT, or too large.
    pub(crate) malformed: u64,
    /// For no connection, or from another address than its peer's.
    pub(crate) stray: u64,
    /// With a wrong or stale SYN cookie.
    pub(crate) bad_cookie: u64,
    /// Over the limit of handshakes.
    pub(crate) rate_limited: u64,
}

/// Microseconds in a span of time.
fn micros(span: Duration) -> i64 {
    i64::try_from(span.as_micros()).unwrap_or(i64::MAX)
}
