//! Decides operations together with nodes of older releases: one knows no sales and no signatures,
//! and the next only the first rules of a sale.

use super::{Committer, Decided, decide_admitted};
use crate::hub::calls::{Call, ask};
use crate::hub::{Failure, Node};
use crate::message::{Denial, Refused};
use crate::rules::{Action, Limit, Operation, Receipt, Refusal};
use crate::signature::Signed;

/// An operation as older origins know it.
pub(super) fn for_origins(operation: Operation) -> Result<Operation, Refused> {
    match operation.action {
        Action::Sale(_) => Ok(operation.as_plain().ok_or(Denial::TooOldForSale)?),
        _ => Ok(operation),
    }
}

/// Refuses an operation that origins with only the first rules cannot read.
pub(super) fn without_newest_rules(operation: Operation) -> Result<Operation, Refused> {
    if operation.needs_newest_rules() {
        Err(Denial::TooOldForRequest.into())
    } else {
        Ok(operation)
    }
}

/// Puts a refusal into words if an older relay could not read its receipt, or none could explain it.
pub(super) fn for_any_relay(decided: Decided) -> Decided {
    let signed = decided?;
    match signed.receipt.outcome {
        Err(refusal @ Refusal::Sale(why)) if why.is_of_newest_rules() => Err(refusal.into()),
        Err(Refusal::Full) if signed.limit == Some(Limit::Rooms) => {
            signed.outcome().map(|_| signed)
        }
        _ => Ok(signed),
    }
}

/// On a relay whose origin has not understood a batch.
pub(super) async fn decide_at_origin(
    node: &dyn Node,
    batch: Vec<Operation>,
) -> Result<Vec<Decided>, Failure> {
    if !batch.iter().any(Operation::needs_newest_rules) {
        return decide_without_sales(node, batch).await;
    }
    let decide = |admitted: Vec<Operation>| async {
        match ask(node, None, &Call::Decide(admitted.clone())).await {
            Err(Failure::NotUnderstood) => decide_without_sales(node, admitted).await,
            decided => decided,
        }
    };
    decide_admitted(batch.into_iter().map(without_newest_rules).collect(), decide).await
}

async fn decide_without_sales(
    node: &dyn Node,
    batch: Vec<Operation>,
) -> Result<Vec<Decided>, Failure> {
    let commit = |admitted| async {
        let receipts: Vec<Receipt> = ask(node, None, &Call::Commit(admitted)).await?;
        Ok(receipts.into_iter().map(Signed::bare).map(Ok).collect())
    };
    decide_admitted(batch.into_iter().map(for_origins).collect(), commit).await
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
