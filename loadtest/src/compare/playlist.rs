//! Compares a node's live playlist with a static file of the same size from nginx: CPU per request
//! and latency, with the same clients at the same request rate.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stderr,
    reason = "driver: waits; progress goes to stderr"
)]

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use clap::{Args, ValueEnum};

use super::figures::{Comparison, Limit};
use super::nginx::Nginx;
use super::node::{self, Node};
use super::rounds::Rounds;
use super::send_baseline;
use crate::counters::{Counters, get};
use crate::process::{Process, Usage};
use crate::publish::{Protocol, Publishers, Stream};
use crate::source::Settings;
use crate::units;
use crate::view::Crowd as _;
use crate::view::hls::playlist::Playlist;
use crate::view::hls::poller_thread::{PollerThread, allow_connections};
use crate::view::hls::pollers::Pace;
use crate::view::hls::probe;
use crate::view::hls::target::Server;

/// Time to publish before measuring: long enough to fill the playlist with segments.
const FILL: Duration = Duration::from_secs(22);
/// Warm-up time of the clients.
const WARM_UP: Duration = Duration::from_secs(2);
/// Time per round for which the node is measured without clients.
const IDLE: Duration = Duration::from_secs(2);
/// Maximum time to open all connections.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// Connections opened at a time, with a pause between: fits both servers' accept queues.
const CONNECT_STEP: usize = 250;
const CONNECT_PAUSE: Duration = Duration::from_millis(50);
const POLL: Duration = Duration::from_millis(20);
/// Name of the stream published to a node started here.
const STREAM: &str = "compare";

/// When clients send requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RequestPattern {
    /// The node gets blocking requests for the next part, as players send; nginx gets as many at
    /// the same moments
    Blocking,
    /// Both get requests for the current playlist, evenly spread
    Spread,
}

/// See [`super::Command::Nginx`].
#[derive(Args, Clone, Debug)]
pub struct AgainstNginx {
    /// Connections to each server
    #[arg(long, default_value_t = 1_000)]
    pub connections: usize,
    /// When clients send requests
    #[arg(long, value_enum, default_value = "blocking")]
    pub asking: RequestPattern,
    /// Rounds, ports and limits on ratios
    #[command(flatten)]
    pub rounds: Rounds,
    /// Measured time per server and round
    #[arg(long, default_value = "10s", value_parser = units::duration)]
    pub hold: Duration,
    /// The program `headwater` [default: the one beside this program]
    #[arg(long, value_name = "PATH")]
    pub headwater: Option<PathBuf>,
    /// nginx [default: /usr/sbin/nginx]
    #[arg(long, value_name = "PATH")]
    pub nginx: Option<PathBuf>,
    /// A node that is already running: the URL of a live stream's playlist; needs --pid
    #[arg(long, value_name = "URL", requires = "pid")]
    pub url: Option<String>,
    /// Process id of that node
    #[arg(long)]
    pub pid: Option<u32>,
    /// Limit on the node's own median, `FIGURE=VALUE`; may be repeated
    #[arg(long, value_name = "FIGURE=VALUE")]
    pub max: Vec<Limit>,
}

/// A server under test.
struct ServerUnderTest {
    server: Server,
    path: Arc<str>,
    pid: u32,
    pace: Pace,
}

/// Results of one run.
struct Measurement {
    cpu_us: f64,
    p50_ms: f64,
    p99_ms: f64,
    rate: f64,
}

pub(super) async fn run(options: &AgainstNginx) -> anyhow::Result<Comparison> {
    if options.connections == 0
        || options.rounds.count == 0
        || options.hold < Duration::from_secs(1)
    {
        bail!("--connections and --rounds must be at least 1, and --hold at least 1s");
    }
    allow_connections(options.connections as u64)?;
    let port = node::free_ports(options.rounds.port, node::PORTS + 1)?;
    let connections = options.connections;
    let (node, publishers) = match options.url {
        Some(_) => (None, None),
        None => {
            let program = node::program(options.headwater.clone())?;
            let node =
                tokio::task::spawn_blocking(move || Node::start(&program, port, connections));
            let node = node.await??;
            let publishers = publish(&node)?;
            eprintln!("waiting until the stream's playlist is full");
            tokio::time::sleep(FILL).await;
            (Some(node), Some(publishers))
        }
    };
    let compared = rounds(options, node.as_ref(), port + node::PORTS).await;
    if let Some(publishers) = publishers {
        publishers.stop().await;
    }
    compared
}

