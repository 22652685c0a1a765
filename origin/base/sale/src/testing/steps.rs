//! Generates sales. A step names amounts and entries by their place, so that most steps apply.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::{collection, option};

use super::{bid, listing, step_above, terms};
use crate::catalogue::{Changes, Listing};
use crate::{
    Band, Bid, Command, FLOOR, Identity, Increments, LotCommand, Particulars, Sale, SaleLot,
    Source, Terms, to_json,
};

pub const PADDLES: [&str; 4] = ["ann", "bob", "cyd", "dee"];

#[derive(Clone, Copy, Debug)]
pub enum Amount {
    /// This many steps of the table above the lot's minimum.
    Steps(u64),
    /// This far from the lot's minimum.
    Offset(i64),
    /// That of the lot's strongest maximum.
    Tie,
    Exactly(u64),
}

#[derive(Clone, Copy, Debug)]
pub enum Entry {
    Leading,
    /// The lot's maximum of this rank.
    Maximum(usize),
    /// This far before the end of the log.
    Back(u64),
}

/// Whose word a bid is.
#[derive(Clone, Copy, Debug)]
pub enum Sender {
    Clerk,
    Bidder { limit: Option<u64> },
}

#[derive(Clone, Debug)]
pub enum Act {
    Bid(&'static str, Source, Option<Amount>, Sender),
    BidIn(&'static str),
    Ask(Amount),
    Close(Entry, Option<&'static str>),
    Pass(Option<Entry>),
    Retract(Entry),
    Start(Option<u64>),
    Reserve(Option<u64>),
    Buyer(&'static str),
    Plain(Box<LotCommand>),
    List { start: Option<u64>, reserve: Option<u64>, updates: bool },
    Register(&'static str, Option<u64>),
    Enter(&'static str, Option<u64>),
    Terms { currency: &'static str, is_coarse: bool },
}

/// An act, and its lot.
#[derive(Clone, Debug)]
pub struct Step(pub &'static str, pub Act);

/// Its second band begins between two steps of the first.
fn coarse_table() -> Increments {
    Increments(vec![Band { from: 0, step: 30 }, Band { from: 200, step: 25 }])
}

/// A lot's maximum of this rank, as a clerk sees it.
fn maximum(sale: &Sale, lot: &SaleLot, rank: usize) -> serde_json::Value {
    to_json(&sale.view_for_clerk(lot))["maximums"][rank].clone()
}

impl Amount {
    fn on(self, lot: &str, sale: &Sale) -> u64 {
        let terms = sale.terms();
        let Some(known) = sale.lot(lot) else { return 100 };
        let minimum = known.view(terms).minimum;
        match self {
            Self::Steps(count) => (0..count).fold(minimum, |amount, _| step_above(terms, amount)),
            Self::Offset(offset) => minimum.saturating_add_signed(offset),
            Self::Tie => maximum(sale, known, 0)["amount"].as_u64().unwrap_or(minimum),
            Self::Exactly(amount) => amount,
        }
    }
}

impl Entry {
    fn on(self, lot: &str, sale: &Sale, last_seq: u64) -> Option<u64> {
        let known = sale.lot(lot)?;
        match self {
            Self::Leading => known.view(sale.terms()).bid,
            Self::Maximum(rank) => maximum(sale, known, rank)["seq"].as_u64(),
            Self::Back(count) => Some(last_seq.saturating_sub(count).max(1)),
        }
    }
}

impl Step {
    /// For a sale whose log ends with entry `last_seq`.
    pub fn command(&self, sale: &Sale, last_seq: u64) -> Command {
        let Self(lot, act) = self;
        let on_lot = |command| Command::Lot((*lot).to_owned(), command);
        let edit = |changes| on_lot(LotCommand::Edit(Box::new(changes)));
        let identity_with = |limit| Identity { limit, ..Identity::default() };
        match act.clone() {
            Act::Bid(paddle, source, amount, sender) => {
                let amount = amount.map(|amount| amount.on(lot, sale));
                let identity = match sender {
                    Sender::Clerk => None,
                    Sender::Bidder { limit } => Some(identity_with(limit)),
                };
                Command::Bid(Bid { amount, identity, ..bid(lot, paddle, source, 0) })
            }
            Act::BidIn(currency) => {
                let plain = bid(lot, PADDLES[0], Source::Online, Amount::Steps(0).on(lot, sale));
                Command::Bid(Bid { currency: Some(currency.into()), ..plain })
            }
            Act::Ask(amount) => on_lot(LotCommand::Ask(amount.on(lot, sale))),
            Act::Close(seen, buyer) => on_lot(LotCommand::Close {
                seen: seen.on(lot, sale, last_seq),
                buyer: buyer.map(Into::into),
            }),
            Act::Pass(seen) => on_lot(LotCommand::Pass {
                seen: seen.map(|seen| seen.on(lot, sale, last_seq).unwrap_or(0)),
            }),
            Act::Retract(entry) => {
                on_lot(LotCommand::Retract(entry.on(lot, sale, last_seq).unwrap_or(1)))
            }
            Act::Start(start) => edit(Changes { start: Some(start), ..Changes::default() }),
            Act::Reserve(reserve) => edit(Changes { reserve: Some(reserve), ..Changes::default() }),
            Act::Buyer(buyer) => edit(Changes { buyer: Some(buyer.into()), ..Changes::default() }),
            Act::Plain(command) => on_lot(*command),
            Act::List { start, reserve, updates } => {
                Command::List { lots: vec![Listing { start, reserve, ..listing(lot) }], updates }
            }
            Act::Register(paddle, limit) => {
                Command::Register { paddle: paddle.into(), identity: identity_with(limit) }
            }
            Act::Enter(paddle, bid_limit) => {
                let particulars = Particulars { name: None, bid_limit };
                Command::Enter { paddle: paddle.into(), particulars }
            }
            Act::Terms { currency, is_coarse } => {
                let increments = if is_coarse { coarse_table() } else { terms().increments };
                let earlier = sale.terms().clone();
                Command::Terms(Terms { currency: currency.into(), increments, ..earlier })
            }
        }
    }
}

pub fn start() -> impl Strategy<Value = Option<u64>> {
    select(vec![Some(100), None, Some(105), Some(133), Some(470)])
}

pub fn reserve() -> impl Strategy<Value = Option<u64>> {
    option::of(select(vec![150, 50, 100, 137, 185, 200, 520]))
}

fn limit() -> impl Strategy<Value = Option<u64>> {
    option::weighted(0.4, select(vec![150, 250, 300, 400, 700]))
}

fn amount() -> impl Strategy<Value = Amount> {
    prop_oneof![
        3 => (0..2_u64).prop_map(Amount::Steps),
        3 => (2..9_u64).prop_map(Amount::Steps),
        2 => (-15..70_i64).prop_map(Amount::Offset),
        2 => Just(Amount::Tie),
    ]
}

fn entry() -> impl Strategy<Value = Entry> {
    prop_oneof![
        5 => Just(Entry::Leading),
        2 => (0..3_usize).prop_map(Entry::Maximum),
        2 => (0..4_u64).prop_map(Entry::Back),
    ]
}

/// A bid or a maximum, from any source.
pub fn bidding() -> impl Strategy<Value = Act> {
    let bidder = || limit().prop_map(|limit| Sender::Bidder { limit });
    let origin = prop_oneof![
        3 => (Just(Source::Online), bidder()),
        4 => (Just(Source::Max), bidder()),
        4 => (select(vec![Source::Floor, Source::Phone, Source::Max]), Just(Sender::Clerk)),
    ];
    let named = (select(&PADDLES[..]), origin, option::weighted(0.9, amount()));
    let unnamed = select(vec![Source::Phone, Source::Max, Source::Floor]);
    prop_oneof![
        40 => named.prop_map(|(paddle, (source, sender), amount)| {
            Act::Bid(paddle, source, amount, sender)
        }),
        4 => amount()
            .prop_map(|amount| Act::Bid(FLOOR, Source::Floor, Some(amount), Sender::Clerk)),
        1 => unnamed.prop_map(|source| Act::Bid(FLOOR, source, None, Sender::Clerk)),
    ]
}

fn act() -> impl Strategy<Value = Act> {
    let plain = |command| Just(Act::Plain(Box::new(command)));
    let (paddle, currency) = (|| select(&PADDLES[..]), || select(vec!["EUR", "GBP"]));
    let listed = (start(), reserve(), any::<bool>());
    prop_oneof![
        50 => bidding(),
        14 => entry().prop_map(Act::Retract),
        9 => plain(LotCommand::Open),
        8 => plain(LotCommand::Reopen),
        6 => (-40..60_i64).prop_map(|offset| Act::Ask(Amount::Offset(offset))),
        4 => plain(LotCommand::Warn),
        4 => reserve().prop_map(Act::Reserve),
        4 => (entry(), option::weighted(0.3, paddle()))
            .prop_map(|(seen, buyer)| Act::Close(seen, buyer)),
        2 => start().prop_map(Act::Start),
        2 => (paddle(), limit()).prop_map(|(paddle, limit)| Act::Register(paddle, limit)),
        3 => (paddle(), limit()).prop_map(|(paddle, limit)| Act::Enter(paddle, limit)),
        2 => paddle().prop_map(Act::Buyer),
        1 => option::of(entry()).prop_map(Act::Pass),
        1 => plain(LotCommand::Withdraw),
        1 => currency().prop_map(Act::BidIn),
        1 => listed.prop_map(|(start, reserve, updates)| Act::List { start, reserve, updates }),
        1 => (currency(), any::<bool>())
            .prop_map(|(currency, is_coarse)| Act::Terms { currency, is_coarse }),
    ]
}

/// Most are on lot 1, so that its bidding goes deep. Lot 3 is not listed at first.
pub fn step() -> impl Strategy<Value = Step> {
    let lot = prop_oneof![14 => Just("1"), 5 => Just("2"), 1 => Just("3")];
    (lot, act()).prop_map(|(lot, act)| Step(lot, act))
}

pub fn steps() -> impl Strategy<Value = Vec<Step>> {
    collection::vec(step(), 0..70)
}

pub fn catalogue() -> impl Strategy<Value = Vec<Listing>> {
    let lot = |name| {
        let prices = (start(), reserve());
        prices.prop_map(move |(start, reserve)| Listing { start, reserve, ..listing(name) })
    };
    vec![lot("1"), lot("2")]
}
