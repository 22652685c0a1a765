//! What time does to the lots of a sale.

use std::collections::{BTreeMap, BTreeSet};

use super::{Command, Journal, LotCommand, Sale, SaleLot};
use crate::INTEGER_MAX;
use crate::LotState;

/// Keeps the answer to a batch, which has its closings, below the cluster's message limit.
const CLOSINGS_MAX: usize = 100;
/// After an outage, lots stay as far apart as they were, up to this.
const STAGGER_MAX_MS: u64 = 15_000;

/// A lot that opens or closes by time.
#[derive(Clone, Copy)]
pub struct Timer {
    pub is_open: bool,
    /// When it next does.
    pub due: u64,
    /// Its end, if that can be extended.
    pub movable_end: Option<u64>,
    pub extend_by: u64,
}

impl Timer {
    /// From when an outage would extend it, if it has an end that can move.
    #[must_use]
    pub fn extendable_from(self) -> Option<u64> {
        Some(self.movable_end?.saturating_sub(self.extend_by))
    }

    /// The end of a countdown that an outage starts again.
    fn restarted(self, moment: Moment) -> Option<u64> {
        let margin = moment.outage_margin?;
        let earliest = moment.time.saturating_add(self.extend_by);
        (self.due < earliest).then(|| earliest.saturating_add(margin).min(INTEGER_MAX))
    }
}

/// A batch's time as one room sees it.
#[derive(Clone, Copy)]
pub struct Moment {
    pub time: u64,
    /// A lot that can be extended closes only if its end is no later than this.
    pub confirmed: u64,
    /// After an outage: what is added to the extensions.
    pub outage_margin: Option<u64>,
}

impl Sale {
    fn timer_of(&self, lot: &SaleLot) -> Option<Timer> {
        let due = match lot.state() {
            _ if self.is_paused() => return None,
            LotState::Waiting => lot.listing.opens_at?,
            LotState::Open => lot.listing.closes_at?,
            LotState::Closed => return None,
        };
        let extend_by = lot.extend_by(&self.terms);
        let movable_end = lot.listing.closes_at.filter(|_| extend_by > 0);
        Some(Timer { is_open: lot.is_open(), due, movable_end, extend_by })
    }

    /// The lots that open or close by time.
    pub fn timers(&self) -> impl Iterator<Item = (&String, Timer)> {
        self.lots.iter().filter_map(|(name, lot)| Some((name, self.timer_of(lot)?)))
    }

    /// After a bid: leaves the other timed lots of a group as much time as a bid of their own would.
    pub(super) fn extend_group(&mut self, group: &str, journal: &mut Journal) {
        let earliest = journal.time.saturating_add(self.terms.extend_by_ms).min(INTEGER_MAX);
        let time = journal.time;
        let ends_too_soon = |lot: &&mut SaleLot| {
            lot.listing.extend_group.as_deref() == Some(group)
                && lot.is_open()
                && lot.listing.closes_at.is_some_and(|end| time < end && end < earliest)
        };
        for lot in self.lots.values_mut().filter(ends_too_soon) {
            lot.listing.closes_at = Some(earliest);
            lot.revision = journal.lot(&LotCommand::Extend(earliest), lot, &self.terms, self.rules);
        }
    }

    /// Where an outage until `time` moves the ends of lots. Those that are near get the extension, and
    /// later ones make way, so that the lots still close one after another.
    fn moved_ends(&self, time: u64, margin: u64) -> BTreeMap<u64, u64> {
        let takes_bids = |timer: &Timer| timer.is_open || timer.due <= time;
        let staggered = self.lots.values().filter(|lot| lot.countdown.is_none());
        let timers = staggered.filter_map(|lot| self.timer_of(lot)).filter(takes_bids);
        let ends: BTreeSet<_> = timers.filter_map(|timer| timer.movable_end).collect();
        let near = time.saturating_add(self.terms.extend_by_ms);
        let mut moved = BTreeMap::<u64, u64>::new();
        for end in ends {
            let gap_after = |old: &u64| (end - old).min(STAGGER_MAX_MS);
            let earliest = match moved.last_key_value() {
                Some((old, new)) if end < near => new.saturating_add(gap_after(old)),
                // Closer together, so that the sale catches up and most lots keep their times.
                Some((old, new)) => new.saturating_add(gap_after(old) * 3 / 4),
                None if end < near => near.saturating_add(margin),
                None => break,
            };
            if earliest.min(INTEGER_MAX) <= end {
                break;
            }
            moved.insert(end, earliest.min(INTEGER_MAX));
        }
        moved
    }

    /// The commands that bring the lots up to a moment, in the catalogue's order.
    pub fn due_commands(&self, moment: Moment) -> Vec<Command> {
        let time = moment.time;
        let moved = moment.outage_margin.map(|margin| self.moved_ends(time, margin));
        let (mut commands, mut closings) = (Vec::new(), 0);
        for lot in self.lots_after(None).into_iter().flatten() {
            let Some(timer) = self.timer_of(lot) else { continue };
            let mut ask = |command| commands.push(Command::Lot(lot.listing.lot.clone(), command));
            match timer.is_open {
                false if timer.due > time => continue,
                false => ask(LotCommand::Start),
                true => {}
            }
            let ended_by = if timer.extend_by > 0 { moment.confirmed } else { time };
            let new_end = match lot.countdown {
                Some(_) => timer.restarted(moment),
                None => timer.movable_end.and_then(|end| moved.as_ref()?.get(&end).copied()),
            };
            if let Some(end) = new_end {
                ask(LotCommand::Extend(end));
            } else if lot.has_ended(ended_by) && closings < CLOSINGS_MAX {
                closings += 1;
                ask(LotCommand::End);
            }
        }
        commands
    }

    /// The lots whose end has come and which have not closed.
    pub fn overdue(&self, now: u64) -> Vec<String> {
        let is_overdue = |lot: &SaleLot| {
            self.timer_of(lot).is_some() && lot.listing.closes_at.is_some_and(|end| end <= now)
        };
        self.lots.iter().filter(|(_, lot)| is_overdue(lot)).map(|(name, _)| name.clone()).collect()
    }
}
