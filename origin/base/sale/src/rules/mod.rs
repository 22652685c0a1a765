//! The rules of a sale: one pure state machine, whose state is what replaying its log gives.
//!
//! A command that is refused changes nothing and writes nothing.

mod bidders;
mod bidding;
mod bids;
mod command;
mod corrections;
mod cost;
mod entry;
mod imports;
mod journal;
mod listing;
mod lot;
mod notice;
mod prices;
mod purchases;
mod replay;
mod series;
mod terms;
#[cfg(test)]
mod tests;
mod timing;
mod version;
mod views;

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use self::bidders::Bidder;
pub use self::bidders::{BidderView, Displaced};
use self::bidding::Cause;
pub use self::command::{
    Bid, Cancellation, Command, Commission, FLOOR, Identity, LotCommand, Particulars, Source,
};
pub use self::cost::{Channel, Rate};
pub use self::entry::{PrivateCancellation, PrivateMaximum};
pub use self::imports::Trial;
pub use self::journal::{Draft, Journal};
pub use self::lot::{LotOutcome, LotState, SaleLot};
pub use self::notice::Notice;
use self::notice::Noticeboard;
pub use self::purchases::Purchase;
use self::purchases::Purchases;
pub use self::replay::{Replay, ReplayError};
pub use self::series::{NextSale, SaleSummary};
pub use self::terms::{Band, Increments, PremiumBand, Terms};
pub use self::timing::{Moment, Timer};
use self::version::Rules;
pub use self::views::{Book, Outbid, SaleLotView, SaleView, Standing};
use crate::stored::by_name;
use crate::{Refusal, SaleRefusal};

/// A room's present sale.
// Stored by position: see `stored` to add a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sale {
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
    pub displaced: VecDeque<Displaced>,
    /// The sum of the bidders' lots.
    parties: usize,
    /// The entry that last changed the terms or the catalogue.
    catalogue: u64,
    /// The entry that last changed those or the current lot.
    pub revision: u64,
    #[serde(default, with = "by_name")]
    rules: Rules,
    #[serde(default, with = "by_name")]
    noticeboard: Noticeboard,
    #[serde(default, with = "by_name")]
    purchases: Purchases,
}

/// What an accepted command has become.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// Its own entry, or its last.
    pub seq: u64,
    /// That with which a bid or a maximum counts.
    pub amount: Option<u64>,
}

impl Sale {
    pub fn terms(&self) -> &Terms {
        &self.terms
    }

    pub fn lot(&self, name: &str) -> Option<&SaleLot> {
        self.lots.get(name)
    }

    /// By name, which is quicker than by the catalogue.
    pub fn lots(&self) -> impl ExactSizeIterator<Item = (&String, &SaleLot)> {
        self.lots.iter()
    }

    /// The entry that last changed the terms or the catalogue.
    #[must_use]
    pub fn catalogue_revision(&self) -> u64 {
        self.catalogue
    }

    /// In the catalogue's order. `None` if it has no lot `after`.
    pub fn lots_after(&self, after: Option<&str>) -> Option<impl Iterator<Item = &SaleLot>> {
        let position = |after| self.order.iter().position(|name| name == after);
        let first = after.map_or(Some(0), |after| position(after).map(|at| at + 1))?;
        Some(self.order[first..].iter().filter_map(|name| self.lots.get(name)))
    }

    /// Decides a command, and drafts its entries in `journal`.
    pub fn apply(&mut self, command: &Command, journal: &mut Journal) -> Result<Accepted, Refusal> {
        if self.may_adopt_newest_rules(journal) {
            return self.adopt_and_decide(command, journal);
        }
        self.decide(command, journal)
    }

