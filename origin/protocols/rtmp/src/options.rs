//! Settings and dependencies of the RTMP listener.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use headwater_access::Access;
use headwater_live::clock::Clock;
use headwater_live::sessions::Sessions;
use headwater_live::streams::Streams;

use super::session::SessionLimits;

/// The node services that the listener uses.
#[derive(Clone)]
pub struct RtmpDeps {
    /// Access control.
    pub access: Arc<Access>,
    /// The node's sessions.
    pub sessions: Sessions,
    /// The node's streams.
    pub streams: Streams,
    /// The node's clock.
    pub clock: Clock,
}

/// Settings of the RTMP listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RtmpOptions {
    /// Address and TCP port. Default `0.0.0.0:1935`.
    pub listen: SocketAddr,
    /// Maximum time from connecting to an accepted publish. Shorter frees the slots of idle
    /// connections sooner; longer suits slow links. Default 10 s.
    pub handshake_timeout: Duration,
    /// Read and write timeout of a publisher. Shorter frees a dead publisher's stream name sooner.
    /// One that sends only video may be silent for longer, while its machine answers. Default 10 s.
    pub idle_timeout: Duration,
    /// Maximum connections; further ones are closed immediately and counted. Default 1,000.
    pub connections: usize,
    /// Maximum message size, and thus frame size, in bytes. The protocol's limit is 16,777,215.
    /// Default 16 MiB.
    pub message_bytes: usize,
    /// Maximum bytes of incomplete messages per connection: `message_bytes` plus room for
    /// interleaved audio. Default 20 MiB.
    pub buffered_bytes: usize,
    /// Maximum chunk streams per connection. Encoders use about five. Default 64.
    pub chunk_streams: usize,
}

impl Default for RtmpOptions {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 1935)),
            handshake_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(10),
            connections: 1_000,
            message_bytes: 16 * 1024 * 1024,
            buffered_bytes: 20 * 1024 * 1024,
            chunk_streams: 64,
        }
    }
}

impl RtmpOptions {
    pub(super) fn session_limits(&self) -> SessionLimits {
        SessionLimits {
            message_bytes: self.message_bytes,
            buffered_bytes: self.buffered_bytes,
            chunk_streams: self.chunk_streams,
        }
    }
}
