//! Loops a reel: decides which frame is due when. Each track runs at its own cadence without a gap, and
//! begins again with its first frame in each period, so the tracks never drift apart.

use std::sync::Arc;

use headwater_live::ingest::RawFrame;
use headwater_media::{ClockRate, Codec, MediaDuration, MediaKind, MediaTime};
use headwater_transcode::video::clip::Clip;

use super::format::StreamFormat;

/// After a longer stall of the process, the frames that were due meanwhile are left out.
const BACKLOG_MAX_MICROS: i64 = 2_000_000;

/// A clip for each track of a format, all with one period.
#[derive(Clone)]
pub(super) struct Reel {
    pub(super) format: StreamFormat,
    /// The stream's, or else what its first publisher is expected to need.
    pub(super) target_duration_s: u32,
    pub(super) clips: Vec<Arc<Clip>>,
}

impl Reel {
    pub(super) fn is(&self, other: &Self) -> bool {
        self.clips.iter().map(Arc::as_ptr).eq(other.clips.iter().map(Arc::as_ptr))
    }
}

/// A frame to publish.
pub(super) struct Due {
    /// Its track's place in the reel.
    pub(super) track: usize,
    /// With the first frame of each clip.
    pub(super) codec: Option<Codec>,
    /// With a keyframe of video: the frames up to the next.
    pub(super) group_frames: Option<u32>,
    pub(super) frame: RawFrame,
}

/// Where one track is.
struct Position {
    clip: Arc<Clip>,
    /// The next frame, and its time.
    index: usize,
    time: MediaTime,
    period_end_micros: i64,
    is_configured: bool,
}

impl Position {
    /// Its first frame has `time`, and is near the period's start.
    fn new(clip: &Arc<Clip>, time: MediaTime, period_start_micros: i64) -> Self {
        Self {
            clip: Arc::clone(clip),
            index: 0,
            time: time.to_rate(clip.rate),
            period_end_micros: period_start_micros + clip.period_micros,
            is_configured: false,
        }
    }

    fn is_at_keyframe(&self) -> bool {
        self.clip.frames.get(self.index).is_some_and(|frame| frame.keyframe)
    }

    fn group_frames(&self) -> Option<u32> {
        if self.clip.codec.kind() != MediaKind::Video || !self.is_at_keyframe() {
            return None;
        }
        let later = self.clip.frames.iter().skip(self.index + 1);
        u32::try_from(1 + later.take_while(|frame| !frame.keyframe).count()).ok()
    }

    fn take(&mut self, track: usize) -> Option<Due> {
        let (encoded, time) = (self.clip.frames.get(self.index)?, self.time);
        let (keyframe, payload) = (encoded.keyframe, encoded.payload.clone());
        let was_configured = std::mem::replace(&mut self.is_configured, true);
        let group_frames = self.group_frames();
        self.index += 1;
        self.time = time.plus(MediaDuration::new(self.clip.frame_ticks.into(), self.clip.rate));
        if self.time.micros() >= self.period_end_micros || self.index == self.clip.frames.len() {
            self.index = 0;
            self.period_end_micros += self.clip.period_micros;
        }
        Some(Due {
            track,
            codec: (!was_configured).then(|| self.clip.codec.clone()),
            group_frames,
            frame: RawFrame { pts: time, dts: time, keyframe, capture: None, payload },
        })
    }
}

/// Times are in microseconds since its start.
pub(super) struct Playout {
    /// The first leads.
    tracks: Vec<Position>,
    /// The clips that follow at the leader's next keyframe.
    next: Option<Vec<Arc<Clip>>>,
}

impl Playout {
    pub(super) fn new(clips: &[Arc<Clip>]) -> Self {
        let start = |clip: &Arc<Clip>| Position::new(clip, MediaTime::new(0, clip.rate), 0);
        Self { tracks: clips.iter().map(start).collect(), next: None }
    }

    /// Goes on with other clips for the same tracks.
    pub(super) fn replace(&mut self, clips: Vec<Arc<Clip>>) {
        self.next = Some(clips);
    }

    /// When to call [`Self::poll`] again. Audio waits for the next video frame, which saves wake-ups.
    pub(super) fn wake_at(&self) -> i64 {
        self.tracks.first().map_or(i64::MAX, |leader| leader.time.micros())
    }

    /// The earliest frame that is due at `now`.
    pub(super) fn poll(&mut self, now: i64) -> Option<Due> {
        if now.saturating_sub(self.wake_at()) > BACKLOG_MAX_MICROS {
            for track in &mut self.tracks {
                let time = MediaTime::new(now, ClockRate::MICROS);
                *track = Position::new(&track.clip, time, now);
            }
        }
        let times = self.tracks.iter().map(|track| track.time.micros());
        let (earliest, time) = times.enumerate().min_by_key(|(_, time)| *time)?;
        if time > now {
            return None;
        }
        let can_switch = earliest == 0 && self.tracks[0].is_at_keyframe();
        if let Some(clips) = self.next.take_if(|_| can_switch) {
            for (track, clip) in self.tracks.iter_mut().zip(&clips) {
                *track = Position::new(clip, track.time, time);
            }
        }
        self.tracks[earliest].take(earliest)
    }
}

#[cfg(test)]
mod tests;
