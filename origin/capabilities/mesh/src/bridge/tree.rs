//! This node's position in each stream's tree, replanned when the nodes or the tree policy change.
//! The planner is in `headwater_relay::plan`.

use std::collections::HashMap;

use headwater_cluster::command::{NodeState, Role as NodeRole};
use headwater_cluster::id::NodeId;
use headwater_cluster::state::NodeRecord;
use headwater_cluster::view::View;
use headwater_media::{StreamName, WallTime};
use headwater_relay::choice;
use headwater_relay::plan::links::Links;
use headwater_relay::plan::{Node, Options, Parents, Role, Topology};

use super::tree_policy::{self, TreeOverrides};

/// Time for the cluster to notice all nodes of a region that returns from a partition.
const REJOIN_SETTLE_MICROS: i64 = 1_000_000;

/// Maximum cached plans; the cache is cleared when full.
const PLANS_MAX: usize = 4_096;

/// The nodes of a view, as input for the planner.
pub(crate) fn nodes_of(view: &View) -> Vec<Node> {
    view.nodes().map(node).collect()
}

fn node(record: &NodeRecord) -> Node {
    let info = &record.info;
    Node {
        id: info.id.0,
        role: match info.role {
            NodeRole::Origin => Role::Origin,
            NodeRole::Relay => Role::Relay,
        },
        region: info.region.to_string(),
        weight: info.capacity_mbps,
        usable: record.state() != NodeState::Down,
        draining: record.state() == NodeState::Draining,
    }
}

/// How long the same detours are offered: each may take a second to fail.
const DETOUR_MICROS: i64 = 5_000_000;
const NEIGHBOUR_DETOURS_MAX: usize = 2;
/// How long a relay's stream starves before a neighbour asks other regions for it. By then the
/// cluster knows if the relay died.
const ABROAD_AFTER_MICROS: i64 = 2_000_000;

/// The current topology and the plans cached for it.
pub(super) struct Tree {
    me: NodeId,
    overrides: TreeOverrides,
    options: Options,
    links: Links,
    /// Version of the cluster configuration from which `options` and `links` were read.
    config: u64,
    /// Log index of the last view applied.
    index: u64,
    nodes: Vec<Node>,
    /// When the cluster last considered this node down.
    down_at: Option<WallTime>,
    topology: Topology,
    /// The owner and this node's parents, by stream.
    plans: HashMap<StreamName, (NodeId, Option<Parents>)>,
    /// The neighbours whose streams starve here: since when, and when that was last seen.
    starving: HashMap<NodeId, (WallTime, WallTime)>,
}

impl Tree {
    pub(super) fn new(me: NodeId, overrides: TreeOverrides) -> Self {
        let options = overrides.over(Options::default());
        let topology = Topology::new(&[], options);
        Self {
            me,
            overrides,
            options,
            links: Links::default(),
            config: 0,
            index: 0,
            starving: HashMap::new(),
            nodes: Vec::new(),
            down_at: None,
            topology,
            plans: HashMap::new(),
        }
    }

    /// Updates the topology from the view and returns whether it changed. The update may be
    /// deferred, so call this periodically.
    pub(super) fn update(&mut self, view: &View, now: WallTime) -> bool {
        if view.index() == self.index {
            return false;
        }
        let nodes = nodes_of(view);
        if self.is_rejoining(&nodes, now) {
            return false;
        }
        self.index = view.index();
        if !self.read_policy(view) && nodes == self.nodes {
            return false;
        }
        self.topology = Topology::with_links(&nodes, self.options, &self.links);
        self.nodes = nodes;
        self.plans.clear();
        true
    }

    /// Whether this node is partitioned from the cluster or has just returned, and should keep its
    /// last tree. Its neighbours return with it but are marked up one by one. Planning in between
    /// would leave it without parents, or make it the region's only gateway, pulling everything
    /// from the owners.
    fn is_rejoining(&mut self, nodes: &[Node], now: WallTime) -> bool {
        let me = self.me.0;
        let is_up = |nodes: &[Node]| nodes.iter().any(|node| node.id == me && node.usable);
        if !is_up(nodes) {
            self.down_at = Some(now);
        }
        let is_past = |at: WallTime| now.micros_since(at) >= REJOIN_SETTLE_MICROS;
        self.down_at.take_if(|at| is_past(*at));
        // A restarted node has no tree to keep.
        self.down_at.is_some() && is_up(&self.nodes)
    }

    /// Reads the cluster's tree policy and returns whether it changed.
    fn read_policy(&mut self, view: &View) -> bool {
        let version = view.config().version;
        if version == self.config {
            return false;
        }
        self.config = version;
        let before = (self.options, std::mem::replace(&mut self.links, tree_policy::links(view)));
        self.options = tree_policy::read(view).unwrap_or(self.options);
        if let Some(conflict_warning) = self.overrides.conflict_warning(self.options) {
            tracing::warn!("{conflict_warning}");
        }
        before.0 != self.options || before.1 != self.links
    }

