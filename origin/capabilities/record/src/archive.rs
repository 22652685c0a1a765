//! The recordings in one storage: lists them, reads their index and media, and deletes what is old.
#![allow(clippy::disallowed_methods, reason = "driver: listings expire")]

mod cache;
mod earlier;
mod selected;
#[cfg(test)]
mod tests;
mod windows;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_media::{StreamName, WallTime};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use self::cache::Cache;
pub(crate) use self::selected::SelectedFiles;
pub(crate) use self::windows::Windows;
use crate::download::DownloadError;
use crate::index::{self, CHUNK_MICROS, Chunk, Damage, Entries, IndexFile, RecordingId};
use crate::sample_file;
use crate::storage::{self, StorageError};
use crate::timeline::{Selection, Timeline};

/// Concurrent requests of one operation.
pub(crate) const REQUESTS_MAX: usize = 16;
/// Viewers who poll a playlist share a listing for this long.
pub(crate) const LISTING_CACHE: Duration = Duration::from_millis(500);
/// A listing starts at a multiple of this date, so that viewers share it.
const LISTING_STEP_MICROS: i64 = 3_600_000_000;
const CHECK_TIMEOUT: Duration = Duration::from_secs(8);
/// A damaged file is logged once in this time, and so many files at most.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
const REPORTS_MAX: usize = 100;

type Listing = Arc<OnceCell<(Instant, Arc<Vec<IndexFile>>)>>;

/// One bucket and prefix, or one folder.
pub struct Archive {
    store: Arc<dyn ObjectStore>,
    uploads: Arc<dyn ObjectStore>,
    /// `None` for a bucket.
    folder: Option<PathBuf>,
    is_bucket: bool,
    /// Whether it was seen to have a recording.
    is_used: Arc<AtomicBool>,
    /// The storages that its streams were recorded to before. Nothing is written or deleted there.
    earlier: Vec<Arc<Archive>>,
    known: earlier::Known,
    cache: Mutex<Cache>,
    listings: Mutex<HashMap<Path, Listing>>,
    /// When each damaged file was last logged.
    reported: Mutex<HashMap<Path, Instant>>,
}

/// The dates that a recording covers.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Summary {
    /// The date of its first frame that is still stored.
    pub start: WallTime,
    /// The end of its last segment so far.
    pub end: WallTime,
    /// An index file at its start or end cannot be read, so those dates are estimates.
    pub is_damaged: bool,
}

impl Archive {
    /// See [`crate::validate_location`].
    ///
    /// # Errors
    /// A folder cannot be created, or an option is wrong.
    pub fn open(location: &str, options: &[(String, String)]) -> Result<Self, StorageError> {
        let folder = storage::folder(location).map(PathBuf::from);
        let uploads = storage::open_for_uploads(location, options)?;
        let archive = Self::in_store(storage::open(location, options)?);
        Ok(Self { uploads, is_bucket: folder.is_none(), folder, ..archive })
    }

    pub(crate) fn in_store(store: Arc<dyn ObjectStore>) -> Self {
        Self {
            uploads: Arc::clone(&store),
            store,
            folder: None,
            is_bucket: false,
            is_used: Arc::default(),
            earlier: Vec::new(),
            known: earlier::Known::default(),
            cache: Mutex::default(),
            listings: Mutex::default(),
            reported: Mutex::default(),
        }
    }

    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Sets the memory for the index files that it keeps between requests.
    #[doc(hidden)]
    pub fn limit_cache(&self, bytes: u64) {
        self.cache.lock().bytes_max = bytes;
    }

