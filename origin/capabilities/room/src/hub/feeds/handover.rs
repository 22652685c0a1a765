//! An origin that becomes a room's host first gets the messages that other origins have and it lacks.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_media::StreamName;
use tokio::sync::Semaphore;

use super::children::{Interest, News};
use super::open_room::OpenRoom;
use super::open_rooms::OpenRooms;
use crate::cursor::Position;
use crate::feed::Message;
use crate::hub::batcher::{Batcher, ByOrigin, Lane};
use crate::hub::calls::{Call, ask};
use crate::hub::failure::within;
use crate::hub::node::other_origins;
use crate::hub::{Failure, Node};

/// An origin that has just died must not hold the chat up for long.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(500);
/// Half of what the cluster's messages hold.
const HANDOVER_BYTES_MAX: usize = 512 << 10;
/// Rooms whose messages are fetched at once.
const FETCHES_MAX: usize = 8;
/// Answers that together hold more than a feed.
const ANSWERS_MAX: usize = 32;
/// How long a host accepts no posts once another has asked for its room. By then it has learnt of
/// the change itself.
pub(super) const YIELD_MS: u64 = 1_000;
/// Stands for the position of an older origin, which does not tell it.
const UNTOLD: Position = Position { run: u64::MAX, number: 0 };

pub(crate) struct Handovers {
    node: Arc<dyn Node>,
    rooms: Arc<OpenRooms>,
    /// By origin: asks for the position of its newest message in each room.
    questions: ByOrigin<StreamName, Position>,
    fetches: Semaphore,
}

impl Handovers {
    pub(super) fn new(node: &Arc<dyn Node>, rooms: &Arc<OpenRooms>) -> Self {
        Self {
            node: Arc::clone(node),
            rooms: Arc::clone(rooms),
            questions: ByOrigin::default(),
            fetches: Semaphore::new(FETCHES_MAX),
        }
    }

    /// For an older origin: what a new listener would get here. The newest messages come first.
    pub(crate) fn introduction(&self, name: &StreamName) -> Vec<Message> {
        let Some(room) = self.rooms.find(name) else { return Vec::new() };
        let messages = room.state.lock().feed.introduction();
        let mut bytes = 0;
        let fits = |message: &Message| {
            bytes += message.text.len();
            bytes <= HANDOVER_BYTES_MAX
        };
        messages.iter().rev().map(|message| Message::clone(message)).take_while(fits).collect()
    }

    /// Returns the newest position of each room, and adds nothing to them for a while.
    pub(crate) fn yield_rooms(&self, names: &[StreamName]) -> Vec<Position> {
        let newest = |room: Arc<OpenRoom>| {
            let mut state = room.state.lock();
            if state.is_hosted_here() {
                state.yields_until = self.node.now() + YIELD_MS;
            }
            state.is_ready.then_some(state.feed.newest.position)
        };
        names
            .iter()
            .map(|name| self.rooms.find(name).and_then(newest).unwrap_or_default())
            .collect()
    }

    /// Fetches the messages of a room that other origins have and this one lacks.
    pub(super) async fn collect(&self, room: &OpenRoom) {
        let asked = other_origins(&*self.node).into_iter().map(|origin| {
            let start = || start_asking(Arc::clone(&self.node), origin);
            let name = room.name.as_str();
            let newest = self.questions.to(origin, start).push(name, room.name.clone(), name.len());
            async move { newest.await.ok().map(|newest| (newest, origin)) }
        });
        // What only an origin that does not answer has is lost, as if that had died.
        let mut copies: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        copies.sort_unstable();
        for (newest, origin) in copies.into_iter().rev() {
            if newest > room.interest().after {
                self.fetch_feed(room, origin).await;
            }
        }
    }

    async fn fetch_feed(&self, room: &OpenRoom, origin: u64) {
        let _slot = self.fetches.acquire().await;
        for _ in 0..ANSWERS_MAX {
            let call = Call::Follow(vec![Interest { is_ready: false, ..room.interest() }]);
            let asked =
                within(HANDOVER_TIMEOUT, ask::<Vec<News>>(&*self.node, Some(origin), &call));
            let Some(news) = asked.await.into_iter().flatten().next() else { return };
            let is_all = news.is_all;
            // The room is ready once its host has added the log's entries.
            self.rooms.change(room, |state| state.take(News { is_all: false, ..news }));
            if is_all {
                return;
            }
        }
    }
}

fn start_asking(node: Arc<dyn Node>, origin: u64) -> Batcher<StreamName, Position> {
    Batcher::start(Lane::prompt(256), move |rooms: Vec<_>| {
        let node = Arc::clone(&node);
        async move {
            if !node.origins().contains(&origin) {
                return Err(Failure::OriginDown);
            }
            let count = rooms.len();
            let call = Call::TakeOver(rooms);
            match within(HANDOVER_TIMEOUT, ask(&*node, Some(origin), &call)).await {
                Err(Failure::NotUnderstood) => Ok(vec![UNTOLD; count]),
                answer => answer,
            }
        }
    })
}
