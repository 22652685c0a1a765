//! Limits on a run, and which of them it missed.

use std::str::FromStr;
use std::time::Duration;

use clap::Args;

use super::{Report, Viewers};
use crate::units;

/// Limits from the command line. Those on viewers apply to every kind, or to one if written as
/// `whep:200ms`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Limits (exit code 1 when one is missed)")]
pub struct Limits {
    /// Latency of frames, 99th percentile
    #[arg(long, value_name = "[KIND:]TIME")]
    pub max_latency_p99: Vec<Of<Time>>,
    /// Latency of frames, median
    #[arg(long, value_name = "[KIND:]TIME")]
    pub max_latency_p50: Vec<Of<Time>>,
    /// Time to the first frame, 95th percentile
    #[arg(long, value_name = "[KIND:]TIME")]
    pub max_startup_p95: Vec<Of<Time>>,
    /// Share of frames lost
    #[arg(long, value_name = "[KIND:]PERCENT")]
    pub max_loss: Vec<Of<Share>>,
    /// Longest gap between two frames (LL-HLS: parts) of any viewer
    #[arg(long, value_name = "[KIND:]TIME")]
    pub max_gap: Vec<Of<Time>>,
    /// Viewers and publishers that fail, never get a frame or never play
    #[arg(long, value_name = "COUNT")]
    pub max_failed: Option<u64>,
    /// Server's CPU microseconds per RTP packet (needs --pid)
    #[arg(long, value_name = "MICROSECONDS")]
    pub max_cpu_us_per_packet: Option<f64>,
    /// Server's CPU microseconds per playlist request (needs --pid)
    #[arg(long, value_name = "MICROSECONDS")]
    pub max_cpu_us_per_playlist_request: Option<f64>,
    /// Server's memory per viewer (needs --pid)
    #[arg(long, value_name = "SIZE", value_parser = units::bytes)]
    pub max_rss_per_viewer: Option<u64>,
}

/// A limit for one kind of viewer, or for all.
#[derive(Debug, Clone, PartialEq)]
pub struct Of<T> {
    kind: Option<String>,
    limit: T,
}

/// A duration.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Time(Duration);

/// A share from 0 to 1.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Share(f64);

impl FromStr for Time {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        units::duration(text).map(Self)
    }
}

impl FromStr for Share {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        units::percent(text).map(Self)
    }
}

impl<T: FromStr<Err = String>> FromStr for Of<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, limit) = match text.split_once(':') {
            Some((kind, limit)) => (Some(kind.to_owned()), limit),
            None => (None, text),
        };
        Ok(Self { kind, limit: limit.parse()? })
    }
}

/// Suffix of viewer kinds that misbehave on purpose: limits without a kind do not apply to them.
const MISBEHAVING: &str = "-bad";

impl Limits {
    /// The missed limits, as sentences.
    #[must_use]
    pub fn broken(&self, report: &Report) -> Vec<String> {
        let mut broken = Vec::new();
        type Measure = fn(&Viewers) -> Option<f64>;
        let times: [(&str, &[Of<Time>], Measure); 4] = [
            ("latency p50", &self.max_latency_p50, |v| v.latency.measured(v.latency.p50_ms)),
            ("latency p99", &self.max_latency_p99, |v| v.latency.measured(v.latency.p99_ms)),
            ("start-up p95", &self.max_startup_p95, startup_p95_ms),
            ("longest gap", &self.max_gap, longest_gap_ms),
        ];
        for (name, limits, measure) in times {
            for (viewers, Time(limit)) in applied(limits, report) {
                let (kind, limit) = (&viewers.kind, limit.as_secs_f64() * 1_000.0);
                match measure(viewers) {
                    Some(got) if got <= limit => {}
                    Some(got) => broken.push(format!("{kind}: {name} {got:.1} ms > {limit} ms")),
                    None => broken.push(format!("{kind}: {name} was not measured")),
                }
            }
        }
        for (viewers, Share(limit)) in applied(&self.max_loss, report) {
            let kind = &viewers.kind;
            match viewers.loss {
                Some(loss) if loss <= *limit => {}
                Some(loss) => {
                    let (got, limit) = (loss * 100.0, limit * 100.0);
                    broken.push(format!("{kind}: loss {got:.3} % > {limit} %"));
                }
                None => broken.push(format!("{kind}: loss was not measured")),
            }
        }
        let failed = report.viewers.iter().map(Viewers::unserved).sum::<u64>()
            + report.publishers.iter().map(|publishers| publishers.failed).sum::<u64>();
        if self.max_failed.is_some_and(|limit| failed > limit) {
            broken.push(format!("failed: {failed} > {}", self.max_failed.unwrap_or(0)));
        }
        self.name_unknown(report, &mut broken);
        self.broken_by_server(report, &mut broken);
        broken
    }

