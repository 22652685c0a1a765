//! Generates viewers: when they join, in which region, and for which stream.

use clap::ValueEnum;

use super::rng::{Rng, Weighted};

/// How viewers join over time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Curve {
    /// They join over a minute, watch for ten minutes on average, and are replaced
    #[default]
    Steady,
    /// A third is watching; the others join within ten seconds, all for one stream
    Goal,
    /// All join within five seconds, for one stream without earlier viewers
    Flash,
    /// As `steady`; after 90 seconds a region fails, and its viewers move to the nearest others
    RegionLost,
}

const SECOND_US: u64 = 1_000_000;
/// End of a steady crowd's ramp.
const RAMP_US: u64 = 60 * SECOND_US;
/// Time of the goal, and how long the others then take to join.
const GOAL_US: u64 = 90 * SECOND_US;
const GOAL_WITHIN_US: u64 = 10 * SECOND_US;
/// Start and length of a flash crowd's arrival.
const FLASH_US: u64 = 10 * SECOND_US;
const FLASH_WITHIN_US: u64 = 5 * SECOND_US;
/// Time at which the region fails.
pub(super) const REGION_LOST_US: u64 = 90 * SECOND_US;
/// Share of the viewers that are watching before a goal.
const BEFORE_GOAL: f64 = 1.0 / 3.0;
/// Mean viewing time in microseconds.
const VIEWING_MEAN_US: f64 = 600.0 * 1e6;

/// A viewer that joins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Arrival {
    pub(super) at_us: u64,
    pub(super) stream: usize,
    pub(super) region: usize,
    /// Viewing time; `None` if it stays to the end.
    pub(super) watches_us: Option<u64>,
}

/// Generates viewers.
pub(super) struct Crowd {
    curve: Curve,
    viewers: usize,
    streams: Weighted,
    regions: u64,
    rng: Rng,
}

impl Crowd {
    pub(super) fn new(
        curve: Curve,
        viewers: usize,
        streams: Weighted,
        regions: usize,
        rng: Rng,
    ) -> Self {
        Self { curve, viewers, streams, regions: regions as u64, rng }
    }

    /// All viewers other than replacements.
    pub(super) fn arrivals(&mut self) -> Vec<Arrival> {
        (0..self.viewers).map(|viewer| self.arrival(viewer)).collect()
    }

    fn arrival(&mut self, viewer: usize) -> Arrival {
        let before = (self.viewers as f64 * BEFORE_GOAL) as usize;
        match self.curve {
            Curve::Goal if viewer >= before => {
                let at_us = GOAL_US + self.rng.below(GOAL_WITHIN_US);
                Arrival { at_us, stream: 0, region: self.region(), watches_us: None }
            }
            Curve::Flash => {
                let at_us = FLASH_US + self.rng.below(FLASH_WITHIN_US);
                Arrival { at_us, stream: 0, region: self.region(), watches_us: None }
            }
            Curve::Steady | Curve::Goal | Curve::RegionLost => {
                let at_us = self.rng.below(RAMP_US);
                self.steady_arrival(at_us)
            }
        }
    }

    /// A replacement for a viewer that left.
    pub(super) fn steady_arrival(&mut self, at_us: u64) -> Arrival {
        let stream = self.streams.pick(&mut self.rng);
        let watches_us = Some(self.rng.exponential(VIEWING_MEAN_US) as u64);
        Arrival { at_us, stream, region: self.region(), watches_us }
    }

    fn region(&mut self) -> usize {
        self.rng.below(self.regions) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crowd(curve: Curve) -> Vec<Arrival> {
        Crowd::new(curve, 3_000, Weighted::zipf(10, 1.0), 4, Rng::new(5)).arrivals()
    }

    #[test]
    fn two_thirds_join_one_stream_when_a_goal_is_scored() {
        let goal = crowd(Curve::Goal);
        let late: Vec<_> = goal.iter().filter(|one| one.at_us >= GOAL_US).collect();
        assert_eq!((goal.len(), late.len()), (3_000, 2_000));
        assert!(late.iter().all(|one| one.stream == 0 && one.at_us < GOAL_US + GOAL_WITHIN_US));
    }

    #[test]
    fn a_steady_crowd_joins_over_a_minute_and_a_flash_crowd_at_once() {
        let steady = crowd(Curve::Steady);
        assert!(steady.iter().all(|one| one.at_us < RAMP_US && one.watches_us.is_some()));
        assert!((0..10).all(|stream| steady.iter().any(|one| one.stream == stream)));
        assert!(crowd(Curve::Flash).iter().all(|one| one.stream == 0 && one.at_us >= FLASH_US));
        assert_eq!(crowd(Curve::RegionLost).len(), 3_000);
    }
}
