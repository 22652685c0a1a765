//! The simulated cluster of one seed, and the operations that sessions perform on it.

mod faults;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use headwater_media::id::{Epoch, GroupSeq, StreamName};
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Chance;
use super::check::Ledger;
use super::net::{Net, Process, Silence, Weather};
use super::node::{Owned, SimNode};
use super::publisher::Session;
use crate::claim::Progress;
use crate::command::{Answer, Command, NodeState};
use crate::id::{Incarnation, NodeId, WallTime};
use crate::raft::PeerAddress;
use crate::view::View;

/// Virtual time per step.
const STEP: Duration = Duration::from_millis(25);
/// Steps with faults: six seconds, about twenty election timeouts.
const STEPS: u64 = 240;
/// Number of streams that sessions compete for.
const STREAMS: u64 = 4;
/// Maximum time to converge after the faults stop.
const SETTLE_WITHIN: Duration = Duration::from_secs(20);

/// The scenario and planted bugs of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Options {
    /// A planted bug: votes are given before they are durable.
    pub(super) vote_unsynced: bool,
    /// A planted bug: a restarted leader resumes in the same term.
    pub(super) leader_restore: bool,
    /// A planted bug: a dead owner's stream is released with possibly stale numbers.
    pub(super) guessed_numbers: bool,
    /// Inject only faults that cause elections: isolate one node and crash others.
    pub(super) elections: bool,
    /// Also mark owners down frequently, and end their streams.
    pub(super) deaths: bool,
    /// Frequent, colliding elections.
    pub(super) hasty: bool,
}

/// Event counts of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Report {
    crashes: u64,
    partitions: u64,
    sessions: u64,
    claims: u64,
    groups: u64,
    states: u64,
    calls: u64,
    snapshots: u64,
    hand_overs: u64,
    memberships: u64,
}

impl Report {
    pub(super) fn add(&mut self, other: &Self) {
        self.crashes += other.crashes;
        self.partitions += other.partitions;
        self.sessions += other.sessions;
        self.claims += other.claims;
        self.groups += other.groups;
        self.states += other.states;
        self.calls += other.calls;
        self.snapshots += other.snapshots;
        self.hand_overs += other.hand_overs;
        self.memberships += other.memberships;
    }
}

pub(super) struct World {
    pub(super) ledger: Mutex<Ledger>,
    net: Net,
    nodes: Mutex<BTreeMap<NodeId, SimNode>>,
    began: Instant,
}

/// Injects faults and sessions into the world.
struct Chaos {
    world: Arc<World>,
    options: Options,
    chance: Chance,
    /// When crashed nodes start again.
    down: BTreeMap<NodeId, Instant>,
    heal_at: Option<Instant>,
    report: Report,
}

fn stream(n: u64) -> StreamName {
    StreamName::parse(&format!("sim/{n}")).unwrap()
}

impl World {
    pub(super) async fn run(seed: u64, mut options: Options) -> Result<Report, String> {
        let mut chance = Chance::new(seed);
        options.elections |= chance.permille(250);
        options.deaths |= seed % 4 == 3;
        let count = if chance.permille(200) { 5 } else { 3 };
        let net = Net::new(chance.fork());
        let nodes = (1..=count)
            .map(NodeId)
            .map(|id| (id, SimNode::new(id, chance.fork(), options)))
            .collect();
        let world = Arc::new(Self {
            ledger: Mutex::default(),
            net,
            nodes: Mutex::new(nodes),
            began: Instant::now(),
        });
        let mut chaos = Chaos {
            world: world.clone(),
            options,
            chance,
            down: BTreeMap::new(),
            heal_at: None,
            report: Report::default(),
        };
        let result = chaos.day().await;
        let running: Vec<_> = {
            let mut nodes = world.nodes.lock();
            nodes.values_mut().filter_map(|node| node.running.take()).collect()
        };
        for running in running {
            let _ = running.raft.shutdown().await;
        }
        // The first violated invariant is more informative than its consequences.
        world.ledger.lock().result()?;
        result?;
        let mut ledger = world.ledger.lock();
        ledger.finish()?;
        let mut report = chaos.report;
        (report.claims, report.groups, report.states) = ledger.counts();
        report.calls = ledger.calls.values().map(|calls| calls.len() as u64).sum();
        report.snapshots = world.net.snapshots();
        Ok(report)
    }

