//! Calculates how many viewers should be connected at a time, and how many were replaced.

use std::time::Duration;

/// Number of viewers of one kind over the run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Population {
    /// Number after the ramp.
    pub(super) count: usize,
    /// Start of the ramp.
    pub(super) from: Duration,
    /// Length of the ramp.
    pub(super) ramp: Duration,
    /// Viewers replaced per second after the ramp.
    pub(super) churn: f64,
}

impl Population {
    /// Viewers that have joined by `now`, not counting replacements.
    pub(super) fn at(&self, now: Duration) -> usize {
        let Some(since) = now.checked_sub(self.from) else { return 0 };
        if since >= self.ramp {
            return self.count;
        }
        let share = since.as_secs_f64() / self.ramp.as_secs_f64();
        ((self.count as f64 * share) as usize).min(self.count)
    }

    /// Viewers replaced by `now`.
    pub(super) fn replaced(&self, now: Duration) -> usize {
        let since = now.saturating_sub(self.from + self.ramp);
        if self.count == 0 { 0 } else { (since.as_secs_f64() * self.churn) as usize }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    #[test]
    fn viewers_join_evenly_over_the_ramp() {
        let population = Population { count: 100, from: S, ramp: 10 * S, churn: 0.0 };
        for (at, expected) in [(0, 0), (1, 0), (2, 10), (6, 50), (11, 100), (60, 100)] {
            assert_eq!(population.at(at * S), expected, "at {at} s");
        }
        let at_once = Population { ramp: Duration::ZERO, ..population };
        assert_eq!((at_once.at(S / 2), at_once.at(S)), (0, 100));
    }

    #[test]
    fn churn_begins_after_the_ramp() {
        let population = Population { count: 5, from: S, ramp: S, churn: 2.5 };
        for (at, expected) in [(0, 0), (2, 0), (4, 5), (6, 10)] {
            assert_eq!(population.replaced(at * S), expected, "at {at} s");
        }
        assert_eq!(Population { count: 0, ..population }.replaced(60 * S), 0);
    }
}
