//! Sums of amounts by revision, in which both an update and a prefix sum take logarithmic time.

use std::collections::BTreeMap;

/// Number of bits of a revision that one level of buckets resolves.
const BITS: u32 = 6;
const LEVELS: u32 = i64::BITS.div_ceil(BITS);

/// The sum of each bucket, by level and number. A bucket of level 0 is one revision, and any other
/// combines `2^BITS` buckets of the level below. No sum is 0, so the history leaves no trace.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Sums(BTreeMap<(u32, i64), i64>);

impl Sums {
    /// Adds `amount`, which may be negative, at `revision`.
    pub fn add(&mut self, revision: i64, amount: i64) {
        if amount == 0 {
            return;
        }
        for bucket in buckets(revision) {
            let sum = self.0.entry(bucket).or_default();
            *sum += amount;
            if *sum == 0 {
                self.0.remove(&bucket);
            }
        }
    }

    /// Returns the sum of the amounts before `revision`.
    pub fn before(&self, revision: i64) -> i64 {
        self.terms(revision).sum()
    }

    /// Returns the sums of the buckets that together cover the revisions before `revision`.
    fn terms(&self, revision: i64) -> impl Iterator<Item = i64> {
        let older_siblings = move |(level, number): (u32, i64)| {
            let first = (number >> BITS) << BITS;
            self.0.range((level, first)..(level, number))
        };
        let buckets = buckets(revision.max(0)).flat_map(older_siblings);
        buckets.map(|(_, sum)| *sum)
    }
}

/// Returns the bucket of each level that contains `revision`.
fn buckets(revision: i64) -> impl Iterator<Item = (u32, i64)> {
    (0..LEVELS).map(move |level| (level, revision >> (level * BITS)))
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn a_sum_matches_a_scan() {
        let mut rng = StdRng::seed_from_u64(1);
        let (mut sums, mut added) = (Sums::default(), Vec::new());
        for _ in 0..500 {
            let revision = rng.random_range(0..i64::MAX) >> rng.random_range(0..63_u32);
            let amount = rng.random_range(-3..4_i64);
            sums.add(revision, amount);
            added.push((revision, amount));
        }
        let near = added.iter().flat_map(|(at, _)| [at - 1, *at, at + 1]);
        for revision in near.chain([i64::MIN, i64::MAX]) {
            let older = added.iter().filter(|(at, _)| *at < revision);
            assert_eq!(sums.before(revision), older.map(|it| it.1).sum::<i64>());
        }
        for (revision, amount) in added {
            sums.add(revision, -amount);
        }
        assert_eq!(sums, Sums::default());
    }

    #[test]
    fn a_sum_of_many_amounts_has_few_terms() {
        let mut sums = Sums::default();
        for revision in 1..=20_000 {
            sums.add(revision, 1);
        }
        assert!(sums.terms(20_000).count() < 3 << BITS);
    }
}
