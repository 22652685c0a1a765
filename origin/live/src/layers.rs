//! A picture's encodings (simulcast layers): how large they are, which of them go on, and when a viewer goes
//! over to a larger one.
//!
//! Not here: which one a viewer is sent (`http::webrtc`, `ingest::srt`).

use std::time::{Duration, Instant};

use headwater_media::codec::Resolution;
use headwater_media::{Track, WallTime};

/// A track whose newest frame is so much older than another one's has stopped: browsers let the largest
/// layer go when their uplink shrinks. Still screens come once a second.
const BEHIND_MICROS: i64 = 2_000_000;

/// How long a larger layer must have gone on before it is shown. Doubled so many times at most.
pub const STEADY: Duration = Duration::from_secs(1);
const FALLS_MAX: u32 = 6;
/// After so long without a fall it is as at first.
pub const FORGIVEN: Duration = Duration::from_secs(600);

/// Whether a track goes on as the others of its kind do.
#[must_use]
pub fn keeps_up(track: &Track, tracks: &[Track]) -> bool {
    let others = tracks.iter().filter(|other| other.kind() == track.kind());
    let front = others.filter_map(newest).max();
    front.is_none_or(|front| {
        newest(track).is_some_and(|own| front.micros_since(own) < BEHIND_MICROS)
    })
}

/// Whether a track has come about as far as another one, of whatever kind.
#[must_use]
pub fn is_beside(track: &Track, other: &Track) -> bool {
    let both = newest(track).zip(newest(other));
    both.is_none_or(|(own, other)| other.micros_since(own) < BEHIND_MICROS)
}

/// When the newest frame was captured.
#[must_use]
pub fn newest(track: &Track) -> Option<WallTime> {
    let group = track.newest()?;
    let last = group.len().checked_sub(1).and_then(|last| group.frame(last));
    Some(last.map_or(group.header().wall, |frame| frame.capture))
}

/// Of a track's pictures; nothing for sound.
#[must_use]
pub fn pixels(track: &Track) -> u64 {
    let Resolution { width, height } = resolution(track);
    u64::from(width) * u64::from(height)
}

/// The size of a track's pictures; nothing for sound, and while it is not known.
#[must_use]
pub fn resolution(track: &Track) -> Resolution {
    let known = track.config().and_then(|config| config.codec.resolution());
    known.unwrap_or(Resolution { width: 0, height: 0 })
}

/// Keeps a session from following a layer that comes and goes.
#[derive(Debug, Default)]
pub struct Climb {
    /// Since when there is a larger layer than the one that is shown.
    since: Option<Instant>,
    /// How often a larger one had to be left, and when last.
    falls: u32,
    fell: Option<Instant>,
}

impl Climb {
    /// Whether to go from one layer to another now: at once where the one shown has stopped or is larger
    /// than it should be; to a larger one when that has gone on for a while, which grows each time that
    /// one had to be left.
    pub fn goes(&mut self, from: &Track, to: &Track, stopped: bool, now: Instant) -> bool {
        if stopped || pixels(to) <= pixels(from) {
            self.since = None;
            if stopped && pixels(to) < pixels(from) {
                (self.falls, self.fell) = (self.falls.saturating_add(1), Some(now));
            }
            return true;
        }
        if self.fell.is_some_and(|fell| now.saturating_duration_since(fell) > FORGIVEN) {
            (self.falls, self.fell) = (0, None);
        }
        let since = *self.since.get_or_insert(now);
        let wait = STEADY * (1 << self.falls.min(FALLS_MAX));
        let steady = now.saturating_duration_since(since) >= wait;
        if steady {
            self.since = None;
        }
        steady
    }

    /// The layer that is shown is the right one.
    pub fn rests(&mut self) {
        self.since = None;
    }
}