    /// A limit for a kind without viewers counts as missed.
    fn name_unknown(&self, report: &Report, broken: &mut Vec<String>) {
        fn kinds<T>(limits: &[Of<T>]) -> impl Iterator<Item = &String> {
            limits.iter().filter_map(|of| of.kind.as_ref())
        }
        let times =
            [&self.max_latency_p99, &self.max_latency_p50, &self.max_startup_p95, &self.max_gap];
        let named = times.into_iter().flat_map(|limits| kinds(limits)).chain(kinds(&self.max_loss));
        for kind in named.filter(|kind| report.viewers.iter().all(|viewers| viewers.kind != **kind))
        {
            broken.push(format!("{kind}: there are no viewers of this kind"));
        }
    }

    fn broken_by_server(&self, report: &Report, broken: &mut Vec<String>) {
        let server = report.server.clone().unwrap_or_default();
        let per_request =
            (self.max_cpu_us_per_playlist_request, server.cpu_us_per_playlist_request);
        let rss_limit = self.max_rss_per_viewer.map(|bytes| bytes as f64 / 1_000.0);
        let rss = server.rss_per_viewer_bytes.map(|bytes| bytes / 1_000.0);
        for (name, (limit, got), unit) in [
            ("CPU per packet", (self.max_cpu_us_per_packet, server.cpu_us_per_packet), "µs"),
            ("CPU per playlist request", per_request, "µs"),
            ("memory per viewer", (rss_limit, rss), "KB"),
        ] {
            let Some(limit) = limit else { continue };
            match got {
                Some(got) if got <= limit => {}
                Some(got) => {
                    broken.push(format!("server: {name} {got:.2} {unit} > {limit} {unit}"))
                }
                None => broken.push(format!("server: {name} was not measured (--pid, viewers?)")),
            }
        }
    }
}

impl Viewers {
    /// Viewers that failed, never received a frame or never played. For those that misbehave on
    /// purpose only failures count.
    pub(crate) fn unserved(&self) -> u64 {
        let without = if self.kind.ends_with(MISBEHAVING) { 0 } else { self.without_frames };
        let never_played = self.hls.as_ref().map_or(0, |found| found.never_played);
        // The groups overlap, so take the largest.
        self.failed.max(without).max(never_played)
    }
}

/// Infinite if some viewers never received a frame.
fn startup_p95_ms(viewers: &Viewers) -> Option<f64> {
    let all = viewers.without_frames + viewers.startup.count;
    if viewers.without_frames * 20 > all {
        return Some(f64::INFINITY);
    }
    viewers.startup.measured(viewers.startup.p95_ms)
}

fn longest_gap_ms(viewers: &Viewers) -> Option<f64> {
    // Without identified frames there are no gaps either.
    viewers.loss.map(|_| viewers.counts.longest_gap_us as f64 / 1_000.0)
}

