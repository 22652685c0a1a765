//! The segments that a request selects, in order and with audio beside video.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use headwater_media::WallTime;

use crate::index::{Entry, RecordingId, TrackKind};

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
    pub(crate) leader: Entry,
    pub(crate) audio: Option<Entry>,
}

impl Slot {
    pub(crate) fn track(&self, track: TrackKind) -> Option<&Entry> {
        Some(&self.leader)
            .filter(|it| it.format.track == track)
            .or(self.audio.as_ref().filter(|_| track == TrackKind::Audio))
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
}

impl Timeline {
    pub(crate) fn new(entries: Vec<Entry>, selection: Selection, dates: Range<i64>) -> Self {
        let is_within = |it: &Entry| {
            it.segment.end_date() - 2 * ROUNDING_MICROS > dates.start && it.segment.date < dates.end
        };
        let has_video =
            entries.iter().any(|it| it.format.track == TrackKind::Video && is_within(it));
        let (mut leaders, mut audio) = (BTreeMap::new(), BTreeMap::new());
        for entry in entries {
            let track = if (entry.format.track == TrackKind::Video) == has_video {
                &mut leaders
            } else {
                &mut audio
            };
            track.insert((entry.recording, entry.segment.seq), entry);
        }
        let mut slots: Vec<Slot> = Vec::new();
        for (key, leader) in leaders {
            // A recording that follows another at once begins with that one's last segment.
            if slots.last().is_none_or(|last| last.leader.segment != leader.segment) {
                slots.push(Slot { leader, audio: audio.remove(&key).filter(|_| has_video) });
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
        Self { slots: slots.split_off(start), selection, dates }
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
        let timeline =
            Timeline::new(entries.collect(), Selection::Recording(recording), 0..i64::MAX);
        let playlist = timeline.playlist(TrackKind::Audio, false).unwrap();
        (playlist.matches("#EXT-X-GAP").count(), playlist.matches("/audio/").count() - 1)
    }

    #[test]
    fn audio_is_a_gap_only_once_it_is_overdue() {
        assert_eq!(audio_listed(5, 4), (0, 4));
        assert_eq!(audio_listed(10, 4), (6, 4));
    }
}
