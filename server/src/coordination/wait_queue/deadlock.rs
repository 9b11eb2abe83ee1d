//! Deadlock detection on the wait-for graph of sessions.
//!
//! A session can proceed once it has acquired in every queue that it has joined. Starting from one session, the search builds the
//! graph of blockers, then repeatedly removes the sessions that can proceed. The remaining sessions are deadlocked.
//!
//! Each waiter searches after it has joined, and ignores younger keys. If several waiters close a cycle concurrently, only the
//! last of them finds it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use baton_recipes_core::wait_queue::keys::candidates;
use baton_recipes_core::wait_queue::semaphore::{limit_key, permits_of};
use baton_recipes_core::wait_queue::{Position, Rule};
use baton_state_machine::{KeyRange, State};
use bytes::Bytes;

use super::WaitQueues;
use super::position::{blocker, queue_of, readers_of};
use super::semaphore::limit_of;
use super::waiter::{WaitError, Waiter};
use crate::base::core_thread;
use crate::core::scan;

/// Maximum number of blocking keys that one search visits. A larger graph reports no deadlock.
const VISITED_MAX: usize = 10_000;

/// Maximum number of edges that [`WaitQueues::waits_around`] collects.
const WAITS_MAX: usize = 100;
/// Maximum number of successors that it examines per key.
const BEHIND_MAX: usize = 10;

/// An edge of the wait-for graph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// Lease of the waiting session.
    pub session: i64,
    /// Key of the waiter.
    pub key: Bytes,
    /// See [`Position::name`].
    pub name: String,
    /// Lease of the blocking session.
    pub behind: i64,
}

/// A waiter that has not acquired.
#[derive(Debug)]
struct Blocked {
    key: Bytes,
    name: String,
    /// The lease of each blocking key, with its weight: its permits, or 1 for a lock.
    older: Vec<(i64, u64)>,
    /// The waiter acquires when the remaining blockers weigh no more than this.
    capacity: u64,
}

/// Semaphore limits by key, each with its mod revision.
type Limits = BTreeMap<Bytes, (Option<i64>, u32)>;

/// A session's lease, and the index of one of its blocked waiters.
type WaiterId = (i64, usize);

/// Why a search ended early.
enum Interrupt {
    /// The caller must read this limit and search again.
    Limit(Bytes),
    TooMany,
}

/// The wait-for graph: the blocked waiters of each reachable session.
#[derive(Default)]
struct Graph {
    waiting: BTreeMap<i64, Vec<Blocked>>,
    visited: usize,
}

impl Graph {
    /// Builds the graph from `sessions`, ignoring keys created after `until`. The positions in `tried` count as if their keys
    /// existed.
    fn from(
        state: &State,
        sessions: &[i64],
        tried: &[Position],
        until: i64,
        limits: &Limits,
    ) -> Result<Self, Interrupt> {
        let mut graph = Self::default();
        let mut next = sessions.to_vec();
        while let Some(session) = next.pop() {
            if graph.waiting.contains_key(&session) {
                continue;
            }
            let keys = state.lease(session).into_iter().flat_map(|it| &it.keys);
            let tried = tried.iter().map(|position| &position.key);
            let keys = keys.chain(tried.filter(|key| state.create_revision(key).is_none()));
            let mut waiting = Vec::new();
            for position in keys.filter_map(|key| Position::parse(key, session)) {
                let created = state.create_revision(&position.key).unwrap_or(until);
                if created <= until {
                    waiting.extend(graph.blocked_at(state, &position, created, until, limits)?);
                }
            }
            let older = waiting.iter().flat_map(|waiter| &waiter.older);
            next.extend(older.map(|(session, _)| *session));
            graph.waiting.insert(session, waiting);
        }
        Ok(graph)
    }

