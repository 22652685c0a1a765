//! An immutable view of a rendition. Resolves segment and part requests, and decides when a
//! blocking playlist reload can be answered.

use std::sync::Arc;

use headwater_media::{ConfigVersion, GroupSeq, TrackConfig};

use super::parts::Part;
use super::rates::Rates;
use super::rope::Rope;
pub use super::segment::{Init, Segment, SegmentState};

/// The result of looking up media.
#[derive(Clone, Debug)]
pub enum Find<T> {
    /// The media exists.
    Found(T),
    /// It is expected: retry after the next change.
    Wait,
    /// It does not exist and is not expected.
    Gone,
}

/// A part with its canonical numbers, from which its `ETag` is derived.
#[derive(Clone, Debug)]
pub struct FoundPart {
    /// Its group.
    pub seq: GroupSeq,
    /// Its index.
    pub index: u32,
    /// Its bytes.
    pub data: Rope,
}

/// How to answer a blocking playlist reload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reload {
    /// Send the current playlist.
    Now,
    /// Wait for a later version.
    Wait,
    /// 400: the segment or part is too far ahead of the live edge.
    TooFar {
        /// The last segment of the playlist.
        last: u64,
    },
}

/// Maximum number of segments that a request may be ahead of the playlist (RFC 8216bis, 6.2.5.2).
const ADVANCE_SEGMENTS_MAX: u64 = 2;
/// Maximum media time that a request may be ahead of the last part (the Advance Part Limit).
const ADVANCE_PARTS_MICROS: i64 = 3_000_000;

/// A rendition at one moment.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Every segment that can be fetched, oldest first; only the last may be open.
    pub segments: Vec<Arc<Segment>>,
    /// Index of the first segment that the playlist lists.
    pub listed_from: usize,
    /// `EXT-X-TARGETDURATION`; no playlist is rendered without it.
    pub target_duration_s: Option<u32>,
    /// The broadcast has ended: no segment will follow.
    pub ended: bool,
    /// The playlist is long enough for delta updates to be useful.
    pub offers_delta: bool,
    /// Bitrates for the multivariant playlist.
    pub rates: Rates,
    /// The newest track configuration, even if HLS cannot carry its codec.
    pub config: Option<Arc<TrackConfig>>,
    /// Why HLS cannot carry the newest group, if so.
    pub unsupported: Option<String>,
}

impl Snapshot {
    /// The listed segments. The last may be open and have no parts yet.
    #[must_use]
    pub fn listed(&self) -> &[Arc<Segment>] {
        self.segments.get(self.listed_from..).unwrap_or(&[])
    }

    /// Whether every listed segment is independently decodable. Ignores unlisted segments, so that
    /// nodes agree regardless of when they joined the stream.
    #[must_use]
    pub fn all_independent(&self) -> bool {
        let mut firsts = self.listed().iter().filter_map(|segment| segment.parts.first());
        firsts.all(|part| part.independent)
    }

