//! An observed node without sockets, and what players and other nodes get from it.

mod config;
mod peers;
mod players;
pub(crate) mod service;
mod steering;

use std::sync::Arc;
use std::time::Duration;

use headwater_cluster::claim::ClaimRequest;
use headwater_cluster::command::{Command, NodeInfo, Role};
use headwater_cluster::id::{Incarnation, NodeId};
use headwater_context::meeting::RelayTree;
use headwater_context::testing::TestNode;
use headwater_media::{Epoch, GroupSeq, SessionId, StreamName, WallTime};
use headwater_relay::wire::Load;
use parking_lot::Mutex;

use crate::{Observer, Probes, SCHEMA};

/// A node without parents or children, whose load a test sets.
#[derive(Default)]
pub(crate) struct LoneTree(pub(crate) Mutex<Load>);

impl RelayTree for LoneTree {
    fn planned_parents(&self, _: &StreamName, _: NodeId) -> Vec<u64> {
        Vec::new()
    }

    fn load(&self) -> Load {
        *self.0.lock()
    }

    fn subscribed_at(&self, _: &StreamName) -> Option<WallTime> {
        None
    }
}

pub(crate) struct Observed {
    pub(crate) node: TestNode,
    pub(crate) observer: Arc<Observer>,
    pub(crate) tree: Arc<LoneTree>,
    pub(crate) probes: Probes,
}

impl Observed {
    /// Its periodic work does not run, so a test does that step by step.
    pub(crate) async fn new(toml: &str) -> Self {
        let node = TestNode::start(&[SCHEMA], toml).await;
        let tree = Arc::new(LoneTree::default());
        let started = node.context.clock.now();
        let probes = Probes { sfu: Arc::new(|| None), tree: tree.clone(), started };
        let observer = Observer::new(&node.context, probes.clone());
        Self { node, observer, tree, probes }
    }

    /// With its routes and tasks.
    pub(crate) async fn serving(toml: &str) -> Self {
        let mut observed = Self::new(toml).await;
        observed.node.serve(observed.observer.clone());
        observed
    }

    /// Records in the cluster that this node owns a stream.
    pub(crate) async fn claim(&self, stream: &str) -> Epoch {
        self.claim_as(stream, SessionId::from_random([1; 16])).await
    }

    /// Replaces the stream's session, if it has one.
    pub(crate) async fn claim_as(&self, stream: &str, session: SessionId) -> Epoch {
        let cluster = &self.node.context.cluster;
        let request = ClaimRequest {
            stream: name(stream),
            node: cluster.node(),
            incarnation: cluster.incarnation(),
            session,
            takeover: true,
            first_group: GroupSeq(0),
        };
        let epoch = cluster.claim(request).await.unwrap().epoch;
        cluster.view().wait_for(|view| view.epoch_of(&name(stream)) >= epoch).await.unwrap();
        epoch
    }

    /// Lists a relay in the cluster. It has no address, so every call to it fails.
    pub(crate) async fn add_relay(&self, id: NodeId) {
        let cluster = &self.node.context.cluster;
        let info = NodeInfo {
            id,
            name: format!("relay-{}", id.0).parse().unwrap(),
            role: Role::Relay,
            region: "far".parse().unwrap(),
            address: String::new(),
            http: Vec::new(),
            capacity_mbps: 1,
            incarnation: Incarnation(1),
        };
        cluster.propose(Command::PutNode(info)).await.unwrap();
        cluster.view().wait_for(|view| view.node(id).is_some()).await.unwrap();
    }

    /// The value of a metric with its labels, as `/metrics` has it.
    pub(crate) fn metric(&self, series: &str) -> Option<f64> {
        let text = self.observer.metrics();
        text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
    }
}

/// Moves paused time on in one step, which spares the cluster's heartbeats in between, and lets the
/// tasks that wake do their work.
pub(crate) async fn skip(time: Duration) {
    tokio::time::advance(time).await;
    tokio::time::sleep(Duration::from_millis(1)).await;
}

pub(crate) fn name(stream: &str) -> StreamName {
    stream.parse().unwrap()
}
