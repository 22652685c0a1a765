//! The state of all rooms, and what can be read of it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use headwater_sale::Outbid;
use serde::{Deserialize, Serialize};

use super::applying::Applying;
use super::catalogue_sizes::CatalogueSizes;
use super::extension::Extension;
use super::receipts::Receipts;
use super::schedule::Schedule;
use super::set_back::SetBack;
use super::{
    Applied, Batch, CountedPolls, Counting, Effects, INTEGER_MAX, Line, Operation, Poll, Receipt,
    Receivers, Room, SaleRoom, timing,
};
use crate::entry::{Head, Members};

/// Keeps the answer to a batch below the cluster's message limit. That is some thousand bidders.
const OUTBID_BYTES_MAX: usize = 128 << 10;

/// All rooms. Copies share the rooms that have not changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rooms {
    /// The latest batch's time, in milliseconds since 1970. Only the newest rules set it back.
    pub(super) time: u64,
    pub(super) rooms: BTreeMap<String, Arc<Room>>,
    /// The rooms with a lot that opens or closes by time.
    pub(super) timed: BTreeSet<String>,
    /// Bidders may have been locked out by an election since the latest batch.
    pub(super) leader_changed: bool,
    pub(super) receipts: Receipts,
    /// `None` until the first batch with notes. Snapshots have it after the fields above.
    #[serde(skip)]
    pub(super) extension: Option<Extension>,
    /// A batch has said that all origins know the newest rules. A snapshot's format tells it.
    #[serde(skip)]
    pub(crate) has_newest_rules: bool,
    /// By room. Snapshots have them after the extension.
    #[serde(skip)]
    pub(super) sales: Sales,
    /// Snapshots with the newest rules have it.
    #[serde(skip)]
    pub(crate) set_back: SetBack,
    /// The same.
    #[serde(skip)]
    pub(crate) counted: CountedPolls,
    #[serde(skip)]
    pub(super) schedule: Schedule,
    #[serde(skip)]
    pub(super) catalogue_sizes: CatalogueSizes,
}

pub(crate) type Sales = BTreeMap<String, Arc<SaleRoom>>;

impl Rooms {
    /// A room, once the operator has put something into it.
    #[must_use]
    pub fn room(&self, name: &str) -> Option<&Room> {
        self.rooms.get(name).map(Arc::as_ref)
    }

