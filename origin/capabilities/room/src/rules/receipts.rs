//! The answers to recent operations, so that a repeat gets the same one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::ser::SerializeMap as _;
use serde::{Deserialize, Serialize, Serializer};

use super::Refusal;
use crate::entry::Hash;

/// The newest are always kept. A bid that is repeated after its receipt has gone is too low, so it still
/// counts only once.
const RECEIPTS_KEPT: usize = 65_536;
/// With the newest rules, further ones are kept for this long, up to about 200 MB.
const RECENT_MS: u64 = 600_000;
const RECEIPTS_MAX: usize = 1_000_000;

/// A key's first bits choose its shard.
const SHARD_BITS: u32 = 12;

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

/// Each receipt with the hash of what was asked.
type Shard = BTreeMap<u128, (u64, Receipt)>;

/// One map, whose copies share the shards that have not changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Shard")]
struct ByKey(BTreeMap<u16, Arc<Shard>>);

impl ByKey {
    fn shard_of(key: u128) -> u16 {
        (key >> (u128::BITS - SHARD_BITS)) as u16
    }

    fn get(&self, key: u128) -> Option<&(u64, Receipt)> {
        self.0.get(&Self::shard_of(key))?.get(&key)
    }

    fn shard_mut(&mut self, key: u128) -> &mut Shard {
        Arc::make_mut(self.0.entry(Self::shard_of(key)).or_default())
    }

    fn remove(&mut self, key: u128) {
        let shard = self.shard_mut(key);
        shard.remove(&key);
        if shard.is_empty() {
            self.0.remove(&Self::shard_of(key));
        }
    }
}

impl From<Shard> for ByKey {
    fn from(all: Shard) -> Self {
        let mut by_key = Self::default();
        for (key, receipt) in all {
            by_key.shard_mut(key).insert(key, receipt);
        }
        by_key
    }
}

impl Serialize for ByKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.0.values().map(|it| it.len()).sum()))?;
        for (key, receipt) in self.0.values().flat_map(|shard| shard.iter()) {
            map.serialize_entry(key, receipt)?;
        }
        map.end()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Receipts {
    by_key: ByKey,
    /// Oldest first.
    keys: VecDeque<u128>,
}

impl Receipts {
    pub(super) fn get(&self, key: u128) -> Option<&(u64, Receipt)> {
        self.by_key.get(key)
    }

    /// Oldest first.
    pub(super) fn keys(&self) -> impl Iterator<Item = u128> {
        self.keys.iter().copied()
    }

    /// The key and the time of the oldest receipt.
    pub(super) fn oldest(&self) -> Option<(u128, u64)> {
        let key = *self.keys.front()?;
        self.by_key.get(key).map(|(_, receipt)| (key, receipt.time))
    }

    /// Returns the keys of the receipts that gave way.
    pub(super) fn insert(
        &mut self,
        key: u128,
        (asked, receipt): (u64, Receipt),
        keeps_recent: bool,
    ) -> Vec<u128> {
        let mut displaced = Vec::new();
        if self.by_key.get(key).is_some() {
            // A deleted room's receipt gives way.
            self.keys.retain(|known| *known != key);
            displaced.push(key);
        }
        // Two for one, so that the receipts of a busy time go again.
        for _ in 0..2 {
            let Some((oldest, time)) = self.oldest() else { break };
            let is_recent = keeps_recent && receipt.time.abs_diff(time) < RECENT_MS;
            if self.keys.len() >= if is_recent { RECEIPTS_MAX } else { RECEIPTS_KEPT } {
                self.keys.pop_front();
                self.by_key.remove(oldest);
                displaced.push(oldest);
            }
        }
        self.keys.push_back(key);
        self.by_key.shard_mut(key).insert(key, (asked, receipt));
        displaced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> u128 {
        (number as u128).reverse_bits()
    }

    fn fill(receipts: &mut Receipts, numbers: std::ops::Range<usize>, time: u64, is_new: bool) {
        for number in numbers {
            let receipt = Receipt { time, outcome: Err(Refusal::NotOpen), bid: None };
            receipts.insert(key(number), (0, receipt), is_new);
        }
    }

    #[test]
    fn a_busy_cluster_remembers_the_last_ten_minutes_and_an_older_one_a_fixed_number() {
        let (mut older, mut newest) = (Receipts::default(), Receipts::default());
        fill(&mut older, 0..RECEIPTS_KEPT + 100, 0, false);
        assert_eq!(older.oldest(), Some((key(100), 0)));
        fill(&mut newest, 0..RECEIPTS_KEPT, 0, true);
        fill(&mut newest, RECEIPTS_KEPT..RECEIPTS_KEPT + 100, RECENT_MS - 1, true);
        assert_eq!(newest.oldest(), Some((key(0), 0)));
        fill(&mut newest, RECEIPTS_KEPT + 100..RECEIPTS_KEPT + 300, RECENT_MS, true);
        assert_eq!(newest.keys.len(), RECEIPTS_KEPT);
        assert_eq!(newest.get(key(299)), None);
    }

    #[test]
    fn they_are_stored_as_one_map() {
        let mut receipts = Receipts::default();
        fill(&mut receipts, 0..100, 0, true);
        let stored = postcard::to_vec(&receipts).unwrap();
        let plain: (Shard, Vec<u128>) = postcard::from_bytes(&stored).unwrap();
        assert_eq!(postcard::to_vec(&plain).unwrap(), stored);
        assert_eq!(postcard::from_bytes(&stored), Ok(receipts));
    }
}
