//! `[limits]`.

use std::time::Duration;

use headwater_access::ClientLimits;

use crate::{BitRate, ByteSize, ms, secs, section};

section! {
    /// Resource limits. A client that hits one is refused with a clear error; existing sessions
    /// continue.
    LimitsSection ["limits"]
    as Limits {
        /// Publishers and viewers together; a sixteenth is reserved for publishers.
        sessions: u32 = 20_000, in (1, 10_000_000);
        /// Streams that are live or waiting for their publisher.
        streams: u32 = 1_000, in (1, 1_000_000);
        /// Tracks per stream.
        tracks: u32 = 16, in (1, 256);
        /// Payload bytes buffered per track; the oldest groups are dropped first.
        track_bytes: ByteSize = ByteSize::mib(64), in (ByteSize::mib(1), ByteSize::mib(1 << 14));
        /// Size of one frame; a publisher that sends a larger one is disconnected.
        frame_bytes: ByteSize = ByteSize::mib(16), in (ByteSize(64 << 10), ByteSize::mib(256));
        /// Frames per group; a longer group is split as at `media.max_group`.
        group_frames: u32 = 8_192, in (256, 1 << 20);
        /// A publisher's bitrate, averaged over a few seconds; above it the publisher is
        /// disconnected.
        publisher_bitrate: BitRate = BitRate::mbps(100), in (BitRate(100_000), BitRate::mbps(10_000));
        /// Open HTTP connections, with rooms' WebSockets; local clients may open a few more. At the
        /// limit an idle connection is evicted. With HTTPS, each of the two listeners gets half.
        http_connections: u32 = 20_000, in (1, 10_000_000);
        /// Maximum time from connecting until the first request's header is complete.
        http_header_timeout: Duration = secs(10), in (ms(100), secs(300));
        /// Maximum time a client may stall while reading a response before it is disconnected. The
        /// whole response must also finish within this time plus one second per 64 KiB.
        http_write_timeout: Duration = secs(30), in (secs(1), secs(3_600));
        /// Maximum idle time between requests. Shorter frees the connection's slot sooner; longer
        /// saves players a reconnect. Keep it above the idle timeout of a proxy in front, usually
        /// 60 s.
        http_idle_timeout: Duration = secs(75), in (ms(100), secs(3_600));
        /// Maximum time to receive a request body (SDP).
        http_body_timeout: Duration = secs(10), in (ms(100), secs(300));
        /// Total size of large API and `/metrics` responses being sent; local clients are exempt.
        api_answers: ByteSize = ByteSize::mib(64), in (ByteSize::mib(1), ByteSize::mib(1 << 14));
        /// Concurrent audio transcodes (AAC to Opus or Opus to AAC); each uses about 1 % of a core.
        audio_bridges: u32 = 256, in (0, 100_000);
        /// Media bytes kept per HLS rendition; the oldest segments are dropped first.
        hls_track_bytes: ByteSize = ByteSize::mib(128), in (ByteSize::mib(1), ByteSize::mib(1 << 14));
        /// HLS requests waiting for a part or playlist that does not exist yet.
        hls_waiting: u32 = 100_000, in (1, 10_000_000);
        /// WHEP players waiting for their stream to start (`?wait=`).
        whep_waiting: u32 = 10_000, in (1, 10_000_000);
        /// WebRTC sessions that have not connected yet.
        webrtc_half_open: u32 = 1_000, in (1, 1_000_000);
        /// TCP connections per WebRTC worker that have not identified their session yet.
        webrtc_tcp_half_open: u32 = 128, in (1, 100_000);
        /// Maximum time for a WebRTC session to connect. The built-in pages retry after 15 s.
        webrtc_connect_timeout: Duration = secs(15), in (secs(1), secs(300));
        /// SRT connections; readers may use at most three quarters of them.
        srt_connections: u32 = 1_000, in (1, 100_000);
        /// SRT handshakes answered per second.
        srt_handshakes: u32 = 400, in (1, 100_000);
        /// RTMP connections. At the limit a connection that is not publishing is evicted. With
        /// RTMPS, each of the two listeners gets half.
        rtmp_connections: u32 = 1_000, in (1, 100_000);
        /// Connections with other nodes; each pair of nodes has up to four.
        cluster_connections: u32 = 4_096, in (16, 100_000);
        /// Unauthenticated connections on the cluster port. The same limit applies to joining
        /// nodes.
        cluster_strangers: u32 = 64, in (1, 10_000);
        /// Claims and other changes waiting for the cluster's answer.
        cluster_proposals: u32 = 4_096, in (16, 1_000_000);
    }
    as #[non_exhaustive] ExtendedLimits {
        /// Open sessions per client address (per /64 for IPv6). 0, here and below: no limit.
        client_sessions: u32 = ClientLimits::default().sessions;
        /// HTTP requests per second and client address. An LL-HLS player makes about twenty.
        client_requests: u32 = ClientLimits::default().requests;
        /// TLS handshakes, and new sessions on a protected node, per second and client address.
        client_handshakes: u32 = ClientLimits::default().handshakes;
        /// Wrong passwords per minute and client address.
        client_failed_logins: u32 = ClientLimits::default().failed_logins;
        /// Invalid tokens and refusals by the webhook per minute and client address.
        client_refusals: u32 = ClientLimits::default().refusals;
        /// The percentage that one client address may hold of `http_connections`, `rtmp_connections`,
        /// `srt_connections`, `hls_waiting`, `whep_waiting`, viewers' `sessions` and WebRTC's TCP
        /// connections. This machine and [auth] proxies may hold all.
        client_connection_share: u32 = 25, in (1, 100);
        /// Video renditions that this node transcodes at once.
        renditions: u32 = 64, in (1, 10_000);
        /// Further WebRTC viewers are refused once they would keep every worker busy for more than this
        /// percentage of its time. The rest is for keyframes and retransmissions. 0: no limit.
        webrtc_load: u32 = 60, in (0, 100);
        /// Further WebRTC and HLS viewers are refused while the machine sends more than this
        /// percentage of [cluster] capacity. 0: no limit.
        uplink_load: u32 = 0, in (0, 100);
        /// Further streams and viewers are refused while the node takes more than this percentage of the
        /// machine's memory, or of its container's or service's limit. 0: no limit.
        memory_load: u32 = 85, in (0, 100);
    }
}
