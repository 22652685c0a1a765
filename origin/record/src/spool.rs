//! Segments that wait on disk for their upload, also across a restart.
//!
//! Each writer has a folder with `destination.json`, a file for each segment, and at last `finished`. A
//! segment's file is a line of JSON, its init section, and its media.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use headwater_hls::packager::Rope;
use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::index::{Format, RecordingId, Segment};
use crate::upload::{self, Observer};

const DESTINATION: &str = "destination.json";
const FINISHED: &str = "finished";
const SEGMENT: &str = "segment";
const FLUSH_POLL: Duration = Duration::from_millis(20);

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
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct UploadStatus {
    /// Bytes that wait.
    pub spooled_bytes: u64,
    /// Segments that could not be spooled.
    pub lost_segments: u64,
    /// The cause of the last failure, until something succeeds.
    pub problem: Option<String>,
}

/// The spool of all recordings.
pub struct Spool {
    root: PathBuf,
    limit: u64,
    pub(crate) observer: Arc<dyn Observer>,
    queues: Mutex<BTreeMap<String, Arc<Queue>>>,
}

/// One folder.
pub(crate) struct Queue {
    /// Unique among all nodes' folders.
    pub(crate) name: String,
    pub(crate) destination: Destination,
    folder: PathBuf,
    bytes: AtomicU64,
    lost: AtomicU64,
    /// Of writing, and of uploading.
    pub(crate) problems: Mutex<[Option<String>; 2]>,
    pub(crate) has_writer: AtomicBool,
    pub(crate) changed: Notify,
}

/// A spooled segment.
pub(crate) struct Spooled {
    pub(crate) format: Format,
    pub(crate) segment: Segment,
    pub(crate) init: Bytes,
    pub(crate) media: Bytes,
}

/// Adds segments of one recording. Its uploads go on after it is dropped.
pub struct SpoolWriter {
    spool: Arc<Spool>,
    queue: Arc<Queue>,
}

impl Spool {
    /// A spool in `root` of `limit` bytes at most. It goes on with the uploads that were left there.
    #[must_use]
    pub fn open(root: PathBuf, limit: u64, observer: Arc<dyn Observer>) -> Arc<Self> {
        let spool = Arc::new(Self { root, limit, observer, queues: Mutex::default() });
        for folder in std::fs::read_dir(&spool.root).into_iter().flatten().flatten() {
            let read = std::fs::read(folder.path().join(DESTINATION))
                .and_then(|json| Ok(serde_json::from_slice(&json)?));
            match read {
                Ok(destination) => drop(spool.start(
                    folder.file_name().to_string_lossy().into(),
                    destination,
                    false,
                )),
                Err(error) => {
                    tracing::warn!(folder = %folder.path().display(), %error, "cannot upload what is in a spool folder")
                }
            }
        }
        spool
    }

    /// Starts a writer.
    #[must_use]
    pub fn writer(self: &Arc<Self>, destination: Destination) -> SpoolWriter {
        let name = format!(
            "{}-{:08x}",
            destination.recording,
            getrandom::u32().unwrap_or_else(|_| std::process::id())
        );
        SpoolWriter { spool: Arc::clone(self), queue: self.start(name, destination, true) }
    }

    fn start(
        self: &Arc<Self>,
        name: String,
        destination: Destination,
        has_writer: bool,
    ) -> Arc<Queue> {
        let folder = self.root.join(&name);
        let bytes = segment_files(&folder)
            .iter()
            .filter_map(|file| file.metadata().ok())
            .map(|it| it.len())
            .sum();
        let queue = Arc::new(Queue {
            name: name.clone(),
            destination,
            folder,
            bytes: AtomicU64::new(bytes),
            lost: AtomicU64::new(0),
            problems: Mutex::default(),
            has_writer: AtomicBool::new(has_writer),
            changed: Notify::new(),
        });
        self.queues.lock().insert(name.clone(), Arc::clone(&queue));
        let (spool, uploading) = (Arc::clone(self), Arc::clone(&queue));
        tokio::spawn(async move {
            upload::run(&spool, &uploading).await;
            spool.queues.lock().remove(&name);
        });
        queue
    }

    /// Bytes that wait, of all streams.
    pub(crate) fn measure(&self) -> u64 {
        let bytes =
            self.queues.lock().values().map(|queue| queue.bytes.load(Ordering::Relaxed)).sum();
        metrics::gauge!("headwater_record_spool_bytes").set(bytes as f64);
        bytes
    }

    /// `None` if nothing of the stream is being written or uploaded.
    #[must_use]
    pub fn status(&self, stream: &StreamName) -> Option<UploadStatus> {
        let mut status = None::<UploadStatus>;
        for queue in self.queues.lock().values().filter(|queue| queue.destination.stream == *stream)
        {
            let status = status.get_or_insert_default();
            status.spooled_bytes += queue.bytes.load(Ordering::Relaxed);
            status.lost_segments += queue.lost.load(Ordering::Relaxed);
            let problems: Vec<_> = queue.problems.lock().iter().flatten().cloned().collect();
            status.problem =
                status.problem.take().or((!problems.is_empty()).then(|| problems.join("; ")));
        }
        status
    }

