//! A stream's relay tree in the API, computed from this node's view of the cluster with the planner
//! that all nodes use.

use crate::Mesh;
use headwater_context::own_changes::catch_up;
use headwater_context::problems::{check_proposal, proposal_problem};
use headwater_http::Problem;
use headwater_http::api::{Api, Call, Json, NoContent, Parameter};
use headwater_http::errors;
use http::Method;
use schemars::JsonSchema;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use headwater_cluster::command::{NodeState, Role as NodeRole};
use headwater_cluster::control::holder::Arrival;
use headwater_cluster::id::NodeId;
use headwater_cluster::state::NodeRecord;
use headwater_cluster::view::View;
use headwater_media::StreamName;
use headwater_relay::plan::{Options, Plan, Reason, Topology};
use headwater_relay::wire::Load;
use serde::{Deserialize, Serialize};

use crate::bridge::{HopReport, TreeOverrides, nodes_of, tree_policy};

/// Valid range of `[relay] gateways`.
const GATEWAYS: RangeInclusive<u32> = 1..=16;
/// Valid range of `[relay] max_children`. With two, trees would exceed the maximum route length.
const CHILDREN: RangeInclusive<u32> = 3..=1_000;

const COMING: Parameter<String> = Parameter::new(
    "coming",
    "`all` also asks up to 100 other nodes how they receive the stream, which may take a second",
);

pub(crate) fn add(mesh: Arc<Mesh>, api: &mut Api) {
    let mut api = api.with(mesh);
    let summary = "A stream's relay tree, as planned by this node";
    api.add((Method::GET, "/api/v1/cluster/tree/{stream}"), "getTree", summary, tree)
        .parameter(&COMING)
        .fails(&[404]);
    let summary = "Updates the cluster-wide tree settings";
    api.add((Method::PUT, "/api/v1/cluster/tree"), "setTreeOptions", summary, set).fails(&[409]);
}

/// A stream's relay tree.
#[derive(Serialize, Debug, JsonSchema)]
#[schemars(rename = "Tree")]
pub struct TreeView {
    /// The stream.
    pub stream: String,
    /// The responding node's id.
    pub this: u64,
    /// The id of the node that owns the stream.
    pub owner: u64,
    /// The ownership epoch.
    pub epoch: u64,
    /// Nodes per region that pull from the owner's region.
    pub gateways: u32,
    /// Maximum children per node.
    pub max_children: u32,
    /// Hops from the owner to the farthest node.
    pub depth: u32,
    /// The owner first, then each node after its parent.
    pub nodes: Vec<TreeNodeView>,
    /// How the responding node receives the stream; null if it does not.
    pub coming: Option<ArrivalView>,
    /// The responding node's measurements of its hops.
    pub hops: Vec<HopView>,
}

/// How a node receives a stream.
#[derive(Serialize, Clone, Debug, JsonSchema)]
#[schemars(rename = "Coming")]
pub struct ArrivalView {
    /// The current parent, which may differ from the planned one. Null on the owner and while
    /// searching.
    pub parent: Option<u64>,
    /// Payload bytes received.
    pub bytes: u64,
    /// Latency from capture to arrival, in milliseconds.
    pub delay_ms: Option<f64>,
}

impl From<&Arrival> for ArrivalView {
    fn from(arrival: &Arrival) -> Self {
        let delay = arrival.delay_micros.map(Duration::from_micros);
        Self {
            parent: arrival.parent.map(|node| node.0),
            bytes: arrival.bytes,
            delay_ms: delay.map(milliseconds),
        }
    }
}

/// The connection between two nodes, shared by all streams.
#[derive(Serialize, Debug, JsonSchema)]
#[schemars(rename = "Hop")]
pub struct HopView {
    /// The node at the other end.
    pub node: u64,
    /// Whether this node opened it, as the puller.
    pub outward: bool,
    /// Recent minimum round-trip time in milliseconds; outward hops only.
    pub round_trip_ms: Option<f64>,
    /// Whether the peer has stopped responding.
    pub silent: bool,
    /// The peer's reported load; outward hops only.
    pub load: Option<LoadView>,
    /// Bytes sent, including QUIC overhead.
    pub bytes_sent: u64,
    /// Bytes received, including QUIC overhead.
    pub bytes_received: u64,
    /// Packets sent.
    pub packets_sent: u64,
    /// Sent packets that were lost.
    pub packets_lost: u64,
}

impl From<HopReport> for HopView {
    fn from(hop: HopReport) -> Self {
        Self {
            node: hop.node.0,
            outward: hop.outward,
            round_trip_ms: hop.status.round_trip.map(milliseconds),
            silent: hop.status.silent,
            load: hop.status.round_trip.map(|_| hop.status.load.into()),
            bytes_sent: hop.bytes.0,
            bytes_received: hop.bytes.1,
            packets_sent: hop.packets.0,
            packets_lost: hop.packets.1,
        }
    }
}