    pub(crate) async fn put(
        &self,
        stream: &StreamName,
        recording: RecordingId,
        file: &str,
        bytes: Bytes,
    ) -> Result<(), StorageError> {
        // Made again, it would fill the disk below a share that is not mounted.
        if let Some(folder) = &self.folder
            && matches!(tokio::fs::try_exists(folder).await, Ok(false))
        {
            let problem = format!("the folder {} is gone: mount or create it", folder.display());
            return Err(StorageError::Failed(problem));
        }
        self.uploads.put(&index::path(stream, recording, file), bytes.into()).await?;
        self.is_used.store(true, Ordering::Relaxed);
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

    pub(crate) async fn read(&self, path: &Path) -> Result<Bytes, StorageError> {
        match self.store.get(path).await {
            Err(object_store::Error::NotFound { .. }) => self.read_earlier(path).await,
            found => Ok(found?.bytes().await?),
        }
    }

    async fn folders(&self, parent: Path) -> Result<Vec<Path>, StorageError> {
        Ok(self.store.list_with_delimiter(Some(&parent)).await?.common_prefixes)
    }

    /// Whether the storage answers for all streams or `only` for one, in less time than an upload may take.
    pub(crate) async fn check(&self, only: Option<&StreamName>) -> Result<(), StorageError> {
        let folder = Path::parse(only.map_or("", StreamName::as_str)).unwrap_or_default();
        let listed = tokio::time::timeout(CHECK_TIMEOUT, self.folders(folder)).await;
        listed.map_err(|_| StorageError::Failed(storage::NO_ANSWER.into()))?.map(drop)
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
        self.is_used.fetch_or(!ids.is_empty(), Ordering::Relaxed);
        ids.extend(self.earlier_recordings(stream).await);
        ids.sort();
        ids.dedup();
        Ok(ids)
    }

    /// A recording's index files, oldest first. Those before the date `from` may be left out.
    async fn index_files(
        &self,
        stream: &StreamName,
        recording: RecordingId,
        from: i64,
    ) -> Result<Arc<Vec<IndexFile>>, StorageError> {
        let folder = index::path(stream, recording, "index");
        let from = from - from % LISTING_STEP_MICROS;
        let offset = (from > recording.micros()).then(|| {
            index::path(stream, recording, &format!("index/{}", index::name_prefix(from)))
        });
        let listing = {
            let mut listings = self.listings.lock();
            listings.retain(|_, it| {
                it.get().map_or(Arc::strong_count(it) > 1, |(at, _)| at.elapsed() < LISTING_CACHE)
            });
            Arc::clone(listings.entry(offset.as_ref().unwrap_or(&folder).clone()).or_default())
        };
        let list = async || {
            let objects = match &offset {
                Some(offset) => self.store.list_with_offset(Some(&folder), offset),
                None => self.store.list(Some(&folder)),
            };
            let files = objects.map_ok(|ObjectMeta { location, size, .. }| IndexFile {
                recording,
                date: index::chunk_date(&location),
                location,
                size,
            });
            let mut files: Vec<_> = files.try_collect().await?;
            files.retain(|file| index::is_chunk(&file.location));
            self.is_used.fetch_or(!files.is_empty(), Ordering::Relaxed);
            let earlier = self.earlier_index_files(stream, recording, from, files.is_empty());
            files.extend(earlier.await?);
            files.sort_by(|a, b| a.location.cmp(&b.location));
            files.dedup_by(|a, b| a.location == b.location);
            Ok::<_, StorageError>((Instant::now(), Arc::new(files)))
        };
        Ok(Arc::clone(&listing.get_or_try_init(list).await?.1))
    }

    /// What an index file lists. With `is_cached`, it is kept for later requests.
    async fn entries(&self, file: IndexFile, is_cached: bool) -> Result<Entries, DownloadError> {
        if let Some(entries) = self.cache.lock().get(&file.location, file.size) {
            return Ok(entries);
        }
        if file.date.is_none() {
            return Err(self.report(&file, &Damage::Name));
        }
        let json = match self.read(&file.location).await {
            // It has just expired.
            Err(StorageError::NotFound) => return Ok(Entries::default()),
            read => read?,
        };
        let chunk = Chunk::parse(&json).map_err(|damage| self.report(&file, &damage))?;
        let entries = chunk.entries(file.recording);
        if is_cached {
            self.cache.lock().insert(file.location, json.len() as u64, Arc::clone(&entries));
        }
        Ok(entries)
    }

    /// `None` if the file is damaged, which has been logged.
    async fn entries_if_whole(&self, file: IndexFile) -> Result<Option<Entries>, StorageError> {
        match self.entries(file, true).await {
            Ok(entries) => Ok(Some(entries)),
            Err(DownloadError::DamagedIndex { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Logs a damaged index file, and returns the error for what needs it.
    fn report(&self, file: &IndexFile, damage: &Damage) -> DownloadError {
        let IndexFile { recording, date, location: file, .. } = file;
        let mut reported = self.reported.lock();
        reported.retain(|_, at| at.elapsed() < REPORT_INTERVAL);
        if reported.len() < REPORTS_MAX && !reported.contains_key(file) {
            reported.insert(file.clone(), Instant::now());
            tracing::error!(
                %file, %damage,
                "cannot read an index file, so its part of the recording is neither played nor \
                 deleted: restore the file, or delete it to play the recording without that part"
            );
        }
        DownloadError::DamagedIndex { date: WallTime(date.unwrap_or(recording.micros())) }
    }

    /// The segments that `selection` covers at `now`.
    ///
    /// # Errors
    /// The storage fails, or an index file that the selection needs is damaged.
    pub async fn timeline(
        &self,
        stream: &StreamName,
        selection: Selection,
        now: WallTime,
    ) -> Result<Timeline, StorageError> {
        let files = self.select(stream, selection, now).await?;
        Ok(files.read(self).await?.into_timeline())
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
        let files = self.index_files(stream, recording, 0).await?;
        // After a failover, the last two overlap.
        let last = files.len().saturating_sub(2).max(1)..files.len();
        let (mut spans, mut is_damaged) = (Vec::new(), false);
        for at in (0..files.len().min(1)).chain(last) {
            let file = files[at].clone();
            let date = file.date.unwrap_or(recording.micros());
            match self.entries_if_whole(file).await? {
                Some(entries) => {
                    spans.extend(entries.iter().map(|it| (it.segment.date, it.segment.end_date())));
                }
                None => {
                    spans.push((date, date + CHUNK_MICROS));
                    is_damaged = true;
                }
            }
        }
        let start = spans.iter().map(|(start, _)| WallTime(*start)).min();
        let end = spans.iter().map(|(_, end)| WallTime(*end)).max();
        Ok(start.zip(end).map(|(start, end)| Summary { start, end, is_damaged }))
    }

    /// Deletes the index files that list nothing after `before`, with their segments, and returns how many.
    /// A recording without any is deleted whole, unless it is `running`. A damaged index file is
    /// logged and kept, and so is its media.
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
            let files = self.index_files(stream, recording, 0).await?;
            let mut kept = files.len();
            // The newest file of a running recording is still being written.
            let closed = files
                .iter()
                .take(files.len().saturating_sub(usize::from(running == Some(recording))));
            for file in closed.take_while(|file| file.date < Some(before.0)) {
                let Some(entries) = self.entries_if_whole(file.clone()).await? else {
                    continue;
                };
                if entries.iter().all(|it| it.segment.end_date() < before.0) {
                    let segments = entries.iter().map(|it| {
                        index::path(stream, recording, &it.format.segment_file(&it.segment))
                    });
                    let tables = sample_file::beside(stream, file);
                    self.delete(segments.chain([tables]).collect()).await?;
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
