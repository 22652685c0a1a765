//! Which node pulls which stream from which parent. Mirrors `headwater_relay::pulls`, with the real
//! planner and the real parent selection.

mod count;
mod search;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use headwater_media::StreamName;
use headwater_relay::choice::{Choice, ChoiceOptions, Offer};
use headwater_relay::plan::{Plan, Topology};

pub(super) use self::count::Copies;
pub use self::count::Switches;

use super::Options;
use super::clock::Clock;
use super::hops::{Hops, NEVER_US};
use super::rng::Rng;
use super::traffic::Traffic;
use super::world::{World, id};

/// More hops than any tree has: limits loops that follow parents.
const HOPS_MAX: usize = 64;

/// A stream at a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct PullId {
    pub(super) stream: usize,
    pub(super) node: usize,
}

/// The network between nodes.
pub(super) struct Net<'a> {
    pub(super) world: &'a World,
    pub(super) rng: &'a mut Rng,
}

/// Follow-up work, to be scheduled as events.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Due {
    /// The stream is unused since `since_us`: stop pulling it after a while.
    Idle { at: PullId, since_us: u64 },
    /// Look for a better parent at `at_us`.
    Recheck { at: PullId, at_us: u64 },
}

/// A stream that a node pulls.
#[derive(Clone, Debug)]
pub(super) struct Pull {
    choice: Choice,
    /// The sending node; `None` during a search, or before the parent's death is noticed.
    pub(super) parent: Option<usize>,
    pub(super) viewers: u32,
    children: u32,
    /// When the parent has the stream and has confirmed the subscription.
    flows_us: u64,
    /// When the first frame has arrived.
    ready_us: u64,
    /// Since when the stream is unused.
    idle_us: Option<u64>,
    /// When to look for a better parent.
    recheck_us: u64,
}

struct Stream {
    name: StreamName,
    owner: usize,
    plan: Option<Plan>,
    pulls: BTreeMap<usize, Pull>,
}

/// All pulls of all nodes.
pub(super) struct Pulls {
    topology: Topology,
    streams: Vec<Stream>,
    hops: Hops,
    clock: Clock,
    /// Candidates of the last search; kept only to reuse the allocation.
    offers: Vec<Offer>,
    pub(super) traffic: Traffic,
    pub(super) switches: Switches,
    pub(super) due: Vec<Due>,
}

/// Edges changed by a new plan.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Moved {
    /// Edges whose planned parent changed.
    pub(super) edges: u64,
    /// Edges in use.
    pub(super) of: u64,
}

/// A stream that a dead node was pulling.
#[derive(Clone, Debug)]
pub(super) struct Lost {
    pub(super) stream: usize,
    pub(super) viewers: u32,
    /// Nodes that pulled it from there.
    pub(super) orphans: Vec<usize>,
}

impl Pulls {
    pub(super) fn new(world: &World, options: &Options) -> anyhow::Result<Self> {
        let stream = |index: usize| {
            let name = StreamName::parse(&format!("show/{index}"))?;
            Ok(Stream { name, owner: world.owner(index), plan: None, pulls: BTreeMap::new() })
        };
        let clock = Clock::new();
        Ok(Self {
            topology: world.topology(),
            streams: (0..options.streams).map(stream).collect::<anyhow::Result<_>>()?,
            hops: Hops::new(world.sites.len(), clock),
            clock,
            offers: Vec::new(),
            traffic: Traffic::new(world, options),
            switches: Switches::default(),
            due: Vec::new(),
        })
    }

