//! The index (`moov`) of an ordinary MP4 file, built segment by segment in the form that it is sent in.
//!
//! Edit lists hide the frames before time zero and after the end, which other frames need.

use bytes::{BufMut, Bytes};

use super::boxes::{children, find};
use super::fragment::FLAGS_SYNC;
use super::sample_table::SampleTable;
use crate::language::Language;
use crate::time::{ClockRate, MediaTime};

/// The start of every file.
pub(super) const FILE_TYPE: &[u8] = b"\0\0\0\x18ftypisom\0\0\x02\0isomiso4";
/// The header of an `mdat` with a size of 64 bits.
const MEDIA_HEADER_BYTES: u64 = 16;
const NORMAL_RATE: u32 = 0x1_0000;
/// Track flags of `tkhd`: in the movie, but not played unless it is chosen.
const NOT_ENABLED: u8 = 2;
/// The sample tables of one track.
const TABLES: usize = 6;

/// One sample table of one track.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TableId(usize);

impl TableId {
    /// Its place in what [`MovieIndex::take_rows`] returns.
    #[must_use]
    pub fn index(self) -> usize {
        self.0
    }

    /// Its `rows` as they stand in a file whose payloads follow `head_bytes`.
    #[must_use]
    pub fn placed(self, rows: Bytes, head_bytes: u64) -> Bytes {
        if self.0 % TABLES != TABLES - 1 {
            return rows;
        }
        let positions = rows.as_chunks().0.iter().map(|row| u64::from_be_bytes(*row));
        positions.flat_map(|position| (head_bytes + position).to_be_bytes()).collect()
    }
}

/// Consecutive bytes of a file's head.
#[derive(Clone, Debug)]
pub enum HeadPiece {
    /// These.
    Bytes(Bytes),
    /// All rows that were taken of a table, and their size.
    Rows(TableId, u64),
}

type Pieces = Vec<HeadPiece>;

/// The tracks of an MP4 file, and where their samples are. Once its rows are taken it is small, and a
/// clone makes the same rows from the same segments.
#[derive(Clone, Default)]
pub struct MovieIndex {
    tracks: Vec<MovieTrack>,
}

#[derive(Clone)]
struct MovieTrack {
    init: Bytes,
    rate: ClockRate,
    language: Option<[u8; 3]>,
    /// Decode times on the movie's timeline: of the first sample, and after the last.
    span: (i64, i64),
    count: u32,
    /// Not yet in `durations`, since the next segment may change it.
    last_duration: Option<u32>,
    durations: Runs,
    compositions: Runs,
    has_negative_composition: bool,
    sizes: Rows,
    /// The numbers of the keyframes; empty while all samples are.
    keyframes: Rows,
    has_delta_frames: bool,
    /// A row for each chunk whose count of samples differs from `last_chunk_samples`.
    chunk_samples: Rows,
    last_chunk_samples: Option<u32>,
    positions: Rows,
}

/// The rows of a table.
#[derive(Clone)]
struct Rows {
    id: TableId,
    taken_bytes: u64,
    pending: Vec<u8>,
}

impl Rows {
    fn put(&mut self, fields: impl IntoIterator<Item = u32>) {
        fields.into_iter().for_each(|field| self.pending.put_u32(field));
    }

    fn bytes(&self) -> u64 {
        self.taken_bytes + self.pending.len() as u64
    }

    fn take(&mut self) -> Bytes {
        self.taken_bytes = self.bytes();
        std::mem::take(&mut self.pending).into_boxed_slice().into()
    }

    /// A box of the `fields`, the count of rows, and the rows.
    fn into_table(self, kind: &[u8; 4], fields: &[u8], row_bytes: u64) -> Pieces {
        let count = (self.bytes() / row_bytes) as u32;
        let header = piece([fields, &count.to_be_bytes()].concat());
        boxed(kind, vec![header, HeadPiece::Rows(self.id, self.taken_bytes), piece(self.pending)])
    }
}

