//! Hubs of several nodes in virtual time. Their cluster applies each batch to all replicas at once.

mod chat;
mod closings;
mod counted_polls;
mod crowds;
mod filter;
mod logs;
mod outages;
mod released;
mod sale_day;
mod sales;
mod series;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use headwater_access::RoomRights;
use headwater_media::StreamName;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::{Call, Client, Hub, Limits, Listener, Node, Placement, Settings, Vouched};
use crate::outline::event_of;
use crate::rules::{Action, LotTerms, Operation};
use crate::testing::MemoryDisk;
use crate::{Replica, file_of};

const RELAY: u64 = 100;
const ROOM: &str = "sale";
/// As the older releases say it.
const NOT_UNDERSTOOD: &str = "this node does not understand the call";

struct Process {
    hub: Arc<Hub>,
    replica: Option<Arc<Replica>>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    running: BTreeMap<u64, Process>,
    disks: BTreeMap<u64, MemoryDisk>,
    limits: Limits,
    /// Batches are stamped and kept here, with no answer.
    uncommitted: Option<Vec<(u64, Vec<u8>)>>,
    /// Added to the time that a commit takes, in seconds.
    commit_delay: f64,
    /// Added to the time that a call takes, in seconds.
    call_delay: f64,
    /// Nodes that know only the calls from before those for crowds.
    without_crowds: BTreeSet<u64>,
    /// Nodes that know only the calls of the released version.
    older: BTreeSet<u64>,
    /// The origins know sales, but only by the first rules.
    has_first_rules_only: bool,
    /// What the webhook was told of bidders who were outbid.
    outbid: Vec<Value>,
    /// Nodes that are up and do not answer.
    silent: BTreeSet<u64>,
    /// Replaces the first origin as every room's host.
    host: Option<u64>,
    /// By origin.
    receivers: BTreeMap<u64, BTreeSet<String>>,
    receivers_down: BTreeSet<String>,
    /// Receiver and lot.
    received: Vec<(String, String)>,
    /// The word filter's status and body, if there is a filter. It fails at 0, and hangs at 1.
    filter: Option<(u16, &'static str)>,
    /// How often the filter was asked.
    filtered: usize,
    /// No token can be checked.
    access_is_down: bool,
    /// The names of the events that receivers have taken.
    events: Vec<&'static str>,
    calls: usize,
    /// How often a room's host was looked up.
    lookups: usize,
}

#[derive(Clone)]
struct World {
    shared: Arc<Mutex<Shared>>,
    began: Instant,
    /// How far all clocks have been set back, in milliseconds.
    set_back: Arc<AtomicU64>,
}

fn name(room: &str) -> StreamName {
    StreamName::parse(room).unwrap()
}

fn client(room: &str, subject: &str) -> Client {
    let (room, subject) = (name(room), Some(subject.to_owned()));
    Client { room, subject, rights: RoomRights::PARTICIPANT, address: None }
}

async fn pass(seconds: f64) {
    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
}

/// The messages of this kind that have arrived.
fn arrived(listener: &mut Listener, kind: &str) -> Vec<Value> {
    let texts = std::iter::from_fn(|| listener.next().now_or_never()).flatten();
    let messages = texts.map(|(_, text)| serde_json::from_str::<Value>(&text).unwrap());
    messages.filter(|message| message["kind"] == kind).collect()
}

/// Runs `work` for each number, spread evenly over `seconds`.
async fn spread<T>(count: u32, seconds: f64, work: impl AsyncFn(u32) -> T) -> Vec<T> {
    let work = &work;
    let one = |number| async move {
        pass(seconds * f64::from(number) / f64::from(count)).await;
        work(number).await
    };
    join_all((0..count).map(one)).await
}

impl World {
    async fn start(origins: u64) -> Self {
        let world =
            Self { shared: Arc::default(), began: Instant::now(), set_back: Arc::default() };
        (1..=origins).for_each(|id| world.launch(id, &[]));
        pass(0.2).await;
        world
    }

    /// Starts a node from a snapshot, on the disk that it had before.
    fn launch(&self, id: u64, snapshot: &[u8]) {
        self.kill(id);
        let replica = (id < RELAY).then(|| {
            let disk = self.disk(id).restart();
            self.shared.lock().disks.insert(id, disk.clone());
            let replica = Replica::on(Box::new(disk));
            replica.restore(snapshot).unwrap();
            Arc::new(replica)
        });
        let hub = Hub::new(Arc::new(TestNode { world: self.clone(), id }), replica.clone());
        let task = tokio::spawn(Arc::clone(&hub).run());
        self.shared.lock().running.insert(id, Process { hub, replica, task });
    }

    /// Restarts an origin right after a snapshot and a loss of power.
    fn restart(&self, id: u64) {
        let snapshot = self.replica(id).snapshot();
        self.disk(id).lose_power(true);
        self.launch(id, &snapshot);
    }

    /// Starts an origin with the snapshot of another.
    fn join(&self, id: u64, from: u64) {
        self.launch(id, &self.replica(from).snapshot());
    }

