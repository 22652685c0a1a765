//! What a batch has done: its receipts, and the lines that it adds to the rooms' logs.

use std::collections::BTreeSet;

use headwater_sale::to_json;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::room_entry::RoomEntry;
use super::{Receipt, Unreported};
use crate::entry::{Hash, Head};
use crate::outline::event_of;

/// A new line of a room's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The room.
    pub room: String,
    /// Where in the log it begins.
    pub offset: u64,
    /// With its newline.
    pub text: String,
}

/// What the proposer of a batch learns.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// One for each operation.
    pub receipts: Vec<Receipt>,
    /// The room and the entry of each lot that has closed.
    pub closed: Vec<(String, String)>,
}

/// What a batch has done.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) applied: Applied,
    /// Rooms that were deleted, before any of the lines.
    pub(crate) deleted: Vec<String>,
    /// Each with the end of its log before it.
    pub(crate) lines: Vec<(Head, Line)>,
    /// The entries that receivers are told of.
    pub(super) closings: Vec<(String, Unreported)>,
    /// Older origins write these entries too, with a `minimum` that may be 0.
    pub(super) has_older_format: bool,
    /// All origins know the newest rules of a sale.
    pub(super) has_newest_rules: bool,
    /// The room, the lot and the paddle of each bidder who was outbid.
    pub(crate) outbid: BTreeSet<(String, String, String)>,
}

impl Effects {
    /// The members of an entry that is not a sale's.
    pub(super) fn members_of(&self, mut entry: RoomEntry) -> Value {
        if self.has_older_format
            && let RoomEntry::Lot(lot) = &mut entry
        {
            lot.allow_minimum_of_zero();
        }
        to_json(&entry)
    }

    pub(super) fn into_lines(self) -> (Applied, Vec<Line>) {
        (self.applied, self.lines.into_iter().map(|(_, line)| line).collect())
    }
}

/// The entry of an accepted operation.
#[derive(Clone, Copy)]
pub(super) struct Written {
    pub(super) seq: u64,
    pub(super) hash: Hash,
    /// The amount with which a sale counts a bid or a maximum.
    pub(super) amount: Option<u64>,
}

impl Written {
    /// The last entry of a log.
    pub(super) fn at(head: Head) -> Self {
        Self { seq: head.seq, hash: head.hash, amount: None }
    }
}

/// One room's log, while a batch adds to it.
pub(super) struct Log<'a> {
    pub(super) room: &'a str,
    pub(super) head: &'a mut Head,
    /// The batch's.
    pub(super) time: u64,
    pub(super) effects: &'a mut Effects,
}

impl Log<'_> {
    pub(super) fn next_seq(&self) -> u64 {
        self.head.seq + 1
    }

    /// Chains an entry with these members.
    pub(super) fn append(&mut self, members: Value) -> Written {
        let before = *self.head;
        let is_reported = event_of(&members).is_some();
        let text = self.head.append(self.room, self.time, members);
        let room = self.room.to_owned();
        if is_reported {
            let part = Unreported { from: before, until: *self.head };
            self.effects.applied.closed.push((room.clone(), text.clone()));
            self.effects.closings.push((room.clone(), part));
        }
        self.effects.lines.push((before, Line { room, offset: before.bytes, text }));
        Written::at(*self.head)
    }

    pub(super) fn append_entry(&mut self, entry: RoomEntry) -> Written {
        self.append(self.effects.members_of(entry))
    }
}