    /// Returns `None` if the waiter has acquired.
    fn blocked_at(
        &mut self,
        state: &State,
        position: &Position,
        created: i64,
        until: i64,
        limits: &Limits,
    ) -> Result<Option<Blocked>, Interrupt> {
        let mut older = Vec::new();
        let mut capacity = 0;
        let mut name = position.name();
        match position.rule {
            Rule::Shared | Rule::Standby => older.extend(blocker(state, position, created)),
            Rule::Exclusive => older = blockers(state, position, created),
            Rule::Candidate => {
                let Some(leader) = position.leader() else {
                    return Ok(None);
                };
                // A candidate that already has a leader key is blocked only by older keys.
                let own = state.create_revision(&leader.key);
                let until = own.unwrap_or(until.saturating_add(1));
                older = blockers(state, &leader, until);
                name = leader.name();
            }
            Rule::Permits(request) => {
                let key = limit_key(&name);
                let limit_revision = state.mod_revision(&key);
                let known = limits.get(&key).filter(|(at, _)| *at == limit_revision);
                let (_, limit) = known.ok_or(Interrupt::Limit(key))?;
                older = state.earlier(&queue_of(position), created, VISITED_MAX);
                capacity = u64::from(limit.saturating_sub(request.wanted));
            }
        }
        self.visited += older.len();
        if self.visited >= VISITED_MAX {
            return Err(Interrupt::TooMany);
        }
        let weight = |key: &[u8]| match position.rule {
            Rule::Permits(_) => u64::from(permits_of(key)),
            _ => 1,
        };
        let older: Vec<_> = older
            .into_iter()
            .map(|key| (state.lease_of(key).unwrap_or_default(), weight(key)))
            .collect();
        let taken: u64 = older.iter().map(|(_, weight)| weight).sum();
        Ok((taken > capacity).then(|| Blocked {
            key: position.key.clone(),
            name,
            older,
            capacity,
        }))
    }

    /// Repeatedly removes the sessions that can proceed.
    fn retain_deadlocked(&mut self) {
        let waiters = self.waiting.iter().flat_map(|(session, waiters)| {
            let waiters = waiters.iter().enumerate();
            waiters.map(move |(at, waiter)| ((*session, at), waiter))
        });
        // The remaining weight that blocks each waiter, and the waiters that each session blocks.
        let mut left = BTreeMap::new();
        let mut behind: BTreeMap<i64, Vec<(WaiterId, u64)>> = BTreeMap::new();
        for (at, waiter) in waiters {
            left.insert(
                at,
                waiter.older.iter().map(|(_, weight)| weight).sum::<u64>(),
            );
            for (session, weight) in &waiter.older {
                behind.entry(*session).or_default().push((at, *weight));
            }
        }
        let mut waits: BTreeMap<i64, usize> = self
            .waiting
            .iter()
            .map(|(session, waiters)| (*session, waiters.len()))
            .collect();
        let free = waits.iter().filter(|(_, waiters)| **waiters == 0);
        let mut free: Vec<i64> = free.map(|(session, _)| *session).collect();
        while let Some(session) = free.pop() {
            self.waiting.remove(&session);
            for (at, weight) in behind.remove(&session).unwrap_or_default() {
                let (Some(left), Some(waiters)) = (left.get_mut(&at), waits.get_mut(&at.0)) else {
                    continue;
                };
                let capacity = self
                    .waiting
                    .get(&at.0)
                    .map_or(u64::MAX, |waiters| waiters[at.1].capacity);
                let had_to_wait = *left > capacity;
                *left -= weight;
                if had_to_wait && *left <= capacity {
                    *waiters -= 1;
                    if *waiters == 0 {
                        free.push(at.0);
                    }
                }
            }
        }
    }

    /// Returns any cycle in the graph.
    fn any_cycle(&self) -> Option<Vec<Wait>> {
        let mut at = *self.waiting.keys().next()?;
        let mut seen = BTreeSet::new();
        while seen.insert(at) {
            let older = self.waiting[&at].iter().flat_map(|waiter| &waiter.older);
            let mut older = older.map(|(session, _)| *session);
            at = older.find(|session| self.waiting.contains_key(session))?;
        }
        self.cycle(at)
    }

