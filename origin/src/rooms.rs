//! Connects the rooms to the cluster, the streams and the operator's services.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use headwater_access::Backend;
use headwater_cluster::application::Application;
use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::{NodeId, WallTime};
use headwater_cluster::view::View;
use headwater_live::layers::newest;
use headwater_media::StreamName;
use headwater_room::Replica;
use headwater_room::hub::{Hub, Limits, Node, Placement, Settings};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::http::App;
use crate::node::Reloader;
use crate::webhooks::Webhooks;

/// Precedes a call about rooms. Those of access control are JSON, which never starts like this.
pub(crate) const CALL_PREFIX: u8 = b'R';

/// What the routes need of the rooms.
pub(crate) struct RoomService {
    pub(crate) hub: Arc<Hub>,
    /// Empty on a relay.
    pub(crate) replica: Arc<Replica>,
    /// Held from the check that an origin can be spared until it is removed.
    pub(crate) removal: tokio::sync::Mutex<()>,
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
    /// With the index of the view that it is from.
    pub(crate) placement: Mutex<(u64, Placement)>,
}

impl RoomService {
    pub(crate) fn new(node: Surroundings, replica: Arc<Replica>) -> Self {
        let own = (node.app.cluster.role() == Role::Origin).then(|| Arc::clone(&replica));
        Self {
            hub: Hub::new(Arc::new(node), own),
            replica,
            removal: tokio::sync::Mutex::default(),
            closing: CancellationToken::new(),
            demo: OnceLock::new(),
        }
    }

    /// Why the node should get no traffic yet, if its logs are the reason.
    pub(crate) fn not_ready_reason(&self) -> Option<String> {
        let awaited = self.replica.logs_awaited();
        (awaited > 0)
            .then(|| format!("rooms: the logs of {awaited} rooms are being checked or fetched"))
    }

    /// Writes what the files lack, so that a stopped node's folder has whole logs.
    pub(crate) async fn finish(&self) {
        let replica = Arc::clone(&self.replica);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || replica.sync()).await {
            tracing::warn!(%error, "some entries reach the rooms' files only after the next start");
        }
    }
}

/// FNV-1a with a final mix. Every node and every version must get the same.
fn hash(words: impl IntoIterator<Item = u64>) -> u64 {
    let step = |hash: u64, word: u64| (hash ^ word).wrapping_mul(0x0100_0000_01b3);
    let hash: u64 = words.into_iter().fold(0xcbf2_9ce4_8422_2325, step);
    let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
}

/// The origin for a room without a stream. One that comes or goes moves only its own rooms.
fn spread(room: &StreamName, origins: &[u64]) -> Option<u64> {
    let name = hash(room.as_str().bytes().map(u64::from));
    origins.iter().copied().max_by_key(|origin| hash([name, *origin]))
}

fn placement_of(view: &View) -> Placement {
    let nodes = view.nodes().flat_map(|node| [node.info.id.0, node.state() as u64]);
    let owners = view.streams().map(|(_, record)| hash([record.claimant.node.0, record.epoch().0]));
    Placement {
        nodes: hash(nodes.chain([view.config().version])),
        streams: owners.fold(0, u64::wrapping_add),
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
        owner.map(|node| node.0).or_else(|| match view.requires_current_origins() {
            true => spread(room, &self.origins()),
            // The choice that older origins make.
            false => self.origins().first().copied(),
        })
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

    fn limits(&self) -> Limits {
        let config = self.reloader.current();
        let (rooms, mut limits) = (&config.extended().rooms, Limits::default());
        limits.subject_listeners = rooms.subject_listeners as usize;
        limits.address_share = rooms.address_share as usize;
        limits.unwritten = rooms.unwritten.into();
        limits.open_rooms = rooms.open_rooms as usize;
        limits.history_bytes = usize::try_from(rooms.history.0).unwrap_or(usize::MAX);
        limits
    }

    fn members(&self) -> BTreeSet<u64> {
        let view = self.app.cluster.view().borrow().clone();
        view.nodes().filter(|it| it.info.role == Role::Origin).map(|it| it.info.id.0).collect()
    }

    fn leader(&self) -> Option<u64> {
        self.app.cluster.leader().map(|leader| leader.0)
    }

    fn fault(&self) -> Option<String> {
        self.app.cluster.fault().borrow().as_ref().map(ToString::to_string)
    }

    fn placement(&self) -> Option<Placement> {
        let (view, mut cached) = (self.app.cluster.view().borrow().clone(), self.placement.lock());
        if cached.0 != view.index() {
            *cached = (view.index(), placement_of(&view));
        }
        Some(cached.1)
    }

    async fn all_origins_are_current(&self) -> bool {
        self.app.cluster.require_current_origins().await
    }

    fn closing_receivers(&self) -> Option<BTreeSet<String>> {
        Some(self.webhooks.lot_receivers())
    }

    async fn offer_closing(&self, receiver: &str, room: &StreamName, entry: &str) -> bool {
        self.webhooks.offer_lot(receiver, room, entry).await.is_ok()
    }
}

/// The rooms as the cluster's second state machine.
pub(crate) struct Replicated(pub(crate) Arc<Replica>);

impl Application for Replicated {
    fn apply(&self, now: WallTime, batch: &[u8]) -> Vec<u8> {
        self.0.apply(now.0, batch)
    }

    fn try_apply(&self, now: WallTime, batch: &[u8]) -> io::Result<Vec<u8>> {
        self.0.try_apply(now.0, batch)
    }

    fn is_complete(&self) -> bool {
        self.0.is_complete()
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
        // The snapshot carries what the files lack, so Raft need not stop for them.
        if let Err(error) = self.0.sync() {
            tracing::debug!(%error, "a snapshot carries entries that the rooms' files lack");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rooms_spread_evenly_and_only_those_of_a_lost_origin_move() {
        let mut hosted = [0; 3];
        for number in 0..3_000 {
            let room = StreamName::parse(&format!("show/{number}")).unwrap();
            let host = spread(&room, &[1, 2, 3]).unwrap();
            hosted[host as usize - 1] += 1;
            assert!(host == 2 || spread(&room, &[1, 3]) == Some(host), "{room} has moved");
        }
        assert!(hosted.iter().all(|count| (900..1_100).contains(count)), "{hosted:?}");
    }
}
