//! Counts a publisher's bad frames, and turns str0m's cumulative feedback totals into deltas.

use std::time::{Duration, Instant};

/// Maximum depacketization failures per [`BAD_FRAMES_SPAN`]. Beyond it the stream is unusable.
const BAD_FRAMES_MAX: u32 = 100;
const BAD_FRAMES_SPAN: Duration = Duration::from_secs(10);

/// Depacketization failures in the current window.
pub(super) struct BadFrames {
    since: Instant,
    count: u32,
}

impl BadFrames {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, count: 0 }
    }

    /// Counts a failure. Returns false if the limit is exceeded.
    pub(super) fn count(&mut self, now: Instant) -> bool {
        if now.saturating_duration_since(self.since) > BAD_FRAMES_SPAN {
            *self = Self::new(now);
        }
        self.count += 1;
        self.count <= BAD_FRAMES_MAX
    }
}

/// The last NACK and PLI totals that str0m reported for each track.
#[derive(Default)]
pub(super) struct FeedbackTotals {
    per_track: Vec<(String, u64, u64)>,
}

impl FeedbackTotals {
    /// Stores a track's totals and returns their increase: NACKs, and PLIs plus FIRs.
    pub(super) fn update(&mut self, track: String, nacks: u64, plis: u64) -> (u64, u64) {
        let at = match self.per_track.iter().position(|(name, ..)| *name == track) {
            Some(at) => at,
            None => {
                self.per_track.push((track, 0, 0));
                self.per_track.len() - 1
            }
        };
        let Some((_, old_nacks, old_plis)) = self.per_track.get_mut(at) else { return (0, 0) };
        let increase = (nacks.saturating_sub(*old_nacks), plis.saturating_sub(*old_plis));
        (*old_nacks, *old_plis) = (nacks, plis);
        increase
    }
}
