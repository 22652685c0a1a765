//! Who may run a sale, read its log, and manage lots outside a sale.

use serde_json::json;

use super::auction_house::{AuctionHouse, terms};
use super::caller::ROOM;
use super::columns;

#[tokio::test]
async fn only_a_clerk_of_this_room_sets_its_terms() {
    let house = AuctionHouse::start().await;
    for claims in [
        json!({ "sub": "bob", "room": ["bid", "chat"] }),
        json!({ "api": true }),
        json!({ "room": "moderate" }),
        json!({ "room": "clerk", "play": "sale/autumn" }),
    ] {
        let answer = house.caller(claims.clone()).api("PUT sale", terms()).await;
        assert_eq!(answer.status, 403, "{claims}");
    }
    let sale = house.clerk().must("PUT sale", terms()).await.json;
    assert_eq!(sale.get("current"), Some(&json!(null)));
}

#[tokio::test]
async fn only_a_clerk_enters_bidders_and_begins_the_next_sale() {
    let house = AuctionHouse::with_catalogue().await;
    for caller in [house.bob(), house.caller(json!({ "api": true }))] {
        let entered = caller.api("PUT bidders/bob", json!({ "bid_limit": 1_000_000_000 })).await;
        assert_eq!(entered.status, 403);
        let begun = caller.api("POST sale/next", json!({ "force": true })).await;
        assert_eq!(begun.status, 403);
    }
}

#[tokio::test]
async fn a_clerk_cannot_delete_the_room() {
    let house = AuctionHouse::with_terms().await;
    let answer = house.clerk().request(&format!("DELETE /api/v1/rooms/{ROOM}"), ()).await;
    assert_eq!(answer.status, 403);
}

#[tokio::test]
async fn the_private_log_is_for_an_operator_and_not_for_a_bidder_on_the_nodes_machine() {
    let house = AuctionHouse::with_terms().await;
    let operator = house.caller(json!({ "admin": true }));
    assert_eq!(operator.api("GET log?private=1", ()).await.status, 200);
    let bidder = house.bob().on_own_machine();
    assert_eq!(bidder.api("GET log?private=1", ()).await.status, 403);
}

#[tokio::test]
async fn the_bidders_log_needs_the_right_to_bid() {
    let house = AuctionHouse::with_terms().await;
    assert_eq!(house.bob().read("log").await.status, 200);
    let guest = house.caller(json!({ "sub": "guest", "room": "chat" }));
    assert_eq!(guest.read("log").await.status, 403);
}

#[tokio::test]
async fn outside_a_sale_an_operator_may_name_a_lot_like_a_sales_path() {
    let house = AuctionHouse::start().await;
    let operator = house.caller(json!({ "admin": true }));
    for lot in ["a/open", "a/ask", "a/bids/1"] {
        operator.must(&format!("PUT lots/{lot}"), json!({ "start": 5 })).await;
    }
    operator.must("POST lots/a/bids/1/close", "no JSON").await;

    let room = operator.request(&format!("GET /api/v1/rooms/{ROOM}"), ()).await.json;
    assert_eq!(
        columns(&room["lots"], &["lot", "state"]),
        json!([["a/ask", "open"], ["a/bids/1", "closed"], ["a/open", "open"]])
    );
    assert_eq!(house.bob().bid("bid", "a/open", 0).await["reason"], "too-low");
}

#[tokio::test]
async fn outside_a_sale_the_nodes_machine_closes_a_lot_with_any_token() {
    let house = AuctionHouse::start().await;
    house.caller(json!({ "admin": true })).must("PUT lots/a/ask", json!({ "start": 5 })).await;
    let elsewhere = house.caller(json!({ "sub": "bob", "room": "bid", "play": "sale/autumn" }));
    assert_eq!(elsewhere.api("POST lots/a/ask/close", ()).await.status, 403);
    elsewhere.on_own_machine().must("POST lots/a/ask/close", ()).await;
}
