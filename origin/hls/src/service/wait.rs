//! Lets requests wait for media, with a limit on their number and a timeout.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use metrics::Gauge;
use tokio::sync::watch;
use tokio::time::Instant;

/// Counts and limits the waiting requests.
pub(super) struct Waiting {
    now: AtomicUsize,
    limit: usize,
    /// Set at shutdown.
    closed: AtomicBool,
    gauge: Gauge,
}

impl Waiting {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        let gauge = metrics::gauge!("headwater_hls_waiting_requests");
        let (now, closed) = (AtomicUsize::new(0), AtomicBool::new(false));
        Arc::new(Self { now, limit, closed, gauge })
    }

    /// Ends all waits at their next wake-up, which the caller must trigger.
    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Release);
    }

    /// Whether the node is shutting down.
    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(super) fn enter(self: &Arc<Self>) -> Option<Place> {
        if self.now.fetch_add(1, Ordering::Relaxed) >= self.limit {
            self.now.fetch_sub(1, Ordering::Relaxed);
            return None;
        }
        self.gauge.increment(1.0);
        Some(Place(Arc::clone(self)))
    }
}

/// One waiting request's slot. Freed on drop, including when the client disconnects.
pub(super) struct Place(Arc<Waiting>);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.now.fetch_sub(1, Ordering::Relaxed);
        self.0.gauge.decrement(1.0);
    }
}

/// Interval at which waiters re-check without a change, to notice that a rendition has stopped.
pub(super) const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// The result of checking whether a request can be answered.
pub(super) enum Look<T> {
    Done(T),
    /// Not ready; the total timeout, counted from the start of the wait.
    Wait(Duration),
}

/// Why a wait failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unanswered {
    /// `[limits] hls_waiting` is reached.
    Full,
    TimedOut,
    /// The node is shutting down.
    Draining,
}

/// Calls `look` immediately, after every change and once per second, until it is done or times out.
pub(super) async fn until<T>(
    waiting: &Arc<Waiting>,
    mut changes: Vec<watch::Receiver<u64>>,
    mut look: impl FnMut(&mut Vec<watch::Receiver<u64>>) -> Look<T>,
) -> Result<T, Unanswered> {
    let begun = Instant::now();
    let mut place = None;
    loop {
        changes.iter_mut().for_each(watch::Receiver::mark_unchanged);
        let limit = match look(&mut changes) {
            Look::Done(answer) => return Ok(answer),
            Look::Wait(limit) => limit,
        };
        if waiting.is_closed() {
            return Err(Unanswered::Draining);
        }
        if place.is_none() {
            place = waiting.enter();
            if place.is_none() {
                metrics::counter!("headwater_hls_waiting_refused_total").increment(1);
                return Err(Unanswered::Full);
            }
        }
        let end = begun + limit;
        let again = end.min(Instant::now() + LOOK_AGAIN);
        if tokio::time::timeout_at(again, any(&mut changes)).await.is_err() && again == end {
            return Err(Unanswered::TimedOut);
        }
    }
}

/// Waits until any receiver changes.
async fn any(changes: &mut [watch::Receiver<u64>]) {
    // A dropped sender counts as a change. The single receiver is the hot path: avoid boxing.
    if let [one] = changes {
        let _ = one.changed().await;
        return;
    }
    let changed = changes.iter_mut().map(|receiver| Box::pin(receiver.changed()));
    let _ = futures_util::future::select_all(changed).await;
}

/// Sleeps in a waiting slot. Returns false immediately if no slot is free.
pub(super) async fn pause(waiting: &Arc<Waiting>, time: Duration) -> bool {
    let Some(_place) = waiting.enter() else { return false };
    tokio::time::sleep(time).await;
    true
}
