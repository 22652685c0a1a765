//! Estimates from a viewer's packet loss how much video its link can sustain.

use std::time::{Duration, Instant};

/// At this loss rate too few retransmissions arrive in time, and a smaller layer is better than
/// corrupt video.
const HEAVY_LOSS: f64 = 0.1;
/// At this loss rate on the smallest layer, few frames arrive complete and audio suffers too.
const HOPELESS_LOSS: f64 = 0.2;
/// Duration of heavy loss before stepping down.
const FALLS_AFTER: Duration = Duration::from_secs(3);
/// Duration of low loss before stepping up. Doubles with each further downgrade.
const RISES_AFTER: Duration = Duration::from_secs(10);
const DOUBLINGS_MAX: u32 = 5;
/// Backoff limit in keyframe-only mode, which viewers will not tolerate for minutes.
const STILL_DOUBLINGS_MAX: u32 = 1;
/// The backoff resets after this long without a downgrade.
const FORGIVEN: Duration = Duration::from_secs(600);

/// The most video that a link sustains.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Borne {
    /// Layer sizes below the largest.
    pub(super) lower: usize,
    /// Even the smallest layer is too much.
    pub(super) keyframes_only: bool,
}

/// Downgrade history, for exponential backoff.
#[derive(Debug, Default)]
struct Falls {
    count: u32,
    last: Option<Instant>,
}

impl Falls {
    fn add(&mut self, now: Instant) {
        let forgiven = self.last.is_some_and(|at| now.saturating_duration_since(at) > FORGIVEN);
        self.count = if forgiven { 1 } else { self.count.saturating_add(1) };
        self.last = Some(now);
    }

    /// How long the link must be good before an upgrade.
    fn rest(&self, doublings_max: u32) -> Duration {
        RISES_AFTER * (1 << self.count.saturating_sub(1).min(doublings_max))
    }
}

/// A viewer's link quality, from its RTCP receiver reports.
#[derive(Debug, Default)]
pub(super) struct Strain {
    borne: Borne,
    /// Whether the link was bad at the last report, and that report's time.
    told: Option<(bool, Instant)>,
    /// `bad_for` is uninterrupted. `good_for` accumulates since the last sustained loss, so that
    /// occasional bursts do not block an upgrade.
    bad_for: Duration,
    good_for: Duration,
    /// Downgrades to a smaller layer, and to keyframes only.
    layers: Falls,
    pictures: Falls,
    /// Smoothed loss rate.
    lost: f64,
    /// The report count last seen.
    reports: u64,
}

impl Strain {
    /// Updates the limit. `lost` is the loss rate in the latest report, `reports` the report count,
    /// and `smaller` the number of layer sizes below the largest.
    pub(super) fn judge(&mut self, lost: f64, reports: u64, smaller: usize, now: Instant) -> Borne {
        if std::mem::replace(&mut self.reports, reports) == reports {
            return self.borne;
        }
        // Loss is bursty, so smooth it.
        self.lost += (lost - self.lost) / 4.0;
        // Some players send no NACKs but still show video below severe loss.
        let bad_from = if self.borne.keyframes_only { HOPELESS_LOSS } else { HEAVY_LOSS };
        let bad = self.lost >= bad_from;
        let step = match self.told.replace((bad, now)) {
            Some((was, at)) if was == bad => now.saturating_duration_since(at),
            _ => Duration::ZERO,
        };
        if bad {
            self.bad_for += step;
            // The average lags after a burst, so require current loss too.
            if lost >= HEAVY_LOSS && self.bad_for >= FALLS_AFTER {
                self.fall(smaller, now);
            }
        } else {
            self.bad_for = Duration::ZERO;
            self.good_for += step;
            self.rise();
        }
        self.borne
    }

    fn fall(&mut self, smaller: usize, now: Instant) {
        self.judge_anew();
        if self.borne.keyframes_only {
            return;
        }
        if self.borne.lower < smaller {
            self.borne.lower += 1;
            self.layers.add(now);
        } else if self.lost >= HOPELESS_LOSS {
            self.borne.keyframes_only = true;
            self.pictures.add(now);
        }
    }

    fn rise(&mut self) {
        if self.borne.keyframes_only {
            if self.good_for >= self.pictures.rest(STILL_DOUBLINGS_MAX) {
                self.borne.keyframes_only = false;
                self.judge_anew();
            }
        } else if self.borne.lower > 0 && self.good_for >= self.layers.rest(DOUBLINGS_MAX) {
            self.borne.lower -= 1;
            self.judge_anew();
        }
    }

