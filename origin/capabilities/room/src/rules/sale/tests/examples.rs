//! What a saleroom expects, case by case.

use super::*;
use crate::catalogue::{Changes, LOTS_MAX};
use crate::rules::sale::FLOOR;
use crate::rules::sale::LotCommand::*;
use crate::rules::sale::Source::{Floor, Max, Online, Phone};
use crate::rules::{Effects, LotTerms, event_of};

fn open_lot(listing: Listing) -> Saleroom {
    let mut room = Saleroom::new(terms(), vec![listing]);
    room.on_lot("1", Open).unwrap();
    room
}

fn order(room: &Saleroom) -> Vec<String> {
    room.sale().lots_after(None).unwrap().map(|lot| lot.listing.lot.clone()).collect()
}

#[test]
fn the_hammer_never_falls_on_an_unseen_bid_and_names_a_floor_buyer() {
    let room = &mut open_lot(listing("1"));
    let floor = room.bid("1", FLOOR, Floor, 100).unwrap();
    let online = room.bid("1", "ann", Online, 110).unwrap();
    let close = |seen, buyer: Option<&str>| Close { seen, buyer: buyer.map(str::to_owned) };
    for command in [close(Some(floor), None), close(None, None), Pass { seen: Some(floor) }] {
        assert_eq!(room.on_lot("1", command), Err("unseen-bid"));
    }
    assert_eq!(room.on_lot("1", close(Some(online), Some("7"))), Err("conflict"));
    let floor = room.bid("1", FLOOR, Floor, 120).unwrap();
    room.on_lot("1", close(Some(floor), Some("7"))).unwrap();
    assert_eq!(members(&room.lot("1"), &["outcome", "leader", "price"]), json!(["sold", "7", 120]));
    assert!(room.sale().standings_of("7")[0].won && !room.sale().standings_of("ann")[0].won);
}

#[test]
fn a_corrected_buyer_and_a_reopening_are_reported_and_a_corrected_title_is_not() {
    let room = &mut open_lot(listing("1"));
    room.bid("1", "ann", Phone, 100).unwrap();
    let buyer = Changes { buyer: Some("bob".into()), ..Changes::default() };
    assert_eq!(room.on_lot("1", Edit(buyer.clone())), Err("conflict"));
    room.hammer("1").unwrap();
    room.on_lot("1", Edit(Changes { title: Some("Clock".into()), ..Changes::default() })).unwrap();
    room.on_lot("1", Edit(buyer)).unwrap();
    assert!(room.sale().standings_of("bob")[0].won && !room.sale().standings_of("ann")[0].won);
    room.on_lot("1", Reopen).unwrap();
    let events = room.entries().into_iter().filter_map(|entry| {
        Some(json!([event_of(&json!(entry))?, entry["leader"], entry["clerk"]]))
    });
    let expected = [("lot.closed", "ann"), ("lot.closed", "bob"), ("lot.reopened", "bob")];
    assert_eq!(
        Vec::from_iter(events),
        expected.map(|(event, leader)| json!([event, leader, "Cleo"]))
    );
}

#[test]
fn the_premium_of_a_sold_lot_stays_when_the_terms_change() {
    let with_premium = |percent| {
        let premium = crate::rules::sale::PremiumBand::new(0, percent).into_iter().collect();
        Command::Terms(Terms { premium, ..terms() })
    };
    let room = &mut open_lot(listing("1"));
    room.run(with_premium(20.0)).unwrap();
    room.bid("1", "ann", Online, 100).unwrap();
    room.hammer("1").unwrap();
    room.run(with_premium(30.0)).unwrap();
    room.on_lot("1", Edit(Changes { buyer: Some("bob".into()), ..Changes::default() })).unwrap();
    assert_eq!(room.lot("1")["premium"], 20);
    room.on_lot("1", Reopen).unwrap();
    room.hammer("1").unwrap();
    assert_eq!(members(&room.lot("1"), &["leader", "premium"]), json!(["bob", 30]));
}

