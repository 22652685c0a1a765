//! Properties of any sale: the rules against the model, and against themselves.

use std::cell::RefCell;

use proptest::collection;
use proptest::prelude::*;
use proptest::test_runner::TestCaseResult;
use serde_json::{Value, json};

use super::Saleroom;
use super::model::{self, Coverage, Model, Phase};
use crate::catalogue::Listing;
use crate::testing::steps::{self, Act, Amount, PADDLES, Sender, Step, catalogue, steps};
use crate::testing::{check, listing, step_above, terms};
use crate::{Command, LotCommand, NextSale, Source, Terms};

fn assert_reached(coverage: RefCell<Coverage>, expected: &[&str]) {
    let coverage = coverage.into_inner();
    let missing: Vec<_> = expected.iter().filter(|name| !coverage.contains(**name)).collect();
    assert!(missing.is_empty(), "no case reaches {missing:?}");
}

/// What the model expects of the clerk's view.
fn expected_view(lot: &model::Lot, terms: &Terms) -> Value {
    let (state, outcome) = match lot.phase {
        Phase::Waiting => ("waiting", None),
        Phase::Open => ("open", None),
        Phase::Sold => ("closed", Some("sold")),
        Phase::Unsold => ("closed", Some("unsold")),
        Phase::Withdrawn => ("closed", Some("withdrawn")),
    };
    let maximums = lot.maximums().into_iter().map(|maximum| {
        json!({
            "seq": maximum.seq, "subject": maximum.paddle, "name": null,
            "amount": maximum.amount, "has_bid": lot.has_bid(&maximum),
            "goes_with_bid": lot.goes_with_bid(&maximum), "channel": null,
        })
    });
    json!({
        "state": state, "outcome": outcome, "price": lot.price(terms), "leader": lot.leader(),
        "minimum": lot.minimum(terms), "reserve": lot.reserve, "reserve_met": lot.is_reserve_met(),
        "warning": lot.warning, "bid": lot.bids.last().map(|bid| bid.seq), "bids": lot.bids.len(),
        "maximums": maximums.collect::<Value>(),
    })
}

fn compare(room: &Saleroom, model: &Model, name: &str) -> TestCaseResult {
    let Some(lot) = model.lots.get(name) else { return Ok(()) };
    let (found, expected) = (room.lot(name), expected_view(lot, &model.terms));
    for (member, value) in expected.as_object().unwrap() {
        prop_assert!(found[member] == *value, "{member}: expected {expected}, found {found}");
    }
    for (shown, bid) in found["history"].as_array().unwrap().iter().zip(lot.bids.iter().rev()) {
        let is_same = shown["amount"] == bid.amount && shown["source"] == bid.source.name();
        prop_assert!(is_same && shown["subject"] == bid.paddle, "expected {bid:?} in {found}");
    }
    for paddle in PADDLES {
        let standing = room.sale.lot(name).unwrap().standing_of(paddle);
        let maximum = lot.maximum_of(paddle).map(|maximum| maximum.amount);
        prop_assert_eq!((standing.leading, standing.max), (lot.leader() == Some(paddle), maximum));
    }
    Ok(())
}

/// Takes the steps in a room and in the model. Returns the situations that they have reached.
fn follow_model(lots: Vec<Listing>, steps: &[Step]) -> Result<Coverage, TestCaseError> {
    let mut model = Model::new(terms(), &lots);
    let mut room = Saleroom::new(terms(), lots);
    take_steps(&mut room, &mut model, steps)?;
    Ok(model.coverage)
}

fn take_steps(room: &mut Saleroom, model: &mut Model, steps: &[Step]) -> TestCaseResult {
    for step in steps {
        let command = room.command_for(step);
        let outcome = room.run(command.clone());
        let expected = model.apply(&command, outcome.unwrap_or(0));
        match (outcome, &expected) {
            (Ok(_), Ok(())) => compare(room, model, step.0)?,
            (Err(reason), Err(reasons)) if reasons.contains(&reason) => {
                model.coverage.insert(reason);
            }
            _ => prop_assert!(false, "{command:?}: expected {expected:?}, found {outcome:?}"),
        }
        prop_assert_eq!(&room.sale.current, &model.current);
    }
    model.lots.keys().try_for_each(|name| compare(room, model, name))
}

