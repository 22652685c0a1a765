//! The newest rules and the clerk's tools, case by case.

use super::*;
use crate::LotCommand::*;
use crate::Source::{Floor, Max, Online};
use crate::catalogue::Changes;
use crate::{Cancellation, Commission, FLOOR, Moment, NextSale, Notice, Particulars, Rate};

fn one_lot(listing: Listing) -> Saleroom {
    Saleroom::newest(terms(), vec![listing])
}

fn timed(lot: &str, closes_in: u64) -> Listing {
    Listing { opens_at: Some(BEGIN), closes_at: Some(BEGIN + closes_in), ..listing(lot) }
}

fn edit(changes: Changes) -> LotCommand {
    Edit(Box::new(changes))
}

fn pause(paused: bool) -> Command {
    Command::Notice(Notice { text: None, paused })
}

impl Saleroom {
    fn lead(&self, lot: &str) -> Value {
        members(&self.lot(lot), &["leader", "price"])
    }

    fn ends(&self, lots: &[&str]) -> Vec<u64> {
        lots.iter().map(|lot| self.lot(lot)["closes_at"].as_u64().unwrap() - BEGIN).collect()
    }

    fn own_maximum(&mut self, lot: &str, paddle: &str, amount: u64) -> Result<u64, &'static str> {
        let identity = Identity { subject: Some(format!("{paddle}@house")), ..Identity::default() };
        self.run(Command::Bid(Bid { identity: Some(identity), ..bid(lot, paddle, Max, amount) }))
    }

    /// Lets the clock do what is due `elapsed` milliseconds after the beginning.
    fn advance_to(&mut self, elapsed: u64, outage_margin: Option<u64>) {
        self.time = BEGIN + elapsed;
        let moment = Moment { time: self.time, confirmed: self.time, outage_margin };
        for command in self.sale.due_commands(moment) {
            self.run(command).unwrap();
        }
    }
}

#[test]
fn a_replaced_maximum_is_gone_for_good_and_an_equal_one_keeps_its_place() {
    let room = &mut one_lot(listing("1"));
    room.bid("1", "ann", Max, 900).unwrap();
    let successor = room.bid("1", "ann", Max, 200).unwrap();
    room.on_lot("1", Retract(successor)).unwrap();
    assert_eq!(room.lot("1")["maximums"], json!([]));

    for paddle in ["bob", "cyd", "bob"] {
        room.bid("1", paddle, Max, 300).unwrap();
    }
    room.on_lot("1", Open).unwrap();
    assert_eq!(room.lead("1"), json!(["bob", 300]));
    room.replayed();
}

#[test]
fn a_maximum_off_the_table_covers_a_reserve_of_the_same_amount() {
    let room = &mut one_lot(Listing { reserve: Some(255), ..listing("1") });
    room.bid("1", "ann", Max, 255).unwrap();
    room.on_lot("1", Open).unwrap();
    room.hammer("1").unwrap();
    assert_eq!(members(&room.lot("1"), &["outcome", "price"]), json!(["sold", 255]));
}

#[test]
fn a_sale_moves_to_the_newest_rules_with_an_accepted_command_while_no_lot_is_open() {
    let room = &mut Saleroom::new(terms(), vec![listing("1"), listing("2")]);
    room.bid("2", "ann", Max, 900).unwrap();
    let successor = room.bid("2", "ann", Max, 200).unwrap();
    room.on_lot("1", Open).unwrap();
    room.has_newest_rules = true;
    room.hammer("1").unwrap();
    room.own_maximum("2", "bob", 110).unwrap();
    let before = room.last_seq();
    assert_eq!(room.on_lot("2", Warn), Err("not-open"));
    assert_eq!((room.sale.rules(), room.last_seq()), (1, before));

    room.on_lot("2", Retract(successor)).unwrap();
    let entry = &room.entries[before as usize];
    assert_eq!(members(entry, &["action", "rules"]), json!(["rules", 2]));
    assert_eq!(room.sale.standings_of("ann")[0].max, None);
    room.replayed();

    room.entries[before as usize]["rules"] = json!(3);
    let refusal = replayed(Replay::default(), &room.entries).unwrap_err();
    assert!(matches!(refusal, ReplayError::UnknownRules(3)), "{refusal}");
}

#[test]
fn a_lot_without_a_start_opens_at_a_share_of_its_low_estimate() {
    let terms = Terms { start_percent: Rate::from_percent(66.6), ..terms() };
    let estimated = |lot, estimate_low| Listing { start: None, estimate_low, ..listing(lot) };
    let lots = vec![estimated("1", Some(1_000)), estimated("2", Some(5)), estimated("3", None)];
    let room = Saleroom::newest(terms, lots);
    assert_eq!(["1", "2", "3"].map(|lot| room.lot(lot)["start"].clone()), [650, 10, 10]);
}

