//! A sale whose lots open and close by the leader's batches.

use headwater_sale::Source::{Max, Online};

use super::*;
use crate::rules::{Effects, timing};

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
    assert_eq!(room.sale().view().current.as_deref(), Some("1"));
    room.bid("1", "bob", Online, 150).unwrap();
    run_until(room, 13_000);
    assert_eq!(
        (room.lot("1")["state"].as_str(), room.bid("1", "bob", Online, 300)),
        (Some("open"), Err("closed"))
    );
    run_until(room, 13_250);
    let result = members(&room.lot("1"), &["outcome", "leader", "price", "closes_at"]);
    assert_eq!(result, json!(["sold", "ann", 160, BEGIN + 13_000]));
    assert_eq!(room.sale().view().current.as_deref(), Some("2"));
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
    let suspended =
        timing::suspend_overdue(&mut room.rooms, BEGIN + 16_000, &mut Effects::default());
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
        assert_eq!(Vec::from_iter(room.order().iter().map(end_of)), expected);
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
