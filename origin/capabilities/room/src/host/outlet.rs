//! Gives a host's messages their numbers, and adds them to the feed.

use headwater_sale::to_json;
use serde::Serialize;
use serde_json::Value;

use crate::cursor::{Cursor, Position};
use crate::feed::{Effect, Feed, Message};
use crate::message::{Notice, stamped};
use crate::sealed;
use crate::secret::Secret;

pub(super) struct Outlet<'a> {
    /// Of the host's last message.
    pub(super) last: &'a mut Position,
    pub(super) feed: &'a mut Feed,
    pub(super) now: u64,
}

impl Outlet<'_> {
    pub(super) fn next_cursor(&self) -> Cursor {
        let position = Position { number: self.last.number + 1, ..*self.last };
        Cursor { position, seq: self.feed.newest.seq }
    }

    /// Whether the feed has got as far as entry `seq`, from this host or an earlier one.
    pub(super) fn has_reached(&self, seq: u64) -> bool {
        seq <= self.feed.newest.seq
    }

    /// Makes listeners start over, since messages before the next one are missing.
    pub(super) fn mark_gap(&mut self) {
        self.feed.evicted = *self.last;
    }

    /// Sends a notice, or the state of something.
    pub(super) fn send(&mut self, effect: Effect, message: &impl Serialize) {
        self.push(self.next_cursor(), false, effect, to_json(message));
    }

    pub(super) fn send_entry(&mut self, effect: Effect, seq: u64, entry: Value) {
        self.push(Cursor { seq, ..self.next_cursor() }, true, effect, entry);
    }

    pub(super) fn send_sealed(&mut self, key: Secret, notice: &Notice) {
        let envelope = sealed::envelope(key, self.next_cursor().position, notice);
        self.send(Effect::Passing, &envelope);
    }

    fn push(&mut self, cursor: Cursor, is_entry: bool, effect: Effect, members: Value) {
        *self.last = cursor.position;
        let text = stamped(members, cursor, self.now);
        self.feed.push(Message { cursor, is_entry, effect, text });
    }
}
