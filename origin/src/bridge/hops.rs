//! The table of hops: outbound to possible parents, opened on demand, and inbound from children.
#![allow(clippy::disallowed_methods, reason = "driver: a hop that nobody asks for is closed")]

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_cluster::endpoint::Inbound;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_relay::hop::{Hop, HopStatus, Source};
use headwater_relay::pulls::Way;
use tokio::task::JoinSet;

use super::Bridge;

/// Gauges of an outbound hop.
const ROUND_TRIP: &str = "headwater_relay_hop_round_trip_seconds";
const CLOCK_OFFSET: &str = "headwater_relay_hop_clock_offset_seconds";

/// Initial backoff between connection attempts; it doubles up to the maximum.
const RETRY: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A hop is closed this long after it was last requested. Each pulled stream requests its hops,
/// including that to its backup parent, every ten seconds.
const KEPT: Duration = Duration::from_secs(30);

/// The hops to and from other nodes. Never hold a guard across an await.
#[derive(Default)]
pub(super) struct Hops {
    /// By peer.
    outward: HashMap<NodeId, Outward>,
    /// By sequence number.
    inward: HashMap<u64, Inward>,
    last_inward: u64,
}

struct Outward {
    /// `None` while connecting.
    hop: Option<Hop>,
    asked: Instant,
}

struct Inward {
    node: Option<NodeId>,
    hop: Hop,
}

/// State and statistics of a hop.
#[derive(Clone, Debug)]
pub struct HopReport {
    /// The peer.
    pub node: NodeId,
    /// Whether this node opened the hop, to receive streams; otherwise the peer did.
    pub outward: bool,
    /// The hop's own status.
    pub status: HopStatus,
    /// QUIC's estimate of the round-trip time.
    pub path: Duration,
    /// Packets sent, and how many of them were lost, since the hop opened.
    pub packets: (u64, u64),
    /// Bytes sent and received since the hop opened.
    pub bytes: (u64, u64),
}

impl HopReport {
    fn new(node: NodeId, outward: bool, hop: &Hop) -> Self {
        let stats = hop.connection().stats();
        Self {
            node,
            outward,
            status: hop.status().borrow().clone(),
            path: stats.path.rtt,
            packets: (stats.path.sent_packets, stats.path.lost_packets),
            bytes: (stats.udp_tx.bytes, stats.udp_rx.bytes),
        }
    }
}

impl Bridge {
    /// The state of the hop to `node`. If there is none, starts connecting; pulls are reconsidered
    /// once it is open.
    pub(super) fn way_to(&self, node: NodeId) -> Way {
        let now = Instant::now();
        let mut hops = self.hops.lock();
        if let Some(outward) = hops.outward.get_mut(&node) {
            outward.asked = now;
            return outward.hop.as_ref().map_or(Way::Opening, |hop| Way::Hop(hop.clone()));
        }
        let Some(bridge) = self.me.upgrade() else { return Way::None };
        hops.outward.insert(node, Outward { hop: None, asked: now });
        tokio::spawn(bridge.keep_hop(node));
        Way::Opening
    }

    /// The hop to `node` if it is open; otherwise starts connecting.
    pub(super) fn hop_to(&self, node: NodeId) -> Option<Hop> {
        match self.way_to(node) {
            Way::Hop(hop) => Some(hop),
            Way::Opening | Way::None => None,
        }
    }

    /// The inbound hops.
    pub(super) fn children(&self) -> Vec<Hop> {
        self.hops.lock().inward.values().map(|inward| inward.hop.clone()).collect()
    }

    /// All open hops.
    #[must_use]
    pub fn hops(&self) -> Vec<HopReport> {
        let hops = self.hops.lock();
        let outward = hops
            .outward
            .iter()
            .filter_map(|(node, outward)| Some(HopReport::new(*node, true, outward.hop.as_ref()?)));
        let inward = hops
            .inward
            .values()
            .filter_map(|inward| Some(HopReport::new(inward.node?, false, &inward.hop)));
        outward.chain(inward).collect()
    }

