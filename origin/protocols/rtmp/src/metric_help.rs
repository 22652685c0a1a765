//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_rtmp_accept_errors_total", "Failures to accept an RTMP connection."),
    ("headwater_rtmp_connections", "Open RTMP connections."),
    ("headwater_rtmp_connections_closed_total", "RTMP connections closed, by reason."),
    ("headwater_rtmp_connections_refused_total", "RTMP connections refused by a limit."),
    ("headwater_rtmp_connections_total", "RTMP connections accepted."),
    ("headwater_rtmp_publishes_total", "RTMP publish commands, by result."),
    ("headwater_rtmp_received_bytes_total", "Bytes received by RTMP."),
    ("headwater_rtmp_tags_dropped_total", "RTMP media messages that could not be read."),
    ("headwater_rtmp_task_failures_total", "RTMP connections ended by an internal error."),
    ("headwater_rtmp_warnings_total", "Warnings to RTMP publishers, by kind."),
];
