//! Commits operations and notes, unless their entries could not be kept.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

use super::calls::{Call, NOT_UNDERSTOOD, ask};
use super::storage::Trouble;
use super::{Hub, Node, count_refusal};
use crate::Replica;
use crate::message::Refused;
use crate::replica::Defect;
use crate::rules::sale::Command;
use crate::rules::{Action, Applied, Batch, Note, Operation, Receipt, Refusal, Request};
use crate::secret::Secret;
use crate::signature::Signer;

const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);

/// A receipt with what proves it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Signed {
    pub(crate) receipt: Receipt,
    /// `None` for a refusal, and from an older origin.
    pub(crate) signature: Option<String>,
    /// The JSON of its entry's `private`.
    pub(crate) private: Option<String>,
}

impl Signed {
    fn bare(receipt: Receipt) -> Self {
        Self { receipt, signature: None, private: None }
    }

    /// The members of its answer.
    pub(super) fn describe(self, room: &StreamName) -> Value {
        let mut answer = self.receipt.describe();
        if let Some(signature) = self.signature {
            (answer["room"], answer["signature"]) = (room.as_str().into(), signature.into());
        }
        if let Some(private) = self.private.and_then(|text| serde_json::from_str(&text).ok()) {
            answer["private"] = private;
        }
        answer
    }
}

/// An operation's receipt, or why it was not committed.
pub(super) type Decided = Result<Signed, Refused>;

impl Hub {
    /// Has an operation decided, and its receipt signed.
    pub(super) async fn submit(&self, operation: Operation) -> Decided {
        let room = operation.room.clone();
        let mut signed = self.operations.push(operation).await??;
        // Here, so that the next batch does not wait for it.
        self.committer.iter().for_each(|committer| committer.sign(&room, &mut signed));
        Ok(signed)
    }

    /// The JWK set with which receipts are checked.
    pub(crate) async fn key_set(&self) -> Result<String, String> {
        match &self.committer {
            Some(committer) => committer.key_set(),
            None => ask(&*self.node, None, &Call::Keys).await,
        }
    }
}

/// An operation as older origins know it.
fn for_older_origins(operation: Operation) -> Result<Operation, Refused> {
    let too_old =
        || Refused::new("too-old", "a sale needs every origin up and running this version");
    match operation.action {
        Action::Sale(_) => operation.as_plain().ok_or_else(too_old),
        _ => Ok(operation),
    }
}

/// Gives a sale's terms the secret for their room, which no relay may choose or see.
fn with_secret(mut operation: Operation) -> Result<Operation, Refused> {
    if let Action::Sale(action) = &mut operation.action {
        let has_terms = matches!(action.request, Request::Command(Command::Terms(_)));
        let random = || Secret::random().ok_or_else(|| Refused::unavailable("no random numbers"));
        action.secret = has_terms.then(random).transpose()?;
    }
    Ok(operation)
}

/// Has those of a batch decided that are not refused already.
async fn decide_admitted<F: Future<Output = Result<Vec<Signed>, String>>>(
    batch: Vec<Result<Operation, Refused>>,
    commit: impl FnOnce(Vec<Operation>) -> F,
) -> Result<Vec<Decided>, String> {
    let mut admitted = Vec::new();
    let refusals: Vec<_> =
        batch.into_iter().map(|one| one.map(|operation| admitted.push(operation))).collect();
    let receipts = if admitted.is_empty() { Vec::new() } else { commit(admitted).await? };
    let mut receipts = receipts.into_iter();
    let mut next = |()| receipts.next().ok_or_else(|| Refused::unavailable("there is no receipt"));
    Ok(refusals.into_iter().map(|refusal| refusal.and_then(&mut next)).collect())
}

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
            let commit = |admitted| async {
                let receipts: Vec<Receipt> = ask(&*node, None, &Call::Commit(admitted)).await?;
                Ok(receipts.into_iter().map(Signed::bare).collect())
            };
            decide_admitted(batch.into_iter().map(for_older_origins).collect(), commit).await
        }
        decided => decided,
    }
}

/// An origin's way into the replicated state.
pub(super) struct Committer {
    pub(super) node: Arc<dyn Node>,
    pub(super) replica: Arc<Replica>,
    has_caught_up: AtomicBool,
    signer: OnceLock<Option<Signer>>,
    /// What the other origins last reported, and when.
    pub(super) troubles: Mutex<HashMap<u64, (Instant, Trouble)>>,
}

/// A committed batch.
pub(super) struct Committed {
    pub(super) receipts: Vec<Signed>,
    /// The time that it got; `None` if it went without its notes.
    pub(super) time: Option<u64>,
}

