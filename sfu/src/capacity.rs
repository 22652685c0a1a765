//! Estimates how many sessions a worker can carry, from the time that its present ones take.

use std::time::{Duration, Instant};

/// Minimum time between samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
/// Time constant of the average: a usual keyframe interval.
const SMOOTHING_SECONDS: f64 = 2.0;
/// The average includes this many imaginary sessions of the usual cost. They give an empty worker an
/// estimate, and keep a hiccup of the machine from filling one that has only a few sessions.
const ASSUMED_SESSIONS: f64 = 8.0;
/// The share of a core that a viewer of 2.5 Mb/s takes.
const ASSUMED_COST: f64 = 0.001;
/// Waiting for a core raises the busy time by at most this factor. A worker with few sessions waits
/// at every wake-up, however little it then has to do.
const WAITING_FACTOR_MAX: u32 = 2;

/// The time that connected sessions have taken so far.
#[derive(Clone, Copy, Default)]
pub(crate) struct Spent {
    /// From when the worker began to run until it went to sleep.
    pub(crate) busy: Duration,
    /// From when it was woken. On a shared core, much of its waiting comes before it runs.
    pub(crate) runnable: Duration,
}

impl Spent {
    fn since(self, before: Self) -> Duration {
        let busy = self.busy.saturating_sub(before.busy);
        self.runnable.saturating_sub(before.runnable).clamp(busy, busy * WAITING_FACTOR_MAX)
    }
}

/// A worker's load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Load {
    /// The share of its time that connected sessions take.
    pub(crate) busy: f64,
    sessions: f64,
}

impl Load {
    pub(crate) const IDLE: Self = Self { busy: 0.0, sessions: 0.0 };

    /// The number of sessions with which the worker would be busy for `share` of its time.
    pub(crate) fn capacity(self, share: f64) -> usize {
        let cost =
            (self.busy + ASSUMED_SESSIONS * ASSUMED_COST) / (self.sessions + ASSUMED_SESSIONS);
        (share / cost) as usize
    }
}

/// Averages a worker's load. Time is elapsed time, not CPU time: waiting for a core delays packets
/// just as much.
pub(crate) struct LoadMeter {
    sampled_at: Instant,
    spent_before: Spent,
    load: Load,
}

impl LoadMeter {
    pub(crate) fn new(now: Instant) -> Self {
        Self { sampled_at: now, spent_before: Spent::default(), load: Load::IDLE }
    }

    /// Whether to call [`Self::sample`].
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        now >= self.sampled_at + SAMPLE_INTERVAL
    }

    /// Takes the time of the connected sessions, and their present number.
    pub(crate) fn sample(&mut self, now: Instant, spent: Spent, sessions: usize) -> Load {
        let seconds = (now - self.sampled_at).max(SAMPLE_INTERVAL).as_secs_f64();
        let share = (spent.since(self.spent_before).as_secs_f64() / seconds).min(1.0);
        (self.sampled_at, self.spent_before) = (now, spent);
        let weight = 1.0 - (-seconds / SMOOTHING_SECONDS).exp();
        self.load.busy += weight * (share - self.load.busy);
        self.load.sessions += weight * (sessions as f64 - self.load.sessions);
        self.load
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The load after each of `samples`, of sessions and the share of the time that they take.
    fn after(samples: impl IntoIterator<Item = (usize, f64)>) -> Load {
        after_waiting(0.0, samples)
    }

    /// The same if the worker also waits for this share of the time before it runs.
    fn after_waiting(waiting: f64, samples: impl IntoIterator<Item = (usize, f64)>) -> Load {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let (mut now, mut spent) = (Instant::now(), Spent::default());
        let mut meter = LoadMeter::new(now);
        let loads = samples.into_iter().map(|(sessions, share)| {
            now += SAMPLE_INTERVAL;
            spent.busy += SAMPLE_INTERVAL.mul_f64(share);
            spent.runnable += SAMPLE_INTERVAL.mul_f64(share + waiting);
            assert!(meter.is_due(now));
            meter.sample(now, spent, sessions)
        });
        loads.last().unwrap()
    }

    #[test]
    fn capacity_follows_the_cost_of_a_session() {
        assert_eq!(Load::IDLE.capacity(0.6), 600);
        let capacity = |share| after([(200, share); 100]).capacity(0.6);
        assert!((1_150..=1_200).contains(&capacity(0.1)), "{}", capacity(0.1));
        assert!((200..=210).contains(&capacity(0.6)), "{}", capacity(0.6));
        assert!(capacity(0.9) < 200);
    }

    #[test]
    fn costly_sessions_are_noticed_while_they_are_still_arriving() {
        let capacity = after((1..=5).map(|step| (step * 20, step as f64 * 0.08))).capacity(0.6);
        assert!((150..=220).contains(&capacity), "{capacity}");
    }

    #[test]
    fn waiting_for_a_shared_core_counts_but_does_not_fill_a_worker_with_few_sessions() {
        assert!(after([(500, 0.5); 100]).capacity(0.6) > 550);
        assert!(after_waiting(0.25, [(500, 0.5); 100]).capacity(0.6) < 450);
        assert!(after_waiting(0.5, [(5, 0.01); 100]).capacity(0.6) > 250);
    }

    #[test]
    fn a_stalled_machine_does_not_fill_a_worker_with_few_sessions() {
        assert!(after([(10, 1.0); 100]).capacity(0.6) >= 10);
        assert!(after([(50, 0.05); 50].into_iter().chain([(50, 1.0); 3])).capacity(0.6) > 100);
    }
}
