//! The choice of a substitute for a shard that avoids its assigned worker.

use std::collections::BTreeSet;

/// A worker that can take further shards.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Candidate {
    pub(super) weight: u32,
    /// Number of shards that the worker is meant to own.
    pub(super) shards: u64,
    /// Number of shards that the worker owns.
    pub(super) running: u64,
    /// Number of shards on which the worker has failed.
    pub(super) failures: u64,
}

impl Candidate {
    /// The lowest rank is the best. A worker that fails most shards has little load, but would fail the next shard too.
    fn rank(&self) -> (bool, u64) {
        let load = ((self.shards + 1) << 32) / u64::from(self.weight);
        (self.failures > self.running, load)
    }
}

/// The workers that have a weight, ordered by rank.
pub(super) struct Substitutes {
    candidates: Vec<Candidate>,
    ranking: BTreeSet<((bool, u64), usize)>,
}

impl Substitutes {
    pub(super) fn new(candidates: Vec<Candidate>) -> Self {
        let present = candidates.iter().zip(0..).filter(|(it, _)| it.weight > 0);
        let ranking = present.map(|(it, at)| (it.rank(), at)).collect();
        Self {
            candidates,
            ranking,
        }
    }

    /// Gives a shard to the best worker that `accepts` it, and returns that worker's index.
    pub(super) fn take(&mut self, accepts: impl Fn(usize) -> bool) -> Option<usize> {
        let (rank, at) = *self.ranking.iter().find(|(_, at)| accepts(*at))?;
        self.ranking.remove(&(rank, at));
        self.candidates[at].shards += 1;
        self.ranking.insert((self.candidates[at].rank(), at));
        Some(at)
    }
}
