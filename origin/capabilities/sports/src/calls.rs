//! This capability's calls between nodes, in JSON.

use headwater_cluster::id::NodeId;
use headwater_context::Context;
use headwater_context::calls::CallKind;
use headwater_live::events::EventRefusal;
use headwater_media::event::Message;
use headwater_media::{StreamName, WallTime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::state_copies;

#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    /// To a stream's owner, with `at` in microseconds. The answer is a receipt or a refusal.
    Post { stream: StreamName, event: Message, at: Option<i64> },
    /// From a stream's owner to the other origins.
    CopyState { stream: StreamName, state: Vec<Message> },
}

#[derive(Debug)]
pub(crate) enum CallError {
    /// The node has answered as one that does not know the call.
    Unknown,
    /// With the cause.
    NoAnswer(String),
}

pub(crate) async fn ask<T: DeserializeOwned>(
    context: &Context,
    node: NodeId,
    call: &Call,
) -> Result<T, CallError> {
    let mut payload = vec![CallKind::StreamEvents.byte()];
    serde_json::to_writer(&mut payload, call)
        .map_err(|error| CallError::NoAnswer(error.to_string()))?;
    let answer = context.cluster.call_node(node, payload).await.map_err(CallError::NoAnswer)?;
    serde_json::from_slice(&answer).map_err(|_| CallError::Unknown)
}

pub(crate) fn answer(context: &Context, call: &[u8]) -> Vec<u8> {
    let answer = serde_json::from_slice(call).and_then(|call| match call {
        Call::Post { stream, event, at } => {
            let event = event
                .to_event()
                .ok_or_else(|| EventRefusal::Invalid("the event is damaged".into()));
            serde_json::to_vec(&event.and_then(|event| {
                context.streams.post_event(&stream, event.content, at.map(WallTime))
            }))
        }
        Call::CopyState { stream, state } => {
            serde_json::to_vec(&state_copies::store(context, stream, &state))
        }
    });
    answer.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot read a node's call about events: run the same release on all nodes");
        Vec::new()
    })
}
