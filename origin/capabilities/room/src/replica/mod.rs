//! An origin's copy of the rooms: the state in memory, and the logs on disk.

mod files;
mod logs;
mod snapshot;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

pub(crate) use self::files::{draft_of, supplied_copy_of};
pub(crate) use self::logs::Defect;
use self::logs::{Logs, Unwritten};
pub use self::snapshot::{Export, import_log};
use crate::disk::{Disk, Folder, file_of};
use crate::entry::{Head, canonical};
use crate::rules::{Batch, Rooms};

/// How much of a log is read at once: half of what the cluster's messages hold.
pub(crate) const CHUNK_BYTES: u64 = 512 << 10;

/// What the cluster applies its batches to. Its [`Hub`](crate::hub::Hub) writes the logs.
pub struct Replica {
    state: Mutex<State>,
    pub(crate) disk: Box<dyn Disk>,
    /// Held while files change.
    file_turn: Mutex<()>,
    /// Signals every change of the state or the files.
    pub(crate) changes: watch::Sender<()>,
    /// Signals that a file is to be checked or repaired.
    pub(crate) defects_found: Notify,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) rooms: Rooms,
    pub(crate) logs: Logs,
    /// The rooms that have changed since their hosts last looked.
    pub(crate) changed: BTreeSet<String>,
}

impl State {
    /// How far the room's file must hold its log.
    pub(crate) fn stored(&self, room: &str) -> Head {
        let tail = self.logs.unwritten.tails.get(room);
        tail.map_or_else(|| self.rooms.head(room), |tail| tail.from)
    }

    /// Where up to `limit` bytes of a log from `offset` are.
    pub(crate) fn locate(&self, room: &str, offset: u64, limit: u64) -> Place {
        let stored = self.stored(room).bytes;
        let Some(start) = offset.checked_sub(stored) else {
            return Place::File { offset, size: (stored - offset).min(limit) };
        };
        let tail = self.logs.unwritten.tails.get(room).map_or("", |tail| &tail.text).as_bytes();
        let rest = tail.get(usize::try_from(start).unwrap_or(usize::MAX)..).unwrap_or_default();
        Place::Tail(rest[..rest.len().min(limit as usize)].to_vec())
    }
}

/// Follows [`Applied`](crate::rules::Applied) in the answer to a batch. Older proposers do not read it.
/// The bidders who were outbid follow it, if there are any.
#[derive(Serialize, Deserialize)]
pub(crate) struct Supplement {
    /// The time that the batch got.
    pub(crate) time: u64,
    /// For each operation, the JSON of the `private` that belongs in its receipt.
    pub(crate) privates: Vec<Option<String>>,
}

/// Where a part of a log is.
pub(crate) enum Place {
    Tail(Vec<u8>),
    File { offset: u64, size: u64 },
}

impl Replica {
    /// A replica that keeps its logs in `folder`, which it creates when it needs it.
    #[must_use]
    pub fn new(folder: PathBuf) -> Self {
        Self::on(Box::new(Folder(folder)))
    }

    #[doc(hidden)]
    #[must_use]
    pub fn on(disk: Box<dyn Disk>) -> Self {
        Self {
            state: Mutex::default(),
            disk,
            file_turn: Mutex::default(),
            changes: watch::Sender::default(),
            defects_found: Notify::new(),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(crate) fn rooms(&self) -> MappedMutexGuard<'_, Rooms> {
        MutexGuard::map(self.state(), |state| &mut state.rooms)
    }

    /// Applies a committed batch, and returns the answer for its proposer. A batch that cannot be read
    /// changes nothing, and its answer is empty.
    pub fn apply(&self, time: u64, batch: &[u8]) -> Vec<u8> {
        self.try_apply(time, batch).unwrap_or_else(|error| {
            tracing::error!(%error, "cannot apply a batch");
            Vec::new()
        })
    }

    /// Like [`Self::apply`].
    ///
    /// # Errors
    /// A newer version wrote the batch. This replica cannot go on.
    pub fn try_apply(&self, time: u64, batch: &[u8]) -> io::Result<Vec<u8>> {
        let batch = Batch::decode(batch).map_err(io::Error::other)?;
        let State { rooms, logs, changed } = &mut *self.state();
        let effects = rooms.apply_batch(time, &batch);
        for room in effects.deleted {
            logs.delete(&room);
            changed.insert(room);
        }
        for (from, line) in effects.lines {
            let until = rooms.head(&line.room);
            changed.insert(line.room.clone());
            logs.append(line.room, from, &line.text, until);
        }
        self.changes.send_replace(());
        let disclose =
            |(operation, receipt)| Some(canonical(&rooms.disclosure(operation, receipt)?));
        let answered = batch.operations.iter().zip(&effects.applied.receipts);
        let supplement =
            Supplement { time: rooms.time(), privates: answered.map(disclose).collect() };
        let outbid = rooms.outbid(&effects.outbid);
        let answer = if outbid.is_empty() {
            postcard::to_vec(&(effects.applied, supplement))
        } else {
            postcard::to_vec(&(effects.applied, supplement, outbid))
        };
        answer.map_err(io::Error::other)
    }

    /// Notes an election.
    pub fn leader_changed(&self) {
        self.rooms().leader_changed();
        self.changes.send_replace(());
    }

    /// The encoded state, with the entries that no file holds yet; empty if rooms were never used.
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        let mut snapshot = Vec::new();
        self.freeze()(&mut snapshot);
        snapshot
    }

