//! Commits operations and notes, unless their entries could not be kept.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::calls::{Call, NOT_UNDERSTOOD, ask};
use super::storage::Trouble;
use super::{Node, count_refusal};
use crate::Replica;
use crate::message::Refused;
use crate::replica::Defect;
use crate::rules::{Action, Applied, Batch, Note, Operation, Receipt};

const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);

/// An operation's receipt, or why it was not committed.
pub(super) type Decided = Result<Receipt, Refused>;

/// Has a batch decided here, or at the origin that feeds this relay.
pub(super) async fn decide(
    node: Arc<dyn Node>,
    local: Option<Arc<Committer>>,
    batch: Vec<Operation>,
) -> Result<Vec<Decided>, String> {
    if let Some(committer) = local {
        return committer.decide(batch).await;
    }
    match ask(&*node, None, &Call::Decide(batch.clone())).await {
        Err(error) if error == NOT_UNDERSTOOD => {
            let receipts: Vec<Receipt> = ask(&*node, None, &Call::Commit(batch)).await?;
            Ok(receipts.into_iter().map(Ok).collect())
        }
        decided => decided,
    }
}

/// An origin's way into the replicated state.
pub(super) struct Committer {
    pub(super) node: Arc<dyn Node>,
    pub(super) replica: Arc<Replica>,
    has_caught_up: AtomicBool,
    /// What the other origins last reported, and when.
    pub(super) troubles: Mutex<HashMap<u64, (Instant, Trouble)>>,
}

/// A committed batch.
pub(super) struct Committed {
    pub(super) receipts: Vec<Receipt>,
    /// The time that it got; `None` if it went without its notes.
    pub(super) time: Option<u64>,
}

impl Committer {
    pub(super) fn new(node: Arc<dyn Node>, replica: Arc<Replica>) -> Self {
        Self { node, replica, has_caught_up: AtomicBool::new(false), troubles: Mutex::default() }
    }

    /// Whether the replica has been up to date since this node started.
    pub(super) fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Relaxed)
    }

    pub(super) async fn catch_up_once(&self) {
        while self.node.catch_up().await.is_err() {
            tokio::time::sleep(CATCH_UP_INTERVAL).await;
        }
        self.has_caught_up.store(true, Ordering::Relaxed);
    }

    pub(super) async fn decide(&self, batch: Vec<Operation>) -> Result<Vec<Decided>, String> {
        let refusals = self.refusals(&batch);
        let admitted = batch.into_iter().zip(&refusals).filter(|(_, refusal)| refusal.is_none());
        let admitted: Vec<_> = admitted.map(|(operation, _)| operation).collect();
        let mut receipts = match admitted.is_empty() {
            true => Vec::new().into_iter(),
            false => self.commit(admitted, Vec::new()).await?.receipts.into_iter(),
        };
        let decided = |refusal: Option<Refused>| match refusal {
            Some(refusal) => Err(refusal),
            None => receipts.next().ok_or_else(|| Refused::unavailable("there is no receipt")),
        };
        Ok(refusals.into_iter().map(decided).collect())
    }

    /// For an older relay, which takes only receipts. A repeat gets those that are withheld here.
    pub(super) async fn decide_all(&self, batch: Vec<Operation>) -> Result<Vec<Receipt>, String> {
        let decided = self.decide(batch).await?;
        decided.into_iter().collect::<Result<_, _>>().map_err(|refused| refused.detail)
    }

    /// For each operation, why it cannot be taken now. Closings always are: they are few, and a room
    /// must be closed before it is deleted.
    fn refusals(&self, batch: &[Operation]) -> Vec<Option<Refused>> {
        let is_backlogged = self.is_backlogged() || self.is_cluster_backlogged();
        let state = self.replica.state();
        let refusal = |Operation { room, action, .. }: &Operation| {
            let cause = match (action, state.logs.defects.get(room)) {
                (Action::CloseLot { .. } | Action::ClosePoll { .. }, _) => return None,
                (_, Some(Defect::Lost(..))) => "no origin that is up has this room's whole log",
                _ if is_backlogged => {
                    count_refusal("unwritten");
                    "the rooms' logs cannot be written"
                }
                _ => return None,
            };
            Some(Refused::unavailable(format!("{cause}; see `headwater cluster status`")))
        };
        batch.iter().map(refusal).collect()
    }

    /// Commits a batch. Its notes are left out while some origin may not know them.
    pub(super) async fn commit(
        &self,
        operations: Vec<Operation>,
        mut notes: Vec<Note>,
    ) -> Result<Committed, String> {
        let has_notes = self.may_use_notes().await;
        // First, so that it covers the closings of this very batch.
        notes.splice(..0, self.registration());
        let batch = Batch { operations, notes: has_notes.then_some(notes) };
        let answer = self.node.commit(batch.encode().map_err(|error| error.to_string())?).await?;
        let (applied, rest) =
            postcard::take_from_bytes::<Applied>(&answer).map_err(|error| error.to_string())?;
        metrics::counter!("headwater_room_batches_total").increment(1);
        if !has_notes || self.node.closing_receivers().is_none() {
            for (room, entry) in &applied.closed {
                StreamName::parse(room).iter().for_each(|room| self.node.lot_closed(room, entry));
            }
        }
        let time = has_notes.then(|| postcard::from_bytes(rest)).transpose();
        Ok(Committed { receipts: applied.receipts, time: time.map_err(|error| error.to_string())? })
    }

    pub(super) async fn may_use_notes(&self) -> bool {
        let has_used_them = self.replica.rooms().extension().is_some();
        has_used_them || self.node.all_origins_are_current().await
    }

    /// The note that registers this origin's receivers, if the state has others for it.
    pub(super) fn registration(&self) -> Option<Note> {
        let ids = self.node.closing_receivers().filter(|_| self.has_caught_up())?;
        let origin = self.node.id();
        let registered = self.replica.rooms().receivers().map(|receivers| receivers.of(origin));
        (ids != registered.unwrap_or_default()).then(|| Note::Receivers {
            origin,
            ids,
            members: self.node.members(),
        })
    }
}
