//! openraft's state machine: applies entries to `state`, and builds and installs snapshots.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use openraft::entry::{EntryPayload, RaftEntry as _};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::attached::{self, Attached};
use super::checksum::{seal, unseal};
use super::{Journal, StoreError};
use crate::application::Application;
use crate::command::{Answer, Command};
use crate::feed::log::FeedLog;
use crate::raft::{LogId, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, TypeConfig};
use crate::state::{Directory, SnapshotError, State};
use crate::view::View;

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
    view: watch::Sender<Arc<View>>,
    feed: Arc<FeedLog>,
}

/// Writes a snapshot of the state at the time when the builder was created.
#[derive(Debug)]
pub struct SnapshotBuilder {
    directory: Directory,
    /// With its state at that time.
    application: (Attached, Bytes),
    meta: SnapshotMeta,
    snapshots: SnapshotStore,
}

/// The latest snapshot, on disk and in memory. A leader's snapshot may arrive while this node
/// writes its own. The newer one must win in either order, because the log was purged up to it.
#[derive(Debug, Clone)]
struct SnapshotStore {
    newest: Arc<Mutex<Option<Snapshot>>>,
    /// One is written at a time.
    write_lock: Arc<tokio::sync::Mutex<()>>,
    journal: Arc<dyn Journal>,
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
        *self.newest.lock() = Some(snapshot.clone());
        Ok(())
    }
}

/// A snapshot's record: its metadata, then its data.
fn record_of(meta: &SnapshotMeta, data: &[u8]) -> io::Result<Bytes> {
    let mut bytes = postcard::to_stdvec(meta).map_err(io::Error::other)?;
    bytes.extend_from_slice(data);
    Ok(seal(SNAPSHOT_KEY, &bytes).into())
}

impl StateMachine {
    /// Starts from a journal's snapshot, if there is one.
    pub(super) fn recover(
        journal: Arc<dyn Journal>,
        record: Option<&[u8]>,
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
            },
            view: watch::Sender::default(),
            feed: Arc::default(),
        };
        if let Some(record) = record {
            let bytes = unseal(SNAPSHOT_KEY, record)
                .ok_or_else(|| damaged("its checksum is wrong".into()))?;
            let (meta, data) = postcard::take_from_bytes::<SnapshotMeta>(bytes)
                .map_err(|e| damaged(e.to_string()))?;
            let (directory, application) = attached::split(data);
            machine.application = Attached::Absent(Bytes::copy_from_slice(application));
            machine.state = State::decode(directory).map_err(|error| match error {
                SnapshotError::Version(version) => StoreError::TooNew {
                    file: file.to_owned(),
                    what: format!("snapshot version {version}"),
                },
                SnapshotError::Damaged(what) => damaged(what),
            })?;
            machine.adopt(&meta);
            let snapshot = Bytes::copy_from_slice(data);
            *machine.snapshots.newest.lock() = Some(Snapshot { meta, snapshot });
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
        self.view.subscribe()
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
        self.view.send_replace(view);
    }

    /// Adopts a snapshot's metadata and publishes the state.
    fn adopt(&mut self, meta: &SnapshotMeta) {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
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
            let answer = match entry.payload {
                EntryPayload::Normal(Command::Batch { now, batch }) => {
                    let answer = self.application.apply(now, &batch)?;
                    self.feed.push(log_id.into(), None);
                    self.state.skip(log_id.index);
                    Answer::Applied(answer)
                }
                EntryPayload::Normal(command) => {
                    self.feed.push(log_id.into(), Some(&command));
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
        SnapshotBuilder {
            directory: self.state.directory(),
            application: (self.application.clone(), self.application.snapshot()),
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
        let invalid = |e: SnapshotError| io::Error::new(io::ErrorKind::InvalidData, e);
        let (directory, application) = attached::split(&snapshot);
        let state = State::decode(directory).map_err(invalid)?;
        let application = snapshot.slice_ref(application);
        self.application.sync().await?;
        let record = record_of(meta, &snapshot)?;
        self.snapshots.save(&Snapshot { meta: meta.clone(), snapshot }, record).await?;
        self.state = state;
        self.application.restore(application)?;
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
        // Takes tens of milliseconds for a full table, which would delay heartbeats on this thread.
        let (directory, meta) = (self.directory.clone(), self.meta.clone());
        let (application, state) = self.application.clone();
        application.sync().await?;
        let built = tokio::task::spawn_blocking(move || {
            let data = attached::join(directory.encode().map_err(io::Error::other)?, &state);
            Ok::<_, io::Error>((record_of(&meta, &data)?, Bytes::from(data)))
        });
        let (record, data) = built.await.map_err(io::Error::other)??;
        let snapshot = Snapshot { meta: self.meta.clone(), snapshot: data };
        self.snapshots.save(&snapshot, record).await?;
        Ok(snapshot)
    }
}
