//! Drives `feed::presence` on each origin: reports connected relays to the leader, which marks them
//! down or up. Also publishes leadership changes to the feeds.

#![allow(clippy::disallowed_methods, reason = "driver: failure detection needs the clock")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;

use super::server::Feeds;
use super::wire::Standing;
use crate::cluster::Inner;
use crate::cluster::watch::hears_a_majority;
use crate::command::Role;
use crate::control::messages::Request;
use crate::detect::Health;
use crate::id::NodeId;
use crate::transport::hello::frames;

/// Timeout for a report to the leader; the next report follows anyway.
const TELL_WITHIN: Duration = Duration::from_millis(200);

#[derive(Default)]
struct Seen {
    /// QUIC frames received, per connection.
    frames: BTreeMap<(NodeId, usize), u64>,
    /// Nodes with a pending state proposal.
    proposing: Arc<Mutex<BTreeSet<NodeId>>>,
}

/// Runs until the node stops.
pub(crate) async fn run(cluster: Arc<Inner>, feeds: Arc<Feeds>, keep_alive: Duration) {
    let mut seen = Seen::default();
    let mut ticks = tokio::time::interval(keep_alive);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let now = Instant::now();
        let standing = standing(&cluster, now);
        feeds.standing.send_if_modified(|before| {
            let changed = *before != standing;
            if changed {
                before.clone_from(&standing);
            }
            changed
        });
        // A partitioned leader gets no reports. Its proposals could be committed after the
        // partition heals, and would mark live relays down.
        let leads =
            standing.leader == Some(cluster.identity().node()) && hears_a_majority(&cluster, now);
        feeds.attendance.lock().lead(leads, now);
        if look(&cluster, &feeds, &mut seen, now) {
            report(&cluster, &feeds, standing.leader, now);
        }
        if leads {
            judge(&cluster, &feeds, &seen, now);
        }
    }
}

/// The leadership as this origin knows it.
pub(crate) fn standing(cluster: &Inner, now: Instant) -> Standing {
    let Some(raft) = cluster.raft() else { return Standing::default() };
    let me = cluster.identity().node();
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let voters: Vec<NodeId> = metrics.membership_config.voter_ids().collect();
    let leader = metrics.current_leader;
    let quorum = match leader {
        None => false,
        // A stopped Raft keeps reporting its last leader.
        Some(_) if metrics.running_state.is_err() => false,
        Some(leader) if leader == me => {
            let acked = metrics.last_quorum_acked;
            let lease = cluster.lease();
            voters == [me] || acked.is_some_and(|acked| acked.elapsed() <= lease)
        }
        Some(leader) => cluster.health_of(leader, now) == Some(Health::Alive),
    };
    Standing { leader, term: metrics.current_term, quorum, voters }
}

/// Records which relays were active since the last tick. Returns whether the cluster has relays.
fn look(cluster: &Inner, feeds: &Feeds, seen: &mut Seen, now: Instant) -> bool {
    let view = cluster.view();
    let relays = view.nodes().filter(|node| node.info.role == Role::Relay);
    let relays: BTreeMap<_, _> = relays.map(|node| (node.info.id, node.info.incarnation)).collect();
    let mut attendance = feeds.attendance.lock();
    attendance.watch(relays.iter().map(|(id, incarnation)| (*id, *incarnation)), now);
    let mut heard = BTreeMap::new();
    let met = cluster.registry().map(|registry| registry.met()).unwrap_or_default();
    for (node, incarnation, connection) in met {
        if !relays.contains_key(&node) {
            continue;
        }
        let (key, count) = ((node, connection.stable_id()), frames(&connection));
        if seen.frames.get(&key).is_none_or(|before| *before < count) {
            attendance.heard(node, incarnation, now);
        }
        heard.insert(key, count);
    }
    seen.frames = heard;
    !relays.is_empty()
}

/// Reports the relays connected here to the leader.
fn report(cluster: &Arc<Inner>, feeds: &Feeds, leader: Option<NodeId>, now: Instant) {
    let present = {
        let mut attendance = feeds.attendance.lock();
        let present = attendance.present(now);
        attendance.told(&present, now);
        present
    };
    let Some(leader) = leader.filter(|leader| *leader != cluster.identity().node()) else { return };
    if present.is_empty() {
        return;
    }
    let cluster = cluster.clone();
    tokio::spawn(async move {
        cluster.ask(leader, &Request::Attending(present), TELL_WITHIN).await;
    });
}

/// On the leader: commits changes in the relays' liveness to the directory.
fn judge(cluster: &Arc<Inner>, feeds: &Feeds, seen: &Seen, now: Instant) {
    let view = cluster.view();
    for node in view.nodes().filter(|node| node.info.role == Role::Relay) {
        let id = node.info.id;
        let verdict = feeds.attendance.lock().verdict(id, node.state(), now);
        let Some((incarnation, state)) = verdict else { continue };
        cluster.note_state(id, incarnation, state, &seen.proposing);
    }
}
