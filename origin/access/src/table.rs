//! A map that strangers can fill, and that therefore has a size limit.

use std::hash::Hash;
use std::time::{Duration, Instant};

use dashmap::DashMap;
use parking_lot::Mutex;

/// Minimum time between scans for stale entries.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// An entry that can be dropped after a while.
pub(crate) trait Expiring {
    fn is_stale(&self, now: Instant) -> bool;
}

pub(crate) struct Table<K, V> {
    /// The `table` label of `headwater_access_table_full_total`.
    name: &'static str,
    max: usize,
    pub(crate) entries: DashMap<K, V>,
    swept: Mutex<Option<Instant>>,
}

impl<K: Eq + Hash, V: Expiring> Table<K, V> {
    pub(crate) fn new(name: &'static str, max: usize) -> Self {
        Self { name, max, entries: DashMap::new(), swept: Mutex::default() }
    }

    /// Calls `change` with the entry for `key`, or a `new` one. If the table is full, the new entry
    /// is not kept.
    pub(crate) fn with<R>(
        &self,
        key: K,
        now: Instant,
        new: impl FnOnce() -> V,
        change: impl FnOnce(&mut V) -> R,
    ) -> R {
        if let Some(mut entry) = self.entries.get_mut(&key) {
            return change(&mut entry);
        }
        self.sweep(now);
        if self.entries.len() >= self.max {
            metrics::counter!("headwater_access_table_full_total", "table" => self.name)
                .increment(1);
            return change(&mut new());
        }
        change(&mut self.entries.entry(key).or_insert_with(new))
    }

    fn sweep(&self, now: Instant) {
        let Some(mut swept) = self.swept.try_lock() else { return };
        if swept.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            *swept = Some(now);
            self.entries.retain(|_, entry| !entry.is_stale(now));
        }
    }
}