    fn kill(&self, id: u64) {
        let process = self.shared.lock().running.remove(&id);
        process.into_iter().for_each(|process| process.task.abort());
    }

    fn hub(&self, id: u64) -> Arc<Hub> {
        Arc::clone(&self.shared.lock().running[&id].hub)
    }

    fn replica(&self, id: u64) -> Arc<Replica> {
        self.shared.lock().running[&id].replica.clone().unwrap()
    }

    fn disk(&self, id: u64) -> MemoryDisk {
        self.shared.lock().disks.entry(id).or_default().clone()
    }

    fn now(&self) -> u64 {
        1_800_000_000_000 + self.began.elapsed().as_millis() as u64
            - self.set_back.load(Ordering::Relaxed)
    }

    fn apply(&self, time: u64, batch: &[u8]) -> Vec<u8> {
        let replicas: Vec<_> =
            self.shared.lock().running.values().filter_map(|it| it.replica.clone()).collect();
        replicas.iter().fold(Vec::new(), |_, replica| replica.try_apply(time, batch).unwrap())
    }

    /// Lets no batch through for a while. Those that were stamped meanwhile are committed afterwards.
    async fn lose_quorum(&self, seconds: f64) {
        self.shared.lock().uncommitted = Some(Vec::new());
        pass(seconds).await;
        let batches = self.shared.lock().uncommitted.take().unwrap();
        batches.iter().for_each(|(time, batch)| drop(self.apply(*time, batch)));
    }

    fn any_hub(&self) -> Arc<Hub> {
        Arc::clone(&self.shared.lock().running.values().next().unwrap().hub)
    }

    async fn perform(&self, room: &str, action: Action) {
        self.any_hub().perform(&name(room), "", action).await.unwrap().outcome.unwrap();
    }

    async fn open_lot(&self, room: &str, lot: &str) {
        self.perform(room, Action::PutLot { lot: lot.into(), terms: LotTerms::default() }).await;
    }

    async fn close_lot(&self, room: &str, lot: &str) {
        self.perform(room, Action::CloseLot { lot: lot.into() }).await;
    }

    /// Bids on lot 1.
    async fn bid(&self, node: u64, room: &str, amount: u64) -> Value {
        let bid = json!({ "kind": "bid", "id": amount, "lot": "1", "amount": amount });
        self.hub(node).handle(&client(room, "ann"), &bid.to_string(), None).await
    }

    /// Opens lot 1 and has `bids` accepted. Returns the log, once there was time to write it.
    async fn sell(&self, room: &str, bids: u64) -> Vec<u8> {
        self.open_lot(room, "1").await;
        for amount in 1..=bids {
            assert_eq!(self.bid(1, room, amount).await["accepted"], true);
        }
        pass(0.5).await;
        self.export(1, room).await.unwrap()
    }

    async fn send(&self, node: u64, subject: impl ToString, message: Value) -> Value {
        self.hub(node).handle(&client(ROOM, &subject.to_string()), &message.to_string(), None).await
    }

    async fn export(&self, node: u64, room: &str) -> Result<Vec<u8>, String> {
        let reader = self.hub(node).export_log(&name(room)).await;
        let mut reader = reader.map_err(|failure| failure.to_string())?;
        let mut log = Vec::new();
        while let Some(entries) = reader.next().await.map_err(|error| error.to_string())? {
            log.extend(entries);
        }
        Ok(log)
    }

    /// What a room's file would hold after a loss of power.
    fn file(&self, node: u64, room: &str) -> Vec<u8> {
        self.disk(node).durable(&file_of(room))
    }

    async fn lot(&self, room: &str) -> Value {
        self.any_hub().describe(&name(room)).await.unwrap().0["lots"][0].clone()
    }
}

struct TestNode {
    world: World,
    id: u64,
}

#[async_trait]
impl Node for TestNode {
    fn id(&self) -> u64 {
        self.id
    }

    fn now(&self) -> u64 {
        self.world.now()
    }

    fn settings(&self) -> Settings {
        let filter = self.world.shared.lock().filter.map(|_| "http://filter.example".to_owned());
        Settings { listeners_max: 20_000, filter, ..Settings::default() }
    }

    fn is_leader(&self) -> bool {
        self.leader() == Some(self.id)
    }

    fn origins(&self) -> Vec<u64> {
        self.world.shared.lock().running.keys().copied().filter(|id| *id < RELAY).collect()
    }

    fn host_of(&self, _: &StreamName) -> Option<u64> {
        let first = self.leader();
        let mut shared = self.world.shared.lock();
        shared.lookups += 1;
        shared.host.or(first)
    }

    /// Relays form a chain.
    fn parents(&self, _: &StreamName, host: u64) -> Vec<u64> {
        vec![if self.id > RELAY { self.id - 1 } else { host }]
    }

    fn live_edge(&self, _: &StreamName) -> Option<u64> {
        None
    }

