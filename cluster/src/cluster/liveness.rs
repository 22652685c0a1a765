//! Drives the failure detector (`detect`) for origins: records activity, exchanges suspicions,
//! starts elections and, on the leader, marks nodes down or up.

#![allow(clippy::disallowed_methods, reason = "driver: failure detection needs the clock")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;

use super::Inner;
use super::propose::NO_QUORUM;
use crate::campaign::{Campaign, LastVote};
use crate::command::{Command, NodeState, Role};
use crate::control::messages::Request;
use crate::detect::Health;
use crate::endpoint::Alpn;
use crate::id::{Incarnation, NodeId};
use crate::transport::hello::frames;

/// Timeout for reporting suspicions; the next report follows anyway.
const REPORT_TIMEOUT: Duration = Duration::from_millis(200);

/// Polling interval of a single-node cluster while the directory does not change.
const ALONE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Delays before warning about a lost quorum, and about a cluster with two voters.
const WARN_NO_QUORUM_AFTER: Duration = Duration::from_secs(3);
const WARN_TWO_VOTERS_AFTER: Duration = Duration::from_secs(60);

/// State carried from one tick to the next.
#[derive(Default)]
struct Monitor {
    /// QUIC frames received, per connection.
    frames: BTreeMap<(NodeId, usize), u64>,
    /// Whether the last report named suspects, and so may have to be retracted.
    reported: bool,
    campaign: Campaign,
    /// Nodes with a pending state proposal.
    proposing: Arc<Mutex<BTreeSet<NodeId>>>,
    /// Too few voters are reachable.
    no_quorum: DelayedWarning,
    /// There are exactly two voters, so neither may fail.
    two_voters: DelayedWarning,
}

/// A warning that fires once, after its condition has persisted.
#[derive(Default)]
struct DelayedWarning {
    since: Option<Instant>,
    warned: bool,
}

impl DelayedWarning {
    /// Returns true once, when the condition has been true for `delay`.
    fn is_due(&mut self, active: bool, delay: Duration, now: Instant) -> bool {
        if !active {
            *self = Self::default();
            return false;
        }
        let since = *self.since.get_or_insert(now);
        !self.warned && now.saturating_duration_since(since) >= delay && {
            self.warned = true;
            true
        }
    }
}

/// Runs until the node stops.
pub(super) async fn run(cluster: Arc<Inner>, keep_alive: Duration) {
    let mut monitor = Monitor::default();
    // Two ticks per keep-alive: silence is detected at most half an interval late.
    let mut ticks = tokio::time::interval(keep_alive / 2);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut view = cluster.changes.clone();
    loop {
        ticks.tick().await;
        // A single-node cluster has no peers to monitor, so it sleeps until one joins.
        while is_alone(&cluster) {
            set_raft_tick(&cluster, false);
            tokio::select! {
                () = headwater_media::tick::next(ALONE_POLL_INTERVAL) => {}
                changed = view.changed() => if changed.is_err() { return },
            }
        }
        set_raft_tick(&cluster, true);
        let now = Instant::now();
        record_activity(&cluster, &mut monitor, now);
        report_suspects(&cluster, &mut monitor, now);
        warn_about_quorum(&cluster, &mut monitor, now);
        if cluster.leader() == Some(cluster.identity.node()) {
            propose_states(&cluster, &monitor, now);
        }
        campaign(&cluster, &mut monitor, now).await;
    }
}

/// Waits while this node leads a single-node cluster.
pub(super) async fn until_not_alone(cluster: &Inner) {
    let mut view = cluster.changes.clone();
    view.mark_unchanged();
    while is_alone(cluster) && view.changed().await.is_ok() {}
}

/// Whether this node leads a single-node cluster.
fn is_alone(cluster: &Inner) -> bool {
    let me = cluster.identity.node();
    cluster.view().nodes().count() == 1
        && cluster.leader() == Some(me)
        && cluster.voters().into_iter().eq([me])
}

/// Starts or stops the timer of the leader's heartbeats.
fn set_raft_tick(cluster: &Inner, enabled: bool) {
    if let Some(raft) = cluster.raft() {
        raft.runtime_config().tick(enabled);
    }
}

