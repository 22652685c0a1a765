//! The clerk's tools and files, and what an invoice needs.

use serde_json::{Value, json};

use super::auction_house::{ANN_SUBJECT, AuctionHouse, terms};
use super::columns;
use crate::verify::Audit;

fn terms_with(more: &Value) -> Value {
    let mut terms = terms();
    terms.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    terms
}

#[tokio::test]
async fn a_bad_request_names_its_member_and_changes_nothing() {
    let house = AuctionHouse::with_catalogue().await;
    let clerk = house.clerk();
    clerk.must("POST lots/1/open", ()).await;
    let before = clerk.must("GET log", ()).await.text;
    let bad_terms = [
        json!({ "premium_tax": 101 }),
        json!({ "online_fee": -1 }),
        json!({ "start_percent": 0.0001 }),
        json!({ "conditions": "javascript:alert(1)" }),
        json!({ "logo": "logo.png" }),
        json!({ "time_zone": "Europe/Atlantis" }),
        json!({ "increments": "1-2-3" }),
        json!({ "increments": [{ "from": 0 }] }),
    ];
    let mut requests = vec![
        ("PUT lots/1/ask", json!({}), "step".to_owned()),
        ("PUT lots/1/ask", json!({ "step": 0 }), "step".into()),
        ("POST lots/1/countdown", json!({ "duration": "2h" }), "duration".into()),
        (
            "POST lots/1/bids",
            json!({ "source": "max", "subject": 7, "replaces": 1 }),
            "replaces".into(),
        ),
        ("PUT notice", json!({ "text": 5 }), "text".into()),
    ];
    for bad in &bad_terms {
        let member = bad.as_object().unwrap().keys().next().unwrap().clone();
        requests.push(("PUT sale", terms_with(bad), member));
    }
    for (request, body, member) in requests {
        let answer = clerk.api(request, body).await;
        let is_named = answer.text.contains(&format!("`{member}`"));
        assert!(answer.status == 400 && is_named, "{request}: {}", answer.text);
    }
    assert_eq!(clerk.must("GET log", ()).await.text, before);
}

#[tokio::test]
async fn a_bidder_cannot_use_the_clerks_tools() {
    let house = AuctionHouse::with_catalogue().await;
    let requests = [
        "PUT notice",
        "DELETE notice",
        "POST lots/1/wait",
        "POST lots/1/countdown",
        "POST bidders",
        "POST maximums?dry_run=1",
        "GET results.xlsx",
    ];
    for request in requests {
        assert_eq!(house.ann().api(request, json!({})).await.status, 403, "{request}");
    }
}

#[tokio::test]
async fn commission_bids_are_imported_whole_or_refused_by_row() {
    let house = AuctionHouse::with_catalogue().await;
    let clerk = house.clerk();
    let bidders = "Bidder No,Name,Credit limit\n007,Cy,500\n8,Di,\n";
    clerk.must("POST bidders?dry_run=1", bidders).await;
    assert_eq!(clerk.must("GET bidders", ()).await.json["bidders"], json!([]));
    let reserved = clerk.api("POST bidders", "Paddle,Name\n9,Ed\nfloor,Flo\n").await;
    assert_eq!(columns(&reserved.json["errors"], &["row", "column"]), json!([[3, "paddle"]]));
    clerk.must("POST bidders", bidders).await;

    let wrong = "Paddle,Lot,Amount\n7,1,300\n7,3,300\n8,9,200\n8,1,50\n";
    for request in ["POST maximums?dry_run=1", "POST maximums"] {
        let errors = columns(&clerk.api(request, wrong).await.json["errors"], &["row", "column"]);
        assert_eq!(errors, json!([[3, "amount"], [4, "lot"], [5, "amount"]]));
    }
    assert_eq!(clerk.must("GET lots/1", ()).await.json["maximums"], json!([]));

    clerk.must("POST maximums", "Paddle,Lot,Amount\n7,Lot 1,300\n").await;
    let again = clerk.must("POST maximums", "Paddle,Lot,Amount\n7,1,255\n99,1,200\n").await.json;
    let warnings = again["warnings"].to_string();
    assert!(warnings.contains("bidders: 99") && warnings.contains("(300.00 EUR)"), "{warnings}");
    let maximums = clerk.must("GET lots/1", ()).await.json["maximums"].clone();
    assert_eq!(
        columns(&maximums, &["subject", "amount"]),
        json!([["007", 25_500], ["99", 20_000]])
    );

    let units = clerk.api("POST lots?update=1", "Lot,Title,Quantity,Unit\n1,Ewes,9,head\n").await;
    assert_eq!(columns(&units.json["errors"], &["row", "column"]), json!([[2, "quantity"]]));
}

