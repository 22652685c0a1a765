//! A disk in memory that fills, fails, loses what is not synced, and flips bytes. For tests.

mod sale;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

pub use self::sale::begin_sale;
use crate::Disk;

const EIO: i32 = 5;
const EMFILE: i32 = 24;
const ENOSPC: i32 = 28;

/// How a disk behaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// It works.
    #[default]
    Healthy,
    /// A write stops halfway.
    Full,
    /// No file can be opened.
    NoDescriptors,
    /// Writes reach the cache, but no sync succeeds.
    FailsToSync,
    /// This many changes succeed, and then none.
    FailsAfter(u32),
    /// Syncs succeed and do nothing.
    LiesAboutSyncs,
}

#[derive(Clone, Default)]
struct File {
    cached: Vec<u8>,
    durable: Vec<u8>,
}

#[derive(Default)]
struct Shelf {
    condition: Condition,
    files: Vec<File>,
    /// The index of each name's file.
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    /// Handles of earlier processes are dead.
    process: u64,
    bytes_read: u64,
}

/// One process's handle to the disk. Clones share it.
#[derive(Clone, Default)]
pub struct MemoryDisk {
    shelf: Arc<Mutex<Shelf>>,
    process: u64,
}

impl MemoryDisk {
    /// Changes its behaviour.
    pub fn set(&self, condition: Condition) {
        self.shelf.lock().condition = condition;
    }

    /// Ends the process that uses it, and returns the handle for the next.
    #[must_use]
    pub fn restart(&self) -> Self {
        let mut shelf = self.shelf.lock();
        shelf.process += 1;
        Self { shelf: Arc::clone(&self.shelf), process: shelf.process }
    }

    /// Loses what is not synced. With `leaves_zeros`, files keep their sizes.
    pub fn lose_power(&self, leaves_zeros: bool) {
        let shelf = &mut *self.shelf.lock();
        shelf.names = shelf.durable_names.clone();
        for file in &mut shelf.files {
            if leaves_zeros && file.cached.len() > file.durable.len() {
                file.durable.resize(file.cached.len(), 0);
            }
            file.cached.clone_from(&file.durable);
        }
    }

    /// Each file's content.
    #[must_use]
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let shelf = self.shelf.lock();
        shelf
            .names
            .iter()
            .map(|(name, at)| (name.clone(), shelf.files[*at].cached.clone()))
            .collect()
    }

    /// What a file would hold after a loss of power.
    #[must_use]
    pub fn durable(&self, file: &str) -> Vec<u8> {
        let shelf = self.shelf.lock();
        shelf.durable_names.get(file).map(|at| shelf.files[*at].durable.clone()).unwrap_or_default()
    }

    /// Changes or creates a file behind the process's back.
    pub fn edit(&self, file: &str, edit: impl Fn(&mut Vec<u8>)) {
        let shelf = &mut *self.shelf.lock();
        let is_new = !shelf.names.contains_key(file);
        let at = shelf.create(file);
        shelf.durable_names.extend(is_new.then(|| (file.to_owned(), at)));
        edit(&mut shelf.files[at].cached);
        edit(&mut shelf.files[at].durable);
    }

    /// How much was read from it.
    #[must_use]
    pub fn bytes_read(&self) -> u64 {
        self.shelf.lock().bytes_read
    }

    fn access<T>(&self, act: impl FnOnce(&mut Shelf) -> io::Result<T>) -> io::Result<T> {
        let mut shelf = self.shelf.lock();
        if shelf.process != self.process || shelf.condition == Condition::NoDescriptors {
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        act(&mut shelf)
    }

    fn change(&self, act: impl FnOnce(&mut Shelf) -> io::Result<()>) -> io::Result<()> {
        self.access(|shelf| {
            if let Condition::FailsAfter(left) = &mut shelf.condition {
                *left = left.checked_sub(1).ok_or(io::Error::from_raw_os_error(EIO))?;
            }
            act(shelf)
        })
    }
}

impl Shelf {
    fn create(&mut self, file: &str) -> usize {
        *self.names.entry(file.to_owned()).or_insert_with(|| {
            self.files.push(File::default());
            self.files.len() - 1
        })
    }

    fn find(&self, file: &str) -> io::Result<usize> {
        self.names.get(file).copied().ok_or(io::ErrorKind::NotFound.into())
    }

    /// Whether a sync takes effect.
    fn syncs(&self) -> io::Result<bool> {
        match self.condition {
            Condition::FailsToSync => Err(io::Error::from_raw_os_error(EIO)),
            condition => Ok(condition != Condition::LiesAboutSyncs),
        }
    }
}

fn put(content: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    if !bytes.is_empty() {
        content.resize(content.len().max(offset + bytes.len()), 0);
        content[offset..offset + bytes.len()].copy_from_slice(bytes);
    }
}

impl Disk for MemoryDisk {
    fn read(&self, file: &str, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
        self.access(|shelf| {
            let content = shelf.names.get(file).map_or(&[][..], |at| &shelf.files[*at].cached);
            let rest = content.get(offset as usize..).unwrap_or_default();
            let bytes = rest[..rest.len().min(limit as usize)].to_vec();
            shelf.bytes_read += bytes.len() as u64;
            Ok(bytes)
        })
    }

    fn write(&self, file: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.change(|shelf| {
            let (at, offset) = (shelf.create(file), offset as usize);
            if shelf.condition == Condition::Full {
                put(&mut shelf.files[at].cached, offset, &bytes[..bytes.len() / 2]);
                return Err(io::Error::from_raw_os_error(ENOSPC));
            }
            put(&mut shelf.files[at].cached, offset, bytes);
            if shelf.syncs()? {
                // As on Linux, what a failed sync has dropped is not written by a later one.
                put(&mut shelf.files[at].durable, offset, bytes);
            }
            Ok(())
        })
    }

    fn forget_cache(&self, file: &str) -> io::Result<()> {
        self.access(|shelf| {
            if let Some(file) = shelf.names.get(file).map(|at| &mut shelf.files[*at]) {
                file.cached.clone_from(&file.durable);
            }
            Ok(())
        })
    }

    fn has(&self, file: &str) -> io::Result<bool> {
        self.access(|shelf| Ok(shelf.names.contains_key(file)))
    }

    fn link(&self, file: &str, second: &str) -> io::Result<()> {
        self.change(|shelf| {
            shelf.names.insert(second.to_owned(), shelf.find(file)?);
            Ok(())
        })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.change(|shelf| {
            shelf.names.insert(to.to_owned(), shelf.find(from)?);
            shelf.names.remove(from);
            Ok(())
        })
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        self.change(|shelf| {
            shelf.names.remove(file);
            Ok(())
        })
    }

    fn sync_names(&self) -> io::Result<()> {
        self.change(|shelf| {
            if shelf.syncs()? {
                shelf.durable_names = shelf.names.clone();
            }
            Ok(())
        })
    }

    fn blocks(&self) -> bool {
        false
    }
}
