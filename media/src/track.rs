//! A track's configuration and labels, and the rule that cuts its groups into parts.

use std::time::Duration;

use crate::codec::{Codec, MediaKind, VideoRange};
use crate::frame::Frame;
use crate::id::ConfigVersion;
use crate::language::Language;
use crate::time::{ClockRate, MediaDuration, MediaTime};

#[doc(hidden)]
pub use crate::deprecated::track::*;

/// How a group is cut into parts. The owner chooses it when the stream starts and it travels with
/// the track, so every node cuts identically; the cuts depend only on frame durations.
///
/// `target_ticks` is fixed for the life of the stream; `frame_ticks` may follow the source's frame
/// rate from group to group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartPlan {
    /// Maximum part duration, in ticks of the track's rate: `PART-TARGET`. Only a part whose video
    /// frame fills a pause is longer.
    pub target_ticks: u32,
    /// The expected duration of a frame, rounded down to a tick.
    pub frame_ticks: u32,
}

impl PartPlan {
    /// The plan for frames of `frame_num / frame_den` ticks each: the largest whole number of
    /// frames that fits `configured`, and at least one.
    #[must_use]
    pub fn for_cadence(
        frame_num: u32,
        frame_den: u32,
        rate: ClockRate,
        configured: Duration,
    ) -> Self {
        let (num, den) = (u64::from(frame_num.max(1)), u64::from(frame_den.max(1)));
        let room = configured.as_micros() * u128::from(rate.hz()) / 1_000_000;
        let room = u64::try_from(room).unwrap_or(u64::MAX);
        let frames = (room.saturating_mul(den) / num).max(1);
        let target = frames.saturating_mul(num).div_ceil(den);
        Self {
            target_ticks: u32::try_from(target).unwrap_or(u32::MAX),
            frame_ticks: u32::try_from(num / den).unwrap_or(u32::MAX).max(1),
        }
    }

    /// Whether a part of `part_ticks` has no room for another expected frame.
    #[must_use]
    pub fn is_full(&self, part_ticks: u64) -> bool {
        part_ticks.saturating_add(u64::from(self.frame_ticks)) > u64::from(self.target_ticks)
    }

    /// The maximum part duration.
    #[must_use]
    pub fn target(&self, rate: ClockRate) -> MediaDuration {
        MediaDuration::new(i64::from(self.target_ticks), rate)
    }
}

/// Finds the part boundaries in a group, frame by frame.
#[derive(Clone, Copy, Debug, Default)]
pub struct PartCount {
    ticks: u64,
    /// Where the next frame of the part should begin.
    end: Option<MediaTime>,
}

/// The part boundaries around a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartEnds {
    /// A part ends before the frame, because the timeline jumps.
    pub before: bool,
    /// A part ends with the frame.
    pub with: bool,
}

impl PartCount {
    /// Adds the group's next frame.
    pub fn add(&mut self, plan: &PartPlan, frame: &Frame) -> PartEnds {
        let before = self.end.is_some_and(|end| end != frame.dts);
        let ticks = if before { 0 } else { self.ticks };
        let ticks = ticks.saturating_add(u64::try_from(frame.duration.ticks()).unwrap_or(0));
        let with = plan.is_full(ticks);
        let end = Some(frame.dts.plus(frame.duration));
        *self = if with { Self::default() } else { Self { ticks, end } };
        PartEnds { before, with }
    }
}

/// A track's configuration: the contents of an init section. A change creates a new one with a
/// higher `version` and takes effect at the start of a group.
#[derive(Clone, PartialEq, Debug)]
pub struct TrackConfig {
    /// The `n` of `init-{n}.mp4`.
    pub version: ConfigVersion,
    /// The codec and its headers.
    pub codec: Codec,
    /// Clock rate of the frames' timestamps: 90 kHz for video, the sample rate for audio.
    pub rate: ClockRate,
    /// Where parts end.
    pub parts: PartPlan,
}

impl TrackConfig {
    /// When HLS players start to display a frame: at its `pts`, or at the start of the pause that
    /// it fills, since players would otherwise stall. The owner makes a video frame fill a pause by
    /// giving it a duration above `PART-TARGET`.
    #[must_use]
    pub fn shown_from(&self, frame: &Frame) -> MediaTime {
        let pause = self.pause_before(frame).map_or(0, MediaDuration::ticks);
        frame.pts.plus(MediaDuration::new(-pause, frame.pts.rate()))
    }

    /// The pause that a frame fills, if any. Outputs without segments decode the frame after the
    /// pause.
    #[must_use]
    pub fn pause_before(&self, frame: &Frame) -> Option<MediaDuration> {
        let ticks = frame.duration.ticks();
        if self.codec.kind() != MediaKind::Video || ticks <= i64::from(self.parts.target_ticks) {
            return None;
        }
        let pause = ticks.saturating_sub(i64::from(self.parts.frame_ticks)).max(0);
        Some(MediaDuration::new(pause, frame.duration.rate()))
    }
}

/// Track metadata for playlists that the publisher supplies outside the codec headers.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Labels {
    /// The spoken language.
    pub language: Option<Language>,
    /// The dynamic range of video.
    pub range: VideoRange,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames_in_a_part(num: u32, den: u32) -> (u64, f64) {
        let plan = PartPlan::for_cadence(num, den, ClockRate::VIDEO, Duration::from_millis(200));
        let mut count = 0u64;
        loop {
            count += 1;
            let ticks = count * u64::from(num) / u64::from(den);
            if plan.is_full(ticks) {
                return (count, ticks as f64 / f64::from(plan.target_ticks));
            }
        }
    }

    #[test]
    fn parts_hold_the_most_whole_frames_within_the_target() {
        for (num, den, frames) in [
            (3_750, 1, 4),  // 24 fps
            (3_600, 1, 5),  // 25
            (3_003, 1, 5),  // 29.97
            (3_000, 1, 6),  // 30
            (1_800, 1, 10), // 50
            (3_003, 2, 11), // 59.94
            (1_500, 1, 12), // 60
            (90_000, 1, 1), // 1
        ] {
            let (count, fill) = frames_in_a_part(num, den);
            assert_eq!(count, frames, "{num}/{den}");
            assert!((0.85..=1.0).contains(&fill), "{num}/{den} fills {fill}");
        }
    }
}
