//! Logs on disks that fill, fail and rot, and on origins that come and go.

use super::*;
use crate::rules::{Batch, Operation};
use crate::testing::Condition;
use crate::verify::verify;

fn flip(world: &World, node: u64, room: &str, at: usize) {
    world.disk(node).edit(&file_of(room), |content| content[at] ^= 1);
}

fn faults(world: &World, node: u64) -> String {
    format!("{:?}", world.hub(node).faults())
}

#[tokio::test(start_paused = true)]
async fn entries_that_cannot_be_written_survive_a_snapshot_and_a_loss_of_power() {
    for condition in [Condition::Full, Condition::NoDescriptors, Condition::FailsToSync] {
        let world = World::start(1).await;
        world.sell("sale", 3).await;
        world.disk(1).set(condition);
        let receipt = world.bid(1, "sale", 10).await;
        pass(1.0).await;
        assert!(faults(&world, 1).contains("1 entries wait"), "{}", faults(&world, 1));
        world.restart(1);
        pass(1.0).await;
        world.disk(1).set(Condition::Healthy);
        pass(5.0).await;
        let verified = verify(&world.file(1, "sale")[..], Some(&receipt));
        assert_eq!(verified.unwrap().receipt, Some(5), "{condition:?}");
        assert_eq!((faults(&world, 1), world.replica(1).is_complete()), ("[]".into(), true));
    }
}

#[tokio::test(start_paused = true)]
async fn bytes_whose_sync_has_failed_do_not_count_as_stored_after_another_origins_snapshot() {
    for restarts in [false, true] {
        let world = World::start(2).await;
        world.sell("sale", 1).await;
        world.disk(2).set(Condition::FailsToSync);
        world.bid(1, "sale", 10).await;
        pass(1.0).await;
        world.disk(2).set(Condition::Healthy);
        match restarts {
            true => world.join(2, 1),
            false => world.replica(2).restore(&world.replica(1).snapshot()).unwrap(),
        }
        pass(if restarts { 11.0 } else { 1.0 }).await;
        assert_eq!(world.file(2, "sale"), world.file(1, "sale"));
    }
}

#[tokio::test(start_paused = true)]
async fn past_the_limit_of_unwritten_entries_bids_are_unavailable_and_lots_still_close() {
    let world = World::start(1).await;
    world.launch(RELAY, &[]);
    world.shared.lock().limits.unwritten = 3;
    world.sell("sale", 0).await;
    world.disk(1).set(Condition::Full);
    let mut reasons = Vec::new();
    for (amount, node) in (1..).zip([1, 1, 1, 1, RELAY]) {
        reasons.push(world.bid(node, "sale", amount).await["reason"].clone());
    }
    assert_eq!(json!(reasons), json!([null, null, null, "unavailable", "unavailable"]));
    world.close_lot("sale", "1").await;
    pass(60.0).await;
    world.disk(1).set(Condition::Healthy);
    pass(1.0).await;
    assert_eq!(verify(&world.file(1, "sale")[..], None).unwrap().entries, 5);
}

