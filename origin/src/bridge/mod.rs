//! Between the cluster, which knows who owns a stream, and the relay, which carries it from there.
//!
//! Driver: awaits. Not here: what is carried and how (`headwater-relay`), who owns what
//! (`headwater-cluster`), what is published and watched on this node (`streams`).

pub(crate) mod agreed;
mod arrivals;
mod follow;
mod hops;
mod load;
mod serve;
mod tidy;
mod tree;
mod ways;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::NodeState;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_live::clock::Clock;
use headwater_live::streams::Streams;
use headwater_media::{Epoch, StreamName};
use headwater_relay::choice::Prospects;
use headwater_relay::hop::{HopOptions, WallClock};
use headwater_relay::plan::Options as TreeOptions;
use headwater_relay::pulls::{Candidate, Parents, Pulls, Wanted};
use headwater_relay::wire::{Announced, Load};
use headwater_transcode::audio::AudioBridges;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::agreed::TreeWish;
use self::arrivals::Asked;
pub use self::hops::HopReport;
use self::hops::Hops;
use self::tidy::Hot;
use self::tree::Tree;
pub(crate) use self::tree::nodes_of;

/// Between two looks whether the children have left.
const LEFT_INTERVAL: Duration = Duration::from_millis(10);

/// What the ties connect.
pub struct BridgeParts {
    /// The node's clock.
    pub clock: Clock,
    /// The node's streams.
    pub streams: Streams,
    /// What it takes from others.
    pub pulls: Pulls,
    /// What makes further audio tracks.
    pub bridges: AudioBridges,
    /// How long a stream waits for its publisher (`[ingest] reconnect_window`).
    pub reconnect_window: Duration,
    /// What this node's configuration says of trees.
    pub tree: TreeWish,
    /// Which streams are taken before anybody here watches them (`[relay] hot`).
    pub hot: Box<dyn Fn(&StreamName) -> bool + Send + Sync>,
}

/// A node's media ties with the others.
pub struct Bridge {
    cluster: Cluster,
    clock: Clock,
    streams: Streams,
    pulls: Pulls,
    bridges: AudioBridges,
    reconnect_window: Duration,
    options: HopOptions,
    hops: Mutex<Hops>,
    tree: Mutex<Tree>,
    wish: TreeWish,
    hot: Hot,
    /// As of the last second.
    load: Mutex<Load>,
    /// What is here, for children that want to know.
    announced: watch::Sender<Arc<Vec<Announced>>>,
    /// What others were asked for people who look at trees.
    asked: Mutex<Asked>,
    /// The node takes no new children.
    leaving: AtomicBool,
    /// Itself, for the tasks that hops need.
    me: Weak<Self>,
}

impl Bridge {
    /// The ties of a node. Nothing happens until [`Self::run`] is polled.
    #[must_use]
    pub fn new(cluster: Cluster, parts: BridgeParts, options: HopOptions) -> Arc<Self> {
        let BridgeParts { clock, streams, pulls, bridges, reconnect_window, tree, hot } = parts;
        let me = cluster.node();
        // Names are for people; the ways of streams are told in numbers.
        let wall = WallClock::new(move || clock.now());
        let options = HopOptions { id: Some(me.0), wall, ..options };
        Arc::new_cyclic(|weak| Self {
            cluster,
            clock,
            streams,
            pulls,
            bridges,
            reconnect_window,
            options,
            hops: Mutex::default(),
            tree: Mutex::new(Tree::new(me, tree)),
            wish: tree,
            hot: Hot::new(hot),
            load: Mutex::default(),
            announced: watch::Sender::default(),
            asked: Mutex::default(),
            leaving: AtomicBool::new(false),
            me: weak.clone(),
        })
    }

    /// Carries streams in and out until it is dropped.
    pub async fn run(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        let parents: Arc<dyn Parents> = self.clone();
        tasks.spawn(self.pulls.clone().run(parents));
        tasks.spawn(Self::take_connections(self.clone()));
        tasks.spawn(Self::follow(self.clone()));
        tasks.spawn(Self::beat(self.clone()));
        tasks.spawn(Self::tidy(self.clone()));
        // They end with this future.
        while tasks.join_next().await.is_some() {}
    }

    /// The numbers by which trees are planned, and what this node's configuration has against them.
    #[must_use]
    pub fn tree_options(&self, view: &View) -> (TreeOptions, Option<String>) {
        match agreed::read(view) {
            Some(agreed) => (agreed, self.wish.objection(agreed)),
            None => (self.wish.over(TreeOptions::default()), None),
        }
    }

    /// Tells all children that this node goes away: they look for another parent, and none comes
    /// any more.
    pub fn say_goodbye(&self) {
        self.leaving.store(true, Ordering::Relaxed);
        for hop in self.children() {
            hop.goaway("the node is shutting down");
        }
    }

    /// Waits until the children have gone elsewhere with what this node takes from others. What it
    /// owns they can have nowhere else.
    pub async fn children_left(&self, limit: Duration) {
        let left = async {
            while !self.pulls.list().is_empty() && self.subscriptions() > 0 {
                tokio::time::sleep(LEFT_INTERVAL).await;
            }
        };
        if tokio::time::timeout(limit, left).await.is_err() {
            tracing::warn!(subscriptions = self.subscriptions(), "some nodes still take from here");
        }
    }

    /// What other nodes take from this one, of all streams.
    fn subscriptions(&self) -> usize {
        self.children().iter().map(|hop| hop.status().borrow().subscriptions).sum()
    }

    /// Whether the cluster counts a node as up, as far as this one knows.
    fn is_up(&self, node: NodeId) -> bool {
        let view = self.cluster.view().borrow().clone();
        view.node(node).is_some_and(|record| record.state() != NodeState::Down)
    }

    /// The node that owns a stream, if that is another one.
    fn owner(&self, stream: &StreamName) -> Option<(NodeId, Epoch)> {
        let view = self.cluster.view();
        let view = view.borrow();
        let record = view.stream(stream)?;
        let owner = record.owner()?;
        (owner.node != self.cluster.node()).then(|| (owner.node, record.epoch()))
    }
}

impl Parents for Bridge {
    fn parents(&self, wanted: Wanted<'_>) -> Vec<Candidate> {
        let Wanted { stream, current, starves, .. } = wanted;
        let Some((owner, _)) = self.owner(stream) else { return Vec::new() };
        let mut offered: Vec<(u64, bool)> = {
            let mut tree = self.tree.lock();
            let planned = tree.parents(stream, owner);
            let node = self.cluster.node().0;
            let prospects = Prospects { node, owner: owner.0, planned, current, starves };
            prospects.parents(|parent| tree.may_stay(stream, owner, parent)).collect()
        };
        if starves && self.is_up(owner) {
            // The way to the owner's region may be broken here alone.
            for node in self.tree.lock().detours(stream, owner, self.clock.now()) {
                if !offered.iter().any(|(known, _)| *known == node) {
                    offered.push((node, true));
                }
            }
        }
        let candidate = |(node, last_resort)| {
            let way = self.way_to(NodeId(node));
            Candidate { node, way, last_resort }
        };
        offered.into_iter().map(candidate).collect()
    }
}

impl std::fmt::Debug for Bridge {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bridge").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use headwater_cluster::endpoint::Alpn;
    use headwater_relay::wire::ALPN;

    #[test]
    fn cluster_and_relay_name_the_protocol_of_hops_alike() {
        assert_eq!(Alpn::Relay.name().as_bytes(), ALPN);
    }
}
