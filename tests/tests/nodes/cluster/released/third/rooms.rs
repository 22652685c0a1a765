//! A room with an ended sale and one under way, a room with a plain lot, and a deleted room.

use headwater_tests::cluster::Member;
use serde_json::{Map, Value, json};

use super::expected::{EXPECTED, assert_includes, list, members_of, number, text};
use crate::cluster::guards::support::Scratch;
use crate::cluster::kept::token;
use crate::cluster::released::data::{fixture, headwater, read_fixture};
use crate::cluster::rooms::{call, log_of, operate};

const SALE: &str = "auction/spring";
const PLAIN: &str = "auction/plain";
const SALE_LOG: &str = "room-log-2-sale.ndjson";
const PRIVATE_SALE_LOG: &str = "room-log-2-sale-private.ndjson";
const PLAIN_LOG: &str = "room-log-2-plain.ndjson";

#[tokio::test]
async fn its_logs_are_verified_with_their_receipts() {
    let scratch = Scratch::new("released-3-receipts");
    std::fs::create_dir_all(&scratch.0).expect("a folder");
    let file = scratch.0.join("receipts.json");
    let file = file.to_str().expect("a path");
    let keys = EXPECTED["rooms"]["keys"].to_string();
    for (room, log, entries) in
        [(SALE, SALE_LOG, 55), (SALE, PRIVATE_SALE_LOG, 55), (PLAIN, PLAIN_LOG, 3)]
    {
        let sent = list(&EXPECTED["messages"]).iter().filter(|sent| sent["room"] == room);
        let receipts: Value = sent.map(|sent| sent["receipt"].clone()).collect();
        std::fs::write(file, receipts.to_string()).expect("a file");
        let path = fixture(log);
        let report =
            headwater(&["room", "verify", &path, "--receipt", file, "--keys", &keys]).await;
        let verified = report.matches("its signature is right").count();
        assert_eq!(verified, list(&receipts).len(), "{log}: {report}");
        assert!(report.contains(&format!("{entries} entries")), "{log}: {report}");
        assert_eq!(report.contains("follows the rules"), log == PRIVATE_SALE_LOG, "{report}");
    }
}

/// A file of the sale's room, as its clerks get it.
async fn sale_file(origin: &Member, resource: &str) -> String {
    let response = origin.client().get(&format!("/api/v1/rooms/{SALE}/-/{resource}")).await;
    let response = response.expect("a response");
    assert_eq!(response.status, 200, "{resource}");
    response.text().expect("UTF-8").to_owned()
}

async fn read_sale(origin: &Member, resource: &str) -> Value {
    operate(origin, "GET", &format!("{SALE}/-/{resource}"), &Value::Null).await
}

/// The origin serves the released logs byte for byte.
pub(super) async fn check_logs(origin: &Member) {
    let private = sale_file(origin, "log?private=1").await.into_bytes();
    assert!(private == read_fixture(PRIVATE_SALE_LOG), "the clerks' log differs");
    assert!(log_of(origin, SALE).await == read_fixture(SALE_LOG), "the bidders' log differs");
    assert!(log_of(origin, PLAIN).await == read_fixture(PLAIN_LOG), "the plain log differs");
}

pub(super) async fn check_state(origin: &Member) {
    let expected = &EXPECTED["rooms"];
    for (path, name) in [("/api/v1/rooms", "rooms"), ("/rooms/-/keys", "keys")] {
        assert_includes(&call(origin, "GET", path, &Value::Null).await.1, &expected[name]);
    }
    let plain = operate(origin, "GET", PLAIN, &Value::Null).await;
    assert_includes(&plain, &expected["the plain room"]);
    let deleted = operate(origin, "GET", "auction/deleted", &Value::Null).await;
    assert_includes(&deleted, &json!({ "seq": 0, "lots": [] }));
    for resource in ["sale", "sale/earlier", "lots", "bidders"] {
        assert_includes(&read_sale(origin, resource).await, &expected[resource]);
    }
    for sale in [1, 2] {
        let results = sale_file(origin, &format!("results.csv?sale={sale}")).await;
        // A clip's link begins with the address of the node that was asked.
        let results = results.replace(&format!("http://{}", origin.http), "");
        assert_includes(&rows_of(&results), &expected[format!("results of sale {sale}")]);
    }
}

