//! Opens, extends and closes lots as time passes.
//!
//! A batch is stamped before it is committed, so its time does not show that anybody could bid. While
//! a lot that can be extended nears its end, the leader therefore commits one batch after another,
//! and confirms each in the next. The lot closes once a time after its end is confirmed. If the
//! confirmations break off, it is extended.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::sale::{Command, LotCommand};
use super::{Effects, Extension, Note, Rooms};

/// The leader's batches begin this long before an outage would extend a lot. A lot that is created
/// later than that gets as long for their start.
const LEAD_MS: u64 = 2_000;
/// Added to an extension, so that the batches which end an outage share one entry.
const MARGIN_MS: u64 = 1_000;

/// A lot that opens or closes by time.
#[derive(Clone, Copy)]
pub(super) struct Timer {
    pub(super) is_open: bool,
    /// When it next does.
    pub(super) due: u64,
    /// Its end, if that can be extended.
    pub(super) movable_end: Option<u64>,
    pub(super) extend_by: u64,
}

impl Timer {
    /// From when an outage would extend it, if it has an end that can move.
    fn extendable_from(self) -> Option<u64> {
        Some(self.movable_end?.saturating_sub(self.extend_by))
    }
}

/// A batch's time as one room sees it.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub(super) time: u64,
    /// A lot that can be extended closes only if its end is no later than this.
    pub(super) confirmed: u64,
    /// After an outage: what is added to the extensions.
    pub(super) outage_margin: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Clock {
    /// The latest time at which bids are known to have got through.
    confirmed: u64,
    /// A batch after this time follows an outage.
    trusted_until: u64,
    /// Rooms that take no bids. Their lots that can be extended stay open.
    held: BTreeSet<String>,
}

impl Clock {
    pub(super) fn holds(&self, room: &str) -> bool {
        self.held.contains(room)
    }

    /// Returns whether all rooms have had an outage, and which others were held until now.
    fn take(&mut self, notes: &[Note], time: u64) -> (bool, BTreeSet<String>) {
        let (mut is_interrupted, mut released) = (false, BTreeSet::new());
        for note in notes {
            match note {
                Note::Confirmed { at, until } => {
                    self.confirmed = self.confirmed.max(time.min(*at));
                    self.trusted_until = self.trusted_until.max(*until);
                }
                Note::Interrupted => is_interrupted = true,
                Note::Blocked(rooms) => {
                    released.extend(self.held.difference(rooms).cloned());
                    self.held.clone_from(rooms);
                }
                _ => {}
            }
        }
        (is_interrupted || time > self.trusted_until, released)
    }
}

/// What the leader must do about time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Agenda {
    /// From when it commits batches without a break.
    pub(crate) from: u64,
    /// The next time at which a lot opens or closes.
    pub(crate) due: u64,
}

impl Rooms {
    pub(super) fn timers(&self, room: &str) -> impl Iterator<Item = (&String, Timer)> {
        let plain = self.rooms.get(room).into_iter().flat_map(|room| &room.lots);
        let plain = plain.filter_map(|(name, lot)| Some((name, lot.timer()?)));
        plain.chain(self.sales.get(room).into_iter().flat_map(|room| room.sale.timers()))
    }

    /// `None` if no lot opens or closes by time.
    pub(crate) fn agenda(&mut self, now: u64) -> Option<Agenda> {
        self.prepare_schedule();
        let (from, _) = self.schedule.iter().next()?;
        if self.leader_changed {
            return Some(Agenda { from: 0, due: 0 });
        }
        let is_held = |room| self.held_rooms().is_some_and(|held| held.contains(room));
        let mut due = u64::MAX;
        for (time, room) in self.schedule.iter() {
            if time > now {
                due = due.min(time);
                break;
            }
            let waits = |timer: &Timer| timer.is_open && timer.movable_end.is_some();
            let moving = self.timers(room).filter(|(_, timer)| !(waits(timer) && is_held(room)));
            due = moving.map(|(_, timer)| timer.due).fold(due, u64::min);
        }
        Some(Agenda { from, due })
    }

    /// The rooms that the leader last reported as blocked.
    pub(crate) fn held_rooms(&self) -> Option<&BTreeSet<String>> {
        self.extension.as_ref().map(|extension| &extension.clock.held)
    }

    /// The rooms with a lot that is due, or that an outage would extend.
    pub(crate) fn attended(&self, now: u64) -> impl Iterator<Item = &String> {
        self.schedule.iter().take_while(move |(from, _)| *from <= now).map(|(_, room)| room)
    }

