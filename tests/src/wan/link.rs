//! A model of links with delay, loss and limited bandwidth. Pure, and deterministic for a seed.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// One direction between two hosts.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Link {
    /// One-way delay.
    pub delay: Duration,
    /// Maximum random extra delay, which may reorder packets.
    pub jitter: Duration,
    /// Packet loss in parts per million.
    pub loss_ppm: u32,
    /// Bandwidth in bits per second; `None` is unlimited.
    pub rate_bps: Option<u64>,
}

impl Link {
    /// A link with delay only.
    #[must_use]
    pub const fn delayed(delay: Duration) -> Self {
        Self { delay, jitter: Duration::ZERO, loss_ppm: 0, rate_bps: None }
    }

    /// This link with packet loss, in parts per million.
    #[must_use]
    pub const fn with_loss(self, loss_ppm: u32) -> Self {
        Self { loss_ppm, ..self }
    }
}

/// Maximum queueing delay on a rate-limited link; beyond it, packets are tail-dropped.
pub const QUEUE_MAX: Duration = Duration::from_millis(200);

/// The links between all hosts, which are identified by index.
#[derive(Debug)]
pub struct Links {
    rng_state: u64,
    normal: HashMap<(usize, usize), Link>,
    /// Faults by direction; they override the normal link.
    faults: HashMap<(usize, usize), Fault>,
    /// When each rate-limited link becomes idle.
    busy: HashMap<(usize, usize), Instant>,
    counts: Counts,
}

/// A fault between two hosts.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Fault {
    /// Nothing gets through.
    Cut,
    /// This link replaces the normal one.
    Degraded(Link),
}

/// Packet counters.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Counts {
    /// Delivered.
    pub delivered: u64,
    /// Lost at random.
    pub lost: u64,
    /// Dropped because a link was full, cut or missing.
    pub dropped: u64,
}

impl Links {
    /// No links yet; `seed` determines loss and jitter.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            rng_state: seed,
            normal: HashMap::new(),
            faults: HashMap::new(),
            busy: HashMap::new(),
            counts: Counts::default(),
        }
    }

    /// Connects two hosts in both directions.
    pub fn connect(&mut self, one: usize, other: usize, link: Link) {
        self.normal.insert((one, other), link);
        self.normal.insert((other, one), link);
    }

    /// Injects a fault between two hosts, in both directions.
    pub fn fault(&mut self, one: usize, other: usize, fault: Fault) {
        self.faults.insert((one, other), fault);
        self.faults.insert((other, one), fault);
    }

    /// Clears the fault between two hosts.
    pub fn heal(&mut self, one: usize, other: usize) {
        self.faults.remove(&(one, other));
        self.faults.remove(&(other, one));
    }

    /// Clears all faults.
    pub fn heal_all(&mut self) {
        self.faults.clear();
    }

    /// Packet counters so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// Arrival time of a packet sent at `now`; `None` if it is lost.
    pub fn transmit(
        &mut self,
        now: Instant,
        from: usize,
        to: usize,
        bytes: usize,
    ) -> Option<Instant> {
        let direction = (from, to);
        let link = match self.faults.get(&direction) {
            Some(Fault::Cut) => None,
            Some(Fault::Degraded(link)) => Some(*link),
            None => self.normal.get(&direction).copied(),
        };
        let Some(link) = link else {
            self.counts.dropped += 1;
            return None;
        };
        if u64::from(link.loss_ppm) > self.next_random() % 1_000_000 {
            self.counts.lost += 1;
            return None;
        }
        let departure = match link.rate_bps {
            None => now,
            Some(rate) => {
                let start = self.busy.get(&direction).map_or(now, |busy| now.max(*busy));
                if start - now > QUEUE_MAX {
                    self.counts.dropped += 1;
                    return None;
                }
                let bits = u64::try_from(bytes).unwrap_or(u64::MAX).saturating_mul(8);
                let nanos = bits.saturating_mul(1_000_000_000) / rate.max(1);
                let end = start + Duration::from_nanos(nanos);
                self.busy.insert(direction, end);
                end
            }
        };
        self.counts.delivered += 1;
        let spread = u64::try_from(link.jitter.as_nanos()).unwrap_or(u64::MAX);
        let jitter = if spread == 0 { 0 } else { self.next_random() % spread };
        Some(departure + link.delay + Duration::from_nanos(jitter))
    }

    /// SplitMix64.
    fn next_random(&mut self) -> u64 {
        self.rng_state = self.rng_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.rng_state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
mod tests {
    use super::*;

    const LINK: Link = Link::delayed(Duration::from_millis(40));

    fn sent(links: &mut Links, count: usize, bytes: usize) -> Vec<Option<Duration>> {
        let now = Instant::now();
        let packets = (0..count).map(|_| links.transmit(now, 0, 1, bytes));
        packets.map(|at| at.map(|at| at - now)).collect()
    }

    #[test]
    fn a_packet_arrives_after_the_links_delay() {
        let mut links = Links::new(1);
        links.connect(0, 1, LINK);
        assert_eq!(sent(&mut links, 2, 1_000), vec![Some(LINK.delay); 2]);
    }

    #[test]
    fn loss_matches_the_configured_rate_and_depends_on_the_seed() {
        let run = |seed| {
            let mut links = Links::new(seed);
            links.connect(0, 1, LINK.with_loss(10_000));
            sent(&mut links, 100_000, 1_000)
        };
        let first = run(7);
        assert_eq!(first, run(7));
        assert_ne!(first, run(8));
        let lost = first.iter().filter(|at| at.is_none()).count();
        assert!((900..1_100).contains(&lost), "{lost} of 100000 at 1 %");
    }

    #[test]
    fn a_full_link_queues_then_drops() {
        let mut links = Links::new(1);
        // A packet of 1,000 bytes takes 8 ms.
        links.connect(0, 1, Link { rate_bps: Some(1_000_000), ..LINK });
        let times = sent(&mut links, 100, 1_000);
        assert_eq!(times[1].unwrap() - times[0].unwrap(), Duration::from_millis(8));
        let delivered = times.iter().flatten().count();
        assert_eq!(delivered, 26, "200 ms of queue hold 25 packets behind the first");
        assert_eq!(links.counts().dropped, 74);
    }

    #[test]
    fn a_cut_link_delivers_nothing_until_it_is_healed() {
        let mut links = Links::new(1);
        links.connect(0, 1, LINK);
        links.fault(1, 0, Fault::Cut);
        assert_eq!(sent(&mut links, 1, 100), [None]);
        links.heal(0, 1);
        assert!(sent(&mut links, 1, 100)[0].is_some());
        assert!(links.transmit(Instant::now(), 0, 2, 100).is_none(), "no such host");
    }
}
