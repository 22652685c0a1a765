//! Estimates from a viewer's packet loss how much video its link can sustain.

use std::time::{Duration, Instant};

/// At this loss rate too few retransmissions arrive in time, and a smaller layer is better than
/// corrupt video.
const HEAVY_LOSS: f64 = 0.1;
/// At this loss rate on the smallest layer, few frames arrive complete and audio suffers too.
const SEVERE_LOSS: f64 = 0.2;
/// Duration of heavy loss before stepping down.
const DOWNGRADE_AFTER: Duration = Duration::from_secs(3);
/// Duration of low loss before stepping up. Doubles with each further downgrade.
const UPGRADE_AFTER: Duration = Duration::from_secs(10);
const DOUBLINGS_MAX: u32 = 5;
/// Backoff limit in keyframe-only mode, which viewers will not tolerate for minutes.
const KEYFRAMES_ONLY_DOUBLINGS_MAX: u32 = 1;
/// The backoff resets after this long without a downgrade.
const BACKOFF_RESET: Duration = Duration::from_secs(600);

/// The most video that a link sustains.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct VideoLimit {
    /// Layer sizes below the largest.
    pub(super) steps_down: usize,
    /// Even the smallest layer is too much.
    pub(super) keyframes_only: bool,
}

/// Downgrade history, for exponential backoff.
#[derive(Debug, Default)]
struct Downgrades {
    count: u32,
    last: Option<Instant>,
}

impl Downgrades {
    fn add(&mut self, now: Instant) {
        let expired = self.last.is_some_and(|at| now.saturating_duration_since(at) > BACKOFF_RESET);
        self.count = if expired { 1 } else { self.count.saturating_add(1) };
        self.last = Some(now);
    }

    /// How long the link must be good before an upgrade.
    fn upgrade_delay(&self, doublings_max: u32) -> Duration {
        UPGRADE_AFTER * (1 << self.count.saturating_sub(1).min(doublings_max))
    }
}

/// A viewer's link quality, from its RTCP receiver reports.
#[derive(Debug, Default)]
pub(super) struct LinkQuality {
    limit: VideoLimit,
    /// Whether the link was bad at the last report, and that report's time.
    last_report: Option<(bool, Instant)>,
    /// `bad_for` is uninterrupted. `good_for` accumulates since the last sustained loss, so that
    /// occasional bursts do not block an upgrade.
    bad_for: Duration,
    good_for: Duration,
    /// Downgrades to a smaller layer, and to keyframes only.
    layers: Downgrades,
    keyframes_only: Downgrades,
    /// Smoothed loss rate.
    lost: f64,
    /// The report count last seen.
    reports: u64,
}

impl LinkQuality {
    /// Updates the limit. `lost` is the loss rate in the latest report, `reports` the report count,
    /// and `smaller_sizes` the number of layer sizes below the largest.
    pub(super) fn update(
        &mut self,
        lost: f64,
        reports: u64,
        smaller_sizes: usize,
        now: Instant,
    ) -> VideoLimit {
        if std::mem::replace(&mut self.reports, reports) == reports {
            return self.limit;
        }
        // Loss is bursty, so smooth it.
        self.lost += (lost - self.lost) / 4.0;
        // Some players send no NACKs but still show video below severe loss.
        let bad_from = if self.limit.keyframes_only { SEVERE_LOSS } else { HEAVY_LOSS };
        let bad = self.lost >= bad_from;
        let step = match self.last_report.replace((bad, now)) {
            Some((was, at)) if was == bad => now.saturating_duration_since(at),
            _ => Duration::ZERO,
        };
        if bad {
            self.bad_for += step;
            // The average lags after a burst, so require current loss too.
            if lost >= HEAVY_LOSS && self.bad_for >= DOWNGRADE_AFTER {
                self.step_down(smaller_sizes, now);
            }
        } else {
            self.bad_for = Duration::ZERO;
            self.good_for += step;
            self.step_up();
        }
        self.limit
    }

    fn step_down(&mut self, smaller_sizes: usize, now: Instant) {
        self.reset_timers();
        if self.limit.keyframes_only {
            return;
        }
        if self.limit.steps_down < smaller_sizes {
            self.limit.steps_down += 1;
            self.layers.add(now);
        } else if self.lost >= SEVERE_LOSS {
            self.limit.keyframes_only = true;
            self.keyframes_only.add(now);
        }
    }

    fn step_up(&mut self) {
        if self.limit.keyframes_only {
            if self.good_for >= self.keyframes_only.upgrade_delay(KEYFRAMES_ONLY_DOUBLINGS_MAX) {
                self.limit.keyframes_only = false;
                self.reset_timers();
            }
        } else if self.limit.steps_down > 0
            && self.good_for >= self.layers.upgrade_delay(DOUBLINGS_MAX)
        {
            self.limit.steps_down -= 1;
            self.reset_timers();
        }
    }

