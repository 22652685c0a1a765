//! What a crowd's votes, chat and arrival cost other rooms, listeners and origins.

use headwater_sale::LotCommand;
use headwater_sale::catalogue::Listing;
use headwater_sale::testing::listing;

use super::*;
use crate::feed::Lots;

const ROUND_TRIP: f64 = 0.16;

async fn with_relays(count: u64) -> World {
    let world = World::start(1).await;
    (RELAY..RELAY + count).for_each(|relay| world.launch(relay, &[]));
    world
}

/// A timed sale, in which lot 1 has opened last.
async fn with_open_lots(count: u32) -> World {
    let timed =
        |lot: u32| Listing { closes_at: Some(1_900_000_000_000), ..listing(&lot.to_string()) };
    let world = sales::begin((1..=count).map(timed).collect()).await;
    for lot in (1..=count).rev() {
        sales::on_lot(&world, &lot.to_string(), LotCommand::Open).await;
    }
    world
}

async fn open_poll(world: &World, poll: &str) {
    let choices = vec!["Home".into(), "Away".into()];
    world.perform(ROOM, Action::PutPoll { poll: poll.into(), question: "?".into(), choices }).await;
}

fn vote(poll: &str) -> Value {
    json!({ "kind": "vote", "id": poll, "poll": poll, "choice": 0 })
}

fn chat(number: u32) -> Value {
    json!({ "kind": "chat", "id": number, "text": "Goal!" })
}

fn accepted(answers: &[Value]) -> usize {
    answers.iter().filter(|answer| answer["accepted"] == true).count()
}

#[tokio::test(start_paused = true)]
async fn a_bid_waits_for_no_vote_of_its_own_room_or_another() {
    let world = with_relays(1).await;
    open_poll(&world, "next").await;
    for room in [ROOM, "other"] {
        world.open_lot(room, "1").await;
    }
    world.shared.lock().call_delay = ROUND_TRIP;
    let votes = spread(4_000, 1.0, async |voter| world.send(RELAY, voter, vote("next")).await);
    let bids = spread(8, 2.0, async |number| {
        let (room, start) = ([ROOM, "other"][number as usize % 2], Instant::now());
        assert_eq!(world.bid(RELAY, room, u64::from(number) + 1).await["accepted"], true);
        start.elapsed().as_secs_f64()
    });
    let (votes, bids) = tokio::join!(votes, bids);
    assert_eq!(accepted(&votes), 4_000);
    assert!(bids.iter().all(|seconds| *seconds < ROUND_TRIP + 0.01), "{bids:?}");
}

#[tokio::test(start_paused = true)]
async fn votes_beyond_what_the_log_takes_are_refused_at_once_and_the_rest_count() {
    let world = with_relays(0).await;
    open_poll(&world, "next").await;
    world.shared.lock().commit_delay = 0.25;
    let answers = spread(9_000, 3.0, async |voter| {
        let start = Instant::now();
        (world.send(1, voter, vote("next")).await, start.elapsed())
    });
    let (counted, refused): (Vec<_>, Vec<_>) =
        answers.await.into_iter().partition(|(answer, _)| answer["accepted"] == true);
    assert!(counted.len() > 3_000 && !refused.is_empty());
    assert!(refused.iter().all(|(answer, wait)| answer["kind"] == "error" && wait.is_zero()));
}

#[tokio::test(start_paused = true)]
async fn a_listener_gets_ten_sums_of_polls_a_second_and_the_last_of_each() {
    let world = with_relays(1).await;
    let polls = ["a", "b", "c"];
    for poll in polls {
        open_poll(&world, poll).await;
    }
    let mut listener = world.hub(RELAY).listen(&name(ROOM), None).unwrap();
    pass(1.0).await;
    arrived(&mut listener, "poll");
    spread(900, 3.0, async |voter| world.send(1, voter, vote(polls[voter as usize % 3])).await)
        .await;
    pass(1.0).await;
    let states = arrived(&mut listener, "poll");
    assert!((15..=34).contains(&states.len()), "{}", states.len());
    assert!(states.iter().rev().take(3).all(|state| state["votes"] == json!([300, 0])));
}