    /// Measurements at the previous limit say little about the new one.
    fn judge_anew(&mut self) {
        (self.told, self.bad_for, self.good_for) = (None, Duration::ZERO, Duration::ZERO);
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "tests begin at some time")]
mod tests {
    use super::*;

    /// Runs with loss rate `lost` and returns the steps down at each of `seconds`.
    fn after(strain: &mut Strain, now: &mut Instant, lost: f64, seconds: &[u64]) -> Vec<usize> {
        let mut lower = Vec::new();
        for second in 1..=seconds.last().copied().unwrap_or(0) {
            *now += Duration::from_secs(1);
            let judged = strain.judge(lost, strain.reports + 1, 2, *now);
            if seconds.contains(&second) {
                lower.push(judged.lower + usize::from(judged.keyframes_only));
            }
        }
        lower
    }

    #[test]
    fn a_bad_line_gets_smaller_layers_soon_and_larger_ones_late() {
        let (mut strain, mut now) = (Strain::default(), Instant::now());
        assert_eq!(after(&mut strain, &mut now, 0.05, &[60]), [0], "NACKs mend that");
        assert_eq!(after(&mut strain, &mut now, 0.19, &[4, 5, 8, 9, 60]), [0, 1, 1, 2, 2]);
        // Two downgrades double the delay.
        assert_eq!(after(&mut strain, &mut now, 0.0, &[22, 23, 43, 44]), [2, 1, 1, 0]);
        assert_eq!(after(&mut strain, &mut now, 0.2, &[6]), [1]);
        assert_eq!(after(&mut strain, &mut now, 0.0, &[41, 42]), [1, 0], "it waits for longer");
    }

    #[test]
    fn a_line_that_bears_no_layer_gets_keyframes_alone_until_it_does() {
        let (mut strain, mut now) = (Strain::default(), Instant::now());
        let mut second = |lost| {
            now += Duration::from_secs(1);
            strain.judge(lost, strain.reports + 1, 0, now).keyframes_only
        };
        assert!(!(0..60).any(|_| second(0.15)), "some pictures come whole");
        let fell = (0..60).position(|_| second(0.4));
        assert!(fell.is_some_and(|after| after <= 8), "{fell:?}");
        assert!((0..60).all(|_| second(0.4)));
        let rose = (0..60).position(|_| !second(0.15));
        assert!(rose.is_some_and(|after| (10..20).contains(&after)), "{rose:?}");
        // The backoff stays short, however often the upgrade fails.
        for _ in 0..9 {
            assert!((0..20).any(|_| second(0.4)));
            assert!((0..30).any(|_| !second(0.0)));
        }
    }

    #[test]
    fn a_line_that_seems_better_for_a_moment_is_still_bad() {
        let (mut strain, mut now) = (Strain::default(), Instant::now());
        let mut lower = Vec::new();
        for _ in 0..3 {
            for lost in [0.2, 0.2, 0.05] {
                lower.extend(after(&mut strain, &mut now, lost, &[1]));
            }
        }
        assert_eq!(lower, [0, 0, 0, 0, 0, 0, 1, 1, 1]);
    }

    #[test]
    fn a_burst_of_losses_now_and_then_is_borne() {
        let (mut strain, mut now) = (Strain::default(), Instant::now());
        for second in 0..3_600 {
            // An occasional one-second outage.
            let lost = if second % 20 == 0 { 1.0 } else { 0.0 };
            assert_eq!(after(&mut strain, &mut now, lost, &[1]), [0], "second {second}");
        }
    }

    #[test]
    fn bursts_of_losses_keep_nobody_from_the_whole_picture() {
        for (bad, burst, every) in
            [(&[0.3][..], 0.45, 15), (&[0.2, 0.2], 0.45, 60), (&[0.4, 0.4], 1.0, 20)]
        {
            let (mut strain, mut now) = (Strain::default(), Instant::now());
            for &lost in bad {
                after(&mut strain, &mut now, lost, &[20]);
                after(&mut strain, &mut now, 0.0, &[5]);
            }
            assert!(strain.borne != Borne::default(), "it was bad");
            for second in 0..600 {
                let lost = if second % every == 0 { burst } else { 0.0 };
                after(&mut strain, &mut now, lost, &[1]);
            }
            assert_eq!(strain.borne, Borne::default(), "{burst} every {every} s");
        }
    }

    #[test]
    fn a_report_counts_once() {
        let (mut strain, mut now) = (Strain::default(), Instant::now());
        for _ in 0..60 {
            assert_eq!(strain.judge(0.9, 1, 2, now), Borne::default(), "none has come since");
            now += Duration::from_secs(1);
        }
    }
}
