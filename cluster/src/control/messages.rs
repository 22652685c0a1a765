//! The control protocol's messages, encoded with postcard. Add variants only at the end, and
//! increment `hello::PROTOCOL`.

use headwater_media::id::{Epoch, StreamName};
use serde::{Deserialize, Serialize};

use crate::claim::Progress;
use crate::command::{Answer, Command, Role};
use crate::control::holder::Arrival;
use crate::feed::wire::Position;
use crate::id::{Incarnation, NodeId};
use crate::identity::{ClusterId, Peer};
use crate::time::Reading;

/// Stream priority of control requests: above media, below heartbeats.
const PRIORITY: i32 = 5;
/// A call or an answer of this size is sent after the others, so that a crowd's batch delays no bid.
const BULK_BYTES: usize = 16 * 1024;
const BULK_PRIORITY: i32 = -1;

/// A request from one member to another.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Commits a command. Only the leader serves it.
    Propose(Command),
    /// The index that a replica must have applied for a linearizable read. Only the leader serves
    /// it.
    ReadIndex,
    /// The receiver's progress in a stream.
    Progress { stream: StreamName },
    /// Stops the stream if the receiver owns it in this epoch, and returns its progress.
    Fence { stream: StreamName, epoch: Epoch },
    /// All nodes that the sender suspects.
    Suspect(Vec<(NodeId, Incarnation)>),
    /// A certificate signing request (PKCS #10, DER) for a renewal.
    Renew { request: Vec<u8> },
    /// How long the receiver's publisher of a stream has been idle.
    Silence { stream: StreamName },
    /// Opens a feed from this position. The response is a stream of `feed::wire` messages.
    Follow { from: Option<Position> },
    /// All relays that are active on the sender.
    ActiveRelays(Vec<(NodeId, Incarnation)>),
    /// How the receiver gets a stream.
    Arrival { stream: StreamName },
    /// A call of node `from` for the receiver's [`CallHandler`], or the leader's.
    ///
    /// [`CallHandler`]: crate::cluster::CallHandler
    Call { from: NodeId, for_leader: bool, payload: Vec<u8> },
    /// Whether the receiver has all that a voter must have. The answer is `Done` if it has.
    MayVote,
    /// What the receiver's clock shows.
    Time,
}

impl Request {
    /// The first protocol version with this request. An older node would treat it as malformed and
    /// close the connection.
    pub(crate) fn since(&self) -> u16 {
        match self {
            Request::Silence { .. } | Request::Follow { .. } | Request::ActiveRelays(_) => 2,
            Request::Arrival { .. } => 3,
            Request::Call { .. } => 4,
            Request::MayVote => 5,
            Request::Time => 6,
            _ => 1,
        }
    }

    /// Its stream's priority.
    pub(crate) fn priority(&self) -> i32 {
        match self {
            Request::Call { payload, .. } if payload.len() >= BULK_BYTES => BULK_PRIORITY,
            _ => PRIORITY,
        }
    }

    /// Whether this is an owner's update of its own streams.
    pub(crate) fn is_owner_update(&self) -> bool {
        use Command::{Extend, Pause, Release};
        matches!(self, Self::Propose(Extend { .. } | Pause(_) | Release(_)))
    }
}

/// The response to a [`Request`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Response {
    /// The command's result.
    Answer(Answer),
    /// The receiver is not the leader; `leader` is a hint.
    NotLeader { leader: Option<Peer> },
    /// Too many proposals are pending.
    TooBusy,
    /// No quorum was reached in time.
    NoQuorum,
    /// A log index.
    Index(u64),
    /// A stream's progress.
    Progress(Option<Progress>),
    /// Acknowledgement.
    Done,
    /// A new certificate (DER).
    Certificate(Vec<u8>),
    /// The request failed, with the reason.
    Failed(String),
    /// A publisher's idle time in milliseconds; `None` if there is no publisher.
    Silence(Option<u64>),
    /// How a stream is received; `None` if it is not.
    Arrival(Option<Arrival>),
    /// The answer to a call.
    Called(Vec<u8>),
    /// The receiver's clock.
    Time(Reading),
}

impl Response {
    /// Its stream's priority.
    pub(crate) fn priority(&self) -> i32 {
        match self {
            Response::Called(answer) if answer.len() >= BULK_BYTES => BULK_PRIORITY,
            _ => 0,
        }
    }
}

/// The only supported version of the join protocol.
pub(crate) const JOIN_VERSION: u16 = 1;

/// A new node's request. Later versions may only append fields.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct JoinRequest {
    pub(crate) version: u16,
    pub(crate) program: String,
    pub(crate) cluster: ClusterId,
    /// The token's secret; sent only to a node certified by the token's CA.
    pub(crate) secret: [u8; 32],
    pub(crate) role: Role,
    /// A certificate signing request (PKCS #10, DER).
    pub(crate) request: Vec<u8>,
}

/// The response to a [`JoinRequest`].
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum JoinResponse {
    Welcome {
        certificate: Vec<u8>,
        authority: Vec<u8>,
        /// For origins only; see `identity`.
        authority_key: Option<String>,
        peers: Vec<Peer>,
    },
    /// Refused permanently: a new token is needed.
    Refused(String),
    /// No quorum at the moment. The token is still valid.
    Later(String),
    /// The join protocol versions differ.
    Version { program: String, version: u16 },
}
