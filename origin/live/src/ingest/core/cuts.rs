//! The boundaries that a track's leader has made and the track itself has not come to yet.
//!
//! Not here: when the leader cuts, and what a group begins with (`group`).

use std::collections::VecDeque;

use headwater_media::{DiscontinuitySeq, GroupSeq};

/// Tracks that are cut this close to each other, in microseconds, are cut at one boundary, and get
/// one number. Groups are twice as long at least, but for one between a cut without a keyframe and
/// the keyframe that comes just after it.
pub(super) const ONE_CUT_MICROS: i64 = 250_000;
/// Boundaries kept for a track that is behind its leader; the oldest go first.
const CUTS_MAX: usize = 16;

/// A boundary between groups, for all tracks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Boundary {
    /// The number of the group that begins there.
    pub(super) seq: GroupSeq,
    /// Where it begins, in microseconds of the timeline.
    pub(super) micros: i64,
    /// The discontinuity that the group is of.
    pub(super) discontinuity: DiscontinuitySeq,
}

/// What the frame is that may have come to a boundary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Comer {
    /// A simulcast layer's keyframe, made with the leader's but for a little.
    Keyframe,
    /// Another frame of a layer, whose keyframe is still to come.
    Delta,
    /// A frame of another camera, whose keyframes come at times of their own.
    Camera {
        /// Whether it is one.
        keyframe: bool,
    },
    /// Sound.
    Sound {
        /// Whether the group before has ended already, where it came to the boundary by its times
        /// on the timeline: these may be a little ahead of the publisher's.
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

/// One track's boundaries to come, oldest first.
#[derive(Default, Debug)]
pub(super) struct Cuts(VecDeque<Boundary>);

impl Cuts {
    /// Adds one, or says anew where the last one is.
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

    /// Whether there is one that a keyframe at `at` may begin with. One further ahead is of sound that did not
    /// wait for its picture: the leader's keyframe moves it.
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

    /// Takes the next one, whether or not the track has come to it.
    pub(super) fn take(&mut self) -> Option<Boundary> {
        self.0.pop_front()
    }

    /// Takes the one at which a frame at `at` begins a group. Where two are close together each
    /// gets a frame, so that the track leaves no number out; of those clearly passed only the last
    /// is taken.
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
        // A camera whose keyframe stays away goes on up to the boundary after this one, and no
        // further: it would leave numbers out, or fall behind for good.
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
