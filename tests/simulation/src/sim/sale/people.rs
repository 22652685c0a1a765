//! Bidders and an auctioneer, who repeat each request at any origin until it is answered.

use std::sync::Arc;

use headwater_access::RoomRights;
use headwater_media::StreamName;
use headwater_room::hub::{Client, Hub};
use headwater_room::rules::{Action, LotTerms};
use serde_json::json;
use tokio::time::Instant;

use super::Saleroom;

/// Lot 1 of these is open all day.
pub(super) const BID_ROOMS: [&str; 2] = ["hall", "annex"];
/// Its lots close by time.
pub(super) const TIMED_ROOM: &str = "timed";
const EXTEND_BY_MS: u64 = 600;

async fn at_any_origin<T, F>(sale: &Saleroom, request: impl Fn(Arc<Hub>) -> F) -> T
where
    F: Future<Output = Option<T>>,
{
    loop {
        if let Some(hub) = sale.pick(sale.ids()).and_then(|id| sale.hub(id))
            && let Some(answer) = request(hub).await
        {
            return answer;
        }
        sale.pause(50, 400).await;
    }
}

async fn put_lot(sale: &Saleroom, room: &str, lot: u64, terms: LotTerms) {
    let (room, action) =
        (&StreamName::parse(room).unwrap(), &Action::PutLot { lot: lot.to_string(), terms });
    at_any_origin(sale, |hub| async move { hub.perform(room, "", action.clone()).await.ok() })
        .await;
}

pub(super) async fn open_lots(sale: &Saleroom) {
    while !sale.ids().into_iter().all(|id| sale.is_ready(id)) {
        sale.pause(20, 40).await;
    }
    for room in BID_ROOMS {
        put_lot(sale, room, 1, LotTerms::default()).await;
    }
    // Each origin registers the receiver once rooms are in use.
    sale.pause(200, 300).await;
}

pub(super) async fn auctioneer(sale: Arc<Saleroom>, until: Instant) {
    for lot in (1..).take_while(|_| Instant::now() < until) {
        let closes_at = Some(sale.now() + sale.range(500, 2_500));
        let terms = LotTerms { closes_at, extend_by_ms: EXTEND_BY_MS, ..LotTerms::default() };
        put_lot(&sale, TIMED_ROOM, lot, terms).await;
        sale.pause(300, 1_500).await;
    }
}

pub(super) async fn bid(sale: Arc<Saleroom>, amount: u64) {
    let room = sale.pick(BID_ROOMS).unwrap();
    let client = &Client {
        room: StreamName::parse(room).unwrap(),
        subject: Some("bidder".into()),
        rights: RoomRights::PARTICIPANT,
        address: None,
    };
    let bid = &json!({ "kind": "bid", "id": amount, "lot": "1", "amount": amount }).to_string();
    let send = |hub: Arc<Hub>| async move {
        Some(hub.handle(client, bid, None).await).filter(|answer| answer["kind"] == "receipt")
    };
    let receipt = at_any_origin(&sale, send).await;
    if let Some(hash) = receipt["hash"].as_str() {
        sale.books.lock().receipts.push((room, hash.to_owned()));
    }
}
