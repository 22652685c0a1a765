//! A sale on origins and relays: who is told what, also when nodes fail.

use headwater_sale::catalogue::Listing;
use headwater_sale::testing::{bid, listing, terms};
use headwater_sale::{Command, Identity, LotCommand, Source};

use super::*;
use crate::export::{Edition, send_log};
use crate::hub::{Clerk, Query, Visitor};
use crate::rules::{Operation, Receipt};

/// Amounts that the bidding never reaches.
const RESERVE: u64 = 7_654_321;
const MAXIMUM: u64 = 6_543_200;

pub(super) fn clerk(world: &World, node: u64) -> Clerk {
    let (hub, room) = (world.hub(node), name(ROOM));
    Clerk { hub, room, name: "Cleo".into(), key: None, proof: b"clerk".to_vec() }
}

pub(super) fn visitor(paddle: &str) -> Visitor {
    Visitor { proof: paddle.into(), is_clerk: paddle == "clerk", ..client(ROOM, paddle).into() }
}

/// Three origins and two relays, with the terms and lots of a sale that has come by a relay.
pub(super) async fn begin(lots: Vec<Listing>) -> World {
    let world = World::start(3).await;
    [RELAY, RELAY + 1].into_iter().for_each(|relay| world.launch(relay, &[]));
    let clerk = clerk(&world, RELAY);
    clerk.command(Command::Terms(terms())).await.unwrap().receipt.outcome.unwrap();
    clerk.list(&lots, false).await.unwrap().receipt.outcome.unwrap();
    world
}

pub(super) async fn on_lot(world: &World, lot: &str, command: LotCommand) {
    clerk(world, RELAY).on_lot(lot.into(), command).await.unwrap().receipt.outcome.unwrap();
}

pub(super) async fn send(
    world: &World,
    node: u64,
    paddle: &str,
    (kind, lot, amount): (&str, &str, u64),
) -> Value {
    let message =
        json!({ "kind": kind, "id": format!("{lot}-{amount}"), "lot": lot, "amount": amount });
    world.hub(node).intake.handle(&visitor(paddle), &message.to_string(), None).await.to_json()
}

pub(super) fn listen(world: &World, node: u64, paddle: &str) -> Listener {
    Listener::for_visitor(&world.hub(node), &visitor(paddle), None).unwrap()
}

/// All that comes until two seconds pass without a message.
pub(super) async fn heard(listener: &mut Listener) -> Vec<Value> {
    let mut all = Vec::new();
    while let Ok(more) = tokio::time::timeout(Duration::from_secs(2), listener.next()).await {
        all.extend(more.iter().map(|(_, text)| serde_json::from_str::<Value>(text).unwrap()));
    }
    all
}

pub(super) fn of_kind(messages: &[Value], kind: &str, members: &[&str]) -> Value {
    let row = |message: &Value| members.iter().map(|name| message[name].clone()).collect::<Value>();
    messages.iter().filter(|message| message["kind"] == kind).map(row).collect()
}

const STANDING: &[&str] = &["lot", "leading", "max", "won"];

#[tokio::test(start_paused = true)]
async fn each_bidder_is_told_its_own_standing_behind_relays_and_after_the_hosts_death() {
    let world = begin(vec![listing("1"), listing("2")]).await;
    send(&world, RELAY, "ann", ("max-bid", "1", 305)).await;
    let [mut ann, mut bob, mut cleo] =
        ["ann", "bob", "clerk"].map(|who| listen(&world, RELAY + 1, who));
    assert_eq!(
        of_kind(&heard(&mut ann).await, "standing", STANDING),
        json!([["1", false, 305, false]])
    );
    assert_eq!(of_kind(&heard(&mut bob).await, "standing", STANDING), json!([]));
    heard(&mut cleo).await;

    on_lot(&world, "1", LotCommand::Open).await;
    assert_eq!(
        of_kind(&heard(&mut ann).await, "standing", STANDING),
        json!([["1", true, 305, false]])
    );
    send(&world, 2, "bob", ("max-bid", "2", 200)).await;
    assert_eq!(of_kind(&heard(&mut cleo).await, "book", &["lot"]), json!([["2"]]));
    let seen = send(&world, 2, "bob", ("bid", "1", 400)).await["seq"].as_u64();
    world.kill(1);
    let (to_ann, to_bob) = (heard(&mut ann).await, heard(&mut bob).await);
    let last = |messages, kind, members| {
        of_kind(messages, kind, members).as_array().unwrap().last().cloned()
    };
    assert_eq!(last(&to_ann, "standing", STANDING), Some(json!(["1", false, 305, false])));
    assert!(
        of_kind(&to_bob, "standing", STANDING)
            .as_array()
            .unwrap()
            .contains(&json!(["1", true, null, false]))
    );
    assert_eq!(
        of_kind(&to_bob, "bid", &["subject", "amount"]),
        json!([["ann", 100], ["bob", 400]])
    );
    assert!(to_bob.iter().all(|message| message["kind"] != "sealed" && message["kind"] != "book"));

    on_lot(&world, "1", LotCommand::Close { seen, buyer: None }).await;
    assert_eq!(
        last(&heard(&mut bob).await, "standing", STANDING),
        Some(json!(["1", true, null, true]))
    );
}

