//! Connects the rooms to the cluster, the streams and the operator's services.

use std::io;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use headwater_access::Backend;
use headwater_cluster::application::Application;
use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::{NodeId, WallTime};
use headwater_live::layers::newest;
use headwater_media::StreamName;
use headwater_room::Replica;
use headwater_room::hub::{Hub, Node, Settings};
use tokio_util::sync::CancellationToken;

use crate::http::App;
use crate::node::Reloader;
use crate::webhooks::Webhooks;

/// Precedes a call about rooms. Those of access control are JSON, which never starts like this.
pub(crate) const CALL_PREFIX: u8 = b'R';

/// What the routes need of the rooms.
pub(crate) struct RoomService {
    pub(crate) hub: Arc<Hub>,
    /// Sends listeners to other nodes.
    pub(crate) closing: CancellationToken,
    /// The demo's room, which takes guests.
    pub(crate) demo: OnceLock<StreamName>,
}

/// The node around the rooms.
pub(crate) struct Surroundings {
    pub(crate) app: Arc<App>,
    pub(crate) reloader: Arc<Reloader>,
    pub(crate) webhooks: Arc<Webhooks>,
    pub(crate) backend: Arc<dyn Backend>,
}

impl RoomService {
    pub(crate) fn new(node: Surroundings, replica: Arc<Replica>) -> Self {
        let replica = (node.app.cluster.role() == Role::Origin).then_some(replica);
        Self {
            hub: Hub::new(Arc::new(node), replica),
            closing: CancellationToken::new(),
            demo: OnceLock::new(),
        }
    }
}

fn milliseconds(time: headwater_media::WallTime) -> u64 {
    u64::try_from(time.micros() / 1_000).unwrap_or(0)
}

#[async_trait]
impl Node for Surroundings {
    fn id(&self) -> u64 {
        self.app.cluster.node().0
    }

    fn now(&self) -> u64 {
        // The system's clock, as for the leader's stamps: the node's own does not follow corrections.
        milliseconds(self.app.clock.now().plus_micros(self.app.clock.off_by()))
    }

    fn settings(&self) -> Settings {
        let config = self.reloader.current();
        let rooms = &config.extended().rooms;
        Settings {
            listeners_max: rooms.listeners as usize,
            subject_rate: rooms.subject_rate,
            address_rate: rooms.address_rate,
            filter: rooms.filter.as_ref().map(|url| url.as_str().to_owned()),
        }
    }

    fn is_leader(&self) -> bool {
        self.app.cluster.is_leader()
    }

    fn origins(&self) -> Vec<u64> {
        let view = self.app.cluster.view().borrow().clone();
        let origins =
            view.nodes().filter(|it| it.info.role == Role::Origin && it.state() != NodeState::Down);
        origins.map(|record| record.info.id.0).collect()
    }

    /// The stream's owner, or its last one, so that the chat outlasts a broadcast.
    fn host_of(&self, room: &StreamName) -> Option<u64> {
        let view = self.app.cluster.view().borrow().clone();
        let is_up =
            |node: &NodeId| view.node(*node).is_some_and(|it| it.state() != NodeState::Down);
        let owner = view.stream(room).map(|record| record.claimant.node).filter(is_up);
        owner.map(|node| node.0).or_else(|| self.origins().first().copied())
    }

    fn parents(&self, room: &StreamName, host: u64) -> Vec<u64> {
        self.app.bridge.planned_parents(room, NodeId(host))
    }

    fn live_edge(&self, room: &StreamName) -> Option<u64> {
        self.app.streams.get(room)?.tracks().iter().filter_map(newest).max().map(milliseconds)
    }

    async fn commit(&self, batch: Vec<u8>) -> Result<Vec<u8>, String> {
        self.app.cluster.commit(batch).await.map_err(|error| error.to_string())
    }

    async fn catch_up(&self) -> Result<(), String> {
        self.app.cluster.linearizable().await.map_err(|error| error.to_string())
    }

    async fn call(&self, node: Option<u64>, mut call: Vec<u8>) -> Result<Vec<u8>, String> {
        call.insert(0, CALL_PREFIX);
        match node {
            Some(node) => self.app.cluster.call_node(NodeId(node), call).await,
            None => self.app.cluster.call_origin(call).await,
        }
    }

    async fn post(&self, url: &str, json: Vec<u8>) -> Result<(u16, Vec<u8>), String> {
        self.backend.fetch(url, Some(json)).await
    }

    fn lot_closed(&self, room: &StreamName, entry: &str) {
        self.webhooks.report_lot(room, entry);
    }
}

/// The rooms as the cluster's second state machine.
pub(crate) struct Replicated(pub(crate) Arc<Replica>);

impl Application for Replicated {
    fn apply(&self, now: WallTime, batch: &[u8]) -> Vec<u8> {
        self.0.apply(now.0, batch)
    }

    fn leader_changed(&self) {
        self.0.leader_changed();
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.snapshot()
    }

    fn restore(&self, snapshot: &[u8]) -> io::Result<()> {
        self.0.restore(snapshot)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}
