//! The newest rules of a sale on origins and relays, also while some know only the first.

use headwater_sale::catalogue::Listing;
use headwater_sale::testing::{listing, members, terms};
use headwater_sale::{Command, LotCommand, NextSale, Notice, Rate, Terms};

use super::sales::{begin, clerk, heard, listen, of_kind, on_lot, send};
use super::*;
use crate::hub::Query;

async fn must(world: &World, command: Command) {
    clerk(world, RELAY).command(command).await.unwrap().receipt.outcome.unwrap();
}

async fn lot(world: &World, name: &str) -> Value {
    let query = Query::Lot { name: name.into(), as_clerk: true };
    clerk(world, RELAY).query(&query).await.unwrap()
}

fn notice(text: Option<&str>, paused: bool) -> Command {
    Command::Notice(Notice { text: text.map(Into::into), paused })
}

#[tokio::test(start_paused = true)]
async fn what_is_new_waits_for_all_origins_and_spoils_no_bid_in_its_batch() {
    let world = World::start(3).await;
    world.shared.lock().has_first_rules_only = true;
    world.launch(RELAY, &[]);
    must(&world, Command::Terms(terms())).await;
    clerk(&world, RELAY).list(&[listing("1")], false).await.unwrap();
    let with_fee = Command::Terms(Terms { online_fee: Rate::from_percent(3.0), ..terms() });
    for (node, paddle) in [(1, "ann"), (RELAY, "bob")] {
        let clerk = clerk(&world, node);
        let (terms, pause, maximum) = tokio::join!(
            clerk.command(with_fee.clone()),
            clerk.command(notice(None, true)),
            send(&world, node, paddle, ("max-bid", "1", 305)),
        );
        assert_eq!([terms.unwrap_err().reason, pause.unwrap_err().reason], ["too-old"; 2]);
        assert_eq!(maximum["amount"], 300);
        assert_eq!(send(&world, node, paddle, ("cancel-max", "1", 0)).await["reason"], "too-old");
    }

    world.shared.lock().has_first_rules_only = false;
    assert_eq!(send(&world, RELAY, "ann", ("cancel-max", "1", 1)).await["accepted"], true);
    let sale = async || clerk(&world, RELAY).query::<Value>(&Query::Terms).await.unwrap();
    assert_eq!(sale().await["rules"], 1);
    must(&world, with_fee).await;
    assert_eq!(members(&sale().await, &["rules", "online_fee"]), json!([2, 3]));
}

#[tokio::test(start_paused = true)]
async fn members_that_are_stored_by_name_outlast_a_restart() {
    let herd = Listing { quantity: Some(12), unit: Some("head".into()), ..listing("1") };
    let world = begin(vec![herd]).await;
    send(&world, RELAY, "ann", ("max-bid", "1", 305)).await;
    on_lot(&world, "1", LotCommand::Step { ask: None, step: Some(25) }).await;
    must(&world, notice(Some("Lunch"), true)).await;
    let before = world.replica(1).rooms().sale(ROOM).cloned();
    (1..=3).for_each(|origin| world.restart(origin));
    pass(1.0).await;
    assert_eq!(world.replica(2).rooms().sale(ROOM).cloned(), before);
    assert_eq!(members(&lot(&world, "1").await, &["unit", "step"]), json!(["head", 25]));
}

#[tokio::test(start_paused = true)]
async fn a_notice_reaches_late_listeners_outlasts_the_host_and_ends_with_the_sale() {
    let world = begin(vec![listing("1")]).await;
    on_lot(&world, "1", LotCommand::Open).await;
    must(&world, notice(Some("Lunch"), true)).await;
    let refused = send(&world, RELAY, "ann", ("bid", "1", 100)).await;
    assert_eq!(members(&refused, &["accepted", "reason"]), json!([false, "paused"]));
    world.kill(1);
    pass(3.0).await;
    let mut late = listen(&world, RELAY + 1, "bob");
    let notices = of_kind(&heard(&mut late).await, "notice", &["text", "paused"]);
    assert_eq!(notices.as_array().unwrap().last(), Some(&json!(["Lunch", true])));

    on_lot(&world, "1", LotCommand::Pass { seen: None }).await;
    must(&world, Command::Next(NextSale::default())).await;
    let notices = of_kind(&heard(&mut late).await, "notice", &["text", "paused"]);
    assert_eq!(notices, json!([[null, false]]));
}

#[tokio::test(start_paused = true)]
async fn a_countdown_closes_its_lot_but_not_during_a_pause() {
    let world = begin(vec![listing("1")]).await;
    on_lot(&world, "1", LotCommand::Open).await;
    on_lot(&world, "1", LotCommand::Countdown(5_000)).await;
    pass(4.0).await;
    send(&world, RELAY, "ann", ("bid", "1", 100)).await;
    pass(2.0).await;
    must(&world, notice(None, true)).await;
    pass(60.0).await;
    must(&world, notice(None, false)).await;
    pass(2.0).await;
    assert_eq!(lot(&world, "1").await["state"], "open");
    pass(5.0).await;
    assert_eq!(lot(&world, "1").await["outcome"], "sold");
}

#[tokio::test(start_paused = true)]
async fn the_house_hears_of_those_outbid_and_only_a_buyer_of_its_purchases() {
    let world = begin(vec![listing("1")]).await;
    for (paddle, amount) in [("ann", 500), ("bob", 300), ("cyd", 200)] {
        send(&world, RELAY, paddle, ("max-bid", "1", amount)).await;
    }
    on_lot(&world, "1", LotCommand::Open).await;
    send(&world, RELAY, "dee", ("bid", "1", 400)).await;
    let outbid = world.shared.lock().outbid.clone();
    let told: Value = outbid.iter().map(|one| members(one, &["paddle", "price"])).collect();
    assert_eq!(told, json!([["bob", 310], ["cyd", 310], ["dee", 410]]));

    let [mut ann, mut bob] = ["ann", "bob"].map(|who| listen(&world, RELAY + 1, who));
    heard(&mut ann).await;
    let seen = lot(&world, "1").await["bid"].as_u64();
    on_lot(&world, "1", LotCommand::Close { seen, buyer: None }).await;
    must(&world, Command::Next(NextSale::default())).await;
    let purchases = of_kind(&heard(&mut ann).await, "purchase", &["sale", "lot", "total"]);
    assert_eq!(purchases, json!([[1, "1", 410]]));
    assert_eq!(of_kind(&heard(&mut bob).await, "purchase", &["lot"]), json!([]));
}
