//! One folder of the spool: `destination.json`, a file for each segment, and at last `finished`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::disk::{Disk, found};
use crate::segment_file;
use crate::spool::{Destination, UploadStatus};

const DESTINATION: &str = "destination.json";
const FINISHED: &str = "finished";
const PARTIAL: &str = "partial";

/// Methods that return an `io::Result` block.
pub(crate) struct Queue {
    /// Unique among all nodes' folders.
    pub(crate) name: String,
    pub(crate) destination: Destination,
    folder: PathBuf,
    disk: Arc<dyn Disk>,
    state: Mutex<State>,
    /// Wakes the uploader.
    pub(crate) changed: Notify,
}

#[derive(Default)]
struct State {
    /// The segments' files with their sizes, oldest first.
    files: BTreeMap<String, u64>,
    bytes: u64,
    /// Whether the folder is known to have its destination.
    is_created: bool,
    has_writer: bool,
    is_finished: bool,
    lost: u64,
    /// Why a segment was last lost.
    loss: Option<String>,
    /// Whether none was spooled since.
    is_losing: bool,
    upload_problem: Option<String>,
}

/// What an earlier run has left in a folder.
pub(crate) enum Leftover {
    Queue(Arc<Queue>),
    /// No segments, and no destination.
    Nothing,
    /// Files of this size, whose destination is unknown.
    Unreadable {
        bytes: u64,
        cause: String,
    },
}

