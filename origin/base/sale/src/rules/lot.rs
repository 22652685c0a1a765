//! A lot of a sale, from the catalogue to the hammer.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bidding::{Bidding, StandingBid};
use super::cost::{Cost, Surcharges};
use super::prices::Prices;
use super::{LotCommand, Rules, SaleRefusal, Source, Terms};
use crate::catalogue::{Changes, Listing};
use crate::stored::by_name;
use crate::{INTEGER_MAX, Refusal};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LotState {
    Waiting,
    Open,
    Closed,
}

/// How a lot has closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LotOutcome")]
#[serde(rename_all = "lowercase")]
pub enum LotOutcome {
    Sold,
    Unsold,
    Withdrawn,
}

impl LotOutcome {
    pub fn name(self) -> &'static str {
        match self {
            Self::Sold => "sold",
            Self::Unsold => "unsold",
            Self::Withdrawn => "withdrawn",
        }
    }
}

/// A lot as the sale keeps it.
// Stored by position: see `stored` to add a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaleLot {
    /// Its times become those at which it did open and close.
    pub(super) listing: Listing,
    /// The number of its sale.
    pub(super) sale: u32,
    pub(super) has_opened: bool,
    pub(super) outcome: Option<LotOutcome>,
    pub(super) bidding: Bidding,
    pub(super) last_bid_at: u64,
    pub(super) warning: bool,
    /// On a sold lot, by the terms at its hammer.
    pub(super) premium: Option<u64>,
    /// The entry that last changed what everybody sees.
    pub revision: u64,
    /// The entry that put it into the catalogue.
    pub listed: u64,
    /// The entry that last changed what only clerks see.
    pub book_revision: u64,
    /// Each paddle that has taken part, with the entry that last changed its standing. Secret, since it
    /// has those with only a maximum too.
    pub parties: BTreeMap<String, u64>,
    /// The clerk's step, which replaces the table.
    #[serde(default, with = "by_name")]
    pub(super) step: Option<u64>,
    /// The duration of a running countdown, in milliseconds.
    #[serde(default, with = "by_name")]
    pub(super) countdown: Option<u64>,
    /// On a sold lot, by the terms at its hammer.
    #[serde(default, with = "by_name")]
    pub(super) surcharges: Surcharges,
    /// Its `opens_at`, if a clerk has opened it before that time.
    #[serde(default, with = "by_name")]
    pub(super) planned_opening: Option<u64>,
}

impl SaleLot {
    /// The length of its texts in the catalogue.
    #[must_use]
    pub fn text_bytes(&self) -> usize {
        let Listing { lot, title, description, image, images, condition, .. } = &self.listing;
        let optional = [description, image, condition].into_iter().flatten();
        [lot, title].into_iter().chain(optional).chain(images).map(String::len).sum()
    }

    pub(super) fn state(&self) -> LotState {
        match (self.outcome, self.has_opened) {
            (Some(_), _) => LotState::Closed,
            (None, true) => LotState::Open,
            (None, false) => LotState::Waiting,
        }
    }

    pub fn is_open(&self) -> bool {
        self.state() == LotState::Open
    }

