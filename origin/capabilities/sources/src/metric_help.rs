//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    (
        "headwater_dormant_sources_bytes",
        "Media that dormant sources hold just before their keyframes.",
    ),
    (
        "headwater_dormant_sources_limit_bytes",
        "What dormant sources may hold; beyond it, sources sleep.",
    ),
    (
        "headwater_dormant_sources_wanted_bytes",
        "What unused sources would hold if none slept for lack of memory.",
    ),
    (
        "headwater_fallback_files_unreadable",
        "Files of fallbacks that this origin cannot read or use.",
    ),
    ("headwater_fallback_bytes", "Memory that the files of fallbacks and their encodings take."),
    ("headwater_fallback_starts_total", "Times that a fallback began to feed a stream here."),
    ("headwater_fallbacks", "Streams that this node feeds with their fallback."),
    (
        "headwater_ingest_switches_total",
        "Times that a publisher which stood by took its stream over, by role.",
    ),
    ("headwater_source_failures_total", "Failed connections to sources and targets, by direction."),
];