    /// This node's planned parents for the stream.
    pub(super) fn parents(&mut self, stream: &StreamName, owner: NodeId) -> Option<Parents> {
        if let Some((of, parents)) = self.plans.get(stream)
            && *of == owner
        {
            return *parents;
        }
        let mut parents = self.topology.plan(stream, owner.0).parents(self.me.0);
        if let Some(parents) = parents.as_mut().filter(|_| self.is_relay_nearby(owner)) {
            // Or the relay's death would draw the next owner's stream to another region and back.
            parents.second.take_if(|second| !self.is_nearby(*second));
        }
        if self.plans.len() >= PLANS_MAX {
            self.plans.clear();
        }
        self.plans.insert(stream.clone(), (owner, parents));
        parents
    }

    /// See [`Plan::detours`](headwater_relay::plan::Plan::detours).
    /// A relay's stream is first looked for in its own region.
    pub(super) fn detours(
        &mut self,
        stream: &StreamName,
        owner: NodeId,
        now: WallTime,
    ) -> Vec<u64> {
        // Rotate, because the detours may be partitioned too.
        let turn = usize::try_from(now.0 / DETOUR_MICROS).unwrap_or_default();
        let planned = self.topology.plan(stream, owner.0).detours(self.me.0, turn);
        if !self.is_relay_nearby(owner) {
            return planned;
        }
        let usable = self.nodes.iter().filter(|node| node.usable).map(|node| node.id);
        let others = usable.filter(|node| ![self.me.0, owner.0].contains(node));
        let mut detours: Vec<_> = others.filter(|node| self.is_nearby(*node)).collect();
        let skipped = turn % detours.len().max(1);
        detours.rotate_left(skipped);
        detours.truncate(NEIGHBOUR_DETOURS_MAX);
        self.starving.retain(|_, (_, seen)| now.micros_since(*seen) < DETOUR_MICROS);
        let (since, seen) = self.starving.entry(owner).or_insert((now, now));
        *seen = now;
        if now.micros_since(*since) >= ABROAD_AFTER_MICROS {
            detours.extend(planned);
        }
        detours
    }

    fn node(&self, id: u64) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Whether `other` is in this node's region.
    fn is_nearby(&self, other: u64) -> bool {
        let pair = self.node(self.me.0).zip(self.node(other));
        pair.is_some_and(|(me, other)| me.region == other.region)
    }

    fn is_relay_nearby(&self, other: NodeId) -> bool {
        self.node(other.0).is_some_and(|node| node.role == Role::Relay) && self.is_nearby(other.0)
    }

    /// Whether this node may keep `parent` regardless of the plan.
    pub(super) fn may_stay(&self, stream: &StreamName, owner: NodeId, parent: u64) -> bool {
        choice::may_stay(&self.topology.plan(stream, owner.0), self.me.0, parent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejoining_node_keeps_its_tree_until_its_neighbours_are_marked_up() {
        let node = |id: u64, usable: bool| Node {
            id,
            role: Role::Relay,
            region: "a".to_owned(),
            weight: 1,
            usable,
            draining: false,
        };
        let mut tree = Tree::new(NodeId(2), TreeOverrides::default());
        let at = |ms: i64| WallTime(1_700_000_000_000_000 + ms * 1_000);
        assert!(!tree.is_rejoining(&[node(1, true), node(2, false)], at(0)), "no tree to keep");
        tree.nodes = vec![node(1, true), node(2, false)];
        assert!(
            !tree.is_rejoining(&[node(1, true), node(2, true)], at(1)),
            "the last tree lacks it"
        );
        tree.nodes = vec![node(1, true), node(2, true)];
        assert!(!tree.is_rejoining(&[node(1, false), node(2, true)], at(5_000)));
        assert!(tree.is_rejoining(&[node(1, false), node(2, false)], at(6_000)));
        assert!(tree.is_rejoining(&[node(1, false), node(2, true)], at(6_999)));
        assert!(!tree.is_rejoining(&[node(1, true), node(2, true)], at(7_000)));
    }

    #[test]
    fn the_way_around_a_relay_that_owns_a_stream_leaves_its_region_last() {
        let nodes = [
            (Role::Origin, "eu"),
            (Role::Origin, "eu"),
            (Role::Relay, "au"),
            (Role::Relay, "au"),
            (Role::Relay, "au"),
        ];
        let node = |(id, (role, region)): (u64, (Role, &str))| Node {
            id,
            role,
            region: region.into(),
            weight: 1_000,
            usable: true,
            draining: false,
        };
        let nodes: Vec<_> = (1..).zip(nodes).map(node).collect();
        let topology = Topology::new(&nodes, Options::default());
        let mut tree = Tree { nodes, topology, ..Tree::new(NodeId(4), TreeOverrides::default()) };
        let stream = StreamName::parse("cam").unwrap();
        assert_eq!(tree.detours(&stream, NodeId(3), WallTime(0)), [5]);
        let later = tree.detours(&stream, NodeId(3), WallTime(ABROAD_AFTER_MICROS));
        assert!(matches!(later[..], [5, 1 | 2]), "{later:?}");
        assert_eq!(tree.detours(&stream, NodeId(3), WallTime(60_000_000)), [5]);

        tree.nodes.pop();
        tree.topology = Topology::new(&tree.nodes, Options::default());
        let parents = tree.parents(&stream, NodeId(3)).unwrap();
        assert_eq!((parents.first, parents.second), (3, None));
    }
}
