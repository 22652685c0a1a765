//! The segments that a request selects, in order and with audio beside video.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use headwater_media::WallTime;

use crate::index::{Entries, Entry, EntryRef, IndexFile, ROUNDING_MICROS, RecordingId, Track};

/// Segments whose times are further apart are not contiguous.
const JUMP_MICROS: u64 = 50_000;

/// How long the end of a growing playlist waits for a track that is missing there.
const TRACK_WAIT_MICROS: i64 = 3_000_000;

/// Audio that ends this much later than its video has gone on without it.
pub(crate) const OUTLAST_MICROS: i64 = 200_000;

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

/// The video and the first audio of one sequence number.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    /// The video, or else the audio.
    pub(crate) leader: EntryRef,
    /// The audio beside the video.
    audio: Option<EntryRef>,
}

impl Slot {
    /// Of [`Track::VIDEO`] or [`Track::AUDIO`].
    pub(crate) fn track(&self, track: Track) -> Option<&Entry> {
        self.entries().find(|entry| entry.format.id() == track)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        [&self.leader].into_iter().chain(&self.audio).map(|entry| &**entry)
    }

    /// See [`EntryRef::detached`].
    pub(crate) fn detached(&self) -> Self {
        Self { leader: self.leader.detached(), audio: self.audio.as_ref().map(EntryRef::detached) }
    }

    fn has(&self, track: Track) -> bool {
        self.track(track).is_some()
    }

    /// Whether the media of one of its tracks continues that of `before` without a jump.
    pub(crate) fn follows(&self, before: &Self) -> bool {
        let continues = |this: &Entry| {
            let last = before.track(this.format.id())?;
            Some(this.segment.start.abs_diff(last.segment.end()) <= JUMP_MICROS)
        };
        self.leader.recording == before.leader.recording
            && self.leader.segment.discontinuity == before.leader.segment.discontinuity
            && self.entries().filter_map(continues).max().unwrap_or_else(|| self.is_next_to(before))
    }

    fn is_next_to(&self, other: &Self) -> bool {
        self.leader.recording == other.leader.recording
            && self.leader.segment.seq.abs_diff(other.leader.segment.seq) == 1
    }
}

/// See the module.
#[derive(Debug)]
pub struct Timeline {
    pub(crate) slots: Vec<Slot>,
    /// The entries of each audio track after the first, in order.
    more_audio: Vec<(Track, Vec<EntryRef>)>,
    pub(crate) selection: Selection,
    pub(crate) dates: Range<i64>,
    /// Those that it was read from.
    pub(crate) files: Vec<IndexFile>,
    /// Then it grows in larger steps.
    pub(crate) is_in_bucket: bool,
    /// The entries that its slots keep in memory, at most.
    entry_count: usize,
}

impl Timeline {
    pub(crate) fn new(chunks: &[Entries], selection: Selection, dates: Range<i64>) -> Self {
        let is_within = |slot: &Slot| {
            let leader = &slot.leader.segment;
            // Audio may go on after the video's last frame.
            let outlasts = |end: &i64| *end > leader.end_date() + OUTLAST_MICROS;
            let end = slot.audio.as_ref().map(|audio| audio.segment.end_date()).filter(outlasts);
            end.unwrap_or(leader.end_date()) - 2 * ROUNDING_MICROS > dates.start
                && leader.date < dates.end
        };
        let mut slots = slots(chunks);
        slots.truncate(slots.iter().rposition(is_within).map_or(0, |last| last + 1));
        let first = slots.iter().position(is_within).unwrap_or(0);
        // Decoding starts at a keyframe.
        let start = slots
            .iter()
            .take(first + 1)
            .rposition(|it| it.leader.segment.independent)
            .unwrap_or(first);
        slots.drain(..start);
        let all = chunks.iter().flat_map(|entries| entries.iter()).map(|entry| entry.format.id());
        let more: BTreeSet<_> = all.filter(|track| *track > Track::AUDIO).collect();
        let more_audio = more.into_iter().map(|track| (track, sorted(chunks, track))).collect();
        let entry_count = chunks.iter().map(|entries| entries.len()).sum();
        Self {
            slots,
            more_audio,
            selection,
            dates,
            files: Vec::new(),
            is_in_bucket: false,
            entry_count,
        }
    }

    /// The bytes that it takes.
    #[doc(hidden)]
    #[must_use]
    pub fn memory(&self) -> u64 {
        let more: usize = self.more_audio.iter().map(|(_, entries)| entries.capacity()).sum();
        let slots = self.slots.capacity() * size_of::<Slot>();
        (self.entry_count * size_of::<Entry>() + slots + more * size_of::<EntryRef>()) as u64
    }