    /// Whether the newest segment with media is complete, but its `EXTINF` is deferred until the
    /// next segment's first part. Players may never request a part that first appears together with
    /// its segment's `EXTINF`.
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.rates.closing
    }

    /// Whether the playlist lists `segment` as complete, with its `EXTINF`.
    #[must_use]
    pub fn lists_whole(&self, segment: &Segment) -> bool {
        let newest = || self.segments.iter().rfind(|segment| segment.is_listable());
        let is_closing = || self.is_closing() && newest().is_some_and(|it| it.seq == segment.seq);
        segment.is_gap() || !segment.is_open() && !is_closing()
    }

    /// Whether a playlist can be rendered: there is media, and the target duration is known.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.target_duration_s.is_some()
            && self.listed().iter().any(|segment| {
                matches!(segment.state, SegmentState::Complete(_)) || !segment.parts.is_empty()
            })
    }

    /// Whether the playlist lists a complete segment that is not a gap.
    #[must_use]
    pub fn has_whole_segment(&self) -> bool {
        self.listed().iter().any(|segment| !segment.is_gap() && self.lists_whole(segment))
    }

    /// The segment numbered `seq`, if it is still retained.
    #[must_use]
    pub fn find(&self, seq: u64) -> Option<&Arc<Segment>> {
        self.at(seq).and_then(|at| self.segments.get(at))
    }

    fn at(&self, seq: u64) -> Option<usize> {
        self.segments.binary_search_by_key(&GroupSeq(seq), |segment| segment.seq).ok()
    }

    /// `PART-TARGET` of the listed segments, in microseconds, rounded up.
    #[must_use]
    pub fn part_target_micros(&self) -> i64 {
        let of = |segment: &Arc<Segment>| {
            let config = &segment.init.config;
            let (ticks, hz) = (u64::from(config.parts.target_ticks), u64::from(config.rate.hz()));
            i64::try_from((ticks * 1_000_000).div_ceil(hz)).unwrap_or(i64::MAX)
        };
        self.listed().iter().map(of).max().unwrap_or(0)
    }

    /// The init section of the next part, if it differs from the newest listed segment's.
    #[must_use]
    pub fn next_init(&self) -> Option<ConfigVersion> {
        let (last, before) = self.segments.split_last()?;
        let begins = !self.ended && !last.is_listable();
        let known = before.last().map(|segment| segment.init.version);
        Some(last.init.version).filter(|version| begins && known.is_some_and(|it| it != *version))
    }

    /// Segment and index of the next part, for `EXT-X-PRELOAD-HINT`. If the owner expects no more
    /// frames in the open group, this is the next group's first part.
    #[must_use]
    pub fn hint(&self) -> Option<(u64, u64)> {
        let last = self.segments.last().filter(|_| !self.ended)?;
        let complete = last.expected_frames == Some(last.frames()) && !last.parts.is_empty();
        if last.is_open() && !complete {
            Some((last.seq.0, last.part_count()))
        } else {
            Some((last.seq.0 + 1, 0))
        }
    }

    /// `LAST-MSN` and `LAST-PART`. A gap has no last part.
    #[must_use]
    pub fn last_part(&self) -> Option<(u64, Option<u64>)> {
        let last = self.listed().iter().rfind(|segment| segment.is_listable())?;
        Some((last.seq.0, last.part_count().checked_sub(1)))
    }

    /// The last segment that has ended.
    fn last_complete(&self) -> Option<u64> {
        let last = self.segments.last()?;
        Some(if last.is_open() { last.seq.0.saturating_sub(1) } else { last.seq.0 })
    }

    /// Whether the playlist contains `part` of segment `msn` (without `part`, the complete segment)
    /// or anything later (RFC 8216bis, 6.2.5.2).
    ///
    /// An index beyond a complete segment's last part means the next segment's first part.
    #[must_use]
    pub fn reload(&self, msn: u64, part: Option<u64>) -> Reload {
        if self.ended {
            return Reload::Now;
        }
        let Some((last, newest)) = self.last_complete().zip(self.segments.last()) else {
            return Reload::Wait;
        };
        if msn > last.saturating_add(ADVANCE_SEGMENTS_MAX) {
            return Reload::TooFar { last };
        }
        let Some(part) = part else {
            let mut newer = self.segments.iter().rev().take_while(|segment| segment.seq.0 >= msn);
            let available = newer.any(|segment| self.lists_whole(segment));
            return if available && self.is_ready() { Reload::Now } else { Reload::Wait };
        };
        let known = self.find(msn).map_or(0, |segment| segment.part_count());
        // The limit applies at the live edge only.
        let at_edge = msn >= newest.seq.0;
        if at_edge && part > known.saturating_add(self.advance_parts()) {
            return Reload::TooFar { last };
        }
        let available = match self.find(msn) {
            Some(segment) if part < segment.part_count() => true,
            Some(segment) if segment.is_open() => false,
            Some(segment) => segment.is_gap() || self.has_after(msn),
            None => newest.seq.0 > msn && self.has_after(msn),
        };
        if available && self.is_ready() { Reload::Now } else { Reload::Wait }
    }

    fn has_after(&self, msn: u64) -> bool {
        let mut after = self.segments.iter().rev().take_while(|segment| segment.seq.0 > msn);
        after.any(|segment| segment.is_listable())
    }

    /// The Advance Part Limit: three seconds' worth of parts, at least three.
    fn advance_parts(&self) -> u64 {
        let target = self.part_target_micros().max(1);
        u64::try_from((ADVANCE_PARTS_MICROS + target - 1) / target).unwrap_or(3).max(3)
    }

    /// Looks up part `index` of segment `seq`. The index after a complete segment's last part is an
    /// alias of the next segment's first part if the two are contiguous, so that a preload hint
    /// always resolves.
    #[must_use]
    pub fn part(&self, seq: u64, index: u64) -> Find<FoundPart> {
        let Some(at) = self.at(seq) else { return self.not_begun(seq, index) };
        let Some(segment) = self.segments.get(at) else { return Find::Gone };
        if let Some(part) = usize::try_from(index).ok().and_then(|i| segment.parts.get(i)) {
            return found(segment, part);
        }
        if index != segment.part_count() {
            return self.ahead(segment.is_open(), index, segment.part_count());
        }
        match (segment.state, self.segments.get(at + 1)) {
            (SegmentState::Open, _) if !self.ended => Find::Wait,
            (SegmentState::Complete(_), None) if !self.ended => Find::Wait,
            (SegmentState::Complete(_), Some(next)) if next.follows(segment) => {
                match next.parts.first() {
                    Some(part) => found(next, part),
                    None if next.is_open() && !self.ended => Find::Wait,
                    None => Find::Gone,
                }
            }
            _ => Find::Gone,
        }
    }

    /// Looks up a part of an unknown segment, which may be the next one.
    fn not_begun(&self, seq: u64, index: u64) -> Find<FoundPart> {
        let is_next = self.segments.last().is_some_and(|last| last.seq.0 + 1 == seq);
        self.ahead(is_next, index, 0)
    }

    /// Waits for parts slightly ahead of `next`: the player may know them from another node.
    fn ahead(&self, expected: bool, index: u64, next: u64) -> Find<FoundPart> {
        let near = (next..next + self.advance_parts()).contains(&index);
        if expected && near && !self.ended { Find::Wait } else { Find::Gone }
    }

    /// Looks up the complete segment `seq`.
    #[must_use]
    pub fn segment(&self, seq: u64) -> Find<Rope> {
        match self.find(seq) {
            Some(segment) => match segment.state {
                SegmentState::Complete(_) => {
                    Find::Found(Rope::concat(segment.parts.iter().map(|part| &part.data)))
                }
                SegmentState::Open if !self.ended => Find::Wait,
                SegmentState::Open | SegmentState::Gap(_) => Find::Gone,
            },
            None => Find::Gone,
        }
    }

    /// Init section `version`, while a retained segment uses it.
    #[must_use]
    pub fn init(&self, version: u32) -> Option<Rope> {
        let wanted = |segment: &&Arc<Segment>| segment.init.version.0 == version;
        self.segments.iter().rev().find(wanted).map(|segment| segment.init.data.clone())
    }
}

fn found(segment: &Segment, part: &Part) -> Find<FoundPart> {
    Find::Found(FoundPart { seq: segment.seq, index: part.index, data: part.data.clone() })
}
