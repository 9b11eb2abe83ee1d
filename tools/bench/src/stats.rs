//! How long things took.

use std::time::Duration;

/// Binary digits of a latency in microseconds that are kept.
const DIGITS: u32 = 8;
const BUCKETS: usize = bucket(u32::MAX) + 1;

/// How often something took how long, to within half a percent. Takes the same memory however much happens.
pub struct Latencies {
    buckets: Vec<u64>,
    count: usize,
    longest: u32,
}

impl Default for Latencies {
    fn default() -> Self {
        Self {
            buckets: vec![0; BUCKETS],
            count: 0,
            longest: 0,
        }
    }
}

/// Up to 255 µs have a bucket each. Twice as long, half as many do, and so on.
const fn bucket(micros: u32) -> usize {
    let dropped = (u32::BITS - micros.leading_zeros()).saturating_sub(DIGITS);
    ((dropped << (DIGITS - 1)) + (micros >> dropped)) as usize
}

/// The middle of what a bucket is for.
fn micros_of(bucket: usize) -> f64 {
    let dropped = (bucket >> (DIGITS - 1)).saturating_sub(1);
    let least = (bucket - (dropped << (DIGITS - 1))) << dropped;
    least as f64 + ((1_u64 << dropped) - 1) as f64 / 2.0
}

impl Latencies {
    pub fn of(durations: impl IntoIterator<Item = Duration>) -> Self {
        let mut all = Self::default();
        for duration in durations {
            all.add(duration);
        }
        all
    }

    pub fn add(&mut self, duration: Duration) {
        let micros = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX);
        self.buckets[bucket(micros)] += 1;
        self.count += 1;
        self.longest = self.longest.max(micros);
    }

    pub fn add_all(&mut self, others: &Self) {
        for (count, more) in self.buckets.iter_mut().zip(&others.buckets) {
            *count += more;
        }
        self.count += others.count;
        self.longest = self.longest.max(others.longest);
    }

    pub fn count(&self) -> usize {
        self.count
    }

    /// 0 if there are none.
    pub fn percentile_micros(&self, percent: f64) -> f64 {
        let last = self.count.saturating_sub(1);
        let index = (last as f64 * percent / 100.0) as usize;
        if index == last {
            return self.longest.into();
        }
        let mut before = 0;
        let holds_it = |count: &u64| {
            before += *count;
            before > index as u64
        };
        self.buckets
            .iter()
            .position(holds_it)
            .map_or(0.0, micros_of)
    }
}

/// The middle one, or the mean of the middle two; 0 if there are none.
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
    fn the_median_of_an_even_number_is_between_the_middle_two() {
        assert_eq!(median([4.0, 1.0, 2.0, 9.0]), 3.0);
    }

    #[test]
    fn the_median_of_an_odd_number_is_the_middle_one() {
        assert_eq!(median([4.0, 1.0, 2.0]), 2.0);
    }

    #[test]
    fn a_percentile_is_off_by_less_than_one_percent() {
        for micros in (0..32).map(|power| 3_u32 << power >> 1) {
            let two = [micros.into(), u32::MAX.into()].map(Duration::from_micros);
            let found = Latencies::of(two).percentile_micros(50.0);
            let off = (found - f64::from(micros)).abs();
            assert!(off <= f64::from(micros) / 100.0, "{found} for {micros}");
        }
    }

    #[test]
    fn the_longest_latency_is_exact() {
        let some = [5, 123_457].map(Duration::from_micros);
        assert_eq!(Latencies::of(some).percentile_micros(100.0), 123_457.0);
    }

    #[test]
    fn latencies_of_two_stretches_add_up_to_those_of_both() {
        let mut all = Latencies::of([1, 2].map(Duration::from_micros));
        all.add_all(&Latencies::of([3].map(Duration::from_micros)));
        assert_eq!(
            [0.0, 50.0, 100.0].map(|p| all.percentile_micros(p)),
            [1.0, 2.0, 3.0]
        );
    }
}
