//! Answers other nodes' queries about a stream's progress here, and fences it for a new owner.

use std::sync::Arc;
use std::time::Duration;

use headwater_cluster::claim::Progress;
use headwater_cluster::control::holder::{Arrival, Holder};
use headwater_cluster::id::NodeId;
use headwater_live::streams::Streams;
use headwater_media::{Epoch, StreamName};
use parking_lot::RwLock;

/// Gives the cluster access to the node's streams, which are created after it. The streams also
/// hold the cluster, so [`Self::clear`] must break the cycle at shutdown: the data folder stays
/// locked while the cluster lives.
#[derive(Clone, Default)]
pub struct StreamsHolder {
    streams: Arc<RwLock<Option<Streams>>>,
}

impl StreamsHolder {
    /// Attaches the streams.
    pub fn set(&self, streams: Streams) {
        *self.streams.write() = Some(streams);
    }

    /// Detaches the streams.
    pub fn clear(&self) {
        *self.streams.write() = None;
    }

    fn get(&self) -> Option<Streams> {
        self.streams.read().clone()
    }
}

impl Holder for StreamsHolder {
    fn progress(&self, stream: &StreamName) -> Option<Progress> {
        self.get()?.progress(stream)
    }

    fn fence(&self, stream: &StreamName, epoch: Epoch) -> Option<Progress> {
        self.get()?.fence(stream, epoch)
    }

    fn arrival(&self, stream: &StreamName) -> Option<Arrival> {
        let coming = self.get()?.receive_stats(stream)?;
        let micros = |delay: Duration| u64::try_from(delay.as_micros()).unwrap_or(u64::MAX);
        Some(Arrival {
            parent: coming.parent.map(NodeId),
            bytes: coming.bytes,
            delay_micros: coming.delay.map(micros),
        })
    }

    fn silence(&self, stream: &StreamName) -> Option<Duration> {
        self.get()?.silence(stream)
    }
}
