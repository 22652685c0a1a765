//! Splits a stream's segments into DASH periods.
//!
//! Within a period, each rendition has one init section and consecutive segment numbers. So a period
//! begins wherever any rendition has a discontinuity, a new init section or a gap.
//!
//! Players find the live edge by the clock and `availabilityStartTime`, which must never change. So a
//! period also begins where the publisher's clock has moved away from ours, and takes up the difference.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headwater_media::{MediaKind, WallTime};

use super::snapshot::{Segment, Snapshot};

/// Dates are rounded to this, so that nodes agree on them.
const STEP_MICROS: i64 = 100_000;
/// How far the live edge may be from where players expect it. Their latency has a second to spare.
const DRIFT_MAX_MICROS: i64 = 600_000;
/// Media that arrives less than this after its date is on time.
const LATE_MICROS: i64 = 1_000_000;

/// The periods that a manifest has listed. A period must keep its id and start after its first
/// segment is gone.
#[derive(Debug, Default)]
pub(crate) struct Periods {
    /// `availabilityStartTime`, in microseconds since 1970.
    zero: Option<i64>,
    /// By first segment number.
    starts: BTreeMap<u64, Start>,
    /// The newest segment that has been listed, and so cannot move to another period.
    listed_to: u64,
    /// How long after its date the media arrives, as from a publisher that has stalled and never catches up.
    lateness: i64,
    /// The newest segment, and how late it was when it was first seen.
    seen: Option<(u64, i64)>,
}

/// In microseconds.
#[derive(Clone, Copy, Debug)]
struct Start {
    media: i64,
    /// What the manifest's timeline is ahead of the media's.
    shift: i64,
}

/// A period that has segments of every kind of media in the stream.
#[derive(Debug)]
pub(crate) struct Period<'a> {
    /// The number of its first segment; 0 if it began before any that this node has seen.
    pub(crate) id: u64,
    /// On the media timeline, in microseconds.
    pub(crate) start: i64,
    /// What the manifest's timeline is ahead of the media's.
    pub(crate) shift: i64,
    /// The date of `start`, by its newest segment.
    pub(crate) date: WallTime,
    /// Each rendition's listed segments, which may be none.
    pub(crate) segments: Vec<Vec<&'a Segment>>,
}

pub(super) fn with_media(segments: &[Arc<Segment>]) -> impl Iterator<Item = &Segment> + Clone {
    segments.iter().map(|segment| &**segment).filter(|segment| !segment.parts.is_empty())
}

/// The kinds of media among `segments`.
fn kinds<'a>(segments: impl Iterator<Item = &'a Segment> + Clone) -> [bool; 2] {
    [MediaKind::Video, MediaKind::Audio]
        .map(|kind| segments.clone().any(|it| it.init.config.codec.kind() == kind))
}

/// The date of the media timeline's zero, by this segment.
fn zero_of(segment: &Segment) -> Option<i64> {
    Some(segment.wall.0 - segment.start()?.micros())
}

fn rounded(micros: i64) -> i64 {
    micros - micros.rem_euclid(STEP_MICROS)
}

impl Periods {
    /// Notes when the newest part of `leader` has arrived. Lateness counts once two segments agree on it.
    pub(crate) fn note_arrival(&mut self, leader: &Snapshot, arrived: WallTime) {
        let Some(newest) = with_media(leader.listed()).last() else { return };
        if self.seen.is_some_and(|(seq, _)| seq == newest.seq.0) {
            return;
        }
        let lateness = arrived.micros_since(newest.wall) - newest.micros();
        let before = self.seen.replace((newest.seq.0, lateness));
        let is_steady =
            before.is_some_and(|(_, before)| (lateness - before).abs() < LATE_MICROS / 4);
        if lateness < LATE_MICROS / 2 {
            self.lateness = 0;
        } else if is_steady && (lateness - self.lateness).abs() > LATE_MICROS {
            self.lateness = lateness;
        }
    }

