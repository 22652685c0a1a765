//! Sends items in batches, so that a node's calls do not grow with its clients.

mod fair_queue;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use self::fair_queue::FairQueue;
use super::count_refusal;
use super::failure::{Failure, within};

/// Covers an election. An item that is still queued by then is dropped.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// How one kind of item is sent.
#[derive(Clone, Copy)]
pub(super) struct Lane {
    pub(super) items_max: usize,
    /// Calls under way. Each room is in one of them at most.
    pub(super) calls_max: usize,
    /// The time between calls while the lane is busy.
    pub(super) interval: Duration,
    /// Calls that may follow a quiet time at once, so that a few clients wait for no batch.
    pub(super) burst: u32,
    /// A room whose first item has waited this long takes no more.
    pub(super) shed_after: Option<Duration>,
}

impl Lane {
    /// For what nobody should wait for. The interval bounds the growth of the Raft log.
    pub(super) const fn prompt(items_max: usize) -> Self {
        let interval = Duration::from_millis(4);
        Self { items_max, calls_max: 4, interval, burst: 1, shed_after: None }
    }

    /// For what many clients send at once: ten calls a second.
    pub(super) const fn for_crowds(items_max: usize) -> Self {
        Self {
            items_max,
            calls_max: 4,
            interval: Duration::from_millis(100),
            burst: 5,
            shed_after: Some(Duration::from_secs(1)),
        }
    }
}

type Answer<R> = oneshot::Sender<Result<R, Failure>>;

struct Shared<T, R> {
    queue: Mutex<FairQueue<(T, Answer<R>)>>,
    has_changed: Notify,
}

pub(super) struct Batcher<T, R> {
    shared: Arc<Shared<T, R>>,
    _sending: AbortOnDropHandle<()>,
}

impl<T: Send + 'static, R: Send + 'static> Batcher<T, R> {
    /// `send` returns one result for each item.
    pub(super) fn start<F>(lane: Lane, send: impl Fn(Vec<T>) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<Vec<R>, Failure>> + Send + 'static,
    {
        let queue = Mutex::new(FairQueue::new(lane.shed_after));
        let shared = Arc::new(Shared { queue, has_changed: Notify::new() });
        let sending = tokio::spawn(Arc::clone(&shared).send_batches(lane, send));
        Self { shared, _sending: AbortOnDropHandle::new(sending) }
    }

    /// Queues `item` at once, so that a client's messages keep their order. It takes `bytes` in a call.
    pub(super) fn push(
        &self,
        room: &str,
        item: T,
        bytes: usize,
    ) -> impl Future<Output = Result<R, Failure>> + use<T, R> {
        let (answer, answered) = oneshot::channel();
        let is_queued = self.shared.queue.lock().push(room, (item, answer), bytes, Instant::now());
        self.shared.has_changed.notify_one();
        async move {
            if !is_queued {
                count_refusal("queue");
                return Err(Failure::QueueFull);
            }
            let answered = async { answered.await.unwrap_or(Err(Failure::Stopping)) };
            within(ANSWER_TIMEOUT, answered).await
        }
    }
}

impl<T: Send + 'static, R: Send + 'static> Shared<T, R> {
    async fn send_batches<F>(self: Arc<Self>, lane: Lane, send: impl Fn(Vec<T>) -> F)
    where
        F: Future<Output = Result<Vec<R>, Failure>> + Send + 'static,
    {
        let calls = Arc::new(Semaphore::new(lane.calls_max));
        let allowance = lane.interval * (lane.burst - 1);
        // The time up to which calls have used the lane's rate.
        let mut used_until = Instant::now();
        loop {
            let call = Arc::clone(&calls).acquire_owned().await;
            while !self.queue.lock().has_ready() {
                self.has_changed.notified().await;
            }
            if used_until > Instant::now() + allowance {
                tokio::time::sleep_until(used_until - allowance).await;
            }
            let batch = self.queue.lock().take(lane.items_max, |(_, answer)| !answer.is_closed());
            if batch.items.is_empty() {
                self.queue.lock().finish(batch.rooms);
                continue;
            }
            used_until = used_until.max(Instant::now()) + lane.interval;
            let (items, waiting): (Vec<_>, Vec<_>) = batch.items.into_iter().unzip();
            let (shared, sending) = (Arc::clone(&self), send(items));
            tokio::spawn(async move {
                answer_all(waiting, sending.await);
                shared.queue.lock().finish(batch.rooms);
                shared.has_changed.notify_one();
                drop(call);
            });
        }
    }
}

/// A caller that has given up gets no answer.
fn answer_all<R>(waiting: Vec<Answer<R>>, results: Result<Vec<R>, Failure>) {
    match results {
        Ok(results) => {
            for (answer, result) in waiting.into_iter().zip(results) {
                drop(answer.send(Ok(result)));
            }
        }
        Err(error) => waiting.into_iter().for_each(|answer| drop(answer.send(Err(error.clone())))),
    }
}

/// A batcher for each origin that has been called.
pub(super) struct ByOrigin<T, R>(Mutex<HashMap<u64, Arc<Batcher<T, R>>>>);

impl<T, R> Default for ByOrigin<T, R> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T, R> ByOrigin<T, R> {
    pub(super) fn to(
        &self,
        origin: u64,
        start: impl FnOnce() -> Batcher<T, R>,
    ) -> Arc<Batcher<T, R>> {
        Arc::clone(self.0.lock().entry(origin).or_insert_with(|| Arc::new(start())))
    }
}

/// What an item takes in a call.
pub(super) fn size_of(item: &impl serde::Serialize) -> usize {
    // One that cannot be encoded fails with its call.
    postcard::serialized_size(item).unwrap_or(0)
}
