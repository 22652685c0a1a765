//! The journal on disk: a redb file for log and vote, written by its own thread, and a snapshot
//! file.
//!
//! The thread commits all queued writes with one sync (group commit). It waits while the disk is
//! full. Any other failure is final, because the file's content is unknown after a failed sync.

#![allow(clippy::disallowed_methods, reason = "a driver: measures how long the disk takes")]

use std::fs::{self, File};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use redb::backends::FileBackend;
use redb::{Database, DatabaseError, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use tokio::sync::mpsc;

use super::disk_space::{DiskSpace, RetryingFile};
use super::journal::Pending;
use super::{Done, Journal, LOG_FILE, MetaKey, Recovered, SNAPSHOT_FILE, StoreError, Write};
use crate::campaign::TURN;

/// Marks that the log has been written. A node that restarted without its log would otherwise vote
/// twice, or create a new cluster.
const MARKER_FILE: &str = "raft.begun";
/// Maximum queued writes; further ones wait. openraft has only a few in flight.
const QUEUE_MAX: usize = 1_024;
/// Maximum writes per transaction, which bounds the latency of the first one.
const BATCH_MAX: usize = 256;
/// redb's cache size. The log is small and mirrored in memory.
const CACHE_BYTES: usize = 8 * 1024 * 1024;
/// A slower sync is logged: with such a disk no election completes in time.
const SLOW: Duration = TURN;
/// Minimum interval between those warnings.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
const META: TableDefinition<u64, &[u8]> = TableDefinition::new("meta");

/// The store's handle to the writer thread.
#[derive(Debug)]
pub(super) struct Disk {
    queue: mpsc::Sender<(Write, Option<Done>)>,
    folder: PathBuf,
    /// One snapshot is written at a time.
    snapshots: Arc<Mutex<()>>,
    disk_space: Arc<DiskSpace>,
}

/// Opens and reads the files in `folder`, and starts the writer thread.
pub(super) fn open(
    folder: &Path,
    disk_space: &Arc<DiskSpace>,
) -> Result<(Disk, Recovered), StoreError> {
    let (file, marker) = (folder.join(LOG_FILE), folder.join(MARKER_FILE));
    let failed = |error| StoreError::Io { file: file.clone(), error };
    fs::create_dir_all(folder).map_err(failed)?;
    let has_marker = marker.exists();
    let lost = || {
        let what = "this node's vote and log entries are missing".to_owned();
        StoreError::Corrupted { file: file.clone(), what }
    };
    if has_marker && !file.exists() {
        return Err(lost());
    }
    // redb trusts its input and panics on invalid pages.
    let opened = catch_unwind(AssertUnwindSafe(|| open_log(&file, disk_space)));
    let (database, mut recovered) = opened.unwrap_or_else(|_| {
        let what = "invalid database pages".to_owned();
        Err(StoreError::Corrupted { file: file.clone(), what })
    })?;
    if has_marker && recovered.meta.is_empty() && recovered.log.is_empty() {
        return Err(lost());
    }
    sync_folder(folder).map_err(failed)?;
    let snapshot = folder.join(SNAPSHOT_FILE);
    recovered.snapshot = match fs::read(&snapshot) {
        Ok(bytes) => Some(bytes),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(StoreError::Io { file: snapshot, error }),
    };
    let (queue, writes) = mpsc::channel(QUEUE_MAX);
    thread::Builder::new()
        .name("raft-log".into())
        .spawn(move || {
            let marker = (!has_marker).then_some(marker);
            Writer { database, failed: None, deferred_commit: None, warned: None, marker }
                .run(writes);
        })
        .map_err(failed)?;
    let (folder, disk_space) = (folder.to_owned(), Arc::clone(disk_space));
    Ok((Disk { queue, folder, snapshots: Arc::default(), disk_space }, recovered))
}

/// Makes the next start accept an empty log.
pub(super) fn allow_lost_log(folder: &Path) {
    if let Err(error) = fs::remove_file(folder.join(MARKER_FILE))
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(%error, "cannot remove {MARKER_FILE}");
    }
}

fn open_log(file: &Path, disk_space: &Arc<DiskSpace>) -> Result<(Database, Recovered), StoreError> {
    let wrong = |error: redb::Error| match error {
        redb::Error::DatabaseAlreadyOpen => StoreError::InUse { file: file.to_owned() },
        // redb reports foreign or truncated files as I/O errors.
        redb::Error::Io(error) if !is_damage(&error) => {
            StoreError::Io { file: file.to_owned(), error }
        }
        redb::Error::UpgradeRequired(version) => {
            StoreError::TooNew { file: file.to_owned(), what: format!("file format {version}") }
        }
        other => StoreError::Corrupted { file: file.to_owned(), what: other.to_string() },
    };
    let opened = File::options().read(true).write(true).create(true).truncate(false).open(file);
    let backend = opened.map_err(DatabaseError::from).map(FileBackend::new);
    let database = backend.and_then(|backend| {
        Database::builder()
            .set_cache_size(CACHE_BYTES)
            .set_check_integrity_on_open(true)
            .create_with_backend(RetryingFile { file: backend, disk_space: Arc::clone(disk_space) })
    });
    let database = database.map_err(|error| wrong(error.into()))?;
    let recovered = read_log(&database).map_err(wrong)?;
    Ok((database, recovered))
}

fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

