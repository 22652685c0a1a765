//! LL-HLS conformance at every frame rate and for audio only, with synthetic frames and with
//! encoders over SRT. `CONFORMANCE_SECONDS` sets the duration (default 10).
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a test: it fails with what it says"
)]

use std::sync::Arc;
use std::time::Duration;

use headwater::config::{Config, RawConfig};
use headwater::http::App;
use headwater::node::Node;
use headwater_media::{StreamName, TrackName};
use headwater_tests::conformance::births::Births;
use headwater_tests::conformance::client::Client;
use headwater_tests::conformance::follow::{Outcome, Target, follow};
use headwater_tests::paced::{Program, Stage, publish};
use headwater_tests::timing::{env_or, percentile};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Limit for the p99 latency of blocking reloads in a long run, which needs an idle machine.
const ANSWERED_WITHIN: Duration = Duration::from_millis(5);
/// Limit for the median latency in a short run on a busy machine: a quarter of a part. A server
/// that responds only with the next part is a full part late every time.
const ANSWERED_BEFORE_THE_NEXT: Duration = Duration::from_millis(50);
/// Minimum duration of a long run.
const LONG_RUN: Duration = Duration::from_secs(60);
/// How long reconnecting publishers stay disconnected: longer than a segment.
const AWAY: Duration = Duration::from_secs(4);
/// How long they publish before disconnecting.
const BEFORE_AWAY: Duration = Duration::from_secs(8);
/// Maximum time for a stream to start.
const BEGINNING: Duration = Duration::from_secs(15);

