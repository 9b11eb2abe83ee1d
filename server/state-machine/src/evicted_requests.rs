//! Remembers that requests were applied after their responses have been evicted, so that a late retry fails instead of taking
//! effect again. A request takes about 25 bytes of memory here.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::EvictedRequests;

use crate::{RowChange, rows};

/// Number of requests that are remembered regardless of their age.
const COUNT_MIN: usize = 500_000;
/// Time for which a request is remembered regardless of the load, in milliseconds.
const AGE_MIN_MS: u64 = 60_000;
/// Maximum number of batches that one entry forgets, which bounds its cost after a burst.
const FORGET_MAX: usize = 4;

/// The fingerprints of requests whose responses were evicted.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Evicted {
    /// Numbered in the order of eviction. No fingerprint is in two batches.
    batches: BTreeMap<u64, EvictedRequests>,
    fingerprints: BTreeSet<u64>,
}

impl Evicted {
    pub fn contains(&self, fingerprint: u64) -> bool {
        self.fingerprints.contains(&fingerprint)
    }

    /// Adds a batch, and forgets the oldest ones that are beyond both limits.
    pub fn add(&mut self, mut batch: EvictedRequests, rows: &mut Vec<RowChange>) {
        batch
            .fingerprints
            .retain(|it| self.fingerprints.insert(*it));
        batch.fingerprints.shrink_to_fit();
        let now = batch.time;
        let number = self
            .batches
            .last_key_value()
            .map_or(0, |(last, _)| last + 1);
        rows.push(rows::evicted(number, Some(&batch)));
        self.batches.insert(number, batch);
        for _ in 0..FORGET_MAX {
            let Some(oldest) = self.batches.first_entry() else {
                return;
            };
            let remaining = self
                .fingerprints
                .len()
                .saturating_sub(oldest.get().fingerprints.len());
            // The difference is absolute, or the table would grow without bound after the cluster time was set back.
            if remaining < COUNT_MIN || oldest.get().time.abs_diff(now) < AGE_MIN_MS {
                return;
            }
            rows.push(rows::evicted(*oldest.key(), None));
            for fingerprint in oldest.remove().fingerprints {
                self.fingerprints.remove(&fingerprint);
            }
        }
    }

    pub fn restore(&mut self, number: u64, batch: EvictedRequests) {
        self.fingerprints.extend(&batch.fingerprints);
        self.batches.insert(number, batch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a request that was evicted at time 0 is remembered after `others` more were evicted at `time`.
    fn is_remembered(others: usize, time: u64) -> bool {
        let mut evicted = Evicted::default();
        for (time, fingerprints) in [(0, vec![0]), (time, (1..=others as u64).collect())] {
            evicted.add(EvictedRequests { time, fingerprints }, &mut Vec::new());
        }
        evicted.contains(0)
    }

    #[test]
    fn a_request_is_forgotten_only_beyond_both_the_count_and_the_age() {
        assert!(is_remembered(COUNT_MIN, AGE_MIN_MS - 1));
        assert!(is_remembered(1, AGE_MIN_MS));
        assert!(!is_remembered(COUNT_MIN, AGE_MIN_MS));
    }
}
