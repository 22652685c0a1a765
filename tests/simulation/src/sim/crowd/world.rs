//! Three origins and their relays, the network between them, and the log.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_cluster::command::{Answer, Claim, Command, Extension, NodeInfo, NodeState, Role};
use headwater_cluster::id::{Incarnation, NodeId, NodeName, Region, WallTime};
use headwater_cluster::simulated::FeedSource;
use headwater_media::id::{DiscontinuitySeq, Epoch, GroupSeq, SessionId, StreamName};
use tokio::time::{Instant, sleep};

use super::counts::{Counts, Kind};
use super::node::Machine;

pub(super) const ORIGINS: u64 = 3;
pub(super) const LEADER: u64 = 1;
/// From the origins to each region, one way. Paths between regions pass the first.
const DISTANCES_MS: [u64; 6] = [5, 15, 40, 60, 80, 140];
/// Between two origins, or two relays of a region.
const NEARBY: Duration = Duration::from_millis(1);
/// Until a majority has an entry on its disks.
const REPLICATION: Duration = Duration::from_millis(3);
/// Until the cluster knows that an origin is dead.
const DETECTION: Duration = Duration::from_secs(1);
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);
/// A stream with a keyframe each second extends its reservation after this many sweeps.
const EXTENSION_SWEEPS: usize = 32;
const INCARNATION: Incarnation = Incarnation(1);

pub(super) struct World {
    pub(super) directory: Arc<FeedSource>,
    machines: OnceLock<BTreeMap<u64, Arc<Machine>>>,
    began: Instant,
    /// The regions in use. A single one is not the origins', but next to it, as on one machine.
    regions: u64,
}

pub(super) fn is_origin(node: u64) -> bool {
    node <= ORIGINS
}

impl World {
    pub(super) async fn start(relays: u64, regions: u64) -> Arc<Self> {
        let (directory, machines) = Default::default();
        let world = Arc::new(Self { directory, machines, began: Instant::now(), regions });
        (1..=ORIGINS + relays).for_each(|id| drop(world.decide(&Command::PutNode(world.info(id)))));
        let machines = (1..=ORIGINS + relays).map(|id| (id, Machine::new(&world, id)));
        world.machines.get_or_init(|| machines.collect());
        world.machines().for_each(Machine::start);
        sleep(Duration::from_secs(2)).await;
        world
    }

    fn info(&self, id: u64) -> NodeInfo {
        NodeInfo {
            id: NodeId(id),
            name: NodeName::parse(&format!("node-{id}")).unwrap(),
            role: if is_origin(id) { Role::Origin } else { Role::Relay },
            region: Region::parse(&format!("region-{}", self.region(id))).unwrap(),
            address: String::new(),
            http: Vec::new(),
            capacity_mbps: 25_000,
            incarnation: INCARNATION,
        }
    }

    /// Three relays in a row share a region, and each follows another origin.
    pub(super) fn region(&self, node: u64) -> usize {
        match (is_origin(node), self.regions) {
            (true, _) => 0,
            (false, 1) => 1,
            (false, regions) => ((node - 1 - ORIGINS) / ORIGINS % regions) as usize,
        }
    }

    /// One way.
    pub(super) fn delay(&self, from: u64, to: u64) -> Duration {
        let distance = |node| if is_origin(node) { 0 } else { DISTANCES_MS[self.region(node)] };
        let is_nearby = is_origin(from) == is_origin(to) && self.region(from) == self.region(to);
        match is_nearby || self.regions == 1 {
            true => NEARBY,
            false => Duration::from_millis(distance(from) + distance(to)),
        }
    }

    pub(super) fn machine(&self, id: u64) -> &Arc<Machine> {
        &self.machines.get().unwrap()[&id]
    }

    pub(super) fn machines(&self) -> impl Iterator<Item = &Arc<Machine>> {
        self.machines.get().unwrap().values()
    }

    pub(super) fn relays(&self) -> Vec<Arc<Machine>> {
        self.machines().filter(|machine| !is_origin(machine.id)).cloned().collect()
    }

    pub(super) fn now(&self) -> u64 {
        1_800_000_000_000 + self.began.elapsed().as_millis() as u64
    }

    /// Each node's counts since the last time.
    pub(super) fn take_counts(&self) -> BTreeMap<u64, Counts> {
        self.machines().map(|it| (it.id, std::mem::take(&mut *it.counts.lock()))).collect()
    }

    pub(super) fn count(&self, (from, to): (u64, u64), kind: Kind, calls: u64, bytes: usize) {
        let add = |traffic: &mut super::counts::Traffic| {
            traffic.calls += calls;
            traffic.bytes += bytes as u64;
        };
        add(self.machine(to).counts.lock().answered.entry(kind).or_default());
        let mut caller = self.machine(from).counts.lock();
        add(caller.made.entry(kind).or_default());
        if is_origin(to) && kind != Kind::Feed {
            *caller.to_origins.entry(self.began.elapsed().as_secs()).or_default() += calls;
        }
    }

