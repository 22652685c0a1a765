//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    (
        "headwater_events_total",
        "Events and captions for streams that this node owns, by result: accepted, or the refusal's type.",
    ),
    (
        "headwater_ad_cues_total",
        "SCTE-35 cues from publishers, by result: applied, ignored (a repeat), invalid or dropped.",
    ),
    (
        "headwater_cluster_unreserved_groups_total",
        "Groups whose numbers were used before the cluster had reserved them.",
    ),
    (
        "headwater_connections_made_way_total",
        "Idle connections evicted for new ones because their listener was full.",
    ),
    ("headwater_ingest_dropped_total", "Publishers' frames dropped, by reason."),
    (
        "headwater_ingest_mended_total",
        "Publishers' timestamps corrected, and frames added or removed to keep their time, by reason.",
    ),
    (
        "headwater_ingest_still_failures_total",
        "Pauses of video for which no keyframes could be encoded.",
    ),
    ("headwater_publish_refused_total", "Publishers refused, by reason."),
    ("headwater_sessions", "Open sessions, by role and protocol."),
    ("headwater_sessions_refused_total", "Sessions refused, by reason."),
    ("headwater_streams", "Streams that are live or waiting for their publisher."),
];
