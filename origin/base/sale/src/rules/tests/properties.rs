//! Properties of any sale: the rules against the model, and against themselves.

use std::cell::RefCell;

use proptest::collection;
use proptest::prelude::*;
use proptest::test_runner::TestCaseResult;
use serde_json::{Value, json};

use super::Saleroom;
use super::model::{self, Coverage, Model, Phase, Rules, Version};
use crate::catalogue::Listing;
use crate::testing::steps::{
    self, Act, Amount, Entry, PADDLES, Sender, Step, catalogue, newest_catalogue, newest_steps,
    steps,
};
use crate::testing::{check, is_step, listing, step_above, terms};
use crate::{Command, LotCommand, NextSale, Notice, Source, Terms};

pub(super) fn assert_reached(coverage: RefCell<Coverage>, expected: &[&str]) {
    let coverage = coverage.into_inner();
    let missing: Vec<_> = expected.iter().filter(|name| !coverage.contains(**name)).collect();
    assert!(missing.is_empty(), "no case reaches {missing:?}");
}

/// What the model expects of the clerk's view.
fn expected_view(lot: &model::Lot, rules: &Rules) -> Value {
    let terms = &rules.terms;
    let (state, outcome) = match lot.phase {
        Phase::Waiting => ("waiting", None),
        Phase::Open => ("open", None),
        Phase::Sold => ("closed", Some("sold")),
        Phase::Unsold => ("closed", Some("unsold")),
        Phase::Withdrawn => ("closed", Some("withdrawn")),
    };
    let maximums = lot.ranking(u64::MAX, rules).into_iter().map(|(maximum, _)| {
        json!({
            "seq": maximum.seq, "subject": maximum.paddle, "name": null,
            "amount": maximum.amount, "has_bid": lot.has_bid(&maximum),
            "goes_with_bid": lot.goes_with_bid(&maximum, rules), "channel": maximum.channel,
        })
    });
    let (bill, underbid) = (lot.bill(), lot.underbid());
    json!({
        "state": state, "outcome": outcome, "price": lot.price(terms), "leader": lot.leader(),
        "minimum": lot.minimum(terms), "step": lot.step,
        "reserve": lot.listing.reserve, "reserve_met": lot.is_reserve_met(),
        "warning": lot.warning, "bid": lot.bids.last().map(|bid| bid.seq), "bids": lot.bids.len(),
        "maximums": maximums.collect::<Value>(),
        "hammer": bill.map(|bill| bill.hammer), "premium": bill.map(|bill| bill.premium),
        "fee": bill.map(|bill| bill.fee), "tax": bill.map(|bill| bill.tax),
        "total": bill.map(|bill| bill.total),
        "underbidder": underbid.map(|(paddle, _)| paddle),
        "underbid": underbid.map(|(_, amount)| amount),
    })
}

pub(super) fn compare(room: &Saleroom, model: &Model, name: &str) -> TestCaseResult {
    let Some(lot) = model.lots.get(name) else { return Ok(()) };
    let (found, expected) = (room.lot(name), expected_view(lot, &model.rules));
    for (member, value) in expected.as_object().unwrap() {
        prop_assert!(found[member] == *value, "{member}: expected {expected}, found {found}");
    }
    let channels = match lot.leading().map(|bid| bid.channel()) {
        // The first rules do not record who has left a maximum.
        Some(None) => vec![None, Some("commission")],
        channel => vec![channel.flatten()],
    };
    prop_assert!(channels.contains(&found["channel"].as_str()), "expected {channels:?} in {found}");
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

fn begin(version: Version, terms: Terms, lots: Vec<Listing>) -> (Saleroom, Model) {
    let model = Model::new(terms.clone(), version, &lots);
    match version {
        Version::First => (Saleroom::new(terms, lots), model),
        Version::Second => (Saleroom::newest(terms, lots), model),
    }
}

/// Runs a command, and sees that a refusal changes and writes nothing. Returns the `seq` that the
/// model needs.
pub(super) fn run_checked(room: &mut Saleroom, command: &Command) -> Result<u64, &'static str> {
    let (before, last_seq) = (room.sale.clone(), room.last_seq());
    let outcome = room.run(command.clone());
    if outcome.is_err() {
        assert_eq!((&room.sale, room.last_seq()), (&before, last_seq), "{command:?}");
    }
    let first_own = last_seq + 1 + u64::from(room.sale.rules() != before.rules());
    outcome.map(|seq| match command {
        Command::LeaveAll(_) => first_own,
        // Its bid follows its retraction.
        Command::Replace { .. } => first_own + 1,
        _ => seq,
    })
}

