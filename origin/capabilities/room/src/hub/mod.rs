//! A node's rooms at work: takes clients' messages, passes them on, and feeds listeners.

mod batcher;
mod calls;
mod children;
mod clerk;
mod clients;
mod commit;
mod confidant;
mod durable;
mod earlier;
mod following;
mod handover;
mod holdings;
mod hosting;
mod listener;
mod queries;
mod reader;
mod repair;
mod reports;
mod shared_reads;
mod storage;
#[cfg(test)]
mod tests;
mod timekeeper;
mod upkeep;
mod visitor;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};

use self::batcher::Batcher;
pub(crate) use self::calls::Call;
use self::children::{Child, Mailbox};
pub(crate) use self::clerk::{Clerk, random_id};
pub use self::clients::Client;
use self::clients::ClientLimits;
pub(crate) use self::commit::Signed;
use self::commit::{Committer, Decided};
#[doc(hidden)]
pub use self::durable::Summary;
use self::following::Subscription;
use self::holdings::Checks;
#[doc(hidden)]
pub use self::holdings::STILL_CHECKING;
pub use self::listener::Listener;
use self::listener::ListenerCounts;
use self::queries::PublicAnswer;
pub(crate) use self::queries::{PAGE_LOTS_MAX, Query};
#[doc(hidden)]
pub use self::reader::{LogReader, Missing};
use self::shared_reads::SharedReads;
#[doc(hidden)]
pub use self::visitor::Vouched;
pub(crate) use self::visitor::{GUEST_PREFIX, Visitor};
use crate::Replica;
use crate::cursor::Position;
use crate::feed::Feed;
use crate::host::{Host, Post, Posted};
use crate::message::Refused;
use crate::rules::Operation;

/// Requests to the filter in flight.
const FILTER_REQUESTS_MAX: usize = 128;

/// `[rooms]`.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Listeners on this node.
    pub listeners_max: usize,
    /// Messages per second and subject, each for bids and votes, for text, and for reactions. 0: no limit.
    pub subject_rate: u32,
    /// Messages per second and client network. 0: no limit.
    pub address_rate: u32,
    /// The URL that is asked about each text.
    pub filter: Option<String>,
}

/// The limits of `[rooms]` that all clients share.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// Listeners with one subject. A quarter of [`Settings::listeners_max`] is never exceeded.
    pub subject_listeners: usize,
    /// The percentage of [`Settings::listeners_max`] that one client network may hold.
    pub address_share: usize,
    /// Entries that may wait for an origin's disk before it refuses bids.
    pub unwritten: u64,
    /// Rooms with a feed on this node. At the limit, those without listeners are dropped.
    pub open_rooms: usize,
    /// Bytes of recent messages in all rooms. At the limit, the largest histories are shortened.
    pub history_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            subject_listeners: 1_000,
            address_share: 25,
            unwritten: 50_000,
            open_rooms: 100_000,
            history_bytes: 256 << 20,
        }
    }
}

/// Two numbers that change whenever [`Node::host_of`] or [`Node::parents`] may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Placement {
    /// Changes with the nodes, and the trees between them.
    pub nodes: u64,
    /// Changes with the streams' owners.
    pub streams: u64,
}

/// What the hub needs of the node around it. Errors are messages without secrets.
#[async_trait]
pub trait Node: Send + Sync + 'static {
    /// This node's id.
    fn id(&self) -> u64;

    /// Milliseconds since 1970.
    fn now(&self) -> u64;

    /// The settings in force.
    fn settings(&self) -> Settings;

    /// Whether this node leads the cluster.
    fn is_leader(&self) -> bool;

    /// The origins that are not down.
    fn origins(&self) -> Vec<u64>;

    /// The origin that hosts a room.
    fn host_of(&self, room: &StreamName) -> Option<u64>;

    /// This node's parents in the tree below `host`, best first.
    fn parents(&self, room: &StreamName, host: u64) -> Vec<u64>;

    /// The capture time of the stream's newest frame on this node.
    fn live_edge(&self, room: &StreamName) -> Option<u64>;

    /// On an origin: commits a batch, and returns what [`Replica::apply`] answered.
    async fn commit(&self, batch: Vec<u8>) -> Result<Vec<u8>, String>;

    /// On an origin: waits until its replica has all that was committed.
    async fn catch_up(&self) -> Result<(), String>;

    /// Passes `call` to [`Hub::answer`] on `node`; without one, on the origin that feeds this relay.
    async fn call(&self, node: Option<u64>, call: Vec<u8>) -> Result<Vec<u8>, String>;

    /// Posts JSON, and returns the status and the body.
    async fn post(&self, url: &str, json: Vec<u8>) -> Result<(u16, Vec<u8>), String>;

    /// Reports the entry that closed a lot, once, where [`Self::offer_closing`] is not in use.
    fn lot_closed(&self, room: &StreamName, entry: &str);

    /// The limits in force.
    fn limits(&self) -> Limits {
        Limits::default()
    }

    /// All origins, also those that are down.
    fn members(&self) -> BTreeSet<u64> {
        self.origins().into_iter().collect()
    }

    /// The cluster's leader, if this node knows it.
    fn leader(&self) -> Option<u64> {
        self.is_leader().then(|| self.id())
    }

    /// What keeps this node from taking part in the cluster, for the other origins to show.
    fn fault(&self) -> Option<String> {
        None
    }

    /// `None` has every room's source checked ten times a second.
    #[doc(hidden)]
    fn placement(&self) -> Option<Placement> {
        None
    }

    /// On an origin: whether all origins run at least this version, and no older one can join. Until
    /// then rooms cannot be deleted, only elections extend lots, and closings are reported once.
    async fn all_origins_are_current(&self) -> bool {
        false
    }

    /// On an origin: 32 secret bytes that all origins have, from which the key for receipts comes.
    #[doc(hidden)]
    fn receipt_seed(&self) -> Option<Vec<u8>> {
        None
    }

    /// On an origin: checks the credentials that a relay's client has shown for a room.
    #[doc(hidden)]
    async fn vouch(&self, _room: &StreamName, _proof: &[u8]) -> Result<Vouched, String> {
        Ok(Vouched::default())
    }

    /// The ids of this origin's receivers of closings, which are the same on all origins.
    fn closing_receivers(&self) -> Option<BTreeSet<String>> {
        None
    }

    /// Sends the entry that closed a lot to one receiver, and returns whether that has answered.
    async fn offer_closing(&self, _receiver: &str, _room: &StreamName, _entry: &str) -> bool {
        false
    }
}

