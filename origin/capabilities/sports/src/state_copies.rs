//! Keeps a copy of each stream's state in the memory of the other origins. A new owner finds the state in the
//! stream's last group, but one that had no viewers has no such group.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_cluster::command::Role;
use headwater_cluster::id::{Incarnation, NodeId};
use headwater_context::Context;
use headwater_context::versions;
use headwater_media::StreamName;
use headwater_media::event::{Event, Message};

use crate::calls::{self, Call, CallError};

const INTERVAL: Duration = Duration::from_millis(250);
/// For one origin in one round, so that a dead one does not hold up the others.
const TIMEOUT: Duration = Duration::from_secs(1);

type States = HashMap<StreamName, Vec<Event>>;

/// Ends with the cluster.
pub(crate) async fn keep(context: &Context) {
    let (mut views, mut copies) =
        (context.cluster.changes(), HashMap::<(NodeId, Incarnation), States>::new());
    loop {
        let view = views.borrow_and_update().clone();
        let has_older_node = {
            let mut settings = context.streams.event_settings().write();
            settings.copied_state.retain(|stream, _| {
                view.stream(stream).is_some_and(|record| record.owner().is_some())
            });
            settings.older_node.is_some()
        };
        let origins =
            versions::others(&context.cluster).into_iter().filter(|node| node.role == Role::Origin);
        copies = origins
            .map(|node| (node.id, node.incarnation))
            .map(|key| (key, copies.remove(&key).unwrap_or_default()))
            .collect();
        if !copies.is_empty() && !has_older_node {
            let current = context.streams.event_states().into_iter().collect();
            let rounds = copies.iter_mut().map(|((node, _), copied)| {
                tokio::time::timeout(TIMEOUT, update(context, *node, copied, &current))
            });
            // The next round sends what this one could not.
            join_all(rounds.collect::<Vec<_>>()).await;
        }
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            _ = headwater_media::tick::next(INTERVAL), if !copies.is_empty() => {}
        }
    }
}

async fn update(context: &Context, node: NodeId, copied: &mut States, current: &States) {
    copied.retain(|stream, _| context.streams.owned(stream).is_some());
    let ask = |call| async move { calls::ask(context, node, &call).await };
    if let Err(error) = send_changes(ask, copied, current).await {
        tracing::debug!(%node, ?error, "cannot copy a stream's state yet");
    }
}

/// Makes what an origin has `copied` equal to `current`.
async fn send_changes<F: Future<Output = Result<bool, CallError>>>(
    mut ask: impl FnMut(Call) -> F,
    copied: &mut States,
    current: &States,
) -> Result<(), CallError> {
    let cleared = copied
        .keys()
        .filter(|stream| !current.contains_key(*stream))
        .map(|stream| (stream.clone(), Vec::new()));
    let changed = current.iter().filter(|(stream, state)| copied.get(*stream) != Some(state));
    let changes: Vec<_> =
        changed.map(|(stream, state)| (stream.clone(), state.clone())).chain(cleared).collect();
    for (stream, state) in changes {
        let call = Call::CopyState {
            stream: stream.clone(),
            state: state.iter().map(Message::of).collect(),
        };
        // The call may arrive though its answer does not. An empty entry is sent again in any case.
        copied.insert(stream.clone(), Vec::new());
        match ask(call).await? {
            true if state.is_empty() => drop(copied.remove(&stream)),
            true => drop(copied.insert(stream, state)),
            false => {}
        }
    }
    Ok(())
}

/// Returns false if this origin does not know the stream as another's.
pub(crate) fn store(context: &Context, stream: StreamName, state: &[Message]) -> bool {
    let owner = context.cluster.view().borrow().stream(&stream).and_then(|record| record.owner());
    let is_anothers = owner.is_some_and(|owner| owner.node != context.cluster.node());
    if is_anothers {
        let state = state.iter().filter_map(Message::to_event).collect();
        context.streams.event_settings().write().copied_state.insert(stream, state);
    }
    is_anothers
}

#[cfg(test)]
mod tests {
    use headwater_media::WallTime;
    use headwater_media::event::{Content, Format};

    use super::*;

    const NO_ANSWER: Option<bool> = None;

    fn score() -> States {
        let content = Content::new("score", Format::Json, "1");
        let event = Event { id: 1, at: WallTime(0), due: 0, is_repeat: false, content };
        States::from([("match".parse().unwrap(), vec![event])])
    }

    /// The number of events in each call of a round.
    async fn round(copied: &mut States, current: &States, answer: Option<bool>) -> Vec<usize> {
        let mut sent = Vec::new();
        let ask = |call| {
            if let Call::CopyState { state, .. } = call {
                sent.push(state.len());
            }
            std::future::ready(answer.ok_or_else(|| CallError::NoAnswer("timed out".into())))
        };
        assert_eq!(send_changes(ask, copied, current).await.is_ok(), answer.is_some());
        sent
    }

    #[tokio::test]
    async fn a_state_and_its_clearing_are_sent_until_the_origin_confirms_them() {
        let copied = &mut States::new();
        for (current, events) in [(score(), 1), (States::new(), 0)] {
            for answer in [NO_ANSWER, Some(false), Some(true)] {
                assert_eq!(round(copied, &current, answer).await, [events]);
            }
            assert!(round(copied, &current, Some(true)).await.is_empty());
        }
    }

    #[tokio::test]
    async fn a_copy_whose_answer_was_lost_is_cleared_too() {
        let copied = &mut States::new();
        assert_eq!(round(copied, &score(), NO_ANSWER).await, [1]);
        assert_eq!(round(copied, &States::new(), Some(true)).await, [0]);
    }
}