    pub(super) fn get(&self, stream: usize, node: usize) -> Option<&Pull> {
        self.streams[stream].pulls.get(&node)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &StreamName> {
        self.streams.iter().map(|stream| &stream.name)
    }

    /// For each node, up to `count` of the streams that it pulls: those with the most viewers there.
    pub(super) fn most_watched(&self, world: &World, count: usize) -> Vec<Vec<usize>> {
        let mut by_node = vec![Vec::new(); world.sites.len()];
        for (index, stream) in self.streams.iter().enumerate() {
            for (node, pull) in &stream.pulls {
                by_node[*node].push((Reverse(pull.viewers), index));
            }
        }
        let first = |mut streams: Vec<(Reverse<u32>, usize)>| {
            if streams.len() > count {
                streams.select_nth_unstable(count);
            }
            streams.into_iter().take(count).map(|(_, stream)| stream).collect()
        };
        by_node.into_iter().map(first).collect()
    }

    fn plan(&mut self, stream: usize) -> &Plan {
        let Self { topology, streams, .. } = self;
        let stream = &mut streams[stream];
        stream.plan.get_or_insert_with(|| topology.plan(&stream.name, id(stream.owner)))
    }

    /// Makes a node pull a stream. Returns when its first frame arrives.
    pub(super) fn pull(&mut self, net: &mut Net<'_>, at: PullId, now_us: u64) -> u64 {
        self.pull_times(net, at, now_us).1
    }

    /// Returns when the node has the stream, and when its first frame arrives.
    fn pull_times(&mut self, net: &mut Net<'_>, at: PullId, now_us: u64) -> (u64, u64) {
        let stream = &mut self.streams[at.stream];
        if at.node == stream.owner {
            return (now_us, now_us);
        }
        if let Some(pull) = stream.pulls.get_mut(&at.node) {
            pull.idle_us = None;
            return (pull.flows_us.max(now_us), pull.ready_us.max(now_us));
        }
        let pull = Pull {
            choice: Choice::new(ChoiceOptions::default(), self.clock.at(now_us)),
            parent: None,
            viewers: 0,
            children: 0,
            flows_us: NEVER_US,
            ready_us: NEVER_US,
            idle_us: None,
            recheck_us: NEVER_US,
        };
        stream.pulls.insert(at.node, pull);
        self.search_parent(net, at, now_us);
        self.get(at.stream, at.node).map_or((now_us, now_us), |pull| (pull.flows_us, pull.ready_us))
    }

    /// The subscription travels up and the newest group down.
    fn subscribe(
        &mut self,
        net: &mut Net<'_>,
        at: PullId,
        parent: usize,
        now_us: u64,
    ) -> (u64, u64) {
        let link_us = net.world.one_way_us(at.node, parent);
        let loss = net.world.loss(at.node, parent);
        // Lost packets arrive one round trip later.
        let late = |rng: &mut Rng| if rng.uniform() < loss { 2 * link_us } else { 0 };
        let asked_us = now_us + link_us + late(net.rng);
        let (flows_us, ready_us) = self.pull_times(net, PullId { node: parent, ..at }, asked_us);
        self.traffic.begin(net.world, parent, at.node);
        if let Some(pull) = self.streams[at.stream].pulls.get_mut(&parent) {
            pull.children += 1;
            pull.idle_us = None;
        }
        let back_us = link_us + late(net.rng);
        let delay_us = self.traffic.delay_us(net.world, parent, at.node);
        (flows_us + back_us, ready_us + back_us + delay_us)
    }

    /// Adds a viewer at a node that pulls the stream.
    pub(super) fn add_viewer(&mut self, at: PullId) {
        self.traffic.viewers[at.node] += 1;
        if let Some(pull) = self.streams[at.stream].pulls.get_mut(&at.node) {
            pull.viewers += 1;
        }
    }

    /// Removes a viewer.
    pub(super) fn leave(&mut self, at: PullId, now_us: u64) {
        let viewers = &mut self.traffic.viewers[at.node];
        *viewers = viewers.saturating_sub(1);
        if let Some(pull) = self.streams[at.stream].pulls.get_mut(&at.node) {
            pull.viewers = pull.viewers.saturating_sub(1);
            self.idle(at, now_us);
        }
    }

    /// Records if the stream is no longer used at the node.
    fn idle(&mut self, at: PullId, now_us: u64) {
        let Some(pull) = self.streams[at.stream].pulls.get_mut(&at.node) else { return };
        if pull.viewers == 0 && pull.children == 0 {
            pull.idle_us = Some(now_us);
            self.due.push(Due::Idle { at, since_us: now_us });
        }
    }

    /// Removes the node from `parent`'s children.
    fn remove_child(&mut self, net: &Net<'_>, at: PullId, parent: usize, now_us: u64) {
        self.traffic.end(net.world, parent, at.node);
        if let Some(pull) = self.streams[at.stream].pulls.get_mut(&parent) {
            pull.children = pull.children.saturating_sub(1);
            self.idle(PullId { node: parent, ..at }, now_us);
        }
    }

    /// Leaves the parent, if there is one.
    fn leave_parent(&mut self, net: &Net<'_>, at: PullId, now_us: u64) {
        let pull = self.streams[at.stream].pulls.get_mut(&at.node);
        if let Some(parent) = pull.and_then(|pull| pull.parent.take()) {
            self.remove_child(net, at, parent, now_us);
        }
    }

    /// Stops pulling a stream that is unused since `since_us`.
    pub(super) fn stop_pulling(&mut self, net: &Net<'_>, at: PullId, since_us: u64, now_us: u64) {
        if self.get(at.stream, at.node).is_some_and(|pull| pull.idle_us == Some(since_us)) {
            self.leave_parent(net, at, now_us);
            self.streams[at.stream].pulls.remove(&at.node);
        }
    }

    /// Removes a dead node, and returns what it was pulling.
    pub(super) fn die(&mut self, net: &Net<'_>, node: usize, now_us: u64) -> Vec<Lost> {
        let mut lost = Vec::new();
        for stream in 0..self.streams.len() {
            let at = PullId { stream, node };
            self.leave_parent(net, at, now_us);
            let Some(pull) = self.streams[stream].pulls.remove(&node) else { continue };
            let pulls = self.streams[stream].pulls.iter_mut();
            let mut orphans = Vec::new();
            for (orphan, pull) in pulls.filter(|(_, pull)| pull.parent == Some(node)) {
                pull.parent = None;
                self.traffic.end(net.world, node, *orphan);
                orphans.push(*orphan);
            }
            lost.push(Lost { stream, viewers: pull.viewers, orphans });
        }
        self.traffic.viewers[node] = 0;
        lost
    }

    /// Replaces a silent parent. Returns when the stream continues, or `None` if the node already
    /// has another parent.
    pub(super) fn switch(&mut self, net: &mut Net<'_>, at: PullId, now_us: u64) -> Option<u64> {
        if self.get(at.stream, at.node)?.parent.is_some() {
            return None;
        }
        self.search_parent(net, at, now_us);
        Some(self.get(at.stream, at.node)?.ready_us)
    }

    /// Viewers of a stream at `node` and at all nodes below it.
    pub(super) fn viewers_below(&self, at: PullId) -> u64 {
        let pulls = &self.streams[at.stream].pulls;
        let mut viewers = 0;
        let mut left = vec![at.node];
        while let Some(node) = left.pop() {
            viewers += pulls.get(&node).map_or(0, |pull| u64::from(pull.viewers));
            let below = pulls.iter().filter(|(_, pull)| pull.parent == Some(node));
            left.extend(below.map(|(node, _)| *node));
        }
        viewers
    }

    /// Creates a new plan and applies it to all pulls.
    pub(super) fn replan(&mut self, net: &mut Net<'_>, now_us: u64) -> Moved {
        self.topology = net.world.topology();
        let mut moved = Moved::default();
        for stream in 0..self.streams.len() {
            let Some(before) = self.streams[stream].plan.take() else { continue };
            let nodes: Vec<usize> = self.streams[stream].pulls.keys().copied().collect();
            for node in nodes {
                let first = |plan: &Plan| plan.parents(id(node)).map(|parents| parents.first);
                moved.of += 1;
                moved.edges += u64::from(first(&before) != first(self.plan(stream)));
                // A node without a parent searches once it has noticed the loss.
                if self.get(stream, node).is_some_and(|pull| pull.parent.is_some()) {
                    self.search_parent(net, PullId { stream, node }, now_us);
                }
            }
        }
        moved
    }
}
