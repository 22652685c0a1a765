//! The rate of a room's chat in the whole cluster, and how much its nodes would like to send.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

/// After a quiet time, this many seconds' worth may come at once.
const BURST_SECONDS: u64 = 2;
/// A node's report counts this long: four of its intervals.
const REPORT_LIFETIME_MS: u64 = 2_000;
/// Nodes pass on this many times the rate, since bans, slow mode and the filter refuse some.
const SURPLUS: f64 = 1.25;
const WAIT_MS: std::ops::RangeInclusive<u64> = 1_000..=30_000;

/// A room's chat, in messages a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Demand {
    /// At all nodes that report it.
    total: u64,
    rate: u32,
}

impl Demand {
    pub(crate) fn exceeds_rate(self) -> bool {
        self.rate > 0 && self.total > self.rate.into()
    }

    /// The share of its texts that each node passes on.
    pub(crate) fn share(self) -> f64 {
        if self.exceeds_rate() { SURPLUS * f64::from(self.rate) / self.total as f64 } else { 1.0 }
    }

    /// If all writers waited this long, they would meet the rate.
    pub(crate) fn wait_ms(self) -> u64 {
        let wait = self.total.saturating_mul(1_000) / u64::from(self.rate.max(1));
        wait.clamp(*WAIT_MS.start(), *WAIT_MS.end())
    }
}

#[derive(Default)]
pub(super) struct ChatRate {
    /// The time, in microseconds, up to which messages have used the rate.
    used_until: u64,
    /// By node: when it reported, and its messages a second.
    reports: HashMap<u64, (u64, u32)>,
    newest: Demand,
}

impl ChatRate {
    /// Counts a message, or returns how many milliseconds its writer should wait. A `rate` of 0 is no limit.
    pub(super) fn take(&mut self, rate: u32, now_ms: u64) -> Result<(), u64> {
        let Some(cost) = 1_000_000_u64.checked_div(rate.into()) else { return Ok(()) };
        let now = now_ms.saturating_mul(1_000);
        let limit = now.saturating_add(BURST_SECONDS * 1_000_000);
        // It lies further ahead only if the clock was set back.
        if !(now..=limit).contains(&self.used_until) {
            self.used_until = now;
        }
        if self.used_until + cost > limit {
            return Err(self.newest.wait_ms());
        }
        self.used_until += cost;
        Ok(())
    }

    pub(super) fn hear(&mut self, node: u64, per_second: u32, rate: u32, now: u64) -> Demand {
        self.reports.retain(|_, (at, _)| at.abs_diff(now) < REPORT_LIFETIME_MS);
        self.reports.insert(node, (now, per_second));
        let total = self.reports.values().map(|(_, per_second)| u64::from(*per_second)).sum();
        self.newest = Demand { total, rate };
        self.newest
    }
}
