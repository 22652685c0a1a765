//! A regular publisher's frames on their way to the bus.

use std::net::{Ipv4Addr, SocketAddr};

use bytes::Bytes;
use headwater_live::clock::Clock;
use headwater_live::ingest::{Publisher, RawFrame, TrackId};
use headwater_live::ownership::Standalone;
use headwater_live::sessions::{Role, SessionInfo, Sessions};
use headwater_live::streams::{Streams, StreamsOptions};
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::h264::H264Config;
use headwater_media::codec::{FrameRate, Resolution};
use headwater_media::upstream::NoUpstream;
use headwater_media::{ClockRate, Codec, MediaKind, MediaTime, StreamName, WallTime};

use super::{FRAME_BYTES, FRAME_TICKS, FRAMES_PER_GROUP};

const AAC_SAMPLES: i64 = 1_024;
/// An AAC frame at 128 kb/s.
const AAC_BYTES: usize = 341;

/// A publisher of H.264 at 30 fps and AAC at 48 kHz, in virtual time.
pub struct Ingest {
    publisher: Publisher,
    start: WallTime,
    video: Sender,
    audio: Sender,
}

struct Sender {
    track: TrackId,
    payload: Bytes,
    /// The next frame's timestamp.
    next: MediaTime,
    frame_ticks: i64,
}

impl Ingest {
    /// Starts the publisher.
    ///
    /// # Errors
    /// It is refused, which does not happen with the defaults.
    pub async fn new() -> anyhow::Result<Self> {
        let (clock, stream) = (Clock::start(), StreamName::parse("bench")?);
        let streams = Streams::new(clock, StreamsOptions::default(), Standalone::new(), NoUpstream);
        let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 9));
        let info =
            SessionInfo { role: Role::Publisher, protocol: "rtmp", stream: stream.clone(), peer };
        let session = Sessions::new(clock, 1).open(info)?;
        let mut publisher = streams.publish(&stream, &session).await?;
        let video = Sender {
            track: publisher.add_track(MediaKind::Video)?,
            payload: slice()?,
            next: MediaTime::new(0, ClockRate::VIDEO),
            frame_ticks: FRAME_TICKS,
        };
        let audio = Sender {
            track: publisher.add_track(MediaKind::Audio)?,
            payload: Bytes::from(vec![7; AAC_BYTES]),
            next: MediaTime::new(0, ClockRate::OPUS),
            frame_ticks: AAC_SAMPLES,
        };
        publisher.configure(video.track, h264())?;
        publisher.configure(audio.track, Codec::Aac(AacConfig::lc(48_000, 2)?))?;
        Ok(Self { publisher, start: clock.now(), video, audio })
    }

    /// Publishes a video frame, and the audio before it.
    ///
    /// # Errors
    /// A frame is refused.
    pub fn frame(&mut self) -> anyhow::Result<()> {
        let at = self.video.next;
        let now = self.start.plus_micros(at.micros());
        while self.audio.next.micros() < at.micros() {
            self.audio.send(&mut self.publisher, true, now)?;
        }
        let is_keyframe = at.ticks() % (FRAME_TICKS * i64::try_from(FRAMES_PER_GROUP)?) == 0;
        self.video.send(&mut self.publisher, is_keyframe, now)
    }
}

impl Sender {
    fn send(&mut self, to: &mut Publisher, keyframe: bool, now: WallTime) -> anyhow::Result<()> {
        let (at, payload) = (self.next, self.payload.clone());
        self.next = MediaTime::new(at.ticks() + self.frame_ticks, at.rate());
        to.push(self.track, RawFrame { pts: at, dts: at, keyframe, capture: None, payload }, now)?;
        Ok(())
    }
}

/// A frame of one NAL unit, whose content ingest does not read.
fn slice() -> anyhow::Result<Bytes> {
    let length = u32::try_from(FRAME_BYTES)?.to_be_bytes();
    Ok([&length[..], &[0x41; FRAME_BYTES]].concat().into())
}

fn h264() -> Codec {
    Codec::H264(H264Config {
        sps: Vec::new(),
        pps: Vec::new(),
        profile: 66,
        constraints: 0xc0,
        level: 31,
        resolution: Resolution { width: 1280, height: 720 },
        frame_rate: Some(FrameRate { num: 30, den: 1 }),
        reorder_frames: 0,
    })
}
