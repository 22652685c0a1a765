//! The results of a sale, also after the next has begun.

use serde_json::json;

use super::auction_house::AuctionHouse;

/// The fields of each row below the header.
fn rows(csv: &str) -> Vec<Vec<String>> {
    let mut reader = csv::Reader::from_reader(csv.as_bytes());
    reader.deserialize().map(Result::unwrap).collect()
}

#[tokio::test]
async fn the_results_have_each_lots_buyer_price_and_premium_and_a_clip_if_it_was_offered() {
    let house = AuctionHouse::with_catalogue().await;
    house.sell_two_lots().await;
    let clerk = house.clerk();
    let rows = rows(&clerk.must("GET results.csv", ()).await.text);

    let outcomes: Vec<_> = rows.iter().map(|fields| fields[..9].join("|")).collect();
    assert_eq!(
        outcomes,
        [
            "1|'=Clock|sold|12|Ann Example|max|210.00|47.25|EUR",
            "2|Desk|unsold||||||EUR",
            "3|Map|||||||EUR",
        ]
    );
    let sold = clerk.must("GET lots/1", ()).await.json;
    let clip = format!("http://localhost/clip/{}000-{}000", sold["opens_at"], sold["closes_at"]);
    assert_eq!(sold["clip"], clip);
    assert_eq!(rows[0][10], clip);
    assert_eq!(rows[2][10], "");
}

#[tokio::test]
async fn the_next_sale_does_not_begin_unforced_while_lots_wait() {
    let house = AuctionHouse::with_catalogue().await;
    house.sell_two_lots().await;
    let refusal = house.clerk().api("POST sale/next", ()).await.json;
    assert!(refusal["detail"].as_str().unwrap().contains("still waiting"), "{refusal}");
}

#[tokio::test]
async fn an_earlier_sale_keeps_its_results_with_the_names_that_its_clerk_entered() {
    let house = AuctionHouse::with_catalogue().await;
    house.sell_two_lots().await;
    let clerk = house.clerk();
    clerk.must("POST lots?update=1", "Lot,Title\n2A,Chair\n3,Globe\n").await;
    clerk.must("PUT bidders/012", json!({ "name": "Ann Example-Smith" })).await;
    let first = clerk.must("GET results.csv", ()).await.text;
    assert!(first.contains("sold,12,Ann Example-Smith,"), "{first}");

    house.pass_a_lot_in_the_next_sale().await;
    assert_eq!(clerk.must("GET results.csv?sale=1", ()).await.text, first);
    let second = rows(&clerk.must("GET results.csv?sale=2", ()).await.text);
    assert_eq!(second[0][..9].join("|"), "1|Fan|unsold||||||JPY");
    assert_eq!(clerk.api("GET results.csv?sale=3", ()).await.status, 404);
}

#[tokio::test]
async fn the_webhook_is_told_which_sale_a_lot_is_of() {
    let house = AuctionHouse::with_catalogue().await;
    house.sell_two_lots().await;
    house.pass_a_lot_in_the_next_sale().await;
    let passed = &house.webhook_events(6).await[5];
    assert_eq!(passed["sale"], 2);
    assert_eq!(passed["lot"], "1");
}

#[tokio::test]
async fn the_results_come_as_a_workbook_for_clerks_alone() {
    let house = AuctionHouse::with_catalogue().await;
    house.sell_two_lots().await;
    house.pass_a_lot_in_the_next_sale().await;
    let workbook = house.clerk().must("GET results.xlsx?sale=1", ()).await;
    assert_eq!(workbook.headers["content-disposition"], "attachment; filename=\"results.xlsx\"");
    assert!(workbook.text.starts_with("PK") && workbook.text.contains("xl/workbook.xml"));
    assert_eq!(house.clerk().api("GET results.xlsx?sale=3", ()).await.status, 404);
    assert_eq!(house.ann().api("GET results.xlsx", ()).await.status, 403);
}