    async fn commit(&self, batch: Vec<u8>) -> Result<Vec<u8>, String> {
        let time = self.now();
        let is_stuck = {
            let mut shared = self.world.shared.lock();
            shared.uncommitted.as_mut().map(|batches| batches.push((time, batch.clone()))).is_some()
        };
        if is_stuck {
            pass(2.0).await;
            return Err("no quorum".into());
        }
        let delay = self.world.shared.lock().commit_delay;
        pass(0.002 + delay).await;
        Ok(self.world.apply(time, &batch))
    }

    async fn catch_up(&self) -> Result<(), String> {
        self.world.shared.lock().uncommitted.is_none().then_some(()).ok_or("no quorum".into())
    }

    async fn call(&self, node: Option<u64>, call: Vec<u8>) -> Result<Vec<u8>, String> {
        let delay = self.world.shared.lock().call_delay;
        pass(0.001 + delay).await;
        let node = node.or(self.leader()).ok_or("no origin")?;
        let (hub, is_older) = {
            let mut shared = self.world.shared.lock();
            shared.calls += 1;
            let process = shared.running.get(&node).filter(|_| !shared.silent.contains(&node));
            (Arc::clone(&process.ok_or("no answer")?.hub), shared.older.contains(&node))
        };
        let last_released = postcard::to_vec(&Call::Introduction(name("a"))).unwrap()[0];
        let is_too_new = self.world.shared.lock().has_first_rules_only
            && matches!(postcard::from_bytes(&call), Ok(Call::Decide(batch))
                if batch.iter().any(Operation::needs_newest_rules));
        let is_for_crowds = call[0] > postcard::to_vec(&Call::Keys).unwrap()[0];
        let lacks_it = is_for_crowds && self.world.shared.lock().without_crowds.contains(&node);
        if is_older && call[0] > last_released || is_too_new || lacks_it {
            return Ok(postcard::to_vec(&Err::<(), _>(NOT_UNDERSTOOD)).unwrap());
        }
        let answer = hub.answer(&call).await;
        assert!(call.len().max(answer.len()) < 1 << 20, "too large for the cluster's messages");
        Ok(answer)
    }

    async fn post(&self, _: &str, _: Vec<u8>) -> Result<(u16, Vec<u8>), String> {
        self.world.shared.lock().filtered += 1;
        let answer = self.world.shared.lock().filter;
        match answer.unwrap() {
            (0, cause) => Err(cause.into()),
            (1, _) => std::future::pending().await,
            (status, body) => Ok((status, body.into())),
        }
    }

    fn lot_closed(&self, _: &StreamName, entry: &str) {
        self.world.shared.lock().received.push(("once".into(), lot_in(entry)));
    }

    fn limits(&self) -> Limits {
        self.world.shared.lock().limits.clone()
    }

    fn members(&self) -> BTreeSet<u64> {
        self.world.shared.lock().disks.keys().copied().collect()
    }

    fn nodes(&self) -> Vec<u64> {
        self.world.shared.lock().running.keys().copied().collect()
    }

    fn leader(&self) -> Option<u64> {
        self.origins().first().copied()
    }

    fn placement(&self) -> Option<Placement> {
        let shared = self.world.shared.lock();
        let nodes = shared.running.keys().fold(0, |hash, id| hash * 131 + id);
        Some(Placement { nodes, streams: shared.host.unwrap_or(0) })
    }

    async fn all_origins_are_current(&self) -> bool {
        self.world.shared.lock().older.is_empty()
    }

    async fn require_newest_rules(&self) -> bool {
        let shared = self.world.shared.lock();
        shared.older.is_empty() && !shared.has_first_rules_only
    }

    fn bidder_outbid(&self, _: &StreamName, detail: &dyn Fn() -> Value) {
        self.world.shared.lock().outbid.push(detail());
    }

    fn receipt_seed(&self) -> Option<Vec<u8>> {
        Some(vec![7; 32])
    }

    /// A proof is a paddle and perhaps an account, or `clerk`.
    async fn vouch(&self, _: &StreamName, proof: &[u8]) -> Result<Vouched, String> {
        if self.world.shared.lock().access_is_down {
            return Err("the access webhook does not answer".into());
        }
        let mut words = str::from_utf8(proof).unwrap().split(' ').map(str::to_owned);
        Ok(Vouched { paddle: words.next(), subject: words.next(), is_clerk: proof == b"clerk" })
    }

    fn closing_receivers(&self) -> Option<BTreeSet<String>> {
        Some(self.world.shared.lock().receivers.get(&self.id).cloned().unwrap_or_default())
    }

    async fn offer_closing(&self, receiver: &str, _: &StreamName, entry: &str) -> bool {
        let mut shared = self.world.shared.lock();
        let is_up = !shared.receivers_down.contains(receiver);
        shared.received.extend(is_up.then(|| (receiver.to_owned(), lot_in(entry))));
        shared.events.extend(event_of(&serde_json::from_str(entry).unwrap()).filter(|_| is_up));
        is_up
    }
}

fn lot_in(entry: &str) -> String {
    serde_json::from_str::<Value>(entry).unwrap()["lot"].as_str().unwrap().to_owned()
}
