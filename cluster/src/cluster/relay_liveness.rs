//! Drives `feed::presence` on each origin: reports connected relays to the leader, which marks them
//! down or up. Also publishes leadership changes to the feeds.

#![allow(clippy::disallowed_methods, reason = "driver: failure detection needs the clock")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::Inner;
use super::feed_server::Feeds;
use super::liveness::{reaches_quorum, until_not_alone};
use crate::command::Role;
use crate::control::messages::Request;
use crate::id::NodeId;
use crate::transport::hello::frames;

/// Timeout for a report to the leader; the next report follows anyway.
const REPORT_TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Default)]
struct Monitor {
    /// QUIC frames received, per connection.
    frames: BTreeMap<(NodeId, usize), u64>,
    /// Nodes with a pending state proposal.
    proposing: Arc<Mutex<BTreeSet<NodeId>>>,
}

/// Runs until the node stops.
pub(super) async fn run(cluster: Arc<Inner>, feeds: Arc<Feeds>, keep_alive: Duration) {
    let mut monitor = Monitor::default();
    let mut ticks = tokio::time::interval(keep_alive);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let now = Instant::now();
        let leadership = cluster.leadership(now);
        feeds.leadership.send_if_modified(|before| {
            let changed = *before != leadership;
            if changed {
                before.clone_from(&leadership);
            }
            changed
        });
        // A partitioned leader gets no reports. Its proposals could be committed after the
        // partition heals, and would mark live relays down.
        let leads =
            leadership.leader == Some(cluster.identity.node()) && reaches_quorum(&cluster, now);
        feeds.presence.lock().set_leader(leads, now);
        if record_activity(&cluster, &feeds, &mut monitor, now) {
            report(&cluster, &feeds, leadership.leader, now);
        }
        if leads {
            propose_states(&cluster, &feeds, &monitor, now);
        }
        until_not_alone(&cluster).await;
    }
}

/// Records which relays were active since the last tick. Returns whether the cluster has relays.
fn record_activity(cluster: &Inner, feeds: &Feeds, monitor: &mut Monitor, now: Instant) -> bool {
    let view = cluster.view();
    let relays = view.nodes().filter(|node| node.info.role == Role::Relay);
    let relays: BTreeMap<_, _> = relays.map(|node| (node.info.id, node.info.incarnation)).collect();
    let mut presence = feeds.presence.lock();
    presence.watch(relays.iter().map(|(id, incarnation)| (*id, *incarnation)), now);
    let mut counts = BTreeMap::new();
    let inbound = cluster.registry().map(|registry| registry.inbound()).unwrap_or_default();
    for (node, incarnation, connection) in inbound {
        if !relays.contains_key(&node) {
            continue;
        }
        let (key, count) = ((node, connection.stable_id()), frames(&connection));
        if monitor.frames.get(&key).is_none_or(|before| *before < count) {
            presence.seen(node, incarnation, now);
        }
        counts.insert(key, count);
    }
    monitor.frames = counts;
    !relays.is_empty()
}

/// Reports the relays connected here to the leader.
fn report(cluster: &Arc<Inner>, feeds: &Feeds, leader: Option<NodeId>, now: Instant) {
    let present = {
        let mut presence = feeds.presence.lock();
        let present = presence.present(now);
        presence.record_report(&present, now);
        present
    };
    let Some(leader) = leader.filter(|leader| *leader != cluster.identity.node()) else { return };
    if present.is_empty() {
        return;
    }
    let cluster = cluster.clone();
    tokio::spawn(async move {
        let within = REPORT_TIMEOUT + cluster.longest_round_trip();
        cluster.request(leader, &Request::ActiveRelays(present), within).await;
    });
}

/// On the leader: commits changes in the relays' liveness to the directory.
fn propose_states(cluster: &Arc<Inner>, feeds: &Feeds, monitor: &Monitor, now: Instant) {
    let view = cluster.view();
    for node in view.nodes().filter(|node| node.info.role == Role::Relay) {
        let id = node.info.id;
        let verdict = feeds.presence.lock().verdict(id, node.state(), now);
        let Some((incarnation, state)) = verdict else { continue };
        cluster.propose_state(id, incarnation, state, &monitor.proposing);
    }
}
