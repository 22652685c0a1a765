//! The queue of group boundaries that the leader has set and a follower has yet to reach.

use std::collections::VecDeque;

use headwater_media::{DiscontinuitySeq, GroupSeq};

/// Tracks that split within this many microseconds share one boundary and group number. Groups are
/// at least twice as long, except between a forced boundary and a keyframe just after it.
pub(super) const ONE_CUT_MICROS: i64 = 250_000;
/// Maximum boundaries queued for a lagging track; the oldest are dropped.
const CUTS_MAX: usize = 16;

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
pub(super) enum Comer {
    /// A simulcast layer's keyframe, encoded at about the same time as the leader's.
    Keyframe,
    /// A layer's delta frame; its keyframe is still expected.
    Delta,
    /// A frame of another camera, whose keyframes are independent of the leader's.
    Camera {
        keyframe: bool,
    },
    /// An audio frame.
    Sound {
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
pub(super) struct Cuts(VecDeque<Boundary>);

impl Cuts {
    /// Adds a boundary, or moves the last one if it has the same number.
    pub(super) fn push(&mut self, cut: Boundary) {
        if let Some(last) = self.0.back_mut().filter(|last| last.seq == cut.seq) {
            *last = cut;
            return;
        }
        if self.0.len() >= CUTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(cut);
    }

    /// Whether a keyframe at `at` can start the next boundary's group. A boundary farther ahead was
    /// set by audio running ahead of video, and the leader's keyframe will move it.
    pub(super) fn has_near(&self, at: i64) -> bool {
        self.0.front().is_some_and(|cut| at + ONE_CUT_MICROS >= cut.micros)
    }

    /// Whether a discontinuity other than `of` has begun by `at`.
    pub(super) fn breaks(&self, of: DiscontinuitySeq, at: i64) -> bool {
        self.0.back().is_some_and(|cut| cut.discontinuity != of && at >= cut.micros)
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
    pub(super) fn take_due(&mut self, at: i64, comer: Comer) -> Option<Boundary> {
        let (early, skips) = match comer {
            Comer::Keyframe => (ONE_CUT_MICROS, ONE_CUT_MICROS),
            Comer::Delta => (-ONE_CUT_MICROS, -ONE_CUT_MICROS),
            Comer::Camera { keyframe: true } => (ONE_CUT_MICROS, -ONE_CUT_MICROS),
            Comer::Camera { keyframe: false } => (0, -ONE_CUT_MICROS),
            Comer::Sound { ended: true, .. } => (ONE_CUT_MICROS, -ONE_CUT_MICROS),
            Comer::Sound { ended: false, half } => (half, -ONE_CUT_MICROS),
            Comer::First { half } => (half, half),
        };
        while self.0.get(1).is_some_and(|next| at + skips >= next.micros) {
            self.0.pop_front();
        }
        // A camera waits for its keyframe only up to the following boundary. Otherwise it would
        // skip group numbers or fall behind permanently.
        let awaited = usize::from(comer == Comer::Camera { keyframe: false });
        self.0.get(awaited).filter(|cut| at + early >= cut.micros)?;
        self.0.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cuts(micros: &[i64]) -> Cuts {
        let mut cuts = Cuts::default();
        for (seq, micros) in (1..).zip(micros) {
            let discontinuity = DiscontinuitySeq(0);
            cuts.push(Boundary { seq: GroupSeq(seq), micros: *micros, discontinuity });
        }
        cuts
    }

    fn taken(cuts: &mut Cuts, at: i64, comer: Comer) -> Option<u64> {
        cuts.take_due(at, comer).map(|cut| cut.seq.0)
    }

    #[test]
    fn sound_that_is_behind_comes_to_one_boundary_after_the_other() {
        let sound = Comer::Sound { ended: false, half: 10_000 };
        let mut cuts = cuts(&[2_000_000, 4_000_000, 4_033_000, 6_000_000]);
        assert_eq!(taken(&mut cuts, 1_980_000, sound), None);
        assert_eq!(taken(&mut cuts, 2_000_000, sound), Some(1));
        assert_eq!(taken(&mut cuts, 2_020_000, sound), None);
        assert_eq!(taken(&mut cuts, 4_040_000, sound), Some(2), "a frame for each");
        assert_eq!(taken(&mut cuts, 4_060_000, sound), Some(3));
        assert_eq!(taken(&mut cuts, 4_080_000, sound), None);
    }

    #[test]
    fn boundaries_that_were_passed_in_silence_are_left_out() {
        let sound = Comer::Sound { ended: true, half: 10_000 };
        let mut passed = cuts(&[2_000_000, 4_000_000, 6_000_000]);
        assert_eq!(taken(&mut passed, 5_000_000, sound), Some(2));
        assert_eq!(taken(&mut passed, 5_020_000, sound), None, "it is not there yet");
        let mut passed = cuts(&[2_000_000, 2_033_000]);
        assert_eq!(taken(&mut passed, 2_040_000, Comer::First { half: 10_000 }), Some(2));
    }

    #[test]
    fn a_layers_keyframe_begins_the_group_and_other_frames_wait_for_it() {
        let mut layer = cuts(&[2_000_000]);
        assert_eq!(taken(&mut layer, 2_033_000, Comer::Delta), None);
        assert_eq!(taken(&mut layer, 2_066_000, Comer::Keyframe), Some(1));
        let mut layer = cuts(&[2_000_000]);
        assert_eq!(taken(&mut layer, 1_990_000, Comer::Keyframe), Some(1), "a little early");
        let mut layer = cuts(&[2_000_000]);
        assert_eq!(taken(&mut layer, 2_250_000, Comer::Delta), Some(1), "none has come");
    }

    #[test]
    fn another_cameras_groups_begin_with_its_keyframes_and_leave_no_number_out() {
        let [keyframe, delta] = [true, false].map(|keyframe| Comer::Camera { keyframe });
        let mut camera = cuts(&[2_000_000]);
        assert_eq!(taken(&mut camera, 3_000_000, delta), None);
        assert_eq!(taken(&mut camera, 3_033_000, keyframe), Some(1));
        let mut camera = cuts(&[2_000_000, 4_000_000]);
        assert_eq!(taken(&mut camera, 3_967_000, delta), None);
        assert_eq!(taken(&mut camera, 4_000_000, delta), Some(1), "none has come");
        assert_eq!(taken(&mut camera, 4_033_000, delta), None);
        let mut camera = cuts(&[2_000_000, 4_000_000]);
        assert_eq!(taken(&mut camera, 4_000_000, keyframe), Some(1), "one after the other");
    }

    #[test]
    fn a_track_that_never_comes_keeps_no_more_boundaries_than_the_limit() {
        let many: Vec<_> = (0..1_000).map(|n| n * 2_000_000).collect();
        assert_eq!(cuts(&many).0.len(), CUTS_MAX);
    }
}
