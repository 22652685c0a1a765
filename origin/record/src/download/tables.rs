//! Reads the sample tables of a timeline's segments: from `samples/`, or else from the segments.

use std::ops::Range;
use std::sync::Arc;

use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use headwater_media::StreamName;
use headwater_media::fmp4::{SampleTable, Samples};
use object_store::path::Path;

use super::damaged;
use crate::archive::Archive;
use crate::index::{CHUNK_MICROS, RecordingId, Track};
use crate::sample_file::Tables;
use crate::storage::StorageError;
use crate::timeline::{Slot, Timeline};

/// Slots, and sets of files, that are read ahead.
const READ_AHEAD: usize = 4;
/// A segment may begin this long before the date of its file.
const EARLY_MICROS: i64 = 60_000_000;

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
    pub(super) async fn read(
        self,
    ) -> Result<impl Stream<Item = Result<Tabled<'a>, StorageError>> + Send + Unpin, StorageError>
    {
        let period = |slot: &Slot| (slot.leader.recording, slot.leader.segment.date / CHUNK_MICROS);
        let (mut batches, mut listing) = (Vec::new(), None::<(RecordingId, Vec<(i64, Path)>)>);
        for slots in self.timeline.slots.chunk_by(|one, next| period(one) == period(next)) {
            let (recording, number) = period(&slots[0]);
            let (_, files) = match listing.take().filter(|(listed, _)| *listed == recording) {
                Some(known) => listing.insert(known),
                None => listing
                    .insert((recording, self.archive.sample_files(self.name, recording).await?)),
            };
            let dates: Range<_> =
                (number - 1) * CHUNK_MICROS..(number + 1) * CHUNK_MICROS + EARLY_MICROS;
            let near = files.iter().filter(|(date, _)| dates.contains(date));
            batches.push(self.load(slots, near.map(|(_, path)| path.clone()).collect()));
        }
        let slots = stream::iter(batches).buffered(READ_AHEAD).map_ok(move |(slots, tables)| {
            let tabled: Vec<_> =
                slots.iter().map(|slot| Ok(self.slot(slot, Arc::clone(&tables)))).collect();
            stream::iter(tabled)
        });
        Ok(slots.try_flatten().try_buffered(READ_AHEAD).boxed())
    }

    async fn load(
        self,
        slots: &'a [Slot],
        files: Vec<Path>,
    ) -> Result<(&'a [Slot], Arc<Tables>), StorageError> {
        let mut tables = Tables::default();
        for file in files {
            match self.archive.read(&file).await {
                Ok(bytes) => {
                    if tables.add(bytes).is_none() {
                        tracing::warn!(%file, "a file of sample tables is damaged, so its segments are read: delete it");
                    }
                }
                // It has just expired.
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
                Some((entry, None)) => {
                    let file = entry.format.segment_file(&entry.segment);
                    let segment = self.archive.get(self.name, entry.recording, &file).await?;
                    Some(Samples::parse(&segment).ok_or_else(damaged)?.table())
                }
                other => other.and_then(|(_, table)| table),
            });
        }
        Ok((slot, tables))
    }
}
