//! The result of a run, as text, JSON and an HTML page.

pub(crate) mod html;
mod limits;
pub(crate) mod plot;
mod text;

use std::collections::BTreeMap;

use serde::Serialize;

pub use self::limits::Limits;

use crate::histogram::Percentiles;
use crate::meter::{Counts, Totals};
use crate::process::Usage;

/// Result of a run. Figures cover the measured time, which begins after the ramp; start-up times,
/// failures and publishers' counters cover the whole run.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Report {
    /// Parameters of the run.
    pub run: Run,
    /// Publishers by protocol.
    pub publishers: Vec<Publishers>,
    /// Viewers by kind.
    pub viewers: Vec<Viewers>,
    /// The server's resource usage; `None` without `--pid`.
    pub server: Option<Server>,
    /// This program's own resource usage.
    pub generator: Generator,
    /// One sample per second.
    pub series: Vec<Sample>,
    /// Why the run failed, as sentences: missed limits, or a server that ended.
    pub broken: Vec<String>,
}

/// Parameters of a run.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Run {
    /// URL of the server.
    pub server: String,
    /// The full command line.
    pub command: String,
    /// Start of the run in microseconds since the Unix epoch.
    pub began_us: u64,
    /// Measured time in seconds.
    pub measured_s: f64,
    /// Video frames per second.
    pub fps: f64,
    /// Bitrate of a stream in bits per second.
    pub bitrate: u64,
    /// Width and height of the video.
    pub size: (u32, u32),
}

/// Results of the publishers of one protocol.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Publishers {
    /// `whip`, `srt`, `rtmp`.
    pub kind: String,
    /// Number of publishers.
    pub count: u64,
    /// Publishers that failed.
    pub failed: u64,
    /// Video frames sent during the whole run.
    pub frames: u64,
    /// Media bytes sent during the whole run.
    pub bytes: u64,
    /// Failure reasons with their counts.
    pub problems: BTreeMap<String, u64>,
}

/// Results of the viewers of one kind.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Viewers {
    /// `whep`, `hls`.
    pub kind: String,
    /// Viewers that started to join during the whole run.
    pub started: u64,
    /// Viewers that could not join or were disconnected.
    pub failed: u64,
    /// Times that a viewer switched to another server.
    pub moved: u64,
    /// Viewers that never received a frame, of those that left or stayed to the end.
    pub without_frames: u64,
    /// Viewers that froze at least once.
    pub frozen_viewers: u64,
    /// Viewers that lost at least one frame.
    pub losing_viewers: u64,
    /// Their counters, added up.
    pub counts: Counts,
    /// Share of the expected frames that were lost, 0 to 1; `None` if no frames were identified.
    pub loss: Option<f64>,
    /// Time from sending a frame to receiving it.
    pub latency: Percentiles,
    /// Time from the first request to the first frame.
    pub startup: Percentiles,
    /// Mean latency per viewer.
    pub viewer_latency: Percentiles,
    /// Cumulative distribution of the latency: (milliseconds, share).
    pub distribution: Vec<(f64, f64)>,
    /// RTP packets in the measured time.
    pub packets: u64,
    /// Media bytes in the measured time.
    pub bytes: u64,
    /// Playlist requests in the measured time.
    pub playlist_requests: u64,
    /// Other requests in the measured time.
    pub requests: u64,
    /// Packets dropped on purpose.
    pub dropped: u64,
    /// Further results of LL-HLS viewers; `None` for other kinds.
    pub hls: Option<crate::view::hls::findings::Summary>,
    /// Failure reasons with their counts.
    pub problems: BTreeMap<String, u64>,
}

impl Report {
    /// Renders the report as JSON.
    ///
    /// # Errors
    /// A figure is not a finite number.
    pub fn json(&self) -> serde_json::Result<String> {
        serde_json::to_string_pretty(self)
    }
}

impl Viewers {
    /// Copies the viewers' totals into the report.
    pub fn set_totals(&mut self, totals: &Totals) {
        self.without_frames = totals.without_frames;
        self.frozen_viewers = totals.frozen_viewers;
        self.losing_viewers = totals.losing_viewers;
        self.counts = totals.counts;
        self.loss = totals.loss();
        self.latency = totals.latency();
        self.startup = totals.startup();
        self.viewer_latency = totals.viewer_latency.percentiles();
        self.distribution = totals.latency.distribution();
    }
}

/// The server's resource usage in the measured time.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Server {
    /// Process id.
    pub pid: u32,
    /// CPU time in the measured time; memory, descriptors and threads at its end.
    pub usage: Usage,
    /// Average CPU use, in cores.
    pub cores: f64,
    /// CPU microseconds per RTP packet received by viewers; `None` without such packets.
    pub cpu_us_per_packet: Option<f64>,
    /// CPU microseconds per playlist request; `None` without requests.
    pub cpu_us_per_playlist_request: Option<f64>,
    /// CPU milliseconds per second and publisher; `None` without publishers.
    pub cpu_ms_per_publisher: Option<f64>,
    /// Resident memory before the first viewer, in bytes.
    pub rss_before_bytes: u64,
    /// Peak resident memory, in bytes.
    pub rss_max_bytes: u64,
    /// Memory added per viewer, in bytes; `None` without viewers.
    pub rss_per_viewer_bytes: Option<f64>,
    /// Time that frames for WebRTC viewers spend inside the server; `None` if the server does not
    /// report it.
    pub send_delay: Option<SendDelay>,
}

/// Time from a frame's arrival at the server to sending its packets, as measured by the server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct SendDelay {
    /// Number of measurements.
    pub samples: u64,
    /// The median, in milliseconds.
    pub p50_ms: f64,
    /// The 99th percentile, in milliseconds.
    pub p99_ms: f64,
}

/// This program's resource usage in the measured time: shows whether the generator was the
/// bottleneck.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Generator {
    /// CPU time in the measured time; memory, descriptors and threads at its end.
    pub usage: Usage,
    /// Average CPU use, in cores.
    pub cores: f64,
    /// CPU microseconds per RTP packet received; `None` without such packets.
    pub cpu_us_per_packet: Option<f64>,
    /// Longest delay of its own timers, in milliseconds. More than a few make the latencies wrong.
    pub late_ms_max: f64,
}

/// One second of a run.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Sample {
    /// Seconds since the start of the run.
    pub at_s: f64,
    /// The server's CPU use, in cores.
    pub server_cores: f64,
    /// Server's resident memory, in bytes.
    pub server_rss_bytes: u64,
    /// This program's CPU use, in cores.
    pub generator_cores: f64,
    /// Viewers by kind, in the order of the report's sections.
    pub viewers: Vec<ViewerSample>,
}

/// Viewers of one kind in one second.
#[derive(Debug, Clone, Default, Serialize)]
pub struct ViewerSample {
    /// Connected viewers at the end of the second.
    pub active: u64,
    /// Video frames received.
    pub frames: u64,
    /// RTP packets received.
    pub packets: u64,
    /// Latency of those frames.
    pub latency: Percentiles,
}
