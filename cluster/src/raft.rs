//! The openraft type configuration, and aliases for the types derived from it.

// The macro uses openraft's deprecated re-export of the tokio runtime.
#![allow(deprecated)]

use bytes::Bytes;
use futures_util::FutureExt as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::Fatal;
use serde::{Deserialize, Serialize};

use crate::command::{Answer, Command};
use crate::id::NodeId;
use crate::store::StateMachine;

/// The address of a voter or learner, replicated with the membership.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PeerAddress {
    /// `host:port` of its cluster endpoint; empty for a single node without an endpoint.
    pub address: String,
}

impl std::fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.address)
    }
}

openraft::declare_raft_types!(
    /// Our types for openraft. Leaders are identified by term and node, so that two candidates in
    /// one term cannot split the vote indefinitely.
    pub TypeConfig:
        D = Command,
        R = Answer,
        NodeId = NodeId,
        Node = PeerAddress,
);

/// The settings that keep a healthy leader in place. Every configuration extends them (`..safe_config()`).
#[must_use]
pub fn safe_config() -> openraft::Config {
    openraft::Config {
        // By default a leader that restarts campaigns at once and without a pre-vote, which can
        // unseat its successor.
        enable_leader_restore: Some(false),
        // Keeps a partitioned node from disrupting the others when it returns.
        enable_pre_vote: Some(true),
        ..openraft::Config::default()
    }
}

/// Why Raft has stopped, if it has.
#[doc(hidden)]
#[must_use]
pub fn failure(raft: &openraft::Raft<TypeConfig, StateMachine>) -> Option<Fatal<TypeConfig>> {
    // A panic is not reported in the metrics. It only closes their channel.
    let mut metrics = raft.metrics();
    drop(metrics.borrow_and_update());
    let next = tokio::task::unconstrained(metrics.changed()).now_or_never();
    let is_closed = matches!(next, Some(Err(_)));
    let reported = metrics.borrow_watched().running_state.clone().err();
    reported.or(is_closed.then_some(Fatal::Panicked))
}

/// Snapshot bytes, as written by `state::Directory::encode`.
pub type SnapshotData = Bytes;

/// Position of an entry in the log.
pub type LogId = openraft::alias::LogIdOf<TypeConfig>;
/// A vote; once committed, a leadership.
pub type Vote = openraft::alias::VoteOf<TypeConfig>;
/// An entry of the log.
pub type Entry = openraft::alias::EntryOf<TypeConfig>;
/// An entry's payload.
pub type Payload = openraft::alias::EntryPayloadOf<TypeConfig>;
/// Voters and learners, as the log or a snapshot has them.
pub type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
/// What a snapshot covers.
pub type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
/// A snapshot with its bytes.
pub type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotData>;
