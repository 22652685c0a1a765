//! WHIP and WHEP session resources. The node's list of all sessions is `headwater_live::sessions`.

use std::sync::Arc;

use dashmap::DashMap;
use headwater_media::{SessionId, StreamName};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use super::layers::LayerSelector;
use crate::http::{Problem, errors};

/// The open WHIP and WHEP sessions. Bounded by `[limits] sessions`, since each is also in the
/// node's session list.
pub struct WebRtcSessions {
    open: DashMap<SessionId, Entry>,
    /// Slots for players waiting for their stream to start. They have no session yet.
    waiting: Semaphore,
    waiting_max: usize,
}

struct Entry {
    stream: StreamName,
    protocol: &'static str,
    /// Set for viewers that receive video.
    selector: Option<Arc<LayerSelector>>,
    /// Cancelled when the session ends, or replaces or deletes its event feed.
    feed: CancellationToken,
    /// The feed was deleted and no new one has been requested.
    feed_deleted: bool,
}

impl WebRtcSessions {
    /// `waiting` is the maximum number of players waiting for a stream to start.
    #[must_use]
    pub fn new(waiting: usize) -> Self {
        let slots = Semaphore::new(waiting.min(Semaphore::MAX_PERMITS));
        Self { open: DashMap::new(), waiting: slots, waiting_max: waiting }
    }

    /// Acquires a waiting slot, released on drop.
    pub(super) fn wait(&self) -> Result<SemaphorePermit<'_>, Problem> {
        self.waiting.try_acquire().map_err(|_| {
            metrics::counter!("headwater_webrtc_refused_total", "limit" => "waiting").increment(1);
            let detail = format!(
                "{} players are already waiting for a stream ([limits] whep_waiting)",
                self.waiting_max
            );
            errors::limit_reached(detail, 2)
        })
    }

    pub(super) fn insert(
        &self,
        id: SessionId,
        stream: StreamName,
        protocol: &'static str,
        selector: Option<Arc<LayerSelector>>,
    ) {
        let feed = CancellationToken::new();
        let entry = Entry { stream, protocol, selector, feed, feed_deleted: false };
        self.open.insert(id, entry);
    }

    pub(super) fn remove(&self, id: SessionId) {
        if let Some((_, entry)) = self.open.remove(&id) {
            entry.feed.cancel();
        }
    }

    /// Whether the session belongs to this stream and protocol.
    pub(super) fn is(&self, id: SessionId, stream: &StreamName, protocol: &'static str) -> bool {
        self.open
            .get(&id)
            .is_some_and(|entry| entry.stream == *stream && entry.protocol == protocol)
    }

    pub(super) fn selector(&self, id: SessionId) -> Option<Arc<LayerSelector>> {
        self.open.get(&id)?.selector.clone()
    }

    /// Allows event feeds again after a delete. False for an unknown session.
    pub(super) fn allow_feed(&self, id: SessionId) -> bool {
        self.open.get_mut(&id).map(|mut entry| entry.feed_deleted = false).is_some()
    }

    /// Ends the session's event feed. False if there is none.
    pub(super) fn delete_feed(&self, id: SessionId) -> bool {
        let Some(mut entry) = self.open.get_mut(&id).filter(|entry| !entry.feed_deleted) else {
            return false;
        };
        entry.feed_deleted = true;
        entry.feed.cancel();
        true
    }

    /// Starts an event feed, replacing the previous one, and returns its cancellation token. `None`
    /// if the feed was deleted.
    pub(super) fn feed(&self, id: SessionId) -> Option<CancellationToken> {
        let mut entry = self.open.get_mut(&id).filter(|entry| !entry.feed_deleted)?;
        let feed = CancellationToken::new();
        std::mem::replace(&mut entry.feed, feed.clone()).cancel();
        Some(feed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_has_one_feed_of_events_which_ends_with_it() {
        let sessions = WebRtcSessions::new(1);
        let id = SessionId::from_random([1; 16]);
        assert!(sessions.feed(id).is_none());
        sessions.insert(id, StreamName::parse("a").unwrap(), "whep", None);
        let first = sessions.feed(id).unwrap();
        assert!(!first.is_cancelled());
        let second = sessions.feed(id).unwrap();
        assert!(first.is_cancelled() && !second.is_cancelled());
        assert!(sessions.delete_feed(id) && second.is_cancelled());
        assert!(!sessions.delete_feed(id) && sessions.feed(id).is_none());
        assert!(sessions.allow_feed(id));
        let third = sessions.feed(id).unwrap();
        sessions.remove(id);
        assert!(third.is_cancelled() && !sessions.allow_feed(id));
    }
}
