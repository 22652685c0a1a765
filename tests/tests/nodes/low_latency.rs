//! LL-HLS conformance at every frame rate and for audio only, with synthetic frames and with
//! encoders over SRT. `tests/run long conformance` runs it for longer.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a test prints its results and fails by panicking"
)]

use std::sync::Arc;
use std::time::Duration;

use headwater::config::{Config, RawConfig};
use headwater::http::App;
use headwater::node::Node;
use headwater_media::{StreamName, TrackName};
use headwater_tests::conformance::client::Client;
use headwater_tests::conformance::follow::{Outcome, Target, follow};
use headwater_tests::conformance::part_times::PartTimes;
use headwater_tests::options::seconds_or;
use headwater_tests::paced::{Destination, Source, publish};
use headwater_tests::timing::percentile;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Limit for the p99 latency of blocking reloads in a long run, which needs an idle machine.
const LONG_RUN_P99_MAX: Duration = Duration::from_millis(5);
/// Limit for the median latency in a short run on a busy machine: a quarter of a part. A server
/// that responds only with the next part is a full part late every time.
const SHORT_RUN_P50_MAX: Duration = Duration::from_millis(50);
/// Minimum duration of a long run.
const LONG_RUN: Duration = Duration::from_secs(60);
/// How long reconnecting publishers stay disconnected: longer than a segment.
const OUTAGE: Duration = Duration::from_secs(4);
/// How long they publish before disconnecting.
const BEFORE_OUTAGE: Duration = Duration::from_secs(8);
/// Maximum time for a stream to start.
const START_TIMEOUT: Duration = Duration::from_secs(15);

fn follow_for() -> Duration {
    Duration::from_secs(seconds_or(10).into())
}

async fn node(name: &str) -> anyhow::Result<Node> {
    let free = std::net::SocketAddr::from((std::net::Ipv4Addr::LOCALHOST, 0));
    let mut raw = RawConfig::default();
    raw.http.listen = free;
    raw.webrtc.listen = free;
    raw.webrtc.workers = 1;
    raw.srt.listen = free;
    raw.rtmp.listen = free;
    raw.general.data = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    Node::bind(Config::from_raw(raw).map_err(|errors| anyhow::anyhow!("{errors:?}"))?).await
}

/// Waits for a stream's track and starts recording its part completion times.
async fn part_times(app: &App, stream: &str, rendition: &str) -> PartTimes {
    let name = StreamName::parse(stream).unwrap();
    let broadcast = app.streams.wait(&name, START_TIMEOUT).await.expect("the stream begins");
    let wanted = TrackName::parse(rendition).unwrap();
    let mut changes = broadcast.watch();
    let track = async {
        loop {
            if let Some(track) = broadcast.track(&wanted) {
                break track;
            }
            assert!(changes.changed().await, "the stream ended without {wanted}");
        }
    };
    PartTimes::watch(&tokio::time::timeout(START_TIMEOUT, track).await.expect("the track begins"))
}

/// Hints per stream that may fail to name the next part.
const HINTS_MISSED_MAX: usize = 3;

/// The violations of a stream whose publisher reconnected `reconnects` times.
fn check(target: &Target, outcome: &Outcome, reconnects: usize) -> Vec<String> {
    let (name, rendition) = (&target.stream, &target.rendition);
    let p99 = percentile(&outcome.reload_latencies, 99);
    let p50 = percentile(&outcome.reload_latencies, 50);
    println!(
        "{name}/{rendition}: {} parts, {} segments, {} deltas, {} reports, {} refetched, \
         hints missed {:?}, reload latency p50 {p50:?} p99 {p99:?} of {}",
        outcome.parts,
        outcome.segments,
        outcome.deltas,
        outcome.reports,
        outcome.refetched,
        outcome.hints_missed,
        outcome.reload_latencies.len(),
    );
    let mut violations = outcome.violations.clone();
    // The group length is unknown until the second group, so a hint may name a part too many. Hints
    // also miss when the publisher disconnects.
    if outcome.hints_missed.0 > HINTS_MISSED_MAX * (1 + reconnects) {
        violations.push(format!("{:?} hints missed", outcome.hints_missed));
    }
    let enough = usize::try_from(follow_for().as_secs()).unwrap() * 3;
    // On a busy machine, half of the parts are complete before they are requested.
    if outcome.reload_latencies.len() < enough / 2 || outcome.parts < enough {
        violations.push("too few parts for a verdict".into());
    }
    if outcome.segments < 2 || outcome.deltas == 0 || outcome.refetched == 0 {
        violations.push("too few comparisons for a verdict".into());
    }
    if rendition == "video" && outcome.reports == 0 {
        violations.push("no report on the audio was checked".into());
    }
    violations.iter().map(|what| format!("{name}/{rendition}: {what}")).collect()
}

