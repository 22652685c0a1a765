//! A simulated origin with rooms: its files, its hub, and the node around that.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use headwater_media::StreamName;
use headwater_room::hub::{Hub, Limits, Node, Placement, Settings};
use headwater_room::testing::{Condition, MemoryDisk};
use headwater_room::{Disk, Export, Replica};
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::super::Options;
use super::super::net::{Process, Raft};
use super::super::node::SimNode;
use super::{Bug, Saleroom};
use headwater_cluster::application::Application;
use headwater_cluster::command::{Answer, Command};
use headwater_cluster::id::{NodeId, WallTime};
use headwater_cluster::membership::{Change, MembershipState, next_change, successor};

/// As `[cluster] propose_within`.
const PROPOSE_WITHIN: Duration = Duration::from_secs(2);
/// Low, so that it is often reached.
const UNWRITTEN_MAX: u64 = 12;

/// The flips that a disk with [`Bug::DamageUnseen`] hides, by file and offset.
type Flips = Arc<Mutex<Vec<(String, u64)>>>;

pub(super) struct Origin {
    pub(super) files: MemoryDisk,
    pub(super) flips: Flips,
    pub(super) rooms: Option<Rooms>,
}

/// The rooms of a running process.
pub(super) struct Rooms {
    pub(super) hub: Arc<Hub>,
    pub(super) replica: Arc<Replica>,
    _tasks: JoinSet<()>,
}

impl Saleroom {
    /// A machine with empty disks.
    pub(super) fn add_origin(&self) -> NodeId {
        let mut nodes = self.world.nodes.lock();
        let id = NodeId(nodes.len() as u64 + 1);
        nodes.insert(id, SimNode::new(id, self.rng.lock().fork(), Options::default()));
        let origin = Origin { files: MemoryDisk::default(), flips: Flips::default(), rooms: None };
        origin.files.set(self.healthy());
        self.origins.lock().insert(id, origin);
        id
    }

    pub(super) fn healthy(&self) -> Condition {
        if self.bug == Some(Bug::NoSync) { Condition::LiesAboutSyncs } else { Condition::Healthy }
    }

    /// Does nothing if it runs already, or its disks are gone.
    pub(super) async fn start(self: &Arc<Self>, id: NodeId) -> Result<(), String> {
        let (files, flips) = match self.origins.lock().get(&id) {
            Some(origin) if origin.rooms.is_none() => (origin.files.clone(), origin.flips.clone()),
            _ => return Ok(()),
        };
        let (disk, process, config) = self.world.nodes.lock().get_mut(&id).unwrap().next_start();
        let replica = Arc::new(Replica::on(Box::new(Planted { files, flips, bug: self.bug })));
        let application = Arc::new(Replicated(Arc::clone(&replica), self.bug));
        let running =
            SimNode::start(&self.world.net, &disk, process, config, Some(application)).await?;
        self.world.nodes.lock().get_mut(&id).unwrap().running = Some(running);
        let node = Arc::new(SimulatedNode { sale: Arc::clone(self), process });
        let hub = Hub::new(node.clone(), Some(Arc::clone(&replica)));
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&hub).run());
        tasks.spawn(Arc::clone(&self.world).register(process, self.rng.lock().fork()));
        tasks.spawn(async move { node.keep_membership().await });
        match self.origins.lock().get_mut(&id) {
            Some(origin) => origin.rooms = Some(Rooms { hub, replica, _tasks: tasks }),
            None => self.world.nodes.lock().get_mut(&id).unwrap().crash(&self.world.net),
        }
        Ok(())
    }

    /// Ends the process, and may take the machine's power. Returns whether it ran.
    pub(super) fn crash(&self, id: NodeId) -> bool {
        let mut origins = self.origins.lock();
        let Some(origin) = origins.get_mut(&id).filter(|it| it.rooms.is_some()) else {
            return false;
        };
        origin.rooms = None;
        self.world.nodes.lock().get_mut(&id).unwrap().crash(&self.world.net);
        origin.files = origin.files.restart();
        if self.permille(700) {
            origin.files.lose_power(self.permille(300));
        }
        true
    }

    /// Ends the origin for good, with its disks.
    pub(super) fn discard(&self, id: NodeId) {
        self.crash(id);
        self.origins.lock().remove(&id);
    }

    pub(super) fn raft(&self, id: NodeId) -> Option<Raft> {
        self.world.nodes.lock().get(&id)?.running.as_ref().map(|running| running.raft.clone())
    }

    pub(super) fn hub(&self, id: NodeId) -> Option<Arc<Hub>> {
        self.origins.lock().get(&id)?.rooms.as_ref().map(|rooms| Arc::clone(&rooms.hub))
    }

    /// Whether it answers `/readyz` with 200, and so may vote.
    pub(super) fn is_ready(&self, id: NodeId) -> bool {
        let nodes = self.world.nodes.lock();
        let running = nodes.get(&id).and_then(|node| node.running.as_ref());
        let is_listed = running.is_some_and(|running| running.view.borrow().node(id).is_some());
        drop(nodes);
        let origins = self.origins.lock();
        let rooms = origins.get(&id).and_then(|origin| origin.rooms.as_ref());
        let is_complete = rooms.is_some_and(|rooms| rooms.replica.is_complete());
        is_listed && (is_complete || self.bug == Some(Bug::UnguardedReplacement))
    }
}

