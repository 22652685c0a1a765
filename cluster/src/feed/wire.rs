//! The feed's messages, encoded with postcard. Add variants only at the end, and increment
//! `hello::PROTOCOL`.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::id::NodeId;
use crate::raft::LogId;

/// A position in the Raft log. Two logs that agree here agree on all earlier entries.
///
/// Ordered by the leader that wrote the entry, then by index.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Hash, Serialize, Deserialize,
)]
pub(crate) struct Position {
    /// The term of the entry's leader.
    pub(crate) term: u64,
    /// The leader.
    pub(crate) leader: NodeId,
    /// The entry's index.
    pub(crate) index: u64,
}

impl Position {
    /// The term and leader that wrote the entry.
    pub(crate) fn written_by(self) -> (u64, NodeId) {
        (self.term, self.leader)
    }
}

impl From<LogId> for Position {
    fn from(id: LogId) -> Position {
        Position { term: id.leader_id.term, leader: id.leader_id.node_id, index: id.index }
    }
}

/// What an origin knows of the cluster's leadership.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Leadership {
    pub(crate) leader: Option<NodeId>,
    /// Raft's term.
    pub(crate) term: u64,
    /// Whether a quorum was reachable recently, so that this origin's feed is current.
    pub(crate) quorum: bool,
    pub(crate) voters: Vec<NodeId>,
}

/// How a feed starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum FeedStart {
    /// With the entry after the relay's position.
    Continue,
    /// With a snapshot: the following entries are no longer retained.
    Snapshot,
    /// With a snapshot that may be older than the relay's state: the cluster was recovered by force
    /// from a node that lacked entries.
    Reset,
    /// Refused: this origin is behind the relay and cannot reach a quorum. The relay tries another.
    Behind,
}

/// What an origin sends on a feed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Always the first message.
    Opening { leadership: Leadership, start: FeedStart },
    /// The whole state; its bytes follow the message.
    Snapshot {
        /// The last entry that it includes.
        at: Position,
        /// The number of bytes that follow.
        length: u64,
    },
    /// Newly applied entries.
    Entries {
        /// The index before the first entry.
        after: u64,
        /// The position of the last entry.
        to: Position,
        /// Encoded by [`encode_entry`], once for all followers.
        entries: Vec<Bytes>,
    },
    /// The leadership has changed.
    Leadership(Leadership),
}

type EncodeError = postcard::SerializerError<!, !>;

/// Encodes an entry; `None` is an entry without a command.
pub(crate) fn encode_entry(command: Option<&Command>) -> Result<Bytes, EncodeError> {
    Ok(postcard::to_vec(&command)?.into())
}

/// Decodes the output of [`encode_entry`].
pub(crate) fn decode_entry(bytes: &[u8]) -> Option<Option<Command>> {
    match postcard::take_from_bytes(bytes) {
        Ok((entry, [])) => Some(entry),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_reads_back_and_nothing_may_follow_it() {
        let command = Command::RemoveNode { id: NodeId(7) };
        let bytes = encode_entry(Some(&command)).unwrap();
        assert_eq!(decode_entry(&bytes), Some(Some(command)));
        assert_eq!(decode_entry(&encode_entry(None).unwrap()), Some(None));
        assert_eq!(decode_entry(&[bytes.as_ref(), &[0]].concat()), None);
        assert_eq!(decode_entry(&[]), None);
    }

    #[test]
    fn a_position_of_a_later_leader_is_later_whatever_its_index() {
        let at = |term, leader, index| Position { term, leader: NodeId(leader), index };
        assert!(at(2, 1, 5) > at(1, 9, 100));
        assert!(at(2, 2, 5) > at(2, 1, 100));
        assert!(at(2, 2, 6) > at(2, 2, 5));
    }
}
