//! Counted polls. A node sends its voters' ballots to the room's host, and keeps those that the host
//! has counted until the poll closes. A new host collects them from all nodes. So each accepted vote
//! is on two nodes at once, soon on every origin, and never in the log.

mod ballot_box;
pub(super) mod copies;
mod counter;
mod courier;
mod recount;
mod voting;

use headwater_media::StreamName;
use serde::{Deserialize, Serialize};

pub(super) use self::voting::Polls;
use crate::host::Ballot;
use crate::rules::Refusal;

/// One opening of a counted poll.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct PollId {
    room: StreamName,
    poll: String,
    opened_at: u64,
}

/// Ballots for a host, by poll. Without ballots it asks how the poll stands.
pub(crate) type Ballots = Vec<(PollId, Vec<Ballot>)>;

/// A host's answer about one poll.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Count {
    /// With an outcome for each ballot, and the sum for each choice.
    Taken { term: u64, outcomes: Vec<Result<(), Refusal>>, votes: Vec<u64> },
    /// The poll is closed, or gone.
    Ended(Refusal),
    /// This origin does not count it at the moment, for this reason.
    Later(String),
    /// The poll is closed. For each ballot: whether the result has it.
    Closed(Vec<bool>),
}
