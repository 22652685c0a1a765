//! Segments that wait on disk for their upload, also across a restart. Each writer has a [`Queue`].

use schemars::JsonSchema;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use headwater_hls::packager::Rope;
use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::capacity::{Admission, Capacity, Full, Usage};
use crate::disk::{Disk, LocalDisk, Space, blocking};
use crate::index::{Format, RecordingId, Segment};
use crate::queue::{Leftover, Queue};
use crate::segment_file;
use crate::upload::{self, Observer};

/// The folder in which damaged segments are set aside.
const DAMAGED: &str = "damaged";
const FLUSH_POLL: Duration = Duration::from_millis(20);
/// Interval between attempts to read the folders that have no queue.
const RESCAN_INTERVAL: Duration = Duration::from_secs(5);

/// Where a folder's segments go.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Destination {
    /// The storage's location.
    pub to: String,
    /// The stream.
    pub stream: StreamName,
    /// The recording.
    pub recording: RecordingId,
}

/// How a stream's uploads are doing on this node.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[schemars(rename = "Upload")]
#[non_exhaustive]
pub struct UploadStatus {
    /// Bytes that wait.
    pub spooled_bytes: u64,
    /// Segments that could not be spooled, gave way to another stream's, or were damaged.
    pub lost_segments: u64,
    /// The cause of the last failure, until something succeeds.
    pub problem: Option<String>,
}

/// The spool of all recordings.
pub struct Spool {
    root: PathBuf,
    capacity: Capacity,
    disk: Arc<dyn Disk>,
    pub(crate) observer: Arc<dyn Observer>,
    queues: Mutex<BTreeMap<String, Arc<Queue>>>,
    /// Held from a check of the free space until the write that it allows.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
    /// Of uploads to the same disk that are under way. They take long to sync, so they do not keep the turn.
    uploading_bytes: AtomicU64,
    /// Bytes in damaged files, and in folders that cannot be read.
    unusable_bytes: AtomicU64,
    /// The folders that the last scan could not read, and has logged.
    unread: Mutex<BTreeSet<PathBuf>>,
}

/// Adds segments of one recording. Its uploads go on after it is dropped.
pub struct SpoolWriter {
    spool: Arc<Spool>,
    queue: Arc<Queue>,
}

/// The space for an upload, until this is dropped.
pub(crate) struct Reserved {
    spool: Arc<Spool>,
    bytes: u64,
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.spool.uploading_bytes.fetch_sub(self.bytes, Ordering::SeqCst);
    }
}

impl Spool {
    /// A spool in `root` of `limit` bytes at most. It goes on with the uploads that were left there.
    #[must_use]
    pub fn open(root: PathBuf, limit: u64, observer: Arc<dyn Observer>) -> Arc<Self> {
        Self::open_with_reserve(root, limit, 0, observer)
    }

    /// Like [`Self::open`]. It leaves `reserve` bytes free on its disk, and so do uploads to a folder
    /// on the disk of the folder above `root`.
    #[doc(hidden)]
    #[must_use]
    pub fn open_with_reserve(
        root: PathBuf,
        limit: u64,
        reserve: u64,
        observer: Arc<dyn Observer>,
    ) -> Arc<Self> {
        Self::open_on(Arc::new(LocalDisk), root, Capacity { spool: limit, reserve }, observer)
    }

    fn open_on(
        disk: Arc<dyn Disk>,
        root: PathBuf,
        capacity: Capacity,
        observer: Arc<dyn Observer>,
    ) -> Arc<Self> {
        let spool = Arc::new(Self {
            root,
            capacity,
            disk,
            observer,
            queues: Mutex::default(),
            turn: Arc::default(),
            uploading_bytes: AtomicU64::new(0),
            unusable_bytes: AtomicU64::new(0),
            unread: Mutex::default(),
        });
        spool.scan();
        tokio::spawn(rescan(Arc::downgrade(&spool)));
        spool
    }

    /// Starts the uploads of the folders that have no queue. What it cannot read stays as it is.
    fn scan(self: &Arc<Self>) {
        let (mut problems, mut unusable_bytes) = (BTreeMap::new(), 0);
        let listing = self.disk.list(&self.root).unwrap_or_else(|error| {
            problems.insert(self.root.clone(), error.to_string());
            Vec::new()
        });
        for folder in listing.into_iter().filter(|listed| listed.is_folder) {
            let path = self.root.join(&folder.name);
            match self.recover(folder.name) {
                Ok((bytes, problem)) => {
                    unusable_bytes += bytes;
                    problems.extend(problem.map(|problem| (path, problem)));
                }
                Err(error) => drop(problems.insert(path, error.to_string())),
            }
        }
        self.unusable_bytes.store(unusable_bytes, Ordering::Relaxed);
        let mut unread = self.unread.lock();
        for (folder, problem) in problems.iter().filter(|(folder, _)| !unread.contains(*folder)) {
            tracing::error!(folder = %folder.display(), problem,
                "cannot upload what is in a spool folder; it is kept until you repair or delete it");
        }
        *unread = problems.into_keys().collect();
        self.measure();
    }