    /// `availabilityStartTime`, and the periods of the segments that `renditions` list, oldest first.
    pub(crate) fn split<'a>(
        &mut self,
        renditions: &[&'a Snapshot],
    ) -> Option<(WallTime, Vec<Period<'a>>)> {
        let leader = renditions.iter().find(|own| with_media(own.listed()).next().is_some())?;
        let newest_zero = zero_of(with_media(leader.listed()).last()?)?;
        let zero = *self.zero.get_or_insert(rounded(newest_zero));
        let mut firsts: BTreeSet<u64> = self.starts.keys().copied().chain([0]).collect();
        firsts.extend(self.drifted(leader, zero - self.lateness));
        for snapshot in renditions {
            let all = with_media(&snapshot.segments);
            let breaks =
                all.clone().zip(all.skip(1)).filter(|(before, next)| !next.follows(before));
            firsts.extend(breaks.map(|(_, next)| next.seq.0));
        }
        let all_kinds = kinds(renditions.iter().flat_map(|it| with_media(it.listed())));
        let oldest = self.starts.keys().next().copied().unwrap_or(0);
        let ends = firsts.iter().skip(1).copied().chain([u64::MAX]);
        let mut periods: Vec<Period<'a>> = Vec::new();
        for (id, end) in firsts.iter().copied().zip(ends).filter(|(id, _)| *id >= oldest) {
            let within = |snapshot: &&'a Snapshot| {
                with_media(snapshot.listed()).filter(|it| (id..end).contains(&it.seq.0)).collect()
            };
            let segments: Vec<Vec<_>> = renditions.iter().map(within).collect();
            // Players cannot add or remove audio or video between periods.
            if kinds(segments.iter().flatten().copied()) != all_kinds {
                continue;
            }
            let Some(period) = self.period(id, segments, zero - self.lateness) else { continue };
            periods.retain_mut(|earlier| earlier.end_at(period.start + period.shift) == all_kinds);
            periods.push(period);
        }
        self.starts = self.starts.split_off(&periods.first()?.id);
        let newest = periods.last()?.segments.iter().flatten().map(|segment| segment.seq.0);
        self.listed_to = newest.fold(self.listed_to, u64::max);
        Some((WallTime(zero), periods))
    }

    fn period<'a>(
        &mut self,
        id: u64,
        segments: Vec<Vec<&'a Segment>>,
        zero: i64,
    ) -> Option<Period<'a>> {
        let starts = segments.iter().filter_map(|list| list.first()?.start());
        let earliest = starts.map(|start| start.micros()).min()?;
        let own_zero = zero_of(segments.iter().find_map(|list| list.last())?)?;
        let before = self.starts.range(..id).next_back().map_or(0, |(_, start)| start.shift);
        let Start { media, shift } = *self.starts.entry(id).or_insert_with(|| match id {
            0 => Start { media: 0, shift: 0 },
            _ if (own_zero - zero - before).abs() <= DRIFT_MAX_MICROS => {
                Start { media: earliest, shift: before }
            }
            _ => Start { media: earliest, shift: rounded(own_zero - zero).max(-earliest) },
        });
        Some(Period { id, start: media, shift, date: WallTime(own_zero + media), segments })
    }

    /// The first new segment that is too far from where the newest period puts it. A publisher that is still
    /// catching up is awaited, or each of its segments would be a period.
    fn drifted(&self, leader: &Snapshot, zero: i64) -> Option<u64> {
        let expected = zero + self.starts.last_key_value()?.1.shift;
        let all = with_media(&leader.segments);
        all.clone().zip(all.skip(1)).find_map(|(before, next)| {
            let may_begin = next.seq.0 > self.listed_to && next.parts.first()?.independent;
            let (earlier, own) = (zero_of(before)?, zero_of(next)?);
            let has_drifted = (own - expected).abs() > DRIFT_MAX_MICROS;
            (may_begin && has_drifted && (own - earlier).abs() <= STEP_MICROS).then_some(next.seq.0)
        })
    }
}

impl Period<'_> {
    /// Drops the segments from `end` on, on the manifest's timeline, and returns the kinds that remain.
    fn end_at(&mut self, end: i64) -> [bool; 2] {
        for list in &mut self.segments {
            list.retain(|segment| segment.start().is_some_and(|at| at.micros() + self.shift < end));
        }
        kinds(self.segments.iter().flatten().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packager::tests::rig::Rig;

    #[test]
    fn only_media_that_stays_late_begins_a_later_period() {
        for (late_s, shifts) in [([0, 4, 2, 0], vec![0]), ([0, 4, 4, 4], vec![0, 4_000_000])] {
            let (mut rig, mut known, mut listed) = (Rig::audio(), Periods::default(), Vec::new());
            for late in late_s {
                rig.dated_group(0);
                let snapshot = rig.end_group();
                known.note_arrival(&snapshot, rig.wall.plus_micros((2 + late) * 1_000_000));
                let (_, periods) = known.split(&[&snapshot]).unwrap();
                listed = periods.iter().map(|period| period.shift).collect();
            }
            assert_eq!(listed, shifts);
        }
    }
}
