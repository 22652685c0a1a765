//! An SRT publisher: sends MPEG-TS from `media::ts` with the caller of `sapflow-srt`, which handles
//! acknowledgements, retransmission and late drops.
//!
//! Encryption is not supported.
#![allow(clippy::disallowed_methods, reason = "driver: reads clocks, waits")]

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use bytes::{Buf as _, BytesMut};
use headwater_media::codec::aac::AacConfig;
use headwater_media::ts::Muxer;
use headwater_media::{
    ClockRate, Codec, ConfigVersion, Frame, MediaDuration, MediaTime, PartPlan, TrackConfig,
    WallTime,
};
use sapflow_srt::caller::{Caller, CallerCloseReason, CallerConfig, CallerEvent};
use sapflow_srt::sender::SendConfig;

use super::{Schedule, Stream, Task};
use crate::counters::add;
use crate::http::lookup;
use crate::rtc::socket::{BatchSocket, Outbox};
use crate::source::{Item, Program};

/// Payload per message: seven MPEG-TS packets, as encoders send.
const MESSAGE_BYTES: usize = 7 * 188;
/// Maximum send rate in bytes per second: high enough for a keyframe to leave at once, so that the
/// server is measured and not the pacing.
const SEND_RATE: u64 = 1_000_000_000;
/// Packets waiting for acknowledgement: half a minute at 2.5 Mb/s.
const WINDOW_PACKETS: usize = 8_192;
const WINDOW_BYTES: usize = 32 << 20;
/// Datagrams sent before the socket is read again.
const SENDS_MAX: usize = 4_096;
const VIDEO: usize = 0;
const AUDIO: usize = 1;
/// SRT rejection codes from here on carry an HTTP status (SRT access control).
const REJECT_HTTP: u32 = 1_000;

/// Publishes until the task is stopped.
///
/// # Errors
/// The server refuses, or the connection is lost.
pub(super) async fn run(task: &mut Task) -> anyhow::Result<()> {
    let stream = &task.stream;
    let (peer, any) = lookup(&stream.address, &stream.address).await?;
    let send = SendConfig {
        max_packets: WINDOW_PACKETS,
        max_bytes: WINDOW_BYTES,
        max_payload: MESSAGE_BYTES,
        bandwidth: SEND_RATE,
        ..SendConfig::default()
    };
    let mut stream_id = stream.name.clone();
    if let Some(token) = &stream.token {
        stream_id = format!("{stream_id}:{token}");
    }
    let config =
        CallerConfig { stream_id, latency: stream.srt_latency, send, ..CallerConfig::default() };
    let caller = Caller::new(config, peer, Instant::now())?;
    let socket = BatchSocket::bind(any)?;
    let mut publisher = Publisher { caller, socket, outbox: Outbox::default(), closed: None };
    let result = publisher.publish(task).await;
    publisher.caller.stop(Instant::now());
    publisher.send();
    result
}

struct Publisher {
    caller: Caller,
    socket: BatchSocket,
    outbox: Outbox,
    closed: Option<CallerCloseReason>,
}

impl Publisher {
    async fn publish(&mut self, task: &mut Task) -> anyhow::Result<()> {
        while !self.caller.is_connected() {
            self.step(None, task).await;
            if task.is_stopped() {
                return Ok(());
            }
            self.check(&task.stream.address)?;
        }
        let mut schedule = Schedule::start(task);
        let mut mux = Mux::new(&schedule.program, &task.stream)?;
        while !task.is_stopped() {
            while let Some(item) = schedule.take(Instant::now()) {
                let video = matches!(item, Item::Video(_));
                let bytes = mux.push(item)?;
                if video {
                    add(&task.counters.frames, 1);
                }
                add(&task.counters.bytes, bytes as u64);
                // A partly filled message could wait for the next frame. None is due yet, so it is
                // sent short.
                while mux.out.has_remaining() {
                    let size = mux.out.len().min(MESSAGE_BYTES);
                    let message = mux.out.split_to(size).to_vec();
                    self.caller.enqueue(Instant::now(), message).map_err(|error| {
                        anyhow::anyhow!("the server acknowledges too little: {error}")
                    })?;
                }
            }
            self.step(Some(schedule.due()), task).await;
            self.check(&task.stream.address)?;
        }
        Ok(())
    }

