//! The bids and maximums on one lot: who leads, what the house bids, and how a bid is taken back.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::prices::Prices;
use super::{Channel, FLOOR, Rules, Source};
use crate::stored::by_name;

/// The rounds that are kept, and so how far back a clerk can retract. Older bids are only in the log.
const ROUNDS_MAX: usize = 100;
/// By the first rules: a bidder's earlier maximums that a retraction can return to.
const EARLIER_MAXIMUMS_MAX: usize = 8;

/// A bid that stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StandingBid {
    pub(super) seq: u64,
    pub(super) paddle: String,
    pub(super) amount: u64,
    pub(super) source: Source,
    /// For a bid of the house: that of its maximum.
    #[serde(default, with = "by_name")]
    maximums_channel: Option<Channel>,
    /// Who made it, if a clerk has put it down to another paddle.
    #[serde(default, with = "by_name")]
    made_by: Option<String>,
}

impl StandingBid {
    pub(super) fn new(seq: u64, paddle: String, amount: u64, source: Source) -> Self {
        Self { seq, paddle, amount, source, maximums_channel: None, made_by: None }
    }

    /// A bidder who has not made an internet or commission bid can only have been in the room.
    pub(super) fn source_of_buyer(&self) -> Source {
        let is_anothers = self.made_by.as_ref().is_some_and(|maker| *maker != self.paddle);
        if is_anothers && self.source != Source::Phone { Source::Floor } else { self.source }
    }

    /// `None` for a bid of the house by the first rules.
    pub(super) fn channel(&self) -> Option<Channel> {
        match self.source_of_buyer() {
            Source::Floor => Some(Channel::Floor),
            Source::Phone => Some(Channel::Phone),
            Source::Online => Some(Channel::Internet),
            Source::Max => self.maximums_channel,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Maximum {
    pub(super) seq: u64,
    pub(super) amount: u64,
    /// The `seq` of the first standing bid that the house has made for it.
    pub(super) first_bid: Option<u64>,
    /// The entry of an equal maximum that it has replaced, and whose place in a tie it has.
    #[serde(default, with = "by_name")]
    place: Option<u64>,
    /// The first rules do not keep it.
    #[serde(default, with = "by_name")]
    pub(super) channel: Option<Channel>,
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

// Stored by position: see `stored` to add a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bidding {
    /// Oldest first.
    rounds: VecDeque<Round>,
    /// The last bid that is too old to be retracted.
    base: Option<StandingBid>,
    pub(super) count: u64,
    /// The next minimum, if the clerk has set one.
    pub(super) ask: Option<u64>,
    /// By paddle. The last one counts, and only the first rules keep others.
    maximums: BTreeMap<String, Vec<Maximum>>,
}

/// What has set a round off.
pub(super) enum Cause {
    Bid(StandingBid),
    Maximum(u64),
    /// The lot has opened, or its prices have changed.
    Clerk,
    /// Bids were retracted, of which the highest was `price`.
    Retraction {
        price: u64,
    },
}

/// What a retraction has taken back.
pub(super) struct Retracted {
    pub(super) bids: Vec<StandingBid>,
    /// The entry and the paddle of a maximum that has gone with them.
    pub(super) maximum: Option<(u64, String)>,
}

/// The higher wins, and of equal amounts the earlier.
type Strength = (u64, Reverse<u64>);

/// What a round is played against.
#[derive(Clone, Copy)]
struct Contest<'a> {
    rules: Rules,
    prices: Prices<'a>,
    /// The leading bid's amount, or 0.
    price: u64,
    /// The least that can be bid, or the amount of the bid that is answered.
    minimum: u64,
    /// No maximum counts for more.
    limit: u64,
}

impl Contest<'_> {
    fn ceiling(self, amount: u64) -> u64 {
        match self.rules {
            Rules::First => amount,
            Rules::Second if amount >= self.limit => self.limit,
            Rules::Second => self.prices.ceiling(amount, self.price, self.minimum),
        }
    }

    fn strength(self, maximum: Maximum) -> Strength {
        (self.ceiling(maximum.amount), Reverse(maximum.place.unwrap_or(maximum.seq)))
    }

    /// The house has bid for the strongest maximum, so no other ties with that bid.
    fn strength_of_bid(self, bid: &StandingBid) -> Strength {
        let holds_any_tie = self.rules != Rules::First && bid.source == Source::Max;
        (bid.amount, Reverse(if holds_any_tie { 0 } else { bid.seq }))
    }
}

impl Bidding {
    pub(super) fn leading(&self) -> Option<&StandingBid> {
        self.history().next()
    }

    /// The leading bid's amount, or 0.
    pub(super) fn price(&self) -> u64 {
        self.leading().map_or(0, |bid| bid.amount)
    }

