//! One node: the real access check, rooms and replica of the directory, on the simulated network.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use headwater_access::{Access, Backend, Key, Secret};
use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::state::NodeRecord;
use headwater_cluster::view::View;
use headwater_media::StreamName;
use headwater_relay::plan::{self, Topology};
use headwater_room::Replica;
use headwater_room::hub::{Hub, Node, Placement, Settings};
use headwater_room::testing::MemoryDisk;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::counts::{Counts, Kind};
use super::world::{LEADER, ORIGINS, World, is_origin};

pub(super) const TOKEN_SECRET: &str = "a secret of more than thirty-two bytes";

pub(super) struct Machine {
    pub(super) id: u64,
    pub(super) access: Access,
    pub(super) hub: Arc<Hub>,
    pub(super) replica: Option<Arc<Replica>>,
    pub(super) counts: Mutex<Counts>,
    world: Weak<World>,
    /// A relay's directory.
    view: Mutex<Arc<View>>,
    /// By the number of origins that are up.
    topologies: Mutex<HashMap<usize, Arc<Topology>>>,
    died_at: watch::Sender<Option<Instant>>,
    tasks: Mutex<JoinSet<()>>,
}

/// The node around the access check and the rooms.
struct Surroundings {
    world: Arc<World>,
    id: u64,
}

impl Machine {
    pub(super) fn new(world: &Arc<World>, id: u64) -> Arc<Self> {
        let surroundings = Arc::new(Surroundings { world: Arc::clone(world), id });
        let keys = vec![Key::Secret(Secret(TOKEN_SECRET.into()))];
        let mut settings = headwater_access::Settings::default();
        settings.keys = keys;
        let access = Access::new(false);
        access.configure(if is_origin(id) { settings } else { settings.for_relays() });
        access.connect(surroundings.clone());
        let replica = is_origin(id).then(|| Arc::new(Replica::on(Box::new(MemoryDisk::default()))));
        Arc::new(Self {
            id,
            access,
            hub: Hub::new(surroundings, replica.clone()),
            replica,
            counts: Mutex::default(),
            world: Arc::downgrade(world),
            view: Mutex::new(world.directory.view()),
            topologies: Mutex::default(),
            died_at: watch::Sender::default(),
            tasks: Mutex::default(),
        })
    }

    pub(super) fn start(self: &Arc<Self>) {
        let mut tasks = self.tasks.lock();
        tasks.spawn(self.access.clone().run());
        tasks.spawn(Arc::clone(&self.hub).run());
        if !is_origin(self.id) {
            tasks.spawn(Arc::clone(self).follow(self.world.upgrade().unwrap()));
        }
    }

    async fn follow(self: Arc<Self>, world: Arc<World>) {
        let (mut sender, mut replica) = world.directory.follow().unwrap();
        let (under_way, mut arriving) = mpsc::unbounded_channel();
        let send = async {
            loop {
                let message = sender.next().await.expect("the relay keeps up");
                let origin = world.origin_of(self.id);
                world.count((self.id, origin), Kind::Feed, 1, message.len());
                under_way.send((Instant::now() + world.delay(origin, self.id), message)).unwrap();
            }
        };
        let receive = async {
            while let Some((arrival, message)) = arriving.recv().await {
                tokio::time::sleep_until(arrival).await;
                *self.view.lock() = Arc::new(replica.take(&message).expect("the feed has no gap"));
            }
        };
        tokio::join!(send, receive);
    }

    pub(super) fn kill(&self) {
        self.tasks.lock().abort_all();
        self.died_at.send_replace(Some(Instant::now()));
    }

    pub(super) fn died_at(&self) -> Option<Instant> {
        *self.died_at.borrow()
    }

    pub(super) fn is_running(&self) -> bool {
        self.died_at().is_none()
    }

    pub(super) async fn death(&self) -> Instant {
        self.died_at.subscribe().wait_for(Option::is_some).await.unwrap().unwrap()
    }
}

fn is_up(node: &NodeRecord) -> bool {
    node.state() != NodeState::Down
}

impl Surroundings {
    /// This node, with one more step counted.
    fn step(&self) -> &Machine {
        let machine = self.world.machine(self.id);
        machine.counts.lock().steps += 1;
        machine
    }

    fn view(&self) -> Arc<View> {
        let machine = self.step();
        if is_origin(self.id) { self.world.directory.view() } else { machine.view.lock().clone() }
    }

