//! From a selection to its timeline, in steps whose memory is known before each is taken.

use std::ops::Range;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_media::{StreamName, WallTime};

use super::{Archive, REQUESTS_MAX};
use crate::download::DownloadError;
use crate::index::{CHUNK_MICROS, Entries, IndexFile, RecordingId};
use crate::storage::StorageError;
use crate::timeline::{Selection, Timeline};

/// A segment may begin this long before its recording or its index file, and last this long.
pub(super) const MARGIN_MICROS: i64 = 120_000_000;

/// The index files that a selection needs.
pub(crate) struct SelectedFiles {
    pub(super) selection: Selection,
    pub(super) dates: Range<i64>,
    /// By date.
    pub(super) files: Vec<IndexFile>,
    /// Whether what they list is kept for later requests.
    pub(super) is_cached: bool,
    pub(super) is_in_bucket: bool,
}

/// What those files list.
pub(crate) struct SelectedEntries {
    selected: SelectedFiles,
    chunks: Vec<Entries>,
}

impl Archive {
    /// Lists the index files that `selection` needs at `now`, without reading them.
    pub(crate) async fn select(
        &self,
        stream: &StreamName,
        selection: Selection,
        now: WallTime,
    ) -> Result<SelectedFiles, StorageError> {
        let dates = selection.dates(now);
        let near =
            dates.start.saturating_sub(MARGIN_MICROS)..dates.end.saturating_add(MARGIN_MICROS);
        let file_dates = near.start.saturating_sub(CHUNK_MICROS)..near.end;
        let recordings = match selection {
            Selection::Recording(id) | Selection::Dvr(id, _) => vec![id],
            Selection::Clip(..) => overlapping(self.recordings(stream).await?, &near),
        };
        let mut files = Vec::new();
        for recording in recordings {
            let listed = self.index_files(stream, recording, file_dates.start).await?;
            // A file without a date may list anything.
            let is_near =
                |file: &&IndexFile| file.date.is_none_or(|date| file_dates.contains(&date));
            files.extend(listed.iter().filter(is_near).cloned());
        }
        files.sort_by_key(|file| file.date);
        // More than the cache holds would only push out what other viewers use.
        let is_cached = size_of_all(&files) <= self.cache.lock().bytes_max;
        Ok(SelectedFiles { selection, dates, files, is_cached, is_in_bucket: self.is_bucket })
    }
}

fn size_of_all(files: &[IndexFile]) -> u64 {
    files.iter().map(|file| file.size).fold(0, u64::saturating_add)
}

/// Bytes that suffice to make the timeline of `files`, and usually one of its playlists too.
pub(super) fn memory_for(files: &[IndexFile]) -> u64 {
    let (bytes, largest) = (size_of_all(files), files.iter().map(|file| file.size).max());
    // Entries and slots take less than the files' text, and a playlist less than half of it.
    let kept = bytes.saturating_add(bytes / 2);
    let being_parsed = bytes.min(largest.unwrap_or(0).saturating_mul(REQUESTS_MAX as u64));
    kept.saturating_add(being_parsed.saturating_mul(2))
}

impl SelectedFiles {
    /// See [`memory_for`].
    pub(crate) fn memory(&self) -> u64 {
        memory_for(&self.files)
    }

    /// The length of a clip whose timeline takes no more than `memory` bytes.
    pub(crate) fn minutes_within(&self, memory: u64) -> i64 {
        let counts: Vec<_> = (1..=self.files.len()).collect();
        let count = counts.partition_point(|count| memory_for(&self.files[..*count]) <= memory);
        // A clip also needs some files before and after it.
        count.saturating_sub(3) as i64 * CHUNK_MICROS / 60_000_000
    }

    /// Fails if a file is damaged, or the storage does.
    pub(crate) async fn read(self, archive: &Archive) -> Result<SelectedEntries, DownloadError> {
        let chunks = stream::iter(0..self.files.len())
            .map(|at| archive.entries(self.files[at].clone(), self.is_cached))
            .buffered(REQUESTS_MAX)
            .try_collect()
            .await?;
        Ok(SelectedEntries { selected: self, chunks })
    }
}

impl From<Timeline> for SelectedFiles {
    fn from(timeline: Timeline) -> Self {
        let Timeline { selection, dates, files, is_in_bucket, .. } = timeline;
        Self { selection, dates, files, is_cached: false, is_in_bucket }
    }
}

impl SelectedEntries {
    /// Sorts the entries, which for days of media is too slow for an async task.
    pub(crate) fn into_timeline(self) -> Timeline {
        let SelectedFiles { selection, dates, files, is_in_bucket, .. } = self.selected;
        let mut timeline = Timeline::new(&self.chunks, selection, dates);
        timeline.files = files;
        timeline.is_in_bucket = is_in_bucket;
        timeline
    }
}

/// The recordings that may have something within `dates`. Each ends before the next begins.
fn overlapping(mut recordings: Vec<RecordingId>, dates: &Range<i64>) -> Vec<RecordingId> {
    recordings.retain(|id| id.micros() < dates.end);
    recordings.split_off(recordings.iter().rposition(|id| id.micros() <= dates.start).unwrap_or(0))
}
