//! This node's figures as metrics. A stream's series end with it, which the recorder's would not.

use super::Quality;
use super::figures::Figures;
use headwater_context::metrics::write_family;

type Read = fn(&Figures) -> Option<f64>;

const FAMILIES: [(&str, Read); 13] = [
    ("headwater_quality_viewers", |stream| Some(stream.viewers as f64)),
    ("headwater_quality_reporting_players", |stream| Some(stream.players as f64)),
    ("headwater_quality_latency_seconds", |stream| stream.latency.value().map(|ms| ms / 1e3)),
    ("headwater_quality_bits_per_second", |stream| stream.kbps.value().map(|kbps| kbps * 1e3)),
    ("headwater_quality_packet_loss_ratio", |stream| stream.loss.value()),
    ("headwater_quality_round_trip_seconds", |stream| stream.round_trip.value().map(|ms| ms / 1e3)),
    ("headwater_quality_starts_total", |stream| Some(stream.totals.startup.count)),
    ("headwater_quality_startup_seconds_total", |stream| Some(stream.totals.startup.sum / 1e3)),
    ("headwater_quality_exits_before_start_total", |stream| Some(stream.totals.exits)),
    ("headwater_quality_rebuffers_total", |stream| Some(stream.totals.rebuffers)),
    ("headwater_quality_rebuffering_seconds_total", |stream| Some(stream.totals.rebuffering / 1e3)),
    ("headwater_quality_watching_seconds_total", |stream| Some(stream.totals.watching / 1e3)),
    ("headwater_quality_dropped_frames_total", |stream| Some(stream.totals.dropped_frames)),
];

impl Quality {
    pub(crate) fn write_metrics(&self, text: &mut String) {
        let (figures, region) = (self.figures(false), self.region());
        for (name, read) in FAMILIES {
            let series = figures.iter().filter_map(|(stream, it)| {
                Some((format!(r#"region="{region}",stream="{stream}""#), read(it)?))
            });
            write_family(text, name, series);
        }
    }
}
