//! Finds cycles of sessions that last.
//!
//! Unless a client reports nesting, its holder and its waiter may be independent tasks, so such a
//! cycle proves nothing. But independent tasks finish, and their locks change hands. The search
//! therefore sees only the wait queues that have [stalled](Stall).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_recipes_core::wait_queue::status::Status;
use bytes::Bytes;

use crate::Coordinator;
use crate::locks::wait_queue::{Actor, Wait};

/// Minimum age of every hold and every wait in a possible deadlock.
pub(super) const LASTING: Duration = Duration::from_secs(10);

/// A wait queue that has not changed hands for [`LASTING`], with the waiters that are as old.
#[derive(Debug)]
pub(super) struct Stall {
    name: String,
    is_semaphore: bool,
    holders: BTreeSet<i64>,
    /// The fencing token and the key of each session's oldest waiter. Excludes `holders`: a session
    /// that waits behind itself usually runs more tasks than the resource admits.
    waiters: BTreeMap<i64, (i64, Bytes)>,
}

impl Stall {
    /// Returns `None` unless the wait queue has stalled.
    pub(super) fn of(coordinator: &Coordinator, status: &Status) -> Option<Self> {
        let is_old = |revision| coordinator.wait_queues.since(revision) >= LASTING;
        let holders: BTreeSet<_> = status.holders().map(|it| it.pair.lease).collect();
        let mut waiters = BTreeMap::new();
        for pair in status.waiters().map(|it| it.pair) {
            if !holders.contains(&pair.lease) && is_old(pair.create_revision) {
                let waiter = || (pair.create_revision, pair.key.clone());
                waiters.entry(pair.lease).or_insert_with(waiter);
            }
        }
        let first = status.holders().next().filter(|_| !waiters.is_empty())?;
        let is_semaphore = status.limit().is_some();
        let acquired = coordinator.first_since(status, first.pair)?;
        // Some clients rewrite their key when they acquire permits.
        let rewrites = status.holders().filter(|_| is_semaphore);
        let acquired = rewrites.fold(acquired, |at, it| at.max(it.pair.mod_revision));
        is_old(acquired).then(|| Self {
            name: status.name().to_owned(),
            is_semaphore,
            holders,
            waiters,
        })
    }

