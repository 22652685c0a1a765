//! A naive model of a sale, written from the manual and not from the rules.
//! It keeps lists and searches them. Only [`clock`] knows the time.

mod bill;
pub(super) mod clock;
mod lot;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::lot::{Lot, Phase};
use crate::catalogue::Listing;
use crate::{Bid, Cancellation, Command, Commission, FLOOR, LotCommand, Source, Terms};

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

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Version {
    #[default]
    First = 1,
    Second = 2,
}

/// What holds for all lots.
#[derive(Clone, Debug, Default)]
pub(super) struct Rules {
    pub(super) terms: Terms,
    pub(super) version: Version,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) rules: Rules,
    /// Whether all origins know the second rules.
    pub(super) is_upgraded: bool,
    pub(super) is_paused: bool,
    pub(super) lots: BTreeMap<String, Lot>,
    /// Any one of these is the current lot.
    pub(super) current: Vec<String>,
    pub(super) coverage: Coverage,
    /// The lots that were open, in the order of their closings.
    closings: Vec<String>,
    /// By paddle, from the tokens.
    limits: BTreeMap<String, Option<u64>>,
    clerks_limits: BTreeMap<String, Option<u64>>,
}

impl Model {
    pub(super) fn new(terms: Terms, version: Version, lots: &[Listing]) -> Self {
        let is_upgraded = version == Version::Second;
        let mut model = Self { rules: Rules { terms, version }, is_upgraded, ..Self::default() };
        model.list(lots, false).unwrap();
        model
    }

    /// `seq` is that of the command's bid, first maximum or other own entry. The house's bids
    /// follow it.
    pub(super) fn apply(&mut self, command: &Command, seq: u64) -> Result<(), Reasons> {
        let mut changed = self.clone();
        if self.moves_with(command) {
            changed.move_to_second_rules();
        }
        changed.obey(command, seq)?;
        *self = changed;
        Ok(())
    }

    fn lots_in(&self, phase: Phase) -> Vec<String> {
        let lots = self.lots.iter().filter(|(_, lot)| lot.phase == phase);
        lots.map(|(name, _)| name.clone()).collect()
    }

    fn moves_with(&self, command: &Command) -> bool {
        let is_bidders = match command {
            Command::Bid(bid) => bid.identity.is_some(),
            Command::Register { .. } | Command::CancelMaximum(_) => true,
            _ => false,
        };
        let is_behind = self.is_upgraded && self.rules.version == Version::First;
        is_behind && !is_bidders && self.lots_in(Phase::Open).is_empty()
    }

    fn move_to_second_rules(&mut self) {
        self.rules.version = Version::Second;
        self.coverage.insert("the sale moves to the second rules");
        for lot in self.lots.values_mut() {
            lot.forget_replaced_maximums(&mut self.coverage);
        }
    }

    fn obey(&mut self, command: &Command, seq: u64) -> Result<(), Reasons> {
        match command {
            Command::ListAt(..) | Command::AdoptRules => unreachable!("only a replay has it"),
            Command::Terms(terms) => {
                let is_in_use = self.lots.values().any(Lot::is_bid_on);
                let is_other_currency = terms.currency != self.rules.terms.currency;
                refuse_if(&[(is_in_use && is_other_currency, "conflict")])?;
                self.rules.terms = terms.clone();
            }
            Command::List { lots, updates } => self.list(lots, *updates)?,
            Command::Register { paddle, identity } => {
                self.limits.insert(paddle.clone(), identity.limit);
            }
            Command::Enter { paddle, particulars } => self.enter(paddle, particulars.bid_limit)?,
            Command::EnterAll(rows) => {
                for (paddle, particulars) in rows {
                    let earlier = self.clerks_limits.get(paddle).copied().flatten();
                    self.enter(paddle, particulars.bid_limit.or(earlier))?;
                }
                self.coverage.insert("bidders are imported");
            }
            Command::Next(next) => {
                let has = |phase| !self.lots_in(phase).is_empty();
                let is_unfinished = has(Phase::Open) || has(Phase::Waiting) && !next.drops_waiting;
                refuse_if(&[(self.lots.is_empty() || is_unfinished, "conflict")])?;
                let Self { rules, is_upgraded, coverage, .. } = std::mem::take(self);
                *self = Self { rules, is_upgraded, coverage, ..Self::default() };
            }
            Command::Notice(notice) => self.is_paused = notice.paused,
            Command::Bid(bid) => self.bid(bid, seq)?,
            Command::LeaveAll(rows) => self.leave_all(rows, seq)?,
            Command::Replace { seq: replaced, bid } => self.replace(*replaced, bid, seq)?,
            Command::CancelMaximum(Cancellation { lot, paddle, .. }) => {
                let lot = self.lots.get_mut(lot).ok_or(vec!["not-found", "not-open"])?;
                lot.cancel(paddle)?;
                self.coverage.insert("a maximum is cancelled");
            }
            Command::Lot(name, command) => self.on_lot(name, command, seq)?,
        }
        Ok(())
    }

    fn enter(&mut self, paddle: &str, limit: Option<u64>) -> Result<(), Reasons> {
        refuse_if(&[(paddle == FLOOR, "not-allowed")])?;
        self.clerks_limits.insert(paddle.to_owned(), limit);
        Ok(())
    }

    fn list(&mut self, listings: &[Listing], updates: bool) -> Result<(), Reasons> {
        for listing in listings {
            let is_fixed = |lot: &Lot| !updates || lot.phase != Phase::Waiting;
            refuse_if(&[(self.lots.get(&listing.lot).is_some_and(is_fixed), "exists")])?;
            self.lots.entry(listing.lot.clone()).or_default().relist(listing.clone())?;
        }
        Ok(())
    }