#[tokio::test(start_paused = true)]
async fn one_failing_origin_bounds_its_backlog_and_two_stop_the_bids_at_the_third() {
    let world = World::start(3).await;
    world.shared.lock().limits.unwritten = 5;
    world.sell("sale", 0).await;
    world.disk(3).set(Condition::Full);
    for amount in 1..=30 {
        assert_eq!(world.bid(1, "sale", amount).await["accepted"], true);
        pass(0.15).await;
    }
    assert!(faults(&world, 1).contains("(3, \"it cannot write"), "{}", faults(&world, 1));
    pass(7.0).await;
    assert!(world.replica(3).state().logs.unwritten_entries() <= 10);
    world.disk(2).set(Condition::Full);
    for amount in 31..=40 {
        world.bid(1, "sale", amount).await;
        pass(0.15).await;
    }
    pass(1.0).await;
    assert_eq!(world.bid(1, "sale", 99).await["reason"], "unavailable");
    [2, 3].into_iter().for_each(|node| world.disk(node).set(Condition::Healthy));
    pass(10.0).await;
    let log = world.export(1, "sale").await.unwrap();
    assert!([1, 2, 3].iter().all(|node| world.file(*node, "sale") == log));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_file_is_found_in_the_background_set_aside_and_repaired() {
    let world = World::start(2).await;
    let log = world.sell("sale", 10).await;
    flip(&world, 2, "sale", log.len() / 2);
    let damaged = world.file(2, "sale");
    pass(11.0).await;
    let files = world.disk(2).files();
    assert_eq!(files.values().collect::<Vec<_>>(), [&log, &damaged], "{:?}", files.keys());
}

#[tokio::test(start_paused = true)]
async fn copies_that_are_all_damaged_in_other_places_are_exported_and_repaired_whole() {
    let world = World::start(3).await;
    let log = world.sell("sale", 10).await;
    (1..=3).for_each(|node| flip(&world, node, "sale", log.len() * node as usize / 4));
    world.launch(RELAY, &[]);
    assert_eq!(world.export(RELAY, "sale").await.unwrap(), log);
    world.join(4, 1);
    assert!(!world.replica(4).is_complete());
    pass(11.0).await;
    assert!((1..=4).all(|node| world.file(node, "sale") == log));
    assert!(world.replica(4).is_complete());
}

#[tokio::test(start_paused = true)]
async fn another_logs_file_is_never_overwritten_copied_or_deleted() {
    let earlier = World::start(1).await.sell("sale", 20).await;
    let world = World::start(2).await;
    pass(1.0).await;
    world.disk(1).edit(&file_of("sale"), |content| content.clone_from(&earlier));
    let log = world.sell("sale", 3).await;
    assert_eq!(world.file(1, "sale"), log);

    // The first copy that a new origin is offered has a chain of its own.
    world.disk(1).edit(&file_of("sale"), |content| content.clone_from(&earlier));
    world.join(3, 2);
    pass(1.0).await;
    assert_eq!(world.file(3, "sale"), log);
    pass(11.0).await;
    world.close_lot("sale", "1").await;
    world.hub(1).delete_room(&name("sale"), false).await.unwrap();
    pass(1.0).await;
    assert_eq!(world.disk(1).files().into_values().collect::<Vec<_>>(), [earlier.clone(), earlier]);
}

#[tokio::test(start_paused = true)]
async fn a_repair_that_fails_at_any_step_loses_nothing() {
    for steps in 0..10 {
        let world = World::start(2).await;
        let log = world.sell("sale", 5).await;
        // Only the two copies together are whole.
        flip(&world, 1, "sale", log.len() - 20);
        flip(&world, 2, "sale", 20);
        world.disk(1).set(Condition::FailsAfter(0));
        world.disk(2).set(Condition::FailsAfter(steps));
        pass(11.0).await;
        world.restart(2);
        world.disk(2).set(Condition::Healthy);
        pass(11.0).await;
        assert_eq!(world.file(2, "sale"), log, "after {steps} steps");
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_nobody_has_blocks_its_room_alone_until_a_copy_is_supplied() {
    let world = World::start(1).await;
    let log = world.sell("sale", 5).await;
    world.sell("other", 1).await;
    world.disk(1).edit(&file_of("sale"), |content| content.truncate(log.len() / 2));
    world.restart(1);
    pass(1.0).await;
    assert!(world.replica(1).is_complete());
    assert!(faults(&world, 1).contains("has entry 3 of the room sale"), "{}", faults(&world, 1));
    assert!(world.export(1, "sale").await.unwrap_err().contains("entry 3"));
    assert_eq!(world.bid(1, "sale", 99).await["reason"], "unavailable");
    assert_eq!(world.bid(1, "other", 99).await["accepted"], true);
    world.disk(1).edit(&format!("{}.copy", file_of("sale")), |content| content.clone_from(&log));
    pass(5.0).await;
    assert_eq!(world.bid(1, "sale", 99).await["accepted"], true);
}

#[tokio::test(start_paused = true)]
async fn a_new_origin_waits_for_a_peer_that_is_silent_but_not_for_ever() {
    let world = World::start(1).await;
    world.sell("sale", 1).await;
    world.shared.lock().silent.insert(1);
    world.join(2, 1);
    pass(10.0).await;
    assert!(!world.replica(2).is_complete());
    pass(15.0).await;
    assert!(world.replica(2).is_complete() && faults(&world, 2).contains("entry 1"));
    world.shared.lock().silent.clear();
    pass(5.0).await;
    assert_eq!(world.file(2, "sale"), world.file(1, "sale"));
}

#[tokio::test(start_paused = true)]
async fn repairs_read_each_log_once_also_from_an_older_origin() {
    let world = World::start(1).await;
    let slow_mode = |number: u64| Operation {
        room: if number < 300 { format!("small/{number}") } else { "large".into() },
        subject: String::new(),
        id: number.to_string(),
        action: Action::SlowMode { interval_ms: number },
    };
    let batch = Batch { operations: (0..8_000).map(slow_mode).collect(), ..Batch::default() };
    world.apply(world.now(), &batch.encode().unwrap());
    pass(1.0).await;
    let (files, before) = (world.disk(1).files(), world.disk(1).bytes_read());
    world.shared.lock().older.insert(1);
    world.join(2, 1);
    pass(2.0).await;
    assert!(world.disk(2).files() == files);
    let size: usize = files.values().map(Vec::len).sum();
    assert!(size > 3 << 19 && world.disk(1).bytes_read() - before < size as u64 * 11 / 10);
}

#[tokio::test(start_paused = true)]
async fn an_origin_can_be_spared_only_if_another_has_every_entry_intact() {
    let world = World::start(2).await;
    world.sell("a", 2).await;
    world.sell("b", 2).await;
    let hub = world.hub(1);
    assert_eq!(hub.rooms_lost_without(1, false).await, Ok(vec![]));
    world.disk(2).set(Condition::Full);
    world.bid(1, "a", 50).await;
    assert_eq!(hub.rooms_lost_without(1, false).await.unwrap(), ["a"]);
    flip(&world, 2, "b", 100);
    assert_eq!(hub.rooms_lost_without(1, false).await.unwrap(), ["a", "b"]);
    assert_eq!(hub.rooms_lost_without(2, false).await, Ok(vec![]));
    world.disk(2).set(Condition::Healthy);
    pass(5.0).await;
    assert_eq!(hub.rooms_lost_without(1, false).await, Ok(vec![]));
    world.shared.lock().silent.insert(2);
    assert!(hub.rooms_lost_without(1, false).await.unwrap_err().contains("does not answer"));
    assert_eq!(hub.rooms_lost_without(1, true).await.unwrap(), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_room_leaves_every_disk_and_its_name_starts_afresh() {
    let world = World::start(3).await;
    world.launch(RELAY, &[]);
    let log = world.sell("sale", 3).await;
    flip(&world, 1, "sale", log.len() / 2);
    pass(11.0).await;
    let delete = async || world.hub(RELAY).delete_room(&name("sale"), false).await;
    assert!(delete().await.unwrap_err().detail.contains("lot 1 is open"));
    world.close_lot("sale", "1").await;
    // One origin misses the deletion, and another cannot remove the file yet.
    let away = world.replica(3).snapshot();
    world.kill(3);
    world.disk(2).set(Condition::NoDescriptors);
    delete().await.unwrap();
    assert_eq!(delete().await.unwrap_err().reason, "not-found");
    assert_eq!(world.hub(RELAY).directory.list("", 10).await.unwrap(), []);

    let log = world.sell("sale", 2).await;
    assert_eq!(verify(&log[..], None).unwrap().entries, 3, "the ids of the bids count as new");
    world.restart(2);
    world.disk(2).set(Condition::Healthy);
    world.launch(3, &away);
    world.replica(3).restore(&world.replica(1).snapshot()).unwrap();
    pass(2.0).await;
    for node in 1..=3 {
        assert_eq!(
            world.disk(node).files(),
            [(file_of("sale"), log.clone())].into(),
            "origin {node}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn without_an_origin_or_a_quorum_no_room_is_listed_backed_up_or_deleted() {
    let world = World::start(1).await;
    world.launch(RELAY, &[]);
    world.sell("sale", 3).await;
    world.close_lot("sale", "1").await;
    let assert_refused = async |node| {
        let hub = world.hub(node);
        assert!(hub.directory.list("", 10).await.is_err() && hub.export().await.is_err());
        assert_eq!(hub.delete_room(&name("sale"), true).await.unwrap_err().reason, "unavailable");
    };
    world.shared.lock().silent.insert(1);
    assert_refused(RELAY).await;
    world.shared.lock().silent.clear();
    world.shared.lock().uncommitted = Some(Vec::new());
    assert_refused(RELAY).await;
    assert_refused(1).await;
    world.shared.lock().uncommitted = None;
    assert_eq!(world.hub(RELAY).directory.list("", 10).await.unwrap()[0].room, "sale");
}

#[test]
fn what_a_newer_version_wrote_is_refused() {
    let replica = Replica::on(Box::new(MemoryDisk::default()));
    assert!(replica.try_apply(1, &[0, 4, 0, 0]).unwrap_err().to_string().contains("upgrade"));
    replica.try_apply(1, &[0]).unwrap();
    let newer = [replica.snapshot(), vec![5]].concat();
    assert_eq!(replica.restore(&newer).unwrap_err().kind(), std::io::ErrorKind::Unsupported);
}

#[tokio::test(start_paused = true)]
async fn a_restart_hides_no_damage_and_a_useless_copy_is_named() {
    let world = World::start(1).await;
    let (log, other) = (world.sell("sale", 5).await, world.sell("other", 9).await);
    flip(&world, 1, "sale", 20);
    world.restart(1);
    pass(0.5).await;
    assert!(faults(&world, 1).contains("entry 1 of the room sale"), "{}", faults(&world, 1));
    let copy = format!("{}.copy", file_of("sale"));
    world.disk(1).edit(&copy, |content| *content = b"<html>\n".to_vec());
    pass(5.0).await;
    assert!(faults(&world, 1).contains("is of no use"), "{}", faults(&world, 1));
    world.disk(1).edit(&copy, |content| content.clone_from(&other));
    pass(5.0).await;
    assert_ne!(world.file(1, "sale")[..100], other[..100]);
    world.disk(1).edit(&copy, |content| *content = log[..log.len() / 3].to_vec());
    pass(5.0).await;
    assert_eq!(world.file(1, "sale"), log);
    assert!(world.disk(1).files().contains_key(&format!("{}.damaged-1", file_of("sale"))));
}

#[tokio::test(start_paused = true)]
async fn what_follows_the_damage_in_a_lost_log_is_salvaged_and_imported() {
    let world = World::start(1).await;
    let log = world.sell("sale", 5).await;
    flip(&world, 1, "sale", log.len() / 2);
    pass(11.0).await;
    world.close_lot("sale", "1").await;
    let head = world.replica(1).rooms().head("sale");
    let (mut reader, mut saved) = (world.hub(1).log_until("sale", head), Vec::new());
    while let Ok(Some(entries)) = reader.next().await {
        saved.extend(entries);
    }
    while reader.remaining() > 0 {
        saved.extend(reader.salvage().await);
    }
    let folder = std::env::temp_dir().join(format!("headwater-import-{}", std::process::id()));
    assert!(!crate::import_log(("sale", head), &saved[..], Some(&folder)).unwrap());
    let mut imported = std::fs::read(folder.join(file_of("sale"))).unwrap();
    std::fs::remove_dir_all(&folder).unwrap();
    imported[log.len() / 2] ^= 1;
    assert_eq!(verify(&imported[..], None).unwrap().hash, head.hash);
}