#[test]
fn the_room_gets_an_internet_bid_in_one_step_or_not_at_all() {
    let room = &mut one_lot(listing("1"));
    room.on_lot("1", Open).unwrap();
    let replace = |seq, paddle| Command::Replace { seq, bid: bid("1", paddle, Floor, 0) };
    let floor = room.bid("1", FLOOR, Floor, 100).unwrap();
    assert_eq!(room.run(replace(floor, FLOOR)), Err("conflict"));
    let online = room.bid("1", "ann", Online, 150).unwrap();
    assert_eq!(room.run(replace(floor, FLOOR)), Err("unseen-bid"));
    let particulars = Particulars { name: None, bid_limit: Some(140) };
    room.run(Command::Enter { paddle: "7".into(), particulars }).unwrap();
    assert_eq!(room.run(replace(online, "7")), Err("over-limit"));
    assert_eq!(room.lead("1"), json!(["ann", 150]));

    room.run(replace(online, FLOOR)).unwrap();
    assert_eq!(members(&room.lot("1"), &["leader", "price", "bids"]), json!([FLOOR, 150, 2]));
    room.replayed();
}

#[test]
fn a_step_holds_for_the_rest_of_the_lot() {
    let room = &mut one_lot(listing("1"));
    room.bid("1", "ann", Max, 200).unwrap();
    room.on_lot("1", LotCommand::Step { ask: Some(105), step: Some(25) }).unwrap();
    room.on_lot("1", Open).unwrap();
    assert_eq!(room.bid("1", "bob", Online, 140), Err("off-step"));
    room.bid("1", "bob", Online, 130).unwrap();
    assert_eq!(members(&room.lot("1"), &["price", "minimum", "increment"]), json!([155, 180, 25]));
    room.on_lot("1", LotCommand::Step { ask: None, step: None }).unwrap();
    assert_eq!(room.lot("1")["minimum"], 160);
    room.replayed();
}

#[test]
fn a_lot_that_was_opened_by_mistake_waits_again_with_its_maximums_and_its_time() {
    let planned = Listing { opens_at: Some(BEGIN + 60_000), ..listing("2") };
    let room = &mut Saleroom::newest(terms(), vec![listing("1"), planned]);
    room.on_lot("1", Open).unwrap();
    room.bid("1", "cyd", Online, 100).unwrap();
    assert_eq!(room.on_lot("1", Wait), Err("conflict"));
    room.hammer("1").unwrap();
    room.bid("2", "ann", Max, 200).unwrap();
    room.bid("2", "bob", Max, 300).unwrap();
    let waiting = room.lot("2");
    room.on_lot("2", Open).unwrap();
    room.on_lot("2", Wait).unwrap();
    let names = ["state", "opens_at", "price", "bids", "maximums", "was_offered"];
    assert_eq!(members(&room.lot("2"), &names), members(&waiting, &names));
    assert_eq!(room.sale.view().current.as_deref(), Some("1"));
    room.replayed();
}

#[test]
fn a_timed_lot_that_the_clerk_closes_early_leaves_the_next_to_close_as_the_current_one() {
    let current_after = |has_newest_rules, first: Listing, command: &LotCommand| {
        let lots = vec![first, timed("2", 90_000), timed("3", 70_000)];
        let room = &mut Saleroom::with(has_newest_rules, terms(), lots);
        for lot in ["1", "2", "3"] {
            room.on_lot(lot, Start).unwrap();
        }
        room.bid("1", "ann", Online, 100).unwrap();
        match command {
            Close { .. } => room.hammer("1").unwrap(),
            _ => room.on_lot("1", command.clone()).unwrap(),
        };
        room.replayed();
        room.sale.view().current.unwrap()
    };
    for command in [Close { seen: None, buyer: None }, Pass { seen: None }, Withdraw] {
        assert_eq!(current_after(true, timed("1", 60_000), &command), "3", "{command:?}");
        assert_eq!(current_after(false, timed("1", 60_000), &command), "1", "by the first rules");
        let under_the_hammer = Listing { closes_at: None, ..timed("1", 0) };
        assert_eq!(current_after(true, under_the_hammer, &command), "1", "its result stays shown");
    }
    assert_eq!(current_after(true, timed("1", 60_000), &Warn), "1");
}