/// An object for each row of a spreadsheet whose cells have no commas.
fn rows_of(csv: &str) -> Value {
    let mut lines = csv.trim_start_matches('\u{feff}').lines();
    let header = lines.next().expect("a header");
    let row = |line: &str| -> Map<String, Value> {
        let cells = header.split(',').zip(line.split(','));
        cells.map(|(column, cell)| (column.to_owned(), cell.into())).collect()
    };
    lines.map(row).collect()
}

/// Sends a message to a room with a token like the one that the paddle had.
async fn send_as(origin: &Member, paddle: &str, room: &str, message: &Value) -> Value {
    let bidders = list(&EXPECTED["rooms"]["bidders"]["bidders"]);
    let bidder = bidders.iter().find(|bidder| bidder["paddle"] == paddle).expect("the bidder");
    let claims = json!({
        "sub": bidder["subject"],
        "paddle": paddle,
        "name": bidder["name"],
        "bid_limit": bidder["bid_limit"],
    });
    call(origin, "POST", &format!("/rooms/{room}?token={}", token(claims)), message).await.1
}

/// Each bidder's message and the clerk's request get their first answer again, and change nothing.
pub(super) async fn check_repeats(origin: &Member) {
    let messages = list(&EXPECTED["messages"]);
    assert_eq!(messages.len(), 14);
    for sent in messages {
        let (paddle, room) = (text(&sent["paddle"]), text(&sent["room"]));
        assert_includes(&send_as(origin, paddle, room, &sent["message"]).await, &sent["receipt"]);
    }

    let sent = &EXPECTED["clerk's request"];
    let clerk = token(json!({ "sub": "cleo", "room": ["clerk"] }));
    let mut request =
        http::Request::post(format!("/api/v1/rooms/{SALE}/-/{}", text(&sent["path"])))
            .header("authorization", format!("Bearer {clerk}"))
            .header("content-type", "application/json");
    for (name, value) in members_of(&sent["headers"]) {
        request = request.header(name, text(value));
    }
    let response = origin.client().send(request, sent["body"].to_string().into()).await;
    let answer = serde_json::from_slice(&response.expect("a response").body).expect("JSON");
    assert_includes(&answer, &sent["answer"]);
    check_logs(origin).await;
}

/// The history, maximums, reserve and commission bid of the sale under way still act.
pub(super) async fn check_sale_goes_on(origin: &Member) {
    let act = async |method: &str, resource: &str, body: Value| {
        operate(origin, method, &format!("{SALE}/-/{resource}"), &body).await
    };
    let assert_leads = async |lot: &str, leader: &str, price: u64| {
        let lot = read_sale(origin, &format!("lots/{lot}")).await;
        assert_includes(&lot, &json!({ "state": "open", "leader": leader, "price": price }));
    };
    let newest = number(&read_sale(origin, "lots/1").await["bid"]);
    act("DELETE", &format!("lots/1/bids/{newest}"), Value::Null).await;
    assert_leads("1", "12", 12_000).await;
    act("POST", "lots/1/bids", json!({ "source": "floor", "amount": 28_000 })).await;
    assert_leads("1", "12", 30_000).await;
    act("POST", "lots/1/bids", json!({ "source": "floor", "amount": 32_000 })).await;
    assert_leads("1", "floor", 32_000).await;
    for (lot, leader, price) in [("2", "27", 20_000), ("3", "40", 36_000), ("4", "12", 3_000)] {
        act("POST", &format!("lots/{lot}/open"), Value::Null).await;
        assert_leads(lot, leader, price).await;
    }

    let log = sale_file(origin, "log?private=1").await;
    assert!(log.as_bytes().starts_with(&read_fixture(PRIVATE_SALE_LOG)));
    let file = origin.data().with_extension("ndjson");
    std::fs::write(&file, log).expect("a file");
    let report = headwater(&["room", "verify", file.to_str().expect("a path")]).await;
    assert!(report.contains("follows the rules"), "{report}");
}