    /// The highest bid of another bidder than the leader. Unnamed bids on the floor are all different.
    pub(super) fn underbid(&self) -> Option<&StandingBid> {
        let leader = &self.leading()?.paddle;
        self.history().skip(1).find(|bid| bid.paddle != *leader || bid.paddle == FLOOR)
    }

    /// The standing bids of the last [`ROUNDS_MAX`] rounds and the one before them, newest first.
    pub(super) fn history(&self) -> impl Iterator<Item = &StandingBid> {
        self.rounds.iter().rev().flat_map(|round| round.bids.iter().rev()).chain(&self.base)
    }

    /// Whether a bid of this paddle stands, or may be among those that are only in the log.
    pub(super) fn may_have_bid_of(&self, paddle: &str) -> bool {
        self.base.is_some() || self.history().any(|bid| bid.paddle == paddle)
    }

    pub(super) fn maximum_of(&self, paddle: &str) -> Option<Maximum> {
        self.maximums.get(paddle)?.last().copied()
    }

    pub(super) fn maximums(&self) -> impl Iterator<Item = (&String, Maximum)> {
        self.maximums.iter().filter_map(|(paddle, all)| Some((paddle, *all.last()?)))
    }

    /// The maximums, with the one that would win first.
    pub(super) fn ranking(&self, rules: Rules, prices: Prices) -> Vec<(&String, Maximum)> {
        let contest = self.contest(rules, prices);
        let mut maximums: Vec<_> = self.maximums().collect();
        maximums.sort_unstable_by_key(|(_, maximum)| Reverse(contest.strength(*maximum)));
        maximums
    }

    fn contest<'a>(&self, rules: Rules, prices: Prices<'a>) -> Contest<'a> {
        Contest {
            rules,
            prices,
            price: self.price(),
            minimum: self.minimum(prices),
            limit: u64::MAX,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0 && self.maximums.is_empty()
    }

    /// The lowest amount that can be bid next.
    pub(super) fn minimum(&self, prices: Prices) -> u64 {
        let above_price = || self.leading().map(|bid| prices.step_above(bid.amount));
        self.ask.or_else(above_price).unwrap_or(prices.start)
    }

    /// By the first rules: leaves a maximum on top of the bidder's earlier ones.
    pub(super) fn stack_maximum(&mut self, paddle: &str, seq: u64, amount: u64) {
        let own = self.maximums.entry(paddle.to_owned()).or_default();
        if own.len() > EARLIER_MAXIMUMS_MAX {
            own.remove(0);
        }
        own.push(Maximum { seq, amount, first_bid: None, place: None, channel: None });
    }

    /// Leaves a bidder's one maximum, as entry `seq`.
    pub(super) fn set_maximum(
        &mut self,
        paddle: &str,
        seq: u64,
        amount: u64,
        channel: Channel,
        prices: Prices,
    ) {
        let contest = self.contest(Rules::Second, prices);
        let replaced = self.maximum_of(paddle);
        let equal = replaced.filter(|old| contest.ceiling(old.amount) == contest.ceiling(amount));
        let place = equal.map(|old| old.place.unwrap_or(old.seq));
        let maximum = Maximum { seq, amount, first_bid: None, place, channel: Some(channel) };
        self.maximums.insert(paddle.to_owned(), vec![maximum]);
        if let Some(old) = replaced {
            self.pass_rounds_on(old.seq, seq);
        }
    }

    /// Otherwise a maximum would bid again at once when its predecessor's bids are retracted.
    fn pass_rounds_on(&mut self, old: u64, new: u64) {
        let rounds = self.rounds.iter_mut().filter(|round| round.maximum == Some(old));
        rounds.for_each(|round| round.maximum = Some(new));
    }

    /// For the move from the first rules.
    pub(super) fn forget_replaced_maximums(&mut self) {
        let mut successions = Vec::new();
        for own in self.maximums.values_mut() {
            let Some(last) = own.pop() else { continue };
            successions.extend(own.drain(..).map(|old| (old.seq, last.seq)));
            own.push(last);
        }
        successions.into_iter().for_each(|(old, new)| self.pass_rounds_on(old, new));
    }

