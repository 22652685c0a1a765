//! Sends items in batches, one batch at a time, so that a busy room takes one of the cluster's requests.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::failure::{Failure, within};

/// Keeps a batch well below the cluster's message limit.
const BATCH_MAX: usize = 256;
const QUEUE_MAX: usize = 16_384;
/// The least time from one batch to the next, which bounds the growth of the Raft log.
const BATCH_INTERVAL: Duration = Duration::from_millis(4);
/// Covers an election. An item that is still queued by then is dropped.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

type Queued<T, R> = (T, oneshot::Sender<Result<R, Failure>>);

pub(super) struct Batcher<T, R>(mpsc::Sender<Queued<T, R>>);

impl<T: Send + 'static, R: Send + 'static> Batcher<T, R> {
    /// `send` returns one result for each item. The task ends when the batcher is dropped.
    pub(super) fn start<F>(send: impl Fn(Vec<T>) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<Vec<R>, Failure>> + Send,
    {
        let (sender, mut queue) = mpsc::channel::<Queued<T, R>>(QUEUE_MAX);
        tokio::spawn(async move {
            let mut queued = Vec::new();
            while queue.recv_many(&mut queued, BATCH_MAX).await > 0 {
                let (items, waiting): (Vec<_>, Vec<_>) =
                    queued.drain(..).filter(|(_, answer)| !answer.is_closed()).unzip();
                if items.is_empty() {
                    continue;
                }
                let interval = tokio::time::sleep(BATCH_INTERVAL);
                let sending = send(items);
                // A caller that has given up gets no answer.
                match sending.await {
                    Ok(results) => waiting
                        .into_iter()
                        .zip(results)
                        .for_each(|(answer, result)| drop(answer.send(Ok(result)))),
                    Err(error) => {
                        waiting.into_iter().for_each(|answer| drop(answer.send(Err(error.clone()))))
                    }
                }
                interval.await;
            }
        });
        Self(sender)
    }

    /// Queues `item` at once, so that a client's messages keep their order.
    pub(super) fn push(&self, item: T) -> impl Future<Output = Result<R, Failure>> + use<T, R> {
        let (answer, answered) = oneshot::channel();
        let is_queued = self.0.try_send((item, answer)).is_ok();
        async move {
            if !is_queued {
                return Err(Failure::QueueFull);
            }
            let answered = async { answered.await.unwrap_or(Err(Failure::Stopping)) };
            within(ANSWER_TIMEOUT, answered).await
        }
    }
}
