//! Carries feeds down the tree. A node asks each parent for news in all its rooms at once; the
//! parent holds the request until it has some.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::StreamName;
use serde::{Deserialize, Serialize};

use super::calls::{Call, ask};
use super::{Hub, OpenRoom, Source};
use crate::cursor::Position;
use crate::feed::Message;

/// The longest hold, and so the longest wait of a further room for its first request.
const HOLD: Duration = Duration::from_millis(250);
/// Half of what the cluster's messages hold.
const NEWS_BYTES_MAX: usize = 512 << 10;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A room that a child follows.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Interest {
    room: StreamName,
    after: Position,
    highest_run: u64,
    is_ready: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct News {
    room: StreamName,
    messages: Vec<Message>,
    /// Messages up to here may be missing.
    evicted: Position,
    is_all: bool,
}

impl Hub {
    /// Waits briefly for news in any of the rooms.
    pub(super) async fn news_for(&self, interests: &[Interest]) -> Vec<News> {
        let rooms: Vec<_> =
            interests.iter().filter_map(|it| Some((it, self.open(&it.room).ok()?))).collect();
        for (interest, room) in &rooms {
            let mut state = room.state.lock();
            state.highest_run = state.highest_run.max(interest.highest_run);
        }
        let mut changes = self.changes.subscribe();
        let wait = async {
            loop {
                let mut budget = NEWS_BYTES_MAX;
                let news: Vec<_> =
                    rooms.iter().filter_map(|(it, room)| news_in(room, it, &mut budget)).collect();
                if !news.is_empty() || changes.changed().await.is_err() {
                    return news;
                }
            }
        };
        tokio::time::timeout(HOLD, wait).await.unwrap_or_default()
    }

    /// Follows `parent` for as long as it is some room's source.
    pub(super) async fn follow(self: Arc<Self>, parent: u64) {
        let is_below = |room: &Arc<OpenRoom>| matches!(room.state.lock().source, Source::Parent(it) if it == parent);
        loop {
            let rooms: Vec<_> = {
                let mut followed = self.followed.lock();
                let rooms: Vec<_> = self.open_rooms().into_iter().filter(is_below).collect();
                if rooms.is_empty() {
                    followed.remove(&parent);
                    return;
                }
                rooms
            };
            let interests = rooms.iter().map(|room| {
                let state = room.state.lock();
                let after = state.feed.newest.position;
                Interest {
                    room: room.name.clone(),
                    after,
                    highest_run: state.highest_run.max(after.run),
                    is_ready: state.is_ready,
                }
            });
            match ask::<Vec<News>>(&*self.node, Some(parent), &Call::Follow(interests.collect()))
                .await
            {
                Ok(news) => news.into_iter().for_each(|news| self.take_news(&rooms, news)),
                Err(error) => {
                    tracing::debug!(parent, error, "cannot follow rooms");
                    for room in rooms.iter().filter(|room| is_below(room)) {
                        room.state.lock().failed_parent = Some(parent);
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    fn take_news(&self, rooms: &[Arc<OpenRoom>], news: News) {
        let Some(room) = rooms.iter().find(|room| room.name == news.room) else { return };
        self.change(room, |state| {
            // It may have become the host meanwhile.
            if matches!(state.source, Source::Parent(_)) {
                if news.evicted > state.feed.newest.position {
                    state.feed.evicted = news.evicted;
                }
                news.messages.into_iter().for_each(|message| state.feed.push(message));
                state.is_ready |= news.is_all;
            }
        });
    }
}

fn news_in(room: &OpenRoom, interest: &Interest, budget: &mut usize) -> Option<News> {
    let state = room.state.lock();
    let messages = if state.is_ready && *budget > 0 {
        state.feed.after(interest.after, *budget)
    } else {
        return None;
    };
    *budget = budget.saturating_sub(messages.iter().map(|message| message.text.len()).sum());
    let (evicted, is_all) = (state.feed.evicted, *budget > 0);
    let messages: Vec<_> = messages.iter().map(|message| Message::clone(message)).collect();
    (!messages.is_empty() || !interest.is_ready).then(|| News {
        room: room.name.clone(),
        messages,
        evicted,
        is_all,
    })
}
