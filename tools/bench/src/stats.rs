//! Latency histograms and medians.

use std::time::Duration;

use hdrhistogram::Histogram;

/// A fixed-size histogram of latencies in microseconds, with three significant digits.
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self(Histogram::new_with_max(u32::MAX.into(), 3).expect("the bounds are valid"))
    }
}

impl Latencies {
    /// Records a latency, capped at about 71 minutes.
    pub fn record(&mut self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.0.saturating_record(micros);
    }

    pub fn merge(&mut self, other: &Self) {
        self.0.add(&other.0).expect("the bounds are equal");
    }

    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// Returns 0 if the histogram is empty.
    pub fn percentile_micros(&self, percent: f64) -> f64 {
        self.0.value_at_percentile(percent) as f64
    }
}

/// Returns the median, or 0 if there are no values.
pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut all: Vec<f64> = values.into_iter().collect();
    all.sort_by(f64::total_cmp);
    let middle = all.len() / 2;
    match all.len() {
        0 => 0.0,
        count if count.is_multiple_of(2) => f64::midpoint(all[middle - 1], all[middle]),
        _ => all[middle],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_of_even_count_averages_the_middle_two() {
        assert_eq!(median([4.0, 1.0, 2.0, 9.0]), 3.0);
    }

    #[test]
    fn median_of_odd_count_is_the_middle_value() {
        assert_eq!(median([4.0, 1.0, 2.0]), 2.0);
    }
}
