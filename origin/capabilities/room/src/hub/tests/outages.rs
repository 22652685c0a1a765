//! Lots near their end while bids cannot get through.

use super::*;
use crate::testing::Condition;

/// Opens lot 1 for ten seconds, and returns its end.
async fn open(world: &World, room: &str, extend_by_ms: u64) -> u64 {
    let closes_at = world.now() + 10_000;
    let terms = LotTerms { closes_at: Some(closes_at), extend_by_ms, ..LotTerms::default() };
    world.perform(room, Action::PutLot { lot: "1".into(), terms }).await;
    closes_at
}

#[tokio::test(start_paused = true)]
async fn without_an_outage_a_lot_closes_at_its_end_and_takes_no_later_bid() {
    for extend_by_ms in [0, 100, 3_000, 60_000] {
        let world = World::start(1).await;
        let closes_at = open(&world, "sale", extend_by_ms).await;
        pass((closes_at - world.now()) as f64 / 1_000.0).await;
        assert_eq!(world.bid(1, "sale", 1).await["reason"], "closed");
        pass(0.1).await;
        let lot = world.lot("sale").await;
        assert_eq!((&lot["state"], &lot["closes_at"]), (&json!("closed"), &json!(closes_at)));
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_over_the_end_extends_the_lot_however_late_it_begins() {
    for (before_end, lasts) in [(6.0, 30.0), (1.0, 3.0), (0.3, 1.2), (0.01, 1.2)] {
        let world = World::start(3).await;
        open(&world, "sale", 5_000).await;
        open(&world, "fixed", 0).await;
        pass(10.0 - before_end - 0.02).await;
        world.lose_quorum(lasts).await;
        let back_at = world.now();
        pass(2.5).await;
        let lot = world.lot("sale").await;
        assert_eq!(lot["state"], "open", "{before_end} s before the end");
        assert!(lot["closes_at"].as_u64().unwrap() >= back_at + 5_000, "{lot}");
        assert_eq!(world.lot("fixed").await["state"], "closed");
        pass(10.0).await;
        assert_eq!(world.lot("sale").await["state"], "closed");
    }
}

#[tokio::test(start_paused = true)]
async fn an_end_that_is_set_and_passes_within_one_outage_does_not_close_the_lot() {
    for is_new in [true, false] {
        let world = World::start(3).await;
        world.open_lot("sale", if is_new { "2" } else { "1" }).await;
        let closes_at = Some(world.now() + 500);
        let terms = LotTerms { closes_at, extend_by_ms: 5_000, ..LotTerms::default() };
        let (hub, room) = (world.hub(1), name("sale"));
        let put = async {
            pass(0.1).await;
            hub.perform(&room, "", Action::PutLot { lot: "1".into(), terms }).await
        };
        assert!(tokio::join!(world.lose_quorum(1.2), put).1.is_err());
        pass(3.0).await;
        assert_eq!(world.bid(2, "sale", 1).await["accepted"], true, "a new lot: {is_new}");
        pass(10.0).await;
        assert_eq!(world.lot("sale").await["state"], "closed");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_bid_after_an_outage_is_accepted() {
    let world = World::start(3).await;
    open(&world, "sale", 5_000).await;
    pass(7.0).await;
    world.lose_quorum(5.0).await;
    assert_eq!(world.bid(2, "sale", 1).await["accepted"], true);
}

#[tokio::test(start_paused = true)]
async fn a_lot_waits_while_its_bids_are_refused_for_the_disk_or_a_lost_log() {
    for loses_log in [false, true] {
        let world = World::start(1).await;
        world.shared.lock().limits.unwritten = 2;
        open(&world, "sale", 3_000).await;
        pass(0.5).await;
        let log = world.file(1, "sale");
        if loses_log {
            world.disk(1).edit(&file_of("sale"), Vec::clear);
        } else {
            world.disk(1).set(Condition::Full);
        }
        for amount in 1..=2 {
            world.bid(1, "sale", amount).await;
        }
        pass(120.0).await;
        assert_eq!(world.bid(1, "sale", 3).await["reason"], "unavailable");
        assert!(world.replica(1).state().logs.unwritten_entries() <= 2, "waiting writes nothing");
        world.disk(1).set(Condition::Healthy);
        world.disk(1).edit(&format!("{}.copy", file_of("sale")), |copy| copy.clone_from(&log));
        while !world.hub(1).faults().is_empty() {
            pass(0.1).await;
        }
        pass(2.5).await;
        assert_eq!(world.bid(1, "sale", 3).await["accepted"], true);
        pass(5.0).await;
        assert_eq!(world.lot("sale").await["state"], "closed");
    }
}

#[tokio::test(start_paused = true)]
async fn one_slow_commit_is_an_outage_and_a_cluster_that_is_always_slow_still_closes_its_lots() {
    let world = World::start(1).await;
    let closes_at = open(&world, "sale", 500).await;
    world.shared.lock().commit_delay = 0.9;
    pass(9.05).await;
    world.shared.lock().commit_delay = 1.5;
    pass(30.0).await;
    let lot = world.lot("sale").await;
    assert!(lot["state"] == "closed" && lot["closes_at"].as_u64() > Some(closes_at), "{lot}");
}

#[tokio::test(start_paused = true)]
async fn after_a_restore_a_lot_whose_end_has_passed_names_no_winner_by_itself() {
    let world = World::start(1).await;
    open(&world, "fixed", 0).await;
    open(&world, "sale", 2_000).await;
    world.bid(1, "sale", 100).await;
    pass(5.0).await;
    let later = open(&world, "later", 0).await;
    pass(0.5).await;
    let backup = world.hub(1).export().await.unwrap();
    world.kill(1);
    pass(6.0).await;
    let (snapshot, suspended) = backup.resume(world.now());
    assert_eq!(suspended, ["fixed", "sale"].map(|room| (room.to_owned(), "1".to_owned())));
    world.launch(1, &snapshot);
    pass(60.0).await;
    for (room, state, end) in
        [("fixed", "open", None), ("sale", "open", None), ("later", "closed", Some(later))]
    {
        let lot = world.lot(room).await;
        assert_eq!((&lot["state"], lot["closes_at"].as_u64()), (&json!(state), end), "{room}");
        crate::verify::verify(&world.file(1, room)[..], None).unwrap();
    }
}
