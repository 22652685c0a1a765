//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_srt_connections", "Open SRT connections."),
    ("headwater_srt_datagrams_discarded_total", "Datagrams discarded on the SRT port, by reason."),
    ("headwater_srt_messages_unsent_total", "SRT messages dropped because a reader is too slow."),
    ("headwater_srt_packets_dropped_total", "SRT packets dropped as too late, by direction."),
    ("headwater_srt_packets_lost_total", "SRT packets detected as lost; most are recovered later."),
    ("headwater_srt_packets_retransmitted_total", "SRT packets retransmitted, by direction."),
    ("headwater_srt_packets_total", "SRT data packets, by direction."),
    ("headwater_srt_packets_undecryptable_total", "SRT packets that could not be decrypted."),
    ("headwater_srt_reader_skips_total", "Times an SRT reader skipped to a newer group."),
    ("headwater_srt_received_bytes_total", "Bytes of media received by SRT."),
    ("headwater_srt_rejects_total", "SRT connections rejected, by reason."),
    ("headwater_srt_rtt_seconds", "Round-trip times of SRT connections."),
    ("headwater_srt_sent_bytes_total", "Bytes of media sent by SRT."),
    ("headwater_srt_socket_errors_total", "Errors of the SRT socket."),
    ("headwater_ts_lost_total", "Losses found in MPEG-TS, by reason."),
];
