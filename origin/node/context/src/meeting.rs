//! Where capabilities meet. One implements a trait, another calls it, and the node joins them.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use headwater_cluster::id::NodeId;
use headwater_config::json::Values;
use headwater_media::{SessionId, StreamName, WallTime};
use headwater_relay::wire::Load;
use headwater_sfu::Sfu;
use http::HeaderMap;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The SFU, while WebRTC is enabled. Keeping the result would delay the node's shutdown.
pub type CurrentSfu = Arc<dyn Fn() -> Option<Arc<Sfu>> + Send + Sync>;

/// A section that an origin lends to the relay that owns a stream, with its secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loan {
    pub section: String,
    pub id: String,
    pub values: Values,
}

/// A relay's configuration in force.
pub trait Borrower: Send + Sync {
    /// Puts these in force, in place of all earlier ones. May block.
    fn borrow_only(&self, loans: Vec<Loan>);
}

/// Names a receiver of events by its URL.
pub type ReceiverId = String;

/// An event that its source keeps, and offers again until each receiver has answered.
pub struct KeptEvent {
    /// The same in every attempt, from any node.
    pub id: String,
    pub name: &'static str,
    pub stream: StreamName,
    /// When it happened.
    pub time: WallTime,
    /// The member of the body that describes it, and its value.
    pub detail: (&'static str, Value),
}

/// The receiver does not have the event yet. The cause is in the log.
#[derive(Debug)]
pub struct Undelivered;

/// The operator's services that are told of events.
#[async_trait]
pub trait Events: Send + Sync {
    /// This node's receivers of an event about `stream`.
    fn receivers_of(&self, event: &str, stream: &StreamName) -> Vec<ReceiverId>;

    /// This node's receivers of an event, about any stream.
    fn all_receivers_of(&self, event: &str) -> BTreeSet<ReceiverId>;

    /// Sends an event to all its receivers, from memory.
    fn queue(&self, event: &KeptEvent);

    /// Makes one attempt to deliver an event to one receiver.
    async fn offer(&self, to: &str, event: &KeptEvent) -> Result<(), Undelivered>;
}

/// The recordings, for those that link to a part of them.
#[async_trait]
pub trait Clips: Send + Sync {
    /// For each span of a stream, the path of its clip, if some of it is recorded.
    async fn paths(
        &self,
        stream: &StreamName,
        spans: &[(WallTime, WallTime)],
    ) -> Vec<Option<String>>;
}

/// The cameras of a scene.
pub trait Scenes: Send + Sync {
    /// All angles of the scene that `stream` shows; empty if it is no angle.
    fn angles_of(&self, stream: &StreamName) -> Vec<StreamName>;
}

/// The node's place among the others.
pub trait RelayTree: Send + Sync {
    /// This node's planned parents in the tree of `stream` below `root`, best first.
    fn planned_parents(&self, stream: &StreamName, root: NodeId) -> Vec<u64>;

    /// This node's load in the last second, as it tells its children.
    fn load(&self) -> Load;

    /// When a child last subscribed to the stream here.
    fn subscribed_at(&self, stream: &StreamName) -> Option<WallTime>;
}

/// Watches the starts of WebRTC viewers.
pub trait StartObserver: Send + Sync {
    /// Whether `[limits] uplink_load` refuses further viewers.
    fn is_uplink_full(&self) -> bool;

    /// Whether `[limits] memory_load` does.
    fn lacks_memory(&self) -> bool {
        false
    }

    /// Begins a trace with the step `authorize`, if this start is one of those that are traced.
    fn trace(&self, stream: &StreamName, headers: &HeaderMap) -> Option<Box<dyn StartTrace>>;
}

/// A start that is being traced. Dropped early, it ends as failed.
pub trait StartTrace: Send {
    /// Ends the current step, and begins the next.
    fn step(&mut self, next: &'static str);

    fn fail(self: Box<Self>, why: String);

    /// Follows the session from its answer to its first frame, in the background.
    fn follow(self: Box<Self>, session: SessionId);
}
