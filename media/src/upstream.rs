//! The interface through which a node gets the streams that other nodes own.

use crate::flow::ReceiveStats;
use crate::{Broadcast, Epoch, StreamName, TrackWriter};

/// Why a stream cannot be pulled.
pub type UpstreamError = Box<dyn std::error::Error + Send + Sync>;

/// Keeps a stream pulled until it is dropped.
pub trait PullGuard: Send + Sync {
    /// The stream's current broadcast on this node. It has no tracks until they have arrived.
    fn broadcast(&self) -> Broadcast;
}

/// Pulls streams from other nodes. The defaults are those of a node without peers.
pub trait Upstream: Send + Sync + 'static {
    /// Pulls `stream` for one more viewer.
    ///
    /// # Errors
    /// The node pulls as many streams as it may.
    fn pull(&self, stream: &StreamName) -> Result<Box<dyn PullGuard>, UpstreamError> {
        Err(format!("there is no node to pull {stream} from").into())
    }

    /// Continues a broadcast that was published on this node with the frames of its new owner.
    ///
    /// # Errors
    /// As [`Self::pull`].
    fn attach(
        &self,
        broadcast: &Broadcast,
        _writers: Vec<TrackWriter>,
    ) -> Result<Box<dyn PullGuard>, UpstreamError> {
        self.pull(broadcast.name())
    }

    /// Stops pulling a stream, and returns its writers so that a local publisher can continue it.
    fn detach(&self, _stream: &StreamName) -> Option<(Broadcast, Vec<TrackWriter>)> {
        None
    }

    /// A pulled stream and its epoch.
    fn get(&self, _stream: &StreamName) -> Option<(Broadcast, Epoch)> {
        None
    }

    /// The parent, bytes and latency of a pulled stream.
    fn receive_stats(&self, _stream: &StreamName) -> Option<ReceiveStats> {
        None
    }
}

/// The upstream of a node without peers.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoUpstream;

impl Upstream for NoUpstream {}