impl Queue {
    /// A queue with a writer. Its folder is created by the first write.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        root: &Path,
        name: String,
        destination: Destination,
    ) -> Self {
        let state = Mutex::new(State { has_writer: true, ..State::default() });
        Self { folder: root.join(&name), name, destination, disk, state, changed: Notify::new() }
    }

    pub(crate) fn recover(disk: Arc<dyn Disk>, root: &Path, name: String) -> io::Result<Leftover> {
        let folder = root.join(&name);
        let mut state = State { is_created: true, ..State::default() };
        for file in disk.list(&folder)? {
            state.is_finished |= file.name == FINISHED;
            if file.name.ends_with(segment_file::EXTENSION) {
                state.bytes += file.bytes;
                state.files.insert(file.name, file.bytes);
            }
        }
        let unreadable = |cause| Ok(Leftover::Unreadable { bytes: state.bytes, cause });
        let json = match found(disk.read(&folder.join(DESTINATION))) {
            Ok(Some(json)) => json,
            Ok(None) if state.files.is_empty() => return Ok(Leftover::Nothing),
            Ok(None) => return unreadable(format!("{DESTINATION} is missing")),
            Err(error) => return unreadable(format!("{DESTINATION}: {error}")),
        };
        match serde_json::from_slice(&json) {
            Ok(destination) => {
                let queue = Self::new(disk, root, name, destination);
                Ok(Leftover::Queue(Arc::new(Self { state: Mutex::new(state), ..queue })))
            }
            Err(error) => unreadable(format!("{DESTINATION} is damaged: {error}")),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.state.lock().bytes
    }

    /// The size of a segment's file, while it waits.
    pub(crate) fn size_of(&self, file: &str) -> Option<u64> {
        self.state.lock().files.get(file).copied()
    }

    pub(crate) fn oldest(&self, count: usize) -> Vec<String> {
        self.state.lock().files.keys().take(count).cloned().collect()
    }

    pub(crate) fn newest(&self) -> Option<String> {
        self.state.lock().files.keys().next_back().cloned()
    }

    pub(crate) fn has_writer(&self) -> bool {
        self.state.lock().has_writer
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.state.lock().is_finished
    }

    pub(crate) fn release_writer(&self) {
        self.state.lock().has_writer = false;
        self.changed.notify_one();
    }

    pub(crate) fn add(&self, file: String, content: &[u8]) -> io::Result<()> {
        self.put(&file, content)?;
        let mut state = self.state.lock();
        let replaced = state.files.insert(file, content.len() as u64);
        state.bytes = state.bytes + content.len() as u64 - replaced.unwrap_or(0);
        state.is_losing = false;
        self.changed.notify_one();
        Ok(())
    }

    /// Marks the recording as over. If that fails, the mark lasts only until a restart.
    pub(crate) fn finish(&self) -> io::Result<()> {
        self.state.lock().is_finished = true;
        self.put(FINISHED, &[])
    }

    /// Writes a file, and the destination before it. A failure may mean that the folder is gone.
    fn put(&self, file: &str, content: &[u8]) -> io::Result<()> {
        let was_created = std::mem::take(&mut self.state.lock().is_created);
        if !was_created {
            self.disk.create_folder(&self.folder)?;
            self.replace(DESTINATION, &serde_json::to_vec(&self.destination)?)?;
        }
        self.replace(file, content)?;
        self.state.lock().is_created = true;
        Ok(())
    }

    /// A file appears whole or not at all.
    fn replace(&self, file: &str, content: &[u8]) -> io::Result<()> {
        let partial = self.folder.join(PARTIAL);
        let written = self.disk.write(&partial, content);
        let renamed = written.and_then(|()| self.disk.rename(&partial, &self.folder.join(file)));
        if renamed.is_err()
            && let Err(error) = self.disk.remove_file(&partial)
        {
            tracing::warn!(file = %partial.display(), %error, "cannot remove a partial spool file");
        }
        renamed
    }

    pub(crate) fn read(&self, file: &str) -> io::Result<Vec<u8>> {
        self.disk.read(&self.folder.join(file))
    }

    /// Returns the file's size; `None` if it had already left the queue.
    pub(crate) fn remove(&self, file: &str) -> io::Result<Option<u64>> {
        self.disk.remove_file(&self.folder.join(file))?;
        Ok(self.forget(file))
    }

    /// Like [`Self::remove`], but keeps the file in `folder`.
    pub(crate) fn move_to(&self, file: &str, folder: &Path) -> io::Result<Option<u64>> {
        self.disk.create_folder(folder)?;
        let to = folder.join(format!("{}-{file}", self.name));
        found(self.disk.rename(&self.folder.join(file), &to))?;
        Ok(self.forget(file))
    }

    fn forget(&self, file: &str) -> Option<u64> {
        let mut state = self.state.lock();
        let bytes = state.files.remove(file)?;
        state.bytes -= bytes;
        Some(bytes)
    }

    pub(crate) fn remove_folder(&self) -> io::Result<()> {
        self.disk.remove_folder(&self.folder)
    }

    /// Counts a lost segment. Losses with the same cause are logged at each doubling.
    pub(crate) fn lose(&self, cause: String) {
        metrics::counter!("headwater_record_segments_total", "result" => "lost").increment(1);
        let mut state = self.state.lock();
        (state.lost, state.is_losing) = (state.lost + 1, true);
        if state.lost.is_power_of_two() || state.loss.as_ref() != Some(&cause) {
            let (stream, problem) = (&self.destination.stream, loss_problem(&cause));
            tracing::error!(%stream, problem, lost = state.lost, "cannot record");
        }
        state.loss = Some(cause);
    }

    /// Returns the problem that it replaces.
    pub(crate) fn set_upload_problem(&self, problem: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.state.lock().upload_problem, problem)
    }

    pub(crate) fn status(&self) -> UploadStatus {
        let state = self.state.lock();
        let loss = state.loss.as_deref().filter(|_| state.is_losing).map(loss_problem);
        let problems: Vec<_> = loss.into_iter().chain(state.upload_problem.clone()).collect();
        UploadStatus {
            spooled_bytes: state.bytes,
            lost_segments: state.lost,
            problem: (!problems.is_empty()).then(|| problems.join("; ")),
        }
    }
}

fn loss_problem(cause: &str) -> String {
    format!("segments are lost: {cause}")
}
