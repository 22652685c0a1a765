//! Fills in missing video timestamps and corrects small backward steps. Clock jumps and
//! synchronization between tracks are handled by the ingest.

use super::FrameStamp;
use crate::time::{ClockRate, MediaDuration, MediaTime, widen};

/// A timestamp that goes back further than this is a clock jump, not an error.
const CORRECTION_MAX_MILLIS: i64 = 500;
/// Maximum plausible frame interval.
const INTERVAL_MAX_MILLIS: i64 = 1_000;
/// Consecutive longer intervals that indicate a lower frame rate; a single one is a lost frame.
const LONGER_INTERVALS: u32 = 8;

/// A frame's display order relative to its neighbours in decoding order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DisplayOrder {
    /// After all frames decoded before it.
    AsDecoded,
    /// Given by a picture order count.
    Count {
        /// The count's least significant bits.
        count: u32,
        /// Width of `count` in bits.
        bits: u32,
        /// The count restarts at this frame.
        restarts: bool,
        /// The count's increment per frame.
        per_frame: u8,
    },
    /// The headers do not specify it.
    Unknown,
}

/// Tracks the timestamps of one track's frames, in decoding order.
#[derive(Debug, Default)]
pub struct FrameTimes {
    /// The last timestamps that the publisher supplied.
    stamped: Option<FrameStamp>,
    /// Frames without timestamps since then.
    unstamped: i64,
    /// Frame interval in ticks.
    interval: Option<i64>,
    longer_intervals: u32,
    /// The last DTS and the highest PTS returned.
    latest: Option<FrameStamp>,
    /// Picture order count: the last frame's, and the highest since the restart.
    counts: Option<(i64, i64)>,
    /// The last frame's PTS.
    last_pts: Option<MediaTime>,
    /// PTS minus DTS of the frame at which the count restarted.
    delay: i64,
}

impl FrameTimes {
    /// Whether missing timestamps can be interpolated.
    pub(super) fn knows_interval(&self) -> bool {
        self.interval.is_some()
    }

    /// Whether any frame had a timestamp.
    pub(super) fn has_begun(&self) -> bool {
        self.stamped.is_some()
    }

    /// Updates the frame interval from a DTS that follows `unstamped` frames without timestamps.
    pub(super) fn learn(&mut self, dts: MediaTime, unstamped: i64) {
        let Some(last) = self.stamped else { return };
        let interval = dts.since(last.dts).ticks() / (unstamped + 1);
        if !(1..=ticks(dts.rate(), INTERVAL_MAX_MILLIS)).contains(&interval) {
            return;
        }
        let is_longer = self.interval.is_some_and(|known| interval > known);
        self.longer_intervals = if is_longer { self.longer_intervals + 1 } else { 0 };
        if !is_longer || self.longer_intervals >= LONGER_INTERVALS {
            self.interval = Some(interval);
        }
    }

    /// The next frame's timestamps; `None` while they cannot be inferred.
    pub fn next(&mut self, stamp: Option<FrameStamp>, order: DisplayOrder) -> Option<FrameStamp> {
        let before = self.counts;
        let is_last = self.count(order);
        let mut times = match stamp {
            Some(stamp) => {
                self.learn(stamp.dts, self.unstamped);
                (self.stamped, self.unstamped) = (Some(stamp), 0);
                stamp
            }
            None => {
                self.unstamped += 1;
                let (last, interval) = (self.stamped?, self.interval?);
                let later =
                    |time: MediaTime, ticks| time.plus(MediaDuration::new(ticks, last.dts.rate()));
                let dts = later(last.dts, interval.saturating_mul(self.unstamped));
                let pts = match order {
                    DisplayOrder::Count { restarts: true, .. } => later(dts, self.delay),
                    DisplayOrder::Count { per_frame, .. } => {
                        let ((last, _), (count, _)) = (before?, self.counts?);
                        let frames = (count - last).saturating_mul(interval) / i64::from(per_frame);
                        later(self.last_pts?, frames)
                    }
                    _ => later(last.pts, interval.saturating_mul(self.unstamped)),
                };
                FrameStamp { pts, dts }
            }
        };
        if is_last {
            times = self.make_monotonic(times);
        }
        if let DisplayOrder::Count { restarts: true, .. } = order {
            self.delay = times.pts.since(times.dts).ticks();
        }
        let latest = self.latest.map(|latest| latest.pts).filter(|pts| {
            let back = pts.since(times.pts).ticks();
            (1..=ticks(times.pts.rate(), CORRECTION_MAX_MILLIS)).contains(&back)
        });
        self.latest = Some(FrameStamp { pts: latest.unwrap_or(times.pts), dts: times.dts });
        self.last_pts = Some(times.pts);
        Some(times)
    }