    /// Microseconds since the beginning.
    pub(super) fn ticks(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_micros()).unwrap()
    }

    pub(super) fn wall(&self, process: Process) -> WallTime {
        self.nodes.lock()[&process.0].wall(self.ticks() / 1000)
    }

    /// Runs `act` on a node, if this process is still running.
    fn with<T>(&self, process: Process, act: impl FnOnce(&mut SimNode) -> T) -> Option<T> {
        let mut nodes = self.nodes.lock();
        let node = nodes.get_mut(&process.0)?;
        (node.incarnation.0 == process.1 && node.running.is_some()).then(|| act(node))
    }

    pub(super) fn view(&self, process: Process) -> Option<Arc<View>> {
        self.with(process, |node| node.running.as_ref().map(|r| r.view.borrow().clone()))?
    }

    /// Queries a node's progress in a stream; an owner is fenced before it answers.
    pub(super) async fn ask_progress(
        self: &Arc<Self>,
        from: Process,
        node: NodeId,
        stream: StreamName,
        epoch: Epoch,
    ) -> Option<Progress> {
        let world = self.clone();
        let ask = move |_| {
            let (world, stream) = (world.clone(), stream.clone());
            async move { world.nodes.lock().get_mut(&node).and_then(|n| n.progress(&stream, epoch)) }
        };
        self.net.call(from, node, false, ask).await.ok().flatten()
    }

    /// Proposes once, forwarding to the leader; `None` if the outcome is unknown.
    pub(super) async fn propose(
        &self,
        from: Process,
        command: &Command,
        chance: &mut Chance,
    ) -> Option<(u64, Answer)> {
        let mut target = self.with(from, |node| {
            let raft = &node.running.as_ref()?.raft;
            raft.metrics().borrow_watched().current_leader
        })?;
        for _ in 0..6 {
            let to = target.take().unwrap_or_else(|| {
                let count = self.nodes.lock().len() as u64;
                NodeId(chance.range(1, count + 1))
            });
            let ask = |raft: super::node::Raft| {
                let command = command.clone();
                async move { raft.client_write(command).await }
            };
            let call = self.net.call(from, to, false, ask);
            match tokio::time::timeout(Duration::from_millis(400), call).await {
                Ok(Ok(Ok(response))) => return Some((response.log_id.index, response.data)),
                Ok(Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))))) => {
                    target = forward.leader_id.filter(|leader| *leader != to);
                }
                Ok(Err(Silence::Refused)) => {}
                Ok(Ok(Err(_)) | Err(Silence::Lost)) | Err(_) => return None,
            }
            tokio::time::sleep(Duration::from_millis(chance.range(5, 60))).await;
        }
        None
    }

    /// Makes the process the owner of a stream; false if it has crashed.
    pub(super) fn own(&self, process: Process, stream: &StreamName, owned: Owned) -> bool {
        self.with(process, |node| {
            if let Some(running) = &mut node.running {
                running.owned.insert(stream.clone(), owned);
            }
        })
        .is_some()
    }

    /// Publishes the next group, if the process still considers itself the owner. Once its reserved
    /// numbers are used up, the session continues without recording groups.
    pub(super) fn publish_group(
        &self,
        process: Process,
        stream: &StreamName,
        epoch: Epoch,
    ) -> Option<Owned> {
        let (group, owned) = self.with(process, |node| {
            let running = node.running.as_mut()?;
            let replaced = running.view.borrow().epoch_of(stream) > epoch;
            let owned = running.owned.get_mut(stream)?;
            if replaced || owned.fenced || owned.epoch != epoch {
                return None;
            }
            let group = (owned.next_group < owned.reserved_to).then_some(owned.next_group);
            if let Some(group) = group {
                owned.next_group = group.next();
            }
            Some((group, owned.clone()))
        })??;
        if let Some(group) = group {
            self.ledger.lock().publish(stream, group, epoch);
        }
        Some(owned)
    }

    pub(super) fn reserve(
        &self,
        process: Process,
        stream: &StreamName,
        epoch: Epoch,
        reserved_to: GroupSeq,
    ) {
        self.with(process, |node| {
            let owned = node.running.as_mut().and_then(|r| r.owned.get_mut(stream));
            if let Some(owned) = owned.filter(|owned| owned.epoch == epoch) {
                owned.reserved_to = owned.reserved_to.max(reserved_to);
            }
        });
    }

    /// Ends ownership voluntarily; `None` if it was already lost.
    pub(super) fn disown(
        &self,
        process: Process,
        stream: &StreamName,
        epoch: Epoch,
    ) -> Option<Owned> {
        self.with(process, |node| {
            let owned = &mut node.running.as_mut()?.owned;
            let mine = owned.get(stream).is_some_and(|o| o.epoch == epoch && !o.fenced);
            if mine { owned.remove(stream) } else { None }
        })?
    }

    fn running(&self) -> Vec<Process> {
        (self.nodes.lock().values())
            .filter(|node| node.running.is_some())
            .map(|node| (node.id, node.incarnation.0))
            .collect()
    }

    /// Checks the invariants on every replica.
    fn check(&self) {
        let mut nodes = self.nodes.lock();
        let mut ledger = self.ledger.lock();
        for node in nodes.values_mut() {
            let Some(running) = &mut node.running else { continue };
            if let Err(fatal) = &running.raft.metrics().borrow_watched().running_state {
                ledger.fail(format!("node {} stopped by itself: {fatal}", node.id));
            }
            let view = running.view.borrow().clone();
            if view.index() < running.checked {
                ledger.fail(format!("the index of node {} decreased", node.id));
            }
            if view.index() != running.checked {
                running.checked = view.index();
                let encoded = view.directory().encode().unwrap();
                ledger.check(&format!("node {}", node.id), &view, &encoded);
            }
        }
    }
}

