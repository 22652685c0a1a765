//! Options for opening a cluster.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::command::Role;
use crate::control::holder::{Holder, HoldsNothing};
use crate::endpoint::EndpointOptions;
use crate::id::{NodeName, Region};
use crate::identity::JoinToken;

/// Cluster timings. The defaults rarely need changing.
#[derive(Debug, Clone)]
pub struct Timings {
    /// Interval between the leader's heartbeats. Default 50 ms.
    pub heartbeat: Duration,
    /// Range of the election timeout. The upper bound is also the leader's lease, so a dead leader
    /// is replaced within twice that. Default 200 to 400 ms: four heartbeats may be lost, and
    /// claims work again within a second.
    pub election: (Duration, Duration),
    /// Maximum time to commit a proposal before it fails with `NoQuorum`. Default 2 s: enough for
    /// an election with retries.
    pub propose_within: Duration,
    /// Silence after which a node is suspected. Default 300 ms: three keep-alives.
    pub suspect_after: Duration,
}

impl Default for Timings {
    fn default() -> Timings {
        Timings {
            heartbeat: Duration::from_millis(50),
            election: (Duration::from_millis(200), Duration::from_millis(400)),
            propose_within: Duration::from_secs(2),
            suspect_after: Duration::from_millis(300),
        }
    }
}

/// How a new node joins.
#[derive(Debug, Clone)]
pub struct Join {
    /// `host:port` of any origin of the cluster.
    pub address: String,
    /// The join token.
    pub token: JoinToken,
}

/// Options for [`Cluster::open`](super::Cluster::open).
#[derive(Clone)]
pub struct ClusterOptions {
    /// The data folder; cluster files go into its `cluster` subfolder.
    pub data: PathBuf,
    /// The node's display name.
    pub name: NodeName,
    /// The node's region.
    pub region: Region,
    /// The node's role. Used at the first start only; afterwards the data folder has it.
    pub role: Role,
    /// Base URLs at which viewers reach the node.
    pub http: Vec<String>,
    /// Egress capacity in Mbit/s. All nodes report the same value; it is not configurable.
    pub capacity_mbps: u32,
    /// The QUIC endpoint. Without one the cluster stays a single node.
    pub endpoint: Option<EndpointOptions>,
    /// `host:port` at which peers reach the endpoint, if it differs from the listen address.
    pub advertise: Option<String>,
    /// How to join if the data folder is empty. `None` creates a single-node cluster.
    pub join: Option<Join>,
    /// Seed address: `host:port` of any member, tried when no peer is at its known address.
    pub meeting: Option<String>,
    /// Raft and failure detector timings.
    pub timings: Timings,
    /// Maximum pending proposals; more fail with `TooBusy`. Default 4096.
    pub proposals_max: usize,
    /// Access to the node's local streams.
    pub holder: Arc<dyn Holder>,
}

impl ClusterOptions {
    /// Options for a single-node cluster in `data`, without a socket.
    pub fn alone(data: impl Into<PathBuf>, name: NodeName, region: Region) -> ClusterOptions {
        ClusterOptions {
            data: data.into(),
            name,
            region,
            role: Role::Origin,
            http: Vec::new(),
            capacity_mbps: 0,
            endpoint: None,
            advertise: None,
            join: None,
            meeting: None,
            timings: Timings::default(),
            proposals_max: 4_096,
            holder: Arc::new(HoldsNothing),
        }
    }
}
