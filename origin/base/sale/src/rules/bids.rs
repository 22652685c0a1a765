//! Which bids and maximums a sale takes, and how the house answers them.

use super::bidding::{Cause, StandingBid};
use super::{
    Accepted, Bid, Bidder, Channel, FLOOR, Identity, Journal, Rules, Sale, SaleLot, SaleRefusal,
    Source,
};
use crate::{INTEGER_MAX, Refusal};

/// For all units of a lot. It leaves room for the premium, the fee and the tax.
const WHOLE_AMOUNT_MAX: u64 = INTEGER_MAX / 4;
/// Pairs of a bidder and a lot in one sale. Beyond it the sale takes no bid that would add one.
const PARTIES_MAX: usize = 1_000_000;

impl Sale {
    /// Takes a bid or a maximum, and has the house answer it.
    pub(super) fn take_bid(
        &mut self,
        bid: &Bid,
        journal: &mut Journal,
    ) -> Result<Accepted, Refusal> {
        let is_own = !journal.is_clerks();
        // A clerk may have acted for this bidder as 12, whose token says 012.
        let amount = match self.clerks_spelling(&bid.paddle).filter(|_| is_own) {
            Some(paddle) => {
                let amount = self.admit(&Bid { paddle, ..bid.clone() }, journal.time)?;
                self.adopt(&bid.paddle, journal.seq + 1);
                amount
            }
            None => self.admit(bid, journal.time)?,
        };
        if let Some(identity) = &bid.identity
            && self.is_news(&bid.paddle, identity)
        {
            self.register(&bid.paddle, identity, journal);
        }
        self.place(bid, amount, journal)
    }

    /// Writes a bid or a maximum that is admitted with `amount`, and has the house answer it.
    pub(super) fn place(
        &mut self,
        bid: &Bid,
        amount: u64,
        journal: &mut Journal,
    ) -> Result<Accepted, Refusal> {
        let is_own = !journal.is_clerks();
        let Some(lot) = self.lots.get_mut(&bid.lot) else { return Err(Refusal::NotOpen) };
        let (seq, cause) = if bid.source == Source::Max {
            let seq = journal.maximum(bid, amount);
            let channel = if is_own { Channel::Internet } else { Channel::Commission };
            let prices = lot.prices(&self.terms);
            match self.rules {
                Rules::First => lot.bidding.stack_maximum(&bid.paddle, seq, amount),
                Rules::Second => lot.bidding.set_maximum(&bid.paddle, seq, amount, channel, prices),
            }
            lot.book_revision = seq;
            (seq, Cause::Maximum(seq))
        } else {
            lot.note_bid(&self.terms, journal.time);
            let seq = journal.bid(bid, amount, lot.listing.closes_at);
            (seq, Cause::Bid(StandingBid::new(seq, bid.paddle.clone(), amount, bid.source)))
        };
        self.involve(&bid.lot, &bid.paddle, seq);
        if let Some(bidder) = self.bidders.get_mut(&bid.paddle).filter(|_| is_own) {
            bidder.token.get_or_insert_default();
            bidder.has_bid = true;
        }
        self.play_round(&bid.lot, cause, journal);
        Ok(Accepted { seq, amount: Some(amount) })
    }

    /// Checks a bid or a maximum against all rules, and returns the amount with which it counts.
    fn admit(&self, bid: &Bid, time: u64) -> Result<u64, Refusal> {
        let lot = self.lot_that_takes(bid, time)?;
        let amount = match bid.source {
            Source::Max => self.amount_of_maximum(lot, bid)?,
            _ => self.amount_of_bid(lot, bid)?,
        };
        self.check_bidder(lot, bid, amount)?;
        Ok(amount)
    }

    /// The bid's lot, if that takes any amount from this bidder now.
    pub(super) fn lot_that_takes(&self, bid: &Bid, time: u64) -> Result<&SaleLot, Refusal> {
        let unknown = if bid.identity.is_some() { Refusal::NotOpen } else { Refusal::NotFound };
        let lot = self.lots.get(&bid.lot).ok_or(unknown)?;
        if bid.paddle == FLOOR && bid.source != Source::Floor {
            return Err(SaleRefusal::ReservedPaddle.into());
        }
        self.token_for(bid)?;
        if bid.currency.as_ref().is_some_and(|currency| *currency != self.terms.currency) {
            return Err(SaleRefusal::OtherCurrency.into());
        }
        if lot.is_open() {
            self.require_running()?;
        }
        if lot.has_ended(time) {
            return Err(SaleRefusal::LotClosed.into());
        }
        Ok(lot)
    }

    fn token_for<'a>(&'a self, bid: &'a Bid) -> Result<Option<&'a Identity>, SaleRefusal> {
        bid.identity.as_ref().map(|shown| self.token_that_counts(&bid.paddle, shown)).transpose()
    }

