//! What playlists say while a publisher is away: gaps, one target duration each, and no discontinuity if the same
//! comes back.
//!
//! A gap is a number that no group with frames has. Groups without frames mark where gaps end, so that every node
//! lists the same ones at the same time.

use headwater_media::bus::WriteError;
use headwater_media::{
    ClockRate, DiscontinuitySeq, GroupHeader, GroupSeq, MediaTime, TrackWriter, WallTime,
};

use super::{Numbers, StreamCore};

/// Boundaries without a publisher, at most.
const MARKS_MAX: u32 = 16;
/// Numbers that an absence takes at most: a publisher that comes back at another node begins above them.
pub const ABSENCE_GROUPS_MAX: u64 = MARKS_MAX as u64 + 1;
/// A publisher's first frame comes at least so long after the last one of the publisher before.
pub(super) const APART_MICROS: i64 = 100_000;
/// An absence up to this is no gap of its own.
const GAP_MIN_MICROS: i64 = 40_000;
/// Discontinuity numbers that a stream may be behind those which the cluster has granted.
const BEHIND_MAX: u64 = 16;
/// Numbers that a returning publisher leaves out at most; a longer absence is a discontinuity.
const SKIPPED_MAX: i64 = 4;

/// A boundary without a publisher.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    seq: GroupSeq,
    /// On the broadcast's timeline, in microseconds.
    at: i64,
}

/// Where the publisher before left off.
#[derive(Clone, Copy, Debug)]
pub(super) struct Return {
    /// End of the media, or of the last whole gap after it.
    end: i64,
    /// The newest number is a gap that ends where the publisher begins.
    in_gap: bool,
    /// The target duration in microseconds.
    target: i64,
    /// The discontinuity that was granted, if there is to be one.
    discontinuity: DiscontinuitySeq,
}

impl Return {
    /// Takes the numbers that the time up to `at` needs, or begins a discontinuity.
    pub(super) fn bridge(self, numbers: &mut Numbers, at: i64, breaks: bool) {
        let hole = at - self.end;
        let whole = (hole + self.target - 1) / self.target;
        let skipped = match self.in_gap {
            true => whole - 1,
            false if hole < GAP_MIN_MICROS => 0,
            false => whole,
        };
        // Each claim of the stream raises the cluster's number. Ours follows before the two are too far apart for
        // playlists, which have a tag for each.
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
    /// What a publisher that begins now has to go on from, if one was here before it.
    pub(super) fn returns(&self, discontinuity: DiscontinuitySeq) -> Option<Return> {
        let target = i64::from(self.target.settled_s()?) * 1_000_000;
        let end = self.end_micros().filter(|_| self.epoch.0 > 0)?;
        Some(Return { end, in_gap: self.marks > 0, target, discontinuity })
    }

    /// The next boundary to be made without a publisher, once it is due: see [`begin_empty`].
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

    /// Makes the boundary on all tracks that were published.
    pub(crate) fn mark(&mut self, mark: Mark) -> Result<(), WriteError> {
        self.slots.iter_mut().try_for_each(|slot| begin_empty(&mut slot.writer, mark))
    }
}

/// Adds a group without frames to a track that has some already.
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
