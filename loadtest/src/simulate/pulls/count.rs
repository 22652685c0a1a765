//! Statistics over all pulls.

use headwater_relay::choice::SwitchReason;
use serde::Serialize;

use super::super::traffic::OVERLOAD;
use super::super::world::World;
use super::{HOPS_MAX, Pulls};

/// Copies of streams between nodes.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct Copies {
    /// All copies from node to node.
    pub(in super::super) hops: u64,
    /// Of them, copies between regions.
    pub(in super::super) far: u64,
    /// Minimum between regions: one into each region where a stream is watched.
    pub(in super::super) far_least: u64,
    /// That minimum by link, indexed as `Traffic::links`: directly from the owner's region.
    pub(in super::super) least: Vec<u64>,
}

/// Viewers by the path of their stream.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct Paths {
    /// Viewers by number of hops between the owner and their node.
    pub(in super::super) depths: Vec<u64>,
    /// Viewers whose path includes an overloaded node or link: they miss frames.
    pub(in super::super) with_gaps: u64,
}

/// How often nodes changed a stream's parent, by the relay's reasons.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Switches {
    /// The node had no parent.
    pub first: u64,
    /// The plan no longer includes the previous parent.
    pub planned: u64,
    /// The previous parent was silent.
    pub lost: u64,
    /// The previous parent did not have the stream.
    pub refused: u64,
    /// A better parent was stable.
    pub better: u64,
    /// The previous parent dropped group after group. Never happens here, as single frames are not
    /// simulated.
    pub strained: u64,
}

impl Switches {
    pub(super) fn count(&mut self, reason: SwitchReason) {
        *match reason {
            SwitchReason::First => &mut self.first,
            SwitchReason::Planned => &mut self.planned,
            SwitchReason::Lost => &mut self.lost,
            SwitchReason::Refused => &mut self.refused,
            SwitchReason::Better => &mut self.better,
            SwitchReason::Strained => &mut self.strained,
        } += 1;
    }
}

impl Pulls {
    /// Counts copies.
    pub(in super::super) fn count(&self, world: &World) -> Copies {
        let regions = world.regions();
        let links = self.traffic.links.iter().enumerate();
        let far = links.filter(|(link, _)| link / regions != link % regions);
        let mut copies = Copies {
            hops: self.traffic.copies.iter().sum(),
            far: far.map(|(_, copies)| copies).sum(),
            far_least: 0,
            least: vec![0; regions * regions],
        };
        let mut reached = vec![false; regions];
        for stream in &self.streams {
            reached.fill(false);
            for (node, _) in stream.pulls.iter().filter(|(_, pull)| pull.viewers > 0) {
                reached[world.sites[*node].region] = true;
            }
            let home = world.sites[stream.owner].region;
            reached[home] = false;
            let least = &mut copies.least[home * regions..(home + 1) * regions];
            least
                .iter_mut()
                .zip(&reached)
                .for_each(|(least, reached)| *least += u64::from(*reached));
        }
        copies.far_least = copies.least.iter().sum();
        copies
    }

    /// Traces every viewer's stream back to its owner.
    pub(in super::super) fn paths(&self, world: &World) -> Paths {
        let mut paths = Paths::default();
        for stream in &self.streams {
            for (node, pull) in stream.pulls.iter().filter(|(_, pull)| pull.viewers > 0) {
                let (mut at, mut depth) = (*node, 0);
                let mut slowdown = self.traffic.slowdown(world, at, at);
                while let Some(parent) = stream.pulls.get(&at).and_then(|pull| pull.parent)
                    && depth < HOPS_MAX
                {
                    slowdown = slowdown.max(self.traffic.slowdown(world, parent, at));
                    (at, depth) = (parent, depth + 1);
                }
                if paths.depths.len() <= depth {
                    paths.depths.resize(depth + 1, 0);
                }
                paths.depths[depth] += u64::from(pull.viewers);
                paths.with_gaps += if slowdown > OVERLOAD { u64::from(pull.viewers) } else { 0 };
            }
        }
        paths
    }
}