/// A node and the conformance checkers of its streams.
struct Fixture {
    app: Arc<App>,
    client: Client,
    srt: Option<std::net::SocketAddr>,
    shutdown: CancellationToken,
    running: tokio::task::JoinHandle<anyhow::Result<()>>,
    readers: JoinSet<(Vec<String>, Vec<Duration>)>,
}

impl Fixture {
    async fn start(name: &str) -> Self {
        let node = node(name).await.unwrap();
        let app = Arc::clone(node.app());
        let client = Client::new(format!("http://{}", node.addresses().http.expect("HTTP is on")));
        let srt = node.addresses().srt;
        let shutdown = CancellationToken::new();
        let running = tokio::spawn(node.run(shutdown.clone()));
        Self { app, client, srt, shutdown, running, readers: JoinSet::new() }
    }

    fn read(&mut self, name: &'static str, rendition: &'static str) {
        self.read_reconnecting(name, rendition, None);
    }

    /// Follows a stream. With `discontinuities`, its publisher reconnects and must cause that many.
    fn read_reconnecting(
        &mut self,
        name: &'static str,
        rendition: &'static str,
        discontinuities: Option<u64>,
    ) {
        let (app, client) = (Arc::clone(&self.app), self.client.clone());
        let reconnects = u32::from(discontinuities.is_some());
        let time = follow_for() + 2 * OUTAGE * reconnects;
        let target = Target { stream: name.into(), rendition: rendition.into(), time };
        self.readers.spawn(async move {
            let part_times = part_times(&app, name, rendition).await;
            let outcome = follow(&client, &target, Some(&part_times)).await;
            match outcome {
                Ok(outcome) => {
                    let mut violations = check(&target, &outcome, reconnects as usize);
                    let (breaks, gaps) = outcome.breaks;
                    if discontinuities.is_some_and(|wanted| breaks != wanted) {
                        violations.push(format!("{name}: {breaks} discontinuities, {gaps} gaps"));
                    }
                    (violations, outcome.reload_latencies)
                }
                Err(why) => (vec![format!("{name}: the checker failed: {why}")], Vec::new()),
            }
        });
    }

