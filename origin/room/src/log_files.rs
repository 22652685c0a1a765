//! The rooms' logs on an origin's disk, one file each.
//!
//! A log has the same bytes on every origin, so writing is by offset and may be repeated. Raft's log
//! protects what is not synced yet: it is replayed from the last snapshot, before which [`LogFiles::sync`] runs.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::PathBuf;

use parking_lot::Mutex;

use crate::entry::Hash;

/// Characters of the room's name in a file's, which a hash makes unique.
const NAME_CHARACTERS: usize = 100;

pub(crate) struct LogFiles {
    folder: PathBuf,
    unsynced: Mutex<BTreeSet<PathBuf>>,
}

impl LogFiles {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self { folder, unsynced: Mutex::default() }
    }

    fn path(&self, room: &str) -> PathBuf {
        let readable = |it: char| if it.is_ascii_alphanumeric() { it } else { '-' };
        let name: String = room.chars().take(NAME_CHARACTERS).map(readable).collect();
        self.folder.join(format!("{name}.{:032x}.ndjson", Hash::key(&[room])))
    }

    pub(crate) fn len(&self, room: &str) -> u64 {
        fs::metadata(self.path(room)).map_or(0, |metadata| metadata.len())
    }

    /// Returns false, and writes nothing, if the file ends before `offset`.
    pub(crate) fn write(&self, room: &str, offset: u64, bytes: &[u8]) -> io::Result<bool> {
        if self.len(room) < offset {
            return Ok(false);
        }
        if offset == 0 {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        }
        let path = self.path(room);
        File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)?
            .write_all_at(bytes, offset)?;
        self.unsynced.lock().insert(path);
        Ok(true)
    }

    /// Up to `limit` bytes from `offset`.
    pub(crate) fn read(&self, room: &str, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len(room).saturating_sub(offset).min(limit) as usize];
        if !bytes.is_empty() {
            File::open(self.path(room))?.read_exact_at(&mut bytes, offset)?;
        }
        Ok(bytes)
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        let paths = std::mem::take(&mut *self.unsynced.lock());
        for path in paths.iter().chain((!paths.is_empty()).then_some(&self.folder)) {
            match File::open(path).and_then(|file| file.sync_all()) {
                // It is fetched from another origin again.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                synced => synced?,
            }
        }
        Ok(())
    }
}
