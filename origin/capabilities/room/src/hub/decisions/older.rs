//! Decides operations together with nodes of a release that knows no sales and no signatures.

use super::{Committer, Decided, commit_admitted};
use crate::hub::calls::{Call, ask};
use crate::hub::{Failure, Node};
use crate::message::{Denial, Refused};
use crate::rules::{Action, Operation, Receipt, Refusal};
use crate::signature::Signed;

/// An operation as older origins know it.
pub(super) fn for_origins(operation: Operation) -> Result<Operation, Refused> {
    match operation.action {
        Action::Sale(_) => Ok(operation.as_plain().ok_or(Denial::TooOldForSale)?),
        _ => Ok(operation),
    }
}

/// On a relay that an older origin feeds.
pub(super) async fn decide_at_origin(
    node: &dyn Node,
    batch: Vec<Operation>,
) -> Result<Vec<Decided>, Failure> {
    let commit = |admitted| async {
        let receipts: Vec<Receipt> = ask(node, None, &Call::Commit(admitted)).await?;
        Ok(receipts.into_iter().map(Signed::bare).collect())
    };
    commit_admitted(batch.into_iter().map(for_origins).collect(), commit).await
}

/// For an older relay, which takes only receipts. A repeat gets those that are withheld here.
/// It knows neither paddles nor limits, so it cannot bid in a sale.
pub(crate) async fn decide_for_relay(
    committer: &Committer,
    batch: Vec<Operation>,
) -> Result<Vec<Receipt>, Failure> {
    let is_for_sale = |operation: &Operation| committer.replica.rooms().is_for_sale_lot(operation);
    let (refused, batch): (Vec<_>, Vec<_>) = batch.into_iter().partition(is_for_sale);
    let decided = committer.decide(batch).await?;
    if !refused.is_empty() {
        return Err(Failure::OlderRelay);
    }
    let receipt = |decided: Decided| match decided.map_err(Failure::Refused)?.receipt {
        Receipt { outcome: Err(refusal @ Refusal::Sale(_)), .. } => {
            Err(Failure::Refused(refusal.into()))
        }
        receipt => Ok(receipt),
    };
    decided.into_iter().map(receipt).collect()
}
