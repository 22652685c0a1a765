//! A node with rooms, and the steps of the sale that the tests share.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use headwater_access::signing::sign;
use headwater_cluster::command::FIRST_REQUIRED_VERSION;
use headwater_context::Capability as _;
use headwater_context::meeting::{Clips, Events, KeptEvent, ReceiverId, Scenes, Undelivered};
use headwater_context::testing::{NoRelays, TestNode};
use headwater_media::{StreamName, WallTime};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::timeout;

use super::caller::{Caller, ROOM, TIMEOUT};
use crate::{Replica, Replicated, RoomService, SCHEMA, file_of};

const SIGNING_SECRET: &str = "a-made-up-secret-of-more-than-32-bytes";
const YEAR_2100: u64 = 4_102_444_800;

pub(super) const CATALOGUE: &str =
    "Lot,Title,Start,Reserve\n1,=Clock,100,\n2,Desk,100,\"7,654,321.00\"\n3,Map,100,\n";

// The bidding never reaches these amounts, so none of them may become public.
pub(super) const RESERVE: u64 = 765_432_100;
pub(super) const MAXIMUM: u64 = 654_320_999;
pub(super) const EARLY_MAXIMUM: u64 = 543_210_000;
pub(super) const BID_LIMIT: u64 = 1_987_654_321;

pub(super) const ANN_NAME: &str = "Ann Example";
pub(super) const ANN_SUBJECT: &str = "customer-ann";

pub(super) fn terms() -> Value {
    json!({
        "currency": "EUR",
        "increments": [{ "from": 0, "step": 1_000 }],
        "premium": [{ "from": 0, "percent": 22.5 }],
    })
}

pub(super) struct AuctionHouse {
    node: TestNode,
    service: Arc<RoomService>,
    webhook: Arc<Webhook>,
}

impl AuctionHouse {
    /// A node that takes tokens, and has no room yet.
    pub(super) async fn start() -> Self {
        let toml = format!("[[auth.keys]]\nsecret = '{SIGNING_SECRET}'");
        let open_rooms = |data: &Path| Replicated(Arc::new(Replica::new(data.join("rooms"))));
        let (mut node, rooms) = TestNode::start_with(&[SCHEMA], &toml, open_rooms).await;
        node.apply_access_settings();
        assert!(node.context.cluster.require_version(FIRST_REQUIRED_VERSION).await);

        let webhook = Arc::new(Webhook::default());
        let service = RoomService::new(
            &node.context,
            Arc::clone(&rooms.0),
            (Arc::new(NoRelays), webhook.clone(), Arc::new(AllRecorded)),
            Arc::new(NoScenes),
            |_, _| None,
        );
        node.serve(service.clone());
        Self { node, service, webhook }
    }

    /// The sale has its terms and no lots.
    pub(super) async fn with_terms() -> Self {
        let house = Self::start().await;
        house.clerk().must("PUT sale", terms()).await;
        house
    }

    /// The three lots of [`CATALOGUE`] wait.
    pub(super) async fn with_catalogue() -> Self {
        let house = Self::with_terms().await;
        house.clerk().must("POST lots", CATALOGUE).await;
        house
    }

    /// Ann wins lot 1 against Bob for 210 euros, and has a maximum on lot 3, which still waits. Lot 2
    /// fails to reach its reserve. Returns the receipts of Ann's two maximums and of Bob's bid.
    pub(super) async fn sell_two_lots(&self) -> Vec<Value> {
        let clerk = self.clerk();
        clerk.must("POST lots/1/open", ()).await;
        let receipts = vec![
            self.ann().bid("max-bid", "1", MAXIMUM).await,
            self.ann().bid("max-bid", "3", EARLY_MAXIMUM).await,
            self.bob().bid("bid", "1", 20_000).await,
        ];
        clerk.hammer("1").await;
        clerk.must("POST lots/1/reopen", ()).await;
        clerk.hammer("1").await;

        clerk.must("POST lots/2/open", ()).await;
        clerk.must("POST lots/2/bids", json!({ "id": "f", "source": "floor" })).await;
        clerk.hammer("2").await;
        receipts
    }

