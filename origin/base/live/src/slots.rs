//! A listener's connection slots. When all are in use, a new connection evicts an idle one, so that
//! a client cannot lock others out just by opening connections.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use tokio::task::{AbortHandle, Id};

use crate::share::{ClientShare, report_refusal};

/// A network that uses more than 1/`FAIR_SHARE` of the slots gets only [`CROWDED_GRACE`].
const FAIR_SHARE: usize = 4;
/// Grace period for the idle connections of such a network: enough between two requests.
const CROWDED_GRACE: Duration = Duration::from_millis(500);
/// Eviction candidates cached per scan, since scanning all slots is slow.
const CANDIDATES_MAX: usize = 64;
/// Interval between scans that find no candidate.
const RESCAN_INTERVAL: Duration = Duration::from_millis(100);
/// Evicted connections whose sockets may still be open while the listener accepts more.
const CLOSING_MAX: usize = 4;

/// Reference instant: times are stored as milliseconds from it, plus [`START_MS`].
static START: LazyLock<Instant> = LazyLock::new(Instant::now);
const START_MS: u64 = 1 << 40;
/// Not idle.
const BUSY: u64 = u64::MAX;

fn millis(at: Instant) -> u64 {
    let whole = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(START_MS);
    let before = whole(START.saturating_duration_since(at));
    START_MS - before.min(START_MS) + whole(at.saturating_duration_since(*START))
}

/// When a connection became idle. Written by the connection, read by its listener.
#[derive(Clone, Debug)]
pub struct Idle(Arc<AtomicU64>);

impl Idle {
    /// For a connection that was just accepted.
    pub fn new() -> Self {
        Self(Arc::new(AtomicU64::new(millis(Instant::now()))))
    }

    /// Marks the connection as idle since `at`.
    pub fn set_idle_since(&self, at: Instant) {
        self.0.store(millis(at), Ordering::Relaxed);
    }

    /// Restarts the idle time because part of a response was sent: the client may just be slow.
    pub fn touch(&self) {
        if self.0.load(Ordering::Relaxed) != BUSY {
            self.set_idle_since(Instant::now());
        }
    }

    /// Marks the connection as busy, which protects it from eviction.
    pub fn set_busy(&self) {
        self.0.store(BUSY, Ordering::Relaxed);
    }
}

impl Default for Idle {
    fn default() -> Self {
        Self::new()
    }
}

/// Counts an open connection for as long as its task lives.
pub struct Open(metrics::Gauge);

