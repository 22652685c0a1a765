//! The bids and maximums on one lot: who leads, what the house bids, and how a bid is taken back.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::{Increments, Source};

/// The rounds that are kept, and so how far back a clerk can retract. Older bids are only in the log.
const ROUNDS_MAX: usize = 100;
/// A bidder's earlier maximums that a retraction can return to.
const EARLIER_MAXIMUMS_MAX: usize = 8;

/// A bid that stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StandingBid {
    pub(super) seq: u64,
    pub(super) paddle: String,
    pub(super) amount: u64,
    pub(super) source: Source,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Maximum {
    pub(super) seq: u64,
    pub(super) amount: u64,
    /// The `seq` of the first standing bid that the house has made for it.
    pub(super) first_bid: Option<u64>,
}

/// A bid or a maximum with the house's answers. They are retracted together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Round {
    /// Never empty.
    bids: Vec<StandingBid>,
    /// The maximum that goes with them: the one that caused them, or else the one that leads.
    maximum: Option<u64>,
    ask_before: Option<u64>,
}

/// Snapshots store its fields by position, so it cannot gain one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bidding {
    /// Oldest first.
    rounds: VecDeque<Round>,
    /// The last bid that is too old to be retracted.
    base: Option<StandingBid>,
    pub(super) count: u64,
    /// The next minimum, if the clerk has set one.
    pub(super) ask: Option<u64>,
    /// By paddle, oldest first. The last one counts.
    maximums: BTreeMap<String, Vec<Maximum>>,
}

/// What decides the house's bids besides the bidding itself.
#[derive(Clone, Copy)]
pub(super) struct Prices<'a> {
    pub(super) table: &'a Increments,
    pub(super) start: u64,
    pub(super) reserve: u64,
}

/// What has set a round off.
pub(super) enum Cause {
    Bid(StandingBid),
    Maximum(u64),
    /// The lot has opened, or its prices have changed.
    Clerk,
}

/// What a retraction has taken back.
pub(super) struct Retracted {
    pub(super) bids: Vec<StandingBid>,
    /// The entry and the paddle of a maximum that has gone with them.
    pub(super) maximum: Option<(u64, String)>,
}

/// The higher wins, and of equal amounts the earlier.
type Strength = (u64, Reverse<u64>);

impl Maximum {
    pub(super) fn strength(self) -> Strength {
        (self.amount, Reverse(self.seq))
    }
}

impl Bidding {
    pub(super) fn leading(&self) -> Option<&StandingBid> {
        self.history().next()
    }

    /// The standing bids of the last [`ROUNDS_MAX`] rounds and the one before them, newest first.
    pub(super) fn history(&self) -> impl Iterator<Item = &StandingBid> {
        self.rounds.iter().rev().flat_map(|round| round.bids.iter().rev()).chain(&self.base)
    }

    pub(super) fn maximum_of(&self, paddle: &str) -> Option<Maximum> {
        self.maximums.get(paddle)?.last().copied()
    }

    pub(super) fn maximums(&self) -> impl Iterator<Item = (&String, Maximum)> {
        self.maximums.iter().filter_map(|(paddle, all)| Some((paddle, *all.last()?)))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0 && self.maximums.is_empty()
    }

    /// The lowest amount that can be bid next.
    pub(super) fn minimum(&self, prices: Prices) -> u64 {
        let on_table = |leading: &StandingBid| prices.table.next_above(leading.amount);
        self.ask.or_else(|| self.leading().map(on_table)).unwrap_or(prices.start)
    }

    pub(super) fn leave_maximum(&mut self, paddle: &str, seq: u64, amount: u64) {
        let own = self.maximums.entry(paddle.to_owned()).or_default();
        if own.len() > EARLIER_MAXIMUMS_MAX {
            own.remove(0);
        }
        own.push(Maximum { seq, amount, first_bid: None });
    }

    /// Takes the cause's bid, and answers it for the maximums. Returns the house's bids, whose entries
    /// follow entry `last_seq`.
    pub(super) fn play(&mut self, cause: Cause, prices: Prices, last_seq: u64) -> Vec<StandingBid> {
        let (own, mut maximum) = match cause {
            Cause::Bid(bid) => (Some(bid), None),
            Cause::Maximum(seq) => (None, Some(seq)),
            Cause::Clerk => (None, None),
        };
        let minimum = own.as_ref().map_or_else(|| self.minimum(prices), |bid| bid.amount);
        let amounts = self.answers(own.as_ref().or(self.leading()), minimum, prices);
        let mut answers = Vec::new();
        for (seq, (paddle, amount)) in (last_seq + 1..).zip(amounts) {
            if let Some(used) = self.maximums.get_mut(&paddle).and_then(|all| all.last_mut()) {
                used.first_bid.get_or_insert(seq);
            }
            answers.push(StandingBid { seq, paddle, amount, source: Source::Max });
        }
        if own.is_none() && maximum.is_none() {
            let winner = answers.last().and_then(|bid| self.maximum_of(&bid.paddle));
            maximum = winner.map(|winner| winner.seq);
        }
        let bids: Vec<_> = own.into_iter().chain(answers.iter().cloned()).collect();
        if !bids.is_empty() {
            self.count += bids.len() as u64;
            self.rounds.push_back(Round { bids, maximum, ask_before: self.ask.take() });
        }
        if self.rounds.len() > ROUNDS_MAX {
            self.base = self.rounds.pop_front().and_then(|mut oldest| oldest.bids.pop());
        }
        answers
    }

