//! One lot of the model: its bids and maximums, and what the house bids.

use std::cmp::Reverse;

use super::bill::{Bill, WHOLE};
use super::{Coverage, Reasons, Rules, Version, applying, refuse_if};
use crate::catalogue::{Changes, Listing};
use crate::testing::{is_step, step_above};
use crate::{Bid, FLOOR, LotCommand, Source, Terms};

#[derive(Clone, Debug)]
pub(crate) struct Maximum {
    pub(crate) seq: u64,
    pub(crate) paddle: String,
    pub(crate) amount: u64,
    pub(crate) channel: Option<&'static str>,
    /// The entry by whose age it wins a tie.
    place: u64,
    /// Its own `seq`, and that of each maximum in whose stead it stands.
    lineage: Vec<u64>,
}

#[derive(Clone, Debug)]
pub(crate) struct StandingBid {
    pub(crate) seq: u64,
    pub(crate) paddle: String,
    pub(crate) amount: u64,
    pub(crate) source: Source,
    channel: Option<&'static str>,
    /// Its paddle before any correction.
    bidder: String,
    /// The `seq` of the maximum for which the house has bid it.
    maximum: Option<u64>,
}

impl StandingBid {
    pub(crate) fn channel(&self) -> Option<&'static str> {
        let is_corrected = self.paddle != self.bidder && self.source != Source::Phone;
        if is_corrected { Some("floor") } else { self.channel }
    }
}

/// The bids that one command has caused.
#[derive(Clone, Debug)]
struct Round {
    /// The entries that name it.
    entries: Vec<u64>,
    /// The maximum that goes with it.
    maximum: Option<u64>,
    bids_before: usize,
    ask_before: Option<u64>,
}

/// A maximum, and an amount up to which or with which the house bids for it.
type Offer = (Maximum, u64);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Waiting,
    Open,
    Sold,
    Unsold,
    Withdrawn,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Lot {
    pub(crate) listing: Listing,
    pub(crate) phase: Phase,
    pub(crate) warning: bool,
    /// The clerk's, in place of the table.
    pub(crate) step: Option<u64>,
    pub(crate) bids: Vec<StandingBid>,
    ask: Option<u64>,
    /// Oldest first. A paddle's last one counts; only the first rules keep the others.
    left: Vec<Maximum>,
    rounds: Vec<Round>,
    terms_at_hammer: Terms,
}

/// The first rules do not record who has left a maximum.
fn channel_of(bid: &Bid, rules: &Rules) -> Option<&'static str> {
    match bid.source {
        Source::Floor => Some("floor"),
        Source::Phone => Some("phone"),
        Source::Max if rules.version == Version::First => None,
        Source::Max if bid.identity.is_none() => Some("commission"),
        Source::Max | Source::Online => Some("internet"),
    }
}

/// Prices and steps.
impl Lot {
    fn highest(&self) -> Option<u64> {
        self.bids.last().map(|bid| bid.amount)
    }

    fn start(&self, terms: &Terms) -> u64 {
        let estimate = self.listing.estimate_low.zip(terms.start_percent);
        let share = estimate.map_or(0, |(low, rate)| low * u64::from(rate.0) / WHOLE);
        let derived = (1..=share).rfind(|amount| is_step(terms, *amount));
        self.listing.start.or(derived).unwrap_or_else(|| step_above(terms, 0))
    }

    pub(crate) fn price(&self, terms: &Terms) -> u64 {
        self.highest().unwrap_or_else(|| self.start(terms))
    }

    pub(crate) fn minimum(&self, terms: &Terms) -> u64 {
        let next = self.highest().map(|price| match self.step {
            Some(step) => price + step,
            None => step_above(terms, price),
        });
        self.ask.or(next).unwrap_or_else(|| self.start(terms))
    }

    fn is_step(&self, terms: &Terms, amount: u64) -> bool {
        match self.step {
            Some(step) => amount.abs_diff(self.minimum(terms)).is_multiple_of(step),
            None => is_step(terms, amount),
        }
    }

    fn step_above(&self, terms: &Terms, amount: u64) -> u64 {
        (amount + 1..u64::MAX).find(|higher| self.is_step(terms, *higher)).unwrap()
    }

