//! Whether a broadcast is dormant: nobody uses it, so it keeps only what a first viewer needs, and is
//! not packaged. A camera that is pulled all day is so for most of it. One that is also asleep keeps
//! less: its groups are [hollow](Group::is_hollow), so its first viewer waits for a keyframe.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::{Group, GroupHeader};
use crate::codec::MediaKind;
use crate::time::MediaTime;

/// Shared by a broadcast and its tracks.
#[derive(Default)]
pub(crate) struct Dormancy {
    pub(crate) is_dormant: AtomicBool,
    /// It counts only while the broadcast is dormant.
    pub(crate) is_asleep: AtomicBool,
    /// The number of the newest hollow group of video.
    hollow_video: AtomicU64,
    /// Since the driver last asked.
    pub(crate) was_used: AtomicBool,
}

impl Dormancy {
    pub(crate) fn is_dormant(&self) -> bool {
        self.is_dormant.load(Ordering::Relaxed)
    }

    /// Decides whether a track's group after `last` is hollow. All tracks go on at the same keyframe.
    pub(super) fn hollows(
        &self,
        header: &GroupHeader,
        last: Option<&Group>,
        has_users: bool,
    ) -> bool {
        let is_asleep = self.is_dormant() && self.is_asleep.load(Ordering::Relaxed) && !has_users;
        let was_hollow = last.is_some_and(Group::is_hollow);
        if header.config.codec.kind() == MediaKind::Audio {
            return is_asleep
                || was_hollow && header.seq.0 <= self.hollow_video.load(Ordering::Relaxed);
        }
        let is_hollow = if header.independent { is_asleep } else { was_hollow };
        if is_hollow {
            self.hollow_video.store(header.seq.0, Ordering::Relaxed);
        }
        is_hollow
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
