//! Rooms as a capability of a node.

mod node;

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use axum::Router;
use headwater_cluster::command::Role;
use headwater_context::meeting::{Events, RelayTree};
use headwater_context::{Capability, Context};
use headwater_http::api::Api;
use headwater_media::StreamName;

pub use self::node::Replicated;
use self::node::{CALL_PREFIX, Surroundings};
use crate::Replica;
use crate::hub::Hub;

/// A node's rooms.
pub struct RoomService {
    pub(crate) context: Arc<Context>,
    pub hub: Arc<Hub>,
    /// Empty on a relay.
    replica: Arc<Replica>,
    /// The demo's room, which takes guests.
    pub demo: OnceLock<StreamName>,
}

impl RoomService {
    /// `replica` is the one with which the cluster was opened, as [`Replicated`].
    pub fn new(
        context: &Arc<Context>,
        replica: Arc<Replica>,
        tree: Arc<dyn RelayTree>,
        events: Arc<dyn Events>,
    ) -> Arc<Self> {
        let own = (context.cluster.role() == Role::Origin).then(|| Arc::clone(&replica));
        let node = Surroundings {
            context: Arc::clone(context),
            tree,
            events,
            placement: Default::default(),
        };
        let hub = Hub::new(Arc::new(node), own);
        Arc::new(Self { context: Arc::clone(context), hub, replica, demo: OnceLock::new() })
    }
}

#[async_trait]
impl Capability for RoomService {
    fn routes(self: Arc<Self>) -> Router {
        crate::routes::router().with_state(self)
    }

    fn api(self: Arc<Self>, api: &mut Api) {
        crate::api::add(self, api);
    }

    async fn run(self: Arc<Self>) {
        Arc::clone(&self.hub).run().await;
    }

    fn call_prefixes(&self) -> &'static [u8] {
        &[CALL_PREFIX]
    }

    async fn answer(&self, _: u8, call: &[u8]) -> Vec<u8> {
        self.hub.answer(call).await
    }

    fn not_ready_reason(&self) -> Option<String> {
        let awaited = self.replica.logs_awaited();
        (awaited > 0)
            .then(|| format!("rooms: the logs of {awaited} rooms are being checked or fetched"))
    }

    /// Writes what the files lack, so that a stopped node's folder has whole logs.
    async fn finish(&self) {
        let replica = Arc::clone(&self.replica);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || replica.sync()).await {
            tracing::warn!(%error, "some entries reach the rooms' files only after the next start");
        }
    }
}