/// Rows of a count and a value.
#[derive(Clone)]
struct Runs {
    rows: Rows,
    open: Option<(u32, u32)>,
}

impl Runs {
    fn push(&mut self, value: u32) {
        match &mut self.open {
            Some((count, open)) if *open == value => *count += 1,
            _ => {
                self.close();
                self.open = Some((1, value));
            }
        }
    }

    fn close(&mut self) {
        if let Some((count, value)) = self.open.take() {
            self.rows.put([count, value]);
        }
    }

    fn is_all_zero(&self) -> bool {
        self.rows.bytes() == 0 && self.open.is_none_or(|(_, value)| value == 0)
    }

    fn into_table(mut self, kind: &[u8; 4], version: u8) -> Pieces {
        self.close();
        self.rows.into_table(kind, &[version, 0, 0, 0], 8)
    }
}

/// What a track's boxes need to know of the movie.
#[derive(Clone, Copy)]
struct Placement {
    id: u32,
    /// The movie's end, at [`ClockRate::VIDEO`].
    end: i64,
    /// Among several audio tracks: whether this one plays by default.
    alternative: Option<bool>,
}

impl MovieIndex {
    /// Adds a track with the sample entry of an init section, and returns its index.
    pub fn add_track(
        &mut self,
        init: Bytes,
        rate: ClockRate,
        language: Option<&Language>,
    ) -> usize {
        let first = self.tracks.len() * TABLES;
        let rows = |at| Rows { id: TableId(first + at), taken_bytes: 0, pending: Vec::new() };
        let [durations, compositions, sizes, keyframes, chunk_samples, positions] =
            std::array::from_fn(rows);
        self.tracks.push(MovieTrack {
            init,
            rate,
            language: language.and_then(Language::three_letters),
            span: (0, 0),
            count: 0,
            last_duration: None,
            durations: Runs { rows: durations, open: None },
            compositions: Runs { rows: compositions, open: None },
            has_negative_composition: false,
            sizes,
            keyframes,
            has_delta_frames: false,
            chunk_samples,
            last_chunk_samples: None,
            positions,
        });
        self.tracks.len() - 1
    }

    /// Adds a segment whose times are `offset` ticks behind the movie's, and whose payloads are at `position`.
    pub fn append(&mut self, track: usize, table: &SampleTable, offset: i64, position: u64) {
        if let Some(track) = self.tracks.get_mut(track) {
            track.append(table, table.start + offset, position);
        }
    }

    /// Removes the rows that each table has gained since the last call.
    pub fn take_rows(&mut self) -> Vec<Bytes> {
        self.tracks.iter_mut().flat_map(MovieTrack::tables).map(Rows::take).collect()
    }

    /// All of the file before its `media_bytes` of payloads, from which the positions count. Call
    /// [`Self::take_rows`] first. `None` without samples, or if an init section is damaged.
    #[must_use]
    pub fn into_head(self, end: MediaTime, media_bytes: u64) -> Option<Vec<HeadPiece>> {
        let mut head = vec![piece(FILE_TYPE)];
        head.extend(self.into_movie_box(end)?);
        let size = (MEDIA_HEADER_BYTES + media_bytes).to_be_bytes();
        head.push(piece([b"\0\0\0\x01mdat", &size[..]].concat()));
        Some(head)
    }

    /// The `moov` of an index whose rows were never taken.
    pub(super) fn into_bytes(self, end: MediaTime) -> Option<Bytes> {
        let mut all = Vec::new();
        for piece in self.into_movie_box(end)? {
            if let HeadPiece::Bytes(bytes) = piece {
                all.put(bytes);
            }
        }
        Some(all.into())
    }

