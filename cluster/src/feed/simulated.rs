//! Both ends of a feed without Raft or QUIC, for a simulation.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::follower::Follower;
use super::log::{FeedLog, Next, await_news};
use super::wire::{Message, Position};
use crate::command::{Answer, COMMAND_VERSION, Command};
use crate::id::NodeId;
use crate::state::State;
use crate::view::View;

/// An origin's directory.
#[derive(Debug, Default)]
pub struct FeedSource {
    state: Mutex<State>,
    log: FeedLog,
}

impl FeedSource {
    /// Applies the next entry. `None` stands for one that leaves the directory alone.
    pub fn apply(&self, command: Option<&Command>) -> Option<Answer> {
        let mut state = self.state.lock();
        let at = Position { term: 1, leader: NodeId(1), index: state.applied() + 1 };
        let answer = command.map(|command| state.apply(at.index, command));
        if answer.is_none() {
            state.skip(at.index);
        }
        self.log.push(at, command);
        self.log.publish(at, Arc::new(state.directory().into()));
        answer
    }

    /// The present directory.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.log.state().map(|(_, view)| view).unwrap_or_default()
    }

    /// A relay's feed from the present state on, and its replica; `None` if its snapshot is unreadable.
    #[must_use]
    pub fn follow(self: &Arc<Self>) -> Option<(FeedSender, FeedReplica)> {
        let state = State::decode(&self.state.lock().directory().encode().ok()?).ok()?;
        let at = Position { term: 1, leader: NodeId(1), index: state.applied() };
        let sender =
            FeedSender { source: self.clone(), newest: self.log.newest(), after: at.index };
        Some((sender, FeedReplica(Follower::new(Some((at, state))))))
    }
}

/// The origin's end of one feed.
#[derive(Debug)]
pub struct FeedSender {
    source: Arc<FeedSource>,
    newest: watch::Receiver<Option<Position>>,
    after: u64,
}

impl FeedSender {
    /// The next message; `None` if the relay would need a snapshot.
    pub async fn next(&mut self) -> Option<Vec<u8>> {
        loop {
            self.newest.borrow_and_update();
            match self.source.log.next(self.after, COMMAND_VERSION) {
                Next::Entries { to, entries } => {
                    let after = std::mem::replace(&mut self.after, to.index);
                    return postcard::to_vec(&Message::Entries { after, to, entries }).ok();
                }
                Next::Snapshot => return None,
                Next::Wait => await_news(&mut self.newest).await.ok()?,
            }
        }
    }
}

/// The relay's end.
#[derive(Debug)]
pub struct FeedReplica(Follower);

impl FeedReplica {
    /// Applies a message, and returns the new view; `None` if it does not fit.
    pub fn take(&mut self, message: &[u8]) -> Option<View> {
        let Ok(Message::Entries { after, to, entries }) = postcard::from_bytes(message) else {
            return None;
        };
        self.0.on_entries(after, to, &entries).ok().map(|_| self.0.view())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::time::Instant;

    use super::*;
    use crate::command::Settings;
    use crate::feed::{QUIET_ENTRIES_MAX, QUIET_INTERVAL};

    #[tokio::test(start_paused = true)]
    async fn a_command_is_sent_at_once_and_bids_and_reservations_only_now_and_then() {
        let source = Arc::new(FeedSource::default());
        let settings = Settings { streams_max: 1, names_max: 2 };
        let command = Command::PutSettings { settings, expects: None };
        let (node, incarnation) = (NodeId(1), crate::id::Incarnation(1));
        let extension = Command::Extend { node, incarnation, streams: Vec::new() };
        source.apply(Some(&command));
        let (mut sender, mut replica) = source.follow().unwrap();
        let mut wait_for = async |entries: &[Option<&Command>]| {
            let (start, mut next) = (Instant::now(), Box::pin(sender.next()));
            assert_eq!((&mut next).now_or_never(), None);
            entries.iter().for_each(|entry| drop(source.apply(*entry)));
            let view = replica.take(&next.await.unwrap()).unwrap();
            assert_eq!(view.index(), source.view().index());
            start.elapsed()
        };
        assert!(wait_for(&[None, Some(&command)]).await.is_zero());
        assert_eq!(wait_for(&[None, Some(&extension)].repeat(50)).await, QUIET_INTERVAL);
        assert!(wait_for(&[None; QUIET_ENTRIES_MAX as usize - 100]).await.is_zero());
    }
}
