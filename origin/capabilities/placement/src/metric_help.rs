//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    (
        "headwater_redirects_total",
        "New clients that were sent on to another node, by reason: full, region_full, draining or far.",
    ),
    (
        "headwater_unmet_transcoding_cores",
        "The cores that the renditions of this node's streams need, and that no node of its region has.",
    ),
    (
        "headwater_unmet_viewers",
        "Viewers of the last minute for whom this node found no room in their region: it sent them to another, served them while full, or refused them.",
    ),
];
