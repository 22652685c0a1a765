//! Fills the time until a publisher reconnects with playlist gaps of one target duration each, so
//! that it can resume without a discontinuity.
//!
//! A gap is a group number without frames. Empty groups mark where gaps end, so that every node
//! lists the same gaps at the same time.

use std::time::Duration;

use headwater_media::bus::WriteError;
use headwater_media::{
    ClockRate, DiscontinuitySeq, Epoch, GroupHeader, GroupSeq, MediaTime, TrackWriter, WallTime,
};

use super::{Numbering, StreamCore};

/// Maximum gap markers per absence.
const GAP_MARKERS_MAX: u32 = 16;
/// Maximum group numbers used per absence. A publisher that reconnects to another node starts above
/// them.
pub const RECONNECT_GROUPS_MAX: u64 = GAP_MARKERS_MAX as u64 + 1;
/// Minimum distance between the previous publisher's last frame and the next one's first.
pub(super) const RESUME_DISTANCE_MICROS: i64 = 100_000;
/// A shorter absence is not listed as a gap.
const GAP_MIN_MICROS: i64 = 40_000;
/// How far a stream's discontinuity number may lag behind the cluster's.
const BEHIND_MAX: u64 = 16;
/// Maximum group numbers that a reconnecting publisher skips; a longer absence is a discontinuity.
const SKIPPED_MAX: i64 = 4;

/// A group boundary while there is no publisher.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GapMarker {
    seq: GroupSeq,
    /// On the broadcast's timeline, in microseconds.
    at: i64,
}

/// Where the previous publisher stopped.
#[derive(Clone, Copy, Debug)]
pub(super) struct ResumePoint {
    /// End of the media, or of the last whole gap after it.
    end: i64,
    /// The newest group number is a gap that ends where the new publisher starts.
    in_gap: bool,
    /// The target duration in microseconds.
    target: i64,
    /// The granted discontinuity number, used if a discontinuity is needed.
    discontinuity: DiscontinuitySeq,
    was_standby: bool,
}

impl ResumePoint {
    /// Skips the group numbers that cover the time up to `at`, or starts a discontinuity.
    pub(super) fn bridge(self, numbers: &mut Numbering, at: i64, breaks: bool) {
        let gap = at - self.end;
        let whole = (gap + self.target - 1) / self.target;
        let skipped = match self.in_gap {
            true => whole - 1,
            false if gap < GAP_MIN_MICROS => 0,
            false => whole,
        };
        // Every claim raises the cluster's number. Catch up before the difference gets too large,
        // since playlists need one tag per step.
        let is_far = self.discontinuity.0.saturating_sub(numbers.discontinuity.0) >= BEHIND_MAX;
        if breaks || is_far && !self.was_standby || gap < 0 || skipped > SKIPPED_MAX {
            numbers.discontinuity = numbers.discontinuity.next().max(self.discontinuity);
            return;
        }
        for _ in 0..skipped.max(0) {
            numbers.take_group();
        }
    }
}

impl StreamCore {
    /// Where a publisher that starts now resumes, if this node had one before. One that `was_standby` also
    /// resumes another node's publisher, whose last frames this node has.
    pub(super) fn resume_point(
        &self,
        discontinuity: DiscontinuitySeq,
        was_standby: bool,
    ) -> Option<ResumePoint> {
        let target = i64::from(self.target.settled_s()?) * 1_000_000;
        let end = self.end_micros().filter(|_| self.epoch.0 > 0 || was_standby)?;
        Some(ResumePoint { end, in_gap: self.gap_markers > 0, target, discontinuity, was_standby })
    }

    /// Fixes the target duration, unless it is fixed already.
    pub(crate) fn settle_target_duration(&mut self, target: Duration) {
        self.target.settle(i64::try_from(target.as_micros()).unwrap_or(i64::MAX));
    }

    /// Takes what the publisher of `epoch` has declared to `waiting`, while a fallback had this stream.
    pub(crate) fn take_declarations(&mut self, epoch: Epoch, waiting: &Self) {
        let (Some(session), Some(declared)) = (self.session(epoch), &waiting.session) else {
            return;
        };
        session.keyframes_on_request = declared.keyframes_on_request;
        session.waits_long_for_video = declared.waits_long_for_video;
        session.encoder_clock = declared.encoder_clock;
        self.warnings.extend(waiting.warnings.clone());
    }

    /// The next gap marker, once it is due; see [`write_gap_marker`].
    pub(crate) fn next_gap_marker(&mut self, now: WallTime) -> Option<GapMarker> {
        let target = i64::from(self.target.settled_s()?) * 1_000_000;
        let (zero, at) = (self.zero?, self.end_micros()?.saturating_add(target));
        let is_due = now.micros_since(zero) - self.slew >= at && self.gap_markers < GAP_MARKERS_MAX;
        if self.session.is_some() || self.epoch.0 == 0 || !is_due {
            return None;
        }
        if self.gap_markers == 0 {
            self.numbers.take_group();
        }
        self.gap_markers += 1;
        Some(GapMarker { seq: self.numbers.take_group(), at })
    }

    /// Adds the gap marker to all published tracks.
    pub(crate) fn add_gap_marker(&mut self, marker: GapMarker) -> Result<(), WriteError> {
        self.outputs.iter_mut().try_for_each(|output| write_gap_marker(&mut output.writer, marker))
    }
}

/// Adds an empty group to a track, unless it has no groups yet.
pub(crate) fn write_gap_marker(
    writer: &mut TrackWriter,
    marker: GapMarker,
) -> Result<(), WriteError> {
    let Some(newest) = writer.track().newest() else { return Ok(()) };
    let last = newest.header();
    let start = MediaTime::new(marker.at, ClockRate::MICROS).to_rate(last.start.rate());
    let wall = last.wall.plus_micros(start.since(last.start).micros());
    let header =
        GroupHeader { seq: marker.seq, start, wall, expected_frames: None, ..last.clone() };
    writer.begin_group(header)?;
    writer.end_group();
    Ok(())
}