fn take(room: &mut Saleroom, model: &mut Model, command: &Command) -> Result<bool, TestCaseError> {
    let outcome = run_checked(room, command);
    let expected = model.apply(command, outcome.unwrap_or(room.last_seq() + 1));
    match (outcome, &expected) {
        (Ok(_), Ok(())) => {}
        (Err(reason), Err(reasons)) if reasons.contains(&reason) => {
            model.coverage.insert(reason);
        }
        _ => prop_assert!(false, "{command:?}: expected {expected:?}, found {outcome:?}"),
    }
    prop_assert_eq!(room.sale.rules(), model.rules.version as u32);
    let current = &room.sale.current;
    let may_be_current = |name| model.current.contains(name);
    let is_expected = current.as_ref().map_or(model.current.is_empty(), may_be_current);
    prop_assert!(is_expected, "current: expected one of {:?}, found {current:?}", model.current);
    model.current = current.iter().cloned().collect();
    Ok(outcome.is_ok())
}

fn take_steps(room: &mut Saleroom, model: &mut Model, steps: &[Step]) -> TestCaseResult {
    for step in steps {
        let command = room.command_for(step);
        if take(room, model, &command)? {
            compare(room, model, step.0)?;
        } else if matches!(&command, Command::LeaveAll(rows) if rows.len() > 1) {
            model.coverage.insert("an import of commission bids is refused");
        } else if matches!(command, Command::EnterAll(_)) {
            model.coverage.insert("an import of bidders is refused");
        }
    }
    for bidder in room.sale.bidders_after("").map(|bidder| json!(bidder)) {
        let committed = model.commitment(bidder["paddle"].as_str().unwrap());
        prop_assert!(bidder["committed"] == committed, "expected {committed}, found {bidder}");
    }
    model.lots.keys().try_for_each(|name| compare(room, model, name))
}

/// For cases that are too rare for every run to find them.
fn assert_follows_model<const N: usize>(acts: [Act; N]) {
    let steps = acts.map(|act| Step("1", act));
    for version in [Version::First, Version::Second] {
        let (mut room, mut model) = begin(version, terms(), vec![listing("1")]);
        take_steps(&mut room, &mut model, &steps).unwrap();
    }
}

