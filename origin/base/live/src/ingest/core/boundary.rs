//! The queue of group boundaries that the leader has set and a follower has yet to reach.

use std::collections::VecDeque;

use headwater_media::{DiscontinuitySeq, GroupSeq};

/// Tracks that split within this many microseconds share one boundary and group number. Groups are
/// at least twice as long, except between a forced boundary and a keyframe just after it.
pub(super) const SAME_BOUNDARY_MICROS: i64 = 250_000;
/// Maximum boundaries queued for a lagging track; the oldest are dropped.
const QUEUE_MAX: usize = 16;

/// A boundary between groups, for all tracks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Boundary {
    /// The number of the group that begins there.
    pub(super) seq: GroupSeq,
    /// Its position on the timeline, in microseconds.
    pub(super) micros: i64,
    /// The group's discontinuity number.
    pub(super) discontinuity: DiscontinuitySeq,
}

/// The kind of a follower's frame, which decides how near a boundary it must be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FrameKind {
    /// A simulcast layer's keyframe, encoded at about the same time as the leader's.
    Keyframe,
    /// A layer's delta frame; its keyframe is still expected.
    Delta,
    /// A frame of another camera, whose keyframes are independent of the leader's.
    Camera { keyframe: bool },
    /// An audio frame.
    Audio {
        /// Whether the previous group has already ended because its final times, which may be
        /// slightly ahead of the publisher's, reached the boundary.
        ended: bool,
        /// Half a frame, in microseconds.
        half: i64,
    },
    /// The track's first frame.
    First {
        /// Half a frame, in microseconds.
        half: i64,
    },
}

/// One track's pending boundaries, oldest first.
#[derive(Default, Debug)]
pub(super) struct BoundaryQueue(VecDeque<Boundary>);

impl BoundaryQueue {
    /// Adds a boundary, or moves the last one if it has the same number.
    pub(super) fn push(&mut self, boundary: Boundary) {
        if let Some(last) = self.0.back_mut().filter(|last| last.seq == boundary.seq) {
            *last = boundary;
            return;
        }
        if self.0.len() >= QUEUE_MAX {
            self.0.pop_front();
        }
        self.0.push_back(boundary);
    }

    /// Whether a keyframe at `at` can start the next boundary's group. A boundary farther ahead was
    /// set by audio running ahead of video, and the leader's keyframe will move it.
    pub(super) fn has_near(&self, at: i64) -> bool {
        self.0.front().is_some_and(|boundary| at + SAME_BOUNDARY_MICROS >= boundary.micros)
    }

