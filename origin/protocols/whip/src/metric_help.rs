//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_whip_frames_undecodable_total", "Frames skipped until the next keyframe."),
    ("headwater_whip_frames_unusable_total", "WHIP frames that could not be parsed."),
];
