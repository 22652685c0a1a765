//! Load on nodes' uplinks and on links between regions, and how overload delays streams.
//!
//! An overloaded uplink is shared evenly: everything it carries slows down by the same factor.

use super::Options;
use super::world::{Site, World};

/// Size of a keyframe, as the duration of stream with the same number of bytes.
const KEYFRAME_US: f64 = 250_000.0;
/// A node counts as overloaded above this multiple of its uplink. Copies for other nodes can take a
/// node that is full of viewers slightly above its uplink, which variations in bitrate hide.
pub(super) const OVERLOAD: f64 = 1.01;

/// Streams that are sent now.
pub(super) struct Traffic {
    /// Capacity of each node's uplink, and of a link between two regions, in streams.
    uplinks: Vec<f64>,
    link_streams: f64,
    regions: usize,
    /// Copies that each node sends to other nodes.
    pub(super) copies: Vec<u64>,
    /// Viewers of each node.
    pub(super) viewers: Vec<u64>,
    /// Copies between regions; see [`link`](Self::link) for the index.
    pub(super) links: Vec<u64>,
}

impl Traffic {
    pub(super) fn new(world: &World, options: &Options) -> Self {
        let streams = |bits: u64| bits as f64 / options.bitrate as f64;
        let origins = options.origin_uplink.unwrap_or(options.uplink);
        let uplink = |site: &Site| streams(if site.origin { origins } else { options.uplink });
        Self {
            uplinks: world.sites.iter().map(uplink).collect(),
            link_streams: streams(options.link),
            regions: world.regions(),
            copies: vec![0; world.sites.len()],
            viewers: vec![0; world.sites.len()],
            links: vec![0; world.regions() * world.regions()],
        }
    }

    /// Index in `links` of the link between two nodes' regions.
    fn link(&self, world: &World, from: usize, to: usize) -> usize {
        world.sites[from].region * self.regions + world.sites[to].region
    }

    /// A node starts sending a stream to another one.
    pub(super) fn begin(&mut self, world: &World, from: usize, to: usize) {
        let link = self.link(world, from, to);
        self.copies[from] += 1;
        self.links[link] += 1;
    }

    /// A node stops sending a stream to another one.
    pub(super) fn end(&mut self, world: &World, from: usize, to: usize) {
        let link = self.link(world, from, to);
        self.copies[from] = self.copies[from].saturating_sub(1);
        self.links[link] = self.links[link].saturating_sub(1);
    }

    /// Whether a node has capacity for another stream.
    pub(super) fn has_capacity(&self, node: usize) -> bool {
        (self.copies[node] + self.viewers[node] + 1) as f64 <= self.uplinks[node]
    }

    /// Further streams that a node can send within a `share` of its uplink; negative above it.
    pub(super) fn spare(&self, node: usize, share: f64) -> f64 {
        self.uplinks[node] * share - (self.copies[node] + self.viewers[node]) as f64
    }

    /// Demand on a node as a multiple of its uplink.
    pub(super) fn demand(&self, node: usize) -> f64 {
        (self.copies[node] + self.viewers[node]) as f64 / self.uplinks[node]
    }

    /// Factor by which sending from one node to another is slowed down, or to its own viewers if
    /// both are the same. At least 1; above that, frames are dropped.
    pub(super) fn slowdown(&self, world: &World, from: usize, to: usize) -> f64 {
        let link = self.link(world, from, to);
        let far = world.sites[from].region != world.sites[to].region;
        let link = if far { self.links[link] as f64 / self.link_streams } else { 0.0 };
        self.demand(from).max(link).max(1.0)
    }

    /// Extra delay of the first frame.
    pub(super) fn delay_us(&self, world: &World, from: usize, to: usize) -> u64 {
        ((self.slowdown(world, from, to) - 1.0) * KEYFRAME_US) as u64
    }
}

#[cfg(test)]
mod tests {
    use headwater_relay::plan;

    use super::super::rng::Rng;
    use super::*;

    #[test]
    fn overloaded_uplinks_and_links_delay_streams() {
        let world = World::new(3, 8, 4, plan::Options::default(), &mut Rng::new(3));
        let options = Options { uplink: 40_000_000, link: 20_000_000, ..Options::small() };
        let mut traffic = Traffic::new(&world, &options);
        // Nodes 3 and 7 are in region 0, 4 and 8 in region 1.
        (0..5).for_each(|_| traffic.begin(&world, 3, 4));
        assert_eq!((traffic.demand(3), traffic.slowdown(&world, 3, 4)), (0.5, 1.0));
        traffic.begin(&world, 7, 8);
        assert!(traffic.slowdown(&world, 3, 4) > 1.1, "both regions' nodes share the link");
        assert_eq!(traffic.delay_us(&world, 3, 7), 0);
        traffic.viewers[3] = 4;
        assert!(traffic.has_capacity(3));
        traffic.viewers[3] = 15;
        assert!(!traffic.has_capacity(3));
        assert_eq!(traffic.delay_us(&world, 3, 7), 250_000, "twice as much as it can");
        (0..5).for_each(|_| traffic.end(&world, 3, 4));
        assert_eq!((traffic.copies[3], traffic.links[1]), (0, 1));
    }
}
