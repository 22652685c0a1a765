//! Run lengths from the environment, time limits and percentiles.

use std::time::Duration;

/// The number in the environment variable `name`, or `default` if it is not set.
///
/// # Panics
/// The variable is set to something else.
#[must_use]
pub fn env_or(name: &str, default: u32) -> u32 {
    let Some(text) = std::env::var(name).ok().filter(|text| !text.is_empty()) else {
        return default;
    };
    text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number"))
}

/// Whether `CLUSTER_STRICT` asks for time limits without slack, which needs an idle machine.
#[must_use]
pub fn is_strict() -> bool {
    env_or("CLUSTER_STRICT", 0) > 0
}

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
