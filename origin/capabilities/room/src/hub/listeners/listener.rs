//! One client's view of a room's feed.

use std::collections::HashSet;
use std::sync::Arc;

use headwater_media::StreamName;
use tokio::sync::watch;

use super::confidant::Confidant;
use super::shares::Slot;
use crate::cursor::Cursor;
use crate::feed::{Feed, Lots, Message};
use crate::hub::feeds::OpenRoom;
use crate::hub::{Hub, Visitor};
use crate::message::{Denial, Notice};
use crate::sealed;

/// About as much as is written to a client at once.
const BATCH_BYTES_MAX: usize = 32 << 10;
/// An introduction of more messages begins with a sale's terms and current lot, which then come twice.
const PREVIEW_FROM: usize = 100;

/// Receives a room's messages. It holds no queue: one that falls out of the history gets a `gap`.
pub struct Listener {
    hub: Arc<Hub>,
    room: Arc<OpenRoom>,
    changes: watch::Receiver<()>,
    /// `None` until the listener has had its introduction.
    cursor: Option<Cursor>,
    pub(crate) first_lots: Lots,
    confidant: Option<Box<Confidant>>,
    _slot: Slot,
}

impl Listener {
    pub(crate) fn anonymous(
        hub: &Arc<Hub>,
        room: &StreamName,
        after: Option<Cursor>,
    ) -> Result<Self, Denial> {
        Self::open(hub, room, after, hub.shares.take(None)?)
    }

    /// Listens from `after`, or else from the current state and some history.
    pub(crate) fn for_visitor(
        hub: &Arc<Hub>,
        visitor: &Visitor,
        after: Option<Cursor>,
    ) -> Result<Self, Denial> {
        let slot = hub.shares.take(Some(&visitor.client))?;
        let mut listener = Self::open(hub, &visitor.client.room, after, slot)?;
        listener.set_visitor(visitor);
        Ok(listener)
    }

    fn open(
        hub: &Arc<Hub>,
        room: &StreamName,
        after: Option<Cursor>,
        slot: Slot,
    ) -> Result<Self, Denial> {
        let room = hub.feeds.rooms.open(room)?;
        Ok(Self {
            hub: Arc::clone(hub),
            changes: room.changes.subscribe(),
            room,
            cursor: after.filter(|after| *after != Cursor::default()),
            first_lots: Lots::Open,
            confidant: None,
            _slot: slot,
        })
    }

    /// From now on it gets the sealed messages for `visitor`, whose standings come first.
    pub(crate) fn set_visitor(&mut self, visitor: &Visitor) {
        self.confidant = Confidant::of(visitor);
    }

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
                let standings = self.wait().await;
                if !standings.is_empty() {
                    return standings;
                }
            }
        }
    }

    /// Waits for a change of the feed, or for the standings that an origin was asked for.
    async fn wait(&mut self) -> Vec<(Cursor, String)> {
        let cursor = self.cursor();
        // The room, and so the sender, lives as long as this listener.
        let changed = self.changes.changed();
        let Some(confidant) = &mut self.confidant else {
            drop(changed.await);
            return Vec::new();
        };
        tokio::select! {
            biased;
            answer = confidant.answer(&self.hub) => {
                confidant.catch_up(answer, &self.room.state.lock().feed, cursor, self.hub.now())
            }
            _ = changed => Vec::new(),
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
        let has_fallen_behind = self.cursor.is_some_and(|cursor| cursor.position < feed.evicted);
        if let Some(confidant) = &mut self.confidant {
            if has_fallen_behind {
                confidant.start_over();
            }
            confidant.attend(&self.hub, feed);
        }
        let Some(cursor) = self.cursor.as_mut().filter(|_| !has_fallen_behind) else {
            let newest = Cursor { position: feed.newest.position.max(feed.evicted), ..feed.newest };
            self.cursor = Some(newest);
            return introduction(feed, self.first_lots, newest, has_fallen_behind, self.hub.now());
        };
        let batch = feed.after(cursor.position, BATCH_BYTES_MAX);
        if batch.is_empty() {
            // What was here has been deleted.
            cursor.position = cursor.position.max(feed.newest.position);
        }
        drop(state);
        let mut messages = Vec::new();
        for message in batch {
            // A new host may have sent entries again.
            let is_repeat = message.is_entry && message.cursor.seq <= cursor.seq;
            cursor.position = message.cursor.position;
            cursor.seq = cursor.seq.max(message.cursor.seq);
            if !is_repeat && let Some(text) = readable(&message, self.confidant.as_deref()) {
                messages.push((message.cursor, text));
            }
        }
        messages
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.room.state.lock().used_at = self.hub.now();
    }
}

/// A message's text, unless it is sealed for others.
fn readable(message: &Message, confidant: Option<&Confidant>) -> Option<String> {
    match sealed::addressee(message) {
        Some(_) => confidant?.open(message, message.cursor),
        None => Some(message.text.clone()),
    }
}

/// The room's state and recent history, up to `newest`, for a listener that is new or has missed some.
fn introduction(
    feed: &Feed,
    lots: Lots,
    newest: Cursor,
    follows_gap: bool,
    now: u64,
) -> Vec<(Cursor, String)> {
    let mut messages = Vec::new();
    metrics::counter!("headwater_room_gaps_total").increment(follows_gap.into());
    if follows_gap {
        messages.push((Cursor::default(), Notice::Gap.at(Cursor::default(), now)));
    }
    let introduction = feed.introduction_with(lots);
    if introduction.len() > PREVIEW_FROM {
        // Out of their order, so nobody may resume from these.
        let preview = feed.current_of_sale();
        messages.extend(preview.map(|message| (Cursor::default(), message.text.clone())));
    }
    let mut seen = HashSet::new();
    for message in introduction {
        // A new host may have sent entries again.
        let is_new = match message.is_entry {
            true => seen.insert(message.cursor.seq),
            false => !message.is_deletion(),
        };
        if is_new {
            messages.push((message.cursor, message.text.clone()));
        }
    }
    messages.push((newest, Notice::Synced.at(newest, now)));
    messages
}
