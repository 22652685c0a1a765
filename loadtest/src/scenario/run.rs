//! Runs a load from start to report.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stderr,
    reason = "driver: reads clocks, waits; progress goes to stderr"
)]

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};

use super::Options;
use super::crowds::{self, ScheduledCrowd};
use super::recorder::Recorder;
use super::send_delays::SendDelays;
use crate::clock::now_us;
use crate::counters::{Counters, get};
use crate::http::Http;
use crate::process::Process;
use crate::publish::{Protocol, Publishers};
use crate::report::Report;

/// How often viewers join and leave.
const STEP: Duration = Duration::from_millis(50);
/// Interval of progress lines.
const PROGRESS: Duration = Duration::from_secs(1);
/// Maximum time for a server that was just started to listen.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time until all publishers send.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(30);
/// Publishing time before viewers join: servers first have to learn a stream's frame rate.
const SETTLE: Duration = Duration::from_secs(3);
/// Time between the ramp and the measurement.
const MEASURE_DELAY: Duration = Duration::from_secs(1);

/// Waits until the server listens.
async fn wait_for_server(http: &Http, server: &str) -> anyhow::Result<()> {
    let last = Instant::now() + LISTEN_TIMEOUT;
    loop {
        let found = http.probe(server).await;
        let refused = |cause: &(dyn std::error::Error + 'static)| {
            let error = cause.downcast_ref::<std::io::Error>();
            error.is_some_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
        };
        match &found {
            Err(error) if error.chain().any(refused) && Instant::now() < last => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            _ => return found,
        }
    }
}

/// Runs a load until its time is over or `stop` resolves.
///
/// # Errors
/// The options contradict each other, the server does not respond, or no publisher can publish.
pub async fn run(options: &Options, stop: impl Future<Output = ()>) -> anyhow::Result<Report> {
    options.check()?;
    let began_us = now_us();
    if let Some(pid) = options.pid {
        Process::new(pid).with_context(|| format!("there is no process {pid}"))?;
    }
    let http = Http::new(options.token.clone());
    for server in &options.server {
        wait_for_server(&http, server).await.context("the server does not respond")?;
    }
    let mut by_protocol: BTreeMap<Protocol, (Arc<Counters>, u64)> = BTreeMap::new();
    for of in &options.publish {
        let counters = || (Arc::new(Counters::new(of.protocol.name())), 0);
        by_protocol.entry(of.protocol).or_insert_with(counters).1 += of.count as u64;
    }
    let counters = |protocol| Arc::clone(&by_protocol[&protocol].0);
    let publishers = Publishers::start(options.to_publish()?, counters)?;
    let mut stop = pin!(stop);
    let published = tokio::select! {
        published = wait_for_publishers(&by_protocol) => published,
        () = &mut stop => Err(anyhow::anyhow!("stopped before the publishers were sending")),
    };
    if let Err(error) = published {
        publishers.stop().await;
        return Err(error);
    }
    let mut crowds = crowds::create(options).await?;
    let viewers = crowds.iter().map(|scheduled| Arc::clone(scheduled.crowd.counters())).collect();
    let mut recorder = Recorder::new(options.pid, by_protocol.into_values().collect(), viewers);
    let late_ms_max = drive(options, &http, &mut crowds, &mut recorder, stop).await;
    // Leaving takes one request per viewer, and blocks.
    let left = tokio::task::spawn_blocking(move || {
        let stop = |scheduled: &mut ScheduledCrowd| {
            scheduled.crowd.stop();
            scheduled.crowd.hls()
        };
        crowds.iter_mut().map(stop).collect::<Vec<_>>()
    });
    let found = left.await.context("a crowd's thread failed")?;
    publishers.stop().await;
    let run = options.describe(began_us);
    let mut report = recorder.report(Report { run, ..Report::default() }, late_ms_max);
    for (viewers, found) in report.viewers.iter_mut().zip(found) {
        viewers.hls = found;
    }
    let missed = options.limits.broken(&report);
    report.broken.extend(missed);
    Ok(report)
}

/// Waits until all publishers send, then [`SETTLE`] longer.
async fn wait_for_publishers(
    by_protocol: &BTreeMap<Protocol, (Arc<Counters>, u64)>,
) -> anyhow::Result<()> {
    if by_protocol.is_empty() {
        return Ok(());
    }
    let until = Instant::now() + PUBLISH_TIMEOUT;
    loop {
        let sum = |count: fn(&Counters) -> u64| {
            by_protocol.values().map(|(counters, _)| count(counters)).sum()
        };
        let (active, failed): (u64, u64) =
            (sum(|counters| get(&counters.active)), sum(|counters| get(&counters.failed)));
        let wanted: u64 = by_protocol.values().map(|(_, count)| count).sum();
        if failed >= wanted || (Instant::now() > until && active == 0) {
            let problems: Vec<_> =
                by_protocol.values().flat_map(|(counters, _)| counters.problems()).collect();
            let first = problems.first().map_or("nothing was sent", |(text, _)| text.as_str());
            bail!("no publisher can publish: {first}");
        }
        if active + failed >= wanted || Instant::now() > until {
            eprintln!("{active} of {wanted} publishers are sending");
            tokio::time::sleep(SETTLE).await;
            return Ok(());
        }
        tokio::time::sleep(STEP).await;
    }
}

/// The server's send delays so far; empty if it does not report them.
async fn delays(options: &Options, http: &Http) -> SendDelays {
    match options.pid {
        Some(_) => {
            SendDelays::read(&http.metrics(options.first_server()).await.unwrap_or_default())
        }
        None => SendDelays::default(),
    }
}

/// Lets viewers join and leave and records samples, until the time is over or `stop` resolves.
/// Returns the longest delay of a timer during the measurement, in milliseconds.
async fn drive(
    options: &Options,
    http: &Http,
    crowds: &mut [ScheduledCrowd],
    recorder: &mut Recorder,
    mut stop: impl Future<Output = ()> + Unpin,
) -> f64 {
    let began = Instant::now();
    let (from, to) = (options.ramp + MEASURE_DELAY, options.ramp + MEASURE_DELAY + options.hold);
    let mut next_line = PROGRESS;
    let (mut next_step, mut measuring, mut late_max) = (Duration::ZERO, false, Duration::ZERO);
    loop {
        let mut now = began.elapsed();
        crowds.iter_mut().for_each(|scheduled| scheduled.update(now));
        if !measuring && now >= from {
            let begun_us = now_us();
            for scheduled in crowds.iter_mut() {
                scheduled.crowd.counters().begin(begun_us);
                scheduled.crowd.begin();
            }
            recorder.begin(delays(options, http).await);
            measuring = true;
            // The wait for the server's metrics does not count as timer delay.
            now = began.elapsed();
        }
        if now >= next_line {
            eprintln!("{}", recorder.second());
            next_line += PROGRESS;
        }
        if now >= to {
            break;
        }
        next_step = (next_step + STEP).max(now);
        tokio::select! {
            () = tokio::time::sleep_until((began + next_step).into()) => {
                let late = began.elapsed().saturating_sub(next_step);
                if measuring {
                    late_max = late_max.max(late);
                }
            }
            () = &mut stop => {
                eprintln!("stopped; the report covers the time so far");
                break;
            }
        }
    }
    recorder.end();
    recorder.delays(delays(options, http).await);
    late_max.as_secs_f64() * 1e3
}
