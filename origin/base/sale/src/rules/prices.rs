//! The amounts that can be bid on a lot.

use super::Increments;
use crate::INTEGER_MAX;

/// What decides the house's bids besides the bidding itself.
#[derive(Clone, Copy)]
pub(super) struct Prices<'a> {
    pub(super) table: &'a Increments,
    /// The clerk's step, which replaces the table.
    pub(super) step: Option<u64>,
    pub(super) start: u64,
    pub(super) reserve: u64,
}

/// The sale's table, or the clerk's even steps.
#[derive(Clone, Copy)]
pub(super) enum Steps<'a> {
    Table(&'a Increments),
    /// `lowest` is below `step`, and may be 0.
    Even {
        lowest: u64,
        step: u64,
    },
}

impl<'a> Prices<'a> {
    /// `amount` is one of them if they are the clerk's.
    pub(super) fn steps_through(self, amount: u64) -> Steps<'a> {
        match self.step {
            Some(step) => Steps::Even { lowest: amount % step, step },
            None => Steps::Table(self.table),
        }
    }

    pub(super) fn step_above(self, amount: u64) -> u64 {
        self.steps_through(amount).next_above(amount)
    }

    /// The most that the house can bid for a maximum of `amount`, where `price` leads and `minimum`
    /// is asked. A maximum between two steps still covers a price, an ask or a reserve there.
    pub(super) fn ceiling(self, amount: u64, price: u64, minimum: u64) -> u64 {
        let on_step = self.steps_through(minimum).round_down(amount);
        let covered = [self.reserve, price, minimum].into_iter().filter(|other| *other <= amount);
        covered.fold(on_step, u64::max)
    }
}

impl Steps<'_> {
    /// The highest step that is not above `amount`.
    pub(super) fn round_down(self, amount: u64) -> u64 {
        match self {
            Self::Table(table) => table.round_down(amount),
            Self::Even { lowest, .. } if amount < lowest => 0,
            Self::Even { lowest, step } => amount - (amount - lowest) % step,
        }
    }

    /// The lowest step above `amount`.
    pub(super) fn next_above(self, amount: u64) -> u64 {
        match self {
            Self::Table(table) => table.next_above(amount),
            Self::Even { lowest, .. } if amount < lowest => lowest,
            Self::Even { step, .. } => {
                self.round_down(amount).saturating_add(step).min(INTEGER_MAX)
            }
        }
    }
}
