//! Splits a stream's segments into DASH periods.
//!
//! Within a period, each rendition has one init section and consecutive segment numbers. So a period
//! begins wherever any rendition has a discontinuity, a new init section or a gap.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headwater_media::MediaKind;

use super::snapshot::{Segment, Snapshot};

/// The periods that a manifest has listed. A period must keep its id and start after its first
/// segment is gone.
#[derive(Debug, Default)]
pub(crate) struct Periods {
    /// The start on the media timeline in microseconds, by first segment number.
    starts: BTreeMap<u64, i64>,
}

/// A period that has segments of every kind of media in the stream.
#[derive(Debug)]
pub(crate) struct Period<'a> {
    /// The number of its first segment; 0 if it began before any that this node has seen.
    pub(crate) id: u64,
    /// On the media timeline, in microseconds.
    pub(crate) start: i64,
    /// Each rendition's listed segments, which may be none.
    pub(crate) segments: Vec<Vec<&'a Segment>>,
}

pub(super) fn with_media(segments: &[Arc<Segment>]) -> impl Iterator<Item = &Segment> + Clone {
    segments.iter().map(|segment| &**segment).filter(|segment| !segment.parts.is_empty())
}

/// The kinds of media among `segments`.
fn kinds<'a>(segments: impl Iterator<Item = &'a Segment> + Clone) -> [bool; 2] {
    [MediaKind::Video, MediaKind::Audio]
        .map(|kind| segments.clone().any(|it| it.init.config.codec.kind() == kind))
}

impl Periods {
    /// The periods of the segments that `renditions` list, oldest first.
    pub(crate) fn split<'a>(&mut self, renditions: &[&'a Snapshot]) -> Vec<Period<'a>> {
        let mut firsts: BTreeSet<u64> = self.starts.keys().copied().chain([0]).collect();
        for snapshot in renditions {
            let all = with_media(&snapshot.segments);
            let breaks =
                all.clone().zip(all.skip(1)).filter(|(before, next)| !next.follows(before));
            firsts.extend(breaks.map(|(_, next)| next.seq.0));
        }
        let all_kinds = kinds(renditions.iter().flat_map(|it| with_media(it.listed())));
        let ends = firsts.iter().skip(1).copied().chain([u64::MAX]);
        let mut periods: Vec<Period<'a>> = Vec::new();
        for (id, end) in firsts.iter().copied().zip(ends) {
            let within = |snapshot: &&'a Snapshot| {
                with_media(snapshot.listed()).filter(|it| (id..end).contains(&it.seq.0)).collect()
            };
            let segments: Vec<Vec<_>> = renditions.iter().map(within).collect();
            // Players cannot add or remove audio or video between periods.
            if kinds(segments.iter().flatten().copied()) != all_kinds {
                continue;
            }
            let earliest = segments
                .iter()
                .filter_map(|list| list.first()?.start())
                .map(|it| it.micros())
                .min();
            let Some(earliest) = earliest else { continue };
            let start = *self.starts.entry(id).or_insert(if id == 0 { 0 } else { earliest });
            // A new owner that knew nothing of the old timeline has started another.
            periods.retain(|earlier| earlier.start < start);
            periods.push(Period { id, start, segments });
        }
        if let Some(oldest) = periods.first() {
            self.starts = self.starts.split_off(&oldest.id);
        }
        periods
    }
}
