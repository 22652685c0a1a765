//! The state that a cluster has from its first batch with notes, and what that changes for plain lots.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::clock::Clock;
use super::room_entry::RoomEntry;
use super::{Action, Lot, LotTerms, Operation, Receivers, Refusal, Room, SaleRefusal};
use crate::entry::Hash;

/// Names of forgotten lots per room. Beyond it the room takes no further lot.
const FORGOTTEN_MAX: usize = 1_000_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extension {
    pub(super) clock: Clock,
    /// By room: hashes of the names of closed lots that it no longer lists.
    forgotten: BTreeMap<String, BTreeSet<u64>>,
    /// When rooms were deleted, for as long as their receipts may be remembered.
    pub(super) deleted: BTreeMap<String, u64>,
    pub(super) receivers: Receivers,
}

/// What a room remembers of a lot that it has forgotten.
fn key(lot: &str) -> u64 {
    Hash::key(&[lot]) as u64
}

impl Extension {
    pub(super) fn has_forgotten(&self, room: &str, lot: &str) -> bool {
        self.forgotten.get(room).is_some_and(|names| names.contains(&key(lot)))
    }

    /// Notes that a room is deleted at `time`. Deletions before `oldest_receipt` no longer matter.
    pub(super) fn delete(&mut self, room: &str, time: u64, oldest_receipt: Option<u64>) {
        self.forgotten.remove(room);
        self.receivers.forget(room);
        self.deleted.retain(|_, at| oldest_receipt.is_some_and(|oldest| oldest < *at));
        self.deleted.insert(room.to_owned(), time);
    }

    /// Like [`Room::perform`], but a lot stays closed also when the room has forgotten it, and when
    /// its end has passed and only waits to be confirmed. Its currency stays once it has bids.
    pub(super) fn perform<'a>(
        &mut self,
        room: &'a mut Room,
        operation: &'a Operation,
        time: u64,
    ) -> Result<RoomEntry<'a>, Refusal> {
        if self.is_too_late(room, operation, time) {
            return Err(Refusal::Closed);
        }
        let Action::PutLot { lot, terms } = &operation.action else {
            return room.perform(operation, time);
        };
        let displaced = room.lot_to_forget(lot).map(|name| key(name));
        let forgotten = self.forgotten.get(&operation.room).map_or(0, BTreeSet::len);
        if displaced.is_some() && forgotten >= FORGOTTEN_MAX {
            return Err(Refusal::Full);
        }
        let unclosed = room.lots.get(lot).filter(|known| !known.is_closed());
        let entry = match unclosed.and_then(Lot::fixed_currency) {
            Some(fixed) => {
                let terms = in_currency(terms, fixed)?;
                room.put_lot(lot, &terms, time)?
            }
            None => room.perform(operation, time)?,
        };
        if let Some(displaced) = displaced {
            self.forgotten.entry(operation.room.clone()).or_default().insert(displaced);
        }
        Ok(entry)
    }

    /// Whether an operation is for a lot that is forgotten, or a bid after its lot's end.
    fn is_too_late(&self, room: &Room, operation: &Operation, time: u64) -> bool {
        let Some(name) = operation.action.plain_lot() else { return false };
        let Some(lot) = room.lots.get(name) else {
            return self.has_forgotten(&operation.room, name);
        };
        let is_bid = matches!(operation.action, Action::Bid { .. });
        is_bid && lot.has_ended(time) && !self.clock.holds(&operation.room)
    }
}

/// New terms for a lot whose bids are in the currency `fixed`.
fn in_currency(terms: &LotTerms, fixed: &str) -> Result<LotTerms, SaleRefusal> {
    if terms.currency.as_ref().is_some_and(|currency| currency != fixed) {
        return Err(SaleRefusal::CurrencyInUse);
    }
    Ok(LotTerms { currency: Some(fixed.to_owned()), ..terms.clone() })
}
