//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    (
        "headwater_hls_part_latency_seconds",
        "Time from the packager waking up to a part's publication.",
    ),
    ("headwater_hls_parts_total", "Parts published."),
    ("headwater_hls_parts_unwritable_total", "Parts skipped because they could not be written."),
    ("headwater_hls_requests_total", "Requests under /hls/, by route and status."),
    ("headwater_hls_segments_dropped_total", "Segments dropped early, by reason."),
    (
        "headwater_hls_segments_torn_total",
        "Segments that became gaps because they arrived incomplete from another node.",
    ),
    ("headwater_hls_sent_bytes_total", "Response bytes under /hls/, by route."),
    (
        "headwater_hls_waiting_refused_total",
        "LL-HLS requests refused or answered early because too many are waiting.",
    ),
    ("headwater_hls_waiting_requests", "LL-HLS requests waiting for a part."),
];
