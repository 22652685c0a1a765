//! Writes, checks, replaces and removes the rooms' files. All of it blocks.
//!
//! A write only ever appends to a file, or repeats bytes that it has. A file that does not fit the
//! replicated state is replaced as a whole, and kept under another name.

use std::collections::HashSet;
use std::io::{self, ErrorKind};

use super::logs::Tail;
use super::{CHUNK_BYTES, Replica};
use crate::chain;
use crate::disk::file_of;
use crate::entry::Head;

/// The first guess at the size of a file's last line.
const LINE_BYTES: u64 = 1 << 10;

/// Where a repair collects a log.
pub(crate) fn draft_of(room: &str) -> String {
    format!("{}.repair", file_of(room))
}

/// Where an operator may put a copy of a log that no origin has.
pub(crate) fn supplied_copy_of(room: &str) -> String {
    format!("{}.copy", file_of(room))
}

/// Takes a read that failed because of the file itself for `false`. Other errors say nothing about it.
fn unless_unreadable(result: io::Result<bool>) -> io::Result<bool> {
    const EIO: i32 = 5;
    match result {
        Err(error) if error.raw_os_error() == Some(EIO) => Ok(false),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(false),
        other => other,
    }
}

impl Replica {
    /// Removes the files of deleted rooms and writes the tails. What fails stays for the next time.
    pub(crate) fn flush(&self) -> io::Result<()> {
        let _turn = self.file_turn.lock();
        let (removals, rooms) = {
            let unwritten = &self.state().logs.unwritten;
            (unwritten.removals.clone(), unwritten.tails.keys().cloned().collect::<Vec<_>>())
        };
        let mut result = Ok(());
        for (room, count) in removals {
            result = self.remove_files(&room, count).and(result);
        }
        let mut written = Vec::new();
        for room in rooms {
            match self.write_tail(&room) {
                Ok(tail) => written.extend(tail.map(|tail| (room, tail))),
                Err(error) => result = Err(error),
            }
        }
        if !written.is_empty() {
            let synced = self.disk.sync_names();
            if synced.is_ok() {
                let logs = &mut self.state().logs;
                written.iter().for_each(|(room, tail)| logs.stored(room, tail));
            }
            result = synced.and(result);
        }
        self.state().logs.write_error = result.as_ref().err().map(ToString::to_string);
        result
    }

    /// Returns the tail, if it is now in the file.
    fn write_tail(&self, room: &str) -> io::Result<Option<Tail>> {
        let tail = {
            let logs = &self.state().logs;
            let waits =
                logs.defects.contains_key(room) || logs.unwritten.removals.contains_key(room);
            logs.unwritten.tails.get(room).filter(|_| !waits).cloned()
        };
        let Some(tail) = tail else { return Ok(None) };
        let file = file_of(room);
        if !unless_unreadable(self.continues(&file, &tail))? {
            self.suspect_at(room, tail.from);
            return Ok(None);
        }
        self.disk.write(&file, tail.from.bytes, tail.text.as_bytes())?;
        Ok(Some(tail))
    }

    /// Whether writing `tail` changes none of the file's bytes and leaves no hole.
    fn continues(&self, file: &str, tail: &Tail) -> io::Result<bool> {
        let there = self.disk.read(file, tail.from.bytes, tail.text.len() as u64)?;
        Ok(tail.text.as_bytes().starts_with(&there) && self.has_end(file, tail.from)?)
    }

    /// Whether the file has the entry `head` in its place. It may go on after it.
    fn has_end(&self, file: &str, head: Head) -> io::Result<bool> {
        if head.bytes == 0 {
            return Ok(true);
        }
        for size in [LINE_BYTES, CHUNK_BYTES].map(|size| size.min(head.bytes)) {
            let bytes = self.disk.read(file, head.bytes - size, size)?;
            let is_cut = bytes.len() as u64 != size || !bytes.ends_with(b"\n");
            if is_cut || chain::lines(&bytes).last().and_then(chain::hash_of) == Some(head.hash) {
                return Ok(!is_cut);
            }
        }
        Ok(false)
    }

    /// Looks at the end of a file that a snapshot has left in doubt.
    pub(crate) fn check_end(&self, room: &str) -> io::Result<()> {
        let stored = self.state().stored(room);
        let fits = unless_unreadable(self.has_end(&file_of(room), stored))?;
        let mut state = self.state();
        if state.stored(room) == stored && state.logs.unchecked.remove(room) {
            if !fits {
                state.logs.found_defect(room);
                self.defects_found.notify_one();
            } else if !state.logs.defects.contains_key(room) {
                state.logs.found_whole(room);
            }
        }
        Ok(())
    }

