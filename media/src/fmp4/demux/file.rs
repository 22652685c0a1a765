//! Reads a whole MP4 file, with sample tables (ISO/IEC 14496-12 §8.6 and §8.7) or with fragments.

use bytes::Bytes;

use super::{Demuxed, DemuxedTrack, Demuxer, Reading, after_dates, box_size};
use crate::codec::{CodecError, ParsedFrame};
use crate::fmp4::boxes::{children, find};

/// Hours of media. It bounds a table of empty samples.
const FILE_SAMPLES_MAX: usize = 1_000_000;

const NO_INDEX: CodecError = CodecError::Truncated("the MP4 file, which has no index (moov),");
const BAD_TABLE: CodecError = CodecError::Truncated("the MP4 file or its index");

/// A video or audio track of a file.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FileTrack {
    /// What it is.
    pub track: DemuxedTrack,
    /// How far players turn its video, clockwise.
    pub quarter_turns: u8,
    /// In decode order. The first has the configuration.
    pub frames: Vec<ParsedFrame>,
}

/// The tracks of an MP4 file.
///
/// # Errors
/// The file or one of its frames is damaged.
pub fn read_file(file: &Bytes) -> Result<Vec<FileTrack>, CodecError> {
    let index = top_level_box(file, b"moov").ok_or(NO_INDEX)?;
    let mut demuxer = Demuxer::new(index)?;
    let movie = find(index, &[b"moov"]).ok_or(NO_INDEX)?;
    let mut samples = Samples { file, bytes_left: file.len(), frames: Vec::new() };
    for reading in &mut demuxer.readings {
        let track = track_box(movie, reading.id).ok_or(BAD_TABLE)?;
        let table = find(track, &[b"mdia", b"minf", b"stbl"]).ok_or(BAD_TABLE)?;
        samples.read_table(table, reading).ok_or(BAD_TABLE)?;
    }
    let mut frames = samples.frames;
    if top_level_box(file, b"moof").is_some() {
        frames.extend(demuxer.segment(file)?);
    }
    let describe = |track: DemuxedTrack| {
        let quarter_turns = track_box(movie, track.id).and_then(quarter_turns).unwrap_or(0);
        FileTrack { track, quarter_turns, frames: Vec::new() }
    };
    let mut tracks: Vec<_> = demuxer.tracks.into_iter().map(describe).collect();
    for (id, frame) in frames {
        if let Some(owner) = tracks.iter_mut().find(|owner| owner.track.id == id) {
            owner.frames.push(frame?);
        }
    }
    Ok(tracks)
}

/// The first box of a kind, with its header. Those before it may have sizes of 64 bits.
fn top_level_box<'a>(mut bytes: &'a [u8], kind: &[u8; 4]) -> Option<&'a [u8]> {
    loop {
        let whole = bytes.split_off(..box_size(bytes)?)?;
        if whole.get(4..8) == Some(kind) {
            return Some(whole);
        }
    }
}

fn track_box(movie: &[u8], id: u32) -> Option<&[u8]> {
    let has_id = |track: &&[u8]| {
        let fields = find(track, &[b"tkhd"]).and_then(after_dates);
        fields.is_some_and(|fields| fields.starts_with(&id.to_be_bytes()))
    };
    children(movie).filter(|(kind, _)| *kind == b"trak").map(|(_, track)| track).find(has_id)
}

/// From the matrix, which only the width and the height follow in a `tkhd`.
fn quarter_turns(track: &[u8]) -> Option<u8> {
    let fields = find(track, &[b"tkhd"])?.last_chunk::<44>()?;
    let [cosine, sine] = words(fields.first_chunk::<8>()?).map(u32::cast_signed);
    Some(match (cosine.signum(), sine.signum()) {
        (0, 1) => 1,
        (-1, 0) => 2,
        (0, -1) => 3,
        _ => 0,
    })
}

/// The first `N` numbers of a row.
fn words<const N: usize>(row: &[u8]) -> [u32; N] {
    let numbers = row.as_chunks().0;
    std::array::from_fn(|at| numbers.get(at).copied().map_or(0, u32::from_be_bytes))
}

/// The rows of `N` numbers in one of the boxes of a sample table. A missing box has none.
fn rows<'a, const N: usize>(
    table: &'a [u8],
    kind: &[u8; 4],
) -> impl Iterator<Item = [u32; N]> + use<'a, N> {
    let body = find(table, &[kind]).and_then(|body| body.get(8..)).unwrap_or_default();
    body.chunks_exact(4 * N).map(words)
}

/// Each sample's value, from rows of a count and a value.
fn runs<'a>(table: &'a [u8], kind: &[u8; 4]) -> impl Iterator<Item = u32> + use<'a> {
    rows(table, kind).flat_map(|[count, value]| std::iter::repeat_n(value, count as usize))
}

fn sample_sizes(table: &[u8]) -> Option<Vec<u32>> {
    let (header, listed) = find(table, &[b"stsz"])?.split_first_chunk::<12>()?;
    let [_, common_size, count] = words(header);
    let count = Some(count as usize).filter(|count| *count <= FILE_SAMPLES_MAX)?;
    if common_size > 0 {
        return Some(vec![common_size; count]);
    }
    let listed = listed.as_chunks().0.get(..count)?;
    Some(listed.iter().copied().map(u32::from_be_bytes).collect())
}

fn chunk_offsets(table: &[u8]) -> impl Iterator<Item = u64> {
    let narrow = rows(table, b"stco").map(|[offset]| u64::from(offset));
    let wide = rows(table, b"co64").map(|[high, low]| u64::from(high) << 32 | u64::from(low));
    narrow.chain(wide)
}

/// The frames that the tables of a file have named so far.
struct Samples<'a> {
    file: &'a Bytes,
    /// Samples do not overlap, so together they are no larger than the file.
    bytes_left: usize,
    frames: Vec<Demuxed>,
}

impl Samples<'_> {
    /// `None` if the table does not fit itself or the file.
    fn read_table(&mut self, table: &[u8], reading: &mut Reading) -> Option<()> {
        let mut sizes = sample_sizes(table)?.into_iter();
        if self.frames.len() + sizes.len() > FILE_SAMPLES_MAX {
            return None;
        }
        let mut durations = runs(table, b"stts");
        let mut compositions = runs(table, b"ctts");
        let mut layouts = rows::<3>(table, b"stsc").peekable();
        let mut samples_in_chunk = 0;
        for (chunk, offset) in (1..).zip(chunk_offsets(table)) {
            if let Some([_, count, _]) = layouts.next_if(|[first, ..]| *first <= chunk) {
                samples_in_chunk = count as usize;
            }
            let mut rest = self.file.get(usize::try_from(offset).ok()?..)?;
            for size in sizes.by_ref().take(samples_in_chunk) {
                self.bytes_left = self.bytes_left.checked_sub(size as usize)?;
                let payload = self.file.slice_ref(rest.split_off(..size as usize)?);
                let composition = compositions.next().unwrap_or(0).cast_signed();
                let frame = reading.frame(&payload, durations.next()?, composition);
                self.frames.push((reading.id, frame));
            }
        }
        sizes.next().is_none().then_some(())
    }
}