    /// Returns the shortest cycle through `session`.
    fn cycle(&self, session: i64) -> Option<Vec<Wait>> {
        let mut reached_by: BTreeMap<i64, Wait> = BTreeMap::new();
        let mut next = VecDeque::from([session]);
        let mut seen = BTreeSet::from([session]);
        while let Some(at) = next.pop_front() {
            for waiter in self.waiting.get(&at).into_iter().flatten() {
                let deadlocked = waiter.older.iter().map(|(session, _)| *session);
                for behind in deadlocked.filter(|session| self.waiting.contains_key(session)) {
                    let wait = Wait {
                        session: at,
                        key: waiter.key.clone(),
                        name: waiter.name.clone(),
                        behind,
                    };
                    if behind == session {
                        let mut cycle = vec![wait];
                        while let Some(older) = reached_by.get(&cycle[0].session) {
                            cycle.insert(0, older.clone());
                        }
                        return Some(cycle);
                    }
                    if seen.insert(behind) {
                        reached_by.insert(behind, wait);
                        next.push_back(behind);
                    }
                }
            }
        }
        None
    }
}

/// Returns the direct blockers of an exclusive waiter: the readers directly ahead of it, and the nearest writer. That writer
/// waits for all older keys.
fn blockers<'a>(state: &'a State, position: &Position, mut created: i64) -> Vec<&'a [u8]> {
    let (queue, readers) = (queue_of(position), readers_of(position));
    let mut older = Vec::new();
    while older.len() < VISITED_MAX
        && let Some(key) = state.predecessor(&queue, created)
    {
        older.push(key);
        if !readers.contains(key) {
            break;
        }
        created = state.create_revision(key).unwrap_or_default();
    }
    older
}

/// Whether a session may block another one with a key other than those of `newest`. If not, it cannot close a cycle: waiters that
/// joined behind `newest` run their own search.
fn blocks_others(state: &State, session: i64, newest: &Waiter) -> bool {
    let keys = state.lease(session).into_iter().flat_map(|it| &it.keys);
    let keys = keys.filter(|key| !newest.keys().any(|own| own == *key));
    let mut positions = keys.filter_map(|key| Position::parse(key, session));
    positions.any(|position| {
        let created = state.create_revision(&position.key).unwrap_or(i64::MAX);
        // Candidates with a priority are not in the leader's queue.
        let waits_to_lead = || {
            let others = KeyRange::directory(candidates(&position.name()).as_bytes());
            let mut others = state.by_directory(&others);
            others.any(|key| state.lease_of(key) != Some(session))
        };
        let is_behind = |own: &Position| own.queue == position.queue;
        state.successor(&queue_of(&position), created).is_some()
            || newest.positions.iter().any(is_behind)
            || position.rule == Rule::Exclusive && waits_to_lead()
    })
}

fn around(
    state: &State,
    sessions: &[i64],
    name: &str,
    limits: &Limits,
) -> Result<Vec<Wait>, Interrupt> {
    let now = i64::MAX - 1;
    let mut graph = Graph::from(state, sessions, &[], now, limits)?;
    let mut waits = Vec::new();
    for (session, waiters) in &graph.waiting {
        for waiter in waiters.iter().filter(|waiter| waiter.name != name) {
            waits.extend(waiter.older.first().map(|(behind, _)| Wait {
                session: *session,
                key: waiter.key.clone(),
                name: waiter.name.clone(),
                behind: *behind,
            }));
        }
    }
    let mut seen: BTreeSet<i64> = graph.waiting.keys().copied().collect();
    let mut next: VecDeque<i64> = sessions.iter().copied().collect();
    while let Some(session) = next.pop_front()
        && waits.len() < WAITS_MAX
    {
        let keys = state.lease(session).into_iter().flat_map(|it| &it.keys);
        for position in keys.filter_map(|key| Position::parse(key, session)) {
            if position.name() == name {
                continue;
            }
            let mut created = state.create_revision(&position.key).unwrap_or(now);
            for _ in 0..BEHIND_MAX {
                let Some(key) = state.successor(&queue_of(&position), created) else {
                    break;
                };
                created = state.create_revision(key).unwrap_or(now);
                let other = state.lease_of(key).unwrap_or_default();
                let Some(behind) = Position::parse(key, other).filter(|_| !seen.contains(&other))
                else {
                    continue;
                };
                let waiting = graph.blocked_at(state, &behind, created, now, limits)?;
                let is_behind =
                    |waiter: &Blocked| waiter.older.iter().any(|(it, _)| *it == session);
                if let Some(waiter) = waiting.filter(is_behind) {
                    seen.insert(other);
                    next.push_back(other);
                    waits.push(Wait {
                        session: other,
                        key: waiter.key,
                        name: waiter.name,
                        behind: session,
                    });
                }
            }
        }
    }
    Ok(waits)
}

