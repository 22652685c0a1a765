//! The nodes of a simulated cluster and the network between them.
//!
//! Regions have positions on a map whose unit is a millisecond of one-way delay; loss grows with
//! distance.

use headwater_relay::plan::{Node, Options, Role, Topology};

use super::rng::Rng;

/// One-way delay within a region, in microseconds.
const LOCAL_DELAY_US: u64 = 500;
/// One-way delay between regions in addition to the distance, in microseconds.
const REMOTE_DELAY_US: f64 = 5_000.0;
/// Size of the map, in milliseconds of one-way delay.
const MAP_MS: (f64, f64) = (110.0, 50.0);
/// Loss between regions.
const BASE_LOSS: f64 = 0.001;
/// Additional loss per 100 ms of one-way delay.
const LOSS_PER_100_MS: f64 = 0.004;

/// A node. Its id in the cluster is its index plus one.
#[derive(Clone, Debug)]
pub(super) struct Site {
    pub(super) region: usize,
    pub(super) origin: bool,
    /// When it died; `None` if it is running.
    pub(super) died_us: Option<u64>,
    /// Whether the cluster considers it running.
    pub(super) usable: bool,
}

impl Site {
    pub(super) fn is_alive(&self) -> bool {
        self.died_us.is_none()
    }
}

/// The cluster.
#[derive(Clone, Debug)]
pub(super) struct World {
    pub(super) sites: Vec<Site>,
    origins: usize,
    positions: Vec<(f64, f64)>,
    /// Factors on delay and loss between regions.
    pub(super) distance_factor: f64,
    pub(super) loss_factor: f64,
    options: Options,
}

impl World {
    /// Creates a cluster whose origins are all in the first region.
    pub(super) fn new(
        origins: usize,
        relays: usize,
        regions: usize,
        options: Options,
        rng: &mut Rng,
    ) -> Self {
        let regions = regions.max(1);
        let position = |_| (rng.uniform() * MAP_MS.0, rng.uniform() * MAP_MS.1);
        let (distance_factor, loss_factor) = (1.0, 1.0);
        let positions = (0..regions).map(position).collect();
        let site = |origin, region| Site { region, origin, died_us: None, usable: true };
        let owners = (0..origins).map(|_| site(true, 0));
        let relays = (0..relays).map(|relay| site(false, relay % regions));
        let sites = owners.chain(relays).collect();
        Self { sites, origins, positions, distance_factor, loss_factor, options }
    }

    pub(super) fn regions(&self) -> usize {
        self.positions.len()
    }

    /// One-way delay between two nodes, in microseconds.
    pub(super) fn one_way_us(&self, a: usize, b: usize) -> u64 {
        match self.distance_ms(a, b) {
            None => LOCAL_DELAY_US,
            Some(distance) => (REMOTE_DELAY_US + distance * 1_000.0) as u64,
        }
    }

    /// Share of packets lost between two nodes.
    pub(super) fn loss(&self, a: usize, b: usize) -> f64 {
        let loss =
            |distance: f64| (BASE_LOSS + LOSS_PER_100_MS * distance / 100.0) * self.loss_factor;
        self.distance_ms(a, b).map_or(0.0, loss).min(1.0)
    }

    /// One-way delay between two regions, in milliseconds.
    pub(super) fn region_delay_ms(&self, from: usize, to: usize) -> f64 {
        REMOTE_DELAY_US / 1_000.0 + self.between(from, to)
    }

    fn distance_ms(&self, a: usize, b: usize) -> Option<f64> {
        let (a, b) = (self.sites.get(a)?.region, self.sites.get(b)?.region);
        (a != b).then(|| self.between(a, b))
    }

    fn between(&self, a: usize, b: usize) -> f64 {
        let at = |region: usize| self.positions.get(region).copied().unwrap_or_default();
        let ((ax, ay), (bx, by)) = (at(a), at(b));
        (ax - bx).hypot(ay - by) * self.distance_factor
    }

    /// The nodes that serve a region's viewers: its relays, else its origins, else the nodes of the
    /// nearest region that has any.
    pub(super) fn serving(&self, region: usize) -> Vec<usize> {
        let mut regions: Vec<usize> = (0..self.regions()).collect();
        regions.sort_by(|a, b| self.between(region, *a).total_cmp(&self.between(region, *b)));
        let of = |wanted: usize, origin: bool| {
            let here = |(_, site): &(usize, &Site)| {
                site.region == wanted && site.origin == origin && site.usable && site.is_alive()
            };
            self.sites.iter().enumerate().filter(here).map(|(site, _)| site).collect::<Vec<_>>()
        };
        let serving = regions.into_iter().flat_map(|region| [of(region, false), of(region, true)]);
        serving.into_iter().find(|nodes| !nodes.is_empty()).unwrap_or_default()
    }

    /// The current input of the planner.
    pub(super) fn topology(&self) -> Topology {
        let node = |(site, at): (usize, &Site)| Node {
            id: id(site),
            role: if at.origin { Role::Origin } else { Role::Relay },
            region: region_name(at.region),
            weight: 1,
            usable: at.usable,
            draining: false,
        };
        let nodes: Vec<Node> = self.sites.iter().enumerate().map(node).collect();
        Topology::new(&nodes, self.options)
    }

    /// The origin that owns a stream.
    pub(super) fn owner(&self, stream: usize) -> usize {
        stream % self.origins
    }
}

pub(super) fn region_name(region: usize) -> String {
    format!("r{region:02}")
}

/// Id of a node in the cluster.
pub(super) fn id(site: usize) -> u64 {
    site as u64 + 1
}

/// Index of the node with this id.
pub(super) fn site(id: u64) -> usize {
    usize::try_from(id.saturating_sub(1)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_region_serves_one_without_nodes() {
        let mut world = World::new(3, 40, 4, Options::default(), &mut Rng::new(3));
        assert_eq!(world.serving(2).len(), 10);
        assert!(world.serving(0).iter().all(|node| !world.sites[*node].origin));
        for site in world.sites.iter_mut().filter(|site| site.region == 2) {
            site.died_us = Some(0);
        }
        let serving = world.serving(2);
        let nearest = (0..4)
            .filter(|region| *region != 2)
            .min_by(|a, b| world.between(2, *a).total_cmp(&world.between(2, *b)));
        assert!(serving.iter().all(|node| Some(world.sites[*node].region) == nearest));
    }

    #[test]
    fn delays_are_symmetric_and_short_within_a_region() {
        let world = World::new(3, 8, 4, Options::default(), &mut Rng::new(3));
        assert_eq!(world.one_way_us(3, 4), world.one_way_us(4, 3));
        assert_eq!((world.one_way_us(3, 7), world.loss(3, 7)), (LOCAL_DELAY_US, 0.0));
        assert!(world.one_way_us(3, 4) > 5_000 && world.loss(3, 4) > 0.001);
    }
}
