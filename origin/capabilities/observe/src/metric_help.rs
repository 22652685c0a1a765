//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_hls_viewers", "HLS viewers, estimated from playlist requests."),
    ("headwater_load_ratio", "The node's highest load of any resource; 1 is full."),
    ("headwater_publisher_bits_per_second", "A publisher's bitrate, by stream."),
    ("headwater_publisher_problem", "1 while a publisher has a problem, by stream and kind."),
    ("headwater_quality_bits_per_second", "Reporting players' mean bitrate, by stream."),
    ("headwater_quality_dropped_frames_total", "Frames that reporting players dropped, by stream."),
    (
        "headwater_quality_exits_before_start_total",
        "Players that left before they played, by stream.",
    ),
    ("headwater_quality_latency_seconds", "Reporting players' mean latency, by stream."),
    ("headwater_quality_packet_loss_ratio", "WebRTC viewers' mean packet loss, by stream."),
    ("headwater_quality_rebuffering_seconds_total", "The time that those stalls took, by stream."),
    ("headwater_quality_rebuffers_total", "Stalls of reporting players, by stream."),
    ("headwater_quality_reporting_players", "Viewers that send CMCD, by stream."),
    (
        "headwater_quality_reports_ignored_total",
        "CMCD reports ignored because too many players are followed.",
    ),
    ("headwater_quality_round_trip_seconds", "WebRTC viewers' mean round-trip time, by stream."),
    ("headwater_quality_starts_total", "Starts of reporting players, by stream."),
    ("headwater_quality_startup_seconds_total", "The time that those starts took, by stream."),
    ("headwater_quality_viewers", "Viewers by any protocol, by stream."),
    (
        "headwater_quality_watching_seconds_total",
        "Time that reporting players played or stalled, by stream.",
    ),
    ("headwater_resource_load_ratio", "The share of a resource that is in use, by resource."),
    (
        "headwater_steering_quality_ratio",
        "The share of its weight that a pathway keeps, by pathway.",
    ),
    ("headwater_telemetry_exports_total", "Requests to [telemetry] otlp, by signal and result."),
    ("headwater_webhook_events_total", "Events for [[webhooks]], by result."),
];