    fn into_movie_box(mut self, end: MediaTime) -> Option<Pieces> {
        let end = end.to_rate(ClockRate::VIDEO).ticks();
        let next_id = self.tracks.len() as u32 + 1;
        self.tracks.retain(|track| track.count > 0);
        let mut header = find(&self.tracks.first()?.init, &[b"moov", b"mvhd"])?.to_vec();
        header.get_mut(96..100)?.copy_from_slice(&next_id.to_be_bytes());
        let mut body = header_box(b"mvhd", &header, &[ClockRate::VIDEO.hz()], end)?;
        let audio_tracks = self.tracks.iter().filter(|track| track.is_audio()).count();
        let mut is_default = true;
        for (id, track) in (1..).zip(self.tracks) {
            let is_alternative = audio_tracks > 1 && track.is_audio();
            let alternative = is_alternative.then(|| std::mem::take(&mut is_default));
            body.extend(track.into_box(Placement { id, end, alternative })?);
        }
        Some(boxed(b"moov", body))
    }
}

impl MovieTrack {
    /// In the order of their ids.
    fn tables(&mut self) -> [&mut Rows; TABLES] {
        let Self { durations, compositions, sizes, keyframes, chunk_samples, positions, .. } = self;
        [&mut durations.rows, &mut compositions.rows, sizes, keyframes, chunk_samples, positions]
    }

    fn is_audio(&self) -> bool {
        find(&self.init, &[b"moov", b"trak", b"mdia", b"minf", b"smhd"]).is_some()
    }

    fn append(&mut self, table: &SampleTable, start: i64, position: u64) {
        match &mut self.last_duration {
            Some(last) => {
                // The last sample fills a gap, or yields to an overlap as far as it can.
                let duration = (i64::from(*last) + start - self.span.1).clamp(1, i32::MAX.into());
                self.span.1 += duration - i64::from(*last);
                *last = duration as u32;
            }
            None => self.span = (start, start),
        }
        self.span.1 += table.duration();
        self.positions.pending.put_u64(position);
        let (chunk, samples) = ((self.positions.bytes() / 8) as u32, table.samples.len() as u32);
        if self.last_chunk_samples.replace(samples) != Some(samples) {
            self.chunk_samples.put([chunk, samples, 1]);
        }
        for sample in &table.samples {
            if let Some(duration) = self.last_duration.replace(sample.duration) {
                self.durations.push(duration);
            }
            self.compositions.push(sample.composition.cast_unsigned());
            self.has_negative_composition |= sample.composition < 0;
            self.sizes.put([sample.size]);
            match (self.has_delta_frames, sample.flags == FLAGS_SYNC) {
                (true, true) => self.keyframes.put([self.count + 1]),
                (false, false) => {
                    self.has_delta_frames = true;
                    self.keyframes.put(1..=self.count);
                }
                _ => {}
            }
            self.count += 1;
        }
    }

    /// The `trak` box.
    fn into_box(self, Placement { id, end, alternative }: Placement) -> Option<Pieces> {
        let init = self.init.clone();
        let track = find(&init, &[b"moov", b"trak"])?;
        let mut track_header = find(track, &[b"tkhd"])?.to_vec();
        if let Some(is_default) = alternative {
            *track_header.get_mut(35)? = 1; // alternate_group
            if !is_default {
                track_header[3] = NOT_ENABLED;
            }
        }
        let mut media_header = find(track, &[b"mdia", b"mdhd"])?.to_vec();
        if let Some(letters) = self.language {
            let packed = letters.iter().fold(0, |code, letter| code << 5 | u16::from(letter & 31));
            media_header.get_mut(20..22)?.copy_from_slice(&packed.to_be_bytes());
        }
        let mut body = header_box(b"tkhd", &track_header, &[id, 0], end)?;
        body.extend(self.edits(end));
        let duration = self.span.1 - self.span.0;
        let mut media = header_box(b"mdhd", &media_header, &[self.rate.hz()], duration)?;
        media.extend(copied(b"hdlr", find(track, &[b"mdia", b"hdlr"])?));
        let information = find(track, &[b"mdia", b"minf"])?;
        let others = children(information).filter(|(kind, _)| *kind != b"stbl");
        let mut inner: Pieces = others.flat_map(|(kind, body)| copied(kind, body)).collect();
        inner.extend(self.into_sample_tables(find(information, &[b"stbl", b"stsd"])?));
        media.extend(boxed(b"minf", inner));
        body.extend(boxed(b"mdia", media));
        Some(boxed(b"trak", body))
    }

