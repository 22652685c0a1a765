//! Keeps listing the parts that players wait for while a publisher catches up after a pause.
//!
//! Its backlog arrives at once, and would push them out of the playlist before any player has seen
//! them. hls.js then skips the rest of its segment, and shows no video for seconds.

use std::time::{Duration, Instant};

use headwater_media::GroupSeq;

use super::playlist::PARTS_LISTED_TARGETS;
use super::snapshot::Snapshot;

/// The segment in which a rendition last stood still.
#[derive(Clone, Copy, Debug)]
pub(super) struct Awaited {
    pub(super) seq: GroupSeq,
    until: Instant,
}

impl Awaited {
    /// For the version that replaces `before` at `now`. That had been the newest for `stood`.
    pub(super) fn after(
        (before, awaited): (&Snapshot, Option<Self>),
        stood: Duration,
        now: Instant,
    ) -> Option<Self> {
        let target = Duration::from_secs(before.target_duration_s?.into());
        if stood < target {
            return awaited.filter(|awaited| now < awaited.until);
        }
        let (seq, _) = before.last_part()?;
        Some(Self { seq: GroupSeq(seq), until: now + target * PARTS_LISTED_TARGETS })
    }
}
