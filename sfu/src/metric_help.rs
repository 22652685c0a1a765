//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    (
        "headwater_webrtc_events_dropped_total",
        "Messages for a data channel that were dropped, since the peer did not take them.",
    ),
    ("headwater_webrtc_bad_frames_total", "WHIP frames that could not be reassembled."),
    ("headwater_webrtc_drops_total", "Frames and packets dropped by WebRTC sessions, by reason."),
    ("headwater_webrtc_nacks_total", "Retransmission requests (RTCP NACK), by kind of session."),
    ("headwater_webrtc_packets_received_total", "Datagrams received by WebRTC."),
    ("headwater_webrtc_packets_resent_total", "Packets retransmitted to viewers."),
    ("headwater_webrtc_packets_sent_total", "Datagrams sent by WebRTC."),
    ("headwater_webrtc_plis_total", "Keyframe requests (RTCP PLI), by kind of session."),
    ("headwater_webrtc_received_bytes_total", "Bytes received by WebRTC."),
    ("headwater_webrtc_send_calls_total", "System calls that sent WebRTC datagrams."),
    (
        "headwater_webrtc_send_delay_seconds",
        "Time from a frame's arrival at this node until it is sent, per group of viewers.",
    ),
    ("headwater_webrtc_sent_bytes_total", "Bytes sent by WebRTC."),
    ("headwater_webrtc_sessions", "Open WebRTC sessions, by kind."),
    ("headwater_webrtc_sessions_closed_total", "WebRTC sessions that ended, by kind and reason."),
    ("headwater_webrtc_sessions_total", "WebRTC sessions started, by kind."),
    (
        "headwater_webrtc_stray_packets_total",
        "Datagrams without a session, beyond a limit, or that failed authentication.",
    ),
    (
        "headwater_webrtc_tcp_connections_total",
        "TCP connections that reached a session, by path: worker_port, shared_port or turn.",
    ),
    (
        "headwater_webrtc_turn_refused_total",
        "Requests that the built-in TURN server refused, by reason: login, or peer, which is normal: \
         browsers ask for each of the node's addresses.",
    ),
];
