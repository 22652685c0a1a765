//! WHIP and WHEP session resources. The node's list of all sessions is `headwater_live::sessions`.

use headwater_http::Problem;
use headwater_http::errors;
use std::net::IpAddr;
use std::sync::Arc;

use dashmap::DashMap;
use headwater_live::share::{ClientShare, ClientSlot, ClientSlots};
use headwater_media::{SessionId, StreamName};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use crate::forward::Feed;
use crate::layers::LayerSelector;

/// The open WHIP and WHEP sessions. Bounded by `[limits] sessions`, since each is also in the
/// node's session list. Clones share state.
#[derive(Clone)]
pub struct WebRtcSessions {
    open: Arc<DashMap<SessionId, Entry>>,
    /// Slots for players waiting for their stream to start. They have no session yet.
    waiting: Arc<Semaphore>,
    waiting_max: usize,
    waiting_by_client: Arc<ClientSlots>,
}

/// A waiting player's slot, released on drop.
pub(crate) struct WaitingSlot<'a> {
    _of_all: SemaphorePermit<'a>,
    _of_client: ClientSlot,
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
    /// The newest feed that was opened through another node, with its number.
    forwarded: Option<(u64, Arc<Mutex<Feed>>)>,
}

impl WebRtcSessions {
    /// `waiting` is the maximum number of players waiting for a stream to start.
    #[must_use]
    pub fn new(waiting: usize) -> Self {
        let slots = Arc::new(Semaphore::new(waiting.min(Semaphore::MAX_PERMITS)));
        let waiting_by_client = Arc::new(ClientSlots::new("whep_waiting", waiting));
        Self { open: Arc::default(), waiting: slots, waiting_max: waiting, waiting_by_client }
    }

    /// Acquires a waiting slot for a player at `client`.
    pub(crate) fn wait(
        &self,
        client: IpAddr,
        share: &ClientShare,
    ) -> Result<WaitingSlot<'_>, Problem> {
        let refusal = |detail: String| {
            metrics::counter!("headwater_webrtc_refused_total", "limit" => "waiting").increment(1);
            errors::limit_reached(detail, 2)
        };
        let of_all = self.waiting.try_acquire().map_err(|_| {
            let count = self.waiting_max;
            refusal(format!(
                "{count} players are already waiting for a stream ([limits] whep_waiting)"
            ))
        })?;
        let of_client = self.waiting_by_client.take(client, share).ok_or_else(|| {
            let detail = "too many players at this address are waiting for a stream ([limits] \
                          client_connection_share of whep_waiting)";
            refusal(detail.into())
        })?;
        Ok(WaitingSlot { _of_all: of_all, _of_client: of_client })
    }

    pub(crate) fn insert(
        &self,
        id: SessionId,
        stream: StreamName,
        protocol: &'static str,
        selector: Option<Arc<LayerSelector>>,
    ) {
        let feed = CancellationToken::new();
        let entry =
            Entry { stream, protocol, selector, feed, feed_deleted: false, forwarded: None };
        self.open.insert(id, entry);
    }

    pub(crate) fn remove(&self, id: SessionId) {
        if let Some((_, entry)) = self.open.remove(&id) {
            entry.feed.cancel();
        }
    }

    /// Whether the session belongs to this stream and protocol.
    pub(crate) fn is(&self, id: SessionId, stream: &StreamName, protocol: &'static str) -> bool {
        self.open
            .get(&id)
            .is_some_and(|entry| entry.stream == *stream && entry.protocol == protocol)
    }

    pub(crate) fn selector(&self, id: SessionId) -> Option<Arc<LayerSelector>> {
        self.open.get(&id)?.selector.clone()
    }

    /// Allows event feeds again after a delete. False for an unknown session.
    pub(crate) fn allow_feed(&self, id: SessionId) -> bool {
        self.open.get_mut(&id).map(|mut entry| entry.feed_deleted = false).is_some()
    }

    /// Ends the session's event feed. False if there is none.
    pub(crate) fn delete_feed(&self, id: SessionId) -> bool {
        let Some(mut entry) = self.open.get_mut(&id).filter(|entry| !entry.feed_deleted) else {
            return false;
        };
        entry.feed_deleted = true;
        entry.feed.cancel();
        true
    }

    /// Starts an event feed, replacing the previous one, and returns its cancellation token. `None`
    /// if the feed was deleted.
    pub(crate) fn feed(&self, id: SessionId) -> Option<CancellationToken> {
        let mut entry = self.open.get_mut(&id).filter(|entry| !entry.feed_deleted)?;
        let feed = CancellationToken::new();
        std::mem::replace(&mut entry.feed, feed.clone()).cancel();
        Some(feed)
    }

    /// Keeps a feed for another node to poll, and returns its number.
    pub(crate) fn keep_forwarded_feed(&self, id: SessionId, feed: Feed) -> Option<u64> {
        let mut entry = self.open.get_mut(&id)?;
        let number = entry.forwarded.as_ref().map_or(0, |(previous, _)| previous + 1);
        entry.forwarded = Some((number, Arc::new(Mutex::new(feed))));
        Some(number)
    }

    pub(crate) fn forwarded_feed(&self, id: SessionId, number: u64) -> Option<Arc<Mutex<Feed>>> {
        let (newest, feed) = self.open.get(&id)?.forwarded.clone()?;
        (newest == number).then_some(feed)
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
