//! What a bidder would say to the outcome of any correction, as properties of the newest rules.
//! They use no model: only what was sent, and what the sale then shows.

use std::cell::Cell;
use std::collections::BTreeMap;

use proptest::collection;
use proptest::prelude::*;
use proptest::sample::select;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Saleroom;
use crate::catalogue::{Changes, Listing};
use crate::testing::steps::{self, Act, PADDLES, Step, newest_catalogue, newest_steps};
use crate::testing::{bid, check, listing, members, terms};
use crate::{Bid, Command, Identity, LotCommand, Source};

/// The lot that the promises are about.
const LOT: &str = "1";

#[derive(Clone, Debug, PartialEq, Deserialize)]
struct ShownBid {
    seq: u64,
    subject: String,
    amount: u64,
    source: Source,
}

#[derive(Clone, Debug, Deserialize)]
struct ShownMaximum {
    seq: u64,
    subject: String,
    amount: u64,
    goes_with_bid: bool,
}

/// The clerk's view of the lot.
#[derive(Clone, Debug, Deserialize)]
struct Shown {
    state: String,
    leader: Option<String>,
    minimum: u64,
    reserve: Option<u64>,
    /// Newest first.
    history: Vec<ShownBid>,
    maximums: Vec<ShownMaximum>,
    hammer: Option<u64>,
    fee: Option<u64>,
    total: Option<u64>,
}

impl Shown {
    fn of(room: &Saleroom) -> Self {
        serde_json::from_value(room.lot(LOT)).unwrap()
    }

    fn price(&self) -> Option<u64> {
        self.history.first().map(|bid| bid.amount)
    }

    fn maximum_of(&self, paddle: &str) -> Option<u64> {
        self.maximums.iter().find(|maximum| maximum.subject == paddle).map(|maximum| maximum.amount)
    }
}

/// The maximum that was sent last for a paddle.
#[derive(Clone, Copy, Debug)]
struct Given {
    amount: u64,
    is_online: bool,
}

/// An accepted command, with the lot before and after it.
#[derive(Debug)]
struct Moment {
    command: Command,
    before: Shown,
    after: Shown,
    /// By paddle, without those that were cancelled or retracted.
    given: BTreeMap<String, Given>,
    /// By `seq`: the paddle of each bid that its bidder caused online.
    online_bids: BTreeMap<u64, String>,
}

impl Moment {
    fn clerks_command(&self) -> Option<&LotCommand> {
        match &self.command {
            Command::Lot(lot, command) if lot == LOT => Some(command),
            _ => None,
        }
    }

    /// Newest first.
    fn new_bids(&self) -> impl Iterator<Item = &ShownBid> {
        let is_new = |bid: &&ShownBid| self.before.history.iter().all(|old| old.seq != bid.seq);
        self.after.history.iter().filter(is_new)
    }

    fn lost_bids(&self) -> impl Iterator<Item = &ShownBid> {
        let is_lost = |bid: &&ShownBid| self.after.history.iter().all(|kept| kept.seq != bid.seq);
        self.before.history.iter().filter(is_lost)
    }

    fn lost_maximums(&self) -> impl Iterator<Item = &ShownMaximum> {
        let is_lost = |maximum: &&ShownMaximum| self.after.maximum_of(&maximum.subject).is_none();
        self.before.maximums.iter().filter(is_lost)
    }

    /// Brings `given` and `online_bids` up to date.
    fn take_notes(&mut self) {
        match &self.command {
            Command::Bid(bid) if bid.lot == LOT && bid.source == Source::Max => {
                let amount = bid.amount.unwrap_or(self.before.minimum);
                let given = Given { amount, is_online: bid.identity.is_some() };
                self.given.insert(bid.paddle.clone(), given);
            }
            Command::LeaveAll(rows) => {
                for row in rows.iter().filter(|row| row.lot == LOT) {
                    let given = Given { amount: row.amount, is_online: false };
                    self.given.insert(row.paddle.clone(), given);
                }
            }
            Command::CancelMaximum(cancellation) if cancellation.lot == LOT => {
                self.given.remove(&cancellation.paddle);
            }
            Command::Lot(lot, LotCommand::Retract(_)) if lot == LOT => {
                self.given.retain(|paddle, _| self.after.maximum_of(paddle).is_some());
            }
            _ => {}
        }
        let is_online = |bid: &&ShownBid| match bid.source {
            Source::Max => self.given.get(&bid.subject).is_some_and(|given| given.is_online),
            source => source == Source::Online,
        };
        let online = self.new_bids().filter(is_online).map(|bid| (bid.seq, bid.subject.clone()));
        let online: Vec<_> = online.collect();
        self.online_bids.extend(online);
    }
}

