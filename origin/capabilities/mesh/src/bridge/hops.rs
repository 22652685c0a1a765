//! The table of hops: outbound to possible parents, opened on demand, and inbound from children.
#![allow(clippy::disallowed_methods, reason = "driver: idle hops time out")]

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use dashmap::DashMap;
use dashmap::mapref::entry::Entry;
use headwater_cluster::endpoint::Inbound;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_relay::hop::{Hop, HopStatus, Source};
use headwater_relay::pulls::HopState;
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
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The hops to and from other nodes. Never hold a guard across an await.
#[derive(Default)]
pub(super) struct Hops {
    /// By peer.
    outbound: DashMap<NodeId, OutboundHop>,
    /// By sequence number.
    inbound: DashMap<u64, InboundHop>,
    next_inbound: AtomicU64,
}

impl Hops {
    /// The open hops to known nodes, each with its peer and whether it is outbound.
    fn open(&self) -> Vec<(NodeId, bool, Hop)> {
        let outbound = self.outbound.iter();
        let mut open: Vec<_> =
            outbound.filter_map(|entry| Some((*entry.key(), true, entry.hop.clone()?))).collect();
        open.extend(
            self.inbound.iter().filter_map(|entry| Some((entry.node?, false, entry.hop.clone()))),
        );
        open
    }

    /// Removes an outbound entry that has timed out, and returns whether it did.
    fn remove_if_idle(&self, node: NodeId) -> bool {
        self.outbound.remove_if(&node, |_, it| it.requested.elapsed() >= IDLE_TIMEOUT).is_some()
    }
}

struct OutboundHop {
    /// `None` while connecting.
    hop: Option<Hop>,
    requested: Instant,
}

struct InboundHop {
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
    pub(super) fn hop_state(&self, node: NodeId) -> HopState {
        let now = Instant::now();
        match self.hops.outbound.entry(node) {
            Entry::Occupied(mut entry) => {
                let outbound = entry.get_mut();
                outbound.requested = now;
                outbound.hop.clone().map_or(HopState::Opening, HopState::Hop)
            }
            Entry::Vacant(entry) => {
                let Some(bridge) = self.me.upgrade() else { return HopState::None };
                entry.insert(OutboundHop { hop: None, requested: now });
                tokio::spawn(bridge.maintain_hop(node));
                HopState::Opening
            }
        }
    }

    /// The hop to `node` if it is open; otherwise starts connecting.
    pub(super) fn hop_to(&self, node: NodeId) -> Option<Hop> {
        match self.hop_state(node) {
            HopState::Hop(hop) => Some(hop),
            HopState::Opening | HopState::None => None,
        }
    }

    /// The inbound hops.
    pub(super) fn children(&self) -> Vec<Hop> {
        self.hops.inbound.iter().map(|inbound| inbound.hop.clone()).collect()
    }

    /// All open hops.
    #[must_use]
    pub fn hops(&self) -> Vec<HopReport> {
        let open = self.hops.open();
        open.iter().map(|(node, outbound, hop)| HopReport::new(*node, *outbound, hop)).collect()
    }

    /// Connects and drives a hop, reconnecting for as long as it is requested.
    async fn maintain_hop(self: Arc<Self>, node: NodeId) {
        let mut backoff = RETRY;
        while !self.hops.remove_if_idle(node) {
            let connecting = self.cluster.connect_relay(node);
            match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
                Ok(Ok(connection)) => {
                    backoff = RETRY;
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
                Ok(Err(error)) => tracing::debug!(node = node.0, %error, "cannot open a hop"),
                Err(_) => {
                    tracing::debug!(node = node.0, "cannot open a hop: the node does not answer")
                }
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(RETRY_MAX);
        }
    }

    fn set_hop(&self, node: NodeId, hop: Option<Hop>) {
        if hop.is_none() {
            // NaN removes a gauge from `/metrics`.
            for name in [ROUND_TRIP, CLOCK_OFFSET] {
                metrics::gauge!(name, "node" => node.0.to_string()).set(f64::NAN);
            }
        }
        if let Some(mut outbound) = self.hops.outbound.get_mut(&node) {
            outbound.hop = hop;
        }
        self.pulls.reconsider(None);
    }

    /// Closes the hops to and from nodes that were removed from the cluster.
    pub(super) fn close_removed_hops(&self, view: &View) {
        for (node, _, hop) in
            self.hops.open().into_iter().filter(|(node, ..)| view.is_removed(*node))
        {
            tracing::info!(node = node.0, "the node was removed: its hop is closed");
            hop.close("the node was removed from the cluster");
        }
    }

    /// Closes idle outbound hops and updates the gauges of the others.
    pub(super) fn close_idle_hops(&self) {
        let now = Instant::now();
        let pulled = self.pulls.list();
        let parents: HashSet<_> =
            pulled.iter().filter_map(|(name, _)| self.pulls.parent_of(name)).collect();
        let mut idle = Vec::new();
        for mut outbound in self.hops.outbound.iter_mut() {
            let node = *outbound.key();
            if parents.contains(&node.0) {
                // This parent may no longer be preferred, but be the only one that works.
                outbound.requested = now;
            }
            let Some(hop) = &outbound.hop else { continue };
            if outbound.requested.elapsed() >= IDLE_TIMEOUT {
                idle.push(hop.clone());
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
        for hop in idle {
            hop.close("the hop is idle");
        }
    }

    /// Accepts and serves inbound hops.
    pub(super) async fn accept_hops(self: Arc<Self>) {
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
        let id = self.hops.next_inbound.fetch_add(1, Ordering::Relaxed);
        self.hops.inbound.insert(id, InboundHop { node, hop });
        // The node may have been removed since its handshake.
        let view = self.cluster.view().borrow().clone();
        self.close_removed_hops(&view);
        let _guard = InboundGuard { bridge: &self, id };
        let ended = driver.await;
        tracing::debug!(peer = ?inbound.peer, reason = %ended, "a child's hop ended");
    }
}

/// Removes an inbound hop from the table however its task ends.
struct InboundGuard<'a> {
    bridge: &'a Bridge,
    id: u64,
}

impl Drop for InboundGuard<'_> {
    fn drop(&mut self) {
        self.bridge.hops.inbound.remove(&self.id);
    }
}