    /// The most that the house bids now for a maximum of `amount`. In answer to a bid the minimum
    /// is a step, so that needs no case of its own.
    fn ceiling(&self, amount: u64, rules: &Rules) -> u64 {
        if rules.version == Version::First {
            return amount;
        }
        let others = [self.listing.reserve, self.highest(), Some(self.minimum(&rules.terms))];
        let is_allowed =
            |lower: &u64| self.is_step(&rules.terms, *lower) || others.contains(&Some(*lower));
        (0..=amount).rfind(is_allowed).unwrap_or(0)
    }
}

/// What the lot shows.
impl Lot {
    pub(super) fn is_closed(&self) -> bool {
        !matches!(self.phase, Phase::Waiting | Phase::Open)
    }

    pub(super) fn is_bid_on(&self) -> bool {
        !self.bids.is_empty() || !self.left.is_empty()
    }

    pub(super) fn units(&self) -> u64 {
        self.listing.quantity.filter(|_| self.listing.unit.is_some()).map_or(1, u64::from)
    }

    pub(crate) fn leading(&self) -> Option<&StandingBid> {
        self.bids.last().filter(|_| matches!(self.phase, Phase::Open | Phase::Sold))
    }

    pub(crate) fn leader(&self) -> Option<&str> {
        Some(&self.leading()?.paddle)
    }

    pub(crate) fn is_reserve_met(&self) -> bool {
        self.listing.reserve.is_none() || self.highest() >= self.listing.reserve
    }

    pub(crate) fn maximum_of(&self, paddle: &str) -> Option<&Maximum> {
        self.left.iter().rfind(|maximum| maximum.paddle == paddle)
    }

    /// One for each paddle, oldest first.
    fn counting(&self) -> Vec<Maximum> {
        let mut counting = self.left.clone();
        counting.retain(|maximum| self.maximum_of(&maximum.paddle).unwrap().seq == maximum.seq);
        counting
    }

    /// The maximums with their ceilings, the strongest first. None counts for more than `cap`.
    pub(crate) fn ranking(&self, cap: u64, rules: &Rules) -> Vec<Offer> {
        let mut ranking = Vec::new();
        for maximum in self.counting() {
            let ceiling =
                if maximum.amount >= cap { cap } else { self.ceiling(maximum.amount, rules) };
            ranking.push((maximum, ceiling));
        }
        ranking.sort_by_key(|(maximum, ceiling)| (Reverse(*ceiling), maximum.place));
        ranking
    }

    pub(crate) fn goes_with_bid(&self, maximum: &Maximum, rules: &Rules) -> bool {
        let Some(cause) = self.rounds.last().and_then(|round| round.maximum) else { return false };
        match rules.version {
            Version::First => maximum.seq == cause,
            Version::Second => maximum.lineage.contains(&cause),
        }
    }

    pub(crate) fn has_bid(&self, maximum: &Maximum) -> bool {
        self.bids.iter().any(|bid| bid.maximum == Some(maximum.seq))
    }

    pub(super) fn unbeaten_maximum(&self, paddle: &str) -> Option<u64> {
        let amount = self.maximum_of(paddle)?.amount;
        (!self.is_closed() && Some(amount) > self.highest()).then_some(amount)
    }

    /// What the lot takes of a paddle's limit.
    pub(super) fn commitment(&self, paddle: &str) -> u64 {
        let leading = self.highest().filter(|_| self.leader() == Some(paddle));
        leading.max(self.unbeaten_maximum(paddle)).unwrap_or(0) * self.units()
    }

    pub(crate) fn bill(&self) -> Option<Bill> {
        let won = self.bids.last().filter(|_| self.phase == Phase::Sold)?;
        Some(Bill::new(
            &self.terms_at_hammer,
            won.amount * self.units(),
            won.channel() == Some("internet"),
        ))
    }

    /// The underbidder, and that bid for all units.
    pub(crate) fn underbid(&self) -> Option<(&str, u64)> {
        let (last, earlier) = self.bids.split_last()?;
        let is_another = |bid: &&StandingBid| bid.paddle != last.paddle || bid.paddle == FLOOR;
        let bid = match self.phase {
            Phase::Sold => earlier.iter().rfind(is_another)?,
            Phase::Unsold => last,
            _ => return None,
        };
        Some((&bid.paddle, bid.amount * self.units()))
    }
}

/// Bidding.
impl Lot {
    /// The first rules round a maximum down at once.
    pub(super) fn counted_amount(&self, bid: &Bid, rules: &Rules) -> u64 {
        let minimum = self.minimum(&rules.terms);
        let given = bid.amount.unwrap_or(minimum);
        if bid.source != Source::Max || rules.version == Version::Second {
            return given;
        }
        (minimum..=given).rfind(|lower| self.is_step(&rules.terms, *lower)).unwrap_or(minimum)
    }

