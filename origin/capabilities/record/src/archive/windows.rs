//! A selection as consecutive timelines of about an hour, so that one of any length is read in the
//! memory that an hour takes. A slot belongs to the window in which its date lies.

use std::ops::Range;

use super::Archive;
use super::selected::{MARGIN_MICROS, SelectedFiles, memory_for};
use crate::download::DownloadError;
use crate::index::{CHUNK_MICROS, IndexFile};
use crate::timeline::Timeline;

const WINDOW_MICROS: i64 = 3_600_000_000;

/// See the module. There is at least one.
pub(crate) struct Windows {
    selected: SelectedFiles,
    /// The dates at which the windows after the first begin.
    borders: Vec<i64>,
    /// Slots that begin later are left out.
    until: i64,
}

impl Windows {
    pub(crate) fn new(selected: SelectedFiles) -> Self {
        Self::of_length(selected, WINDOW_MICROS)
    }

    pub(crate) fn of_length(selected: SelectedFiles, micros: i64) -> Self {
        let dates = selected.files.iter().filter_map(|file| file.date);
        let mut dates = dates.filter(|date| selected.dates.contains(date));
        let mut start = dates.next().unwrap_or(0);
        let mut borders = Vec::new();
        for date in dates {
            if date - start >= micros {
                borders.push(date);
                start = date;
            }
        }
        let mut windows = Self { selected, borders, until: i64::MAX };
        windows.end_after(i64::MAX);
        windows
    }

    /// Leaves out the slots that begin after `date`.
    pub(crate) fn end_after(&mut self, date: i64) {
        self.until = self.until.min(date);
        let SelectedFiles { files, dates, .. } = &mut self.selected;
        files.retain(|file| file.date < Some(date.saturating_add(CHUNK_MICROS)));
        // Only the last window has files that still grow, and it is long enough to show every track.
        let newest = files.last().and_then(|file| file.date).unwrap_or(0);
        let end = newest.min(self.until).min(dates.end);
        self.borders.retain(|border| border + CHUNK_MICROS <= end);
    }

    pub(crate) fn count(&self) -> usize {
        self.borders.len() + 1
    }

    fn dates(&self, number: usize) -> Range<i64> {
        let start = number.checked_sub(1).map_or(i64::MIN, |before| self.borders[before]);
        start..self.borders.get(number).copied().unwrap_or(i64::MAX)
    }

    /// The files that may list a window's segments, or their neighbours.
    pub(crate) fn files(&self, number: usize) -> &[IndexFile] {
        let (files, dates) = (&self.selected.files, self.dates(number));
        let position = |date| files.partition_point(|file| file.date.unwrap_or(i64::MIN) < date);
        let first = position(dates.start.saturating_sub(CHUNK_MICROS + MARGIN_MICROS));
        &files[first..position(dates.end.saturating_add(CHUNK_MICROS))]
    }

    /// The bytes that it takes itself.
    pub(crate) fn memory(&self) -> u64 {
        let files = &self.selected.files;
        let names: usize = files.iter().map(|file| file.location.as_ref().len()).sum();
        (names + files.capacity() * size_of::<IndexFile>()) as u64
    }

    /// Bytes that suffice to read any one window.
    pub(crate) fn memory_to_read(&self) -> u64 {
        (0..self.count()).map(|number| memory_for(self.files(number))).max().unwrap_or(0)
    }

    /// See [`SelectedFiles::minutes_within`].
    pub(crate) fn minutes_within(&self, memory: u64) -> i64 {
        self.selected.minutes_within(memory)
    }

    pub(crate) async fn read(
        &self,
        archive: &Archive,
        number: usize,
    ) -> Result<Timeline, DownloadError> {
        // Files from the cache would otherwise hold the thread for days of media.
        tokio::task::yield_now().await;
        let (files, dates) = (self.files(number).to_vec(), self.selected.dates.clone());
        let window = SelectedFiles { files, dates, ..self.selected };
        let mut timeline = window.read(archive).await?.into_timeline();
        let dates = self.dates(number);
        timeline.slots.retain(|slot| dates.contains(&slot.leader.segment.date));
        timeline.end_after(self.until);
        Ok(timeline)
    }

    pub(crate) async fn read_last(&self, archive: &Archive) -> Result<Timeline, DownloadError> {
        self.read(archive, self.borders.len()).await
    }
}
