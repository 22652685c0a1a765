//! Uploads a spool folder in order: segments first, then the index that lists them. Only then are they
//! removed from the spool, so a crash at any point loses nothing.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;

use crate::archive::Archive;
use crate::disk::{blocking, found, is_shortage};
use crate::index::{CHUNK_MICROS, Chunk};
use crate::queue::Queue;
use crate::segment_file::{self, Spooled};
use crate::spool::{Destination, Spool};
use crate::storage::{self, StorageError};

/// Segments that are uploaded at once, and then indexed.
const BATCH: usize = 8;
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(15);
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

/// An index file, with the date in its name.
type Index = (i64, Chunk);

struct Uploader<'a> {
    spool: &'a Arc<Spool>,
    queue: &'a Arc<Queue>,
    /// In the names of index files. A restart must not overwrite one of the same folder.
    writer: String,
    /// The index file that is being written, with its storage.
    open: Option<(Arc<Archive>, Index)>,
    /// The file whose last reads have failed, and how many.
    failed_reads: Option<(String, u32)>,
}

/// Where one batch goes.
struct Target {
    archive: Arc<Archive>,
    /// The storage's folder, if it is on the data folder's disk.
    shared_folder: Option<PathBuf>,
}

/// Ends when the queue is empty and has no writer.
pub(crate) async fn run(spool: &Arc<Spool>, queue: &Arc<Queue>) {
    let unique = queue.name.rsplit('-').next().unwrap_or_default();
    let writer = format!("{unique}{:08x}", getrandom::u32().unwrap_or_else(|_| std::process::id()));
    let mut uploader = Uploader { spool, queue, writer, open: None, failed_reads: None };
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
        let uploaded = uploader.upload_batch().await;
        spool.measure();
        let Err(error) = uploaded else {
            if queue.set_upload_problem(None).is_some() {
                tracing::info!(%stream, "a recording's uploads work again");
            }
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
    async fn upload_batch(&mut self) -> Result<(), StorageError> {
        let target = self.target().await?;
        // A batch is on a shared disk twice until it is indexed.
        let count = if target.shared_folder.is_some() { 1 } else { BATCH };
        let (mut files, mut segments) = (Vec::new(), Vec::new());
        for file in self.queue.oldest(count) {
            if let Some(segment) = self.read(&file).await.map_err(disk_failed)? {
                files.push(file);
                segments.push(segment);
            }
        }
        segments.sort_by_key(|spooled| spooled.segment.date);
        self.store(&target, &segments).await?;
        let queue = Arc::clone(self.queue);
        let removed = blocking(move || {
            for file in files {
                let stored = u64::from(queue.remove(&file)?.is_some());
                metrics::counter!("headwater_record_segments_total", "result" => "stored")
                    .increment(stored);
            }
            Ok(())
        });
        removed.await.map_err(disk_failed)
    }

    async fn target(&self) -> Result<Target, StorageError> {
        let (spool, destination) = (Arc::clone(self.spool), &self.queue.destination);
        let archive = spool.observer.archive(destination)?;
        let location = spool.observer.location(destination);
        let Some(folder) = storage::folder(&location).map(PathBuf::from) else {
            return Ok(Target { archive, shared_folder: None });
        };
        let shared_folder = blocking(move || Ok(spool.shares_disk(&folder)?.then_some(folder)));
        Ok(Target { archive, shared_folder: shared_folder.await.map_err(disk_failed)? })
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

    async fn store(&mut self, target: &Target, segments: &[Spooled]) -> Result<(), StorageError> {
        if segments.is_empty() {
            return Ok(());
        }
        let open = self.open.clone().filter(|(archive, _)| Arc::ptr_eq(archive, &target.archive));
        let mut indexes: Vec<Index> = open.into_iter().map(|(_, index)| index).collect();
        let tracks = indexes.iter().flat_map(|(_, chunk)| &chunk.tracks);
        let mut inits: Vec<_> = tracks.map(|(format, _)| format.init_file()).collect();
        for Spooled { format, init, .. } in segments {
            if !inits.contains(&format.init_file()) {
                self.put(target, format.init_file(), init.clone()).await?;
                inits.push(format.init_file());
            }
        }
        let puts = segments.iter().map(|Spooled { format, segment, media, .. }| {
            self.put(target, format.segment_file(segment), media.clone())
        });
        try_join_all(puts).await?;
        add_to_indexes(&mut indexes, segments);
        for (date, chunk) in &indexes {
            let json = serde_json::to_vec(chunk).map_err(|error| disk_failed(error.into()))?;
            let file = format!("index/{:013}-{}.json", date / 1_000, self.writer);
            self.put(target, file, json.into()).await?;
        }
        self.open = indexes.pop().map(|index| (Arc::clone(&target.archive), index));
        Ok(())
    }

    async fn put(&self, target: &Target, file: String, bytes: Bytes) -> Result<(), StorageError> {
        let Destination { stream, recording, .. } = &self.queue.destination;
        let Some(folder) = target.shared_folder.clone() else {
            return target.archive.put(stream, *recording, &file, bytes).await;
        };
        let _turn = self.spool.turn.lock().await;
        let (spool, size) = (Arc::clone(self.spool), bytes.len() as u64);
        let checked = blocking(move || spool.check_upload(&folder, size)).await;
        checked.map_err(|error| StorageError::Failed(error.to_string()))?;
        target.archive.put(stream, *recording, &file, bytes).await
    }
}

fn add_to_indexes(indexes: &mut Vec<Index>, segments: &[Spooled]) {
    for Spooled { format, segment, .. } in segments {
        match indexes.last_mut() {
            Some((date, chunk)) if segment.date.abs_diff(*date) < CHUNK_MICROS.unsigned_abs() => {
                chunk.add(format, *segment);
            }
            _ => {
                let mut chunk = Chunk { version: Chunk::VERSION, ..Chunk::default() };
                chunk.add(format, *segment);
                indexes.push((segment.date, chunk));
            }
        }
    }
}
