//! A naive model of a sale, written from the contract and the design and not from the rules.
//! It keeps lists and searches them. It has no clock.

use std::collections::{BTreeMap, BTreeSet};

use crate::catalogue::{Changes, Listing};
use crate::testing::{is_step, step_above};
use crate::{Bid, Command, FLOOR, LotCommand, Source, Terms};

/// Every reason that applies to a command. The documents do not rank them.
pub(super) type Reasons = Vec<&'static str>;

/// The situations that a run has reached.
pub(super) type Coverage = BTreeSet<&'static str>;

fn applying(cases: &[(bool, &'static str)]) -> Vec<&'static str> {
    cases.iter().filter_map(|(applies, name)| applies.then_some(*name)).collect()
}

fn refuse_if(checks: &[(bool, &'static str)]) -> Result<(), Reasons> {
    let reasons = applying(checks);
    if reasons.is_empty() { Ok(()) } else { Err(reasons) }
}

/// A maximum as it counts.
pub(super) fn rounded(terms: &Terms, amount: u64, minimum: u64) -> u64 {
    (minimum..=amount).rfind(|lower| is_step(terms, *lower)).unwrap_or(minimum)
}

#[derive(Clone, Debug)]
pub(super) struct Maximum {
    pub(super) seq: u64,
    pub(super) paddle: String,
    pub(super) amount: u64,
}

#[derive(Clone, Debug)]
pub(super) struct StandingBid {
    pub(super) seq: u64,
    pub(super) paddle: String,
    pub(super) amount: u64,
    pub(super) source: Source,
    /// The `seq` of the maximum for which the house has bid it.
    maximum: Option<u64>,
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

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Waiting,
    Open,
    Sold,
    Unsold,
    Withdrawn,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Lot {
    pub(super) phase: Phase,
    pub(super) reserve: Option<u64>,
    pub(super) warning: bool,
    pub(super) bids: Vec<StandingBid>,
    start: Option<u64>,
    ask: Option<u64>,
    /// All that are not retracted, oldest first. A paddle's last one counts.
    left: Vec<Maximum>,
    rounds: Vec<Round>,
}

impl Lot {
    fn is_closed(&self) -> bool {
        !matches!(self.phase, Phase::Waiting | Phase::Open)
    }

    fn highest(&self) -> Option<u64> {
        self.bids.last().map(|bid| bid.amount)
    }

    fn start(&self, terms: &Terms) -> u64 {
        self.start.unwrap_or_else(|| step_above(terms, 0))
    }

    pub(super) fn price(&self, terms: &Terms) -> u64 {
        self.highest().unwrap_or_else(|| self.start(terms))
    }

    pub(super) fn minimum(&self, terms: &Terms) -> u64 {
        let next = self.highest().map(|price| step_above(terms, price));
        self.ask.or(next).unwrap_or_else(|| self.start(terms))
    }

    pub(super) fn leader(&self) -> Option<&str> {
        let bid = self.bids.last().filter(|_| matches!(self.phase, Phase::Open | Phase::Sold))?;
        Some(&bid.paddle)
    }

    /// The winning bid is the buyer's from then on, also after a reopening.
    fn name_buyer(&mut self, buyer: Option<&String>) {
        if let Some((bid, buyer)) = self.bids.last_mut().zip(buyer) {
            bid.paddle.clone_from(buyer);
        }
    }

    pub(super) fn is_reserve_met(&self) -> bool {
        self.reserve.is_none() || self.highest() >= self.reserve
    }

    pub(super) fn maximum_of(&self, paddle: &str) -> Option<&Maximum> {
        self.left.iter().rfind(|maximum| maximum.paddle == paddle)
    }

    /// One for each paddle, the strongest first.
    pub(super) fn maximums(&self) -> Vec<Maximum> {
        let mut counting = self.left.clone();
        counting.retain(|maximum| self.maximum_of(&maximum.paddle).unwrap().seq == maximum.seq);
        counting.sort_by_key(|maximum| (u64::MAX - maximum.amount, maximum.seq));
        counting
    }

    pub(super) fn goes_with_bid(&self, maximum: &Maximum) -> bool {
        self.rounds.last().is_some_and(|round| round.maximum == Some(maximum.seq))
    }

    pub(super) fn has_bid(&self, maximum: &Maximum) -> bool {
        self.bids.iter().any(|bid| bid.maximum == Some(maximum.seq))
    }

    fn unbeaten_maximum(&self, paddle: &str) -> Option<u64> {
        let amount = self.maximum_of(paddle)?.amount;
        (!self.is_closed() && Some(amount) > self.highest()).then_some(amount)
    }

    /// What the lot takes of a paddle's limit.
    fn commitment(&self, paddle: &str) -> u64 {
        let leading = self.highest().filter(|_| self.leader() == Some(paddle));
        leading.max(self.unbeaten_maximum(paddle)).unwrap_or(0)
    }

    /// Whether a maximum can take the lead from somebody else, or open the bidding.
    fn challenges(&self, maximum: &Maximum, terms: &Terms) -> bool {
        let Some(leading) = self.bids.last() else { return maximum.amount >= self.minimum(terms) };
        // A corrected buyer does not inherit the age of another's maximum.
        let is_own = |seq: &u64| {
            self.left.iter().any(|left| left.seq == *seq && left.paddle == leading.paddle)
        };
        let is_earlier = maximum.seq < leading.maximum.filter(is_own).unwrap_or(leading.seq);
        let wins =
            maximum.amount > leading.amount || maximum.amount == leading.amount && is_earlier;
        wins && maximum.paddle != leading.paddle && Some(maximum.amount) >= self.ask
    }

    /// What the house bids now, and for which maximums.
    fn answers(&self, terms: &Terms) -> Vec<(Maximum, u64)> {
        let leader = self.leader();
        let mut rivals = self.maximums();
        rivals.retain(|maximum| {
            let defends = leader == Some(&maximum.paddle) && Some(maximum.amount) > self.highest();
            defends || self.challenges(maximum, terms)
        });
        let Some(winner) = rivals.first().filter(|_| self.phase == Phase::Open) else {
            return Vec::new();
        };
        let mut answers = Vec::new();
        let mut least = vec![self.reserve.filter(|reserve| *reserve <= winner.amount)];
        if let Some(second) = rivals.get(1) {
            least.push(Some(step_above(terms, second.amount)));
            if Some(second.amount) > self.highest() {
                answers.push((second.clone(), second.amount));
            }
        }
        if leader != Some(&winner.paddle) {
            least.push(Some(self.minimum(terms)));
            // The design's formula holds also where the clerk has asked for less than a step.
            least.push(self.highest().map(|price| step_above(terms, price)));
        } else if rivals.len() == 1 && self.is_reserve_met() {
            return answers;
        }
        let amount = least.into_iter().flatten().max();
        answers.extend(amount.map(|amount| (winner.clone(), amount.min(winner.amount))));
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

    /// The house answers entry `seq`, and the round is kept if it has a bid.
    fn settle(&mut self, mut round: Round, seq: u64, terms: &Terms, coverage: &mut Coverage) {
        for (seq, (maximum, amount)) in (seq + 1..).zip(self.answers(terms)) {
            let situations = [
                (Some(amount) == self.highest() && round.maximum.is_some(), "equal maximums"),
                (Some(amount) == self.highest() && round.maximum.is_none(), "a tie"),
                (Some(amount) == self.reserve, "the house bids the reserve"),
                (Some(amount) == self.ask, "the house bids the ask"),
                (!is_step(terms, amount), "the house bids off the table"),
                (self.warning, "the house ends a warning"),
            ];
            coverage.extend(applying(&situations));
            let (paddle, maximum) = (maximum.paddle, Some(maximum.seq));
            self.add_bid(StandingBid { seq, paddle, amount, source: Source::Max, maximum });
        }
        let added = &self.bids[round.bids_before..];
        let Some(leading) = added.last() else { return };
        if round.entries.is_empty() {
            round.maximum = leading.maximum;
        }
        round.entries.extend(added.iter().map(|bid| bid.seq));
        self.rounds.push(round);
    }

    fn retract(&mut self, seq: u64, coverage: &mut Coverage) -> Result<(), Reasons> {
        refuse_if(&[(self.is_closed(), "closed")])?;
        let is_named =
            |round: &mut Round| round.entries.contains(&seq) || round.maximum == Some(seq);
        if let Some(round) = self.rounds.pop_if(is_named) {
            coverage.insert(match round.maximum {
                None => "a bid is retracted",
                Some(maximum) if round.entries.contains(&maximum) => {
                    "a maximum's round is retracted"
                }
                Some(_) => "a clerk's round is retracted",
            });
            self.bids.truncate(round.bids_before);
            self.left.retain(|maximum| Some(maximum.seq) != round.maximum);
            (self.ask, self.warning) = (round.ask_before, false);
            return Ok(());
        }
        let named = self.maximums().into_iter().find(|maximum| maximum.seq == seq);
        refuse_if(&[(named.is_none_or(|maximum| self.has_bid(&maximum)), "conflict")])?;
        coverage.insert("a maximum that has not bid is retracted");
        self.left.retain(|maximum| maximum.seq != seq);
        Ok(())
    }

    fn edit(&mut self, changes: &Changes) -> Result<(), Reasons> {
        let moves_start = changes.start.is_some_and(|start| start != self.start);
        refuse_if(&[
            (moves_start && !self.bids.is_empty(), "conflict"),
            (changes.buyer.is_some() && self.phase != Phase::Sold, "conflict"),
        ])?;
        self.start = changes.start.unwrap_or(self.start);
        self.reserve = changes.reserve.unwrap_or(self.reserve);
        self.name_buyer(changes.buyer.as_ref());
        Ok(())
    }

    fn close(&mut self, phase: Phase) {
        (self.phase, self.warning) = (phase, false);
    }

    fn obey(&mut self, command: &LotCommand, coverage: &mut Coverage) -> Result<(), Reasons> {
        let closed = (self.is_closed(), "closed");
        let waiting = (self.phase == Phase::Waiting, "not-open");
        let leading = self.bids.last().map(|bid| bid.seq);
        match command {
            LotCommand::Edit(changes) => self.edit(changes)?,
            LotCommand::Retract(seq) => self.retract(*seq, coverage)?,
            LotCommand::Open => {
                refuse_if(&[closed])?;
                self.phase = Phase::Open;
            }
            LotCommand::Ask(amount) => {
                refuse_if(&[closed, waiting, (*amount <= self.highest().unwrap_or(0), "too-low")])?;
                self.ask = Some(*amount);
            }
            LotCommand::Warn => {
                refuse_if(&[closed, waiting])?;
                self.warning = true;
            }
            LotCommand::Close { seen, buyer } => {
                let is_from_floor = self.bids.last().is_some_and(|bid| bid.source == Source::Floor);
                let is_another = buyer.is_some() && buyer.as_deref() != self.leader();
                let misplaced = (is_another && !is_from_floor, "conflict");
                refuse_if(&[closed, waiting, (*seen != leading, "unseen-bid"), misplaced])?;
                let sells = leading.is_some() && self.is_reserve_met();
                coverage.insert(if sells { "sold" } else { "unsold under the hammer" });
                self.close(if sells { Phase::Sold } else { Phase::Unsold });
                self.name_buyer(buyer.as_ref().filter(|_| sells));
            }
            LotCommand::Pass { seen } => {
                let is_unseen = seen.is_some_and(|seen| seen != leading.unwrap_or(0));
                refuse_if(&[closed, (is_unseen, "unseen-bid")])?;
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
            _ => unreachable!("no step gives {command:?}"),
        }
        Ok(())
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) terms: Terms,
    pub(super) lots: BTreeMap<String, Lot>,
    pub(super) current: Option<String>,
    pub(super) coverage: Coverage,
    /// By paddle, from the tokens.
    limits: BTreeMap<String, Option<u64>>,
    clerks_limits: BTreeMap<String, Option<u64>>,
}

impl Model {
    pub(super) fn new(terms: Terms, lots: &[Listing]) -> Self {
        let mut model = Self { terms, ..Self::default() };
        model.list(lots, false).unwrap();
        model
    }

    /// `seq` is that of the command's own entry. The house's bids follow it.
    pub(super) fn apply(&mut self, command: &Command, seq: u64) -> Result<(), Reasons> {
        match command {
            Command::ListAt(..) => unreachable!("only a replay has it"),
            Command::Terms(terms) => {
                let is_bid_on = |lot: &Lot| !lot.bids.is_empty() || !lot.left.is_empty();
                let is_in_use = self.lots.values().any(is_bid_on);
                refuse_if(&[(is_in_use && terms.currency != self.terms.currency, "conflict")])?;
                self.terms = terms.clone();
            }
            Command::List { lots, updates } => self.list(lots, *updates)?,
            Command::Register { paddle, identity } => {
                self.limits.insert(paddle.clone(), identity.limit);
            }
            Command::Enter { paddle, particulars } => {
                self.clerks_limits.insert(paddle.clone(), particulars.bid_limit);
            }
            Command::Next(next) => {
                let has = |phase| self.lots.values().any(|lot| lot.phase == phase);
                let is_unfinished = has(Phase::Open) || has(Phase::Waiting) && !next.drops_waiting;
                refuse_if(&[(self.lots.is_empty() || is_unfinished, "conflict")])?;
                let coverage = std::mem::take(&mut self.coverage);
                *self = Self { coverage, ..Self::new(self.terms.clone(), &[]) };
            }
            Command::Bid(bid) => self.bid(bid, seq)?,
            Command::Lot(name, command) => {
                let lot = self.lots.get_mut(name).ok_or(vec!["not-found"])?;
                lot.obey(command, &mut self.coverage)?;
                lot.settle(lot.new_round(), seq, &self.terms, &mut self.coverage);
                if matches!(command, LotCommand::Open | LotCommand::Reopen) {
                    self.current = Some(name.clone());
                }
            }
            _ => unreachable!("no step gives {command:?}"),
        }
        Ok(())
    }

    fn list(&mut self, listings: &[Listing], updates: bool) -> Result<(), Reasons> {
        for listing in listings {
            let is_fixed = |lot: &Lot| !updates || lot.phase != Phase::Waiting;
            refuse_if(&[(self.lots.get(&listing.lot).is_some_and(is_fixed), "exists")])?;
        }
        for listing in listings {
            let lot = self.lots.entry(listing.lot.clone()).or_default();
            (lot.start, lot.reserve) = (listing.start, listing.reserve);
        }
        Ok(())
    }

    /// Returns the amount with which the bid counts.
    fn check(&self, bid: &Bid, limit: Option<u64>) -> Result<u64, Reasons> {
        let unknown = if bid.identity.is_some() { "not-open" } else { "not-found" };
        let lot = self.lots.get(&bid.lot).ok_or(vec![unknown])?;
        let (minimum, is_maximum) = (lot.minimum(&self.terms), bid.source == Source::Max);
        let asked = bid.amount.unwrap_or(minimum);
        let amount = if is_maximum { rounded(&self.terms, asked, minimum) } else { asked };
        let own_maximum = lot.unbeaten_maximum(&bid.paddle).filter(|_| lot.phase == Phase::Open);
        let others = self.lots.iter().filter(|(name, _)| **name != bid.lot);
        let elsewhere: u64 = others.map(|(_, other)| other.commitment(&bid.paddle)).sum();
        let total = elsewhere + amount.max(own_maximum.unwrap_or(0));
        let leads = lot.leader() == Some(&bid.paddle);
        refuse_if(&[
            (lot.is_closed(), "closed"),
            (lot.phase == Phase::Waiting && !is_maximum, "not-open"),
            (bid.paddle == FLOOR && bid.source != Source::Floor, "not-allowed"),
            (bid.currency.as_ref().is_some_and(|meant| *meant != self.terms.currency), "invalid"),
            (asked < minimum, "too-low"),
            (is_maximum && Some(amount) <= own_maximum, "too-low"),
            (amount > minimum && !is_step(&self.terms, amount), "off-step"),
            (bid.source == Source::Online && leads && lot.is_reserve_met(), "already-leading"),
            (limit.is_some_and(|limit| total > limit), "over-limit"),
        ])?;
        Ok(amount)
    }

    fn bid(&mut self, bid: &Bid, seq: u64) -> Result<(), Reasons> {
        let known = self.limits.get(&bid.paddle).copied().flatten();
        let limit = bid.identity.as_ref().map_or(known, |identity| identity.limit);
        let clerks = self.clerks_limits.get(&bid.paddle).copied().flatten();
        let amount = self.check(bid, clerks.or(limit))?;
        if clerks.zip(limit).is_some_and(|(clerks, tokens)| clerks != tokens) {
            self.coverage.insert("a clerk's limit overrules a token's");
        }
        let (paddle, source) = (bid.paddle.clone(), bid.source);
        self.limits.insert(paddle.clone(), limit);
        let lot = self.lots.get_mut(&bid.lot).unwrap();
        let mut round = Round { entries: vec![seq], ..lot.new_round() };
        if source == Source::Max {
            if lot.maximum_of(&paddle).is_some_and(|earlier| earlier.amount > amount) {
                self.coverage.insert("a maximum is lowered");
            }
            round.maximum = Some(seq);
            lot.left.push(Maximum { seq, paddle, amount });
        } else {
            if source == Source::Online && lot.leader() == Some(&paddle) {
                self.coverage.insert("a leader bids below the reserve");
            }
            lot.add_bid(StandingBid { seq, paddle, amount, source, maximum: None });
        }
        lot.settle(round, seq, &self.terms, &mut self.coverage);
        Ok(())
    }
}
