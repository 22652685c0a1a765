//! A multi-region cluster: one process per node, each on its own host of an emulated network.
#![allow(clippy::disallowed_methods, reason = "driver: waits, reads the clock")]

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::Value;

use super::member::{Home, Member, tail, until};
use crate::wan::{Host, Link, Network, Place};

/// The cluster's port on every host.
const CLUSTER: u16 = 4_443;
const HTTP: u16 = 8_080;
const RTMP: u16 = 1_935;
const SRT: u16 = 8_890;

/// A node's name, region and role.
#[derive(Clone, Copy, Debug)]
pub struct Seat {
    /// Name of the host and the node.
    pub name: &'static str,
    /// Its region.
    pub region: &'static str,
    /// Whether it is a relay, which neither votes nor ingests.
    pub relay: bool,
}

/// An origin.
#[must_use]
pub const fn origin(name: &'static str, region: &'static str) -> Seat {
    Seat { name, region, relay: false }
}

/// A relay.
#[must_use]
pub const fn relay(name: &'static str, region: &'static str) -> Seat {
    Seat { name, region, relay: true }
}

/// Nodes in several regions. The first one bootstraps the cluster.
pub struct Fleet {
    /// The nodes, in the order of `seats`.
    pub members: Vec<Member>,
    /// The network between them.
    pub network: Network,
    /// Their names, regions and roles.
    pub seats: Vec<Seat>,
    folder: PathBuf,
}

impl Fleet {
    /// Creates the network, starts the nodes one by one, and waits until the first sees all of them
    /// up.
    ///
    /// # Errors
    /// The network cannot be created (see [`Network::make`]), or a node does not start or join.
    pub async fn start(
        seats: &[Seat],
        links: (Link, Link),
        settings: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        Self::prepared(seats, links, settings, |_| Ok(())).await
    }

    /// Like [`Self::start`], calling `prepare` on each node before its first start.
    ///
    /// # Errors
    /// As [`Self::start`], or a node cannot be prepared.
    pub async fn prepared(
        seats: &[Seat],
        links: (Link, Link),
        settings: &[(&str, &str)],
        prepare: impl Fn(&mut Member) -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let id = std::process::id();
        let places: Vec<Place> =
            seats.iter().map(|seat| Place::new(seat.name, seat.region)).collect();
        let network = Network::make(&format!("f{}-", id % 100_000), &places, links, 1)?;
        let folder = std::env::temp_dir().join(format!("headwater-fleet-{id}"));
        let mut members = Vec::new();
        for (place, (seat, host)) in seats.iter().zip(network.hosts()).enumerate() {
            let mut member = Member::at(place, home(seat, host), folder.join(seat.name), settings)?;
            prepare(&mut member)?;
            members.push(member);
        }
        let mut fleet = Self { members, network, seats: seats.to_vec(), folder };
        fleet.members[0].restart().await?;
        for place in 1..seats.len() {
            let (address, token) = (fleet.members[0].cluster, fleet.members[0].token().await?);
            fleet.members[place].launch(Some((address, &token)))?;
            fleet.members[place].ready().await?;
        }
        fleet.whole().await?;
        Ok(fleet)
    }

    /// Waits until the first node sees all nodes up, and all origins voting.
    ///
    /// # Errors
    /// Timeout.
    pub async fn whole(&self) -> anyhow::Result<()> {
        until("all nodes are up and all origins vote", || async {
            let status = self.members[0].status().await;
            let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
            let fit = |node: &Value| {
                node["state"] == "up" && (node["role"] == "relay" || node["voter"] == true)
            };
            nodes.len() == self.seats.len() && nodes.iter().all(fit)
        })
        .await
    }

    /// The index of the node with this name.
    ///
    /// # Errors
    /// There is none of that name.
    pub fn place(&self, name: &str) -> anyhow::Result<usize> {
        let found = self.seats.iter().position(|seat| seat.name == name);
        found.with_context(|| format!("there is no node '{name}'"))
    }

    /// The directory with all nodes' files.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }
}

fn home(seat: &Seat, host: &Host) -> Home {
    let near = |port| (host.near, port).into();
    let mut settings = vec![
        ("HTTP__LISTEN", format!("0.0.0.0:{HTTP}")),
        ("WEBRTC__PUBLIC_ADDRESSES", format!("{},{}", host.address, host.near)),
        ("CLUSTER__LISTEN", format!("{}:{CLUSTER}", host.address)),
        ("CLUSTER__REGION", seat.region.to_owned()),
        // The test connects from another host.
        ("AUTH__OPEN", "true".to_owned()),
    ];
    if seat.relay {
        settings.push(("CLUSTER__ROLE", "relay".to_owned()));
    }
    Home {
        host: ["ip", "netns", "exec", host.namespace()].map(str::to_owned).into(),
        http: near(HTTP),
        rtmp: near(RTMP),
        srt: near(SRT),
        cluster: (host.address, CLUSTER).into(),
        name: seat.name.to_owned(),
        settings,
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for (member, seat) in self.members.iter().zip(&self.seats) {
                eprintln!(
                    "node {} ({}) said:\n{}",
                    member.place + 1,
                    seat.name,
                    tail(&member.log())
                );
            }
            if std::env::var_os("CLUSTER_KEEP").is_some() {
                eprintln!("all of it is in {}", self.folder.display());
                return;
            }
        }
        self.members.clear();
        // It may not exist.
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
