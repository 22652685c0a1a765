//! Retries writes while the disk is full, so that a brief shortage does not stop Raft.
//! Blocks the calling thread.

use std::io;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};

/// Retry interval while the disk is full.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Whether the data folder's disk is full, and whether writes wait for space.
#[derive(Debug, Default)]
pub(crate) struct DiskSpace {
    full: AtomicBool,
    waits: AtomicBool,
}

impl DiskSpace {
    #[cfg(test)]
    pub(super) fn full() -> Self {
        Self { full: true.into(), waits: true.into() }
    }

    /// Whether a write is waiting for space.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Sets whether writes wait for space. During startup and shutdown they fail instead.
    pub(crate) fn set_waiting(&self, waits: bool) {
        self.waits.store(waits, Ordering::Relaxed);
    }

    /// Repeats an idempotent write until the disk has space for it.
    pub(super) fn write(&self, mut write: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        loop {
            let result = write();
            let full = result.as_ref().is_err_and(is_full) && self.waits.load(Ordering::Relaxed);
            self.full.store(full, Ordering::Relaxed);
            if !full {
                return result;
            }
            thread::sleep(RETRY_INTERVAL);
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    // A lack of file descriptors passes as well.
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        || matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

/// The log's file, whose writes wait for space. A failed sync is not retried, because the file's
/// content is then unknown.
#[derive(Debug)]
pub(super) struct RetryingFile {
    pub(super) file: FileBackend,
    pub(super) disk_space: std::sync::Arc<DiskSpace>,
}

type Outcome<T> = Result<T, BackendError>;

impl StorageBackend for RetryingFile {
    fn len(&self) -> Outcome<u64> {
        self.file.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> Outcome<()> {
        self.file.read(offset, out)
    }
    fn set_len(&self, len: u64) -> Outcome<()> {
        Ok(self.disk_space.write(|| Ok(self.file.set_len(len)?))?)
    }
    fn sync_data(&self) -> Outcome<()> {
        self.file.sync_data()
    }
    fn write(&self, offset: u64, data: &[u8]) -> Outcome<()> {
        Ok(self.disk_space.write(|| Ok(self.file.write(offset, data)?))?)
    }
    fn close(&self) -> Outcome<()> {
        self.file.close()
    }
    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Outcome<bool> {
        self.file.try_lock_range(start, end)
    }
    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Outcome<bool> {
        self.file.try_lock_shared_range(start, end)
    }
    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Outcome<()> {
        self.file.lock_range(start, end)
    }
    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Outcome<()> {
        self.file.lock_shared_range(start, end)
    }
    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Outcome<()> {
        self.file.unlock_range(start, end)
    }
    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Outcome<bool> {
        self.file.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_write_waits_for_disk_space_unless_the_node_stops() {
        let disk_space = Arc::new(DiskSpace::default());
        let full = || Err(io::ErrorKind::StorageFull.into());
        assert!(disk_space.write(full).is_err(), "nothing waits while the node starts");
        disk_space.set_waiting(true);
        let mut attempts = 0;
        let seen = Arc::clone(&disk_space);
        disk_space
            .write(|| {
                attempts += 1;
                assert_eq!(seen.is_full(), attempts > 1);
                if attempts < 3 { full() } else { Ok(()) }
            })
            .unwrap();
        assert_eq!((attempts, disk_space.is_full()), (3, false));
        let mut results = [Err(io::Error::from_raw_os_error(24)), Ok(())].into_iter();
        disk_space.write(|| results.next().unwrap()).expect("it waits for a file descriptor too");
        assert!(disk_space.write(|| Err(io::ErrorKind::PermissionDenied.into())).is_err());
        let stopped = thread::spawn({
            let disk_space = Arc::clone(&disk_space);
            move || disk_space.write(full)
        });
        while !disk_space.is_full() {
            thread::yield_now();
        }
        disk_space.set_waiting(false);
        assert!(stopped.join().unwrap().is_err());
    }
}
