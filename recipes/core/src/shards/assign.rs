//! The assignment of shards to workers: balanced by weight, with the fewest moves.

use std::cmp::Reverse;

/// Where a shard is before an assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Current {
    /// Index of the worker that the shard is assigned to.
    pub worker: Option<usize>,
    /// Whether that worker already owns the shard, so that moving it would pause work.
    pub is_running: bool,
}

/// Returns the index of each shard's worker, or `None` for all shards if no worker has a weight.
///
/// Each worker gets its proportional share, rounded up or down. No other such assignment moves fewer shards.
pub fn assign(weights: &[u32], shards: &[Current]) -> Vec<Option<usize>> {
    let mut room = quotas(weights, shards);
    let mut assigned = vec![None; shards.len()];
    for is_running in [true, false] {
        for (shard, assigned) in shards.iter().zip(&mut assigned) {
            if let Some(worker) = shard.worker
                && shard.is_running == is_running
                && room[worker] > 0
            {
                room[worker] -= 1;
                *assigned = Some(worker);
            }
        }
    }
    let room = room.into_iter().enumerate();
    let mut vacancies = room.flat_map(|(worker, room)| std::iter::repeat_n(worker, room));
    for assigned in assigned.iter_mut().filter(|assigned| assigned.is_none()) {
        *assigned = vacancies.next();
    }
    assigned
}

/// Returns the number of shards that each worker gets.
fn quotas(weights: &[u32], shards: &[Current]) -> Vec<usize> {
    let total: u64 = weights.iter().copied().map(u64::from).sum();
    if total == 0 {
        return vec![0; weights.len()];
    }
    let mut counts = vec![0; weights.len()];
    for worker in shards.iter().filter_map(|shard| shard.worker) {
        counts[worker] += 1;
    }
    let share = |worker: usize| shards.len() as u64 * u64::from(weights[worker]);
    let workers = 0..weights.len();
    let round_down = |worker| (share(worker) / total) as usize;
    let mut quotas: Vec<_> = workers.clone().map(round_down).collect();
    // Rounding up saves a move for a worker that already has the extra shard.
    let mut fractional: Vec<_> = workers.filter(|it| share(*it) % total > 0).collect();
    fractional.sort_by_key(|&it| Reverse((counts[it] > quotas[it], share(it) % total)));
    let left = shards.len() - quotas.iter().sum::<usize>();
    for worker in fractional.into_iter().take(left) {
        quotas[worker] += 1;
    }
    quotas
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Random weights, of which one is positive, and shards that are anywhere.
    fn cases(
        workers_max: usize,
        shards_max: usize,
    ) -> impl Iterator<Item = (Vec<u32>, Vec<Current>)> {
        (0..2000).map(move |seed| {
            let mut rng = SmallRng::seed_from_u64(seed);
            let (workers, weight_max) = (rng.random_range(1..=workers_max), rng.random_range(1..6));
            let mut weights: Vec<u32> = (0..workers)
                .map(|_| rng.random_range(0..=weight_max))
                .collect();
            weights[0] = weights[0].max(1);
            let shard = |_| Current {
                worker: rng.random_bool(0.8).then(|| rng.random_range(0..workers)),
                is_running: rng.random(),
            };
            let count = seed as usize % (shards_max + 1);
            (weights, (0..count).map(shard).collect())
        })
    }

    fn is_balanced(weights: &[u32], assigned: &[Option<usize>]) -> bool {
        let total: usize = weights.iter().map(|it| *it as usize).sum();
        let is_near = |(worker, weight): (usize, &u32)| {
            let count = assigned.iter().filter(|it| **it == Some(worker)).count();
            (count * total).abs_diff(assigned.len() * *weight as usize) < total
        };
        !assigned.contains(&None) && weights.iter().enumerate().all(is_near)
    }

    fn moves(shards: &[Current], assigned: &[Option<usize>]) -> usize {
        let pairs = shards.iter().zip(assigned);
        pairs.filter(|(shard, to)| shard.worker != **to).count()
    }

    fn running(assigned: Vec<Option<usize>>) -> Vec<Current> {
        let running = |worker| Current {
            worker,
            is_running: true,
        };
        assigned.into_iter().map(running).collect()
    }

    #[test]
    fn every_worker_gets_its_share_within_one_shard() {
        for (weights, shards) in cases(12, 100) {
            assert!(
                is_balanced(&weights, &assign(&weights, &shards)),
                "{weights:?} {shards:?}"
            );
        }
    }

    #[test]
    fn no_balanced_assignment_moves_fewer_shards() {
        for (weights, shards) in cases(3, 6) {
            let workers = weights.len();
            let nth = |n: usize| -> Vec<_> {
                let worker = |shard| Some(n / workers.pow(shard) % workers);
                (0..shards.len() as u32).map(worker).collect()
            };
            let all = (0..workers.pow(shards.len() as u32)).map(nth);
            let fewest = all
                .filter(|it| is_balanced(&weights, it))
                .map(|it| moves(&shards, &it))
                .min();
            assert_eq!(
                Some(moves(&shards, &assign(&weights, &shards))),
                fewest,
                "{weights:?} {shards:?}"
            );
        }
    }

    #[test]
    fn a_balanced_group_stays_as_it_is() {
        for (weights, shards) in cases(12, 100) {
            let shards = running(assign(&weights, &shards));
            assert_eq!(moves(&shards, &assign(&weights, &shards)), 0);
        }
    }

    #[test]
    fn among_equal_workers_a_join_or_departure_moves_only_that_workers_shards() {
        for (workers, count) in
            (1..20).flat_map(|workers| (0..70).map(move |count| (workers, count)))
        {
            let mut weights = vec![1; workers];
            let before = running(assign(&weights, &vec![Current::default(); count]));
            weights.push(1);
            let joined = running(assign(&weights, &before));
            let stays_or_joins = |(a, b): (&Current, &Current)| a == b || b.worker == Some(workers);
            assert!(before.iter().zip(&joined).all(stays_or_joins));
            weights[0] = 0;
            let left = running(assign(&weights, &joined));
            assert!(
                joined
                    .iter()
                    .zip(&left)
                    .all(|(a, b)| a == b || a.worker == Some(0))
            );
        }
    }

    #[test]
    fn a_shard_that_has_not_started_moves_before_one_that_runs() {
        let shards = [false, true].map(|is_running| Current {
            worker: Some(0),
            is_running,
        });
        assert_eq!(assign(&[1, 1], &shards), [Some(1), Some(0)]);
    }

    #[test]
    fn without_a_weight_nothing_is_assigned() {
        assert_eq!(assign(&[0], &running(vec![Some(0)])), [None]);
    }
}