#[tokio::test]
async fn a_file_with_a_banned_paddle_or_too_much_text_is_refused() {
    let house = AuctionHouse::with_catalogue().await;
    let clerk = house.clerk();
    house.caller(json!({ "admin": true })).must("PUT bans/8", ()).await;
    let banned = clerk.api("POST maximums", "Paddle,Lot,Amount\n7,1,300\n8,1,200\n").await;
    assert_eq!(columns(&banned.json["errors"], &["row", "column"]), json!([[3, "paddle"]]));
    assert_eq!(clerk.must("GET lots/1", ()).await.json["maximums"], json!([]));

    let long = |paddle| json!({ "paddle": paddle, "name": "n".repeat(200) });
    let answer = clerk.api("POST bidders", (1..=2_000).map(long).collect::<Value>()).await;
    assert_eq!(answer.json["reason"], "too-large");
}

#[tokio::test]
async fn the_results_and_the_webhook_have_what_an_invoice_needs() {
    let house = AuctionHouse::start().await;
    let clerk = house.clerk();
    clerk.must("PUT sale", terms_with(&json!({ "premium_tax": 20, "online_fee": 3 }))).await;
    clerk
        .must("POST lots", "Lot,Title,Start,Reserve,Quantity,Unit\n1,Ewes,100,500,10,head\n")
        .await;
    clerk.must("POST lots/1/open", ()).await;
    clerk.must("POST lots/1/wait", ()).await;
    clerk.must("PUT lots/1/ask", json!({ "amount": 9_000, "step": 500 })).await;
    clerk.must("POST lots/1/open", ()).await;
    let online = house.ann().bid("bid", "1", 9_000).await;
    let replacement = json!({ "source": "phone", "subject": "7", "replaces": online["seq"] });
    assert_eq!(clerk.must("POST lots/1/bids", replacement).await.json["amount"], 9_000);
    house.ann().bid("max-bid", "1", 20_000).await;
    let seen = clerk.must("GET lots/1", ()).await.json;
    clerk.must("POST lots/1/close", json!({ "seq": seen["bid"], "below_reserve": true })).await;

    let results = clerk.must("GET results.csv", ()).await.text;
    let row = results.lines().nth(1).unwrap();
    let invoice = format!(",internet,{ANN_SUBJECT},10,48.45,28.50,1240.70,7,900.00");
    assert!(row.contains(",max,950.00,213.75,EUR,") && row.ends_with(&invoice), "{row}");
    assert_eq!(
        columns(&house.webhook_events(3).await, &["event", "paddle", "price", "total"]),
        json!([
            ["bidder.outbid", "12", 9_000, null],
            ["bidder.outbid", "7", 9_500, null],
            ["lot.closed", null, 9_500, 124_070],
        ])
    );
    let log = clerk.must("GET log?private=1", ()).await.text;
    assert_eq!(Audit::default().run(log.as_bytes()).unwrap().replayed_lots, Some(1));
}

#[tokio::test]
async fn a_bidder_can_prove_that_a_maximum_was_cancelled() {
    let house = AuctionHouse::with_catalogue().await;
    let ann = house.ann();
    let maximum = ann.bid("max-bid", "1", 20_000).await;
    let cancellation = ann.send(json!({ "kind": "cancel-max", "lot": "1" })).await;
    let retracted = Some((cancellation["seq"].as_u64().unwrap(), String::new()));
    let log = ann.read("log").await.text;
    let audit = Audit { receipts: vec![maximum, cancellation], ..Audit::default() };
    assert_eq!(audit.run(log.as_bytes()).unwrap().receipts[0].retracted, retracted);
}
