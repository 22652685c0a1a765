//! Lets requests wait for media, with a limit on their number and a timeout.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use metrics::Gauge;
use tokio::sync::watch;
use tokio::time::Instant;

/// Counts and limits the waiting requests.
pub(super) struct WaitSlots {
    count: AtomicUsize,
    limit: usize,
    /// Set at shutdown.
    closed: AtomicBool,
    gauge: Gauge,
}

impl WaitSlots {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        let gauge = metrics::gauge!("headwater_hls_waiting_requests");
        let (count, closed) = (AtomicUsize::new(0), AtomicBool::new(false));
        Arc::new(Self { count, limit, closed, gauge })
    }

    /// Ends all waits at their next wake-up, which the caller must trigger.
    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Release);
    }

    /// Whether the node is shutting down.
    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(super) fn try_acquire(self: &Arc<Self>) -> Option<Slot> {
        if self.count.fetch_add(1, Ordering::Relaxed) >= self.limit {
            self.count.fetch_sub(1, Ordering::Relaxed);
            return None;
        }
        self.gauge.increment(1.0);
        Some(Slot(Arc::clone(self)))
    }
}

/// One waiting request's slot. Freed on drop, including when the client disconnects.
pub(super) struct Slot(Arc<WaitSlots>);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.count.fetch_sub(1, Ordering::Relaxed);
        self.0.gauge.decrement(1.0);
    }
}

/// Interval at which waiters re-check without a change, to notice that a rendition has stopped.
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The result of checking whether a request can be answered.
pub(super) enum Check<T> {
    Done(T),
    /// Not ready; the total timeout, counted from the start of the wait.
    Wait(Duration),
}

/// Why a wait failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WaitError {
    /// `[limits] hls_waiting` is reached.
    Full,
    TimedOut,
    /// The node is shutting down.
    Draining,
}

/// Calls `check` immediately, on every change and once per second, until it is done or times out.
pub(super) async fn wait_until<T>(
    waiting: &Arc<WaitSlots>,
    mut changes: Vec<watch::Receiver<u64>>,
    mut check: impl FnMut(&mut Vec<watch::Receiver<u64>>) -> Check<T>,
) -> Result<T, WaitError> {
    let started = Instant::now();
    let mut slot = None;
    loop {
        changes.iter_mut().for_each(watch::Receiver::mark_unchanged);
        let limit = match check(&mut changes) {
            Check::Done(answer) => return Ok(answer),
            Check::Wait(limit) => limit,
        };
        if waiting.is_closed() {
            return Err(WaitError::Draining);
        }
        if slot.is_none() {
            slot = waiting.try_acquire();
            if slot.is_none() {
                metrics::counter!("headwater_hls_waiting_refused_total").increment(1);
                return Err(WaitError::Full);
            }
        }
        let end = started + limit;
        let again = end.min(Instant::now() + RECHECK_INTERVAL);
        if tokio::time::timeout_at(again, any(&mut changes)).await.is_err() && again == end {
            return Err(WaitError::TimedOut);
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
pub(super) async fn sleep_in_slot(waiting: &Arc<WaitSlots>, time: Duration) -> bool {
    let Some(_slot) = waiting.try_acquire() else { return false };
    tokio::time::sleep(time).await;
    true
}
