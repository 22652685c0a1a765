//! Generates sales. A step names amounts and entries by their place, so that most steps apply.

use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::{collection, option};

use super::{bid, listing, step_above, terms};
use crate::catalogue::{Changes, Listing};
use crate::{
    Band, Bid, Cancellation, Command, Commission, FLOOR, Identity, Increments, LotCommand, Notice,
    Particulars, PremiumBand, Rate, Sale, SaleLot, Source, Terms, to_json,
};

pub const PADDLES: [&str; 4] = ["ann", "bob", "cyd", "dee"];

#[derive(Clone, Copy, Debug)]
pub enum Amount {
    /// This many steps above the lot's minimum.
    Steps(u64),
    /// This far from the lot's minimum.
    Offset(i64),
    /// That of the lot's strongest maximum.
    Tie,
    /// This far above the lot's reserve.
    Reserve(u64),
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
    List {
        start: Option<u64>,
        reserve: Option<u64>,
        updates: bool,
    },
    Register(&'static str, Option<u64>),
    Enter(&'static str, Option<u64>),
    Terms {
        currency: &'static str,
        is_coarse: bool,
    },
    // The following need the second rules.
    Step(Option<Amount>, Option<u64>),
    SellBelowReserve(Entry, Option<&'static str>),
    Replace(Entry, &'static str, Source),
    Pause(bool),
    Cancel(&'static str),
    /// The bidder with the maximum of this rank sends it again, this much higher.
    Again(usize, u64),
    Quantity(Option<u32>, Option<&'static str>),
    /// The per cent of the premium's first band, its tax, the online fee and a derived start.
    Rates([Option<f64>; 4]),
    EnterAll(Vec<(&'static str, Option<u64>)>),
    /// Each row has a paddle and a lot.
    LeaveAll(Vec<(&'static str, &'static str, Amount)>),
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

pub fn cancellation(lot: &str, paddle: &str) -> Command {
    let (id, lot, paddle) = ("1".to_owned(), lot.to_owned(), paddle.to_owned());
    Command::CancelMaximum(Cancellation { id, lot, paddle, identity: None })
}

/// Without a maximum of this rank, it is a first one.
fn repeated_maximum(sale: &Sale, lot: &str, rank: usize, more: u64) -> Command {
    let earlier = sale.lot(lot).map(|known| maximum(sale, known, rank)).unwrap_or_default();
    let paddle = earlier["subject"].as_str().unwrap_or(PADDLES[rank]);
    let amount = earlier["amount"].as_u64().unwrap_or(200);
    Command::Bid(bid(lot, paddle, Source::Max, amount + more))
}

/// The premium is 12.5% from 300.
pub fn with_rates(terms: &Terms, [premium, tax, fee, start]: [Option<f64>; 4]) -> Terms {
    let bands = premium.into_iter().flat_map(|percent| [(0, percent), (300, 12.5)]);
    Terms {
        premium: bands.map(|(from, percent)| PremiumBand::new(from, percent).unwrap()).collect(),
        premium_tax: tax.and_then(Rate::from_percent),
        online_fee: fee.and_then(Rate::from_percent),
        start_percent: start.and_then(Rate::from_percent),
        ..terms.clone()
    }
}

impl Amount {
    fn on(self, lot: &str, sale: &Sale) -> u64 {
        let terms = sale.terms();
        let Some(known) = sale.lot(lot) else { return 100 };
        let view = known.view(terms);
        let minimum = view.minimum;
        let next = |amount| match to_json(&view)["step"].as_u64() {
            Some(step) => amount + step,
            None => step_above(terms, amount),
        };
        match self {
            Self::Steps(count) => (0..count).fold(minimum, |amount, _| next(amount)),
            Self::Offset(offset) => minimum.saturating_add_signed(offset),
            Self::Tie => maximum(sale, known, 0)["amount"].as_u64().unwrap_or(minimum),
            Self::Reserve(offset) => {
                let reserve = to_json(&sale.view_for_clerk(known))["reserve"].as_u64();
                reserve.unwrap_or(minimum) + offset
            }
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
            Act::Step(ask, step) => {
                on_lot(LotCommand::Step { ask: ask.map(|ask| ask.on(lot, sale)), step })
            }
            Act::SellBelowReserve(seen, buyer) => on_lot(LotCommand::SellBelowReserve {
                seen: seen.on(lot, sale, last_seq),
                buyer: buyer.map(Into::into),
            }),
            Act::Replace(entry, paddle, source) => Command::Replace {
                seq: entry.on(lot, sale, last_seq).unwrap_or(1),
                bid: Bid { amount: None, ..bid(lot, paddle, source, 0) },
            },
            Act::Pause(paused) => Command::Notice(Notice { text: None, paused }),
            Act::Cancel(paddle) => cancellation(lot, paddle),
            Act::Again(rank, more) => repeated_maximum(sale, lot, rank, more),
            Act::Quantity(quantity, unit) => edit(Changes {
                quantity: Some(quantity),
                unit: Some(unit.map(Into::into)),
                ..Changes::default()
            }),
            Act::Rates(percentages) => Command::Terms(with_rates(sale.terms(), percentages)),
            Act::EnterAll(rows) => {
                let row = |(paddle, bid_limit): (&str, _)| {
                    (paddle.to_owned(), Particulars { name: None, bid_limit })
                };
                Command::EnterAll(rows.into_iter().map(row).collect())
            }
            Act::LeaveAll(rows) => {
                let row = |(paddle, lot, amount): (&str, &str, Amount)| Commission {
                    paddle: paddle.into(),
                    lot: lot.into(),
                    amount: amount.on(lot, sale),
                };
                Command::LeaveAll(rows.into_iter().map(row).collect())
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

/// Mostly lot 1, so that its bidding goes deep. Lot 3 is not listed at first.
fn lot() -> impl Strategy<Value = &'static str> {
    prop_oneof![14 => Just("1"), 5 => Just("2"), 1 => Just("3")]
}

/// One that the first rules know.
pub fn step() -> impl Strategy<Value = Step> {
    (lot(), act()).prop_map(|(lot, act)| Step(lot, act))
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

fn quantity() -> impl Strategy<Value = (Option<u32>, Option<&'static str>)> {
    select(vec![(None, None), (Some(3), None), (Some(2), Some("head")), (Some(3), Some("head"))])
}

pub fn rates() -> impl Strategy<Value = [Option<f64>; 4]> {
    let rate = |percentages: [f64; 2]| option::weighted(0.8, select(percentages.to_vec()));
    [rate([25.0, 17.5]), rate([20.0, 7.7]), rate([5.0, 4.95]), rate([50.0, 66.667])]
}

/// An import of bidders or of commission bids.
fn import() -> impl Strategy<Value = Act> {
    let paddles = || subsequence(PADDLES.to_vec(), 1..4);
    let bidders = (paddles(), prop::bool::weighted(0.2), [limit(), limit(), limit(), limit()]);
    let commissions = (paddles(), [(); 3].map(|()| (lot(), amount())));
    prop_oneof![
        1 => bidders.prop_map(|(mut paddles, has_mistake, limits)| {
            paddles.extend(has_mistake.then_some(FLOOR));
            Act::EnterAll(paddles.into_iter().zip(limits).collect())
        }),
        2 => commissions.prop_map(|(paddles, bids)| {
            let rows = paddles.into_iter().zip(bids);
            Act::LeaveAll(rows.map(|(paddle, (lot, amount))| (paddle, lot, amount)).collect())
        }),
    ]
}

/// What the second rules add, and what they treat differently.
fn newer_act() -> impl Strategy<Value = Act> {
    let paddle = || select(&PADDLES[..]);
    let ask = prop_oneof![(-40..60_i64).prop_map(Amount::Offset), Just(Amount::Tie)];
    let step = option::weighted(0.8, select(vec![5, 7, 25]));
    let in_room =
        select(vec![(FLOOR, Source::Floor), ("ann", Source::Floor), ("bob", Source::Phone)]);
    let online = Sender::Bidder { limit: None };
    prop_oneof![
        7 => (option::of(ask), step).prop_map(|(ask, step)| Act::Step(ask, step)),
        7 => (entry(), in_room)
            .prop_map(|(entry, (paddle, source))| Act::Replace(entry, paddle, source)),
        7 => Just(Act::Plain(Box::new(LotCommand::Wait))),
        6 => (0..2_usize, select(vec![0, 3, 10, 60]))
            .prop_map(|(rank, more)| Act::Again(rank, more)),
        5 => paddle().prop_map(move |paddle| Act::Bid(paddle, Source::Online, None, online)),
        4 => (paddle(), 0..3_u64).prop_map(move |(paddle, offset)| {
            Act::Bid(paddle, Source::Max, Some(Amount::Reserve(offset)), online)
        }),
        4 => select(vec![137, 185, 200]).prop_map(|reserve| Act::Reserve(Some(reserve))),
        4 => paddle().prop_map(Act::Cancel),
        4 => paddle().prop_map(Act::Buyer),
        4 => (entry(), option::weighted(0.2, paddle()))
            .prop_map(|(seen, buyer)| Act::SellBelowReserve(seen, buyer)),
        4 => import(),
        4 => prop::bool::weighted(0.25).prop_map(Act::Pause),
        2 => quantity().prop_map(|(quantity, unit)| Act::Quantity(quantity, unit)),
        2 => rates().prop_map(Act::Rates),
    ]
}

/// Steps of all kinds, for a sale whose origins know the newest rules.
pub fn newest_steps() -> impl Strategy<Value = Vec<Step>> {
    let act = prop_oneof![2 => act(), 1 => newer_act()];
    collection::vec((lot(), act).prop_map(|(lot, act)| Step(lot, act)), 0..90)
}

/// Its lots also have estimates and quantities.
pub fn newest_catalogue() -> impl Strategy<Value = Vec<Listing>> {
    let details = || (option::weighted(0.8, select(vec![15, 250, 333])), quantity());
    (catalogue(), [details(), details()]).prop_map(|(lots, details)| {
        let detailed =
            lots.into_iter().zip(details).map(|(lot, (estimate_low, (quantity, unit)))| Listing {
                estimate_low,
                quantity,
                unit: unit.map(Into::into),
                ..lot
            });
        detailed.collect()
    })
}
