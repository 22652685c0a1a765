//! Reads the sample tables of a window's segments: from `samples/`, or else from the segments.

use std::sync::Arc;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_access::log_limit::LogLimit;
use headwater_media::StreamName;
use headwater_media::fmp4::{SampleTable, Samples};
use object_store::path::Path;

use crate::archive::{Archive, REQUESTS_MAX};
use crate::index::{Entry, Track};
use crate::sample_file::{self, Tables};
use crate::storage::StorageError;
use crate::timeline::{Slot, Timeline};

/// Slots, and sets of files, that are read ahead.
const READ_AHEAD: usize = 4;

/// A slot, with a table for each of the tracks that it has.
pub(super) type Tabled<'a> = (&'a Slot, Vec<Option<SampleTable>>);

#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) archive: &'a Archive,
    pub(super) name: &'a StreamName,
    pub(super) timeline: &'a Timeline,
    pub(super) tracks: &'a [Track],
}

impl<'a> Reader<'a> {
    /// All slots, in order.
    pub(super) fn read(self) -> BoxStream<'a, Result<Tabled<'a>, StorageError>> {
        let is_alike = |one: &Slot, next: &Slot| one.leader.recording == next.leader.recording;
        let recordings = self.timeline.slots.chunk_by(is_alike);
        let loads: Vec<_> = recordings.map(|slots| self.load(slots)).collect();
        let slots = stream::iter(loads).buffered(READ_AHEAD).map_ok(move |(slots, tables)| {
            let numbers = stream::iter(0..slots.len());
            numbers.map(move |at| Ok(self.slot(&slots[at], Arc::clone(&tables))))
        });
        slots.try_flatten().try_buffered(READ_AHEAD).boxed()
    }

    /// The tables for the slots of one recording.
    async fn load(self, slots: &'a [Slot]) -> Result<(&'a [Slot], Arc<Tables>), StorageError> {
        let indexes =
            self.timeline.files.iter().filter(|file| file.recording == slots[0].leader.recording);
        let files: Vec<_> = indexes.map(|file| sample_file::beside(self.name, file)).collect();
        let read = |file: Path| async move { (self.archive.read(&file).await, file) };
        let (mut reads, mut tables) =
            (stream::iter(files).map(read).buffered(REQUESTS_MAX), Tables::default());
        while let Some((read, file)) = reads.next().await {
            match read {
                Ok(bytes) => {
                    if tables.add(bytes).is_none() {
                        tracing::warn!(%file, "a file of sample tables is damaged, so its segments are read: delete it");
                    }
                }
                // Its index file is still open, or it could not be written.
                Err(StorageError::NotFound) => {}
                Err(error) => return Err(error),
            }
        }
        Ok((slots, Arc::new(tables)))
    }

    async fn slot(self, slot: &'a Slot, known: Arc<Tables>) -> Result<Tabled<'a>, StorageError> {
        let mut tables = Vec::with_capacity(self.tracks.len());
        for track in self.tracks {
            let entry = self.timeline.entry(slot, *track);
            tables.push(match entry.map(|entry| (entry, known.get(entry))) {
                Some((entry, None)) => self.table_in_segment(entry).await?,
                other => other.and_then(|(_, table)| table),
            });
        }
        Ok((slot, tables))
    }

    /// `None` if the segment is missing or damaged, as the last ones before a power cut may be.
    async fn table_in_segment(self, entry: &Entry) -> Result<Option<SampleTable>, StorageError> {
        static LOSSES: LogLimit = LogLimit::new();
        let (recording, file) = (entry.recording, entry.format.segment_file(&entry.segment));
        let segment = match self.archive.get(self.name, recording, &file).await {
            Err(StorageError::NotFound) => None,
            read => Samples::parse(&read?),
        };
        if segment.is_none() && LOSSES.may_log() {
            tracing::warn!(stream = %self.name, %recording, file, "a segment is missing or damaged, so an MP4 file lacks it");
        }
        Ok(segment.map(|samples| samples.table()))
    }
}
