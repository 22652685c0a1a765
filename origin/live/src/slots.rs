//! The places that a listener has for connections. When all are taken, a newcomer gets that of one which
//! has lain idle for long, or whose network has many: whoever just opens connections must not keep
//! everybody else out. A driver: reads the clock.
//!
//! Not here: accepting, and what a connection does.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use tokio::task::{AbortHandle, Id};

/// A network that has more than one in so many of all places has no right to those that lie idle.
const FAIR_SHARE: usize = 4;
/// For so long a connection of such a network may be idle all the same: between two requests.
const PAUSE: Duration = Duration::from_millis(500);
/// So many that may go are remembered at a time, as looking at all places takes a while.
const STALE_MAX: usize = 64;
/// When to look again where nobody could be asked to go.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// A moment of this process, and its number: the others are counted from there, in milliseconds.
static START: LazyLock<Instant> = LazyLock::new(Instant::now);
const START_MS: u64 = 1 << 40;
/// Not idle.
const BUSY: u64 = u64::MAX;

fn millis(at: Instant) -> u64 {
    let whole = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(START_MS);
    let before = whole(START.saturating_duration_since(at));
    START_MS - before.min(START_MS) + whole(at.saturating_duration_since(*START))
}

/// Since when a connection does nothing: the connection says it, its listener looks at it.
#[derive(Clone, Debug)]
pub struct Idle(Arc<AtomicU64>);

impl Idle {
    /// Of a connection that has just come.
    pub fn new() -> Self {
        Self(Arc::new(AtomicU64::new(millis(Instant::now()))))
    }

    /// It has done nothing since then.
    pub fn since(&self, at: Instant) {
        self.0.store(millis(at), Ordering::Relaxed);
    }

    /// Something of the last answer has been sent just now: the client may be slow.
    pub fn moves(&self) {
        if self.0.load(Ordering::Relaxed) != BUSY {
            self.since(Instant::now());
        }
    }

    /// It does something, and must not be ended.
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

/// The places of one listener, which alone has them.
pub struct Places {
    listener: &'static str,
    max: usize,
    patience: Duration,
    held: HashMap<Id, Place>,
    networks: HashMap<IpAddr, usize>,
    /// Who may go, and since when each is idle; the last one first.
    stale: Vec<(u64, Id)>,
    look_at: Instant,
}

impl Places {
    /// So many; a connection keeps its own for so long while it is idle, however many others wait.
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

    /// Whether there is room for one more, `spare` places counted that others do not get. Ends idle connections
    /// where there was none.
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

    /// Notes who has a place from now on.
    pub fn take(&mut self, peer: SocketAddr, idle: Idle, task: AbortHandle) {
        let network = network(peer);
        *self.networks.entry(network).or_default() += 1;
        self.held.insert(task.id(), Place { idle, network, task });
    }

    /// A connection's task is over.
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

    /// Since when the connection is idle, if that is long enough to give its place to another.
    fn may_go(&self, place: &Place, now: Instant) -> Option<u64> {
        let since = place.idle.0.load(Ordering::Relaxed);
        let count = self.networks.get(&place.network).copied().unwrap_or_default();
        let crowded = count > self.max / FAIR_SHARE;
        let kept = if crowded { self.patience.min(PAUSE) } else { self.patience };
        let until = now.checked_sub(kept).map_or(0, millis);
        (since <= until).then_some(since)
    }

    /// Finds those that may go.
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

/// Whose addresses may all be one caller's: an IPv4 address, or the first half of an IPv6 one.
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

        /// Lets in a connection from there; none where there is no room.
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
        // Now it has no more than its share.
        assert!(door.knock("10.0.1.2").is_none());
        assert_eq!(door.places.networks[&"2001:db8::".parse::<IpAddr>().unwrap()], 2);
    }
}
