//! What a sale's log proves, and what it and the other routes keep secret.

use serde_json::{Value, json};

use super::auction_house::{
    ANN_NAME, ANN_SUBJECT, AuctionHouse, BID_LIMIT, EARLY_MAXIMUM, MAXIMUM, RESERVE,
};
use super::caller::ROOM;
use crate::verify::Audit;

const SECRET_AMOUNTS: [u64; 4] = [RESERVE, MAXIMUM, EARLY_MAXIMUM, BID_LIMIT];

/// As the private log spells them.
fn secrets() -> Vec<String> {
    let mut secrets = vec![ANN_NAME.to_owned(), ANN_SUBJECT.to_owned()];
    secrets.extend(SECRET_AMOUNTS.map(|amount| amount.to_string()));
    secrets
}

fn assert_has_no_secret(source: &str, text: &str) {
    let in_euros = SECRET_AMOUNTS.map(|cents| format!("{}.{:02}", cents / 100, cents % 100));
    for secret in secrets().iter().chain(&in_euros) {
        assert!(!text.contains(secret), "{secret} is in {source}: {text}");
    }
}

/// The paths of all operations that read, and those for listeners, with and without `private`.
fn readable_paths(openapi: &Value) -> Vec<String> {
    let operations = openapi["paths"].as_object().unwrap().iter();
    let reading = operations.filter(|(_, methods)| methods.get("get").is_some());
    let mut templates: Vec<_> = reading.map(|(template, _)| template.clone()).collect();
    for resource in ["lots", "lots/{lot}", "log", "results.csv"] {
        templates.push(format!("/rooms/{{stream}}/-/{resource}"));
    }
    let mut paths = Vec::new();
    for template in templates {
        for lot in ["1", "2", "3"] {
            let path = template.replace("{stream}", ROOM).replace("{lot}", lot);
            paths.push(format!("{path}?private=1"));
            paths.push(path);
        }
    }
    paths.sort();
    paths.dedup();
    paths
}

#[tokio::test]
async fn no_route_gives_a_secret_to_another_bidder_or_to_a_holder_of_api() {
    let house = AuctionHouse::with_catalogue().await;
    house.sell_two_lots().await;
    let openapi = house.bob().request("GET /api/v1/openapi.json", ()).await.json;

    for caller in [house.bob(), house.caller(json!({ "api": true, "room": "read" }))] {
        let mut has_read_the_sale = false;
        for path in readable_paths(&openapi) {
            let answer = caller.request(&format!("GET {path}"), ()).await;
            assert_ne!(answer.status, 429, "{path}");
            assert_has_no_secret(&path, &answer.text);
            has_read_the_sale |= answer.text.contains(r#""price":21000"#);
        }
        assert!(has_read_the_sale);
    }
    let private_log = house.clerk().must("GET log?private=1", ()).await.text;
    for secret in secrets() {
        assert!(private_log.contains(&secret), "{secret}");
    }
}

#[tokio::test]
async fn a_maximum_is_told_to_its_bidder_but_not_to_others_the_webhook_or_the_disk() {
    let house = AuctionHouse::with_catalogue().await;
    let mut ann = house.ann().listen().await;
    let mut bob = house.bob().listen().await;
    house.sell_two_lots().await;

    ann.read_until(r#""won":true"#).await;
    assert!(ann.text.contains(&MAXIMUM.to_string()), "{}", ann.text);
    bob.read_until(r#""outcome":"unsold""#).await;
    assert_has_no_secret("Bob's feed", &bob.text);
    assert_has_no_secret("the webhook", &house.webhook_events(5).await.to_string());
    assert_has_no_secret("the room's file", &house.log_file().await);
}

#[tokio::test]
async fn a_bidder_verifies_signed_receipts_against_the_log_and_finds_a_changed_one() {
    let house = AuctionHouse::with_catalogue().await;
    let receipts = house.sell_two_lots().await;
    let keys = house.bob().request("GET /rooms/-/keys", ()).await.json;
    let log = house.bob().read("log").await.text;

    let mut audit = Audit { receipts, keys: Some(keys), allows_withheld: true };
    let report = audit.run(log.as_bytes()).unwrap();
    assert_eq!(report.receipts.len(), 3);

    audit.receipts[2]["amount"] = json!(30_000);
    let fault = audit.run(log.as_bytes()).unwrap_err().to_string();
    assert!(fault.contains("`amount` differs"), "{fault}");
}

#[tokio::test]
async fn the_private_log_follows_the_rules_through_a_correction_and_into_the_next_sale() {
    let house = AuctionHouse::with_catalogue().await;
    let audit = Audit { receipts: house.sell_two_lots().await, ..Audit::default() };
    let clerk = house.clerk();
    let replayed_lots = async || {
        let log = clerk.must("GET log?private=1", ()).await.text;
        audit.run(log.as_bytes()).unwrap().replayed_lots
    };
    assert_eq!(replayed_lots().await, Some(3));

    clerk.must("PATCH lots/3", json!({ "reserve": 30_000 })).await;
    clerk.must("POST lots?update=1", "Lot,Title\n1,Watch\n2A,Chair\n3,Globe\n").await;
    clerk.must("PUT bidders/012", json!({ "name": "Ann Example-Smith" })).await;
    house.pass_a_lot_in_the_next_sale().await;
    assert_eq!(replayed_lots().await, Some(5));
}
