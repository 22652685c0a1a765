//! The recordings in one storage: lists them, reads their index and media, and deletes what is old.
#![allow(clippy::disallowed_methods, reason = "driver: listings expire")]

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_media::{StreamName, WallTime};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::index::{self, CHUNK_MICROS, Chunk, Entry, RecordingId};
use crate::storage::{self, StorageError};
use crate::timeline::{Selection, Timeline};

/// Concurrent requests of one operation.
const REQUESTS_MAX: usize = 16;
/// Index files in memory: a week, in about 40 MB.
const CACHED_MAX: usize = 2_048;
/// Viewers who poll a playlist share a listing for this long.
const LISTING_CACHE: Duration = Duration::from_millis(500);
/// A segment may begin this long before its recording or its index file, and last this long.
const MARGIN_MICROS: i64 = 120_000_000;

/// An index file's size and entries.
type Cached = (u64, Arc<Vec<Entry>>);
type Listing = Arc<OnceCell<(Instant, Arc<Vec<ObjectMeta>>)>>;

/// One bucket and prefix, or one folder.
pub struct Archive {
    store: Arc<dyn ObjectStore>,
    /// Index files by path and size: they only grow.
    chunks: Mutex<HashMap<Path, Cached>>,
    listings: Mutex<HashMap<Path, Listing>>,
}

/// The dates that a recording covers.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Summary {
    /// The date of its first frame that is still stored.
    pub start: WallTime,
    /// The end of its last segment so far.
    pub end: WallTime,
}

impl Archive {
    /// See [`crate::validate_location`].
    ///
    /// # Errors
    /// A folder cannot be created, or an option is wrong.
    pub fn open(location: &str, options: &[(String, String)]) -> Result<Self, StorageError> {
        Ok(Self {
            store: storage::open(location, options)?,
            chunks: Mutex::default(),
            listings: Mutex::default(),
        })
    }

    pub(crate) async fn put(
        &self,
        stream: &StreamName,
        recording: RecordingId,
        file: &str,
        bytes: Bytes,
    ) -> Result<(), StorageError> {
        self.store.put(&index::path(stream, recording, file), bytes.into()).await?;
        Ok(())
    }

    /// A file of a recording, such as `video/12.m4s`.
    ///
    /// # Errors
    /// It does not exist, or the storage fails.
    pub async fn get(
        &self,
        stream: &StreamName,
        recording: RecordingId,
        file: &str,
    ) -> Result<Bytes, StorageError> {
        self.read(&index::path(stream, recording, file)).await
    }

    async fn read(&self, path: &Path) -> Result<Bytes, StorageError> {
        match self.store.get(path).await {
            Err(object_store::Error::NotFound { .. }) => Err(StorageError::NotFound),
            found => Ok(found?.bytes().await?),
        }
    }

    async fn folders(&self, parent: Path) -> Result<Vec<Path>, StorageError> {
        Ok(self.store.list_with_delimiter(Some(&parent)).await?.common_prefixes)
    }

    /// The streams that have recordings.
    ///
    /// # Errors
    /// The storage fails.
    pub async fn streams(&self) -> Result<Vec<StreamName>, StorageError> {
        let (mut streams, mut level) = (Vec::new(), vec![Path::default()]);
        while !level.is_empty() {
            let below: Vec<_> = stream::iter(level)
                .map(|it| self.folders(it))
                .buffered(REQUESTS_MAX)
                .try_concat()
                .await?;
            streams.extend(
                below
                    .iter()
                    .filter_map(|it| StreamName::parse(it.as_ref().strip_suffix("/-")?).ok()),
            );
            level = below.into_iter().filter(|it| StreamName::parse(it.as_ref()).is_ok()).collect();
        }
        Ok(streams)
    }

    /// A stream's recordings, oldest first.
    ///
    /// # Errors
    /// The storage fails.
    pub async fn recordings(&self, stream: &StreamName) -> Result<Vec<RecordingId>, StorageError> {
        let folders = self.folders(Path::parse(format!("{stream}/-")).unwrap_or_default()).await?;
        let mut ids: Vec<_> =
            folders.iter().filter_map(|it| RecordingId::parse(it.filename()?)).collect();
        ids.sort();
        Ok(ids)
    }

    /// A recording's index files, oldest first.
    async fn index_files(
        &self,
        stream: &StreamName,
        recording: RecordingId,
    ) -> Result<Arc<Vec<ObjectMeta>>, StorageError> {
        let folder = index::path(stream, recording, "index");
        let listing = {
            let mut listings = self.listings.lock();
            listings.retain(|_, it| {
                it.get().map_or(Arc::strong_count(it) > 1, |(at, _)| at.elapsed() < LISTING_CACHE)
            });
            Arc::clone(listings.entry(folder.clone()).or_default())
        };
        let list = async || {
            let mut files: Vec<_> = self.store.list(Some(&folder)).try_collect().await?;
            files.retain(|file| index::chunk_date(&file.location).is_some());
            files.sort_by(|a, b| a.location.cmp(&b.location));
            Ok::<_, StorageError>((Instant::now(), Arc::new(files)))
        };
        Ok(Arc::clone(&listing.get_or_try_init(list).await?.1))
    }

