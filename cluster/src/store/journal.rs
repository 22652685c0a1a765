//! The store's interface to a disk: writes become durable in submission order.
//! Implemented by `disk`, and by the simulation's disk, which loses unsynced writes.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::pin::Pin;

use bytes::Bytes;

/// A record outside the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MetaKey {
    /// The vote.
    Vote,
    /// The commit index.
    Committed,
    /// The last entry that was purged.
    Purged,
}

impl MetaKey {
    pub const ALL: [Self; 3] = [Self::Vote, Self::Committed, Self::Purged];

    /// The record's key in the file and in its checksum. No log entry has this index.
    pub fn record_key(self) -> u64 {
        u64::MAX
            - match self {
                Self::Vote => 1,
                Self::Committed => 2,
                Self::Purged => 3,
            }
    }
}

/// An atomic write.
#[derive(Debug)]
pub enum Write {
    /// Sets a record. [`MetaKey::Committed`] may be deferred until the next awaited write.
    Meta(MetaKey, Vec<u8>),
    /// Sets entries of the log.
    Append(Vec<(u64, Vec<u8>)>),
    /// Deletes the entries from this index on.
    TruncateFrom(u64),
    /// Deletes the entries up to this index, and sets [`MetaKey::Purged`].
    PurgeTo(u64, Vec<u8>),
}

/// Called once, when the write is durable or has failed.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Resolves when a write is queued or durable.
pub type Pending = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// The data found at startup.
#[derive(Debug, Default, Clone)]
pub struct Recovered {
    pub meta: BTreeMap<MetaKey, Vec<u8>>,
    /// By index.
    pub log: BTreeMap<u64, Vec<u8>>,
    pub snapshot: Option<Vec<u8>>,
}

/// A disk.
pub trait Journal: Debug + Send + Sync + 'static {
    /// Queues a write. The future resolves once it is queued, and `done` is called once it is
    /// durable. A write without `done` becomes durable with a later one.
    fn submit(&self, write: Write, done: Option<Done>) -> Pending;

    /// Replaces the snapshot. The future resolves once the new one is durable.
    fn save_snapshot(&self, record: Bytes) -> Pending;
}