#[test]
fn only_the_bidder_cancels_a_maximum_and_only_on_a_waiting_lot() {
    let room = &mut Saleroom::newest(terms(), vec![listing("1"), listing("2")]);
    let cancel = |lot: &str, account: &str| {
        let identity = Some(Identity { subject: Some(account.into()), ..Identity::default() });
        let (id, lot, paddle) = ("c".into(), lot.into(), "ann".into());
        Command::CancelMaximum(Cancellation { id, lot, paddle, identity })
    };
    room.own_maximum("1", "ann", 200).unwrap();
    room.own_maximum("2", "ann", 200).unwrap();
    room.on_lot("1", Open).unwrap();
    assert_eq!(room.run(cancel("1", "ann@house")), Err("conflict"));
    assert_eq!(room.run(cancel("2", "another")), Err("not-allowed"));
    room.run(cancel("2", "ann@house")).unwrap();
    assert_eq!(room.run(cancel("2", "ann@house")), Err("not-found"));
    assert_eq!(json!(room.sale.standings_of("ann")).as_array().unwrap()[1]["retracted"], true);
    assert!(!room.public_log().lines().last().unwrap().contains("ann"));
    room.replayed();
}

#[test]
fn a_buyer_pays_for_all_units_and_the_fee_only_for_an_own_bid() {
    let terms = Terms {
        premium: crate::PremiumBand::new(0, 25.0).into_iter().collect(),
        premium_tax: Rate::from_percent(20.0),
        online_fee: Rate::from_percent(4.95),
        ..terms()
    };
    let herd = Listing { quantity: Some(12), unit: Some("head".into()), ..listing("1") };
    let chairs = Listing { quantity: Some(6), ..listing("2") };
    let room = &mut Saleroom::newest(terms.clone(), vec![herd, chairs]);
    room.bid("1", "bob", Max, 140).unwrap();
    room.own_maximum("1", "ann", 200).unwrap();
    room.bid("2", "bob", Max, 140).unwrap();
    let fewer = Changes { quantity: Some(Some(11)), ..Changes::default() };
    assert_eq!(room.on_lot("1", edit(fewer)), Err("conflict"));
    let relisted = Command::List { lots: vec![listing("1")], updates: true };
    assert_eq!(room.run(relisted), Err("conflict"));
    let no_quantity = Changes { quantity: Some(None), ..Changes::default() };
    assert_eq!(room.on_lot("1", edit(no_quantity)), Err("invalid"));
    assert_eq!(room.bid("1", "cyd", Max, crate::INTEGER_MAX / 12), Err("invalid"));
    for lot in ["1", "2"] {
        room.on_lot(lot, Open).unwrap();
        room.hammer(lot).unwrap();
    }
    room.run(Command::Terms(Terms { online_fee: None, premium_tax: None, ..terms })).unwrap();

    let invoice = |room: &Saleroom, lot| {
        members(&room.lot(lot), &["channel", "hammer", "premium", "fee", "tax", "total"])
    };
    let online = json!(["internet", 1_800, 450, 89, 108, 2_447]);
    assert_eq!(invoice(room, "1"), online);
    assert_eq!(invoice(room, "2"), json!(["commission", 100, 25, 0, 5, 130]));
    let others = members(&room.lot("1"), &["customer", "underbidder", "underbid"]);
    assert_eq!(others, json!(["ann@house", "bob", 1_680]));
    let buyer = |paddle: &str| edit(Changes { buyer: Some(paddle.into()), ..Changes::default() });
    room.on_lot("1", buyer("7")).unwrap();
    assert_eq!(invoice(room, "1"), json!(["floor", 1_800, 450, 0, 90, 2_340]));
    assert_eq!(room.lot("1")["source"], "floor");
    room.on_lot("1", buyer("ann")).unwrap();
    assert_eq!(invoice(room, "1"), online);
    room.replayed();
}

#[test]
fn the_hammer_sells_below_the_reserve_only_if_it_is_told_to() {
    let room = &mut one_lot(Listing { reserve: Some(500), ..listing("1") });
    room.on_lot("1", Open).unwrap();
    let seen = room.bid("1", "ann", Online, 100).ok();
    room.hammer("1").unwrap();
    assert_eq!(members(&room.lot("1"), &["outcome", "underbidder"]), json!(["unsold", "ann"]));
    room.on_lot("1", Reopen).unwrap();
    assert_eq!(room.on_lot("1", SellBelowReserve { seen: None, buyer: None }), Err("unseen-bid"));
    room.on_lot("1", SellBelowReserve { seen, buyer: None }).unwrap();
    assert_eq!(members(&room.lot("1"), &["outcome", "total"]), json!(["sold", 100]));
    room.replayed();
}

