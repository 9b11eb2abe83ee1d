//! A small replacement for the `base2histogram` crate, which openraft uses for internal statistics.
//!
//! Upstream 0.2.3 builds 20 MB of lookup tables, for every precision, when the first histogram is created. That is half the
//! memory of an idle member. openraft uses only the coarsest precisions, and Baton never reads the statistics. The workspace
//! manifest patches this crate in.

use std::fmt;
use std::marker::PhantomData;

/// How often there were values of each length in bits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    counts: [u64; 65],
    unit: PhantomData<T>,
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self {
            counts: [0; 65],
            unit: PhantomData,
        }
    }
}

impl<T> Histogram<T> {
    /// Without any value.
    pub fn new() -> Self {
        Self::default()
    }

    /// Counts a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts a value so many times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        self.counts[(u64::BITS - value.leading_zeros()) as usize] += count;
    }

    /// How many values there were.
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The least power of two above so many thousandths of all values, less one. 0 without any.
    fn above(&self, permille: u64) -> u64 {
        let wanted = (self.total() * permille).div_ceil(1000);
        let mut below = 0;
        let bits = self.counts.iter().position(|count| {
            below += count;
            below >= wanted && below > 0
        });
        bits.map_or(0, |bits| {
            u64::MAX.checked_shr(64 - bits as u32).unwrap_or(0)
        })
    }

    /// Where most values lie.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total(),
            p0_1: self.above(1),
            p1: self.above(10),
            p5: self.above(50),
            p10: self.above(100),
            p50: self.above(500),
            p90: self.above(900),
            p99: self.above(990),
            p99_9: self.above(999),
        }
    }
}

/// Where most values of a histogram lie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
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

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            samples,
            p50,
            p90,
            p99,
            ..
        } = self;
        write!(
            f,
            "[samples: {samples}, P50: {p50}, P90: {p90}, P99: {p99}]"
        )
    }
}

/// Several histograms as text.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart(Vec<(String, PercentileStats)>);

impl AsciiChart {
    /// Without any histogram.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds one.
    #[must_use]
    #[allow(clippy::should_implement_trait, reason = "openraft calls it so")]
    pub fn add<T>(mut self, name: impl Into<String>, histogram: Histogram<T>) -> Self {
        self.0.push((name.into(), histogram.percentile_stats()));
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.0.iter();
        lines.try_for_each(|(name, stats)| writeln!(f, "{name}: {stats}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_not_below_the_values_that_they_stand_for() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p99, 0);
        (1..=1000).for_each(|value| histogram.record(value));
        let stats = histogram.percentile_stats();
        assert_eq!((stats.samples, stats.p50, stats.p99), (1000, 511, 1023));
        histogram.record(u64::MAX);
        assert_eq!(histogram.above(1000), u64::MAX);
    }
}
