//! A day with every kind of operation, entry, message and call. It stays as it is, like its results.

use std::collections::BTreeSet;

use headwater_sale::catalogue::{Changes, Listing};
use headwater_sale::testing::{bid, listing, terms};
use headwater_sale::{
    Command, FLOOR, Identity, LotCommand, NextSale, Particulars, PremiumBand, Source, Terms,
};
use serde_json::json;

use super::script::Script;
use crate::hub::tests::sales::visitor;
use crate::hub::tests::{RELAY, ROOM, name};
use crate::hub::{Call, Query, Visitor};
use crate::message::InstantReplay;
use crate::rules::{Action, LotTerms, Note, Operation, Product, SaleRequest};

pub(super) async fn play(script: &mut Script) {
    plain_lots(script).await;
    polls_and_moderation(script).await;
    chat(script).await;
    catalogue(script).await;
    selling(script).await;
    corrections(script).await;
    timed_lot(script).await;
    questions_between_nodes(script).await;
    next_sale(script).await;
}

async fn plain_lots(script: &mut Script) {
    let put = |lot: &str, terms| Action::PutLot { lot: lot.into(), terms };
    script.commit(put("a", LotTerms::default()), None).await;
    script.note_snapshot();
    let title = Some("Zoë's \"vase\"".into());
    let terms = LotTerms { title, currency: Some("EUR".into()), ..LotTerms::default() };
    script.perform(put("b", terms)).await;
    for (id, amount) in [(1, 20), (1, 20), (1, 30), (2, 10), (3, 0)] {
        let bid = json!({ "kind": "bid", "id": id, "lot": "b", "amount": amount, "shown": 5 });
        script.send("ann", bid).await;
    }
    for (id, currency) in [("x", "GBP"), ("y", "EUR")] {
        let bid =
            json!({ "kind": "bid", "id": id, "lot": "b", "amount": 40, "currency": currency });
        script.send("bob", bid).await;
    }
    script.perform(Action::CloseLot { lot: "b".into() }).await;
    script.note_snapshot();
}

async fn polls_and_moderation(script: &mut Script) {
    let choices = vec!["yes".into(), "no".into()];
    script.perform(Action::PutPoll { poll: "p".into(), question: "?".into(), choices }).await;
    script.send("ann", json!({ "kind": "vote", "id": "v", "poll": "p", "choice": "no" })).await;
    script.perform(Action::Ban { subject: "eve".into(), banned: true }).await;
    script.send("eve", json!({ "kind": "chat", "id": "e", "text": "Hello" })).await;
    script.perform(Action::SlowMode { interval_ms: 1_500 }).await;
    let title = "Catalogue".into();
    let product = Product { title, price: Some(5), currency: None, url: None, image: None };
    script.perform(Action::ShowProduct { product: Some(product) }).await;
}

async fn chat(script: &mut Script) {
    let chat = script.send("ann", json!({ "kind": "chat", "id": 1, "text": "<b>é" })).await;
    script.send("ann", json!({ "kind": "chat", "id": 2, "text": "Too soon" })).await;
    let asked = script.send("bob", json!({ "kind": "question", "id": 3, "text": "Why?" })).await;
    script.send("ann", json!({ "kind": "upvote", "question": asked["message"] })).await;
    script.send("ann", json!({ "kind": "reaction", "name": "⚡" })).await;
    script.send("ann", json!({ "kind": "ping", "id": "p" })).await;
    script.send("ann", json!({ "kind": "other", "id": 1.5 })).await;
    let hub = script.world.hub(RELAY);
    let cursor = chat["message"].as_str().unwrap().parse().unwrap();
    hub.delete(&name(ROOM), cursor).await.unwrap();
    hub.feeds
        .posts
        .replay(&name(ROOM), InstantReplay { from: 1, to: 2, angle: None, rate: 1.0 })
        .await
        .unwrap();
    script.hear().await;
}

async fn catalogue(script: &mut Script) {
    let bands = [(0, 26.4), (200, 20.0)];
    let premium = bands.map(|(from, percent)| PremiumBand::new(from, percent).unwrap()).into();
    let title = Some("Spring".into());
    script.command(Command::Terms(Terms { title, premium, extend_by_ms: 2_000, ..terms() })).await;
    let described = Listing {
        description: Some("Two\nlines".into()),
        image: Some("/1.jpg".into()),
        estimate_low: Some(200),
        estimate_high: Some(300),
        reserve: Some(150),
        ..listing("1")
    };
    let lots = vec![described, listing("2"), listing("3")];
    script.request(SaleRequest::Upload { upload: "u".into(), offset: 0, lots }).await;
    script.note_snapshot();
    let list = SaleRequest::ListUpload { upload: "u".into(), count: 3, digest: 7, updates: false };
    script.request(list).await;
    let particulars = Particulars { name: Some("Dee".into()), bid_limit: Some(900) };
    script.command(Command::Enter { paddle: "40".into(), particulars }).await;
    script.perform(Action::PutLot { lot: "c".into(), terms: LotTerms::default() }).await;
}

