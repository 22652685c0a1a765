//! Storage of Raft's log, vote and snapshots, and the state machine that openraft drives.
//!
//! When data becomes durable:
//! - A vote before it is sent, and entries before they are acknowledged. One thread writes
//!   everything queued in one transaction with one sync (`disk`).
//! - Purges and truncations with the next vote or append.
//! - The commit index with the next vote or append, or at shutdown. After a crash a replica may
//!   therefore show an older state until there is a leader.
//! - A snapshot before the entries that it covers are purged. It has its own file, so that a large
//!   one does not delay votes.
//!
//! While the disk is full, writes wait (`disk_space`).
//!
//! The log is mirrored in memory: openraft reads entries right after appending them, and snapshots
//! keep the log short.

pub(crate) mod attached;
#[doc(hidden)]
pub(crate) mod checksum;
mod disk;
mod disk_space;
#[cfg(test)]
mod full;
#[doc(hidden)]
pub(crate) mod journal;
mod log;
mod machine;
mod policy;
pub(crate) mod relay_cache;
mod snapshot_file;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use thiserror::Error;
use tokio::sync::watch;

pub(crate) use self::disk_space::DiskSpace;
#[cfg(test)]
use self::journal::Pending;
pub(crate) use self::journal::{Done, Journal, MetaKey, Recovered, Write};
pub use self::log::{LogReader, LogStore};
pub use self::machine::{SnapshotBuilder, StateMachine};
pub(crate) use self::policy::Growth;
use crate::feed::log::FeedLog;
use crate::view::View;

/// Name of the log's file within the store's folder.
pub const LOG_FILE: &str = "raft.redb";
/// Name of the snapshot's file.
pub const SNAPSHOT_FILE: &str = "snapshot";

/// Why the store did not open.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The file is corrupt or truncated.
    #[error(
        "{}: damaged ({what}). A node that has lost its log or vote must not vote again: move the \
         data folder away and rejoin the cluster with a token from `headwater cluster join-token`",
        file.display()
    )]
    Corrupted {
        /// The file.
        file: PathBuf,
        /// What is wrong with it.
        what: String,
    },
    /// Another process has it open.
    #[error("{}: another process uses this data folder", file.display())]
    InUse {
        /// The file.
        file: PathBuf,
    },
    /// A newer version wrote it.
    #[error("{}: written by a newer version ({what}): upgrade this node", file.display())]
    TooNew {
        /// The file.
        file: PathBuf,
        /// The version found.
        what: String,
    },
    /// The disk failed.
    #[error("{}: {error}", file.display())]
    Io {
        /// The file.
        file: PathBuf,
        /// The cause.
        error: std::io::Error,
    },
}

/// An open store.
#[derive(Debug)]
pub struct Store {
    /// For `openraft::Raft::new`.
    pub log: LogStore,
    /// For `openraft::Raft::new`.
    pub machine: StateMachine,
    /// The local replica's state, updated after each applied batch.
    pub view: watch::Receiver<Arc<View>>,
    /// The entries retained for relays.
    pub(crate) feed: Arc<FeedLog>,
    /// Whether its disk is full.
    pub(crate) disk_space: Arc<DiskSpace>,
}

impl Store {
    /// Opens or creates the store in `folder`. Blocks while it reads all data.
    ///
    /// # Errors
    /// A damaged file, a file in use, a failing disk; each names the file.
    pub fn open(folder: &Path) -> Result<Self, StoreError> {
        let disk_space = Arc::<DiskSpace>::default();
        let (journal, recovered) = disk::open(folder, &disk_space)?;
        let store = Self::recover(Arc::new(journal), recovered, folder)?;
        disk_space.set_waiting(true);
        Ok(Self { disk_space, ..store })
    }

    /// Allows opening a folder that has a snapshot but has lost its log. Safe only for a node that
    /// will be the sole voter.
    pub(crate) fn allow_lost_log(folder: &Path) {
        if folder.join(SNAPSHOT_FILE).exists() {
            disk::allow_lost_log(folder);
        }
    }

    /// Builds the store from a journal's recovered data.
    #[doc(hidden)]
    pub fn recover(
        journal: Arc<dyn Journal>,
        mut recovered: Recovered,
        folder: &Path,
    ) -> Result<Self, StoreError> {
        let log_file = folder.join(LOG_FILE);
        let snapshot_file = folder.join(SNAPSHOT_FILE);
        let snapshot = recovered.snapshot.take().map(Into::into);
        let machine = StateMachine::recover(journal.clone(), snapshot, &snapshot_file)?;
        let log = LogStore::recover(journal, &recovered, &log_file)?;
        log.follow_snapshot(machine.applied(), &log_file)?;
        log.check_reaches(machine.applied().map(|applied| applied.index), &log_file)?;
        let (view, feed) = (machine.view(), machine.feed());
        Ok(Self { log, machine, view, feed, disk_space: Arc::default() })
    }
}
