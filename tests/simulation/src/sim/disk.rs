//! A simulated disk that loses unsynced writes when its node crashes.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Options, Rng};
use headwater_cluster::id::NodeId;
use headwater_cluster::raft::{Entry, Vote};
use headwater_cluster::simulated::{
    Done, Journal, MetaKey, Pending, Recovered, Write, unseal_value,
};

/// A node's disk; it outlives the node's processes.
#[derive(Clone, Debug)]
pub(super) struct SimDisk(Arc<Mutex<DiskState>>);

struct DiskState {
    durable: Recovered,
    waiting: VecDeque<(Write, Option<Done>)>,
    syncing: bool,
    /// Incremented at each crash, so that writes of an earlier process are ignored.
    process: u64,
    /// Longest time of a sync, in microseconds.
    delay_max: u64,
    /// Planted bug: votes are reported as durable but written later.
    vote_unsynced: bool,
    /// Planted bug: entries are reported as durable when their sync begins.
    entries_unsynced: bool,
    rng: Rng,
    /// For traces.
    node: NodeId,
}

/// Describes a write for traces.
fn describe(write: &Write) -> String {
    match write {
        Write::Meta(MetaKey::Vote, record) => {
            format!("vote {:?}", unseal_value::<Vote>(MetaKey::Vote.record_key(), record))
        }
        Write::Meta(key, _) => format!("{key:?}"),
        Write::Append(records) => {
            let entries =
                records.iter().map(|(index, record)| match unseal_value::<Entry>(*index, record) {
                    Ok(entry) => format!("{}", entry),
                    Err(error) => error,
                });
            format!("entries {:?}", entries.collect::<Vec<_>>())
        }
        Write::TruncateFrom(from) => format!("truncation from {from}"),
        Write::PurgeTo(to, _) => format!("purge to {to}"),
    }
}

impl std::fmt::Debug for DiskState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Platters").field("process", &self.process).finish_non_exhaustive()
    }
}

impl DiskState {
    fn apply(&mut self, write: Write) {
        match write {
            Write::Meta(key, record) => {
                self.durable.meta.insert(key, record);
            }
            Write::Append(records) => self.durable.log.extend(records),
            Write::TruncateFrom(from) => {
                self.durable.log.split_off(&from);
            }
            Write::PurgeTo(to, record) => {
                self.durable.log = self.durable.log.split_off(&(to + 1));
                self.durable.meta.insert(MetaKey::Purged, record);
            }
        }
    }

    fn latency(&mut self) -> Duration {
        let delay_max = self.delay_max;
        Duration::from_micros(self.rng.range(200, delay_max))
    }
}

impl SimDisk {
    pub(super) fn new(node: NodeId, rng: Rng, options: Options) -> Self {
        Self(Arc::new(Mutex::new(DiskState {
            durable: Recovered::default(),
            waiting: VecDeque::new(),
            syncing: false,
            process: 0,
            delay_max: 4_000,
            vote_unsynced: options.vote_unsynced,
            entries_unsynced: options.entries_unsynced,
            rng,
            node,
        })))
    }

    pub(super) fn set_delay_max(&self, delay_max: Duration) {
        self.0.lock().delay_max = u64::try_from(delay_max.as_micros()).unwrap_or(u64::MAX).max(201);
    }

    /// Crashes the process. A random prefix of the pending writes reaches the disk.
    pub(super) fn crash(&self) {
        let dropped = {
            let mut disk = self.0.lock();
            super::trace(|| format!("{}.{} crashes", disk.node, disk.process));
            disk.process += 1;
            disk.syncing = false;
            let waiting = u64::try_from(disk.waiting.len()).unwrap();
            for _ in 0..disk.rng.range(0, waiting + 1) {
                if let Some((write, _)) = disk.waiting.pop_front() {
                    disk.apply(write);
                }
            }
            std::mem::take(&mut disk.waiting)
        };
        drop(dropped);
    }

    /// The journal and recovered data for a new process.
    pub(super) fn open(&self) -> (Arc<dyn Journal>, Recovered) {
        let disk = self.0.lock();
        (Arc::new(Handle { disk: self.clone(), process: disk.process }), disk.durable.clone())
    }

    /// Syncs until no write is pending.
    async fn sync(self, process: u64) {
        loop {
            let (count, latency) = {
                let mut disk = self.0.lock();
                if disk.process != process {
                    return;
                }
                let count = disk.waiting.len();
                if count == 0 {
                    disk.syncing = false;
                    return;
                }
                (count, disk.latency())
            };
            tokio::time::sleep(latency).await;
            let mut finished = Vec::new();
            {
                let mut disk = self.0.lock();
                if disk.process != process {
                    return;
                }
                for _ in 0..count {
                    if let Some((write, done)) = disk.waiting.pop_front() {
                        disk.apply(write);
                        finished.extend(done);
                    }
                }
            }
            for done in finished {
                done(Ok(()));
            }
        }
    }

    /// Planted bug: the vote stays in a cache for seconds.
    async fn write_vote_late(self, process: u64, write: Write) {
        let late = Duration::from_millis(self.0.lock().rng.range(500, 5_000));
        tokio::time::sleep(late).await;
        let mut disk = self.0.lock();
        if disk.process == process {
            disk.apply(write);
        }
    }
}

#[derive(Debug)]
struct Handle {
    disk: SimDisk,
    process: u64,
}

impl Journal for Handle {
    fn submit(&self, write: Write, mut done: Option<Done>) -> Pending {
        let mut disk = self.disk.0.lock();
        if disk.process != self.process {
            return Box::pin(async { Err(io::Error::other("this process is gone")) });
        }
        super::trace(|| format!("{}.{} writes {}", disk.node, self.process, describe(&write)));
        if disk.vote_unsynced && matches!(write, Write::Meta(MetaKey::Vote, _)) {
            drop(disk);
            tokio::spawn(self.disk.clone().write_vote_late(self.process, write));
            if let Some(done) = done {
                done(Ok(()));
            }
            return Box::pin(async { Ok(()) });
        }
        let sync = done.is_some() && !disk.syncing;
        disk.syncing |= sync;
        let is_reported_early = disk.entries_unsynced && matches!(write, Write::Append(_));
        let early = done.take_if(|_| is_reported_early);
        disk.waiting.push_back((write, done));
        drop(disk);
        if let Some(done) = early {
            done(Ok(()));
        }
        if sync {
            tokio::spawn(self.disk.clone().sync(self.process));
        }
        Box::pin(async { Ok(()) })
    }

    fn save_snapshot(&self, record: Bytes) -> Pending {
        let (disk, process) = (self.disk.clone(), self.process);
        Box::pin(async move {
            let latency = disk.0.lock().latency();
            tokio::time::sleep(latency).await;
            let mut disk = disk.0.lock();
            if disk.process != process {
                return Err(io::Error::other("this process is gone"));
            }
            disk.durable.snapshot = Some(record.to_vec());
            Ok(())
        })
    }
}
