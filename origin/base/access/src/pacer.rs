//! Sends what waits for another node in batches, so that calls do not grow with viewers.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

/// Time between calls while a crowd arrives.
pub(crate) const CALL_INTERVAL: Duration = Duration::from_millis(100);
/// Calls that may follow a quiet time at once, so that a few viewers wait for no batch.
pub(crate) const BURST: u32 = 5;
/// Calls under way. They share a connection with the cluster's own requests.
const CALLS_MAX: usize = 20;

/// Work that waits for a call.
pub(crate) trait Outbox: Send + Sync + 'static {
    type Batch: Send;

    fn pacer(&self) -> &Pacer;

    /// False while this node answers its own calls.
    fn is_remote(&self) -> bool;

    /// Takes what can be sent now.
    fn next_batch(&self) -> Option<Self::Batch>;

    fn send(&self, batch: Self::Batch) -> impl Future<Output = ()> + Send;
}

/// The calls of one [`Outbox`].
pub(crate) struct Pacer {
    slots: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    is_draining: bool,
    /// The time up to which calls have used the rate.
    used_until: Option<Instant>,
}

impl Default for Pacer {
    fn default() -> Self {
        Self { slots: Arc::new(Semaphore::new(CALLS_MAX)), state: Mutex::default() }
    }
}

impl Pacer {
    /// When the next call may start, if that is after `now`.
    fn next_call(&self, now: Instant) -> Option<Instant> {
        let used_until = self.state.lock().used_until?;
        let earliest = used_until.checked_sub(CALL_INTERVAL * (BURST - 1))?;
        (earliest > now).then_some(earliest)
    }
}

/// Has `outbox` drained. Call it after adding work, without holding a lock of the outbox.
pub(crate) fn wake<O: Outbox>(outbox: &Arc<O>) {
    let was_draining = std::mem::replace(&mut outbox.pacer().state.lock().is_draining, true);
    if !was_draining {
        tokio::spawn(drain(Arc::clone(outbox)));
    }
}

async fn drain<O: Outbox>(outbox: Arc<O>) {
    let pacer = outbox.pacer();
    loop {
        let slot = Arc::clone(&pacer.slots).acquire_owned().await;
        if let Some(at) = pacer.next_call(Instant::now()) {
            sleep_until(at).await;
        }
        let is_remote = outbox.is_remote();
        // Locked first, so that work which comes after this look wakes the outbox again.
        let mut state = pacer.state.lock();
        let Some(batch) = outbox.next_batch() else {
            state.is_draining = false;
            return;
        };
        if is_remote {
            let now = Instant::now();
            let start = state.used_until.map_or(now, |until| until.max(now));
            state.used_until = Some(start + CALL_INTERVAL);
        }
        let outbox = Arc::clone(&outbox);
        tokio::spawn(async move {
            outbox.send(batch).await;
            drop(slot);
            // The answer may have left work.
            wake(&outbox);
        });
    }
}
