//! Helpers for choosing a simulcast layer: resolution, liveness, and when to switch up.

use std::time::{Duration, Instant};

use headwater_media::codec::Resolution;
use headwater_media::{Track, WallTime};

#[doc(hidden)]
pub use crate::deprecated::layers::*;

/// A track that lags another by this much has stopped: browsers stop their largest layer when the
/// uplink shrinks. A static screen share still sends one frame per second.
const STOPPED_LAG_MICROS: i64 = 2_000_000;

/// How long a larger layer must be stable before switching to it. Doubles with each fallback.
pub const UPSWITCH_DELAY: Duration = Duration::from_secs(1);
const DOUBLINGS_MAX: u32 = 6;
/// Time without a fallback after which the delay returns to [`UPSWITCH_DELAY`].
pub const FALLBACK_RESET: Duration = Duration::from_secs(600);

/// Whether a track keeps up with the other tracks of its kind.
#[must_use]
pub fn keeps_up(track: &Track, tracks: &[Track]) -> bool {
    let others = tracks.iter().filter(|other| other.kind() == track.kind());
    let front = others.filter_map(newest).max();
    front.is_none_or(|front| {
        newest(track).is_some_and(|own| front.micros_since(own) < STOPPED_LAG_MICROS)
    })
}

/// Whether a track keeps up with another track of any kind.
#[must_use]
pub fn keeps_up_with(track: &Track, other: &Track) -> bool {
    let both = newest(track).zip(newest(other));
    both.is_none_or(|(own, other)| other.micros_since(own) < STOPPED_LAG_MICROS)
}

/// When the newest frame was captured.
#[must_use]
pub fn newest(track: &Track) -> Option<WallTime> {
    let group = track.newest()?;
    let last = group.len().checked_sub(1).and_then(|last| group.frame(last));
    Some(last.map_or(group.header().wall, |frame| frame.capture))
}

/// Pixels per frame; 0 for audio.
#[must_use]
pub fn pixels(track: &Track) -> u64 {
    let Resolution { width, height } = resolution(track);
    u64::from(width) * u64::from(height)
}

/// The video resolution; 0×0 for audio, and while it is unknown.
#[must_use]
pub fn resolution(track: &Track) -> Resolution {
    let known = track.config().and_then(|config| config.codec.resolution());
    known.unwrap_or(Resolution { width: 0, height: 0 })
}

/// Hysteresis that keeps a viewer from following an unstable layer up and down.
#[derive(Debug, Default)]
pub struct LayerHysteresis {
    /// Since when a layer larger than the current one has been available.
    since: Option<Instant>,
    /// Number of fallbacks to a smaller layer, and the time of the last one.
    fallbacks: u32,
    last_fallback: Option<Instant>,
}

impl LayerHysteresis {
    /// Whether to switch layers now. Switching down, or away from a stopped layer, is immediate.
    /// Switching up waits until the larger layer has been stable for a time that grows with each
    /// fallback.
    pub fn should_switch(&mut self, from: &Track, to: &Track, stopped: bool, now: Instant) -> bool {
        if stopped || pixels(to) <= pixels(from) {
            self.since = None;
            if stopped && pixels(to) < pixels(from) {
                (self.fallbacks, self.last_fallback) =
                    (self.fallbacks.saturating_add(1), Some(now));
            }
            return true;
        }
        if self.last_fallback.is_some_and(|last_fallback| {
            now.saturating_duration_since(last_fallback) > FALLBACK_RESET
        }) {
            (self.fallbacks, self.last_fallback) = (0, None);
        }
        let since = *self.since.get_or_insert(now);
        let wait = UPSWITCH_DELAY * (1 << self.fallbacks.min(DOUBLINGS_MAX));
        let steady = now.saturating_duration_since(since) >= wait;
        if steady {
            self.since = None;
        }
        steady
    }

    /// Cancels a pending switch: the current layer is the right one.
    pub fn reset(&mut self) {
        self.since = None;
    }
}