    /// Measurements at the previous limit say little about the new one.
    fn reset_timers(&mut self) {
        (self.last_report, self.bad_for, self.good_for) = (None, Duration::ZERO, Duration::ZERO);
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "tests read the clock")]
mod tests {
    use super::*;

    /// Runs with loss rate `lost` and returns the steps down at each of `seconds`.
    fn after(link: &mut LinkQuality, now: &mut Instant, lost: f64, seconds: &[u64]) -> Vec<usize> {
        let mut steps_down = Vec::new();
        for second in 1..=seconds.last().copied().unwrap_or(0) {
            *now += Duration::from_secs(1);
            let limit = link.update(lost, link.reports + 1, 2, *now);
            if seconds.contains(&second) {
                steps_down.push(limit.steps_down + usize::from(limit.keyframes_only));
            }
        }
        steps_down
    }

    #[test]
    fn a_lossy_link_steps_down_quickly_and_up_slowly() {
        let (mut link, mut now) = (LinkQuality::default(), Instant::now());
        assert_eq!(
            after(&mut link, &mut now, 0.05, &[60]),
            [0],
            "retransmission covers light loss"
        );
        assert_eq!(after(&mut link, &mut now, 0.19, &[4, 5, 8, 9, 60]), [0, 1, 1, 2, 2]);
        // Two downgrades double the delay.
        assert_eq!(after(&mut link, &mut now, 0.0, &[22, 23, 43, 44]), [2, 1, 1, 0]);
        assert_eq!(after(&mut link, &mut now, 0.2, &[6]), [1]);
        assert_eq!(after(&mut link, &mut now, 0.0, &[41, 42]), [1, 0], "the delay has doubled");
    }

    #[test]
    fn severe_loss_switches_to_keyframes_only_until_it_ends() {
        let (mut link, mut now) = (LinkQuality::default(), Instant::now());
        let mut second = |lost| {
            now += Duration::from_secs(1);
            link.update(lost, link.reports + 1, 0, now).keyframes_only
        };
        assert!(!(0..60).any(|_| second(0.15)), "some frames arrive complete");
        let down = (0..60).position(|_| second(0.4));
        assert!(down.is_some_and(|after| after <= 8), "{down:?}");
        assert!((0..60).all(|_| second(0.4)));
        let up = (0..60).position(|_| !second(0.15));
        assert!(up.is_some_and(|after| (10..20).contains(&after)), "{up:?}");
        // The backoff stays short, however often the upgrade fails.
        for _ in 0..9 {
            assert!((0..20).any(|_| second(0.4)));
            assert!((0..30).any(|_| !second(0.0)));
        }
    }

    #[test]
    fn a_brief_improvement_does_not_prevent_a_downgrade() {
        let (mut link, mut now) = (LinkQuality::default(), Instant::now());
        let mut steps_down = Vec::new();
        for _ in 0..3 {
            for lost in [0.2, 0.2, 0.05] {
                steps_down.extend(after(&mut link, &mut now, lost, &[1]));
            }
        }
        assert_eq!(steps_down, [0, 0, 0, 0, 0, 0, 1, 1, 1]);
    }

    #[test]
    fn occasional_loss_bursts_cause_no_downgrade() {
        let (mut link, mut now) = (LinkQuality::default(), Instant::now());
        for second in 0..3_600 {
            // An occasional one-second outage.
            let lost = if second % 20 == 0 { 1.0 } else { 0.0 };
            assert_eq!(after(&mut link, &mut now, lost, &[1]), [0], "second {second}");
        }
    }

    #[test]
    fn occasional_loss_bursts_do_not_prevent_recovery() {
        for (bad, burst, every) in
            [(&[0.3][..], 0.45, 15), (&[0.2, 0.2], 0.45, 60), (&[0.4, 0.4], 1.0, 20)]
        {
            let (mut link, mut now) = (LinkQuality::default(), Instant::now());
            for &lost in bad {
                after(&mut link, &mut now, lost, &[20]);
                after(&mut link, &mut now, 0.0, &[5]);
            }
            assert!(link.limit != VideoLimit::default(), "the link was downgraded");
            for second in 0..600 {
                let lost = if second % every == 0 { burst } else { 0.0 };
                after(&mut link, &mut now, lost, &[1]);
            }
            assert_eq!(link.limit, VideoLimit::default(), "{burst} every {every} s");
        }
    }

    #[test]
    fn a_report_counts_once() {
        let (mut link, mut now) = (LinkQuality::default(), Instant::now());
        for _ in 0..60 {
            assert_eq!(link.update(0.9, 1, 2, now), VideoLimit::default(), "no new report");
            now += Duration::from_secs(1);
        }
    }
}