    /// Whether it has no segments.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Whether all its tracks are stored up to `date`.
    #[must_use]
    pub fn reaches(&self, date: WallTime) -> bool {
        self.slots.last().is_some_and(|last| {
            last.leader.segment.end_date() >= date.0
                && self.tracks().into_iter().all(|track| self.entry(last, track).is_some())
        })
    }

    /// The slots without the last ones of which a track may yet be stored. Players skip a gap for good.
    pub(crate) fn settled(&self) -> &[Slot] {
        let date = |slot: Option<&Slot>| slot.map_or(0, |it| it.leader.segment.date);
        let count = |track| {
            let after = self.slots.iter().rposition(|slot| self.entry(slot, track).is_some())? + 1;
            let has_ended =
                date(self.slots.last()) - date(self.slots.get(after)) > TRACK_WAIT_MICROS;
            (!has_ended).then_some(after)
        };
        &self.slots[..self.tracks().into_iter().filter_map(count).min().unwrap_or(self.slots.len())]
    }

    /// Leaves out the slots that begin after `date`.
    pub(crate) fn end_after(&mut self, date: i64) {
        let last = self.slots.iter().rposition(|slot| slot.leader.segment.date <= date);
        self.slots.truncate(last.map_or(0, |last| last + 1));
    }

    /// The tracks that have segments, video first.
    pub(crate) fn tracks(&self) -> Vec<Track> {
        let more = self.more_audio.iter().map(|(track, _)| *track);
        let all = [Track::VIDEO, Track::AUDIO].into_iter().chain(more);
        all.filter(|track| self.entries(*track).next().is_some()).collect()
    }

    pub(crate) fn entry<'a>(&'a self, slot: &'a Slot, track: Track) -> Option<&'a Entry> {
        let Some((_, entries)) = self.more_audio.iter().find(|(own, _)| *own == track) else {
            return slot.track(track);
        };
        let at = entries.binary_search_by_key(&key(&slot.leader), |entry| key(entry)).ok()?;
        Some(&entries[at])
    }

    pub(crate) fn entries(&self, track: Track) -> impl DoubleEndedIterator<Item = &Entry> {
        self.slots.iter().filter_map(move |slot| self.entry(slot, track))
    }
}

fn key(entry: &Entry) -> (RecordingId, u64) {
    (entry.recording, entry.segment.seq)
}

/// A track's entries in order. Of two with the same number, that of the later file counts.
fn sorted(chunks: &[Entries], track: Track) -> Vec<EntryRef> {
    let all = chunks.iter().flat_map(EntryRef::all);
    let mut entries: Vec<_> = all.filter(|entry| entry.format.id() == track).collect();
    entries.reverse();
    entries.sort_by_key(|entry| key(entry));
    entries.dedup_by_key(|entry| key(entry));
    entries
}

/// A slot for each number that has video or the first audio.
fn slots(chunks: &[Entries]) -> Vec<Slot> {
    let (video, audio) = (sorted(chunks, Track::VIDEO), sorted(chunks, Track::AUDIO));
    let mut slots = Vec::with_capacity(video.len().max(audio.len()));
    let mut audio = audio.into_iter().peekable();
    let alone = |leader| Slot { leader, audio: None };
    for leader in video {
        slots.extend(std::iter::from_fn(|| audio.next_if(|it| key(it) < key(&leader))).map(alone));
        slots.push(Slot { audio: audio.next_if(|it| key(it) == key(&leader)), leader });
    }
    slots.extend(audio.map(alone));
    let strays: Vec<_> = (0..slots.len()).map(|at| is_stray(&slots, at)).collect();
    let mut strays = strays.into_iter();
    slots.retain(|_| strays.next() == Some(false));
    // A recording that follows another at once begins with that one's last segment.
    slots.dedup_by(|next, last| next.leader.segment == last.leader.segment);
    slots
}

/// Audio begins a little apart from its video, so it may have one segment more at either end of a span.
fn is_stray(slots: &[Slot], at: usize) -> bool {
    let beside = [at.wrapping_sub(1), at + 1].map(|other| {
        let other = slots.get(other).filter(|other| other.is_next_to(&slots[at]));
        other.map(|other| other.has(Track::VIDEO))
    });
    !slots[at].has(Track::VIDEO) && matches!(beside, [Some(true), None] | [None, Some(true)])
}
