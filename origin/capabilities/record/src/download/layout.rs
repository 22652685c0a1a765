//! Lays out a selection as an MP4 file. Of each section it keeps only the sizes, and what is needed to
//! make the section again, so a file of any length takes little memory.

use bytes::Bytes;
use headwater_media::fmp4::{HeadPiece, TableId};
use headwater_media::{StreamName, WallTime};

use super::section::{Section, Writer};
use super::{DownloadError, damaged};
use crate::archive::{Archive, Windows};
use crate::index::{Entry, TrackKind};
use crate::storage::StorageError;
use crate::survey::Survey;
use crate::timeline::Timeline;

/// The boxes of the index have sizes of 32 bits.
const INDEX_BYTES_MAX: u64 = u32::MAX as u64 - (1 << 20);
/// What an [`Outline`] takes for each table of the index, at most.
const OUTLINE_TABLE_BYTES: usize = 192;

/// Consecutive bytes of a file.
pub(super) enum Part {
    Head(Bytes),
    /// The rows that the section with this number adds to a table.
    Rows(usize, TableId),
    /// That section's payloads.
    Media(usize),
}

/// What is kept of a section.
struct Outline {
    /// As it was before the section.
    writer: Writer,
    row_bytes: Vec<usize>,
    media_bytes: u64,
    checksum: u64,
}

/// See the module.
pub(super) struct Layout {
    windows: Windows,
    outlines: Vec<Outline>,
    /// Each with the position of its end.
    pub(super) parts: Vec<(u64, Part)>,
    pub(super) head_bytes: u64,
    /// Of the index.
    pub(super) checksum: u32,
    /// The memory of the largest section.
    section_bytes_max: u64,
}

impl Layout {
    /// `made` gets each section with its number.
    pub(super) async fn new(
        archive: &Archive,
        name: &StreamName,
        windows: Windows,
        mut made: impl FnMut(usize, Section),
    ) -> Result<Self, DownloadError> {
        let mut writer = writer_for(archive, name, &windows).await?;
        let (mut outlines, mut checksums) = (Vec::new(), Vec::<crc32fast::Hasher>::new());
        let (mut index_bytes, mut section_bytes_max) = (0, 0);
        for number in 0..windows.count() {
            let before = writer.clone();
            let section =
                writer.write(archive, name, &windows.read(archive, number).await?).await?;
            index_bytes += section.index_bytes();
            if index_bytes > INDEX_BYTES_MAX {
                return Err(DownloadError::TooLong { minutes_max: before.end / 60_000_000 });
            }
            section_bytes_max = section.memory().max(section_bytes_max);
            checksums.resize_with(section.rows.len(), Default::default);
            checksums.iter_mut().zip(&section.rows).for_each(|(sum, rows)| sum.update(rows));
            outlines.push(Outline {
                writer: before,
                row_bytes: section.rows.iter().map(Bytes::len).collect(),
                media_bytes: section.media_bytes(),
                checksum: section.checksum(),
            });
            made(number, section);
        }
        let head = writer.into_head().ok_or_else(damaged)?;
        let mut checksum = crc32fast::Hasher::new();
        for piece in &head {
            match piece {
                HeadPiece::Bytes(bytes) => checksum.update(bytes),
                HeadPiece::Rows(table, _) => checksum.combine(&checksums[table.index()]),
            }
        }
        let ((parts, head_bytes), checksum) = (place(head, &outlines), checksum.finalize());
        Ok(Self { windows, outlines, parts, head_bytes, checksum, section_bytes_max })
    }

    /// Makes a section again. Fails if its media has been deleted, or added to.
    pub(super) async fn section(
        &self,
        archive: &Archive,
        name: &StreamName,
        number: usize,
    ) -> Result<Section, StorageError> {
        let (outline, timeline) =
            (&self.outlines[number], self.windows.read(archive, number).await?);
        let section = outline.writer.clone().write(archive, name, &timeline).await?;
        if section.checksum() != outline.checksum {
            return Err(StorageError::Failed(
                "the recording has changed during the download".into(),
            ));
        }
        Ok(section)
    }

    /// The bytes of memory that it takes.
    pub(super) fn memory(&self) -> u64 {
        let tables: usize = self.outlines.iter().map(|outline| outline.row_bytes.len()).sum();
        self.windows.memory() + (tables * OUTLINE_TABLE_BYTES + size_of_val(&*self.parts)) as u64
    }

    /// The bytes that [`Self::section`] needs, for any section but the last.
    pub(super) fn memory_for_a_section(&self) -> u64 {
        match self.outlines.len() {
            1 => 0,
            _ => self.windows.memory_to_read() + self.section_bytes_max,
        }
    }
}

/// One with the selection's tracks, if they can be those of one file.
async fn writer_for(
    archive: &Archive,
    name: &StreamName,
    windows: &Windows,
) -> Result<Writer, DownloadError> {
    let (mut survey, mut writer) = (Survey::default(), Writer::default());
    for number in 0..windows.count() {
        let timeline = windows.read(archive, number).await?;
        survey.add(&timeline);
        for track in survey.0.values() {
            check(&timeline, &track.first).map_err(DownloadError::Unfit)?;
        }
    }
    for Entry { recording, format, .. } in survey.0.into_values().map(|track| track.first) {
        writer.add_track(&format, archive.get(name, recording, &format.init_file()).await?)?;
    }
    Ok(writer)
}

/// The file's parts, and the size of those before the media.
fn place(head: Vec<HeadPiece>, outlines: &[Outline]) -> (Vec<(u64, Part)>, u64) {
    let (mut sized, numbered) = (Vec::new(), outlines.iter().enumerate());
    for piece in head {
        match piece {
            HeadPiece::Bytes(bytes) => sized.push((bytes.len() as u64, Part::Head(bytes))),
            HeadPiece::Rows(table, _) => sized.extend(numbered.clone().map(|(number, outline)| {
                (outline.row_bytes[table.index()] as u64, Part::Rows(number, table))
            })),
        }
    }
    let head_bytes = sized.iter().map(|(bytes, _)| bytes).sum();
    sized.extend(numbered.map(|(number, outline)| (outline.media_bytes, Part::Media(number))));
    sized.retain(|(bytes, _)| *bytes > 0);
    sized.shrink_to_fit();
    let mut end = 0;
    let ended = sized.into_iter().map(|(bytes, part)| {
        end += bytes;
        (end, part)
    });
    (ended.collect(), head_bytes)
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
