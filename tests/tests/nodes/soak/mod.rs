//! Soak test with SRT, RTMP and WHIP publishers that are killed and reconnect. WHEP and LL-HLS
//! viewers must keep playing, and the server must not drop media or leak memory or descriptors.
//!
//! The default run is short. `tests/run long soak` has 30 WHEP and 60 LL-HLS viewers.
#![allow(clippy::expect_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]
#![allow(clippy::print_stdout, reason = "a silent run looks hung")]

mod encoders;
mod process;
mod viewers;

use std::time::{Duration, Instant};

use encoders::{Clips, Encoder, Protocol};
use headwater_tests::node::Node;
use headwater_tests::options::{is_long, seconds_or};
use process::Usage;
use viewers::{HlsViewers, WhepViewers};

const STREAMS: [(&str, Protocol); 3] =
    [("soak/srt", Protocol::Srt), ("soak/rtmp", Protocol::Rtmp), ("soak/whip", Protocol::Whip)];
/// Sampling interval for the server's memory and descriptors.
const SAMPLE: Duration = Duration::from_secs(2);

struct Size {
    time: Duration,
    whep_each: usize,
    hls_each: usize,
    long: bool,
}

impl Size {
    fn from_options() -> Self {
        let time = Duration::from_secs(seconds_or(24).into());
        if is_long() {
            Self { time, whep_each: 10, hls_each: 20, long: true }
        } else {
            Self { time, whep_each: 2, hls_each: 2, long: false }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewers_keep_playing_and_nothing_leaks_while_every_publisher_is_killed_once() {
    let size = Size::from_options();
    let clips = Clips::create().await.expect("clips to publish");
    // Idle connections are not leaks: they must time out before descriptors are counted.
    let settings = [("LOG__FILTER", "warn"), ("LIMITS__HTTP_IDLE_TIMEOUT", "8s")];
    let node = Node::start(&settings).await.expect("a node");
    let client = node.client();
    let mut encoders = Vec::new();
    for (stream, protocol) in STREAMS {
        encoders.push(Encoder::start(&node, &clips, stream, protocol));
    }
    for (stream, _) in STREAMS {
        node.live(stream).await.expect("live");
    }
    let pid = node.pid().expect("the process is running");
    let before = Usage::of(pid).expect("the node's usage");

    let (mut whep, mut hls) = (Vec::new(), Vec::new());
    for (stream, _) in STREAMS {
        let viewers = WhepViewers::join(&client, stream, size.whep_each);
        whep.push((stream, viewers.await.expect("WHEP viewers join")));
        hls.push((stream, HlsViewers::join(&client, stream, size.hls_each)));
    }
    println!(
        "{} WHEP and {} LL-HLS viewers a stream, {before:?} before them",
        size.whep_each, size.hls_each
    );

    let began = Instant::now();
    let mut usage = Vec::new();
    let mut killed = 0;
    while began.elapsed() < size.time {
        tokio::time::sleep(SAMPLE).await;
        let now = Usage::of(pid).expect("the node runs");
        usage.push((began.elapsed(), now));
        if usage.len() % 15 == 0 {
            println!("{:>4} s  {now:?}", began.elapsed().as_secs());
        }
        // Kill the publishers one by one, spread over the middle of the run.
        let turn = size.time.mul_f64(0.25 + 0.2 * killed as f64);
        if killed < encoders.len() && began.elapsed() >= turn {
            println!("{:>4} s  SIGKILL for {}", began.elapsed().as_secs(), STREAMS[killed].0);
            encoders[killed].kill();
            killed += 1;
        }
    }
    assert_eq!(killed, encoders.len(), "every publisher was killed once");
    let metrics = client.get("/metrics").await.expect("metrics");
    let metrics = metrics.text().expect("text");

    let mut problems = Vec::new();
    for (stream, viewers) in whep {
        problems.extend(viewers.leave(stream, size.time).await);
    }
    for (stream, viewers) in hls {
        problems.extend(viewers.leave(stream, size.time).await);
    }
    for (line, value) in
        nonzero(metrics, &["drops_total", "dropped_total", "unsent", "skips", "nacks", "plis"])
    {
        // Other drops are expected: a killed publisher's last packets have nowhere to go.
        println!("{line} {value}");
        if line.contains("slow_viewer") || line.contains("hls_segments_dropped") {
            problems.push(format!("the server dropped: {line} {value}"));
        }
    }
    for encoder in encoders {
        encoder.stop().await;
    }
    // Close the client's pooled connections instead of waiting for the server's idle timeout.
    drop(client);
    let after = process::settled(pid, before).await;
    println!("{after:?} after all have left");
    if after.descriptors > before.descriptors {
        problems
            .push(format!("descriptor leak: from {} to {}", before.descriptors, after.descriptors));
    }
    if size.long {
        problems.extend(process::growth(&usage));
    }
    assert_eq!(problems, Vec::<String>::new());
}

/// The non-zero metrics whose name contains one of `parts`.
fn nonzero<'a>(
    metrics: &'a str,
    parts: &'a [&str],
) -> impl Iterator<Item = (&'a str, f64)> + use<'a> {
    metrics
        .lines()
        .filter(|line| !line.starts_with('#') && parts.iter().any(|part| line.contains(part)))
        .filter_map(|line| line.rsplit_once(' '))
        .filter_map(|(name, value)| Some((name, value.parse().ok()?)))
        .filter(|(_, value)| *value > 0.0)
}
