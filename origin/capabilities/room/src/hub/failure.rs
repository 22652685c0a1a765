//! Why a node could not do something, although the request was in order.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use postcard::{DeserializerError, UnexpectedEnd};

use super::logs::LogFault;
use crate::message::Refused;
use crate::rules::EncodeError;

/// Why [`Hub::rooms_lost_without`](super::Hub::rooms_lost_without) has no answer yet, though it will
/// have one.
pub const STILL_CHECKING: &str = "the other origins are still checking their logs";

/// Other nodes get it as its text.
#[derive(Clone, Debug, thiserror::Error)]
#[doc(hidden)]
#[non_exhaustive]
pub enum Failure {
    /// The cluster or the network has failed, in the words of the [`Node`](super::Node).
    #[error("{0}")]
    Node(String),
    /// Another node has failed, in its words.
    #[error("{0}")]
    Peer(String),
    /// The node that was called is too old for the call. Every release uses these words.
    #[error("this node does not understand the call")]
    NotUnderstood,
    #[error("the other node is too old for rooms")]
    UnreadableAnswer,
    #[error("this relay is too old for a sale: upgrade it, or use another node")]
    OlderRelay,
    /// For an older relay, whose answers have no place for this refusal.
    #[error(transparent)]
    Refused(Refused),
    #[error("no answer in time")]
    Timeout,
    #[error("an origin does not answer: {0}")]
    OriginSilent(Box<Failure>),
    #[error("the origin is down")]
    OriginDown,
    #[error("no origin is ready")]
    NoOrigin,
    #[error("the room is moving to another node")]
    RoomMoving,
    #[error("the room was replaced meanwhile")]
    RoomReplaced,
    #[error("this node is a relay")]
    IsRelay,
    #[error("the node is stopping")]
    Stopping,
    #[error("too many messages are waiting on this node")]
    QueueFull,
    #[error("this node keeps as many votes of open, counted polls as it can: close some polls")]
    BallotBoxFull,
    #[error("a poll has just ended")]
    PollEnded,
    #[error("the rooms' logs cannot be written; see `headwater cluster status`")]
    Backlogged,
    #[error("no origin that is up has this room's whole log; see `headwater cluster status`")]
    LogLost,
    #[error(transparent)]
    LogFault(LogFault),
    #[error("no origin has the log of {room} from byte {offset}")]
    NoCopy { room: String, offset: u64 },
    #[error("{STILL_CHECKING}")]
    StillChecking,
    #[error("the origin's description of the room has no head")]
    NoHead,
    #[error("there is no receipt")]
    NoReceipt,
    #[error("this origin has no key for receipts")]
    NoKey,
    #[error("no random numbers")]
    NoRandomNumbers,
    #[error(transparent)]
    Disk(Arc<io::Error>),
    #[error(transparent)]
    Encoding(#[from] EncodeError),
    #[error(transparent)]
    Decoding(#[from] DeserializerError<UnexpectedEnd, !>),
    #[error(transparent)]
    Json(Arc<serde_json::Error>),
}

impl Failure {
    /// Reads the text with which another node has answered.
    pub(super) fn of_peer(text: String) -> Self {
        if text == Self::NotUnderstood.to_string() { Self::NotUnderstood } else { Self::Peer(text) }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Disk(Arc::new(error))
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        Self::Json(Arc::new(error))
    }
}

/// Awaits `work` for at most `limit`.
pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::time::timeout(limit, work).await.unwrap_or(Err(Failure::Timeout))
}
