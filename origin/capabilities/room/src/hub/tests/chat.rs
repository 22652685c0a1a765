//! Chat in many rooms, through changes of host, and within shared limits.

use super::*;

async fn say(world: &World, node: u64, room: &str, text: &str) -> Value {
    let message = json!({ "kind": "chat", "id": text.len(), "text": text }).to_string();
    world.hub(node).handle(&client(room, "ann"), &message, None).await
}

fn listen(world: &World, node: u64, room: &str) -> Listener {
    world.hub(node).listen(&name(room), None).unwrap()
}

/// What has arrived: a chat message's text, a bid's amount, or else the kind.
fn heard(listener: &mut Listener) -> Vec<String> {
    let batches = std::iter::from_fn(|| listener.next().now_or_never());
    let gist = |(_, text): (_, String)| {
        let message: Value = serde_json::from_str(&text).unwrap();
        let gist = ["text", "amount", "kind"].into_iter().find_map(|member| message.get(member));
        gist.unwrap().to_string().replace('"', "")
    };
    batches.flatten().map(gist).collect()
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_quiet_rooms_take_no_work_and_each_gets_its_message() {
    let world = World::start(2).await;
    [RELAY, RELAY + 1].into_iter().for_each(|relay| world.launch(relay, &[]));
    let rooms: Vec<_> = (0..10_000).map(|number| format!("show/{number}")).collect();
    let mut listeners: Vec<_> = rooms.iter().map(|room| listen(&world, RELAY + 1, room)).collect();
    pass(5.0).await;
    let work = || {
        let shared = world.shared.lock();
        shared.calls + shared.lookups
    };
    let before = work();
    world.sell("sale", 20).await;
    pass(60.0).await;
    assert!(work() - before < 600, "{} calls and lookups in a minute", work() - before);
    let answers =
        futures_util::future::join_all(rooms.iter().map(|room| say(&world, 2, room, room))).await;
    assert!(answers.iter().all(|answer| answer["accepted"] == true));
    pass(2.0).await;
    for (room, listener) in rooms.iter().zip(&mut listeners) {
        assert_eq!(heard(listener), [room, "synced"]);
    }
}

#[tokio::test(start_paused = true)]
async fn no_accepted_message_is_lost_while_the_host_moves() {
    let world = World::start(3).await;
    world.launch(RELAY, &[]);
    let mut listeners = [1, 2, RELAY].map(|node| listen(&world, node, "show"));
    pass(1.0).await;
    listeners.iter_mut().for_each(|listener| assert_eq!(heard(listener), ["synced"]));
    let mut accepted = Vec::new();
    for number in 0..400 {
        world.shared.lock().host = Some(1 + number / 80 % 3);
        if say(&world, 1 + number % 3, "show", &number.to_string()).await["accepted"] == true {
            accepted.push(number.to_string());
        }
        pass(0.01).await;
    }
    pass(1.0).await;
    assert!(accepted.len() > 300, "{}", accepted.len());
    listeners.iter_mut().for_each(|listener| assert_eq!(heard(listener), accepted));
}

#[tokio::test(start_paused = true)]
async fn chat_passes_older_nodes_and_a_parent_that_fails_or_restarts() {
    let world = World::start(1).await;
    [RELAY, RELAY + 1].into_iter().for_each(|relay| world.launch(relay, &[]));
    world.shared.lock().older.extend([1, RELAY]);
    let mut listener = listen(&world, RELAY + 1, "show");
    let mut expect = async |text: &str| {
        pass(2.0).await;
        assert_eq!(say(&world, RELAY + 1, "show", text).await["accepted"], true);
        pass(2.0).await;
        assert_eq!(heard(&mut listener)[0], text);
    };
    expect("older").await;
    world.shared.lock().older.clear();
    world.restart(1);
    expect("upgraded").await;
    world.launch(RELAY + 2, &[]);
    expect("through the parent").await;
    world.launch(RELAY, &[]);
    expect("restarted").await;
    world.shared.lock().silent.insert(RELAY);
    expect("around the parent").await;
}

#[tokio::test(start_paused = true)]
async fn a_full_host_refuses_messages_and_drops_no_room_that_is_followed() {
    let world = World::start(2).await;
    world.shared.lock().limits.open_rooms = 2;
    let mut listeners = vec![listen(&world, 2, "a"), listen(&world, 2, "b")];
    pass(1.0).await;
    assert_eq!(say(&world, 1, "c", "hello").await["reason"], "too-many");
    assert!(world.hub(2).listen(&name("c"), None).is_err());
    say(&world, 1, "a", "still here").await;
    listeners.pop();
    pass(60.0).await;
    assert_eq!(heard(&mut listeners[0]), ["still here", "synced"]);
    assert_eq!(say(&world, 1, "c", "hello").await["accepted"], true);
}

#[tokio::test(start_paused = true)]
async fn a_busy_room_loses_history_before_a_quiet_one() {
    let world = World::start(1).await;
    world.shared.lock().limits.history_bytes = 10_000;
    say(&world, 1, "quiet", "hello").await;
    for number in 0..200 {
        say(&world, 1, "busy", &format!("{number:400}")).await;
    }
    pass(1.0).await;
    assert!(heard(&mut listen(&world, 1, "busy")).len() < 20);
    assert_eq!(heard(&mut listen(&world, 1, "quiet")), ["hello", "synced"]);
}

#[tokio::test(start_paused = true)]
async fn a_subject_and_an_address_get_only_their_shares_of_the_listeners() {
    let world = World::start(1).await;
    world.shared.lock().limits.subject_listeners = 3;
    let hub = world.hub(1);
    let listen = |subject: &str, address: &str| {
        hub.listen_as(&Client { address: address.parse().ok(), ..client("show", subject) }, None)
    };
    let by_subject: Vec<_> =
        (0..9).flat_map(|it| listen("ann", &format!("192.0.2.{it}"))).collect();
    let in_network = |it| listen(&format!("guest-{it}"), &format!("2001:db8::{it:x}"));
    let by_address: Vec<_> = (0..6_000).flat_map(in_network).collect();
    assert_eq!((by_subject.len(), by_address.len()), (3, 5_000));
    assert!(listen("bob", "192.0.2.1").is_ok() && listen("ann", "this machine").is_ok());
    drop(by_subject);
    assert!(listen("ann", "192.0.2.1").is_ok());
}

#[tokio::test(start_paused = true)]
async fn listeners_of_a_deleted_room_start_over_and_get_its_successors_bids() {
    let world = World::start(2).await;
    let mut listener = listen(&world, 2, "sale");
    world.sell("sale", 5).await;
    say(&world, 1, "sale", "old").await;
    world.close_lot("sale", "1").await;
    pass(1.0).await;
    heard(&mut listener);
    world.hub(2).delete_room(&name("sale"), false).await.unwrap();
    pass(1.0).await;
    assert_eq!(heard(&mut listener), ["gap", "synced"]);
    world.sell("sale", 1).await;
    assert_eq!(heard(&mut listener), ["lot", "1", "lot"]);
}

#[tokio::test(start_paused = true)]
async fn listeners_get_no_bid_from_a_damaged_file_and_still_get_the_lot() {
    let world = World::start(1).await;
    world.sell("sale", 3).await;
    world.disk(1).edit(&file_of("sale"), |log| {
        *log = String::from_utf8_lossy(log).replace("\"amount\":2", "\"amount\":9").into();
    });
    let mut listener = listen(&world, 1, "sale");
    pass(1.0).await;
    assert_eq!(heard(&mut listener), ["lot", "synced"]);
}

#[tokio::test(start_paused = true)]
async fn neither_slow_mode_nor_a_handover_outlasts_a_clock_that_is_set_back() {
    let world = World::start(2).await;
    let slow_mode = Action::SlowMode { interval_ms: 5_000 };
    world.hub(1).decisions.perform_once(&name(ROOM), None, slow_mode).await.unwrap();
    assert_eq!(say(&world, 1, ROOM, "a").await["accepted"], true);
    assert_eq!(say(&world, 1, ROOM, "ab").await["reason"], "too-many");
    world.set_back.store(600_000, Ordering::Relaxed);
    assert_eq!(say(&world, 1, ROOM, "abc").await["accepted"], true);

    for (host, text) in [(2, "abcd"), (1, "abcde")] {
        world.shared.lock().host = Some(host);
        pass(6.0).await;
        assert_eq!(say(&world, 1, ROOM, text).await["accepted"], true);
        world.set_back.fetch_add(600_000, Ordering::Relaxed);
    }
}
