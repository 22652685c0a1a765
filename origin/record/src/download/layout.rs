//! Lays out a timeline as an MP4 file: its index, and where each of its bytes comes from.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use headwater_media::codec::silence::Silence;
use headwater_media::fmp4::{MovieIndex, SampleTable, Samples};
use headwater_media::{ClockRate, MediaTime, StreamName, WallTime};

use super::tables::{Reader, Tabled};
use super::{DownloadError, damaged};
use crate::archive::Archive;
use crate::filler;
use crate::index::{Entry, RecordingId, Track, TrackKind};
use crate::timeline::{OUTLAST_MICROS, Slot, Timeline};

/// The most silence between two slots. A longer hole is a jump of the timestamps.
const SILENT_FRAMES_MAX: i64 = 10_000;

/// Where some consecutive bytes of a file come from.
#[derive(Clone)]
pub(super) enum Source {
    Head(Bytes),
    /// The payloads of the segment with this number.
    Segment(RecordingId, Track, u64),
    /// This payload, again and again.
    Repeated(&'static [u8]),
}

/// See the module.
pub(crate) struct Layout {
    /// Each with the position of its end.
    parts: Vec<(u64, Source)>,
    head_bytes: u64,
    checksum: u32,
}

impl Layout {
    /// `fits` says whether it may take so many bytes of memory.
    pub(crate) async fn new(
        archive: &Archive,
        name: &StreamName,
        timeline: &Timeline,
        mut fits: impl FnMut(u64) -> bool,
    ) -> Result<Self, DownloadError> {
        let tracks = timeline.tracks();
        let mut writer = Writer {
            timeline,
            index: MovieIndex::default(),
            tracks: Vec::new(),
            parts: Vec::new(),
            offset: 0,
            end: 0,
            last: None,
        };
        for first in tracks.iter().filter_map(|track| timeline.entries(*track).next()) {
            check(timeline, first).map_err(DownloadError::Unfit)?;
            let Entry { recording, format, .. } = first;
            let init = archive.get(name, *recording, &format.init_file()).await?;
            let rate = ClockRate::new(format.rate).ok_or_else(damaged)?;
            writer.index.add_track(init, rate, format.language().as_ref());
            writer.tracks.push(Lane {
                id: format.id(),
                rate,
                silence: filler::silence(format),
                end: None,
            });
        }
        let mut slots = Reader { archive, name, timeline, tracks: &tracks }.read().await?;
        while let Some(slot) = slots.try_next().await? {
            writer.append(slot);
            if !fits(
                writer.index.memory()
                    + (writer.parts.capacity() * size_of::<(u64, Source)>()) as u64,
            ) {
                return Err(DownloadError::TooLong { minutes_max: writer.end / 60_000_000 });
            }
            // Tables from memory would otherwise hold the thread for days of media.
            tokio::task::coop::consume_budget().await;
        }
        Ok(writer.finish().ok_or_else(damaged)?)
    }

    /// The file's size.
    pub(crate) fn length(&self) -> u64 {
        self.parts.last().map_or(0, |(end, _)| *end)
    }

    /// The bytes of memory that it takes.
    pub(crate) fn memory(&self) -> u64 {
        self.head_bytes + (self.parts.capacity() * size_of::<(u64, Source)>()) as u64
    }

    /// A strong `ETag`, the same at every node.
    pub(crate) fn tag(&self) -> String {
        format!("\"{:x}-{:08x}\"", self.length(), self.checksum)
    }

    /// The parts that `range` touches, each with the range within it.
    pub(super) fn parts_of(
        self: Arc<Self>,
        range: Range<u64>,
    ) -> impl Iterator<Item = (Source, Range<usize>)> + Send {
        let first = self.parts.partition_point(|(end, _)| *end <= range.start);
        (first..).map_while(move |at| {
            let (end, source) = self.parts.get(at)?;
            let start = at.checked_sub(1).map_or(0, |before| self.parts[before].0);
            let within = |position: u64| (position.clamp(start, *end) - start) as usize;
            (start < range.end).then(|| (source.clone(), within(range.start)..within(range.end)))
        })
    }
}

/// Whether the track that begins with `first` can be one of a file.
fn check(timeline: &Timeline, first: &Entry) -> Result<(), String> {
    let first = &first.format;
    for slot in &timeline.slots {
        let Some(Entry { format, .. }) = timeline.entry(slot, first.id()) else { continue };
        // Keyframes carry their own parameter sets, so the video's size may change.
        let is_alike = format.codecs.get(..4) == first.codecs.get(..4)
            && (first.track == TrackKind::Video
                || (&format.codecs, format.shape) == (&first.codecs, first.shape));
        if !format.keys.is_empty() {
            return Err("an encrypted recording plays only by HLS".into());
        } else if !is_alike {
            let (track, date) =
                (first.id(), WallTime(slot.leader.segment.date).to_rfc3339_millis());
            return Err(format!(
                "the {track} format changes at {date}: ask for the parts before and after"
            ));
        }
    }
    Ok(())
}

/// One of the file's tracks.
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

struct Writer<'a> {
    timeline: &'a Timeline,
    index: MovieIndex,
    tracks: Vec<Lane>,
    /// As in [`Layout`], counted from the first payload.
    parts: Vec<(u64, Source)>,
    /// What the movie's time is ahead of the current segments', and its end so far, in microseconds.
    offset: i64,
    end: i64,
    last: Option<&'a Slot>,
}

impl<'a> Writer<'a> {
    fn append(&mut self, (slot, tables): Tabled<'a>) {
        let (dates, mut is_leader) = (&self.timeline.dates, true);
        for (at, table) in tables.into_iter().enumerate() {
            let lane = &self.tracks[at];
            let Some((entry, mut table)) = self.timeline.entry(slot, lane.id).zip(table) else {
                self.fill(at, self.tracks[at].ticks(self.end));
                continue;
            };
            let times = Lane::times(&table);
            let end = self
                .timeline
                .cut(entry)
                .map_or(times.end, |_| lane.frame_at((entry, &table), dates.end));
            match self.last {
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
        self.last = Some(slot);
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
        let position = self.parts.last().map_or(0, |(end, _)| *end);
        self.index.append(at, table, offset, position);
        self.parts.push((position + table.bytes(), source));
        self.tracks[at].end = Some(Lane::times(table).end + offset);
    }

    fn finish(mut self) -> Option<Layout> {
        let media_bytes = self.parts.last()?.0;
        let head =
            self.index.into_head(MediaTime::new(self.end, ClockRate::MICROS), media_bytes)?;
        let (mut checksum, mut head_bytes) = (crc32fast::Hasher::new(), 0);
        let place = |piece: Bytes| {
            checksum.update(&piece);
            head_bytes += piece.len() as u64;
            (head_bytes, Source::Head(piece))
        };
        let head: Vec<_> = head.into_iter().filter(|piece| !piece.is_empty()).map(place).collect();
        self.parts.iter_mut().for_each(|(end, _)| *end += head_bytes);
        self.parts.reserve_exact(head.len());
        self.parts.splice(..0, head);
        self.parts.shrink_to_fit();
        Some(Layout { parts: self.parts, head_bytes, checksum: checksum.finalize() })
    }
}
