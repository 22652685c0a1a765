//! An origin that becomes a room's host first gets the messages that other origins have and it lacks.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_media::StreamName;

use super::batcher::Batcher;
use super::calls::{Call, NOT_UNDERSTOOD, ask};
use super::children::{Interest, News};
use super::following::interest_in;
use super::{Hub, Node, OpenRoom, Source, within};
use crate::cursor::Position;
use crate::feed::Message;

/// An origin that has just died must not hold the chat up for long.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(500);
/// Half of what the cluster's messages hold.
const HANDOVER_BYTES_MAX: usize = 512 << 10;
/// Rooms whose messages are fetched at once.
pub(super) const FETCHES_MAX: usize = 8;
/// Answers that together hold more than a feed.
const ANSWERS_MAX: usize = 32;
/// How long a host accepts no posts once another has asked for its room. By then it has learnt of
/// the change itself.
const YIELD_MS: u64 = 1_000;
/// Stands for the position of an older origin, which does not tell it.
const UNTOLD: Position = Position { run: u64::MAX, number: 0 };

impl Hub {
    /// For an older origin: what a new listener would get here. The newest messages come first.
    pub(super) fn introduction(&self, name: &StreamName) -> Vec<Message> {
        let Some(room) = self.find(name) else { return Vec::new() };
        let (messages, mut bytes) = (room.state.lock().feed.introduction(), 0);
        let fits = |message: &Message| {
            bytes += message.text.len();
            bytes <= HANDOVER_BYTES_MAX
        };
        messages.iter().rev().map(|message| Message::clone(message)).take_while(fits).collect()
    }

    /// Returns the newest position of each room, and adds nothing to them for a while.
    pub(super) fn yield_rooms(&self, names: &[StreamName]) -> Vec<Position> {
        let newest = |room: Arc<OpenRoom>| {
            let mut state = room.state.lock();
            if matches!(state.source, Source::Host(_)) {
                state.yields_until = self.now() + YIELD_MS;
            }
            state.is_ready.then_some(state.feed.newest.position)
        };
        names.iter().map(|name| self.find(name).and_then(newest).unwrap_or_default()).collect()
    }

    /// Makes this node the room's host, if it still should be that once it has the room's messages.
    pub(super) async fn take_over(&self, room: &Arc<OpenRoom>) {
        let _turn = room.takeover.lock().await;
        if matches!(room.state.lock().source, Source::Host(_)) {
            return;
        }
        let others = self.node.origins().into_iter().filter(|origin| *origin != self.node.id());
        let asked = others.map(|origin| {
            let start = || start_asking(Arc::clone(&self.node), origin);
            let newest =
                self.handovers.lock().entry(origin).or_insert_with(start).push(room.name.clone());
            async move { newest.await.ok().map(|newest| (newest, origin)) }
        });
        // What only an origin that does not answer has is lost, as if that had died.
        let mut copies: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        copies.sort_unstable();
        for (newest, origin) in copies.into_iter().rev() {
            if newest > interest_in(room).after {
                self.fetch_feed(room, origin).await;
            }
        }
        let me = Some(self.node.id());
        if self.host_of(&room.name) == me {
            self.change(room, |state| {
                self.set_source(room, state, None);
                state.host = me;
                self.host_here(&room.name, state);
            });
        } else {
            room.state.lock().host = None;
            self.settle_now(&room.name);
        }
    }

    async fn fetch_feed(&self, room: &OpenRoom, origin: u64) {
        let _slot = self.handover_fetches.acquire().await;
        for _ in 0..ANSWERS_MAX {
            let call = Call::Follow(vec![Interest { is_ready: false, ..interest_in(room) }]);
            let asked =
                within(HANDOVER_TIMEOUT, ask::<Vec<News>>(&*self.node, Some(origin), &call));
            let Some(news) = asked.await.into_iter().flatten().next() else { return };
            let is_all = news.is_all;
            // The room is ready once its host has added the log's entries.
            self.change(room, |state| state.take(News { is_all: false, ..news }));
            if is_all {
                return;
            }
        }
    }
}

fn start_asking(node: Arc<dyn Node>, origin: u64) -> Batcher<StreamName, Position> {
    Batcher::start(move |rooms: Vec<_>| {
        let node = Arc::clone(&node);
        async move {
            if !node.origins().contains(&origin) {
                return Err("the origin is down".to_owned());
            }
            let (count, call) = (rooms.len(), Call::TakeOver(rooms));
            match within(HANDOVER_TIMEOUT, ask(&*node, Some(origin), &call)).await {
                Err(error) if error == NOT_UNDERSTOOD => Ok(vec![UNTOLD; count]),
                answer => answer,
            }
        }
    })
}
