//! Uploads a spool folder in order: segments first, then the index that lists them. Only then are they
//! removed from the spool, so a crash at any point loses nothing.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

mod pace;

use std::io;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep_until};

use self::pace::Pace;
use crate::INTERNAL_ERROR;
use crate::archive::Archive;
use crate::disk::{blocking, found, is_shortage};
use crate::index::{CHUNK_MICROS, Chunk, Format, Segment, name_prefix};
use crate::queue::Queue;
use crate::sample_file;
use crate::segment_file::{self, Spooled};
use crate::spool::{Destination, Spool};
use crate::storage::{self, StorageError};

/// A bucket bills each request. With segments of 2 s, this makes under 70 a minute.
const LISTING_INTERVAL: Duration = Duration::from_millis(6_500);
/// Google Cloud Storage and R2 refuse to write one object more often.
const REWRITE_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_FIRST: Duration = REWRITE_INTERVAL;
const RETRY_MAX: Duration = Duration::from_secs(15);
const UNLISTED_MAX: usize = 32;
const TOO_SLOW: &str = "the storage answers, but the link to it is so slow that an upload was given up; the next gets more time";
/// After this many failed reads a file counts as damaged, so that those behind it are uploaded.
const READ_ATTEMPTS: u32 = 5;
/// Interval between questions to an observer that is not ready for a recording's end.
const READY_POLL: Duration = Duration::from_millis(100);

/// What uploads need of the node.
pub trait Observer: Send + Sync {
    /// The storage for a destination, as it is configured now.
    ///
    /// # Errors
    /// It cannot be opened.
    fn archive(&self, destination: &Destination) -> Result<Arc<Archive>, StorageError>;

    /// A recording is over, and this node has uploaded its share.
    fn finished(&self, destination: &Destination);

    /// The location of [`Self::archive`].
    #[doc(hidden)]
    fn location(&self, destination: &Destination) -> String {
        destination.to.clone()
    }

    /// Whether [`Self::finished`] may be called. Until then the spool remembers the recording's end.
    #[doc(hidden)]
    fn is_ready_for_end(&self, _: &Destination) -> bool {
        true
    }
}

/// An index file.
#[derive(Clone)]
struct Index {
    /// The one in its name.
    date: i64,
    chunk: Chunk,
    /// For its file in `samples/`, which is written once the index file is complete.
    records: Vec<u8>,
}

/// A segment that is stored, and not yet listed.
struct Stored {
    /// In the spool.
    file: String,
    format: Format,
    segment: Segment,
    record: Vec<u8>,
}

struct Uploader<'a> {
    spool: &'a Arc<Spool>,
    queue: &'a Arc<Queue>,
    /// In the names of index files. A restart must not overwrite one of the same folder.
    writer: String,
    /// The index file that is being written, with its storage.
    open: Option<(Arc<Archive>, Index)>,
    /// When that file was last written.
    listed_at: Option<Instant>,
    /// It outlasts failures, so that nothing is sent twice.
    stored: Vec<Stored>,
    stored_in: Option<Arc<Archive>>,
    pace: Pace,
    /// The file whose last reads have failed, and how many.
    failed_reads: Option<(String, u32)>,
}

/// Where one batch goes.
struct Target {
    archive: Arc<Archive>,
    is_bucket: bool,
    patience: Duration,
    /// The storage's folder, if it is on the data folder's disk.
    shared_folder: Option<PathBuf>,
}