    /// Takes the cause's bid, and answers it for the maximums. Returns the house's bids, whose entries
    /// follow entry `last_seq`.
    pub(super) fn play(
        &mut self,
        cause: Cause,
        rules: Rules,
        prices: Prices,
        last_seq: u64,
    ) -> Vec<StandingBid> {
        let mut contest = self.contest(rules, prices);
        let mut own = None;
        let mut maximum = None;
        match cause {
            Cause::Bid(bid) => {
                contest = Contest { price: bid.amount, minimum: bid.amount, ..contest };
                own = Some(bid);
            }
            Cause::Maximum(seq) => maximum = Some(seq),
            Cause::Retraction { price } => contest.limit = price,
            Cause::Clerk => {}
        }
        let amounts = self.answers(own.as_ref().or(self.leading()), contest);
        let mut answers = Vec::new();
        for (seq, (paddle, amount)) in (last_seq + 1..).zip(amounts) {
            let mut bid = StandingBid::new(seq, paddle, amount, Source::Max);
            if let Some(used) = self.maximums.get_mut(&bid.paddle).and_then(|all| all.last_mut()) {
                used.first_bid.get_or_insert(seq);
                bid.maximums_channel = used.channel;
            }
            answers.push(bid);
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
    fn answers(&self, leading: Option<&StandingBid>, contest: Contest) -> Vec<(String, u64)> {
        let Contest { prices, price, minimum, .. } = contest;
        let held = leading.map(|bid| contest.strength_of_bid(bid));
        let beats_leading_bid = |(_, strength): &(&String, Strength)| match held {
            Some(held) => *strength > held,
            None => strength.0 >= minimum,
        };
        let all = self.maximums().map(|(paddle, maximum)| (paddle, contest.strength(maximum)));
        let mut contenders: Vec<_> = all.filter(beats_leading_bid).collect();
        contenders.sort_unstable_by_key(|(_, strength)| *strength);
        let Some((winner, (most, _))) = contenders.pop() else { return Vec::new() };

        let outbid = leading.filter(|bid| bid.paddle != *winner).map(|bid| bid.amount);
        let runner_up = contenders.pop().map(|(paddle, (amount, _))| (paddle.clone(), amount));
        let runner_up = runner_up.filter(|(_, amount)| *amount > price);
        let to_beat = runner_up.as_ref().map(|(_, amount)| *amount).or(outbid);
        let is_needed = to_beat.is_some() || leading.is_none();
        let steps = prices.steps_through(minimum);
        let winning = to_beat.map_or(0, |amount| steps.next_above(amount)).max(minimum);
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
    pub(super) fn reassign(&mut self, paddle: &str, keeps_maker: bool) {
        let last = self.rounds.back_mut().and_then(|round| round.bids.last_mut());
        let Some(bid) = last.or(self.base.as_mut()).filter(|bid| bid.paddle != paddle) else {
            return;
        };
        let before = std::mem::replace(&mut bid.paddle, paddle.to_owned());
        if keeps_maker {
            bid.made_by.get_or_insert(before);
        }
    }

    /// Gives all of a paddle's bids and maximums to one that has none.
    pub(super) fn rename(&mut self, old: &str, new: &str) {
        let bids = self.rounds.iter_mut().flat_map(|round| &mut round.bids).chain(&mut self.base);
        let paddles = bids.flat_map(|bid| std::iter::once(&mut bid.paddle).chain(&mut bid.made_by));
        paddles.filter(|paddle| *paddle == old).for_each(|paddle| new.clone_into(paddle));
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

    /// Takes back all bids, oldest first, if they are the house's. The maximums stay.
    pub(super) fn retract_all(&mut self) -> Option<Vec<StandingBid>> {
        if self.base.is_some() || self.history().any(|bid| bid.source != Source::Max) {
            return None;
        }
        if let Some(first) = self.rounds.front() {
            self.ask = first.ask_before;
        }
        self.count = 0;
        self.maximums.values_mut().flatten().for_each(|maximum| maximum.first_bid = None);
        Some(self.rounds.drain(..).flat_map(|round| round.bids).collect())
    }

    /// Whether entry `seq` is a standing bid, or a maximum that counts and has bid.
    pub(super) fn is_in_play(&self, seq: u64) -> bool {
        let has_bid = |maximum: Maximum| maximum.seq == seq && maximum.first_bid.is_some();
        self.history().any(|bid| bid.seq == seq) || self.maximums().any(|(_, own)| has_bid(own))
    }

    /// Whether the maximum of entry `seq` counts and has not bid.
    fn has_unused_maximum(&self, seq: u64) -> bool {
        self.maximums().any(|(_, maximum)| maximum.seq == seq && maximum.first_bid.is_none())
    }

    /// Takes back the maximum of entry `seq`, if it counts and has not bid. Returns its paddle.
    pub(super) fn retract_maximum(&mut self, seq: u64) -> Option<String> {
        self.has_unused_maximum(seq).then(|| self.remove_maximum(seq))?
    }

    pub(super) fn remove_maximums_of(&mut self, paddle: &str) {
        self.maximums.remove(paddle);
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
