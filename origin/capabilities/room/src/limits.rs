//! Limits the rate of messages per subject and per address.

use std::collections::HashMap;
use std::hash::Hash;

/// A client may send this many seconds' worth at once.
const BURST_SECONDS: u64 = 10;
/// Beyond this, clients whose budget is full again are forgotten, or else all.
const CLIENTS_MAX: usize = 200_000;

/// Each key's time, in microseconds, at which its budget is full again.
pub(crate) struct RateLimit<K>(HashMap<K, u64>);

impl<K> Default for RateLimit<K> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Hash + Eq> RateLimit<K> {
    /// Whether `key` may send one more message at `per_second`; 0 is no limit.
    pub(crate) fn take(&mut self, key: K, per_second: u32, now_ms: u64) -> bool {
        let Some(cost) = 1_000_000_u64.checked_div(per_second.into()) else { return true };
        let now = now_ms.saturating_mul(1_000);
        if self.0.len() >= CLIENTS_MAX {
            self.0.retain(|_, full_at| *full_at > now);
            if self.0.len() > CLIENTS_MAX / 2 {
                self.0.clear();
            }
        }
        let full_at = self.0.entry(key).or_default();
        // It lies further ahead only if the clock was set back.
        *full_at = (*full_at).min(now.saturating_add(BURST_SECONDS * 1_000_000));
        let next = (*full_at).max(now).saturating_add(cost);
        let is_allowed = next - now <= BURST_SECONDS * 1_000_000;
        if is_allowed {
            *full_at = next;
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_followed_by_the_rate_and_others_are_not_affected() {
        let mut limit = RateLimit::default();
        let mut sent = |key, now| (0..1_000).filter(|_| limit.take(key, 5, now)).count();
        assert_eq!([sent("a", 0), sent("a", 1_000), sent("b", 1_000)], [50, 5, 50]);
    }

    #[test]
    fn a_clock_that_is_set_back_locks_nobody_out() {
        let mut limit = RateLimit::default();
        let mut sent = |now| (0..1_000).filter(|_| limit.take("a", 5, now)).count();
        assert_eq!([sent(7_200_000), sent(0), sent(1_000)], [50, 0, 5]);
    }
}
