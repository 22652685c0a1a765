//! Sends Raft's RPCs to voters and learners.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use quinn::WriteError;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use super::link::{Link, Links, RequestError};
use super::raft_messages::{RaftRequest, RaftResponse};
use super::wire::{self, RAFT_MAX, WireError};
use crate::endpoint::Alpn;
use crate::id::NodeId;
use crate::raft::{PeerAddress, Snapshot, SnapshotData, SnapshotMeta, TypeConfig, Vote};

/// QUIC stream priorities; higher is sent first.
const HEARTBEAT_PRIORITY: i32 = 20;
const LOG_PRIORITY: i32 = 10;
const SNAPSHOT_PRIORITY: i32 = -10;

/// Timeout of an append. openraft allows one heartbeat interval (50 ms), but a follower's disk
/// sometimes takes longer, and resending would not help. Heartbeats use a separate client.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);

/// One for a request and its answer, and one to repeat a lost packet.
const ROUND_TRIPS_ALLOWED: u32 = 2;

/// A snapshot of any size is sent in pieces, each of which must leave within the timeout.
const PIECE_BYTES: usize = 1024 * 1024;
const PIECE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the receiver may take to store and read a snapshot, besides a second for each piece.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Retry interval for an unreachable peer.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Creates clients for peers.
pub(crate) struct RaftNetwork(pub(crate) Arc<Links>);

/// A client for one peer.
pub(crate) struct RaftPeer {
    node: NodeId,
    link: Arc<Link>,
    /// Whether openraft uses it for heartbeats only.
    is_heartbeat: bool,
}

impl RaftNetworkFactory<TypeConfig> for RaftNetwork {
    type Network = RaftPeer;

    async fn new_client(&mut self, target: NodeId, node: &PeerAddress) -> RaftPeer {
        let link = self.0.to(Alpn::Raft, target, &node.address);
        RaftPeer { node: target, link, is_heartbeat: false }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &PeerAddress) -> RaftPeer {
        RaftPeer { is_heartbeat: true, ..self.new_client(target, node).await }
    }
}

impl RaftPeer {
    /// `within` is for the peer's work, as openraft knows no distances.
    async fn request(
        &self,
        request: &RaftRequest,
        priority: i32,
        within: Duration,
    ) -> Result<RaftResponse, RPCError<TypeConfig>> {
        let within = within + self.link.round_trip() * ROUND_TRIPS_ALLOWED;
        rpc_result(self.link.request(request, priority, RAFT_MAX, within).await)
    }
}

/// Converts a failed request, or a failure that the peer reports, to openraft's error.
fn rpc_result(
    result: Result<RaftResponse, RequestError>,
) -> Result<RaftResponse, RPCError<TypeConfig>> {
    match result {
        Ok(RaftResponse::Failed(reason)) => {
            Err(RPCError::Unreachable(Unreachable::from_string(reason)))
        }
        Ok(response) => Ok(response),
        Err(error @ RequestError::NotConnected(_)) => {
            Err(RPCError::Unreachable(Unreachable::new(&error)))
        }
        Err(error) => Err(RPCError::Network(NetworkError::new(&error))),
    }
}

fn unexpected() -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string("unexpected response"))
}

impl RaftNetworkV2<TypeConfig> for RaftPeer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let (priority, within) = match self.is_heartbeat {
            true => (HEARTBEAT_PRIORITY, option.hard_ttl()),
            false => (LOG_PRIORITY, option.hard_ttl().max(APPEND_TIMEOUT)),
        };
        let (previous, last) = (rpc.prev_log_id, rpc.last_log_id());
        match self.request(&RaftRequest::Append(rpc), priority, within).await? {
            RaftResponse::Append(response) => {
                response.into_result(previous, last).ok_or_else(unexpected)
            }
            _ => Err(unexpected()),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = RaftRequest::Vote(rpc.into());
        match self.request(&request, HEARTBEAT_PRIORITY, option.hard_ttl()).await? {
            RaftResponse::Vote(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = RaftRequest::PreVote(rpc.into());
        match self.request(&request, HEARTBEAT_PRIORITY, option.hard_ttl()).await? {
            RaftResponse::Vote(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (node, bytes) = (self.node.0, snapshot.snapshot.len());
        let sent = send_snapshot(&self.link, vote, snapshot.meta, snapshot.snapshot);
        let response = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = sent => sent,
        };
        match &response {
            Ok(RaftResponse::Snapshot(_)) => {
                tracing::info!(node, bytes, "an origin has the snapshot")
            }
            // The link reports that itself, and the answer of a node that stops is no news.
            Err(RequestError::NotConnected(_)) | Ok(_) => {}
            Err(error) => tracing::warn!(node, bytes, %error, "the snapshot is sent again"),
        }
        match rpc_result(response)? {
            RaftResponse::Snapshot(response) => Ok(response),
            _ => Err(unexpected().into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = RaftRequest::TransferLeader(req);
        match self.request(&request, HEARTBEAT_PRIORITY, option.hard_ttl()).await? {
            RaftResponse::TransferLeader(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_INTERVAL)))
    }
}

async fn send_snapshot(
    link: &Link,
    vote: Vote,
    meta: SnapshotMeta,
    bytes: Bytes,
) -> Result<RaftResponse, RequestError> {
    let Some(live) = link.live() else {
        return Err(RequestError::NotConnected(link.error()));
    };
    let pieces = bytes.len().div_ceil(PIECE_BYTES) as u64;
    let request = RaftRequest::Snapshot { vote, meta, length: bytes.len() as u64 };
    let (mut send, mut receive) = within(PIECE_TIMEOUT, live.connection.open_bi()).await?;
    let _ = send.set_priority(SNAPSHOT_PRIORITY);
    within(PIECE_TIMEOUT, wire::write(&mut send, &request, RAFT_MAX)).await?;
    write_pieces(&mut send, &bytes).await?;
    let _ = send.finish();
    within(INSTALL_TIMEOUT + Duration::from_secs(pieces), wire::read(&mut receive, RAFT_MAX)).await
}

async fn write_pieces(
    stream: &mut (impl AsyncWrite + Unpin),
    bytes: &[u8],
) -> Result<(), RequestError> {
    let cause =
        |error: io::Error| error.downcast::<WriteError>().map_or(WireError::Cut, Into::into);
    for piece in bytes.chunks(PIECE_BYTES) {
        within(PIECE_TIMEOUT, stream.write_all(piece).map_err(cause)).await?;
    }
    Ok(())
}

async fn within<T, E: Into<WireError>>(
    timeout: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, RequestError> {
    let done = tokio::time::timeout(timeout, step).await.map_err(|_| RequestError::Timeout)?;
    Ok(done.map_err(Into::into)?)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_may_take_any_time_unless_its_receiver_stalls_or_leaves() {
        let snapshot = vec![7; 4 * PIECE_BYTES];
        let (mut stream, mut receiver) = tokio::io::duplex(PIECE_BYTES / 2);
        let read_slowly = async {
            for _ in 0..4 {
                tokio::time::sleep(PIECE_TIMEOUT * 2 / 3).await;
                receiver.read_exact(&mut vec![0; PIECE_BYTES]).await.unwrap();
            }
        };
        tokio::join!(write_pieces(&mut stream, &snapshot), read_slowly).0.unwrap();
        let stalled = write_pieces(&mut stream, &snapshot).await;
        assert!(matches!(stalled, Err(RequestError::Timeout)));
        drop(receiver);
        let left = write_pieces(&mut stream, &snapshot).await;
        assert!(matches!(left, Err(RequestError::Wire(WireError::Cut))));
    }
}
