//! A simulated network that delays, reorders, drops and duplicates messages, and can be
//! partitioned.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;

use super::Rng;
use headwater_cluster::id::NodeId;
use headwater_cluster::raft::{PeerAddress, Snapshot, SnapshotData, TypeConfig, Vote};
use headwater_cluster::simulated::{AppendResponse, Candidacy, install, vote};
use headwater_cluster::store::StateMachine;

pub(super) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// A node's id and incarnation.
pub(super) type Process = (NodeId, u64);

/// The network's current impairments.
#[derive(Clone, Copy, Debug)]
pub(super) struct Conditions {
    /// Lost messages per thousand.
    pub(super) loss: u64,
    /// Duplicated requests per thousand.
    pub(super) duplicated: u64,
    /// Maximum one-way delay in microseconds. It is drawn per message, which causes reordering.
    pub(super) delay_max: u64,
}

impl Conditions {
    pub(super) const GOOD: Self = Self { loss: 0, duplicated: 0, delay_max: 1_000 };
}

/// The network, shared by all nodes.
#[derive(Clone)]
pub(super) struct Net(Arc<Mutex<NetState>>);

struct NetState {
    processes: BTreeMap<NodeId, (u64, Raft)>,
    /// Links that are cut, each in one direction.
    cut: BTreeSet<(NodeId, NodeId)>,
    conditions: Conditions,
    rng: Rng,
    /// Number of delivered snapshots.
    snapshots: u64,
}

/// Why a call got no response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CallError {
    /// The target is not running.
    Refused,
    /// A message was lost; the caller waits until its timeout.
    Lost,
}

impl Net {
    pub(super) fn new(rng: Rng) -> Self {
        Self(Arc::new(Mutex::new(NetState {
            processes: BTreeMap::new(),
            cut: BTreeSet::new(),
            conditions: Conditions::GOOD,
            rng,
            snapshots: 0,
        })))
    }

    pub(super) fn attach(&self, (node, process): Process, raft: Raft) {
        self.0.lock().processes.insert(node, (process, raft));
    }

    pub(super) fn detach(&self, node: NodeId) {
        self.0.lock().processes.remove(&node);
    }

    pub(super) fn cut(&self, from: NodeId, to: NodeId) {
        self.0.lock().cut.insert((from, to));
    }

    pub(super) fn heal(&self) {
        self.0.lock().cut.clear();
    }

    pub(super) fn set_conditions(&self, conditions: Conditions) {
        self.0.lock().conditions = conditions;
    }

    pub(super) fn snapshots(&self) -> u64 {
        self.0.lock().snapshots
    }

    fn is_running(&self, (node, process): Process) -> bool {
        self.0.lock().processes.get(&node).is_some_and(|(running, _)| *running == process)
    }

    /// Sends a message between two nodes; false if it is lost.
    async fn deliver(&self, from: NodeId, to: NodeId) -> bool {
        let (lost, delay) = {
            let mut net = self.0.lock();
            let Conditions { loss, delay_max, .. } = net.conditions;
            let lost = net.rng.permille(loss) || net.cut.contains(&(from, to));
            (lost, Duration::from_micros(net.rng.range(100, delay_max)))
        };
        if from == to {
            return true;
        }
        tokio::time::sleep(delay).await;
        !lost && !self.0.lock().cut.contains(&(from, to))
    }

