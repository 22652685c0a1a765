//! Estimates the number of HLS viewers from the media time that playlists deliver: a live viewer
//! consumes one second per second. URLs carry no session, and viewers may share an IP address.

use std::time::Instant;

use super::snapshot::Snapshot;

/// Seconds of history kept.
const HISTORY_S: u64 = 32;
/// Averaging window in seconds: covers several of the longest parts, and a few reloads of a player
/// that polls once per target duration.
const WINDOW_S_MIN: u64 = 6;
const WINDOW_S_MAX: u64 = HISTORY_S - 2;
/// Target duration assumed until the real one is known, in seconds.
const DEFAULT_TARGET_S: u32 = 2;
/// Maximum weight of one request, in target durations: a player that is further behind restarts.
const TARGETS_MAX: i64 = 3;

/// The media time recently served to one stream's players.
#[derive(Debug)]
pub struct Audience {
    began: Instant,
    /// Ring of (second since `began`, microseconds of media served in it).
    seconds: [(u64, i64); HISTORY_S as usize],
}

impl Audience {
    /// An estimate with no viewers.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        Self { began: now, seconds: [(0, 0); HISTORY_S as usize] }
    }

    fn second(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.began).as_secs()
    }

    /// Records that `micros` of media time were served.
    pub fn note(&mut self, now: Instant, micros: i64) {
        let second = self.second(now);
        let at = usize::try_from(second % HISTORY_S).unwrap_or(0);
        if let Some(slot) = self.seconds.get_mut(at) {
            if slot.0 != second {
                *slot = (second, 0);
            }
            slot.1 = slot.1.saturating_add(micros);
        }
    }

    /// The estimated number of viewers. `target_s` is the stream's target duration.
    #[must_use]
    pub fn viewers(&self, now: Instant, target_s: Option<u32>) -> usize {
        let target = u64::from(target_s.unwrap_or(DEFAULT_TARGET_S));
        let span = (target * 3).clamp(WINDOW_S_MIN, WINDOW_S_MAX);
        let second = self.second(now);
        // Average over whole seconds; the current second only reveals a first viewer early.
        let served = |from: u64, to: u64| -> i64 {
            let within = |(at, _): &&(u64, i64)| (from..to).contains(at);
            self.seconds.iter().filter(within).fold(0, |sum, (_, m)| sum.saturating_add(*m))
        };
        let whole = served(second.saturating_sub(span), second);
        let rounded = (whole as f64 / (span as f64 * 1e6)).round() as usize;
        rounded.max(usize::from(served(second.saturating_sub(span), second + 1) > 0))
    }
}

/// The media time in microseconds that a playlist adds for its client: everything from `_HLS_msn`
/// and `_HLS_part` onward. A client without directives is assumed to reload once per target
/// duration.
#[must_use]
pub fn served_micros(snapshot: &Snapshot, msn: Option<u64>, part: Option<u64>) -> i64 {
    let target_s = snapshot.target_duration_s.unwrap_or(DEFAULT_TARGET_S);
    let target = i64::from(target_s).saturating_mul(1_000_000);
    let Some(msn) = msn else { return target };
    let newer = snapshot.segments.iter().rev().take_while(|segment| segment.seq.0 >= msn);
    let micros = newer.map(|segment| match part {
        Some(part) if segment.seq.0 == msn => {
            let known = usize::try_from(part).unwrap_or(usize::MAX);
            segment.parts.iter().skip(known).map(|part| part.duration.micros()).sum()
        }
        None if segment.is_open() => 0,
        _ => segment.micros(),
    });
    micros.fold(0, i64::saturating_add).clamp(0, target.saturating_mul(TARGETS_MAX))
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "tests: an instant to count from")]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Simulates `players` that each fetch every part of `part_ms`, for `seconds`.
    fn follow(audience: &mut Audience, began: Instant, players: u32, part_ms: u64, seconds: u64) {
        for part in 0..seconds * 1_000 / part_ms {
            let now = began + Duration::from_millis(part * part_ms + 3);
            for _ in 0..players {
                audience.note(now, i64::try_from(part_ms * 1_000).unwrap());
            }
        }
    }

    #[test]
    fn each_player_counts_once_at_any_request_rate() {
        let began = Instant::now();
        for (players, part_ms) in [(1, 200), (7, 200), (7, 1_000), (3, 100), (500, 2_000)] {
            let mut audience = Audience::new(began);
            assert_eq!(audience.viewers(began, None), 0);
            follow(&mut audience, began, players, part_ms, 20);
            let now = began + Duration::from_secs(20);
            assert_eq!(audience.viewers(now, Some(2)), players as usize, "parts of {part_ms} ms");
            assert_eq!(audience.viewers(now + Duration::from_secs(60), Some(2)), 0);
        }
    }

    #[test]
    fn a_first_viewer_is_counted_immediately() {
        let began = Instant::now();
        let mut audience = Audience::new(began);
        audience.note(began + Duration::from_millis(10), 200_000);
        assert_eq!(audience.viewers(began + Duration::from_millis(20), Some(2)), 1);
        assert_eq!(audience.viewers(began + Duration::from_secs(9), Some(2)), 0);
    }
}
