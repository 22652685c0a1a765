//! Commits operations, closes lots on time, and reads and repairs the logs.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::StreamName;
use serde_json::{Value, json};

use super::calls::{Call, ask};
use super::{Hub, Node};
use crate::Replica;
use crate::message::{Refused, merge};
use crate::rules::{Action, Applied, Operation, Receipt, Room};

/// Half of what the cluster's messages hold.
const LOG_CHUNK_BYTES: u64 = 512 << 10;
/// How often an origin with a timed lot checks whether it has become the leader.
const LEADER_POLL_MS: u64 = 100;
/// The least time between two looks at what is due.
const DUE_INTERVAL: Duration = Duration::from_millis(10);
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn commit(
    node: Arc<dyn Node>,
    is_origin: bool,
    batch: Vec<Operation>,
) -> Result<Vec<Receipt>, String> {
    if !is_origin {
        return ask(&*node, None, &Call::Commit(batch)).await;
    }
    let batch = postcard::to_stdvec(&batch).map_err(|error| error.to_string())?;
    let applied: Applied =
        postcard::from_bytes(&node.commit(batch).await?).map_err(|error| error.to_string())?;
    metrics::counter!("headwater_room_batches_total").increment(1);
    for (room, entry) in &applied.closed {
        StreamName::parse(room).into_iter().for_each(|room| node.lot_closed(&room, entry));
    }
    Ok(applied.receipts)
}

impl Hub {
    /// Commits one of the operator's actions, or one on behalf of `subject`.
    ///
    /// # Errors
    /// The outcome is unknown.
    pub async fn perform(
        &self,
        room: &StreamName,
        subject: &str,
        action: Action,
    ) -> Result<Receipt, Refused> {
        let id = headwater_access::signing::random_text(12).map_err(Refused::unavailable)?;
        self.operations
            .push(Operation { room: room.to_string(), subject: subject.to_owned(), id, action })
            .await
    }

    /// A room's current state, and the size of its log.
    ///
    /// # Errors
    /// No origin with a quorum answers.
    pub async fn describe(&self, room: &StreamName) -> Result<(Value, u64), String> {
        let (text, log_bytes): (String, u64) = match self.replica {
            Some(_) => self.describe_here(room).await?,
            None => ask(&*self.node, None, &Call::Describe(room.clone())).await?,
        };
        Ok((serde_json::from_str(&text).map_err(|error| error.to_string())?, log_bytes))
    }

    pub(super) async fn describe_here(&self, name: &StreamName) -> Result<(String, u64), String> {
        self.node.catch_up().await?;
        let (rooms, empty) = (self.replica()?.rooms(), Room::default());
        let room = rooms.room(name.as_str()).unwrap_or(&empty);
        let mut described = room.describe();
        merge(&mut described, json!({ "room": name.as_str() }));
        Ok((described.to_string(), room.head.bytes))
    }

    fn replica(&self) -> Result<&Replica, String> {
        self.replica.as_deref().ok_or_else(|| "this node is a relay".to_owned())
    }

    /// Some of a room's log from `offset`, at least a byte, from any origin that has it.
    ///
    /// # Errors
    /// None has.
    pub async fn read_log(&self, room: &str, offset: u64) -> Result<Vec<u8>, String> {
        let mut read = self.read_log_here(room, offset);
        for origin in self.node.origins().into_iter().filter(|origin| *origin != self.node.id()) {
            if read.is_err() {
                read = ask(
                    &*self.node,
                    Some(origin),
                    &Call::ReadLog { room: room.to_owned(), offset },
                )
                .await;
            }
        }
        read
    }

    pub(super) fn read_log_here(&self, room: &str, offset: u64) -> Result<Vec<u8>, String> {
        let bytes = self
            .replica()?
            .files
            .read(room, offset, LOG_CHUNK_BYTES)
            .map_err(|error| error.to_string())?;
        if bytes.is_empty() {
            Err(format!("no origin has the log of {room} from byte {offset}"))
        } else {
            Ok(bytes)
        }
    }

    /// As the leader, commits an empty batch whenever a lot is due to open or close.
    pub(super) async fn keep_time(&self, replica: &Replica) {
        let mut changes = replica.changes.subscribe();
        loop {
            changes.mark_unchanged();
            let due = replica.rooms().next_due();
            match due.map(|due| due.saturating_sub(self.now())) {
                // The replica outlives this loop.
                None => drop(changes.changed().await),
                Some(0) if self.node.is_leader() => {
                    if let Err(error) = commit(Arc::clone(&self.node), true, Vec::new()).await {
                        tracing::debug!(error, "cannot open or close a lot yet");
                    }
                }
                Some(wait @ 1..LEADER_POLL_MS) => {
                    tokio::time::sleep(Duration::from_millis(wait)).await
                }
                Some(_) => tokio::time::sleep(Duration::from_millis(LEADER_POLL_MS)).await,
            }
            tokio::time::sleep(DUE_INTERVAL).await;
        }
    }

    /// Fetches what this origin's files lack from the other origins.
    pub(super) async fn repair_logs(&self, replica: &Replica) {
        let mut changes = replica.changes.subscribe();
        loop {
            changes.mark_unchanged();
            let (incomplete, mut has_progressed) = (replica.incomplete(), false);
            metrics::gauge!("headwater_room_logs_incomplete").set(incomplete.len() as f64);
            for (room, offset) in &incomplete {
                let write = |bytes: Vec<u8>| {
                    replica.files.write(room, *offset, &bytes).map_err(|error| error.to_string())
                };
                match self.read_log(room, *offset).await.and_then(write) {
                    Ok(_) => {
                        has_progressed = true;
                        if !replica.incomplete().iter().any(|(name, _)| name == room) {
                            tracing::info!(room, "a room's log is complete again");
                        }
                    }
                    Err(error) => tracing::debug!(room, error, "cannot complete a room's log yet"),
                }
            }
            if has_progressed {
                // The snapshot that these entries precede is already on disk.
                if let Some(replica) = self.replica.clone()
                    && let Ok(Err(error)) =
                        tokio::task::spawn_blocking(move || replica.sync()).await
                {
                    tracing::error!(%error, "cannot sync a room's log");
                }
                replica.changes.send_replace(());
                continue;
            }
            tokio::time::sleep(REPAIR_INTERVAL).await;
            if incomplete.is_empty() {
                // The replica outlives this loop.
                drop(changes.changed().await);
            }
        }
    }
}
