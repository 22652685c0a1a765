//! The segments that a request selects, in order and with audio beside video.

use std::ops::Range;
use std::time::Duration;

use headwater_media::WallTime;

use crate::index::{Entries, Entry, EntryRef, RecordingId, TrackKind};

/// Dates come in milliseconds, so a frame this shortly before one counts as at it.
pub(crate) const ROUNDING_MICROS: i64 = 1_000;
/// Segments whose times are further apart are not contiguous.
const JUMP_MICROS: u64 = 50_000;

/// How long video at the end of a growing playlist waits for its audio.
const AUDIO_WAIT_MICROS: i64 = 3_000_000;

/// What to play.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Selection {
    /// A whole recording.
    Recording(RecordingId),
    /// The frames from one date up to another, of any recordings.
    Clip(WallTime, WallTime),
    /// The last part of a recording, as a live stream.
    Dvr(RecordingId, Duration),
}

impl Selection {
    pub(crate) fn dates(self, now: WallTime) -> Range<i64> {
        match self {
            Self::Recording(_) => 0..i64::MAX,
            Self::Clip(from, to) => from.0 - ROUNDING_MICROS..to.0 - ROUNDING_MICROS,
            Self::Dvr(_, length) => {
                now.0.saturating_sub_unsigned(length.as_micros() as u64)..i64::MAX
            }
        }
    }
}

/// A segment of the leading track, which is video if there is any, and the audio beside it.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    pub(crate) leader: EntryRef,
    pub(crate) audio: Option<EntryRef>,
}

impl Slot {
    pub(crate) fn track(&self, track: TrackKind) -> Option<&Entry> {
        Some(&*self.leader)
            .filter(|it| it.format.track == track)
            .or(self.audio.as_deref().filter(|_| track == TrackKind::Audio))
    }

    /// Whether its media continues that of `before` without a jump.
    pub(crate) fn follows(&self, before: &Self) -> bool {
        let (this, last) = (&self.leader.segment, &before.leader.segment);
        self.leader.recording == before.leader.recording
            && this.discontinuity == last.discontinuity
            && this.start.abs_diff(last.start.saturating_add(last.duration)) <= JUMP_MICROS
    }
}

/// See the module.
#[derive(Debug)]
pub struct Timeline {
    pub(crate) slots: Vec<Slot>,
    pub(crate) selection: Selection,
    pub(crate) dates: Range<i64>,
    /// The entries that its slots keep in memory, at most.
    entry_count: usize,
}

impl Timeline {
    pub(crate) fn new(chunks: &[Entries], selection: Selection, dates: Range<i64>) -> Self {
        let is_within = |it: &Entry| {
            it.segment.end_date() - 2 * ROUNDING_MICROS > dates.start && it.segment.date < dates.end
        };
        let mut all = chunks.iter().flat_map(|entries| entries.iter());
        let has_video = all.any(|it| it.format.track == TrackKind::Video && is_within(it));
        let audio = sorted(chunks, TrackKind::Audio);
        let (leaders, audio) =
            if has_video { (sorted(chunks, TrackKind::Video), audio) } else { (audio, Vec::new()) };
        let mut slots: Vec<Slot> = Vec::with_capacity(leaders.len());
        for leader in leaders {
            // A recording that follows another at once begins with that one's last segment.
            if slots.last().is_none_or(|last| last.leader.segment != leader.segment) {
                let beside = audio.binary_search_by_key(&key(&leader), |entry| key(entry));
                slots.push(Slot { leader, audio: beside.ok().map(|at| audio[at].clone()) });
            }
        }
        slots.truncate(
            slots.iter().rposition(|it| is_within(&it.leader)).map_or(0, |last| last + 1),
        );
        let first = slots.iter().position(|it| is_within(&it.leader)).unwrap_or(0);
        // Decoding starts at a keyframe.
        let start = slots
            .iter()
            .take(first + 1)
            .rposition(|it| it.leader.segment.independent)
            .unwrap_or(first);
        slots.drain(..start);
        let entry_count = chunks.iter().map(|entries| entries.len()).sum();
        Self { slots, selection, dates, entry_count }
    }

