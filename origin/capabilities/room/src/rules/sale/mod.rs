//! The rules of a sale: one pure state machine, whose state is what replaying its log gives.
//!
//! A command that is refused changes nothing and writes nothing.

mod bidders;
mod bidding;
mod bids;
mod command;
mod journal;
mod listing;
mod lot;
mod refusal;
mod replay;
mod series;
mod terms;
#[cfg(test)]
pub(crate) mod tests;
mod timing;
mod views;

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use self::bidders::Bidder;
pub(crate) use self::bidders::{BidderView, Displaced};
use self::bidding::Cause;
pub(crate) use self::command::{Bid, Command, FLOOR, Identity, LotCommand, Particulars, Source};
pub(crate) use self::journal::{Draft, Journal, private_maximum};
pub(crate) use self::lot::{LotOutcome, SaleLot};
pub use self::refusal::SaleRefusal;
pub(crate) use self::replay::Replay;
pub(crate) use self::series::{NextSale, SaleSummary};
pub(crate) use self::terms::{Band, Increments, PremiumBand, Terms};
pub(crate) use self::views::{SaleLotView, SaleView, Standing, paddle_taken};
use super::Refusal;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sale {
    terms: Terms,
    /// When the room got its first terms.
    began_at: Option<u64>,
    /// The number of sales before it in its room.
    earlier: u32,
    /// The entry that ended the sale before it, or 0.
    first_seq: u64,
    lots: BTreeMap<String, SaleLot>,
    /// The lots' names as the catalogue has them.
    order: Vec<String>,
    current: Option<String>,
    /// By paddle.
    bidders: BTreeMap<String, Bidder>,
    /// The last accounts to lose their paddles, newest first.
    pub(crate) displaced: VecDeque<Displaced>,
    /// The sum of the bidders' lots.
    parties: usize,
    /// The entry that last changed the terms or the catalogue.
    catalogue: u64,
    /// The entry that last changed those or the current lot.
    pub(crate) revision: u64,
}

/// What an accepted command has become.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Accepted {
    /// Its own entry, or its last.
    pub(crate) seq: u64,
    /// That of a bid, or of a maximum once it is rounded.
    pub(crate) amount: Option<u64>,
}

impl Sale {
    pub(crate) fn terms(&self) -> &Terms {
        &self.terms
    }

    pub(crate) fn lot(&self, name: &str) -> Option<&SaleLot> {
        self.lots.get(name)
    }

    /// By name, which is quicker than by the catalogue.
    pub(crate) fn lots(&self) -> impl ExactSizeIterator<Item = (&String, &SaleLot)> {
        self.lots.iter()
    }

    /// In the catalogue's order. `None` if it has no lot `after`.
    pub(crate) fn lots_after(&self, after: Option<&str>) -> Option<impl Iterator<Item = &SaleLot>> {
        let position = |after| self.order.iter().position(|name| name == after);
        let first = after.map_or(Some(0), |after| position(after).map(|at| at + 1))?;
        Some(self.order[first..].iter().filter_map(|name| self.lots.get(name)))
    }

    pub(crate) fn apply(
        &mut self,
        command: &Command,
        journal: &mut Journal,
    ) -> Result<Accepted, Refusal> {
        let command = self.with_paddle_meant(command, journal);
        let seq = match &*command {
            Command::Bid(bid) => return self.take_bid(bid, journal),
            Command::Terms(terms) => self.set_terms(terms, journal)?,
            Command::List { lots, updates } => self.list(lots, *updates, journal)?,
            Command::ListAt(listing, position) => self.list_at(listing, *position, journal)?,
            Command::Register { paddle, identity } => {
                self.check_new_bidder(paddle)?;
                self.register(paddle, &self.token_that_counts(paddle, identity)?.clone(), journal)
            }
            Command::Enter { paddle, particulars } => {
                self.check_new_bidder(paddle)?;
                self.enter(paddle, particulars, journal)
            }
            Command::Next(next) => self.begin_next(next, journal)?,
            Command::Lot(name, LotCommand::Retract(seq)) => self.retract(name, *seq, journal)?,
            Command::Lot(name, command) => self.change_lot(name, command, journal)?,
        };
        Ok(Accepted { seq, amount: None })
    }

    fn with_paddle_meant<'a>(&self, command: &'a Command, journal: &Journal) -> Cow<'a, Command> {
        if !journal.is_clerks() || matches!(command, Command::List { .. }) {
            return Cow::Borrowed(command);
        }
        let mut command = command.clone();
        if let Some(paddle) = command.typed_paddle() {
            *paddle = self.paddle_meant(paddle);
        }
        Cow::Owned(command)
    }

    fn set_terms(&mut self, terms: &Terms, journal: &mut Journal) -> Result<u64, SaleRefusal> {
        let has_bids = || self.lots.values().any(|lot| !lot.bidding.is_empty());
        if terms.currency != self.terms.currency && has_bids() {
            return Err(SaleRefusal::CurrencyInUse);
        }
        let seq = journal.terms(terms);
        self.terms = terms.clone();
        self.began_at.get_or_insert(journal.time);
        (self.catalogue, self.revision) = (seq, seq);
        self.lots.values_mut().filter(|lot| lot.is_open()).for_each(|lot| lot.revision = seq);
        Ok(seq)
    }

    fn change_lot(
        &mut self,
        name: &str,
        command: &LotCommand,
        journal: &mut Journal,
    ) -> Result<u64, Refusal> {
        let lot = self.lots.get_mut(name).ok_or(Refusal::NotFound)?;
        let leader = lot.leader().map(str::to_owned);
        let outcome = lot.outcome;
        lot.obey(command, &self.terms, journal.time)?;
        let seq = journal.lot(command, lot, &self.terms);
        lot.revision = seq;
        if matches!(command, LotCommand::Edit(changes) if changes.reserve.is_some()) {
            lot.book_revision = seq;
        }
        let has_new_result = lot.outcome != outcome || lot.leader() != leader.as_deref();
        if has_new_result {
            let new_leader = lot.leader().map(str::to_owned);
            leader.iter().chain(&new_leader).for_each(|paddle| self.involve(name, paddle, seq));
        }
        self.move_current(name, command, seq);
        self.play(name, Cause::Clerk, journal);
        Ok(seq)
    }

    /// A lot that the clerk opens is the current one. In a timed sale that is the next to close.
    fn move_current(&mut self, name: &str, command: &LotCommand, seq: u64) {
        let current = self.current.as_ref().and_then(|name| self.lots.get(name));
        let next = match command {
            LotCommand::Open | LotCommand::Reopen => Some(name),
            _ if current.is_some_and(SaleLot::is_open) => None,
            LotCommand::Start => Some(name),
            LotCommand::End => {
                let open = self.lots_after(None).into_iter().flatten().filter(|lot| lot.is_open());
                let first = open.min_by_key(|lot| lot.listing.closes_at.unwrap_or(u64::MAX));
                first.map(|lot| lot.listing.lot.as_str())
            }
            _ => None,
        };
        if let Some(next) = next {
            (self.current, self.revision) = (Some(next.to_owned()), seq);
        }
    }
}
