//! Has operations decided by the cluster: bids, votes and the operator's changes.

mod committer;
pub(super) mod older;
pub(super) mod timekeeper;

use std::sync::Arc;

use futures_util::future::join_all;
use headwater_media::StreamName;
use tokio::sync::{Mutex, MutexGuard};

pub(super) use self::committer::Committer;
use super::batcher::{Batcher, Lane, size_of};
use super::calls::{Call, ask};
use super::polls::Polls;
use super::{Failure, Node};
use crate::entry::Hash;
use crate::message::Refused;
use crate::rules::{Action, Limit, Operation};
use crate::signature::Signed;

/// An operation's receipt, or why it was not committed.
pub(crate) type Decided = Result<Signed, Refused>;

pub(crate) fn random_id() -> Result<String, Refused> {
    headwater_access::signing::random_text(12).map_err(Refused::unavailable)
}

/// Operations in one entry of the Raft log: a few milliseconds of each origin's CPU.
const BATCH_MAX: usize = 256;
const BIDS: Lane = Lane::prompt(BATCH_MAX);
/// Each origin has one such batch in the log at a time, so a bid waits for few votes.
const VOTES_AT_ORIGIN: Lane = Lane { calls_max: 1, shed_after: VOTES_AT_RELAY.shed_after, ..BIDS };
const VOTES_AT_RELAY: Lane = Lane::for_crowds(4 * BATCH_MAX);

/// A node's way to the cluster's log. An origin's is also that of its relays.
pub(crate) struct Decisions {
    node: Arc<dyn Node>,
    /// `None` on a relay.
    committer: Option<Arc<Committer>>,
    polls: Arc<Polls>,
    /// Also for the operator's changes.
    bids: Batcher<Operation, Decided>,
    /// For all operations that can wait.
    votes: Batcher<Operation, Decided>,
    large_operations: Mutex<()>,
}

impl Decisions {
    pub(super) fn new(
        node: &Arc<dyn Node>,
        committer: Option<&Arc<Committer>>,
        polls: &Arc<Polls>,
    ) -> Self {
        let start = |lane| {
            let (node, committer) = (Arc::clone(node), committer.cloned());
            Batcher::start(lane, move |batch| decide(Arc::clone(&node), committer.clone(), batch))
        };
        Self {
            node: Arc::clone(node),
            committer: committer.cloned(),
            polls: Arc::clone(polls),
            bids: start(BIDS),
            votes: start(if committer.is_some() { VOTES_AT_ORIGIN } else { VOTES_AT_RELAY }),
            large_operations: Mutex::default(),
        }
    }

    /// Has an operation decided, and returns its signed receipt.
    pub(super) async fn submit(&self, operation: Operation) -> Decided {
        let room = operation.room.clone();
        let limit = Limit::of(&operation.action);
        let mut signed = match Box::pin(self.polls.decide(&operation)).await {
            Some(decided) => decided?,
            None => {
                let lane = if operation.can_wait() { &self.votes } else { &self.bids };
                let bytes = size_of(&operation);
                lane.push(&room, operation, bytes).await.map_err(Refused::unavailable)??
            }
        };
        signed.limit = Some(limit);
        // Here, so that the next batch does not wait for it.
        if let Some(committer) = &self.committer {
            committer.sign(&room, &mut signed);
            if signed.is_at_limit() && committer.replica.rooms().room(room.as_str()).is_none() {
                signed.limit = Some(Limit::Rooms);
            }
        }
        Ok(signed)
    }

    /// Decides a relay's batch together with the operations of all others.
    pub(super) async fn decide_for_relay(
        &self,
        batch: Vec<Operation>,
    ) -> Result<Vec<Decided>, Failure> {
        self.committer.as_ref().ok_or(Failure::IsRelay)?;
        // They are first polled, and so queued, in their order.
        let all = join_all(batch.into_iter().map(|operation| self.submit(operation))).await;
        Ok(all.into_iter().map(older::for_any_relay).collect())
    }

    /// Commits one of the operator's actions. With a `key`, a repeat of it acts once.
    pub(crate) async fn perform_once(
        &self,
        room: &StreamName,
        key: Option<&str>,
        action: Action,
    ) -> Decided {
        let asked = Hash::of(&postcard::to_vec(&action).map_err(Refused::unavailable)?);
        let id = key.map_or_else(random_id, |key| Ok(format!("{asked}{key}")))?;
        self.submit(Operation { room: room.to_string(), subject: String::new(), id, action }).await
    }

    /// To be held while an operation that may be large is submitted, so that a node sends one at a time.
    pub(super) async fn turn_for_large(&self) -> MutexGuard<'_, ()> {
        self.large_operations.lock().await
    }

    /// The JWK set with which receipts are checked.
    pub(crate) async fn key_set(&self) -> Result<String, Failure> {
        match &self.committer {
            Some(committer) => committer.key_set(),
            None => ask(&*self.node, None, &Call::Keys).await,
        }
    }
}

/// Has a batch decided here, or at the origin that feeds this relay.
async fn decide(
    node: Arc<dyn Node>,
    committer: Option<Arc<Committer>>,
    batch: Vec<Operation>,
) -> Result<Vec<Decided>, Failure> {
    if let Some(committer) = committer {
        return committer.decide(batch).await;
    }
    match ask(&*node, None, &Call::Decide(batch.clone())).await {
        Err(Failure::NotUnderstood) => older::decide_at_origin(&*node, batch).await,
        decided => decided,
    }
}

/// Has those of a batch decided that are not refused already, and answers all in their order.
async fn decide_admitted<F: Future<Output = Result<Vec<Decided>, Failure>>>(
    batch: Vec<Result<Operation, Refused>>,
    commit: impl FnOnce(Vec<Operation>) -> F,
) -> Result<Vec<Decided>, Failure> {
    let mut admitted = Vec::new();
    let mut refusals = Vec::new();
    for operation in batch {
        match operation {
            Ok(operation) => {
                admitted.push(operation);
                refusals.push(None);
            }
            Err(refused) => refusals.push(Some(refused)),
        }
    }
    let receipts = if admitted.is_empty() { Vec::new() } else { commit(admitted).await? };
    let mut receipts = receipts.into_iter();
    let answer = |refusal| match refusal {
        Some(refused) => Err(refused),
        None => receipts.next().unwrap_or_else(|| Err(Refused::unavailable(Failure::NoReceipt))),
    };
    Ok(refusals.into_iter().map(answer).collect())
}
