//! Detects B-frames from timestamps, for video whose headers do not say.
//!
//! Many hardware encoders (NVENC, phones) omit `max_num_reorder_frames`. H.264 then allows as much
//! reordering as the level's buffer holds (§E.2.1), but most of these streams use none.

use headwater_media::Codec;

/// A PTS-DTS offset that differs from the usual one by more than this indicates reordering: 5 ms at
/// 90 kHz, more than rounding and less than a frame at 120 fps.
const SHOWN_LATER_TICKS: u64 = 450;
/// Backward PTS steps per group that indicate reordering by a muxer that omits DTS. A single one is
/// a glitch.
const BACKWARD_MIN: u32 = 2;
/// Among the first frames a single reordered one is enough, since viewers are about to get the
/// track. Later it takes [`LATER_MIN`], each within [`NEAR_FRAMES`] of the previous one.
const FIRST_FRAMES: u32 = 30;
const LATER_MIN: u32 = 3;
const NEAR_FRAMES: u32 = 30;

/// The evidence of reordering in a track's timestamps.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Reorder {
    last: Option<(i64, i64)>,
    /// The first frame's PTS-DTS offset. Some muxers add the same offset to all frames.
    usual: Option<i64>,
    backward: u32,
    /// Frames so far; then the count of reordered frames and the index of the last one.
    frames: u32,
    later: (u32, u32),
    seen: bool,
}

impl Reorder {
    /// Records a frame's times in 90 kHz ticks, in decode order.
    pub(super) fn observe(&mut self, pts: i64, dts: i64, keyframe: bool) {
        if keyframe {
            self.backward = 0;
        }
        let goes_back = self.last.is_some_and(|(last, _)| pts < last);
        if goes_back {
            self.backward += 1;
        }
        let decoded_later = self.last.is_some_and(|(_, last)| dts > last);
        // A PTS before the DTS is a muxer glitch.
        let later = pts.saturating_sub(dts).max(0);
        let usual = *self.usual.get_or_insert(later);
        let waits = later.abs_diff(usual) > SHOWN_LATER_TICKS || (goes_back && decoded_later);
        self.frames = self.frames.saturating_add(1);
        self.seen |= waits && self.counts() || self.backward >= BACKWARD_MIN;
        self.last = Some((pts, dts));
    }

    /// Counts a reordered frame; returns whether the evidence now suffices.
    fn counts(&mut self) -> bool {
        let (count, last) = self.later;
        let is_near = self.frames.saturating_sub(last) <= NEAR_FRAMES;
        self.later = (if is_near { count.saturating_add(1) } else { 1 }, self.frames);
        self.frames <= FIRST_FRAMES || self.later.0 >= LATER_MIN
    }

    /// The effective codec: if the headers do not say, it reorders only if reordering was observed.
    pub(super) fn decide(&self, declared: &Codec) -> Codec {
        let mut codec = declared.clone();
        if let Codec::H264(config) = &mut codec
            && !self.seen
            && config.reorder_is_open()
        {
            config.reorder_frames = 0;
        }
        codec
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(frames: &[(i64, i64)]) -> bool {
        let mut reorder = Reorder::default();
        for (n, (pts, dts)) in frames.iter().enumerate() {
            reorder.observe(*pts, *dts, n == 0);
        }
        reorder.seen
    }

    #[test]
    fn reordering_is_detected_and_jitter_is_ignored() {
        assert!(!seen(&[(0, 0), (3_000, 3_000), (6_000, 6_000)]));
        assert!(!seen(&[(90, 0), (3_200, 3_000), (6_000, 6_000)]), "rounding");
        assert!(!seen(&[(0, 0), (3_000, 3_000), (2_000, 2_000), (6_000, 6_000)]), "one glitch");
        assert!(!seen(&[(6_000, 0), (9_000, 3_000), (12_010, 6_000)]), "constant offset");
        assert!(!seen(&[(-3_600, 0), (3_000, 3_000), (6_000, 6_000)]), "PTS before DTS");
        assert!(seen(&[(6_000, 0), (15_000, 3_000)]), "I, P before their B-frames");
        assert!(seen(&[(0, 0), (3_000, 3_000), (9_000, 6_000), (6_000, 9_000)]));
        let without_dts = [0, 9_000, 3_000, 6_000, 18_000, 12_000].map(|t| (t, t));
        assert!(seen(&without_dts), "no DTS");
    }

    #[test]
    fn isolated_odd_timestamps_in_mid_stream_are_ignored() {
        let odd = |at: &'static [i64]| {
            let frames =
                (0..900).map(|n| (n * 3_000 + if at.contains(&n) { 2_000 } else { 0 }, n * 3_000));
            seen(&frames.collect::<Vec<_>>())
        };
        assert!(!odd(&[200, 201, 500, 800]));
        assert!(odd(&[200, 202, 204]), "B-frames");
    }
}