    /// What the house bids: the runner-up's whole maximum, and then the least that wins.
    fn answers(
        &self,
        leading: Option<&StandingBid>,
        minimum: u64,
        prices: Prices,
    ) -> Vec<(String, u64)> {
        let held = leading.map(|bid| (bid.amount, Reverse(bid.seq)));
        let beats_leading_bid = |(_, strength): &(&String, Strength)| match held {
            Some(held) => *strength > held,
            None => strength.0 >= minimum,
        };
        let all = self.maximums().map(|(paddle, maximum)| (paddle, maximum.strength()));
        let mut contenders: Vec<_> = all.filter(beats_leading_bid).collect();
        contenders.sort_unstable_by_key(|(_, strength)| *strength);
        let Some((winner, (most, _))) = contenders.pop() else { return Vec::new() };

        let price = leading.map_or(0, |bid| bid.amount);
        let outbid = leading.filter(|bid| bid.paddle != *winner).map(|bid| bid.amount);
        let runner_up = contenders.pop().map(|(paddle, (amount, _))| (paddle.clone(), amount));
        let runner_up = runner_up.filter(|(_, amount)| *amount > price);
        let to_beat = runner_up.as_ref().map(|(_, amount)| *amount).or(outbid);
        let is_needed = to_beat.is_some() || leading.is_none();
        let winning = to_beat.map_or(0, |amount| prices.table.next_above(amount)).max(minimum);
        let covered_reserve = if most >= prices.reserve { prices.reserve } else { 0 };
        let amount = match is_needed {
            true => Some(winning.max(covered_reserve).min(most)),
            false => (covered_reserve > price).then_some(covered_reserve),
        };
        runner_up.into_iter().chain(amount.map(|amount| (winner.clone(), amount))).collect()
    }

    /// The entry of the maximum that a retraction of the leading bid would remove.
    pub(super) fn maximum_of_last_round(&self) -> Option<u64> {
        self.rounds.back()?.maximum
    }

    /// Puts the leading bid down to another paddle.
    pub(super) fn reassign(&mut self, paddle: &str) {
        let last = self.rounds.back_mut().and_then(|round| round.bids.last_mut());
        last.or(self.base.as_mut()).into_iter().for_each(|bid| paddle.clone_into(&mut bid.paddle));
    }

    /// Gives all of a paddle's bids and maximums to one that has none.
    pub(super) fn rename(&mut self, old: &str, new: &str) {
        let bids = self.rounds.iter_mut().flat_map(|round| &mut round.bids).chain(&mut self.base);
        bids.filter(|bid| bid.paddle == old).for_each(|bid| new.clone_into(&mut bid.paddle));
        let maximums = self.maximums.remove(old);
        self.maximums.extend(maximums.map(|all| (new.to_owned(), all)));
    }

    /// Takes back the newest round, if entry `seq` is in it.
    pub(super) fn retract_round(&mut self, seq: u64) -> Option<Retracted> {
        let names_it = |round: &mut Round| {
            round.maximum == Some(seq) || round.bids.iter().any(|bid| bid.seq == seq)
        };
        let Round { bids, maximum, ask_before } = self.rounds.pop_back_if(names_it)?;
        self.count -= bids.len() as u64;
        self.ask = ask_before;
        for used in self.maximums.values_mut().flatten() {
            used.first_bid.take_if(|first| bids.iter().any(|bid| bid.seq == *first));
        }
        let maximum = maximum.and_then(|seq| Some((seq, self.remove_maximum(seq)?)));
        Some(Retracted { bids, maximum })
    }

    /// Takes back the maximum of entry `seq`, if it counts and has not bid. Returns its paddle.
    pub(super) fn retract_maximum(&mut self, seq: u64) -> Option<String> {
        let is_unused = |maximum: Maximum| maximum.seq == seq && maximum.first_bid.is_none();
        let is_retractable = self.maximums().any(|(_, maximum)| is_unused(maximum));
        is_retractable.then(|| self.remove_maximum(seq))?
    }

    fn remove_maximum(&mut self, seq: u64) -> Option<String> {
        let has_it = |all: &[Maximum]| all.iter().any(|maximum| maximum.seq == seq);
        let (paddle, all) = self.maximums.iter_mut().find(|(_, all)| has_it(all))?;
        all.retain(|maximum| maximum.seq != seq);
        let paddle = paddle.clone();
        if all.is_empty() {
            self.maximums.remove(&paddle);
        }
        Some(paddle)
    }
}
