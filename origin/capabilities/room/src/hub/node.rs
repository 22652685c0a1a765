//! What the hub needs of the node around it. It knows no Raft and no HTTP.

use std::collections::BTreeSet;

use async_trait::async_trait;
use headwater_media::StreamName;

use crate::message::Denial;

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
    /// Chat messages and questions a second in one room, in the whole cluster. 0: no limit.
    pub chat_rate: u32,
    /// Size of all sales' catalogues, beyond which no further one is taken.
    pub catalogue_bytes: usize,
}

impl Limits {
    /// Refuses a further catalogue once those of all sales, of `bytes` together, have reached the limit.
    pub(crate) fn admit_catalogue(&self, bytes: usize) -> Result<(), Denial> {
        if bytes >= self.catalogue_bytes {
            return Err(Denial::CataloguesFull(self.catalogue_bytes));
        }
        Ok(())
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            subject_listeners: 1_000,
            address_share: 25,
            unwritten: 50_000,
            open_rooms: 100_000,
            history_bytes: 256 << 20,
            chat_rate: 50,
            catalogue_bytes: 2_048 << 20,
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

/// Whom an origin takes a relay's client for.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Vouched {
    pub(crate) paddle: Option<String>,
    /// As in an [`Identity`](headwater_sale::Identity).
    pub(crate) subject: Option<String>,
    pub(crate) is_clerk: bool,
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

    /// On an origin: commits a batch, and returns what [`Replica::apply`](crate::Replica::apply) answered.
    async fn commit(&self, batch: Vec<u8>) -> Result<Vec<u8>, String>;

    /// On an origin: waits until its replica has all that was committed.
    async fn catch_up(&self) -> Result<(), String>;

    /// Passes `call` to [`Hub::answer`](super::Hub::answer) on `node`; without one, on the origin that feeds this relay.
    async fn call(&self, node: Option<u64>, call: Vec<u8>) -> Result<Vec<u8>, String>;

    /// Posts JSON, and returns the status and the body.
    async fn post(&self, url: &str, json: Vec<u8>) -> Result<(u16, Vec<u8>), String>;

    /// Reports the entry that closed a lot, once, where [`Self::offer_closing`] is not in use.
    fn lot_closed(&self, room: &StreamName, entry: &str);

    /// Reports, once, that a bidder was outbid. `detail` is called only if a receiver wants it.
    #[doc(hidden)]
    fn bidder_outbid(&self, _room: &StreamName, _detail: &dyn Fn() -> serde_json::Value) {}

    /// The limits in force.
    fn limits(&self) -> Limits {
        Limits::default()
    }

    /// All origins, also those that are down.
    fn members(&self) -> BTreeSet<u64> {
        self.origins().into_iter().collect()
    }

    /// The origins and relays that are not down.
    fn nodes(&self) -> Vec<u64> {
        self.origins()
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

    /// Changes when the cluster is restored from a backup, and so goes back in its rooms' logs.
    #[doc(hidden)]
    fn generation(&self) -> u64 {
        0
    }

    /// On an origin: whether all origins run at least this version, and no older one can join. Until
    /// then rooms cannot be deleted, only elections extend lots, and closings are reported once.
    async fn all_origins_are_current(&self) -> bool {
        false
    }

    /// On an origin: like [`Self::all_origins_are_current`], for the version that brought the second
    /// rules of a sale. Once it is true, the origins cannot go back to an earlier one.
    #[doc(hidden)]
    async fn require_newest_rules(&self) -> bool {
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

/// The origins that are not down, without this node.
pub(super) fn other_origins(node: &dyn Node) -> Vec<u64> {
    let mut origins = node.origins();
    origins.retain(|origin| *origin != node.id());
    origins
}
