//! SRT: a listener for encoders that publish MPEG-TS and for players that read it.
//!
//! One UDP port, one task. [`SrtServer`] moves datagrams between the socket and the `protocol`, asks
//! `auth`, opens sessions, and hands payloads to `ingest::ts`; readers are fed by a task each
//! (`play`).

mod callers;
mod merge;
mod metrics;
mod play;
mod port;
mod protocol;
mod server;
mod streamid;
pub mod ts;

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use headwater_media::StreamName;
#[doc(hidden)]
pub use protocol::fuzz_target;
pub use server::{SrtDeps, SrtServer};
pub use streamid::{Mode, STREAM_ID_BYTES_MAX, StreamId, StreamIdError};

const TS_PACKET_BYTES: usize = headwater_media::ts::PACKET_BYTES;

/// Lengths a passphrase may have, in bytes (SRT's own rule).
pub const PASSPHRASE_BYTES: RangeInclusive<usize> = 10..=79;

/// Packets sent to a reader under one key, as libsrt has it: some hours of video.
const KEY_PACKETS: u64 = 1 << 24;

/// How the SRT listener behaves: `[srt]`.
#[derive(Clone, PartialEq, Eq)]
pub struct SrtOptions {
    /// Where to listen, UDP. Default `0.0.0.0:8890`.
    pub listen: SocketAddr,
    /// How long a packet may take from the sender to us, retransmissions included; the larger of
    /// this and the peer's wish holds. Higher survives more loss on longer paths (three to four
    /// round trips are good) and delays the stream by as much. Default 120 ms.
    pub latency: Duration,
    /// When set, every caller must encrypt with it (AES, the caller chooses the key length by
    /// `pbkeylen`). 10 to 79 bytes. Default none: callers that encrypt are refused.
    pub passphrase: Option<String>,
    /// What a caller without a stream id publishes. Default none: it is refused.
    pub default_stream: Option<StreamName>,
    /// Open connections, publishers and readers together; further callers are refused as
    /// "backlog". Each may hold `buffer_packets` packets. Default 1024.
    pub connections_max: usize,
    /// Handshakes carried through or refused a second: bounds what a flood of half-open callers, or
    /// of wrong passphrases (about 1 ms of CPU each), costs. Further callers get no answer, and ask
    /// again. Of the requests for a cookie, which come first, 50 times as many are answered. Default 400.
    pub handshakes_per_second: u32,
    /// Receive buffer of a connection in packets of up to 1456 bytes; must hold `latency` at the
    /// publisher's bit rate (8192 packets hold 0.8 s at 100 Mb/s). Default 8192.
    pub buffer_packets: usize,
    /// Send buffer of a reader in packets; a reader that fills it skips to the newest group.
    /// Default 8192.
    pub send_packets: usize,
    /// A peer that is silent for this long is gone (it sends keep-alives each second). Default
    /// 5 s.
    pub peer_idle: Duration,
    /// The socket's receive buffer in bytes, as far as the system's `net.core.rmem_max` allows;
    /// too small loses packets in bursts. Default 8 MiB.
    pub receive_buffer: usize,
    /// The socket's send buffer in bytes (`net.core.wmem_max`). Default 4 MiB.
    pub send_buffer: usize,
    /// Bytes of a message to a reader: a whole number of 188-byte TS packets, at most 7 as in an
    /// Ethernet frame. Default 1128, which passes through tunnels, too.
    pub payload_size: usize,
}

/// Whether messages to readers may have that many bytes: 1 to 7 whole TS packets.
fn payload_size_allowed(bytes: usize) -> bool {
    (1..=7).any(|packets| packets * TS_PACKET_BYTES == bytes)
}

/// Whether a passphrase has an allowed length, and is one for programs in C, too.
fn passphrase_allowed(passphrase: &str) -> bool {
    PASSPHRASE_BYTES.contains(&passphrase.len()) && !passphrase.contains('\0')
}

const _: () = assert!(7 * TS_PACKET_BYTES <= protocol::PAYLOAD_BYTES_MAX, "messages fit a packet");

impl SrtOptions {
    /// What of it the protocol keeps to.
    fn protocol(&self) -> protocol::Options {
        protocol::Options {
            latency: self.latency,
            passphrase: self.passphrase.clone(),
            connections_max: self.connections_max,
            handshakes_per_second: self.handshakes_per_second,
            receive_packets: self.buffer_packets,
            send_packets: self.send_packets,
            peer_idle: self.peer_idle,
            key_packets: KEY_PACKETS,
        }
    }
}

impl Default for SrtOptions {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 8890)),
            latency: Duration::from_millis(120),
            passphrase: None,
            default_stream: None,
            connections_max: 1024,
            handshakes_per_second: 400,
            buffer_packets: 8192,
            send_packets: 8192,
            peer_idle: Duration::from_secs(5),
            receive_buffer: 8 << 20,
            send_buffer: 4 << 20,
            payload_size: 6 * 188,
        }
    }
}

impl std::fmt::Debug for SrtOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SrtOptions")
            .field("listen", &self.listen)
            .field("latency", &self.latency)
            .field("encrypted", &self.passphrase.is_some())
            .field("connections_max", &self.connections_max)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passphrases_have_the_length_that_srt_prescribes() {
        for (length, allowed) in [(0, false), (9, false), (10, true), (79, true), (80, false)] {
            assert_eq!(passphrase_allowed(&"x".repeat(length)), allowed, "{length}");
        }
        assert!(!passphrase_allowed("correct\0horse"));
    }
}