    /// The checks of a bid against the bidding so far.
    pub(super) fn objections(&self, bid: &Bid, rules: &Rules) -> Vec<(bool, &'static str)> {
        let (terms, amount) = (&rules.terms, self.counted_amount(bid, rules));
        let minimum = self.minimum(terms);
        let is_maximum = bid.source == Source::Max;
        let own = self.unbeaten_maximum(&bid.paddle).filter(|_| self.phase == Phase::Open);
        let is_no_raise = own.is_some_and(|own| match rules.version {
            Version::First => amount <= own,
            Version::Second => own >= minimum && amount < self.step_above(terms, own),
        });
        let leads = self.leader() == Some(&bid.paddle);
        vec![
            (bid.amount.is_some_and(|given| given < minimum), "too-low"),
            (is_maximum && is_no_raise, "too-low"),
            (!is_maximum && amount > minimum && !self.is_step(terms, amount), "off-step"),
            (bid.source == Source::Online && leads && self.is_reserve_met(), "already-leading"),
        ]
    }

    /// Takes an accepted bid or maximum, and lets the house answer.
    pub(super) fn take(
        &mut self,
        bid: &Bid,
        amount: u64,
        seq: u64,
        rules: &Rules,
        coverage: &mut Coverage,
    ) {
        let (paddle, source, channel) = (bid.paddle.clone(), bid.source, channel_of(bid, rules));
        let mut round = Round { entries: vec![seq], ..self.new_round() };
        if source == Source::Max {
            round.maximum = Some(seq);
            let maximum = Maximum { seq, paddle, amount, channel, place: seq, lineage: vec![seq] };
            self.leave(maximum, rules, coverage);
        } else {
            if source == Source::Online && self.leader() == Some(&paddle) {
                coverage.insert("a leader bids below the reserve");
            }
            let bidder = paddle.clone();
            self.add_bid(StandingBid {
                seq,
                paddle,
                amount,
                source,
                channel,
                bidder,
                maximum: None,
            });
        }
        self.settle(round, seq, u64::MAX, rules, coverage);
    }

    fn leave(&mut self, mut maximum: Maximum, rules: &Rules, coverage: &mut Coverage) {
        let is_second = rules.version == Version::Second;
        if let Some(earlier) = self.maximum_of(&maximum.paddle) {
            let is_same =
                self.ceiling(earlier.amount, rules) == self.ceiling(maximum.amount, rules);
            if is_second && is_same {
                maximum.place = earlier.place;
            }
            maximum.lineage.extend(&earlier.lineage);
            coverage.extend(applying(&[(earlier.amount > maximum.amount, "a maximum is lowered")]));
        }
        if is_second {
            self.left.retain(|earlier| earlier.paddle != maximum.paddle);
        }
        self.left.push(maximum);
    }

    pub(super) fn cancel(&mut self, paddle: &str) -> Result<(), Reasons> {
        refuse_if(&[
            (self.is_closed(), "closed"),
            (self.phase == Phase::Open, "conflict"),
            (self.maximum_of(paddle).is_none(), "not-found"),
        ])?;
        self.left.retain(|maximum| maximum.paddle != paddle);
        Ok(())
    }

    pub(super) fn forget_replaced_maximums(&mut self, coverage: &mut Coverage) {
        let counting = self.counting();
        if counting.len() < self.left.len() {
            coverage.insert("the move forgets a replaced maximum");
        }
        self.left = counting;
    }

    fn wins_tie(&self, maximum: &Maximum, leading: &StandingBid, rules: &Rules) -> bool {
        if rules.version == Version::Second {
            return leading.source != Source::Max && maximum.place < leading.seq;
        }
        // A corrected buyer does not inherit the age of another's maximum.
        let is_own = |seq: &u64| {
            self.left.iter().any(|left| left.seq == *seq && left.paddle == leading.paddle)
        };
        maximum.seq < leading.maximum.filter(is_own).unwrap_or(leading.seq)
    }

    /// Whether a maximum can open the bidding, take the lead, or raise its own leading bid.
    fn competes(&self, (maximum, ceiling): &Offer, rules: &Rules) -> bool {
        let Some(leading) = self.bids.last() else { return *ceiling >= self.minimum(&rules.terms) };
        if maximum.paddle == leading.paddle {
            return *ceiling > leading.amount;
        }
        let wins_tie = *ceiling == leading.amount && self.wins_tie(maximum, leading, rules);
        *ceiling > leading.amount || wins_tie
    }