#[tokio::test(start_paused = true)]
async fn a_listener_gets_twenty_sums_of_upvotes_a_second_and_the_last_of_each() {
    let world = with_relays(0).await;
    let ask =
        async |id| world.send(1, id, json!({ "kind": "question", "id": 1, "text": "?" })).await;
    let questions = spread(40, 0.0, ask).await;
    let mut listener = world.hub(1).listen(&name(ROOM), None).unwrap();
    arrived(&mut listener, "question");
    let upvote =
        |voter: usize| json!({ "kind": "upvote", "question": questions[voter % 40]["message"] });
    spread(4_000, 2.0, async |voter| world.send(1, voter, upvote(voter as usize)).await).await;
    pass(2.5).await;
    let states = arrived(&mut listener, "question");
    assert!(states.len() <= 82, "{}", states.len());
    assert!(states.iter().rev().take(40).all(|state| state["votes"] == 100));
}

#[tokio::test(start_paused = true)]
async fn chat_keeps_its_rate_in_the_whole_cluster_and_nodes_share_it_by_their_demand() {
    let world = with_relays(2).await;
    let mut listener = world.hub(RELAY + 1).listen(&name(ROOM), None).unwrap();
    pass(1.0).await;
    arrived(&mut listener, "chat");
    let node_of = |number: usize| [1, RELAY, RELAY, RELAY][number % 4];
    let write = async |number| world.send(node_of(number as usize), number, chat(number)).await;
    let answers = spread(20_000, 20.0, write).await;
    pass(1.0).await;
    assert_eq!(arrived(&mut listener, "chat").len(), accepted(&answers));
    assert!((950..=1_100).contains(&accepted(&answers)), "{}", accepted(&answers));
    let at_origin: Vec<_> = answers.iter().step_by(4).cloned().collect();
    assert!((150..400).contains(&accepted(&at_origin)), "{}", accepted(&at_origin));
    let last = answers.iter().rfind(|answer| answer["accepted"] == false).unwrap();
    assert_eq!(last["reason"], "too-many");
    assert!((15_000..25_000).contains(&last["retry_after"].as_u64().unwrap()), "{last}");

    pass(3.0).await;
    assert_eq!(accepted(&spread(40, 1.0, async |it| write(it + 20_000).await).await), 40);
}

#[tokio::test(start_paused = true)]
async fn the_excess_of_a_chat_stays_at_its_node_and_a_moderator_still_writes() {
    let world = with_relays(1).await;
    world.shared.lock().filter = Some((200, ""));
    spread(10_000, 10.0, async |number| world.send(RELAY, number, chat(number)).await).await;
    assert!(world.shared.lock().filtered < 2_000, "{}", world.shared.lock().filtered);
    let rights = RoomRights { moderate: true, ..RoomRights::PARTICIPANT };
    let moderator = Client { rights, ..client(ROOM, "moderator") };
    let write = async |id| world.hub(RELAY).handle(&moderator, &chat(id).to_string(), None).await;
    assert_eq!(accepted(&spread(200, 0.0, write).await), 200);
}

#[tokio::test(start_paused = true)]
async fn a_chat_without_a_rate_takes_all_and_slow_mode_names_its_wait() {
    let world = with_relays(1).await;
    world.shared.lock().limits.chat_rate = 0;
    world.perform(ROOM, Action::SlowMode { interval_ms: 5_000 }).await;
    let answers = spread(1_000, 0.0, async |number| world.send(RELAY, number, chat(1)).await).await;
    assert_eq!(accepted(&answers), 1_000);
    pass(2.0).await;
    let wait = world.send(RELAY, 0, chat(2)).await["retry_after"].as_u64().unwrap();
    assert!((2_900..=3_000).contains(&wait), "{wait}");
}