/// Ends when the queue is empty and has no writer.
pub(crate) async fn run(spool: &Arc<Spool>, queue: &Arc<Queue>) {
    let unique = queue.name.rsplit('-').next().unwrap_or_default();
    let writer = format!("{unique}{:08x}", getrandom::u32().unwrap_or_else(|_| std::process::id()));
    let mut uploader = Uploader {
        spool,
        queue,
        writer,
        open: None,
        listed_at: None,
        stored: Vec::new(),
        stored_in: None,
        pace: Pace::new(),
        failed_reads: None,
    };
    let (stream, mut pause) = (&queue.destination.stream, RETRY_FIRST);
    loop {
        let had_writer = queue.has_writer();
        if queue.newest().is_none() {
            if !had_writer {
                break;
            }
            queue.changed.notified().await;
            continue;
        }
        let uploaded = AssertUnwindSafe(uploader.upload()).catch_unwind().await;
        let uploaded =
            uploaded.unwrap_or_else(|_| Err(StorageError::Failed(INTERNAL_ERROR.into())));
        spool.measure();
        let Err(error) = uploaded else {
            uploader.tell_of_pace();
            pause = RETRY_FIRST;
            continue;
        };
        let problem = format!("uploads fail and are retried: {error}");
        if queue.set_upload_problem(Some(problem.clone())).is_none() {
            tracing::warn!(%stream, problem, "cannot store a recording");
        }
        metrics::counter!("headwater_record_upload_failures_total").increment(1);
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY_MAX);
    }
    if let Err(error) = uploader.complete_open_index().await {
        tracing::warn!(%stream, %error, "cannot store a recording's last sample tables, so its MP4 file starts later");
    }
    close(spool, queue).await;
}

async fn close(spool: &Spool, queue: &Arc<Queue>) {
    let (destination, lost) = (&queue.destination, queue.status().lost_segments);
    let Destination { stream, recording, .. } = destination;
    if lost > 0 {
        tracing::error!(%stream, %recording, lost, "a recording lacks segments");
    }
    if queue.is_finished() {
        while !spool.observer.is_ready_for_end(destination) {
            tokio::time::sleep(READY_POLL).await;
        }
        spool.observer.finished(destination);
    }
    let removing = Arc::clone(queue);
    if let Err(error) = blocking(move || removing.remove_folder()).await {
        tracing::warn!(folder = queue.name, %error, "cannot remove a spool folder before the next start");
    }
}

fn disk_failed(error: io::Error) -> StorageError {
    StorageError::Failed(format!("the spool: {error}"))
}