    /// Takes a cheap copy. The function appends its [`Self::snapshot`], while batches go on.
    pub(crate) fn freeze(&self) -> impl FnOnce(&mut Vec<u8>) + Send + use<> {
        let state = self.state();
        let (rooms, unwritten) = (state.rooms.clone(), state.logs.unwritten.clone());
        move |bytes| snapshot::append(&rooms, &unwritten, bytes)
    }

    /// Replaces the state by a [`Self::snapshot`].
    ///
    /// # Errors
    /// It is damaged, or from a newer version.
    pub fn restore(&self, snapshot: &[u8]) -> io::Result<()> {
        let (rooms, Unwritten { tails, removals }) = snapshot::decode(snapshot)?;
        let mut state = self.state();
        let names: BTreeSet<_> = rooms.iter().map(|(name, _)| name.clone()).collect();
        let mut removals = removals;
        removals.append(&mut state.logs.unwritten.removals);
        // A replica without a state has just started, and its files are those of this snapshot.
        if state.rooms.time() > 0 {
            let missing =
                state.rooms.iter().map(|(name, _)| name).filter(|name| !names.contains(*name));
            let known = |name: &&String| state.rooms.room(name).is_some();
            let replaced = rooms.deleted_after(state.rooms.steady_time()).filter(known);
            for room in missing.chain(replaced) {
                *removals.entry(room.clone()).or_default() += 1;
            }
        }
        let changed = names.iter().chain(removals.keys()).cloned().collect();
        let logs = Logs::after_snapshot(Unwritten { tails, removals }, names);
        let earlier = std::mem::replace(&mut *state, State { rooms, logs, changed });
        // What a failed write has left in such a file may look right, and be in the cache alone.
        for (room, tail) in &earlier.logs.unwritten.tails {
            if state.stored(room).bytes > tail.from.bytes {
                state.logs.found_defect(room);
            }
        }
        // Freeing the earlier state takes long.
        drop(state);
        self.changes.send_replace(());
        self.defects_found.notify_one();
        Ok(())
    }

    /// Makes the logs durable. Blocks.
    ///
    /// # Errors
    /// The disk fails. The entries stay in memory, and in snapshots.
    pub fn sync(&self) -> io::Result<()> {
        self.flush()
    }

    /// Whether this origin has every log that the others can give it.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.logs_awaited() == 0
    }

    /// The number of logs that it has yet to check or fetch after a snapshot.
    #[must_use]
    pub fn logs_awaited(&self) -> usize {
        self.state().logs.awaited.len()
    }

    /// Waits until the cluster has used rooms, so that an origin without any does no periodic work.
    pub(crate) async fn first_use(&self) {
        let mut changes = self.changes.subscribe();
        while self.rooms().time() == 0 && changes.changed().await.is_ok() {}
    }

    /// Up to `limit` bytes of a log from `offset`, unchecked. Blocks.
    pub(crate) fn read(&self, room: &str, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
        let place = self.state().locate(room, offset, limit);
        self.read_at(room, place)
    }

    pub(crate) fn read_at(&self, room: &str, place: Place) -> io::Result<Vec<u8>> {
        match place {
            Place::Tail(bytes) => Ok(bytes),
            Place::File { offset, size } => self.disk.read(&file_of(room), offset, size),
        }
    }

    /// Has a room's file checked, and repaired if it needs that.
    pub(crate) fn suspect(&self, room: &str) {
        let stored = self.state().stored(room);
        self.suspect_at(room, stored);
    }

    /// Like [`Self::suspect`], unless the file must meanwhile hold something other than `stored`.
    pub(crate) fn suspect_at(&self, room: &str, stored: Head) {
        let mut state = self.state();
        if state.rooms.room(room).is_some() && state.stored(room) == stored {
            state.logs.found_defect(room);
            self.defects_found.notify_one();
        }
    }

    /// Gives up the longest tails until `entries_max` remain. Other origins must have them.
    pub(crate) fn shed_tails(&self, entries_max: u64) {
        let logs = &mut self.state().logs;
        let tails = logs.unwritten.tails.iter();
        let mut tails: Vec<_> = tails.map(|(room, tail)| (tail.entries(), room.clone())).collect();
        tails.sort_unstable();
        while logs.unwritten_entries() > entries_max
            && let Some((_, room)) = tails.pop()
        {
            logs.drop_tail(&room);
            logs.found_defect(&room);
            self.defects_found.notify_one();
        }
    }

    /// Runs work with the files where it may block.
    pub(crate) async fn with_files<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        if !self.disk.blocks() {
            return work(self);
        }
        let replica = Arc::clone(self);
        tokio::task::spawn_blocking(move || work(&replica)).await.map_err(io::Error::other)?
    }
}