    /// The end of each lot that the leader's batches watch over, by room and lot.
    pub(crate) fn watched_ends(&self, now: u64) -> BTreeMap<(String, String), u64> {
        let mut ends = BTreeMap::new();
        for room in self.attended(now) {
            for (name, timer) in self.timers(room) {
                let end =
                    timer.movable_end.filter(|_| timer.extendable_from() <= Some(now + LEAD_MS));
                ends.extend(end.map(|end| ((room.clone(), name.clone()), end)));
            }
        }
        ends
    }

    pub(super) fn prepare_schedule(&mut self) {
        if !std::mem::replace(&mut self.schedule.is_built, true) {
            self.timed.clone().iter().for_each(|room| self.reschedule(room));
        }
    }

    /// Notes when a room next needs attention.
    pub(super) fn reschedule(&mut self, room: &str) {
        let attention = |(_, timer): (_, Timer)| {
            let watched = timer.extendable_from().filter(|_| self.extension.is_some());
            let watched = watched.map_or(u64::MAX, |from| from.saturating_sub(LEAD_MS));
            timer.due.min(watched)
        };
        let time = self.timers(room).map(attention).min();
        self.schedule.set(room, time);
        match time {
            Some(_) => self.timed.insert(room.to_owned()),
            None => self.timed.remove(room),
        };
    }

    /// For a state from a backup: lots that have ended since stay open without an end. They may have
    /// had later bids, so closing them would name a second winner. Returns each with its room.
    pub(crate) fn suspend_overdue(
        &mut self,
        now: u64,
        effects: &mut Effects,
    ) -> Vec<(String, String)> {
        let mut suspended = Vec::new();
        for name in self.timed.clone() {
            let Some(room) = self.rooms.get_mut(&name) else { continue };
            for (lot_name, lot) in &mut room.lots {
                if lot.suspend(now) {
                    self.time = self.time.max(now);
                    effects.write(&name, &mut room.head, self.time, lot.describe(lot_name));
                    suspended.push((name.clone(), lot_name.clone()));
                }
            }
            if let Some(sale) = self.sales.get_mut(&name) {
                for lot in sale.sale.overdue(now) {
                    self.time = self.time.max(now);
                    let command = Command::Lot(lot.clone(), LotCommand::Suspend);
                    sale.keep_time((&name, &mut room.head), &command, self.time, effects);
                    suspended.push((name.clone(), lot));
                }
            }
            self.reschedule(&name);
        }
        suspended
    }

    /// Brings the lots up to the batch's time.
    pub(super) fn pass_time(&mut self, notes: &[Note], effects: &mut Effects) {
        let (time, follows_election) = (self.time, std::mem::take(&mut self.leader_changed));
        let mut clock = self.extension.as_mut().map(|extension| &mut extension.clock);
        let (follows_outage, released) =
            clock.as_mut().map(|clock| clock.take(notes, time)).unwrap_or_default();
        let is_due = |(from, _): &(u64, &String)| *from <= time || follows_election;
        let attended: Vec<_> = self.schedule.iter().take_while(is_due).collect();
        for (_, name) in attended.iter().copied() {
            let Some(room) = self.rooms.get_mut(name) else { continue };
            let is_held = clock.as_ref().is_some_and(|clock| clock.holds(name));
            let confirmed = clock.as_ref().map_or(time, |clock| clock.confirmed);
            let was_cut_off = follows_election || follows_outage || released.contains(name);
            let margin_ms = if follows_election { 0 } else { MARGIN_MS };
            let moment = Moment {
                time,
                confirmed: if is_held { 0 } else { confirmed },
                outage_margin: (was_cut_off && !is_held).then_some(margin_ms),
            };
            for (lot_name, lot) in &mut room.lots {
                let is_extended = moment.outage_margin.is_some_and(|more| lot.extend(time, more));
                if lot.advance(time, moment.confirmed) || is_extended {
                    effects.write(name, &mut room.head, time, lot.describe(lot_name));
                }
            }
            if let Some(sale) = self.sales.get_mut(name) {
                for command in sale.sale.due_commands(moment) {
                    sale.keep_time((name, &mut room.head), &command, time, effects);
                }
            }
        }
        let is_watched =
            |timer: Timer| timer.extendable_from().is_some_and(|from| from <= time + LEAD_MS);
        let mut timers = attended.into_iter().flat_map(|(_, name)| self.timers(name));
        let is_watching = timers.any(|(_, timer)| is_watched(timer));
        drop(timers);
        if let Some(Extension { clock, .. }) = self.extension.as_mut().filter(|_| !is_watching) {
            clock.trusted_until = clock.trusted_until.max(time + LEAD_MS);
        }
    }
}
