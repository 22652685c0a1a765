//! What time does to the lots of a sale.

use super::{Command, LotCommand, Sale, SaleLot};
use crate::rules::INTEGER_MAX;
use crate::rules::clock::{Moment, Timer};
use crate::rules::lot::State;

/// Keeps the answer to a batch, which has its closings, below the cluster's message limit.
const CLOSINGS_MAX: usize = 100;

impl Sale {
    fn timer_of(&self, lot: &SaleLot) -> Option<Timer> {
        let due = match lot.state() {
            State::Waiting => lot.listing.opens_at?,
            State::Open => lot.listing.closes_at?,
            State::Closed => return None,
        };
        let extend_by = self.terms.extend_by_ms;
        let movable_end = lot.listing.closes_at.filter(|_| extend_by > 0);
        Some(Timer { is_open: lot.is_open(), due, movable_end, extend_by })
    }

    /// The lots that open or close by time.
    pub(in crate::rules) fn timers(&self) -> impl Iterator<Item = (&String, Timer)> {
        self.lots.iter().filter_map(|(name, lot)| Some((name, self.timer_of(lot)?)))
    }

    /// The commands that bring the lots up to a moment, in the catalogue's order.
    pub(in crate::rules) fn due_commands(&self, moment: Moment) -> Vec<Command> {
        let (time, extend_by) = (moment.time, self.terms.extend_by_ms);
        let until = time.saturating_add(extend_by).min(INTEGER_MAX);
        let (mut commands, mut closings) = (Vec::new(), 0);
        for lot in self.lots_after(None).into_iter().flatten() {
            let Some(timer) = self.timer_of(lot) else { continue };
            let mut ask = |command| commands.push(Command::Lot(lot.listing.lot.clone(), command));
            match timer.is_open {
                false if timer.due > time => continue,
                false => ask(LotCommand::Start),
                true => {}
            }
            let ended_by = if extend_by > 0 { moment.confirmed } else { time };
            let is_near_end = timer.movable_end.is_some_and(|end| end < until);
            if let Some(margin) = moment.outage_margin.filter(|_| is_near_end) {
                ask(LotCommand::Extend(until.saturating_add(margin).min(INTEGER_MAX)));
            } else if lot.has_ended(ended_by) && closings < CLOSINGS_MAX {
                closings += 1;
                ask(LotCommand::End);
            }
        }
        commands
    }

    /// The lots whose end has come and which have not closed.
    pub(in crate::rules) fn overdue(&self, now: u64) -> Vec<String> {
        let is_overdue = |lot: &SaleLot| {
            self.timer_of(lot).is_some() && lot.listing.closes_at.is_some_and(|end| end <= now)
        };
        self.lots.iter().filter(|(_, lot)| is_overdue(lot)).map(|(name, _)| name.clone()).collect()
    }
}
