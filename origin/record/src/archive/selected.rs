//! From a selection to its timeline, in steps whose memory is known before each is taken.

use std::ops::Range;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_media::{StreamName, WallTime};
use object_store::ObjectMeta;

use super::{Archive, REQUESTS_MAX};
use crate::download::DownloadError;
use crate::index::{self, CHUNK_MICROS, Entries, RecordingId};
use crate::timeline::{Selection, Timeline};

/// A segment may begin this long before its recording or its index file, and last this long.
const MARGIN_MICROS: i64 = 120_000_000;

/// The index files that a selection needs.
pub struct SelectedFiles<'a> {
    archive: &'a Archive,
    selection: Selection,
    dates: Range<i64>,
    files: Vec<(RecordingId, ObjectMeta)>,
    bytes: u64,
    largest: u64,
}

/// What those files list.
pub struct SelectedEntries {
    selection: Selection,
    dates: Range<i64>,
    chunks: Vec<Entries>,
}

impl Archive {
    /// Lists the index files that `selection` needs at `now`, without reading them.
    ///
    /// # Errors
    /// Its timeline and playlist would take more than `memory_max` bytes, or the storage fails.
    #[doc(hidden)]
    pub async fn select(
        &self,
        stream: &StreamName,
        selection: Selection,
        now: WallTime,
        memory_max: u64,
    ) -> Result<SelectedFiles<'_>, DownloadError> {
        let dates = selection.dates(now);
        let near =
            dates.start.saturating_sub(MARGIN_MICROS)..dates.end.saturating_add(MARGIN_MICROS);
        let file_dates = near.start.saturating_sub(CHUNK_MICROS)..near.end;
        let recordings = match selection {
            Selection::Recording(id) | Selection::Dvr(id, _) => vec![id],
            Selection::Clip(..) => overlapping(self.recordings(stream).await?, &near),
        };
        let mut selected = SelectedFiles {
            archive: self,
            selection,
            dates,
            files: Vec::new(),
            bytes: 0,
            largest: 0,
        };
        for recording in recordings {
            for file in self.index_files(stream, recording).await?.iter() {
                // A file without a date may list anything.
                if index::chunk_date(&file.location).is_none_or(|date| file_dates.contains(&date)) {
                    selected.add(recording, file.clone(), memory_max)?;
                }
            }
        }
        Ok(selected)
    }
}

impl SelectedFiles<'_> {
    fn add(
        &mut self,
        recording: RecordingId,
        file: ObjectMeta,
        memory_max: u64,
    ) -> Result<(), DownloadError> {
        self.bytes = self.bytes.saturating_add(file.size);
        self.largest = self.largest.max(file.size);
        if self.memory() > memory_max {
            // A clip also needs some files before and after it.
            let micros = (self.files.len().saturating_sub(3) as i64) * CHUNK_MICROS;
            return Err(DownloadError::TooLong { minutes_max: micros / 60_000_000 });
        }
        self.files.push((recording, file));
        Ok(())
    }

    /// Bytes that suffice to make the timeline, and usually one of its playlists too.
    #[must_use]
    pub fn memory(&self) -> u64 {
        // Entries and slots take less than the files' text, and a playlist less than half of it.
        let kept = self.bytes.saturating_add(self.bytes / 2);
        let being_parsed = self.bytes.min(self.largest.saturating_mul(REQUESTS_MAX as u64));
        kept.saturating_add(being_parsed.saturating_mul(2))
    }

    /// Reads the files.
    ///
    /// # Errors
    /// One is damaged, or the storage fails.
    pub async fn read(self) -> Result<SelectedEntries, DownloadError> {
        let Self { archive, selection, dates, files, bytes, .. } = self;
        // More than the cache holds would only push out what other viewers use.
        let is_cached = bytes <= archive.cache.lock().bytes_max;
        let chunks = stream::iter(files)
            .map(|(recording, file)| archive.entries(recording, file, is_cached))
            .buffered(REQUESTS_MAX)
            .try_collect()
            .await?;
        Ok(SelectedEntries { selection, dates, chunks })
    }
}

impl SelectedEntries {
    /// Sorts the entries, which for days of media is too slow for an async task.
    #[must_use]
    pub fn into_timeline(self) -> Timeline {
        Timeline::new(&self.chunks, self.selection, self.dates)
    }
}

/// The recordings that may have something within `dates`. Each ends before the next begins.
fn overlapping(mut recordings: Vec<RecordingId>, dates: &Range<i64>) -> Vec<RecordingId> {
    recordings.retain(|id| id.micros() < dates.end);
    recordings.split_off(recordings.iter().rposition(|id| id.micros() <= dates.start).unwrap_or(0))
}
