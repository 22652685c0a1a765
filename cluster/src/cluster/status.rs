//! The cluster's status as seen from this node.

use schemars::JsonSchema;
use std::collections::BTreeMap;

use serde::Serialize;

use super::Inner;
use crate::command::Role;
use crate::endpoint::Alpn;
use crate::id::NodeId;
use crate::state::NodeRecord;
use crate::transport::link::Link;

/// The cluster, as this node knows it.
#[derive(Debug, Clone, Serialize)]
pub struct ClusterStatus {
    /// The cluster's id.
    pub cluster: String,
    /// This node.
    pub this: NodeId,
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// Raft's term, which increases with each election.
    pub term: u64,
    /// Index of the newest entry that this replica has applied.
    pub applied: u64,
    /// A description of this node's fault, if any.
    pub fault: Option<String>,
    /// The origin that feeds this node, if it is a relay that has one.
    pub fed_by: Option<NodeId>,
    /// All nodes, ordered by id.
    pub nodes: Vec<NodeStatus>,
}

/// One node's status.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct NodeStatus {
    /// The node's id.
    #[schemars(with = "u64")]
    pub id: NodeId,
    /// Its display name.
    pub name: String,
    /// `origin` or `relay`.
    #[schemars(extend("enum" = ["origin", "relay"]))]
    pub role: &'static str,
    /// Its region.
    pub region: String,
    /// `up`, `down` or `draining`.
    #[schemars(extend("enum" = ["up", "down", "draining"]))]
    pub state: &'static str,
    /// Whether it is the leader.
    pub leader: bool,
    /// Whether it is a voter. A new origin starts as a learner.
    pub voter: bool,
    /// Its cluster address.
    pub address: String,
    /// Number of times it has started.
    pub incarnation: u64,
    /// Number of streams that it owns.
    pub streams: usize,
    /// Replication lag in entries; known only on the leader.
    pub lag: Option<u64>,
    /// Whether this node has the expected connection to it; true if none is expected. In a relay's
    /// own entry: whether an origin feeds it.
    pub connected: bool,
    /// Why it is not connected.
    pub error: Option<String>,
}

impl Inner {
    /// Whether this node should be connected to `node`. Origins link to each other; a relay
    /// connects to one origin.
    fn should_link_to(&self, node: &NodeRecord) -> bool {
        let mine = node.info.id == self.identity.node();
        match self.upstream() {
            Some(_) => mine,
            None => !mine && node.info.role == Role::Origin,
        }
    }

    /// Whether an origin feeds this relay; always true on an origin.
    fn is_fed(&self) -> bool {
        self.upstream().is_none_or(|upstream| upstream.connection().is_some())
    }

    fn connection_error(&self, link: Option<&Link>) -> String {
        let link = link.map(Link::error);
        let feed = self.upstream().map(|upstream| upstream.error());
        link.or(feed).unwrap_or_default()
    }

    pub(super) fn status(&self) -> ClusterStatus {
        let membership = self.membership(self.view());
        let view = self.view();
        let leader = self.leader();
        let voters: Vec<NodeId> = membership.voters.iter().flatten().copied().collect();
        let mut owned: BTreeMap<NodeId, usize> = BTreeMap::new();
        for owner in view.owned_streams().filter_map(|(_, record)| record.owner()) {
            let count = owned.entry(owner.node).or_default();
            *count = count.saturating_add(1);
        }
        let nodes = view.nodes().map(|node| {
            let id = node.info.id;
            let link = self.links.get(Alpn::Control, id);
            let connected = (id == self.identity.node() && self.is_fed())
                || link.as_ref().is_some_and(|link| link.live().is_some())
                || !self.should_link_to(node);
            let matched = membership.matched.get(&id).copied().flatten();
            NodeStatus {
                id,
                name: node.info.name.to_string(),
                role: node.info.role.name(),
                region: node.info.region.to_string(),
                state: node.state().name(),
                leader: leader == Some(id),
                voter: voters.contains(&id),
                address: node.info.address.clone(),
                incarnation: node.info.incarnation.0,
                streams: owned.get(&id).copied().unwrap_or(0),
                lag: matched.map(|matched| membership.last.saturating_sub(matched)),
                connected,
                error: (!connected).then(|| self.connection_error(link.as_deref())),
            }
        });
        ClusterStatus {
            cluster: self.identity.subject().cluster.to_string(),
            this: self.identity.node(),
            leader,
            term: self.term(),
            applied: view.index(),
            fed_by: self
                .upstream()
                .and_then(|upstream| upstream.connection())
                .map(|it| it.hello.node),
            fault: self.fault.borrow().as_ref().map(ToString::to_string),
            nodes: nodes.collect(),
        }
    }
}