fn publish(node: &Node) -> anyhow::Result<Publishers> {
    let stream = Stream {
        protocol: Protocol::Whip,
        address: format!("{}/whip/{STREAM}", node.url()),
        name: STREAM.to_owned(),
        number: 0,
        settings: Settings {
            width: 640,
            height: 360,
            fps: (30, 1),
            bitrate: 500_000,
            gop_s: 2.0,
            b_frames: false,
            audio: false,
            ..Settings::default()
        },
        token: None,
        srt_latency: Duration::ZERO,
    };
    Publishers::start(vec![stream], |protocol| Arc::new(Counters::new(protocol.name())))
}

async fn rounds(
    options: &AgainstNginx,
    node: Option<&Node>,
    port: u16,
) -> anyhow::Result<Comparison> {
    let (url, pid) = match (node, &options.url) {
        (Some(node), _) => (format!("{}/hls/{STREAM}/index.m3u8", node.url()), node.pid()),
        (None, Some(url)) => (url.clone(), options.pid.context("--url needs --pid")?),
        (None, None) => bail!("give --url of a running node"),
    };
    // Uncompressed, so that both servers send the same number of bytes.
    let (server, path) = Server::of(&url, None, false)?;
    let probing = server.clone();
    let (path, text) =
        tokio::task::spawn_blocking(move || probe::media_playlist(&probing, &path)).await??;
    let interval = part_interval(&text)?;
    let nginx_program = options.nginx.clone().unwrap_or_else(|| "/usr/sbin/nginx".into());
    let connections = options.connections;
    let body = text.clone();
    let nginx = move || Nginx::start(&nginx_program, port, &body, connections);
    let nginx = tokio::task::spawn_blocking(nginx).await??;
    let (of_node, of_file) = match options.asking {
        RequestPattern::Blocking => (Pace::Part, Pace::Burst(interval)),
        RequestPattern::Spread => (Pace::Spread(interval), Pace::Spread(interval)),
    };
    let (file_server, file) =
        Server::of(&format!("http://{}/index.m3u8", nginx.address), None, false)?;
    let worker = nginx.worker().context("nginx has no worker")?;
    let a = ServerUnderTest { server: file_server, path: file, pid: worker, pace: of_file };
    let b = ServerUnderTest { server, path, pid, pace: of_node };
    let mut compared = Comparison {
        a: format!("nginx, a file of {} bytes", text.len()),
        b: format!("live playlist {} of process {pid}", b.path),
        what: format!(
            "{} connections, a request each every {:.0} ms, {:?}, {:.0} s per run",
            options.connections,
            interval.as_secs_f64() * 1e3,
            options.asking,
            options.hold.as_secs_f64(),
        ),
        ..Comparison::default()
    };
    for round in 1..=options.rounds.count {
        let file = measure(&a, options).await.context("nginx")?;
        eprintln!("round {round}: nginx {:.2} µs per request", file.cpu_us);
        let idle = idle_cores(pid).await?;
        let live = measure(&b, options).await.context("the node")?;
        eprintln!("round {round}: node {:.2} µs per request", live.cpu_us);
        let net = live.cpu_us - idle * 1e6 / live.rate.max(1.0);
        for (name, of_a, of_b) in [
            ("cpu_us_per_playlist_request", file.cpu_us, live.cpu_us),
            ("cpu_us_per_playlist_request_above_idle", file.cpu_us, net),
            ("answer_p50_ms", file.p50_ms, live.p50_ms),
            ("answer_p99_ms", file.p99_ms, live.p99_ms),
            ("requests_per_second", file.rate, live.rate),
        ] {
            compared.a(round, name, of_a);
            compared.b(round, name, of_b);
        }
    }
    let bytes = text.len();
    let send_baseline =
        tokio::task::spawn_blocking(move || send_baseline::burst(connections, bytes)).await?;
    let send_baseline = match send_baseline {
        Ok(took) => format!("{:.1} ms", took.as_secs_f64() * 1e3),
        Err(error) => format!("an unknown time: {error:#}"),
    };
    compared.notes = vec![
        format!(
            "a thread that only sends these {bytes} bytes to each of {connections} \
             connections takes {send_baseline}"
        ),
        "answers: from the request to the first byte; for blocking requests from the part's \
         availability, which is when the first client received it"
            .to_owned(),
        "above idle: without the CPU that the node uses for its stream when there are no requests"
            .to_owned(),
    ];
    compared.hold_ratios(&options.rounds.max_ratio);
    options.max.iter().for_each(|limit| compared.hold_b(limit));
    Ok(compared)
}

