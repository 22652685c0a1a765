//! The process-wide metrics recorder, rendered as Prometheus text.

pub use headwater_context::metrics::{render, upkeep};

const METRICS: &[(&str, &str)] =
    &[("headwater_config_reloads_total", "Reloads of the configuration, by result.")];

/// Installs the global recorder; further calls do nothing. Call it before starting any component,
/// because earlier metrics are lost.
pub fn install() {
    headwater_context::metrics::install(&[
        METRICS,
        headwater_access::METRICS,
        headwater_ads::METRICS,
        headwater_cluster::METRICS,
        headwater_drm::METRICS,
        headwater_hls::METRICS,
        headwater_http::METRICS,
        headwater_live::METRICS,
        headwater_mesh::METRICS,
        headwater_observe::METRICS,
        headwater_placement::METRICS,
        headwater_record::METRICS,
        headwater_relay::METRICS,
        headwater_room::METRICS,
        headwater_rtmp::METRICS,
        headwater_settings::METRICS,
        headwater_sfu::METRICS,
        headwater_sources::METRICS,
        headwater_srt::METRICS,
        headwater_tls::METRICS,
        headwater_transcode::METRICS,
        headwater_webrtc::METRICS,
        headwater_whip::METRICS,
    ]);
}
