//! A sale's terms, and importing, reading and correcting its catalogue.

use serde_json::json;

use super::auction_house::{AuctionHouse, CATALOGUE, RESERVE, terms};
use super::columns;

#[tokio::test]
async fn a_catalogue_needs_a_sale_whose_increments_begin_at_zero() {
    let house = AuctionHouse::start().await;
    let clerk = house.clerk();
    assert_eq!(clerk.api("POST lots", CATALOGUE).await.status, 404);
    let mut with_gap = terms();
    with_gap["increments"] = json!([{ "from": 5, "step": 1 }]);
    assert_eq!(clerk.api("PUT sale", with_gap).await.status, 400);
}

#[tokio::test]
async fn neither_a_catalogue_with_a_wrong_row_nor_a_dry_run_adds_a_lot() {
    let house = AuctionHouse::with_terms().await;
    let clerk = house.clerk();
    let in_dollars = format!("{CATALOGUE}4,Vase,$100,\n");
    let refusal = clerk.api("POST lots", in_dollars.as_str()).await;
    assert_eq!(refusal.status, 400);
    assert_eq!(columns(&refusal.json["errors"], &["row"]), json!([[5]]));

    let dry_run = clerk.must("POST lots?dry_run=1", CATALOGUE).await.json;
    assert_eq!(dry_run["lots"][1]["reserve"], RESERVE);
    assert_eq!(clerk.must("GET lots", ()).await.json["lots"], json!([]));
}

#[tokio::test]
async fn a_repeated_import_acts_once_with_its_key_and_is_refused_by_row_without() {
    let house = AuctionHouse::with_terms().await;
    let with_key = house.clerk().with_header("idempotency-key", "import");
    let first = with_key.must("POST lots", CATALOGUE).await.json;
    assert_eq!(with_key.must("POST lots", CATALOGUE).await.json, first);

    let refusal = house.clerk().api("POST lots", CATALOGUE).await;
    assert_eq!(refusal.status, 409);
    assert_eq!(columns(&refusal.json["errors"], &["row"]), json!([[2], [3], [4]]));
}

#[tokio::test]
async fn a_page_of_the_catalogue_is_sent_again_only_after_it_has_changed() {
    let house = AuctionHouse::with_catalogue().await;
    let page = house.bob().read("lots?limit=2").await;
    assert_eq!(columns(&page.json["lots"], &["lot"]), json!([["1"], ["2"]]));
    assert_eq!(page.json["next"], "2");

    let with_page =
        house.bob().with_header("if-none-match", page.headers["etag"].to_str().unwrap());
    assert_eq!(with_page.read("lots?limit=2").await.status, 304);
    house.clerk().must("PATCH lots/2", json!({ "title": "Walnut desk" })).await;
    assert_eq!(with_page.read("lots?limit=2").await.json["lots"][1]["title"], "Walnut desk");
}

#[tokio::test]
async fn a_corrected_file_keeps_sold_lots_and_absent_columns_and_warns_of_what_may_be_lost() {
    let house = AuctionHouse::with_catalogue().await;
    house.sell_two_lots().await;
    let clerk = house.clerk();
    clerk.must("PATCH lots/3", json!({ "reserve": 30_000 })).await;

    let titles = "Lot,Title\n1,Watch\n2A,Chair\n3,Globe\n";
    assert_eq!(
        clerk.must("POST lots?update=1", titles).await.json["warnings"],
        json!([
            "these lots are open, closed or withdrawn, and stay as they are: 1",
            "these lots get another title and keep their maximums; retract those if it is another \
             object: 3",
            "lots without a start open at 10.00 EUR; give them a `start`, or set `start_percent` in \
             the sale's terms: 2A",
        ])
    );
    let catalogue = clerk.must("GET lots", ()).await.json;
    assert_eq!(
        columns(&catalogue["lots"], &["title", "start"]),
        json!([["=Clock", 10_000], ["Desk", 10_000], ["Chair", 1_000], ["Globe", 10_000]])
    );

    let reserves = "Lot,Title,Reserve\n2A,Chair,5\n3,Globe,\n";
    let dry_run = clerk.must("POST lots?update=1&dry_run=1", reserves).await.json;
    let no_start = "lots without a start open at 10.00 EUR; give them a `start`, or set \
                    `start_percent` in the sale's terms: 2A";
    assert_eq!(dry_run["warnings"], json!(["these lots lose their reserve: 3", no_start]));
}

#[tokio::test]
async fn a_lots_name_cannot_reverse_the_text_that_follows_it() {
    let house = AuctionHouse::start().await;
    let operator = house.caller(json!({ "admin": true }));
    // U+202E, the right-to-left override.
    assert_eq!(operator.api("PUT lots/7%E2%80%AE", json!({})).await.status, 400);
}

#[tokio::test]
async fn a_refusal_has_the_headings_that_a_clerk_then_maps() {
    let house = AuctionHouse::with_terms().await;
    let clerk = house.clerk();
    let file = "Lot,Lead,\"Total, net\"\n1,Vase,50\n";
    let refusal = clerk.api("POST lots", file).await;
    assert_eq!(refusal.status, 400);
    let headings = columns(&refusal.json["headings"], &["heading", "column"]);
    assert_eq!(headings, json!([["Lot", "lot"], ["Lead", null], ["Total, net", null]]));
    assert!(refusal.json["columns"].as_array().unwrap().contains(&json!("reserve")));

    let answer = clerk.must("POST lots?columns=title%3DLead,reserve=Total%2C+net", file).await.json;
    assert_eq!(columns(&answer["lots"], &["title", "reserve"]), json!([["Vase", 5_000]]));
    assert_eq!(answer["headings"][2]["column"], "reserve");
}

#[tokio::test]
async fn a_workbook_is_known_by_its_bytes() {
    let house = AuctionHouse::with_terms().await;
    let refusal = house.clerk().api("POST lots", "PK\u{3}\u{4}").await.json;
    assert!(refusal["detail"].as_str().unwrap().contains("workbook is damaged"), "{refusal}");
}
