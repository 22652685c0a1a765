//! Connects the rooms to the cluster, the streams and the operator's services.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use headwater_access::{AccessRequest, Action, Protocol};
use headwater_cluster::application::{Application, Frozen};
use headwater_cluster::command::{FIRST_REQUIRED_VERSION, NAMED_SALES_VERSION, NodeState, Role};
use headwater_cluster::id::{NodeId, WallTime};
use headwater_cluster::view::View;
use headwater_context::Context;
use headwater_context::calls::CallKind;
use headwater_context::meeting::{Events, KeptEvent, RelayTree};
use headwater_live::layers::newest;
use headwater_media::StreamName;
use http::Request;
use http::header::CONTENT_TYPE;
use parking_lot::Mutex;
use serde_json::Value;

use crate::Replica;
use crate::config::Rooms;
use crate::entry::Hash;
use crate::hub::{Limits, Node, Placement, Settings, Vouched};
use crate::outline::{BIDDER_OUTBID, LOT_CLOSED, LOT_REOPENED, Outline};

/// Digits of an entry's hash in the id of its event.
const ID_DIGITS: usize = 24;

/// The node around the rooms.
pub(super) struct Surroundings {
    pub(super) context: Arc<Context>,
    pub(super) tree: Arc<dyn RelayTree>,
    pub(super) events: Arc<dyn Events>,
    pub(super) placement: Mutex<KnownPlacement>,
}