fn version() -> impl Strategy<Value = Version> {
    prop_oneof![Just(Version::First), Just(Version::Second)]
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
fn an_ask_does_not_hold_back_a_maximum_above_the_price() {
    assert_follows_model([
        Act::Plain(LotCommand::Open.into()),
        Act::Bid("ann", Source::Max, Some(Amount::Exactly(120)), Sender::Clerk),
        Act::Ask(Amount::Exactly(121)),
        Act::Close(Entry::Leading, None),
        Act::Buyer("bob"),
        Act::Plain(LotCommand::Reopen.into()),
    ]);
}

#[test]
fn a_maximum_that_is_gone_names_no_other_bids() {
    assert_follows_model([
        Act::Reserve(Some(150)),
        Act::Bid("ann", Source::Max, None, Sender::Clerk),
        Act::Plain(LotCommand::Open.into()),
        Act::Again(0, 60),
        Act::Retract(Entry::Leading),
        Act::Retract(Entry::Back(2)),
    ]);
}

#[test]
fn a_later_sale_owes_nothing_to_the_one_before() {
    check(30, (version(), catalogue(), steps(), steps()), |(version, lots, earlier, later)| {
        let (mut room, mut model) = begin(version, terms(), lots.clone());
        take_steps(&mut room, &mut model, &earlier)?;
        let pass = |name: &String| Command::Lot(name.clone(), LotCommand::Pass { seen: None });
        let open = room.sale.lots().filter(|(_, lot)| lot.is_open());
        let mut change: Vec<_> = open.map(|(name, _)| pass(name)).collect();
        let pause = Command::Notice(Notice { text: None, paused: true });
        change.extend((version == Version::Second).then_some(pause));
        change.push(Command::Next(NextSale { drops_waiting: true, ..NextSale::default() }));
        change.push(Command::List { lots, updates: false });
        for command in change {
            prop_assert!(take(&mut room, &mut model, &command)?);
        }
        take_steps(&mut room, &mut model, &later)?;
        prop_assert!(room.replayed().is_some());
        Ok(())
    });
}

/// What a run must reach under any rules.
const SITUATIONS: &[&str] = &[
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
const REFUSALS: &[&str] = &[
    "too-low",
    "off-step",
    "already-leading",
    "over-limit",
    "invalid",
    "not-allowed",
    "not-open",
    "closed",
    "not-found",
    "unseen-bid",
    "exists",
    "conflict",
];

#[test]
fn any_commands_do_what_the_model_does_under_the_first_rules() {
    let coverage = RefCell::new(Coverage::new());
    check(150, (catalogue(), steps()), |(lots, steps)| {
        let (mut room, mut model) = begin(Version::First, terms(), lots);
        take_steps(&mut room, &mut model, &steps)?;
        prop_assert!(room.replayed().is_some());
        coverage.borrow_mut().extend(model.coverage);
        Ok(())
    });
    assert_reached(coverage, &[SITUATIONS, REFUSALS].concat());
}

#[test]
fn any_commands_do_what_the_model_does_under_the_second_rules() {
    let coverage = RefCell::new(Coverage::new());
    check(300, (steps::rates(), newest_catalogue(), newest_steps()), |(rates, lots, steps)| {
        let (mut room, mut model) =
            begin(Version::Second, steps::with_rates(&terms(), rates), lots);
        take_steps(&mut room, &mut model, &steps)?;
        prop_assert!(room.replayed().is_some());
        coverage.borrow_mut().extend(model.coverage);
        Ok(())
    });
    let new_situations = [
        "a kept place wins a tie",
        "an earlier, lower maximum has the same ceiling",
        "the reserve is a ceiling",
        "the ask is a ceiling",
        "the house bids by the clerk's step",
        "the house bids a derived start",
        "a raised maximum goes with its round",
        "a maximum is cancelled",
        "an ask on a waiting lot",
        "a bid is given to the room",
        "the house answers a bid that was given to the room",
        "a lot with bids is put back",
        "a limit counts several units",
        "sold below the reserve",
        "sold by the unit",
        "sold with a fee and tax",
        "sold with an underbidder",
        "a corrected buyer owes no fee",
        "paused",
        "a maximum is left in a pause",
        "bidders are imported",
        "commission bids are imported",
        "an import of bidders is refused",
        "an import of commission bids is refused",
    ];
    assert_reached(coverage, &[SITUATIONS, REFUSALS, &new_situations].concat());
}

#[test]
fn a_sale_under_way_follows_the_model_through_an_upgrade() {
    let coverage = RefCell::new(Coverage::new());
    let earlier = collection::vec(steps::step(), 0..30);
    check(100, (catalogue(), earlier, newest_steps()), |(lots, earlier, later)| {
        let (mut room, mut model) = begin(Version::First, terms(), lots);
        take_steps(&mut room, &mut model, &earlier)?;
        room.has_newest_rules = true;
        model.is_upgraded = true;
        take_steps(&mut room, &mut model, &later)?;
        prop_assert!(room.replayed().is_some());
        coverage.borrow_mut().extend(model.coverage);
        Ok(())
    });
    let moves = ["the sale moves to the second rules", "the move forgets a replaced maximum"];
    assert_reached(coverage, &moves);
}

#[test]
fn the_order_of_maximums_left_before_a_lot_opens_decides_only_ties() {
    let left = collection::vec(1..640_u64, 1..=PADDLES.len()).prop_flat_map(|amounts| {
        let left: Vec<_> = PADDLES.into_iter().zip(amounts).collect();
        (Just(left.clone()), Just(left).prop_shuffle())
    });
    let cases = (version(), steps::start(), steps::reserve(), left);
    check(200, cases, |(version, start, reserve, (one, other))| {
        let (terms, least) = (terms(), start.unwrap_or(10));
        let ceiling = |amount| {
            let exact = reserve.filter(|_| version == Version::Second);
            let is_allowed = |lower: &u64| is_step(&terms, *lower) || Some(*lower) == exact;
            (least..=amount).rfind(is_allowed).unwrap_or(least)
        };
        let mut results = Vec::new();
        for order in [one, other] {
            let lot = Listing { start, reserve, ..listing("1") };
            let (mut room, _) = begin(version, terms.clone(), vec![lot]);
            let mut counting = Vec::new();
            for (paddle, amount) in order {
                let is_accepted = room.bid("1", paddle, Source::Max, amount).is_ok();
                prop_assert_eq!(is_accepted, amount >= least);
                counting.extend(is_accepted.then(|| (ceiling(amount), paddle)));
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
fn under_the_first_rules_retractions_restore_price_leader_minimum_and_maximums() {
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
fn the_hammer_falls_only_on_the_named_bid() {
    let cases = (version(), catalogue(), collection::vec(steps::step(), 0..25));
    check(40, cases, |(version, lots, steps)| {
        let (mut room, _) = begin(version, terms(), lots);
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