/// Where a room's messages come from.
enum Source {
    Unknown,
    Host(Box<Host>),
    Parent(u64),
}

/// A room with a feed on this node.
struct OpenRoom {
    name: StreamName,
    state: Mutex<RoomState>,
    /// Held while this node fetches what the earlier host had.
    takeover: tokio::sync::Mutex<()>,
    /// Signals new messages.
    changes: watch::Sender<()>,
}

struct RoomState {
    feed: Feed,
    source: Source,
    /// The host for which the source was chosen.
    host: Option<u64>,
    /// The feed has caught up with its source once.
    is_ready: bool,
    /// The highest run that this node or one below it has seen. A host must stay above it.
    highest_run: u64,
    /// The parent that last failed to answer.
    failed_parent: Option<u64>,
    used_at: u64,
    /// Another origin is taking the room over, so until then this one accepts no posts.
    yields_until: u64,
    /// Counted here, and not passed to the host yet.
    reactions: BTreeMap<String, u64>,
    /// The nodes that follow the room here, by session.
    children: HashMap<u64, Arc<Mailbox>>,
}

impl OpenRoom {
    /// Whether anybody waits for its messages.
    fn is_followed(&self) -> bool {
        self.changes.receiver_count() > 0 || !self.state.lock().children.is_empty()
    }
}

/// Carries posts to one host.
type Posts = Batcher<(StreamName, Post), Posted>;

/// A node's rooms. One that is quiet takes no work.
pub struct Hub {
    node: Arc<dyn Node>,
    /// `None` on a relay.
    committer: Option<Arc<Committer>>,
    rooms: Mutex<HashMap<StreamName, Arc<OpenRoom>>>,
    history_bytes: AtomicUsize,
    /// Signals new messages in any room.
    changes: watch::Sender<()>,
    /// Rooms whose source is to be chosen, or whose host has work left.
    unsettled: Mutex<HashSet<StreamName>>,
    /// Signals that one should be settled at once.
    upkeep: Notify,
    /// Rooms with reactions or upvotes that are not passed on yet.
    counting: Mutex<HashSet<StreamName>>,
    operations: Batcher<Operation, Decided>,
    /// Held for an operation that may be large, so that no batch has two.
    large_operations: tokio::sync::Mutex<()>,
    /// By room and query.
    public_reads: SharedReads<(StreamName, Vec<u8>), PublicAnswer>,
    /// By host.
    posts: Mutex<HashMap<u64, Posts>>,
    /// Asks for the newest message of rooms that this node takes over, by origin.
    handovers: Mutex<HashMap<u64, Batcher<StreamName, Position>>>,
    handover_fetches: Semaphore,
    /// By parent.
    subscriptions: Mutex<HashMap<u64, Subscription>>,
    /// By session.
    children: Mutex<HashMap<u64, Child>>,
    checks: Checks,
    limits: Mutex<ClientLimits>,
    listeners: Mutex<ListenerCounts>,
    filter_requests: Semaphore,
}

