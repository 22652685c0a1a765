//! The commands in the Raft log, and their results.
//!
//! Postcard encodes variants and fields by position. Add variants only at the end and never change
//! their fields: a new shape is a new variant, and increments [`COMMAND_VERSION`].

use std::fmt;

use bytes::Bytes;
pub use headwater_media::handover::{Cut, Extension, Grant, Stop};
use headwater_media::id::{DiscontinuitySeq, Epoch, GroupSeq, SessionId, StreamName};
use serde::{Deserialize, Serialize};

use crate::id::{Incarnation, NodeId, NodeName, Region, WallTime};

/// Incremented with each variant added to [`Command`], and each new format of batches. Nodes exchange their versions, and a leader
/// proposes nothing that a voter would not understand.
pub const COMMAND_VERSION: u16 = 7;

/// The first version that a cluster can require of its origins. It brought sales, the notes in the
/// rooms' batches, and stored settings.
#[doc(hidden)]
pub const FIRST_REQUIRED_VERSION: u16 = 6;

/// The version that brought the second rules of a sale, and sales that are stored by name.
#[doc(hidden)]
pub const NAMED_SALES_VERSION: u16 = 7;

/// The version that brought fallbacks.
#[doc(hidden)]
pub const FALLBACK_VERSION: u16 = 7;

/// The version that brought calls for crowds, such as checks of credentials in batches.
#[doc(hidden)]
pub const CROWDS_VERSION: u16 = 7;

/// The version that brought load reports, and the placement of clients and work by them.
#[doc(hidden)]
pub const PLACEMENT_VERSION: u16 = 7;

/// A node's role in the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Role {
    /// May vote and may take publishers.
    Origin,
    /// Does not vote, and takes publishers only if it is trusted.
    Relay,
}

impl Role {
    /// Its name in the API.
    #[doc(hidden)]
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Origin => "origin",
            Self::Relay => "relay",
        }
    }
}

/// A node's availability.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NodeState {
    /// In service.
    Up,
    /// Detected as dead: other nodes may claim its streams.
    Down,
    /// Alive, but about to leave: it takes no new streams.
    Draining,
}

impl NodeState {
    /// Its name in the API.
    #[doc(hidden)]
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Down => "down",
            Self::Draining => "draining",
        }
    }
}

/// What a node registers about itself when it starts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The node's id.
    pub id: NodeId,
    /// Its display name.
    pub name: NodeName,
    /// Its role.
    pub role: Role,
    /// Its region.
    pub region: Region,
    /// `host:port` of its cluster endpoint.
    pub address: String,
    /// Base URLs at which viewers reach it.
    pub http: Vec<String>,
    /// Egress capacity in Mbit/s, used as its weight when nodes are chosen.
    pub capacity_mbps: u32,
    /// Its process's incarnation.
    pub incarnation: Incarnation,
}

/// A request for ownership of a stream, on behalf of a publisher's session.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Claim {
    /// The stream.
    pub stream: StreamName,
    /// The node that the publisher is connected to.
    pub node: NodeId,
    /// That node's incarnation.
    pub incarnation: Incarnation,
    /// The publisher's session. A repeated claim by the same session gets the same grant.
    pub session: SessionId,
    /// The stream's epoch as the claimant knows it (`View::epoch_of`). On a mismatch the claim is
    /// refused with the current epoch.
    pub expects: Epoch,
    /// Whether to take the stream from a live publisher.
    pub takeover: bool,
    /// The owner of epoch `expects` has fenced itself, and `first_group` is its exact next number.
    /// Only then may a claim start below the reserved numbers.
    pub owner_answered: bool,
    /// Lower bound of the first group number.
    pub first_group: GroupSeq,
    /// Lower bound of the discontinuity number.
    pub discontinuity: DiscontinuitySeq,
    /// Where the tracks of the previous epoch end.
    pub cut: Vec<Cut>,
    /// The proposer's clock.
    pub now: WallTime,
}

/// SHA-256 of a join token, or of a joining node's public key.
pub type Digest = [u8; 32];

