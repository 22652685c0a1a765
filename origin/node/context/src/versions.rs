//! Finds a running node of an older release. While there is one, all nodes must make the bytes that it does.
//!
//! A node states its version when it connects, and a relay connects to one origin, so origins ask each other.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::{NodeInfo, NodeState, Role};
use headwater_cluster::id::{Incarnation, NodeId};
use tokio::sync::watch;

use crate::Capability;
use crate::calls::CallKind;

/// The first command version of nodes that know events, and encrypt from the end of a slice's header.
const CURRENT: u16 = 6;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// What the running nodes run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Releases {
    /// Some have not been heard yet, or this node is a relay.
    #[default]
    Unknown,
    /// With the name of an older node.
    Mixed(String),
    Current,
}

pub struct NodeVersions {
    cluster: Cluster,
    releases: watch::Sender<Releases>,
}

/// The running nodes other than this one.
pub fn others(cluster: &Cluster) -> Vec<NodeInfo> {
    let view = cluster.view().borrow().clone();
    let running = view
        .nodes()
        .filter(|node| node.state() != NodeState::Down && node.info.id != cluster.node());
    running.map(|node| node.info.clone()).collect()
}

/// The origins among those.
pub fn other_origins(cluster: &Cluster) -> Vec<NodeInfo> {
    others(cluster).into_iter().filter(|node| node.role == Role::Origin).collect()
}

#[async_trait]
impl Capability for NodeVersions {
    async fn run(self: Arc<Self>) {
        if self.cluster.role() == Role::Origin {
            self.follow().await;
        }
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::NodeVersions]
    }

    async fn answer(&self, _: CallKind, _: &[u8]) -> Vec<u8> {
        serde_json::to_vec(&self.cluster.heard_versions()).unwrap_or_default()
    }
}

impl NodeVersions {
    pub fn new(cluster: &Cluster) -> Arc<Self> {
        Arc::new(Self { cluster: cluster.clone(), releases: watch::Sender::default() })
    }

    pub fn releases(&self) -> watch::Receiver<Releases> {
        self.releases.subscribe()
    }

    /// Ends with the cluster.
    async fn follow(&self) {
        let mut views = self.cluster.changes();
        let mut known = HashMap::<(NodeId, Incarnation), u16>::new();
        let key = |node: &NodeInfo| (node.id, node.incarnation);
        loop {
            let nodes = others(&self.cluster);
            known = nodes.iter().filter_map(|node| known.remove_entry(&key(node))).collect();
            let judge = |known: &HashMap<_, u16>| {
                let is_older =
                    |node| known.get(&key(node)).is_some_and(|version| *version < CURRENT);
                match nodes.iter().find(|node| is_older(node)) {
                    Some(older) => Releases::Mixed(older.name.to_string()),
                    None if known.len() < nodes.len() => Releases::Unknown,
                    None => Releases::Current,
                }
            };
            // An origin may have answered for a process that has just been replaced by a newer one.
            if judge(&known) != Releases::Current {
                let heard = self.hear(&nodes).await;
                known.extend(
                    nodes.iter().filter_map(|node| Some((key(node), *heard.get(&node.id)?))),
                );
            }
            let now = judge(&known);
            self.releases.send_if_modified(|told| std::mem::replace(told, now.clone()) != now);
            if now != Releases::Current {
                tokio::time::sleep(RETRY_INTERVAL).await;
            } else if views.changed().await.is_err() {
                return;
            }
        }
    }

    /// The versions that this origin has heard, and if it lacks some, those that the others have.
    async fn hear(&self, nodes: &[NodeInfo]) -> HashMap<NodeId, u16> {
        let own: HashMap<_, _> = self.cluster.heard_versions().into_iter().collect();
        if nodes.iter().all(|node| own.contains_key(&node.id)) {
            return own;
        }
        let origins = nodes
            .iter()
            .filter(|node| node.role == Role::Origin && own.get(&node.id) >= Some(&CURRENT));
        let ask = |origin: &NodeInfo| {
            tokio::time::timeout(
                RETRY_INTERVAL,
                self.cluster.call_node(origin.id, CallKind::NodeVersions.with_body(&[])),
            )
        };
        let answers = join_all(origins.map(ask).collect::<Vec<_>>()).await;
        // What is missing is asked for again.
        let answers = answers.into_iter().filter_map(|answer| answer.ok()?.ok());
        let lists = answers.filter_map(|json| serde_json::from_slice::<Vec<_>>(&json).ok());
        lists.flatten().chain(own).collect()
    }
}
