//! Segments and their init sections.

use std::sync::Arc;

use headwater_media::{
    ConfigVersion, DiscontinuitySeq, GroupSeq, MediaDuration, MediaTime, TrackConfig, WallTime,
};

use super::parts::Part;
use super::rope::Rope;

/// An init section and its version.
#[derive(Debug)]
pub struct Init {
    /// The `n` of `init-{n}.mp4`.
    pub version: ConfigVersion,
    /// `ftyp` and `moov`.
    pub data: Rope,
    /// The configuration that it describes.
    pub config: Arc<TrackConfig>,
}

/// The state of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SegmentState {
    /// Its group is still being written.
    Open,
    /// Complete, with its duration.
    Complete(MediaDuration),
    /// A sequence number without media: `EXT-X-GAP`. The duration is its share of the time between
    /// the neighbouring groups.
    Gap(MediaDuration),
}

/// A segment: one group.
#[derive(Clone, Debug)]
pub struct Segment {
    /// Media sequence number, equal to the group's.
    pub seq: GroupSeq,
    /// The group's discontinuity number.
    pub discontinuity: DiscontinuitySeq,
    /// Wall-clock decode time of the first frame; its presentation time until the first part
    /// exists.
    pub wall: WallTime,
    /// How many frames the owner expects it to have.
    pub expected_frames: Option<u32>,
    /// Its init section.
    pub init: Arc<Init>,
    /// Open, complete or a gap.
    pub state: SegmentState,
    /// Its parts so far.
    pub parts: Vec<Part>,
}

impl Segment {
    /// Its duration so far, in microseconds.
    #[must_use]
    pub fn micros(&self) -> i64 {
        match self.state {
            SegmentState::Complete(duration) | SegmentState::Gap(duration) => duration.micros(),
            SegmentState::Open => self.parts.iter().map(|part| part.duration.micros()).sum(),
        }
    }

    /// Its first frame's decode time, once it has a part.
    #[must_use]
    pub fn start(&self) -> Option<MediaTime> {
        Some(MediaTime::new(self.parts.first()?.decode_time()?, self.init.config.rate))
    }

    /// Whether it continues `before`: the next number, the same timeline and init section.
    pub(crate) fn follows(&self, before: &Self) -> bool {
        self.seq.0 == before.seq.0 + 1
            && self.discontinuity == before.discontinuity
            && self.init.version == before.init.version
    }

    /// Whether it is still growing.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.state == SegmentState::Open
    }

    /// Whether a playlist has anything to list for it.
    pub(super) fn is_listable(&self) -> bool {
        !self.is_open() || !self.parts.is_empty()
    }

    /// Whether it is a gap.
    #[must_use]
    pub fn is_gap(&self) -> bool {
        matches!(self.state, SegmentState::Gap(_))
    }

    /// Its size so far, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.data.len()).sum()
    }

    /// Frames in its parts so far.
    #[must_use]
    pub fn frames(&self) -> u32 {
        self.parts.iter().map(|part| part.frames).sum()
    }

    /// The number of parts, which is also the next part's index.
    #[must_use]
    pub fn part_count(&self) -> u64 {
        self.parts.len() as u64
    }
}
