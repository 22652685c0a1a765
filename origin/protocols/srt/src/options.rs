//! Settings of the SRT listener.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use headwater_media::StreamName;

use super::protocol;

const TS_PACKET_BYTES: usize = headwater_media::ts::PACKET_BYTES;

/// Passphrase lengths that SRT allows, in bytes.
pub const PASSPHRASE_BYTES: RangeInclusive<usize> = 10..=79;

/// Packets sent to a reader before the key is rotated (libsrt's default): a few hours of video.
const KEY_PACKETS: u64 = 1 << 24;

/// Settings of the SRT listener: `[srt]`.
#[derive(Clone, PartialEq, Eq)]
pub struct SrtOptions {
    /// UDP address to listen on. Default `0.0.0.0:8890`.
    pub listen: SocketAddr,
    /// Time allowed for a packet to arrive, retransmissions included; the peer may negotiate more.
    /// A higher value recovers more loss and adds as much delay. Use three to four round trips.
    /// Default 120 ms.
    pub latency: Duration,
    /// If set, every caller must encrypt with it (AES; the caller's `pbkeylen` sets the key
    /// length). 10 to 79 bytes. Default none: callers that encrypt are refused.
    pub passphrase: Option<String>,
    /// Stream published by callers without a stream id. Default none: they are refused.
    pub default_stream: Option<StreamName>,
    /// Maximum connections, publishers and readers together; further callers are refused with
    /// "backlog". Each may buffer `buffer_packets` packets. Default 1024.
    pub connections_max: usize,
    /// Maximum handshakes per second, accepted or refused. Bounds the cost of half-open floods and
    /// wrong passphrases (about 1 ms of CPU each). Excess callers get no response and retry. The
    /// limit for induction (cookie) requests is 50 times higher. Default 400.
    pub handshakes_per_second: u32,
    /// Receive buffer per connection, in packets of up to 1456 bytes. Must cover `latency` at the
    /// publisher's bitrate (8192 packets are 0.8 s at 100 Mb/s). Default 8192.
    pub buffer_packets: usize,
    /// Send buffer per reader, in packets. A reader that fills it skips to the newest group.
    /// Default 8192.
    pub send_packets: usize,
    /// Idle timeout. Peers send a keep-alive every second. Default 5 s.
    pub peer_idle: Duration,
    /// Socket receive buffer in bytes, capped by `net.core.rmem_max`. Too small a buffer loses
    /// packets in bursts. Default 8 MiB.
    pub receive_buffer: usize,
    /// Socket send buffer in bytes, capped by `net.core.wmem_max`. Default 4 MiB.
    pub send_buffer: usize,
    /// Payload size for readers: 1 to 7 TS packets of 188 bytes (7 fill an Ethernet frame). Default
    /// 1128, which also fits through tunnels.
    pub payload_size: usize,
}

/// Whether `bytes` is 1 to 7 whole TS packets.
pub(super) fn payload_size_allowed(bytes: usize) -> bool {
    (1..=7).any(|packets| packets * TS_PACKET_BYTES == bytes)
}

/// Whether a passphrase has a valid length and is a valid C string.
pub(super) fn passphrase_allowed(passphrase: &str) -> bool {
    PASSPHRASE_BYTES.contains(&passphrase.len()) && !passphrase.contains('\0')
}

const _: () = assert!(7 * TS_PACKET_BYTES <= protocol::PAYLOAD_BYTES_MAX, "messages fit a packet");

impl SrtOptions {
    /// The options that the protocol core needs.
    pub(super) fn protocol(&self) -> protocol::Options {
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
