//! WHIP and WHEP session resources. The node's list of all sessions is `headwater_live::sessions`.

use std::collections::HashMap;
use std::sync::Arc;

use headwater_media::{SessionId, StreamName};
use http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use super::layers::Screen;
use crate::http::Problem;

/// The open WHIP and WHEP sessions. Bounded by `[limits] sessions`, since each is also in the
/// node's session list.
pub struct WebRtcSessions {
    open: Mutex<HashMap<SessionId, Entry>>,
    /// Slots for players waiting for their stream to start. They have no session yet.
    waiting: Semaphore,
    waiting_max: usize,
}

struct Entry {
    stream: StreamName,
    protocol: &'static str,
    /// Set for viewers that receive video.
    screen: Option<Arc<Screen>>,
    /// Cancelled when the session ends, or replaces or deletes its event feed.
    feed: CancellationToken,
    /// The feed was deleted and no new one has been requested.
    given_up: bool,
}

impl WebRtcSessions {
    /// `waiting` is the maximum number of players waiting for a stream to start.
    #[must_use]
    pub fn new(waiting: usize) -> Self {
        let places = Semaphore::new(waiting.min(Semaphore::MAX_PERMITS));
        Self { open: Mutex::default(), waiting: places, waiting_max: waiting }
    }

    /// Acquires a waiting slot, released on drop.
    pub(super) fn wait(&self) -> Result<SemaphorePermit<'_>, Problem> {
        self.waiting.try_acquire().map_err(|_| {
            metrics::counter!("headwater_webrtc_refused_total", "limit" => "waiting").increment(1);
            let detail = format!(
                "{} players wait for their stream already ([limits] whep_waiting)",
                self.waiting_max
            );
            let status = StatusCode::SERVICE_UNAVAILABLE;
            Problem::new(status, "limit-reached", "Limit reached", detail).retry_after(2)
        })
    }

    pub(super) fn insert(
        &self,
        id: SessionId,
        stream: StreamName,
        protocol: &'static str,
        screen: Option<Arc<Screen>>,
    ) {
        let feed = CancellationToken::new();
        let entry = Entry { stream, protocol, screen, feed, given_up: false };
        self.open.lock().insert(id, entry);
    }

    pub(super) fn remove(&self, id: SessionId) {
        if let Some(entry) = self.open.lock().remove(&id) {
            entry.feed.cancel();
        }
    }

    /// Whether the session belongs to this stream and protocol.
    pub(super) fn is(&self, id: SessionId, stream: &StreamName, protocol: &'static str) -> bool {
        let open = self.open.lock();
        open.get(&id).is_some_and(|entry| entry.stream == *stream && entry.protocol == protocol)
    }

    pub(super) fn screen(&self, id: SessionId) -> Option<Arc<Screen>> {
        self.open.lock().get(&id)?.screen.clone()
    }

    /// Allows event feeds again after a delete. False for an unknown session.
    pub(super) fn offer_feed(&self, id: SessionId) -> bool {
        self.open.lock().get_mut(&id).map(|entry| entry.given_up = false).is_some()
    }

    /// Ends the session's event feed. False if there is none.
    pub(super) fn give_feed_up(&self, id: SessionId) -> bool {
        let mut open = self.open.lock();
        let Some(entry) = open.get_mut(&id).filter(|entry| !entry.given_up) else { return false };
        entry.given_up = true;
        entry.feed.cancel();
        true
    }

    /// Starts an event feed, replacing the previous one, and returns its cancellation token. `None`
    /// if the feed was deleted.
    pub(super) fn feed(&self, id: SessionId) -> Option<CancellationToken> {
        let mut open = self.open.lock();
        let entry = open.get_mut(&id).filter(|entry| !entry.given_up)?;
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
        assert!(sessions.give_feed_up(id) && second.is_cancelled());
        assert!(!sessions.give_feed_up(id) && sessions.feed(id).is_none());
        assert!(sessions.offer_feed(id));
        let third = sessions.feed(id).unwrap();
        sessions.remove(id);
        assert!(third.is_cancelled() && !sessions.offer_feed(id));
    }
}
