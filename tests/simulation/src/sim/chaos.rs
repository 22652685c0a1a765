//! One simulation run: injects seeded faults and sessions, then checks that the cluster converges.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use headwater_media::id::StreamName;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::bidders::Auction;
use super::net::{Conditions, Net, Process, Raft};
use super::node::SimNode;
use super::publisher::Session;
use super::relays::{RELAYS, Relays};
use super::world::World;
use super::{Options, Rng, bidders};
use headwater_cluster::command::{Command, NodeState, Role};
use headwater_cluster::id::{Incarnation, NodeId};
use headwater_cluster::raft::PeerAddress;

/// Virtual time per step.
const STEP: Duration = Duration::from_millis(25);

/// Steps with faults: six seconds, about twenty election timeouts.
const STEPS: u64 = 240;

/// Number of streams that sessions compete for.
const STREAMS: u64 = 4;

/// Maximum time to converge after the faults stop.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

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
    transfers: u64,
    memberships: u64,
    pub(super) bids: usize,
    pub(super) claims_of_relays: usize,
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
        self.transfers += other.transfers;
        self.memberships += other.memberships;
        self.bids += other.bids;
        self.claims_of_relays += other.claims_of_relays;
    }
}

/// Injects faults and sessions into the world.
struct Chaos {
    world: Arc<World>,
    options: Options,
    rng: Rng,
    /// When crashed nodes start again.
    down: BTreeMap<NodeId, Instant>,
    heal_at: Option<Instant>,
    /// Each node's newest.
    auctions: BTreeMap<NodeId, Arc<Auction>>,
    relays: Relays,
    report: Report,
}

fn stream(n: u64) -> StreamName {
    StreamName::parse(&format!("sim/{n}")).unwrap()
}

/// Simulates one seed.
pub(super) async fn run(seed: u64, mut options: Options) -> Result<Report, String> {
    let mut rng = Rng::new(seed);
    options.elections |= rng.permille(250);
    options.deaths |= seed % 4 == 3;
    let count = if rng.permille(200) { 5 } else { 3 };
    let net = Net::new(rng.fork());
    let mut nodes: BTreeMap<_, _> =
        (1..=count).map(NodeId).map(|id| (id, SimNode::new(id, rng.fork(), options))).collect();
    let relays =
        Relays((count + 1..=count + RELAYS).filter(|_| options.relays).map(NodeId).collect());
    for id in &relays.0 {
        nodes.entry(*id).or_insert(SimNode::new(*id, rng.fork(), options)).role = Role::Relay;
    }
    let world = Arc::new(World {
        ledger: Mutex::default(),
        net,
        nodes: Mutex::new(nodes),
        began: Instant::now(),
    });
    let mut chaos = Chaos {
        world: world.clone(),
        options,
        rng,
        down: BTreeMap::new(),
        heal_at: None,
        auctions: BTreeMap::new(),
        relays,
        report: Report::default(),
    };
    let result = chaos.run().await;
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
    if chaos.relays.never_trusted().is_some_and(|relay| ledger.epochs_of(relay) > 0) {
        return Err("a relay has owned a stream without the right".into());
    }
    let mut report = chaos.report;
    report.claims_of_relays = chaos.relays.0.iter().map(|relay| ledger.epochs_of(*relay)).sum();
    (report.claims, report.groups, report.states) = ledger.counts();
    report.calls = ledger.calls.values().map(|calls| calls.len() as u64).sum();
    report.snapshots = world.net.snapshots();
    Ok(report)
}

impl Chaos {
    async fn run(&mut self) -> Result<(), String> {
        let ids: Vec<NodeId> = self.world.nodes.lock().keys().copied().collect();
        for id in &ids {
            self.start(*id).await?;
        }
        let first = self.world.nodes.lock()[&NodeId(1)].running.as_ref().map(|r| r.raft.clone());
        let origins = ids.iter().filter(|id| !self.relays.0.contains(id));
        let members: BTreeMap<_, _> = origins.map(|id| (*id, PeerAddress::default())).collect();
        if let Some(raft) = first {
            raft.initialize(members).await.map_err(|e| e.to_string())?;
        }
        for step in 0..STEPS {
            if step > 12 {
                self.faults(&ids).await?;
            }
            if self.options.relays && step % 20 == 15 {
                self.attend_to_relays(800);
            }
            if self.rng.permille(140) {
                self.session();
            }
            if self.options.bids && self.rng.permille(300) {
                tokio::spawn(bidders::bid(self.world.clone(), step, self.rng.fork()));
            }
            tokio::time::sleep(STEP).await;
            self.world.check();
            self.world.ledger.lock().result()?;
        }
        self.settle(&ids).await?;
        let bids = &self.world.ledger.lock().bids;
        self.report.bids = bids.len();
        self.auctions.values().try_for_each(|auction| bidders::check(auction, bids))
    }

    fn attend_to_relays(&mut self, trusted_permille: u64) {
        if let Some(leader) = self.leader() {
            self.relays.feed_from(&leader);
        }
        self.relays.trust(&self.world, trusted_permille, self.rng.fork());
    }

