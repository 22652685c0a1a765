//! Decides when to replay the last keyframe to a viewer whose keyframe requests go unanswered.

use std::time::{Duration, Instant};

/// After requests have gone unanswered for this time, no new keyframe is expected soon: they are
/// forwarded to the publisher once per second (`keyframe_spacing`).
const THIRST: Duration = Duration::from_millis(1_100);
/// A longer gap between two requests starts a new series.
const ASKS_EVERY: Duration = Duration::from_millis(1_500);
/// Initial interval between replays, doubled after each: on a congested link the replayed frames
/// add to the congestion.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
const AGAIN_AFTER_MAX: Duration = Duration::from_secs(16);

/// Tracks a viewer's unanswered keyframe requests.
#[derive(Debug, Default)]
pub(crate) struct Thirst {
    since: Option<Instant>,
    last: Option<Instant>,
    /// Time of the last replay, and the backoff until the next.
    again: Option<(Instant, Duration)>,
    /// A backlog was just sent and may take a while to arrive.
    begun: bool,
}

impl Thirst {
    /// Records that a new keyframe is being sent.
    pub(crate) fn quench(&mut self) {
        self.since = None;
    }

    /// Records that an earlier keyframe and all frames since are being sent.
    pub(crate) fn begin(&mut self) {
        (self.since, self.begun) = (None, true);
    }

    /// Records a keyframe request. Returns whether to replay the last keyframe.
    pub(crate) fn asks(&mut self, now: Instant) -> bool {
        if self.last.replace(now).is_none_or(|last| now > last + ASKS_EVERY) {
            self.since = None;
        }
        let since = *self.since.get_or_insert(now);
        if std::mem::take(&mut self.begun) {
            let waits = self.again.is_some_and(|(at, wait)| now < at + wait);
            self.again = self.again.filter(|_| waits).or(Some((now, AGAIN_AFTER)));
        }
        let wait = match self.again {
            Some((at, wait)) if now < at + wait => return false,
            Some((at, wait)) if now < at + 2 * AGAIN_AFTER_MAX => (wait * 2).min(AGAIN_AFTER_MAX),
            _ => AGAIN_AFTER,
        };
        if now < since + THIRST {
            return false;
        }
        (self.since, self.again) = (None, Some((now, wait)));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_asks_in_vain_is_given_the_last_keyframe_and_ever_more_seldom() {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let start = Instant::now();
        let mut thirst = Thirst::default();
        // The viewer requests a keyframe every 200 ms.
        let mut given = |from: u64, to: u64| {
            let asks = (from..to).step_by(200);
            asks.filter(|ms| thirst.asks(start + Duration::from_millis(*ms))).collect::<Vec<_>>()
        };
        assert_eq!(given(0, 10_000), [1_200, 2_600, 4_600, 8_600]);
        assert_eq!(given(60_000, 61_400), [61_200], "it had a rest");
        thirst.quench();
        assert!(!thirst.asks(start + Duration::from_secs(120)), "a new one has come meanwhile");
    }
}