impl Committer {
    pub(super) fn new(node: Arc<dyn Node>, replica: Arc<Replica>) -> Self {
        Self {
            node,
            replica,
            has_caught_up: AtomicBool::new(false),
            signer: OnceLock::new(),
            troubles: Mutex::default(),
        }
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

    fn signer(&self) -> Option<&Signer> {
        self.signer.get_or_init(|| Signer::new(&self.node.receipt_seed()?)).as_ref()
    }

    pub(super) fn key_set(&self) -> Result<String, String> {
        Ok(self.signer().ok_or("this origin has no key for receipts")?.key_set().to_string())
    }

    fn sign(&self, room: &str, signed: &mut Signed) {
        let entry = signed.receipt.outcome.ok().zip(self.signer());
        signed.signature = entry.map(|((seq, hash), signer)| signer.sign(room, seq, hash));
    }

    async fn decide(&self, batch: Vec<Operation>) -> Result<Vec<Decided>, String> {
        let is_for_sale = |operation: &Operation| matches!(operation.action, Action::Sale(_));
        let has_older = batch.iter().any(is_for_sale) && !self.may_use_notes().await;
        let prepare = if has_older { for_older_origins } else { with_secret };
        let batch = self.admit(batch).into_iter().map(|one| one.and_then(prepare)).collect();
        let commit = |admitted| async { Ok(self.commit(admitted, Vec::new()).await?.receipts) };
        decide_admitted(batch, commit).await
    }

    /// For a relay, which has no key.
    pub(super) async fn decide_and_sign(
        &self,
        batch: Vec<Operation>,
    ) -> Result<Vec<Decided>, String> {
        let rooms: Vec<_> = batch.iter().map(|operation| operation.room.clone()).collect();
        let mut decided = self.decide(batch).await?;
        for (room, one) in rooms.iter().zip(&mut decided) {
            one.iter_mut().for_each(|signed| self.sign(room, signed));
        }
        Ok(decided)
    }

    /// For an older relay, which takes only receipts. A repeat gets those that are withheld here.
    /// It knows neither paddles nor limits, so it cannot bid in a sale.
    pub(super) async fn decide_all(&self, batch: Vec<Operation>) -> Result<Vec<Receipt>, String> {
        let is_for_sale = |Operation { room, action, .. }: &Operation| {
            let rooms = self.replica.rooms();
            matches!(action, Action::Bid { lot, .. } | Action::CloseLot { lot } | Action::PutLot { lot, .. }
                if rooms.sale(room).is_some() && !rooms.has_plain_lot(room, lot))
        };
        let (refused, batch): (Vec<_>, Vec<_>) = batch.into_iter().partition(is_for_sale);
        let decided = self.decide(batch).await?;
        if !refused.is_empty() {
            return Err("this relay is too old for a sale: upgrade it, or use another node".into());
        }
        let receipt = |one: Decided| match one.map_err(|refused| refused.detail)?.receipt {
            Receipt { outcome: Err(Refusal::Sale(refusal)), .. } => Err(refusal.to_string()),
            receipt => Ok(receipt),
        };
        decided.into_iter().map(receipt).collect()
    }

    /// Refuses the operations that cannot be taken now. Closings always can: they are few, and a room
    /// must be closed before it is deleted.
    fn admit(&self, batch: Vec<Operation>) -> Vec<Result<Operation, Refused>> {
        let is_backlogged = self.is_backlogged() || self.is_cluster_backlogged();
        let state = self.replica.state();
        let admit = |operation: Operation| {
            let cause = match (&operation.action, state.logs.defects.get(&operation.room)) {
                (Action::CloseLot { .. } | Action::ClosePoll { .. }, _) => return Ok(operation),
                (Action::Sale(action), _) if action.closes_a_lot() => return Ok(operation),
                (_, Some(Defect::Lost(..))) => "no origin that is up has this room's whole log",
                _ if is_backlogged => {
                    count_refusal("unwritten");
                    "the rooms' logs cannot be written"
                }
                _ => return Ok(operation),
            };
            Err(Refused::unavailable(format!("{cause}; see `headwater cluster status`")))
        };
        batch.into_iter().map(admit).collect()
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
        let more = has_notes.then(|| postcard::from_bytes::<(u64, Vec<Option<String>>)>(rest));
        let (time, privates) = more.transpose().map_err(|error| error.to_string())?.unzip();
        let mut privates = privates.into_iter().flatten();
        let signed =
            |receipt| Signed { private: privates.next().flatten(), ..Signed::bare(receipt) };
        Ok(Committed { receipts: applied.receipts.into_iter().map(signed).collect(), time })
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
