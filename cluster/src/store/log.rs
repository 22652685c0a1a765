//! Raft's log and vote, stored in a journal.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;

use futures_util::FutureExt as _;
use openraft::entry::RaftEntry as _;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::checksum::{seal_value, unseal, unseal_value};
use super::{Journal, MetaKey, Recovered, StoreError, Write};
use crate::raft::{Entry, LogId, TypeConfig, Vote};

/// Maximum bytes of entries per append, unless the first entry is larger. Keeps messages far below
/// the transport's limit, and heartbeats from queuing behind them.
const REPLICATE_BYTES_MAX: usize = 1024 * 1024;

/// Raft's log storage.
#[derive(Clone, Debug)]
pub struct LogStore {
    mirror: Arc<Mutex<Mirror>>,
    journal: Arc<dyn Journal>,
}

/// Reads the log concurrently with writes.
#[derive(Clone, Debug)]
pub struct LogReader {
    mirror: Arc<Mutex<Mirror>>,
}

#[derive(Debug, Default)]
struct Mirror {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    /// Entries with their lengths in bytes.
    entries: BTreeMap<u64, (Entry, usize)>,
}

impl Mirror {
    fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, (entry, _))| entry.log_id()).or(self.purged)
    }

    /// The entries of `range`; none if it is empty or backwards.
    fn range(&self, range: impl RangeBounds<u64>) -> impl Iterator<Item = &(Entry, usize)> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.entries.range(start..end.max(start)).map(|(_, entry)| entry)
    }
}

impl LogStore {
    /// Loads the log from a journal's data. Fails if a record is corrupt or an entry is missing.
    pub(super) fn recover(
        journal: Arc<dyn Journal>,
        recovered: &Recovered,
        file: &Path,
    ) -> Result<Self, StoreError> {
        let damaged = |what: String| StoreError::Corrupted { file: file.to_owned(), what };
        let mut mirror = Mirror::default();
        for (key, record) in &recovered.meta {
            let record_key = key.record_key();
            let broken = |what| damaged(format!("the record of {key:?}: {what}"));
            match key {
                MetaKey::Vote => {
                    mirror.vote = Some(unseal_value(record_key, record).map_err(broken)?);
                }
                MetaKey::Committed => {
                    mirror.committed = unseal_value(record_key, record).map_err(broken)?;
                }
                MetaKey::Purged => {
                    mirror.purged = Some(unseal_value(record_key, record).map_err(broken)?);
                }
            }
        }
        let mut next = mirror.purged.map(|purged| purged.index.saturating_add(1));
        for (index, record) in &recovered.log {
            if next.unwrap_or(0) != *index {
                return Err(damaged(format!(
                    "found entry {index} instead of {}",
                    next.unwrap_or(0)
                )));
            }
            let entry: Entry = unseal_value(*index, record).map_err(|what| {
                // With a right checksum, these are the bytes that were written.
                match unseal(*index, record) {
                    Some(_) => StoreError::TooNew {
                        file: file.to_owned(),
                        what: format!("entry {index} has an unknown command"),
                    },
                    None => damaged(format!("entry {index}: {what}")),
                }
            })?;
            if entry.index() != *index {
                return Err(damaged(format!("entry {index} has index {}", entry.index())));
            }
            mirror.entries.insert(*index, (entry, record.len()));
            next = index.checked_add(1);
        }
        Ok(Self { mirror: Arc::new(Mutex::new(mirror)), journal })
    }

