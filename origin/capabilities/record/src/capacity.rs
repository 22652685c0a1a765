//! Decides whether a segment fits the spool and the disk, and which stream gives way if it does not.

use crate::disk::Space;

/// The reserve is at most this fraction of its disk.
const RESERVE_DIVISOR: u64 = 4;
/// Damaged files are kept while they take at most this fraction of the spool.
const DAMAGED_DIVISOR: u64 = 16;

/// `[recording] spool` and `reserve`, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    pub(crate) spool: u64,
    pub(crate) reserve: u64,
}

/// Bytes that wait in the spool.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) total: u64,
    /// Of the stream that wants to write.
    pub(crate) own: u64,
    /// Of the stream that has the most.
    pub(crate) largest: u64,
}

/// The limit that a segment would exceed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Full {
    #[error("the spool is full ([recording] spool)")]
    Spool,
    #[error("the data folder's disk is full, but for [recording] reserve")]
    Disk,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    Fits,
    /// It fits once the stream that has the most has given up `bytes`.
    Evict {
        bytes: u64,
        cause: Full,
    },
    Refuse(Full),
}

impl Capacity {
    fn reserve_on(self, disk: Space) -> u64 {
        self.reserve.min(disk.total / RESERVE_DIVISOR)
    }

    /// One stream may use all capacity, but only until a stream that has less needs some.
    pub(crate) fn admit(self, bytes: u64, usage: Usage, disk: Space) -> Admission {
        let over_spool = usage.total.saturating_add(bytes).saturating_sub(self.spool);
        // An upload to a folder on the same disk needs room for a copy.
        let needed = self.reserve_on(disk).saturating_add(bytes.saturating_mul(2));
        let over_disk = needed.saturating_sub(disk.free);
        let cause = if over_disk > over_spool { Full::Disk } else { Full::Spool };
        match over_spool.max(over_disk) {
            0 => Admission::Fits,
            excess if usage.largest.saturating_sub(excess) >= usage.own.saturating_add(bytes) => {
                Admission::Evict { bytes: excess, cause }
            }
            _ => Admission::Refuse(cause),
        }
    }

    /// Whether an upload may write to a folder on the data folder's disk. One that then removes
    /// as much from the same disk may borrow half of the reserve, so that the spool can drain.
    pub(crate) fn admits_upload(self, bytes: u64, disk: Space, is_move: bool) -> bool {
        let reserve = self.reserve_on(disk);
        let floor = if is_move { reserve / 2 } else { reserve };
        disk.free >= floor.saturating_add(bytes)
    }

    /// Whether files that cannot be uploaded may take this much.
    pub(crate) fn keeps_damaged(self, bytes: u64) -> bool {
        bytes <= self.spool / DAMAGED_DIVISOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPACITY: Capacity = Capacity { spool: 1_000, reserve: 500 };
    const EMPTY: Usage = Usage { total: 0, own: 0, largest: 0 };

    fn disk(total: u64, free: u64) -> Space {
        Space { device: 1, total, free }
    }

    #[test]
    fn the_reserve_stays_free_and_is_a_quarter_of_a_small_disk() {
        assert_eq!(CAPACITY.admit(10, EMPTY, disk(10_000, 520)), Admission::Fits);
        assert_eq!(CAPACITY.admit(10, EMPTY, disk(10_000, 519)), Admission::Refuse(Full::Disk));
        assert_eq!(CAPACITY.admit(10, EMPTY, disk(400, 120)), Admission::Fits);
        assert_eq!(CAPACITY.admit(10, EMPTY, disk(400, 119)), Admission::Refuse(Full::Disk));
    }

    #[test]
    fn only_a_stream_that_has_more_gives_way() {
        let admit = |own, largest| {
            CAPACITY.admit(10, Usage { total: 1_000, own, largest }, disk(10_000, 9_000))
        };
        assert_eq!(admit(0, 1_000), Admission::Evict { bytes: 10, cause: Full::Spool });
        assert_eq!(admit(490, 510), Admission::Evict { bytes: 10, cause: Full::Spool });
        assert_eq!(admit(500, 500), Admission::Refuse(Full::Spool));
        assert_eq!(admit(1_000, 1_000), Admission::Refuse(Full::Spool));
    }

    #[test]
    fn nothing_is_evicted_in_vain_when_other_files_have_filled_the_disk() {
        let usage = Usage { total: 300, own: 0, largest: 300 };
        assert_eq!(CAPACITY.admit(10, usage, disk(10_000, 0)), Admission::Refuse(Full::Disk));
    }

    #[test]
    fn only_a_move_borrows_from_the_reserve() {
        assert!(CAPACITY.admits_upload(10, disk(10_000, 510), false));
        assert!(!CAPACITY.admits_upload(10, disk(10_000, 509), false));
        assert!(CAPACITY.admits_upload(10, disk(10_000, 260), true));
        assert!(!CAPACITY.admits_upload(10, disk(10_000, 259), true));
    }
}
