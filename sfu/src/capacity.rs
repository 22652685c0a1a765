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

/// Averages a worker's load. Time is elapsed time, not CPU time: being preempted delays packets
/// just as much.
pub(crate) struct LoadMeter {
    sampled_at: Instant,
    busy_before: Duration,
    load: Load,
}

impl LoadMeter {
    pub(crate) fn new(now: Instant) -> Self {
        Self { sampled_at: now, busy_before: Duration::ZERO, load: Load::IDLE }
    }

    /// Whether to call [`Self::sample`].
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        now >= self.sampled_at + SAMPLE_INTERVAL
    }

    /// Takes the time that connected sessions have taken so far, and their present number.
    pub(crate) fn sample(&mut self, now: Instant, busy: Duration, sessions: usize) -> Load {
        let seconds = (now - self.sampled_at).max(SAMPLE_INTERVAL).as_secs_f64();
        let share = (busy.saturating_sub(self.busy_before).as_secs_f64() / seconds).min(1.0);
        (self.sampled_at, self.busy_before) = (now, busy);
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
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let (mut now, mut busy) = (Instant::now(), Duration::ZERO);
        let mut meter = LoadMeter::new(now);
        let loads = samples.into_iter().map(|(sessions, share)| {
            now += SAMPLE_INTERVAL;
            busy += SAMPLE_INTERVAL.mul_f64(share);
            assert!(meter.is_due(now));
            meter.sample(now, busy, sessions)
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
    fn a_stalled_machine_does_not_fill_a_worker_with_few_sessions() {
        assert!(after([(10, 1.0); 100]).capacity(0.6) >= 10);
        assert!(after([(50, 0.05); 50].into_iter().chain([(50, 1.0); 3])).capacity(0.6) > 100);
    }
}
