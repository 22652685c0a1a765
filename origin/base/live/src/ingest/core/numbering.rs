//! A stream's epoch, group and discontinuity numbers: granted by the cluster, incremented here.

use headwater_media::handover::{Extension, Grant};
use headwater_media::{DiscontinuitySeq, Epoch, GroupSeq, StreamName, WallTime};

/// 2026-01-01T00:00:00Z, from which the first group number of an unknown name is counted.
const NUMBERS_ZERO: WallTime = WallTime(1_767_225_600_000_000);
/// A group lasts at least half a second, so no stream sustains more than two per second.
const NUMBER_EVERY_MICROS: i64 = 500_000;

/// Group numbers reserved at a time, and the remainder below which more are requested.
const RESERVE: u64 = 16;
const RESERVE_LEFT_MIN: u64 = 8;

/// The first group number for a name that the directory does not know.
///
/// Caches may still hold segments from an earlier cluster, or from a node that lost its data
/// directory, so numbering starts above anything those could have reached: two per second since
/// 2026. The discontinuity number starts at 0: no URL contains it, and players index small tables
/// by it.
#[must_use]
pub fn first_group_for_unknown(now: WallTime) -> GroupSeq {
    let count = now.micros_since(NUMBERS_ZERO).max(0) / NUMBER_EVERY_MICROS;
    // Players use 32-bit sequence numbers.
    GroupSeq(u64::from(u32::try_from(count).unwrap_or(u32::MAX / 2)))
}

/// A stream's current numbers. None of them ever decreases.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Numbering {
    pub(crate) epoch: Epoch,
    /// The number of the next group to begin.
    pub(crate) next_group: GroupSeq,
    pub(crate) discontinuity: DiscontinuitySeq,
    /// The first number that the directory has not reserved yet.
    pub(crate) reserved_to: GroupSeq,
    /// The discontinuity number recorded in the directory.
    known: DiscontinuitySeq,
}

impl Numbering {
    /// Starts a session at the granted numbers, or above them if more were used while the claim was
    /// pending.
    pub(crate) fn begin_session(&mut self, grant: Grant) {
        self.epoch = grant.epoch;
        self.next_group = self.next_group.max(grant.first_group);
        self.discontinuity = self.discontinuity.max(grant.discontinuity);
        self.reserved_to = self.reserved_to.max(grant.reserved_to);
        self.known = grant.discontinuity;
    }

    /// The update that the directory needs, if few reserved numbers remain or there was a
    /// discontinuity whose number the next owner must not reuse.
    pub(crate) fn needed_extension(&self, stream: &StreamName) -> Option<Extension> {
        let left = self.reserved_to.0.saturating_sub(self.next_group.0);
        (left < RESERVE_LEFT_MIN || self.discontinuity > self.known).then(|| Extension {
            stream: stream.clone(),
            epoch: self.epoch,
            reserved_to: GroupSeq(self.next_group.0.saturating_add(RESERVE)),
            discontinuity: self.discontinuity,
        })
    }

    /// Records an extension that the directory has confirmed.
    pub(crate) fn confirm_extension(&mut self, extension: &Extension) {
        self.reserved_to = self.reserved_to.max(extension.reserved_to);
        self.known = self.known.max(extension.discontinuity);
    }

    /// Allocates a group number. Numbers beyond the reservation are allowed, and counted, so that
    /// the stream continues without a quorum.
    pub(crate) fn take_group(&mut self) -> GroupSeq {
        let seq = self.next_group;
        if seq >= self.reserved_to {
            metrics::counter!("headwater_cluster_unreserved_groups_total").increment(1);
        }
        self.next_group = seq.next();
        seq
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(epoch: u64, first_group: u64) -> Grant {
        Grant {
            epoch: Epoch(epoch),
            first_group: GroupSeq(first_group),
            discontinuity: DiscontinuitySeq(epoch - 1),
            reserved_to: GroupSeq(first_group + 16),
        }
    }

    #[test]
    fn unknown_names_start_above_every_number_served_before() {
        let started = WallTime(1_795_384_844_000_000);
        let hours = 5;
        let mut numbers = Numbering::default();
        numbers.begin_session(grant(1, first_group_for_unknown(started).0));
        for _ in 0..hours * 3_600 * 2 {
            numbers.take_group();
        }
        let restarted = first_group_for_unknown(started.plus_micros(hours * 3_600_000_000));
        assert!(restarted >= numbers.next_group);
        assert!(numbers.next_group.0 < 1 << 31, "fits in 31 bits");
    }

    #[test]
    fn a_low_reserve_or_a_discontinuity_needs_an_extension() {
        let stream = StreamName::parse("a").unwrap();
        let mut numbers = Numbering::default();
        numbers.begin_session(grant(1, 100));
        assert_eq!(numbers.needed_extension(&stream), None);
        for _ in 0..9 {
            numbers.take_group();
        }
        let extension = numbers.needed_extension(&stream).unwrap();
        assert_eq!(extension.reserved_to, GroupSeq(109 + RESERVE));
        numbers.confirm_extension(&extension);
        assert_eq!(numbers.needed_extension(&stream), None);
        numbers.discontinuity = numbers.discontinuity.next();
        let extension = numbers.needed_extension(&stream).unwrap();
        assert_eq!(extension.discontinuity, DiscontinuitySeq(1));
        numbers.confirm_extension(&extension);
        assert_eq!(numbers.needed_extension(&stream), None);
    }

    #[test]
    fn numbers_used_while_a_claim_was_pending_are_not_reused() {
        let mut numbers = Numbering::default();
        numbers.begin_session(grant(1, 100));
        assert_eq!(numbers.take_group(), GroupSeq(100));
        let asked = grant(2, 101);
        assert_eq!(numbers.take_group(), GroupSeq(101));
        numbers.begin_session(asked);
        assert_eq!(numbers.take_group(), GroupSeq(102));
        assert_eq!((numbers.epoch, numbers.discontinuity), (Epoch(2), DiscontinuitySeq(1)));
    }
}
