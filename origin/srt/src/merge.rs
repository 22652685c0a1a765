//! Interleaves the frames of several tracks by DTS. A frame is released when every other track has
//! a later frame queued or has ended, or after [`HOLD`].

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::{Frame, Group};

/// Maximum time a frame waits for earlier frames of other tracks. Encoders interleave within a few
/// tens of milliseconds; a track that lags more is sent late so that it does not delay the others.
const HOLD: Duration = Duration::from_millis(60);
/// Queue limit per track. At the limit, frames are released without waiting.
const WAITING_MAX: usize = 256;

/// A queued frame and its group.
#[derive(Clone, Debug)]
pub(super) struct Waiting {
    pub(super) frame: Frame,
    pub(super) group: Arc<Group>,
    /// Whether it starts its group.
    pub(super) first: bool,
}

impl Waiting {
    /// Decode order, valid across discontinuities.
    fn key(&self) -> (u64, i64) {
        (self.group.header().discontinuity.0, self.frame.dts.micros())
    }
}

#[derive(Default)]
struct Lane {
    waiting: VecDeque<(Instant, Waiting)>,
    ended: bool,
}

/// One queue per track.
pub(super) struct Merge {
    lanes: Vec<Lane>,
}

impl Merge {
    pub(super) fn new(tracks: usize) -> Self {
        Self { lanes: (0..tracks).map(|_| Lane::default()).collect() }
    }

    /// Adds a track.
    pub(super) fn add(&mut self) {
        self.lanes.push(Lane::default());
    }

    /// Reuses the index of an ended track for a new one.
    pub(super) fn begin_anew(&mut self, track: usize) {
        if let Some(lane) = self.lanes.get_mut(track) {
            lane.ended = false;
        }
    }

    /// Queues a track's next frame.
    pub(super) fn push(&mut self, now: Instant, track: usize, frame: Waiting) {
        if let Some(lane) = self.lanes.get_mut(track) {
            lane.waiting.push_back((now, frame));
        }
    }

    /// Marks a track as ended.
    pub(super) fn end(&mut self, track: usize) {
        if let Some(lane) = self.lanes.get_mut(track) {
            lane.ended = true;
        }
    }

    /// The next frame in decode order, with its track index.
    pub(super) fn pop(&mut self, now: Instant) -> Option<(usize, Waiting)> {
        let ready = |lane: &Lane| !lane.waiting.is_empty() || lane.ended;
        let complete = self.lanes.iter().all(ready);
        let (first, lane) = self
            .lanes
            .iter()
            .enumerate()
            .filter_map(|(track, lane)| Some((track, lane.waiting.front()?)))
            .min_by_key(|(_, (_, frame))| frame.key())
            .map(|(track, (since, _))| (track, *since))?;
        let overdue = now.saturating_duration_since(lane) >= HOLD;
        let crowded = self.lanes.iter().any(|lane| lane.waiting.len() >= WAITING_MAX);
        if !(complete || overdue || crowded) {
            return None;
        }
        let (_, frame) = self.lanes.get_mut(first)?.waiting.pop_front()?;
        Some((first, frame))
    }

    /// When [`Self::pop`] releases a frame even without further input.
    pub(super) fn due(&self) -> Option<Instant> {
        let fronts = self.lanes.iter().filter_map(|lane| lane.waiting.front());
        let first = fronts.min_by_key(|(_, frame)| frame.key())?;
        first.0.checked_add(HOLD)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use headwater_media::{ClockRate, MediaDuration, MediaTime, WallTime};

    use super::*;

    #[allow(clippy::disallowed_methods, reason = "tests begin somewhere")]
    fn start() -> Instant {
        Instant::now()
    }

    fn frame(millis: i64, rate: ClockRate) -> Waiting {
        let time = MediaTime::new(millis, ClockRate::MILLIS).to_rate(rate);
        let frame = Frame {
            pts: time,
            dts: time,
            duration: MediaDuration::new(1, rate),
            keyframe: true,
            capture: WallTime(0),
            payload: Bytes::new(),
        };
        Waiting { frame, group: crate::play::tests::group(), first: false }
    }

    fn drain(merge: &mut Merge, now: Instant) -> Vec<(usize, i64)> {
        let next = || merge.pop(now);
        std::iter::from_fn(next)
            .map(|(track, waiting)| (track, waiting.frame.dts.micros() / 1_000))
            .collect()
    }

    #[test]
    fn frames_leave_by_decoding_time_as_soon_as_their_order_is_certain() {
        let now = start();
        let mut merge = Merge::new(2);
        for millis in [0, 40, 80] {
            merge.push(now, 0, frame(millis, ClockRate::VIDEO));
        }
        assert_eq!(drain(&mut merge, now), []);
        for millis in [0, 21, 43] {
            merge.push(now, 1, frame(millis, ClockRate::OPUS));
        }
        assert_eq!(drain(&mut merge, now), [(0, 0), (1, 0), (1, 21), (0, 40), (1, 43)]);
        assert_eq!(merge.due(), Some(now + HOLD));
    }

    #[test]
    fn a_track_that_lags_or_has_ended_holds_nobody_for_long() {
        let now = start();
        let mut merge = Merge::new(2);
        for millis in [0, 40] {
            merge.push(now, 0, frame(millis, ClockRate::VIDEO));
        }
        assert_eq!(drain(&mut merge, now + HOLD / 2), []);
        assert_eq!(drain(&mut merge, now + HOLD), [(0, 0), (0, 40)]);
        merge.end(1);
        merge.push(now, 0, frame(80, ClockRate::VIDEO));
        assert_eq!(drain(&mut merge, now), [(0, 80)]);
    }

    #[test]
    fn what_waits_is_bounded() {
        let now = start();
        let mut merge = Merge::new(2);
        for number in 0..1_000 {
            merge.push(now, 0, frame(number, ClockRate::VIDEO));
            while merge.pop(now).is_some() {}
        }
        assert!(merge.lanes[0].waiting.len() < WAITING_MAX);
    }
}
