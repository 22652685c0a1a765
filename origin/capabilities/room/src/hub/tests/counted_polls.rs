//! Polls whose votes the host counts, through the loss of hosts and relays.

use super::*;
use crate::rules::Refusal;

const NODES: [u64; 5] = [1, 2, 3, RELAY, RELAY + 1];

fn put() -> Action {
    let choices = vec!["Home".into(), "Away".into()];
    Action::PutCountedPoll { poll: "next".into(), question: "?".into(), choices }
}

fn close() -> Action {
    Action::ClosePoll { poll: "next".into() }
}

/// Three origins, a relay that follows the room, and one that does not.
async fn with_poll() -> (World, Listener) {
    let world = World::start(3).await;
    [RELAY, RELAY + 1].into_iter().for_each(|relay| world.launch(relay, &[]));
    let listener = world.hub(RELAY).listen(&name(ROOM), None).unwrap();
    world.perform(ROOM, put()).await;
    pass(1.0).await;
    (world, listener)
}

async fn vote(world: &World, node: u64, voter: u32, id: &str, choice: impl Into<Value>) -> Value {
    let vote = json!({ "kind": "vote", "id": id, "poll": "next", "choice": choice.into() });
    world.send(node, voter, vote).await
}

async fn sums(world: &World, node: u64) -> Value {
    world.hub(node).describe(&name(ROOM)).await.unwrap().0["polls"][0]["votes"].clone()
}

async fn refusal(world: &World, action: Action) -> Option<Refusal> {
    world.any_hub().perform(&name(ROOM), "", action).await.unwrap().outcome.err()
}

#[tokio::test(start_paused = true)]
async fn each_subject_counts_once_at_any_node_and_the_log_has_only_the_result() {
    let (world, mut listener) = with_poll().await;
    world.perform(ROOM, Action::Ban { subject: "99".into(), banned: true }).await;
    for (voter, node) in (0..).zip(NODES) {
        let receipt = vote(&world, node, voter, "a", "Away").await;
        assert_eq!(receipt["accepted"], true, "{receipt}");
        assert!(["seq", "hash", "signature"].iter().all(|member| receipt.get(member).is_none()));
        assert_eq!(vote(&world, RELAY, voter, "a", 1).await["accepted"], true, "a repeat");
        assert_eq!(vote(&world, node, voter, "b", 1).await["reason"], "already-voted");
        assert_eq!(vote(&world, node, 98, "a", 2).await["reason"], Refusal::NoSuchChoice.reason());
        assert_eq!(vote(&world, node, 99, "a", 0).await["reason"], Refusal::Banned.reason());
        assert_eq!(sums(&world, node).await, json!([0, voter + 1]));
    }
    pass(0.3).await;
    assert_eq!(arrived(&mut listener, "poll").last().unwrap()["votes"], json!([0, 5]));

    let closed = world.hub(RELAY).decisions.perform_once(&name(ROOM), Some("key"), close()).await;
    let again = world.hub(2).decisions.perform_once(&name(ROOM), Some("key"), close()).await;
    assert_eq!(closed.unwrap().receipt, again.unwrap().receipt);
    for node in NODES {
        assert_eq!(vote(&world, node, 50, "a", 0).await["reason"], "closed");
    }
    let log = world.export(1, ROOM).await.unwrap();
    let result: Value = serde_json::from_slice(crate::chain::lines(&log).nth(2).unwrap()).unwrap();
    assert_eq!((&result["votes"], &result["counted"]), (&json!([0, 5]), &json!(true)));
    assert_eq!(arrived(&mut listener, "poll").last().unwrap()["state"], "closed");
    pass(25.0).await;
    assert!(NODES.iter().all(|node| world.hub(*node).polls.ballots.polls().is_empty()));
}

