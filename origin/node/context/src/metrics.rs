//! The process-wide metrics recorder, rendered as Prometheus text.

use metrics::{KeyName, Recorder as _};
use std::fmt::Write as _;
use std::sync::OnceLock;

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

/// Buckets of all duration histograms, from a part's latency within the node up to a hold-back.
const SECONDS_BUCKETS: [f64; 14] =
    [0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0];
/// Buckets of all size histograms.
const BYTES_BUCKETS: [f64; 8] =
    [1_024.0, 4_096.0, 16_384.0, 65_536.0, 262_144.0, 1_048_576.0, 4_194_304.0, 16_777_216.0];

/// The names of a crate's metrics, each with its `HELP` line.
pub type Help = &'static [(&'static str, &'static str)];

static HELP: OnceLock<Vec<Help>> = OnceLock::new();
static HANDLE: OnceLock<Option<PrometheusHandle>> = OnceLock::new();

/// Installs the global recorder; further calls do nothing. Call it before starting any component,
/// because earlier metrics are lost.
pub fn install(help: &[Help]) {
    HELP.get_or_init(|| [help, &[crate::METRICS]].concat());
    HANDLE.get_or_init(|| {
        let builder = PrometheusBuilder::new()
            .set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &SECONDS_BUCKETS)
            .and_then(|builder| {
                builder.set_buckets_for_metric(Matcher::Suffix("_bytes".into()), &BYTES_BUCKETS)
            });
        let recorder = match builder {
            Ok(builder) => builder.build_recorder(),
            Err(error) => {
                tracing::error!(%error, "metrics are disabled: invalid histogram buckets");
                return None;
            }
        };
        let handle = recorder.handle();
        for &(name, text) in descriptions() {
            // The unit is in the name.
            recorder.describe_gauge(KeyName::from(name), None, text.into());
        }
        if metrics::set_global_recorder(recorder).is_err() {
            tracing::warn!("another metrics recorder is installed; /metrics stays empty");
        }
        Some(handle)
    });
}

/// Aggregates pending histogram samples. Call it every few seconds.
pub fn upkeep() {
    if let Some(Some(handle)) = HANDLE.get() {
        handle.run_upkeep();
    }
}

/// All metrics as Prometheus text.
#[must_use]
pub fn render() -> String {
    record_process();
    let Some(Some(handle)) = HANDLE.get() else { return String::new() };
    // NaN marks a stale gauge, and would turn any sum over it into NaN.
    let mut text = handle.render();
    if text.contains(" NaN\n") {
        text = text.split_inclusive('\n').filter(|line| !line.ends_with(" NaN\n")).collect();
    }
    // The recorder's counters are integers.
    write_family(
        &mut text,
        "headwater_process_cpu_seconds_total",
        [(String::new(), cpu_seconds())],
    );
    text
}

/// Writes a metric that the recorder does not hold. Each series is its labels and its value.
pub fn write_family(
    text: &mut String,
    name: &str,
    series: impl IntoIterator<Item = (String, f64)>,
) {
    let mut series = series.into_iter().peekable();
    if series.peek().is_none() {
        return;
    }
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    let help = descriptions().find(|(known, _)| *known == name).map_or("", |(_, help)| help);
    // Writing to a string cannot fail.
    let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    for (labels, value) in series {
        let labels = if labels.is_empty() { labels } else { format!("{{{labels}}}") };
        let _ = writeln!(text, "{name}{labels} {value}");
    }
    text.push('\n');
}

pub fn resident_bytes() -> Option<f64> {
    headwater_system::resident_bytes().map(|bytes| bytes as f64)
}

/// Records memory, file descriptors and threads, where the system tells them.
fn record_process() {
    if let Some(bytes) = resident_bytes() {
        metrics::gauge!("headwater_process_resident_memory_bytes").set(bytes);
    }
    if let Some(threads) = headwater_system::thread_count() {
        metrics::gauge!("headwater_process_threads").set(threads as f64);
    }
    if let Some(files) = headwater_system::open_file_count() {
        metrics::gauge!("headwater_process_open_fds").set(files as f64);
    }
}

/// User and system CPU time of all threads.
pub fn cpu_seconds() -> f64 {
    headwater_system::cpu_time().as_secs_f64()
}

fn descriptions() -> impl Iterator<Item = &'static (&'static str, &'static str)> {
    HELP.get().into_iter().flatten().copied().flatten()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_text_includes_process_metrics_and_recorded_ones() {
        super::install(&[]);
        super::install(&[]);
        metrics::counter!("headwater_test_total").increment(3);
        metrics::histogram!("headwater_test_seconds").record(0.003);
        let text = super::render();
        for expected in [
            "headwater_process_resident_memory_bytes ",
            "headwater_process_open_fds ",
            "# HELP headwater_process_threads Threads of the process.\n",
            "# TYPE headwater_process_cpu_seconds_total counter\nheadwater_process_cpu_seconds_total ",
            "headwater_test_total 3",
            "headwater_test_seconds_bucket{le=\"0.005\"} 1",
        ] {
            assert!(text.contains(expected), "{expected} in {text}");
        }
    }
}