#[test]
fn the_clerk_sees_which_maximum_an_undo_removes_and_whom_it_takes_past_a_limit() {
    let room = &mut Saleroom::new(terms(), vec![listing("1"), listing("2")]);
    let identity = Some(Identity { limit: Some(350), ..Identity::default() });
    let maximum =
        |lot| Command::Bid(Bid { identity: identity.clone(), ..bid(lot, "ann", Max, 300) });
    room.run(maximum("1")).unwrap();
    room.on_lot("1", Open).unwrap();
    let flags = |room: &Saleroom| {
        json!([room.lot("1")["maximums"][0]["goes_with_bid"], room.lot("1")["over_limit"]])
    };
    assert_eq!(flags(room), json!([true, false]));
    let mistake = room.bid("1", "bob", Phone, 400).unwrap();
    room.run(maximum("2")).unwrap();
    assert_eq!(flags(room), json!([false, false]));
    room.on_lot("1", Retract(mistake)).unwrap();
    assert_eq!(flags(room), json!([true, true]));
}

#[test]
fn a_secret_maximum_changes_nothing_that_others_see() {
    let room = &mut open_lot(listing("1"));
    room.bid("1", "ann", Online, 100).unwrap();
    let public =
        |room: &Saleroom| json!([room.sale().view(), room.sale().lot("1").unwrap().view(&terms())]);
    let before = public(room);
    let seq = room.bid("1", "ann", Max, 900).unwrap();
    assert_eq!(public(room), before);
    room.on_lot("1", Retract(seq)).unwrap();
    assert_eq!(public(room), before);
    assert!(room.log.lines().skip(seq as usize - 1).all(|line| !line.contains("\"lot\"")));
}

#[test]
fn a_clerk_retracts_a_hundred_rounds_and_no_more() {
    let room = &mut open_lot(listing("1"));
    for _ in 0..105 {
        room.run(Command::Bid(Bid { amount: None, ..bid("1", FLOOR, Floor, 0) })).unwrap();
    }
    while room.on_lot("1", Retract(room.lot("1")["bid"].as_u64().unwrap())).is_ok() {}
    assert_eq!(members(&room.lot("1"), &["bids", "price"]), json!([5, 140]));
}

#[test]
fn a_catalogue_keeps_its_order_is_taken_whole_or_not_at_all_and_can_be_corrected() {
    let lots = |names: &[&str]| names.iter().map(|name| listing(name)).collect::<Vec<_>>();
    let room = &mut Saleroom::new(terms(), lots(&["1", "2", "10", "11"]));
    room.on_lot("1", Open).unwrap();
    room.bid("11", "ann", Max, 200).unwrap();
    let list = |names, updates| Command::List { lots: lots(names), updates };
    for refused in
        [list(&["10A", "2"], false), list(&["10A", "10A"], true), list(&["10A", "1"], true)]
    {
        assert_eq!(room.run(refused), Err("exists"));
    }
    assert_eq!(order(room), ["1", "2", "10", "11"]);
    room.run(list(&["2", "10", "10A", "11"], true)).unwrap();
    assert_eq!(order(room), ["1", "2", "10", "10A", "11"]);
    assert_eq!(room.lot("11")["maximums"][0]["amount"], 200);
    room.run(list(&["10"], true)).unwrap();
    assert_eq!(order(room), ["1", "2", "10", "10A", "11"], "a correction moves nothing");
    room.run(list(&["1A", "2", "11", "10", "10A"], true)).unwrap();
    assert_eq!(order(room), ["1", "1A", "2", "11", "10", "10A"]);
    let replayed = crate::verify::Audit::default().run(room.private_log().as_bytes()).unwrap();
    assert_eq!(replayed.replay.sale(), Some(room.sale()));
    let many = (0..LOTS_MAX - 5).map(|number| listing(&format!("x{number}"))).collect();
    assert_eq!(room.run(Command::List { lots: many, updates: false }), Err("conflict"));
}

