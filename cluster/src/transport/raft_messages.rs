//! Raft's RPCs as nodes exchange them. Nodes of every release read these bytes, so a message has a
//! type of its own here wherever openraft's differs.

use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use crate::raft::{LogId, SnapshotMeta, TypeConfig, Vote};

#[cfg(test)]
mod tests;

/// A Raft RPC.
#[derive(Serialize, Deserialize)]
pub(crate) enum RaftRequest {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(Candidacy),
    PreVote(Candidacy),
    TransferLeader(TransferLeaderRequest<TypeConfig>),
    /// `length` bytes of snapshot data follow on the stream.
    Snapshot {
        vote: Vote,
        meta: SnapshotMeta,
        length: u64,
    },
}

/// The response to a [`RaftRequest`]. `Failed` says why the peer's Raft has stopped.
#[derive(Serialize, Deserialize)]
pub(crate) enum RaftResponse {
    Append(AppendResponse),
    Vote(VoteResponse<TypeConfig>),
    TransferLeader(TransferLeaderResponse<TypeConfig>),
    Snapshot(SnapshotResponse<TypeConfig>),
    Failed(String),
}

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Candidacy {
    pub(crate) vote: Vote,
    last_log_id: Option<LogId>,
    /// Whether the leader told the candidate to campaign. Voters then ignore that leader's lease.
    is_transfer: bool,
}

impl From<VoteRequest<TypeConfig>> for Candidacy {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

impl Candidacy {
    /// The request for a voter whose vote is `own`.
    ///
    /// The message does not name the leader who hands over, but a successor campaigns in the term
    /// after that leader's. So a delayed transfer does not end a later term's lease.
    pub(crate) fn for_voter(self, own: Vote) -> VoteRequest<TypeConfig> {
        let is_next_term = own.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        let is_handed_over = self.is_transfer && is_next_term;
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: is_handed_over.then_some(own),
        }
    }

    /// The request for a pre-vote, which no transfer has.
    pub(crate) fn for_pre_vote(self) -> VoteRequest<TypeConfig> {
        VoteRequest::new(self.vote, self.last_log_id)
    }
}

/// A follower's answer to an append.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AppendResponse {
    /// All entries are durable.
    Success,
    /// The entries up to this one are durable. No node sends it.
    PartialSuccess(Option<LogId>),
    /// The follower's log lacks the entry before the first.
    Conflict,
    /// The follower knows a later vote than the sender's.
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            // Without the hint, the leader finds the last common entry by binary search.
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendResponse {
    /// The result of an append whose entries follow `previous` and end with `last`. `None` for a
    /// conflict with an append from the log's start, which no log can have.
    #[must_use]
    pub fn into_result(
        self,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(durable) => Ok(durable),
            Self::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}