/// A sale, up to any point of its day.
#[derive(Clone, Debug)]
struct Day {
    rates: [Option<f64>; 4],
    lots: Vec<Listing>,
    steps: Vec<Step>,
}

/// The table of increments stays, since the house does not answer a change of it.
fn day() -> impl Strategy<Value = Day> {
    (steps::rates(), newest_catalogue(), newest_steps()).prop_map(|(rates, lots, mut steps)| {
        steps.retain(|step| !matches!(step.1, Act::Terms { .. } | Act::Rates(_)));
        Day { rates, lots, steps }
    })
}

impl Day {
    fn begin(&self) -> Saleroom {
        Saleroom::newest(steps::with_rates(&terms(), self.rates), self.lots.clone())
    }

    /// The sale after all steps, without a pause.
    fn run(&self) -> Saleroom {
        let mut room = self.begin();
        for step in self.steps.iter().chain([&Step(LOT, Act::Pause(false))]) {
            room.run(room.command_for(step)).ok();
        }
        room
    }
}

/// Checks a promise after each accepted command of many sales. It returns whether the moment has
/// put it to the test, and some must.
fn always(promise: impl Fn(&Moment) -> Result<bool, TestCaseError>) {
    let tests = Cell::new(0);
    check(100, day(), |day| {
        let mut room = day.begin();
        let mut before = Shown::of(&room);
        let (mut given, mut online_bids) = Default::default();
        for step in &day.steps {
            let command = room.command_for(step);
            if room.run(command.clone()).is_err() {
                continue;
            }
            let mut moment =
                Moment { command, before, after: Shown::of(&room), given, online_bids };
            moment.take_notes();
            let explain = |error| TestCaseError::fail(format!("{error} at {moment:?}"));
            let is_tested = promise(&moment).map_err(explain)?;
            tests.set(tests.get() + u32::from(is_tested));
            (before, given, online_bids) = (moment.after, moment.given, moment.online_bids);
        }
        Ok(())
    });
    assert!(tests.get() > 0, "no case puts the promise to the test");
}

#[test]
fn the_house_bids_only_for_the_maximum_that_i_gave_last_and_never_more() {
    always(|moment| {
        let by_house: Vec<_> = moment.new_bids().filter(|bid| bid.source == Source::Max).collect();
        for bid in &by_house {
            let given = moment.given.get(&bid.subject);
            prop_assert!(given.is_some_and(|given| bid.amount <= given.amount));
        }
        Ok(!by_house.is_empty())
    });
}

#[test]
fn my_maximum_is_as_i_gave_it_and_one_that_i_replaced_or_cancelled_never_returns() {
    always(|moment| {
        for paddle in PADDLES {
            let given = moment.given.get(paddle).map(|given| given.amount);
            prop_assert_eq!(moment.after.maximum_of(paddle), given);
        }
        let is_retraction = matches!(moment.clerks_command(), Some(LotCommand::Retract(_)));
        if is_retraction {
            for kept in &moment.after.maximums {
                prop_assert_eq!(moment.before.maximum_of(&kept.subject), Some(kept.amount));
            }
        }
        Ok(is_retraction && moment.lost_maximums().count() > 0)
    });
}

#[test]
fn an_undo_takes_my_maximum_only_if_the_clerk_named_it_or_was_warned() {
    always(|moment| {
        let Some(LotCommand::Retract(seq)) = moment.clerks_command() else { return Ok(false) };
        for lost in moment.lost_maximums() {
            prop_assert!(lost.seq == *seq || lost.goes_with_bid);
        }
        Ok(moment.lost_maximums().count() > 0)
    });
}

#[test]
fn an_undo_never_raises_the_price() {
    always(|moment| {
        let is_undo =
            matches!(moment.clerks_command(), Some(LotCommand::Retract(_) | LotCommand::Wait));
        prop_assert!(!is_undo || moment.after.price() <= moment.before.price());
        Ok(is_undo)
    });
}

#[test]
fn my_bid_stands_until_it_is_retracted_or_given_to_the_room() {
    always(|moment| {
        for lost in moment.lost_bids() {
            let may_go = match &moment.command {
                Command::Lot(_, LotCommand::Retract(_)) => true,
                Command::Lot(_, LotCommand::Wait) => lost.source == Source::Max,
                Command::Replace { seq, .. } => lost.seq == *seq && lost.source == Source::Online,
                _ => false,
            };
            prop_assert!(may_go);
        }
        Ok(moment.lost_bids().count() > 0)
    });
}

