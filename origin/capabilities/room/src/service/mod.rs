//! Rooms as a capability of a node.

mod node;

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use axum::Router;
use axum::body::Bytes;
use headwater_access::AccessRequest;
use headwater_cluster::command::Role;
use headwater_context::calls::CallKind;
use headwater_context::meeting::{Clips, Events, RelayTree, Scenes};
use headwater_context::{Capability, Context};
use headwater_http::api::Api;
use headwater_media::StreamName;
use http::{HeaderMap, Response};

pub use self::node::Replicated;
use self::node::Surroundings;
use crate::Replica;
use crate::entry::Hash;
use crate::hub::Hub;

/// Answers a request for the page `clerk`, `sale` or `board`.
pub type SalePages = fn(&str, &HeaderMap) -> Option<Response<Bytes>>;

/// A node's rooms.
pub struct RoomService {
    pub(crate) context: Arc<Context>,
    pub hub: Arc<Hub>,
    /// Empty on a relay.
    replica: Arc<Replica>,
    /// The demo's rooms, which take guests.
    pub(crate) demo: parking_lot::Mutex<Vec<StreamName>>,
    cluster_tag: OnceLock<String>,
    pub(crate) clips: Arc<dyn Clips>,
    pub(crate) scenes: Arc<dyn Scenes>,
    pub(crate) pages: SalePages,
}

impl RoomService {
    /// `replica` is the one with which the cluster was opened, as [`Replicated`].
    pub fn new(
        context: &Arc<Context>,
        replica: Arc<Replica>,
        (tree, events, clips): (Arc<dyn RelayTree>, Arc<dyn Events>, Arc<dyn Clips>),
        scenes: Arc<dyn Scenes>,
        pages: SalePages,
    ) -> Arc<Self> {
        let own = (context.cluster.role() == Role::Origin).then(|| Arc::clone(&replica));
        let node = Surroundings {
            context: Arc::clone(context),
            tree,
            events,
            placement: Default::default(),
        };
        let hub = Hub::new(Arc::new(node), own);
        Arc::new(Self {
            context: Arc::clone(context),
            hub,
            replica,
            demo: Default::default(),
            cluster_tag: OnceLock::new(),
            clips,
            scenes,
            pages,
        })
    }

    /// Lets guests into a room of the demo.
    pub fn open_to_guests(&self, room: StreamName) {
        self.demo.lock().push(room);
    }

    /// Opens a room to guests, and returns the work of running the demo's sale in it.
    pub fn demo_sale(&self, room: StreamName) -> impl Future<Output = ()> + use<> {
        self.open_to_guests(room.clone());
        crate::demo::run(Arc::clone(&self.hub), room)
    }

    /// Tells this cluster from one that is restored from its backup.
    pub(crate) fn cluster_tag(&self) -> &str {
        let id = || Hash::of(self.context.cluster.status().cluster.as_bytes());
        self.cluster_tag.get_or_init(|| format!("{:016x}", id().short()))
    }

    pub(crate) fn is_origin(&self) -> bool {
        self.context.cluster.role() == Role::Origin
    }

    /// On a relay: what lets an origin check a client's credentials.
    pub(crate) fn proof(&self, request: &AccessRequest) -> Vec<u8> {
        if self.is_origin() || request.credentials.is_empty() {
            return Vec::new();
        }
        // Texts and numbers always serialize.
        serde_json::to_vec(request).unwrap_or_default()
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

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::Room]
    }

    async fn answer(&self, _: CallKind, call: &[u8]) -> Vec<u8> {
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
