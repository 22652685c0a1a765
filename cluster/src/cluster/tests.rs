//! Tests of whole clusters in one process, on loopback. Partitions and crashes are in `sim`.

mod growth;
mod hostile;
mod keeping;
mod life;
mod regions;
mod relays;
mod trust;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::id::{GroupSeq, SessionId, StreamName};

use super::*;
use crate::endpoint::EndpointOptions;
use crate::id::{NodeName, Region};
use crate::test_folder::TestFolder;

/// Long enough for a loaded machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

fn options(data: PathBuf) -> ClusterOptions {
    let name = NodeName::parse("node").unwrap();
    let mut options = ClusterOptions::alone(data, name, Region::parse("here").unwrap());
    options.timings.propose_within = Duration::from_secs(10);
    options
}

fn with_endpoint(data: PathBuf) -> ClusterOptions {
    let mut options = options(data);
    options.endpoint = Some(EndpointOptions::new("127.0.0.1:0".parse().unwrap()));
    options
}

fn claim_request(cluster: &Cluster, stream: &str) -> ClaimRequest {
    ClaimRequest {
        stream: StreamName::parse(stream).unwrap(),
        node: cluster.node(),
        incarnation: cluster.incarnation(),
        session: SessionId::from_random(rand()),
        takeover: false,
        first_group: GroupSeq(0),
    }
}

fn rand() -> [u8; 16] {
    crate::identity::random().unwrap()
}

async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let end = Instant::now() + TEST_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < end, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The nodes of one cluster and their data folders.
struct Nodes {
    clusters: Vec<Cluster>,
    folders: Vec<TestFolder>,
}

impl Nodes {
    /// Starts `count` nodes one after the other and waits until all are voters.
    async fn open(count: usize) -> Nodes {
        let mut nodes = Nodes { clusters: Vec::new(), folders: Vec::new() };
        for _ in 0..count {
            nodes.join().await;
        }
        nodes
    }

    async fn join(&mut self) {
        let folder = TestFolder::new();
        let mut options = with_endpoint(folder.path().to_owned());
        if let Some(first) = self.clusters.first() {
            let token = first.join_token(Role::Origin, Duration::from_secs(60)).await.unwrap();
            let address = first.local_address().unwrap().to_string();
            options.join = Some(Join { address, token });
        }
        self.clusters.push(Cluster::open(options).await.unwrap());
        self.folders.push(folder);
        self.wait_for_voters().await;
    }

    async fn wait_for_voters(&self) {
        let count = self.clusters.len();
        until("all nodes vote and are up", || {
            self.clusters.iter().all(|cluster| {
                let status = cluster.status();
                let fit = |node: &NodeStatus| node.voter && node.state == "up";
                status.nodes.len() == count && status.nodes.iter().all(fit)
            })
        })
        .await;
    }

    async fn leader(&self) -> usize {
        let mut at = None;
        until("there is a leader", || {
            at = self.clusters.iter().position(Cluster::is_leader);
            at.is_some()
        })
        .await;
        at.unwrap()
    }

    fn refused(&self, at: usize, refusal: crate::identity::Refusal) -> u64 {
        self.clusters[at].refused().unwrap().count(refusal)
    }

    async fn close(self) {
        for cluster in &self.clusters {
            cluster.inner.stop.cancel();
            if let Some(raft) = cluster.inner.raft() {
                let _ = raft.shutdown().await;
            }
            if let Some((endpoint, _)) = &cluster.inner.net {
                endpoint.close().await;
            }
        }
    }
}