async fn selling(script: &mut Script) {
    script.send("ann", json!({ "kind": "max-bid", "id": "m", "lot": "1", "amount": 209 })).await;
    script.on_lot("1", LotCommand::Open).await;
    let name = Some("Bob".into());
    let identity =
        Identity { subject: Some("c-7".into()), name, limit: Some(500), issued: Some(1) };
    let bob = Visitor { identity, ..visitor("bob") };
    for amount in [165, 900, 170] {
        let bid = json!({ "kind": "bid", "id": amount, "lot": "1", "amount": amount });
        script.send_as(&bob, bid).await;
    }
    script.send("cy", json!({ "kind": "bid", "id": 1, "lot": "1", "amount": 210 })).await;
    script.on_lot("1", LotCommand::Ask(215)).await;
    script.command(Command::Bid(bid("1", FLOOR, Source::Floor, 215))).await;
    script.on_lot("1", LotCommand::Warn).await;
    let seen = Some(script.leading_bid("1"));
    script.on_lot("1", LotCommand::Close { seen, buyer: Some("40".into()) }).await;
    script.send("cy", json!({ "kind": "vote", "id": "v", "poll": "p", "choice": 0 })).await;
    script.perform(Action::Ban { subject: "eve".into(), banned: false }).await;
    script.perform(Action::ClosePoll { poll: "p".into() }).await;
    script.send("ann", json!({ "kind": "bid", "id": "a", "lot": "a", "amount": 5 })).await;
}

async fn corrections(script: &mut Script) {
    script.listen_as("clerk").await;
    let buyer = Some("cy".into());
    let changes = Changes { buyer, reserve: Some(None), image: Some(None), ..Changes::default() };
    script.on_lot("1", LotCommand::Edit(Box::new(changes))).await;
    script.on_lot("1", LotCommand::Reopen).await;
    script.on_lot("1", LotCommand::Retract(script.leading_bid("1"))).await;
    script.on_lot("1", LotCommand::Pass { seen: None }).await;
    script.command(Command::Bid(bid("2", "40", Source::Max, 300))).await;
    let maximum = script.world.replica(1).rooms().head(ROOM).seq;
    script.on_lot("2", LotCommand::Retract(maximum)).await;
    script.on_lot("2", LotCommand::Withdraw).await;
    for (subject, issued) in [("c-8", 1), ("c-9", 2)] {
        let subject = Some(subject.into());
        let identity = Identity { subject, issued: Some(issued), ..Identity::default() };
        script.command(Command::Register { paddle: "12".into(), identity }).await;
    }
}

async fn timed_lot(script: &mut Script) {
    let now = script.world.now();
    let opens_at = Some(Some(now + 500));
    let changes = Changes { opens_at, closes_at: Some(Some(now + 3_000)), ..Changes::default() };
    script.on_lot("3", LotCommand::Edit(Box::new(changes))).await;
    let notes = vec![
        Note::Interrupted,
        Note::Blocked(BTreeSet::new()),
        Note::Confirmed { at: 1, until: 2 },
        Note::Receivers { origin: 2, ids: ["r".into()].into(), members: [1, 2].into() },
        Note::Reported { receiver: "r".into(), room: ROOM.into(), until: Default::default() },
        Note::Delete { room: "other".into(), head: Default::default() },
    ];
    script.commit(Action::ShowProduct { product: None }, Some(notes)).await;
    for _ in 0..4 {
        script.hear().await;
    }
    script.note_state().await;
}

async fn questions_between_nodes(script: &mut Script) {
    let identity = Identity::default();
    for query in [
        Query::Terms,
        Query::Lots { after: Some("2".into()), limit: 5, as_clerk: false },
        Query::Lot { name: "1".into(), as_clerk: true },
        Query::Objections { lots: vec![listing("1"), listing("a"), listing("9")], updates: true },
        Query::Confide { paddle: Some("clerk".into()), as_clerk: true, seq: 1, identity },
        Query::Bidders { after: String::new() },
        Query::Unseal(Vec::new()),
    ] {
        script.query(query).await;
    }
    let action = Action::Bid { lot: "1".into(), amount: 1, shown: None };
    let late = Operation { room: ROOM.into(), subject: "ann".into(), id: "late".into(), action };
    for node in [1, RELAY] {
        for call in [
            Call::Commit(vec![late.clone()]),
            Call::Decide(vec![late.clone()]),
            Call::ReadLog { room: "other".into(), offset: 0 },
            Call::ReadCopy { room: ROOM.into(), offset: 9 },
            Call::Lacking,
            Call::List { after: String::new(), limit: 5 },
            Call::Delete { room: name(ROOM), force: true },
            Call::Keys,
            Call::Sale { room: name("other"), query: Query::Terms, proof: Vec::new() },
            Call::Sale { room: name(ROOM), query: Query::Unseal(Vec::new()), proof: Vec::new() },
            Call::TakeOver(vec![name("other")]),
        ] {
            script.call(node, call).await;
        }
    }
}

async fn next_sale(script: &mut Script) {
    let next = NextSale { title: None, ends: Some(1), drops_waiting: true, keeps_bidders: true };
    script.command(Command::Next(next)).await;
    script.command(Command::List { lots: vec![listing("1")], updates: false }).await;
    script.query(Query::Ended).await;
    script.note_state().await;
    script.note_log().await;
}
