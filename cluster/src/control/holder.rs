//! The trait through which the cluster queries a node's local streams.

use std::time::Duration;

use headwater_media::id::{Epoch, StreamName};
use serde::{Deserialize, Serialize};

use crate::claim::Progress;
use crate::id::NodeId;

/// How a node receives a stream, from another node or from its publisher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// The upstream node; `None` on the owner, and while searching for one.
    pub parent: Option<NodeId>,
    /// Payload bytes received.
    pub bytes: u64,
    /// Latency from a frame's capture to its arrival, in microseconds; `None` while the owner's
    /// clock offset is unknown.
    pub delay_micros: Option<u64>,
}

/// Access to a node's local streams. Called from the cluster's tasks, so it must not block.
pub trait Holder: Send + Sync + 'static {
    /// The stream's progress on this node; `None` if the node has none of it.
    fn progress(&self, stream: &StreamName) -> Option<Progress>;

    /// Called before another node takes over the stream from its owner in `epoch`. If this node is
    /// that owner, it ends the session, adds no further frame, and then reports its progress with
    /// `fenced` set. The next epoch starts from that report, so it must be final. Otherwise this
    /// behaves like `progress`.
    fn fence(&self, stream: &StreamName, epoch: Epoch) -> Option<Progress>;

    /// How this node receives the stream; `None` if it does not.
    fn arrival(&self, stream: &StreamName) -> Option<Arrival> {
        let _ = stream;
        None
    }

    /// How long the stream's local publisher has been idle; `None` if there is none.
    fn silence(&self, stream: &StreamName) -> Option<Duration> {
        let _ = stream;
        None
    }
}

/// A [`Holder`] without streams, for nodes that have none and for tests.
#[derive(Debug, Default, Clone, Copy)]
pub struct HoldsNothing;

impl Holder for HoldsNothing {
    fn progress(&self, _stream: &StreamName) -> Option<Progress> {
        None
    }

    fn fence(&self, _stream: &StreamName, _epoch: Epoch) -> Option<Progress> {
        None
    }
}
