//! Grades the quality of links between nodes, for planning.
//!
//! A tree that followed every measurement would never be stable. So a node reports only a [`Grade`]
//! of its link to a region, and a [`Gauge`] changes that only when measurements are clearly beyond
//! the next bound for a while. All nodes plan with the reported [`Links`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The quality of a node's link to a region: 0 is the best, and each further grade halves the
/// node's weight for streams from there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Grade(u8);

impl Grade {
    /// The worst grade.
    pub const WORST: Self = Self(4);

    /// The grade with this number; numbers above [`Grade::WORST`] count as the worst.
    #[must_use]
    pub fn new(number: u8) -> Self {
        Self(number).min(Self::WORST)
    }

    /// Its number.
    #[must_use]
    pub fn number(self) -> u8 {
        self.0
    }
}

/// Lower bounds of the grades 1, 2, … in microseconds of burden (see [`Measured::burden`]): links
/// within a city, a country, a continent, across an ocean.
const BOUNDS_MICROS: [u64; Grade::WORST.0 as usize] = [25_000, 75_000, 150_000, 300_000];

/// How far beyond a bound the burden must be for the grade to change, in eighths of the bound.
const MARGIN_EIGHTHS: u64 = 2;

/// How long it must stay there: shorter changes are ignored.
const SETTLED_AFTER: Duration = Duration::from_secs(10);

/// The cost of a thousandth of loss, in microseconds of round trip: at 1 %, group streams lose
/// about as much time as on a link with 50 ms more.
const MICROS_PER_THOUSANDTH_LOST: u64 = 5_000;

/// Measurements of a node's link to another region.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Measured {
    /// The shortest recent round trip.
    pub round_trip: Duration,
    /// Recent packet loss, in thousandths.
    pub lost_thousandths: u32,
}

impl Measured {
    /// Round trip and loss combined into one number, in microseconds.
    #[must_use]
    pub fn burden(self) -> u64 {
        let lost = u64::from(self.lost_thousandths.min(1_000)) * MICROS_PER_THOUSANDTH_LOST;
        u64::try_from(self.round_trip.as_micros()).unwrap_or(u64::MAX).saturating_add(lost)
    }
}

/// Turns measurements of a node's link to a region into a grade.
#[derive(Clone, Debug, Default)]
pub struct Gauge {
    grade: Option<Grade>,
    /// The grade that recent measurements suggest, and since when.
    other: Option<(Grade, Duration)>,
}

impl From<Grade> for Gauge {
    /// A gauge that continues from a known grade.
    fn from(grade: Grade) -> Self {
        Self { grade: Some(grade), other: None }
    }
}

impl Gauge {
    /// The present grade; none before the first measurement.
    #[must_use]
    pub fn grade(&self) -> Option<Grade> {
        self.grade
    }

    /// Takes a measurement made at `now`, counted from any fixed moment. Returns the new grade if
    /// it changes.
    pub fn take(&mut self, measured: Measured, now: Duration) -> Option<Grade> {
        let burden = measured.burden();
        let Some(grade) = self.grade else {
            self.grade = Some(grade_for(burden));
            return self.grade;
        };
        let wanted = past_margin(burden, grade);
        if wanted == grade {
            self.other = None;
            return None;
        }
        // Measurements may suggest different grades meanwhile, as long as all are better or all are
        // worse.
        let same_side = |other: Grade| (other > grade) == (wanted > grade);
        let since = match self.other {
            Some((other, since)) if same_side(other) => since,
            _ => now,
        };
        self.other = Some((wanted, since));
        if now.saturating_sub(since) < SETTLED_AFTER {
            return None;
        }
        (self.grade, self.other) = (Some(wanted), None);
        self.grade
    }
}

fn grade_for(burden: u64) -> Grade {
    let passed = BOUNDS_MICROS.iter().filter(|bound| burden >= **bound).count();
    Grade::new(u8::try_from(passed).unwrap_or(u8::MAX))
}

/// The grade for a burden, which must exceed a bound by the margin to change it.
fn past_margin(burden: u64, grade: Grade) -> Grade {
    let up = grade_for(burden.saturating_mul(8) / (8 + MARGIN_EIGHTHS));
    let down = grade_for(burden.saturating_mul(8) / (8 - MARGIN_EIGHTHS));
    if up > grade {
        up
    } else if down < grade {
        down
    } else {
        grade
    }
}

/// The grades of links from nodes to regions, as all nodes know them. Only nodes that receive
/// streams from a region measure their link there; the others of their region count as the best of
/// those: a high latency of the whole region is no reason to choose another node in it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Links {
    grades: BTreeMap<(u64, String), Grade>,
}