struct SimulatedNode {
    sale: Arc<Saleroom>,
    process: Process,
}

impl SimulatedNode {
    fn raft(&self) -> Option<Raft> {
        self.sale
            .world
            .with(self.process, |node| node.running.as_ref().map(|it| it.raft.clone()))?
    }

    /// As the leader, applies the changes that `membership` decides.
    async fn keep_membership(&self) {
        let me = self.process.0;
        loop {
            tokio::time::sleep(Duration::from_millis(50)).await;
            let Some((raft, view)) = self.raft().zip(self.sale.world.view(self.process)) else {
                return;
            };
            let mut members = MembershipState::of(&raft.metrics().borrow_watched(), view);
            let voters: BTreeSet<_> = members.voters.iter().flatten().copied().collect();
            members.matched.retain(|id, _| voters.contains(id) || self.sale.is_ready(*id));
            match next_change(&members).filter(|_| self.is_leader()) {
                Some(Change::Remove(node)) if node == me => {
                    if let Some(to) = successor(&members, me) {
                        drop(raft.trigger().transfer_leader(to).await);
                        tokio::time::sleep(Duration::from_millis(300)).await;
                    }
                }
                Some(change) => {
                    let changed = raft.change_membership(change.for_raft(&voters), false);
                    drop(tokio::time::timeout(PROPOSE_WITHIN, changed).await);
                }
                None => {}
            }
        }
    }

    /// Repeats an attempt while the cluster would.
    async fn persist<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, String>
    where
        F: Future<Output = Option<T>>,
    {
        let attempts = async {
            loop {
                match attempt().await {
                    Some(result) => return result,
                    None => tokio::time::sleep(Duration::from_millis(40)).await,
                }
            }
        };
        tokio::time::timeout(PROPOSE_WITHIN, attempts).await.map_err(|_| "no quorum".to_owned())
    }
}

#[async_trait]
impl Node for SimulatedNode {
    fn id(&self) -> u64 {
        self.process.0.0
    }

    fn now(&self) -> u64 {
        self.sale.now()
    }

    fn settings(&self) -> Settings {
        Settings::default()
    }

    fn is_leader(&self) -> bool {
        self.leader() == Some(self.id())
    }

    /// One that is cut off counts as up.
    fn origins(&self) -> Vec<u64> {
        self.members().into_iter().filter(|id| self.sale.raft(NodeId(*id)).is_some()).collect()
    }

    fn host_of(&self, _: &StreamName) -> Option<u64> {
        None
    }

    fn parents(&self, _: &StreamName, _: u64) -> Vec<u64> {
        Vec::new()
    }

    fn live_edge(&self, _: &StreamName) -> Option<u64> {
        None
    }

    async fn commit(&self, batch: Vec<u8>) -> Result<Vec<u8>, String> {
        let batch = &bytes::Bytes::from(batch);
        self.persist(|| async move {
            let command = Command::Batch { now: WallTime(self.now()), batch: batch.clone() };
            let mut rng = self.sale.rng.lock().fork();
            match self.sale.world.propose(self.process, &command, &mut rng).await? {
                (_, Answer::Applied(answer)) => Some(answer.into()),
                _ => None,
            }
        })
        .await
    }