    /// Calls a node and waits for the response. Only Raft's own messages are duplicated, since Raft
    /// must tolerate that.
    pub(super) async fn call<T: Send + 'static, F>(
        &self,
        from: Process,
        to: NodeId,
        may_duplicate: bool,
        ask: impl Fn(Raft) -> F + Send,
    ) -> Result<T, CallError>
    where
        F: Future<Output = T> + Send + 'static,
    {
        if !self.is_running(from) || !self.deliver(from.0, to).await {
            return Err(CallError::Lost);
        }
        let (process, raft, again) = {
            let mut net = self.0.lock();
            let duplicated = net.conditions.duplicated;
            let again = may_duplicate && net.rng.permille(duplicated);
            let Some((process, raft)) = net.processes.get(&to) else {
                return Err(CallError::Refused);
            };
            (*process, raft.clone(), again)
        };
        if again {
            let late = ask(raft.clone());
            let delay = Duration::from_micros(self.0.lock().rng.range(100, 30_000));
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                late.await;
            });
        }
        let answer = ask(raft).await;
        // A response from a crashed process is lost.
        let delivered = self.is_running((to, process)) && self.deliver(to, from.0).await;
        if delivered && self.is_running(from) { Ok(answer) } else { Err(CallError::Lost) }
    }
}

/// Creates a process's clients for its peers.
#[derive(Clone)]
pub(super) struct Factory {
    pub(super) net: Net,
    pub(super) from: Process,
}

/// A client for one peer.
pub(super) struct Client {
    net: Net,
    from: Process,
    to: NodeId,
}

impl RaftNetworkFactory<TypeConfig> for Factory {
    type Network = Client;

    async fn new_client(&mut self, target: NodeId, _: &PeerAddress) -> Client {
        Client { net: self.net.clone(), from: self.from, to: target }
    }
}

impl Client {
    /// Makes a call with openraft's timeout.
    async fn ask<T, E, F>(
        &self,
        option: &RPCOption,
        ask: impl Fn(Raft) -> F + Send,
    ) -> Result<T, RPCError<TypeConfig>>
    where
        T: Send + 'static,
        E: std::error::Error + Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let lost = || io::Error::new(io::ErrorKind::TimedOut, "lost");
        let call = self.net.call(self.from, self.to, true, ask);
        match tokio::time::timeout(option.hard_ttl(), call).await {
            Ok(Ok(Ok(answer))) => Ok(answer),
            // The peer's process is ending.
            Ok(Ok(Err(error))) => Err(RPCError::Unreachable(Unreachable::new(&error))),
            Ok(Err(CallError::Refused)) => {
                let refused = io::Error::new(io::ErrorKind::ConnectionRefused, "not running");
                Err(RPCError::Unreachable(Unreachable::new(&refused)))
            }
            Ok(Err(CallError::Lost)) => {
                tokio::time::sleep(option.hard_ttl()).await;
                Err(RPCError::Network(NetworkError::new(&lost())))
            }
            Err(_) => Err(RPCError::Network(NetworkError::new(&lost()))),
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let (from, to, request) = (self.from, self.to, format!("{rpc}"));
        let (previous, last) = (rpc.prev_log_id, rpc.last_log_id());
        let answer = self
            .ask(&option, move |raft| {
                let rpc = rpc.clone();
                async move { raft.append_entries(rpc).await.map(AppendResponse::from) }
            })
            .await;
        super::trace(|| format!("{}.{} to {to}: {request}: {answer:?}", from.0, from.1));
        let impossible = || NetworkError::from_string("a conflict at the start of the log");
        answer?.into_result(previous, last).ok_or_else(|| RPCError::Network(impossible()))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let candidacy = Candidacy::from(rpc);
        self.ask(&option, move |raft| async move { vote(&raft, candidacy).await }).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask(&option, move |raft| {
            let rpc = rpc.clone();
            async move { raft.pre_vote(rpc).await }
        })
        .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sent = self.ask(&option, move |raft| {
            let snapshot = snapshot.clone();
            async move { install(&raft, vote, snapshot).await }
        });
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sent => sent.inspect(|_| self.net.0.lock().snapshots += 1).map_err(|error| match error {
                RPCError::Unreachable(error) => StreamingError::Unreachable(error),
                other => StreamingError::Network(NetworkError::new(&other)),
            }),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask(&option, move |raft| {
            let req = req.clone();
            async move { raft.handle_transfer_leader(req).await }
        })
        .await
    }
}
