//! What an operator does with the replicated rooms: changes, reads, lists and deletes them.

use schemars::JsonSchema;
use std::time::Duration;

use headwater_media::StreamName;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Hub;
use super::calls::{Call, ask};
use super::clerk::random_id;
use super::commit::{Committer, Signed};
use super::reader::LogReader;
use super::storage::describe;
use crate::Export;
use crate::entry::{Hash, Head};
use crate::message::Refused;
use crate::replica::Defect;
use crate::rules::{Action, Note, Operation, Receipt, Room};

/// Rooms in one answer, which keeps it below the cluster's message limit.
const LIST_MAX: usize = 1_000;
/// How long a deletion waits for the receivers of the room's last closings.
const REPORT_WAIT: Duration = Duration::from_secs(2);

/// A room in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RoomSummary")]
#[non_exhaustive]
pub struct Summary {
    /// Its stream's name.
    pub room: String,
    /// The number of entries in its log.
    pub seq: u64,
    /// The size of its log.
    pub bytes: u64,
    /// The lots that it lists.
    pub lots: usize,
    /// Those that take bids.
    pub open_lots: usize,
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
        let (room, subject) = (room.to_string(), subject.to_owned());
        Ok(self.submit(Operation { room, subject, id: random_id()?, action }).await?.receipt)
    }

    /// Commits one of the operator's actions. With a `key`, a repeat of it acts once.
    pub(crate) async fn perform_once(
        &self,
        room: &StreamName,
        key: Option<&str>,
        action: Action,
    ) -> Result<Signed, Refused> {
        let asked = Hash::of(&postcard::to_stdvec(&action).map_err(Refused::unavailable)?);
        let id = key.map_or_else(random_id, |key| Ok(format!("{asked}{key}")))?;
        self.submit(Operation { room: room.to_string(), subject: String::new(), id, action }).await
    }

    /// A room's current state, and the size of its log.
    ///
    /// # Errors
    /// No origin with a quorum answers.
    pub async fn describe(&self, room: &StreamName) -> Result<(Value, u64), String> {
        let (mut state, log_bytes) = self.describe_without_catalogue(room).await?;
        if state.get("sale").is_some()
            && let Some(lots) = state["lots"].as_array_mut()
        {
            lots.append(&mut self.all_lots(room, false, &[]).await.map_err(|error| error.detail)?);
        }
        Ok((state, log_bytes))
    }

    /// A sale's lots may not fit into one of the cluster's messages.
    async fn describe_without_catalogue(&self, room: &StreamName) -> Result<(Value, u64), String> {
        let (text, log_bytes): (String, u64) = match self.committer {
            Some(_) => self.describe_here(room).await?,
            None => ask(&*self.node, None, &Call::Describe(room.clone())).await?,
        };
        Ok((serde_json::from_str(&text).map_err(|error| error.to_string())?, log_bytes))
    }

    pub(super) async fn describe_here(&self, name: &StreamName) -> Result<(String, u64), String> {
        self.node.catch_up().await?;
        let (rooms, empty) = (self.committer()?.replica.rooms(), Room::default());
        let room = rooms.room(name.as_str()).unwrap_or(&empty);
        let mut view = room.view(Some(name.as_str()));
        view.sale = rooms.sale(name.as_str()).map(|room| room.sale.view());
        Ok((json!(view).to_string(), room.head.bytes))
    }

    /// Up to `limit` rooms, and 1,000 at most, whose names follow `after`.
    ///
    /// # Errors
    /// No origin with a quorum answers.
    #[doc(hidden)]
    pub async fn list(&self, after: &str, limit: usize) -> Result<Vec<Summary>, String> {
        match self.committer {
            Some(_) => self.list_here(after, limit).await,
            None => ask(&*self.node, None, &Call::List { after: after.to_owned(), limit }).await,
        }
    }

    pub(super) async fn list_here(
        &self,
        after: &str,
        limit: usize,
    ) -> Result<Vec<Summary>, String> {
        self.node.catch_up().await?;
        let rooms = self.committer()?.replica.rooms();
        let summary = |(name, room): (&String, &Room)| Summary {
            room: name.clone(),
            seq: room.head.seq,
            bytes: room.head.bytes,
            lots: room.lots.len() + rooms.sale(name).map_or(0, |room| room.sale.lots().len()),
            open_lots: rooms.open_lots(name).count(),
        };
        Ok(rooms.after(after).take(limit.min(LIST_MAX)).map(summary).collect())
    }

    /// Some of a room's log from `offset`, at least a byte, from any origin that has it. Its chain is
    /// not checked.
    ///
    /// # Errors
    /// None has.
    pub async fn read_log(&self, room: &str, offset: u64) -> Result<Vec<u8>, String> {
        let mut read = self.read_whole_copy(room.to_owned(), offset).await;
        let call = Call::ReadLog { room: room.to_owned(), offset };
        for origin in self.node.origins().into_iter().filter(|origin| *origin != self.node.id()) {
            if read.is_err() {
                read = ask(&*self.node, Some(origin), &call).await;
            }
        }
        read
    }

    /// Reads a room's whole log as it is now, checked against its chain.
    ///
    /// # Errors
    /// No origin with a quorum answers, or none has the log.
    #[doc(hidden)]
    pub async fn export_log(&self, room: &StreamName) -> Result<LogReader, String> {
        let (state, bytes) = self.describe_without_catalogue(room).await?;
        if let Some(committer) = &self.committer
            && let Some(lost @ Defect::Lost(..)) =
                committer.replica.state().logs.defects.get(room.as_str())
        {
            return Err(describe(room.as_str(), lost));
        }
        let end = state["seq"].as_u64().zip(state["hash"].as_str().and_then(Hash::parse));
        let (seq, hash) = end.ok_or("the origin's description of the room has no head")?;
        Ok(self.log_until(room.as_str(), Head { seq, hash, bytes }))
    }

    /// Reads a room's log up to `head`, checked against its chain.
    #[doc(hidden)]
    #[must_use]
    pub fn log_until(&self, room: &str, head: Head) -> LogReader {
        let replica = self.committer.as_ref().map(|committer| &committer.replica);
        LogReader::new(&self.node, replica, room, (Head::default(), head))
    }

    /// On an origin: all rooms as they are now.
    ///
    /// # Errors
    /// There is no quorum, or this is a relay.
    #[doc(hidden)]
    pub async fn export(&self) -> Result<Export, String> {
        let replica = &self.committer()?.replica;
        self.node.catch_up().await?;
        Ok(Export::of(replica.rooms().clone()))
    }

    /// On an origin: whether the room that `exported` has under this name was deleted since.
    #[doc(hidden)]
    #[must_use]
    pub fn was_deleted(&self, room: &str, exported: &Export) -> bool {
        self.committer.as_ref().is_some_and(|committer| {
            let rooms = committer.replica.rooms();
            rooms.room(room).is_none() || rooms.deleted_at(room) > Some(exported.time())
        })
    }

    /// Deletes a room that has no open lot, with its log, on every origin. Without `force`, every
    /// receiver must have the room's closings.
    ///
    /// # Errors
    /// There is no such room, it is in use, or the outcome is unknown.
    pub async fn delete_room(&self, room: &StreamName, force: bool) -> Result<(), Refused> {
        match self.committer {
            Some(_) => self.delete_here(room, force).await,
            None => {
                let call = Call::Delete { room: room.clone(), force };
                ask(&*self.node, None, &call).await.map_err(Refused::unavailable)?
            }
        }
    }

    pub(super) async fn delete_here(&self, room: &StreamName, force: bool) -> Result<(), Refused> {
        let (committer, room) = (self.committer().map_err(Refused::unavailable)?, room.as_str());
        self.node.catch_up().await.map_err(Refused::unavailable)?;
        let (head, earlier_deletion) = deletable(committer, room)?;
        if !force {
            await_reports(committer, room).await?;
        }
        if !committer.may_use_notes().await {
            let detail = "rooms can be deleted once every origin is up and runs this version";
            return Err(Refused::new("too-old", detail));
        }
        let note = Note::Delete { room: room.to_owned(), head };
        committer.commit(Vec::new(), vec![note]).await.map_err(Refused::unavailable)?;
        self.node.catch_up().await.map_err(Refused::unavailable)?;
        let rooms = committer.replica.rooms();
        match rooms.room(room).is_none() || rooms.deleted_at(room) > earlier_deletion {
            true => Ok(()),
            false => Err(Refused::new("in-use", "the room has changed meanwhile, so it stays")),
        }
    }
}

/// The end of the room's log, and when an earlier room of its name was deleted.
fn deletable(committer: &Committer, name: &str) -> Result<(Head, Option<u64>), Refused> {
    let rooms = committer.replica.rooms();
    let room =
        rooms.room(name).ok_or_else(|| Refused::new("not-found", "there is no such room"))?;
    let open = rooms.open_lots(name).next();
    match open {
        Some(lot) => Err(Refused::new("in-use", format!("the lot {lot} is open: close it first"))),
        None => Ok((room.head, rooms.deleted_at(name))),
    }
}

async fn await_reports(committer: &Committer, room: &str) -> Result<(), Refused> {
    let (mut changes, members) = (committer.replica.changes.subscribe(), committer.node.members());
    let is_reported = || {
        let rooms = committer.replica.rooms();
        rooms.receivers().is_none_or(|receivers| !receivers.await_news_of(room, &members))
    };
    let reported = async { while !is_reported() && changes.changed().await.is_ok() {} };
    tokio::time::timeout(REPORT_WAIT, reported).await.map_err(|_| {
        let detail = "a webhook has not received a lot.closed of this room yet: wait for it, or \
                      add ?force=1 to go without";
        Refused::new("in-use", detail)
    })
}
