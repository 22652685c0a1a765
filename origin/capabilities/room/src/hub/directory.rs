//! Describes, lists and deletes the replicated rooms, here or at an origin.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::StreamName;
use headwater_sale::to_json;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::calls::{Call, ask};
use super::decisions::Committer;
use super::{Failure, Node};
use crate::entry::{Hash, Head};
use crate::message::{Denial, Refused};
use crate::rules::{Note, Room, RoomView};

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

/// A room without its sale's lots, which may not fit into one of the cluster's messages.
pub(super) struct Description {
    /// A [`RoomView`] as an origin has written it, which may run a newer release.
    pub(super) state: Value,
    pub(super) log_bytes: u64,
}

impl Description {
    pub(super) fn head(&self) -> Option<Head> {
        let seq = self.state["seq"].as_u64()?;
        let hash = Hash::parse(self.state["hash"].as_str()?)?;
        Some(Head { seq, hash, bytes: self.log_bytes })
    }
}

pub(crate) struct Directory {
    node: Arc<dyn Node>,
    /// `None` on a relay.
    committer: Option<Arc<Committer>>,
}

impl Directory {
    pub(super) fn new(node: &Arc<dyn Node>, committer: Option<&Arc<Committer>>) -> Self {
        Self { node: Arc::clone(node), committer: committer.cloned() }
    }

    /// This origin, once it has all that was committed.
    async fn caught_up(&self) -> Result<&Committer, Failure> {
        let committer = self.committer.as_ref().ok_or(Failure::IsRelay)?;
        committer.catch_up().await?;
        Ok(committer)
    }

    pub(super) async fn describe(&self, room: &StreamName) -> Result<Description, Failure> {
        let (text, log_bytes): (String, u64) = match self.committer {
            Some(_) => self.describe_here(room).await?,
            None => ask(&*self.node, None, &Call::Describe(room.clone())).await?,
        };
        Ok(Description { state: serde_json::from_str(&text)?, log_bytes })
    }

    /// The room's JSON, and the size of its log.
    pub(super) async fn describe_here(&self, name: &StreamName) -> Result<(String, u64), Failure> {
        let rooms = self.caught_up().await?.replica.rooms();
        let empty = Room::default();
        let room = rooms.room(name.as_str()).unwrap_or(&empty);
        let mut view = RoomView::of(room);
        view.room = Some(name.as_str());
        view.mark_counted(|poll| rooms.counted_poll(name.as_str(), poll).is_some());
        view.sale = rooms.sale(name.as_str()).map(|room| room.sale.view());
        Ok((to_json(&view).to_string(), room.head.bytes))
    }

    /// Up to `limit` rooms, and 1,000 at most, whose names follow `after`.
    pub(crate) async fn list(&self, after: &str, limit: usize) -> Result<Vec<Summary>, Failure> {
        match self.committer {
            Some(_) => self.list_here(after, limit).await,
            None => ask(&*self.node, None, &Call::List { after: after.to_owned(), limit }).await,
        }
    }

    pub(super) async fn list_here(
        &self,
        after: &str,
        limit: usize,
    ) -> Result<Vec<Summary>, Failure> {
        let rooms = self.caught_up().await?.replica.rooms();
        let summary = |(name, room): (&String, &Room)| Summary {
            room: name.clone(),
            seq: room.head.seq,
            bytes: room.head.bytes,
            lots: room.lots.len() + rooms.sale(name).map_or(0, |room| room.sale.lots().len()),
            open_lots: rooms.open_lots(name).count(),
        };
        Ok(rooms.after(after).take(limit.min(LIST_MAX)).map(summary).collect())
    }

    pub(super) async fn delete(&self, room: &StreamName, force: bool) -> Result<(), Refused> {
        if self.committer.is_some() {
            return self.delete_here(room, force).await;
        }
        let call = Call::Delete { room: room.clone(), force };
        ask(&*self.node, None, &call).await.map_err(Refused::unavailable)?
    }

    pub(super) async fn delete_here(&self, room: &StreamName, force: bool) -> Result<(), Refused> {
        let room = room.as_str();
        let committer = self.caught_up().await.map_err(Refused::unavailable)?;
        let (head, earlier_deletion) = deletable(committer, room)?;
        if !force {
            await_reports(committer, room).await?;
        }
        if !committer.may_use_notes().await {
            return Err(Denial::TooOldForDeletion.into());
        }
        let note = Note::Delete { room: room.to_owned(), head };
        committer.commit(Vec::new(), vec![note]).await.map_err(Refused::unavailable)?;
        committer.catch_up().await.map_err(Refused::unavailable)?;
        let rooms = committer.replica.rooms();
        let is_deleted = rooms.room(room).is_none() || rooms.deleted_at(room) > earlier_deletion;
        if is_deleted { Ok(()) } else { Err(Denial::RoomChanged.into()) }
    }
}

/// The end of the room's log, and when an earlier room of its name was deleted.
fn deletable(committer: &Committer, name: &str) -> Result<(Head, Option<u64>), Denial> {
    let rooms = committer.replica.rooms();
    let room = rooms.room(name).ok_or(Denial::NoSuchRoom)?;
    if let Some(lot) = rooms.open_lots(name).next() {
        return Err(Denial::LotOpen(lot.clone()));
    }
    Ok((room.head, rooms.deleted_at(name)))
}

async fn await_reports(committer: &Committer, room: &str) -> Result<(), Denial> {
    let mut changes = committer.replica.changes.subscribe();
    let members = committer.node.members();
    let is_reported = || {
        let rooms = committer.replica.rooms();
        rooms.receivers().is_none_or(|receivers| !receivers.await_news_of(room, &members))
    };
    let reported = async { while !is_reported() && changes.changed().await.is_ok() {} };
    tokio::time::timeout(REPORT_WAIT, reported).await.map_err(|_| Denial::ClosingUnreported)
}
