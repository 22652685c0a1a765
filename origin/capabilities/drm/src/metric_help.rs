//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] =
    &[("headwater_drm_keys_total", "Attempts to get a content key, by result.")];
