//! Time limits and percentiles.

use std::time::Duration;

use crate::options::is_strict;

/// `limit` in a strict run, and ten times that otherwise.
#[must_use]
pub fn with_slack(limit: Duration) -> Duration {
    if is_strict() { limit } else { limit * 10 }
}

/// The nearest-rank percentile of `times`; zero if there are none.
#[must_use]
pub fn percentile(times: &[Duration], percent: usize) -> Duration {
    let mut sorted = times.to_vec();
    sorted.sort_unstable();
    let at = (sorted.len() * percent).div_ceil(100).saturating_sub(1);
    sorted.get(at).copied().unwrap_or_default()
}
