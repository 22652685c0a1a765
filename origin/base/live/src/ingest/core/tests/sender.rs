//! A publisher of H.264 and AAC whose frames say when they were captured, and what a player makes of them.

use std::collections::VecDeque;

use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::h264;
use headwater_media::{Cursor, Frame, GroupHeader, Item, Start};

use super::*;

pub(super) const SECOND: i64 = 1_000_000;
const AUDIO_SAMPLES: i64 = 1_024;
/// The node looks at silent publishers this often.
const SWEEP_MICROS: i64 = 250_000;

/// Constrained Baseline at 640×360 and 30 fps.
pub(super) fn real_h264(level: u8) -> Codec {
    let sps = [
        b"\x67\x42\xc0",
        &[level][..],
        b"\xda\x02\x80\xbf\xe5\xc0\x44\0\0\x03\0\x04\0\0\x03\0\xf0\x3c\x58\xba\x80",
    ];
    let pps = Bytes::from_static(b"\x68\xce\x0f\xc8");
    Codec::H264(H264Config::from_parameter_sets(vec![sps.concat().into()], vec![pps]).unwrap())
}

/// The start of a slice, and the time of capture.
pub(super) fn slice(keyframe: bool, captured: i64) -> Bytes {
    let head: &[u8] = if keyframe { b"\x65\x88\x84\x3a" } else { b"\x41\x9a\x20\x26" };
    [b"\0\0\0\x0c", head, &captured.to_be_bytes()].concat().into()
}

/// When a frame of the publisher was captured; `None` for a repeat and for silence.
pub(super) fn captured(frame: &Frame) -> Option<i64> {
    let time = frame.payload.last_chunk::<8>().filter(|_| frame.payload.len() == 16)?;
    Some(i64::from_be_bytes(*time))
}

/// A frame as a player gets it.
pub(super) struct Played {
    pub(super) header: GroupHeader,
    pub(super) frame: Frame,
    /// When it is shown or heard, in microseconds on the timeline. Audio plays one sample after the other.
    pub(super) at: i64,
}

impl Played {
    pub(super) fn date(&self) -> WallTime {
        let start = self.header.start.micros();
        self.header.wall.plus_micros(self.at - start)
    }
}

#[derive(Default)]
pub(super) struct Player {
    cursor: Option<Cursor>,
    header: Option<GroupHeader>,
    /// The discontinuity number, and where the next frame follows without a hole.
    next: Option<(DiscontinuitySeq, MediaTime)>,
    pub(super) played: VecDeque<Played>,
    pub(super) holes: u32,
}

impl Player {
    pub(super) fn join_at_newest(&mut self, track: &Track) {
        let cursor = Some(track.read(Start::At(track.newest().unwrap().seq(), 0)));
        *self = Self { cursor, ..Self::default() };
    }

    fn read(&mut self, track: &Track) {
        let cursor = self.cursor.get_or_insert_with(|| track.read(Start::Oldest));
        while let Some(item) = cursor.try_next() {
            match item {
                Item::Group { group, .. } => self.header = Some(group.header().clone()),
                Item::Frame(entry) => {
                    let (header, frame) =
                        (self.header.clone().unwrap(), entry.frame().unwrap().clone());
                    let expected = self.next.filter(|(of, _)| *of == header.discontinuity);
                    let start = expected.map_or(frame.dts, |(_, next)| next);
                    let (at, end) = match track.kind() {
                        MediaKind::Audio => (start, start.ticks() + AUDIO_SAMPLES),
                        MediaKind::Video => (
                            header.config.shown_from(&frame),
                            frame.dts.plus(frame.duration).ticks(),
                        ),
                    };
                    // Browsers bridge a hole in video that is shorter than the frame before it.
                    let last = self.played.back().map_or(FRAME, |it| it.frame.duration.ticks());
                    let bridged = if track.kind() == MediaKind::Video { last } else { 1 };
                    self.holes +=
                        u32::from(!(0..bridged).contains(&frame.dts.since(start).ticks()));
                    self.next = Some((header.discontinuity, MediaTime::new(end, start.rate())));
                    self.played.push_back(Played { header, frame, at: at.micros() });
                }
                Item::GroupEnd(_) | Item::End => {}
            }
        }
    }

    pub(super) fn end(&self) -> i64 {
        self.played.back().map_or(0, |played| played.at)
    }

    pub(super) fn repeats(&self) -> usize {
        self.played.iter().filter(|played| h264::is_repeat(&played.frame.payload)).count()
    }

    /// For each frame of the publisher: when it was captured, and how much later it is on the timeline.
    pub(super) fn offsets(&self) -> impl Iterator<Item = (i64, i64)> {
        self.played.iter().filter_map(|it| captured(&it.frame).map(|time| (time, it.at - time)))
    }
}

/// What the publisher does at present.
#[derive(Clone, Copy, Default)]
pub(super) struct Conduct {
    pub(super) is_video_paused: bool,
    pub(super) is_audio_paused: bool,
    /// Video is sent only in one of this many frames.
    pub(super) video_one_in: Option<i64>,
    /// The link holds all frames, or those of video.
    pub(super) is_stalled: bool,
    pub(super) is_video_stalled: bool,
    /// Millionths by which the timestamps run slow, and by which the sound card is slower still.
    pub(super) clock_slow: i64,
    pub(super) audio_slow: i64,
    /// Added to the timestamps of both tracks, and of audio.
    pub(super) jumped: i64,
    pub(super) audio_jumped: i64,
}