/// For cases that are too rare for every run to find them.
fn assert_follows_model<const N: usize>(acts: [Act; N]) {
    follow_model(vec![listing("1")], &acts.map(|act| Step("1", act))).unwrap();
}

#[test]
fn a_corrected_catalogue_does_not_bring_a_withdrawn_lot_back() {
    let corrected = Act::List { start: Some(100), reserve: None, updates: true };
    assert_follows_model([Act::Plain(LotCommand::Withdraw.into()), corrected]);
}

#[test]
fn a_commission_bid_without_an_amount_does_not_raise_a_maximum() {
    assert_follows_model([
        Act::Plain(LotCommand::Open.into()),
        Act::Bid("ann", Source::Max, Some(Amount::Exactly(300)), Sender::Clerk),
        Act::Bid("ann", Source::Max, None, Sender::Clerk),
    ]);
}

#[test]
fn a_limit_covers_the_maximum_on_the_lot_of_a_lower_bid() {
    assert_follows_model([
        Act::Plain(LotCommand::Open.into()),
        Act::Bid("ann", Source::Max, Some(Amount::Exactly(300)), Sender::Clerk),
        Act::Register("ann", Some(150)),
        Act::Bid("ann", Source::Phone, None, Sender::Clerk),
    ]);
}

#[test]
fn a_later_sale_owes_nothing_to_the_one_before() {
    check(30, (catalogue(), steps(), steps()), |(lots, earlier, later)| {
        let mut room = Saleroom::new(terms(), lots.clone());
        let mut model = Model::new(terms(), &lots);
        take_steps(&mut room, &mut model, &earlier)?;
        let pass = |name: &String| Command::Lot(name.clone(), LotCommand::Pass { seen: None });
        let open = room.sale.lots().filter(|(_, lot)| lot.is_open());
        let mut change: Vec<_> = open.map(|(name, _)| pass(name)).collect();
        change.push(Command::Next(NextSale { drops_waiting: true, ..NextSale::default() }));
        change.push(Command::List { lots, updates: false });
        for command in change {
            model.apply(&command, room.run(command.clone()).unwrap()).unwrap();
        }
        take_steps(&mut room, &mut model, &later)?;
        prop_assert!(room.replayed().is_some());
        Ok(())
    });
}

#[test]
fn any_commands_do_what_the_model_does() {
    let coverage = RefCell::new(Coverage::new());
    check(150, (catalogue(), steps()), |(lots, steps)| {
        coverage.borrow_mut().extend(follow_model(lots, &steps)?);
        Ok(())
    });
    let situations = [
        "a tie",
        "equal maximums",
        "the house bids the reserve",
        "the house bids the ask",
        "the house bids off the table",
        "the house ends a warning",
        "a maximum is lowered",
        "a leader bids below the reserve",
        "a bid is retracted",
        "a maximum's round is retracted",
        "a clerk's round is retracted",
        "a maximum that has not bid is retracted",
        "a clerk's limit overrules a token's",
        "sold",
        "unsold under the hammer",
        "reopened",
    ];
    let of_bids =
        ["too-low", "off-step", "already-leading", "over-limit", "invalid", "not-allowed"];
    let others = ["not-open", "closed", "not-found", "unseen-bid", "exists", "conflict"];
    assert_reached(coverage, &[&situations[..], &of_bids, &others].concat());
}

