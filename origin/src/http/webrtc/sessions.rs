//! Which WebRTC sessions there are, and under which resource.
//!
//! Not here: the node's list of all sessions (`headwater_live::sessions`), their media (the SFU).

use std::collections::HashMap;
use std::sync::Arc;

use headwater_media::{SessionId, StreamName};
use http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use super::layers::Screen;
use crate::http::Problem;

/// The sessions that have a resource. Bounded by `[limits] sessions`, since each holds a handle
/// of that registry.
pub struct WebRtcSessions {
    open: Mutex<HashMap<SessionId, Entry>>,
    /// Places for players whose stream has yet to begin. They have no session.
    waiting: Semaphore,
    waiting_max: usize,
}

struct Entry {
    stream: StreamName,
    protocol: &'static str,
    /// Where a viewer is shown video.
    screen: Option<Arc<Screen>>,
    /// Cancelled when the session ends, asks for another feed of events, or gives this one up.
    feed: CancellationToken,
    /// The session gave its feed up, and has not asked for a new one.
    given_up: bool,
}

impl WebRtcSessions {
    /// None yet; `waiting` players at most may wait for their stream to begin.
    #[must_use]
    pub fn new(waiting: usize) -> Self {
        let places = Semaphore::new(waiting.min(Semaphore::MAX_PERMITS));
        Self { open: Mutex::default(), waiting: places, waiting_max: waiting }
    }

    /// A place to wait, free again when dropped.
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

    /// Whether the session is one of this stream and protocol.
    pub(super) fn is(&self, id: SessionId, stream: &StreamName, protocol: &'static str) -> bool {
        let open = self.open.lock();
        open.get(&id).is_some_and(|entry| entry.stream == *stream && entry.protocol == protocol)
    }

    /// Where the session is shown video.
    pub(super) fn screen(&self, id: SessionId) -> Option<Arc<Screen>> {
        self.open.lock().get(&id)?.screen.clone()
    }

    /// Whether feeds of events may be had (again): false for an unknown session.
    pub(super) fn offer_feed(&self, id: SessionId) -> bool {
        self.open.lock().get_mut(&id).map(|entry| entry.given_up = false).is_some()
    }

    /// Ends the session's feed of events. False when it has none to end.
    pub(super) fn give_feed_up(&self, id: SessionId) -> bool {
        let mut open = self.open.lock();
        let Some(entry) = open.get_mut(&id).filter(|entry| !entry.given_up) else { return false };
        entry.given_up = true;
        entry.feed.cancel();
        true
    }

    /// Begins a feed of events for the session, in the place of the one that it had: what tells
    /// it to end. None when the session gave its feed up.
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