/// Records which origins were active since the last tick.
fn record_activity(cluster: &Inner, monitor: &mut Monitor, now: Instant) {
    let me = cluster.identity.node();
    let view = cluster.view();
    // Relays are tracked in `relay_liveness`.
    let others = view.nodes().filter(|node| node.info.role == Role::Origin);
    let others = others.map(|node| (node.info.id, node.info.incarnation));
    let mut counts = BTreeMap::new();
    let mut detector = cluster.detector.lock();
    detector.watch(others.filter(|(id, _)| *id != me), now);
    let out = cluster.links.to_origins().into_iter();
    let out = out.filter_map(|(node, link)| link.live().map(|live| (node, live)));
    let out = out.map(|(node, live)| (node, live.hello.incarnation, live.connection));
    let inbound = cluster.registry().map(|registry| registry.inbound()).unwrap_or_default();
    for (node, incarnation, connection) in out.chain(inbound) {
        let key = (node, connection.stable_id());
        let count = frames(&connection);
        if monitor.frames.get(&key).is_none_or(|before| *before < count) {
            detector.heard(node, incarnation, now);
        }
        counts.insert(key, count);
    }
    monitor.frames = counts;
    for change in detector.poll(now) {
        let (node, health) = (change.peer.0, change.health);
        tracing::info!(node, ?health, "node health changed");
        metrics::counter!("headwater_cluster_health_changes_total").increment(1);
    }
}

/// Warns if the quorum is lost, or if no voter can be spared.
fn warn_about_quorum(cluster: &Inner, monitor: &mut Monitor, now: Instant) {
    let (me, voters) = (cluster.identity.node(), cluster.voters());
    let is_joining = !voters.contains(&me) && cluster.view().node(me).is_none();
    if cluster.fault.borrow().is_some() || voters.is_empty() || is_joining {
        // A faulty, removed or joining node cannot judge the state of the others.
        (monitor.no_quorum, monitor.two_voters) =
            (DelayedWarning::default(), DelayedWarning::default());
        return;
    }
    let (lost_quorum, was_warned) = (!reaches_quorum(cluster, now), monitor.no_quorum.warned);
    if monitor.no_quorum.is_due(lost_quorum, WARN_NO_QUORUM_AFTER, now) {
        tracing::warn!("{NO_QUORUM}; live streams go on, new publishers are refused");
    } else if was_warned && !lost_quorum {
        tracing::info!("most of the cluster's origins answer again");
    }
    if monitor.two_voters.is_due(voters.len() == 2, WARN_TWO_VOTERS_AFTER, now) {
        tracing::warn!(
            "two origins vote, and each needs the other: let a third one join, or remove one before you stop it"
        );
    }
}

/// Reports this node's suspects, and once more when there are none left. All peers get the report,
/// because the leader may be the dead node and its successor must know.
fn report_suspects(cluster: &Arc<Inner>, monitor: &mut Monitor, now: Instant) {
    let view = cluster.view();
    let is_up = |node: NodeId| view.node(node).is_some_and(|node| node.state() != NodeState::Down);
    let suspects: Vec<(NodeId, Incarnation)> =
        cluster.detector.lock().suspected(now).filter(|(node, _)| is_up(*node)).collect();
    if suspects.is_empty() && !monitor.reported {
        return;
    }
    monitor.reported = !suspects.is_empty();
    for (node, link) in cluster.links.to_origins() {
        if link.live().is_none() || suspects.iter().any(|(suspect, _)| *suspect == node) {
            continue;
        }
        let (cluster, suspects) = (cluster.clone(), suspects.clone());
        tokio::spawn(async move {
            let within = REPORT_TIMEOUT + link.round_trip();
            cluster.request(node, &Request::Suspect(suspects), within).await;
        });
    }
}

