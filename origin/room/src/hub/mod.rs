//! A node's rooms at work: takes clients' messages, passes them on, and feeds listeners.

mod batcher;
mod calls;
mod clients;
mod durable;
mod following;
mod handover;
mod listener;
mod upkeep;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell, Semaphore, watch};

use self::batcher::Batcher;
pub(crate) use self::calls::Call;
pub use self::clients::Client;
use self::clients::ClientLimits;
pub use self::listener::Listener;
use crate::Replica;
use crate::feed::Feed;
use crate::host::{Host, Post, Posted};
use crate::message::Refused;
use crate::rules::{Operation, Receipt};

/// Rooms with a feed on one node. Beyond it, the longest unused one without listeners is dropped.
const OPEN_ROOMS_MAX: usize = 1_000;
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

    /// Reports the entry that closed a lot.
    fn lot_closed(&self, room: &StreamName, entry: &str);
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
    /// Set once this node has what the earlier host had.
    taken_over: OnceCell<()>,
    /// Signals new messages.
    changes: watch::Sender<()>,
}

struct RoomState {
    feed: Feed,
    source: Source,
    /// The feed has caught up with its source once.
    is_ready: bool,
    /// The highest run that this node or one below it has seen. A host must stay above it.
    highest_run: u64,
    /// The parent that last failed to answer.
    failed_parent: Option<u64>,
    used_at: u64,
    /// Counted here, and not passed to the host yet.
    reactions: BTreeMap<String, u64>,
}

/// Carries posts to one host.
type Posts = Batcher<(StreamName, Post), Posted>;

/// A node's rooms.
pub struct Hub {
    node: Arc<dyn Node>,
    /// `None` on a relay.
    replica: Option<Arc<Replica>>,
    /// The replica has caught up since this node started.
    has_caught_up: AtomicBool,
    rooms: Mutex<HashMap<StreamName, Arc<OpenRoom>>>,
    /// Signals new messages in any room.
    changes: watch::Sender<()>,
    /// Signals that a room was opened.
    opened: Notify,
    operations: Batcher<Operation, Receipt>,
    /// By host.
    posts: Mutex<HashMap<u64, Posts>>,
    /// The parents that are being followed.
    followed: Mutex<HashSet<u64>>,
    limits: Mutex<ClientLimits>,
    listeners: AtomicUsize,
    filter_requests: Semaphore,
}

impl Hub {
    /// A hub for an origin, with its `replica`, or for a relay. Needs a tokio runtime, and [`Self::run`] to be polled.
    pub fn new(node: Arc<dyn Node>, replica: Option<Arc<Replica>>) -> Arc<Self> {
        let (through, is_origin) = (Arc::clone(&node), replica.is_some());
        Arc::new(Self {
            operations: Batcher::start(move |batch| {
                durable::commit(Arc::clone(&through), is_origin, batch)
            }),
            node,
            replica,
            has_caught_up: AtomicBool::new(false),
            rooms: Mutex::default(),
            changes: watch::Sender::default(),
            opened: Notify::new(),
            posts: Mutex::default(),
            followed: Mutex::default(),
            limits: Mutex::default(),
            listeners: AtomicUsize::new(0),
            filter_requests: Semaphore::new(FILTER_REQUESTS_MAX),
        })
    }

    /// Milliseconds since 1970.
    #[must_use]
    pub fn now(&self) -> u64 {
        self.node.now()
    }

    /// A room's host. An origin that has just started may wrongly take itself for it.
    fn host_of(&self, room: &StreamName) -> Option<u64> {
        self.node
            .host_of(room)
            .filter(|host| *host != self.node.id() || self.has_caught_up.load(Ordering::Relaxed))
    }

    /// Finds or opens a room, and marks it as used.
    fn open(&self, name: &StreamName) -> Result<Arc<OpenRoom>, Refused> {
        let now = self.now();
        let mut rooms = self.rooms.lock();
        if let Some(room) = rooms.get(name) {
            room.state.lock().used_at = now;
            return Ok(Arc::clone(room));
        }
        if rooms.len() >= OPEN_ROOMS_MAX {
            let unused = rooms.values().filter(|room| room.changes.receiver_count() == 0);
            let oldest =
                unused.min_by_key(|room| room.state.lock().used_at).map(|room| room.name.clone());
            let full = || {
                Refused::new(
                    "too-many",
                    format!("this node has listeners in {OPEN_ROOMS_MAX} rooms: use another"),
                )
            };
            rooms.remove(&oldest.ok_or_else(full)?);
        }
        let state = RoomState {
            feed: Feed::default(),
            source: Source::Unknown,
            is_ready: false,
            highest_run: 0,
            failed_parent: None,
            used_at: now,
            reactions: BTreeMap::new(),
        };
        let room = Arc::new(OpenRoom {
            name: name.clone(),
            state: Mutex::new(state),
            taken_over: OnceCell::new(),
            changes: watch::Sender::default(),
        });
        rooms.insert(name.clone(), Arc::clone(&room));
        self.opened.notify_one();
        Ok(room)
    }

    fn open_rooms(&self) -> Vec<Arc<OpenRoom>> {
        self.rooms.lock().values().cloned().collect()
    }

    /// Changes a room, and wakes its listeners and this node's children if they have something new.
    fn change<T>(&self, room: &OpenRoom, change: impl FnOnce(&mut RoomState) -> T) -> T {
        let mut state = room.state.lock();
        let before = (state.feed.newest, state.is_ready);
        let result = change(&mut state);
        let has_changed = before != (state.feed.newest, state.is_ready);
        drop(state);
        if has_changed {
            room.changes.send_replace(());
            self.changes.send_replace(());
        }
        result
    }
}

/// Awaits `work` for at most `limit`.
async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| Err("no answer in time".into()))
}