    fn decide(&mut self, command: &Command, journal: &mut Journal) -> Result<Accepted, Refusal> {
        let command = self.with_paddle_meant(command, journal);
        let seq = match &*command {
            Command::Bid(bid) => return self.take_bid(bid, journal),
            Command::Replace { seq, bid } => return self.replace(*seq, bid, journal),
            Command::Terms(terms) => self.set_terms(terms, journal)?,
            Command::List { lots, updates } => self.list(lots, *updates, journal)?,
            Command::ListAt(listing, position) => self.list_at(listing, *position, journal)?,
            Command::Register { paddle, identity } => {
                self.check_new_bidder(paddle)?;
                let token = self.token_that_counts(paddle, identity)?.clone();
                self.register(paddle, &token, journal)
            }
            Command::Enter { paddle, particulars } => {
                self.check_new_bidder(paddle)?;
                self.enter(paddle, particulars, journal)
            }
            Command::Next(next) => self.begin_next(next, journal)?,
            Command::Lot(name, LotCommand::Retract(seq)) => self.retract(name, *seq, journal)?,
            Command::Lot(name, LotCommand::Wait) => self.put_back(name, journal)?,
            Command::Lot(name, command) => self.change_lot(name, command, journal)?,
            Command::Notice(notice) => self.post_notice(notice, journal),
            Command::CancelMaximum(cancellation) => self.cancel_maximum(cancellation, journal)?,
            Command::EnterAll(rows) => self.enter_all(rows, journal)?,
            Command::LeaveAll(rows) => self.leave_all(rows, journal)?,
            Command::AdoptRules => return Err(SaleRefusal::NotDue.into()),
        };
        Ok(Accepted { seq, amount: None })
    }

    /// Makes several changes on a copy, which becomes the sale unless one is refused.
    fn all_or_nothing<T>(
        &mut self,
        journal: &mut Journal,
        change: impl FnOnce(&mut Self, &mut Journal) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut sale = self.clone();
        let mut drafted = journal.clone();
        let outcome = change(&mut sale, &mut drafted)?;
        *self = sale;
        *journal = drafted;
        Ok(outcome)
    }

    fn with_paddle_meant<'a>(&self, command: &'a Command, journal: &Journal) -> Cow<'a, Command> {
        let is_list =
            matches!(command, Command::List { .. } | Command::EnterAll(_) | Command::LeaveAll(_));
        if !journal.is_clerks() || is_list {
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
        let seq = journal.terms(terms, self.rules);
        self.terms = terms.clone();
        self.began_at.get_or_insert(journal.time);
        self.catalogue = seq;
        self.revision = seq;
        self.lots.values_mut().filter(|lot| lot.is_open()).for_each(|lot| lot.revision = seq);
        Ok(seq)
    }

    fn change_lot(
        &mut self,
        name: &str,
        command: &LotCommand,
        journal: &mut Journal,
    ) -> Result<u64, Refusal> {
        let is_open = self.lots.get(name).is_some_and(SaleLot::is_open);
        if command.ends_bidding() && is_open || *command == LotCommand::Start {
            self.require_running()?;
        }
        let lot = self.lots.get_mut(name).ok_or(Refusal::NotFound)?;
        let leader = lot.leader().map(str::to_owned);
        let outcome = lot.outcome;
        let was_timed = lot.is_timed();
        lot.obey(command, &self.terms, self.rules, journal.time)?;
        let seq = journal.lot(command, lot, &self.terms, self.rules);
        lot.revision = seq;
        if matches!(command, LotCommand::Edit(changes) if changes.reserve.is_some()) {
            lot.book_revision = seq;
        }
        let has_new_result = lot.outcome != outcome || lot.leader() != leader.as_deref();
        if has_new_result {
            let new_leader = lot.leader().map(str::to_owned);
            leader.iter().chain(&new_leader).for_each(|paddle| self.involve(name, paddle, seq));
        }
        self.move_current(name, command, was_timed, seq);
        self.play_round(name, Cause::Clerk, journal);
        Ok(seq)
    }

    /// A lot that the clerk opens is the current one. In a timed sale that is the next to close.
    fn move_current(&mut self, name: &str, command: &LotCommand, was_timed: bool, seq: u64) {
        let current = self.current.as_ref().and_then(|name| self.lots.get(name));
        let was_current = self.current.as_deref() == Some(name);
        let next = match command {
            LotCommand::Open | LotCommand::Reopen => Some(name),
            _ if current.is_some_and(SaleLot::is_open) => None,
            LotCommand::Start => Some(name),
            LotCommand::End => self.next_to_close(),
            // The clerk has closed it before its time. Origins must agree, and older ones stay on it.
            _ if was_current && was_timed && self.rules != Rules::First => self.next_to_close(),
            _ => None,
        };
        if let Some(next) = next {
            self.current = Some(next.to_owned());
            self.revision = seq;
        }
    }

    fn next_to_close(&self) -> Option<&str> {
        let open = self.lots_after(None)?.filter(|lot| lot.is_open());
        let first = open.min_by_key(|lot| lot.listing.closes_at.unwrap_or(u64::MAX));
        first.map(|lot| lot.listing.lot.as_str())
    }
}