#[test]
fn the_order_of_maximums_left_before_a_lot_opens_decides_only_ties() {
    let left = collection::vec(1..640_u64, 1..=PADDLES.len()).prop_flat_map(|amounts| {
        let left: Vec<_> = PADDLES.into_iter().zip(amounts).collect();
        (Just(left.clone()), Just(left).prop_shuffle())
    });
    check(120, (steps::start(), steps::reserve(), left), |(start, reserve, (one, other))| {
        let (terms, least) = (terms(), start.unwrap_or(10));
        let mut results = Vec::new();
        for order in [one, other] {
            let lot = Listing { start, reserve, ..listing("1") };
            let mut room = Saleroom::new(terms.clone(), vec![lot]);
            let mut counting = Vec::new();
            for (paddle, amount) in order {
                let is_accepted = room.bid("1", paddle, Source::Max, amount).is_ok();
                prop_assert_eq!(is_accepted, amount >= least);
                counting
                    .extend(is_accepted.then(|| (model::rounded(&terms, amount, least), paddle)));
            }
            room.on_lot("1", LotCommand::Open).unwrap();
            // The sort is stable, so the earlier of equal amounts stays first.
            counting.sort_by_key(|(amount, _)| u64::MAX - amount);
            let highest = counting.first().map_or(least, |(amount, _)| *amount);
            let beating = counting.get(1).map(|(second, _)| step_above(&terms, *second));
            let covered = reserve.filter(|reserve| *reserve <= highest);
            let price = beating.max(covered).unwrap_or(least).clamp(least, highest);
            let (lot, winner) = (room.lot("1"), counting.first().map(|(_, paddle)| paddle));
            prop_assert_eq!((&lot["leader"], &lot["price"]), (&json!(winner), &json!(price)));
            let is_tie = counting.get(1).is_some_and(|(second, _)| *second == highest);
            results.push((price, winner.copied().filter(|_| !is_tie)));
        }
        prop_assert_eq!(results[0], results[1]);
        Ok(())
    });
}

#[test]
fn retractions_restore_price_leader_minimum_and_maximums() {
    let restorable = |room: &Saleroom| {
        let lot = room.lot("1");
        ["price", "leader", "minimum", "maximums", "history"].map(|member| lot[member].clone())
    };
    let bids = collection::vec(steps::bidding(), 1..10);
    check(
        100,
        (catalogue(), collection::vec(steps::step(), 0..25), bids),
        |(lots, steps, bids)| {
            let mut room = Saleroom::new(terms(), lots);
            for step in steps {
                room.run(room.command_for(&step)).ok();
            }
            let mut accepted = Vec::new();
            for act in bids {
                let before = restorable(&room);
                accepted
                    .extend(room.run(room.command_for(&Step("1", act))).map(|seq| (seq, before)));
            }
            for (seq, before) in accepted.into_iter().rev() {
                prop_assert_eq!(room.on_lot("1", LotCommand::Retract(seq)).err(), None);
                prop_assert_eq!(restorable(&room), before);
            }
            Ok(())
        },
    );
}

#[test]
fn a_refused_command_changes_nothing_and_a_replay_repeats_the_others() {
    check(40, (catalogue(), steps()), |(lots, steps)| {
        let mut room = Saleroom::new(terms(), lots);
        for step in steps {
            let before = room.sale.clone();
            let last_seq = room.last_seq();
            if room.run(room.command_for(&step)).is_err() {
                prop_assert_eq!((&room.sale, room.last_seq()), (&before, last_seq));
            }
        }
        prop_assert!(room.replayed().is_some());
        Ok(())
    });
}

#[test]
fn the_hammer_falls_only_on_the_named_bid() {
    check(40, (catalogue(), collection::vec(steps::step(), 0..25)), |(lots, steps)| {
        let mut room = Saleroom::new(terms(), lots);
        room.on_lot("1", LotCommand::Open).unwrap();
        for step in steps {
            room.run(room.command_for(&step)).ok();
        }
        room.on_lot("1", LotCommand::Reopen).ok();
        let (before, last) = (room.lot("1"), room.last_seq());
        let leading = before["bid"].as_u64();
        for seen in (1..=last + 1).map(Some).chain([None]).filter(|seen| *seen != leading) {
            let outcome = room.on_lot("1", LotCommand::Close { seen, buyer: None });
            prop_assert_eq!(outcome, Err("unseen-bid"));
        }
        room.on_lot("1", LotCommand::Close { seen: leading, buyer: None }).unwrap();
        let (after, sells) = (room.lot("1"), before["reserve_met"] == true);
        prop_assert_eq!((&after["bid"], &after["price"]), (&before["bid"], &before["price"]));
        prop_assert_eq!(&after["leader"], if sells { &before["leader"] } else { &Value::Null });
        Ok(())
    });
}