    /// The bytes that it takes.
    #[doc(hidden)]
    #[must_use]
    pub fn memory(&self) -> u64 {
        (self.entry_count * size_of::<Entry>() + self.slots.capacity() * size_of::<Slot>()) as u64
    }

    /// Whether it has no segments.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Whether all its tracks are stored up to `date`.
    #[must_use]
    pub fn reaches(&self, date: WallTime) -> bool {
        let has_audio = self.slots.iter().any(|slot| slot.audio.is_some());
        self.slots.last().is_some_and(|last| {
            last.leader.segment.end_date() >= date.0 && last.audio.is_some() == has_audio
        })
    }

    /// The slots without the last ones whose audio may yet be stored. Players skip a gap for good.
    pub(crate) fn settled(&self) -> &[Slot] {
        let Some(heard) = self.slots.iter().rposition(|slot| slot.audio.is_some()) else {
            return &self.slots;
        };
        let date = |slot: Option<&Slot>| slot.map_or(0, |it| it.leader.segment.date);
        let has_ended =
            date(self.slots.last()) - date(self.slots.get(heard + 1)) > AUDIO_WAIT_MICROS;
        if has_ended { &self.slots } else { &self.slots[..=heard] }
    }

    pub(crate) fn entries(&self, track: TrackKind) -> impl Iterator<Item = &Entry> {
        self.slots.iter().filter_map(move |slot| slot.track(track))
    }

    /// How many microseconds of a segment are before the end, if that is within it.
    pub(crate) fn cut(&self, entry: &Entry) -> Option<i64> {
        (self.dates.end < entry.segment.end_date() - 2 * ROUNDING_MICROS)
            .then(|| (self.dates.end - entry.segment.date).max(0))
    }
}

fn key(entry: &Entry) -> (RecordingId, u64) {
    (entry.recording, entry.segment.seq)
}

/// A track's entries in order. Of two with the same number, that of the later file counts.
fn sorted(chunks: &[Entries], track: TrackKind) -> Vec<EntryRef> {
    let all = chunks.iter().flat_map(EntryRef::all);
    let mut entries: Vec<_> = all.filter(|entry| entry.format.track == track).collect();
    entries.reverse();
    entries.sort_by_key(|entry| key(entry));
    entries.dedup_by_key(|entry| key(entry));
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::{Format, Segment};

    /// The gaps and the segments of a growing audio playlist, of segments of one second.
    fn audio_listed(video: u64, audio: u64) -> (usize, usize) {
        let recording = RecordingId::at(WallTime(0));
        let entry = |track, seq: u64| {
            let (codecs, keys, date) = (String::new(), String::new(), seq as i64 * 1_000_000);
            let format = Format { track, init: 0, rate: 1, codecs, shape: (1, 1), keys };
            let segment = Segment {
                seq,
                discontinuity: 0,
                date,
                start: date,
                lead: 0,
                duration: 1_000_000,
                bytes: 1,
                independent: true,
            };
            Entry { recording, format: format.into(), segment }
        };
        let entries = (0..video)
            .map(|seq| entry(TrackKind::Video, seq))
            .chain((0..audio).map(|seq| entry(TrackKind::Audio, seq)));
        let timeline = Timeline::new(
            &[Entries::new(entries.collect())],
            Selection::Recording(recording),
            0..i64::MAX,
        );
        let playlist = timeline.playlist(TrackKind::Audio, false).unwrap();
        (playlist.matches("#EXT-X-GAP").count(), playlist.matches("/audio/").count() - 1)
    }

    #[test]
    fn audio_is_a_gap_only_once_it_is_overdue() {
        assert_eq!(audio_listed(5, 4), (0, 4));
        assert_eq!(audio_listed(10, 4), (6, 4));
    }
}