    /// Checks the chunk of a file that follows `from`. Returns where that ends; `None` for a defect.
    pub(crate) fn check_chunk(
        &self,
        room: &str,
        from: Head,
        until: Head,
    ) -> io::Result<Option<Head>> {
        let (file, mut end) = (file_of(room), from);
        let uncached = if from.bytes == 0 { self.disk.forget_cache(&file) } else { Ok(()) };
        let read =
            uncached.and_then(|()| self.disk.read(&file, from.bytes, CHUNK_BYTES)).map(|bytes| {
                end = from.follow(&bytes, until);
                end != from
            });
        Ok(unless_unreadable(read)?.then_some(end))
    }

    /// Puts the draft, which ends at `head`, in the place of the room's file. Returns false if the
    /// log has meanwhile got another tail.
    pub(crate) fn adopt_draft(&self, room: &str, head: Head) -> io::Result<bool> {
        let _turn = self.file_turn.lock();
        let is_current = |state: &super::State| {
            state.stored(room) == head && !state.logs.unwritten.removals.contains_key(room)
        };
        if !is_current(&self.state()) {
            return Ok(false);
        }
        let (file, draft) = (file_of(room), draft_of(room));
        // A draft without entries has no file yet.
        self.disk.write(&draft, head.bytes, &[])?;
        if !unless_unreadable(self.is_start_of(&file, &draft))? {
            let kept = self.keep_aside(&file, &draft)?;
            tracing::warn!(
                room,
                kept,
                "a file in rooms/ does not fit the room's log, and is set aside"
            );
        }
        self.disk.rename(&draft, &file)?;
        self.disk.sync_names()?;
        let mut state = self.state();
        let is_whole = is_current(&state);
        if is_whole {
            state.logs.found_whole(room);
            state.changed.insert(room.to_owned());
            self.changes.send_replace(());
        }
        Ok(is_whole)
    }

    /// Whether `longer` has all of `file`, so that nothing is lost with it.
    fn is_start_of(&self, file: &str, longer: &str) -> io::Result<bool> {
        let mut offset = 0;
        loop {
            let chunk = self.disk.read(file, offset, CHUNK_BYTES)?;
            if chunk.is_empty() || chunk != self.disk.read(longer, offset, chunk.len() as u64)? {
                return Ok(chunk.is_empty());
            }
            offset += chunk.len() as u64;
        }
    }

    /// Gives the file a second name, and returns that. Only a damaged copy of this very log is later
    /// deleted with the room.
    fn keep_aside(&self, file: &str, draft: &str) -> io::Result<String> {
        // A file whose start cannot be read is kept for good.
        let [old, new] =
            [file, draft].map(|file| self.disk.read(file, 0, CHUNK_BYTES).unwrap_or_default());
        let entries: HashSet<_> = chain::lines(&new).collect();
        let is_same_log = chain::lines(&old).any(|line| entries.contains(line));
        let kind = if is_same_log { "damaged" } else { "kept" };
        let mut number = 1_u64;
        while self.disk.has(&format!("{file}.{kind}-{number}"))? {
            number += 1;
        }
        let aside = format!("{file}.{kind}-{number}");
        self.disk.link(file, &aside)?;
        self.disk.sync_names()?;
        Ok(aside)
    }

    fn remove_files(&self, room: &str, deletions: u64) -> io::Result<()> {
        let file = file_of(room);
        let mut files = vec![supplied_copy_of(room)];
        let (stored, has_successor) = {
            let state = self.state();
            (state.stored(room), state.rooms.room(room).is_some())
        };
        files.extend((!has_successor).then(|| draft_of(room)));
        // A snapshot may ask again for a removal that was done, when the file is the successor's.
        if stored.bytes == 0 || !unless_unreadable(self.has_end(&file, stored))? {
            files.push(file.clone());
        }
        for damaged in (1_u64..).map(|number| format!("{file}.damaged-{number}")) {
            if !self.disk.has(&damaged)? {
                break;
            }
            files.push(damaged);
        }
        // Backwards, so that the next attempt finds those that remain.
        files.iter().rev().try_for_each(|file| self.disk.remove(file))?;
        self.disk.sync_names()?;
        let removals = &mut self.state().logs.unwritten.removals;
        if removals.get(room) == Some(&deletions) {
            removals.remove(room);
        }
        Ok(())
    }
}
