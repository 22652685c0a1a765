//! The test stream of `headwater demo`: a moving test pattern with a burnt-in clock, and a tone. It
//! is published through the same interface as any other stream.

mod canvas;
mod font;
pub(crate) mod game;
mod pitch;
mod test_pattern;
mod tone;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use headwater_live::clock::Clock;
use headwater_live::ingest::{Publisher, PushError, RawFrame, TrackId};
use headwater_live::sessions::{OpenError, Role, SessionCounters, SessionInfo, Sessions};
use headwater_live::streams::{PublishError, Streams};
use headwater_media::codec::h264;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::{ClockRate, Codec, MediaKind, MediaTime, StreamName, WallTime};
use openh264::OpenH264API;
use openh264::encoder::{
    BitRate, Encoder, EncoderConfig, FrameRate, IntraFramePeriod, Profile, RateControlMode,
};
use thiserror::Error;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use self::canvas::Canvas;
use self::tone::Tone;

/// Just under two seconds, so that the frame at the two-second mark is the keyframe.
const KEYFRAME_INTERVAL_MICROS: i64 = 1_990_000;

/// The test stream's settings.
#[derive(Clone, Debug)]
pub struct DemoOptions {
    /// Stream name (`demo`).
    pub stream: StreamName,
    /// Video width, even (1280).
    pub width: usize,
    /// Video height, even (720).
    pub height: usize,
    /// Frame rate (30).
    pub fps: u32,
    /// Video bitrate (2.5 Mb/s).
    pub bitrate_bps: u32,
}

impl Default for DemoOptions {
    fn default() -> Self {
        Self {
            stream: StreamName::parse("demo").unwrap_or_else(|_| unreachable!("a valid name")),
            width: 1_280,
            height: 720,
            fps: 30,
            bitrate_bps: 2_500_000,
        }
    }
}

