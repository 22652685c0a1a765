//! Ownership without a cluster, kept in memory.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use headwater_media::handover::Grant;
use headwater_media::{DiscontinuitySeq, Epoch, GroupSeq, SessionId, StreamName};
use parking_lot::Mutex;

use super::{ClaimError, Granted, OwnerUpdate, Ownership, PublishRequest};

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
    async fn claim(&self, request: PublishRequest) -> Result<Granted, ClaimError> {
        let mut streams = self.streams.lock();
        let grant = match streams.get(&request.stream) {
            Some(record) if record.has_publisher && !request.takeover => {
                return Err(ClaimError::Busy {
                    stream: request.stream,
                    node: "standalone".to_owned(),
                });
            }
            Some(Record { grant, .. }) => Grant {
                epoch: grant.epoch.next(),
                discontinuity: grant.discontinuity.next(),
                ..*grant
            },
            None => Grant {
                epoch: Epoch(1),
                first_group: request.floor,
                discontinuity: DiscontinuitySeq(0),
                // No other node can take over, so all numbers are reserved.
                reserved_to: GroupSeq(u64::MAX),
            },
        };
        streams.insert(request.stream, Record { grant, has_publisher: true });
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

    fn tell(&self, update: OwnerUpdate) {
        let (OwnerUpdate::Paused(stop) | OwnerUpdate::Released(stop)) = update else { return };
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
