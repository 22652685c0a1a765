//! A crowd of LL-HLS viewers on several threads, over HTTP/1.1 or HTTP/2.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Args, ValueEnum};

use super::client::{ANSWER_TIME_MAX, Turn};
use super::driver_thread::DriverThread;
use super::findings::{Findings, Summary};
use super::poller_thread::allow_connections;
use super::target::Servers;
use super::viewers::{ViewerOptions, Viewers};
use crate::clock;
use crate::counters::Counters;
use crate::units;
use crate::view::{Crowd, Target};

/// HTTP version of the viewers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Http {
    /// HTTP/1.1 with up to six connections per viewer
    #[default]
    #[value(name = "1")]
    One,
    /// HTTP/2, with or without TLS, on one connection per viewer
    #[value(name = "2")]
    Two,
}

/// Options of LL-HLS viewers.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Viewers by LL-HLS")]
pub struct HlsOptions {
    /// HTTP version: 1 with up to six connections per viewer, or 2 with one connection
    #[arg(long, value_enum, default_value = "1")]
    pub http: Http,
    /// Do not play audio
    #[arg(long)]
    pub video_only: bool,
    /// Do not request delta updates (`_HLS_skip`)
    #[arg(long)]
    pub no_delta: bool,
    /// Do not accept playlists compressed with gzip
    #[arg(long)]
    pub no_gzip: bool,
    /// Share of the viewers that search their parts for stamps
    #[arg(long, value_name = "1/N", default_value = "1/50", value_parser = sample)]
    pub sample: u32,
    /// Delay after a part's availability from which the part or its playlist counts as late
    #[arg(long, default_value = "20ms", value_parser = units::duration)]
    pub late_after: Duration,
}

impl Default for HlsOptions {
    fn default() -> Self {
        Self {
            http: Http::One,
            video_only: false,
            no_delta: false,
            no_gzip: false,
            sample: 50,
            late_after: Duration::from_millis(20),
        }
    }
}

fn sample(text: &str) -> Result<u32, String> {
    let number = text.strip_prefix("1/").unwrap_or(text).parse().ok();
    number.filter(|number| *number > 0).ok_or_else(|| "give a number, or 1/NUMBER".to_owned())
}

/// A crowd of LL-HLS viewers.
pub struct HlsCrowd {
    counters: Arc<Counters>,
    threads: Vec<DriverThread<Viewers>>,
    /// The threads that gain and lose the next viewer.
    next_in: usize,
    next_out: usize,
    late_after: Duration,
    /// Measurements of the threads that have ended.
    findings: Findings,
}

impl HlsCrowd {
    /// Starts the threads for viewers of `target`; none has joined yet.
    ///
    /// # Errors
    /// A URL is invalid, or there is no stream.
    pub fn start(target: &Target, options: &HlsOptions, threads: usize) -> anyhow::Result<Self> {
        allow_connections(0)?;
        let (servers, paths) = match options.http {
            Http::One => Servers::of(target, !options.no_gzip)?,
            Http::Two => Servers::with_any_scheme(target, !options.no_gzip)?,
        };
        let counters = Arc::new(Counters::new("hls"));
        let (began, epoch_us) = (Instant::now(), clock::now_us());
        let late_after = options.late_after;
        let viewers = ViewerOptions {
            paths,
            video_only: options.video_only,
            delta: !options.no_delta,
            sample: options.sample,
            late_after,
            frame_interval_us: target.frame_interval_us,
            epoch_us,
            turn: Turn::default(),
        };
        let count = threads.max(1);
        let mut threads = Vec::new();
        for number in 0..count {
            let turn = Turn::new(number, count);
            let viewers = ViewerOptions { turn, ..viewers.clone() };
            let viewers = Viewers::new(viewers, Arc::clone(&counters));
            let servers = servers.clone().in_turn(turn);
            let name = format!("hls-{number}");
            let start = match options.http {
                Http::One => DriverThread::h1,
                Http::Two => DriverThread::h2,
            };
            threads.push(start(name, viewers, servers, ANSWER_TIME_MAX, began)?);
        }
        let findings = Findings::default();
        Ok(Self { counters, threads, next_in: 0, next_out: 0, late_after, findings })
    }
}

/// Checks that viewers by HTTPS can connect to the first server of `target`.
pub(crate) async fn check_tls(target: &Target) -> anyhow::Result<()> {
    let (servers, _) = Servers::with_any_scheme(target, false)?;
    let Some(tls) = &servers.tls else { return Ok(()) };
    let checked = tokio::time::timeout(ANSWER_TIME_MAX, tls.check(servers.get(0))).await;
    checked.with_context(|| format!("{} does not answer", servers.get(0).authority))?
}

impl Crowd for HlsCrowd {
    fn side(&self) -> &Arc<Counters> {
        &self.counters
    }

    fn begin(&mut self) {
        for thread in &self.threads {
            thread.send(Box::new(|viewers, _, _| viewers.begin_measuring()));
        }
    }

    fn hls(&self) -> Option<Summary> {
        Some(self.findings.summary(self.late_after))
    }

    fn join(&mut self, count: usize) {
        let shares = shares(count, self.threads.len(), self.next_in);
        for (thread, share) in self.threads.iter().zip(shares) {
            thread.send(Box::new(move |viewers, now, actions| viewers.join(now, share, actions)));
        }
        self.next_in = self.next_in.wrapping_add(count);
    }

    fn leave(&mut self, count: usize) {
        let shares = shares(count, self.threads.len(), self.next_out);
        for (thread, share) in self.threads.iter().zip(shares) {
            thread.send(Box::new(move |viewers, now, actions| viewers.leave(now, share, actions)));
        }
        self.next_out = self.next_out.wrapping_add(count);
    }

    fn stop(&mut self) {
        for viewers in self.threads.drain(..).filter_map(DriverThread::end) {
            self.findings.merge(&viewers.findings());
        }
    }
}

/// Spreads `count` over `threads`; the remainder starts at thread `next`, so that each thread keeps
/// its [`Turn`].
fn shares(count: usize, threads: usize, next: usize) -> Vec<usize> {
    let threads = threads.max(1);
    let (each, rest) = (count / threads, count % threads);
    let extra = |thread: usize| (thread + threads - next % threads) % threads < rest;
    (0..threads).map(|thread| each + usize::from(extra(thread))).collect()
}

#[cfg(test)]
mod tests {
    use super::super::client::ClientId;
    use super::*;

    #[test]
    fn viewers_are_spread_evenly_and_numbered_consecutively() {
        assert_eq!(shares(7, 3, 0), [3, 2, 2]);
        let mut totals = [0; 3];
        let mut next = 0;
        for count in [1, 1, 1, 2, 4, 7, 5] {
            let mut numbers = Vec::new();
            for (thread, share) in shares(count, 3, next).into_iter().enumerate() {
                for _ in 0..share {
                    numbers.push(Turn::new(thread, 3).number(ClientId(totals[thread])));
                    totals[thread] += 1;
                }
            }
            numbers.sort_unstable();
            assert!(numbers.iter().copied().eq(next..next + count), "{numbers:?} from {next}");
            next += count;
        }
        assert_eq!(totals, [7, 7, 7]);
    }

    #[test]
    fn a_sample_is_a_number_or_a_share() {
        assert_eq!((sample("50"), sample("1/50")), (Ok(50), Ok(50)));
        assert!(sample("0").is_err() && sample("2/50").is_err());
    }
}
