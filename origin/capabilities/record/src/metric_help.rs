//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_record_segments_total", "Segments of recordings, by result: stored or lost."),
    ("headwater_record_spool_bytes", "Bytes of recordings that wait on disk for their upload."),
    ("headwater_record_upload_failures_total", "Failed uploads of recordings; they are retried."),
];
