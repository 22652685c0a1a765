//! Serves Raft's RPCs.
//!
//! openraft trusts its input, so the peer must be an origin (checked by `Admit`), and its votes and
//! appends must name the peer itself.

use std::sync::Arc;

use openraft::Raft;
use openraft::errors::{Fatal, RaftError};
use openraft::raft::{SnapshotResponse, VoteResponse};
use openraft::storage::RaftStateMachine;
use tokio::sync::{Semaphore, mpsc};

use super::hello::Registry;
use super::raft_messages::{Candidacy, RaftRequest, RaftResponse};
use super::wire::{self, RAFT_MAX, WireError};
use crate::endpoint::Inbound;
use crate::id::NodeId;
use crate::identity::{Refusal, Subject};
use crate::raft::{Snapshot, SnapshotData, TypeConfig, Vote};

/// Maximum concurrent inbound snapshots: each stays in memory until it is installed.
const SNAPSHOTS_MAX: usize = 1;

/// Serves RPCs until the endpoint is closed.
pub(crate) async fn serve<SM>(
    raft: Raft<TypeConfig, SM>,
    registry: Arc<Registry>,
    mut queue: mpsc::Receiver<Inbound>,
) where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotData>,
{
    let snapshots = Arc::new(Semaphore::new(SNAPSHOTS_MAX));
    while let Some(inbound) = queue.recv().await {
        let (raft, registry, snapshots) = (raft.clone(), registry.clone(), snapshots.clone());
        tokio::spawn(async move {
            let answer = |peer: Subject, send, receive| {
                let (raft, snapshots) = (raft.clone(), snapshots.clone());
                Exchange { raft, peer: peer.node, snapshots, send, receive }.run()
            };
            registry.serve_requests(inbound, answer).await;
        });
    }
}

/// One request and its response.
struct Exchange<SM>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotData>,
{
    raft: Raft<TypeConfig, SM>,
    peer: NodeId,
    snapshots: Arc<Semaphore>,
    send: quinn::SendStream,
    receive: quinn::RecvStream,
}

impl<SM> Exchange<SM>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotData>,
{
    /// An error is a violation by the peer; a broken stream is not one.
    async fn run(mut self) -> Result<(), (Refusal, String)> {
        let request = match wire::read::<RaftRequest>(&mut self.receive, RAFT_MAX).await {
            Ok(request) => request,
            Err(error) => return malformed(&error),
        };
        self.check(&request)?;
        let response = match request {
            RaftRequest::Append(request) => {
                let appended = self.raft.append_entries(request).await;
                appended.map(|result| RaftResponse::Append(result.into()))
            }
            RaftRequest::Vote(candidacy) => {
                vote(&self.raft, candidacy).await.map(RaftResponse::Vote)
            }
            RaftRequest::PreVote(candidacy) => {
                self.raft.pre_vote(candidacy.for_pre_vote()).await.map(RaftResponse::Vote)
            }
            RaftRequest::TransferLeader(request) => {
                let done = self.raft.handle_transfer_leader(request).await;
                done.map(RaftResponse::TransferLeader).map_err(Into::into)
            }
            RaftRequest::Snapshot { vote, meta, length } => {
                let Ok(_permit) = self.snapshots.acquire().await else { return Ok(()) };
                // It is as large as the state, which this origin must hold anyway.
                let bytes = match wire::read_bytes(&mut self.receive, length, usize::MAX).await {
                    Ok(bytes) => bytes,
                    Err(error) => return malformed(&error),
                };
                let snapshot = Snapshot { meta, snapshot: bytes.into() };
                let installed = install(&self.raft, vote, snapshot).await;
                installed.map(RaftResponse::Snapshot).map_err(Into::into)
            }
        };
        let response = response.unwrap_or_else(|error| RaftResponse::Failed(error.to_string()));
        if wire::write(&mut self.send, &response, RAFT_MAX).await.is_ok() {
            let _ = self.send.finish();
        }
        Ok(())
    }

    /// A vote must name its sender: no node may campaign or lead in another's name.
    fn check(&self, request: &RaftRequest) -> Result<(), (Refusal, String)> {
        let vote: &Vote = match request {
            RaftRequest::Append(request) => &request.vote,
            RaftRequest::Vote(request) | RaftRequest::PreVote(request) => &request.vote,
            RaftRequest::Snapshot { vote, .. } => vote,
            RaftRequest::TransferLeader(request) => request.from_leader(),
        };
        let speaks_for = vote.leader_id.node_id;
        if speaks_for != self.peer {
            let text = format!("sent a vote of node {speaks_for}");
            return Err((Refusal::ForgedNodeId, text));
        }
        Ok(())
    }
}

/// Grants or refuses this node's vote.
#[doc(hidden)]
pub async fn vote<SM>(
    raft: &Raft<TypeConfig, SM>,
    candidacy: Candidacy,
) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotData>,
{
    let own = raft.with_raft_state(|state| *state.vote_ref()).await?;
    raft.vote(candidacy.for_voter(own)).await
}

/// Installs a leader's snapshot, and counts it if the log already covers it. That happens when
/// entries arrive but their acknowledgement is lost: the leader considers this node behind and
/// purges those entries.
#[doc(hidden)]
pub async fn install<SM>(
    raft: &Raft<TypeConfig, SM>,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<SnapshotResponse<TypeConfig>, Fatal<TypeConfig>>
where
    SM: RaftStateMachine<TypeConfig, SnapshotData = SnapshotData>,
{
    let covered = snapshot.meta.last_log_id;
    let is_superfluous = raft.with_raft_state(move |state| {
        let kept = covered.and_then(|covered| state.log_ids.get(covered.index));
        *state.vote_ref() == vote && kept.is_some() && kept == covered
    });
    if is_superfluous.await? {
        metrics::counter!("headwater_cluster_snapshots_superfluous_total").increment(1);
    }
    raft.install_full_snapshot(vote, snapshot).await
}

fn malformed(error: &WireError) -> Result<(), (Refusal, String)> {
    match error.is_malformed() {
        true => Err((Refusal::Malformed, error.to_string())),
        false => Ok(()),
    }
}
