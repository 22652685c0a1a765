//! What an origin knows about its copies of the logs. It touches no file.
//!
//! Each entry is either in its room's file, synced, or in that room's *tail* in memory. Every snapshot
//! carries the tails, so Raft may drop its log whatever the disk does.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::entry::Head;

/// The end of a log that its file may lack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tail {
    pub(crate) from: Head,
    pub(crate) until: Head,
    pub(crate) text: String,
}

impl Tail {
    pub(crate) fn entries(&self) -> u64 {
        self.until.seq - self.from.seq
    }
}

/// Why a room's file does not hold its log up to the tail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// It waits for its repair.
    Found,
    /// No origin that answers has the log from this entry on; with why the operator's copy does not
    /// help, if there is one.
    Lost(u64, Option<String>),
    /// The repair cannot be written.
    Unwritable(String),
}

/// The part of [`Logs`] that snapshots carry.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Unwritten {
    pub(crate) tails: BTreeMap<String, Tail>,
    /// Deleted rooms whose files may remain, each with a count of its deletions.
    pub(crate) removals: BTreeMap<String, u64>,
}

impl Unwritten {
    pub(crate) fn is_empty(&self) -> bool {
        self.tails.is_empty() && self.removals.is_empty()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Logs {
    pub(crate) unwritten: Unwritten,
    pub(crate) defects: BTreeMap<String, Defect>,
    /// Rooms of the last snapshot whose files were not looked at yet.
    pub(crate) unchecked: BTreeSet<String>,
    /// Rooms of the last snapshot that other origins may have and this one lacks.
    pub(crate) awaited: BTreeSet<String>,
    /// Why the last write failed.
    pub(crate) write_error: Option<String>,
    /// In all tails.
    entries: u64,
}

impl Logs {
    /// The knowledge after a snapshot with these rooms.
    pub(crate) fn after_snapshot(unwritten: Unwritten, rooms: BTreeSet<String>) -> Self {
        let entries = unwritten.tails.values().map(Tail::entries).sum();
        Self { unwritten, entries, unchecked: rooms.clone(), awaited: rooms, ..Self::default() }
    }

    /// The entries that no file is known to hold.
    pub(crate) fn unwritten_entries(&self) -> u64 {
        self.entries
    }

    /// Adds the line that follows `from`. The log then ends at `until`, or will within this batch.
    pub(crate) fn append(&mut self, room: String, from: Head, line: &str, until: Head) {
        let new = || Tail { from, until, text: String::new() };
        let tail = self.unwritten.tails.entry(room).or_insert_with(new);
        tail.text += line;
        tail.until = until;
        self.entries += 1;
    }

    /// Notes that the file holds `written`, unless the room has meanwhile got another tail.
    pub(crate) fn stored(&mut self, room: &str, written: &Tail) {
        let is_deleted = self.unwritten.removals.contains_key(room);
        let Some(tail) = self.unwritten.tails.get_mut(room).filter(|_| !is_deleted) else { return };
        if tail.from != written.from || !tail.text.starts_with(&written.text) {
            return;
        }
        tail.text.drain(..written.text.len());
        tail.from = written.until;
        self.entries -= written.entries();
        if tail.text.is_empty() {
            self.unwritten.tails.remove(room);
        }
    }

    pub(crate) fn drop_tail(&mut self, room: &str) {
        self.entries -= self.unwritten.tails.remove(room).map_or(0, |tail| tail.entries());
    }

    pub(crate) fn found_defect(&mut self, room: &str) {
        self.defects.entry(room.to_owned()).or_insert(Defect::Found);
    }

    /// Notes that the file holds the log up to the tail.
    pub(crate) fn found_whole(&mut self, room: &str) {
        self.defects.remove(room);
        self.unchecked.remove(room);
        self.awaited.remove(room);
    }

    pub(crate) fn delete(&mut self, room: &str) {
        self.drop_tail(room);
        self.found_whole(room);
        *self.unwritten.removals.entry(room.to_owned()).or_default() += 1;
    }
}