fn read_log(database: &Database) -> Result<Recovered, redb::Error> {
    let mut recovered = Recovered::default();
    let transaction = database.begin_read()?;
    // The first write creates both tables.
    let meta = match transaction.open_table(META) {
        Err(redb::TableError::TableDoesNotExist(_)) => return Ok(recovered),
        opened => opened?,
    };
    for key in MetaKey::ALL {
        if let Some(record) = meta.get(key.record_key())? {
            recovered.meta.insert(key, record.value().to_vec());
        }
    }
    for entry in transaction.open_table(LOG)?.iter()? {
        let (index, record) = entry?;
        recovered.log.insert(index.value(), record.value().to_vec());
    }
    Ok(recovered)
}

pub(super) fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

impl Journal for Disk {
    fn submit(&self, write: Write, done: Option<Done>) -> Pending {
        let queue = self.queue.clone();
        Box::pin(async move {
            queue.send((write, done)).await.map_err(|_| io::Error::other("the log is closed"))
        })
    }

    fn save_snapshot(&self, record: Bytes) -> Pending {
        let (folder, one, disk_space) =
            (self.folder.clone(), self.snapshots.clone(), self.disk_space.clone());
        Box::pin(async move {
            let written = tokio::task::spawn_blocking(move || {
                let _one = one.lock();
                disk_space.write(|| super::snapshot_file::write(&folder, &record))
            });
            written.await.map_err(io::Error::other)?
        })
    }
}

/// The writer thread's state.
struct Writer {
    database: Database,
    /// The failure that stopped all writes.
    failed: Option<String>,
    /// The latest commit index record, if it is not written yet.
    deferred_commit: Option<Vec<u8>>,
    /// Time of the last slow-disk warning.
    warned: Option<Instant>,
    /// The marker file that the first write must create.
    marker: Option<PathBuf>,
}

impl Writer {
    fn run(mut self, mut writes: mpsc::Receiver<(Write, Option<Done>)>) {
        let mut batch = Vec::with_capacity(BATCH_MAX);
        while let Some(first) = writes.blocking_recv() {
            batch.push(first);
            while batch.len() < BATCH_MAX
                && let Ok(next) = writes.try_recv()
            {
                batch.push(next);
            }
            self.write(&mut batch);
        }
        // At shutdown, write the deferred commit index.
        if self.deferred_commit.is_some() {
            self.commit(&[]);
        }
    }

    fn write(&mut self, batch: &mut Vec<(Write, Option<Done>)>) {
        // The commit index does not justify a sync of its own.
        batch.retain_mut(|(write, done)| match write {
            Write::Meta(MetaKey::Committed, record) if done.is_none() => {
                self.deferred_commit = Some(std::mem::take(record));
                false
            }
            _ => true,
        });
        if batch.is_empty() {
            return;
        }
        if self.failed.is_none() {
            self.commit(batch);
        }
        for (_, done) in batch.drain(..) {
            let result = match &self.failed {
                None => Ok(()),
                Some(why) => Err(io::Error::other(why.clone())),
            };
            if let Some(done) = done {
                done(result);
            }
        }
    }

    fn commit(&mut self, batch: &[(Write, Option<Done>)]) {
        let start = Instant::now();
        let result = catch_unwind(AssertUnwindSafe(|| self.transact(batch)));
        let failure = match result {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some("invalid database pages".to_owned()),
        };
        if let Some(why) = failure {
            tracing::error!(error = why, "the cluster's log cannot be written; this node stops");
            metrics::counter!("headwater_cluster_log_failures_total").increment(1);
            self.failed = Some(format!("the log cannot be written: {why}"));
            return;
        }
        self.deferred_commit = None;
        if let Some(marker) = self.marker.take() {
            // Not fatal: the marker only serves to detect a lost log.
            if let Err(error) = File::create(&marker).and_then(|file| file.sync_all()) {
                tracing::warn!(file = %marker.display(), %error, "cannot create the log's marker file");
            }
        }
        metrics::counter!("headwater_cluster_log_syncs_total").increment(1);
        metrics::counter!("headwater_cluster_log_writes_total")
            .increment(u64::try_from(batch.len()).unwrap_or(u64::MAX));
        let took = start.elapsed();
        metrics::histogram!("headwater_cluster_log_sync_seconds").record(took.as_secs_f64());
        if took > SLOW && self.warned.is_none_or(|warned| warned.elapsed() >= WARN_INTERVAL) {
            self.warned = Some(Instant::now());
            let took_seconds = took.as_secs_f32();
            tracing::warn!(took_seconds, "the disk is slow to write the cluster's log");
        }
    }

    fn transact(&self, batch: &[(Write, Option<Done>)]) -> Result<(), redb::Error> {
        // Durable when `commit` returns: redb's default.
        let transaction = self.database.begin_write()?;
        {
            let mut log = transaction.open_table(LOG)?;
            let mut meta = transaction.open_table(META)?;
            if let Some(record) = &self.deferred_commit {
                meta.insert(MetaKey::Committed.record_key(), record.as_slice())?;
            }
            for (write, _) in batch {
                match write {
                    Write::Meta(key, record) => {
                        meta.insert(key.record_key(), record.as_slice())?;
                    }
                    Write::Append(records) => {
                        for (index, record) in records {
                            log.insert(index, record.as_slice())?;
                        }
                    }
                    Write::TruncateFrom(from) => log.retain_in(from.., |_, _| false)?,
                    Write::PurgeTo(to, record) => {
                        log.retain_in(..=to, |_, _| false)?;
                        meta.insert(MetaKey::Purged.record_key(), record.as_slice())?;
                    }
                }
            }
        }
        transaction.commit()?;
        Ok(())
    }
}
