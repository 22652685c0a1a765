//! Puts the segments of one window on an MP4 file's timeline, which gives a section of the file.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Range;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use headwater_media::codec::silence::Silence;
use headwater_media::fmp4::{HeadPiece, MovieIndex, SampleTable, Samples};
use headwater_media::{ClockRate, MediaTime, StreamName};

use super::damaged;
use super::tables::{Reader, Tabled};
use crate::archive::Archive;
use crate::filler;
use crate::index::{Entry, Format, RecordingId, Track};
use crate::storage::StorageError;
use crate::timeline::{OUTLAST_MICROS, Slot, Timeline};

/// The most silence between two slots. A longer hole is a jump of the timestamps.
const SILENT_FRAMES_MAX: i64 = 10_000;

/// Where some consecutive bytes of a file come from.
#[derive(Clone, Hash)]
pub(super) enum Source {
    Head(Bytes),
    /// The payloads of the segment with this number.
    Segment(RecordingId, Track, u64),
    /// This payload, again and again.
    Repeated(&'static [u8]),
}

/// What one window adds to a file.
#[derive(Hash)]
pub(super) struct Section {
    /// For each table of the file's index.
    pub(super) rows: Vec<Bytes>,
    /// Each with the position of its end, counted from the section's first payload.
    pub(super) media: Vec<(u64, Source)>,
}

impl Section {
    pub(super) fn index_bytes(&self) -> u64 {
        self.rows.iter().map(|rows| rows.len() as u64).sum()
    }

    pub(super) fn media_bytes(&self) -> u64 {
        self.media.last().map_or(0, |(end, _)| *end)
    }

    pub(super) fn memory(&self) -> u64 {
        self.index_bytes() + size_of_val(&*self.media) as u64
    }

    pub(super) fn checksum(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

/// One of the file's tracks.
#[derive(Clone)]
struct Lane {
    id: Track,
    rate: ClockRate,
    silence: Option<Silence>,
    /// In ticks on the movie's timeline, once it has begun.
    end: Option<i64>,
}

impl Lane {
    fn micros(&self, ticks: i64) -> i64 {
        MediaTime::new(ticks, self.rate).micros()
    }

    fn ticks(&self, micros: i64) -> i64 {
        MediaTime::new(micros, ClockRate::MICROS).to_rate(self.rate).ticks()
    }

    /// When a segment's first frame is shown, and when its last has been.
    fn times(table: &SampleTable) -> Range<i64> {
        let first = table.shown().next().unwrap_or(0);
        first..first + table.duration()
    }

    /// The first frame that is shown from a date on, or else the segment's end.
    fn frame_at(&self, (entry, table): (&Entry, &SampleTable), date: i64) -> i64 {
        let times = Self::times(table);
        let time = times.start
            + self.ticks(date.saturating_sub(entry.segment.date).clamp(0, i32::MAX.into()));
        table.shown().filter(|shown| *shown >= time).min().unwrap_or(times.end.max(time))
    }
}

/// Between sections it is small, and a clone writes the same section from the same window.
#[derive(Clone, Default)]
pub(super) struct Writer {
    index: MovieIndex,
    tracks: Vec<Lane>,
    /// The size of the earlier sections' payloads.
    media_bytes: u64,
    /// That of the section being written.
    media: Vec<(u64, Source)>,
    /// What the movie's time is ahead of the current segments', and its end so far, in microseconds.
    offset: i64,
    pub(super) end: i64,
    last: Option<Slot>,
}

impl Writer {
    pub(super) fn add_track(&mut self, format: &Format, init: Bytes) -> Result<(), StorageError> {
        let rate = ClockRate::new(format.rate).ok_or_else(damaged)?;
        self.index.add_track(init, rate, format.language().as_ref());
        self.tracks.push(Lane {
            id: format.id(),
            rate,
            silence: filler::silence(format),
            end: None,
        });
        Ok(())
    }

    pub(super) async fn write(
        &mut self,
        archive: &Archive,
        name: &StreamName,
        timeline: &Timeline,
    ) -> Result<Section, StorageError> {
        let tracks: Vec<_> = self.tracks.iter().map(|lane| lane.id).collect();
        let mut slots = Reader { archive, name, timeline, tracks: &tracks }.read();
        while let Some(slot) = slots.try_next().await? {
            self.append(timeline, slot);
            tokio::task::coop::consume_budget().await;
        }
        self.last = self.last.as_ref().map(Slot::detached);
        self.media.shrink_to_fit();
        let section =
            Section { rows: self.index.take_rows(), media: std::mem::take(&mut self.media) };
        self.media_bytes += section.media_bytes();
        Ok(section)
    }

    /// `None` without samples, or if an init section is damaged.
    pub(super) fn into_head(self) -> Option<Vec<HeadPiece>> {
        self.index.into_head(MediaTime::new(self.end, ClockRate::MICROS), self.media_bytes)
    }

    fn append(&mut self, timeline: &Timeline, (slot, tables): Tabled<'_>) {
        let (dates, mut is_leader) = (&timeline.dates, true);
        for (at, table) in tables.into_iter().enumerate() {
            let lane = &self.tracks[at];
            let Some((entry, mut table)) = timeline.entry(slot, lane.id).zip(table) else {
                self.fill(at, self.tracks[at].ticks(self.end));
                continue;
            };
            let times = Lane::times(&table);
            let end = entry
                .segment
                .cut(dates.end)
                .map_or(times.end, |_| lane.frame_at((entry, &table), dates.end));
            match &self.last {
                _ if !is_leader => {}
                None => self.offset = -lane.micros(lane.frame_at((entry, &table), dates.start)),
                Some(last) if !slot.follows(last) => {
                    self.offset = self.end - lane.micros(times.start)
                }
                Some(_) => {}
            }
            let movie_end = lane.micros(end) + self.offset;
            if std::mem::take(&mut is_leader) || movie_end > self.end + OUTLAST_MICROS {
                self.end = movie_end;
            }
            if end < times.end {
                table.truncate(end);
            }
            // Decoding starts at a keyframe.
            if lane.end.is_some() || entry.segment.independent || self.last.is_none() {
                let (offset, source) = (
                    lane.ticks(self.offset),
                    Source::Segment(entry.recording, lane.id, entry.segment.seq),
                );
                self.fill(at, times.start + offset);
                self.add(at, (&table, offset), source);
            }
        }
        // Unless none of its segments could be read.
        if !is_leader {
            self.last = Some(slot.clone());
        }
    }

    /// Adds silence up to `until` to audio that has begun: browsers would close the hole, and play it early.
    fn fill(&mut self, at: usize, until: i64) {
        let Lane { silence: Some(silence), end: Some(end), .. } = self.tracks[at] else { return };
        let count = ((until - end) / i64::from(silence.samples)).clamp(0, SILENT_FRAMES_MAX);
        if let Some(samples) =
            Samples::repeat(Bytes::from_static(silence.payload), 0, count as usize, silence.samples)
        {
            self.add(at, (&samples.table(), end), Source::Repeated(silence.payload));
        }
    }

    fn add(&mut self, at: usize, (table, offset): (&SampleTable, i64), source: Source) {
        let position = self.media.last().map_or(0, |(end, _)| *end);
        self.index.append(at, table, offset, self.media_bytes + position);
        self.media.push((position + table.bytes(), source));
        self.tracks[at].end = Some(Lane::times(table).end + offset);
    }
}
