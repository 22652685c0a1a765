//! Plans the tree by which a stream reaches all nodes from its owner.
//!
//! The plan is a pure function of the cluster's nodes, the stream's name and its owner, so every
//! node computes the same tree without communication. For each stream, some nodes of each region
//! are gateways, which receive it from the owner's region; the region's other nodes receive it from
//! them. No node has more than `max_children` children while enough nodes may have children;
//! further nodes are one level deeper. Each node has a second parent for when the first is silent.
//!
//! Every plan guarantees:
//! - First parents lead from each node to the owner.
//! - A node's second parent does not receive the stream through its first one, unless that is the
//!   owner.
//! - Switching to second parents never creates a cycle: both parents of a node come before it in
//!   one order of all nodes. The exception is the one node that has only the owner before it: its
//!   second parent, if any, comes after it, but does not receive the stream through it by first
//!   parents.
//!
//! The hashes in `hash` are part of the protocol between nodes.

mod assignment;
mod hash;
pub mod links;
mod owner_region;
mod query;
mod region;
mod slots;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

use headwater_media::StreamName;

use self::assignment::{Assignment, Layout};
use self::links::Links;
use self::owner_region::OwnerRegion;
use self::region::Region;

/// A node's role in the tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// May own streams.
    Origin,
    /// Never owns a stream.
    Relay,
}

/// A node of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    /// Its id.
    pub id: u64,
    /// Its role.
    pub role: Role,
    /// Its region.
    pub region: String,
    /// Its capacity, in any unit that all nodes share: the chance to be a gateway is proportional
    /// to it.
    pub weight: u32,
    /// Whether it takes part. An unusable node has no parents and no children, but an owner keeps
    /// its children until the stream has another owner.
    pub usable: bool,
    /// Whether it is about to shut down: it has no children unless no other node can have them.
    pub draining: bool,
}

/// An operator's settings for all trees; they must be the same on all nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// Gateways per region, at least 1. With only one, a region's nodes use the owner's region when
    /// their gateway is silent.
    pub gateways: u32,
    /// Maximum number of children of a node per stream, at least 2.
    pub max_children: u32,
}

impl Default for Options {
    fn default() -> Self {
        Self { gateways: 2, max_children: 32 }
    }
}

/// The nodes, prepared for planning. Built once for each change of the nodes; cheap to clone.
#[derive(Clone, Debug)]
pub struct Topology(Arc<Inner>);

/// A slot of a region: see `slots`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct RegionSlot {
    region: usize,
    slot: u32,
}

/// A node's position in the topology.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Location {
    region: usize,
    member: usize,
}

/// The owner of a stream. It is a member of its region only if it is usable.
#[derive(Clone, Copy, Debug)]
struct Root {
    id: u64,
    region: usize,
    member: Option<usize>,
}

#[derive(Debug)]
struct Inner {
    options: Options,
    regions: Vec<Region>,
    /// The usable nodes.
    members: HashMap<u64, Location>,
    /// The regions of unusable nodes, which may still own streams.
    unusable: HashMap<u64, usize>,
    /// The number of each region's first gateway.
    first_gateways: Vec<usize>,
    /// The total number of gateways.
    gateway_count: u32,
}

impl Topology {
    /// The topology of these nodes. Of several with the same id, the first counts.
    #[must_use]
    pub fn new(nodes: &[Node], options: Options) -> Self {
        Self::with_links(nodes, options, &Links::default())
    }

    /// The same, also considering the quality of nodes' links to other regions.
    #[must_use]
    pub fn with_links(nodes: &[Node], options: Options, links: &Links) -> Self {
        let options = Options {
            gateways: options.gateways.max(1),
            max_children: options.max_children.max(2),
        };
        let mut by_region: BTreeMap<&str, Vec<&Node>> = BTreeMap::new();
        let mut known = HashSet::with_capacity(nodes.len());
        for node in nodes.iter().filter(|node| known.insert(node.id)) {
            by_region.entry(&node.region).or_default().push(node);
        }
        let mut inner = Inner {
            options,
            regions: Vec::with_capacity(by_region.len()),
            members: HashMap::with_capacity(nodes.len()),
            unusable: HashMap::new(),
            first_gateways: Vec::with_capacity(by_region.len()),
            gateway_count: 0,
        };
        for (index, (name, nodes)) in by_region.into_iter().enumerate() {
            let (usable, unusable): (Vec<&Node>, Vec<&Node>) =
                nodes.into_iter().partition(|node| node.usable);
            let region = Region::new(name, &usable, &options, links);
            let members = region.ids.iter().enumerate();
            inner
                .members
                .extend(members.map(|(member, id)| (*id, Location { region: index, member })));
            inner.unusable.extend(unusable.iter().map(|node| (node.id, index)));
            inner.first_gateways.push(inner.gateway_count as usize);
            inner.gateway_count += region.shape.top_slots;
            inner.regions.push(region);
        }
        Self(Arc::new(inner))
    }

