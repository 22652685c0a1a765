//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_http_answers_refused_total", "Large API responses refused by a limit."),
    ("headwater_http_connections", "Open HTTP connections."),
    ("headwater_http_connections_refused_total", "HTTP connections refused by a limit."),
    ("headwater_http_header_timeouts_total", "Connections closed by the header timeout."),
    ("headwater_http_idle_timeouts_total", "Connections closed by the idle timeout."),
    ("headwater_http_malformed_total", "Requests that are not HTTP, or whose header is too large."),
    ("headwater_http_write_timeouts_total", "Connections closed by the write timeout."),
    ("headwater_tls_handshake_failures_total", "Failed TLS handshakes, by protocol."),
    ("headwater_viewers_refused_total", "Viewers refused by [limits] uplink_load."),
];
