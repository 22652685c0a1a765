//! How bids and maximums are taken back.

use super::bidding::{Cause, Retracted, StandingBid};
use super::{
    Accepted, Bid, Cancellation, Journal, LotCommand, LotState, Rules, Sale, SaleLot, SaleRefusal,
    Source,
};
use crate::Refusal;

impl Sale {
    /// Retracts the newest round if entry `seq` is in it, or else a maximum that has not bid.
    pub(super) fn retract(
        &mut self,
        name: &str,
        seq: u64,
        journal: &mut Journal,
    ) -> Result<u64, Refusal> {
        let lot = self.lots.get_mut(name).ok_or(Refusal::NotFound)?;
        lot.require_unclosed()?;
        let price = lot.bidding.price();
        // A round has the successor of its maximum, which may not have bid, or be gone already.
        let may_name_round = self.rules == Rules::First || lot.bidding.is_in_play(seq);
        let round = if may_name_round { lot.bidding.retract_round(seq) } else { None };
        let Some(retracted) = round else {
            let paddle = lot.bidding.retract_maximum(seq).ok_or(SaleRefusal::NotRetractable)?;
            let own = journal.retraction_of_maximum(name, seq);
            lot.book_revision = own;
            self.involve(name, &paddle, own);
            self.play_round(name, Cause::Clerk, journal);
            return Ok(own);
        };
        let maximum = retracted.maximum.as_ref().map(|(seq, _)| *seq);
        let own = journal.retraction(name, &retracted.bids, maximum);
        if lot.countdown.is_some() {
            lot.note_bid(&self.terms, journal.time);
        }
        self.note_retracted(name, &retracted, own);
        self.play_round(name, Cause::Retraction { price }, journal);
        Ok(own)
    }

    /// Notes whose standing entry `seq` has changed.
    fn note_retracted(&mut self, name: &str, retracted: &Retracted, seq: u64) {
        let Some(lot) = self.lots.get_mut(name) else { return };
        lot.warning = false;
        lot.revision = seq;
        lot.book_revision = seq;
        let leading = lot.bidding.leading().cloned();
        let bidders = retracted.bids.iter().chain(&leading).map(|bid| &bid.paddle);
        for paddle in bidders.chain(retracted.maximum.iter().map(|(_, paddle)| paddle)) {
            self.involve(name, paddle, seq);
        }
    }

    /// Gives the amount of the leading internet bid, entry `seq`, to a bidder in the room.
    pub(super) fn replace(
        &mut self,
        seq: u64,
        bid: &Bid,
        journal: &mut Journal,
    ) -> Result<Accepted, Refusal> {
        let lot = self.lot_that_takes(bid, journal.time)?;
        lot.require_open()?;
        lot.require_seen(seq)?;
        let online = lot.bidding.leading().filter(|leading| leading.source == Source::Online);
        let is_from_the_room = matches!(bid.source, Source::Floor | Source::Phone);
        let replaced = online.filter(|_| is_from_the_room).cloned();
        let replaced = replaced.ok_or(SaleRefusal::NotReplaceable)?;
        self.check_bidder(lot, bid, replaced.amount)?;

        let lot = self.lots.get_mut(&bid.lot).ok_or(Refusal::NotFound)?;
        let retracted = lot.bidding.retract_round(seq).ok_or(SaleRefusal::NotRetractable)?;
        let retraction = journal.replacement(bid, seq);
        self.note_retracted(&bid.lot, &retracted, retraction);
        journal.note_outbid(&bid.lot, &replaced.paddle);
        self.place(bid, replaced.amount, journal)
    }

    /// Puts an open lot back among the waiting, as it was before the house bid for its maximums.
    pub(super) fn put_back(&mut self, name: &str, journal: &mut Journal) -> Result<u64, Refusal> {
        let lot = self.lots.get_mut(name).ok_or(Refusal::NotFound)?;
        lot.require_open()?;
        let bids: Vec<StandingBid> = lot.bidding.retract_all().ok_or(SaleRefusal::HasOwnBids)?;
        lot.return_to_waiting(journal.time);
        let own = journal.lot(&LotCommand::Wait, lot, &self.terms, self.rules);
        if !bids.is_empty() {
            journal.retraction(name, &bids, None);
        }
        self.note_retracted(name, &Retracted { bids, maximum: None }, journal.seq);
        if self.current.as_deref() == Some(name) {
            self.current = self.next_to_close().or_else(|| self.last_sold()).map(str::to_owned);
            self.revision = journal.seq;
        }
        Ok(own)
    }

    /// The lot that was last under the hammer.
    fn last_sold(&self) -> Option<&str> {
        let was_offered = |lot: &&SaleLot| lot.has_opened && lot.outcome.is_some();
        let offered = self.lots_after(None)?.filter(was_offered);
        offered.max_by_key(|lot| lot.listing.closes_at).map(|lot| lot.listing.lot.as_str())
    }

    /// Removes a bidder's maximum from a waiting lot, at that bidder's request.
    pub(super) fn cancel_maximum(
        &mut self,
        cancellation: &Cancellation,
        journal: &mut Journal,
    ) -> Result<u64, Refusal> {
        let Cancellation { lot: name, paddle, identity, .. } = cancellation;
        let lot = self.lots.get(name).ok_or(Refusal::NotFound)?;
        if let Some(shown) = identity {
            self.token_that_counts(paddle, shown)?;
        }
        lot.require_unclosed()?;
        if lot.state() != LotState::Waiting {
            return Err(SaleRefusal::NotWaiting.into());
        }
        let spelling = self.clerks_spelling(paddle);
        let maximum = lot.bidding.maximum_of(spelling.as_ref().unwrap_or(paddle));
        let maximum = maximum.ok_or(SaleRefusal::NoMaximum)?;

        let seq = journal.cancellation(cancellation, maximum.seq);
        self.adopt(paddle, seq);
        let lot = self.lots.get_mut(name).ok_or(Refusal::NotFound)?;
        lot.bidding.remove_maximums_of(paddle);
        lot.book_revision = seq;
        self.involve(name, paddle, seq);
        Ok(seq)
    }
}
