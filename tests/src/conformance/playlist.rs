//! Strictly parsed media playlists, and the queries that the conformance rules need.

use std::ops::Deref;

use headwater_loadtest::view::hls::playlist::{self, Details};
pub use headwater_loadtest::view::hls::playlist::{Part, Segment};

/// A media playlist. Dereferences to the load generator's, whose parser it uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Playlist {
    /// What a player needs.
    pub media: playlist::Playlist,
    /// The remaining tags.
    pub details: Details,
}

impl Deref for Playlist {
    type Target = playlist::Playlist;

    fn deref(&self) -> &Self::Target {
        &self.media
    }
}

impl Playlist {
    /// Parses a playlist, rejecting anything unknown or malformed.
    ///
    /// # Errors
    /// The invalid line, and the reason.
    pub fn parse(text: &str) -> Result<Self, String> {
        let parsed = playlist::Playlist::parse_strict(text);
        let (media, details) = parsed.map_err(|error| error.to_string())?;
        Ok(Self { media, details })
    }

    /// The complete segments.
    pub fn complete(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        self.segments.iter().filter(|segment| segment.uri.is_some())
    }

    /// The last segment, if it is still incomplete.
    #[must_use]
    pub fn open(&self) -> Option<&Segment> {
        self.segments.last().filter(|segment| segment.uri.is_none())
    }

    /// The parts of all segments.
    pub fn parts(&self) -> impl Iterator<Item = &Part> {
        self.segments.iter().flat_map(|segment| &segment.parts)
    }

    /// The newest segment's number, and the index of its last part if it lists any.
    #[must_use]
    pub fn last_part(&self) -> Option<(u64, Option<u64>)> {
        let last = self.segments.last()?;
        Some((last.msn, (last.parts.len() as u64).checked_sub(1)))
    }

    /// `_HLS_msn` and `_HLS_part` of the next blocking reload.
    #[must_use]
    pub fn next_part(&self) -> (u64, u64) {
        let next = self.next_reload();
        next.map_or((self.media_sequence, 0), |next| (next.msn, next.part.unwrap_or(0).into()))
    }

    /// The discontinuity sequence number of segment `msn`.
    #[must_use]
    pub fn discontinuity_sequence_at(&self, msn: u64) -> u64 {
        let listed = self.details.discontinuities.iter().filter(|next| **next <= msn);
        self.details.discontinuity_sequence + listed.count() as u64
    }

    /// The number of discontinuities in the stream so far.
    #[must_use]
    pub fn discontinuities(&self) -> u64 {
        self.discontinuity_sequence_at(u64::MAX)
    }

    /// Whether `segment` follows a discontinuity.
    #[must_use]
    pub fn is_discontinuous(&self, segment: &Segment) -> bool {
        self.details.discontinuities.contains(&segment.msn)
    }

    /// Whether part `part` of segment `msn`, or anything later, is listed.
    #[must_use]
    pub fn reaches(&self, msn: u64, part: u64) -> bool {
        self.last_part() >= Some((msn, Some(part))) || self.complete().any(|last| last.msn >= msn)
    }

    /// Applies this delta update to `before`; a full playlist is returned unchanged.
    ///
    /// # Errors
    /// `before` lacks a skipped segment.
    pub fn merged(&self, before: &Self) -> Result<Self, String> {
        let skipped = self.media_sequence..self.media_sequence + self.skipped;
        let known = || before.complete().filter(|segment| skipped.contains(&segment.msn));
        if known().count() as u64 != self.skipped {
            return Err(format!("skipped segments {skipped:?} are not in the previous playlist"));
        }
        let mut full = self.clone();
        full.media.skipped = 0;
        full.media.segments.splice(..0, known().cloned());
        // A discontinuity before the first segment is already counted in the sequence number.
        let inside = |msn: &&u64| skipped.contains(*msn) && **msn != skipped.start;
        let known = before.details.discontinuities.iter().filter(inside);
        full.details.discontinuities.splice(..0, known.copied());
        // An `EXT-X-MAP` among the skipped segments applies until the next one.
        let mut map = None;
        for segment in &mut full.media.segments {
            map = segment.map.take().or(map);
            segment.map.clone_from(&map);
        }
        Ok(full)
    }
}
