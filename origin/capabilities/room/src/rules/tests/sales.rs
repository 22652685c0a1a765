//! What a room adds to its sale: uploads, bans, webhooks, receipts, and the plain lots beside it.

use headwater_sale::LotCommand::*;
use headwater_sale::Source::{Max, Online, Phone};
use headwater_sale::catalogue::Changes;
use headwater_sale::{FLOOR, NextSale};

use super::*;
use crate::outline::event_of;
use crate::rules::LotTerms;

fn open_lot(listing: Listing) -> Saleroom {
    let mut room = Saleroom::new(terms(), vec![listing]);
    room.on_lot("1", Open).unwrap();
    room
}

#[test]
fn a_corrected_buyer_and_a_reopening_are_reported_and_a_corrected_title_is_not() {
    let room = &mut open_lot(listing("1"));
    room.bid("1", "ann", Phone, 100).unwrap();
    let buyer = Changes { buyer: Some("bob".into()), ..Changes::default() };
    assert_eq!(room.on_lot("1", Edit(Box::new(buyer.clone()))), Err("conflict"));
    room.hammer("1").unwrap();
    room.on_lot("1", Edit(Box::new(Changes { title: Some("Clock".into()), ..Changes::default() })))
        .unwrap();
    room.on_lot("1", Edit(Box::new(buyer))).unwrap();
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
fn an_upload_that_lacks_a_part_lists_nothing() {
    let room = &mut Saleroom::new(terms(), Vec::new());
    let mut ask = |request| room.perform("", SaleAction::action(None, request)).outcome.is_ok();
    let part =
        |offset, lot| SaleRequest::Upload { upload: "u".into(), offset, lots: vec![listing(lot)] };
    let list =
        |count| SaleRequest::ListUpload { upload: "u".into(), count, digest: 0, updates: false };
    assert_eq!([part(0, "1"), part(2, "3"), list(3)].map(&mut ask), [true, false, false]);
    assert_eq!(
        [part(0, "1"), part(1, "2"), list(2), list(2)].map(&mut ask),
        [true, true, true, false]
    );
    assert_eq!(room.order(), ["1", "2"]);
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

#[test]
fn a_commission_bids_receipt_discloses_the_paddle_that_the_clerk_meant() {
    let room = &mut open_lot(listing("1"));
    let identity = Identity { limit: Some(250), ..Identity::default() };
    room.run(Command::Register { paddle: "012".into(), identity }).unwrap();
    let commission = SaleRequest::Command(Command::Bid(bid("1", "12", Max, 200)));
    let action = SaleAction::action(Some("Cleo".into()), commission);
    let receipt = room.perform("", action.clone());
    let operation = Operation { room: ROOM.into(), subject: String::new(), id: "1".into(), action };
    let disclosed = json!(room.rooms.disclosure(&operation, &receipt));
    let (seq, _) = receipt.outcome.unwrap();
    assert_eq!(room.entries()[seq as usize - 1]["private"], disclosed);
    assert_eq!(disclosed["subject"], "012");
}

#[test]
fn the_next_sale_has_no_timers_of_the_last_and_a_receipt_names_it() {
    let timed = Listing { opens_at: Some(BEGIN + 1_000), ..listing("1") };
    let room = &mut Saleroom::new(terms(), vec![timed]);
    room.run(Command::Next(NextSale { drops_waiting: true, ..NextSale::default() })).unwrap();
    assert_eq!(room.rooms.next_due(), None);
    room.run(Command::List { lots: vec![listing("1")], updates: false }).unwrap();
    room.bid("1", "12", Max, 100).unwrap();
    let receipts = vec![json!({ "hash": room.rooms.head(ROOM).hash.to_string() })];
    let report = Audit { receipts, ..Audit::default() }.run(room.private_log().as_bytes()).unwrap();
    assert!(report.receipts[0].content.as_ref().unwrap().ends_with(" in sale 2"));
    assert_eq!(report.replayed_lots, Some(2));
}