    /// Returns the bytes in a folder that cannot be uploaded, and the cause unless it is known damage.
    fn recover(self: &Arc<Self>, name: String) -> io::Result<(u64, Option<String>)> {
        let folder = self.root.join(&name);
        if name == DAMAGED {
            return Ok((self.disk.list(&folder)?.iter().map(|file| file.bytes).sum(), None));
        }
        if self.queues.lock().contains_key(&name) {
            return Ok((0, None));
        }
        match Queue::recover(Arc::clone(&self.disk), &self.root, name)? {
            Leftover::Queue(queue) => self.start(&queue),
            Leftover::Nothing => {}
            Leftover::Unreadable { bytes, cause } => return Ok((bytes, Some(cause))),
        }
        Ok((0, None))
    }

    /// Starts a writer.
    #[must_use]
    pub fn writer(self: &Arc<Self>, destination: Destination) -> SpoolWriter {
        let unique = getrandom::u32().unwrap_or_else(|_| std::process::id());
        let name = format!("{}-{unique:08x}", destination.recording);
        let queue = Arc::new(Queue::new(Arc::clone(&self.disk), &self.root, name, destination));
        self.start(&queue);
        SpoolWriter { spool: Arc::clone(self), queue }
    }

    fn start(self: &Arc<Self>, queue: &Arc<Queue>) {
        self.queues.lock().insert(queue.name.clone(), Arc::clone(queue));
        let (spool, uploading) = (Arc::clone(self), Arc::clone(queue));
        tokio::spawn(async move {
            upload::run(&spool, &uploading).await;
            spool.queues.lock().remove(&uploading.name);
        });
    }

    /// In the order of their recordings.
    fn queues(&self) -> Vec<Arc<Queue>> {
        self.queues.lock().values().cloned().collect()
    }

    /// Bytes in the spool, of all streams.
    pub(crate) fn measure(&self) -> u64 {
        let waiting: u64 = self.queues().iter().map(|queue| queue.bytes()).sum();
        let bytes = waiting + self.unusable_bytes.load(Ordering::Relaxed);
        metrics::gauge!("headwater_record_spool_bytes").set(bytes as f64);
        bytes
    }

    /// Makes room for `bytes` of `stream`, if another stream must give way. Needs the turn.
    fn make_room(&self, stream: &StreamName, bytes: u64) -> io::Result<()> {
        let (queues, mut by_stream) = (self.queues(), BTreeMap::<&StreamName, u64>::new());
        for queue in &queues {
            *by_stream.entry(&queue.destination.stream).or_default() += queue.bytes();
        }
        let own = by_stream.get(stream).copied().unwrap_or(0);
        let (largest_stream, largest) =
            by_stream.into_iter().max_by_key(|(_, bytes)| *bytes).unwrap_or((stream, 0));
        let usage = Usage { total: self.measure(), own, largest };
        let (mut excess, cause) =
            match self.capacity.admit(bytes, usage, self.space_left(&self.root)?) {
                Admission::Fits => return Ok(()),
                Admission::Refuse(cause) => return Err(io::Error::other(cause)),
                Admission::Evict { bytes, cause } => (bytes, cause),
            };
        for queue in queues.iter().rev().filter(|queue| queue.destination.stream == *largest_stream)
        {
            while excess > 0
                && let Some(file) = queue.newest()
            {
                // It counts as lost even if an upload that has read it succeeds.
                if let Some(freed) = queue.remove(&file)? {
                    queue.lose(cause.to_string());
                    excess = excess.saturating_sub(freed);
                }
            }
        }
        Ok(())
    }

    /// Whether `folder` is on the data folder's disk.
    pub(crate) fn shares_disk(&self, folder: &Path) -> io::Result<bool> {
        let data = self.root.parent().filter(|data| !data.as_os_str().is_empty());
        let data = self.disk.space(data.unwrap_or(Path::new(".")))?;
        Ok(self.disk.space(folder)?.device == data.device)
    }