/// Its times are in microseconds since its start.
pub(super) struct Sender {
    pub(super) rig: Rig,
    pub(super) conduct: Conduct,
    pub(super) video: Player,
    pub(super) audio: Player,
    pub(super) start: WallTime,
    /// The time, and the publisher's clock.
    pub(super) time: i64,
    timestamp: i64,
    /// When the next frames are captured.
    next_video: i64,
    next_audio: f64,
    frames: i64,
    to_keyframe: i64,
    in_flight: VecDeque<(TrackId, RawFrame)>,
}

impl Sender {
    pub(super) fn new(has_audio: bool) -> Self {
        let mut rig = Rig::new(false, false);
        rig.core.await_bursts();
        rig.begin(true, has_audio);
        rig.core.configure(rig.epoch, rig.video.unwrap(), real_h264(30)).unwrap();
        if let Some(audio) = rig.audio {
            let aac = Codec::Aac(AacConfig::lc(48_000, 2).unwrap());
            rig.core.configure(rig.epoch, audio, aac).unwrap();
        }
        Self {
            start: rig.now,
            rig,
            conduct: Conduct::default(),
            video: Player::default(),
            audio: Player::default(),
            time: 0,
            timestamp: 0,
            next_video: 0,
            next_audio: 0.0,
            frames: 0,
            to_keyframe: 0,
            in_flight: VecDeque::new(),
        }
    }

    /// Goes on for this long with other conduct, and then returns to the usual.
    pub(super) fn run_with(&mut self, micros: i64, change: impl FnOnce(&mut Conduct)) {
        let usual = self.conduct;
        change(&mut self.conduct);
        self.run(micros);
        self.conduct = usual;
    }

    pub(super) fn run(&mut self, micros: i64) {
        const STEP: i64 = 10_000;
        for _ in 0..micros / STEP {
            self.time += STEP;
            self.timestamp += STEP - STEP * self.conduct.clock_slow / SECOND;
            self.rig.now = self.start.plus_micros(self.time);
            self.capture();
            self.deliver();
            if self.time % SWEEP_MICROS == 0 {
                self.rig.core.fill_by_clock(self.rig.now);
            }
        }
        self.read();
    }

    pub(super) fn read(&mut self) {
        self.video.read(&self.rig.track("video"));
        if self.rig.audio.is_some() {
            self.audio.read(&self.rig.track("audio"));
        }
    }

    fn capture(&mut self) {
        let conduct = self.conduct;
        let frame = |at: i64, jumped: i64, keyframe, payload| {
            let time = MediaTime::new(at + jumped, ClockRate::MICROS);
            RawFrame { pts: time, dts: time, keyframe, capture: None, payload }
        };
        while self.next_video <= self.timestamp {
            let at = self.next_video;
            let is_sent = conduct.video_one_in.is_none_or(|rate| self.frames % rate == 0);
            if is_sent && !conduct.is_video_paused {
                // An encoder counts only the time in which it has frames.
                let step = conduct.video_one_in.unwrap_or(1);
                let keyframe = self.to_keyframe <= 0;
                self.to_keyframe = if keyframe { 60 } else { self.to_keyframe } - step;
                let video = frame(at, conduct.jumped, keyframe, slice(keyframe, at));
                self.in_flight.push_back((self.rig.video.unwrap(), video));
            }
            self.frames += 1;
            self.next_video = self.frames * SECOND / 30;
        }
        while self.next_audio <= self.timestamp as f64 {
            let at = self.next_audio as i64;
            if let Some(track) = self.rig.audio.filter(|_| !conduct.is_audio_paused) {
                let jumped = conduct.jumped + conduct.audio_jumped;
                self.in_flight.push_back((track, frame(at, jumped, true, slice(true, at))));
            }
            self.next_audio +=
                (SECOND + conduct.audio_slow) as f64 * AUDIO_SAMPLES as f64 / 48_000.0;
        }
    }

    fn deliver(&mut self) {
        for (track, frame) in std::mem::take(&mut self.in_flight) {
            let is_video = Some(track) == self.rig.video;
            if self.conduct.is_stalled || self.conduct.is_video_stalled && is_video {
                self.in_flight.push_back((track, frame));
            } else {
                self.rig.core.push(self.rig.epoch, track, frame, self.rig.now).unwrap();
            }
        }
    }

    /// The most that a frame of either track, captured from `since` on, is off against the others.
    pub(super) fn lip_sync_error(&self, since: i64) -> i64 {
        let offsets =
            || self.video.offsets().chain(self.audio.offsets()).filter(|(at, _)| *at >= since);
        let first = offsets().next().unwrap().1;
        offsets().map(|(_, offset)| (offset - first).abs()).max().unwrap()
    }

    pub(super) fn has_warning(&self, text: &str) -> bool {
        self.rig.core.warnings().iter().any(|warning| warning.contains(text))
    }
}
