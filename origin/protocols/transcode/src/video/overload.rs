//! Decides which rendition to stop when the CPU does not suffice: the largest that falls behind.

use std::time::{Duration, Instant};

/// A rendition is overloaded if it has lagged for this long without catching up.
pub(super) const PATIENCE: Duration = Duration::from_secs(3);
/// A lag that shrinks by this much is being caught up.
const PROGRESS: Duration = Duration::from_millis(500);
/// How long a report of a lagging rendition counts.
const REPORT_LIFETIME: Duration = Duration::from_millis(1_500);

/// One rendition's lag behind its source.
#[derive(Default, Debug)]
pub(super) struct Lag {
    /// Since when it has not been catching up, and the longest lag since.
    stuck: Option<(Instant, Duration)>,
}

impl Lag {
    /// Takes the present lag, `None` if it is normal. Returns for how long the rendition has not been
    /// catching up.
    pub(super) fn update(&mut self, lag: Option<Duration>, now: Instant) -> Option<Duration> {
        self.stuck = lag.map(|lag| match self.stuck {
            Some((since, longest)) if lag + PROGRESS > longest => (since, longest.max(lag)),
            _ => (now, lag),
        });
        self.stuck.map(|(since, _)| now.saturating_duration_since(since))
    }
}

/// The lagging renditions of a node.
#[derive(Default, Debug)]
pub(super) struct Overload {
    /// The pixels per frame of the largest, and when it last reported.
    largest: Option<(u64, Instant)>,
    last_stop: Option<Instant>,
}

impl Overload {
    /// Reports a rendition that has not been catching up for `stuck`. Returns whether to stop it. The
    /// others then get time to recover.
    pub(super) fn must_stop(&mut self, pixels: u64, stuck: Duration, now: Instant) -> bool {
        let since = |then: Instant| now.saturating_duration_since(then);
        if self.largest.is_some_and(|(largest, at)| largest > pixels && since(at) < REPORT_LIFETIME)
        {
            return false;
        }
        self.largest = Some((pixels, now));
        let stops = stuck >= PATIENCE && self.last_stop.is_none_or(|at| since(at) >= PATIENCE);
        if stops {
            self.last_stop = Some(now);
        }
        stops
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
mod tests {
    use super::*;

    /// Runs three renditions whose lag at each tenth of a second is `lag_ms`, given those stopped so
    /// far. Returns the sizes that are stopped, in order.
    fn stopped(lag_ms: impl Fn(u64, &[u64]) -> u64) -> Vec<u64> {
        let (start, mut overload, mut stopped) = (Instant::now(), Overload::default(), Vec::new());
        let mut renditions = [240, 720, 480].map(|size| (size, Lag::default()));
        for tenth in 0..200 {
            let now = start + Duration::from_millis(100 * tenth);
            let lag =
                Some(Duration::from_millis(lag_ms(tenth, &stopped))).filter(|it| it.as_secs() > 0);
            for (size, own) in &mut renditions {
                let stuck = own.update(lag, now).filter(|_| !stopped.contains(size));
                if stuck.is_some_and(|stuck| overload.must_stop(*size, stuck, now)) {
                    stopped.push(*size);
                }
            }
        }
        stopped
    }

    #[test]
    fn the_largest_goes_first_and_only_as_many_as_necessary() {
        assert_eq!(stopped(|tenth, _| 30 * tenth), [720, 480, 240]);
        let recovers = |tenth: u64, stopped: &[u64]| match stopped {
            [] => 30 * tenth,
            _ => 4_000_u64.saturating_sub(30 * tenth),
        };
        assert_eq!(stopped(recovers), [720]);
    }

    #[test]
    fn catching_up_with_a_backlog_is_no_overload() {
        assert!(stopped(|tenth, _| 6_000_u64.saturating_sub(25 * tenth)).is_empty());
    }
}
