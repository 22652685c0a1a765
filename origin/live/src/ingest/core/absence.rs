//! Fills the time until a publisher reconnects with playlist gaps of one target duration each, so
//! that it can resume without a discontinuity.
//!
//! A gap is a group number without frames. Empty groups mark where gaps end, so that every node
//! lists the same gaps at the same time.

use headwater_media::bus::WriteError;
use headwater_media::{
    ClockRate, DiscontinuitySeq, GroupHeader, GroupSeq, MediaTime, TrackWriter, WallTime,
};

use super::{Numbers, StreamCore};

/// Maximum gap markers per absence.
const MARKS_MAX: u32 = 16;
/// Maximum group numbers used per absence. A publisher that reconnects to another node starts above
/// them.
pub const ABSENCE_GROUPS_MAX: u64 = MARKS_MAX as u64 + 1;
/// Minimum distance between the previous publisher's last frame and the next one's first.
pub(super) const APART_MICROS: i64 = 100_000;
/// A shorter absence is not listed as a gap.
const GAP_MIN_MICROS: i64 = 40_000;
/// How far a stream's discontinuity number may lag behind the cluster's.
const BEHIND_MAX: u64 = 16;
/// Maximum group numbers that a reconnecting publisher skips; a longer absence is a discontinuity.
const SKIPPED_MAX: i64 = 4;

/// A group boundary while there is no publisher.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    seq: GroupSeq,
    /// On the broadcast's timeline, in microseconds.
    at: i64,
}

/// Where the previous publisher stopped.
#[derive(Clone, Copy, Debug)]
pub(super) struct Return {
    /// End of the media, or of the last whole gap after it.
    end: i64,
    /// The newest group number is a gap that ends where the new publisher starts.
    in_gap: bool,
    /// The target duration in microseconds.
    target: i64,
    /// The granted discontinuity number, used if a discontinuity is needed.
    discontinuity: DiscontinuitySeq,
}

impl Return {
    /// Skips the group numbers that cover the time up to `at`, or starts a discontinuity.
    pub(super) fn bridge(self, numbers: &mut Numbers, at: i64, breaks: bool) {
        let hole = at - self.end;
        let whole = (hole + self.target - 1) / self.target;
        let skipped = match self.in_gap {
            true => whole - 1,
            false if hole < GAP_MIN_MICROS => 0,
            false => whole,
        };
        // Every claim raises the cluster's number. Catch up before the difference gets too large,
        // since playlists need one tag per step.
        let is_far = self.discontinuity.0.saturating_sub(numbers.discontinuity.0) >= BEHIND_MAX;
        if breaks || is_far || hole < 0 || skipped > SKIPPED_MAX {
            numbers.discontinuity = numbers.discontinuity.next().max(self.discontinuity);
            return;
        }
        for _ in 0..skipped.max(0) {
            numbers.take_group();
        }
    }
}

impl StreamCore {
    /// Where a publisher that starts now resumes, if this node had one before.
    pub(super) fn returns(&self, discontinuity: DiscontinuitySeq) -> Option<Return> {
        let target = i64::from(self.target.settled_s()?) * 1_000_000;
        let end = self.end_micros().filter(|_| self.epoch.0 > 0)?;
        Some(Return { end, in_gap: self.marks > 0, target, discontinuity })
    }

    /// The next gap marker, once it is due; see [`begin_empty`].
    pub(crate) fn next_mark(&mut self, now: WallTime) -> Option<Mark> {
        let target = i64::from(self.target.settled_s()?) * 1_000_000;
        let (zero, at) = (self.zero?, self.end_micros()?.saturating_add(target));
        let is_due = now.micros_since(zero) - self.slew >= at && self.marks < MARKS_MAX;
        if self.session.is_some() || self.epoch.0 == 0 || !is_due {
            return None;
        }
        if self.marks == 0 {
            self.numbers.take_group();
        }
        self.marks += 1;
        Some(Mark { seq: self.numbers.take_group(), at })
    }

    /// Adds the gap marker to all published tracks.
    pub(crate) fn mark(&mut self, mark: Mark) -> Result<(), WriteError> {
        self.slots.iter_mut().try_for_each(|slot| begin_empty(&mut slot.writer, mark))
    }
}

/// Adds an empty group to a track, unless it has no groups yet.
pub(crate) fn begin_empty(writer: &mut TrackWriter, mark: Mark) -> Result<(), WriteError> {
    let Some(newest) = writer.track().newest() else { return Ok(()) };
    let last = newest.header();
    let start = MediaTime::new(mark.at, ClockRate::MICROS).to_rate(last.start.rate());
    let wall = last.wall.plus_micros(start.since(last.start).micros());
    let header = GroupHeader { seq: mark.seq, start, wall, expected_frames: None, ..last.clone() };
    writer.begin_group(header)?;
    writer.end_group();
    Ok(())
}
