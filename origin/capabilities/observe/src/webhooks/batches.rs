//! Has an origin post one of a relay's queues, in few calls however many events there are. An event
//! stays at the relay until the receiver has answered it, so the origin's death loses none.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

use super::delivery::PAUSES;

const BATCH_MAX: usize = 256;
/// The least time from one call to the next.
const INTERVAL: Duration = Duration::from_millis(500);

/// What an origin has done with a batch.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Posted {
    /// How many events the receiver has taken or refused for good, from the first on.
    pub(super) settled: usize,
    /// Why the next one has failed. Without this, the call had no more time.
    pub(super) failure: Option<String>,
}

/// The origin that posts a relay's events to one receiver.
pub(super) trait Origin {
    /// Those of older releases do not.
    fn takes_batches(&self) -> bool;

    async fn post(&self, events: &[Bytes]) -> anyhow::Result<Posted>;

    async fn deliver_one(&self, event: Bytes);

    /// Notes that an event is lost.
    fn give_up(&self, why: &str);
}

/// Runs until the queue is closed and empty. Events wait here while there is no origin.
pub(super) async fn forward(mut queue: mpsc::Receiver<Bytes>, origin: &impl Origin) {
    let mut waiting = Vec::new();
    // Lower while the receiver is slow, so that little is sent twice.
    let mut batch_max = BATCH_MAX;
    // Of the first event that waits.
    let mut failures = 0;
    while !waiting.is_empty() || queue.recv_many(&mut waiting, BATCH_MAX).await > 0 {
        if !origin.takes_batches() {
            origin.deliver_one(waiting.remove(0)).await;
            continue;
        }
        let missing = BATCH_MAX - waiting.len();
        waiting.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(missing));
        let (sent, next_call) = (waiting.len().min(batch_max), Instant::now() + INTERVAL);
        let Posted { settled, failure } = match origin.post(&waiting[..sent]).await {
            Ok(posted) => posted,
            Err(error) if queue.is_closed() => {
                let why = format!("{error:#}");
                return (0..waiting.len() + queue.len()).for_each(|_| origin.give_up(&why));
            }
            Err(error) => {
                tracing::debug!(%error, "webhook events wait for an origin");
                Posted::default()
            }
        };
        waiting.drain(..settled.min(sent));
        batch_max = if settled >= sent { BATCH_MAX.min(2 * batch_max) } else { settled.max(1) };
        if settled > 0 {
            failures = 0;
        }
        if let Some(why) = failure.filter(|_| settled < sent) {
            failures += 1;
            match PAUSES.get(failures) {
                Some(pause) => sleep(Duration::from_secs(*pause)).await,
                None => {
                    origin.give_up(&why);
                    waiting.remove(0);
                    failures = 0;
                }
            }
        }
        sleep_until(next_call).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use anyhow::ensure;

    use super::*;

    #[derive(Default)]
    struct TestOrigin {
        is_older: Cell<bool>,
        is_away: Cell<bool>,
        /// How many events it posts in a call.
        posts: Option<usize>,
        /// The receiver fails at this event.
        fails_at: Option<Bytes>,
        /// When each call came, and with how many events.
        calls: RefCell<Vec<(Instant, usize)>>,
        delivered: RefCell<Vec<Bytes>>,
        lost: RefCell<Vec<String>>,
    }

    impl Origin for TestOrigin {
        fn takes_batches(&self) -> bool {
            !self.is_older.get()
        }

        async fn post(&self, events: &[Bytes]) -> anyhow::Result<Posted> {
            self.calls.borrow_mut().push((Instant::now(), events.len()));
            ensure!(!self.is_away.get(), "no answer");
            let failed = events.iter().position(|event| Some(event) == self.fails_at.as_ref());
            let settled = events.len().min(failed.or(self.posts).unwrap_or(usize::MAX));
            self.delivered.borrow_mut().extend_from_slice(&events[..settled]);
            Ok(Posted { settled, failure: failed.map(|_| "it answered 503".into()) })
        }

        async fn deliver_one(&self, event: Bytes) {
            self.delivered.borrow_mut().push(event);
        }

        fn give_up(&self, why: &str) {
            self.lost.borrow_mut().push(why.into());
        }
    }

    fn events(count: usize) -> Vec<Bytes> {
        (0..count).map(|number| number.to_string().into()).collect()
    }

    /// Queues an event each millisecond, and closes the queue after `then`.
    async fn run(origin: &TestOrigin, count: usize, then: impl Future) {
        let (sender, queue) = mpsc::channel(count);
        let fill = async move {
            for event in events(count) {
                sender.try_send(event).unwrap();
                sleep(Duration::from_millis(1)).await;
            }
            then.await;
        };
        tokio::join!(forward(queue, origin), fill);
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_event_leaves_at_once_and_a_crowds_in_two_calls_a_second() {
        let (origin, began) = (TestOrigin::default(), Instant::now());
        run(&origin, 2_000, async {}).await;
        assert_eq!(*origin.delivered.borrow(), events(2_000));
        let calls = origin.calls.borrow();
        assert_eq!((calls[0], calls.len()), ((began, 1), 9));
        assert!(calls.windows(2).all(|pair| pair[1].0 - pair[0].0 == INTERVAL));
    }

    #[tokio::test(start_paused = true)]
    async fn events_wait_in_order_for_a_slow_receiver_and_few_are_sent_twice() {
        let origin = TestOrigin { posts: Some(3), ..TestOrigin::default() };
        run(&origin, 1_000, async {}).await;
        assert_eq!(*origin.delivered.borrow(), events(1_000));
        let sent: usize = origin.calls.borrow().iter().map(|(_, events)| events).sum();
        assert!(sent < 2_000, "{sent}");
    }

    #[tokio::test(start_paused = true)]
    async fn an_event_that_keeps_failing_is_given_up_after_six_attempts() {
        let origin = TestOrigin { fails_at: Some("0".into()), ..TestOrigin::default() };
        let began = Instant::now();
        run(&origin, 2, async {}).await;
        let calls = origin.calls.borrow();
        let seconds: Vec<_> = calls.iter().map(|(at, _)| (*at - began).as_secs()).collect();
        assert_eq!(seconds, [0, 1, 3, 7, 15, 31, 31]);
        assert_eq!(*origin.delivered.borrow(), ["1"]);
        assert_eq!(*origin.lost.borrow(), ["it answered 503"]);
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
            run(&origin, 1_000, comes_back).await;
            assert_eq!(*origin.delivered.borrow(), events(1_000));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_closed_queue_without_an_origin_says_what_is_lost() {
        let origin = TestOrigin { is_away: Cell::new(true), ..TestOrigin::default() };
        run(&origin, 1_000, async {}).await;
        assert_eq!(*origin.lost.borrow(), ["no answer"; 1_000]);
    }
}
