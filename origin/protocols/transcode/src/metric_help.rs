//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_audio_bridge_errors_total", "Audio packets that could not be transcoded."),
    ("headwater_audio_bridges", "Running audio transcodes."),
    ("headwater_audio_bridges_refused_total", "Audio transcodes refused by a limit."),
    ("headwater_renditions", "Video renditions that this node is transcoding."),
    ("headwater_renditions_elsewhere", "Video renditions that other nodes transcode for this one."),
    ("headwater_renditions_suspended_total", "Video renditions suspended for a time, by reason."),
    ("headwater_transcoder_restarts_total", "Video decoders and encoders replaced, by stage."),
];
