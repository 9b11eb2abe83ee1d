//! The numbers that tell apart the keys of one session in one wait queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

/// The numbers in use, by directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyNumbers(Arc<Mutex<BTreeMap<Vec<u8>, Pool>>>);

#[derive(Debug, Default)]
struct Pool {
    /// All lower numbers are in use, inherited or in `free`.
    next: u32,
    free: BTreeSet<u32>,
    /// The number of a key that an earlier process has left.
    inherited: Option<u32>,
}

/// The exclusive right to use a number, until it is dropped.
#[derive(Debug)]
pub(crate) struct KeyNumber {
    pub(crate) value: u32,
    directory: Vec<u8>,
    numbers: KeyNumbers,
}

impl KeyNumbers {
    /// Reserves the lowest free number, so that the server has few distinct keys to index.
    pub(crate) fn take(&self, directory: Vec<u8>) -> KeyNumber {
        let mut pools = self.0.lock();
        let pool = pools.entry(directory.clone()).or_default();
        let reused = pool.inherited.take().or_else(|| pool.free.pop_first());
        let value = reused.unwrap_or(pool.next);
        pool.next += u32::from(reused.is_none());
        KeyNumber {
            value,
            directory,
            numbers: self.clone(),
        }
    }

    /// Makes `value` the first number that is taken in `directory`.
    pub(super) fn inherit(&self, directory: Vec<u8>, value: u16) {
        let value = u32::from(value);
        let pool = Pool {
            next: value + 1,
            free: (0..value).collect(),
            inherited: Some(value),
        };
        self.0.lock().insert(directory, pool);
    }
}

impl Drop for KeyNumber {
    fn drop(&mut self) {
        let mut pools = self.numbers.0.lock();
        if let Some(pool) = pools.get_mut(&self.directory) {
            pool.free.insert(self.value);
            if pool.free.len() == pool.next as usize {
                pools.remove(&self.directory);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn each_caller_gets_the_lowest_free_number_and_an_idle_directory_costs_nothing() {
        let (numbers, mut rng) = (KeyNumbers::default(), SmallRng::seed_from_u64(1));
        numbers.inherit(Vec::new(), 3);
        let mut taken = vec![numbers.take(Vec::new())];
        assert_eq!(taken[0].value, 3);
        for _ in 0..1000 {
            let lowest = (0..).find(|value| taken.iter().all(|it| it.value != *value));
            taken.push(numbers.take(Vec::new()));
            assert_eq!(taken.last().map(|it| it.value), lowest);
            taken.retain(|_| rng.random_bool(0.8));
        }
        drop(taken);
        assert!(numbers.0.lock().is_empty());
    }
}