    fn space_left(&self, path: &Path) -> io::Result<Space> {
        let uploading = self.uploading_bytes.load(Ordering::SeqCst);
        self.disk
            .space(path)
            .map(|space| Space { free: space.free.saturating_sub(uploading), ..space })
    }

    /// Sets `bytes` aside for an upload to a `folder` on the data folder's disk. Needs the turn.
    pub(crate) fn reserve_upload(
        self: Arc<Self>,
        folder: &Path,
        bytes: u64,
    ) -> io::Result<Reserved> {
        let space = self.space_left(folder)?;
        let is_move = self.disk.space(&self.root)?.device == space.device;
        if !self.capacity.admits_upload(bytes, space, is_move) {
            return Err(io::Error::other(Full::Disk));
        }
        self.uploading_bytes.fetch_add(bytes, Ordering::SeqCst);
        Ok(Reserved { spool: self, bytes })
    }

    /// Counts a damaged file as lost, and keeps it for the operator if there is room.
    pub(crate) fn set_aside(&self, queue: &Queue, file: &str, cause: &str) -> io::Result<()> {
        let Some(bytes) = queue.size_of(file) else { return Ok(()) };
        let unusable_bytes = self.unusable_bytes.load(Ordering::Relaxed) + bytes;
        let is_kept = bytes > 0 && self.capacity.keeps_damaged(unusable_bytes);
        let folder = self.root.join(DAMAGED);
        let left = if is_kept { queue.move_to(file, &folder)? } else { queue.remove(file)? };
        if left.is_some() {
            self.unusable_bytes.fetch_add(if is_kept { bytes } else { 0 }, Ordering::Relaxed);
            queue.lose(format!("a file in the spool {cause}"));
        }
        Ok(())
    }

    /// `None` if nothing of the stream is being written or uploaded.
    #[must_use]
    pub fn status(&self, stream: &StreamName) -> Option<UploadStatus> {
        let queues = self.queues.lock();
        let of_stream = queues.values().filter(|queue| queue.destination.stream == *stream);
        of_stream.map(|queue| queue.status()).reduce(|sum, next| UploadStatus {
            spooled_bytes: sum.spooled_bytes + next.spooled_bytes,
            lost_segments: sum.lost_segments + next.lost_segments,
            problem: sum.problem.or(next.problem),
        })
    }

    /// The recordings that are being written or uploaded.
    #[doc(hidden)]
    #[must_use]
    pub fn destinations(&self) -> Vec<Destination> {
        self.queues.lock().values().map(|queue| queue.destination.clone()).collect()
    }

    /// Waits until everything is uploaded and all writers are gone.
    pub async fn flush(&self) {
        while !self.queues.lock().is_empty() {
            tokio::time::sleep(FLUSH_POLL).await;
        }
    }
}

/// Notices folders that have become readable, and files that an operator has deleted.
async fn rescan(spool: Weak<Spool>) {
    loop {
        tokio::time::sleep(RESCAN_INTERVAL).await;
        let Some(spool) = spool.upgrade() else { return };
        if spool.unusable_bytes.load(Ordering::Relaxed) == 0 && spool.unread.lock().is_empty() {
            continue;
        }
        if let Err(error) = tokio::task::spawn_blocking(move || spool.scan()).await {
            tracing::error!(%error, "cannot scan the spool");
        }
    }
}

impl SpoolWriter {
    /// A segment that does not fit is lost: the stream's older ones are kept.
    pub(crate) async fn write(&self, format: Format, segment: Segment, init_and_media: Rope) {
        let (spool, queue) = (Arc::clone(&self.spool), Arc::clone(&self.queue));
        let turn = Arc::clone(&spool.turn).lock_owned().await;
        let written = blocking(move || {
            let _turn = turn;
            let (file, content) = segment_file::encode(&format, segment, &init_and_media)?;
            spool.make_room(&queue.destination.stream, content.len() as u64)?;
            queue.add(file, &content)
        });
        if let Err(error) = written.await {
            self.queue.lose(error.to_string());
        }
        self.spool.measure();
    }

    /// Counts a segment that has not come this far as lost.
    pub(crate) fn lose(&self, cause: &str) {
        self.queue.lose(cause.into());
    }

    /// Notes that the recording is over, which the observer is told after the last upload.
    pub async fn finish(self) {
        let queue = Arc::clone(&self.queue);
        if let Err(error) = blocking(move || queue.finish()).await {
            let stream = &self.queue.destination.stream;
            tracing::warn!(%stream, %error, "cannot note the end of a recording on disk");
        }
    }
}

impl Drop for SpoolWriter {
    fn drop(&mut self) {
        self.queue.release_writer();
    }
}

#[cfg(test)]
mod tests;