    /// Converts the wait of a `batonctl` for its nested command. It lasts if the command's does.
    pub(super) fn of_nested_command(wait: &Wait) -> Self {
        Self {
            name: wait.name.clone(),
            is_semaphore: false,
            holders: [wait.behind.session].into(),
            waiters: [(wait.actor.session, (0, wait.key.clone()))].into(),
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }
}

/// Returns cycles that share no session, each starting at its newest waiter.
pub(super) fn find(stalls: &[Stall]) -> Vec<Vec<Wait>> {
    // The nodes are the stalls, which point at their holders, and then the sessions, which point at
    // the stalls that they wait for.
    let all = stalls
        .iter()
        .flat_map(|it| it.holders.iter().chain(it.waiters.keys()));
    let sessions = Vec::from_iter(BTreeSet::from_iter(all.copied()));
    let node = |session: &i64| stalls.len() + sessions.partition_point(|it| it < session);
    let mut edges = vec![Vec::new(); stalls.len() + sessions.len()];
    for (at, stall) in stalls.iter().enumerate() {
        edges[at].extend(stall.holders.iter().map(node));
        for waiter in stall.waiters.keys() {
            edges[node(waiter)].push(at);
        }
    }
    let needs_one = |at| stalls.get(at).is_some_and(|it: &Stall| it.is_semaphore);
    let cycles = disjoint_cycles(&edges, can_proceed(&edges, needs_one));
    let waits = |cycle: Vec<usize>| {
        let session = |at: usize| sessions[cycle[at % cycle.len()] - stalls.len()];
        let wait = |at: usize| {
            let (stall, waiter) = (stalls.get(cycle[at])?, session(at + cycle.len() - 1));
            let (token, key) = stall.waiters.get(&waiter)?.clone();
            let wait = Wait {
                actor: Actor::lease(waiter),
                key,
                name: stall.name.clone(),
                behind: Actor::lease(session(at + 1)),
            };
            Some((token, wait))
        };
        let (tokens, mut waits): (Vec<_>, Vec<_>) = (0..cycle.len()).filter_map(wait).unzip();
        waits.rotate_left((0..tokens.len()).max_by_key(|at| tokens[*at]).unwrap_or(0));
        waits
    };
    cycles.into_iter().map(waits).collect()
}

/// Returns for each node whether it proceeds, which it does after all its successors, or after any
/// of them if it `needs_one`.
fn can_proceed(edges: &[Vec<usize>], needs_one: impl Fn(usize) -> bool) -> Vec<bool> {
    let mut predecessors = vec![Vec::new(); edges.len()];
    let mut needed = Vec::with_capacity(edges.len());
    for (from, successors) in edges.iter().enumerate() {
        needed.push(if needs_one(from) { 1 } else { successors.len() });
        for to in successors {
            predecessors[*to].push(from);
        }
    }
    let mut free: Vec<_> = (0..edges.len()).filter(|at| needed[*at] == 0).collect();
    while let Some(at) = free.pop() {
        for &from in &predecessors[at] {
            free.extend((needed[from] == 1).then_some(from));
            needed[from] = needed[from].saturating_sub(1);
        }
    }
    needed.into_iter().map(|needed| needed == 0).collect()
}

/// Searches depth first, and follows each edge at most once. Ignores the nodes that are `done`.
fn disjoint_cycles(edges: &[Vec<usize>], mut done: Vec<bool>) -> Vec<Vec<usize>> {
    let mut unfollowed: Vec<_> = edges.iter().map(|it| it.iter().copied()).collect();
    let mut depths = vec![None; edges.len()];
    let mut cycles = Vec::new();
    for root in 0..edges.len() {
        let mut path = Vec::from_iter((!done[root]).then_some(root));
        while let Some(&at) = path.last() {
            depths[at] = Some(path.len() - 1);
            let next = unfollowed[at].find(|next| !done[*next]);
            match next.map(|next| (next, depths[next])) {
                Some((next, None)) => path.push(next),
                Some((_, Some(depth))) => {
                    let cycle = path.split_off(depth);
                    cycle.iter().for_each(|at| done[*at] = true);
                    cycles.push(cycle);
                }
                None => {
                    done[at] = true;
                    path.pop();
                }
            }
        }
    }
    cycles
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A lock whose waiters have their sessions as fencing tokens.
    fn lock(holders: &[i64], waiters: &[i64]) -> Stall {
        Stall {
            name: String::new(),
            is_semaphore: false,
            holders: holders.iter().copied().collect(),
            waiters: waiters
                .iter()
                .map(|it| (*it, (*it, Bytes::new())))
                .collect(),
        }
    }

    fn semaphore(holders: &[i64], waiters: &[i64]) -> Stall {
        Stall {
            is_semaphore: true,
            ..lock(holders, waiters)
        }
    }

    fn cycles(stalls: &[Stall]) -> Vec<Vec<i64>> {
        let sessions = |cycle: Vec<Wait>| cycle.iter().map(|it| it.actor.session).collect();
        find(stalls).into_iter().map(sessions).collect()
    }

    #[test]
    fn a_cycle_starts_at_its_newest_waiter_and_omits_the_sessions_that_it_blocks() {
        let stalls = [lock(&[1], &[3, 9]), lock(&[2], &[1]), lock(&[3], &[2])];
        assert_eq!(cycles(&stalls), [[3, 1, 2]]);
    }

    #[test]
    fn one_stuck_reader_blocks_a_writer() {
        assert_eq!(cycles(&[lock(&[1, 2], &[3]), lock(&[3], &[2])]), [[3, 2]]);
    }

    #[test]
    fn a_semaphore_is_stuck_only_if_all_its_holders_are() {
        assert!(find(&[semaphore(&[1, 2], &[3]), lock(&[3], &[2])]).is_empty());
        assert_eq!(
            find(&[semaphore(&[1, 2], &[3]), lock(&[3], &[1, 2])]).len(),
            1
        );
    }

    #[test]
    fn a_cycle_that_waits_for_another_is_found_too() {
        let stalls = [(1, &[2, 3][..]), (2, &[1]), (3, &[4]), (4, &[3])];
        let stalls = stalls.map(|(holder, waiters)| lock(&[holder], waiters));
        assert_eq!(cycles(&stalls), [[2, 1], [4, 3]]);
    }

    #[test]
    fn a_long_chain_is_a_cycle_only_once_it_is_closed() {
        let mut stalls: Vec<_> = (1..20_000).map(|it| lock(&[it], &[it + 1])).collect();
        assert!(find(&stalls).is_empty());
        stalls.push(lock(&[20_000], &[1]));
        assert_eq!(find(&stalls)[0].len(), 20_000);
    }
}
