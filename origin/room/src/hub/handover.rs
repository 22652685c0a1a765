//! A node that becomes the host of a room without a copy of its feed gets one from another origin.

use std::time::Duration;

use headwater_media::StreamName;
use tokio::task::JoinSet;

use super::calls::{Call, ask};
use super::{Hub, OpenRoom, within};
use crate::feed::Message;

/// An origin that has just died must not hold the chat up for long.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(500);
/// Half of what the cluster's messages hold.
const HANDOVER_BYTES_MAX: usize = 512 << 10;

impl Hub {
    /// What a new listener would get, if the room is open here. The newest messages come first.
    pub(super) fn introduction(&self, name: &StreamName) -> Vec<Message> {
        let Some(room) = self.rooms.lock().get(name).cloned() else { return Vec::new() };
        let (messages, mut bytes) = (room.state.lock().feed.introduction(), 0);
        let fits = |message: &Message| {
            bytes += message.text.len();
            bytes <= HANDOVER_BYTES_MAX
        };
        messages.iter().rev().map(|message| Message::clone(message)).take_while(fits).collect()
    }

    pub(super) async fn take_over(&self, room: &OpenRoom) {
        room.taken_over.get_or_init(|| self.fetch_feed(room)).await;
    }

    async fn fetch_feed(&self, room: &OpenRoom) {
        if room.state.lock().is_ready {
            return;
        }
        let others = self.node.origins().into_iter().filter(|origin| *origin != self.node.id());
        let ask_origin = |origin| {
            let (node, call) = (self.node.clone(), Call::Introduction(room.name.clone()));
            async move {
                within(HANDOVER_TIMEOUT, ask::<Vec<Message>>(&*node, Some(origin), &call)).await
            }
        };
        let copies = others.map(ask_origin).collect::<JoinSet<_>>().join_all().await;
        let newest = copies
            .into_iter()
            .flatten()
            .max_by_key(|copy| copy.first().map(|message| message.cursor.position));
        let feed = &mut room.state.lock().feed;
        newest.into_iter().flatten().rev().for_each(|message| feed.push(message));
        // Listeners that were further behind start over.
        feed.evicted = feed.evicted.max(feed.newest.position);
    }
}
