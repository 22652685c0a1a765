//! Empties one of a relay's queues into its origin, in few calls however many events there are.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;

const BATCH_MAX: usize = 256;
/// The pause after each call.
const PAUSE: Duration = Duration::from_millis(500);

/// The origin that posts a relay's events to one receiver.
pub(super) trait Origin {
    /// Those of older releases do not.
    fn takes_batches(&self) -> bool;

    /// Returns how many events the origin has taken, from the first on.
    async fn offer(&self, events: &[Bytes]) -> anyhow::Result<usize>;

    async fn deliver_one(&self, event: Bytes);
}

/// Events that no origin took before their queue was closed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Lost {
    pub(super) events: usize,
    pub(super) why: String,
}

/// Runs until the queue is closed and empty. Events wait here while the origin is busy or away.
pub(super) async fn forward(
    mut queue: mpsc::Receiver<Bytes>,
    origin: &impl Origin,
) -> Result<(), Lost> {
    let mut waiting = Vec::new();
    // Lower while the origin is busy, so that little is sent twice.
    let mut offer_max = BATCH_MAX;
    while !waiting.is_empty() || queue.recv_many(&mut waiting, BATCH_MAX).await > 0 {
        if !origin.takes_batches() {
            origin.deliver_one(waiting.remove(0)).await;
            continue;
        }
        let missing = BATCH_MAX - waiting.len();
        waiting.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(missing));
        let offered = waiting.len().min(offer_max);
        let taken = match origin.offer(&waiting[..offered]).await {
            Ok(taken) => taken.min(offered),
            Err(error) if queue.is_closed() => {
                return Err(Lost {
                    events: waiting.len() + queue.len(),
                    why: format!("{error:#}"),
                });
            }
            Err(error) => {
                tracing::debug!(%error, "webhook events wait for an origin");
                0
            }
        };
        waiting.drain(..taken);
        offer_max = if taken == offered { BATCH_MAX.min(2 * offer_max) } else { taken.max(1) };
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use anyhow::ensure;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[derive(Default)]
    struct TestOrigin {
        is_older: Cell<bool>,
        is_away: Cell<bool>,
        /// How many events it takes from a call.
        takes: Cell<Option<usize>>,
        /// When each call came, and with how many events.
        calls: RefCell<Vec<(Instant, usize)>>,
        taken: RefCell<Vec<Bytes>>,
    }

    impl Origin for TestOrigin {
        fn takes_batches(&self) -> bool {
            !self.is_older.get()
        }

        async fn offer(&self, events: &[Bytes]) -> anyhow::Result<usize> {
            self.calls.borrow_mut().push((Instant::now(), events.len()));
            ensure!(!self.is_away.get(), "no answer");
            let taken = events.len().min(self.takes.get().unwrap_or(usize::MAX));
            self.taken.borrow_mut().extend_from_slice(&events[..taken]);
            Ok(taken)
        }

        async fn deliver_one(&self, event: Bytes) {
            self.taken.borrow_mut().push(event);
        }
    }

    fn events(count: usize) -> Vec<Bytes> {
        (0..count).map(|number| number.to_string().into()).collect()
    }

    /// Queues an event each millisecond, and closes the queue after `then`.
    async fn run(origin: &TestOrigin, count: usize, then: impl Future) -> Result<(), Lost> {
        let (sender, queue) = mpsc::channel(count);
        let fill = async move {
            for event in events(count) {
                sender.try_send(event).unwrap();
                sleep(Duration::from_millis(1)).await;
            }
            then.await;
        };
        tokio::join!(forward(queue, origin), fill).0
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_event_leaves_at_once_and_a_crowds_in_two_calls_a_second() {
        let (origin, began) = (TestOrigin::default(), Instant::now());
        run(&origin, 2_000, async {}).await.unwrap();
        assert_eq!(*origin.taken.borrow(), events(2_000));
        let calls = origin.calls.borrow();
        assert_eq!((calls[0], calls.len()), ((began, 1), 9));
        assert!(calls.windows(2).all(|pair| pair[1].0 - pair[0].0 == PAUSE));
    }

    #[tokio::test(start_paused = true)]
    async fn events_wait_in_order_while_the_origin_is_busy_and_few_are_sent_twice() {
        let origin = TestOrigin { takes: Cell::new(Some(3)), ..TestOrigin::default() };
        run(&origin, 1_000, async {}).await.unwrap();
        assert_eq!(*origin.taken.borrow(), events(1_000));
        let sent: usize = origin.calls.borrow().iter().map(|(_, events)| events).sum();
        assert!(sent < 2_000, "{sent}");
    }

    #[tokio::test(start_paused = true)]
    async fn events_outlast_an_origin_that_is_away_also_if_an_older_one_follows() {
        for is_older in [false, true] {
            let origin = TestOrigin { is_away: Cell::new(true), ..TestOrigin::default() };
            let comes_back = async {
                sleep(Duration::from_secs(120)).await;
                origin.is_away.set(false);
                origin.is_older.set(is_older);
            };
            run(&origin, 1_000, comes_back).await.unwrap();
            assert_eq!(*origin.taken.borrow(), events(1_000));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_closed_queue_without_an_origin_says_what_is_lost() {
        let origin = TestOrigin { is_away: Cell::new(true), ..TestOrigin::default() };
        let lost = Lost { events: 1_000, why: "no answer".into() };
        assert_eq!(run(&origin, 1_000, async {}).await, Err(lost));
    }
}