impl Hub {
    /// A hub for an origin, with its `replica`, or for a relay. Needs a tokio runtime, and [`Self::run`] to be polled.
    pub fn new(node: Arc<dyn Node>, replica: Option<Arc<Replica>>) -> Arc<Self> {
        let committer = replica.map(|replica| Arc::new(Committer::new(Arc::clone(&node), replica)));
        let (through, local) = (Arc::clone(&node), committer.clone());
        Arc::new(Self {
            operations: Batcher::start(move |batch| {
                commit::decide(Arc::clone(&through), local.clone(), batch)
            }),
            node,
            committer,
            rooms: Mutex::default(),
            history_bytes: AtomicUsize::new(0),
            changes: watch::Sender::default(),
            unsettled: Mutex::default(),
            upkeep: Notify::new(),
            counting: Mutex::default(),
            large_operations: tokio::sync::Mutex::default(),
            public_reads: SharedReads::default(),
            posts: Mutex::default(),
            handovers: Mutex::default(),
            handover_fetches: Semaphore::new(handover::FETCHES_MAX),
            subscriptions: Mutex::default(),
            children: Mutex::default(),
            checks: Checks::default(),
            limits: Mutex::default(),
            listeners: Mutex::default(),
            filter_requests: Semaphore::new(FILTER_REQUESTS_MAX),
        })
    }

    /// Runs the rooms until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        let origin = async {
            let Some(committer) = &self.committer else { return };
            let replica = &committer.replica;
            let with_quorum = async {
                committer.catch_up_once().await;
                replica.first_use().await;
                tokio::join!(
                    timekeeper::run(committer),
                    repair::run(committer),
                    reports::run(committer),
                    self.checks.run(replica),
                    self.forward_entries(replica),
                );
            };
            tokio::join!(with_quorum, storage::write(replica), storage::report_trouble(committer));
        };
        tokio::join!(Box::pin(origin), self.keep_rooms());
    }

    /// Milliseconds since 1970.
    #[must_use]
    pub fn now(&self) -> u64 {
        self.node.now()
    }

    fn committer(&self) -> Result<&Arc<Committer>, String> {
        self.committer.as_ref().ok_or_else(|| "this node is a relay".to_owned())
    }

    fn has_caught_up(&self) -> bool {
        self.committer.as_ref().is_some_and(|committer| committer.has_caught_up())
    }

    /// A room's host. An origin that has just started may wrongly take itself for it.
    fn host_of(&self, room: &StreamName) -> Option<u64> {
        self.node.host_of(room).filter(|host| *host != self.node.id() || self.has_caught_up())
    }

    fn find(&self, name: &StreamName) -> Option<Arc<OpenRoom>> {
        self.rooms.lock().get(name).cloned()
    }

    /// Finds or opens a room, and marks it as used.
    fn open(&self, name: &StreamName) -> Result<Arc<OpenRoom>, Refused> {
        let now = self.now();
        let mut rooms = self.rooms.lock();
        if let Some(room) = rooms.get(name) {
            room.state.lock().used_at = now;
            return Ok(Arc::clone(room));
        }
        let rooms_max = self.node.limits().open_rooms;
        if rooms.len() >= rooms_max && !self.drop_least_used(&mut rooms) {
            count_refusal("open_rooms");
            let detail = format!("a node has listeners in {rooms_max} rooms ([rooms] open_rooms)");
            return Err(Refused::new("too-many", detail));
        }
        let state = RoomState {
            feed: Feed::default(),
            source: Source::Unknown,
            host: None,
            is_ready: false,
            highest_run: 0,
            failed_parent: None,
            used_at: now,
            yields_until: 0,
            reactions: BTreeMap::new(),
            children: HashMap::new(),
        };
        let room = Arc::new(OpenRoom {
            name: name.clone(),
            state: Mutex::new(state),
            takeover: tokio::sync::Mutex::default(),
            changes: watch::Sender::default(),
        });
        rooms.insert(name.clone(), Arc::clone(&room));
        self.settle_now(name);
        Ok(room)
    }

    fn open_rooms(&self) -> Vec<Arc<OpenRoom>> {
        self.rooms.lock().values().cloned().collect()
    }

    /// Has the upkeep look at a room on its next round.
    fn settle_soon(&self, name: &StreamName) {
        self.unsettled.lock().insert(name.clone());
    }

    fn settle_now(&self, name: &StreamName) {
        self.settle_soon(name);
        self.upkeep.notify_one();
    }

    /// Changes a room, and wakes its listeners and this node's children if they have something new.
    fn change<T>(&self, room: &OpenRoom, change: impl FnOnce(&mut RoomState) -> T) -> T {
        let mut state = room.state.lock();
        let (before, bytes) = ((state.feed.newest, state.is_ready), state.feed.history_bytes());
        let result = change(&mut state);
        // Wrapping, so a shorter history subtracts.
        let growth = state.feed.history_bytes().wrapping_sub(bytes);
        self.history_bytes.fetch_add(growth, Ordering::Relaxed);
        if before != (state.feed.newest, state.is_ready) {
            state.children.values().for_each(|mailbox| mailbox.announce(&room.name));
            drop(state);
            room.changes.send_replace(());
            self.changes.send_replace(());
        }
        result
    }
}

fn count_refusal(limit: &'static str) {
    metrics::counter!("headwater_room_limited_total", "limit" => limit).increment(1);
}

/// Awaits `work` for at most `limit`.
async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| Err("no answer in time".into()))
}