    pub(super) fn prices<'a>(&self, terms: &'a Terms) -> Prices<'a> {
        Prices {
            table: &terms.increments,
            step: self.step,
            start: self.own_start().unwrap_or_else(|| terms.start_for(self.listing.estimate_low)),
            reserve: self.listing.reserve.unwrap_or(0),
        }
    }

    pub(super) fn own_start(&self) -> Option<u64> {
        self.listing.start.filter(|start| *start > 0)
    }

    /// What a bid of `amount` pays for the whole lot.
    pub(super) fn for_all_units(&self, amount: u64) -> u64 {
        amount.saturating_mul(self.listing.units())
    }

    /// Whether a listing leaves the lot's bids and maximums what their bidders have meant.
    pub(super) fn keeps_units_with(&self, listing: &Listing) -> bool {
        self.bidding.is_empty() || listing.units() == self.listing.units()
    }

    /// What its buyer pays, once it is sold.
    pub(super) fn cost(&self) -> Option<Cost> {
        let premium = self.premium?;
        let bid = self.winning_bid()?;
        Some(self.surcharges.cost(self.for_all_units(bid.amount), premium, bid.channel()))
    }

    pub(super) fn is_reserve_met(&self) -> bool {
        self.bidding.price() >= self.listing.reserve.unwrap_or(0)
    }

    /// The leading bid, unless the lot has closed without being sold.
    pub(super) fn winning_bid(&self) -> Option<&StandingBid> {
        self.bidding.leading().filter(|_| matches!(self.outcome, None | Some(LotOutcome::Sold)))
    }

    /// Who leads, or has bought it.
    pub(super) fn leader(&self) -> Option<&str> {
        self.winning_bid().map(|bid| bid.paddle.as_str())
    }

    /// The most that a paddle has to pay for it as things stand.
    pub(super) fn commitment_of(&self, paddle: &str) -> u64 {
        let price = self.bidding.price();
        let leads = self.leader() == Some(paddle);
        let maximum = self.bidding.maximum_of(paddle).map(|maximum| maximum.amount);
        let unbeaten = maximum.filter(|amount| self.outcome.is_none() && *amount > price);
        self.for_all_units(unbeaten.or(leads.then_some(price)).unwrap_or(0))
    }

    /// Whether it is open although its end has come.
    pub(super) fn has_ended(&self, time: u64) -> bool {
        self.is_open() && self.listing.closes_at.is_some_and(|end| end <= time)
    }

    /// Whether it is open until a planned time, and not under the clerk's countdown.
    pub(super) fn is_timed(&self) -> bool {
        self.is_open() && self.listing.closes_at.is_some() && self.countdown.is_none()
    }

    pub(super) fn require_open(&self) -> Result<(), Refusal> {
        match self.state() {
            LotState::Waiting => Err(Refusal::NotOpen),
            LotState::Open => Ok(()),
            LotState::Closed => Err(SaleRefusal::LotClosed.into()),
        }
    }

    pub(super) fn require_unclosed(&self) -> Result<(), Refusal> {
        self.outcome.map_or(Ok(()), |_| Err(SaleRefusal::LotClosed.into()))
    }

    /// A bid ends the warning, and leaves time for an answer.
    pub(super) fn note_bid(&mut self, terms: &Terms, time: u64) {
        self.warning = false;
        self.last_bid_at = time;
        self.leave_time_after_last_bid(terms);
    }

    /// How long it stays open after a bid, if it closes by time.
    pub(super) fn extend_by(&self, terms: &Terms) -> u64 {
        self.countdown.unwrap_or(terms.extend_by_ms)
    }

    fn leave_time_after_last_bid(&mut self, terms: &Terms) {
        let earliest = self.last_bid_at.saturating_add(self.extend_by(terms)).min(INTEGER_MAX);
        self.listing.closes_at = self.listing.closes_at.map(|end| end.max(earliest));
    }

    /// Does what a command that retracts nothing asks, or nothing.
    pub(super) fn obey(
        &mut self,
        command: &LotCommand,
        terms: &Terms,
        rules: Rules,
        time: u64,
    ) -> Result<(), Refusal> {
        let is_due = |at: Option<u64>| at.is_some_and(|at| at <= time);
        match command {
            LotCommand::Edit(changes) => self.edit(changes, terms, rules, time)?,
            LotCommand::Open => {
                self.require_unclosed()?;
                if !self.has_opened {
                    self.listing.closes_at.take_if(|end| *end <= time);
                    self.planned_opening = self.listing.opens_at.filter(|_| rules != Rules::First);
                    self.open(time);
                }
            }
            LotCommand::Ask(amount) => self.ask(*amount, rules)?,
            LotCommand::Step { ask, step } => self.set_step(*ask, *step, rules)?,
            LotCommand::Countdown(duration) => self.count_down(*duration, time)?,
            LotCommand::Warn => {
                self.require_open()?;
                self.warning = true;
            }
            LotCommand::Close { seen, buyer } => {
                self.hammer(*seen, buyer.as_deref(), self.is_reserve_met(), time)?;
            }
            LotCommand::SellBelowReserve { seen, buyer } => {
                self.hammer(*seen, buyer.as_deref(), true, time)?;
            }
            LotCommand::Pass { seen } => {
                self.require_unclosed()?;
                if let Some(seen) = seen {
                    self.require_seen(*seen)?;
                }
                self.close(LotOutcome::Unsold, time);
            }
            LotCommand::Withdraw => {
                self.require_unclosed()?;
                self.close(LotOutcome::Withdrawn, time);
            }
            LotCommand::Reopen => {
                self.outcome.take().ok_or(SaleRefusal::NotClosed)?;
                self.premium = None;
                self.surcharges = Surcharges::default();
                self.listing.closes_at = None;
                self.open(time);
            }
            LotCommand::Start
                if self.state() == LotState::Waiting && is_due(self.listing.opens_at) =>
            {
                self.open(time);
            }
            LotCommand::End if self.has_ended(time) => {
                let outcome = self.outcome_if(self.is_reserve_met());
                self.close(outcome, self.listing.closes_at.unwrap_or(time));
            }
            LotCommand::Extend(until)
                if self.is_open() && self.listing.closes_at.is_some_and(|end| end < *until) =>
            {
                self.listing.closes_at = Some(*until);
            }
            LotCommand::Suspend if self.outcome.is_none() && is_due(self.listing.closes_at) => {
                self.listing.closes_at = None;
                self.countdown = None;
            }
            _ => return Err(SaleRefusal::NotDue.into()),
        }
        if self.outcome == Some(LotOutcome::Sold) && self.premium.is_none() {
            self.premium = Some(terms.premium_on(self.for_all_units(self.bidding.price())));
            self.surcharges = Surcharges::of(terms);
        }
        Ok(())
    }

    fn ask(&mut self, amount: u64, rules: Rules) -> Result<(), Refusal> {
        match rules {
            Rules::First => self.require_open()?,
            Rules::Second => self.require_unclosed()?,
        }
        let minimum = self.bidding.price() + 1;
        if amount < minimum {
            return Err(Refusal::TooLow { minimum });
        }
        self.bidding.ask = Some(amount);
        Ok(())
    }

    fn set_step(
        &mut self,
        ask: Option<u64>,
        step: Option<u64>,
        rules: Rules,
    ) -> Result<(), Refusal> {
        self.require_unclosed()?;
        if let Some(amount) = ask {
            self.ask(amount, rules)?;
        }
        self.step = step.filter(|step| *step > 0);
        Ok(())
    }

    fn count_down(&mut self, duration: u64, time: u64) -> Result<(), Refusal> {
        self.require_open()?;
        if self.has_ended(time) {
            return Err(SaleRefusal::LotClosed.into());
        }
        self.countdown = Some(duration);
        self.listing.closes_at = Some(time.saturating_add(duration).min(INTEGER_MAX));
        Ok(())
    }

    /// Undoes its opening. Its bids are retracted already.
    pub(super) fn return_to_waiting(&mut self, time: u64) {
        self.has_opened = false;
        self.warning = false;
        self.last_bid_at = 0;
        self.listing.opens_at = self.planned_opening.take().filter(|planned| *planned > time);
        if self.countdown.take().is_some() {
            self.listing.closes_at = None;
        }
    }

    fn open(&mut self, time: u64) {
        if !std::mem::replace(&mut self.has_opened, true) {
            self.listing.opens_at = Some(time);
        }
    }

    pub(super) fn require_seen(&self, seen: u64) -> Result<(), SaleRefusal> {
        let leading = self.bidding.leading().map_or(0, |bid| bid.seq);
        if seen == leading { Ok(()) } else { Err(SaleRefusal::UnseenBid) }
    }

    /// How it closes now, if its price is high enough or not.
    fn outcome_if(&self, is_enough: bool) -> LotOutcome {
        let is_sold = self.bidding.leading().is_some() && is_enough;
        if is_sold { LotOutcome::Sold } else { LotOutcome::Unsold }
    }

    fn hammer(
        &mut self,
        seen: Option<u64>,
        buyer: Option<&str>,
        is_enough: bool,
        time: u64,
    ) -> Result<(), Refusal> {
        self.require_open()?;
        self.require_seen(seen.unwrap_or(0))?;
        let is_the_bidder =
            |bid: &StandingBid| bid.source == Source::Floor || buyer == Some(&bid.paddle);
        if buyer.is_some() && !self.bidding.leading().is_some_and(is_the_bidder) {
            return Err(SaleRefusal::NotFromFloor.into());
        }
        self.close(self.outcome_if(is_enough), time);
        if let Some(buyer) = buyer.filter(|_| self.outcome == Some(LotOutcome::Sold)) {
            self.bidding.reassign(buyer, false);
        }
        Ok(())
    }

    fn close(&mut self, outcome: LotOutcome, time: u64) {
        self.outcome = Some(outcome);
        self.warning = false;
        self.countdown = None;
        self.listing.closes_at = Some(time);
    }

    fn edit(
        &mut self,
        changes: &Changes,
        terms: &Terms,
        rules: Rules,
        time: u64,
    ) -> Result<(), Refusal> {
        let old = &self.listing;
        let mut new = old.clone();
        changes.apply_to(&mut new);
        let moves_end = new.closes_at != old.closes_at;
        if new.start != old.start && self.bidding.count > 0
            || new.opens_at != old.opens_at && self.has_opened
            || moves_end && self.outcome.is_some()
        {
            return Err(SaleRefusal::Fixed.into());
        }
        let earliest = new.opens_at.unwrap_or(0).max(if moves_end { time } else { 0 });
        let moves_a_time = moves_end || new.opens_at != old.opens_at;
        if moves_a_time && new.closes_at.is_some_and(|end| end <= earliest) {
            return Err(Refusal::InThePast);
        }
        if new.estimate_low.zip(new.estimate_high).is_some_and(|(low, high)| low > high) {
            return Err(SaleRefusal::Estimates.into());
        }
        if new.unit.is_some() && new.quantity.is_none() {
            return Err(SaleRefusal::UnitWithoutQuantity.into());
        }
        if !self.keeps_units_with(&new) {
            return Err(SaleRefusal::UnitsFixed.into());
        }
        if let Some(buyer) = &changes.buyer {
            if self.outcome != Some(LotOutcome::Sold) {
                return Err(SaleRefusal::NotSold.into());
            }
            // Who made the bid decides its channel, and so the fee.
            let keeps_maker = rules != Rules::First || self.surcharges.online_fee.is_some();
            self.bidding.reassign(buyer, keeps_maker);
        }
        self.listing = new;
        if moves_end {
            self.countdown = None;
            self.leave_time_after_last_bid(terms);
        }
        Ok(())
    }
}