    fn on_lot(&mut self, name: &str, command: &LotCommand, seq: u64) -> Result<(), Reasons> {
        let lot = self.lots.get_mut(name).ok_or(vec!["not-found"])?;
        let was_open = lot.phase == Phase::Open;
        let needs_bidding = matches!(
            command,
            LotCommand::Close { .. }
                | LotCommand::SellBelowReserve { .. }
                | LotCommand::Countdown(_)
        );
        let mut reasons = applying(&[(self.is_paused && needs_bidding, "paused")]);
        reasons.extend(
            lot.obey(command, seq, &self.rules, &mut self.coverage).err().unwrap_or_default(),
        );
        if !reasons.is_empty() {
            return Err(reasons);
        }
        if lot.is_closed() && was_open {
            self.closings.push(name.to_owned());
        }
        match command {
            LotCommand::Open | LotCommand::Reopen => self.current = vec![name.to_owned()],
            LotCommand::Wait if self.current == [name] => {
                self.current = self.lots_in(Phase::Open);
                if self.current.is_empty() {
                    let last = self.closings.iter().rfind(|name| self.lots[*name].is_closed());
                    self.current.extend(last.cloned());
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// What counts against a paddle's limit.
    pub(super) fn commitment(&self, paddle: &str) -> u64 {
        self.lots.values().map(|lot| lot.commitment(paddle)).sum()
    }

    fn token_limit(&self, bid: &Bid) -> Option<u64> {
        let known = self.limits.get(&bid.paddle).copied().flatten();
        bid.identity.as_ref().map_or(known, |identity| identity.limit)
    }

    /// The checks of any bid or maximum that counts with `amount`, whatever the lot's minimum.
    fn objections(&self, bid: &Bid, lot: &Lot, amount: u64) -> Vec<(bool, &'static str)> {
        let clerks_limit = self.clerks_limits.get(&bid.paddle).copied().flatten();
        let limit = clerks_limit.or(self.token_limit(bid));
        let own_maximum = lot.unbeaten_maximum(&bid.paddle).filter(|_| lot.phase == Phase::Open);
        let elsewhere = self.commitment(&bid.paddle) - lot.commitment(&bid.paddle);
        let total = elsewhere + amount.max(own_maximum.unwrap_or(0)) * lot.units();
        let is_waiting = lot.phase == Phase::Waiting;
        let is_early_maximum = is_waiting && bid.source == Source::Max;
        let currency = &self.rules.terms.currency;
        vec![
            (lot.is_closed(), "closed"),
            (is_waiting && !is_early_maximum, "not-open"),
            (self.is_paused && !is_early_maximum, "paused"),
            (bid.paddle == FLOOR && bid.source != Source::Floor, "not-allowed"),
            (bid.currency.as_ref().is_some_and(|meant| meant != currency), "invalid"),
            (limit.is_some_and(|limit| total > limit), "over-limit"),
        ]
    }

    fn bid(&mut self, bid: &Bid, seq: u64) -> Result<(), Reasons> {
        let unknown = if bid.identity.is_some() { "not-open" } else { "not-found" };
        let lot = self.lots.get(&bid.lot).ok_or(vec![unknown])?;
        let amount = lot.counted_amount(bid, &self.rules);
        let objections = [self.objections(bid, lot, amount), lot.objections(bid, &self.rules)];
        refuse_if(&objections.concat())?;

        let token_limit = self.token_limit(bid);
        let clerks_limit = self.clerks_limits.get(&bid.paddle).copied().flatten();
        let is_overruled = clerks_limit.zip(token_limit).is_some_and(|(one, other)| one != other);
        self.coverage.extend(applying(&[
            (is_overruled, "a clerk's limit overrules a token's"),
            (token_limit.is_some() && lot.units() > 1, "a limit counts several units"),
            (self.is_paused, "a maximum is left in a pause"),
        ]));
        self.limits.insert(bid.paddle.clone(), token_limit);
        let lot = self.lots.get_mut(&bid.lot).unwrap();
        lot.take(bid, amount, seq, &self.rules, &mut self.coverage);
        Ok(())
    }

    fn leave_all(&mut self, rows: &[Commission], mut seq: u64) -> Result<(), Reasons> {
        let count_bids =
            |model: &Self| model.lots.values().map(|lot| lot.bids.len()).sum::<usize>();
        for Commission { paddle, lot, amount } in rows {
            let bids_before = count_bids(self);
            self.bid(&crate::testing::bid(lot, paddle, Source::Max, *amount), seq)?;
            seq += 1 + (count_bids(self) - bids_before) as u64;
        }
        self.coverage.extend(applying(&[(rows.len() > 1, "commission bids are imported")]));
        Ok(())
    }

    fn replace(&mut self, replaced: u64, bid: &Bid, seq: u64) -> Result<(), Reasons> {
        let lot = self.lots.get(&bid.lot).ok_or(vec!["not-found"])?;
        let leading = lot.bids.last();
        let amount = leading.map_or(0, |leading| leading.amount);
        let mut objections = self.objections(bid, lot, amount);
        objections.extend([
            (leading.is_none_or(|leading| leading.seq != replaced), "unseen-bid"),
            (leading.is_some_and(|leading| leading.source != Source::Online), "conflict"),
        ]);
        refuse_if(&objections)?;
        let lot = self.lots.get_mut(&bid.lot).unwrap();
        lot.undo_round();
        lot.take(bid, amount, seq, &self.rules, &mut self.coverage);
        let is_answered = lot.bids.last().is_some_and(|leading| leading.seq != seq);
        self.coverage.insert(if is_answered {
            "the house answers a bid that was given to the room"
        } else {
            "a bid is given to the room"
        });
        Ok(())
    }
}
