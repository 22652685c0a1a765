//! Detects responses that a client reads too slowly, which would pin old media in memory. A peer
//! that acknowledges nothing at all is caught by `TCP_USER_TIMEOUT`.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use axum::body::{Body, HttpBody as _};
use parking_lot::Mutex;

use super::guarded::{Guard, guarded};
use super::idle::Underway;

/// Minimum average read rate after the initial timeout. A slower client could only play audio,
/// whose responses are small.
const TAKEN_BYTES_A_SECOND: u32 = 64 << 10;

/// Extra time allowed for a response of this size.
pub(super) fn time_for(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / TAKEN_BYTES_A_SECOND
}

/// The response bodies of one connection.
#[derive(Debug)]
pub(super) struct Bodies {
    /// Maximum time a client may read nothing.
    patience: Duration,
    open: Mutex<Open>,
}

/// Bodies being sent. Finished ones are pruned when the list reaches `prune_at`.
#[derive(Debug)]
struct Open {
    bodies: Vec<Weak<Mutex<Handed>>>,
    prune_at: usize,
}

/// Lowest pruning threshold: more bodies than a player has in flight.
const PRUNE_MIN: usize = 64;

impl Open {
    fn push(&mut self, body: Weak<Mutex<Handed>>) {
        if self.bodies.len() >= self.prune_at {
            self.bodies.retain(|body| body.strong_count() > 0);
            self.prune_at = (2 * self.bodies.len()).max(PRUNE_MIN);
        }
        self.bodies.push(body);
    }
}

impl Bodies {
    pub(super) fn new(patience: Duration) -> Self {
        let open = Open { bodies: Vec::new(), prune_at: PRUNE_MIN };
        Self { patience, open: Mutex::new(open) }
    }

    /// Watches a response body. The request stays in flight until the body is sent.
    pub(super) fn watch(&self, body: Body, underway: Underway) -> Body {
        if body.is_end_stream() {
            return body;
        }
        let watched = Watched::new(self.patience, underway);
        self.open.lock().push(Arc::downgrade(&watched.handed));
        guarded(body, watched)
    }

    /// Counts bodies past their deadline, and prunes finished ones.
    pub(super) fn stalled(&self) -> usize {
        let now = Instant::now();
        let mut stalled = 0;
        self.open.lock().bodies.retain(|handed| {
            let Some(handed) = handed.upgrade() else { return false };
            let handed = handed.lock();
            stalled += usize::from(handed.bytes > 0 && handed.until < now);
            true
        });
        stalled
    }
}

/// The part of a body that is queued in hyper and not yet written.
#[derive(Debug)]
struct Handed {
    bytes: usize,
    /// Extended by any time during which nothing was queued.
    until: Instant,
    none_since: Instant,
}

struct Watched {
    patience: Duration,
    handed: Arc<Mutex<Handed>>,
    _underway: Underway,
}

impl Watched {
    fn new(patience: Duration, underway: Underway) -> Self {
        let now = Instant::now();
        let handed = Handed { bytes: 0, until: now + patience, none_since: now };
        Self { patience, handed: Arc::new(Mutex::new(handed)), _underway: underway }
    }
}

impl Guard for Watched {
    fn gave(&self, bytes: usize) {
        let now = Instant::now();
        let mut handed = self.handed.lock();
        if handed.bytes == 0 {
            let idle = now.saturating_duration_since(handed.none_since);
            handed.until += idle;
        }
        handed.bytes += bytes;
        // Each chunk adds only its own time; otherwise an occasional read would avoid the deadline
        // forever.
        let until = handed.until + time_for(bytes);
        handed.until = until.min(now + self.patience + time_for(handed.bytes));
    }

    fn sent(&self, bytes: usize) {
        let mut handed = self.handed.lock();
        handed.bytes = handed.bytes.saturating_sub(bytes);
        if handed.bytes == 0 {
            handed.none_since = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use headwater_live::slots::Idle;
    use http_body::Frame;
    use http_body_util::{BodyExt as _, Full, StreamBody};

    use super::super::idle::Requests;
    use super::*;

    fn requests() -> Arc<Requests> {
        Arc::new(Requests::new(Idle::new()))
    }

    #[tokio::test]
    async fn a_body_stalls_when_its_bytes_are_not_taken_and_not_when_it_waits_itself() {
        let (patience, requests) = (Duration::from_millis(50), requests());
        let bodies = Bodies::new(patience);
        let (sender, receiver) = tokio::sync::mpsc::channel::<Result<Frame<Bytes>, axum::Error>>(1);
        let stream = futures_util::stream::unfold(receiver, |mut receiver| async {
            Some((receiver.recv().await?, receiver))
        });
        let mut body = bodies.watch(Body::new(StreamBody::new(stream)), requests.begin());
        std::thread::sleep(patience * 2);
        assert_eq!(bodies.stalled(), 0, "not begun");
        sender.send(Ok(Frame::data(Bytes::from_static(b"a")))).await.unwrap();
        let piece = body.frame().await.unwrap().unwrap();
        drop((sender, body));
        std::thread::sleep(patience * 2);
        assert_eq!((bodies.stalled(), requests.underway()), (1, 1), "in a queue, and not taken");
        drop(piece);
        assert_eq!((bodies.stalled(), requests.underway()), (0, 0));
        assert!(bodies.open.lock().bodies.is_empty(), "forgotten");
    }

    #[test]
    fn a_client_has_time_for_each_piece_and_saves_none() {
        let second = TAKEN_BYTES_A_SECOND as usize;
        let patience = Duration::from_secs(30);
        let watched = |bytes| {
            let watched = Watched::new(patience, requests().begin());
            watched.gave(bytes);
            watched
        };
        let left = |watched: &Watched| {
            let until = watched.handed.lock().until;
            until.saturating_duration_since(Instant::now()).as_secs_f32().round()
        };
        // Whether the client reads almost nothing or catches up late, each chunk adds one second.
        for kept in [0, second] {
            let slow = watched(second + kept);
            slow.handed.lock().until -= patience;
            slow.sent(second);
            slow.gave(second);
            assert_eq!(left(&slow), 2.0 + (kept / second) as f32);
        }
        // A fast start earns no credit.
        let quick = watched(second * 2);
        for _ in 0..100 {
            quick.sent(second);
            quick.gave(second);
        }
        assert_eq!(left(&quick), 32.0);
        // The node had nothing to send for ten seconds.
        let waited = watched(second);
        waited.handed.lock().until -= patience;
        waited.sent(second);
        waited.handed.lock().none_since -= Duration::from_secs(10);
        waited.gave(second);
        assert_eq!(left(&waited), 12.0);
    }

    #[test]
    fn empty_bodies_are_not_watched() {
        let bodies = Bodies::new(Duration::ZERO);
        drop(bodies.watch(Body::new(Full::<Bytes>::default()), requests().begin()));
        assert!(bodies.open.lock().bodies.is_empty());
    }
}
