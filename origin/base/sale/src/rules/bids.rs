//! Which bids and maximums a sale takes, and which it takes back.

use super::bidding::{Cause, Retracted, StandingBid};
use super::{Accepted, Bid, Bidder, FLOOR, Identity, Journal, Sale, SaleLot, SaleRefusal, Source};
use crate::Refusal;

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
        let Some(lot) = self.lots.get_mut(&bid.lot) else { return Err(Refusal::NotOpen) };
        let (seq, cause) = if bid.source == Source::Max {
            let seq = journal.maximum(bid, amount);
            lot.bidding.leave_maximum(&bid.paddle, seq, amount);
            lot.book_revision = seq;
            (seq, Cause::Maximum(seq))
        } else {
            lot.note_bid(&self.terms, journal.time);
            let seq = journal.bid(bid, amount, lot.listing.closes_at);
            let paddle = bid.paddle.clone();
            (seq, Cause::Bid(StandingBid { seq, paddle, amount, source: bid.source }))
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
        let unknown = if bid.identity.is_some() { Refusal::NotOpen } else { Refusal::NotFound };
        let lot = self.lots.get(&bid.lot).ok_or(unknown)?;
        if bid.paddle == FLOOR && bid.source != Source::Floor {
            return Err(SaleRefusal::ReservedPaddle.into());
        }
        let token = bid.identity.as_ref().map(|shown| self.token_that_counts(&bid.paddle, shown));
        let token = token.transpose()?;
        if bid.currency.as_ref().is_some_and(|currency| *currency != self.terms.currency) {
            return Err(SaleRefusal::OtherCurrency.into());
        }
        if lot.has_ended(time) {
            return Err(SaleRefusal::LotClosed.into());
        }
        let amount = match bid.source {
            Source::Max => self.amount_of_maximum(lot, bid)?,
            _ => self.amount_of_bid(lot, bid)?,
        };
        if self.parties >= PARTIES_MAX && !lot.parties.contains_key(&bid.paddle) {
            return Err(Refusal::Full);
        }
        let known = self.bidders.get(&bid.paddle);
        let limit = match token {
            Some(Identity { limit, .. }) => {
                known.and_then(|known| known.entered.bid_limit).or(*limit)
            }
            None => known.and_then(Bidder::limit),
        };
        if limit.is_some_and(|limit| self.commitment_with(bid, amount) > limit) {
            return Err(SaleRefusal::OverLimit.into());
        }
        Ok(amount)
    }

    fn amount_of_bid(&self, lot: &SaleLot, bid: &Bid) -> Result<u64, Refusal> {
        lot.require_open()?;
        let leads = lot.leader() == Some(&bid.paddle);
        if bid.source == Source::Online && leads && lot.is_reserve_met() {
            return Err(SaleRefusal::AlreadyLeading.into());
        }
        let table = &self.terms.increments;
        let minimum = lot.bidding.minimum(lot.prices(&self.terms));
        let amount = bid.amount.unwrap_or(minimum);
        // At the highest amount of all, the minimum is the price.
        if amount < minimum || lot.bidding.leading().is_some_and(|bid| bid.amount >= amount) {
            return Err(Refusal::TooLow { minimum });
        }
        let below = table.round_down(amount).max(minimum);
        if amount != below {
            return Err(SaleRefusal::OffStep { below, above: table.next_above(amount) }.into());
        }
        Ok(amount)
    }

    fn amount_of_maximum(&self, lot: &SaleLot, bid: &Bid) -> Result<u64, Refusal> {
        lot.require_unclosed()?;
        let table = &self.terms.increments;
        let next = lot.bidding.minimum(lot.prices(&self.terms));
        let own =
            lot.bidding.maximum_of(&bid.paddle).filter(|own| lot.is_open() && own.amount >= next);
        let minimum = own.map_or(next, |own| table.next_above(own.amount));
        match bid.amount.unwrap_or(next) {
            // The minimum can be bid also if it is off the table.
            amount if amount >= minimum => Ok(table.round_down(amount).max(minimum)),
            _ => Err(Refusal::TooLow { minimum }),
        }
    }

    /// The most that the bidder has to pay in this sale, with `amount` on the bid's lot.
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
        let answers = lot.bidding.play(cause, lot.prices(&self.terms), journal.seq);
        if lot.bidding.leading() == before.as_ref() {
            return;
        }
        lot.note_bid(&self.terms, journal.time);
        for bid in &answers {
            journal.answer(&lot.listing, bid);
        }
        lot.revision = journal.seq;
        for bid in before.iter().chain(&answers) {
            self.involve(name, &bid.paddle, journal.seq);
        }
    }

    pub(super) fn retract(
        &mut self,
        name: &str,
        seq: u64,
        journal: &mut Journal,
    ) -> Result<u64, Refusal> {
        let lot = self.lots.get_mut(name).ok_or(Refusal::NotFound)?;
        lot.require_unclosed()?;
        let (own, paddles) = if let Some(Retracted { bids, maximum }) =
            lot.bidding.retract_round(seq)
        {
            let own = journal.retraction(name, &bids, maximum.as_ref().map(|(seq, _)| *seq));
            lot.warning = false;
            lot.revision = own;
            let bidders = bids.into_iter().chain(lot.bidding.leading().cloned());
            (own, bidders.map(|bid| bid.paddle).chain(maximum.map(|(_, paddle)| paddle)).collect())
        } else {
            let paddle = lot.bidding.retract_maximum(seq).ok_or(SaleRefusal::NotRetractable)?;
            (journal.retraction_of_maximum(name, seq), vec![paddle])
        };
        lot.book_revision = own;
        paddles.iter().for_each(|paddle| self.involve(name, paddle, own));
        self.play_round(name, Cause::Clerk, journal);
        Ok(own)
    }
}
