//! Every receiver gets every closing.

use super::*;

fn configure(world: &World, origins: &[u64], receivers: &[&str]) {
    let receivers: BTreeSet<_> = receivers.iter().map(|id| (*id).to_owned()).collect();
    world.shared.lock().receivers.extend(origins.iter().map(|origin| (*origin, receivers.clone())));
}

async fn sell(world: &World, lots: &[&str]) {
    for lot in lots {
        world.open_lot("sale", lot).await;
        world.close_lot("sale", lot).await;
    }
    pass(2.0).await;
}

fn lots_at(world: &World, receiver: &str) -> Vec<String> {
    let received = &world.shared.lock().received;
    received.iter().filter(|(to, _)| to == receiver).map(|(_, lot)| lot.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_is_down_gets_its_closings_in_order_from_another_origin() {
    let world = World::start(3).await;
    configure(&world, &[1, 2, 3], &["shop", "archive"]);
    world.shared.lock().receivers_down.insert("shop".into());
    sell(&world, &["1", "2", "3"]).await;
    assert_eq!(lots_at(&world, "archive"), ["1", "2", "3"]);
    let refused = world.hub(1).delete_room(&name("sale"), false).await.unwrap_err();
    assert!(refused.detail.contains("lot.closed"), "{refused}");
    pass(3_600.0).await;
    world.kill(1);
    world.restart(2);
    world.shared.lock().receivers_down.clear();
    pass(10.0).await;
    assert_eq!(lots_at(&world, "shop"), ["1", "2", "3"]);
    assert_eq!(world.shared.lock().received.len(), 6);
    world.hub(2).delete_room(&name("sale"), false).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_new_receiver_gets_no_history_and_a_corrected_one_what_waited() {
    let world = World::start(2).await;
    sell(&world, &["1"]).await;
    // Only a follower has it.
    configure(&world, &[2], &["typo"]);
    world.shared.lock().receivers_down.insert("typo".into());
    pass(2.0).await;
    sell(&world, &["2"]).await;
    configure(&world, &[2], &["shop"]);
    sell(&world, &["3"]).await;
    assert_eq!(lots_at(&world, "shop"), ["2", "3"]);
}

#[tokio::test(start_paused = true)]
async fn beside_an_older_origin_closings_are_sent_once_and_rooms_stay() {
    let world = World::start(2).await;
    world.shared.lock().older.insert(2);
    configure(&world, &[1], &["shop"]);
    sell(&world, &["1"]).await;
    assert_eq!(world.hub(1).delete_room(&name("sale"), false).await.unwrap_err().reason, "too-old");
    assert!(world.replica(2).rooms().extension().is_none());
    world.shared.lock().older.clear();
    sell(&world, &["2"]).await;
    assert_eq!(
        (lots_at(&world, "once"), lots_at(&world, "shop")),
        (vec!["1".into()], vec!["2".into()])
    );
}
