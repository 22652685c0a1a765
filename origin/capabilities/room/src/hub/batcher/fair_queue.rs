//! A queue in which rooms take turns, and each keeps its order.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// Items that wait, of all rooms and of one.
const QUEUE_MAX: usize = 65_536;
const ROOM_QUEUE_MAX: usize = 16_384;
/// Half of what the cluster's messages hold. A larger item goes alone.
const BATCH_BYTES_MAX: usize = 512 << 10;

struct Queued<T> {
    item: T,
    bytes: usize,
    since: Instant,
}

/// Items for one call. Their rooms send nothing else until it is finished.
pub(super) struct Batch<T> {
    pub(super) items: Vec<T>,
    pub(super) rooms: Vec<Arc<str>>,
}

pub(super) struct FairQueue<T> {
    /// The rooms with items that wait or are under way.
    rooms: HashMap<Arc<str>, VecDeque<Queued<T>>>,
    /// Those with items and without a call under way, in the order of their turns.
    ready: VecDeque<Arc<str>>,
    len: usize,
    /// A room whose first item has waited this long takes no more.
    shed_after: Option<Duration>,
}

impl<T> FairQueue<T> {
    pub(super) fn new(shed_after: Option<Duration>) -> Self {
        Self { rooms: HashMap::new(), ready: VecDeque::new(), len: 0, shed_after }
    }

    /// Returns whether the item was taken.
    pub(super) fn push(&mut self, room: &str, item: T, bytes: usize, now: Instant) -> bool {
        if self.len >= QUEUE_MAX {
            return false;
        }
        let queued = Queued { item, bytes, since: now };
        if let Some(queue) = self.rooms.get_mut(room) {
            let waited = queue.front().map_or(Duration::ZERO, |first| now - first.since);
            let is_too_slow = self.shed_after.is_some_and(|limit| waited >= limit);
            if is_too_slow || queue.len() >= ROOM_QUEUE_MAX {
                return false;
            }
            queue.push_back(queued);
        } else {
            let room = Arc::<str>::from(room);
            self.rooms.insert(Arc::clone(&room), VecDeque::from([queued]));
            self.ready.push_back(room);
        }
        self.len += 1;
        true
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Takes one item of each room in turn, and drops those that are no longer `wanted`.
    pub(super) fn take(&mut self, items_max: usize, wanted: impl Fn(&T) -> bool) -> Batch<T> {
        let mut batch = Batch { items: Vec::new(), rooms: Vec::new() };
        let (mut again, mut bytes) = (VecDeque::new(), 0);
        while batch.items.len() < items_max {
            let Some(room) = self.ready.front().or(again.front()).cloned() else { break };
            let Some(queue) = self.rooms.get_mut(&room) else { break };
            let next_bytes = queue.front().map_or(0, |next| next.bytes);
            if !batch.items.is_empty() && bytes + next_bytes > BATCH_BYTES_MAX {
                break;
            }
            match self.ready.pop_front() {
                Some(first_turn) => batch.rooms.push(first_turn),
                None => drop(again.pop_front()),
            }
            let Some(next) = queue.pop_front() else { continue };
            self.len -= 1;
            if wanted(&next.item) {
                bytes += next.bytes;
                batch.items.push(next.item);
            }
            if !queue.is_empty() {
                again.push_back(room);
            }
        }
        batch
    }

    /// The call of these rooms has ended.
    pub(super) fn finish(&mut self, rooms: Vec<Arc<str>>) {
        for room in rooms {
            if self.rooms.get(&room).is_some_and(|queue| !queue.is_empty()) {
                self.ready.push_back(room);
            } else {
                self.rooms.remove(&room);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rooms_take_turns_and_one_with_a_call_under_way_waits_for_it() {
        let (mut queue, now) = (FairQueue::new(None), Instant::now());
        for (room, item) in [("a", 1), ("a", 2), ("a", 3), ("a", 4), ("b", 5), ("b", 6)] {
            queue.push(room, item, 1, now);
        }
        let first = queue.take(3, |item| *item != 5);
        assert_eq!(first.items, [1, 2, 6]);
        queue.push("b", 7, 1, now);
        queue.push("c", 8, 1, now);
        let second = queue.take(3, |_| true);
        assert_eq!(second.items, [8]);
        queue.finish(first.rooms);
        let third = queue.take(3, |_| true);
        assert_eq!(third.items, [3, 7, 4]);
        [second, third].into_iter().for_each(|batch| queue.finish(batch.rooms));
        assert!(queue.rooms.is_empty() && queue.len == 0);
    }

    #[test]
    fn a_large_item_goes_alone() {
        let (mut queue, now) = (FairQueue::new(None), Instant::now());
        for (room, bytes) in [("a", 1), ("b", BATCH_BYTES_MAX + 1), ("c", 1)] {
            queue.push(room, room, bytes, now);
        }
        assert_eq!([(); 3].map(|()| queue.take(9, |_| true).items), [["a"], ["b"], ["c"]]);
    }

    #[test]
    fn a_room_that_is_full_or_too_slow_takes_no_more_and_others_still_do() {
        let (limit, now) = (Duration::from_secs(1), Instant::now());
        let mut queue = FairQueue::new(Some(limit));
        let mut fill = |room| (0..QUEUE_MAX).filter(|_| queue.push(room, (), 1, now)).count();
        assert_eq!(["a", "b", "c"].map(&mut fill), [ROOM_QUEUE_MAX; 3]);
        assert!(queue.push("slow", (), 1, now) && !queue.push("slow", (), 1, now + limit));
        assert_eq!(
            (0..QUEUE_MAX).filter(|_| queue.push("d", (), 1, now)).count() + 1,
            ROOM_QUEUE_MAX
        );
        assert!(!queue.push("e", (), 1, now));
    }
}
