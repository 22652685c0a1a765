//! The help texts of this crate's metrics.

pub const METRICS: &[(&str, &str)] = &[
    ("headwater_settings_entries", "Stored settings."),
    ("headwater_settings_problems", "Stored settings that this node cannot read or apply."),
    ("headwater_audit_dropped_total", "Audit entries that are only in this node's own log."),
];