/// A node's load.
#[derive(Serialize, Debug, JsonSchema)]
#[schemars(rename = "HopLoad")]
pub struct LoadView {
    /// CPU use across all cores.
    pub cpu_percent: f64,
    /// Nodes that pull from it.
    pub children: u32,
    /// Egress bitrate of the whole host.
    pub sent_bps: u64,
}

impl From<Load> for LoadView {
    fn from(load: Load) -> Self {
        Self {
            cpu_percent: f64::from(load.cpu_permille) / 10.0,
            children: load.children,
            sent_bps: load.sent_bytes_per_s.saturating_mul(8),
        }
    }
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}

/// A node of a tree.
#[derive(Serialize, Debug, JsonSchema)]
#[schemars(rename = "TreeNode")]
pub struct TreeNodeView {
    /// Its id.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// `origin` or `relay`.
    #[schemars(extend("enum" = ["origin", "relay"]))]
    pub role: &'static str,
    /// Its region.
    pub region: String,
    /// `up`, `draining` or `down`.
    #[schemars(extend("enum" = ["up", "draining", "down"]))]
    pub state: &'static str,
    /// Hops from the owner.
    pub depth: u32,
    /// Its planned parent; null for the owner.
    pub parent: Option<u64>,
    /// Its backup parent.
    pub second: Option<u64>,
    /// `owner`, `near`, `gateway`, `branch` or `member`.
    #[schemars(extend("enum" = ["owner", "near", "gateway", "branch", "member"]))]
    pub place: &'static str,
    /// Why that parent was chosen.
    pub reason: String,
    /// How many nodes pull from it.
    pub children: usize,
    /// How it receives the stream; null if it does not or was not queried.
    pub coming: Option<ArrivalView>,
}

/// Returns a stream's tree. `?coming=all` also queries the other nodes' receive statistics.
async fn tree(mesh: Arc<Mesh>, call: Call) -> Result<Json<TreeView>, Problem> {
    let (Mesh { context, bridge }, name) = (&*mesh, call.stream()?);
    let view = context.cluster.view().borrow().clone();
    let (options, _) = bridge.tree_options(&view);
    let tree = describe(&view, &name, options, context.cluster.node());
    let mut tree = tree.ok_or_else(|| errors::no_such_stream(&name))?;
    tree.coming = context.streams.receive_stats(&name).map(|coming| ArrivalView {
        parent: coming.parent,
        bytes: coming.bytes,
        delay_ms: coming.delay.map(milliseconds),
    });
    if call.query(&COMING)?.as_deref() == Some("all") {
        let others = tree.nodes.iter().filter(|node| node.id != tree.this && node.state != "down");
        let others = others.map(|node| NodeId(node.id)).collect();
        let arrivals = bridge.receive_stats(&name, others).await;
        for node in &mut tree.nodes {
            node.coming = arrivals.get(&NodeId(node.id)).map(ArrivalView::from);
        }
    }
    let this = tree.nodes.iter_mut().find(|node| node.id == tree.this);
    if let Some(this) = this {
        this.coming.clone_from(&tree.coming);
    }
    tree.hops = bridge.hops().into_iter().map(HopView::from).collect();
    Ok(Json(tree))
}

/// The body of a tree settings update. Omitted fields keep their values.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TreeChange {
    /// Nodes per region that pull a stream from its owner's region.
    #[schemars(range(min = *GATEWAYS.start(), max = *GATEWAYS.end()))]
    gateways: Option<u32>,
    /// Maximum children per node.
    #[schemars(range(min = *CHILDREN.start(), max = *CHILDREN.end()))]
    max_children: Option<u32>,
}

/// Updates the cluster-wide tree settings.
async fn set(mesh: Arc<Mesh>, call: Call<TreeChange>) -> Result<NoContent, Problem> {
    let Mesh { context, bridge } = &*mesh;
    let TreeChange { gateways, max_children } = call.body().await?;
    // This replica may lag: catch up so that the update applies to the latest settings.
    context.cluster.linearizable().await.map_err(|error| proposal_problem(&error))?;
    let view = context.cluster.view().borrow().clone();
    let (before, _) = bridge.tree_options(&view);
    let options = TreeOverrides { gateways, max_children }.over(before);
    for (key, number, allowed) in
        [("gateways", options.gateways, GATEWAYS), ("max_children", options.max_children, CHILDREN)]
    {
        if !allowed.contains(&number) {
            let detail = format!("{key}: expected {} to {}", allowed.start(), allowed.end());
            return Err(errors::invalid(detail));
        }
    }
    check_proposal(context.cluster.propose(tree_policy::set_options(&view, options)).await)?;
    catch_up(&context.cluster).await;
    let Options { gateways, max_children } = options;
    tracing::info!(peer = %call.peer, gateways, max_children, "changed the tree settings by API request");
    Ok(NoContent)
}

