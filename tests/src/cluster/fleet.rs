//! A multi-region cluster: one process per node, each on its own host of an emulated network.
#![allow(clippy::disallowed_methods, reason = "driver: waits, reads the clock")]

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::Value;

use super::member::{Location, Member, tail, until};
use crate::wan::{Host, HostSpec, Link, Network};

/// The cluster's port on every host.
const CLUSTER: u16 = 4_443;
const HTTP: u16 = 8_080;
const RTMP: u16 = 1_935;
const SRT: u16 = 8_890;

/// A node's name, region and role.
#[derive(Clone, Copy, Debug)]
pub struct NodeSpec {
    /// Name of the host and the node.
    pub name: &'static str,
    /// Its region.
    pub region: &'static str,
    /// Whether it is a relay, which neither votes nor ingests.
    pub relay: bool,
}

/// An origin.
#[must_use]
pub const fn origin(name: &'static str, region: &'static str) -> NodeSpec {
    NodeSpec { name, region, relay: false }
}

/// A relay.
#[must_use]
pub const fn relay(name: &'static str, region: &'static str) -> NodeSpec {
    NodeSpec { name, region, relay: true }
}

/// Nodes in several regions. The first one bootstraps the cluster.
pub struct Fleet {
    /// The nodes, in the order of `specs`.
    pub members: Vec<Member>,
    /// The network between them.
    pub network: Network,
    /// Their names, regions and roles.
    pub specs: Vec<NodeSpec>,
    folder: PathBuf,
}

impl Fleet {
    /// Creates the network, starts the nodes one by one, and waits until the first sees all of them
    /// up.
    ///
    /// # Errors
    /// The network cannot be created (see [`Network::create`]), or a node does not start or join.
    pub async fn start(
        specs: &[NodeSpec],
        links: (Link, Link),
        settings: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        Self::prepared(specs, links, settings, |_| Ok(())).await
    }

    /// Like [`Self::start`], calling `prepare` on each node before its first start.
    ///
    /// # Errors
    /// As [`Self::start`], or a node cannot be prepared.
    pub async fn prepared(
        specs: &[NodeSpec],
        links: (Link, Link),
        settings: &[(&str, &str)],
        prepare: impl Fn(&mut Member) -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let id = std::process::id();
        let hosts: Vec<HostSpec> =
            specs.iter().map(|spec| HostSpec::new(spec.name, spec.region)).collect();
        let network = Network::create(&format!("f{}-", id % 100_000), &hosts, links, 1)?;
        let folder = std::env::temp_dir().join(format!("headwater-fleet-{id}"));
        let mut members = Vec::new();
        for (index, (spec, host)) in specs.iter().zip(network.hosts()).enumerate() {
            let mut member =
                Member::at(index, location(spec, host), folder.join(spec.name), settings)?;
            prepare(&mut member)?;
            members.push(member);
        }
        let mut fleet = Self { members, network, specs: specs.to_vec(), folder };
        fleet.members[0].restart().await?;
        for index in 1..specs.len() {
            let (address, token) = (fleet.members[0].cluster, fleet.members[0].token().await?);
            fleet.members[index].launch(Some((address, &token)))?;
            fleet.members[index].ready().await?;
        }
        fleet.wait_healthy().await?;
        Ok(fleet)
    }

    /// Waits until the first node sees all nodes up, and all origins voting.
    ///
    /// # Errors
    /// Timeout.
    pub async fn wait_healthy(&self) -> anyhow::Result<()> {
        until("all nodes are up and all origins vote", || async {
            let status = self.members[0].poll_status().await;
            let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
            let is_healthy = |node: &Value| {
                node["state"] == "up" && (node["role"] == "relay" || node["voter"] == true)
            };
            nodes.len() == self.specs.len() && nodes.iter().all(is_healthy)
        })
        .await
    }

    /// The index of the node with this name.
    ///
    /// # Errors
    /// There is none of that name.
    pub fn index_of(&self, name: &str) -> anyhow::Result<usize> {
        let found = self.specs.iter().position(|spec| spec.name == name);
        found.with_context(|| format!("there is no node '{name}'"))
    }

    /// The directory with all nodes' files.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }
}

fn location(spec: &NodeSpec, host: &Host) -> Location {
    let management = |port| (host.management, port).into();
    let mut settings = vec![
        ("HTTP__LISTEN", format!("0.0.0.0:{HTTP}")),
        ("WEBRTC__PUBLIC_ADDRESSES", format!("{},{}", host.address, host.management)),
        ("CLUSTER__LISTEN", format!("{}:{CLUSTER}", host.address)),
        ("CLUSTER__REGION", spec.region.to_owned()),
        // The test connects from another host.
        ("AUTH__OPEN", "true".to_owned()),
    ];
    if spec.relay {
        settings.push(("CLUSTER__ROLE", "relay".to_owned()));
    }
    Location {
        host: ["ip", "netns", "exec", host.namespace()].map(str::to_owned).into(),
        http: management(HTTP),
        rtmp: management(RTMP),
        srt: management(SRT),
        cluster: (host.address, CLUSTER).into(),
        name: spec.name.to_owned(),
        settings,
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for (member, spec) in self.members.iter().zip(&self.specs) {
                eprintln!(
                    "log of node {} ({}):\n{}",
                    member.index + 1,
                    spec.name,
                    tail(&member.log())
                );
            }
            if crate::options::keeps_files() {
                eprintln!("files are kept in {}", self.folder.display());
                return;
            }
        }
        self.members.clear();
        // It may not exist.
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