#[test]
fn an_upload_that_lacks_a_part_lists_nothing() {
    let room = &mut Saleroom::new(terms(), Vec::new());
    let mut ask = |request| room.perform("", SaleAction::action(None, request)).outcome.is_ok();
    let part =
        |offset, lot| Request::Upload { upload: "u".into(), offset, lots: vec![listing(lot)] };
    let list = |count| Request::ListUpload { upload: "u".into(), count, digest: 0, updates: false };
    assert_eq!([part(0, "1"), part(2, "3"), list(3)].map(&mut ask), [true, false, false]);
    assert_eq!(
        [part(0, "1"), part(1, "2"), list(2), list(2)].map(&mut ask),
        [true, true, true, false]
    );
    assert_eq!(order(room), ["1", "2"]);
}

#[test]
fn a_currency_stays_under_bids_in_a_sale_and_outside_one() {
    let room = &mut Saleroom::empty();
    let put = |currency: Option<&str>| {
        let terms = LotTerms { currency: currency.map(str::to_owned), ..LotTerms::default() };
        Action::PutLot { lot: "old".into(), terms }
    };
    room.perform("", put(Some("EUR"))).outcome.unwrap();
    assert!(room.log.contains(r#""minimum":1,"#), "a bid must be above 0");
    let in_pounds =
        |lot| Command::Bid(Bid { currency: Some("GBP".into()), ..bid(lot, "ann", Online, 100) });
    assert_eq!(room.run(in_pounds("old")), Err("invalid"));
    room.bid("old", "ann", Online, 100).unwrap();
    assert!(room.perform("", put(Some("GBP"))).outcome.is_err());
    room.perform("", put(None)).outcome.unwrap();
    assert_eq!(room.rooms.room(ROOM).unwrap().describe()["lots"][0]["currency"], "EUR");

    room.begin(Terms { currency: "CHF".into(), ..terms() }, vec![listing("1")]);
    room.run(Command::Terms(terms())).unwrap();
    room.on_lot("1", Open).unwrap();
    assert_eq!(room.run(in_pounds("1")), Err("invalid"));
    room.bid("1", "ann", Max, 100).unwrap();
    assert_eq!(
        room.run(Command::Terms(Terms { currency: "GBP".into(), ..terms() })),
        Err("conflict")
    );
}

#[test]
fn lots_from_before_the_sale_keep_their_rules_and_their_names() {
    let room = &mut Saleroom::empty();
    let put = |lot: &str| Action::PutLot { lot: lot.into(), terms: LotTerms::default() };
    room.perform("", put("7")).outcome.unwrap();
    assert_eq!(room.bid("7", "ann", Max, 500), Err("not-found"));
    room.begin(terms(), vec![listing("1")]);
    assert_eq!(room.run(Command::List { lots: vec![listing("7")], updates: true }), Err("exists"));
    assert!(room.perform("", put("8")).outcome.is_err());
    room.perform("ann", Action::Bid { lot: "7".into(), amount: 3, shown: None }).outcome.unwrap();
    room.on_lot("7", Close { seen: None, buyer: None }).unwrap();
    assert_eq!(json!(room.entries().last())["v"], 1);
}

#[test]
fn a_ban_holds_by_paddle_and_by_subject() {
    let room = &mut open_lot(listing("1"));
    let identity = Some(Identity { subject: Some("customer-7".into()), ..Identity::default() });
    for subject in ["12", "customer-7"] {
        let ban = |banned| Action::Ban { subject: subject.into(), banned };
        room.perform("", ban(true)).outcome.unwrap();
        let bid = Bid { identity: identity.clone(), ..bid("1", "12", Online, 100) };
        assert_eq!(room.run(Command::Bid(bid)), Err("not-allowed"));
        room.perform("", ban(false)).outcome.unwrap();
    }
    assert!(!room.log.contains("customer-7"));
    assert_eq!(room.bid("1", FLOOR, Online, 100), Err("not-allowed"));
}

/// Lots 1 and 2 open after a second, and close 10 and 20 s later.
fn timed_sale() -> Saleroom {
    let timed = |lot, seconds: u64| {
        let (opens_at, closes_at) = (Some(BEGIN + 1_000), Some(BEGIN + 1_000 + seconds * 1_000));
        Listing { opens_at, closes_at, ..listing(lot) }
    };
    Saleroom::new(Terms { extend_by_ms: 3_000, ..terms() }, vec![timed("1", 10), timed("2", 20)])
}

/// The leader's batches, four a second.
fn run_until(room: &mut Saleroom, milliseconds: u64) {
    while room.time < BEGIN + milliseconds {
        let confirmed = Note::Confirmed { at: room.time, until: room.time + 2_000 };
        room.time += 250;
        room.commit(Vec::new(), vec![confirmed]);
    }
}

#[test]
fn timed_lots_close_one_after_another_and_a_late_bid_extends_its_own() {
    let room = &mut timed_sale();
    room.bid("1", "ann", Max, 200).unwrap();
    run_until(room, 10_000);
    assert_eq!(members(&room.lot("1"), &["leader", "price"]), json!(["ann", 100]));
    assert_eq!(room.sale().current.as_deref(), Some("1"));
    room.bid("1", "bob", Online, 150).unwrap();
    run_until(room, 13_000);
    assert_eq!(
        (room.lot("1")["state"].as_str(), room.bid("1", "bob", Online, 300)),
        (Some("open"), Err("closed"))
    );
    run_until(room, 13_250);
    let result = members(&room.lot("1"), &["outcome", "leader", "price", "closes_at"]);
    assert_eq!(result, json!(["sold", "ann", 160, BEGIN + 13_000]));
    assert_eq!(room.sale().current.as_deref(), Some("2"));
    run_until(room, 22_000);
    assert_eq!((&room.lot("2")["outcome"], room.rooms.next_due()), (&json!("unsold"), None));
}

#[test]
fn an_election_extends_a_timed_lot_and_a_restore_takes_its_end_away() {
    let room = &mut timed_sale();
    run_until(room, 10_000);
    room.rooms.leader_changed();
    room.time = BEGIN + 12_000;
    room.commit(Vec::new(), Vec::new());
    assert_eq!(members(&room.lot("1"), &["state", "closes_at"]), json!(["open", BEGIN + 15_000]));
    let suspended = room.rooms.suspend_overdue(BEGIN + 16_000, &mut Effects::default());
    assert_eq!(suspended, [(ROOM.to_owned(), "1".to_owned())]);
    assert_eq!(members(&room.lot("1"), &["state", "closes_at"]), json!(["open", null]));
}

#[test]
fn after_an_outage_lots_still_close_one_after_another() {
    let timed = |(number, end): (usize, u64)| Listing {
        opens_at: Some(BEGIN + 100),
        closes_at: Some(BEGIN + end * 1_000),
        ..listing(&number.to_string())
    };
    let lots = [10, 10, 15, 45, 70, 200].into_iter().enumerate().map(timed).collect();
    let room = &mut Saleroom::new(Terms { extend_by_ms: 3_000, ..terms() }, lots);
    run_until(room, 1_000);
    for (back_at, expected) in [(40, [43, 43, 48, 59, 70, 200]), (41, [44, 44, 48, 59, 70, 200])] {
        room.rooms.leader_changed();
        room.time = BEGIN + back_at * 1_000;
        room.commit(Vec::new(), Vec::new());
        let end_of = |lot: &String| (room.lot(lot)["closes_at"].as_u64().unwrap() - BEGIN) / 1_000;
        assert_eq!(Vec::from_iter(order(room).iter().map(end_of)), expected);
    }
    room.replayed();
}

#[test]
fn many_lots_that_end_at_once_close_in_small_batches() {
    let timed = |number: usize| Listing {
        opens_at: Some(BEGIN + 100),
        closes_at: Some(BEGIN + 1_000),
        ..listing(&number.to_string())
    };
    let room = &mut Saleroom::new(terms(), (0..250).map(timed).collect());
    run_until(room, 1_000);
    assert_eq!(room.rooms.open_lots(ROOM).count(), 150);
    assert_eq!(room.bid("249", "ann", Online, 100), Err("closed"));
    run_until(room, 1_500);
    assert_eq!(room.rooms.open_lots(ROOM).count(), 0);
}