impl WaitQueues {
    /// Returns the cycle that `session` closes by waiting with `waiter`, starting at that session.
    ///
    /// # Errors
    /// A semaphore's limit cannot be read.
    pub async fn cycle(
        &self,
        waiter: &Waiter,
        session: i64,
    ) -> Result<Option<Vec<Wait>>, WaitError> {
        core_thread::leave_if_many_keys(self.core.state(), session).await;
        if !blocks_others(&self.core.state().read(), session, waiter) {
            return Ok(None);
        }
        core_thread::leave().await;
        let (sessions, until) = ([session], waiter.create_revision);
        let deadlocked = self.deadlocked(&sessions, &waiter.positions, until).await?;
        Ok(deadlocked.cycle(session))
    }

    /// Returns a deadlock that one of `sessions` is part of or waits for.
    ///
    /// # Errors
    /// A semaphore's limit cannot be read.
    pub async fn deadlock(&self, sessions: &[i64]) -> Result<Option<Vec<Wait>>, WaitError> {
        Ok(self
            .deadlocked(sessions, &[], i64::MAX - 1)
            .await?
            .any_cycle())
    }

    /// Returns the deadlocked part of the graph from `sessions`, ignoring keys created after `until`.
    async fn deadlocked(
        &self,
        sessions: &[i64],
        tried: &[Position],
        until: i64,
    ) -> Result<Graph, WaitError> {
        let mut limits = Limits::new();
        loop {
            let graph = Graph::from(&self.core.state().read(), sessions, tried, until, &limits);
            match graph {
                Ok(mut graph) => {
                    graph.retain_deadlocked();
                    return Ok(graph);
                }
                Err(Interrupt::TooMany) => return Ok(Graph::default()),
                Err(Interrupt::Limit(key)) => self.read_limit(&mut limits, key).await?,
            }
        }
    }

    async fn read_limit(&self, limits: &mut Limits, key: Bytes) -> Result<(), WaitError> {
        let stored = scan::pair(&self.core, &key).await?;
        let limit_revision = stored.as_ref().map(|stored| stored.mod_revision);
        let limit = stored.map_or(Ok(0), |stored| limit_of(&stored.value))?;
        limits.insert(key, (limit_revision, limit));
        Ok(())
    }

    /// Returns the edges around the queue `name`: what its sessions wait for elsewhere and who waits for them, transitively.
    ///
    /// # Errors
    /// A semaphore's limit cannot be read.
    pub async fn waits_around(&self, sessions: &[i64], name: &str) -> Result<Vec<Wait>, WaitError> {
        let mut limits = Limits::new();
        loop {
            let waits = around(&self.core.state().read(), sessions, name, &limits);
            match waits {
                Ok(waits) => return Ok(waits),
                Err(Interrupt::TooMany) => return Ok(Vec::new()),
                Err(Interrupt::Limit(key)) => self.read_limit(&mut limits, key).await?,
            }
        }
    }
}
