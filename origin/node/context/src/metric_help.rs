//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_process_cpu_seconds_total", "CPU time of the process, user and system."),
    ("headwater_process_open_fds", "Open file descriptors."),
    ("headwater_process_resident_memory_bytes", "Resident memory of the process."),
    ("headwater_process_threads", "Threads of the process."),
];
