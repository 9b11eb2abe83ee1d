//! Finds cycles of sessions that last.
//!
//! Unless a client reports nesting, its holder and its waiter may be independent tasks, so such a
//! cycle proves nothing. But independent tasks finish, and their locks change hands. The search
//! therefore sees only the wait queues that have [stalled](Stall).
//!
//! A lock also stalls while its holder works its way through other wait queues. So a cycle must
//! last longer if one of its sessions is *busy*: it has just acquired, or has a wait that can end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_recipes_core::wait_queue::status::Status;
use bytes::Bytes;

use crate::Coordinator;
use crate::locks::wait_queue::{Actor, Wait};

/// Minimum age of every hold and every wait in a possible deadlock.
pub const LASTING: Duration = Duration::from_secs(10);
/// The same with a busy session. By then, each of the locks would be reported as a long hold.
pub const LASTING_IF_BUSY: Duration = Duration::from_secs(60);

/// A wait queue that has waiters, and has not changed hands for [`LASTING`].
#[derive(Debug)]
pub struct Stall {
    /// Name of the wait queue.
    pub name: String,
    /// Whether a release by any one holder can admit a waiter.
    pub is_semaphore: bool,
    /// The sessions of the holders.
    pub holders: BTreeSet<i64>,
    /// The oldest waiter of each session. Excludes `holders`: a session that waits behind itself
    /// usually runs more tasks than the resource admits.
    pub waiters: BTreeMap<i64, Waiter>,
}

/// A waiter in a [`Stall`].
#[derive(Debug)]
pub struct Waiter {
    /// Create revision of the key.
    pub token: i64,
    /// Key of the waiter.
    pub key: Bytes,
    /// How long it has waited behind the current holders.
    pub stalled: Duration,
}

/// The input of the search.
#[derive(Debug, Default)]
pub struct Stalls {
    /// The stalled wait queues.
    pub stalls: Vec<Stall>,
    /// The sessions in the wait queues that have recently changed hands.
    pub busy: BTreeSet<i64>,
}

impl Stalls {
    pub(super) fn add(&mut self, coordinator: &Coordinator, status: &Status) {
        let Some(first) = status.holders().next() else {
            return;
        };
        let since = |revision| coordinator.wait_queues.since(revision);
        let is_semaphore = status.limit().is_some();
        // Some clients rewrite their key when they acquire permits.
        let joined = status.holders().map(|it| match is_semaphore {
            true => it.pair.mod_revision,
            false => it.pair.create_revision,
        });
        let advanced = coordinator.first_since(status, first.pair);
        let held = advanced.map_or(Duration::ZERO, |at| since(joined.fold(at, i64::max)));
        if held < LASTING {
            self.busy.extend(status.entries().map(|it| it.pair.lease));
            return;
        }
        let holders: BTreeSet<_> = status.holders().map(|it| it.pair.lease).collect();
        let mut waiters = BTreeMap::new();
        let pairs = status.waiters().map(|it| it.pair);
        for pair in pairs.filter(|it| !holders.contains(&it.lease)) {
            waiters.entry(pair.lease).or_insert_with(|| Waiter {
                token: pair.create_revision,
                key: pair.key.clone(),
                stalled: held.min(since(pair.create_revision)),
            });
        }
        if !waiters.is_empty() {
            self.stalls.push(Stall {
                name: status.name().to_owned(),
                is_semaphore,
                holders,
                waiters,
            });
        }
    }

    /// Adds the wait of a `batonctl` for its nested command. It lasts if the command's does.
    pub(super) fn add_nested_command(&mut self, wait: &Wait) {
        let waiter = Waiter {
            token: 0,
            key: wait.key.clone(),
            stalled: Duration::MAX,
        };
        self.stalls.push(Stall {
            name: wait.name.clone(),
            is_semaphore: false,
            holders: [wait.behind.session].into(),
            waiters: [(wait.actor.session, waiter)].into(),
        });
    }

    /// Ignores the waiters of the wait queues with these names.
    pub(super) fn remove(&mut self, names: &BTreeSet<&str>) {
        self.stalls.retain(|it| !names.contains(&*it.name));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.stalls.is_empty()
    }

    /// Returns cycles that share no session, each starting at its newest waiter.
    pub fn possible_deadlocks(&self) -> Vec<Vec<Wait>> {
        let mut cycles = self.cycles(LASTING, &self.busy, true);
        let found = cycles.iter().flatten().map(|it| it.actor.session).collect();
        cycles.extend(self.cycles(LASTING_IF_BUSY, &found, false));
        cycles
    }

    /// Returns the cycles of the waits that are `lasting`, apart from those of the `ignored`
    /// sessions. With `needs_one_wait`, a session proceeds as soon as any of its waits ends.
    fn cycles(
        &self,
        lasting: Duration,
        ignored: &BTreeSet<i64>,
        needs_one_wait: bool,
    ) -> Vec<Vec<Wait>> {
        // The nodes are the stalls, which point at their holders, and then the sessions, which
        // point at the stalls that they wait for.
        let stalls = &self.stalls;
        let all = stalls
            .iter()
            .flat_map(|it| it.holders.iter().chain(it.waiters.keys()));
        let sessions = Vec::from_iter(BTreeSet::from_iter(all.copied()));
        let node = |session: &i64| stalls.len() + sessions.partition_point(|it| it < session);
        let mut edges = vec![Vec::new(); stalls.len() + sessions.len()];
        for (at, stall) in stalls.iter().enumerate() {
            edges[at].extend(stall.holders.iter().map(node));
            for (session, waiter) in &stall.waiters {
                if waiter.stalled >= lasting && !ignored.contains(session) {
                    edges[node(session)].push(at);
                }
            }
        }
        let needs_one = |at: usize| stalls.get(at).map_or(needs_one_wait, |it| it.is_semaphore);
        let cycles = disjoint_cycles(&edges, can_proceed(&edges, needs_one));
        let waits = |cycle: Vec<usize>| {
            let session = |at: usize| sessions[cycle[at % cycle.len()] - stalls.len()];
            let wait = |at: usize| {
                let (stall, actor) = (stalls.get(cycle[at])?, session(at + cycle.len() - 1));
                let waiter = stall.waiters.get(&actor)?;
                let wait = Wait {
                    actor: Actor::lease(actor),
                    key: waiter.key.clone(),
                    name: stall.name.clone(),
                    behind: Actor::lease(session(at + 1)),
                };
                Some((waiter.token, wait))
            };
            let (tokens, mut waits): (Vec<_>, Vec<_>) = (0..cycle.len()).filter_map(wait).unzip();
            waits.rotate_left((0..tokens.len()).max_by_key(|at| tokens[*at]).unwrap_or(0));
            waits
        };
        cycles.into_iter().map(waits).collect()
    }
}

/// Returns for each node whether it proceeds, which it does after all its successors, or after any
/// of them if it `needs_one`.
fn can_proceed(edges: &[Vec<usize>], needs_one: impl Fn(usize) -> bool) -> Vec<bool> {
    let mut predecessors = vec![Vec::new(); edges.len()];
    let mut needed = Vec::with_capacity(edges.len());
    for (from, successors) in edges.iter().enumerate() {
        needed.push(
            successors
                .len()
                .min(if needs_one(from) { 1 } else { usize::MAX }),
        );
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
