//! Forwards proposals and linearizable reads to the leader; a relay goes through its origin.
//! Commands are idempotent, so unanswered ones are retried until the deadline.

#![allow(clippy::disallowed_methods, reason = "driver: proposals have a deadline")]

use std::time::{Duration, Instant};

use openraft::ReadPolicy;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};

use super::{Fault, Inner};
use crate::command::{Answer, COMMAND_VERSION, Command};
use crate::control::messages::{Request, Response};
use crate::endpoint::Alpn;
use crate::id::NodeId;
use crate::identity::Peer;
use crate::transport::wire::CONTROL_MAX;

/// Interval between attempts; an election lasts several of them.
const RETRY_EVERY: Duration = Duration::from_millis(10);
/// Timeout of one attempt, so that a dead leader does not use up the proposal's deadline.
const ASK_WITHIN: Duration = Duration::from_millis(500);
/// Control requests rank above media and below heartbeats.
const PRIORITY: i32 = 5;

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

impl Inner {
    /// Proposes locally or through the leader.
    pub(crate) async fn propose(&self, command: Command) -> Result<Answer, ProposeError> {
        if let Some(following) = self.following() {
            return self.propose_as_relay(following, command).await;
        }
        if command.since() > self.commands_understood() {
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
    }

    /// The highest command version that all connected nodes support, including relays fed from
    /// here. Nothing newer may be proposed during a rolling upgrade.
    fn commands_understood(&self) -> u16 {
        let links = self.links.all(Alpn::Control);
        let called = links.iter().filter_map(|(_, link)| link.live());
        let oldest = called.map(|live| live.hello.commands).fold(COMMAND_VERSION, u16::min);
        let view = self.view();
        let newest = |node| view.node(node).map(|node| node.info.incarnation);
        self.registry().map_or(oldest, |registry| registry.commands_understood(newest).min(oldest))
    }

    /// Waits until this replica has applied everything that was committed before this call.
    pub(crate) async fn linearizable(&self) -> Result<(), ProposeError> {
        if let Some(following) = self.following() {
            return self.linearizable_as_relay(following).await;
        }
        let deadline = Instant::now() + self.options.timings.propose_within;
        let Response::Index(index) = self.at_leader(&Request::ReadIndex, deadline).await? else {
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
        let astray = self.raft_failure().is_some() && request.is_of_an_owner();
        loop {
            if self.stop.is_cancelled() {
                return Err(ProposeError::Stopped("it is shutting down".into()));
            }
            if let Some(fault) = &*self.fault.borrow()
                && *fault != Fault::Duplicate
                && !(astray && matches!(fault, Fault::Stopped(_)))
                && !(*fault == Fault::DiskFull && request.is_of_an_owner())
            {
                return Err(ProposeError::Stopped(fault.to_string()));
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ProposeError::NoQuorum);
            }
            let leader = self.leader().filter(|_| !astray);
            let response = if leader == Some(self.identity.node()) {
                let here = self.here(request.clone());
                tokio::time::timeout(left, here).await.unwrap_or(Response::NoQuorum)
            } else {
                match self.candidate(hint.take(), leader, turn) {
                    Some(node) if astray => self.ask(node, request, left.min(ASK_WITHIN)).await,
                    Some(node) => self.ask_while_leading(node, request, left.min(ASK_WITHIN)).await,
                    None => Response::NotLeader { leader: None },
                }
            };
            match response {
                Response::NotLeader { leader } => {
                    hint = leader.filter(|leader| leader.node != self.identity.node());
                    let pause =
                        if hint.is_some() && turn < 2 { Duration::ZERO } else { RETRY_EVERY };
                    turn = turn.saturating_add(1);
                    tokio::time::sleep(pause.min(left)).await;
                }
                Response::NoQuorum => tokio::time::sleep(RETRY_EVERY.min(left)).await,
                response => return Ok(response),
            }
        }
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
                self.links.perhaps_at(peer.node, &peer.address);
            }
            return Some(peer.node);
        }
        if leader.is_some() {
            return leader;
        }
        let mut live = self.links.all(Alpn::Control);
        live.retain(|(_, link)| link.live().is_some());
        live.sort_by_key(|(node, _)| *node);
        let turn = turn.checked_rem(live.len())?;
        live.get(turn).map(|(node, _)| *node)
    }

    /// Asks one node, and gives up as soon as it is no longer the leader: connections to a dead
    /// leader stay open for a while.
    async fn ask_while_leading(
        &self,
        node: NodeId,
        request: &Request,
        within: Duration,
    ) -> Response {
        let asked = self.ask(node, request, within);
        if self.leader() != Some(node) {
            return asked.await;
        }
        let Some(raft) = self.raft() else { return asked.await };
        let wait = raft.wait(Some(within));
        tokio::select! {
            response = asked => response,
            _ = wait.metrics(|metrics| metrics.current_leader != Some(node), "another leads") => {
                Response::NotLeader { leader: None }
            }
        }
    }

    /// Sends a control request to one node.
    pub(crate) async fn ask(&self, node: NodeId, request: &Request, within: Duration) -> Response {
        let address = self.address_of(node);
        let link = self.links.to(Alpn::Control, node, &address);
        if link.live().is_none() && link.wait(within).await.is_none() {
            return Response::NotLeader { leader: None };
        }
        if link.live().is_some_and(|live| live.hello.protocol.1 < request.since()) {
            return Response::Failed(format!("node {} is too old for this request", node.0));
        }
        match link.ask(request, PRIORITY, CONTROL_MAX, within).await {
            Ok(response) => response,
            Err(error) => {
                tracing::debug!(node = node.0, %error, "control request failed");
                Response::NotLeader { leader: None }
            }
        }
    }

    async fn here(&self, request: Request) -> Response {
        match request {
            Request::Propose(command) => self.write(command).await,
            _ => self.read_index_here().await,
        }
    }

    /// Handles another node's proposal, if this node is the leader.
    pub(crate) async fn propose_here(&self, command: Command) -> Response {
        if self.raft_failure().is_some() {
            return Response::NotLeader { leader: None };
        }
        if command.since() > self.commands_understood() {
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

    async fn write(&self, command: Command) -> Response {
        let Some(raft) = self.raft() else { return Response::NotLeader { leader: None } };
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
    pub(crate) async fn read_index_here(&self) -> Response {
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
        let place = |node| self.links.found_at(node).unwrap_or_else(|| self.address_of(node));
        let leader = leader.map(|node| Peer { node, address: place(node) });
        Response::NotLeader { leader }
    }
}