/// A log entry's command. All are idempotent: an immediate repeat gets the same answer and changes
/// nothing; a late repeat of a stream command finds a newer epoch and is refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Registers a node, or updates its addresses.
    PutNode(NodeInfo),
    /// Marks a node as down, up or draining.
    SetNodeState {
        /// The node.
        id: NodeId,
        /// Its incarnation; the command is refused on a mismatch.
        incarnation: Incarnation,
        /// The new state.
        state: NodeState,
    },
    /// Removes a node permanently. Its id is never reused.
    RemoveNode {
        /// The node.
        id: NodeId,
    },
    /// Claims a stream for a publisher's session.
    Claim(Claim),
    /// An owner reserves group numbers ahead of use.
    Extend {
        /// The owner.
        node: NodeId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// The requested reservations.
        streams: Vec<Extension>,
    },
    /// The publisher left; the owner keeps the broadcast in case it returns.
    Pause(Stop),
    /// The stream ended.
    Release(Stop),
    /// Sets the policy for streams whose name matches a glob.
    PutPolicy {
        /// The glob over stream names.
        glob: String,
        /// The policy, opaque to this crate.
        policy: Bytes,
        /// The configuration version that the proposer saw; the command is refused on a mismatch.
        /// `None` skips the check.
        expects: Option<u64>,
    },
    /// Deletes a policy.
    DeletePolicy {
        /// The policy's glob.
        glob: String,
        /// As in `PutPolicy`.
        expects: Option<u64>,
    },
    /// Adds a signing key for viewer and publisher tokens. Not proposed yet.
    PutTokenKey {
        /// The key's id.
        id: String,
        /// The key, opaque to this crate.
        key: Bytes,
        /// As in `PutPolicy`.
        expects: Option<u64>,
    },
    /// Deletes a signing key. Not proposed yet.
    DeleteTokenKey {
        /// The key's id.
        id: String,
        /// As in `PutPolicy`.
        expects: Option<u64>,
    },
    /// Sets the cluster's limits. Not proposed yet, so the defaults apply.
    PutSettings {
        /// The new limits.
        settings: Settings,
        /// As in `PutPolicy`.
        expects: Option<u64>,
    },
    /// Registers a join token.
    PutJoinToken {
        /// The token's hash; the token itself is never stored.
        token: Digest,
        /// When it expires.
        expires: WallTime,
        /// The proposer's clock.
        now: WallTime,
    },
    /// Redeems a join token. The answer is the new node's id.
    RedeemJoinToken {
        /// The token's hash.
        token: Digest,
        /// Hash of the joining node's public key. A retry with the same key gets the same id;
        /// another key is refused.
        joiner: Digest,
        /// The proposer's clock.
        now: WallTime,
    },
    /// Ends a stream whose progress is unknown: all reserved numbers count as used. While the owner
    /// is alive, only the owner may propose this.
    Abandon {
        /// The stream.
        stream: StreamName,
        /// The epoch in which it was owned.
        epoch: Epoch,
        /// The proposing node.
        node: NodeId,
        /// Its incarnation.
        incarnation: Incarnation,
    },
    /// Moves all streams, existing and new, to at least this group number. After a recovery it is
    /// unknown what the lost majority had granted.
    SkipNumbers {
        /// The lowest group number from now on.
        first_group: GroupSeq,
    },
    /// Returns a draining node to service.
    EndDrain {
        /// The node.
        id: NodeId,
        /// Its incarnation; the command is refused on a mismatch.
        incarnation: Incarnation,
    },
    /// Changes the [`Application`](crate::application::Application), and nothing in the directory.
    Batch {
        /// The cluster's time, as the leader knows it.
        now: WallTime,
        /// Opaque to this crate.
        batch: Bytes,
    },
}

impl Command {
    /// Whether `relay` may propose this: only its own registration or drain.
    pub(crate) fn is_allowed_for_relay(&self, relay: NodeId) -> bool {
        match self {
            Self::PutNode(info) => info.id == relay,
            Self::SetNodeState { id, state, .. } => *id == relay && *state == NodeState::Draining,
            _ => false,
        }
    }

    /// The first [`COMMAND_VERSION`] with this command. An older node cannot read a log that
    /// contains it.
    pub(crate) fn since(&self) -> u16 {
        match self {
            Self::PutPolicy { glob, .. } if glob == crate::state::EDITS => 6,
            Self::Batch { .. } => 5,
            Self::EndDrain { .. } => 4,
            Self::SkipNumbers { .. } => 3,
            Self::Abandon { .. } => 2,
            _ => 1,
        }
    }
}

/// Cluster-wide limits. They are replicated, because replicas with different limits would diverge.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Settings {
    /// Maximum number of owned streams.
    pub streams_max: u32,
    /// Maximum number of stream records, including ended ones. Beyond it the oldest ended record is
    /// evicted, and unknown names start above its numbers.
    pub names_max: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self { streams_max: 20_000, names_max: 100_000 }
    }
}

/// A stream that a command named with an outdated epoch.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StaleStream {
    /// The stream.
    pub stream: StreamName,
    /// The current epoch (equal to the requested one if the stream ended in it).
    pub current: Epoch,
}

