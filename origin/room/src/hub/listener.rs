//! One client's view of a room's feed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use headwater_media::StreamName;
use serde_json::json;
use tokio::sync::watch;

use super::{Hub, OpenRoom};
use crate::cursor::Cursor;
use crate::feed::Message;
use crate::message::Refused;

/// About as much as is written to a client at once.
const BATCH_BYTES_MAX: usize = 32 << 10;

/// Receives a room's messages. It holds no queue: one that falls out of the history gets a `gap`.
pub struct Listener {
    hub: Arc<Hub>,
    room: Arc<OpenRoom>,
    changes: watch::Receiver<()>,
    /// `None` until the listener has had its introduction.
    cursor: Option<Cursor>,
}

impl Hub {
    /// Listens from `after`, or else from the current state and some history.
    ///
    /// # Errors
    /// This node has too many listeners or rooms.
    pub fn listen(
        self: &Arc<Self>,
        room: &StreamName,
        after: Option<Cursor>,
    ) -> Result<Listener, Refused> {
        let room = self.open(room)?;
        let count = self.listeners.fetch_add(1, Ordering::Relaxed);
        metrics::gauge!("headwater_room_listeners").increment(1);
        let cursor = after.filter(|after| *after != Cursor::default());
        let listener =
            Listener { hub: Arc::clone(self), changes: room.changes.subscribe(), room, cursor };
        if count >= self.node.settings().listeners_max {
            return Err(Refused::new(
                "too-many",
                "this node has reached [rooms] listeners: use another",
            ));
        }
        Ok(listener)
    }
}

impl Listener {
    /// What it has received so far.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        self.cursor.unwrap_or_default()
    }

    /// Waits for the next messages, and returns each with its cursor. Cancel-safe.
    pub async fn next(&mut self) -> Vec<(Cursor, String)> {
        loop {
            self.changes.mark_unchanged();
            let messages = self.take();
            if !messages.is_empty() {
                return messages;
            }
            if self.is_up_to_date() {
                // The room, and so the sender, lives as long as this listener.
                drop(self.changes.changed().await);
            }
        }
    }

    fn is_up_to_date(&self) -> bool {
        let state = self.room.state.lock();
        !state.is_ready || self.cursor().position >= state.feed.newest.position
    }

    fn take(&mut self) -> Vec<(Cursor, String)> {
        let state = self.room.state.lock();
        let feed = &state.feed;
        if !state.is_ready {
            return Vec::new();
        }
        let copy = |message: &Arc<Message>| (message.cursor, message.text.clone());
        let mark = |kind, cursor: Cursor| {
            (
                cursor,
                json!({ "kind": kind, "cursor": cursor.to_string(), "time": self.hub.now() })
                    .to_string(),
            )
        };
        let Some(cursor) = self.cursor.as_mut().filter(|cursor| cursor.position >= feed.evicted)
        else {
            let gap = self.cursor.map(|_| mark("gap", Cursor::default()));
            metrics::counter!("headwater_room_gaps_total").increment(gap.is_some().into());
            let newest = Cursor { position: feed.newest.position.max(feed.evicted), ..feed.newest };
            // A new host may have sent entries again.
            let mut seen = std::collections::HashSet::new();
            let is_new =
                |message: &&Arc<Message>| !message.is_entry || seen.insert(message.cursor.seq);
            let messages = gap
                .into_iter()
                .chain(feed.introduction().iter().filter(is_new).map(copy))
                .chain([mark("synced", newest)])
                .collect();
            self.cursor = Some(newest);
            return messages;
        };
        let batch = feed.after(cursor.position, BATCH_BYTES_MAX);
        if batch.is_empty() {
            // What was here has been deleted.
            cursor.position = cursor.position.max(feed.newest.position);
        }
        drop(state);
        let is_new = |message: &&Arc<Message>| {
            let is_repeat = message.is_entry && message.cursor.seq <= cursor.seq;
            *cursor = Cursor {
                position: message.cursor.position,
                seq: cursor.seq.max(message.cursor.seq),
            };
            !is_repeat
        };
        batch.iter().filter(is_new).map(copy).collect()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.hub.listeners.fetch_sub(1, Ordering::Relaxed);
        metrics::gauge!("headwater_room_listeners").decrement(1);
    }
}