/// Starts an election as soon as a silent leader's lease ends, without waiting for Raft's timeouts,
/// which must allow for slow leaders. Live voters campaign in turn and with pre-vote, which changes
/// nothing if others still reach the leader.
async fn campaign(cluster: &Inner, monitor: &mut Monitor, now: Instant) {
    let Some(raft) = cluster.raft() else { return };
    let vote = {
        let metrics = raft.metrics();
        let vote = metrics.borrow_watched().vote;
        LastVote { term: vote.leader_id.term, node: vote.leader_id.node_id, leads: vote.committed }
    };
    monitor.campaign.observe(vote, now);
    let me = cluster.identity.node();
    if vote.leads && vote.node == me {
        return;
    }
    let (free_from, mut alive) = {
        // Before the lock: `leadership` takes it while it borrows Raft's metrics.
        let voters = cluster.voters();
        let detector = cluster.detector.lock();
        let is_alive =
            |node: &NodeId| *node == me || detector.health(*node, now) == Some(Health::Alive);
        let heard = detector.heard_at(vote.node).filter(|_| !is_alive(&vote.node));
        let alive: Vec<NodeId> = voters.into_iter().filter(is_alive).collect();
        (heard.map(|heard| heard + cluster.lease()), alive)
    };
    let view = cluster.view();
    alive.sort_by_key(|node| !view.is_in_leader_region(*node));
    monitor.campaign.allow_for(cluster.longest_round_trip());
    let due = alive.contains(&me) && monitor.campaign.is_due(me, free_from, &alive, now);
    if due && raft.trigger().elect(true).await.is_err() {
        tracing::debug!("raft has stopped");
    }
}

/// On the leader: commits the detector's findings to the directory.
fn propose_states(cluster: &Arc<Inner>, monitor: &Monitor, now: Instant) {
    let view = cluster.view();
    let me = cluster.identity.node();
    if !reaches_quorum(cluster, now) {
        // This node is the partitioned one. Its proposals could be committed after the partition
        // heals, and would mark live nodes down.
        return;
    }
    for node in view.nodes().filter(|node| node.info.role == Role::Origin) {
        let (id, incarnation) = (node.info.id, node.info.incarnation);
        let health = cluster.detector.lock().health(id, now);
        let state = match (health, node.state()) {
            // The previous leader marked this node down and did not get to revert it.
            (_, NodeState::Down) if id == me && incarnation == cluster.identity.incarnation() => {
                NodeState::Up
            }
            _ if id == me => continue,
            (Some(Health::Confirmed), NodeState::Up | NodeState::Draining) => NodeState::Down,
            (Some(Health::Alive), NodeState::Down) if is_connected(cluster, id, incarnation) => {
                NodeState::Up
            }
            _ => continue,
        };
        cluster.propose_state(id, incarnation, state, &monitor.proposing);
    }
}

/// Whether this node reaches a majority of the voters.
pub(super) fn reaches_quorum(cluster: &Inner, now: Instant) -> bool {
    let (me, voters) = (cluster.identity.node(), cluster.voters());
    let detector = cluster.detector.lock();
    let is_alive =
        |node: &&NodeId| **node == me || detector.health(**node, now) == Some(Health::Alive);
    voters.iter().filter(is_alive).count() * 2 > voters.len()
}

/// The detector assumes that a newly listed node is alive; marking it up needs an actual
/// connection.
fn is_connected(cluster: &Inner, node: NodeId, incarnation: Incarnation) -> bool {
    let live = cluster.links.get(Alpn::Control, node).and_then(|link| link.live());
    live.is_some_and(|live| live.hello.incarnation == incarnation)
}

impl Inner {
    /// On the leader: proposes a node's state, unless a proposal for that node is pending.
    pub(super) fn propose_state(
        self: &Arc<Self>,
        id: NodeId,
        incarnation: Incarnation,
        state: NodeState,
        proposing: &Arc<Mutex<BTreeSet<NodeId>>>,
    ) {
        if !proposing.lock().insert(id) {
            return;
        }
        tracing::warn!(node = id.0, ?state, "a node's state changes");
        let (cluster, proposing) = (self.clone(), proposing.clone());
        tokio::spawn(async move {
            let command = Command::SetNodeState { id, incarnation, state };
            if let Err(error) = cluster.propose(command).await {
                tracing::debug!(node = id.0, %error, "cannot commit a node's state");
            }
            proposing.lock().remove(&id);
        });
    }

    /// Records another node's complete list of suspects.
    pub(super) fn suspicion_from(&self, observer: NodeId, suspects: &[(NodeId, Incarnation)]) {
        let now = Instant::now();
        let suspects: BTreeMap<NodeId, Incarnation> = suspects.iter().copied().collect();
        let view = self.view();
        let mut detector = self.detector.lock();
        for id in view.nodes().map(|node| node.info.id) {
            match suspects.get(&id) {
                Some(incarnation) => detector.suspicion_from(observer, id, *incarnation, now),
                None => detector.suspicion_ends(observer, id),
            }
        }
    }
}