    async fn start(&mut self, id: NodeId) -> Result<(), String> {
        let world = self.world.clone();
        let Some((disk, process, config)) =
            world.nodes.lock().get_mut(&id).map(SimNode::next_start)
        else {
            return Ok(());
        };
        let auction = Arc::<Auction>::default();
        self.auctions.insert(id, Arc::clone(&auction));
        let application = self.options.bids.then_some(auction as _);
        let running = SimNode::start(&world.net, &disk, process, config, application).await?;
        if let Some(node) = world.nodes.lock().get_mut(&id) {
            node.running = Some(running);
        }
        tokio::spawn(world.register(process, self.rng.fork()));
        Ok(())
    }

    fn crash(&mut self, id: NodeId, down_ms: (u64, u64)) {
        let world = self.world.clone();
        let mut nodes = world.nodes.lock();
        let Some(node) = nodes.get_mut(&id).filter(|node| node.running.is_some()) else { return };
        node.crash(&world.net);
        self.report.crashes += 1;
        let down = Duration::from_millis(self.rng.range(down_ms.0, down_ms.1));
        self.down.insert(id, Instant::now() + down);
    }

    fn any(&mut self, ids: &[NodeId]) -> NodeId {
        let at = self.rng.range(0, ids.len() as u64);
        ids[usize::try_from(at).unwrap()]
    }

    /// Marks a random node down or up, regardless of its real state.
    fn flip_state(&mut self, ids: &[NodeId]) {
        let (id, running) = (self.any(ids), self.world.running());
        let Some(process) = running.first().copied() else { return };
        let incarnation = self.world.nodes.lock()[&id].incarnation;
        let state = if self.rng.permille(500) { NodeState::Down } else { NodeState::Up };
        self.propose_state(process, id, incarnation, state);
    }

    fn propose_state(
        &mut self,
        from: Process,
        id: NodeId,
        incarnation: Incarnation,
        state: NodeState,
    ) {
        let (world, mut rng) = (self.world.clone(), self.rng.fork());
        tokio::spawn(async move {
            let command = Command::SetNodeState { id, incarnation, state };
            world.propose(from, &command, &mut rng).await;
        });
    }

    /// A session on a random node, for a random stream.
    fn random_session(&mut self) -> Option<Session> {
        let running = self.world.running();
        if running.is_empty() {
            return None;
        }
        let at = self.rng.range(0, running.len() as u64);
        Some(Session {
            world: self.world.clone(),
            process: running[usize::try_from(at).unwrap()],
            stream: stream(self.rng.range(0, STREAMS)),
            rng: self.rng.fork(),
        })
    }

    fn session(&mut self) {
        if let Some(session) = self.random_session() {
            self.report.sessions += 1;
            tokio::spawn(session.run());
        }
    }

