//! The answers to recent operations, so that a repeat gets the same one.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::Refusal;
use crate::entry::Hash;

/// About 7 MB. A bid that is repeated later than this is too low, so it still counts only once.
const RECEIPTS_MAX: usize = 65_536;

/// The `seq` and the hash of the operation's entry, or why it has none.
pub type Outcome = Result<(u64, Hash), Refusal>;

/// The answer to an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// When it was decided.
    pub time: u64,
    /// The decision.
    pub outcome: Outcome,
    /// A bid's lot and amount, as first sent under its id.
    pub bid: Option<(String, u64)>,
}

impl Receipt {
    /// Stands for the entry of an accepted vote that has none.
    pub(crate) const UNLOGGED: (u64, Hash) = (0, Hash([0; 32]));
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Receipts {
    /// Each with the hash of what was asked.
    by_key: BTreeMap<u128, (u64, Receipt)>,
    /// Oldest first.
    keys: VecDeque<u128>,
}

impl Receipts {
    pub(super) fn get(&self, key: u128) -> Option<&(u64, Receipt)> {
        self.by_key.get(&key)
    }

    /// Oldest first.
    pub(super) fn keys(&self) -> impl Iterator<Item = u128> {
        self.keys.iter().copied()
    }

    /// The key and the time of the oldest receipt.
    pub(super) fn oldest(&self) -> Option<(u128, u64)> {
        let key = *self.keys.front()?;
        self.by_key.get(&key).map(|(_, receipt)| (key, receipt.time))
    }

    /// Returns the key of the receipt that gave way, if one did.
    pub(super) fn insert(&mut self, key: u128, asked: u64, receipt: Receipt) -> Option<u128> {
        let mut displaced = None;
        if self.by_key.contains_key(&key) {
            // A deleted room's receipt gives way.
            self.keys.retain(|known| *known != key);
            displaced = Some(key);
        }
        if self.keys.len() >= RECEIPTS_MAX
            && let Some(oldest) = self.keys.pop_front()
        {
            self.by_key.remove(&oldest);
            displaced = Some(oldest);
        }
        self.keys.push_back(key);
        self.by_key.insert(key, (asked, receipt));
        displaced
    }
}
