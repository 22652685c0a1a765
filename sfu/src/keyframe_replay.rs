//! Decides when to replay the last keyframe to a viewer whose keyframe requests go unanswered.

use std::time::{Duration, Instant};

/// After requests have gone unanswered for this time, no new keyframe is expected soon: they are
/// forwarded to the publisher once per second (`keyframe_spacing`).
const UNANSWERED_AFTER: Duration = Duration::from_millis(1_100);
/// A longer gap between two requests starts a new series.
const REQUEST_GAP_MAX: Duration = Duration::from_millis(1_500);
/// Initial interval between replays, doubled after each: on a congested link the replayed frames
/// add to the congestion.
const BACKOFF: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(16);

/// Tracks a viewer's unanswered keyframe requests.
#[derive(Debug, Default)]
pub(crate) struct KeyframeReplay {
    unanswered_since: Option<Instant>,
    last_request: Option<Instant>,
    /// Time of the last replay, and the backoff until the next.
    last_replay: Option<(Instant, Duration)>,
    /// A backlog was just sent and may take a while to arrive.
    backlog_pending: bool,
}

impl KeyframeReplay {
    /// Records that a new keyframe is being sent.
    pub(crate) fn keyframe_sent(&mut self) {
        self.unanswered_since = None;
    }

    /// Records that an earlier keyframe and all frames since are being sent.
    pub(crate) fn backlog_sent(&mut self) {
        (self.unanswered_since, self.backlog_pending) = (None, true);
    }

    /// Records a keyframe request. Returns whether to replay the last keyframe.
    pub(crate) fn requested(&mut self, now: Instant) -> bool {
        if self.last_request.replace(now).is_none_or(|last| now > last + REQUEST_GAP_MAX) {
            self.unanswered_since = None;
        }
        let since = *self.unanswered_since.get_or_insert(now);
        if std::mem::take(&mut self.backlog_pending) {
            let waits = self.last_replay.is_some_and(|(at, wait)| now < at + wait);
            self.last_replay = self.last_replay.filter(|_| waits).or(Some((now, BACKOFF)));
        }
        let wait = match self.last_replay {
            Some((at, wait)) if now < at + wait => return false,
            Some((at, wait)) if now < at + 2 * BACKOFF_MAX => (wait * 2).min(BACKOFF_MAX),
            _ => BACKOFF,
        };
        if now < since + UNANSWERED_AFTER {
            return false;
        }
        (self.unanswered_since, self.last_replay) = (None, Some((now, wait)));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unanswered_requests_replay_the_last_keyframe_with_backoff() {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let start = Instant::now();
        let mut replay = KeyframeReplay::default();
        // The viewer requests a keyframe every 200 ms.
        let mut replays = |from: u64, to: u64| {
            let requests = (from..to).step_by(200);
            requests
                .filter(|ms| replay.requested(start + Duration::from_millis(*ms)))
                .collect::<Vec<_>>()
        };
        assert_eq!(replays(0, 10_000), [1_200, 2_600, 4_600, 8_600]);
        assert_eq!(replays(60_000, 61_400), [61_200], "the backoff resets after a pause");
        replay.keyframe_sent();
        assert!(
            !replay.requested(start + Duration::from_secs(120)),
            "a new keyframe was sent in between"
        );
    }
}
