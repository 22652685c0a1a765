//! What nodes ask each other about rooms, in postcard. Add variants only at the end.

use std::time::Duration;

use headwater_media::StreamName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::failure::within;
use super::feeds::{Interest, Watch};
use super::logs::Trouble;
use super::polls::copies::Copied;
use super::polls::{Ballots, PollId};
use super::{Failure, Node, Query};
use crate::host::{Ballot, Post};
use crate::rules::Operation;

/// Above the time that an origin takes to give up on a commit.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// A question to another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    /// From an older relay to an origin. Answered by a receipt for each.
    Commit(Vec<Operation>),
    /// From an older node to the origin that it takes for the host. Answered by the outcome of each.
    Post(Vec<(StreamName, Post)>),
    /// To an older parent, or an earlier host. Answered by news, once there are any.
    Follow(Vec<Interest>),
    /// To an origin. Answered by the room's JSON and the size of its log.
    Describe(StreamName),
    /// From an older node, which checks nothing. Answered by a part of a log that has no known defect.
    ReadLog { room: String, offset: u64 },
    /// From an older origin. Answered by what a new listener would get here.
    Introduction(StreamName),
    /// From a relay to an origin. Answered by a signed receipt or a refusal for each.
    Decide(Vec<Operation>),
    /// From an older node to a host. Answered by the outcome of each.
    PostHere(Vec<(StreamName, Post)>),
    /// From or to an older node. Answered by news, once there are any.
    Watch(Watch),
    /// From an origin that becomes their host. Answered by the newest position of each.
    TakeOver(Vec<StreamName>),
    /// To an origin. Answered by a part of its copy, however damaged; empty if it has none.
    ReadCopy { room: String, offset: u64 },
    /// From an origin to the others, while it has trouble with its files and once after.
    Trouble(u64, Trouble),
    /// To an origin. Answered by the rooms whose logs its files lack, once it has checked them.
    Lacking,
    /// To an origin. Answered by a summary of each room.
    List { after: String, limit: usize },
    /// To an origin. Answered by nothing, or a refusal.
    Delete { room: StreamName, force: bool },
    /// From a relay to an origin. Answered by JSON, or a refusal.
    Sale { room: StreamName, query: Query, proof: Vec<u8> },
    /// To an origin. Answered by the JWK set of the receipts.
    Keys,
    /// Like [`Self::PostHere`], with the time that a refused writer should wait.
    Say(Vec<(StreamName, Post)>),
    /// To a host: the texts a second that `node` is offered in each room. Answered by the demand for each.
    ChatDemand { node: u64, rooms: Vec<(StreamName, u32)> },
    /// Like [`Self::Watch`], from a child that ends a hold when it has to.
    WatchLong(Watch),
    /// To a parent, with a session. Its request is then answered at once.
    EndHold(u64),
    /// Many of [`Self::Sale`]. Answered by the same for each, or by `None` if that is too large.
    Sales(Vec<(StreamName, Query, Vec<u8>)>),
    /// To a host. Answered by a count for each poll.
    Count(Ballots),
    /// From a host to another origin, which keeps the ballots of the host's own voters.
    KeepBallots { poll: PollId, term: u64, ballots: Vec<Ballot> },
    /// From a poll's new host to every node. Answered by a page of the ballots that it has kept.
    Recount { poll: PollId, term: u64, after: Option<u64> },
    /// To a host. Answered by the receipt of the poll's result, or a refusal.
    CloseCounted(PollId, Operation),
    /// From an origin to a host. Answered for each poll by further ballots, if it is ready.
    CopyBallots(Vec<(PollId, Copied)>),
}

/// Asks `to`, or the origin that feeds this relay.
pub(super) async fn ask<T: DeserializeOwned>(
    node: &dyn Node,
    to: Option<u64>,
    call: &Call,
) -> Result<T, Failure> {
    let call = postcard::to_vec(call)?;
    let calling = async { node.call(to, call).await.map_err(Failure::Node) };
    let answer = within(CALL_TIMEOUT, calling).await?;
    let answer: Result<T, String> =
        postcard::from_bytes(&answer).map_err(|_| Failure::UnreadableAnswer)?;
    answer.map_err(Failure::of_peer)
}

/// Like [`ask`], but a node that is too old for `call` gets `older`, which has the same answer.
pub(super) async fn ask_or<T: DeserializeOwned>(
    node: &dyn Node,
    to: Option<u64>,
    call: &Call,
    older: Call,
) -> Result<T, Failure> {
    match ask(node, to, call).await {
        Err(Failure::NotUnderstood) => {}
        answer => return answer,
    }
    ask(node, to, &older).await
}

/// The answer to a call, as [`ask`] reads it.
pub(super) fn encode<T: Serialize>(answer: Result<T, Failure>) -> Vec<u8> {
    let answer = answer.map_err(|failure| failure.to_string());
    // Encoding into memory does not fail.
    postcard::to_vec(&answer).unwrap_or_default()
}