#[tokio::test(start_paused = true)]
async fn an_uninvolved_relay_gets_no_secret_by_any_call() {
    let world = begin(vec![Listing { reserve: Some(RESERVE), ..listing("1") }, listing("2")]).await;
    let mut bob = listen(&world, RELAY + 1, "bob");
    on_lot(&world, "1", LotCommand::Open).await;
    for lot in ["1", "2"] {
        assert_eq!(
            send(&world, 2, "ann", ("max-bid", lot, MAXIMUM)).await["private"]["amount"],
            MAXIMUM
        );
    }
    send(&world, RELAY + 1, "bob", ("bid", "1", 200)).await;
    let mut all = json!(heard(&mut bob).await).to_string().into_bytes();
    let log = world.export(RELAY + 1, ROOM).await.unwrap();
    let private = world.hub(RELAY).queries.with_private(&name(ROOM), &log, b"clerk").await.unwrap();
    let sealed = chain_members(&private, "encrypted");

    let ask_as_bob = |query| Call::Sale { room: name(ROOM), query, proof: b"bob".to_vec() };
    let interest = world.hub(RELAY).feeds.rooms.open(&name(ROOM)).unwrap().interest();
    let calls = [
        Call::Describe(name(ROOM)),
        Call::ReadLog { room: ROOM.into(), offset: 0 },
        Call::ReadCopy { room: ROOM.into(), offset: 0 },
        Call::Introduction(name(ROOM)),
        Call::Follow(vec![crate::hub::feeds::Interest { after: Default::default(), ..interest }]),
        Call::List { after: String::new(), limit: 10 },
        Call::Keys,
        ask_as_bob(Query::Terms),
        ask_as_bob(Query::Lots { after: None, limit: 10, as_clerk: false }),
        ask_as_bob(Query::Lots { after: None, limit: 10, as_clerk: true }),
        ask_as_bob(Query::Lot { name: "1".into(), as_clerk: true }),
        ask_as_bob(Query::Bidders { after: String::new() }),
        ask_as_bob(Query::Ended),
        ask_as_bob(Query::Unseal(sealed)),
    ];
    for call in calls {
        all.extend(world.hub(1).answer(&postcard::to_vec(&call).unwrap()).await);
    }
    let (paddle, identity) = (Some("ann".into()), Identity::default());
    let confide = Query::Confide { paddle, as_clerk: true, seq: 0, identity };
    let confided: Value =
        world.hub(RELAY).queries.ask(&name(ROOM), &confide, b"bob").await.unwrap();
    assert_eq!([&confided["keys"], &confided["standings"]], [&json!([]); 2]);
    for secret in [RESERVE, MAXIMUM].map(|amount| amount.to_string()) {
        assert!(String::from_utf8_lossy(&private).contains(&secret));
        assert!(!String::from_utf8_lossy(&all).contains(&secret), "{secret}");
    }
    assert!(String::from_utf8_lossy(&all).contains(r#""amount":210"#), "the bidding is there");
}

/// The `seq` and this member of each entry that has it.
fn chain_members(log: &[u8], member: &str) -> Vec<(u64, String)> {
    let entries =
        crate::chain::lines(log).map(|line| serde_json::from_slice::<Value>(line).unwrap());
    entries
        .filter_map(|entry| Some((entry["seq"].as_u64()?, entry[member].as_str()?.to_owned())))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_large_catalogue_passes_a_relay_and_a_new_listener_gets_only_the_open_lots() {
    let long = |number: usize| Listing {
        description: Some("x".repeat(600)),
        ..listing(&number.to_string())
    };
    let world = begin((1..=2_000).map(long).collect()).await;
    let mut first = listen(&world, RELAY, "ann");
    heard(&mut first).await;
    on_lot(&world, "1", LotCommand::Pass { seen: None }).await;
    on_lot(&world, "2", LotCommand::Open).await;
    assert_eq!(of_kind(&heard(&mut first).await, "lot", &["state"]), json!([["closed"], ["open"]]));
    let introduction = heard(&mut listen(&world, RELAY + 1, "bob")).await;
    let kinds: Vec<_> = introduction.iter().map(|message| &message["kind"]).collect();
    assert_eq!(kinds, ["lot", "sale", "synced"]);
    let (state, _) = world.hub(RELAY).describe(&name(ROOM)).await.unwrap();
    assert_eq!([&state["lots"][1_999]["lot"], &state["sale"]["current"]], ["2000", "2"]);
}

#[tokio::test(start_paused = true)]
async fn among_many_open_lots_the_current_one_comes_first_and_none_is_left_out() {
    let timed = |number: usize| Listing { opens_at: Some(1), ..listing(&number.to_string()) };
    let world = begin((1..=1_600).map(timed).collect()).await;
    on_lot(&world, "800", LotCommand::Open).await;
    let introduction = heard(&mut listen(&world, RELAY, "ann")).await;
    assert_eq!([&introduction[0]["current"], &introduction[1]["lot"]], ["800"; 2]);
    assert_eq!(introduction.len(), 2 + 1_600 + 2);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_acts_once_and_gets_the_same_signed_receipt_also_after_a_restart() {
    let world = begin(vec![listing("1")]).await;
    let first = send(&world, RELAY, "ann", ("max-bid", "1", 300)).await;
    let keyed = |node| Clerk { key: Some("k".into()), ..clerk(&world, node) };
    let listed = keyed(RELAY).list(&[listing("2")], false).await.unwrap().receipt;
    (1..=3).for_each(|origin| world.restart(origin));
    let again = send(&world, 2, "ann", ("max-bid", "1", 300)).await;
    for member in ["seq", "hash", "signature", "private"] {
        assert!(first[member] == again[member] && !first[member].is_null(), "{member}");
    }
    assert_eq!(keyed(3).list(&[listing("2")], false).await.unwrap().receipt, listed);
    assert!(keyed(3).list(&[listing("3")], false).await.unwrap().receipt.outcome.is_err());
    let keys = serde_json::from_str(&world.hub(RELAY).decisions.key_set().await.unwrap()).ok();
    let audit = crate::verify::Audit { receipts: vec![first], keys, allows_withheld: false };
    audit.run(&world.export(RELAY, ROOM).await.unwrap()[..]).unwrap();
}

#[tokio::test(start_paused = true)]
async fn standings_come_once_an_origin_answers_again() {
    let world = begin(vec![listing("1")]).await;
    send(&world, 1, "ann", ("max-bid", "1", 300)).await;
    heard(&mut listen(&world, RELAY, "bob")).await;
    world.shared.lock().silent.extend([1, 2, 3]);
    let mut ann = listen(&world, RELAY, "ann");
    assert_eq!(of_kind(&heard(&mut ann).await, "standing", STANDING), json!([]));
    let refused = clerk(&world, RELAY).query::<Value>(&Query::Terms).await.unwrap_err();
    assert_eq!(refused.reason, "unavailable");
    world.shared.lock().silent.clear();
    pass(3.0).await;
    assert_eq!(of_kind(&heard(&mut ann).await, "standing", &["max"]), json!([[300]]));
}

#[tokio::test(start_paused = true)]
async fn while_no_token_can_be_checked_a_relay_gets_no_secret_and_then_all_it_lacks() {
    let world = begin(vec![listing("1")]).await;
    send(&world, 1, "ann", ("max-bid", "1", 300)).await;
    world.shared.lock().access_is_down = true;
    let mut ann = listen(&world, RELAY, "ann");
    assert_eq!(of_kind(&heard(&mut ann).await, "standing", STANDING), json!([]));
    let book = Query::Lot { name: "1".into(), as_clerk: true };
    let refused = clerk(&world, RELAY).query::<Value>(&book).await.unwrap_err();
    assert!(refused.reason == "unavailable" && refused.detail.contains("access webhook"));
    world.shared.lock().access_is_down = false;
    pass(3.0).await;
    assert_eq!(of_kind(&heard(&mut ann).await, "standing", &["max"]), json!([[300]]));
}

#[tokio::test(start_paused = true)]
async fn a_relay_without_an_origin_has_no_keys_to_give() {
    let world = begin(vec![listing("1")]).await;
    world.shared.lock().silent.extend([1, 2, 3]);
    assert_eq!(world.hub(RELAY).decisions.key_set().await.unwrap_err().to_string(), "no answer");
    world.shared.lock().silent.clear();
    assert_eq!(
        world.hub(RELAY).decisions.key_set().await.unwrap(),
        world.hub(2).decisions.key_set().await.unwrap()
    );
}

#[tokio::test(start_paused = true)]
async fn a_private_log_is_refused_or_breaks_off_rather_than_lack_its_secrets() {
    let long = |number: usize| Listing {
        description: Some("x".repeat(4_000)),
        reserve: Some(RESERVE),
        ..listing(&number.to_string())
    };
    let world = begin((1..=800).map(long).collect()).await;
    let (relay, private) = (world.hub(RELAY), || Edition::Private(b"clerk".to_vec()));
    let begun = send_log(&relay, name(ROOM), private()).await.unwrap();
    world.shared.lock().access_is_down = true;
    let broken = axum::body::to_bytes(begun.into_body(), usize::MAX).await.unwrap_err();
    assert!(broken.to_string().contains("access webhook"), "{broken}");
    assert_eq!(send_log(&relay, name(ROOM), private()).await.unwrap_err().status(), 503);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_was_down_gets_a_result_its_reopening_and_the_new_result() {
    let world = begin(vec![listing("1")]).await;
    world.shared.lock().receivers.insert(2, ["shop".into()].into());
    world.shared.lock().receivers_down.insert("shop".into());
    pass(2.0).await;
    let unsold = || LotCommand::Pass { seen: None };
    for command in [unsold(), LotCommand::Reopen, unsold()] {
        on_lot(&world, "1", command).await;
    }
    pass(60.0).await;
    world.kill(1);
    world.shared.lock().receivers_down.clear();
    pass(60.0).await;
    assert_eq!(world.shared.lock().events, ["lot.closed", "lot.reopened", "lot.closed"]);
}

#[tokio::test(start_paused = true)]
async fn a_listeners_limit_binds_the_clerk_and_is_logged_once_also_after_an_outage() {
    let world = begin(vec![listing("1")]).await;
    let identity = Identity { limit: Some(200), ..Identity::default() };
    let ann = Visitor { identity, ..visitor("ann") };
    heard(&mut listen(&world, RELAY, "bob")).await;
    let mut first = Listener::for_visitor(&world.hub(RELAY), &ann, None).unwrap();
    world.shared.lock().uncommitted = Some(Vec::new());
    heard(&mut first).await;
    pass(10.0).await;
    world.shared.lock().uncommitted = None;
    pass(10.0).await;
    heard(&mut Listener::for_visitor(&world.hub(2), &ann, None).unwrap()).await;

    let commission = Command::Bid(bid("1", "ann", Source::Max, 300));
    let outcome = clerk(&world, 1).command(commission).await.unwrap().receipt.outcome;
    assert_eq!(outcome.unwrap_err().reason(), "over-limit");
    let actions = chain_members(&world.export(1, ROOM).await.unwrap(), "action");
    assert_eq!(
        Vec::from_iter(actions.iter().map(|(_, action)| action)),
        ["terms", "list", "register"]
    );
}

#[tokio::test(start_paused = true)]
async fn an_account_that_has_lost_its_paddle_is_told_so_and_nothing_else() {
    let world = begin(vec![listing("1"), listing("2")]).await;
    let account = |subject: &str, issued| Visitor {
        identity: Identity { subject: Some(subject.into()), issued, ..Identity::default() },
        proof: format!("12 {subject}").into(),
        ..visitor("12")
    };
    let (ann, nina) = (account("ann", Some(1)), account("nina", Some(2)));
    let connect =
        |visitor: &Visitor| Listener::for_visitor(&world.hub(RELAY), visitor, None).unwrap();
    let mut left_open = connect(&ann);
    heard(&mut left_open).await;
    clerk(&world, 1).command(Command::Bid(bid("1", "12", Source::Max, 200))).await.unwrap();
    heard(&mut left_open).await;
    let mut ninas = connect(&nina);
    assert_eq!(of_kind(&heard(&mut ninas).await, "standing", &["max"]), json!([[200]]));
    let maximum = json!({ "kind": "max-bid", "id": 1, "lot": "2", "amount": 300 }).to_string();
    world.hub(2).intake.handle(&nina, &maximum, None).await.to_json();
    assert_eq!(of_kind(&heard(&mut ninas).await, "standing", &["max"]), json!([[300]]));

    let under_ninas_name = Visitor { identity: nina.identity.clone(), ..ann.clone() };
    for mut listener in [left_open, connect(&ann), connect(&under_ninas_name)] {
        let messages = heard(&mut listener).await;
        assert_eq!(of_kind(&messages, "standing", &[]), json!([]));
        assert_eq!(of_kind(&messages, "paddle-taken", &[]), json!([[]]));
    }
}

#[tokio::test(start_paused = true)]
async fn older_nodes_get_plain_bids_and_no_part_in_a_sale() {
    let world = World::start(2).await;
    world.launch(RELAY, &[]);
    world.shared.lock().older.insert(1);
    world.open_lot(ROOM, "old").await;
    for (node, amount) in [(2, 5), (RELAY, 6)] {
        let refused = clerk(&world, node).command(Command::Terms(terms())).await.unwrap_err();
        assert_eq!(refused.reason, "too-old");
        let as_in_a_sale = Command::Bid(bid("old", "ann", Source::Online, amount));
        clerk(&world, node).command(as_in_a_sale).await.unwrap().receipt.outcome.unwrap();
    }
    assert!(world.replica(1).rooms().extension().is_none());

    world.shared.lock().older.clear();
    clerk(&world, 1).command(Command::Terms(terms())).await.unwrap();
    clerk(&world, 1).list(&[listing("1")], false).await.unwrap();
    on_lot(&world, "1", LotCommand::Open).await;
    for (lot, is_taken) in [("old", true), ("1", false)] {
        let action = Action::Bid { lot: lot.into(), amount: 100, shown: None };
        let operation =
            Operation { room: ROOM.into(), subject: "ann".into(), id: lot.into(), action };
        let answer =
            world.hub(1).answer(&postcard::to_vec(&Call::Commit(vec![operation])).unwrap()).await;
        let receipts: Result<Vec<Receipt>, String> = postcard::from_bytes(&answer).unwrap();
        assert_eq!(receipts.is_ok(), is_taken, "{receipts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_sale_leaves_nothing_to_the_next_in_its_room() {
    let world = begin(vec![listing("1")]).await;
    send(&world, 1, "ann", ("max-bid", "1", 300)).await;
    let mut ann = listen(&world, RELAY, "ann");
    on_lot(&world, "1", LotCommand::Open).await;
    assert_eq!(world.hub(1).delete_room(&name(ROOM), true).await.unwrap_err().reason, "in-use");
    on_lot(&world, "1", LotCommand::Withdraw).await;
    heard(&mut ann).await;
    world.hub(1).delete_room(&name(ROOM), true).await.unwrap();
    clerk(&world, 1).command(Command::Terms(terms())).await.unwrap();
    clerk(&world, 1).list(&[listing("1")], false).await.unwrap();
    send(&world, 1, "ann", ("max-bid", "1", 150)).await;
    let messages = heard(&mut ann).await;
    assert_eq!(messages[0]["kind"], "gap");
    assert_eq!(of_kind(&messages, "standing", &["max"]), json!([[150]]));
}
