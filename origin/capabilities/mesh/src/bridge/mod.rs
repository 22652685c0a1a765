//! The cluster bridge: connects the cluster, which decides who owns a stream, to the relay, which
//! carries it between nodes. The audio bridge is in `headwater_transcode::audio`.

mod children;
mod failover;
mod hops;
mod link_quality;
mod load;
mod maintenance;
mod receive_stats;
mod tree;
pub(crate) mod tree_policy;

use headwater_context::meeting::RelayTree;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::NodeState;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_live::clock::Clock;
use headwater_live::streams::Streams;
use headwater_media::{Epoch, StreamName, WallTime};
use headwater_relay::choice::Prospects;
use headwater_relay::hop::{HopOptions, WallClock};
use headwater_relay::plan::Options as TreeOptions;
use headwater_relay::pulls::{Candidate, Parents, Pulls, Wanted};
use headwater_relay::wire::{Announced, Load};
use headwater_transcode::audio::AudioBridges;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::hops::HopReport;
use self::hops::Hops;
use self::receive_stats::{ReceiveStatsCache, StatsByNode};
use self::tree::Tree;
pub(crate) use self::tree::nodes_of;
pub use self::tree_policy::TreeOverrides;

/// Poll interval while waiting for children to leave.
const CHILDREN_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The components and settings that the cluster bridge needs.
pub struct BridgeParts {
    /// The node's clock.
    pub clock: Clock,
    /// The node's streams.
    pub streams: Streams,
    /// The streams pulled from other nodes.
    pub pulls: Pulls,
    /// The audio bridges, which transcode audio tracks.
    pub bridges: AudioBridges,
    /// How long a stream waits for its publisher (`[ingest] reconnect_window`).
    pub reconnect_window: Duration,
    /// The tree options set in this node's configuration.
    pub tree: TreeOverrides,
    /// Selects the streams that are pulled before they have a viewer here (`[relay] hot`).
    pub hot: Box<dyn Fn(&StreamName) -> bool + Send + Sync>,
}

/// The cluster bridge: pulls streams from other nodes and serves streams to them.
pub struct Bridge {
    cluster: Cluster,
    clock: Clock,
    streams: Streams,
    pulls: Pulls,
    audio_bridges: AudioBridges,
    reconnect_window: Duration,
    options: HopOptions,
    hops: Hops,
    tree: Mutex<Tree>,
    overrides: TreeOverrides,
    is_hot: Box<dyn Fn(&StreamName) -> bool + Send + Sync>,
    /// Updated every second.
    load: Mutex<Load>,
    /// When a child last subscribed to each stream here, for traces.
    subscribed: Mutex<HashMap<StreamName, WallTime>>,
    /// The streams available here, for children that subscribe to the list.
    announced: watch::Sender<Arc<Vec<Announced>>>,
    receive_stats: ReceiveStatsCache,
    /// Set while draining: new subscriptions are refused.
    leaving: AtomicBool,
    /// For spawning tasks from `&self`.
    me: Weak<Self>,
}

impl Bridge {
    /// Creates the cluster bridge. Nothing happens until [`Self::run`] is polled.
    #[must_use]
    pub fn new(cluster: Cluster, parts: BridgeParts, options: HopOptions) -> Arc<Self> {
        let BridgeParts { clock, streams, pulls, bridges, reconnect_window, tree, hot } = parts;
        let me = cluster.node();
        // Routes identify nodes by id, not by name.
        let wall = WallClock::new(move || clock.now());
        let options = HopOptions { id: Some(me.0), wall, ..options };
        Arc::new_cyclic(|weak| Self {
            cluster,
            clock,
            streams,
            pulls,
            audio_bridges: bridges,
            reconnect_window,
            options,
            hops: Hops::default(),
            tree: Mutex::new(Tree::new(me, tree)),
            overrides: tree,
            is_hot: hot,
            load: Mutex::default(),
            subscribed: Mutex::default(),
            announced: watch::Sender::default(),
            receive_stats: ReceiveStatsCache::default(),
            leaving: AtomicBool::new(false),
            me: weak.clone(),
        })
    }