    /// What the house bids now, and for which maximums.
    fn answers(&self, cap: u64, rules: &Rules, coverage: &mut Coverage) -> Vec<Offer> {
        let terms = &rules.terms;
        let mut rivals = self.ranking(cap, rules);
        rivals.retain(|offer| self.competes(offer, rules));
        let Some((winner, most)) = rivals.first().filter(|_| self.phase == Phase::Open) else {
            return Vec::new();
        };
        let mut answers = Vec::new();
        let mut least = vec![self.listing.reserve.filter(|reserve| reserve <= most)];
        if let Some((second, ceiling)) = rivals.get(1) {
            least.push(Some(self.step_above(terms, *ceiling)));
            if Some(*ceiling) > self.highest() {
                answers.push((second.clone(), *ceiling));
            }
            coverage.extend(applying(&[
                (ceiling == most && second.seq < winner.seq, "a kept place wins a tie"),
                (second.amount > winner.amount, "an earlier, lower maximum has the same ceiling"),
            ]));
        }
        if self.leader() != Some(&winner.paddle) {
            least.push(Some(self.minimum(terms)));
            // The house bids a whole step also where the clerk has asked for less.
            least.push(self.highest().map(|price| self.step_above(terms, price)));
        } else if rivals.len() == 1 && self.is_reserve_met() {
            return answers;
        }
        let amount = least.into_iter().flatten().max();
        answers.extend(amount.map(|amount| (winner.clone(), amount.min(*most))));
        answers
    }

    fn new_round(&self) -> Round {
        let (bids_before, ask_before) = (self.bids.len(), self.ask);
        Round { entries: Vec::new(), maximum: None, bids_before, ask_before }
    }

    fn add_bid(&mut self, bid: StandingBid) {
        self.bids.push(bid);
        (self.ask, self.warning) = (None, false);
    }

    /// The situations that a bid by the house is about to reach.
    fn situations(&self, (maximum, amount): &Offer, round: &Round, terms: &Terms) -> Reasons {
        let (is_tie, is_off_table) = (Some(*amount) == self.highest(), !is_step(terms, *amount));
        let is_reserve = Some(*amount) == self.listing.reserve;
        let is_ask = Some(*amount) == self.ask;
        let is_derived = self.listing.start.is_none() && *amount > step_above(terms, 0);
        let is_below_next_step = maximum.amount < step_above(terms, *amount);
        applying(&[
            (is_tie && round.maximum.is_some(), "equal maximums"),
            (is_tie && round.maximum.is_none(), "a tie"),
            (is_reserve, "the house bids the reserve"),
            (is_ask, "the house bids the ask"),
            (is_off_table, "the house bids off the table"),
            (self.warning, "the house ends a warning"),
            (is_reserve && is_off_table && is_below_next_step, "the reserve is a ceiling"),
            (is_ask && is_off_table && is_below_next_step, "the ask is a ceiling"),
            (self.step.is_some() && is_off_table, "the house bids by the clerk's step"),
            (is_derived && *amount == self.start(terms), "the house bids a derived start"),
        ])
    }

    /// The house answers entry `seq`, and the round is kept if it has a bid.
    fn settle(
        &mut self,
        mut round: Round,
        seq: u64,
        cap: u64,
        rules: &Rules,
        coverage: &mut Coverage,
    ) {
        for (seq, answer) in (seq + 1..).zip(self.answers(cap, rules, coverage)) {
            coverage.extend(self.situations(&answer, &round, &rules.terms));
            let (Maximum { seq: cause, paddle, channel, .. }, amount) = answer;
            let (source, maximum) = (Source::Max, Some(cause));
            let bidder = paddle.clone();
            self.add_bid(StandingBid { seq, paddle, amount, source, channel, bidder, maximum });
        }
        let added = &self.bids[round.bids_before..];
        let Some(leading) = added.last() else { return };
        if round.entries.is_empty() {
            round.maximum = leading.maximum;
        }
        round.entries.extend(added.iter().map(|bid| bid.seq));
        self.rounds.push(round);
    }
}

