//! What nodes ask each other about rooms, in postcard. Add variants only at the end.

use std::time::Duration;

use futures_util::future::join_all;
use headwater_media::StreamName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::children::{Interest, Watch};
use super::storage::Trouble;
use super::{Hub, Node, Query, within};
use crate::host::{Post, Posted};
use crate::replica::CHUNK_BYTES;
use crate::rules::Operation;

/// Above the time that an origin takes to give up on a commit.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The answer of a node that is too old for a call. Every version uses these words.
pub(super) const NOT_UNDERSTOOD: &str = "this node does not understand the call";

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
    /// To a host. Answered by the outcome of each.
    PostHere(Vec<(StreamName, Post)>),
    /// To a parent. Answered by news, once there are any.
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
}

/// Asks `to`, or the origin that feeds this relay.
pub(super) async fn ask<T: DeserializeOwned>(
    node: &dyn Node,
    to: Option<u64>,
    call: &Call,
) -> Result<T, String> {
    let call = postcard::to_stdvec(call).map_err(|error| error.to_string())?;
    let answer = within(CALL_TIMEOUT, node.call(to, call)).await?;
    postcard::from_bytes::<Result<T, String>>(&answer)
        .map_err(|_| "the other node is too old for rooms".to_owned())?
}

/// Like [`ask`], but a node that is too old for `call` gets `older`, which has the same answer.
pub(super) async fn ask_or<T: DeserializeOwned>(
    node: &dyn Node,
    to: Option<u64>,
    call: &Call,
    older: Call,
) -> Result<T, String> {
    match ask(node, to, call).await {
        Err(error) if error == NOT_UNDERSTOOD => {}
        answer => return answer,
    }
    ask(node, to, &older).await
}

fn encode<T: Serialize>(answer: Result<T, String>) -> Vec<u8> {
    // Encoding into memory does not fail.
    postcard::to_stdvec(&answer).unwrap_or_default()
}

impl Hub {
    /// Answers another node's call.
    pub async fn answer(&self, call: &[u8]) -> Vec<u8> {
        let Ok(call) = postcard::from_bytes(call) else {
            return encode::<()>(Err(NOT_UNDERSTOOD.into()));
        };
        match call {
            Call::Commit(batch) => {
                encode(async { self.committer()?.decide_all(batch).await }.await)
            }
            Call::Decide(batch) => {
                encode(async { self.committer()?.decide_and_sign(batch).await }.await)
            }
            Call::Post(posts) => encode(Ok(self.pass_on(posts).await)),
            Call::PostHere(posts) => encode(Ok(self.post_all_here(posts).await)),
            Call::Introduction(room) => encode(Ok(self.introduction(&room))),
            Call::TakeOver(rooms) => encode(Ok(self.yield_rooms(&rooms))),
            Call::Follow(interests) => encode(Ok(self.news_for(&interests).await)),
            Call::Watch(watch) => encode(Ok(self.serve_child(watch).await)),
            Call::Describe(room) => encode(self.describe_here(&room).await),
            Call::ReadLog { room, offset } => encode(self.read_whole_copy(room, offset).await),
            Call::ReadCopy { room, offset } => encode(self.read_copy(room, offset).await),
            Call::Trouble(from, trouble) => {
                encode(self.committer().map(|committer| committer.hear_of(from, trouble)))
            }
            Call::Lacking => encode(self.lacking_here().await),
            Call::List { after, limit } => encode(self.list_here(&after, limit).await),
            Call::Delete { room, force } => encode(Ok(self.delete_here(&room, force).await)),
            Call::Sale { room, query, proof } => {
                encode(Ok(self.query_for_relay(&room, query, &proof).await))
            }
            Call::Keys => encode(self.committer().and_then(|committer| committer.key_set())),
        }
    }

    async fn pass_on(&self, posts: Vec<(StreamName, Post)>) -> Vec<Posted> {
        let mut outcomes = Vec::new();
        for (room, post) in posts {
            outcomes.push(self.post(&room, post).await);
        }
        outcomes
    }

    async fn post_all_here(&self, posts: Vec<(StreamName, Post)>) -> Vec<Posted> {
        // Rooms are taken over side by side, and the posts then decided in their order.
        let rooms = join_all(posts.iter().map(|(room, _)| self.hosted(room))).await;
        rooms.into_iter().zip(posts).map(|(room, (_, post))| self.post_in(&*room?, post)).collect()
    }

    async fn read_copy(&self, room: String, offset: u64) -> Result<Vec<u8>, String> {
        let read = move |replica: &crate::Replica| replica.read(&room, offset, CHUNK_BYTES);
        self.committer()?.replica.with_files(read).await.map_err(|error| error.to_string())
    }

    pub(super) async fn read_whole_copy(
        &self,
        room: String,
        offset: u64,
    ) -> Result<Vec<u8>, String> {
        let missing = format!("no origin has the log of {room} from byte {offset}");
        if self.committer()?.replica.state().logs.defects.contains_key(&room) {
            return Err(missing);
        }
        let bytes = self.read_copy(room, offset).await?;
        if bytes.is_empty() { Err(missing) } else { Ok(bytes) }
    }
}
