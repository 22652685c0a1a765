//! Limits how many slow checks run at once. In an overload the newest are refused without a wait, so
//! that the others still finish.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::refusal::{Reason, Refusal};
use crate::shares::{ClientId, Turn, Turns};

/// A queue whose first has waited this long takes no more.
pub(crate) const SHED_AFTER: Duration = Duration::from_millis(500);
/// Maximum wait for a turn or a slot. Both waits and the check end before a relay stops waiting.
const WAIT_MAX: Duration = Duration::from_millis(1_400);

pub(crate) struct Slots {
    /// The `check` label of `headwater_access_shed_total`.
    name: &'static str,
    turns: Turns,
    free: Arc<Semaphore>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    next_number: u64,
    /// Since when each check waits, in the order of arrival.
    waiting: BTreeMap<u64, Instant>,
}

/// A check's entry in the [`Queue`], until it is dropped.
struct Waiting<'a>(&'a Mutex<Queue>, u64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.lock().waiting.remove(&self.1);
    }
}

impl Slots {
    pub(crate) fn new(name: &'static str, total: usize, per_client: usize) -> Self {
        let (turns, free) = (Turns::new(per_client), Arc::new(Semaphore::new(total)));
        Self { name, turns, free, queue: Mutex::default() }
    }

    /// Waits for the client's own earlier checks. Take it before [`Self::slot`].
    pub(crate) async fn turn(&self, client: ClientId) -> Result<Turn, Refusal> {
        timeout(WAIT_MAX, self.turns.wait(client)).await.map_err(|_| shed(self.name))
    }

    /// Waits for a slot.
    pub(crate) async fn slot(&self) -> Result<OwnedSemaphorePermit, Refusal> {
        let _waiting = self.join_queue(Instant::now())?;
        let slot = timeout(WAIT_MAX, Arc::clone(&self.free).acquire_owned()).await;
        slot.ok().and_then(Result::ok).ok_or_else(|| shed(self.name))
    }

    fn join_queue(&self, now: Instant) -> Result<Waiting<'_>, Refusal> {
        let mut queue = self.queue.lock();
        if queue.waiting.values().next().is_some_and(|since| now >= *since + SHED_AFTER) {
            return Err(shed(self.name));
        }
        queue.next_number += 1;
        let number = queue.next_number;
        queue.waiting.insert(number, now);
        Ok(Waiting(&self.queue, number))
    }
}

/// Counts a refusal for lack of capacity.
pub(crate) fn shed(check: &'static str) -> Refusal {
    metrics::counter!("headwater_access_shed_total", "check" => check).increment(1);
    Reason::Unavailable.because(format!("too many clients wait for the {check} check: try again"))
}
