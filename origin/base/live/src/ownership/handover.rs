//! The timing that a stream's new owner inherits from the previous one.

use headwater_media::{ClockRate, Frame, GroupHeader, MediaKind, WallTime};

/// What a new owner needs to continue a stream. Playlists list the segments of both owners, and
/// their target duration and part target must never change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InheritedTiming {
    /// Wall-clock time of the broadcast timeline's zero.
    pub(crate) zero: Option<WallTime>,
    /// `EXT-X-TARGETDURATION`, once it is fixed.
    pub(crate) target_duration_s: Option<u32>,
    pub(crate) parts: Vec<PartTarget>,
}

/// `PART-TARGET` of a kind of track.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PartTarget {
    pub(crate) kind: MediaKind,
    /// In ticks of `rate`.
    pub(crate) ticks: u32,
    pub(crate) rate: ClockRate,
}

impl InheritedTiming {
    /// Derives it from a group's header and first frame.
    pub fn of(header: &GroupHeader, first: Option<&Frame>) -> Self {
        let config = &header.config;
        let kind = config.codec.kind();
        let shown = match kind {
            MediaKind::Video => first.map(|frame| config.shown_from(frame)),
            MediaKind::Audio => Some(header.start),
        };
        let zero = shown.map(|shown| header.wall.plus_micros(-shown.micros()));
        let parts = PartTarget { kind, ticks: config.parts.target_ticks, rate: config.rate };
        Self { zero, target_duration_s: header.target_duration_s, parts: vec![parts] }
    }

    /// Merges in what is known from another track.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.zero = self.zero.or(other.zero);
        self.target_duration_s = self.target_duration_s.or(other.target_duration_s);
        self.parts.extend(other.parts);
        self
    }

    /// Whether it includes the timeline's zero.
    pub fn has_zero(&self) -> bool {
        self.zero.is_some()
    }
}