    fn topology(&self) -> Arc<Topology> {
        let planned = |node: &NodeRecord| plan::Node {
            id: node.info.id.0,
            role: if node.info.role == Role::Origin {
                plan::Role::Origin
            } else {
                plan::Role::Relay
            },
            region: node.info.region.to_string(),
            weight: node.info.capacity_mbps,
            usable: is_up(node),
            draining: false,
        };
        let (view, origins) = (self.view(), self.origins().len());
        let new = || {
            let nodes: Vec<_> = view.nodes().map(planned).collect();
            Arc::new(Topology::new(&nodes, plan::Options::default()))
        };
        self.step().topologies.lock().entry(origins).or_insert_with(new).clone()
    }
}

#[async_trait]
impl Backend for Surroundings {
    async fn fetch(&self, _: &str, _: Option<Vec<u8>>) -> Result<(u16, Vec<u8>), String> {
        unreachable!("there is no webhook")
    }

    async fn ask_origin(&self, call: Vec<u8>) -> Result<Vec<u8>, String> {
        let origin = self.world.origin_of(self.id);
        let answer = async { Ok(self.world.machine(origin).access.answer(self.id, &call).await) };
        self.world.call((self.id, origin), (Kind::Access, call.len()), answer).await
    }

    async fn ask_leader(&self, call: Vec<u8>) -> Result<Vec<u8>, String> {
        let (origin, size) = (self.world.origin_of(self.id), (Kind::Access, call.len()));
        let answer = async { Ok(self.world.machine(LEADER).access.answer(self.id, &call).await) };
        let forwarded = self.world.call((origin, LEADER), size, answer);
        self.world.call((self.id, origin), size, forwarded).await
    }

    fn is_serving(&self, node: u64) -> bool {
        self.view().node(NodeId(node)).is_some_and(is_up)
    }

    fn origin_takes_batches(&self) -> bool {
        true
    }

    fn is_leader(&self) -> bool {
        self.id == LEADER
    }
}

#[async_trait]
impl Node for Surroundings {
    fn id(&self) -> u64 {
        self.id
    }

    fn now(&self) -> u64 {
        self.step();
        self.world.now()
    }

    fn settings(&self) -> Settings {
        self.step();
        Settings { listeners_max: 20_000, ..Settings::default() }
    }

    fn is_leader(&self) -> bool {
        self.id == LEADER
    }

    fn origins(&self) -> Vec<u64> {
        let view = self.view();
        (1..=ORIGINS).filter(|id| view.node(NodeId(*id)).is_some_and(is_up)).collect()
    }

    fn host_of(&self, room: &StreamName) -> Option<u64> {
        let (origins, view) = (self.origins(), self.view());
        let owner = view.stream(room).map(|record| record.claimant.node.0);
        owner.filter(|owner| origins.contains(owner)).or(origins.last().copied())
    }

    fn parents(&self, room: &StreamName, host: u64) -> Vec<u64> {
        let parents = self.topology().plan(room, host).parents(self.id);
        parents.into_iter().flat_map(|it| [Some(it.first), it.second]).flatten().collect()
    }

    fn live_edge(&self, _: &StreamName) -> Option<u64> {
        None
    }

    async fn commit(&self, batch: Vec<u8>) -> Result<Vec<u8>, String> {
        self.world.commit(self.id, batch).await
    }

    async fn catch_up(&self) -> Result<(), String> {
        self.world.call((self.id, LEADER), (Kind::Log, 0), async { Ok(Vec::new()) }).await.map(drop)
    }

    async fn call(&self, node: Option<u64>, call: Vec<u8>) -> Result<Vec<u8>, String> {
        let to = node.unwrap_or_else(|| self.world.origin_of(self.id));
        let answer = async { Ok(self.world.machine(to).hub.answer(&call).await) };
        self.world.call((self.id, to), (Kind::Room, call.len()), answer).await
    }

    async fn post(&self, _: &str, _: Vec<u8>) -> Result<(u16, Vec<u8>), String> {
        unreachable!("there is no filter")
    }

    fn lot_closed(&self, _: &StreamName, _: &str) {}

    fn members(&self) -> BTreeSet<u64> {
        (1..=ORIGINS).collect()
    }

    fn nodes(&self) -> Vec<u64> {
        self.view().nodes().filter(|node| is_up(node)).map(|node| node.info.id.0).collect()
    }

    fn leader(&self) -> Option<u64> {
        Some(LEADER)
    }

    /// Streams are only ever added.
    fn placement(&self) -> Option<Placement> {
        let streams = self.view().owned_streams_count() as u64;
        Some(Placement { nodes: self.origins().len() as u64, streams })
    }

    async fn all_origins_are_current(&self) -> bool {
        true
    }

    async fn require_newest_rules(&self) -> bool {
        true
    }

    fn receipt_seed(&self) -> Option<Vec<u8>> {
        Some(vec![7; 32])
    }
}
