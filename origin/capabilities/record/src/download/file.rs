//! An MP4 file: its layout, the sections that are at hand, and any range of its bytes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _, stream};
use headwater_media::StreamName;
use headwater_media::fmp4::Samples;

use super::layout::{Layout, Part};
use super::section::{Section, Source};
use super::{DownloadError, damaged};
use crate::archive::{Archive, Windows};
use crate::index;
use crate::storage::StorageError;

/// Segments that are read ahead.
const READ_AHEAD: usize = 8;

/// Says whether sections of so many bytes in all may be kept. Each table of the index needs every
/// section, so keeping them saves reads.
pub(crate) trait MayKeep: FnMut(u64) -> bool + Send {}
impl<F: FnMut(u64) -> bool + Send> MayKeep for F {}

/// Sections that could be made again, by number.
#[derive(Clone, Default)]
struct Kept {
    sections: BTreeMap<usize, Arc<Section>>,
    bytes: u64,
}

impl Kept {
    fn offer(&mut self, number: usize, section: &Arc<Section>, may_keep: &mut impl MayKeep) {
        if may_keep(self.bytes + section.memory()) {
            self.bytes += section.memory();
            self.sections.insert(number, Arc::clone(section));
        }
    }
}

/// See the module. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Mp4File {
    name: StreamName,
    layout: Arc<Layout>,
    /// With its number. It is always kept, since a running recording may still add to its window.
    last: (usize, Arc<Section>),
    kept: Kept,
}

impl Mp4File {
    pub(crate) async fn new(
        archive: &Archive,
        name: StreamName,
        windows: Windows,
        may_keep: &mut impl MayKeep,
    ) -> Result<Self, DownloadError> {
        let (mut kept, mut last) = (Kept::default(), None);
        let made = |number, section| {
            if let Some((number, section)) = last.replace((number, Arc::new(section))) {
                kept.offer(number, &section, may_keep);
            }
        };
        let layout = Arc::new(Layout::new(archive, &name, windows, made).await?);
        Ok(Self { name, layout, last: last.ok_or_else(damaged)?, kept })
    }

    /// The file's size.
    pub(crate) fn length(&self) -> u64 {
        self.layout.parts.last().map_or(0, |(end, _)| *end)
    }

    /// A strong `ETag`, the same at every node.
    pub(crate) fn tag(&self) -> String {
        format!("\"{:x}-{:08x}\"", self.length(), self.layout.checksum)
    }

    /// The bytes of memory that it takes now.
    pub(crate) fn memory(&self) -> u64 {
        self.layout.memory() + self.last.1.memory() + self.kept.bytes
    }

    /// The bytes that [`Self::read`] needs beside those that it may keep.
    pub(crate) fn memory_to_read(&self) -> u64 {
        self.memory() - self.kept.bytes + self.layout.memory_for_a_section()
    }

    /// Drops the sections that can be made again.
    pub(crate) fn shrink(&mut self) {
        self.kept = Kept::default();
    }

    pub(crate) fn read(
        mut self,
        archive: Arc<Archive>,
        range: Range<u64>,
        mut may_keep: impl MayKeep + 'static,
    ) -> impl Stream<Item = Result<Bytes, StorageError>> + Send + 'static {
        if !may_keep(self.kept.bytes) {
            self.shrink();
        }
        let storage = (Arc::clone(&archive), self.name.clone());
        let cursor = Cursor { current: self.last.clone(), file: self, archive, range, may_keep };
        let sources = stream::try_unfold(cursor, |mut cursor| async move {
            Ok(Box::pin(cursor.next()).await?.map(|next| (next, cursor)))
        });
        sources.map_ok(move |next| fetch(storage.clone(), next)).try_buffered(READ_AHEAD)
    }
}

/// Walks through a range of a file.
struct Cursor<F> {
    file: Mp4File,
    archive: Arc<Archive>,
    /// What is left.
    range: Range<u64>,
    /// The section that was needed last, with its number.
    current: (usize, Arc<Section>),
    may_keep: F,
}

impl<F: MayKeep> Cursor<F> {
    /// The source of the next bytes, and their range within it.
    async fn next(&mut self) -> Result<Option<(Source, Range<usize>)>, StorageError> {
        let layout = Arc::clone(&self.file.layout);
        let Some((part, within)) = first_of(&layout.parts, &self.range) else { return Ok(None) };
        let (source, within) = match part {
            Part::Head(bytes) => (Source::Head(bytes.clone()), within),
            Part::Rows(number, table) => {
                let rows = self.section(*number).await?.rows[table.index()].clone();
                (Source::Head(table.placed(rows, layout.head_bytes)), within)
            }
            Part::Media(number) => {
                let section = self.section(*number).await?;
                let (source, within) = first_of(&section.media, &within).ok_or_else(damaged)?;
                (source.clone(), within)
            }
        };
        self.range.start += within.end - within.start;
        Ok(Some((source, within.start as usize..within.end as usize)))
    }

    async fn section(&mut self, number: usize) -> Result<Arc<Section>, StorageError> {
        let Mp4File { name, layout, last, kept } = &mut self.file;
        let at_hand = [&self.current, last].into_iter().find(|(own, _)| *own == number);
        if let Some(section) = at_hand.map(|(_, section)| section).or(kept.sections.get(&number)) {
            return Ok(Arc::clone(section));
        }
        let section = Arc::new(layout.section(&self.archive, name, number).await?);
        // Past the index, each section is needed once.
        if self.range.start < layout.head_bytes {
            kept.offer(number, &section, &mut self.may_keep);
        }
        self.current = (number, Arc::clone(&section));
        Ok(section)
    }
}

/// Of items with the positions of their ends: the first that `range` touches, and the range within it.
fn first_of<'a, T>(items: &'a [(u64, T)], range: &Range<u64>) -> Option<(&'a T, Range<u64>)> {
    let at = items.partition_point(|(end, _)| *end <= range.start);
    let (end, item) = items.get(at).filter(|_| !range.is_empty())?;
    let start = at.checked_sub(1).map_or(0, |before| items[before].0);
    Some((item, range.start - start..range.end.min(*end) - start))
}

async fn fetch(
    (archive, name): (Arc<Archive>, StreamName),
    (source, within): (Source, Range<usize>),
) -> Result<Bytes, StorageError> {
    let bytes: Bytes = match source {
        Source::Head(bytes) => bytes,
        Source::Repeated(payload) => payload.repeat(within.end.div_ceil(payload.len())).into(),
        Source::Segment(recording, track, seq) => {
            let file = track.segment_file(seq);
            let named = |error| {
                StorageError::Failed(format!("{}: {error}", index::path(&name, recording, &file)))
            };
            let segment = archive.get(&name, recording, &file).await.map_err(named)?;
            Samples::parse(&segment).ok_or_else(|| named(damaged()))?.payloads().concat().into()
        }
    };
    (within.end <= bytes.len()).then(|| bytes.slice(within)).ok_or_else(damaged)
}