    /// All rooms, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Room)> {
        self.rooms.iter().map(|(name, room)| (name, &**room))
    }

    /// The rooms whose names follow `name`.
    pub(crate) fn after(&self, name: &str) -> impl Iterator<Item = (&String, &Room)> {
        let following = self.rooms.range::<str, _>((Bound::Excluded(name), Bound::Unbounded));
        following.map(|(name, room)| (name, &**room))
    }

    /// The end of a room's log, which is empty if there is no such room.
    pub(crate) fn head(&self, name: &str) -> Head {
        self.rooms.get(name).map(|room| room.head).unwrap_or_default()
    }

    /// The latest batch's time.
    pub(crate) fn time(&self) -> u64 {
        self.time
    }

    /// The latest batch's time on a clock that is never set back. Deletions are dated by it.
    pub(crate) fn steady_time(&self) -> u64 {
        self.set_back.steady(self.time)
    }

    pub(crate) fn extension(&self) -> Option<&Extension> {
        self.extension.as_ref()
    }

    pub(crate) fn sales(&self) -> &Sales {
        &self.sales
    }

    pub(crate) fn sale(&self, room: &str) -> Option<&SaleRoom> {
        self.sales.get(room).map(Arc::as_ref)
    }

    /// About how much memory all catalogues take.
    pub(crate) fn catalogue_bytes(&self) -> usize {
        self.catalogue_sizes.total
    }

    /// `None` unless the poll is a counted one.
    pub(crate) fn counted_poll(&self, room: &str, poll: &str) -> Option<(&Poll, Counting)> {
        let counting = self.counted.get(room, poll)?;
        Some((self.room(room)?.polls.get(poll)?, counting))
    }

    /// The room, name and opening time of each open poll that a host has begun to count.
    pub(crate) fn polls_being_counted(&self) -> impl Iterator<Item = (&str, &str, u64)> {
        self.counted.begun().filter_map(|(room, name)| {
            let poll = self.room(room)?.polls.get(name)?;
            poll.is_open().then(|| (room, name, poll.opened_at()))
        })
    }

    /// Whether a room has or had a lot of this name outside its sale.
    pub(crate) fn has_plain_lot(&self, room: &str, lot: &str) -> bool {
        self.rooms.get(room).is_some_and(|room| room.lots.contains_key(lot))
            || self.extension.as_ref().is_some_and(|extension| extension.has_forgotten(room, lot))
    }

    /// Whether an operation in the form for plain lots names a lot that only the room's sale can have.
    pub(crate) fn is_for_sale_lot(&self, operation: &Operation) -> bool {
        let Operation { room, action, .. } = operation;
        let is_of_sale = |lot| self.sales.contains_key(room) && !self.has_plain_lot(room, lot);
        action.plain_lot().is_some_and(is_of_sale)
    }

    /// The `private` that belongs in a bidder's receipt.
    pub(crate) fn disclosure(&self, operation: &Operation, receipt: &Receipt) -> Option<Members> {
        let command = operation.action.of_sale()?.command()?;
        self.sale(&operation.room)?.disclosure(command, receipt)
    }

    /// What the house is told of the bidders whom a batch has outbid, each with its room.
    pub(crate) fn outbid(
        &self,
        bidders: &BTreeSet<(String, String, String)>,
    ) -> Vec<(String, Outbid)> {
        let mut bytes = 0;
        let mut all = Vec::new();
        for (room, lot, paddle) in bidders {
            let Some(outbid) = self.sale(room).and_then(|known| known.sale.outbid(lot, paddle))
            else {
                continue;
            };
            bytes += room.len() + outbid.text_bytes();
            if bytes > OUTBID_BYTES_MAX {
                break;
            }
            all.push((room.clone(), outbid));
        }
        all
    }

    /// Completes a state that was decoded.
    pub(crate) fn complete(&mut self, extension: Option<Extension>, sales: Sales) {
        self.extension = extension;
        for (name, room) in &sales {
            self.catalogue_sizes.update(name, Some(room));
        }
        self.sales = sales;
        self.schedule = Schedule::default();
    }

    /// The names of a room's lots that take bids.
    pub(crate) fn open_lots(&self, room: &str) -> impl Iterator<Item = &String> {
        let plain = self.rooms.get(room).into_iter().flat_map(|room| &room.lots);
        let of_sale = self.sales.get(room).into_iter().flat_map(|room| room.sale.lots());
        let plain = plain.filter_map(|(name, lot)| lot.is_open().then_some(name));
        plain.chain(of_sale.filter_map(|(name, lot)| lot.is_open().then_some(name)))
    }

    pub(crate) fn receivers(&self) -> Option<&Receivers> {
        self.extension.as_ref().map(|extension| &extension.receivers)
    }

    /// The steady time at which a room of this name was last deleted, unless that was long ago.
    pub(crate) fn deleted_at(&self, name: &str) -> Option<u64> {
        self.extension.as_ref()?.deleted.get(name).copied()
    }

    /// The rooms that were deleted after the steady `time`, unless that was long ago.
    pub(crate) fn deleted_after(&self, time: u64) -> impl Iterator<Item = &String> {
        let deleted = self.extension.iter().flat_map(|extension| &extension.deleted);
        deleted.filter(move |(_, at)| **at > time).map(|(name, _)| name)
    }

    /// When the leader must next commit a batch, even an empty one.
    #[must_use]
    pub fn next_due(&self) -> Option<u64> {
        let timers = self.timed.iter().flat_map(|room| timing::timers(self, room));
        let due = timers.map(|(_, timer)| timer.due).min()?;
        Some(if self.leader_changed { 0 } else { due })
    }

    /// Notes an election. The next batch extends the open lots.
    pub fn leader_changed(&mut self) {
        self.leader_changed = !self.timed.is_empty();
    }

    /// Like [`Self::apply`], from and to postcard. A batch that cannot be read counts as empty.
    pub fn apply_encoded(&mut self, time: u64, batch: &[u8]) -> (Vec<u8>, Vec<Line>) {
        let batch = Batch::decode(batch).unwrap_or_default();
        let (applied, lines) = self.apply_batch(time, &batch).into_lines();
        (postcard::to_vec(&applied).unwrap_or_default(), lines)
    }

    /// Opens and closes the lots that are due at the leader's `time`, then applies `batch` in order.
    pub fn apply(&mut self, time: u64, batch: &[Operation]) -> (Applied, Vec<Line>) {
        self.apply_batch(time, &Batch { operations: batch.to_vec(), ..Batch::default() })
            .into_lines()
    }

    pub(crate) fn apply_batch(&mut self, time: u64, batch: &Batch) -> Effects {
        Applying::batch(self, time, batch)
    }

    pub(crate) fn delete(&mut self, name: &str) {
        self.rooms.remove(name);
        self.sales.remove(name);
        self.catalogue_sizes.update(name, None);
        self.counted.forget(name);
        timing::reschedule(self, name);
        if let Some(extension) = &mut self.extension {
            // Receipts before this time are the deleted room's, and those from it on its successor's.
            self.time = (self.time + 1).min(INTEGER_MAX);
            let oldest = self.receipts.oldest();
            let oldest = oldest.map(|(key, time)| self.set_back.steady_at_receipt(key, time));
            extension.delete(name, self.set_back.steady(self.time), oldest);
        }
    }
}