    async fn catch_up(&self) -> Result<(), String> {
        let world = &self.sale.world;
        let read_index = |raft: Raft| async move {
            raft.ensure_linearizable(ReadPolicy::ReadIndex).await.ok().map(|read| read.index())
        };
        let index = self.persist(|| async move {
            let asked = world.net.call(self.process, NodeId(self.leader()?), false, read_index);
            tokio::time::timeout(Duration::from_millis(500), asked).await.ok()?.ok()?
        });
        let index = index.await?;
        self.persist(|| async move { (world.view(self.process)?.index() >= index).then_some(()) })
            .await
    }

    async fn call(&self, node: Option<u64>, call: Vec<u8>) -> Result<Vec<u8>, String> {
        let to = NodeId(node.ok_or("there are no relays")?);
        let answer = |_| {
            let (hub, call) = (self.sale.hub(to), call.clone());
            async move { Some(hub?.answer(&call).await) }
        };
        let answered = self.sale.world.net.call(self.process, to, false, answer).await;
        answered.ok().flatten().ok_or_else(|| "no answer".to_owned())
    }

    async fn post(&self, _: &str, _: Vec<u8>) -> Result<(u16, Vec<u8>), String> {
        Err("there is no filter".into())
    }

    fn lot_closed(&self, _: &StreamName, entry: &str) {
        self.sale.books.lock().receive(entry);
    }

    fn limits(&self) -> Limits {
        let mut limits = Limits::default();
        limits.unwritten = UNWRITTEN_MAX;
        limits
    }

    fn members(&self) -> BTreeSet<u64> {
        let view = self.sale.world.view(self.process).unwrap_or_default();
        view.nodes().map(|node| node.info.id.0).collect()
    }

    fn leader(&self) -> Option<u64> {
        self.raft()?.metrics().borrow_watched().current_leader.map(|leader| leader.0)
    }

    fn placement(&self) -> Option<Placement> {
        Some(Placement::default())
    }

    async fn all_origins_are_current(&self) -> bool {
        self.sale.bug != Some(Bug::OutageUnnoticed)
    }

    fn closing_receivers(&self) -> Option<BTreeSet<String>> {
        (self.sale.bug != Some(Bug::ClosingsFromMemory)).then(|| ["shop".to_owned()].into())
    }

    async fn offer_closing(&self, _: &str, _: &StreamName, entry: &str) -> bool {
        self.sale.pause(1, 30).await;
        self.sale.books.lock().receive(entry)
    }
}

/// The rooms as the cluster's application.
struct Replicated(Arc<Replica>, Option<Bug>);

impl Application for Replicated {
    fn apply(&self, now: WallTime, batch: &[u8]) -> Vec<u8> {
        self.0.try_apply(now.0, batch).unwrap()
    }

    fn leader_changed(&self) {
        self.0.leader_changed();
    }

    fn snapshot(&self) -> Vec<u8> {
        match self.1 {
            Some(Bug::SnapshotDropsUnwritten) => {
                Export::decode(&self.0.snapshot()).unwrap().encode()
            }
            _ => self.0.snapshot(),
        }
    }

    fn restore(&self, snapshot: &[u8]) -> io::Result<()> {
        self.0.restore(snapshot)
    }

    /// As on a real node, a snapshot does not depend on the files.
    fn sync(&self) -> io::Result<()> {
        self.0.sync().or(Ok(()))
    }
}

/// A disk through which some bugs are planted.
struct Planted {
    files: MemoryDisk,
    flips: Flips,
    bug: Option<Bug>,
}

impl Disk for Planted {
    fn read(&self, file: &str, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
        let mut bytes = self.files.read(file, offset, limit)?;
        for (_, at) in self.flips.lock().iter().filter(|(name, at)| name == file && *at >= offset) {
            bytes.iter_mut().skip((at - offset) as usize).take(1).for_each(|byte| *byte ^= 1);
        }
        Ok(bytes)
    }

    fn write(&self, file: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.files.write(file, offset, bytes)
    }

    fn forget_cache(&self, file: &str) -> io::Result<()> {
        self.files.forget_cache(file)
    }

    fn has(&self, file: &str) -> io::Result<bool> {
        self.files.has(file)
    }

    fn link(&self, file: &str, second: &str) -> io::Result<()> {
        if self.bug == Some(Bug::Overwrites) { Ok(()) } else { self.files.link(file, second) }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.rename(from, to)
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        self.files.remove(file)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.files.sync_names()
    }

    fn blocks(&self) -> bool {
        false
    }
}
