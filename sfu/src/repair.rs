//! Decides how much repair a viewer gets, from the loss that it reports: redundant audio, and the
//! budget for retransmitted video. A clean link gets none.

use std::time::{Duration, Instant};

/// Older reports fade out over this time.
const MEMORY: Duration = Duration::from_secs(2);
/// Audio is repeated until the share of packets that loses every copy is below this.
const RESIDUAL_LOSS: f32 = 0.004;
/// Maximum extra copies of an audio packet.
const COPIES_MAX: usize = 4;
/// The last copy follows this many packets later at most: RED's offsets end at 341 ms.
pub(crate) const DISTANCE_MAX: u8 = 16;
/// Redundancy stays for this long after it was last needed: loss comes in spells.
const HOLD: Duration = Duration::from_secs(10);
/// The retransmission budget as a multiple of the loss. Retransmissions are lost too, and some
/// arrive twice.
const BUDGET_PER_LOSS: f32 = 3.0;

/// What one report says about a viewer's link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LossSample {
    pub(crate) packets: u32,
    pub(crate) lost: u32,
    /// The most audio packets that were lost in a row.
    pub(crate) audio_burst: u8,
    /// The loss so far came from sending too much.
    pub(crate) is_congestion: bool,
}

/// Which earlier audio packets are repeated with each new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Redundancy {
    /// How many packets back, the most useful first; 0 is unused.
    pub(crate) distances: [u8; COPIES_MAX],
    /// Maximum bytes of the new packet and the repeated ones together.
    pub(crate) bytes_max: usize,
}

impl Redundancy {
    pub(crate) fn is_off(&self) -> bool {
        self.distances == [0; COPIES_MAX]
    }
}

/// The highest value of the last [`HOLD`].
#[derive(Debug, Default)]
struct Peak(Option<(u8, Instant)>);

impl Peak {
    fn update(&mut self, value: u8, now: Instant) {
        if self.0.is_none_or(|(peak, at)| value >= peak || now > at + HOLD) {
            self.0 = Some((value, now));
        }
    }

    fn value(&self) -> u8 {
        self.0.map_or(0, |(peak, _)| peak)
    }
}

/// A viewer's recent loss.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    packets: f32,
    lost: f32,
    reported_at: Option<Instant>,
    copies: Peak,
    audio_burst: Peak,
}

impl Repair {
    /// Takes a report. Returns false if the repair cannot have changed: the link has lost nothing.
    pub(crate) fn observe(&mut self, sample: LossSample, now: Instant) -> bool {
        if sample.is_congestion {
            *self = Self::default();
            return true;
        }
        let since =
            self.reported_at.replace(now).map_or(MEMORY, |at| now.saturating_duration_since(at));
        let kept = (1.0 - since.div_duration_f32(MEMORY)).max(0.0);
        self.packets = self.packets * kept + sample.packets as f32;
        self.lost = self.lost * kept + sample.lost as f32;
        if self.lost == 0.0 && self.copies.value() == 0 {
            return false;
        }
        let loss = self.loss();
        let is_enough = |copies: &u8| loss.powi(i32::from(*copies) + 1) <= RESIDUAL_LOSS;
        let copies = (0..COPIES_MAX as u8).find(is_enough).unwrap_or(COPIES_MAX as u8);
        self.copies.update(copies, now);
        self.audio_burst.update(sample.audio_burst.min(DISTANCE_MAX), now);
        true
    }

    /// The share of packets that were lost recently.
    pub(crate) fn loss(&self) -> f32 {
        self.lost / self.packets.max(1.0)
    }

    /// The share of the video's bytes that may be retransmitted.
    pub(crate) fn video_budget(&self) -> f32 {
        (self.loss() * BUDGET_PER_LOSS).min(1.0)
    }

    /// The first copy follows at once, for players with little buffer. The last follows after the
    /// longest burst, and the others lie between.
    pub(crate) fn redundancy(&self, bytes_max: usize) -> Redundancy {
        let (copies, burst) = (self.copies.value(), self.audio_burst.value());
        let copies = if copies > 0 && burst > 1 { copies.max(2) } else { copies };
        let last = burst.max(copies);
        let between = (2..copies).map(|step| 1 + (last - 1) * (step - 1) / (copies - 1));
        let wanted = [1, last].into_iter().chain(between).take(copies.into());
        let mut distances = [0; COPIES_MAX];
        distances.iter_mut().zip(wanted).for_each(|(slot, distance)| *slot = distance);
        Redundancy { distances, bytes_max }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Reports {
        repair: Repair,
        now: Instant,
    }

    impl Reports {
        fn new() -> Self {
            #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
            Self { repair: Repair::default(), now: Instant::now() }
        }

        /// The distances after `seconds` of ten reports each.
        fn run(&mut self, seconds: u32, lost_percent: u32, audio_burst: u8) -> [u8; COPIES_MAX] {
            for _ in 0..seconds * 10 {
                self.now += Duration::from_millis(100);
                let sample = LossSample {
                    packets: 100,
                    lost: lost_percent,
                    audio_burst,
                    is_congestion: false,
                };
                self.repair.observe(sample, self.now);
            }
            self.repair.redundancy(0).distances
        }
    }

    #[test]
    fn redundancy_grows_with_the_loss_and_reaches_across_bursts() {
        for (percent, burst, distances) in [
            (0, 0, [0, 0, 0, 0]),
            (2, 1, [1, 0, 0, 0]),
            (10, 1, [1, 2, 0, 0]),
            (20, 2, [1, 3, 2, 0]),
            (2, 5, [1, 5, 0, 0]),
            (20, 9, [1, 9, 5, 0]),
            (90, 200, [1, 16, 6, 11]),
        ] {
            assert_eq!(Reports::new().run(5, percent, burst), distances, "{percent} %");
        }
    }

    #[test]
    fn repair_outlasts_a_pause_in_the_loss_and_then_ends() {
        let mut reports = Reports::new();
        reports.run(5, 20, 1);
        assert!((0.55..0.65).contains(&reports.repair.video_budget()));
        assert_eq!(reports.run(5, 0, 0), [1, 3, 2, 0]);
        assert_eq!(reports.run(20, 0, 0), [0; COPIES_MAX]);
        assert!(reports.repair.video_budget() < 0.001);
    }

    #[test]
    fn loss_from_congestion_gets_no_redundancy() {
        let mut reports = Reports::new();
        reports.run(1, 60, 4);
        let congestion = LossSample { is_congestion: true, ..LossSample::default() };
        reports.repair.observe(congestion, reports.now);
        assert_eq!(reports.run(1, 0, 0), [0; COPIES_MAX]);
    }
}