    async fn entries(
        &self,
        recording: RecordingId,
        file: ObjectMeta,
    ) -> Result<Arc<Vec<Entry>>, StorageError> {
        if let Some((_, entries)) =
            self.chunks.lock().get(&file.location).filter(|(size, _)| *size >= file.size)
        {
            return Ok(Arc::clone(entries));
        }
        let json = match self.read(&file.location).await {
            // It has just expired.
            Err(StorageError::NotFound) => return Ok(Arc::default()),
            read => read?,
        };
        let chunk = serde_json::from_slice::<Chunk>(&json).unwrap_or_else(|error| {
            tracing::error!(file = %file.location, %error, "an index file is damaged, so its segments are left out");
            Chunk::default()
        });
        let (entries, mut chunks) = (Arc::new(chunk.entries(recording)), self.chunks.lock());
        if chunks.len() >= CACHED_MAX {
            chunks.clear();
        }
        chunks.insert(file.location, (json.len() as u64, Arc::clone(&entries)));
        Ok(entries)
    }

    async fn read_index(
        &self,
        recording: RecordingId,
        files: Vec<ObjectMeta>,
    ) -> Result<Vec<Entry>, StorageError> {
        let chunks: Vec<_> = stream::iter(files)
            .map(|file| self.entries(recording, file))
            .buffered(REQUESTS_MAX)
            .try_collect()
            .await?;
        Ok(chunks.iter().flat_map(|entries| entries.iter().cloned()).collect())
    }

    /// The segments that `selection` covers at `now`.
    ///
    /// # Errors
    /// The storage fails.
    pub async fn timeline(
        &self,
        stream: &StreamName,
        selection: Selection,
        now: WallTime,
    ) -> Result<Timeline, StorageError> {
        let (dates, mut entries) = (selection.dates(now), Vec::new());
        let wide = |before: i64| {
            dates.start.saturating_sub(before + MARGIN_MICROS)
                ..dates.end.saturating_add(MARGIN_MICROS)
        };
        let recordings = match selection {
            Selection::Recording(id) | Selection::Dvr(id, _) => vec![id],
            Selection::Clip(..) => overlapping(self.recordings(stream).await?, &wide(0)),
        };
        for recording in recordings {
            let is_near = |file: &&ObjectMeta| {
                index::chunk_date(&file.location)
                    .is_some_and(|date| wide(CHUNK_MICROS).contains(&date))
            };
            let files = self
                .index_files(stream, recording)
                .await?
                .iter()
                .filter(is_near)
                .cloned()
                .collect();
            entries.extend(self.read_index(recording, files).await?);
        }
        Ok(Timeline::new(entries, selection, dates))
    }

    /// `None` while nothing of the recording is stored.
    ///
    /// # Errors
    /// The storage fails.
    pub async fn summary(
        &self,
        stream: &StreamName,
        recording: RecordingId,
    ) -> Result<Option<Summary>, StorageError> {
        let files = self.index_files(stream, recording).await?;
        // After a failover, the last two overlap.
        let ends =
            files.iter().take(1).chain(files.iter().skip(1).rev().take(2)).cloned().collect();
        let entries = self.read_index(recording, ends).await?;
        let (start, end) = (
            entries.iter().map(|it| it.segment.date).min(),
            entries.iter().map(|it| it.segment.end_date()).max(),
        );
        Ok(start
            .zip(end)
            .map(|(start, end)| Summary { start: WallTime(start), end: WallTime(end) }))
    }

    /// Deletes the index files that list nothing after `before`, with their segments, and returns how many.
    /// A recording without any is deleted whole, unless it is `running`.
    ///
    /// # Errors
    /// The storage fails.
    pub async fn expire(
        &self,
        stream: &StreamName,
        before: WallTime,
        running: Option<RecordingId>,
    ) -> Result<usize, StorageError> {
        let mut deleted = 0;
        for recording in
            self.recordings(stream).await?.into_iter().filter(|id| id.micros() < before.0)
        {
            let files = self.index_files(stream, recording).await?;
            let mut kept = files.len();
            // The newest file of a running recording is still being written.
            let closed = files
                .iter()
                .take(files.len().saturating_sub(usize::from(running == Some(recording))));
            for file in closed.take_while(|file| index::chunk_date(&file.location) < Some(before.0))
            {
                let entries = self.entries(recording, file.clone()).await?;
                if entries.iter().all(|it| it.segment.end_date() < before.0) {
                    let segments = entries.iter().map(|it| {
                        index::path(stream, recording, &it.format.segment_file(&it.segment))
                    });
                    self.delete(segments.collect()).await?;
                    self.delete(vec![file.location.clone()]).await?;
                    (kept, deleted) = (kept - 1, deleted + 1);
                }
            }
            if kept == 0 && running != Some(recording) {
                let rest = self
                    .store
                    .list(Some(&index::path(stream, recording, "")))
                    .map_ok(|file| file.location);
                self.delete(rest.try_collect().await?).await?;
            }
        }
        Ok(deleted)
    }

    /// Another origin may be deleting the same.
    async fn delete(&self, paths: Vec<Path>) -> Result<(), StorageError> {
        let mut results = self.store.delete_stream(stream::iter(paths).map(Ok).boxed());
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

/// The recordings that may have something within `dates`. Each ends before the next begins.
fn overlapping(mut recordings: Vec<RecordingId>, dates: &Range<i64>) -> Vec<RecordingId> {
    recordings.retain(|id| id.micros() < dates.end);
    recordings.split_off(recordings.iter().rposition(|id| id.micros() <= dates.start).unwrap_or(0))
}