fn describe(view: &View, name: &StreamName, options: Options, this: NodeId) -> Option<TreeView> {
    let record = view.stream(name)?;
    let owner = record.owner()?.node;
    let topology = Topology::with_links(&nodes_of(view), options, &tree_policy::links(view));
    let plan = topology.plan(name, owner.0);
    let mut nodes = Vec::new();
    // Depth first, so each node follows its parent.
    let mut left = vec![owner.0];
    while let Some(id) = left.pop() {
        let children = plan.children(id);
        nodes.extend(view.node(NodeId(id)).map(|node| describe_node(node, &plan, children.len())));
        left.extend(children.into_iter().rev());
    }
    let depth = nodes.iter().map(|node| node.depth).max().unwrap_or(0);
    Some(TreeView {
        stream: name.to_string(),
        this: this.0,
        owner: owner.0,
        epoch: record.epoch().0,
        gateways: options.gateways,
        max_children: options.max_children,
        depth,
        nodes,
        coming: None,
        hops: Vec::new(),
    })
}

fn describe_node(record: &NodeRecord, plan: &Plan, children: usize) -> TreeNodeView {
    let id = record.info.id.0;
    let parents = plan.parents(id);
    TreeNodeView {
        id,
        name: record.info.name.to_string(),
        role: match record.info.role {
            NodeRole::Origin => "origin",
            NodeRole::Relay => "relay",
        },
        region: record.info.region.to_string(),
        state: match record.state() {
            NodeState::Up => "up",
            NodeState::Down => "down",
            NodeState::Draining => "draining",
        },
        depth: plan.depth(id).unwrap_or(0),
        parent: parents.map(|parents| parents.first),
        second: parents.and_then(|parents| parents.second),
        place: parents.map_or("owner", |parents| place(parents.reason)),
        reason: parents.map_or_else(|| "owns it".to_owned(), |parents| parents.reason.to_string()),
        children,
        coming: None,
    }
}

fn place(reason: Reason) -> &'static str {
    match reason {
        Reason::NearOwner | Reason::OwnerFull => "near",
        Reason::Gateway(_) | Reason::GatewayOwnerFull(_) | Reason::GatewayRegionFull(_) => {
            "gateway"
        }
        Reason::Branch => "branch",
        _ => "member",
    }
}

#[cfg(test)]
mod tests {
    use headwater_cluster::command::{Answer, Claim, Command, NodeInfo};
    use headwater_cluster::id::{Incarnation, NodeName, Region, WallTime};
    use headwater_cluster::state::State as Directory;
    use headwater_media::{DiscontinuitySeq, Epoch, GroupSeq, SessionId};

    use super::*;

    fn directory(stream: &StreamName) -> Directory {
        let mut state = Directory::default();
        for (id, region) in [(1, "eu"), (2, "eu"), (3, "us"), (4, "us"), (5, "us")] {
            let info = NodeInfo {
                id: NodeId(id),
                name: NodeName::parse(&format!("n{id}")).unwrap(),
                role: if id == 1 || id == 2 { NodeRole::Origin } else { NodeRole::Relay },
                region: Region::parse(region).unwrap(),
                address: String::new(),
                http: Vec::new(),
                capacity_mbps: 1_000,
                incarnation: Incarnation(1),
            };
            assert_eq!(state.apply(id, &Command::PutNode(info)), Answer::Done);
        }
        let claim = Claim {
            stream: stream.clone(),
            node: NodeId(1),
            incarnation: Incarnation(1),
            session: SessionId::from_random([1; 16]),
            expects: Epoch(0),
            takeover: false,
            owner_answered: false,
            first_group: GroupSeq(0),
            discontinuity: DiscontinuitySeq(0),
            cut: Vec::new(),
            now: WallTime(0),
        };
        let answer = state.apply(6, &Command::Claim(claim));
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        state
    }

    #[test]
    fn a_tree_lists_the_owner_first_and_each_node_after_its_parent() {
        let name = StreamName::parse("auction/lot-7").unwrap();
        let view = View::from(directory(&name).directory());
        let tree = describe(&view, &name, Options::default(), NodeId(2)).unwrap();
        assert_eq!((tree.owner, tree.this, tree.depth), (1, 2, 2));
        assert_eq!(tree.nodes.len(), 5);
        assert_eq!(
            (tree.nodes[0].id, tree.nodes[0].place, tree.nodes[0].children),
            (1, "owner", 3)
        );
        for (at, node) in tree.nodes.iter().enumerate().skip(1) {
            let parent = tree.nodes.iter().position(|other| Some(other.id) == node.parent).unwrap();
            assert!(parent < at, "{node:?}");
            assert_eq!(tree.nodes[parent].depth + 1, node.depth);
            assert!(node.second.is_some(), "{node:?}");
        }
        let at = |place: &str| tree.nodes.iter().filter(|node| node.place == place).count();
        assert_eq!((at("near"), at("gateway"), at("member")), (1, 2, 1));
        let unknown = StreamName::parse("x").unwrap();
        assert!(describe(&view, &unknown, Options::default(), NodeId(2)).is_none());
    }
}