    /// Ends the sale. The next is in yen, and its only lot closes unsold.
    pub(super) async fn pass_a_lot_in_the_next_sale(&self) {
        let clerk = self.clerk();
        clerk.must("POST sale/next", json!({ "title": "Summer", "force": true })).await;
        clerk.must("PUT sale", json!({ "currency": "JPY" })).await;
        clerk.must("POST lots", "Lot,Title\n1,Fan\n").await;
        clerk.must("POST lots/1/pass", ()).await;
    }

    /// A client on another machine. Unless `claims` say otherwise, it may play the room's stream.
    pub(super) fn caller(&self, claims: Value) -> Caller<'_> {
        let mut all_claims = json!({ "exp": YEAR_2100, "play": ROOM });
        all_claims.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        Caller::new(&self.node, sign(SIGNING_SECRET, &all_claims).unwrap())
    }

    pub(super) fn clerk(&self) -> Caller<'_> {
        self.caller(json!({ "sub": "cleo", "room": "clerk" }))
    }

    /// A bidder whom the others know only as paddle 12.
    pub(super) fn ann(&self) -> Caller<'_> {
        self.caller(json!({
            "sub": ANN_SUBJECT,
            "paddle": 12,
            "name": ANN_NAME,
            "bid_limit": BID_LIMIT,
            "room": "bid",
        }))
    }

    pub(super) fn bob(&self) -> Caller<'_> {
        self.caller(json!({ "sub": "bob", "room": ["bid", "chat"], "bid_limit": 50_000 }))
    }

    /// Waits until the webhook has `count` events. Each is its entry, with the name as `event`.
    pub(super) async fn webhook_events(&self, count: usize) -> Value {
        let mut events = self.webhook.events.subscribe();
        let enough = events.wait_for(|events| events.len() >= count);
        let events = timeout(TIMEOUT, enough).await.expect("the webhook lacks events").unwrap();
        Value::from(events.clone())
    }

    /// The room's file, once all entries are written.
    pub(super) async fn log_file(&self) -> String {
        self.service.finish().await;
        let folder = self.node.context.startup.general.data.join("rooms");
        std::fs::read_to_string(folder.join(file_of(ROOM))).unwrap()
    }
}

/// The only receiver of events. It wants all, and always answers.
#[derive(Default)]
struct Webhook {
    events: watch::Sender<Vec<Value>>,
}

#[async_trait]
impl Events for Webhook {
    fn receivers_of(&self, event: &str, _: &StreamName) -> Vec<ReceiverId> {
        Vec::from_iter(self.all_receivers_of(event))
    }

    fn all_receivers_of(&self, _: &str) -> BTreeSet<ReceiverId> {
        BTreeSet::from(["webhook".to_owned()])
    }

    fn queue(&self, event: &KeptEvent) {
        let mut entry = event.detail.1.clone();
        entry["event"] = event.name.into();
        self.events.send_modify(|events| events.push(entry));
    }

    async fn offer(&self, _: &str, event: &KeptEvent) -> Result<(), Undelivered> {
        self.queue(event);
        Ok(())
    }
}

/// Has a clip of every span.
struct AllRecorded;

#[async_trait]
impl Clips for AllRecorded {
    async fn paths(&self, _: &StreamName, spans: &[(WallTime, WallTime)]) -> Vec<Option<String>> {
        let path = |(from, to): &(WallTime, WallTime)| Some(format!("/clip/{}-{}", from.0, to.0));
        spans.iter().map(path).collect()
    }
}

struct NoScenes;

impl Scenes for NoScenes {
    fn angles_of(&self, _: &StreamName) -> Vec<StreamName> {
        Vec::new()
    }
}