/// The event for an entry of a room's log. It depends on nothing else.
fn event_for(room: &StreamName, entry: &str) -> KeptEvent {
    // The rooms offer only entries that they have just written or parsed, with a hash and a time.
    let entry: Value = serde_json::from_str(entry).unwrap_or_default();
    let outline = Outline::of(&entry);
    KeptEvent {
        id: outline.hash.chars().take(ID_DIGITS).collect(),
        name: outline.event().unwrap_or(LOT_CLOSED),
        stream: room.clone(),
        time: wall_time(outline.time),
        detail: ("lot", entry),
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

/// The placement, as of a view.
#[derive(Default)]
pub(super) struct KnownPlacement(Arc<View>, Placement);

impl KnownPlacement {
    /// Visits only the streams that have changed.
    fn follow(&mut self, view: Arc<View>) -> Placement {
        let Self(known, placement) = self;
        if Arc::ptr_eq(known, &view) {
            return *placement;
        }
        let nodes = view.nodes().flat_map(|node| [node.info.id.0, node.state() as u64]);
        placement.nodes = hash(nodes.chain([view.config().version]));
        for stream in view.streams_changed_since(known) {
            let owner_in = |view: &View| {
                view.stream(stream).map_or(0, |it| hash([it.claimant.node.0, it.epoch().0]))
            };
            placement.streams =
                placement.streams.wrapping_add(owner_in(&view)).wrapping_sub(owner_in(known));
        }
        *known = view;
        *placement
    }
}

fn wall_time(milliseconds: u64) -> headwater_media::WallTime {
    headwater_media::WallTime((milliseconds as i64).saturating_mul(1_000))
}

fn milliseconds(time: headwater_media::WallTime) -> u64 {
    u64::try_from(time.micros() / 1_000).unwrap_or(0)
}

impl Surroundings {
    /// Those of closings and of reopenings, which get both in the log's order.
    fn receivers(&self) -> BTreeSet<String> {
        [LOT_CLOSED, LOT_REOPENED]
            .iter()
            .flat_map(|event| self.events.all_receivers_of(event))
            .collect()
    }
}

#[async_trait]
impl Node for Surroundings {
    fn id(&self) -> u64 {
        self.context.cluster.node().0
    }

    fn now(&self) -> u64 {
        self.context.cluster.time().0
    }

    fn settings(&self) -> Settings {
        let config = self.context.config();
        let rooms = config.section::<Rooms>();
        Settings {
            listeners_max: rooms.listeners as usize,
            subject_rate: rooms.subject_rate,
            address_rate: rooms.address_rate,
            filter: rooms.filter.as_ref().map(|url| url.as_str().to_owned()),
        }
    }

    fn is_leader(&self) -> bool {
        self.context.cluster.is_leader()
    }

    fn origins(&self) -> Vec<u64> {
        let view = self.context.cluster.view().borrow().clone();
        let origins = view
            .nodes()
            .filter(|origin| origin.info.role == Role::Origin && origin.state() != NodeState::Down);
        origins.map(|record| record.info.id.0).collect()
    }

    /// The stream's owner, or its last one, so that the chat outlasts a broadcast. A relay hosts none.
    fn host_of(&self, room: &StreamName) -> Option<u64> {
        let view = self.context.cluster.view().borrow().clone();
        let is_up = |node: &NodeId| {
            let origin = view.node(*node).filter(|record| record.info.role == Role::Origin);
            origin.is_some_and(|record| record.state() != NodeState::Down)
        };
        let owner = view.stream(room).map(|record| record.claimant.node).filter(is_up);
        owner.map(|node| node.0).or_else(|| match view.requires_version(FIRST_REQUIRED_VERSION) {
            true => spread(room, &self.origins()),
            // The choice that older origins make.
            false => self.origins().first().copied(),
        })
    }

    fn parents(&self, room: &StreamName, host: u64) -> Vec<u64> {
        self.tree.planned_parents(room, NodeId(host))
    }

    fn live_edge(&self, room: &StreamName) -> Option<u64> {
        self.context.streams.get(room)?.tracks().iter().filter_map(newest).max().map(milliseconds)
    }

    async fn commit(&self, batch: Vec<u8>) -> Result<Vec<u8>, String> {
        self.context.cluster.commit(batch).await.map_err(|error| error.to_string())
    }

    async fn catch_up(&self) -> Result<(), String> {
        self.context.cluster.linearizable().await.map_err(|error| error.to_string())
    }

    async fn call(&self, node: Option<u64>, mut call: Vec<u8>) -> Result<Vec<u8>, String> {
        call.insert(0, CallKind::Room.byte());
        match node {
            Some(node) => self.context.cluster.call_node(NodeId(node), call).await,
            None => self.context.cluster.call_origin(call).await,
        }
    }

    async fn post(&self, url: &str, json: Vec<u8>) -> Result<(u16, Vec<u8>), String> {
        let request = Request::post(url).header(CONTENT_TYPE, "application/json").body(json.into());
        let response = self.context.client.send(request.map_err(|error| error.to_string())?).await;
        let response = response.map_err(|error| format!("{error:#}"))?;
        Ok((response.status().as_u16(), response.into_body().into()))
    }

    fn lot_closed(&self, room: &StreamName, entry: &str) {
        self.events.queue(&event_for(room, entry));
    }

    fn bidder_outbid(&self, room: &StreamName, detail: &dyn Fn() -> Value) {
        if self.events.receivers_of(BIDDER_OUTBID, room).is_empty() {
            return;
        }
        let detail = detail();
        let now = self.now();
        let id = Hash::of(format!("{room} {now} {detail}").as_bytes()).to_string();
        self.events.queue(&KeptEvent {
            id: id.chars().take(ID_DIGITS).collect(),
            name: BIDDER_OUTBID,
            stream: room.clone(),
            time: wall_time(now),
            detail: ("bidder", detail),
        });
    }

    fn limits(&self) -> Limits {
        let config = self.context.config();
        let (rooms, mut limits) = (config.section::<Rooms>(), Limits::default());
        limits.subject_listeners = rooms.subject_listeners as usize;
        limits.address_share = rooms.address_share as usize;
        limits.unwritten = rooms.unwritten.into();
        limits.chat_rate = rooms.chat_rate;
        limits.open_rooms = rooms.open_rooms as usize;
        limits.history_bytes = usize::try_from(rooms.history.0).unwrap_or(usize::MAX);
        limits.catalogue_bytes = usize::try_from(rooms.catalogues.0).unwrap_or(usize::MAX);
        limits
    }

    fn nodes(&self) -> Vec<u64> {
        let view = self.context.cluster.view().borrow().clone();
        let running = view.nodes().filter(|node| node.state() != NodeState::Down);
        running.map(|node| node.info.id.0).collect()
    }

    fn members(&self) -> BTreeSet<u64> {
        let view = self.context.cluster.view().borrow().clone();
        view.nodes()
            .filter(|origin| origin.info.role == Role::Origin)
            .map(|origin| origin.info.id.0)
            .collect()
    }

    fn leader(&self) -> Option<u64> {
        self.context.cluster.leader().map(|leader| leader.0)
    }

    fn fault(&self) -> Option<String> {
        self.context.cluster.fault().borrow().as_ref().map(ToString::to_string)
    }

    fn placement(&self) -> Option<Placement> {
        let view = self.context.cluster.view().borrow().clone();
        Some(self.placement.lock().follow(view))
    }

    fn generation(&self) -> u64 {
        self.context.cluster.view().borrow().first_origin().0
    }

    async fn all_origins_are_current(&self) -> bool {
        self.context.cluster.require_version(FIRST_REQUIRED_VERSION).await
    }

    async fn require_newest_rules(&self) -> bool {
        self.context.cluster.require_version(NAMED_SALES_VERSION).await
    }

    fn receipt_seed(&self) -> Option<Vec<u8>> {
        self.context.cluster.origin_secret("room receipts")
    }

    async fn vouch(&self, room: &StreamName, proof: &[u8]) -> Result<Vouched, String> {
        let is_for_room = |request: &AccessRequest| match request.action {
            Action::Play => {
                request.protocol == Protocol::Room && request.stream.as_ref() == Some(room)
            }
            action => action == Action::Admin,
        };
        let Some(request) = serde_json::from_slice(proof).ok().filter(is_for_room) else {
            return Ok(Vouched::default());
        };
        let access = &self.context.access;
        let grant = access.confirm(&request).await.map_err(|refusal| refusal.to_string())?;
        let Some(grant) = grant else { return Ok(Vouched::default()) };
        let (sale, may_bid) =
            (access.sale_rights(&request, &grant), access.room_rights(&request, &grant).bid);
        let is_hidden = |subject: &&str| sale.paddle.as_ref().is_some_and(|shown| shown != subject);
        let subject = grant.subject().filter(is_hidden).map(str::to_owned);
        let paddle = sale.paddle.or(grant.subject().map(str::to_owned)).filter(|_| may_bid);
        Ok(Vouched { paddle, subject, is_clerk: sale.clerk })
    }

    fn closing_receivers(&self) -> Option<BTreeSet<String>> {
        Some(self.receivers())
    }

    async fn offer_closing(&self, receiver: &str, room: &StreamName, entry: &str) -> bool {
        let event = event_for(room, entry);
        let is_wanted = self.events.receivers_of(event.name, room).iter().any(|id| id == receiver);
        // A receiver that does not want this event or room has it already.
        if !is_wanted && self.receivers().contains(receiver) {
            return true;
        }
        self.events.offer(receiver, &event).await.is_ok()
    }
}

/// The rooms as the cluster's second state machine.
pub struct Replicated(pub Arc<Replica>);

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

    fn freeze(&self) -> Frozen {
        Box::new(self.0.freeze())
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
