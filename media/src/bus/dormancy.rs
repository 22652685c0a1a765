//! Whether a broadcast is dormant: nobody uses it, so it keeps only what a first viewer needs, and is
//! not packaged. A camera that is pulled all day is so for most of it.

use std::sync::atomic::{AtomicBool, Ordering};

use super::Group;
use crate::time::MediaTime;

/// Shared by a broadcast and its tracks.
#[derive(Default)]
pub(crate) struct Dormancy {
    pub(crate) is_dormant: AtomicBool,
    /// Since the driver last asked.
    pub(crate) was_used: AtomicBool,
}

impl Dormancy {
    pub(crate) fn is_dormant(&self) -> bool {
        self.is_dormant.load(Ordering::Relaxed)
    }
}

/// The measures of a group, which outlast its frames.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct GroupSummary {
    /// See [`super::GroupHeader::start`].
    pub start: MediaTime,
    /// See [`Group::end`].
    pub end: MediaTime,
    /// Whether it begins with a keyframe.
    pub independent: bool,
    /// How many frames it has.
    pub frames: u32,
    /// The size of their payloads.
    pub bytes: u64,
}

impl From<&Group> for GroupSummary {
    fn from(group: &Group) -> Self {
        let (start, independent) = (group.header().start, group.header().independent);
        Self { start, end: group.end(), independent, frames: group.len(), bytes: group.bytes() }
    }
}