#[tokio::test(start_paused = true)]
async fn a_further_room_does_not_wait_for_a_held_request_also_at_an_older_parent() {
    for (is_older, calls_max, wait) in [(false, 7, 0.05), (true, 41, 0.3)] {
        let world = with_relays(1).await;
        world.shared.lock().without_crowds.extend(is_older.then_some(1));
        let _first = world.hub(RELAY).listen(&name("first"), None).unwrap();
        pass(2.0).await;
        world.shared.lock().calls = 0;
        pass(10.0).await;
        assert!(world.shared.lock().calls <= calls_max);
        assert_eq!(world.send(RELAY, "ann", chat(1)).await["accepted"], true);
        let mut listener = world.hub(RELAY).listen(&name(ROOM), None).unwrap();
        pass(wait).await;
        assert_eq!(arrived(&mut listener, "chat").len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_crowd_of_bidders_gets_its_standings_in_few_calls_or_one_by_one_from_an_older_origin() {
    for (is_older, calls) in [(false, 1..30), (true, 1_000..1_030)] {
        let world = with_open_lots(1).await;
        world.shared.lock().without_crowds.extend(is_older.then_some(1));
        let bid = json!({ "kind": "bid", "id": 1, "lot": "1", "amount": 100 });
        assert_eq!(world.send(1, "guest:7", bid).await["accepted"], true);
        world.shared.lock().calls = 0;
        let standings = spread(1_000, 1.0, async |number| {
            let bidder = client(ROOM, &format!("guest:{number}"));
            let mut listener = world.hub(RELAY).listen_as(&bidder, None).unwrap();
            listener.next().await;
            pass(0.3).await;
            arrived(&mut listener, "standing").len()
        });
        assert_eq!(standings.await.into_iter().sum::<usize>(), 1);
        assert!(calls.contains(&world.shared.lock().calls), "{}", world.shared.lock().calls);
    }
}

#[tokio::test(start_paused = true)]
async fn a_listener_that_asks_for_the_current_lot_gets_no_other_at_first() {
    let world = with_open_lots(200).await;
    let mut listeners = [Lots::Open, Lots::Current].map(|lots| {
        let mut listener = world.hub(RELAY).listen(&name(ROOM), None).unwrap();
        listener.first_lots = lots;
        listener
    });
    pass(1.0).await;
    let [all, current] = listeners.each_mut().map(|listener| arrived(listener, "lot"));
    assert!(all.len() >= 200);
    assert_eq!(current.iter().map(|lot| &lot["lot"]).collect::<Vec<_>>(), ["1"]);
    world.send(1, "ann", json!({ "kind": "bid", "id": 1, "lot": "9", "amount": 100 })).await;
    pass(1.0).await;
    assert_eq!(arrived(&mut listeners[1], "lot")[0]["lot"], "9");
}

#[tokio::test(start_paused = true)]
async fn catalogues_beyond_their_limit_are_refused_by_its_name_until_a_room_is_deleted() {
    let long = |lot: &str| Listing { description: Some("x".repeat(4_000)), ..listing(lot) };
    let world = sales::begin(vec![long("1"), long("2")]).await;
    let size = |node| world.replica(node).rooms().catalogue_bytes();
    let two_lots = size(1);
    assert!((9_400..9_600).contains(&two_lots), "{two_lots}");
    world.restart(2);
    assert_eq!(size(2), two_lots);

    world.shared.lock().limits.catalogue_bytes = two_lots;
    let refused = sales::clerk(&world, RELAY).list(&[long("3")], false).await.err().unwrap();
    assert!(refused.detail.contains("[rooms] catalogues"), "{refused}");
    for node in [1, RELAY] {
        let dry_run = sales::clerk(&world, node).objections(&[long("3")], false).await.unwrap_err();
        assert_eq!((&dry_run.reason, &dry_run.detail), (&refused.reason, &refused.detail));
    }
    sales::on_lot(&world, "1", LotCommand::Open).await;
    world.replica(1).rooms().delete(ROOM);
    assert_eq!(size(1), 0);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_has_the_state_of_its_beginning_while_bids_go_on() {
    let world = with_open_lots(2).await;
    let (before, frozen) = (world.replica(1).snapshot(), world.replica(1).freeze());
    sales::on_lot(&world, "1", LotCommand::Wait).await;
    let mut snapshot = Vec::new();
    frozen(&mut snapshot);
    assert!(snapshot == before && snapshot != world.replica(1).snapshot());
}

#[tokio::test(start_paused = true)]
async fn a_lot_too_many_is_refused_with_the_limits_name_at_any_node() {
    let world = with_relays(1).await;
    spread(1_000, 1.0, async |lot| world.open_lot(ROOM, &lot.to_string()).await).await;
    for node in [1, RELAY] {
        let put = Action::PutLot { lot: "more".into(), terms: LotTerms::default() };
        let signed = world.hub(node).decisions.perform_once(&name(ROOM), None, put).await.unwrap();
        let refused = signed.outcome().unwrap_err();
        assert_eq!(refused.reason, "too-many");
        assert!(refused.detail.starts_with("the limit of plain lots in a room"), "{refused:?}");
    }
}