    /// Reconciles the log with the snapshot. A node may crash after saving a leader's snapshot, but
    /// before deleting the entries that it covers and those after it that conflict.
    pub(super) fn follow_snapshot(
        &self,
        snapshot: Option<LogId>,
        file: &Path,
    ) -> Result<(), StoreError> {
        let mut mirror = self.mirror.lock();
        let Some(covered) = snapshot.filter(|covered| mirror.purged < Some(*covered)) else {
            return Ok(());
        };
        let there = mirror.entries.get(&covered.index).map(|(entry, _)| entry.log_id());
        if there == Some(covered) {
            return Ok(());
        }
        // Entries after a conflicting one were never committed.
        mirror.entries.clear();
        mirror.purged = Some(covered);
        drop(mirror);
        let failed = |error| StoreError::Io { file: file.to_owned(), error };
        let record = seal_value(MetaKey::Purged.record_key(), &covered).map_err(failed)?;
        for write in [Write::TruncateFrom(0), Write::PurgeTo(covered.index, record)] {
            // The queue is still empty, so this does not block. If the node crashes before the next
            // write makes it durable, it is repeated.
            let taken = self.journal.submit(write, None).now_or_never();
            taken.unwrap_or_else(|| Err(io::Error::other("the log is busy"))).map_err(failed)?;
        }
        Ok(())
    }

    /// Rejects a log that ends before the commit index, or was purged beyond the snapshot.
    pub(super) fn check_reaches(
        &self,
        snapshot: Option<u64>,
        file: &Path,
    ) -> Result<(), StoreError> {
        let mirror = self.mirror.lock();
        let last = mirror.last().map(|last| last.index).max(snapshot);
        let committed = mirror.committed.map(|committed| committed.index);
        let purged = mirror.purged.map(|purged| purged.index);
        if committed > last {
            return Err(StoreError::Corrupted {
                file: file.to_owned(),
                what: format!("it ends at {last:?}, but {committed:?} was committed"),
            });
        }
        if purged > snapshot {
            return Err(StoreError::Corrupted {
                file: file.to_owned(),
                what: format!(
                    "entries up to {purged:?} were purged, but the snapshot beside it \
                     has {snapshot:?}"
                ),
            });
        }
        Ok(())
    }

    /// Submits a write and waits until it is durable.
    async fn write(&self, write: Write) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        let done = Box::new(move |result| {
            // The receiver is gone if the node is stopping.
            let _ = done.send(result);
        });
        self.journal.submit(write, Some(done)).await?;
        durable.await.map_err(|_| io::Error::other("the log's thread has ended"))?
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        Ok(self.mirror.lock().range(range).map(|(entry, _)| entry.clone()).collect())
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let mirror = self.mirror.lock();
        let mut bytes = 0;
        let mut entries = Vec::new();
        for (entry, len) in mirror.range(start..end) {
            bytes += len;
            if bytes > REPLICATE_BYTES_MAX && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.mirror.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let mirror = self.mirror.lock();
        Ok(LogState { last_purged_log_id: mirror.purged, last_log_id: mirror.last() })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader { mirror: self.mirror.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let record = seal_value(MetaKey::Vote.record_key(), vote)?;
        self.write(Write::Meta(MetaKey::Vote, record)).await?;
        self.mirror.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let record = seal_value(MetaKey::Committed.record_key(), &committed)?;
        self.mirror.lock().committed = committed;
        self.journal.submit(Write::Meta(MetaKey::Committed, record), None).await
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.mirror.lock().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let mut records = Vec::new();
        let mut sized = Vec::new();
        for entry in entries {
            let record = seal_value(entry.index(), &entry)?;
            sized.push((entry.index(), (entry, record.len())));
            records.push((sized.last().map_or(0, |(index, _)| *index), record));
        }
        self.mirror.lock().entries.extend(sized);
        let done = Box::new(move |result| callback.io_completed(result));
        self.journal.submit(Write::Append(records), Some(done)).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |last| last.index.saturating_add(1));
        self.mirror.lock().entries.split_off(&from);
        // Becomes durable with the next write; until then nothing that depends on it is
        // acknowledged.
        self.journal.submit(Write::TruncateFrom(from), None).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let record = seal_value(MetaKey::Purged.record_key(), &log_id)?;
        {
            let mut mirror = self.mirror.lock();
            mirror.entries = mirror.entries.split_off(&log_id.index.saturating_add(1));
            mirror.purged = mirror.purged.max(Some(log_id));
        }
        self.journal.submit(Write::PurgeTo(log_id.index, record), None).await
    }
}
