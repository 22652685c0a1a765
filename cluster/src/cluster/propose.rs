//! Forwards proposals and linearizable reads to the leader; a relay goes through its origin.
//! Commands are idempotent, so unanswered ones are retried until the deadline.

#![allow(clippy::disallowed_methods, reason = "driver: proposals have a deadline")]

use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use openraft::ReadPolicy;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};

use super::upstream::Upstream;
use super::{Fault, Inner};
use crate::command::{Answer, Command, NodeState, Role};
use crate::control::messages::{Request, Response};
use crate::endpoint::Alpn;
use crate::id::NodeId;
use crate::identity::Peer;
use crate::transport::wire::CONTROL_MAX;

/// Interval between attempts; an election lasts several of them.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout of one attempt, so that a dead leader does not use up the proposal's deadline.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);
/// Added to that: to the leader, its append that is under way, and the one with this command.
const ASK_ROUND_TRIPS: u32 = 3;

/// Interval between a relay's attempts.
const RELAY_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// How long a relay's read waits for a feed: the time needed to find another origin.
const FEED_TIMEOUT: Duration = Duration::from_millis(500);

/// Maximum time that a stopping relay spends announcing its shutdown.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(300);

/// Message for a lost quorum, with the remedy.
pub const NO_QUORUM: &str = "most of the cluster's origins do not answer: start them again, or see \
                             `headwater cluster recover` if they are lost for good";

/// Why a proposal failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// No quorum was reached in time. The command may still be committed later if it reached a
    /// leader.
    #[error("{NO_QUORUM}")]
    NoQuorum,
    /// Too many proposals are pending.
    #[error("too many proposals are waiting")]
    TooBusy,
    /// Relays cannot change the cluster's state.
    #[error("this node is a relay, which changes nothing in the cluster: ask an origin")]
    Relay,
    /// A connected node is too old to understand the command.
    #[error("a node of the cluster is too old to understand this: upgrade it first")]
    TooOld,
    /// This node is shutting down or has a fault.
    #[error("this node does not take part in the cluster: {0}")]
    Stopped(String),
}