    /// Pulls and serves streams until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        let parents: Arc<dyn Parents> = self.clone();
        tasks.spawn(self.pulls.clone().run(parents));
        tasks.spawn(Self::accept_hops(self.clone()));
        tasks.spawn(Self::watch_views(self.clone()));
        tasks.spawn(Self::heartbeat(self.clone()));
        tasks.spawn(Self::maintain(self.clone()));
        // Dropping this future aborts the tasks.
        while tasks.join_next().await.is_some() {}
    }

    /// The tree options in effect, and a warning if this node's configuration differs.
    #[must_use]
    pub fn tree_options(&self, view: &View) -> (TreeOptions, Option<String>) {
        match tree_policy::read(view) {
            Some(agreed) => (agreed, self.overrides.conflict_warning(agreed)),
            None => {
                let warning = "the cluster's tree options cannot be read: upgrade this node, or \
                               replace them with `headwater cluster set`";
                let warning = tree_policy::is_unreadable(view).then(|| warning.to_owned());
                (self.overrides.over(TreeOptions::default()), warning)
            }
        }
    }

    /// How `nodes` receive `stream`, as each of them reports it.
    pub(crate) async fn receive_stats(
        &self,
        stream: &StreamName,
        nodes: Vec<NodeId>,
    ) -> StatsByNode {
        self.receive_stats.get(&self.cluster, stream, nodes).await
    }

    /// Tells all children to find another parent, and refuses new subscriptions.
    pub fn send_goaway(&self) {
        self.leaving.store(true, Ordering::Relaxed);
        for hop in self.children() {
            hop.goaway("the node is shutting down");
        }
    }

    /// Waits up to `limit` for children to move to other parents. Returns at once if nothing is
    /// pulled here: streams that this node owns have no other source.
    pub async fn wait_for_children(&self, limit: Duration) {
        let left = async {
            while !self.pulls.list().is_empty() && self.subscriptions() > 0 {
                tokio::time::sleep(CHILDREN_POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(limit, left).await.is_err() {
            tracing::warn!(
                subscriptions = self.subscriptions(),
                "some children did not move to another parent"
            );
        }
    }

    /// See [`Self::send_goaway`].
    #[deprecated(note = "use `send_goaway`")]
    pub fn say_goodbye(&self) {
        self.send_goaway();
    }

    /// See [`Self::wait_for_children`].
    #[deprecated(note = "use `wait_for_children`")]
    pub async fn children_left(&self, limit: Duration) {
        self.wait_for_children(limit).await;
    }

    /// The number of children's subscriptions, over all streams.
    fn subscriptions(&self) -> usize {
        self.children().iter().map(|hop| hop.status().borrow().subscriptions).sum()
    }

    /// Whether `node` is not down in this node's view.
    fn is_up(&self, node: NodeId) -> bool {
        let view = self.cluster.view().borrow().clone();
        view.node(node).is_some_and(|record| record.state() != NodeState::Down)
    }

    /// The owner and epoch of a stream, if another node owns it.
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
            // Only this node's link to the owner's region may be broken.
            for node in self.tree.lock().detours(stream, owner, self.clock.now()) {
                if !offered.iter().any(|(known, _)| *known == node) {
                    offered.push((node, true));
                }
            }
        }
        let candidate = |(node, last_resort)| {
            let way = self.hop_state(NodeId(node));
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

impl RelayTree for Bridge {
    fn planned_parents(&self, stream: &StreamName, root: NodeId) -> Vec<u64> {
        let parents = self.tree.lock().parents(stream, root);
        parents
            .into_iter()
            .flat_map(|parents| [Some(parents.first), parents.second])
            .flatten()
            .collect()
    }

    fn load(&self) -> Load {
        *self.load.lock()
    }

    fn subscribed_at(&self, stream: &StreamName) -> Option<WallTime> {
        self.subscribed.lock().get(stream).copied()
    }
}

#[cfg(test)]
mod tests {
    use headwater_cluster::endpoint::Alpn;
    use headwater_relay::wire::ALPN;

    #[test]
    fn cluster_and_relay_use_the_same_alpn_for_hops() {
        assert_eq!(Alpn::Relay.name().as_bytes(), ALPN);
    }
}
