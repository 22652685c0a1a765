//! What a saleroom expects, case by case.

use super::*;
use crate::FLOOR;
use crate::LotCommand::*;
use crate::Source::{Floor, Max, Online, Phone};
use crate::catalogue::{Changes, LOTS_MAX};

fn open_lot(listing: Listing) -> Saleroom {
    let mut room = Saleroom::new(terms(), vec![listing]);
    room.on_lot("1", Open).unwrap();
    room
}

fn order(room: &Saleroom) -> Vec<String> {
    room.sale.lots_after(None).unwrap().map(|lot| lot.listing.lot.clone()).collect()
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
    assert!(room.sale.standings_of("7")[0].won && !room.sale.standings_of("ann")[0].won);
}

#[test]
fn the_premium_of_a_sold_lot_stays_when_the_terms_change() {
    let with_premium = |percent| {
        let premium = crate::PremiumBand::new(0, percent).into_iter().collect();
        Command::Terms(Terms { premium, ..terms() })
    };
    let room = &mut open_lot(listing("1"));
    room.run(with_premium(20.0)).unwrap();
    room.bid("1", "ann", Online, 100).unwrap();
    room.hammer("1").unwrap();
    room.run(with_premium(30.0)).unwrap();
    room.on_lot("1", Edit(Box::new(Changes { buyer: Some("bob".into()), ..Changes::default() })))
        .unwrap();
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
        |room: &Saleroom| json!([room.sale.view(), room.sale.lot("1").unwrap().view(&terms())]);
    let before = public(room);
    let seq = room.bid("1", "ann", Max, 900).unwrap();
    assert_eq!(public(room), before);
    room.on_lot("1", Retract(seq)).unwrap();
    assert_eq!(public(room), before);
    assert!(room.public_log().lines().skip(seq as usize - 1).all(|line| !line.contains("\"lot\"")));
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
    assert_eq!(room.replayed(), Some(6));
    let many = (0..LOTS_MAX - 5).map(|number| listing(&format!("x{number}"))).collect();
    assert_eq!(room.run(Command::List { lots: many, updates: false }), Err("conflict"));
}