    /// Connects and drives a hop, reconnecting for as long as it is requested.
    async fn keep_hop(self: Arc<Self>, node: NodeId) {
        let mut pause = RETRY;
        while self.is_asked_for(node) {
            let connecting = self.cluster.connect_relay(node);
            match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
                Ok(Ok(connection)) => {
                    pause = RETRY;
                    let source: Arc<dyn Source> = self.clone();
                    let (hop, driver) = Hop::new(connection, self.options.clone(), source);
                    // Start monitoring now, so that a silent parent is known before it is chosen.
                    let _ = hop.watch();
                    self.set_hop(node, Some(hop));
                    tracing::info!(node = node.0, "hop opened");
                    let ended = driver.await;
                    tracing::info!(node = node.0, reason = %ended, "hop ended");
                    self.set_hop(node, None);
                }
                Ok(Err(error)) => tracing::debug!(node = node.0, %error, "no hop"),
                Err(_) => tracing::debug!(node = node.0, "no hop: the node does not answer"),
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
        self.hops.lock().outward.remove(&node);
    }

    fn is_asked_for(&self, node: NodeId) -> bool {
        let hops = self.hops.lock();
        hops.outward.get(&node).is_some_and(|outward| outward.asked.elapsed() < KEPT)
    }

    fn set_hop(&self, node: NodeId, hop: Option<Hop>) {
        let mut hops = self.hops.lock();
        if hop.is_none() {
            // NaN removes a gauge from `/metrics`.
            for name in [ROUND_TRIP, CLOCK_OFFSET] {
                metrics::gauge!(name, "node" => node.0.to_string()).set(f64::NAN);
            }
        }
        if let Some(outward) = hops.outward.get_mut(&node) {
            outward.hop = hop;
        }
        drop(hops);
        self.pulls.reconsider(None);
    }

    /// Closes the hops to and from nodes that were removed from the cluster.
    pub(super) fn part_up(&self, view: &View) {
        let hops = self.hops.lock();
        let outward =
            hops.outward.iter().filter_map(|(node, outward)| Some((*node, outward.hop.clone()?)));
        let inward =
            hops.inward.values().filter_map(|inward| Some((inward.node?, inward.hop.clone())));
        let gone: Vec<_> =
            outward.chain(inward).filter(|(node, _)| view.is_removed(*node)).collect();
        drop(hops);
        for (node, hop) in gone {
            tracing::info!(node = node.0, "the node was removed: its hop is closed");
            hop.close("the node was removed from the cluster");
        }
    }

    /// Closes idle outbound hops and updates the gauges of the others.
    pub(super) fn tidy_hops(&self) {
        let now = Instant::now();
        let taken = self.pulls.list();
        let parents: HashSet<_> =
            taken.iter().filter_map(|(name, _)| self.pulls.parent_of(name)).collect();
        let mut unused = Vec::new();
        for (node, outward) in &mut self.hops.lock().outward {
            if parents.contains(&node.0) {
                // This parent may no longer be preferred, but be the only one that works.
                outward.asked = now;
            }
            let Some(hop) = &outward.hop else { continue };
            if outward.asked.elapsed() >= KEPT {
                unused.push(hop.clone());
                continue;
            }
            let status = hop.status();
            let status = status.borrow();
            let peer = node.0.to_string();
            if let Some(round_trip) = status.round_trip {
                metrics::gauge!(ROUND_TRIP, "node" => peer.clone()).set(round_trip.as_secs_f64());
            }
            if let Some(micros) = status.clock_offset_micros {
                metrics::gauge!(CLOCK_OFFSET, "node" => peer).set(micros as f64 / 1e6);
            }
        }
        for hop in unused {
            hop.close("nothing is taken by it");
        }
    }

    /// Accepts and serves inbound hops.
    pub(super) async fn take_connections(self: Arc<Self>) {
        let Some(mut queue) = self.cluster.take_relay_connections() else { return };
        let mut hops = JoinSet::new();
        loop {
            tokio::select! {
                inbound = queue.recv() => match inbound {
                    Some(inbound) => { hops.spawn(self.clone().serve(inbound)); }
                    None => return,
                },
                Some(_) = hops.join_next() => {}
            }
        }
    }

    async fn serve(self: Arc<Self>, inbound: Inbound) {
        let source: Arc<dyn Source> = self.clone();
        let (hop, driver) = Hop::new(inbound.connection.clone(), self.options.clone(), source);
        let node = inbound.peer.as_ref().map(|peer| peer.node);
        let id = {
            let mut hops = self.hops.lock();
            hops.last_inward += 1;
            let id = hops.last_inward;
            hops.inward.insert(id, Inward { node, hop });
            id
        };
        // The node may have been removed since its handshake.
        let view = self.cluster.view().borrow().clone();
        self.part_up(&view);
        let _gone = Gone { bridge: &self, id };
        let ended = driver.await;
        tracing::debug!(peer = ?inbound.peer, reason = %ended, "a child's hop ended");
    }
}

/// Removes an inbound hop from the table however its task ends.
struct Gone<'a> {
    bridge: &'a Bridge,
    id: u64,
}

impl Drop for Gone<'_> {
    fn drop(&mut self) {
        self.bridge.hops.lock().inward.remove(&self.id);
    }
}