#[test]
fn a_countdown_starts_again_with_a_bid_a_retraction_and_an_outage() {
    let room = &mut one_lot(listing("1"));
    assert_eq!(room.on_lot("1", Countdown(10_000)), Err("not-open"));
    room.on_lot("1", Open).unwrap();
    room.on_lot("1", Countdown(10_000)).unwrap();
    room.advance_to(9_000, None);
    room.bid("1", "ann", Online, 100).unwrap();
    let mistake = room.bid("1", "bob", Online, 110).unwrap();
    assert_eq!(room.ends(&["1"]), [19_000]);
    room.advance_to(18_000, None);
    room.on_lot("1", Retract(mistake)).unwrap();
    assert_eq!(room.ends(&["1"]), [28_000]);
    room.advance_to(40_000, Some(2_000));
    assert_eq!(room.ends(&["1"]), [52_000]);
    room.advance_to(52_000, None);
    assert_eq!(members(&room.lot("1"), &["outcome", "countdown"]), json!(["sold", null]));
    room.replayed();
}

#[test]
fn a_pause_takes_no_time_from_the_bidders() {
    let by_hand = Listing { opens_at: None, ..timed("4", 130_000) };
    let lots = vec![timed("1", 20_000), timed("2", 400_000), timed("3", 900_000), by_hand];
    let room = &mut Saleroom::newest(terms(), lots);
    room.advance_to(10_000, None);
    room.run(pause(true)).unwrap();
    room.advance_to(130_000, None);
    assert_eq!(room.bid("1", "ann", Online, 100), Err("paused"));
    assert_eq!(room.bid("1", "ann", Max, 100), Err("paused"));
    assert_eq!(room.hammer("1"), Err("paused"));
    assert_eq!(room.on_lot("1", End), Err("paused"));
    room.bid("4", "ann", Max, 100).unwrap();
    room.run(pause(false)).unwrap();
    assert_eq!(room.ends(&["1", "2", "3", "4"]), [140_000, 520_000, 900_000, 250_000]);
    room.bid("1", "ann", Online, 100).unwrap();
    room.replayed();
}

#[test]
fn a_late_bid_extends_its_group_and_no_other_lot() {
    let grouped = |lot, end| Listing { extend_group: Some("pair".into()), ..timed(lot, end) };
    let lots = vec![grouped("1", 20_000), grouped("2", 25_000), timed("3", 20_000)];
    let room = &mut Saleroom::newest(Terms { extend_by_ms: 30_000, ..terms() }, lots);
    room.advance_to(15_000, None);
    room.bid("2", "ann", Online, 100).unwrap();
    assert_eq!(room.ends(&["1", "2", "3"]), [45_000, 45_000, 20_000]);
    room.replayed();
}

#[test]
fn a_file_of_commission_bids_is_taken_whole_or_not_at_all() {
    let room = &mut Saleroom::newest(terms(), vec![listing("1"), listing("2")]);
    let entered = |name: Option<&str>, bid_limit| {
        let particulars = Particulars { name: name.map(Into::into), bid_limit };
        Command::EnterAll(vec![("007".into(), particulars)])
    };
    room.run(entered(None, Some(300))).unwrap();
    room.run(entered(Some("Ann"), None)).unwrap();
    let row = |lot: &str| Commission { paddle: "7".into(), lot: lot.into(), amount: 200 };
    let before = room.sale.clone();
    let rows = vec![row("1"), row("2"), row("9")];
    let trials = room.sale.try_out(&rows, room.last_seq(), BEGIN);
    let reasons: Vec<_> =
        trials.iter().map(|trial| trial.refusal.map(|why| why.reason())).collect();
    assert_eq!(reasons, [None, Some("over-limit"), Some("not-found")]);
    assert_eq!(room.run(Command::LeaveAll(rows)), Err("over-limit"));
    assert_eq!(room.sale, before);

    room.run(Command::LeaveAll(vec![row("1")])).unwrap();
    let maximum = members(&room.lot("1")["maximums"][0], &["subject", "name", "channel"]);
    assert_eq!(maximum, json!(["007", "Ann", "commission"]));
    room.replayed();
}

#[test]
fn purchases_stay_with_their_account_for_three_sales() {
    let room = &mut one_lot(listing("1"));
    room.own_maximum("1", "ann", 200).unwrap();
    let mut counts = Vec::new();
    for _ in 0..4 {
        room.on_lot("1", Open).unwrap();
        room.hammer("1").unwrap();
        room.run(Command::Next(NextSale::default())).unwrap();
        room.run(Command::List { lots: vec![listing("1")], updates: false }).unwrap();
        counts.push(room.sale.purchases_of("another paddle", Some("ann@house")).len());
        assert!(room.sale.purchases_of("ann", Some("bob@house")).is_empty());
    }
    assert_eq!(counts, [1, 1, 1, 0]);
    room.replayed();
}
