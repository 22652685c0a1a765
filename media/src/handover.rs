//! The numbers under which a stream passes from one publisher or owner to the next.
//!
//! These types are written to the cluster's log and sent between nodes with postcard, which
//! identifies fields by their order: never add, remove or reorder a field.

use serde::{Deserialize, Serialize};

use crate::bus::Group;
use crate::id::{DiscontinuitySeq, Epoch, GroupSeq, StreamName, TrackName};
use crate::time::WallTime;
use crate::track::PartCount;

/// Milliseconds since 1970, by the clock of the node that proposed a command. Replicas never read
/// their own clock while they apply one.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
pub struct UnixMillis(pub u64);

impl UnixMillis {
    /// The time `ms` milliseconds later.
    #[must_use]
    pub fn plus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// `time`, rounded down.
    #[must_use]
    pub fn of(time: WallTime) -> Self {
        Self(time.micros().max(0).unsigned_abs() / 1_000)
    }
}

/// The numbers that a new publisher starts with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Grant {
    /// One more than the previous epoch.
    pub epoch: Epoch,
    /// The number of the first group.
    pub first_group: GroupSeq,
    /// The discontinuity number of the first group.
    pub discontinuity: DiscontinuitySeq,
    /// The first group number that is not reserved yet.
    pub reserved_to: GroupSeq,
}

/// An owner's request to reserve more group numbers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Extension {
    /// The stream.
    pub stream: StreamName,
    /// The epoch in which it is owned.
    pub epoch: Epoch,
    /// The first group number beyond the reservation.
    pub reserved_to: GroupSeq,
    /// The discontinuity number in use.
    pub discontinuity: DiscontinuitySeq,
}

/// The exact numbers at which an owner stopped publishing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stop {
    /// The stream.
    pub stream: StreamName,
    /// The epoch in which it was owned.
    pub epoch: Epoch,
    /// The number that the next group would have had.
    pub next_group: GroupSeq,
    /// The last discontinuity number used.
    pub discontinuity: DiscontinuitySeq,
    /// The proposer's clock.
    pub now: UnixMillis,
}

/// Where a track's open group ends when the stream's owner is replaced.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cut {
    /// The track.
    pub track: TrackName,
    /// The last group of the previous epoch. Higher groups of that epoch are void.
    pub group: GroupSeq,
    /// The number of frames that count in that group. Nodes with fewer fetch the rest.
    pub frames: u32,
}

/// How much of a stream a node has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Progress {
    /// The highest epoch of which the node has any frame.
    pub epoch: Epoch,
    /// The node owns the epoch and stopped publishing before it answered, so the numbers are exact.
    pub fenced: bool,
    /// The number after the node's highest group.
    pub next_group: GroupSeq,
    /// The highest discontinuity number that it has seen.
    pub discontinuity: DiscontinuitySeq,
    /// The position of each track.
    pub tracks: Vec<TrackProgress>,
}

/// How much of a track a node has, without a gap.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TrackProgress {
    /// The track.
    pub track: TrackName,
    /// Its newest group.
    pub group: GroupSeq,
    /// The number of frames of that group.
    pub frames: u32,
}

/// The number of frames of `group` that are in complete parts, and so may have been served.
#[must_use]
pub fn frames_in_parts(group: &Group) -> u32 {
    if let Some(len) = group.final_len() {
        return len;
    }
    let (mut whole, mut count) = (0, PartCount::default());
    for (index, frame) in (0..group.len()).filter_map(|at| Some((at, group.frame(at)?))) {
        let ends = count.add(&group.header().config.parts, frame);
        if ends.with {
            whole = index + 1;
        } else if ends.before {
            whole = index;
        }
    }
    whole
}