    /// Whether a discontinuity other than `of` has begun by `at`.
    pub(super) fn breaks(&self, of: DiscontinuitySeq, at: i64) -> bool {
        self.0.back().is_some_and(|boundary| boundary.discontinuity != of && at >= boundary.micros)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Takes the next boundary, even if the track has not reached it.
    pub(super) fn take(&mut self) -> Option<Boundary> {
        self.0.pop_front()
    }

    /// Takes the boundary at which a frame at `at` starts a group. Boundaries close together each
    /// get a frame, so that no group number is skipped; of those clearly passed, only the last is
    /// used.
    pub(super) fn take_due(&mut self, at: i64, kind: FrameKind) -> Option<Boundary> {
        let (early, skips) = match kind {
            FrameKind::Keyframe => (SAME_BOUNDARY_MICROS, SAME_BOUNDARY_MICROS),
            FrameKind::Delta => (-SAME_BOUNDARY_MICROS, -SAME_BOUNDARY_MICROS),
            FrameKind::Camera { keyframe: true } => (SAME_BOUNDARY_MICROS, -SAME_BOUNDARY_MICROS),
            FrameKind::Camera { keyframe: false } => (0, -SAME_BOUNDARY_MICROS),
            FrameKind::Audio { ended: true, .. } => (SAME_BOUNDARY_MICROS, -SAME_BOUNDARY_MICROS),
            FrameKind::Audio { ended: false, half } => (half, -SAME_BOUNDARY_MICROS),
            FrameKind::First { half } => (half, half),
        };
        while self.0.get(1).is_some_and(|next| at + skips >= next.micros) {
            self.0.pop_front();
        }
        // A camera waits for its keyframe only up to the following boundary. Otherwise it would
        // skip group numbers or fall behind permanently.
        let awaited = usize::from(kind == FrameKind::Camera { keyframe: false });
        self.0.get(awaited).filter(|boundary| at + early >= boundary.micros)?;
        self.0.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(micros: &[i64]) -> BoundaryQueue {
        let mut queue = BoundaryQueue::default();
        for (seq, micros) in (1..).zip(micros) {
            let discontinuity = DiscontinuitySeq(0);
            queue.push(Boundary { seq: GroupSeq(seq), micros: *micros, discontinuity });
        }
        queue
    }

    fn taken(queue: &mut BoundaryQueue, at: i64, kind: FrameKind) -> Option<u64> {
        queue.take_due(at, kind).map(|boundary| boundary.seq.0)
    }

    #[test]
    fn lagging_audio_takes_each_boundary_in_turn() {
        let audio = FrameKind::Audio { ended: false, half: 10_000 };
        let mut queue = queue(&[2_000_000, 4_000_000, 4_033_000, 6_000_000]);
        assert_eq!(taken(&mut queue, 1_980_000, audio), None);
        assert_eq!(taken(&mut queue, 2_000_000, audio), Some(1));
        assert_eq!(taken(&mut queue, 2_020_000, audio), None);
        assert_eq!(taken(&mut queue, 4_040_000, audio), Some(2), "a frame for each");
        assert_eq!(taken(&mut queue, 4_060_000, audio), Some(3));
        assert_eq!(taken(&mut queue, 4_080_000, audio), None);
    }

    #[test]
    fn boundaries_passed_during_silence_are_skipped() {
        let audio = FrameKind::Audio { ended: true, half: 10_000 };
        let mut passed = queue(&[2_000_000, 4_000_000, 6_000_000]);
        assert_eq!(taken(&mut passed, 5_000_000, audio), Some(2));
        assert_eq!(taken(&mut passed, 5_020_000, audio), None, "not reached yet");
        let mut passed = queue(&[2_000_000, 2_033_000]);
        assert_eq!(taken(&mut passed, 2_040_000, FrameKind::First { half: 10_000 }), Some(2));
    }

    #[test]
    fn a_layers_keyframe_begins_the_group_and_other_frames_wait_for_it() {
        let mut layer = queue(&[2_000_000]);
        assert_eq!(taken(&mut layer, 2_033_000, FrameKind::Delta), None);
        assert_eq!(taken(&mut layer, 2_066_000, FrameKind::Keyframe), Some(1));
        let mut layer = queue(&[2_000_000]);
        assert_eq!(taken(&mut layer, 1_990_000, FrameKind::Keyframe), Some(1), "a little early");
        let mut layer = queue(&[2_000_000]);
        assert_eq!(taken(&mut layer, 2_250_000, FrameKind::Delta), Some(1), "no keyframe arrived");
    }

    #[test]
    fn another_cameras_groups_begin_with_its_keyframes_and_skip_no_number() {
        let [keyframe, delta] = [true, false].map(|keyframe| FrameKind::Camera { keyframe });
        let mut camera = queue(&[2_000_000]);
        assert_eq!(taken(&mut camera, 3_000_000, delta), None);
        assert_eq!(taken(&mut camera, 3_033_000, keyframe), Some(1));
        let mut camera = queue(&[2_000_000, 4_000_000]);
        assert_eq!(taken(&mut camera, 3_967_000, delta), None);
        assert_eq!(taken(&mut camera, 4_000_000, delta), Some(1), "no keyframe arrived");
        assert_eq!(taken(&mut camera, 4_033_000, delta), None);
        let mut camera = queue(&[2_000_000, 4_000_000]);
        assert_eq!(taken(&mut camera, 4_000_000, keyframe), Some(1), "one after the other");
    }

    #[test]
    fn the_queue_of_a_stalled_track_is_bounded() {
        let many: Vec<_> = (0..1_000).map(|n| n * 2_000_000).collect();
        assert_eq!(queue(&many).0.len(), QUEUE_MAX);
    }
}