impl Uploader<'_> {
    /// Stores segments until the index is due, and then lists them in it.
    async fn upload(&mut self) -> Result<(), StorageError> {
        let mut target = self.target().await?;
        self.open.take_if(|(archive, _)| !Arc::ptr_eq(archive, &target.archive));
        let before = self.stored_in.replace(Arc::clone(&target.archive));
        if before.is_some_and(|before| !Arc::ptr_eq(&before, &target.archive)) {
            self.stored.clear();
        }
        // After a failure, what is stored is listed first.
        let mut is_due = !self.stored.is_empty() && self.listing_time(&target) <= Instant::now();
        while !is_due {
            target.patience = self.pace.patience;
            is_due = self.listing_time(&target) <= Instant::now();
            if self.store_batch(&target).await? {
                self.tell_of_pace();
                continue;
            }
            self.pace.caught_up();
            tokio::select! {
                () = sleep_until(self.listing_time(&target)) => {}
                () = self.queue.changed.notified() => {}
            }
        }
        let mut stored = std::mem::take(&mut self.stored);
        stored.sort_by_key(|stored| stored.segment.date);
        let listed = self.list(&target, &stored).await;
        self.listed_at = Some(Instant::now());
        if let Err(error) = listed {
            self.stored = stored;
            return Err(self.explain(&target, error).await);
        }
        if self.queue.oldest(stored.len() + 1).len() <= stored.len() {
            self.pace.caught_up();
        }
        let queue = Arc::clone(self.queue);
        let removed = blocking(move || {
            for Stored { file, .. } in stored {
                let stored = u64::from(queue.remove(&file)?.is_some());
                metrics::counter!("headwater_record_segments_total", "result" => "stored")
                    .increment(stored);
            }
            Ok(())
        });
        removed.await.map_err(disk_failed)
    }

    /// A recording's start and end are listed at once, and so is anything in a folder. Stored segments take
    /// room in the spool until then, so a backlog is listed sooner too.
    fn listing_time(&self, target: &Target) -> Instant {
        let is_urgent = !self.queue.has_writer() || self.stored.len() >= UNLISTED_MAX;
        let interval = if is_urgent { REWRITE_INTERVAL } else { LISTING_INTERVAL };
        self.listed_at.filter(|_| target.is_bucket).map_or_else(Instant::now, |at| at + interval)
    }

    fn tell_of_pace(&self) {
        let (stream, problem) = (&self.queue.destination.stream, self.pace.problem());
        match (self.queue.set_upload_problem(problem.clone()), problem) {
            (Some(_), None) => tracing::info!(%stream, "a recording's uploads work again"),
            (None, Some(problem)) => tracing::warn!(%stream, problem, "a recording falls behind"),
            _ => {}
        }
    }

    /// After an upload that took too long, the next gets more time, and a small request finds the cause.
    async fn explain(&mut self, target: &Target, error: StorageError) -> StorageError {
        if !matches!(&error, StorageError::Failed(cause) if cause == TOO_SLOW) {
            return error;
        }
        self.pace.timed_out();
        target.archive.check(Some(&self.queue.destination.stream)).await.err().unwrap_or(error)
    }

    async fn target(&self) -> Result<Target, StorageError> {
        let (spool, destination) = (Arc::clone(self.spool), &self.queue.destination);
        let archive = spool.observer.archive(destination)?;
        let location = spool.observer.location(destination);
        let patience = self.pace.patience;
        let Some(folder) = storage::folder(&location).map(PathBuf::from) else {
            return Ok(Target { archive, is_bucket: true, patience, shared_folder: None });
        };
        let shared_folder = blocking(move || Ok(spool.shares_disk(&folder)?.then_some(folder)));
        Ok(Target {
            archive,
            is_bucket: false,
            patience,
            shared_folder: shared_folder.await.map_err(disk_failed)?,
        })
    }

    /// `None` if the file is damaged, and has been set aside.
    async fn read(&mut self, file: &str) -> io::Result<Option<Spooled>> {
        let (queue, name) = (Arc::clone(self.queue), file.to_owned());
        let read = blocking(move || {
            let content = found(queue.read(&name))?;
            Ok(content.map(|content| segment_file::decode(&name, content.into())))
        });
        let cause = match read.await {
            Ok(Some(Some(segment))) => return Ok(Some(segment)),
            Ok(Some(None)) => "is damaged".to_owned(),
            Ok(None) => "is missing".to_owned(),
            Err(error) if is_shortage(&error) => return Err(error),
            Err(error) => {
                let earlier = self.failed_reads.take().filter(|(failed, _)| failed == file);
                let attempts = earlier.map_or(1, |(_, attempts)| attempts + 1);
                self.failed_reads = Some((file.to_owned(), attempts));
                if attempts < READ_ATTEMPTS {
                    return Err(error);
                }
                format!("cannot be read: {error}")
            }
        };
        let (spool, queue, name) =
            (Arc::clone(self.spool), Arc::clone(self.queue), file.to_owned());
        // An eviction may be removing the file.
        let _turn = self.spool.turn.lock().await;
        blocking(move || spool.set_aside(&queue, &name, &cause)).await?;
        Ok(None)
    }

    /// Returns whether there was anything to store.
    async fn store_batch(&mut self, target: &Target) -> Result<bool, StorageError> {
        // A batch is on a shared disk twice until it is indexed.
        let count = if target.shared_folder.is_some() { 1 } else { self.pace.batch };
        let mut files = self.queue.oldest(self.stored.len() + count);
        files.retain(|file| self.stored.iter().all(|stored| stored.file != *file));
        files.truncate(count);
        let (has_files, mut segments) = (!files.is_empty(), Vec::new());
        for file in files {
            segments.extend(
                self.read(&file).await.map_err(disk_failed)?.map(|segment| (file, segment)),
            );
        }
        match self.put_segments(target, segments).await {
            Ok(()) => Ok(has_files),
            Err(error) => Err(self.explain(target, error).await),
        }
    }

    async fn put_segments(
        &mut self,
        target: &Target,
        segments: Vec<(String, Spooled)>,
    ) -> Result<(), StorageError> {
        let listed =
            self.open.iter().flat_map(|(_, index)| &index.chunk.tracks).map(|(format, _)| format);
        let mut inits: Vec<_> = listed
            .chain(self.stored.iter().map(|stored| &stored.format))
            .map(Format::init_file)
            .collect();
        for (_, Spooled { format, init, .. }) in &segments {
            if !inits.contains(&format.init_file()) {
                self.put(target, format.init_file(), init.clone()).await?;
                inits.push(format.init_file());
            }
        }
        let puts = segments.iter().map(|(_, Spooled { format, segment, media, .. })| {
            self.put(target, format.segment_file(segment), media.clone())
        });
        let began = Instant::now();
        let results = join_all(puts).await;
        let (mut bytes, mut dates) = (0, None::<Range<i64>>);
        for ((file, Spooled { format, segment, media, .. }), put) in
            segments.into_iter().zip(results)
        {
            put?;
            bytes += media.len();
            dates = Some(dates.map_or(segment.date, |dates| dates.start)..segment.end_date());
            let record = sample_file::record(&format, &segment, &media);
            self.stored.push(Stored { file, format, segment, record });
        }
        if let Some(dates) = dates {
            self.pace.stored(began.elapsed(), bytes, dates);
        }
        Ok(())
    }

    async fn list(&mut self, target: &Target, stored: &[Stored]) -> Result<(), StorageError> {
        if stored.is_empty() {
            return Ok(());
        }
        let mut indexes: Vec<_> = self.open.iter().map(|(_, index)| index.clone()).collect();
        add_to_indexes(&mut indexes, stored);
        for (at, index) in indexes.iter().enumerate() {
            let json =
                serde_json::to_vec(&index.chunk).map_err(|error| disk_failed(error.into()))?;
            self.put(target, format!("index/{}.json", self.name_of(index)), json.into()).await?;
            if at + 1 < indexes.len() {
                self.put_tables(target, index).await?;
            }
        }
        self.open = indexes.pop().map(|index| (Arc::clone(&target.archive), index));
        Ok(())
    }

    fn name_of(&self, index: &Index) -> String {
        format!("{}-{}", name_prefix(index.date), self.writer)
    }

    async fn put_tables(&self, target: &Target, index: &Index) -> Result<(), StorageError> {
        if index.records.is_empty() {
            return Ok(());
        }
        self.put(
            target,
            sample_file::path(&self.name_of(index)),
            sample_file::encode(&index.records),
        )
        .await
    }

    async fn complete_open_index(&mut self) -> Result<(), StorageError> {
        let Some((archive, index)) = self.open.take() else { return Ok(()) };
        let target = self.target().await?;
        if Arc::ptr_eq(&archive, &target.archive) {
            self.put_tables(&target, &index).await
        } else {
            Ok(())
        }
    }

    async fn put(&self, target: &Target, file: String, bytes: Bytes) -> Result<(), StorageError> {
        let Destination { stream, recording, .. } = &self.queue.destination;
        let Some(folder) = target.shared_folder.clone() else {
            let put = target.archive.put(stream, *recording, &file, bytes);
            if !target.is_bucket {
                return put.await;
            }
            let put = tokio::time::timeout(target.patience, put).await;
            return put.unwrap_or_else(|_| Err(StorageError::Failed(TOO_SLOW.into())));
        };
        let turn = self.spool.turn.lock().await;
        let (spool, size) = (Arc::clone(self.spool), bytes.len() as u64);
        let reserved = blocking(move || spool.reserve_upload(&folder, size)).await;
        let _reserved = reserved.map_err(|error| StorageError::Failed(error.to_string()))?;
        drop(turn);
        target.archive.put(stream, *recording, &file, bytes).await
    }
}

fn add_to_indexes(indexes: &mut Vec<Index>, stored: &[Stored]) {
    for Stored { format, segment, record, .. } in stored {
        let is_near =
            |index: &Index| segment.date.abs_diff(index.date) < CHUNK_MICROS.unsigned_abs();
        if !indexes.last().is_some_and(is_near) {
            let chunk = Chunk { version: Chunk::VERSION, ..Chunk::default() };
            indexes.push(Index { date: segment.date, chunk, records: Vec::new() });
        }
        if let Some(index) = indexes.last_mut() {
            index.chunk.add(format, *segment);
            index.records.extend(record);
        }
    }
}
