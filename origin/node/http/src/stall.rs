//! Detects responses that a client reads too slowly, which would pin old media in memory. A peer
//! that acknowledges nothing at all is caught by `TCP_USER_TIMEOUT`.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use axum::body::{Body, HttpBody as _};
use parking_lot::Mutex;

use crate::body_guard::{Guard, guarded};
use crate::idle::InFlight;

/// Minimum average read rate after the initial timeout. A slower client could only play audio,
/// whose responses are small.
const MIN_BYTES_PER_SECOND: u32 = 64 << 10;

/// Extra time allowed for a response of this size.
pub(crate) fn time_for(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / MIN_BYTES_PER_SECOND
}

/// The response bodies of one connection.
#[derive(Debug)]
pub(crate) struct Bodies {
    /// Maximum time a client may read nothing.
    timeout: Duration,
    open: Mutex<Open>,
}

/// Bodies being sent. Finished ones are pruned when the list reaches `prune_at`.
#[derive(Debug)]
struct Open {
    bodies: Vec<Weak<Mutex<Backlog>>>,
    prune_at: usize,
}

/// Lowest pruning threshold: more bodies than a player has in flight.
const PRUNE_MIN: usize = 64;

impl Open {
    fn push(&mut self, body: Weak<Mutex<Backlog>>) {
        if self.bodies.len() >= self.prune_at {
            self.bodies.retain(|body| body.strong_count() > 0);
            self.prune_at = (2 * self.bodies.len()).max(PRUNE_MIN);
        }
        self.bodies.push(body);
    }
}

impl Bodies {
    pub(crate) fn new(timeout: Duration) -> Self {
        let open = Open { bodies: Vec::new(), prune_at: PRUNE_MIN };
        Self { timeout, open: Mutex::new(open) }
    }

    /// Watches a response body. The request stays in flight until the body is sent.
    pub(crate) fn watch(&self, body: Body, in_flight: InFlight) -> Body {
        if body.is_end_stream() {
            return body;
        }
        guarded(body, self.guard(in_flight))
    }

    /// Watches a body that reports its progress to the returned guard.
    pub(crate) fn guard(&self, in_flight: InFlight) -> Watched {
        let watched = Watched::new(self.timeout, in_flight);
        self.open.lock().push(Arc::downgrade(&watched.backlog));
        watched
    }

    /// Counts bodies past their deadline, and prunes finished ones.
    pub(crate) fn stalled(&self) -> usize {
        let now = Instant::now();
        let mut stalled = 0;
        self.open.lock().bodies.retain(|backlog| {
            let Some(backlog) = backlog.upgrade() else { return false };
            let backlog = backlog.lock();
            stalled += usize::from(backlog.bytes > 0 && backlog.deadline < now);
            true
        });
        stalled
    }
}

/// The part of a body that is queued in hyper and not yet written.
#[derive(Debug)]
struct Backlog {
    bytes: usize,
    /// Extended by any time during which nothing was queued.
    deadline: Instant,
    empty_since: Instant,
}

pub(crate) struct Watched {
    timeout: Duration,
    backlog: Arc<Mutex<Backlog>>,
    _in_flight: InFlight,
}

impl Watched {
    fn new(timeout: Duration, in_flight: InFlight) -> Self {
        let now = Instant::now();
        let backlog = Backlog { bytes: 0, deadline: now + timeout, empty_since: now };
        Self { timeout, backlog: Arc::new(Mutex::new(backlog)), _in_flight: in_flight }
    }
}

impl Guard for Watched {
    fn queued(&self, bytes: usize) {
        let now = Instant::now();
        let mut backlog = self.backlog.lock();
        if backlog.bytes == 0 {
            let idle = now.saturating_duration_since(backlog.empty_since);
            backlog.deadline += idle;
        }
        backlog.bytes += bytes;
        // Each chunk adds only its own time; otherwise an occasional read would avoid the deadline
        // forever.
        let deadline = backlog.deadline + time_for(bytes);
        backlog.deadline = deadline.min(now + self.timeout + time_for(backlog.bytes));
    }

    fn sent(&self, bytes: usize) {
        let mut backlog = self.backlog.lock();
        backlog.bytes = backlog.bytes.saturating_sub(bytes);
        if backlog.bytes == 0 {
            backlog.empty_since = Instant::now();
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
    async fn a_body_stalls_only_while_queued_bytes_are_unread() {
        let (timeout, requests) = (Duration::from_millis(50), requests());
        let bodies = Bodies::new(timeout);
        let (sender, receiver) = tokio::sync::mpsc::channel::<Result<Frame<Bytes>, axum::Error>>(1);
        let stream = futures_util::stream::unfold(receiver, |mut receiver| async {
            Some((receiver.recv().await?, receiver))
        });
        let mut body = bodies.watch(Body::new(StreamBody::new(stream)), requests.begin());
        std::thread::sleep(timeout * 2);
        assert_eq!(bodies.stalled(), 0, "nothing queued yet");
        sender.send(Ok(Frame::data(Bytes::from_static(b"a")))).await.unwrap();
        let chunk = body.frame().await.unwrap().unwrap();
        drop((sender, body));
        std::thread::sleep(timeout * 2);
        assert_eq!((bodies.stalled(), requests.in_flight()), (1, 1), "queued but not read");
        drop(chunk);
        assert_eq!((bodies.stalled(), requests.in_flight()), (0, 0));
        assert!(bodies.open.lock().bodies.is_empty(), "pruned");
    }

    #[test]
    fn each_chunk_extends_the_deadline_without_building_credit() {
        let second = MIN_BYTES_PER_SECOND as usize;
        let timeout = Duration::from_secs(30);
        let watched = |bytes| {
            let watched = Watched::new(timeout, requests().begin());
            watched.queued(bytes);
            watched
        };
        let left = |watched: &Watched| {
            let deadline = watched.backlog.lock().deadline;
            deadline.saturating_duration_since(Instant::now()).as_secs_f32().round()
        };
        // Whether the client reads almost nothing or catches up late, each chunk adds one second.
        for kept in [0, second] {
            let slow = watched(second + kept);
            slow.backlog.lock().deadline -= timeout;
            slow.sent(second);
            slow.queued(second);
            assert_eq!(left(&slow), 2.0 + (kept / second) as f32);
        }
        // A fast start earns no credit.
        let quick = watched(second * 2);
        for _ in 0..100 {
            quick.sent(second);
            quick.queued(second);
        }
        assert_eq!(left(&quick), 32.0);
        // The node had nothing to send for ten seconds.
        let waited = watched(second);
        waited.backlog.lock().deadline -= timeout;
        waited.sent(second);
        waited.backlog.lock().empty_since -= Duration::from_secs(10);
        waited.queued(second);
        assert_eq!(left(&waited), 12.0);
    }

    #[test]
    fn empty_bodies_are_not_watched() {
        let bodies = Bodies::new(Duration::ZERO);
        drop(bodies.watch(Body::new(Full::<Bytes>::default()), requests().begin()));
        assert!(bodies.open.lock().bodies.is_empty());
    }
}
