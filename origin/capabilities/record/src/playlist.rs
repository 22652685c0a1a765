//! Renders a timeline as HLS playlists. Media URIs are relative to the stream's `-/` folder.

mod long;
mod multivariant;
mod segment_list;

use std::fmt::Write as _;
use std::sync::Arc;

pub(crate) use self::long::LongPlaylist;
pub(crate) use self::multivariant::multivariant;
use self::segment_list::SegmentList;
use crate::filler;
use crate::index::{Entry, Track, TrackKind};
use crate::survey::Survey;
use crate::timeline::{Selection, Slot, Timeline};

/// Missing numbers in a row that a DVR playlist lists as gaps. After more, it starts anew.
const GAPS_MAX: u64 = 1_000;

/// The most that these parts of a media playlist take.
const HEADER_BYTES: u64 = 832;
const SEGMENT_BYTES: u64 = 134;
const MAP_BYTES: u64 = 100;
const FILLER_BYTES: u64 = 70;
const GAP_BYTES: u64 = 48;
const DISCONTINUITY_BYTES: u64 = 21;

/// Players start three target durations before the end of a live playlist. One more is a margin.
const HOLD_BACK_TARGETS: f64 = 4.0;
/// Players expect news within one and a half target durations, and a bucket's index is not written sooner.
const BUCKET_TARGET_SECONDS: f64 = 5.0;
/// A start this far into a segment is within it on both tracks.
const START_MARGIN_MICROS: i64 = 200_000;

fn seconds(micros: i64) -> f64 {
    micros as f64 / 1e6
}

impl Timeline {
    /// The multivariant playlist; `uri` gives each media playlist's. `None` without segments.
    #[must_use]
    pub fn multivariant(&self, uri: impl Fn(TrackKind) -> String) -> Option<String> {
        let mut survey = Survey::of(self);
        survey.0.retain(|track, _| track.number() == 0);
        multivariant(&survey, |track| uri(track.kind()))
    }

    /// A clip starts within its first segment. A recording that still runs starts at its beginning.
    /// Only for media playlists: in a multivariant one, the tag makes ffmpeg read every track twice.
    fn start_tag(&self) -> String {
        let Some(first) = self.slots.first().map(|it| &it.leader.segment) else {
            return String::new();
        };
        // hls.js counts from the first decode time, and may skip frames if it starts before the first
        // is shown. A little later, so that rounding does not show the frame before.
        let shown = first.lead + 2_000;
        match self.selection {
            Selection::Clip(from, _) => {
                let offset = (from.0 - first.date).max(0) + shown;
                format!("#EXT-X-START:TIME-OFFSET={:.6},PRECISE=YES\n", seconds(offset))
            }
            Selection::Recording(_) => format!("#EXT-X-START:TIME-OFFSET={:.6}\n", seconds(shown)),
            Selection::Dvr(..) => String::new(),
        }
    }

    /// An upper bound for the size of each media playlist.
    #[doc(hidden)]
    #[must_use]
    pub fn playlist_bytes_max(&self) -> u64 {
        let is_dvr = matches!(self.selection, Selection::Dvr(..));
        let between = |pair: &[Slot]| {
            let (last, next) = (&pair[0].leader.segment, &pair[1].leader.segment);
            if !is_dvr {
                return if pair[1].follows(&pair[0]) { 0 } else { DISCONTINUITY_BYTES };
            }
            // After more than these, the playlist starts anew.
            let listed = |count: u64| if count > GAPS_MAX { 0 } else { count };
            listed((next.seq - last.seq).saturating_sub(1)) * GAP_BYTES
                + listed(next.discontinuity.wrapping_sub(last.discontinuity)) * DISCONTINUITY_BYTES
        };
        let formats = |track| {
            let mut last = None;
            let is_new = |entry: &&Entry| {
                let this = Some((entry.recording, Arc::as_ptr(&entry.format)));
                std::mem::replace(&mut last, this) != this
            };
            let changes = self.entries(track).filter(is_new);
            let may_be_filled =
                |slot: &&Slot| self.entry(slot, track).is_none_or(|it| !it.segment.independent);
            changes.map(|entry| MAP_BYTES + entry.format.keys.len() as u64).sum::<u64>()
                + self.slots.iter().filter(may_be_filled).count() as u64 * FILLER_BYTES
        };
        HEADER_BYTES
            + self.slots.len() as u64 * SEGMENT_BYTES
            + self.slots.windows(2).map(between).sum::<u64>()
            + self.tracks().into_iter().map(formats).max().unwrap_or(0)
    }

