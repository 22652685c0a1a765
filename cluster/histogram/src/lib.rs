//! What openraft uses of the crate `base2histogram`, with one bucket for each power of two.
//!
//! That crate fills 25 MiB of tables at its first use, which is half of an idle node's memory. The
//! statistics that openraft keeps in it are only for its feature `runtime-stats`, which is off.

use std::fmt;
use std::marker::PhantomData;

/// Counts of values by their number of bits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Histogram<T = ()>([u64; 65], PhantomData<T>);

/// A histogram's count, and its percentiles rounded up to the end of their buckets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each is named after its percentile")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self([0; 65], PhantomData)
    }
}

impl<T> Histogram<T> {
    /// An empty one.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Counts a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts a value so many times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        let bucket = &mut self.0[(u64::BITS - value.leading_zeros()) as usize];
        *bucket = bucket.saturating_add(count);
    }

    /// See [`PercentileStats`].
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        let samples = self.0.iter().copied().fold(0, u64::saturating_add);
        let [p0_1, p1, p5, p10, p50, p90, p99, p99_9] =
            [1, 10, 50, 100, 500, 900, 990, 999].map(|per_mille| {
                let mut left = samples.saturating_mul(per_mille).div_ceil(1_000);
                let bits = self.0.iter().position(|count| {
                    left = left.saturating_sub(*count);
                    left == 0
                });
                ((1_u128 << bits.unwrap_or(64)) - 1) as u64
            });
        PercentileStats { samples, p0_1, p1, p5, p10, p50, p90, p99, p99_9 }
    }
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} samples, median {}, p99 {}", self.samples, self.p50, self.p99)
    }
}

/// Histograms as text, a line for each.
#[derive(Default, Debug)]
pub struct AsciiChart(String);

impl AsciiChart {
    /// An empty one.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a line.
    #[must_use]
    pub fn add(self, name: &str, histogram: Histogram) -> Self {
        Self(format!("{}{name}: {}\n", self.0, histogram.percentile_stats()))
    }

    /// The text.
    #[must_use]
    pub fn detailed(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_the_end_of_its_bucket() {
        let mut histogram = Histogram::new();
        [(0, 5), (5, 90), (u64::MAX, 5)]
            .into_iter()
            .for_each(|(value, count)| histogram.record_n(value, count));
        let chart = AsciiChart::new().add("batch", histogram);
        assert_eq!(chart.detailed(), format!("batch: 100 samples, median 7, p99 {}\n", u64::MAX));
    }
}
