//! Limits the rate of a source's events.

use headwater_media::WallTime;

use super::EventLimits;

/// This much of the rates may come at once.
const BURST_MICROS: i64 = 10_000_000;

/// The time up to which each rate is used up: that of events, and that of bytes.
#[derive(Default)]
pub(super) struct Budget([WallTime; 2]);

impl Budget {
    /// Whether an event of this size is within the limits. It is then counted.
    pub(super) fn take(&mut self, bytes: usize, limits: &EventLimits, now: WallTime) -> bool {
        let costs = [
            1_000_000 / u64::from(limits.rate.max(1)),
            bytes as u64 * 1_000_000 / limits.byte_rate.max(1),
        ];
        let used = [0, 1].map(|rate| self.0[rate].max(now).plus_micros(costs[rate] as i64));
        let is_within = used.iter().all(|until| until.micros_since(now) <= BURST_MICROS);
        if is_within {
            self.0 = used;
        }
        is_within
    }
}
