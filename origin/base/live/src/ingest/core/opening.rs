//! Holds a broadcast's first frames while its publisher sends a buffer, as cameras and servers do.
//!
//! Only the end of that burst tells when they were captured. Dates that went back later would make
//! players that place segments by them stand still.

use headwater_media::{MediaKind, MediaTime, WallTime};

use super::StreamCore;

/// A burst goes on while the timestamps keep gaining this much on the clock.
const GAIN_MICROS: i64 = 50_000;
/// It is over after this long without a gain. A large one may take several round trips.
const QUIET_MICROS: i64 = 100_000;
const LARGE_QUIET_MICROS: i64 = 400_000;
const LARGE_MICROS: i64 = 1_000_000;
/// A publisher that is faster than real time for longer has no buffer but no pace.
const HOLD_MAX_MICROS: i64 = 3_000_000;
/// Audio is released this far behind the video, whose keyframes it must know.
const AUDIO_LAG_MICROS: i64 = 100_000;

/// How far the timestamps were ahead of the clock at some time.
#[derive(Clone, Copy)]
struct Lead {
    at: WallTime,
    micros: i64,
}

#[derive(Default)]
pub(super) struct Opening {
    first: Option<Lead>,
    last_gain: Option<Lead>,
}

impl Opening {
    /// Whether the frames still come in a burst, now that they have got to `reached`.
    fn is_in_burst(&mut self, reached: i64, now: WallTime) -> bool {
        let lead = Lead { at: now, micros: reached - now.0 };
        let first = *self.first.get_or_insert(lead);
        if lead.micros - self.last_gain.unwrap_or(first).micros >= GAIN_MICROS {
            self.last_gain = Some(lead);
        }
        let Some(gain) = self.last_gain else { return false };
        let is_large = gain.micros - first.micros >= LARGE_MICROS;
        let quiet = if is_large { LARGE_QUIET_MICROS } else { QUIET_MICROS };
        (0..quiet).contains(&now.micros_since(gain.at))
            && now.micros_since(first.at) < HOLD_MAX_MICROS
    }
}

impl StreamCore {
    /// Lets a new broadcast wait for the end of a burst. [`Self::fill_by_clock`] must be called, since that
    /// end may be silence.
    pub(crate) fn await_bursts(&mut self) {
        self.awaits_bursts = true;
    }

    /// Begins the tracks whose first frames are queued, unless a burst goes on.
    pub(super) fn begin_tracks(&mut self, now: WallTime) {
        let Some(session) = &mut self.session else { return };
        if session.tracks.iter().all(|track| track.new_frames == 0) {
            return;
        }
        let has_room = !session.tracks.iter().any(|track| track.is_full());
        let opening = session.opening.as_mut().filter(|_| has_room);
        if !opening.is_some_and(|opening| opening.is_in_burst(session.reached, now)) {
            self.release_opening(now);
        }
    }

    /// Routes the frames in the order of their times, so that all tracks get the same boundaries.
    pub(super) fn release_opening(&mut self, now: WallTime) {
        let Some(session) = &self.session else { return };
        let tracks = session.tracks.iter().enumerate();
        let waiting = tracks.filter(|(_, track)| track.new_frames > 0);
        let waiting: Vec<_> =
            waiting.filter_map(|(n, track)| Some((n, track.kind, track.rate()?))).collect();
        let mut frames = Vec::new();
        for (n, kind, rate) in waiting {
            let lag = if kind == MediaKind::Audio { AUDIO_LAG_MICROS } else { 0 };
            let mut turn = i64::MIN;
            for frame in self.take_first_frames(n, now) {
                turn = turn.max(MediaTime::new(frame.dts, rate).micros() + lag);
                frames.push((turn, n, frame));
            }
        }
        frames.sort_by_key(|(turn, ..)| *turn);
        for (_, n, frame) in frames {
            self.route(n, frame);
        }
        if let Some(session) = self.session.as_mut().filter(|session| session.leader.is_some()) {
            session.opening = None;
        }
    }
}
