//! A file in `samples/`: the sample tables of the segments that the index file of the same name lists.
//! With them, an MP4 file's index is made without reading its media. Where they are missing or damaged,
//! the segments are read instead.
//!
//! Each record is a track's name and a table, each after its length, with the segment's number and size
//! between them. A CRC-32 ends the file.

use std::collections::HashMap;

use bytes::{Buf as _, BufMut as _, Bytes};
use headwater_media::StreamName;
use headwater_media::fmp4::{SampleTable, Samples};
use object_store::path::Path;

use crate::index::{self, Entry, Format, IndexFile, Segment, Track};

/// The file, relative to the recording, that goes with the index file `{name}.json`.
pub(crate) fn path(name: &str) -> String {
    format!("samples/{name}.bin")
}

/// The one that goes with an index file.
pub(crate) fn beside(stream: &StreamName, file: &IndexFile) -> Path {
    let name = file.location.filename().unwrap_or_default().trim_end_matches(".json");
    index::path(stream, file.recording, &path(name))
}

/// A segment's record; empty for one that is encrypted.
pub(crate) fn record(format: &Format, segment: &Segment, media: &Bytes) -> Vec<u8> {
    let Some(table) = Samples::parse(media).map(|samples| samples.table().encode()) else {
        return Vec::new();
    };
    let name = format.id().to_string();
    let mut record = vec![name.len() as u8];
    record.put_slice(name.as_bytes());
    record.put_u64(segment.seq);
    record.put_u64(segment.bytes);
    record.put_u32(table.len() as u32);
    record.put_slice(&table);
    record
}

/// The file that has these records.
pub(crate) fn encode(records: &[u8]) -> Bytes {
    [records, &crc32fast::hash(records).to_be_bytes()].concat().into()
}

/// What some files have.
#[derive(Default)]
pub(crate) struct Tables {
    /// With each segment's size. `None` where two origins have stored different segments under one name.
    by_segment: HashMap<(Track, u64), Option<(u64, Bytes)>>,
}

impl Tables {
    /// `None` if the file is damaged.
    pub(crate) fn add(&mut self, mut file: Bytes) -> Option<()> {
        let mut records = file.split_to(file.len().checked_sub(4)?);
        (file.get_u32() == crc32fast::hash(&records)).then_some(())?;
        let take = |records: &mut Bytes, length: usize| {
            (length <= records.len()).then(|| records.split_to(length))
        };
        while let Ok(length) = records.try_get_u8() {
            let track = Track::parse(str::from_utf8(&take(&mut records, length.into())?).ok()?)?;
            let (seq, bytes) = (records.try_get_u64().ok()?, records.try_get_u64().ok()?);
            let length = records.try_get_u32().ok()? as usize;
            let this = Some((bytes, take(&mut records, length)?));
            let known = self.by_segment.entry((track, seq)).or_insert_with(|| this.clone());
            known.take_if(|known| Some(&*known) != this.as_ref());
        }
        Some(())
    }

    pub(crate) fn get(&self, entry: &Entry) -> Option<SampleTable> {
        let (bytes, table) =
            self.by_segment.get(&(entry.format.id(), entry.segment.seq))?.as_ref()?;
        SampleTable::decode(table).filter(|_| *bytes == entry.segment.bytes)
    }
}