    /// The tree of a stream owned by `owner`. Cheap: regions are planned when they are first
    /// needed.
    #[must_use]
    pub fn plan(&self, stream: &StreamName, owner: u64) -> Plan {
        Plan::new(Arc::clone(&self.0), hash::of_text(stream.as_str()), owner)
    }

    /// The ids of all usable nodes, region by region.
    pub fn nodes(&self) -> impl Iterator<Item = u64> {
        self.0.regions.iter().flat_map(|region| region.ids.iter().copied())
    }

    /// The options in effect.
    #[must_use]
    pub fn options(&self) -> Options {
        self.0.options
    }
}

impl Inner {
    /// The number of a gateway among those of all regions.
    fn gateway_number(&self, gateway: RegionSlot) -> usize {
        self.first_gateways[gateway.region] + gateway.slot as usize
    }

    fn gateways_of(&self, region: usize) -> impl Iterator<Item = RegionSlot> {
        (0..self.regions[region].shape.top_slots).map(move |slot| RegionSlot { region, slot })
    }

    fn gateway_key(&self, gateway: RegionSlot) -> u64 {
        hash::pair(self.regions[gateway.region].key, hash::of_number(u64::from(gateway.slot)))
    }

    fn root(&self, owner: u64) -> Option<Root> {
        let at = self.members.get(&owner);
        let region = at.map(|at| at.region).or_else(|| self.unusable.get(&owner).copied())?;
        Some(Root { id: owner, region, member: at.map(|at| at.member) })
    }
}

/// The nodes from which a node receives a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Parents {
    /// The regular parent.
    pub first: u64,
    /// The parent for when the first is silent; none if no other node can serve.
    pub second: Option<u64>,
    /// Why the first parent was chosen.
    pub reason: Reason,
}

/// Why a node takes a stream from its first parent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Reason {
    /// It is in the owner's region, and the owner has capacity.
    NearOwner,
    /// It is in the owner's region, but the owner is full: another node there feeds it.
    OwnerFull,
    /// It is its region's gateway of this number, from 0 on, and the owner has capacity.
    Gateway(u32),
    /// It is a gateway, but the owner is full: another node of the owner's region feeds it.
    GatewayOwnerFull(u32),
    /// It is a gateway, but the owner's whole region is full: another region feeds it.
    GatewayRegionFull(u32),
    /// Its region's gateways are full, so it feeds part of the region itself.
    Branch,
    /// A gateway of its region feeds it.
    FromGateway,
    /// Its region's gateways are full: another node there feeds it.
    Deeper,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NearOwner => write!(f, "in the owner's region"),
            Self::OwnerFull => write!(f, "in the owner's region, the owner is full"),
            Self::Gateway(number) => write!(f, "gateway {} of its region", number + 1),
            Self::GatewayOwnerFull(number) => {
                write!(f, "gateway {} of its region, the owner is full", number + 1)
            }
            Self::GatewayRegionFull(number) => {
                write!(f, "gateway {} of its region, the owner's region is full", number + 1)
            }
            Self::Branch => write!(f, "shares the load of its region's gateways"),
            Self::FromGateway => write!(f, "from a gateway of its region"),
            Self::Deeper => write!(f, "its region's gateways are full"),
        }
    }
}

/// The tree of one stream.
#[derive(Debug)]
pub struct Plan {
    inner: Arc<Inner>,
    stream: u64,
    root: Option<Root>,
    /// The owner's region, once it was needed.
    owner_region: OnceLock<OwnerRegion>,
    /// The other regions, once they were needed.
    regions: Vec<OnceLock<Assignment>>,
}

impl Plan {
    fn new(inner: Arc<Inner>, stream: u64, owner: u64) -> Self {
        let root = inner.root(owner);
        let regions = inner.regions.iter().map(|_| OnceLock::new()).collect();
        Self { inner, stream, root, owner_region: OnceLock::new(), regions }
    }

    fn owner_region(&self, root: Root) -> &OwnerRegion {
        self.owner_region.get_or_init(|| {
            owner_region::plan(&self.inner, root, self.stream, |region| self.outer(root, region))
        })
    }

    /// A region other than the owner's.
    fn outer(&self, root: Root, index: usize) -> &Assignment {
        self.regions[index].get_or_init(|| {
            let region = &self.inner.regions[index];
            let layout = Layout {
                shape: region.shape,
                loads: Cow::Borrowed(&region.loads),
                max_children: self.inner.options.max_children,
                taken: 0,
                owner: None,
                flat: false,
                weights: region.weights(&self.inner.regions[root.region].name),
            };
            Assignment::new(region, self.stream, layout)
        })
    }
}
