//! State shared by the workers and the handle: limits, worker loads and the session table. Never
//! used on the packet path.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use headwater_media::{SessionId, StreamName};

use crate::bandwidth::Bandwidth;
use crate::capacity::Load;
use crate::error::SfuError;
use crate::stats::{SessionCounters, SessionKind, SessionStats};

/// An entry of the session table.
pub(crate) struct SessionEntry {
    pub(crate) kind: SessionKind,
    pub(crate) worker: usize,
    pub(crate) counters: Arc<SessionCounters>,
}

/// What a TCP connection holds of the caller's limits.
pub struct TcpSlots {
    /// Dropped when the connection closes.
    pub open: Box<dyn Send>,
    /// Dropped once it has identified its session, or has failed to.
    pub half_open: Box<dyn Send>,
}

impl TcpSlots {
    pub(crate) fn unlimited() -> Self {
        Self { open: Box::new(()), half_open: Box::new(()) }
    }
}

type TcpAdmission = Box<dyn Fn(IpAddr) -> Option<TcpSlots> + Send + Sync>;

/// Shared by all workers and the handle.
pub(crate) struct Shared {
    sessions_max: usize,
    half_open_max: usize,
    sessions: AtomicUsize,
    /// Per worker. Each has its own share of the limit, as it can evict only its own sessions.
    half_open: Vec<AtomicUsize>,
    loads: Vec<AtomicUsize>,
    /// Offers in transit to each worker, which `loads` does not include yet.
    pending: Vec<AtomicUsize>,
    /// Per worker.
    measured: Vec<Mutex<Load>>,
    /// The percentage of its time that viewers may keep a worker busy; 0 is no limit.
    busy_percent_max: AtomicU32,
    table: Mutex<HashMap<SessionId, SessionEntry>>,
    /// The worker of each session's ICE user names.
    ufrags: Mutex<HashMap<String, usize>>,
    pub(crate) tcp_admission: OnceLock<TcpAdmission>,
}

/// See [`Shared::pending_offer`].
pub(crate) struct PendingOffer<'a>(Option<&'a AtomicUsize>);

