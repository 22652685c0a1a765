//! Publishers: one task each, which creates frames when they are due and sends them.
#![allow(clippy::disallowed_methods, reason = "driver: reads clocks, waits")]

mod rtmp;
pub mod rtp;
mod srt;
mod whip;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::clock::now_us;
use crate::counters::{Counters, add, sub};
use crate::rtc::Engine;
use crate::source::{AudioCodec, Item, Program, Settings};

/// Protocol of a publisher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    /// WebRTC with WHIP signalling.
    Whip,
    /// MPEG-TS over SRT.
    Srt,
    /// FLV over RTMP.
    Rtmp,
    /// Plain RTP.
    Rtp,
}

impl Protocol {
    /// All protocols.
    pub const ALL: [Self; 4] = [Self::Whip, Self::Srt, Self::Rtmp, Self::Rtp];

    /// Name on the command line and in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Whip => "whip",
            Self::Srt => "srt",
            Self::Rtmp => "rtmp",
            Self::Rtp => "rtp",
        }
    }

    fn audio(self) -> AudioCodec {
        match self {
            Self::Whip | Self::Rtp => AudioCodec::Opus,
            Self::Srt | Self::Rtmp => AudioCodec::Aac,
        }
    }
}

/// One stream to publish.
#[derive(Debug, Clone)]
pub struct Stream {
    /// The protocol.
    pub protocol: Protocol,
    /// URL for WHIP; host and port for the others.
    pub address: String,
    /// Name at the server: the SRT stream id, or RTMP application and key.
    pub name: String,
    /// Stream number in its stamps.
    pub number: u32,
    /// Video and audio settings.
    pub settings: Settings,
    /// Bearer token.
    pub token: Option<String>,
    /// SRT latency to request.
    pub srt_latency: Duration,
}

/// Running publishers. Dropping them stops them without waiting.
pub struct Publishers {
    tasks: Vec<JoinHandle<()>>,
    stop: watch::Sender<bool>,
}

impl Publishers {
    /// Starts all streams. Their first frames are spread over one frame interval, so that they are
    /// not all sent at once. `counters` returns the counters for a protocol.
    ///
    /// # Errors
    /// No certificate can be created.
    pub fn start(
        streams: Vec<Stream>,
        counters: impl Fn(Protocol) -> Arc<Counters>,
    ) -> anyhow::Result<Self> {
        let (stop, stopped) = watch::channel(false);
        let engine = Engine::new()?;
        let count = streams.len().max(1);
        let mut tasks = Vec::new();
        for (index, stream) in streams.into_iter().enumerate() {
            let interval = Duration::from_micros(stream.settings.frame_interval_us());
            let offset = interval * u32::try_from(index).unwrap_or(0)
                / u32::try_from(count).unwrap_or(u32::MAX);
            let counters = counters(stream.protocol);
            let task = Task { stream, offset, counters, stop: stopped.clone() };
            tasks.push(tokio::spawn(task.run(engine.clone())));
        }
        Ok(Self { tasks, stop })
    }

    /// Stops all publishers and waits for them.
    pub async fn stop(self) {
        // Publishers that failed have already ended.
        let _ = self.stop.send(true);
        for task in self.tasks {
            let _ = task.await;
        }
    }
}

/// One publisher's task.
struct Task {
    stream: Stream,
    /// Delay of its first frame.
    offset: Duration,
    counters: Arc<Counters>,
    stop: watch::Receiver<bool>,
}

impl Task {
    async fn run(mut self, engine: Engine) {
        add(&self.counters.started, 1);
        let result = match self.stream.protocol {
            Protocol::Whip => Box::pin(whip::run(&mut self, &engine)).await,
            Protocol::Srt => srt::run(&mut self).await,
            Protocol::Rtmp => rtmp::run(&mut self).await,
            Protocol::Rtp => rtp::run(&mut self).await,
        };
        if let Err(error) = result {
            self.counters.fail(format!("{}: {error:#}", self.stream.protocol.name()));
        }
    }

    /// Whether [`Publishers`] was stopped or dropped; [`Self::stopped`] no longer waits then.
    fn is_stopped(&self) -> bool {
        self.stop.has_changed().is_err() || *self.stop.borrow()
    }

    async fn stopped(&mut self) {
        let _ = self.stop.wait_for(|stop| *stop).await;
    }
}

/// Schedules a program's items in real time. Its publisher counts as active while it exists.
struct Schedule {
    program: Program,
    began: Instant,
    counters: Arc<Counters>,
}

impl Drop for Schedule {
    fn drop(&mut self) {
        sub(&self.counters.active, 1);
    }
}

impl Schedule {
    fn start(Task { stream, offset, counters, .. }: &Task) -> Self {
        add(&counters.active, 1);
        let seed = 0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(u64::from(stream.number) + 1);
        let audio = stream.protocol.audio();
        let mut program = Program::new(stream.settings, audio, stream.number, seed);
        if stream.protocol == Protocol::Whip {
            program.keyframes_on_request();
        }
        Self { program, began: Instant::now() + *offset, counters: Arc::clone(counters) }
    }

    fn due(&self) -> Instant {
        self.began + Duration::from_micros(self.program.due_us())
    }

    /// Returns the next item if it is due.
    fn take(&mut self, now: Instant) -> Option<Item> {
        (self.due() <= now).then(|| self.program.next_item(now_us()))
    }
}