#[tokio::test(start_paused = true)]
async fn the_result_is_exact_when_the_host_dies_or_moves_amid_the_votes() {
    let faults: [fn(&World); 3] = [
        |world| world.kill(1),
        |world| world.restart(1),
        |world| world.shared.lock().host = Some(3),
    ];
    for fault in faults {
        let (world, mut listener) = with_poll().await;
        world.shared.lock().call_delay = 0.05;
        let at_first_host = spread(100, 0.0, async |voter| vote(&world, 1, voter, "a", 0).await);
        assert!(at_first_host.await.iter().all(|answer| answer["accepted"] == true));
        let votes = spread(4_000, 4.0, async |number| {
            if number == 2_000 {
                fault(&world);
            }
            // As clients do, each repeats a vote whose outcome is unknown.
            let (node, voter) = (NODES[1 + number as usize % 4], number + 100);
            while vote(&world, node, voter, "a", number % 2).await["accepted"] != true {
                pass(0.25).await;
            }
        });
        votes.await;
        assert_eq!(vote(&world, 2, 0, "b", 1).await["reason"], "already-voted");
        world.perform(ROOM, close()).await;
        pass(1.0).await;
        assert_eq!(sums(&world, 2).await, json!([2_100, 2_000]));
        let shown = arrived(&mut listener, "poll");
        assert!(shown.iter().map(|poll| poll["votes"][0].as_u64()).is_sorted(), "no sum goes back");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_host_collects_many_ballots_unasked_and_waits_for_a_silent_node() {
    let (world, _listener) = with_poll().await;
    spread(31_000, 10.0, async |voter| vote(&world, RELAY, voter, "a", 0).await).await;
    let mut listener = world.hub(2).listen(&name(ROOM), None).unwrap();
    world.shared.lock().without_crowds.insert(RELAY + 1);
    world.shared.lock().silent.insert(RELAY);
    world.kill(1);
    pass(1.0).await;
    assert!(world.hub(2).perform(&name(ROOM), "", close()).await.is_err());
    world.shared.lock().silent.clear();
    pass(1.0).await;
    assert_eq!(arrived(&mut listener, "poll").last().unwrap()["votes"], json!([31_000, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stays_silent_does_not_keep_a_poll_from_closing() {
    let (world, _listener) = with_poll().await;
    vote(&world, RELAY, 1, "a", 0).await;
    vote(&world, 3, 2, "a", 1).await;
    world.shared.lock().silent.insert(RELAY);
    world.kill(1);
    assert!(world.hub(2).perform(&name(ROOM), "", close()).await.is_err());
    pass(16.0).await;
    world.perform(ROOM, close()).await;
    assert_eq!(sums(&world, 2).await, json!([0, 1]));
}

#[tokio::test(start_paused = true)]
async fn a_vote_is_not_accepted_until_two_nodes_have_it() {
    let (world, _listener) = with_poll().await;
    world.shared.lock().silent.insert(2);
    assert_eq!(vote(&world, 1, 1, "a", 0).await["kind"], "error");
    world.shared.lock().silent = [1].into();
    assert_eq!(vote(&world, RELAY, 2, "a", 0).await["kind"], "error");
    assert!(world.hub(2).describe(&name(ROOM)).await.is_err());
    world.shared.lock().silent.clear();
    assert_eq!(vote(&world, 1, 1, "a", 0).await["accepted"], true);
    assert_eq!(sums(&world, 2).await, json!([1, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_ballot_that_only_a_replaced_host_has_displaces_no_accepted_vote() {
    for last_host in 1..=3 {
        let (world, _listener) = with_poll().await;
        vote(&world, RELAY, 0, "a", 0).await;
        // The first host is cut off: it counts a ballot, and finds no second node for it.
        world.shared.lock().silent = [1, 2, 3].into();
        assert_eq!(vote(&world, 1, 1, "lost", 1).await["kind"], "error");
        world.shared.lock().silent = [1].into();
        world.shared.lock().host = Some(2);
        pass(20.0).await;
        world.shared.lock().silent.clear();
        assert_eq!(vote(&world, RELAY, 1, "accepted", 0).await["accepted"], true);

        world.shared.lock().host = Some(last_host);
        assert_eq!(vote(&world, 1, 1, "lost", 1).await["reason"], "already-voted");
        assert_eq!(vote(&world, RELAY, 1, "accepted", 0).await["accepted"], true);
        world.perform(ROOM, close()).await;
        assert_eq!(sums(&world, 2).await, json!([2, 0]));
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_no_count_begins_and_a_closing_can_be_repeated() {
    let (world, _listener) = with_poll().await;
    let ((), first) = tokio::join!(biased; world.lose_quorum(12.0), vote(&world, RELAY, 1, "a", 0));
    assert_eq!(first["kind"], "error");
    pass(3.0).await;
    assert_eq!(vote(&world, RELAY, 1, "a", 0).await["accepted"], true);
    let (hub, room) = (world.hub(2), name(ROOM));
    let ((), closed) =
        tokio::join!(biased; world.lose_quorum(3.0), hub.perform(&room, "", close()));
    assert!(closed.is_err());
    world.perform(ROOM, close()).await;
    assert_eq!(sums(&world, RELAY).await, json!([1, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_poll_can_be_corrected_until_its_first_vote_and_needs_current_origins() {
    let (world, _listener) = with_poll().await;
    assert_eq!(sums(&world, RELAY).await, json!([0, 0]));
    assert_eq!(refusal(&world, put()).await, None);
    pass(0.1).await;
    vote(&world, RELAY, 1, "a", 0).await;
    assert_eq!(refusal(&world, put()).await, Some(Refusal::Begun));
    let stale = Action::PollResult { poll: "next".into(), term: 0, votes: vec![9, 9] };
    assert_eq!(refusal(&world, stale).await, Some(Refusal::NotOpen));

    let older = World::start(1).await;
    older.shared.lock().has_first_rules_only = true;
    let refused = older.any_hub().perform(&name(ROOM), "", put()).await.unwrap_err();
    assert_eq!(refused.reason, "too-old");
}

#[tokio::test(start_paused = true)]
async fn the_result_is_exact_when_all_nodes_restart_in_turn() {
    let (world, _) = with_poll().await;
    spread(100, 0.1, async |voter| vote(&world, NODES[voter as usize % 5], voter, "a", 0).await)
        .await;
    for node in NODES.into_iter().rev().chain(NODES) {
        pass(1.0).await;
        if node < RELAY { world.restart(node) } else { world.launch(node, &[]) }
    }
    assert_eq!(vote(&world, 2, 0, "b", 1).await["reason"], "already-voted");
    world.perform(ROOM, close()).await;
    assert_eq!(sums(&world, 2).await, json!([100, 0]));
}

#[tokio::test(start_paused = true)]
async fn an_origin_copies_more_than_a_page_of_ballots_once_the_host_answers_again() {
    let (world, _listener) = with_poll().await;
    spread(31_000, 10.0, async |voter| vote(&world, RELAY, voter, "a", 0).await).await;
    world.shared.lock().silent.insert(1);
    world.restart(3);
    pass(2.0).await;
    world.shared.lock().silent.clear();
    pass(0.6).await;
    world.shared.lock().host = Some(3);
    [RELAY, 1].into_iter().for_each(|node| world.kill(node));
    world.restart(2);
    pass(1.0).await;
    assert_eq!(sums(&world, 3).await, json!([31_000, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_repeat_is_accepted_for_a_minute_after_the_poll_has_closed() {
    let (world, _listener) = with_poll().await;
    vote(&world, RELAY, 1, "a", 0).await;
    world.perform(ROOM, close()).await;
    pass(50.0).await;
    for node in NODES {
        assert_eq!(vote(&world, node, 1, "a", 0).await["accepted"], true);
        assert_eq!(vote(&world, node, 1, "b", 1).await["reason"], "closed");
    }
    pass(11.0).await;
    world.open_lot(ROOM, "1").await;
    pass(1.0).await;
    assert_eq!(vote(&world, RELAY, 1, "a", 0).await["reason"], "closed");
    assert_eq!(sums(&world, 2).await, json!([1, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_vote_does_not_wait_for_a_call_to_a_host_that_was_replaced() {
    let (world, _listener) = with_poll().await;
    world.shared.lock().call_delay = 60.0;
    let replace_host = async {
        pass(0.2).await;
        let mut shared = world.shared.lock();
        (shared.host, shared.call_delay) = (Some(3), 0.0);
    };
    let began = Instant::now();
    let (receipt, ()) = tokio::join!(vote(&world, RELAY, 1, "a", 0), replace_host);
    assert_eq!(receipt["accepted"], true);
    assert!(began.elapsed() < Duration::from_secs(1), "in virtual time");
}

#[tokio::test(start_paused = true)]
async fn newer_polls_displace_no_open_counted_poll() {
    let (world, _listener) = with_poll().await;
    vote(&world, RELAY, 1, "a", 0).await;
    let (question, choices) = (|| "?".into(), || vec!["Home".into(), "Away".into()]);
    for poll in (0..150).map(|number| format!("logged-{number}")) {
        world
            .perform(ROOM, Action::PutPoll { poll, question: question(), choices: choices() })
            .await;
    }
    for number in 1..=100 {
        let poll = format!("other-{number}");
        let put = Action::PutCountedPoll { poll, question: question(), choices: choices() };
        assert_eq!(refusal(&world, put).await, (number == 100).then_some(Refusal::Full));
    }
    world.perform(ROOM, close()).await;
    assert_eq!(sums(&world, 2).await, json!([1, 0]));
}
