//! Players' reports, from the route to the API's figures and the metrics.

use headwater_context::testing::{OPERATOR, STRANGER};
use serde_json::{Value, json};

use super::*;

impl Observed {
    async fn report(&self, peer: &str, stream: &str, lines: &str) -> u16 {
        self.node.send(peer, &format!("POST /cmcd/{stream}"), lines).await.0
    }

    async fn quality_of(&self, stream: &str) -> Value {
        json!(self.observer.quality().await.of(&name(stream)))
    }
}

#[tokio::test]
async fn the_api_and_the_metrics_show_the_means_of_a_streams_players_in_their_units() {
    let observed = Observed::serving("[cluster]\nregion = 'eu'").await;
    observed.claim("sale/art").await;
    let lines = "sid=\"a\",e=t,ts=1,sta=p,ltc=1000,br=2000,msd=300\n\
                 sid=\"b\",e=t,ts=1,sta=p,ltc=2000,br=1000,msd=500\n\
                 sid=\"paused\",e=t,ts=1,sta=a,ltc=90000";
    assert_eq!(observed.report(OPERATOR, "sale/art", lines).await, 204);
    let quality = observed.quality_of("sale/art").await;
    let figures = ["viewers", "latency_ms", "bitrate", "startup_ms"].map(|key| &quality[key]);
    assert_eq!(figures, [2, 1_500, 1_500_000, 400]);
    assert_eq!(quality["regions"]["eu"]["viewers"], 2);
    for (metric, value) in
        [("latency_seconds", 1.5), ("bits_per_second", 1.5e6), ("startup_seconds_total", 0.8)]
    {
        let series = format!("headwater_quality_{metric}{{region=\"eu\",stream=\"sale/art\"}}");
        assert_eq!(observed.metric(&series), Some(value), "{series}");
    }
}

#[tokio::test]
async fn a_client_that_may_not_play_cannot_change_the_figures() {
    let observed = Observed::serving("").await;
    observed.claim("cam").await;
    let status = observed.report(STRANGER, "cam", "sid=\"a\",sta=p").await;
    assert!([401, 403].contains(&status), "{status}");
    assert_eq!(observed.quality_of("cam").await["viewers"], 0);
}

#[tokio::test]
async fn a_report_about_a_stream_that_is_not_live_makes_no_series() {
    let observed = Observed::serving("").await;
    observed.report(OPERATOR, "made-up", "sid=\"a\",sta=p").await;
    assert!(!observed.observer.metrics().contains("made-up"));
}

#[tokio::test]
async fn a_request_without_a_report_is_refused_and_one_with_too_many_is_cut_short() {
    let observed = Observed::serving("").await;
    observed.claim("cam").await;
    for body in ["", "sta=p", "{\"sid\": \"a\"}"] {
        assert_eq!(observed.report(OPERATOR, "cam", body).await, 400, "{body}");
    }
    let many: String = (0..150).map(|player| format!("sid=\"{player}\",sta=p\n")).collect();
    assert_eq!(observed.report(OPERATOR, "cam", &many).await, 204);
    assert_eq!(observed.quality_of("cam").await["reporting"], 100);
}
