//! How far the rooms' time was set back, after a clock had been ahead.
//!
//! The rooms' time plus that distance is their *steady time*, which never goes back. It tells whether
//! a room's deletion came before or after a receipt, a snapshot or a backup.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Rooms;

/// A smaller step back, as from one leader to the next, is waited out.
const STEP_MIN_MS: u64 = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SetBack {
    /// The sum of all steps, in milliseconds.
    total: u64,
    /// By key, for each receipt from before the last step: the sum when it was given.
    at_receipt: BTreeMap<u128, u64>,
}

impl SetBack {
    pub(super) fn steady(&self, time: u64) -> u64 {
        time.saturating_add(self.total)
    }

    /// The steady time of the receipt with this key and `time`.
    pub(super) fn steady_at_receipt(&self, key: u128, time: u64) -> u64 {
        time.saturating_add(self.at_receipt.get(&key).copied().unwrap_or(self.total))
    }

    pub(super) fn forget_receipt(&mut self, key: u128) {
        self.at_receipt.remove(&key);
    }
}

/// Sets the rooms' time back to the leader's `stamp`, if that is clearly earlier.
pub(super) fn follow(state: &mut Rooms, stamp: u64) {
    let step = state.time.saturating_sub(stamp);
    if step <= STEP_MIN_MS {
        return;
    }
    let SetBack { total, at_receipt } = &mut state.set_back;
    for key in state.receipts.keys() {
        at_receipt.entry(key).or_insert(*total);
    }
    *total = total.saturating_add(step);
    state.time = stamp;
    if let Some(extension) = &mut state.extension {
        extension.clock.set_back(stamp);
    }
}