    /// With faults off, all nodes must converge and every stream must be claimable.
    async fn settle(&mut self, ids: &[NodeId]) -> Result<(), String> {
        self.world.net.heal();
        self.world.net.set_conditions(Conditions::GOOD);
        for id in std::mem::take(&mut self.down).into_keys() {
            self.start(id).await?;
        }
        for node in self.world.nodes.lock().values() {
            node.disk.set_delay_max(Duration::from_millis(2));
        }
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        for n in 0..STREAMS {
            let mut granted = false;
            while !granted {
                if Instant::now() > deadline {
                    return Err(format!("{} cannot be claimed again", stream(n)));
                }
                self.set_voters(ids.iter().copied().collect());
                if self.options.relays {
                    self.attend_to_relays(1_000);
                }
                for (at, process) in self.world.running().into_iter().enumerate() {
                    let incarnation = Incarnation(process.1);
                    self.propose_state(process, process.0, incarnation, NodeState::Up);
                    if at as u64 != n % ids.len() as u64 {
                        continue;
                    }
                    let mut session = Session {
                        world: self.world.clone(),
                        process,
                        stream: stream(n),
                        rng: self.rng.fork(),
                    };
                    granted = session.claim(true).await.is_some();
                }
                // A claim may fail in no time, and then the deadline would never come.
                tokio::time::sleep(STEP).await;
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

    async fn faults(&mut self, ids: &[NodeId]) -> Result<(), String> {
        let now = Instant::now();
        let back: Vec<NodeId> =
            self.down.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        for id in back {
            self.down.remove(&id);
            self.start(id).await?;
        }
        if self.heal_at.is_some_and(|at| at <= now) {
            self.world.net.heal();
            self.heal_at = None;
        }
        if self.options.restarts {
            self.restart_faults(ids);
        } else if self.options.elections {
            self.election_faults(ids);
        } else {
            self.all_faults(ids);
        }
        if self.options.deaths {
            self.deaths(ids);
        }
        Ok(())
    }

    /// Crashes nodes amid writes, so that a leader loses entries that it has already sent.
    fn restart_faults(&mut self, ids: &[NodeId]) {
        for node in self.world.nodes.lock().values() {
            node.disk.set_delay_max(Duration::from_millis(60));
        }
        if self.rng.permille(200) {
            self.flip_state(ids);
        }
        if self.rng.permille(60) {
            let id = self.any(ids);
            self.crash(id, (2, 30));
        }
    }

    /// Isolates one node after another, and briefly crashes others so that they lose unsynced
    /// votes.
    fn election_faults(&mut self, ids: &[NodeId]) {
        if !self.rng.permille(45) {
            return;
        }
        self.report.partitions += 1;
        let alone = self.any(ids);
        self.isolate(alone, ids);
        let other = self.any(ids);
        if other != alone && self.rng.permille(700) {
            self.crash(other, (2, 30));
        }
    }

    fn isolate(&mut self, alone: NodeId, ids: &[NodeId]) {
        super::trace(|| format!("{alone} is alone"));
        self.world.net.heal();
        for id in ids.iter().filter(|id| **id != alone) {
            self.world.net.cut(*id, alone);
            self.world.net.cut(alone, *id);
        }
    }

    /// Marks nodes down, rightly or not, and cleans up their streams.
    fn deaths(&mut self, ids: &[NodeId]) {
        if self.rng.permille(150) {
            self.flip_state(ids);
            // An owner whose extension is lost continues with its current reservation.
            let loss = self.rng.range(0, 300);
            self.world.net.set_conditions(Conditions { loss, duplicated: 0, delay_max: 20_000 });
        }
        if self.rng.permille(500)
            && let Some(random_session) = self.random_session()
        {
            tokio::spawn(random_session.clean_up(self.options.guessed_numbers));
        }
    }

    fn all_faults(&mut self, ids: &[NodeId]) {
        if self.rng.permille(15) {
            let id = self.any(ids);
            self.crash(id, (5, 1_500));
        }
        if self.rng.permille(3) {
            for id in ids {
                self.crash(*id, (5, 500));
            }
        }
        if self.rng.permille(12) {
            self.report.partitions += 1;
            let (a, b) = (self.any(ids), self.any(ids));
            match self.rng.range(0, 3) {
                0 => self.isolate(a, ids),
                // A partition in one direction, or between two nodes only.
                1 => self.world.net.cut(a, b),
                _ => {
                    self.world.net.cut(a, b);
                    self.world.net.cut(b, a);
                }
            }
            let lasts = Duration::from_millis(self.rng.range(100, 1_500));
            self.heal_at = Some(Instant::now() + lasts);
        }
        if self.rng.permille(10) {
            let bad = self.rng.permille(500);
            self.world.net.set_conditions(Conditions {
                loss: if bad { self.rng.range(0, 200) } else { 0 },
                duplicated: if bad { self.rng.range(0, 200) } else { 0 },
                delay_max: if bad { self.rng.range(500, 60_000) } else { 1_000 },
            });
        }
        if self.rng.permille(10) {
            let id = self.any(ids);
            let delay_max = Duration::from_micros(self.rng.range(300, 60_000));
            if let Some(node) = self.world.nodes.lock().get(&id) {
                node.disk.set_delay_max(delay_max);
            }
        }
        if self.rng.permille(10) {
            self.flip_state(ids);
        }
        if self.rng.permille(8) {
            self.transfer_leadership(ids);
        }
        if self.rng.permille(8) {
            // A majority of the nodes, and at least two.
            let mut voters: BTreeSet<NodeId> = ids.iter().copied().collect();
            voters.remove(&self.any(ids));
            if ids.len() > 3 && self.rng.permille(500) {
                voters.remove(&self.any(ids));
            }
            if self.rng.permille(300) {
                voters = ids.iter().copied().collect();
            }
            self.set_voters(voters);
        }
    }

    /// The Raft of a node that considers itself the leader.
    fn leader(&self) -> Option<Raft> {
        let nodes = self.world.nodes.lock();
        let mut rafts = nodes.values().filter_map(|node| {
            let raft = &node.running.as_ref()?.raft;
            let leader = raft.metrics().borrow_watched().current_leader;
            (leader == Some(node.id)).then(|| raft.clone())
        });
        rafts.next()
    }

    /// Transfers leadership to a random node.
    fn transfer_leadership(&mut self, ids: &[NodeId]) {
        let to = self.any(ids);
        if let Some(raft) = self.leader().filter(|_| !self.relays.0.contains(&to)) {
            self.report.transfers += 1;
            tokio::spawn(async move {
                let _ = raft.trigger().transfer_leader(to).await;
            });
        }
    }

    /// Changes the voters; the other nodes become learners.
    fn set_voters(&mut self, mut voters: BTreeSet<NodeId>) {
        voters.retain(|id| !self.relays.0.contains(id));
        if let Some(raft) = self.leader() {
            self.report.memberships += 1;
            tokio::spawn(async move {
                let change = raft.change_membership(voters, true);
                let _ = tokio::time::timeout(Duration::from_secs(2), change).await;
            });
        }
    }
}