    fn edits(&self, end: i64) -> Pieces {
        let late = MediaTime::new(self.span.0, self.rate).to_rate(ClockRate::VIDEO);
        let late = late.ticks().clamp(0, end.max(0));
        let wait = (late > 0).then_some([late, -1]);
        let is_wide = needs_64_bits(end);
        let mut rows = vec![is_wide.into(), 0, 0, 0];
        rows.put_u32(1 + u32::from(wait.is_some()));
        for edit in wait.into_iter().chain([[end - late, (-self.span.0).max(0)]]) {
            edit.into_iter().for_each(|time| put_time(&mut rows, time, is_wide));
            rows.put_u32(NORMAL_RATE);
        }
        boxed(b"edts", copied(b"elst", &rows))
    }

    fn into_sample_tables(mut self, descriptions: &[u8]) -> Pieces {
        let mut body = copied(b"stsd", descriptions);
        self.last_duration.into_iter().for_each(|duration| self.durations.push(duration));
        body.extend(self.durations.into_table(b"stts", 0));
        if !self.compositions.is_all_zero() {
            body.extend(
                self.compositions.into_table(b"ctts", self.has_negative_composition.into()),
            );
        }
        if self.has_delta_frames {
            body.extend(self.keyframes.into_table(b"stss", &[0; 4], 4));
        }
        body.extend(self.chunk_samples.into_table(b"stsc", &[0; 4], 12));
        body.extend(self.sizes.into_table(b"stsz", &[0; 8], 4));
        body.extend(self.positions.into_table(b"co64", &[0; 4], 8));
        boxed(b"stbl", body)
    }
}

fn piece(bytes: impl Into<Bytes>) -> HeadPiece {
    HeadPiece::Bytes(bytes.into())
}

fn boxed(kind: &[u8; 4], mut body: Pieces) -> Pieces {
    let lengths = body.iter().map(|piece| match piece {
        HeadPiece::Bytes(bytes) => bytes.len() as u64,
        HeadPiece::Rows(_, bytes) => *bytes,
    });
    let size = u32::try_from(8 + lengths.sum::<u64>()).unwrap_or(0);
    body.insert(0, piece([size.to_be_bytes(), *kind].concat()));
    body
}

fn copied(kind: &[u8; 4], body: &[u8]) -> Pieces {
    boxed(kind, vec![piece(body.to_vec())])
}

/// Some players read the 32 bits as signed, which last for 6.6 hours of video.
fn needs_64_bits(time: i64) -> bool {
    time > i32::MAX.into()
}

fn put_time(out: &mut Vec<u8>, time: i64, is_wide: bool) {
    if is_wide { out.put_i64(time) } else { out.put_i32(time as i32) }
}

/// A `mvhd`, `tkhd` or `mdhd` like `template`, with these `fields` before its `duration`.
fn header_box(kind: &[u8; 4], template: &[u8], fields: &[u32], duration: i64) -> Option<Pieces> {
    let is_wide = needs_64_bits(duration);
    let mut body = vec![u8::from(is_wide)];
    body.put_slice(template.get(1..4)?);
    // The dates of creation and of modification.
    body.put_bytes(0, if is_wide { 16 } else { 8 });
    fields.iter().for_each(|field| body.put_u32(*field));
    put_time(&mut body, duration, is_wide);
    body.put_slice(template.get(16 + 4 * fields.len()..)?);
    Some(copied(kind, &body))
}
