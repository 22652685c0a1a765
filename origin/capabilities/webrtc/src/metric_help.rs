//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_webrtc_layer_switches_total", "Switches of a WHEP viewer to another layer."),
    ("headwater_webrtc_refused_total", "WebRTC sessions refused, by limit."),
    ("headwater_webrtc_requests_total", "WHIP and WHEP requests, by protocol, method and status."),
];