    /// Waits until everything is uploaded and all writers are gone.
    pub async fn flush(&self) {
        while !self.queues.lock().is_empty() {
            tokio::time::sleep(FLUSH_POLL).await;
        }
    }
}

/// Oldest first.
fn segment_files(folder: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|file| file.path());
    let mut files: Vec<_> =
        files.filter(|file| file.extension().is_some_and(|it| it == SEGMENT)).collect();
    files.sort();
    files
}

impl SpoolWriter {
    /// A segment that does not fit is lost: older ones are kept.
    pub(crate) async fn write(&self, format: Format, segment: Segment, init_and_media: Rope) {
        let (queue, stream) = (Arc::clone(&self.queue), &self.queue.destination.stream);
        let written = match self.spool.measure() + init_and_media.len() > self.spool.limit {
            true => Err(io::Error::other("the spool is full ([recording] spool)")),
            false => {
                tokio::task::spawn_blocking(move || queue.write(&format, segment, &init_and_media))
                    .await
                    .unwrap_or_else(|it| Err(it.into()))
            }
        };
        let problem = written.err().map(|error| format!("segments are lost: {error}"));
        if problem.is_some() {
            self.queue.lost.fetch_add(1, Ordering::Relaxed);
            metrics::counter!("headwater_record_segments_total", "result" => "lost").increment(1);
        }
        if let (None, Some(problem)) =
            (std::mem::replace(&mut self.queue.problems.lock()[0], problem.clone()), problem)
        {
            tracing::error!(%stream, problem, "cannot record");
        }
        self.queue.changed.notify_one();
    }

    /// Notes that the recording is over, which the observer is told after the last upload.
    pub async fn finish(self) {
        let queue = Arc::clone(&self.queue);
        let marked = tokio::task::spawn_blocking(move || {
            queue.create().and_then(|()| std::fs::write(queue.folder.join(FINISHED), ""))
        });
        if let Err(error) = marked.await.unwrap_or_else(|it| Err(it.into())) {
            tracing::warn!(stream = %self.queue.destination.stream, %error, "cannot note the end of a recording");
        }
    }
}

impl Drop for SpoolWriter {
    fn drop(&mut self) {
        self.queue.has_writer.store(false, Ordering::SeqCst);
        self.queue.changed.notify_one();
    }
}

impl Queue {
    fn create(&self) -> io::Result<()> {
        if self.folder.join(DESTINATION).exists() {
            return Ok(());
        }
        std::fs::create_dir_all(&self.folder)?;
        self.put(DESTINATION, &serde_json::to_vec(&self.destination)?)
    }

    /// A file appears whole or not at all.
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let partial = self.folder.join("partial");
        std::fs::write(&partial, bytes)?;
        std::fs::rename(partial, self.folder.join(name))
    }

    fn write(&self, format: &Format, segment: Segment, data: &Rope) -> io::Result<()> {
        self.create()?;
        let mut bytes = serde_json::to_vec(&(format, segment, data.len() - segment.bytes))?;
        bytes.push(b'\n');
        data.pieces().iter().for_each(|piece| bytes.extend_from_slice(piece));
        let size = bytes.len() as u64;
        // Before the uploader can see the file.
        self.bytes.fetch_add(size, Ordering::Relaxed);
        let written =
            self.put(&format!("{:020}-{}.{SEGMENT}", segment.seq, format.track.as_str()), &bytes);
        self.bytes.fetch_sub(if written.is_ok() { 0 } else { size }, Ordering::Relaxed);
        written
    }

    pub(crate) async fn files(&self) -> Vec<PathBuf> {
        let folder = self.folder.clone();
        tokio::task::spawn_blocking(move || segment_files(&folder)).await.unwrap_or_default()
    }

    /// `None` if the file is damaged, as after a power cut.
    pub(crate) async fn read(file: &Path) -> io::Result<Option<Spooled>> {
        let mut bytes = Bytes::from(tokio::fs::read(file).await?);
        let line =
            bytes.split_to(bytes.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1));
        let header = serde_json::from_slice::<(Format, Segment, usize)>(&line).ok();
        let header = header.filter(|(_, segment, init)| {
            (bytes.len() as u64).checked_sub(*init as u64) == Some(segment.bytes)
        });
        Ok(header.map(|(format, segment, init)| Spooled {
            format,
            segment,
            init: bytes.split_to(init),
            media: bytes,
        }))
    }

    pub(crate) async fn remove(&self, file: &Path) -> io::Result<()> {
        let size = tokio::fs::metadata(file).await?.len();
        tokio::fs::remove_file(file).await?;
        self.bytes.fetch_sub(size, Ordering::Relaxed);
        Ok(())
    }

    /// Removes the empty folder. Returns whether its recording is over.
    pub(crate) async fn close(&self) -> bool {
        let is_finished = tokio::fs::try_exists(self.folder.join(FINISHED)).await.unwrap_or(false);
        if let Err(error) = tokio::fs::remove_dir_all(&self.folder).await
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(folder = %self.folder.display(), %error, "cannot remove a spool folder");
        }
        is_finished
    }
}