    /// Checks that the sale has room for the bidder on this lot, and the bidder's limit for `amount`.
    pub(super) fn check_bidder(
        &self,
        lot: &SaleLot,
        bid: &Bid,
        amount: u64,
    ) -> Result<(), Refusal> {
        if self.parties >= PARTIES_MAX && !lot.parties.contains_key(&bid.paddle) {
            return Err(Refusal::Full);
        }
        let whole = lot.for_all_units(amount);
        if whole > WHOLE_AMOUNT_MAX && whole > amount {
            return Err(SaleRefusal::TooHigh.into());
        }
        let known = self.bidders.get(&bid.paddle);
        let limit = match self.token_for(bid)? {
            Some(Identity { limit, .. }) => {
                known.and_then(|known| known.entered.bid_limit).or(*limit)
            }
            None => known.and_then(Bidder::limit),
        };
        if limit.is_some_and(|limit| self.commitment_with(bid, whole) > limit) {
            return Err(SaleRefusal::OverLimit.into());
        }
        Ok(())
    }

    fn amount_of_bid(&self, lot: &SaleLot, bid: &Bid) -> Result<u64, Refusal> {
        lot.require_open()?;
        let leads = lot.leader() == Some(&bid.paddle);
        if bid.source == Source::Online && leads && lot.is_reserve_met() {
            return Err(SaleRefusal::AlreadyLeading.into());
        }
        let prices = lot.prices(&self.terms);
        let minimum = lot.bidding.minimum(prices);
        let steps = prices.steps_through(minimum);
        let amount = bid.amount.unwrap_or(minimum);
        // At the highest amount of all, the minimum is the price.
        if amount < minimum || lot.bidding.leading().is_some_and(|bid| bid.amount >= amount) {
            return Err(Refusal::TooLow { minimum });
        }
        let below = steps.round_down(amount).max(minimum);
        if amount != below {
            return Err(SaleRefusal::OffStep { below, above: steps.next_above(amount) }.into());
        }
        Ok(amount)
    }

    fn amount_of_maximum(&self, lot: &SaleLot, bid: &Bid) -> Result<u64, Refusal> {
        lot.require_unclosed()?;
        let prices = lot.prices(&self.terms);
        let next = lot.bidding.minimum(prices);
        let steps = prices.steps_through(next);
        let own =
            lot.bidding.maximum_of(&bid.paddle).filter(|own| lot.is_open() && own.amount >= next);
        let minimum = own.map_or(next, |own| steps.next_above(own.amount));
        let amount = bid.amount.unwrap_or(next);
        match self.rules {
            _ if amount < minimum => Err(Refusal::TooLow { minimum }),
            // The minimum can be bid also if it is off the table.
            Rules::First => Ok(steps.round_down(amount).max(minimum)),
            Rules::Second => Ok(amount),
        }
    }

    /// The most that the bidder has to pay in this sale, with `amount` for all of the bid's lot.
    fn commitment_with(&self, bid: &Bid, amount: u64) -> u64 {
        // Only on a waiting lot does a new amount replace the bidder's maximum.
        let open = self.lots.get(&bid.lot).filter(|lot| lot.is_open());
        let here = open.map_or(0, |lot| lot.commitment_of(&bid.paddle)).max(amount);
        here.saturating_add(self.commitment_of(&bid.paddle, Some(&bid.lot)))
    }

    /// On an open lot: lets the bid in `cause` stand, and has the house answer for the maximums.
    pub(super) fn play_round(&mut self, name: &str, cause: Cause, journal: &mut Journal) {
        let Some(lot) = self.lots.get_mut(name).filter(|lot| lot.is_open()) else { return };
        let before = lot.bidding.leading().cloned();
        let bidder = match &cause {
            Cause::Bid(bid) => Some(bid.paddle.clone()),
            _ => None,
        };
        let answers = lot.bidding.play(cause, self.rules, lot.prices(&self.terms), journal.seq);
        if lot.bidding.leading() == before.as_ref() {
            return;
        }
        lot.note_bid(&self.terms, journal.time);
        for bid in &answers {
            journal.answer(&lot.listing, bid);
        }
        lot.revision = journal.seq;

        let rivals = before.iter().chain(&answers).map(|bid| &bid.paddle).chain(&bidder);
        // Of the maximums with which a lot opens, only two bid.
        let waiting =
            lot.bidding.maximums().map(|(paddle, _)| paddle).take_while(|_| before.is_none());
        for paddle in rivals.chain(waiting).filter(|paddle| lot.leader() != Some(paddle)) {
            journal.note_outbid(name, paddle);
        }
        let group = lot.listing.extend_group.clone();
        for bid in before.iter().chain(&answers) {
            self.involve(name, &bid.paddle, journal.seq);
        }
        if let Some(group) = group {
            self.extend_group(&group, journal);
        }
    }
}