    /// Carries a call of `bytes`, and its answer. One to a dead node fails once that is noticed.
    pub(super) async fn call(
        &self,
        (from, to): (u64, u64),
        (kind, bytes): (Kind, usize),
        answer: impl Future<Output = Result<Vec<u8>, String>>,
    ) -> Result<Vec<u8>, String> {
        if from == to {
            return answer.await;
        }
        assert!(bytes < 1 << 20, "too large for the cluster's messages");
        sleep(self.delay(from, to)).await;
        self.count((from, to), kind, 1, bytes);
        let answer = tokio::select! {
            biased;
            died_at = self.machine(to).death() => {
                tokio::time::sleep_until(died_at + DETECTION).await;
                return Err("no answer from the cluster".into());
            }
            answer = answer => answer?,
        };
        assert!(answer.len() < 1 << 20, "too large for the cluster's messages");
        self.count((from, to), kind, 0, answer.len());
        sleep(self.delay(to, from)).await;
        Ok(answer)
    }

    /// Commits a batch of the rooms, which every running origin applies.
    pub(super) async fn commit(&self, from: u64, batch: Vec<u8>) -> Result<Vec<u8>, String> {
        let commit = async {
            let time = self.now();
            sleep(REPLICATION).await;
            self.directory.apply(None);
            let mut answer = Vec::new();
            for origin in (1..=ORIGINS).map(|id| self.machine(id)).filter(|it| it.is_running()) {
                answer = origin.replica.as_ref().unwrap().try_apply(time, &batch).unwrap();
                if origin.id != LEADER {
                    self.count((LEADER, origin.id), Kind::Log, 1, batch.len());
                }
            }
            Ok(answer)
        };
        self.call((from, LEADER), (Kind::Log, batch.len()), commit).await
    }

    fn decide(&self, command: &Command) -> Answer {
        let answer = self.directory.apply(Some(command)).unwrap();
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        answer
    }

    /// Publishes each stream at its owner, which keeps extending its reservation.
    pub(super) async fn publish(self: &Arc<Self>, streams: Vec<(StreamName, u64)>) {
        for (number, (stream, owner)) in streams.iter().enumerate() {
            self.decide(&Command::Claim(Claim {
                stream: stream.clone(),
                node: NodeId(*owner),
                incarnation: INCARNATION,
                session: SessionId::from_random((number as u128).to_be_bytes()),
                expects: Epoch(0),
                takeover: false,
                owner_answered: false,
                first_group: GroupSeq(0),
                discontinuity: DiscontinuitySeq(0),
                cut: Vec::new(),
                now: WallTime(self.now()),
            }));
            if number % 100 == 0 {
                sleep(NEARBY).await;
            }
        }
        tokio::spawn(Arc::clone(self).extend(streams));
        sleep(Duration::from_secs(1)).await;
    }

    /// Each owner's sweep extends all reservations that are due, in one command.
    async fn extend(self: Arc<Self>, streams: Vec<(StreamName, u64)>) {
        for sweep in 0..usize::MAX {
            sleep(SWEEP_INTERVAL).await;
            let extension = |(stream, _): &(StreamName, u64)| Extension {
                stream: stream.clone(),
                epoch: Epoch(1),
                reserved_to: GroupSeq(sweep as u64 + 100),
                discontinuity: DiscontinuitySeq(0),
            };
            for owner in (1..=ORIGINS).filter(|owner| self.machine(*owner).is_running()) {
                let owned = streams.iter().filter(|(_, at)| *at == owner);
                let due = owned.skip(sweep % EXTENSION_SWEEPS).step_by(EXTENSION_SWEEPS);
                let (node, streams) = (NodeId(owner), due.map(extension).collect::<Vec<_>>());
                if !streams.is_empty() {
                    self.decide(&Command::Extend { node, incarnation: INCARNATION, streams });
                }
            }
        }
    }

    /// Ends an origin other than the leader.
    pub(super) async fn kill(&self, origin: u64) {
        self.machine(origin).kill();
        sleep(DETECTION).await;
        let (id, state) = (NodeId(origin), NodeState::Down);
        self.decide(&Command::SetNodeState { id, incarnation: INCARNATION, state });
    }

    /// The origin that a node's calls go to.
    pub(super) fn origin_of(&self, node: u64) -> u64 {
        let first = (node - 1) % ORIGINS + 1;
        let is_given_up = self.machine(first).died_at().is_some_and(|at| at.elapsed() >= DETECTION);
        if is_given_up { 1 + node % 2 * (ORIGINS - 1) } else { first }
    }
}
