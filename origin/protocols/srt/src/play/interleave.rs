//! Interleaves the frames of several tracks by DTS. A frame is released when every other track has
//! a later frame queued or has ended, or after [`DELAY_MAX`].

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::event::Events;
use headwater_media::{Frame, Group};

/// Maximum time a frame waits for earlier frames of other tracks. Encoders interleave within a few
/// tens of milliseconds; a track that lags more is sent late so that it does not delay the others.
const DELAY_MAX: Duration = Duration::from_millis(60);
/// Queue limit per track. At the limit, frames are released without waiting.
const QUEUE_FRAMES_MAX: usize = 256;

/// A queued frame and its group.
#[derive(Clone, Debug)]
pub(super) struct QueuedFrame {
    pub(super) frame: Frame,
    pub(super) events: Events,
    pub(super) group: Arc<Group>,
    /// Whether it starts its group.
    pub(super) first: bool,
}

impl QueuedFrame {
    /// Decode order, valid across discontinuities.
    fn key(&self) -> (u64, i64) {
        (self.group.header().discontinuity.0, self.frame.dts.micros())
    }
}

#[derive(Default)]
struct TrackQueue {
    frames: VecDeque<(Instant, QueuedFrame)>,
    ended: bool,
}

/// One queue per track.
pub(super) struct Interleaver {
    queues: Vec<TrackQueue>,
}

impl Interleaver {
    pub(super) fn new(tracks: usize) -> Self {
        Self { queues: (0..tracks).map(|_| TrackQueue::default()).collect() }
    }

    /// Adds a track.
    pub(super) fn add(&mut self) {
        self.queues.push(TrackQueue::default());
    }

    /// Reuses the index of an ended track for a new one.
    pub(super) fn restart(&mut self, track: usize) {
        if let Some(queue) = self.queues.get_mut(track) {
            queue.ended = false;
        }
    }

    /// Queues a track's next frame.
    pub(super) fn push(&mut self, now: Instant, track: usize, frame: QueuedFrame) {
        if let Some(queue) = self.queues.get_mut(track) {
            queue.frames.push_back((now, frame));
        }
    }

    /// Marks a track as ended.
    pub(super) fn end(&mut self, track: usize) {
        if let Some(queue) = self.queues.get_mut(track) {
            queue.ended = true;
        }
    }

    /// The next frame in decode order, with its track index.
    pub(super) fn pop(&mut self, now: Instant) -> Option<(usize, QueuedFrame)> {
        let ready = |queue: &TrackQueue| !queue.frames.is_empty() || queue.ended;
        let complete = self.queues.iter().all(ready);
        let (first, since) = self
            .queues
            .iter()
            .enumerate()
            .filter_map(|(track, queue)| Some((track, queue.frames.front()?)))
            .min_by_key(|(_, (_, frame))| frame.key())
            .map(|(track, (since, _))| (track, *since))?;
        let overdue = now.saturating_duration_since(since) >= DELAY_MAX;
        let is_full = self.queues.iter().any(|queue| queue.frames.len() >= QUEUE_FRAMES_MAX);
        if !(complete || overdue || is_full) {
            return None;
        }
        let (_, frame) = self.queues.get_mut(first)?.frames.pop_front()?;
        Some((first, frame))
    }

    /// When [`Self::pop`] releases a frame even without further input.
    pub(super) fn due(&self) -> Option<Instant> {
        let fronts = self.queues.iter().filter_map(|queue| queue.frames.front());
        let first = fronts.min_by_key(|(_, frame)| frame.key())?;
        first.0.checked_add(DELAY_MAX)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use headwater_media::{ClockRate, MediaDuration, MediaTime, WallTime};

    use super::*;

    #[allow(clippy::disallowed_methods, reason = "tests need a start time")]
    fn start() -> Instant {
        Instant::now()
    }

    fn frame(millis: i64, rate: ClockRate) -> QueuedFrame {
        let time = MediaTime::new(millis, ClockRate::MILLIS).to_rate(rate);
        let frame = Frame {
            pts: time,
            dts: time,
            duration: MediaDuration::new(1, rate),
            keyframe: true,
            capture: WallTime(0),
            payload: Bytes::new(),
        };
        QueuedFrame {
            frame,
            events: Events::default(),
            group: crate::play::tests::group(),
            first: false,
        }
    }

    fn drain(interleaver: &mut Interleaver, now: Instant) -> Vec<(usize, i64)> {
        let next = || interleaver.pop(now);
        std::iter::from_fn(next)
            .map(|(track, queued)| (track, queued.frame.dts.micros() / 1_000))
            .collect()
    }

    #[test]
    fn frames_leave_by_decoding_time_as_soon_as_their_order_is_certain() {
        let now = start();
        let mut interleaver = Interleaver::new(2);
        for millis in [0, 40, 80] {
            interleaver.push(now, 0, frame(millis, ClockRate::VIDEO));
        }
        assert_eq!(drain(&mut interleaver, now), []);
        for millis in [0, 21, 43] {
            interleaver.push(now, 1, frame(millis, ClockRate::OPUS));
        }
        assert_eq!(drain(&mut interleaver, now), [(0, 0), (1, 0), (1, 21), (0, 40), (1, 43)]);
        assert_eq!(interleaver.due(), Some(now + DELAY_MAX));
    }

    #[test]
    fn a_lagging_or_ended_track_does_not_block_the_others() {
        let now = start();
        let mut interleaver = Interleaver::new(2);
        for millis in [0, 40] {
            interleaver.push(now, 0, frame(millis, ClockRate::VIDEO));
        }
        assert_eq!(drain(&mut interleaver, now + DELAY_MAX / 2), []);
        assert_eq!(drain(&mut interleaver, now + DELAY_MAX), [(0, 0), (0, 40)]);
        interleaver.end(1);
        interleaver.push(now, 0, frame(80, ClockRate::VIDEO));
        assert_eq!(drain(&mut interleaver, now), [(0, 80)]);
    }

    #[test]
    fn queues_are_bounded() {
        let now = start();
        let mut interleaver = Interleaver::new(2);
        for number in 0..1_000 {
            interleaver.push(now, 0, frame(number, ClockRate::VIDEO));
            while interleaver.pop(now).is_some() {}
        }
        assert!(interleaver.queues[0].frames.len() < QUEUE_FRAMES_MAX);
    }
}