    /// A track's media playlist, which grows unless it `is_complete`. `None` if the track has no segments.
    #[must_use]
    pub fn playlist(&self, track: TrackKind, is_complete: bool) -> Option<String> {
        self.playlist_of(track.into(), is_complete)
    }

    /// Like [`Self::playlist`], for any of [`Self::tracks`].
    pub(crate) fn playlist_of(&self, track: Track, is_complete: bool) -> Option<String> {
        let is_dvr = matches!(self.selection, Selection::Dvr(..));
        let is_broken = |pair: &[Slot]| {
            let (last, next) = (&pair[0].leader.segment, &pair[1].leader.segment);
            is_dvr
                && (next.seq - last.seq > GAPS_MAX
                    || next.discontinuity.wrapping_sub(last.discontinuity) > GAPS_MAX)
        };
        let slots = if is_complete { &self.slots } else { self.settled() };
        let slots = &slots[slots.windows(2).rposition(is_broken).map_or(0, |at| at + 1)..];
        let durations = slots.iter().flat_map(|slot| slot.entries().chain(self.entry(slot, track)));
        let target = durations.map(|entry| entry.segment.duration).max()?;
        let mut list = SegmentList::new(self.first_model(track)?.clone(), target);
        let mut out = self.header(slots, target, is_complete)?;
        // Growing would take up to twice as much.
        out.reserve_exact(usize::try_from(self.playlist_bytes_max()).unwrap_or(0));
        list.extend(&mut out, self, slots);
        list.finish(&mut out, self, is_complete);
        out.shrink_to_fit();
        Some(out)
    }

    /// The tags before `slots`, of which the longest lasts `target`. `None` if there are none.
    fn header(&self, slots: &[Slot], target: i64, is_complete: bool) -> Option<String> {
        let is_dvr = matches!(self.selection, Selection::Dvr(..));
        let first = &slots.first()?.leader.segment;
        let least = if self.is_in_bucket { BUCKET_TARGET_SECONDS } else { 1.0 };
        let target_seconds = seconds(target).round().max(least);
        let mut out = format!(
            "#EXTM3U\n#EXT-X-VERSION:9\n#EXT-X-TARGETDURATION:{target_seconds}\n{}",
            self.start_tag()
        );
        if is_dvr && !is_complete {
            self.write_start_after_gap(&mut out, slots, target_seconds);
        }
        let _ = match (is_dvr, is_complete) {
            (true, _) => writeln!(
                out,
                "#EXT-X-MEDIA-SEQUENCE:{}\n#EXT-X-DISCONTINUITY-SEQUENCE:{}",
                first.seq, first.discontinuity
            ),
            (false, true) => writeln!(out, "#EXT-X-PLAYLIST-TYPE:VOD"),
            // Retention may remove its start, and a late upload add to its middle.
            (false, false) => Ok(()),
        };
        Some(out)
    }

    /// The entry whose format and first frame a filler takes, before the track has had a segment.
    fn first_model(&self, track: Track) -> Option<&Entry> {
        self.entries(track).find(|it| it.segment.independent).or_else(|| self.entries(track).next())
    }

    /// Starts players after a gap that is near the end: hls.js never plays if it starts within one.
    fn write_start_after_gap(&self, out: &mut String, slots: &[Slot], target_seconds: f64) {
        let mut unfilled = self.tracks();
        unfilled.retain(|track| {
            self.first_model(*track).is_some_and(|model| !filler::suits(&model.format))
        });
        let has_gap = |pair: &[Slot]| {
            pair[1].leader.segment.seq - pair[0].leader.segment.seq > 1
                || unfilled.iter().any(|track| self.entry(&pair[0], *track).is_none())
        };
        let Some(before) = slots.windows(2).rposition(has_gap) else { return };
        let after = slots[before + 1..].iter().map(|slot| &slot.leader.segment);
        let mut playable = after.skip_while(|segment| !segment.independent).peekable();
        let Some(first) = playable.peek() else { return };
        let margin = START_MARGIN_MICROS.min(first.duration / 2);
        let left = seconds(playable.map(|segment| segment.duration).sum::<i64>() - margin);
        if left < HOLD_BACK_TARGETS * target_seconds {
            let _ = writeln!(out, "#EXT-X-START:TIME-OFFSET=-{left:.6}");
        }
    }
}

#[cfg(test)]
mod tests;