    /// Updates the picture order count; returns whether the frame is displayed after all earlier
    /// ones.
    fn count(&mut self, order: DisplayOrder) -> bool {
        match order {
            DisplayOrder::AsDecoded => true,
            DisplayOrder::Unknown => false,
            DisplayOrder::Count { count, bits, restarts, .. } => {
                let last = self.counts.filter(|_| !restarts);
                let count = widen(count.into(), bits, last.map(|(last, _)| last));
                let is_last = last.is_none_or(|(_, highest)| count > highest);
                let highest = last.map_or(count, |(_, highest)| highest.max(count));
                self.counts = Some((count, highest));
                is_last
            }
        }
    }

    /// Corrects a frame that is displayed after all earlier ones: a timestamp that goes back
    /// slightly is set half an interval after the latest, so that correct timestamps soon overtake
    /// it.
    fn make_monotonic(&self, times: FrameStamp) -> FrameStamp {
        let Some(latest) = self.latest else { return times };
        let rate = times.dts.rate();
        let half = MediaDuration::new((self.interval.unwrap_or(0) / 2).max(1), rate);
        let correct = |time: MediaTime, latest: MediaTime| {
            let back = latest.since(time).ticks();
            let is_wrong = (1..=ticks(rate, CORRECTION_MAX_MILLIS)).contains(&back);
            if is_wrong { latest.plus(half) } else { time }
        };
        FrameStamp { pts: correct(times.pts, latest.pts), dts: correct(times.dts, latest.dts) }
    }
}

fn ticks(rate: ClockRate, millis: i64) -> i64 {
    i64::from(rate.hz()) * millis / 1_000
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(pts: i64, dts: i64) -> Option<FrameStamp> {
        let time = |ticks| MediaTime::new(ticks, ClockRate::VIDEO);
        Some(FrameStamp { pts: time(pts), dts: time(dts) })
    }

    fn corrected(frames: &[(Option<FrameStamp>, DisplayOrder)]) -> Vec<Option<(i64, i64)>> {
        let mut times = FrameTimes::default();
        let next = |(stamp, order): &(Option<FrameStamp>, DisplayOrder)| {
            times.next(*stamp, *order).map(|it| (it.pts.ticks(), it.dts.ticks()))
        };
        frames.iter().map(next).collect()
    }

    fn count(count: u32) -> DisplayOrder {
        DisplayOrder::Count { count, bits: 4, restarts: count == 0, per_frame: 2 }
    }

    #[test]
    fn missing_timestamps_are_interpolated() {
        let order = DisplayOrder::AsDecoded;
        let stamps = [at(0, 0), at(3_000, 3_000), None, at(9_000, 9_000), None, None];
        let frames = stamps.map(|stamp| (stamp, order));
        let pts: Vec<_> = corrected(&frames).into_iter().map(|it| it.unwrap().0).collect();
        assert_eq!(pts, [0, 3_000, 6_000, 9_000, 12_000, 15_000]);
    }

    #[test]
    fn b_frames_without_timestamps_follow_the_picture_order_count() {
        // I P B B, decoded one frame apart; the second keyframe has no timestamp either.
        let frames = [
            (at(3_000, 0), count(0)),
            (at(12_000, 3_000), count(6)),
            (None, count(2)),
            (None, count(4)),
            (None, count(0)),
            (None, count(6)),
        ];
        let times: Vec<_> = corrected(&frames).into_iter().map(Option::unwrap).collect();
        assert_eq!(times[2..4], [(6_000, 6_000), (9_000, 9_000)]);
        assert_eq!(times[4..], [(15_000, 12_000), (24_000, 15_000)]);
    }

    #[test]
    fn backward_timestamps_are_corrected_except_on_reordered_frames() {
        let back = [at(0, 0), at(3_000, 3_000), at(2_000, 2_000), at(9_000, 9_000)];
        let pts = |order: [DisplayOrder; 4]| {
            let frames: Vec<_> = back.into_iter().zip(order).collect();
            corrected(&frames).into_iter().map(|it| it.unwrap().0).collect::<Vec<_>>()
        };
        assert_eq!(pts([DisplayOrder::AsDecoded; 4]), [0, 3_000, 4_500, 9_000]);
        assert_eq!(pts([0, 2, 4, 6].map(count)), [0, 3_000, 4_500, 9_000]);
        assert_eq!(pts([0, 4, 2, 6].map(count)), [0, 3_000, 2_000, 9_000], "a B-frame");
        // A backward clock jump is not corrected.
        let jump =
            [(at(90_000, 90_000), DisplayOrder::AsDecoded), (at(0, 0), DisplayOrder::AsDecoded)];
        assert_eq!(corrected(&jump)[1], Some((0, 0)));
    }

    #[test]
    fn the_picture_order_count_is_unwrapped() {
        let frame = |n: u32| (at(i64::from(n) * 3_000, i64::from(n) * 3_000), count(n * 2 % 16));
        let mut frames: Vec<_> = (0..40).map(frame).collect();
        for (n, frame) in frames.iter_mut().enumerate() {
            let DisplayOrder::Count { restarts, .. } = &mut frame.1 else { unreachable!() };
            *restarts = n == 0;
        }
        frames[20].0 = at(56_000, 56_000);
        assert_eq!(corrected(&frames)[20], Some((58_500, 58_500)));
    }
}
