//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[(
    "headwater_ad_decisions_total",
    "Requests to a VAST ad server, by result: filled, empty or failed.",
)];