fn follow_for() -> Duration {
    Duration::from_secs(env_or("CONFORMANCE_SECONDS", 10).into())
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
async fn births(app: &App, stream: &str, rendition: &str) -> Births {
    let name = StreamName::parse(stream).unwrap();
    let broadcast = app.streams.wait(&name, BEGINNING).await.expect("the stream begins");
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
    Births::watch(&tokio::time::timeout(BEGINNING, track).await.expect("the track begins"))
}

/// Hints per stream that may fail to name the next part.
const HINTS_MISSED_MAX: usize = 3;

/// The violations of a stream whose publisher reconnected `returns` times.
fn judge(target: &Target, outcome: &Outcome, returns: usize) -> Vec<String> {
    let (name, rendition) = (&target.stream, &target.rendition);
    let p99 = percentile(&outcome.answered_after, 99);
    let p50 = percentile(&outcome.answered_after, 50);
    println!(
        "{name}/{rendition}: {} parts, {} segments, {} deltas, {} reports, {} again, hints missed \
         {:?}, answered after p50 {p50:?} p99 {p99:?} of {}",
        outcome.parts,
        outcome.segments,
        outcome.deltas,
        outcome.reports,
        outcome.refetched,
        outcome.hints_missed,
        outcome.answered_after.len(),
    );
    let mut wrong = outcome.complaints.clone();
    // The group length is unknown until the second group, so a hint may name a part too many. Hints
    // also miss when the publisher disconnects.
    if outcome.hints_missed.0 > HINTS_MISSED_MAX * (1 + returns) {
        wrong.push(format!("{:?} hints did not come true", outcome.hints_missed));
    }
    let enough = usize::try_from(follow_for().as_secs()).unwrap() * 3;
    // On a busy machine, half of the parts are complete before they are requested.
    if outcome.answered_after.len() < enough / 2 || outcome.parts < enough {
        wrong.push("too few parts came to judge".into());
    }
    if outcome.segments < 2 || outcome.deltas == 0 || outcome.refetched == 0 {
        wrong.push("too little was compared to judge".into());
    }
    wrong.iter().map(|what| format!("{name}/{rendition}: {what}")).collect()
}

/// A node and the conformance checkers of its streams.
struct Scene {
    app: Arc<App>,
    client: Client,
    srt: Option<std::net::SocketAddr>,
    shutdown: CancellationToken,
    running: tokio::task::JoinHandle<anyhow::Result<()>>,
    readers: JoinSet<(Vec<String>, Vec<Duration>)>,
}

impl Scene {
    async fn begin(name: &str) -> Self {
        let node = node(name).await.unwrap();
        let app = Arc::clone(node.app());
        let client = Client::new(format!("http://{}", node.addresses().http.expect("HTTP is on")));
        let srt = node.addresses().srt;
        let shutdown = CancellationToken::new();
        let running = tokio::spawn(node.run(shutdown.clone()));
        Self { app, client, srt, shutdown, running, readers: JoinSet::new() }
    }

    fn read(&mut self, name: &'static str, rendition: &'static str) {
        self.read_returning(name, rendition, None);
    }

    /// Follows a stream. With `discontinuities`, its publisher reconnects and must cause that many.
    fn read_returning(
        &mut self,
        name: &'static str,
        rendition: &'static str,
        discontinuities: Option<u64>,
    ) {
        let (app, client) = (Arc::clone(&self.app), self.client.clone());
        let returns = u32::from(discontinuities.is_some());
        let time = follow_for() + 2 * AWAY * returns;
        let target = Target { stream: name.into(), rendition: rendition.into(), time };
        self.readers.spawn(async move {
            let births = births(&app, name, rendition).await;
            let outcome = follow(&client, &target, Some(&births)).await;
            match outcome {
                Ok(outcome) => {
                    let mut wrong = judge(&target, &outcome, returns as usize);
                    let (breaks, gaps) = outcome.breaks;
                    if discontinuities.is_some_and(|wanted| breaks != wanted) {
                        wrong.push(format!("{name}: {breaks} discontinuities, {gaps} gaps"));
                    }
                    (wrong, outcome.answered_after)
                }
                Err(why) => (vec![format!("{name}: the reader had to stop: {why}")], Vec::new()),
            }
        });
    }

    /// Waits for all checkers, stops the node and returns the violations.
    async fn end(mut self) -> Vec<String> {
        let (mut wrong, mut all) = (Vec::new(), Vec::new());
        while let Some(read) = self.readers.join_next().await {
            let (found, answered_after) = read.unwrap();
            wrong.extend(found);
            all.extend(answered_after);
        }
        // Pool all streams: one alone has too few samples in ten seconds for a percentile.
        let long = follow_for() >= LONG_RUN;
        let (percent, within) =
            if long { (99, ANSWERED_WITHIN) } else { (50, ANSWERED_BEFORE_THE_NEXT) };
        let delay = percentile(&all, percent);
        let p99 = percentile(&all, 99);
        println!("answered after p{percent} {delay:?}, p99 {p99:?}, of {}", all.len());
        if delay > within {
            wrong.push(format!("blocking answers take {delay:?} after birth at p{percent}"));
        }
        self.shutdown.cancel();
        self.running.await.unwrap().unwrap();
        wrong
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_rule_of_the_low_latency_profile_holds_at_every_frame_rate_and_for_sound_alone() {
    let mut scene = Scene::begin("low-latency").await;
    let app = &scene.app;
    let stage =
        Stage { streams: app.streams.clone(), sessions: app.sessions.clone(), clock: app.clock };
    let mut publishers = JoinSet::new();
    for (name, frame, keyframe_every, rendition) in [
        ("fps24", Some((3_750, 1)), 48, "video"),
        ("fps25", Some((3_600, 1)), 50, "video"),
        ("fps29.97", Some((3_003, 1)), 60, "video"),
        ("fps30", Some((3_000, 1)), 60, "video"),
        ("fps50", Some((1_800, 1)), 100, "video"),
        ("fps59.94", Some((3_003, 2)), 120, "video"),
        ("fps60", Some((1_500, 1)), 117, "video"),
        ("sound", None, 1, "audio"),
    ] {
        let program = Program { stream: name.into(), frame, keyframe_every };
        publishers.spawn(publish(stage.clone(), program));
        scene.read(name, rendition);
    }
    let wrong = scene.end().await;
    publishers.abort_all();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// An encoder that publishes `stream` over SRT until dropped; audio only if `rate` is `None`.
fn encoder(srt: std::net::SocketAddr, stream: &str, rate: Option<&str>, keyframes: u32) -> Child {
    encoder_of("160x90", srt, stream, rate, keyframes)
}

fn encoder_of(
    size: &str,
    srt: std::net::SocketAddr,
    stream: &str,
    rate: Option<&str>,
    keyframes: u32,
) -> Child {
    let mut command = Command::new("ffmpeg");
    command.args(["-hide_banner", "-loglevel", "error", "-nostdin"]);
    if let Some(rate) = rate {
        let picture = format!("testsrc2=size={size}:rate={rate}");
        command.args(["-re", "-f", "lavfi", "-i", &picture]);
    }
    command.args(["-re", "-f", "lavfi", "-i", "sine=frequency=440:sample_rate=48000"]);
    if rate.is_some() {
        let keyframes = keyframes.to_string();
        command.args(["-c:v", "libx264", "-preset", "ultrafast", "-tune", "zerolatency"]);
        command.args(["-pix_fmt", "yuv420p", "-sc_threshold", "0", "-threads", "1"]);
        command.args(["-g", &keyframes, "-keyint_min", &keyframes]);
    }
    command.args(["-c:a", "aac", "-b:a", "96k", "-f", "mpegts"]);
    command.arg(format!("srt://{srt}?mode=caller&streamid=publish:{stream}"));
    command.kill_on_drop(true).spawn().expect("ffmpeg is installed (tests/run does it)")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encoders_over_srt_break_no_rule_either() {
    let mut scene = Scene::begin("low-latency-srt").await;
    let srt = scene.srt.expect("SRT is on");
    let mut encoders = Vec::new();
    for (name, rate, keyframes, rendition) in [
        ("srt24", Some("24"), 48, "video"),
        ("srt25", Some("25"), 50, "audio"),
        ("srt29.97", Some("30000/1001"), 60, "video"),
        ("srt30", Some("30"), 60, "video"),
        ("srt50", Some("50"), 100, "video"),
        ("srt59.94", Some("60000/1001"), 120, "video"),
        ("srt60", Some("60"), 120, "video"),
        ("srtsound", None, 1, "audio"),
    ] {
        encoders.push(encoder(srt, name, rate, keyframes));
        scene.read(name, rendition);
    }
    let mut returning = JoinSet::new();
    for (name, size, discontinuities) in
        [("srt-returns", "160x90", 0), ("srt-returns-larger", "320x180", 1)]
    {
        returning.spawn(async move {
            let first = encoder(srt, name, Some("30"), 60);
            tokio::time::sleep(BEFORE_AWAY).await;
            drop(first);
            tokio::time::sleep(AWAY).await;
            let _second = encoder_of(size, srt, name, Some("30"), 60);
            std::future::pending::<()>().await;
        });
        scene.read_returning(name, "video", Some(discontinuities));
    }
    let wrong = scene.end().await;
    drop((encoders, returning));
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