// What other crates await is boxed here, or each of them would compile its own copy.
impl Inner {
    /// Proposes locally or through the leader.
    #[inline(never)]
    pub(super) fn propose(&self, command: Command) -> BoxFuture<'_, Result<Answer, ProposeError>> {
        Box::pin(async move {
            if let Some(upstream) = self.upstream() {
                return self.propose_as_relay(upstream, command).await;
            }
            if !self.is_understood(&command) {
                return Err(ProposeError::TooOld);
            }
            let Ok(_permit) = self.proposals.try_acquire() else {
                metrics::counter!("headwater_cluster_proposals_refused_total").increment(1);
                return Err(ProposeError::TooBusy);
            };
            let started = Instant::now();
            let request = Request::Propose(command);
            let response =
                self.at_leader(&request, started + self.options.timings.propose_within).await;
            metrics::histogram!("headwater_cluster_propose_seconds")
                .record(started.elapsed().as_secs_f64());
            match response? {
                Response::Answer(answer) => Ok(answer),
                Response::TooBusy => Err(ProposeError::TooBusy),
                Response::Failed(why) => Err(ProposeError::Stopped(why)),
                _ => Err(ProposeError::NoQuorum),
            }
        })
    }

    /// Waits until this replica has applied everything that was committed before this call.
    #[inline(never)]
    pub(super) fn linearizable(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            if let Some(upstream) = self.upstream() {
                return self.linearizable_as_relay(upstream).await;
            }
            let deadline = Instant::now() + self.options.timings.propose_within;
            let Response::Index(index) = self.at_leader(&Request::ReadIndex, deadline).await?
            else {
                return Err(ProposeError::NoQuorum);
            };
            let mut view = self.view.clone();
            let left = deadline.saturating_duration_since(Instant::now());
            let applied = view.wait_for(|view| view.index() >= index);
            match tokio::time::timeout(left, applied).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(_)) => Err(ProposeError::Stopped("the state machine has stopped".into())),
                Err(_) => Err(ProposeError::NoQuorum),
            }
        })
    }

    /// Retries a request until the leader answers it.
    async fn at_leader(
        &self,
        request: &Request,
        deadline: Instant,
    ) -> Result<Response, ProposeError> {
        let mut hint: Option<Peer> = None;
        let mut turn = 0_usize;
        // After a store failure the local Raft state is stale, but this node's streams continue and
        // their updates must still reach the leader.
        let raft_failed = self.raft_failure().is_some() && request.is_owner_update();
        loop {
            if self.stop.is_cancelled() {
                return Err(ProposeError::Stopped("it is shutting down".into()));
            }
            if let Some(fault) = &*self.fault.borrow()
                && *fault != Fault::Duplicate
                && !(raft_failed && matches!(fault, Fault::Stopped(_)))
                && !(*fault == Fault::DiskFull && self.needs_no_disk(request))
            {
                return Err(ProposeError::Stopped(fault.to_string()));
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ProposeError::NoQuorum);
            }
            let leader = self.leader().filter(|_| !raft_failed);
            let response = if leader == Some(self.identity.node()) {
                let locally = self.locally(request.clone());
                tokio::time::timeout(left, locally).await.unwrap_or(Response::NoQuorum)
            } else {
                let within = left.min(ASK_TIMEOUT + self.longest_round_trip() * ASK_ROUND_TRIPS);
                match self.candidate(hint.take(), leader, turn) {
                    Some(node) if raft_failed => self.request(node, request, within).await,
                    Some(node) => self.request_while_leader(node, request, within).await,
                    None => Response::NotLeader { leader: None },
                }
            };
            match response {
                Response::NotLeader { leader } => {
                    hint = leader.filter(|leader| leader.node != self.identity.node());
                    let pause =
                        if hint.is_some() && turn < 2 { Duration::ZERO } else { RETRY_INTERVAL };
                    turn = turn.saturating_add(1);
                    tokio::time::sleep(pause.min(left)).await;
                }
                Response::NoQuorum => tokio::time::sleep(RETRY_INTERVAL.min(left)).await,
                response => return Ok(response),
            }
        }
    }

    /// Whether a request can succeed while this node's disk is full. A leader has all that was
    /// committed, so a single origin can still be read and backed up.
    fn needs_no_disk(&self, request: &Request) -> bool {
        let is_leader = self.leader() == Some(self.identity.node());
        request.is_owner_update() || (is_leader && matches!(request, Request::ReadIndex))
    }

    /// The node to ask: the hinted node, the known leader, or each connected node in turn.
    fn candidate(&self, hint: Option<Peer>, leader: Option<NodeId>, turn: usize) -> Option<NodeId> {
        // A registered node takes addresses from the directory; only a new node relies on the hint.
        let view = self.view();
        let is_new = view.node(self.identity.node()).is_none();
        if let Some(peer) = hint.filter(|peer| is_new || view.node(peer.node).is_some()) {
            if is_new {
                self.links.to(Alpn::Control, peer.node, &peer.address);
            } else {
                self.links.add_alternative(peer.node, &peer.address);
            }
            return Some(peer.node);
        }
        if leader.is_some() {
            return leader;
        }
        let mut live = self.links.to_origins();
        live.retain(|(_, link)| link.live().is_some());
        live.sort_by_key(|(node, _)| *node);
        let turn = turn.checked_rem(live.len())?;
        live.get(turn).map(|(node, _)| *node)
    }

    /// Asks one node, and gives up as soon as it is no longer the leader: connections to a dead
    /// leader stay open for a while.
    async fn request_while_leader(
        &self,
        node: NodeId,
        request: &Request,
        within: Duration,
    ) -> Response {
        let pending = self.request(node, request, within);
        if self.leader() != Some(node) {
            return pending.await;
        }
        let Some(raft) = self.raft() else { return pending.await };
        let wait = raft.wait(Some(within));
        tokio::select! {
            response = pending => response,
            _ = wait.metrics(|metrics| metrics.current_leader != Some(node), "another leads") => {
                Response::NotLeader { leader: None }
            }
        }
    }

    /// Sends a control request to one node.
    #[inline(never)]
    pub(super) fn request<'a>(
        &'a self,
        node: NodeId,
        request: &'a Request,
        within: Duration,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let address = self.address_of(node);
            let is_to_relay = self.view().node(node).is_some_and(|it| it.info.role == Role::Relay);
            let link = match is_to_relay || self.upstream().is_some() {
                true => self.links.on_demand(node, &address),
                false => self.links.to(Alpn::Control, node, &address),
            };
            if link.live().is_none() && link.wait(within).await.is_none() {
                return Response::NotLeader { leader: None };
            }
            if link.live().is_some_and(|live| live.hello.protocol.1 < request.since()) {
                return Response::Failed(format!("node {} is too old for this request", node.0));
            }
            match link.request(request, request.priority(), CONTROL_MAX, within).await {
                Ok(response) => response,
                Err(error) => {
                    tracing::debug!(node = node.0, %error, "control request failed");
                    Response::NotLeader { leader: None }
                }
            }
        })
    }

    async fn locally(&self, request: Request) -> Response {
        match request {
            Request::Propose(command) => self.write(command).await,
            _ => self.read_index_here().await,
        }
    }

    /// Handles another node's proposal, if this node is the leader.
    pub(super) async fn propose_here(&self, command: Command) -> Response {
        if self.raft_failure().is_some() {
            return Response::NotLeader { leader: None };
        }
        if !self.is_understood(&command) {
            // This node knows of an older peer that the proposer does not; a retry may find it
            // upgraded.
            return Response::TooBusy;
        }
        let Ok(_permit) = self.proposals.try_acquire() else { return Response::TooBusy };
        let within = self.options.timings.propose_within;
        match tokio::time::timeout(within, self.write(command)).await {
            // This node has just failed; another one will be elected.
            Ok(Response::Failed(_)) if self.raft_failure().is_some() => {
                Response::NotLeader { leader: None }
            }
            Ok(response) => response,
            Err(_) => Response::NoQuorum,
        }
    }

    async fn write(&self, mut command: Command) -> Response {
        let Some(raft) = self.raft() else { return Response::NotLeader { leader: None } };
        if let Command::Batch { now, .. } = &mut command {
            // This node's clock may be wrong. The proposer tries again.
            if !self.clocks.lock().is_settled() {
                return self.not_leader(self.leader());
            }
            *now = self.wall_time();
        }
        match raft.client_write(command).await {
            Ok(written) => Response::Answer(written.data),
            Err(RaftError::Fatal(fatal)) => Response::Failed(fatal.to_string()),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                self.not_leader(to.leader_id)
            }
            Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(to))) => {
                self.not_leader(to.leader_id)
            }
            Err(RaftError::APIError(error)) => Response::Failed(error.to_string()),
        }
    }

    /// The index that a replica must have applied to serve a linearizable read.
    pub(super) async fn read_index_here(&self) -> Response {
        let Some(raft) = self.raft() else { return Response::NotLeader { leader: None } };
        match raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(_) => Response::Index(self.view.borrow().index()),
            // A remote caller tries another node; a local one checks for the failure itself.
            Err(RaftError::Fatal(_)) => Response::NotLeader { leader: None },
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => {
                self.not_leader(to.leader_id)
            }
            Err(RaftError::APIError(_)) => Response::NoQuorum,
        }
    }

    /// A leader whose lease has just ended or not yet begun names itself or no leader; the caller
    /// retries.
    fn not_leader(&self, leader: Option<NodeId>) -> Response {
        let leader = leader.filter(|leader| *leader != self.identity.node());
        let address_of = |node| self.links.found_at(node).unwrap_or_else(|| self.address_of(node));
        let leader = leader.map(|node| Peer { node, address: address_of(node) });
        Response::NotLeader { leader }
    }

    /// On a relay: proposes through its origin.
    pub(super) async fn propose_as_relay(
        &self,
        upstream: &Upstream,
        command: Command,
    ) -> Result<Answer, ProposeError> {
        if !self.view().lets_relay_propose(self.identity.node(), &command) {
            return Err(ProposeError::Relay);
        }
        let deadline = Instant::now() + self.options.timings.propose_within;
        let request = Request::Propose(command);
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ProposeError::NoQuorum);
            }
            match upstream.request(&request, left).await {
                Some(Response::Answer(answer)) => return Ok(answer),
                Some(Response::TooBusy) => return Err(ProposeError::TooBusy),
                Some(Response::Failed(why)) => return Err(ProposeError::Stopped(why)),
                _ => tokio::time::sleep(RELAY_RETRY_INTERVAL.min(left)).await,
            }
        }
    }

    /// On a relay: waits until the view contains everything that was committed before this call.
    pub(super) async fn linearizable_as_relay(
        &self,
        upstream: &Upstream,
    ) -> Result<(), ProposeError> {
        let deadline = Instant::now() + self.options.timings.propose_within;
        let left = || deadline.saturating_duration_since(Instant::now());
        // Without a feed, fail early.
        if upstream.wait(FEED_TIMEOUT.min(left())).await.is_none() {
            return Err(ProposeError::NoQuorum);
        }
        let Some(Response::Index(index)) = upstream.request(&Request::ReadIndex, left()).await
        else {
            return Err(ProposeError::NoQuorum);
        };
        let mut view = self.view.clone();
        let applied = view.wait_for(|view| view.index() >= index);
        match tokio::time::timeout(left(), applied).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ProposeError::Stopped("the relay's feed has stopped".into())),
            Err(_) => Err(ProposeError::NoQuorum),
        }
    }

    /// On a stopping relay: marks it as draining, so that no new subscriptions use it. A restart
    /// clears that.
    pub(super) async fn announce_shutdown(&self, upstream: &Upstream) {
        let id = self.identity.node();
        let incarnation = self.identity.incarnation();
        let command = Command::SetNodeState { id, incarnation, state: NodeState::Draining };
        if upstream.connection().is_some() {
            let proposal = self.propose_as_relay(upstream, command);
            if tokio::time::timeout(ANNOUNCE_TIMEOUT, proposal).await.is_err() {
                tracing::debug!("no origin confirmed this relay's shutdown");
            }
        }
    }
}
