//! The folder that holds the rooms' logs.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::PathBuf;

use crate::entry::Hash;

/// Characters of the room's name in a file's, which a hash makes unique.
const NAME_CHARACTERS: usize = 100;

/// The name of a room's file.
#[must_use]
pub fn file_of(room: &str) -> String {
    let readable = |it: char| if it.is_ascii_alphanumeric() { it } else { '-' };
    let name: String = room.chars().take(NAME_CHARACTERS).map(readable).collect();
    format!("{name}.{:032x}.ndjson", Hash::key(&[room]))
}

/// A folder of files. A change of its names is durable after [`Self::sync_names`].
#[allow(clippy::missing_errors_doc, reason = "the disk fails")]
pub trait Disk: Send + Sync + 'static {
    /// Up to `limit` bytes from `offset`. A missing file is empty.
    fn read(&self, file: &str, offset: u64, limit: u64) -> io::Result<Vec<u8>>;

    /// Writes and syncs, and creates the file if necessary.
    fn write(&self, file: &str, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Drops a file's cached pages, so that the next read shows what the disk has. After a failed
    /// sync the cache may hold bytes that never reach it.
    fn forget_cache(&self, file: &str) -> io::Result<()>;

    /// Whether there is such a file.
    fn has(&self, file: &str) -> io::Result<bool>;

    /// Gives a file a second name, which must be new.
    fn link(&self, file: &str, second: &str) -> io::Result<()>;

    /// Replaces `to` atomically.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file, if there is one.
    fn remove(&self, file: &str) -> io::Result<()>;

    /// Makes the names durable.
    fn sync_names(&self) -> io::Result<()>;

    /// Whether the calls may block their thread.
    fn blocks(&self) -> bool;
}

/// A real folder, which is created with its first file.
pub(crate) struct Folder(pub(crate) PathBuf);

/// Takes "not found" for `missing`.
fn unless_missing<T>(result: io::Result<T>, missing: T) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(missing),
        other => other,
    }
}

impl Disk for Folder {
    fn read(&self, file: &str, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
        let read = File::open(self.0.join(file)).and_then(|mut file| {
            let size = file.metadata()?.len().saturating_sub(offset).min(limit);
            let mut bytes = Vec::with_capacity(size as usize);
            file.seek(SeekFrom::Start(offset))?;
            file.take(size).read_to_end(&mut bytes)?;
            Ok(bytes)
        });
        unless_missing(read, Vec::new())
    }

    fn write(&self, file: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if offset == 0 && !self.0.is_dir() {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
            File::open(self.0.join(".."))?.sync_all()?;
        }
        let path = self.0.join(file);
        let file = File::options().write(true).create(true).truncate(false).open(path)?;
        file.write_all_at(bytes, offset)?;
        file.sync_data()
    }

    fn forget_cache(&self, file: &str) -> io::Result<()> {
        let opened = File::open(self.0.join(file));
        unless_missing(opened.and_then(|file| headwater_system::forget_cache(&file)), ())
    }

    fn has(&self, file: &str) -> io::Result<bool> {
        self.0.join(file).try_exists()
    }

    fn link(&self, file: &str, second: &str) -> io::Result<()> {
        let (file, second) = (self.0.join(file), self.0.join(second));
        // Some file systems have no links.
        fs::hard_link(&file, &second).or_else(|_| {
            let mut copy = File::create_new(&second)?;
            let copied = File::open(&file).and_then(|mut file| io::copy(&mut file, &mut copy));
            copied.and_then(|_| copy.sync_all()).or_else(|error| {
                fs::remove_file(&second)?;
                Err(error)
            })
        })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.0.join(from), self.0.join(to))
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        unless_missing(fs::remove_file(self.0.join(file)), ())
    }

    fn sync_names(&self) -> io::Result<()> {
        unless_missing(File::open(&self.0).and_then(|folder| folder.sync_all()), ())
    }

    fn blocks(&self) -> bool {
        true
    }
}
