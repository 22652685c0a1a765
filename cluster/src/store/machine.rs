//! openraft's state machine: applies entries to `state`, and builds and installs snapshots.

use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use openraft::entry::{EntryPayload, RaftEntry as _};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::attached::{self, Attached, off_thread};
use super::checksum::{seal_appended, unseal};
use super::policy::{Gauge, Growth};
use super::{Journal, StoreError};
use crate::application::{Application, Frozen};
use crate::command::{Answer, Command};
use crate::feed::log::FeedLog;
use crate::raft::{LogId, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, TypeConfig};
use crate::state::{Directory, SnapshotError, State};
use crate::view::{View, Views};

/// The snapshot record's key, for its checksum.
const SNAPSHOT_KEY: u64 = u64::MAX;

/// The state machine.
#[derive(Debug)]
pub struct StateMachine {
    state: State,
    application: Attached,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshots: SnapshotStore,
    views: Views,
    feed: Arc<FeedLog>,
}

/// Writes a snapshot of the state at the time when the builder was created.
pub struct SnapshotBuilder {
    directory: Directory,
    application: Attached,
    /// The application's state at that time, until it is encoded.
    frozen: Mutex<Option<Frozen>>,
    meta: SnapshotMeta,
    snapshots: SnapshotStore,
}

impl fmt::Debug for SnapshotBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotBuilder").field("meta", &self.meta).finish_non_exhaustive()
    }
}

/// The latest snapshot, on disk and in memory. A leader's snapshot may arrive while this node
/// writes its own. The newer one must win in either order, because the log was purged up to it.
#[derive(Debug, Clone)]
struct SnapshotStore {
    newest: Arc<Mutex<Option<Snapshot>>>,
    /// One is written at a time.
    write_lock: Arc<tokio::sync::Mutex<()>>,
    journal: Arc<dyn Journal>,
    gauge: Gauge,
}

impl SnapshotStore {
    /// Makes a snapshot durable, unless there is a newer one.
    async fn save(&self, snapshot: &Snapshot, record: Bytes) -> io::Result<()> {
        let _guard = self.write_lock.lock().await;
        let is_newer = |saved: &Snapshot| saved.meta.last_log_id > snapshot.meta.last_log_id;
        if self.newest.lock().as_ref().is_some_and(is_newer) {
            return Ok(());
        }
        self.journal.save_snapshot(record).await?;
        let replaced = self.adopt(snapshot.clone());
        // Giving a gigabyte back to the system takes a while.
        off_thread(move || {
            drop(replaced);
            Ok(())
        })
        .await
    }

    /// Returns the one before.
    fn adopt(&self, snapshot: Snapshot) -> Option<Snapshot> {
        self.gauge.set_snapshot_bytes(snapshot.snapshot.len());
        self.newest.lock().replace(snapshot)
    }
}

/// The snapshot whose data `append` adds to a buffer, and its record: the metadata, then that data.
/// The two share their bytes.
fn with_record(
    meta: SnapshotMeta,
    append: impl FnOnce(&mut Vec<u8>),
) -> io::Result<(Snapshot, Bytes)> {
    let (encoded_meta, mut data_start) = (postcard::to_vec(&meta).map_err(io::Error::other)?, 0);
    let record = Bytes::from(seal_appended(SNAPSHOT_KEY, |record| {
        record.extend(encoded_meta);
        data_start = record.len();
        append(record);
    }));
    Ok((Snapshot { meta, snapshot: record.slice(data_start..) }, record))
}

impl StateMachine {
    /// Starts from a journal's snapshot, if there is one.
    pub(super) fn recover(
        journal: Arc<dyn Journal>,
        record: Option<Bytes>,
        file: &Path,
    ) -> Result<Self, StoreError> {
        let damaged = |what: String| StoreError::Corrupted { file: file.to_owned(), what };
        let mut machine = Self {
            state: State::default(),
            application: Attached::Absent(Bytes::new()),
            applied: None,
            membership: StoredMembership::default(),
            snapshots: SnapshotStore {
                newest: Arc::default(),
                write_lock: Arc::default(),
                journal,
                gauge: Gauge::default(),
            },
            views: Views::default(),
            feed: Arc::default(),
        };
        if let Some(record) = record {
            let bytes = unseal(SNAPSHOT_KEY, &record)
                .ok_or_else(|| damaged("its checksum is wrong".into()))?;
            let (meta, data) = postcard::take_from_bytes::<SnapshotMeta>(bytes)
                .map_err(|e| damaged(e.to_string()))?;
            let (directory, application) = attached::split(data);
            machine.application = Attached::Absent(record.slice_ref(application));
            machine.state = State::decode(directory).map_err(|error| match error {
                SnapshotError::Version(version) => StoreError::TooNew {
                    file: file.to_owned(),
                    what: format!("snapshot version {version}"),
                },
                SnapshotError::Damaged(what) => damaged(what),
            })?;
            machine.adopt(&meta);
            machine.snapshots.adopt(Snapshot { meta, snapshot: record.slice_ref(data) });
        }
        Ok(machine)
    }

