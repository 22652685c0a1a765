//! Sans-I/O SRT in live mode (draft-sharabayko-srt-01).
//!
//! A [`Listener`] takes datagrams and the time, and yields datagrams, events and the next timeout.
//! Its user interprets stream ids and calls [`Listener::accept`] or [`Listener::reject`]. A [`Caller`]
//! is the other side, of one connection.

mod caller;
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

pub(crate) use caller::{Call, Caller};
pub use fuzz::fuzz_target;
pub(crate) use listener::{Listener, REFUSAL_DELAY};
pub(crate) use packet::PAYLOAD_BYTES_MAX;
use receive::ReceiveCounts;
use send::SendCounts;

/// libsrt's reject codes. Codes from [`HTTP`] up encode an HTTP status.
pub(crate) mod reject {
    /// A malformed handshake.
    pub(crate) const ROGUE: u32 = 4;
    /// The connection limit is reached.
    pub(crate) const BACKLOG: u32 = 5;
    /// Unknown handshake version.
    pub(crate) const VERSION: u32 = 8;
    /// Wrong passphrase.
    pub(crate) const BAD_SECRET: u32 = 10;
    /// Only one side has a passphrase.
    pub(crate) const UNSECURE: u32 = 11;
    /// Stream mode (file transfer).
    pub(crate) const MESSAGE_API: u32 = 12;
    /// Congestion control other than live.
    pub(crate) const CONGESTION: u32 = 13;
    /// A packet filter.
    pub(crate) const FILTER: u32 = 14;
    /// A socket group (bonding).
    pub(crate) const GROUP: u32 = 15;
    /// Unsupported cipher.
    pub(crate) const CIPHER: u32 = 17;
    /// Added to an HTTP status.
    pub(crate) const HTTP: u32 = 1_000;
}

/// Settings of a [`Listener`].
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// Time from sending a packet to its delivery, unless the peer negotiates more.
    pub(crate) latency: Duration,
    /// The required passphrase. If `None`, callers that encrypt are refused.
    pub(crate) passphrase: Option<String>,
    /// Maximum number of connections.
    pub(crate) connections_max: usize,
    /// Maximum handshake rate.
    pub(crate) handshakes_per_second: u32,
    /// Receive buffer per connection, in packets.
    pub(crate) receive_packets: usize,
    /// Send buffer per connection, in packets.
    pub(crate) send_packets: usize,
    /// Idle timeout.
    pub(crate) peer_idle: Duration,
    /// Packets sent before the key is rotated.
    pub(crate) key_packets: u64,
}

/// A connection's socket id; unique while it is open.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, PartialOrd, Ord)]
pub(crate) struct ConnId(pub(crate) u32);

/// Output of a [`Listener`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// A caller passed the handshake and the passphrase check. Respond with [`Listener::accept`] or
    /// [`Listener::reject`].
    Connect {
        id: ConnId,
        peer: SocketAddr,
        /// The raw, untrusted stream id. Empty with a version 4 handshake.
        stream_id: Vec<u8>,
        /// AES key length in bytes; 0 without encryption.
        key_length: u8,
    },
    /// The next payload, in order.
    Data { id: ConnId, payload: Vec<u8> },
    /// The peer or a timeout ended the connection.
    Closed { id: ConnId, reason: CloseReason, stats: ConnStats },
    /// A caller was refused, by us or by the protocol.
    Refused {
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
    /// The idle timeout expired.
    Timeout,
    /// The peer encrypts, but no passphrase is configured.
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
    /// The peer has stopped acknowledging.
    AckTimeout,
}

/// A connection's totals since it opened.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct ConnStats {
    pub(crate) inbound: ReceiveCounts,
    pub(crate) outbound: SendCounts,
    /// Data packets that could not be decrypted.
    pub(crate) packets_undecryptable: u64,
    /// Round-trip time; zero until measured.
    pub(crate) rtt: Duration,
}

/// Totals of discarded datagrams.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct PortStats {
    /// Not SRT, or too large.
    pub(crate) malformed: u64,
    /// For an unknown connection, or from the wrong address.
    pub(crate) stray: u64,
    /// With a wrong or stale SYN cookie.
    pub(crate) bad_cookie: u64,
    /// Over the handshake rate limit.
    pub(crate) rate_limited: u64,
}

fn micros(span: Duration) -> i64 {
    i64::try_from(span.as_micros()).unwrap_or(i64::MAX)
}
