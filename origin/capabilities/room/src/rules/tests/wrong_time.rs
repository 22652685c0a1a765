//! The leader's clock was two hours ahead, and is set right.

use headwater_sale::catalogue::Listing;
use headwater_sale::testing::{BEGIN, listing, terms};
use headwater_sale::{LotCommand, Source};

use super::{ROOM, Saleroom};
use crate::Replica;
use crate::rules::{
    Action, Batch, Effects, LotTerms, Note, Operation, Rooms, SaleAction, SaleRefusal, SaleRequest,
    timing,
};

const AHEAD: u64 = BEGIN + 7_200_000;

fn put_lot(id: &str, closes_at: Option<u64>) -> Operation {
    let terms = LotTerms { closes_at, ..LotTerms::default() };
    let action = Action::PutLot { lot: id.into(), terms };
    Operation { room: ROOM.into(), subject: String::new(), id: id.into(), action }
}

fn batch(operations: Vec<Operation>, notes: Vec<Note>) -> Batch {
    Batch { operations, notes: Some(notes), has_newest_rules: true }
}

fn room_with_a_wrong_time() -> Saleroom {
    let mut room = Saleroom { time: AHEAD, ..Saleroom::empty() };
    room.commit(vec![put_lot("1", None)], Vec::new());
    room.time = BEGIN;
    room
}

#[test]
fn a_new_lot_in_the_same_room_closes_by_the_true_time() {
    let mut room = room_with_a_wrong_time();
    let end = BEGIN + 300_000;
    assert_eq!(room.commit(vec![put_lot("2", Some(end))], Vec::new())[0].time, BEGIN);
    for (time, open_lots) in [(end - 1, 2), (end, 1)] {
        room.time = time;
        room.commit(Vec::new(), Vec::new());
        assert_eq!(room.rooms.open_lots(ROOM).count(), open_lots);
    }
}

#[test]
fn a_small_step_and_an_older_batch_do_not_set_the_time_back() {
    let mut rooms = room_with_a_wrong_time().rooms;
    rooms.apply_batch(AHEAD - 1_000, &batch(Vec::new(), Vec::new()));
    rooms.apply_batch(BEGIN, &Batch { has_newest_rules: false, ..batch(Vec::new(), Vec::new()) });
    assert_eq!(rooms.time(), AHEAD);
}

#[test]
fn a_confirmation_from_the_wrong_time_confirms_nothing() {
    let mut rooms = room_with_a_wrong_time().rooms;
    let mut unconfirmed = rooms.clone();
    let late = Note::Confirmed { at: AHEAD, until: AHEAD + 2_000 };
    rooms.apply_batch(BEGIN, &batch(Vec::new(), vec![late]));
    unconfirmed.apply_batch(BEGIN, &batch(Vec::new(), Vec::new()));
    assert_eq!(rooms, unconfirmed);
}

#[test]
fn receipts_last_until_their_room_is_deleted_on_either_side_of_the_step() {
    for deleted_at in [AHEAD, BEGIN] {
        let mut rooms = Rooms::default();
        let put = |rooms: &mut Rooms, time| {
            let effects = rooms.apply_batch(time, &batch(vec![put_lot("1", None)], Vec::new()));
            effects.applied.receipts[0].time
        };
        put(&mut rooms, AHEAD);
        assert_eq!(put(&mut rooms, deleted_at), AHEAD, "a repeat");
        let before = rooms.steady_time();
        let delete = Note::Delete { room: ROOM.into(), head: rooms.head(ROOM) };
        rooms.apply_batch(deleted_at, &batch(Vec::new(), vec![delete]));
        assert_eq!(put(&mut rooms, BEGIN + 10), BEGIN + 10, "the next room's first");
        assert_eq!(put(&mut rooms, BEGIN + 20), BEGIN + 10, "its repeat");
        assert_eq!(rooms.deleted_after(before).count(), 1);
        assert_eq!(rooms.deleted_after(rooms.steady_time()).count(), 0);
    }
}

#[test]
fn a_snapshot_keeps_the_step() {
    let new_replica = || Replica::new(std::path::PathBuf::new());
    let (replica, restored) = (new_replica(), new_replica());
    for (time, lot) in [(AHEAD, "1"), (BEGIN, "2")] {
        replica.apply(time, &batch(vec![put_lot(lot, None)], Vec::new()).encode().unwrap());
    }
    restored.restore(&replica.snapshot()).unwrap();
    assert_eq!(restored.rooms().steady_time(), AHEAD);
    assert_eq!(restored.rooms().set_back, replica.rooms().set_back);
}

#[test]
fn a_sale_goes_on_at_the_true_time_and_its_log_verifies() {
    let mut room = Saleroom::new(terms(), vec![listing("1"), listing("2")]);
    room.time = AHEAD;
    room.on_lot("1", LotCommand::Withdraw).unwrap();
    room.time = BEGIN + 10;
    room.on_lot("2", LotCommand::Open).unwrap();
    let minimum = room.lot("2")["minimum"].as_u64().unwrap();
    room.bid("2", "7", Source::Floor, minimum).unwrap();
    room.hammer("2").unwrap();
    assert_eq!(room.lot("2")["closes_at"], BEGIN + 10);
    assert_eq!(room.replayed(), Some(2));
}

#[test]
fn what_was_confirmed_at_the_wrong_time_closes_no_later_lot() {
    let mut room = Saleroom { time: AHEAD, ..Saleroom::empty() };
    room.commit(Vec::new(), vec![Note::Confirmed { at: AHEAD, until: AHEAD + 2_000 }]);
    room.time = BEGIN;
    let end = BEGIN + 5_000;
    let terms = LotTerms { closes_at: Some(end), extend_by_ms: 10_000, ..LotTerms::default() };
    room.perform("", Action::PutLot { lot: "1".into(), terms }).outcome.unwrap();
    // An outage passes the lot's end, which extends it.
    room.time = end + 1;
    room.commit(Vec::new(), Vec::new());
    room.time = end + 2;
    room.commit(Vec::new(), Vec::new());
    assert_eq!(room.rooms.open_lots(ROOM).count(), 1);
}

#[test]
fn an_upload_from_the_wrong_time_is_dropped() {
    let mut room = Saleroom::new(terms(), vec![listing("1")]);
    let mut upload = |time, offset, lots: Vec<Listing>| {
        room.time = time;
        let request = SaleRequest::Upload { upload: "u".into(), offset, lots };
        room.perform("", SaleAction::action(Some("Cleo".into()), request)).outcome
    };
    upload(AHEAD, 0, vec![listing("2")]).unwrap();
    assert_eq!(upload(BEGIN, 1, vec![listing("3")]), Err(SaleRefusal::UploadLost.into()));
}

#[test]
fn a_backup_from_the_wrong_time_is_restored_at_the_true_one() {
    let mut rooms = room_with_a_wrong_time().rooms;
    timing::suspend_overdue(&mut rooms, BEGIN, &mut Effects::default());
    assert_eq!((rooms.time(), rooms.steady_time()), (BEGIN, AHEAD));
}