    /// Gives `application` its part of the snapshot, and the batches from here on.
    #[doc(hidden)]
    pub fn attach(&mut self, application: Arc<dyn Application>) -> io::Result<()> {
        application.restore(&self.application.snapshot())?;
        self.application = Attached::Present(application);
        Ok(())
    }

    /// The last entry that was applied.
    pub(super) fn applied(&self) -> Option<LogId> {
        self.applied
    }

    /// The state as readers see it.
    #[must_use]
    pub fn view(&self) -> watch::Receiver<Arc<View>> {
        self.views.all()
    }

    /// Like [`Self::view`], signalled only when the directory has changed.
    #[doc(hidden)]
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<Arc<View>> {
        self.views.changes()
    }

    /// Signals when a snapshot is due.
    pub(crate) fn growth(&self) -> watch::Receiver<Growth> {
        self.snapshots.gauge.subscribe()
    }

    /// The entries retained for relays.
    pub(crate) fn feed(&self) -> Arc<FeedLog> {
        self.feed.clone()
    }

    fn publish(&self) {
        let view = Arc::new(View::from(self.state.directory()));
        // Feed first, so that relays can be sent everything that local readers have seen.
        if let Some(applied) = self.applied {
            self.feed.publish(applied.into(), view.clone());
        }
        self.views.publish(view);
    }

    /// Adopts a snapshot's metadata and publishes the state.
    fn adopt(&mut self, meta: &SnapshotMeta) {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.snapshots.gauge.restart();
        self.feed.begin(self.applied.map(Into::into));
        self.publish();
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        let mut answers = Vec::new();
        let mut result = Ok(());
        while let Some(next) = entries.next().await {
            let (entry, responder) = match next {
                Ok(next) => next,
                Err(error) => {
                    result = Err(error);
                    break;
                }
            };
            let log_id = entry.log_id();
            self.snapshots.gauge.add_entry(match &entry.payload {
                EntryPayload::Normal(Command::Batch { batch, .. }) => batch.len(),
                _ => 0,
            });
            let answer = match entry.payload {
                EntryPayload::Normal(Command::Batch { now, batch }) => {
                    let answer = self.application.apply(now, &batch)?;
                    self.feed.push(log_id.into(), None);
                    self.state.skip(log_id.index);
                    Answer::Applied(answer)
                }
                EntryPayload::Normal(command) => {
                    let since = self.state.version_needed_for(&command);
                    self.feed.push_since(log_id.into(), Some(&command), since);
                    self.state.apply(log_id.index, &command)
                }
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(log_id), membership);
                    self.feed.push(log_id.into(), None);
                    self.state.skip(log_id.index);
                    Answer::Nothing
                }
                EntryPayload::Blank => {
                    self.application.leader_changed();
                    self.feed.push(log_id.into(), None);
                    self.state.skip(log_id.index);
                    Answer::Nothing
                }
            };
            self.applied = Some(log_id);
            answers.extend(responder.map(|responder| (responder, answer)));
        }
        // Publish before answering, so that a proposer finds its result in the view. Applied
        // entries are answered even if the next one could not be read.
        self.publish();
        for (responder, answer) in answers {
            responder.send(answer);
        }
        result
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.snapshots.gauge.restart();
        SnapshotBuilder {
            directory: self.state.directory(),
            application: self.application.clone(),
            frozen: Mutex::new(Some(self.application.freeze())),
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            },
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let received = meta.clone();
        let read = off_thread(move || {
            let invalid = |e: SnapshotError| io::Error::new(io::ErrorKind::InvalidData, e);
            let state = State::decode(attached::split(&snapshot).0).map_err(invalid)?;
            Ok((state, with_record(received, |record| record.extend_from_slice(&snapshot))?))
        });
        let (state, (snapshot, record)) = read.await?;
        self.application.sync().await?;
        self.snapshots.save(&snapshot, record).await?;
        self.state = state;
        let data = snapshot.snapshot;
        self.application.restore(data.slice_ref(attached::split(&data).1)).await?;
        self.adopt(meta);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.snapshots.newest.lock().clone())
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let (directory, meta) = (self.directory.clone(), self.meta.clone());
        let frozen = self.frozen.lock().take();
        let frozen = frozen.ok_or_else(|| io::Error::other("the snapshot was built already"))?;
        self.application.sync().await?;
        let built = off_thread(move || {
            let directory = directory.encode().map_err(io::Error::other)?;
            with_record(meta, |record| attached::append(record, &directory, frozen))
        });
        let (snapshot, record) = built.await?;
        self.snapshots.save(&snapshot, record).await?;
        Ok(snapshot)
    }
}
