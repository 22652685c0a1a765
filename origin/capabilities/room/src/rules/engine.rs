//! Chooses which rules decide an operation.
//!
//! There are two kinds of lot. A *plain lot* (`PUT lots/{lot}`) knows only rising bids, and the
//! [`Room`](super::Room) decides them. The lots of a *sale* come from its catalogue, and the crate
//! `headwater-sale` decides all about them. The lot's name tells which it is, not the form of the
//! operation: a bidder's node does not know the room's state.

use std::borrow::Cow;

use headwater_sale::{Bid, Command, Identity, LotCommand, Source};

use super::{Action, Operation, Refusal, Rooms, SaleAction, SaleRefusal};

/// The rules that decide an operation, with the operation in the form that they take.
pub(super) enum Engine<'a> {
    /// Plain lots, polls, bans, slow mode and the product.
    Room(Cow<'a, Operation>),
    /// The room's sale.
    Sale(&'a SaleAction),
    /// The room's sale, for a bid or a closing that came in the form for plain lots.
    SaleFromPlain(Box<Command>),
}

pub(super) fn choose<'a>(rooms: &Rooms, operation: &'a Operation) -> Result<Engine<'a>, Refusal> {
    let is_for_sale = |operation: &Operation| rooms.is_for_sale_lot(operation);
    match &operation.action {
        Action::Sale(action) => match operation.as_plain() {
            Some(plain) if !is_for_sale(&plain) => {
                check_currency(rooms, operation)?;
                Ok(Engine::Room(Cow::Owned(plain)))
            }
            _ => Ok(Engine::Sale(action)),
        },
        Action::Bid { lot, amount, shown } if is_for_sale(operation) => {
            let bid = Bid {
                id: operation.id.clone(),
                lot: lot.clone(),
                paddle: operation.subject.clone(),
                amount: Some(*amount),
                source: Source::Online,
                shown: *shown,
                currency: None,
                identity: Some(Identity::default()),
            };
            Ok(Engine::SaleFromPlain(Box::new(Command::Bid(bid))))
        }
        Action::CloseLot { lot } if is_for_sale(operation) => {
            let hammer = LotCommand::Close { seen: None, buyer: None };
            Ok(Engine::SaleFromPlain(Box::new(Command::Lot(lot.clone(), hammer))))
        }
        Action::PutLot { .. } if is_for_sale(operation) => Err(SaleRefusal::HasSale.into()),
        _ => Ok(Engine::Room(Cow::Borrowed(operation))),
    }
}

/// Refuses a bid that names another currency than its plain lot has.
fn check_currency(rooms: &Rooms, operation: &Operation) -> Result<(), SaleRefusal> {
    let Some(Bid { lot, currency: Some(meant), .. }) = operation.action.sale_bid() else {
        return Ok(());
    };
    let lot = rooms.room(&operation.room).and_then(|room| room.lots.get(lot));
    match lot.and_then(|lot| lot.currency()) {
        Some(currency) if currency != meant => Err(SaleRefusal::OtherCurrency),
        _ => Ok(()),
    }
}
