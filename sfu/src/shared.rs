//! State shared by the workers and the handle: limits, worker loads and the session table. Never
//! used on the packet path.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use headwater_media::{SessionId, StreamName};

use crate::error::SfuError;
use crate::stats::{SessionCounters, SessionKind, SessionStats};

/// An entry of the session table.
pub(crate) struct Listed {
    pub(crate) kind: SessionKind,
    pub(crate) worker: usize,
    pub(crate) counters: Arc<SessionCounters>,
}

/// Shared by all workers and the handle.
pub(crate) struct Shared {
    sessions_max: usize,
    half_open_max: usize,
    sessions: AtomicUsize,
    /// Per worker. Each has its own share of the limit, as it can evict only its own sessions.
    half_open: Vec<AtomicUsize>,
    loads: Vec<AtomicUsize>,
    /// Offers in transit to each worker, which `loads` does not include yet.
    coming: Vec<AtomicUsize>,
    list: Mutex<HashMap<SessionId, Listed>>,
}

/// See [`Shared::expect`].
pub(crate) struct Expected<'a>(Option<&'a AtomicUsize>);

impl Drop for Expected<'_> {
    fn drop(&mut self) {
        if let Some(count) = self.0 {
            count.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// A stream's home worker gets its next publisher unless it exceeds the least loaded worker by more
/// than this many sessions plus that worker's load divided by [`HOME_AHEAD_SHARE`].
const HOME_AHEAD: usize = 16;
/// Load up to which a worker takes all sessions of its streams. A frame wakes every worker that has
/// a viewer of it, and for a few viewers the wake-up dominates: with 100 viewers, a packet costs a
/// seventh less on one worker than on two. A typical frame is sent to this many viewers in 1 to 2
/// ms.
const PACKED: usize = 128;
const HOME_AHEAD_SHARE: usize = 4;

/// Increments `counter` unless it has reached `limit`.
fn take(counter: &AtomicUsize, limit: usize) -> bool {
    let up = |count: usize| (count < limit).then_some(count + 1);
    counter.fetch_update(Ordering::Relaxed, Ordering::Relaxed, up).is_ok()
}

impl Shared {
    pub(crate) fn new(workers: usize, sessions_max: usize, half_open_max: usize) -> Self {
        Self {
            sessions_max,
            half_open_max,
            sessions: AtomicUsize::new(0),
            half_open: (0..workers).map(|_| AtomicUsize::new(0)).collect(),
            loads: (0..workers).map(|_| AtomicUsize::new(0)).collect(),
            coming: (0..workers).map(|_| AtomicUsize::new(0)).collect(),
            list: Mutex::default(),
        }
    }

    fn list(&self) -> MutexGuard<'_, HashMap<SessionId, Listed>> {
        // The map stays consistent even if a thread panicked with the lock.
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// One worker's limit of half-open sessions.
    fn half_open_share(&self) -> usize {
        self.half_open_max.div_ceil(self.half_open.len().max(1))
    }

    /// Whether a worker has capacity for another half-open session.
    fn has_room(&self, worker: usize) -> bool {
        let count = self.half_open.get(worker).map(|count| count.load(Ordering::Relaxed));
        count.is_some_and(|count| count + self.coming(worker) < self.half_open_share())
    }

    fn coming(&self, worker: usize) -> usize {
        self.coming.get(worker).map_or(0, |count| count.load(Ordering::Relaxed))
    }

    /// A worker's sessions, including offers in transit.
    fn load(&self, worker: usize) -> usize {
        let load = self.loads.get(worker).map_or(0, |load| load.load(Ordering::Relaxed));
        load + self.coming(worker)
    }

    /// Counts an offer as in transit to a worker until the guard is dropped.
    pub(crate) fn expect(&self, worker: usize) -> Expected<'_> {
        let count = self.coming.get(worker);
        if let Some(count) = count {
            count.fetch_add(1, Ordering::Relaxed);
        }
        Expected(count)
    }

    /// The worker with the fewest sessions, preferring those with capacity.
    pub(crate) fn least_loaded(&self) -> usize {
        let by = |at: &usize| (!self.has_room(*at), self.load(*at));
        (0..self.loads.len()).min_by_key(by).unwrap_or(0)
    }

    /// The worker for a publisher: the stream's home worker unless that is overloaded, so that a
    /// reconnecting publisher reuses the memory that it freed there.
    pub(crate) fn home(&self, stream: &StreamName) -> usize {
        let least = self.least_loaded();
        let mut hasher = DefaultHasher::new();
        stream.hash(&mut hasher);
        let workers = u64::try_from(self.loads.len().max(1)).unwrap_or(1);
        let home = usize::try_from(hasher.finish() % workers).unwrap_or(least);
        let room = self.load(least) + HOME_AHEAD + self.load(least) / HOME_AHEAD_SHARE;
        if self.load(home) <= room.max(PACKED) && self.has_room(home) { home } else { least }
    }

    /// The worker for a viewer: the publisher's while its load is below [`PACKED`], then the least
    /// loaded one.
    pub(crate) fn seat(&self, stream: &StreamName) -> usize {
        let home = self.home(stream);
        if self.load(home) < PACKED { home } else { self.least_loaded() }
    }

    /// Reserves capacity for a half-open session on a worker.
    ///
    /// # Errors
    /// [`SfuError::LimitReached`].
    pub(crate) fn reserve(&self, worker: usize) -> Result<(), SfuError> {
        if !take(&self.sessions, self.sessions_max) {
            crate::metrics::refused("sessions");
            return Err(SfuError::LimitReached { what: "sessions", limit: self.sessions_max });
        }
        let share = self.half_open_share();
        if !self.half_open.get(worker).is_some_and(|count| take(count, share)) {
            self.sessions.fetch_sub(1, Ordering::Relaxed);
            crate::metrics::refused("half_open");
            let (what, limit) = ("sessions that are still connecting", self.half_open_max);
            return Err(SfuError::LimitReached { what, limit });
        }
        if let Some(load) = self.loads.get(worker) {
            load.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Records that a session is no longer half open.
    pub(crate) fn opened(&self, worker: usize) {
        if let Some(count) = self.half_open.get(worker) {
            count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Releases a session's capacity.
    pub(crate) fn release(&self, worker: usize, half_open: bool) {
        self.sessions.fetch_sub(1, Ordering::Relaxed);
        if half_open {
            self.opened(worker);
        }
        if let Some(load) = self.loads.get(worker) {
            load.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Adds a session to the table. Returns false if its id is in use.
    pub(crate) fn list_session(&self, session: SessionId, listed: Listed) -> bool {
        let mut list = self.list();
        if list.contains_key(&session) {
            return false;
        }
        list.insert(session, listed);
        true
    }

    pub(crate) fn unlist(&self, session: SessionId) {
        self.list().remove(&session);
    }

    pub(crate) fn worker_of(&self, session: SessionId) -> Option<usize> {
        self.list().get(&session).map(|listed| listed.worker)
    }

    pub(crate) fn stats(&self) -> Vec<SessionStats> {
        let list = self.list();
        list.iter().map(|(id, s)| SessionStats::read(*id, s.kind, s.worker, &s.counters)).collect()
    }

    pub(crate) fn session_stats(&self, session: SessionId) -> Option<SessionStats> {
        let list = self.list();
        list.get(&session).map(|s| SessionStats::read(session, s.kind, s.worker, &s.counters))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_streams_publishers_share_a_worker_until_it_is_far_ahead() {
        let shared = Shared::new(4, 1_000, 1_000);
        let stream = StreamName::parse("auction/lot-7").unwrap();
        let home = shared.home(&stream);
        for _ in 0..PACKED {
            shared.reserve(home).unwrap();
            assert_eq!(shared.home(&stream), home);
        }
        shared.reserve(home).unwrap();
        assert_ne!(shared.home(&stream), home);
        let other = |n: u32| shared.home(&StreamName::parse(&format!("lot-{n}")).unwrap());
        let used: std::collections::HashSet<_> = (0..100).map(other).collect();
        assert!(used.len() >= 3, "streams are spread: {used:?}");
    }

    #[test]
    fn a_streams_viewers_share_a_worker_until_it_is_full_and_then_all_share_alike() {
        let shared = Shared::new(2, 1_000, 1_000);
        let stream = StreamName::parse("auction/lot-7").unwrap();
        let home = shared.seat(&stream);
        for _ in 0..PACKED {
            assert_eq!(shared.seat(&stream), home);
            shared.reserve(home).unwrap();
        }
        for _ in 0..PACKED {
            assert_ne!(shared.seat(&stream), home);
            shared.reserve(1 - home).unwrap();
        }
        for _ in 0..100 {
            shared.reserve(shared.seat(&stream)).unwrap();
        }
        let load = |at: usize| shared.loads[at].load(Ordering::Relaxed);
        assert_eq!(load(0), load(1));
    }

    #[test]
    fn a_worker_that_is_full_of_connecting_sessions_is_passed_over() {
        let shared = Shared::new(64, 1_000, 1_000);
        let stream = StreamName::parse("auction/lot-7").unwrap();
        for _ in 0..1_000 {
            shared.reserve(shared.seat(&stream)).unwrap();
        }
        assert!(shared.reserve(shared.seat(&stream)).is_err(), "all are full");
    }

    #[test]
    fn limits_are_kept_and_given_back() {
        let shared = Shared::new(2, 3, 2);
        shared.reserve(0).unwrap();
        assert_eq!(shared.least_loaded(), 1);
        shared.reserve(1).unwrap();
        assert!(matches!(shared.reserve(0), Err(SfuError::LimitReached { limit: 2, .. })));
        shared.opened(0);
        shared.reserve(0).unwrap();
        assert!(matches!(
            shared.reserve(0),
            Err(SfuError::LimitReached { what: "sessions", limit: 3 })
        ));
        shared.release(1, true);
        shared.release(0, false);
        shared.reserve(1).unwrap();
    }
}