/// The clerk's commands.
impl Lot {
    pub(super) fn obey(
        &mut self,
        command: &LotCommand,
        seq: u64,
        rules: &Rules,
        coverage: &mut Coverage,
    ) -> Result<(), Reasons> {
        let closed = (self.is_closed(), "closed");
        let waiting = (self.phase == Phase::Waiting, "not-open");
        let (price_before, bids_before) = (self.highest(), self.bids.len());
        match command {
            LotCommand::Edit(changes) => self.edit(changes, rules, coverage)?,
            LotCommand::Retract(seq) => self.retract(*seq, rules, coverage)?,
            LotCommand::Open => {
                refuse_if(&[closed])?;
                self.phase = Phase::Open;
            }
            LotCommand::Ask(amount) => self.ask(Some(*amount), self.step, rules, coverage)?,
            LotCommand::Step { ask, step } => self.ask(*ask, *step, rules, coverage)?,
            LotCommand::Warn => {
                refuse_if(&[closed, waiting])?;
                self.warning = true;
            }
            LotCommand::Countdown(_) => refuse_if(&[closed, waiting])?,
            LotCommand::Wait => self.put_back(coverage)?,
            LotCommand::Close { seen, buyer } => {
                self.hammer(*seen, buyer.as_ref(), self.is_reserve_met(), rules, coverage)?;
            }
            LotCommand::SellBelowReserve { seen, buyer } => {
                self.hammer(*seen, buyer.as_ref(), true, rules, coverage)?;
            }
            LotCommand::Pass { seen } => {
                let leading = self.bids.last().map_or(0, |bid| bid.seq);
                refuse_if(&[closed, (seen.is_some_and(|seen| seen != leading), "unseen-bid")])?;
                self.close(Phase::Unsold);
            }
            LotCommand::Withdraw => {
                refuse_if(&[closed])?;
                self.close(Phase::Withdrawn);
            }
            LotCommand::Reopen => {
                refuse_if(&[(!self.is_closed(), "conflict")])?;
                coverage.insert("reopened");
                self.phase = Phase::Open;
            }
            LotCommand::Start | LotCommand::End | LotCommand::Extend(_) | LotCommand::Suspend => {
                unreachable!("only the clock sends {command:?}")
            }
        }
        let is_capped = rules.version == Version::Second && self.bids.len() < bids_before;
        let cap = price_before.filter(|_| is_capped).unwrap_or(u64::MAX);
        self.settle(self.new_round(), seq, cap, rules, coverage);
        Ok(())
    }

    fn ask(
        &mut self,
        ask: Option<u64>,
        step: Option<u64>,
        rules: &Rules,
        coverage: &mut Coverage,
    ) -> Result<(), Reasons> {
        let is_early = self.phase == Phase::Waiting;
        refuse_if(&[
            (self.is_closed(), "closed"),
            (is_early && ask.is_some() && rules.version == Version::First, "not-open"),
            (ask.is_some_and(|ask| ask <= self.highest().unwrap_or(0)), "too-low"),
        ])?;
        coverage.extend(applying(&[(is_early && ask.is_some(), "an ask on a waiting lot")]));
        (self.ask, self.step) = (ask.or(self.ask), step);
        Ok(())
    }

    /// Takes back the newest round's bids.
    pub(super) fn undo_round(&mut self) {
        let round = self.rounds.pop().unwrap();
        self.bids.truncate(round.bids_before);
        (self.ask, self.warning) = (round.ask_before, false);
    }

    fn retract(&mut self, seq: u64, rules: &Rules, coverage: &mut Coverage) -> Result<(), Reasons> {
        refuse_if(&[(self.is_closed(), "closed")])?;
        let is_named = |round: &&Round| round.entries.contains(&seq) || round.maximum == Some(seq);
        let is_known = self.bids.iter().any(|bid| bid.seq == seq)
            || self.left.iter().any(|maximum| maximum.seq == seq);
        if let Some(round) = self.rounds.last().filter(is_named).filter(|_| is_known) {
            coverage.insert(match round.maximum {
                None => "a bid is retracted",
                Some(cause) if round.entries.contains(&cause) => "a maximum's round is retracted",
                Some(_) => "a clerk's round is retracted",
            });
            let (gone, kept): (Vec<_>, _) =
                self.left.iter().cloned().partition(|maximum| self.goes_with_bid(maximum, rules));
            if gone.iter().any(|maximum| Some(maximum.seq) != round.maximum) {
                coverage.insert("a raised maximum goes with its round");
            }
            self.left = kept;
            self.undo_round();
            return Ok(());
        }
        let named = self.counting().into_iter().find(|maximum| maximum.seq == seq);
        refuse_if(&[(named.is_none_or(|maximum| self.has_bid(&maximum)), "conflict")])?;
        coverage.insert("a maximum that has not bid is retracted");
        self.left.retain(|maximum| maximum.seq != seq);
        Ok(())
    }

