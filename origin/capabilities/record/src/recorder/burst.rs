//! Dates the segments of a publisher that sends its buffer first, where ingest could not wait for the end
//! of that: after a reconnect, or on a slow link.
//!
//! Such segments are dated as they arrive, all within a moment. Their true dates follow from the first
//! segment after the burst, so they wait for that.

use headwater_media::WallTime;

use super::backlog::Pending;
use crate::index::Segment;

/// A segment that ends this far after it was complete, or after the next begins, came in a burst.
const AHEAD_MICROS: i64 = 300_000;
/// A publisher that is always faster than real time has no true dates, and must not fill the memory.
const HELD_MAX: usize = 32;
const HELD_BYTES_MAX: u64 = 64 << 20;

/// One track's waiting segments.
#[derive(Default)]
pub(super) struct Burst {
    held: Vec<Pending>,
}

impl Burst {
    /// Takes a segment that cannot have ended after `latest_end`. Returns those to store now.
    pub(super) fn push(&mut self, pending: Pending, latest_end: WallTime) -> Vec<Pending> {
        let newest = pending.segment;
        let is_ahead = newest.end_date() > latest_end.0 + AHEAD_MICROS;
        self.held.push(pending);
        let bytes: u64 = self.held.iter().map(|held| held.segment.bytes).sum();
        if is_ahead && self.held.len() < HELD_MAX && bytes < HELD_BYTES_MAX {
            return Vec::new();
        }
        let shown = |it: &Segment| it.start + it.lead;
        for Pending { segment, .. } in self.held.iter_mut().filter(|_| !is_ahead) {
            if segment.discontinuity == newest.discontinuity {
                segment.date = segment.date.min(newest.date - shown(&newest) + shown(segment));
            }
        }
        self.take()
    }

    /// All that wait, as they are.
    pub(super) fn take(&mut self) -> Vec<Pending> {
        std::mem::take(&mut self.held)
    }
}

#[cfg(test)]
mod tests {
    use headwater_hls::packager::Rope;

    use super::*;
    use crate::index::{Format, Track};

    const SECOND: i64 = 1_000_000;

    /// Lasts two seconds.
    fn segment(seq: u64, date_s: i64) -> Pending {
        let segment = Segment {
            seq,
            discontinuity: 0,
            date: date_s * SECOND,
            start: seq as i64 * 2 * SECOND,
            lead: 0,
            duration: 2 * SECOND,
            bytes: 1_000,
            independent: true,
        };
        Pending { format: Format::example(Track::VIDEO), segment, data: Rope::default() }
    }

    fn dates(stored: Vec<Pending>) -> Vec<i64> {
        stored.iter().map(|pending| pending.segment.date / SECOND).collect()
    }

    #[test]
    fn a_buffer_that_is_sent_first_is_dated_before_its_arrival() {
        let mut burst = Burst::default();
        for seq in 0..3 {
            assert!(burst.push(segment(seq, 100), WallTime(100 * SECOND)).is_empty());
        }
        assert_eq!(dates(burst.push(segment(3, 100), WallTime(102 * SECOND))), [94, 96, 98, 100]);
        assert_eq!(dates(burst.push(segment(4, 102), WallTime(104 * SECOND))), [102]);
    }

    #[test]
    fn a_publisher_that_is_always_too_fast_is_stored_in_batches() {
        let mut burst = Burst::default();
        let stored = (0..100).flat_map(|seq| burst.push(segment(seq, 100), WallTime(100 * SECOND)));
        assert_eq!(dates(stored.collect()), [100; 3 * HELD_MAX]);
        assert_eq!(burst.take().len(), 100 - 3 * HELD_MAX);
    }
}
