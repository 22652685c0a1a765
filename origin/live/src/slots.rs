//! A listener's connection slots. When all are in use, a new connection evicts an idle one, so that
//! a client cannot lock others out just by opening connections.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use tokio::task::{AbortHandle, Id};

/// A network that uses more than 1/`FAIR_SHARE` of the slots gets only [`PAUSE`].
const FAIR_SHARE: usize = 4;
/// Grace period for the idle connections of such a network: enough between two requests.
const PAUSE: Duration = Duration::from_millis(500);
/// Eviction candidates cached per scan, since scanning all slots is slow.
const STALE_MAX: usize = 64;
/// Interval between scans that find no candidate.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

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
    pub fn since(&self, at: Instant) {
        self.0.store(millis(at), Ordering::Relaxed);
    }

    /// Restarts the idle time because part of a response was sent: the client may just be slow.
    pub fn moves(&self) {
        if self.0.load(Ordering::Relaxed) != BUSY {
            self.since(Instant::now());
        }
    }

    /// Marks the connection as busy, which protects it from eviction.
    pub fn ends(&self) {
        self.0.store(BUSY, Ordering::Relaxed);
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

struct Place {
    idle: Idle,
    network: IpAddr,
    task: AbortHandle,
}

/// The connection slots of one listener, owned by its accept task.
pub struct Places {
    listener: &'static str,
    max: usize,
    patience: Duration,
    held: HashMap<Id, Place>,
    networks: HashMap<IpAddr, usize>,
    /// Eviction candidates with the start of their idle time; the longest idle is last.
    stale: Vec<(u64, Id)>,
    look_at: Instant,
}

impl Places {
    /// Creates `max` slots. `patience` is the grace period before an idle connection may be
    /// evicted.
    pub fn new(listener: &'static str, max: usize, patience: Duration) -> Self {
        Self {
            listener,
            max,
            patience,
            held: HashMap::new(),
            networks: HashMap::new(),
            stale: Vec::new(),
            look_at: Instant::now(),
        }
    }

    /// Whether one more connection fits, after evicting idle ones if necessary. `spare` is the
    /// number of extra slots that this connection may use.
    pub fn has_room(&mut self, spare: usize) -> bool {
        while self.held.len() >= self.max + spare {
            let Some(id) = self.stalest(Instant::now()) else { return false };
            if let Some(place) = self.held.get(&id) {
                place.task.abort();
            }
            self.leave(id);
            metrics::counter!("headwater_connections_made_way_total", "listener" => self.listener)
                .increment(1);
        }
        true
    }

    /// Assigns a slot to a connection.
    pub fn take(&mut self, peer: SocketAddr, idle: Idle, task: AbortHandle) {
        let network = network(peer);
        *self.networks.entry(network).or_default() += 1;
        self.held.insert(task.id(), Place { idle, network, task });
    }

    /// Frees the slot of a connection whose task has ended.
    pub fn leave(&mut self, task: Id) {
        let Some(place) = self.held.remove(&task) else { return };
        if let Some(count) = self.networks.get_mut(&place.network) {
            *count -= 1;
            if *count == 0 {
                self.networks.remove(&place.network);
            }
        }
    }

    fn stalest(&mut self, now: Instant) -> Option<Id> {
        loop {
            while let Some((since, id)) = self.stale.pop() {
                if self.held.get(&id).is_some_and(|place| self.may_go(place, now) == Some(since)) {
                    return Some(id);
                }
            }
            if now < self.look_at {
                return None;
            }
            self.look(now);
            if self.stale.is_empty() {
                self.look_at = now + LOOK_AGAIN;
                return None;
            }
        }
    }

    /// When the connection became idle, if its grace period is over.
    fn may_go(&self, place: &Place, now: Instant) -> Option<u64> {
        let since = place.idle.0.load(Ordering::Relaxed);
        let count = self.networks.get(&place.network).copied().unwrap_or_default();
        let crowded = count > self.max / FAIR_SHARE;
        let kept = if crowded { self.patience.min(PAUSE) } else { self.patience };
        let until = now.checked_sub(kept).map_or(0, millis);
        (since <= until).then_some(since)
    }

    /// Refills the eviction candidates.
    fn look(&mut self, now: Instant) {
        let all = self.held.iter();
        let stale = all.filter_map(|(id, place)| Some((self.may_go(place, now)?, *id)));
        let mut stale: Vec<_> = stale.collect();
        if stale.len() > STALE_MAX {
            stale.select_nth_unstable_by_key(STALE_MAX, |(since, _)| *since);
            stale.truncate(STALE_MAX);
        }
        stale.sort_unstable_by_key(|(since, _)| std::cmp::Reverse(*since));
        self.stale = stale;
    }
}

/// The network that one client may control: an IPv4 address, or an IPv6 /64.
pub fn network(peer: SocketAddr) -> IpAddr {
    match peer.ip().to_canonical() {
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            IpAddr::from([a, b, c, d, 0, 0, 0, 0])
        }
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Door {
        places: Places,
        tasks: tokio::task::JoinSet<()>,
    }

    impl Door {
        fn new(max: usize, patience: Duration) -> Self {
            Self { places: Places::new("test", max, patience), tasks: tokio::task::JoinSet::new() }
        }

        /// Accepts a connection from `peer`, if there is room.
        fn knock(&mut self, peer: &str) -> Option<(Idle, Id)> {
            self.places.has_room(0).then(|| {
                let task = self.tasks.spawn(std::future::pending());
                let (idle, id) = (Idle::new(), task.id());
                self.places.take(SocketAddr::new(peer.parse().unwrap(), 1), idle.clone(), task);
                (idle, id)
            })
        }
    }

    #[tokio::test]
    async fn a_newcomer_gets_the_place_of_whoever_is_idle_for_longest() {
        let mut door = Door::new(8, Duration::from_secs(10));
        let held: Vec<_> = (1..=8).map(|i| door.knock(&format!("10.0.0.{i}")).unwrap()).collect();
        held[0].0.ends();
        assert!(door.knock("10.0.1.1").is_none(), "all came just now");
        held[2].0.since(Instant::now().checked_sub(Duration::from_secs(30)).unwrap());
        door.places.look_at = Instant::now();
        assert!(door.knock("10.0.1.1").is_some());
        assert!(!door.places.held.contains_key(&held[2].1) && door.places.held.len() == 8);
        let over = door.tasks.join_next().await.unwrap();
        assert!(over.unwrap_err().is_cancelled());
    }

    #[tokio::test]
    async fn a_network_with_many_places_gives_up_idle_ones_before_others_do() {
        let mut door = Door::new(8, Duration::from_secs(600));
        let near: Vec<_> = (1..=4).map(|i| door.knock(&format!("10.0.0.{i}")).unwrap()).collect();
        let crowd: Vec<_> = (0..4).map(|_| door.knock("2001:db8::1")).collect();
        assert!(crowd.iter().all(Option::is_some));
        let before = Instant::now().checked_sub(PAUSE).unwrap();
        crowd.iter().flatten().for_each(|(idle, _)| idle.since(before));
        for _ in 0..2 {
            assert!(door.knock("10.0.1.1").is_some());
        }
        assert!(near.iter().all(|(_, id)| door.places.held.contains_key(id)));
        // The network is now within its fair share.
        assert!(door.knock("10.0.1.2").is_none());
        assert_eq!(door.places.networks[&"2001:db8::".parse::<IpAddr>().unwrap()], 2);
    }
}
