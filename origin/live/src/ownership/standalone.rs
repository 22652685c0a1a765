//! Ownership without a cluster, kept in memory.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use headwater_media::handover::Grant;
use headwater_media::{DiscontinuitySeq, Epoch, GroupSeq, SessionId, StreamName};
use parking_lot::Mutex;

use super::{Ask, ClaimError, Granted, News, Ownership};

/// Grants streams to the publishers of one process. It never forgets a name, so it suits programs
/// and tests that choose the names themselves.
#[derive(Default)]
pub struct Standalone {
    streams: Mutex<HashMap<StreamName, Record>>,
}

#[derive(Clone, Copy)]
struct Record {
    grant: Grant,
    has_publisher: bool,
}

impl Standalone {
    /// A directory without streams.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Whether the last grant of `stream` is still in use; none if it was never granted.
    #[must_use]
    pub fn has_publisher(&self, stream: &StreamName) -> Option<bool> {
        self.streams.lock().get(stream).map(|record| record.has_publisher)
    }
}

#[async_trait]
impl Ownership for Standalone {
    async fn claim(&self, ask: Ask) -> Result<Granted, ClaimError> {
        let mut streams = self.streams.lock();
        let grant = match streams.get(&ask.stream) {
            Some(record) if record.has_publisher && !ask.takeover => {
                return Err(ClaimError::Busy { stream: ask.stream, node: "standalone".to_owned() });
            }
            Some(Record { grant, .. }) => Grant {
                epoch: grant.epoch.next(),
                discontinuity: grant.discontinuity.next(),
                ..*grant
            },
            None => Grant {
                epoch: Epoch(1),
                first_group: ask.floor,
                discontinuity: DiscontinuitySeq(0),
                // No other node can take over, so all numbers are reserved.
                reserved_to: GroupSeq(u64::MAX),
            },
        };
        streams.insert(ask.stream, Record { grant, has_publisher: true });
        Ok(grant.into())
    }

    fn is_elsewhere(&self, _: &StreamName) -> bool {
        false
    }

    fn publisher_elsewhere(&self, _: &StreamName) -> Option<SessionId> {
        None
    }

    fn is_over(&self, stream: &StreamName, epoch: Epoch) -> bool {
        self.streams.lock().get(stream).is_some_and(|record| record.grant.epoch > epoch)
    }

    fn tell(&self, news: News) {
        let (News::Paused(stop) | News::Released(stop)) = news else { return };
        if let Some(record) = self.streams.lock().get_mut(&stop.stream)
            && record.grant.epoch == stop.epoch
        {
            record.grant.first_group = stop.next_group;
            record.grant.discontinuity = stop.discontinuity;
            record.has_publisher = false;
        }
    }

    async fn told(&self) {}
}