    /// Waits for all checkers, stops the node and returns the violations.
    async fn end(mut self) -> Vec<String> {
        let (mut violations, mut all) = (Vec::new(), Vec::new());
        while let Some(read) = self.readers.join_next().await {
            let (found, reload_latencies) = read.unwrap();
            violations.extend(found);
            all.extend(reload_latencies);
        }
        // Pool all streams: one alone has too few samples in ten seconds for a percentile.
        let long = follow_for() >= LONG_RUN;
        let (percent, within) = if long { (99, LONG_RUN_P99_MAX) } else { (50, SHORT_RUN_P50_MAX) };
        let delay = percentile(&all, percent);
        let p99 = percentile(&all, 99);
        println!("reload latency p{percent} {delay:?}, p99 {p99:?}, {} samples", all.len());
        if delay > within {
            violations.push(format!("blocking reload latency is {delay:?} at p{percent}"));
        }
        self.shutdown.cancel();
        self.running.await.unwrap().unwrap();
        violations
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn playlists_conform_at_every_frame_rate_and_for_audio_only() {
    let mut fixture = Fixture::start("low-latency").await;
    let app = &fixture.app;
    let destination = Destination {
        streams: app.streams.clone(),
        sessions: app.sessions.clone(),
        clock: app.clock,
    };
    let mut publishers = JoinSet::new();
    for (name, frame, keyframe_every, rendition) in [
        ("fps24", Some((3_750, 1)), 48, "video"),
        ("fps25", Some((3_600, 1)), 50, "video"),
        ("fps29.97", Some((3_003, 1)), 60, "video"),
        ("fps30", Some((3_000, 1)), 60, "video"),
        ("fps50", Some((1_800, 1)), 100, "video"),
        ("fps59.94", Some((3_003, 2)), 120, "video"),
        ("fps60", Some((1_500, 1)), 117, "video"),
        ("audio", None, 1, "audio"),
    ] {
        let source = Source { stream: name.into(), frame, keyframe_every };
        publishers.spawn(publish(destination.clone(), source));
        fixture.read(name, rendition);
    }
    let violations = fixture.end().await;
    publishers.abort_all();
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

/// An encoder that publishes `stream` over SRT until dropped; audio only if `rate` is `None`.
fn encoder(srt: std::net::SocketAddr, stream: &str, rate: Option<&str>, keyframes: u32) -> Child {
    encoder_with_size("160x90", srt, stream, rate, keyframes)
}

fn encoder_with_size(
    size: &str,
    srt: std::net::SocketAddr,
    stream: &str,
    rate: Option<&str>,
    keyframes: u32,
) -> Child {
    let mut command = Command::new("ffmpeg");
    command.args(["-hide_banner", "-loglevel", "error", "-nostdin"]);
    if let Some(rate) = rate {
        let pattern = format!("testsrc2=size={size}:rate={rate}");
        command.args(["-re", "-f", "lavfi", "-i", &pattern]);
    }
    command.args(["-re", "-f", "lavfi", "-i", "sine=frequency=440:sample_rate=48000"]);
    if rate.is_some() {
        let keyframes = keyframes.to_string();
        command.args(["-c:v", "libx264", "-preset", "ultrafast", "-tune", "zerolatency"]);
        command.args(["-pix_fmt", "yuv420p", "-sc_threshold", "0", "-threads", "1"]);
        command.args(["-g", &keyframes, "-keyint_min", &keyframes]);
    }
    command.args(["-c:a", "aac", "-aac_coder", "fast", "-b:a", "96k", "-f", "mpegts"]);
    command.arg(format!("srt://{srt}?mode=caller&streamid=publish:{stream}"));
    command.kill_on_drop(true).spawn().expect("ffmpeg is installed (tests/run does it)")
}

/// Follows a few streams at a time: one core must suffice for their encoders, the node and the checkers.
async fn conform_over_srt(name: &str, streams: &[(&'static str, Option<&str>, u32, &'static str)]) {
    let mut fixture = Fixture::start(name).await;
    let srt = fixture.srt.expect("SRT is on");
    let mut encoders = Vec::new();
    for &(name, rate, keyframes, rendition) in streams {
        encoders.push(encoder(srt, name, rate, keyframes));
        fixture.read(name, rendition);
    }
    let violations = fixture.end().await;
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn playlists_conform_with_real_encoders_at_film_and_pal_rates() {
    let streams = [
        ("srt24", Some("24"), 48, "video"),
        ("srt25", Some("25"), 50, "audio"),
        ("srt50", Some("50"), 100, "video"),
        ("srt-audio", None, 1, "audio"),
    ];
    conform_over_srt("low-latency-pal", &streams).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn playlists_conform_with_real_encoders_at_ntsc_rates() {
    let streams = [
        ("srt29.97", Some("30000/1001"), 60, "video"),
        ("srt30", Some("30"), 60, "video"),
        ("srt59.94", Some("60000/1001"), 120, "video"),
        ("srt60", Some("60"), 120, "video"),
    ];
    conform_over_srt("low-latency-ntsc", &streams).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn playlists_conform_with_real_encoders_that_reconnect() {
    let mut fixture = Fixture::start("low-latency-returns").await;
    let srt = fixture.srt.expect("SRT is on");
    let mut reconnecting = JoinSet::new();
    for (name, size, discontinuities) in
        [("srt-returns", "160x90", 0), ("srt-returns-larger", "320x180", 1)]
    {
        reconnecting.spawn(async move {
            let first = encoder(srt, name, Some("30"), 60);
            tokio::time::sleep(BEFORE_OUTAGE).await;
            drop(first);
            tokio::time::sleep(OUTAGE).await;
            let _second = encoder_with_size(size, srt, name, Some("30"), 60);
            std::future::pending::<()>().await;
        });
        fixture.read_reconnecting(name, "video", Some(discontinuities));
    }
    let violations = fixture.end().await;
    drop(reconnecting);
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}