/// Why a command changed nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The stream has a live publisher.
    #[error("node {owner} publishes it")]
    Busy {
        /// The owning node.
        owner: NodeId,
    },
    /// The stream's epoch differs from the expected one.
    #[error("the stream's epoch is {current}")]
    Stale {
        /// The current epoch.
        current: Epoch,
    },
    /// The cluster has no such node (or removed it).
    #[error("the cluster has no such node")]
    UnknownNode,
    /// The node is marked down.
    #[error("the node is marked down")]
    NodeDown,
    /// The node is about to leave.
    #[error("the node is draining")]
    NodeDraining,
    /// Only origins take publishers.
    #[error("the node is not an origin")]
    NotAnOrigin,
    /// The command names another incarnation of the node.
    #[error("the node's incarnation is {current}")]
    OtherIncarnation {
        /// The current incarnation.
        current: Incarnation,
    },
    /// The stream limit is reached.
    #[error("the cluster has reached its limit of streams ({max})")]
    TooManyStreams {
        /// The limit.
        max: u32,
    },
    /// A table is full.
    #[error("the cluster has reached its limit of {what} ({max})")]
    TooMany {
        /// The table.
        what: Table,
        /// The limit.
        max: u32,
    },
    /// A field of the command exceeds its limit.
    #[error("{what} is over its limit")]
    OverLimit {
        /// The field.
        what: Field,
    },
    /// The configuration was changed concurrently.
    #[error("the configuration's version is {current}")]
    OtherVersion {
        /// The current version.
        current: u64,
    },
    /// No such join token; it may have expired and been deleted.
    #[error("no such join token")]
    TokenUnknown,
    /// The join token has expired.
    #[error("the join token has expired")]
    TokenExpired,
    /// Another node has used the join token.
    #[error("the join token was used")]
    TokenUsed,
}

/// A table of the state that can be full.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Table {
    /// Nodes.
    Nodes,
    /// Policies.
    Policies,
    /// Token signing keys.
    TokenKeys,
    /// Join tokens.
    JoinTokens,
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nodes => "nodes",
            Self::Policies => "policies",
            Self::TokenKeys => "token keys",
            Self::JoinTokens => "join tokens",
        })
    }
}

/// A field of a command that has a limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Field {
    /// A node's address or URLs.
    Address,
    /// A group number.
    Group,
    /// A discontinuity number.
    Discontinuity,
    /// The tracks of a cut, or the streams of an extension.
    List,
    /// A policy's glob or a key's id.
    Key,
    /// A policy's or a key's bytes.
    Value,
    /// A join token's expiry.
    Expiry,
    /// A limit in the settings.
    Settings,
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Address => "an address",
            Self::Group => "a group number",
            Self::Discontinuity => "a discontinuity number",
            Self::List => "a list",
            Self::Key => "a key",
            Self::Value => "a value",
            Self::Expiry => "the time to expiry",
            Self::Settings => "a setting",
        })
    }
}

/// The result of a command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// The entry has no command (a new leader's blank entry, or a membership change).
    Nothing,
    /// The command took effect, now or earlier.
    Done,
    /// The claim is granted.
    Granted(Grant),
    /// The reservations are committed, except for the stale ones.
    Extended {
        /// Streams that the node no longer owns.
        stale: Vec<StaleStream>,
    },
    /// The token is redeemed.
    Redeemed {
        /// The joining node's id.
        node: NodeId,
    },
    /// Nothing was changed.
    Refused(Refusal),
    /// The application's answer to a batch.
    Applied(Bytes),
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PutNode(info) => write!(f, "put node {} ({})", info.id, info.incarnation),
            Self::SetNodeState { id, incarnation, state } => {
                write!(f, "node {id} ({incarnation}) is {state:?}")
            }
            Self::EndDrain { id, incarnation } => {
                write!(f, "end drain of node {id} ({incarnation})")
            }
            Self::RemoveNode { id } => write!(f, "remove node {id}"),
            Self::Claim(claim) => {
                write!(f, "claim {} for node {} after {}", claim.stream, claim.node, claim.expects)
            }
            Self::Extend { node, streams, .. } => {
                write!(f, "extend {} streams of node {node}", streams.len())
            }
            Self::Pause(stop) => write!(f, "pause {} of epoch {}", stop.stream, stop.epoch),
            Self::Release(stop) => write!(f, "release {} of epoch {}", stop.stream, stop.epoch),
            Self::PutPolicy { glob, .. } => write!(f, "put policy {glob:?}"),
            Self::DeletePolicy { glob, .. } => write!(f, "delete policy {glob:?}"),
            Self::PutTokenKey { id, .. } => write!(f, "put token key {id:?}"),
            Self::DeleteTokenKey { id, .. } => write!(f, "delete token key {id:?}"),
            Self::PutSettings { .. } => f.write_str("put settings"),
            Self::PutJoinToken { .. } => f.write_str("put join token"),
            Self::RedeemJoinToken { .. } => f.write_str("redeem join token"),
            Self::Abandon { stream, epoch, .. } => write!(f, "abandon {stream} of epoch {epoch}"),
            Self::Batch { batch, .. } => write!(f, "batch of {} bytes", batch.len()),
            Self::SkipNumbers { first_group } => write!(f, "skip numbers to {first_group}"),
        }
    }
}
