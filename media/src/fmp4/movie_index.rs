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

/// Consecutive bytes, so that large tables are not copied.
type Pieces = Vec<Bytes>;

/// The tracks of an MP4 file, and where their samples are.
#[derive(Default)]
pub struct MovieIndex {
    tracks: Vec<MovieTrack>,
}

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
    sizes: Vec<u8>,
    /// The numbers of the keyframes; `None` while all samples are.
    keyframes: Option<Vec<u8>>,
    /// Position and sample count.
    chunks: Vec<(u64, u32)>,
}

/// Rows of a count and a value.
#[derive(Default)]
struct Runs {
    rows: Vec<u8>,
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
            self.rows.put_u32(count);
            self.rows.put_u32(value);
        }
    }

    fn is_all_zero(&self) -> bool {
        self.rows.is_empty() && self.open.is_none_or(|(_, value)| value == 0)
    }

    fn into_table(mut self, kind: &[u8; 4], version: u8) -> Pieces {
        self.close();
        table(kind, version, 8, self.rows)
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
        self.tracks.push(MovieTrack {
            init,
            rate,
            language: language.and_then(Language::three_letters),
            span: (0, 0),
            count: 0,
            last_duration: None,
            durations: Runs::default(),
            compositions: Runs::default(),
            has_negative_composition: false,
            sizes: Vec::new(),
            keyframes: None,
            chunks: Vec::new(),
        });
        self.tracks.len() - 1
    }

    /// Adds a segment whose times are `offset` ticks behind the movie's, and whose payloads are at `position`.
    pub fn append(&mut self, track: usize, table: &SampleTable, offset: i64, position: u64) {
        if let Some(track) = self.tracks.get_mut(track) {
            track.append(table, table.start + offset, position);
        }
    }

    /// The bytes that it takes.
    #[must_use]
    pub fn memory(&self) -> u64 {
        let of_track = |track: &MovieTrack| {
            let tables = [&track.durations.rows, &track.compositions.rows, &track.sizes];
            let tables = tables.into_iter().chain(&track.keyframes).map(Vec::capacity);
            tables.sum::<usize>() + track.chunks.capacity() * size_of::<(u64, u32)>()
        };
        self.tracks.iter().map(of_track).sum::<usize>() as u64
    }

    /// All of the file before its `media_bytes` of payloads, from which the positions count. `None`
    /// without samples, or if an init section is damaged.
    #[must_use]
    pub fn into_head(self, end: MediaTime, media_bytes: u64) -> Option<Vec<Bytes>> {
        let mut head = vec![Bytes::from_static(FILE_TYPE)];
        head.extend(self.into_movie_box(end, true)?);
        let size = (MEDIA_HEADER_BYTES + media_bytes).to_be_bytes();
        head.push([b"\0\0\0\x01mdat", &size[..]].concat().into());
        Some(head)
    }

    pub(super) fn into_movie_box(mut self, end: MediaTime, is_first: bool) -> Option<Pieces> {
        let end = end.to_rate(ClockRate::VIDEO).ticks();
        let next_id = self.tracks.len() as u32 + 1;
        self.tracks.retain(|track| track.count > 0);
        let mut header = find(&self.tracks.first()?.init, &[b"moov", b"mvhd"])?.to_vec();
        header.get_mut(96..100)?.copy_from_slice(&next_id.to_be_bytes());
        let mut body = header_box(b"mvhd", &header, &[ClockRate::VIDEO.hz()], end)?;
        let audio_tracks = self.tracks.iter().filter(|track| track.is_audio()).count();
        let (mut is_default, mut offset_tables) = (true, Vec::new());
        for (id, track) in (1..).zip(self.tracks) {
            let is_alternative = audio_tracks > 1 && track.is_audio();
            let alternative = is_alternative.then(|| std::mem::take(&mut is_default));
            let positions: Vec<_> = track.chunks.iter().map(|(position, _)| *position).collect();
            body.extend(track.into_box(Placement { id, end, alternative })?);
            offset_tables.push((body.len() - 1, positions));
        }
        let head_bytes = FILE_TYPE.len() as u64 + 8 + length(&body) + MEDIA_HEADER_BYTES;
        let base = if is_first { head_bytes } else { 0 };
        for (at, positions) in offset_tables {
            let rows = positions.iter().flat_map(|position| (base + position).to_be_bytes());
            body[at] = rows.collect();
        }
        Some(boxed(b"moov", body))
    }
}

impl MovieTrack {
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
        self.chunks.push((position, table.samples.len() as u32));
        for sample in &table.samples {
            if let Some(duration) = self.last_duration.replace(sample.duration) {
                self.durations.push(duration);
            }
            self.compositions.push(sample.composition.cast_unsigned());
            self.has_negative_composition |= sample.composition < 0;
            self.sizes.put_u32(sample.size);
            match (&mut self.keyframes, sample.flags == FLAGS_SYNC) {
                (Some(keyframes), true) => keyframes.put_u32(self.count + 1),
                (None, false) => {
                    self.keyframes = Some((1..=self.count).flat_map(u32::to_be_bytes).collect());
                }
                _ => {}
            }
            self.count += 1;
        }
    }

    /// The `trak` box, whose last piece stands in for the chunks' positions.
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
        let (is_wide, mut rows) = (needs_64_bits(end), Vec::new());
        for edit in wait.into_iter().chain([[end - late, (-self.span.0).max(0)]]) {
            edit.into_iter().for_each(|time| put_time(&mut rows, time, is_wide));
            rows.put_u32(NORMAL_RATE);
        }
        boxed(b"edts", table(b"elst", is_wide.into(), if is_wide { 20 } else { 12 }, rows))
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
        body.extend(self.keyframes.into_iter().flat_map(|rows| table(b"stss", 0, 4, rows)));
        let (mut counts, mut last) = (Vec::new(), None);
        for (number, (_, count)) in (1..).zip(&self.chunks) {
            if last.replace(count) != Some(count) {
                [number, *count, 1].into_iter().for_each(|field| counts.put_u32(field));
            }
        }
        body.extend(table(b"stsc", 0, 12, counts));
        let sizes_header = [0, 0, self.count].map(u32::to_be_bytes).concat();
        body.extend(boxed(b"stsz", vec![sizes_header.into(), shrunk(self.sizes)]));
        body.extend(table(b"co64", 0, 8, vec![0; 8 * self.chunks.len()]));
        boxed(b"stbl", body)
    }
}

fn length(pieces: &[Bytes]) -> u64 {
    pieces.iter().map(|piece| piece.len() as u64).sum()
}

fn shrunk(bytes: Vec<u8>) -> Bytes {
    bytes.into_boxed_slice().into()
}

fn boxed(kind: &[u8; 4], mut body: Pieces) -> Pieces {
    let size = u32::try_from(8 + length(&body)).unwrap_or(0);
    body.insert(0, [size.to_be_bytes(), *kind].concat().into());
    body
}

fn copied(kind: &[u8; 4], body: &[u8]) -> Pieces {
    boxed(kind, vec![Bytes::copy_from_slice(body)])
}

/// A full box with a count and rows.
fn table(kind: &[u8; 4], version: u8, row_bytes: usize, rows: Vec<u8>) -> Pieces {
    let header = [[version, 0, 0, 0], ((rows.len() / row_bytes) as u32).to_be_bytes()].concat();
    boxed(kind, vec![header.into(), shrunk(rows)])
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
    Some(boxed(kind, vec![body.into()]))
}