    fn check(&mut self, address: &str) -> anyhow::Result<()> {
        match self.closed {
            None => Ok(()),
            Some(CallerCloseReason::Rejected(code)) if code >= REJECT_HTTP => {
                bail!("the server refused with {code} (HTTP {})", code - REJECT_HTTP)
            }
            Some(CallerCloseReason::ConnectTimeout | CallerCloseReason::HandshakeLimit) => {
                bail!("no SRT listener answers at {address}")
            }
            Some(reason) => bail!("the connection ended: {reason:?}"),
        }
    }

    /// Sends pending output, then reads and runs timers until `until`.
    async fn step(&mut self, until: Option<Instant>, task: &mut Task) {
        self.send();
        let now = Instant::now();
        let timeout = self.caller.poll_timeout().unwrap_or(now + Duration::from_secs(1));
        let deadline = until.map_or(timeout, |until| until.min(timeout));
        tokio::select! {
            biased;
            () = self.socket.readable() => self.read(),
            () = tokio::time::sleep_until(deadline.into()) => {
                self.caller.handle_timeout(Instant::now());
            }
            () = task.stopped() => {}
        }
        while let Some(event) = self.caller.poll_event() {
            if let CallerEvent::Closed { reason } = event {
                self.closed = Some(reason);
            }
        }
    }

    fn read(&mut self) {
        let Self { caller, socket, .. } = self;
        while socket.read(|meta, bytes| caller.handle_datagram(Instant::now(), meta.addr, bytes)) {}
    }

    fn send(&mut self) {
        for _ in 0..SENDS_MAX {
            // At a gigabyte per second, at most one datagram is due per microsecond.
            let Some((to, datagram)) = self.caller.poll_transmit(Instant::now()) else { break };
            self.outbox.queue(to, &datagram);
        }
        self.outbox.flush(&self.socket);
    }
}

/// Muxes a program into MPEG-TS.
struct Mux {
    muxer: Muxer,
    configs: Vec<TrackConfig>,
    interval: i64,
    out: BytesMut,
}

impl Mux {
    fn new(program: &Program, stream: &Stream) -> anyhow::Result<Self> {
        let config = |codec, rate| TrackConfig {
            version: ConfigVersion(0),
            codec,
            rate,
            parts: PartPlan { target_ticks: 1, frame_ticks: 1 },
        };
        let video = Codec::H264(program.video().config()?);
        let mut configs = vec![config(video, ClockRate::VIDEO)];
        if stream.settings.audio {
            configs.push(config(Codec::Aac(AacConfig::lc(48_000, 2)?), ClockRate::OPUS));
        }
        let interval = stream.settings.frame_interval_us() * 9 / 100;
        Ok(Self {
            muxer: Muxer::new(&configs)?,
            configs,
            interval: i64::try_from(interval)?,
            out: BytesMut::new(),
        })
    }

    /// Adds an item and returns its size in the container.
    fn push(&mut self, item: Item) -> anyhow::Result<usize> {
        let before = self.out.len();
        let (track, pts, dts, duration, keyframe, payload) = match item {
            Item::Video(unit) => {
                let payload = unit.without_parameter_sets();
                (VIDEO, unit.pts, unit.dts, self.interval, unit.keyframe, payload)
            }
            Item::Audio { pts, packet } => (AUDIO, pts, pts, 1_024, true, packet.into()),
        };
        let config = self.configs.get(track).context("there is no such track")?;
        let time = |ticks: u64| MediaTime::new(i64::try_from(ticks).unwrap_or(0), config.rate);
        let frame = Frame {
            pts: time(pts),
            dts: time(dts),
            duration: MediaDuration::new(duration, config.rate),
            keyframe,
            capture: WallTime(0),
            payload,
        };
        self.muxer.push(track, &frame, config, &mut self.out)?;
        Ok(self.out.len() - before)
    }
}