impl Drop for PendingOffer<'_> {
    fn drop(&mut self) {
        if let Some(count) = self.0 {
            count.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// A stream's home worker gets its next publisher unless it exceeds the least loaded worker by more
/// than this many sessions plus that worker's load divided by [`HOME_EXCESS_DIVISOR`].
const HOME_EXCESS: usize = 16;
/// Load up to which a worker takes all sessions of its streams. A frame wakes every worker that has
/// a viewer of it, and for a few viewers the wake-up dominates: with 100 viewers, a packet costs a
/// seventh less on one worker than on two. A typical frame is sent to this many viewers in 1 to 2
/// ms.
const PACKING_LIMIT: usize = 128;
const HOME_EXCESS_DIVISOR: usize = 4;

/// Increments `counter` unless it has reached `limit`.
fn try_increment(counter: &AtomicUsize, limit: usize) -> bool {
    let up = |count: usize| (count < limit).then_some(count + 1);
    counter.try_update(Ordering::Relaxed, Ordering::Relaxed, up).is_ok()
}

impl Shared {
    pub(crate) fn new(workers: usize, sessions_max: usize, half_open_max: usize) -> Self {
        Self {
            sessions_max,
            half_open_max,
            tcp_admission: OnceLock::new(),
            sessions: AtomicUsize::new(0),
            half_open: (0..workers).map(|_| AtomicUsize::new(0)).collect(),
            loads: (0..workers).map(|_| AtomicUsize::new(0)).collect(),
            pending: (0..workers).map(|_| AtomicUsize::new(0)).collect(),
            measured: (0..workers).map(|_| Mutex::new(Load::IDLE)).collect(),
            busy_percent_max: AtomicU32::new(0),
            table: Mutex::default(),
            ufrags: Mutex::default(),
        }
    }

    /// The slots for a new TCP connection; `None` if it is refused.
    pub(crate) fn admit_tcp(&self, peer: IpAddr) -> Option<TcpSlots> {
        let Some(admit) = self.tcp_admission.get() else { return Some(TcpSlots::unlimited()) };
        let slots = admit(peer);
        if slots.is_none() {
            crate::metrics::refused("tcp");
        }
        slots
    }

    fn ufrags(&self) -> MutexGuard<'_, HashMap<String, usize>> {
        self.ufrags.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add_ufrag(&self, ufrag: &str, worker: usize) {
        self.ufrags().insert(ufrag.to_owned(), worker);
    }

    pub(crate) fn remove_ufrag(&self, ufrag: &str) {
        self.ufrags().remove(ufrag);
    }

    pub(crate) fn worker_of_ufrag(&self, ufrag: &str) -> Option<usize> {
        self.ufrags().get(ufrag).copied()
    }

    fn table(&self) -> MutexGuard<'_, HashMap<SessionId, SessionEntry>> {
        // The map stays consistent even if a thread panicked with the lock.
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// One worker's limit of half-open sessions.
    fn half_open_share(&self) -> usize {
        self.half_open_max.div_ceil(self.half_open.len().max(1))
    }

    /// Whether a worker has capacity for another half-open session.
    fn has_capacity(&self, worker: usize) -> bool {
        let count = self.half_open.get(worker).map(|count| count.load(Ordering::Relaxed));
        count.is_some_and(|count| count + self.pending(worker) < self.half_open_share())
    }

    fn pending(&self, worker: usize) -> usize {
        self.pending.get(worker).map_or(0, |count| count.load(Ordering::Relaxed))
    }

    /// A worker's sessions, including offers in transit.
    fn load(&self, worker: usize) -> usize {
        let load = self.loads.get(worker).map_or(0, |load| load.load(Ordering::Relaxed));
        load + self.pending(worker)
    }

    /// Counts an offer as in transit to a worker until the guard is dropped.
    pub(crate) fn pending_offer(&self, worker: usize) -> PendingOffer<'_> {
        let count = self.pending.get(worker);
        if let Some(count) = count {
            count.fetch_add(1, Ordering::Relaxed);
        }
        PendingOffer(count)
    }

    /// The worker with the fewest sessions, preferring those with capacity.
    pub(crate) fn least_loaded(&self) -> usize {
        self.least_loaded_of(|_| true).unwrap_or(0)
    }

    fn least_loaded_of(&self, is_eligible: impl Fn(&usize) -> bool) -> Option<usize> {
        let by = |at: &usize| (!self.has_capacity(*at), self.load(*at));
        (0..self.loads.len()).filter(is_eligible).min_by_key(by)
    }

    /// The worker for a publisher: the stream's home worker unless that is overloaded, so that a
    /// reconnecting publisher reuses the memory that it freed there.
    pub(crate) fn publisher_worker(&self, stream: &StreamName) -> usize {
        let least = self.least_loaded();
        let mut hasher = DefaultHasher::new();
        stream.hash(&mut hasher);
        let workers = u64::try_from(self.loads.len().max(1)).unwrap_or(1);
        let home = usize::try_from(hasher.finish() % workers).unwrap_or(least);
        let load_max = self.load(least) + HOME_EXCESS + self.load(least) / HOME_EXCESS_DIVISOR;
        if self.load(home) <= load_max.max(PACKING_LIMIT) && self.has_capacity(home) {
            home
        } else {
            least
        }
    }

    /// The worker for a viewer: the publisher's while its load is below [`PACKING_LIMIT`], then the
    /// least loaded one that has the time.
    ///
    /// # Errors
    /// [`SfuError::Overloaded`].
    pub(crate) fn viewer_worker(&self, stream: &StreamName) -> Result<usize, SfuError> {
        let home = self.publisher_worker(stream);
        if self.load(home) < PACKING_LIMIT && self.has_time(home) {
            return Ok(home);
        }
        self.least_loaded_of(|worker| self.has_time(*worker)).ok_or_else(|| {
            crate::metrics::refused("load");
            SfuError::Overloaded
        })
    }

    pub(crate) fn limit_load(&self, percent: u32) {
        self.busy_percent_max.store(percent, Ordering::Relaxed);
    }

    pub(crate) fn set_measured(&self, worker: usize, load: Load) {
        if let Some(measured) = self.measured.get(worker) {
            *measured.lock().unwrap_or_else(PoisonError::into_inner) = load;
        }
    }

    /// The sessions, as a share of what all workers can carry.
    pub(crate) fn load_share(&self) -> f64 {
        let percent =
            Some(self.busy_percent_max.load(Ordering::Relaxed)).filter(|it| *it > 0).unwrap_or(100);
        let capacity = |measured: &Mutex<Load>| {
            measured
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .capacity(f64::from(percent) / 100.0)
        };
        let sessions: usize = (0..self.measured.len()).map(|worker| self.load(worker)).sum();
        sessions as f64 / self.measured.iter().map(capacity).sum::<usize>().max(1) as f64
    }

    /// Whether a worker can serve another viewer in time. Those that are still connecting count, so
    /// that a crowd cannot get in before its cost shows.
    fn has_time(&self, worker: usize) -> bool {
        let percent = self.busy_percent_max.load(Ordering::Relaxed);
        let Some(measured) = self.measured.get(worker).filter(|_| percent > 0) else { return true };
        let measured = *measured.lock().unwrap_or_else(PoisonError::into_inner);
        // An empty worker takes no samples, so its estimate may be stale.
        self.load(worker) < measured.capacity(f64::from(percent) / 100.0).max(1)
    }

    /// Reserves capacity for a half-open session on a worker.
    ///
    /// # Errors
    /// [`SfuError::LimitReached`].
    pub(crate) fn reserve(&self, worker: usize) -> Result<(), SfuError> {
        if !try_increment(&self.sessions, self.sessions_max) {
            crate::metrics::refused("sessions");
            return Err(SfuError::LimitReached { what: "sessions", limit: self.sessions_max });
        }
        let share = self.half_open_share();
        if !self.half_open.get(worker).is_some_and(|count| try_increment(count, share)) {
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
    pub(crate) fn register(&self, session: SessionId, entry: SessionEntry) -> bool {
        let mut table = self.table();
        if table.contains_key(&session) {
            return false;
        }
        table.insert(session, entry);
        true
    }

    pub(crate) fn unregister(&self, session: SessionId) {
        self.table().remove(&session);
    }

    pub(crate) fn worker_of(&self, session: SessionId) -> Option<usize> {
        self.table().get(&session).map(|entry| entry.worker)
    }

    pub(crate) fn stats(&self) -> Vec<SessionStats> {
        let table = self.table();
        table.iter().map(|(id, s)| SessionStats::read(*id, s.kind, s.worker, &s.counters)).collect()
    }

    pub(crate) fn session_stats(&self, session: SessionId) -> Option<SessionStats> {
        let table = self.table();
        table.get(&session).map(|s| SessionStats::read(session, s.kind, s.worker, &s.counters))
    }

    pub(crate) fn set_target_latency(&self, session: SessionId, target: std::time::Duration) {
        if let Some(session) = self.table().get(&session) {
            let micros = target.as_micros().try_into().unwrap_or(u32::MAX);
            session.counters.target_latency_micros.store(micros, Ordering::Relaxed);
        }
    }

    pub(crate) fn set_standby(&self, session: SessionId, is_standby: bool) {
        if let Some(session) = self.table().get(&session) {
            session.counters.is_standby.store(is_standby, Ordering::Relaxed);
        }
    }

    pub(crate) fn bandwidth(&self, session: SessionId) -> Option<Bandwidth> {
        self.table().get(&session).map(|s| Bandwidth::new(Arc::clone(&s.counters)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_streams_publishers_share_a_worker_until_it_is_overloaded() {
        let shared = Shared::new(4, 1_000, 1_000);
        let stream = StreamName::parse("auction/lot-7").unwrap();
        let home = shared.publisher_worker(&stream);
        for _ in 0..PACKING_LIMIT {
            shared.reserve(home).unwrap();
            assert_eq!(shared.publisher_worker(&stream), home);
        }
        shared.reserve(home).unwrap();
        assert_ne!(shared.publisher_worker(&stream), home);
        let other =
            |n: u32| shared.publisher_worker(&StreamName::parse(&format!("lot-{n}")).unwrap());
        let used: std::collections::HashSet<_> = (0..100).map(other).collect();
        assert!(used.len() >= 3, "streams are spread: {used:?}");
    }

    #[test]
    fn a_streams_viewers_share_a_worker_until_it_is_full_and_are_then_balanced() {
        let shared = Shared::new(2, 1_000, 1_000);
        let stream = StreamName::parse("auction/lot-7").unwrap();
        let home = shared.viewer_worker(&stream).unwrap();
        for _ in 0..PACKING_LIMIT {
            assert_eq!(shared.viewer_worker(&stream).unwrap(), home);
            shared.reserve(home).unwrap();
        }
        for _ in 0..PACKING_LIMIT {
            assert_ne!(shared.viewer_worker(&stream).unwrap(), home);
            shared.reserve(1 - home).unwrap();
        }
        for _ in 0..100 {
            shared.reserve(shared.viewer_worker(&stream).unwrap()).unwrap();
        }
        let load = |at: usize| shared.loads[at].load(Ordering::Relaxed);
        assert_eq!(load(0), load(1));
    }

    #[test]
    fn a_worker_that_is_full_of_connecting_sessions_is_skipped() {
        let shared = Shared::new(64, 1_000, 1_000);
        let stream = StreamName::parse("auction/lot-7").unwrap();
        for _ in 0..1_000 {
            shared.reserve(shared.viewer_worker(&stream).unwrap()).unwrap();
        }
        assert!(shared.reserve(shared.viewer_worker(&stream).unwrap()).is_err(), "all are full");
    }

    #[test]
    fn viewers_are_refused_once_no_worker_has_time_for_them() {
        let shared = Shared::new(2, 1_000, 1_000);
        shared.limit_load(5);
        let stream = StreamName::parse("auction/lot-7").unwrap();
        for _ in 0..2 * Load::IDLE.capacity(0.05) {
            shared.reserve(shared.viewer_worker(&stream).unwrap()).unwrap();
        }
        assert!(matches!(shared.viewer_worker(&stream), Err(SfuError::Overloaded)));
        shared.reserve(shared.publisher_worker(&stream)).expect("publishers still get in");
        (0..2).for_each(|_| shared.release(1, true));
        assert_eq!(shared.viewer_worker(&stream).unwrap(), 1);
    }

    #[test]
    fn limits_are_enforced_and_capacity_is_released() {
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
