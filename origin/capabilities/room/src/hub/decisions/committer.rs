//! On an origin: commits operations and notes, unless their entries could not be kept.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_media::StreamName;
use headwater_sale::{Command, Outbid, to_json};

use super::{Decided, decide_admitted, older};
use crate::Replica;
use crate::hub::logs::Health;
use crate::hub::{Failure, Node, count_refusal};
use crate::message::Refused;
use crate::replica::{Defect, Supplement};
use crate::rules::{Action, Applied, Batch, Note, Operation, Receipt, SaleRequest};
use crate::secret::Secret;
use crate::signature::{Signed, Signer};

const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);

/// An origin's way into the replicated state.
pub(crate) struct Committer {
    pub(crate) node: Arc<dyn Node>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) health: Health,
    has_caught_up: AtomicBool,
    signer: OnceLock<Option<Signer>>,
}

/// A committed batch.
pub(crate) struct Committed {
    pub(crate) receipts: Vec<Signed>,
    /// The time that it got; `None` if it went without its notes.
    pub(crate) time: Option<u64>,
}

impl Committer {
    pub(crate) fn new(node: &Arc<dyn Node>, replica: &Arc<Replica>) -> Self {
        Self {
            node: Arc::clone(node),
            replica: Arc::clone(replica),
            health: Health::new(node, replica),
            has_caught_up: AtomicBool::new(false),
            signer: OnceLock::new(),
        }
    }

    /// Waits until the replica has all that was committed.
    pub(crate) async fn catch_up(&self) -> Result<(), Failure> {
        self.node.catch_up().await.map_err(Failure::Node)
    }

