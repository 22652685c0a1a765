//! Marks ad breaks among a playlist's segments. Stitchers go by a tag's place, not by its date.

use std::cmp::Reverse;
use std::fmt::Write as _;

use headwater_media::{AdBreak, GroupSeq, WallTime};

use super::playlist::Seconds;
use super::snapshot::Snapshot;

/// A segment that begins this much before a cue still counts as beginning at it.
const EARLY_MICROS: i64 = 250_000;

/// The breaks of one playlist, by start.
pub(super) struct Splices<'a>(Vec<Splice<'a>>);

struct Splice<'a> {
    of: &'a AdBreak,
    /// Its first segment, and the first after it.
    out: Place,
    back: Place,
    /// `EXT-X-CUE-OUT` cannot nest, so only the outermost break has one.
    has_cue_tags: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Past,
    At(GroupSeq),
    Future,
}

/// The first segment that begins at `date` or later.
fn place(snapshot: &Snapshot, date: i64) -> Place {
    let mut segments = snapshot.segments.iter().filter(|segment| segment.is_listable()).enumerate();
    match segments.find(|(_, segment)| segment.wall.0 >= date - EARLY_MICROS) {
        Some((0, oldest)) if oldest.wall.0 > date + EARLY_MICROS => Place::Past,
        Some((_, segment)) => Place::At(segment.seq),
        None => Place::Future,
    }
}

impl<'a> Splices<'a> {
    /// Renditions' dates differ a little, so all take the segment's number from `video`, if it has one.
    pub(super) fn new(breaks: &'a [AdBreak], own: &Snapshot, video: Option<&Snapshot>) -> Self {
        let place = |date| match video.map(|video| place(video, date)) {
            Some(known @ Place::At(_)) => known,
            _ => place(own, date),
        };
        let mut sorted: Vec<_> = breaks.iter().collect();
        sorted.sort_by_key(|one| (one.start, Reverse(one.planned.unwrap_or(i64::MAX))));
        let mut free_from = i64::MIN;
        let splices = sorted.into_iter().map(|of| {
            let end = of.start + of.marked_duration();
            let (out, back) = (place(of.start), place(end));
            let is_outermost = of.start >= free_from;
            if is_outermost {
                free_from = end - EARLY_MICROS;
            }
            Splice { of, out, back, has_cue_tags: is_outermost && out < back }
        });
        Self(splices.collect())
    }

    /// The date ranges that stand before the segment `written`, of the breaks that reach the playlist's
    /// `first`. A delta update skips no date range (RFC 8216bis, 6.2.5.1).
    pub(super) fn write_earlier(&self, out: &mut String, first: GroupSeq, written: GroupSeq) {
        for splice in self.0.iter().filter(|splice| splice.back >= Place::At(first)) {
            if splice.out < Place::At(written) {
                splice.write_opening(out);
            }
            if splice.back < Place::At(written) {
                splice.write_closing(out);
            }
        }
    }

    /// The tags before a segment: ends come before starts.
    pub(super) fn write_at(&self, out: &mut String, segment: GroupSeq, date: WallTime) {
        let here = Place::At(segment);
        for splice in self.0.iter().rev().filter(|splice| splice.out < here && splice.back == here)
        {
            splice.write_closing(out);
            if splice.has_cue_tags {
                out.push_str("#EXT-X-CUE-IN\n");
            }
        }
        for splice in &self.0 {
            if splice.out == here {
                splice.write_opening(out);
                if splice.back == here {
                    splice.write_closing(out);
                }
            }
            if splice.has_cue_tags && (splice.out..splice.back).contains(&here) {
                let (length, elapsed) =
                    (Seconds(splice.of.planned_or_longest()), Seconds(date.0 - splice.of.start));
                let _ = match splice.out == here {
                    true => writeln!(out, "#EXT-X-CUE-OUT:DURATION={length}"),
                    false => {
                        writeln!(out, "#EXT-X-CUE-OUT-CONT:ElapsedTime={elapsed},Duration={length}")
                    }
                };
            }
        }
    }
}

impl Splice<'_> {
    /// Without `DURATION`: a break may end early, and a range's attributes must never change.
    fn write_opening(&self, out: &mut String) {
        let planned =
            self.of.planned.map(|planned| format!(",PLANNED-DURATION={}", Seconds(planned)));
        self.write(out, &(planned.unwrap_or_default() + ",SCTE35-OUT"), &self.of.cue_out);
    }

    fn write_closing(&self, out: &mut String) {
        let attributes = format!(",DURATION={},SCTE35-IN", Seconds(self.of.marked_duration()));
        self.write(out, &attributes, &self.of.marked_cue_in());
    }

    /// `section` is the value of the last attribute.
    fn write(&self, out: &mut String, attributes: &str, section: &[u8]) {
        let (id, date) = (self.of.id(), WallTime(self.of.start).to_rfc3339_micros());
        let _ =
            write!(out, "#EXT-X-DATERANGE:ID=\"splice-{id}\",START-DATE=\"{date}\"{attributes}=0x");
        for byte in section {
            let _ = write!(out, "{byte:02X}");
        }
        out.push('\n');
    }
}

#[cfg(test)]
mod tests;