#[test]
fn the_room_gets_my_bid_at_my_amount_and_no_cheaper() {
    always(|moment| {
        if !matches!(&moment.command, Command::Replace { bid, .. } if bid.lot == LOT) {
            return Ok(false);
        }
        prop_assert_eq!(moment.new_bids().last().map(|bid| bid.amount), moment.before.price());
        Ok(true)
    });
}

#[test]
fn whatever_the_clerk_changes_nobody_leads_while_my_maximum_covers_the_next_bid() {
    always(|moment| {
        let lot = &moment.after;
        if lot.state != "open" {
            return Ok(false);
        }
        for maximum in &lot.maximums {
            let leads = lot.leader.as_ref() == Some(&maximum.subject);
            prop_assert!(leads || maximum.amount < lot.minimum);
        }
        Ok(moment.clerks_command().is_some() && moment.new_bids().count() > 0)
    });
}

#[test]
fn if_i_lead_and_my_maximum_covers_the_reserve_the_reserve_is_met() {
    always(|moment| {
        let lot = &moment.after;
        let maximum = lot.leader.as_ref().and_then(|leader| lot.maximum_of(leader));
        let is_covered = lot.state == "open" && lot.reserve.is_some() && maximum >= lot.reserve;
        prop_assert!(!is_covered || lot.price() >= lot.reserve);
        Ok(is_covered)
    });
}

#[test]
fn the_house_bids_against_myself_only_to_reach_the_reserve() {
    always(|moment| {
        let (Some(newest), Some(previous)) =
            (moment.new_bids().next(), moment.after.history.get(1))
        else {
            return Ok(false);
        };
        let is_against_myself = newest.source == Source::Max && newest.subject == previous.subject;
        prop_assert!(!is_against_myself || Some(newest.amount) == moment.after.reserve);
        Ok(is_against_myself)
    });
}

#[test]
fn i_pay_an_online_fee_only_for_a_bid_that_i_made_online() {
    always(|moment| {
        let lot = &moment.after;
        let has_fee = lot.fee > Some(0);
        prop_assert!(
            !has_fee || moment.online_bids.get(&lot.history[0].seq) == lot.leader.as_ref()
        );
        Ok(has_fee)
    });
}

#[test]
fn no_correction_of_a_sold_lot_changes_its_price_or_charges_me_more() {
    always(|moment| {
        let Moment { before, after, .. } = moment;
        if before.total.is_none() || after.total.is_none() {
            return Ok(false);
        }
        prop_assert_eq!(after.hammer, before.hammer);
        let without_fee = before.fee == Some(0) && after.fee == Some(0);
        if after.leader == before.leader || without_fee {
            prop_assert_eq!(after.total, before.total);
        }
        Ok(after.leader != before.leader)
    });
}

fn result(room: &Saleroom) -> Value {
    members(&room.lot(LOT), &["outcome", "leader", "price", "minimum", "total", "underbidder"])
}

/// Opens the lot, and lets the hammer fall.
fn sell(room: &mut Saleroom) -> Value {
    room.on_lot(LOT, LotCommand::Open).unwrap();
    room.hammer(LOT).unwrap();
    result(room)
}

fn leave_online(room: &mut Saleroom, paddle: &str, amount: u64) {
    let identity = Some(Identity::default());
    room.run(Command::Bid(Bid { identity, ..bid(LOT, paddle, Source::Max, amount) })).unwrap();
}

/// A waiting lot, on which the paddles leave these maximums in their order.
#[derive(Clone, Debug)]
struct Book {
    reserve: Option<u64>,
    amounts: Vec<u64>,
}

fn book() -> impl Strategy<Value = Book> {
    let amounts =
        collection::vec(select(vec![137, 150, 185, 200, 200, 205, 520]), 2..=PADDLES.len());
    (steps::reserve(), amounts).prop_map(|(reserve, amounts)| Book { reserve, amounts })
}

impl Book {
    fn room(&self) -> Saleroom {
        let lot = Listing { reserve: self.reserve, ..listing(LOT) };
        let mut room = Saleroom::newest(terms(), vec![lot]);
        for (paddle, amount) in PADDLES.iter().zip(&self.amounts) {
            leave_online(&mut room, paddle, *amount);
        }
        room
    }
}

#[test]
fn sending_the_same_maximum_again_does_not_cost_me_a_tie() {
    check(60, book(), |book| {
        let mut room = book.room();
        leave_online(&mut room, PADDLES[0], book.amounts[0]);
        prop_assert_eq!(sell(&mut room), sell(&mut book.room()));
        Ok(())
    });
}

