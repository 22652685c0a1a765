//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    (
        "headwater_cluster_groups_unfilled_total",
        "Groups in flight at a change of owner that could not be completed.",
    ),
    (
        "headwater_cluster_news_dropped_total",
        "Stream pauses and ends that could not be reported to the cluster.",
    ),
    ("headwater_relay_hop_clock_offset_seconds", "Another node's clock minus this one's, by node."),
    (
        "headwater_relay_hop_round_trip_seconds",
        "Recent minimum round-trip time to another node, by node.",
    ),
];