impl Links {
    /// Sets the grade of the link from a node to a region.
    pub fn set(&mut self, node: u64, region: &str, grade: Grade) {
        self.grades.insert((node, region.to_owned()), grade);
    }

    /// The grade of a link, if it was reported.
    #[must_use]
    pub fn grade(&self, node: u64, region: &str) -> Option<Grade> {
        self.grades.get(&(node, region.to_owned())).copied()
    }

    /// All reported grades: node, region, grade.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &str, Grade)> {
        self.grades.iter().map(|((node, region), grade)| (*node, region.as_str(), *grade))
    }

    /// The weights of a region's nodes for streams from another region, given their ids and own
    /// weights; none if their links make no difference.
    pub(super) fn weigh(&self, nodes: &[(u64, u32)], region: &str) -> Option<Vec<u64>> {
        let reported: Vec<_> = nodes.iter().map(|(node, _)| self.grade(*node, region)).collect();
        let best = reported.iter().flatten().min().copied()?;
        if reported.iter().flatten().all(|grade| *grade == best) {
            return None;
        }
        let weigh = |((_, weight), grade): (&(u64, u32), &Option<Grade>)| {
            let worse = grade.map_or(0, |grade| grade.0 - best.0);
            scaled_weight(*weight) >> worse
        };
        Some(nodes.iter().zip(&reported).map(weigh).collect())
    }

    /// The regions to which any of `nodes` has a graded link.
    pub(super) fn regions_of(&self, nodes: impl Iterator<Item = u64>) -> BTreeSet<String> {
        if self.grades.is_empty() {
            return BTreeSet::new();
        }
        let nodes: BTreeSet<u64> = nodes.collect();
        let reported = self.grades.keys().filter(|(node, _)| nodes.contains(node));
        reported.map(|(_, region)| region.clone()).collect()
    }
}

/// A node's weight, shifted up so that a small one does not vanish with a bad link.
pub(super) fn scaled_weight(weight: u32) -> u64 {
    u64::from(weight.max(1)) << Grade::WORST.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(round_trip: u64) -> Measured {
        Measured { round_trip: Duration::from_millis(round_trip), lost_thousandths: 0 }
    }

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_grade_changes_only_beyond_a_margin_and_after_a_while() {
        let mut gauge = Gauge::default();
        assert_eq!(gauge.take(ms(70), at(0)), Some(Grade(1)));
        // Beyond the bound of 75 ms, but by less than a quarter.
        for second in 1..60 {
            assert_eq!(gauge.take(ms(90), at(second)), None);
        }
        // Beyond the margin, but not all the time.
        for second in 60..120 {
            let measured = if second % 9 == 0 { ms(80) } else { ms(100) };
            assert_eq!(gauge.take(measured, at(second)), None, "{second}");
        }
        assert_eq!(gauge.take(ms(80), at(120)), None);
        assert_eq!(gauge.take(ms(100), at(121)), None);
        assert_eq!(gauge.take(ms(400), at(130)), None);
        assert_eq!(gauge.take(ms(100), at(131)), Some(Grade(2)));
        // Back below 75 ms by a quarter.
        assert_eq!(gauge.take(ms(60), at(132)), None);
        assert_eq!(gauge.take(ms(60), at(151)), None);
        assert_eq!(gauge.take(ms(50), at(152)), None);
        assert_eq!(gauge.take(ms(50), at(162)), Some(Grade(1)));
    }

    #[test]
    fn loss_counts_like_a_longer_round_trip() {
        let lossy = Measured { lost_thousandths: 10, ..ms(40) };
        assert_eq!(lossy.burden(), ms(90).burden());
        assert_eq!(grade_for(u64::MAX), Grade::WORST);
        assert_eq!(grade_for(0), Grade::default());
    }

    #[test]
    fn a_node_with_a_worse_link_to_a_region_weighs_less_for_streams_from_there() {
        let mut links = Links::default();
        let nodes = [(1, 100), (2, 100), (3, 0)];
        links.set(1, "us", Grade::new(3));
        assert_eq!(links.weigh(&nodes, "us"), None, "no better link is known");
        links.set(2, "us", Grade::new(1));
        let weights = links.weigh(&nodes, "us").unwrap();
        assert_eq!(weights[0] * 4, weights[1]);
        assert!(weights[2] > 0 && weights[2] < weights[0]);
        assert_eq!(links.weigh(&nodes, "eu"), None);
        links.set(1, "us", Grade::new(1));
        assert_eq!(links.weigh(&nodes, "us"), None, "all are alike");
        assert_eq!(links.regions_of([1].into_iter()).len(), 1);
        assert!(links.regions_of([3].into_iter()).is_empty());
    }
}
