//! Bids, the hammer, and who is told of them.

use serde_json::json;

use super::auction_house::{AuctionHouse, MAXIMUM};
use super::columns;

/// Lot 1 is open, and Ann leads it by a maximum.
async fn with_ann_leading() -> AuctionHouse {
    let house = AuctionHouse::with_catalogue().await;
    house.clerk().must("POST lots/1/open", ()).await;
    assert_eq!(house.ann().bid("max-bid", "1", MAXIMUM).await["accepted"], true);
    house
}

#[tokio::test]
async fn a_refused_bid_names_its_reason() {
    let house = with_ann_leading().await;
    let bob = house.bob();
    assert_eq!(house.ann().bid("bid", "1", 20_000).await["reason"], "already-leading");
    assert_eq!(bob.bid("bid", "1", 20_001).await["reason"], "off-step");
    assert_eq!(bob.bid("bid", "1", 51_000).await["reason"], "over-limit");
    let in_pounds = json!({ "kind": "bid", "lot": "1", "amount": 20_000, "currency": "GBP" });
    assert_eq!(bob.send(in_pounds).await["reason"], "invalid");
}

#[tokio::test]
async fn the_hammer_falls_only_on_the_bid_that_the_clerk_has_seen() {
    let house = with_ann_leading().await;
    let clerk = house.clerk();
    let seen = clerk.must("GET lots/1", ()).await.json;
    house.bob().bid("bid", "1", 20_000).await;
    assert_eq!(clerk.api("POST lots/1/close", json!({ "seq": seen["bid"] })).await.status, 409);
    clerk.hammer("1").await;
}

#[tokio::test]
async fn a_bidders_limit_must_be_a_number() {
    let house = AuctionHouse::with_terms().await;
    let answer = house.clerk().api("PUT bidders/12", json!({ "bid_limit": "5" })).await;
    assert_eq!(answer.status, 400);
}

#[tokio::test]
async fn the_webhook_gets_each_closing_and_reopening_in_order_with_its_clerk() {
    let house = AuctionHouse::with_catalogue().await;
    house.sell_two_lots().await;
    assert_eq!(
        columns(&house.webhook_events(5).await, &["event", "leader", "clerk"]),
        json!([
            ["bidder.outbid", null, null],
            ["lot.closed", "12", "cleo"],
            ["lot.reopened", "12", "cleo"],
            ["lot.closed", "12", "cleo"],
            ["lot.closed", null, "cleo"],
        ])
    );
}