impl Open {
    /// Raises `gauge` until the value is dropped.
    #[must_use]
    pub fn new(gauge: metrics::Gauge) -> Self {
        gauge.increment(1.0);
        Self(gauge)
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

struct Slot {
    idle: Idle,
    network: IpAddr,
    task: AbortHandle,
}

/// Eviction candidates among the connections of a network that has its share.
struct OwnCandidates {
    /// The longest idle is last.
    candidates: Vec<(u64, Id)>,
    next_scan: Instant,
}

/// The connection slots of one listener, owned by its accept task.
pub struct Slots {
    listener: &'static str,
    max: usize,
    grace: Duration,
    used: HashMap<Id, Slot>,
    networks: HashMap<IpAddr, usize>,
    /// Eviction candidates with the start of their idle time; the longest idle is last.
    candidates: Vec<(u64, Id)>,
    next_scan: Instant,
    /// Only for keys of `networks`.
    at_share: HashMap<IpAddr, OwnCandidates>,
}

impl Slots {
    /// Creates `max` slots. `grace` is the grace period before an idle connection may be
    /// evicted.
    pub fn new(listener: &'static str, max: usize, grace: Duration) -> Self {
        Self {
            listener,
            max,
            grace,
            used: HashMap::new(),
            networks: HashMap::new(),
            candidates: Vec::new(),
            next_scan: Instant::now(),
            at_share: HashMap::new(),
        }
    }

    /// Whether one more connection fits, after evicting idle ones if necessary. `spare` is the
    /// number of extra slots that this connection may use.
    pub fn has_room(&mut self, spare: usize) -> bool {
        while self.used.len() >= self.max + spare {
            let Some(id) = self.next_to_evict(Instant::now()) else { return false };
            self.evict(id);
        }
        true
    }

    /// Whether one more connection of `peer` is within its share, after evicting an idle one of its
    /// own if necessary.
    #[doc(hidden)]
    pub fn is_within_share(&mut self, peer: SocketAddr, share: &ClientShare) -> bool {
        let network = network(peer);
        let held = self.networks.get(&network).copied().unwrap_or_default();
        if share.of(peer.ip(), self.max).is_none_or(|most| held < most) {
            return true;
        }
        let Some(id) = self.own_to_evict(network, Instant::now()) else {
            report_refusal(peer.ip(), self.listener);
            return false;
        };
        self.evict(id);
        true
    }

    /// Whether a listener with this many connection tasks may accept. An evicted connection keeps
    /// its file descriptor until its task has ended.
    #[doc(hidden)]
    #[must_use]
    pub fn may_accept(&self, tasks: usize) -> bool {
        tasks < self.used.len() + CLOSING_MAX
    }

    fn evict(&mut self, id: Id) {
        if let Some(slot) = self.used.get(&id) {
            slot.task.abort();
        }
        self.remove(id);
        metrics::counter!("headwater_connections_made_way_total", "listener" => self.listener)
            .increment(1);
    }

    /// The connection of `network` that has been idle longest, for [`CROWDED_GRACE`] at least.
    fn own_to_evict(&mut self, network: IpAddr, now: Instant) -> Option<Id> {
        let until = now.checked_sub(CROWDED_GRACE).map_or(0, millis);
        let idle_since = |slot: &Slot| slot.idle.0.load(Ordering::Relaxed);
        let unscanned = OwnCandidates { candidates: Vec::new(), next_scan: now };
        let own = self.at_share.entry(network).or_insert(unscanned);
        if now >= own.next_scan {
            own.next_scan = now + RESCAN_INTERVAL;
            let slots = self.used.iter().filter(|(_, slot)| slot.network == network);
            let times = slots.map(|(id, slot)| (idle_since(slot), *id));
            own.candidates = times.filter(|(since, _)| *since <= until).collect();
            own.candidates.sort_unstable_by_key(|(since, _)| std::cmp::Reverse(*since));
        }
        while let Some((since, id)) = own.candidates.pop() {
            if self.used.get(&id).is_some_and(|slot| idle_since(slot) == since) {
                return Some(id);
            }
        }
        None
    }

    /// Assigns a slot to a connection.
    pub fn insert(&mut self, peer: SocketAddr, idle: Idle, task: AbortHandle) {
        let network = network(peer);
        *self.networks.entry(network).or_default() += 1;
        self.used.insert(task.id(), Slot { idle, network, task });
    }

    /// Frees the slot of a connection whose task has ended.
    pub fn remove(&mut self, task: Id) {
        let Some(slot) = self.used.remove(&task) else { return };
        if let Some(count) = self.networks.get_mut(&slot.network) {
            *count -= 1;
            if *count == 0 {
                self.networks.remove(&slot.network);
                self.at_share.remove(&slot.network);
            }
        }
    }

    fn next_to_evict(&mut self, now: Instant) -> Option<Id> {
        loop {
            while let Some((since, id)) = self.candidates.pop() {
                if self
                    .used
                    .get(&id)
                    .is_some_and(|slot| self.evictable_since(slot, now) == Some(since))
                {
                    return Some(id);
                }
            }
            if now < self.next_scan {
                return None;
            }
            self.scan(now);
            if self.candidates.is_empty() {
                self.next_scan = now + RESCAN_INTERVAL;
                return None;
            }
        }
    }

    /// When the connection became idle, if its grace period is over.
    fn evictable_since(&self, slot: &Slot, now: Instant) -> Option<u64> {
        let since = slot.idle.0.load(Ordering::Relaxed);
        let count = self.networks.get(&slot.network).copied().unwrap_or_default();
        let crowded = count > self.max / FAIR_SHARE;
        let grace = if crowded { self.grace.min(CROWDED_GRACE) } else { self.grace };
        let until = now.checked_sub(grace).map_or(0, millis);
        (since <= until).then_some(since)
    }

    /// Refills the eviction candidates.
    fn scan(&mut self, now: Instant) {
        let all = self.used.iter();
        let candidates = all.filter_map(|(id, slot)| Some((self.evictable_since(slot, now)?, *id)));
        let mut candidates: Vec<_> = candidates.collect();
        if candidates.len() > CANDIDATES_MAX {
            candidates.select_nth_unstable_by_key(CANDIDATES_MAX, |(since, _)| *since);
            candidates.truncate(CANDIDATES_MAX);
        }
        candidates.sort_unstable_by_key(|(since, _)| std::cmp::Reverse(*since));
        self.candidates = candidates;
    }
}

/// The network that one client may control: an IPv4 address, or an IPv6 /64.
pub fn network(peer: SocketAddr) -> IpAddr {
    headwater_access::client_network(peer.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Listener {
        slots: Slots,
        tasks: tokio::task::JoinSet<()>,
    }

    impl Listener {
        fn new(max: usize, grace: Duration) -> Self {
            Self { slots: Slots::new("test", max, grace), tasks: tokio::task::JoinSet::new() }
        }

        /// Accepts a connection from `peer`, if there is room.
        fn accept(&mut self, peer: &str) -> Option<(Idle, Id)> {
            self.slots.has_room(0).then(|| {
                let task = self.tasks.spawn(std::future::pending());
                let (idle, id) = (Idle::new(), task.id());
                self.slots.insert(SocketAddr::new(peer.parse().unwrap(), 1), idle.clone(), task);
                (idle, id)
            })
        }
    }

    #[tokio::test]
    async fn a_new_connection_evicts_the_longest_idle_one() {
        let mut listener = Listener::new(8, Duration::from_secs(10));
        let used: Vec<_> =
            (1..=8).map(|i| listener.accept(&format!("10.0.0.{i}")).unwrap()).collect();
        used[0].0.set_busy();
        assert!(listener.accept("10.0.1.1").is_none(), "all are within their grace period");
        used[2].0.set_idle_since(Instant::now().checked_sub(Duration::from_secs(30)).unwrap());
        listener.slots.next_scan = Instant::now();
        assert!(listener.accept("10.0.1.1").is_some());
        assert!(!listener.slots.used.contains_key(&used[2].1) && listener.slots.used.len() == 8);
        let over = listener.tasks.join_next().await.unwrap();
        assert!(over.unwrap_err().is_cancelled());
    }

    #[tokio::test]
    async fn a_network_over_its_fair_share_is_evicted_first() {
        let mut listener = Listener::new(8, Duration::from_secs(600));
        let near: Vec<_> =
            (1..=4).map(|i| listener.accept(&format!("10.0.0.{i}")).unwrap()).collect();
        let crowd: Vec<_> = (0..4).map(|_| listener.accept("2001:db8::1")).collect();
        assert!(crowd.iter().all(Option::is_some));
        let before = Instant::now().checked_sub(CROWDED_GRACE).unwrap();
        crowd.iter().flatten().for_each(|(idle, _)| idle.set_idle_since(before));
        for _ in 0..2 {
            assert!(listener.accept("10.0.1.1").is_some());
        }
        assert!(near.iter().all(|(_, id)| listener.slots.used.contains_key(id)));
        // The network is now within its fair share.
        assert!(listener.accept("10.0.1.2").is_none());
        assert_eq!(listener.slots.networks[&"2001:db8::".parse::<IpAddr>().unwrap()], 2);
    }

    #[tokio::test]
    async fn a_network_at_its_share_evicts_only_its_own_idle_connections() {
        let quarter = Arc::new(std::sync::atomic::AtomicU32::new(25));
        let share = ClientShare::new(quarter, headwater_access::Access::new(true));
        let (greedy, other) = ("[2001:db8::9]:1".parse().unwrap(), "10.0.0.1:1".parse().unwrap());
        let long_ago = Instant::now().checked_sub(Duration::from_secs(30)).unwrap();
        let mut listener = Listener::new(8, Duration::from_secs(10));
        listener.accept("10.0.0.1").unwrap().0.set_idle_since(long_ago);
        let own = ["2001:db8::1", "2001:db8::2"].map(|peer| listener.accept(peer).unwrap());
        own.iter().for_each(|(idle, _)| idle.set_busy());
        let slots = &mut listener.slots;
        assert!(!slots.is_within_share(greedy, &share) && slots.is_within_share(other, &share));
        assert_eq!(slots.used.len(), 3);
        own[1].0.set_idle_since(long_ago);
        slots.at_share.values_mut().for_each(|own| own.next_scan = long_ago);
        assert!(slots.is_within_share(greedy, &share));
        assert!(slots.used.len() == 2 && !slots.used.contains_key(&own[1].1));
        slots.remove(own[0].1);
        assert!(slots.at_share.is_empty());
    }

    #[tokio::test]
    async fn accepting_waits_for_evicted_connections_to_close() {
        let mut listener = Listener::new(1, Duration::ZERO);
        for _ in 0..=CLOSING_MAX {
            assert!(listener.slots.may_accept(listener.tasks.len()));
            listener.accept("10.0.0.1").unwrap();
        }
        assert!(!listener.slots.may_accept(listener.tasks.len()));
        listener.tasks.join_next().await.unwrap().unwrap_err();
        assert!(listener.slots.may_accept(listener.tasks.len()));
    }
}