/// The part duration: how often a player requests the playlist.
fn part_interval(text: &[u8]) -> anyhow::Result<Duration> {
    let playlist = Playlist::parse(&String::from_utf8_lossy(text))?;
    let parts = playlist.segments.iter().flat_map(|segment| &segment.parts);
    let longest = parts.map(|part| part.duration).max();
    longest.context("the playlist lists no parts: only low-latency playlists can be compared")
}

/// Average CPU use of a process over a while, in cores.
async fn idle_cores(pid: u32) -> anyhow::Result<f64> {
    let (began, before) = (Instant::now(), usage(pid)?);
    tokio::time::sleep(IDLE).await;
    Ok(usage(pid)?.since(&before).cpu_s() / began.elapsed().as_secs_f64())
}

fn usage(pid: u32) -> anyhow::Result<Usage> {
    let now = Process::new(pid).and_then(|process| process.usage());
    now.with_context(|| format!("there is no process {pid}"))
}

async fn measure(tested: &ServerUnderTest, options: &AgainstNginx) -> anyhow::Result<Measurement> {
    let (server, path) = (tested.server.clone(), Arc::clone(&tested.path));
    let mut poller_thread = PollerThread::start(server, path, tested.pace, "compare")?;
    connect(&mut poller_thread, options.connections).await?;
    tokio::time::sleep(WARM_UP).await;
    poller_thread.tell(Box::new(|pollers, _, _| pollers.begin_measuring()));
    let (began, before) = (Instant::now(), usage(tested.pid)?);
    let answers = get(&poller_thread.counters().playlist_requests);
    tokio::time::sleep(options.hold).await;
    let used = usage(tested.pid)?.since(&before);
    let answers = get(&poller_thread.counters().playlist_requests) - answers;
    let took = began.elapsed();
    let problems = poller_thread.counters().problems();
    let ended = tokio::task::spawn_blocking(move || poller_thread.end()).await?;
    let pollers = ended.context("the clients failed")?;
    if let Some((problem, count)) = problems.first_key_value() {
        bail!("{count} requests failed: {problem}");
    }
    if answers == 0 {
        bail!("no request was answered");
    }
    let latency = pollers.latency().percentiles();
    Ok(Measurement {
        cpu_us: used.cpu_s() * 1e6 / answers as f64,
        p50_ms: latency.p50_ms,
        p99_ms: latency.p99_ms,
        rate: answers as f64 / took.as_secs_f64(),
    })
}

/// Connects the clients in steps until each has had a response.
async fn connect(poller_thread: &mut PollerThread, connections: usize) -> anyhow::Result<()> {
    let mut left = connections;
    while left > 0 {
        let step = left.min(CONNECT_STEP);
        poller_thread.join(step);
        left -= step;
        tokio::time::sleep(CONNECT_PAUSE).await;
    }
    let until = Instant::now() + CONNECT_TIMEOUT;
    while get(&poller_thread.counters().playlist_requests) < connections as u64 {
        if Instant::now() > until {
            let problems = poller_thread.counters().problems();
            bail!("not all clients got an answer: {problems:?}");
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}