impl Chaos {
    async fn day(&mut self) -> Result<(), String> {
        let ids: Vec<NodeId> = self.world.nodes.lock().keys().copied().collect();
        for id in &ids {
            self.start(*id).await?;
        }
        let first = self.world.nodes.lock()[&NodeId(1)].running.as_ref().map(|r| r.raft.clone());
        let members: BTreeMap<_, _> = ids.iter().map(|id| (*id, PeerAddress::default())).collect();
        if let Some(raft) = first {
            raft.initialize(members).await.map_err(|e| e.to_string())?;
        }
        for step in 0..STEPS {
            if step > 12 {
                self.faults(&ids).await?;
            }
            if self.chance.permille(140) {
                self.session();
            }
            tokio::time::sleep(STEP).await;
            self.world.check();
            self.world.ledger.lock().result()?;
        }
        self.settle(&ids).await
    }

    async fn start(&mut self, id: NodeId) -> Result<(), String> {
        let world = self.world.clone();
        let Some((disk, process, config)) =
            world.nodes.lock().get_mut(&id).map(SimNode::next_start)
        else {
            return Ok(());
        };
        let running = SimNode::start(&world.net, &disk, process, config).await?;
        if let Some(node) = world.nodes.lock().get_mut(&id) {
            node.running = Some(running);
        }
        // The node retries its registration until it is committed.
        let mut chance = self.chance.fork();
        tokio::spawn(async move {
            while let Some(info) = world.with(process, |node| node.info()) {
                let put = Command::PutNode(info);
                if let Some((_, Answer::Done)) = world.propose(process, &put, &mut chance).await {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        });
        Ok(())
    }

    fn crash(&mut self, id: NodeId, down_ms: (u64, u64)) {
        let world = self.world.clone();
        let mut nodes = world.nodes.lock();
        let Some(node) = nodes.get_mut(&id).filter(|node| node.running.is_some()) else { return };
        node.crash(&world.net);
        self.report.crashes += 1;
        let down = Duration::from_millis(self.chance.range(down_ms.0, down_ms.1));
        self.down.insert(id, Instant::now() + down);
    }

    fn any(&mut self, ids: &[NodeId]) -> NodeId {
        let at = self.chance.range(0, ids.len() as u64);
        ids[usize::try_from(at).unwrap()]
    }

    /// Marks a random node down or up, regardless of its real state.
    fn gossip(&mut self, ids: &[NodeId]) {
        let (id, running) = (self.any(ids), self.world.running());
        let Some(process) = running.first().copied() else { return };
        let incarnation = self.world.nodes.lock()[&id].incarnation;
        let state = if self.chance.permille(500) { NodeState::Down } else { NodeState::Up };
        self.tell(process, id, incarnation, state);
    }

    fn tell(&mut self, from: Process, id: NodeId, incarnation: Incarnation, state: NodeState) {
        let (world, mut chance) = (self.world.clone(), self.chance.fork());
        tokio::spawn(async move {
            let command = Command::SetNodeState { id, incarnation, state };
            world.propose(from, &command, &mut chance).await;
        });
    }

    /// A session on a random node, for a random stream.
    fn somebody(&mut self) -> Option<Session> {
        let running = self.world.running();
        if running.is_empty() {
            return None;
        }
        let at = self.chance.range(0, running.len() as u64);
        Some(Session {
            world: self.world.clone(),
            process: running[usize::try_from(at).unwrap()],
            stream: stream(self.chance.range(0, STREAMS)),
            chance: self.chance.fork(),
        })
    }

    fn session(&mut self) {
        if let Some(session) = self.somebody() {
            self.report.sessions += 1;
            tokio::spawn(session.run());
        }
    }

    /// With faults off, all nodes must converge and every stream must be claimable.
    async fn settle(&mut self, ids: &[NodeId]) -> Result<(), String> {
        self.world.net.heal();
        self.world.net.set_weather(Weather::FAIR);
        for id in std::mem::take(&mut self.down).into_keys() {
            self.start(id).await?;
        }
        for node in self.world.nodes.lock().values() {
            node.disk.set_slowest(Duration::from_millis(2));
        }
        let deadline = Instant::now() + SETTLE_WITHIN;
        for n in 0..STREAMS {
            let mut granted = false;
            while !granted {
                if Instant::now() > deadline {
                    return Err(format!("{} cannot be claimed again", stream(n)));
                }
                self.set_voters(ids.iter().copied().collect());
                for (at, process) in self.world.running().into_iter().enumerate() {
                    let incarnation = Incarnation(process.1);
                    self.tell(process, process.0, incarnation, NodeState::Up);
                    if at as u64 != n % ids.len() as u64 {
                        continue;
                    }
                    let mut session = Session {
                        world: self.world.clone(),
                        process,
                        stream: stream(n),
                        chance: self.chance.fork(),
                    };
                    granted = session.claim(true).await.is_some();
                }
                self.world.check();
                self.world.ledger.lock().result()?;
            }
        }
        loop {
            tokio::time::sleep(STEP).await;
            self.world.check();
            self.world.ledger.lock().result()?;
            let indexes: Vec<u64> = (self.world.nodes.lock().values())
                .filter_map(|node| node.running.as_ref())
                .map(|running| running.view.borrow().index())
                .collect();
            let same = indexes.windows(2).all(|pair| pair[0] == pair[1]);
            if same && indexes.len() == ids.len() {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("the nodes do not converge: {indexes:?}"));
            }
        }
    }
}
