//! A lot of a sale, from the catalogue to the hammer.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bidding::{Bidding, Prices, StandingBid};
use super::{LotCommand, SaleRefusal, Source, Terms};
use crate::catalogue::{Changes, Listing};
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

/// A lot as the sale keeps it. Snapshots store its fields by position, so it cannot gain one.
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
}

impl SaleLot {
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
        let table = &terms.increments;
        let start = self.listing.start.filter(|start| *start > 0);
        let start = start.unwrap_or_else(|| table.next_above(0));
        Prices { table, start, reserve: self.listing.reserve.unwrap_or(0) }
    }

    pub(super) fn is_reserve_met(&self) -> bool {
        self.bidding.leading().map_or(0, |bid| bid.amount) >= self.listing.reserve.unwrap_or(0)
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
        let price = self.bidding.leading().map_or(0, |bid| bid.amount);
        let leads = self.leader() == Some(paddle);
        let maximum = self.bidding.maximum_of(paddle).map(|maximum| maximum.amount);
        let unbeaten = maximum.filter(|amount| self.outcome.is_none() && *amount > price);
        unbeaten.or(leads.then_some(price)).unwrap_or(0)
    }

    /// Whether it is open although its end has come.
    pub(super) fn has_ended(&self, time: u64) -> bool {
        self.is_open() && self.listing.closes_at.is_some_and(|end| end <= time)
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

    fn leave_time_after_last_bid(&mut self, terms: &Terms) {
        let earliest = self.last_bid_at.saturating_add(terms.extend_by_ms).min(INTEGER_MAX);
        self.listing.closes_at = self.listing.closes_at.map(|end| end.max(earliest));
    }

    /// Does what a command other than a retraction asks, or nothing.
    pub(super) fn obey(
        &mut self,
        command: &LotCommand,
        terms: &Terms,
        time: u64,
    ) -> Result<(), Refusal> {
        let is_due = |at: Option<u64>| at.is_some_and(|at| at <= time);
        match command {
            LotCommand::Edit(changes) => self.edit(changes, terms, time)?,
            LotCommand::Open => {
                self.require_unclosed()?;
                if !self.has_opened {
                    self.listing.closes_at.take_if(|end| *end <= time);
                    self.open(time);
                }
            }
            LotCommand::Ask(amount) => {
                self.require_open()?;
                let minimum = self.bidding.leading().map_or(0, |bid| bid.amount) + 1;
                if *amount < minimum {
                    return Err(Refusal::TooLow { minimum });
                }
                self.bidding.ask = Some(*amount);
            }
            LotCommand::Warn => {
                self.require_open()?;
                self.warning = true;
            }
            LotCommand::Close { seen, buyer } => self.hammer(*seen, buyer.as_deref(), time)?,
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
                self.listing.closes_at = None;
                self.open(time);
            }
            LotCommand::Start
                if self.state() == LotState::Waiting && is_due(self.listing.opens_at) =>
            {
                self.open(time);
            }
            LotCommand::End if self.has_ended(time) => {
                self.close(self.outcome_now(), self.listing.closes_at.unwrap_or(time));
            }
            LotCommand::Extend(until)
                if self.is_open() && self.listing.closes_at.is_some_and(|end| end < *until) =>
            {
                self.listing.closes_at = Some(*until);
            }
            LotCommand::Suspend if self.outcome.is_none() && is_due(self.listing.closes_at) => {
                self.listing.closes_at = None;
            }
            _ => return Err(SaleRefusal::NotDue.into()),
        }
        if let Some(sold) = self.winning_bid().filter(|_| self.outcome.is_some()) {
            self.premium = self.premium.or(Some(terms.premium_on(sold.amount)));
        }
        Ok(())
    }

    fn open(&mut self, time: u64) {
        if !std::mem::replace(&mut self.has_opened, true) {
            self.listing.opens_at = Some(time);
        }
    }

    fn require_seen(&self, seen: u64) -> Result<(), SaleRefusal> {
        let leading = self.bidding.leading().map_or(0, |bid| bid.seq);
        if seen == leading { Ok(()) } else { Err(SaleRefusal::UnseenBid) }
    }

    fn outcome_now(&self) -> LotOutcome {
        let is_sold = self.bidding.leading().is_some() && self.is_reserve_met();
        if is_sold { LotOutcome::Sold } else { LotOutcome::Unsold }
    }

    fn hammer(&mut self, seen: Option<u64>, buyer: Option<&str>, time: u64) -> Result<(), Refusal> {
        self.require_open()?;
        self.require_seen(seen.unwrap_or(0))?;
        let is_the_bidder =
            |bid: &StandingBid| bid.source == Source::Floor || buyer == Some(&bid.paddle);
        if buyer.is_some() && !self.bidding.leading().is_some_and(is_the_bidder) {
            return Err(SaleRefusal::NotFromFloor.into());
        }
        self.close(self.outcome_now(), time);
        self.name_buyer(buyer);
        Ok(())
    }

    fn name_buyer(&mut self, buyer: Option<&str>) {
        if let Some(buyer) = buyer.filter(|_| self.outcome == Some(LotOutcome::Sold)) {
            self.bidding.reassign(buyer);
        }
    }

    fn close(&mut self, outcome: LotOutcome, time: u64) {
        self.outcome = Some(outcome);
        self.warning = false;
        self.listing.closes_at = Some(time);
    }

    fn edit(&mut self, changes: &Changes, terms: &Terms, time: u64) -> Result<(), Refusal> {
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
        if let Some(buyer) = &changes.buyer {
            if self.outcome != Some(LotOutcome::Sold) {
                return Err(SaleRefusal::NotSold.into());
            }
            self.name_buyer(Some(buyer));
        }
        self.listing = new;
        if moves_end {
            self.leave_time_after_last_bid(terms);
        }
        Ok(())
    }
}