#[test]
fn undoing_the_opening_bids_does_not_raise_the_price_whatever_i_had_left_before() {
    check(60, (book(), select(vec![137, 150, 185, 210])), |(book, amount)| {
        let mut room = book.room();
        leave_online(&mut room, "eve", 900);
        leave_online(&mut room, "eve", amount);
        room.on_lot(LOT, LotCommand::Open).unwrap();
        let before = Shown::of(&room);
        room.on_lot(LOT, LotCommand::Retract(before.history[0].seq)).unwrap();
        prop_assert!(Shown::of(&room).price() <= before.price());
        Ok(())
    });
}

#[test]
fn an_undo_does_not_raise_my_price_by_a_step_that_the_clerk_has_set_since() {
    let mut room = Saleroom::newest(terms(), vec![listing(LOT)]);
    room.on_lot(LOT, LotCommand::Open).unwrap();
    room.bid(LOT, "bob", Source::Online, 100).unwrap();
    let mine = room.bid(LOT, "ann", Source::Phone, 110).unwrap();
    leave_online(&mut room, "ann", 300);
    room.on_lot(LOT, LotCommand::Step { ask: None, step: Some(50) }).unwrap();
    room.on_lot(LOT, LotCommand::Retract(mine)).unwrap();
    assert!(Shown::of(&room).price() <= Some(110));
    room.hammer(LOT).unwrap();
    assert_eq!(room.lot(LOT)["leader"], "ann", "a maximum of 300 loses to a bid of 100");
}

#[test]
fn a_maximum_that_i_cancelled_costs_nobody_anything() {
    check(60, (book(), collection::vec(100..900_u64, 1..3)), |(book, amounts)| {
        let mut room = book.room();
        for amount in amounts {
            leave_online(&mut room, "eve", amount);
        }
        room.run(steps::cancellation(LOT, "eve")).unwrap();
        prop_assert_eq!(sell(&mut room), sell(&mut book.room()));
        Ok(())
    });
}

#[test]
fn if_my_maximum_covers_the_reserve_and_nobody_bids_as_much_i_get_the_lot() {
    let cases = (book(), 521..640_u64, 0..20_u64, any::<bool>());
    check(60, cases, |(book, reserve, margin, is_changed_late)| {
        let mut room = book.room();
        leave_online(&mut room, "eve", reserve + margin);
        if is_changed_late {
            room.on_lot(LOT, LotCommand::Open).unwrap();
        }
        let changes = Changes { reserve: Some(Some(reserve)), ..Changes::default() };
        room.on_lot(LOT, LotCommand::Edit(Box::new(changes))).unwrap();
        sell(&mut room);
        prop_assert_eq!(members(&room.lot(LOT), &["outcome", "leader"]), json!(["sold", "eve"]));
        Ok(())
    });
}

#[test]
fn a_lot_that_is_put_back_and_opened_again_gives_the_same_result() {
    check(60, day(), |mut day| {
        let ends_waiting = |step: &Step| matches!(step, Step(LOT, Act::Plain(_) | Act::Pass(_)));
        day.steps.retain(|step| !ends_waiting(step));
        let mut room = day.run();
        room.on_lot(LOT, LotCommand::Open).unwrap();
        room.on_lot(LOT, LotCommand::Wait).unwrap();
        prop_assert_eq!(sell(&mut room), sell(&mut day.run()));
        Ok(())
    });
}

#[test]
fn a_lot_that_is_reopened_and_closed_again_is_still_mine_at_the_same_price() {
    check(60, day(), |day| {
        let mut room = day.run();
        room.on_lot(LOT, LotCommand::Reopen).ok();
        let first = sell(&mut room);
        room.on_lot(LOT, LotCommand::Reopen).unwrap();
        prop_assert_eq!(sell(&mut room), first);
        Ok(())
    });
}

#[test]
fn a_quantity_without_a_unit_never_multiplies() {
    check(30, day(), |mut day| {
        day.steps.retain(|step| !matches!(step.1, Act::Quantity(..)));
        let mut records = Vec::new();
        for quantity in [None, Some(12)] {
            for lot in &mut day.lots {
                (lot.quantity, lot.unit) = (quantity, None);
            }
            let mut room = day.run();
            room.on_lot(LOT, LotCommand::Reopen).ok();
            let result = sell(&mut room);
            let bidders: Value = room.sale.bidders_after("").map(|bidder| json!(bidder)).collect();
            records.push((result, bidders));
        }
        prop_assert_eq!(&records[0], &records[1]);
        Ok(())
    });
}