/// The viewers to which each limit applies.
fn applied<'a, T>(
    limits: &'a [Of<T>],
    report: &'a Report,
) -> impl Iterator<Item = (&'a Viewers, &'a T)> {
    limits.iter().flat_map(|of| {
        report.viewers.iter().filter_map(move |viewers| {
            let meant = match &of.kind {
                Some(kind) => viewers.kind == *kind,
                None => !viewers.kind.ends_with(MISBEHAVING),
            };
            meant.then_some((viewers, &of.limit))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::histogram::Percentiles;
    use crate::meter::Counts;
    use crate::report::Server;
    use crate::view::hls::findings::Summary;

    fn report() -> Report {
        let counts = Counts { frames: 1_000, lost: 2, longest_gap_us: 90_000, ..Counts::default() };
        let viewers = |kind: &str, p99_ms: f64| Viewers {
            kind: kind.to_owned(),
            counts,
            loss: Some(0.002),
            latency: Percentiles { count: 998, p99_ms, ..Percentiles::default() },
            ..Viewers::default()
        };
        let server = Server { cpu_us_per_packet: Some(1.5), ..Server::default() };
        Report {
            viewers: vec![viewers("whep", 9.0), viewers("hls", 700.0), viewers("whep-bad", 9e9)],
            server: Some(server),
            ..Report::default()
        }
    }

    fn of<T: FromStr<Err = String>>(text: &str) -> Vec<Of<T>> {
        vec![text.parse().unwrap()]
    }

    #[test]
    fn a_limit_that_is_kept_is_not_reported() {
        let limits = Limits {
            max_latency_p99: of("whep:10ms"),
            max_loss: of("1%"),
            max_gap: of("100ms"),
            max_failed: Some(0),
            max_cpu_us_per_packet: Some(2.0),
            ..Limits::default()
        };
        assert_eq!(limits.broken(&report()), [] as [&str; 0]);
    }

    #[test]
    fn each_missed_limit_is_reported_with_both_numbers() {
        let limits = Limits {
            max_latency_p99: of("200ms"),
            max_loss: of("whep:0.1%"),
            max_cpu_us_per_packet: Some(1.0),
            max_rss_per_viewer: Some(1),
            ..Limits::default()
        };
        assert_eq!(
            limits.broken(&report()),
            [
                "hls: latency p99 700.0 ms > 200 ms",
                "whep: loss 0.200 % > 0.1 %",
                "server: CPU per packet 1.50 µs > 1 µs",
                "server: memory per viewer was not measured (--pid, viewers?)",
            ]
        );
    }

    #[test]
    fn a_limit_for_a_kind_without_viewers_is_missed() {
        let limits = Limits { max_gap: of("wehp:1s"), ..Limits::default() };
        assert_eq!(limits.broken(&report()), ["wehp: there are no viewers of this kind"]);
    }

    #[test]
    fn viewers_without_video_miss_start_up_limits_and_count_as_failed() {
        let mut report = report();
        report.viewers.truncate(1);
        report.viewers[0].without_frames = 7;
        let limits = Limits { max_startup_p95: of("2s"), max_failed: Some(6), ..Limits::default() };
        assert_eq!(limits.broken(&report).len(), 2);
    }

    #[test]
    fn hls_viewers_that_never_played_have_failed() {
        let mut report = report();
        report.viewers[1].hls = Some(Summary { never_played: 3, ..Summary::default() });
        let limits = |most| Limits { max_failed: Some(most), ..Limits::default() };
        assert_eq!(limits(2).broken(&report), ["failed: 3 > 2"]);
        assert_eq!(limits(3).broken(&report), [] as [&str; 0]);
        assert!(report.text().contains("hls; 0 failed, 3 never played"), "{}", report.text());
    }

    #[test]
    fn viewers_without_frames_miss_every_limit() {
        let mut report = report();
        report.viewers = vec![Viewers { kind: "whep".to_owned(), ..Viewers::default() }];
        let limits = Limits {
            max_latency_p99: of("1h"),
            max_startup_p95: of("1h"),
            max_gap: of("1h"),
            max_loss: of("100%"),
            ..Limits::default()
        };
        assert_eq!(
            limits.broken(&report),
            [
                "whep: latency p99 was not measured",
                "whep: start-up p95 was not measured",
                "whep: longest gap was not measured",
                "whep: loss was not measured",
            ]
        );
    }
}