    fn put_back(&mut self, coverage: &mut Coverage) -> Result<(), Reasons> {
        let has_own_bids = self.bids.iter().any(|bid| bid.source != Source::Max);
        refuse_if(&[
            (self.phase != Phase::Open || has_own_bids, "conflict"),
            (self.is_closed(), "closed"),
            (self.phase == Phase::Waiting, "not-open"),
        ])?;
        while !self.rounds.is_empty() {
            coverage.insert("a lot with bids is put back");
            self.undo_round();
        }
        (self.phase, self.warning) = (Phase::Waiting, false);
        Ok(())
    }

    pub(super) fn relist(&mut self, listing: Listing) -> Result<(), Reasons> {
        let units_before = self.units();
        self.listing = listing;
        refuse_if(&[(self.is_bid_on() && self.units() != units_before, "conflict")])
    }

    fn edit(
        &mut self,
        changes: &Changes,
        rules: &Rules,
        coverage: &mut Coverage,
    ) -> Result<(), Reasons> {
        let earlier = self.listing.clone();
        let moves_start = changes.start.is_some_and(|start| start != earlier.start);
        refuse_if(&[
            (moves_start && !self.bids.is_empty(), "conflict"),
            (changes.buyer.is_some() && self.phase != Phase::Sold, "conflict"),
        ])?;
        self.relist(Listing {
            start: changes.start.unwrap_or(earlier.start),
            reserve: changes.reserve.unwrap_or(earlier.reserve),
            quantity: changes.quantity.unwrap_or(earlier.quantity),
            unit: changes.unit.clone().unwrap_or(earlier.unit),
            ..earlier
        })?;
        let had_fee = self.bill().is_some_and(|bill| bill.fee > 0);
        self.name_buyer(changes.buyer.as_ref());
        let keeps_channel =
            rules.version == Version::First && self.terms_at_hammer.online_fee.is_none();
        if let Some((bid, buyer)) = self.bids.last_mut().zip(changes.buyer.as_ref())
            && keeps_channel
        {
            bid.bidder.clone_from(buyer);
        }
        if had_fee && self.bill().is_some_and(|bill| bill.fee == 0) {
            coverage.insert("a corrected buyer owes no fee");
        }
        Ok(())
    }

    /// The winning bid is the buyer's from then on, also after a reopening.
    fn name_buyer(&mut self, buyer: Option<&String>) {
        if let Some((bid, buyer)) = self.bids.last_mut().zip(buyer) {
            bid.paddle.clone_from(buyer);
        }
    }

    fn hammer(
        &mut self,
        seen: Option<u64>,
        buyer: Option<&String>,
        is_enough: bool,
        rules: &Rules,
        coverage: &mut Coverage,
    ) -> Result<(), Reasons> {
        let leading = self.bids.last();
        let is_from_floor = leading.is_some_and(|bid| bid.source == Source::Floor);
        let is_another = buyer.is_some_and(|buyer| Some(buyer.as_str()) != self.leader());
        refuse_if(&[
            (self.is_closed(), "closed"),
            (self.phase == Phase::Waiting, "not-open"),
            (seen != leading.map(|bid| bid.seq), "unseen-bid"),
            (is_another && !is_from_floor, "conflict"),
        ])?;
        if leading.is_none() || !is_enough {
            coverage.insert("unsold under the hammer");
            self.close(Phase::Unsold);
            return Ok(());
        }
        self.close(Phase::Sold);
        self.name_buyer(buyer);
        self.terms_at_hammer = rules.terms.clone();
        let bill = self.bill().unwrap();
        coverage.extend(applying(&[
            (true, "sold"),
            (!self.is_reserve_met(), "sold below the reserve"),
            (self.units() > 1, "sold by the unit"),
            (bill.fee > 0 && bill.tax > 0, "sold with a fee and tax"),
            (self.underbid().is_some(), "sold with an underbidder"),
        ]));
        Ok(())
    }

    fn close(&mut self, phase: Phase) {
        (self.phase, self.warning) = (phase, false);
    }
}
