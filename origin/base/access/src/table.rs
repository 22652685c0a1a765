//! A map that strangers can fill, and that therefore has a size limit and a share per client.

use std::hash::Hash;
use std::time::{Duration, Instant};

use dashmap::DashMap;
use parking_lot::Mutex;

use crate::shares::{Allowance, Claim, ClientId, Exceeded, Quota};

/// Minimum time between scans for stale entries.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// No client fills more of a table than one in this many entries.
const SHARE_DIVISOR: u64 = 4;

/// An entry that can be dropped after a while.
pub(crate) trait Expiring {
    fn is_stale(&self, now: Instant) -> bool;
}

/// Whom a new entry counts against.
#[derive(Clone, Copy)]
pub(crate) struct Owner {
    pub(crate) client: ClientId,
    /// Its entries at most, if that is less than the table's own share.
    pub(crate) entries_max: u64,
}

impl From<ClientId> for Owner {
    fn from(client: ClientId) -> Self {
        Self { client, entries_max: u64::MAX }
    }
}

pub(crate) struct Row<V> {
    pub(crate) value: V,
    _claim: Claim,
}

pub(crate) struct Table<K, V> {
    /// The `table` label of `headwater_access_table_full_total`.
    name: &'static str,
    max: u64,
    pub(crate) entries: DashMap<K, Row<V>>,
    quota: Quota,
    swept: Mutex<Option<Instant>>,
}

impl<K: Eq + Hash, V: Expiring> Table<K, V> {
    pub(crate) fn new(name: &'static str, max: u64) -> Self {
        let (entries, quota) = (DashMap::new(), Quota::default());
        Self { name, max, entries, quota, swept: Mutex::default() }
    }

    /// Calls `change` with the entry for `key`, or with a `new` one if there is room for it.
    pub(crate) fn with<R>(
        &self,
        key: K,
        owner: Owner,
        now: Instant,
        new: impl FnOnce() -> V,
        change: impl FnOnce(&mut V) -> R,
    ) -> Result<R, Exceeded> {
        if let Some(mut row) = self.entries.get_mut(&key) {
            return Ok(change(&mut row.value));
        }
        self.sweep(now);
        let share = owner.entries_max.min(self.max / SHARE_DIVISOR);
        let claim = self.quota.take(owner.client, 1, Allowance { total: self.max, share });
        let claim = claim.inspect_err(|_| {
            metrics::counter!("headwater_access_table_full_total", "table" => self.name)
                .increment(1);
        })?;
        let mut row =
            self.entries.entry(key).or_insert_with(|| Row { value: new(), _claim: claim });
        Ok(change(&mut row.value))
    }

    fn sweep(&self, now: Instant) {
        let Some(mut swept) = self.swept.try_lock() else { return };
        if swept.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            *swept = Some(now);
            self.entries.retain(|_, row| !row.value.is_stale(now));
        }
    }
}
