//! An origin's copy of the rooms: the state in memory, and the logs on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::log_files::LogFiles;
use crate::rules::Rooms;

/// What the cluster applies its batches to.
pub struct Replica {
    rooms: Mutex<Rooms>,
    pub(crate) files: LogFiles,
    /// Rooms whose file may lack entries: after a snapshot, or a failed write.
    incomplete: Mutex<BTreeSet<String>>,
    /// Signals every change of the state or the files.
    pub(crate) changes: watch::Sender<()>,
}

impl Replica {
    /// A replica that keeps its logs in `folder`, which it creates when it needs it.
    #[must_use]
    pub fn new(folder: PathBuf) -> Self {
        let (rooms, incomplete) = (Mutex::default(), Mutex::default());
        Self { rooms, files: LogFiles::new(folder), incomplete, changes: watch::Sender::default() }
    }

    pub(crate) fn rooms(&self) -> MutexGuard<'_, Rooms> {
        self.rooms.lock()
    }

    /// Applies a committed batch, and returns the answer for its proposer.
    pub fn apply(&self, time: u64, batch: &[u8]) -> Vec<u8> {
        // Locked until the files are written, so that readers find what the state promises.
        let mut rooms = self.rooms();
        let (answer, lines) = rooms.apply_encoded(time, batch);
        let mut by_room: BTreeMap<String, (u64, String)> = BTreeMap::new();
        for line in lines {
            by_room.entry(line.room).or_insert((line.offset, String::new())).1 += &line.text;
        }
        for (room, (offset, text)) in by_room {
            let written = self.files.write(&room, offset, text.as_bytes());
            if !matches!(written, Ok(true)) && self.incomplete.lock().insert(room.clone()) {
                let error = written.err().map(|error| error.to_string());
                tracing::warn!(
                    room,
                    error,
                    "a room's log lacks entries here; they are fetched from another origin"
                );
            }
        }
        self.changes.send_replace(());
        answer
    }

    /// Notes an election.
    pub fn leader_changed(&self) {
        self.rooms().leader_changed();
        self.changes.send_replace(());
    }

    /// The encoded state; empty if rooms were never used.
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        let rooms = self.rooms();
        // Encoding into memory does not fail.
        if *rooms == Rooms::default() {
            Vec::new()
        } else {
            postcard::to_stdvec(&*rooms).unwrap_or_default()
        }
    }

    /// Replaces the state by a [`Self::snapshot`].
    ///
    /// # Errors
    /// It is damaged.
    pub fn restore(&self, snapshot: &[u8]) -> io::Result<()> {
        let rooms: Rooms = match snapshot {
            [] => Rooms::default(),
            _ => postcard::from_bytes(snapshot).map_err(io::Error::other)?,
        };
        *self.incomplete.lock() = rooms.iter().map(|(name, _)| name.clone()).collect();
        *self.rooms() = rooms;
        self.changes.send_replace(());
        Ok(())
    }

    /// Makes the logs durable. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn sync(&self) -> io::Result<()> {
        self.files.sync()
    }

    /// The rooms whose files lack entries, each with the size that it has.
    pub(crate) fn incomplete(&self) -> Vec<(String, u64)> {
        let names: Vec<_> = self.incomplete.lock().iter().cloned().collect();
        let check = |name: String| {
            let rooms = self.rooms();
            let len = self.files.len(&name);
            if rooms.room(&name).is_some_and(|room| len < room.head.bytes) {
                return Some((name, len));
            }
            self.incomplete.lock().remove(&name);
            None
        };
        names.into_iter().filter_map(check).collect()
    }
}