    /// Whether the replica has been up to date since this node started.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Relaxed)
    }

    pub(crate) async fn catch_up_once(&self) {
        while self.node.catch_up().await.is_err() {
            tokio::time::sleep(CATCH_UP_INTERVAL).await;
        }
        self.has_caught_up.store(true, Ordering::Relaxed);
    }

    fn signer(&self) -> Option<&Signer> {
        self.signer.get_or_init(|| Signer::new(&self.node.receipt_seed()?)).as_ref()
    }

    pub(crate) fn key_set(&self) -> Result<String, Failure> {
        Ok(self.signer().ok_or(Failure::NoKey)?.key_set().to_string())
    }

    pub(super) fn sign(&self, room: &str, signed: &mut Signed) {
        if let Ok((seq, hash)) = signed.receipt.outcome
            && (seq, hash) != Receipt::UNLOGGED
            && let Some(signer) = self.signer()
        {
            signed.signature = Some(signer.sign(room, seq, hash));
        }
    }

    /// Commits what it can of a batch. The receipts are not signed yet.
    pub(crate) async fn decide(&self, batch: Vec<Operation>) -> Result<Vec<Decided>, Failure> {
        let has_sale_action = batch.iter().any(|operation| operation.action.of_sale().is_some());
        let has_older_origins = has_sale_action && !self.may_use_notes().await;
        let prepare = if has_older_origins { older::for_origins } else { with_secret };
        let lacks_newest_rules = batch.iter().any(Operation::needs_newest_rules)
            && (has_older_origins || !self.may_begin_newest_rules().await);
        let check = |operation: Operation| match lacks_newest_rules {
            true => older::without_newest_rules(operation),
            false => Ok(operation),
        };
        let admitted = self.admit(batch).into_iter();
        let batch = admitted.map(|admitted| prepare(check(admitted?)?)).collect();
        let commit = |admitted| async {
            let committed = self.commit(admitted, Vec::new()).await?;
            Ok(committed.receipts.into_iter().map(Ok).collect())
        };
        decide_admitted(batch, commit).await
    }

    /// Refuses the operations that cannot be taken now. Closings always can: they are few, and a room
    /// must be closed before it is deleted.
    fn admit(&self, batch: Vec<Operation>) -> Vec<Result<Operation, Refused>> {
        let is_backlogged = self.health.is_backlogged() || self.health.is_cluster_backlogged();
        let limits = self.node.limits();
        let state = self.replica.state();
        let admit = |operation: Operation| {
            if operation.action.is_closing() {
                return Ok(operation);
            }
            if let Some(Defect::Lost(..)) = state.logs.defects.get(&operation.room) {
                return Err(Refused::unavailable(Failure::LogLost));
            }
            if is_backlogged {
                count_refusal("unwritten");
                return Err(Refused::unavailable(Failure::Backlogged));
            }
            let lists_lots = operation.action.of_sale().is_some_and(|it| it.request.lists_lots());
            if lists_lots {
                let admitted = limits.admit_catalogue(state.rooms.catalogue_bytes());
                admitted.inspect_err(|_| count_refusal("catalogues"))?;
            }
            Ok(operation)
        };
        batch.into_iter().map(admit).collect()
    }

    /// Commits a batch. Its notes are left out while some origin may not know them. A batch that nobody
    /// asked for is never the first with notes, since that ends the way back to an older release.
    pub(crate) async fn commit(
        &self,
        operations: Vec<Operation>,
        mut notes: Vec<Note>,
    ) -> Result<Committed, Failure> {
        let is_request = |note: &Note| matches!(note, Note::Delete { .. } | Note::Counting { .. });
        let is_asked_for = !operations.is_empty() || notes.iter().any(is_request);
        let has_notes = self.has_used_notes() || is_asked_for && self.may_use_notes().await;
        // First, so that it covers the closings of this very batch.
        notes.splice(..0, self.registration());
        let has_newest_rules = has_notes && self.may_use_newest_rules(&operations).await;
        let batch = Batch { operations, notes: has_notes.then_some(notes), has_newest_rules };
        let answer = self.node.commit(batch.encode()?).await.map_err(Failure::Node)?;
        let (applied, rest) = postcard::take_from_bytes::<Applied>(&answer)?;
        metrics::counter!("headwater_room_batches_total").increment(1);
        if !has_notes || self.node.closing_receivers().is_none() {
            self.report_once(&applied.closed);
        }
        let mut receipts: Vec<_> = applied.receipts.into_iter().map(Signed::bare).collect();
        if !has_notes {
            return Ok(Committed { receipts, time: None });
        }
        let (Supplement { time, privates }, rest) = postcard::take_from_bytes(rest)?;
        if !rest.is_empty() {
            self.report_outbid(postcard::from_bytes(rest)?);
        }
        for (signed, private) in receipts.iter_mut().zip(privates) {
            signed.private = private;
        }
        Ok(Committed { receipts, time: Some(time) })
    }

    /// Reports closings, each with its room, where nothing sends them again from the log.
    fn report_once(&self, closed: &[(String, String)]) {
        for (room, entry) in closed {
            if let Ok(room) = StreamName::parse(room) {
                self.node.lot_closed(&room, entry);
            }
        }
    }

    /// Nothing sends these again: a later bid soon outdates them.
    fn report_outbid(&self, all: Vec<(String, Outbid)>) {
        for (room, outbid) in all {
            if let Ok(room) = StreamName::parse(&room) {
                self.node.bidder_outbid(&room, &|| to_json(&outbid));
            }
        }
    }

    pub(crate) async fn may_use_notes(&self) -> bool {
        self.has_used_notes() || self.node.all_origins_are_current().await
    }

    fn has_used_notes(&self) -> bool {
        self.replica.rooms().extension().is_some()
    }

    /// A cluster begins to use them with a change by an operator or a clerk, never by its upgrade alone.
    async fn may_use_newest_rules(&self, operations: &[Operation]) -> bool {
        let has_used_them = self.replica.rooms().has_newest_rules;
        let is_change =
            |operation: &Operation| operation.subject.is_empty() || operation.needs_newest_rules();
        has_used_them || operations.iter().any(is_change) && self.node.require_newest_rules().await
    }

    async fn may_begin_newest_rules(&self) -> bool {
        let has_used_them = self.replica.rooms().has_newest_rules;
        has_used_them || self.node.require_newest_rules().await
    }

    /// The note that registers this origin's receivers, if the state has others for it.
    pub(crate) fn registration(&self) -> Option<Note> {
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

/// Gives a sale's terms the secret for their room, which no relay may choose or see.
fn with_secret(mut operation: Operation) -> Result<Operation, Refused> {
    if let Action::Sale(action) = &mut operation.action {
        action.secret = None;
        if let SaleRequest::Command(Command::Terms(_)) = action.request {
            let secret = Secret::random().ok_or(Failure::NoRandomNumbers);
            action.secret = Some(secret.map_err(Refused::unavailable)?);
        }
    }
    Ok(operation)
}