/// Why the test stream ended.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DemoError {
    /// The node's session limit is reached.
    #[error(transparent)]
    Session(#[from] OpenError),
    /// The stream cannot be published.
    #[error(transparent)]
    Publish(#[from] PublishError),
    /// The stream refused a frame and cannot continue.
    #[error(transparent)]
    Push(#[from] PushError),
    /// The video encoder failed.
    #[error("H.264 encoder: {0}")]
    Video(#[from] openh264::Error),
    /// The audio encoder failed.
    #[error("Opus encoder: {0}")]
    Audio(#[from] opus::Error),
    /// The encoder's output cannot be parsed.
    #[error(transparent)]
    Codec(#[from] headwater_media::codec::CodecError),
    /// The encoding task panicked or was cancelled.
    #[error("the demo's encoder stopped")]
    Stopped,
}

/// Publishes the test stream until `shutdown`, or until its session is ended.
///
/// # Errors
/// The stream cannot be published, or an encoder fails.
pub async fn run(
    options: DemoOptions,
    streams: Streams,
    sessions: Sessions,
    clock: Clock,
    shutdown: CancellationToken,
) -> Result<(), DemoError> {
    publish((options, test_pattern::draw), streams, sessions, clock, shutdown).await
}

/// Draws the frame with this time, in milliseconds since 1970, and this number.
type Painter = fn(&mut Canvas, i64, u64);

async fn publish(
    (options, paint): (DemoOptions, Painter),
    streams: Streams,
    sessions: Sessions,
    clock: Clock,
    shutdown: CancellationToken,
) -> Result<(), DemoError> {
    let session = sessions.open(SessionInfo {
        role: Role::Publisher,
        protocol: "demo",
        stream: options.stream.clone(),
        peer: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
    })?;
    let publisher = streams.publish(&options.stream, &session).await?;
    let ended = publisher.ended();
    let counters = Arc::clone(session.counters());
    let mut generator = Generator::new(&options, paint, publisher, counters, clock)?;
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / options.fps.max(1));
    // A machine that cannot keep up drops frames, as a camera would.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            () = ended.cancelled() => return Ok(()),
            _ = ticks.tick() => {}
        }
        // Encoding takes milliseconds, so keep it off the async workers.
        generator = tokio::task::spawn_blocking(move || generator.next_frame())
            .await
            .map_err(|_| DemoError::Stopped)??;
    }
}

/// Generates, encodes and publishes video and audio.
struct Generator {
    clock: Clock,
    publisher: Publisher,
    counters: Arc<SessionCounters>,
    video: TrackId,
    audio: TrackId,
    canvas: Canvas,
    paint: Painter,
    encoder: Encoder,
    units: h264::AccessUnits,
    tone: Tone,
    /// Start of the timeline, in wall-clock microseconds.
    start: i64,
    frames: u64,
    /// When the next keyframe is due, in wall-clock microseconds.
    next_keyframe: i64,
}

impl Generator {
    fn new(
        options: &DemoOptions,
        paint: Painter,
        mut publisher: Publisher,
        counters: Arc<SessionCounters>,
        clock: Clock,
    ) -> Result<Self, DemoError> {
        let config = EncoderConfig::new()
            .max_frame_rate(FrameRate::from_hz(options.fps as f32))
            .bitrate(BitRate::from_bps(options.bitrate_bps))
            .rate_control_mode(RateControlMode::Bitrate)
            .profile(Profile::Baseline)
            // Keyframes are forced by time, so that dropped frames do not stretch the interval.
            .intra_frame_period(IntraFramePeriod::from_num_frames(0))
            .scene_change_detect(false)
            .num_threads(1);
        let encoder = Encoder::with_api_config(OpenH264API::from_source(), config)?;
        let video = publisher.add_track(MediaKind::Video)?;
        let audio = publisher.add_track(MediaKind::Audio)?;
        let opus = OpusConfig { channels: 1, pre_skip: 0, input_sample_rate: 48_000 };
        publisher.configure(audio, Codec::Opus(opus))?;
        Ok(Self {
            clock,
            publisher,
            counters,
            video,
            audio,
            paint,
            canvas: Canvas::new(options.width, options.height),
            encoder,
            units: h264::AccessUnits::default(),
            tone: Tone::new()?,
            start: clock.now().micros(),
            frames: 0,
            next_keyframe: 0,
        })
    }

    /// Publishes one video frame and the audio up to it.
    fn next_frame(mut self) -> Result<Self, DemoError> {
        let now = self.clock.now();
        (self.paint)(&mut self.canvas, now.micros().div_euclid(1_000), self.frames);
        self.frames += 1;
        if now.micros() >= self.next_keyframe {
            self.encoder.force_intra_frame();
            self.next_keyframe = now.micros() + KEYFRAME_INTERVAL_MICROS;
        }
        let bits = self.encoder.encode(&self.canvas)?.to_vec();
        let unit = self.units.annex_b(&bits)?;
        if let Some(config) = unit.config_changed {
            self.publisher.configure(self.video, Codec::H264(config))?;
        }
        let at = MediaTime::new(now.micros() - self.start, ClockRate::MICROS);
        let at = at.to_rate(ClockRate::VIDEO);
        let frame = RawFrame {
            pts: at,
            dts: at,
            keyframe: unit.keyframe,
            capture: Some(now),
            payload: unit.payload,
        };
        // Empty if rate control skipped the frame.
        if !frame.payload.is_empty() {
            self.push(self.video, frame, now)?;
        }
        while self.tone.position_micros() < now.micros() - self.start {
            let at = MediaTime::new(self.tone.position_samples(), ClockRate::OPUS);
            let frame = RawFrame {
                pts: at,
                dts: at,
                keyframe: true,
                capture: Some(now),
                payload: Bytes::from(self.tone.packet(self.start)?),
            };
            self.push(self.audio, frame, now)?;
        }
        Ok(self)
    }

    /// A stream is dated from its first frame's arrival, and that frame is the slowest to encode. So
    /// a frame counts as arriving when it was `drawn`, or later ones would be dated in the future.
    fn push(&mut self, track: TrackId, frame: RawFrame, drawn: WallTime) -> Result<(), PushError> {
        let bytes = u64::try_from(frame.payload.len()).unwrap_or(u64::MAX);
        self.counters.bytes_in.fetch_add(bytes, Ordering::Relaxed);
        self.counters.frames_in.fetch_add(1, Ordering::Relaxed);
        self.publisher.push(track, frame, drawn)
    }
}

#[cfg(test)]
mod tests {
    use headwater_live::ownership::Standalone;
    use headwater_live::streams::StreamsOptions;
    use headwater_media::upstream::NoUpstream;
    use headwater_media::{Item, Start, TrackName};

    use super::*;

    #[tokio::test]
    async fn frames_are_dated_when_they_were_drawn() {
        let clock = Clock::start();
        let streams = Streams::new(clock, StreamsOptions::default(), Standalone::new(), NoUpstream);
        let (options, shutdown) = (DemoOptions::default(), CancellationToken::new());
        let (name, sessions) = (options.stream.clone(), Sessions::new(clock, 1));
        let demo = tokio::spawn(run(options, streams.clone(), sessions, clock, shutdown.clone()));

        let broadcast = streams.wait(&name, Duration::from_secs(60)).await.unwrap();
        let mut changes = broadcast.watch();
        while broadcast.track(&TrackName::video()).is_none() {
            assert!(changes.changed().await);
        }
        let mut cursor = broadcast.track(&TrackName::video()).unwrap().read(Start::Newest);
        let Item::Group { group, .. } = cursor.next().await else { panic!("no group") };
        let Item::Frame(first) = cursor.next().await else { panic!("no frame") };
        let ahead = group.header().wall.micros_since(first.frame().unwrap().capture);
        assert!(ahead.abs() < 1_000, "dated {ahead} µs after it was drawn");

        shutdown.cancel();
        demo.await.unwrap().unwrap();
    }
}
