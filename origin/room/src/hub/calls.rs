//! What nodes ask each other about rooms, in postcard. Add variants only at the end.

use std::time::Duration;

use headwater_media::StreamName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::following::Interest;
use super::{Hub, Node, durable, within};
use crate::host::Post;
use crate::rules::Operation;

/// Above the time that an origin takes to give up on a commit.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// A question to another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    /// From a relay to an origin. Answered by a receipt for each.
    Commit(Vec<Operation>),
    /// To a host. Answered by the outcome of each.
    Post(Vec<(StreamName, Post)>),
    /// To a parent. Answered by news, once there are any.
    Follow(Vec<Interest>),
    /// To an origin. Answered by the room's JSON and the size of its log.
    Describe(StreamName),
    /// To an origin. Answered by as much of its own file as one answer holds.
    ReadLog { room: String, offset: u64 },
    /// To an origin. Answered by what a new listener would get there.
    Introduction(StreamName),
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

fn encode<T: Serialize>(answer: Result<T, String>) -> Vec<u8> {
    // Encoding into memory does not fail.
    postcard::to_stdvec(&answer).unwrap_or_default()
}

impl Hub {
    /// Answers another node's call.
    pub async fn answer(&self, call: &[u8]) -> Vec<u8> {
        match postcard::from_bytes(call) {
            Ok(Call::Commit(batch)) if self.replica.is_some() => {
                encode(durable::commit(self.node.clone(), true, batch).await)
            }
            Ok(Call::Post(posts)) => {
                let mut outcomes = Vec::new();
                for (room, post) in posts {
                    outcomes.push(self.post_here(&room, post).await);
                }
                encode(Ok(outcomes))
            }
            Ok(Call::Introduction(room)) => encode(Ok(self.introduction(&room))),
            Ok(Call::Follow(interests)) => encode(Ok(self.news_for(&interests).await)),
            Ok(Call::Describe(room)) => encode(self.describe_here(&room).await),
            Ok(Call::ReadLog { room, offset }) => encode(self.read_log_here(&room, offset)),
            Ok(Call::Commit(_)) | Err(_) => {
                encode::<()>(Err("this node does not understand the call".into()))
            }
        }
    }
}
