//! Lets equal reads that wait at the same time share one answer, so that thousands of bidders who open
//! a catalogue at once cost an origin little. No answer is older than its request.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The least time between two reads while requests keep waiting for them.
const READ_INTERVAL: Duration = Duration::from_millis(250);

/// The last answer, with the number and the time of the moment at which its read began.
type Turn<T> = tokio::sync::Mutex<Option<(u64, Instant, T)>>;

pub(super) struct SharedReads<K, T> {
    /// A turn lasts for as long as a request waits for it.
    turns: Mutex<HashMap<K, Weak<Turn<T>>>>,
    moments: AtomicU64,
}

impl<K, T> Default for SharedReads<K, T> {
    fn default() -> Self {
        Self { turns: Mutex::default(), moments: AtomicU64::new(0) }
    }
}

impl<K: Hash + Eq, T: Clone> SharedReads<K, T> {
    pub(super) async fn get(&self, key: K, read: impl Future<Output = T>) -> T {
        let asked = self.moments.fetch_add(1, Ordering::SeqCst);
        let turn = self.turn_of(key);
        let mut last = turn.lock().await;
        if let Some((began, began_at, answer)) = &*last {
            if *began > asked {
                return answer.clone();
            }
            let next_at = *began_at + READ_INTERVAL;
            tokio::time::sleep_until(next_at).await;
        }
        let began = self.moments.fetch_add(1, Ordering::SeqCst);
        last.insert((began, Instant::now(), read.await)).2.clone()
    }

    fn turn_of(&self, key: K) -> Arc<Turn<T>> {
        let mut turns = self.turns.lock();
        turns.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let turn = Arc::default();
            turns.retain(|_, turn| turn.strong_count() > 0);
            turns.insert(key, Arc::downgrade(&turn));
            turn
        })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn those_who_wait_share_the_next_read_and_never_one_that_had_begun() {
        let (shared, reads) = (SharedReads::default(), AtomicU64::new(0));
        let read = || async {
            tokio::task::yield_now().await;
            reads.fetch_add(1, Ordering::SeqCst)
        };
        assert_eq!(join_all((0..4).map(|_| shared.get("a", read()))).await, [0, 1, 1, 1]);
        assert_eq!([shared.get("a", read()).await, shared.get("b", read()).await], [2, 3]);
        assert_eq!(shared.turns.lock().len(), 1);
    }
}
