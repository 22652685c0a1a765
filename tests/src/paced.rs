//! An in-process publisher of synthetic, undecodable video and audio frames in real time. It uses
//! almost no CPU, so tests measure the node and not an encoder.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use headwater_live::clock::Clock;
use headwater_live::ingest::{Publisher, RawFrame, TrackId};
use headwater_live::sessions::{Role, SessionHandle, SessionInfo, Sessions};
use headwater_live::streams::Streams;
use headwater_media::codec::Resolution;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::codec::vp9::Vp9Config;
use headwater_media::{ClockRate, Codec, MediaKind, MediaTime, StreamName};
use tokio::time::Instant;

/// What to publish.
#[derive(Clone, Debug)]
pub struct Source {
    /// The stream's name.
    pub stream: String,
    /// Video frame duration in 90 kHz ticks, as a fraction; `None` for audio only.
    pub frame: Option<(u32, u32)>,
    /// Keyframe interval in frames.
    pub keyframe_every: u64,
}

/// Size of a video frame; keyframes are five times as large.
const VIDEO_BYTES: usize = 2_000;
/// Size of a 20 ms audio packet.
const AUDIO_BYTES: usize = 160;
/// Duration of an audio packet in 48 kHz ticks.
const AUDIO_TICKS: i64 = 960;

/// TOC byte of an Opus packet with one 20 ms stereo frame (RFC 6716 §3.1).
const OPUS_20_MS: u8 = 0xfc;

/// Where to publish.
#[derive(Clone)]
pub struct Destination {
    /// The node's streams.
    pub streams: Streams,
    /// The node's sessions.
    pub sessions: Sessions,
    /// The node's clock.
    pub clock: Clock,
}

/// Publishes until the task is dropped.
///
/// # Errors
/// The node refuses the stream or a frame.
pub async fn publish(destination: Destination, source: Source) -> anyhow::Result<()> {
    let name = StreamName::parse(&source.stream)?;
    let session = open(&destination, &name)?;
    let mut publisher = destination.streams.publish(&name, &session).await?;
    let video = source.frame.map(|_| publisher.add_track(MediaKind::Video)).transpose()?;
    let audio = publisher.add_track(MediaKind::Audio)?;
    if let Some(video) = video {
        publisher.configure(video, vp9())?;
    }
    let opus = OpusConfig { channels: 2, pre_skip: 312, input_sample_rate: 48_000 };
    publisher.configure(audio, Codec::Opus(opus))?;

    let began = Instant::now();
    let (mut frames, mut packets) = (0u64, 0u64);
    loop {
        let (video_at, video_ticks) = source.frame.map_or((Duration::MAX, 0), |(num, den)| {
            let ticks = frames * u64::from(num) / u64::from(den);
            (Duration::from_secs_f64(ticks as f64 / 90_000.0), i64::try_from(ticks).unwrap_or(0))
        });
        let audio_ticks = i64::try_from(packets)? * AUDIO_TICKS;
        let audio_at = Duration::from_millis(packets * 20);
        tokio::time::sleep_until(began + video_at.min(audio_at)).await;
        if let Some(video) = video.filter(|_| video_at <= audio_at) {
            let keyframe = frames.is_multiple_of(source.keyframe_every);
            let size = if keyframe { 5 * VIDEO_BYTES } else { VIDEO_BYTES };
            let at = MediaTime::new(video_ticks, ClockRate::VIDEO);
            push(&mut publisher, video, at, keyframe, size, destination.clock)?;
            frames += 1;
        } else {
            let at = MediaTime::new(audio_ticks, ClockRate::OPUS);
            push(&mut publisher, audio, at, true, AUDIO_BYTES, destination.clock)?;
            packets += 1;
        }
    }
}

fn open(destination: &Destination, name: &StreamName) -> anyhow::Result<SessionHandle> {
    let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 9));
    let info = SessionInfo { role: Role::Publisher, protocol: "demo", stream: name.clone(), peer };
    destination.sessions.open(info).context("the session is refused")
}

fn push(
    publisher: &mut Publisher,
    track: TrackId,
    at: MediaTime,
    keyframe: bool,
    size: usize,
    clock: Clock,
) -> anyhow::Result<()> {
    let mark = u8::try_from(at.ticks().rem_euclid(251)).unwrap_or(0);
    let mut payload = vec![mark; size];
    if let Some(first) = payload.first_mut() {
        *first = OPUS_20_MS;
    }
    let payload = Bytes::from(payload);
    let frame = RawFrame { pts: at, dts: at, keyframe, capture: None, payload };
    publisher.push(track, frame, clock.now())?;
    Ok(())
}

/// The codec configuration of synthetic video.
pub(crate) fn vp9() -> Codec {
    Codec::Vp9(Vp9Config {
        profile: 0,
        level: 31,
        bit_depth: 8,
        chroma_subsampling: 1,
        full_range: false,
        resolution: Resolution { width: 1280, height: 720 },
    })
}
