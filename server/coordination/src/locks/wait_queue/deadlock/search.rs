//! Deadlock detection: reads the [wait-for graph](super::wait_graph) around an actor from the state.
//!
//! Each waiter searches after it has joined, and ignores younger keys. If several waiters close a cycle concurrently, only the
//! last of them finds it.
//!
//! A large search releases the state's lock between steps. It reads only keys that existed when it began, and a missing key
//! cannot create a deadlock, so any deadlock that it finds existed at that time.

use std::collections::{BTreeMap, BTreeSet};

use baton_recipes_core::RESERVED;
use baton_recipes_core::wait_queue::keys::{
    SEMAPHORES, candidates, descendant, nested_directory, nested_waits, parse_nested_wait, prefix,
    split_last,
};
use baton_recipes_core::wait_queue::semaphore::permits_of;
use baton_recipes_core::wait_queue::{Position, Rule, lock};
use baton_state_machine::{KeyRange, State};
use batond_base::core_thread;
use batond_base::log_throttle::LogThrottle;
use bytes::Bytes;
use tokio::sync::{Mutex, MutexGuard};

use super::actor::{Actor, Leases};
use super::wait_graph::{EXCLUSIVE, Entry, Graph, Queue, Wait};
use crate::locks::wait_queue::WaitQueues;
use crate::locks::wait_queue::position::{
    blocker, keys_of, keys_under, queue_of, readers_of, successors, waiting_successors,
};
use crate::locks::wait_queue::waiter::{WaitError, Waiter};

/// Maximum number of keys that one search visits, which bounds its memory.
const VISITED_MAX: usize = 1_000_000;
/// Number of keys that a search visits before it lets other tasks run.
const STEP: usize = 512;
/// Maximum number of keys of other actors that [`may_close_cycle`] visits.
const PRECHECK_MAX: usize = 128;

/// State that all searches of a member share.
#[derive(Debug, Default)]
pub(crate) struct Searches {
    /// Held by a search that takes more than one step, so that only one large graph is in memory.
    large: Mutex<()>,
    gave_up: LogThrottle<()>,
}

/// A search in progress.
struct Search<'a> {
    wait_queues: &'a WaitQueues,
    /// Keys created after this revision are ignored.
    until: i64,
    leases: Leases,
    /// By key prefix.
    queues: BTreeMap<Bytes, Queue>,
    /// Actors whose keys have been or will be visited. A lease is visited once for all its nodes.
    seen: BTreeSet<Actor>,
    next: Vec<Actor>,
    /// Pairs of a session and the session of one of its nested commands, or of a hold and one of its children.
    nested: Vec<(Actor, Actor)>,
    visited: usize,
    large: Option<MutexGuard<'a, ()>>,
}

/// Why a search ended early.
enum Interrupt {
    TooLarge,
    Failed(WaitError),
}

impl Search<'_> {
    /// Reads every queue in which a reachable actor may be blocked. The first actor also waits at the positions in `tried`.
    async fn run(&mut self, actors: &[Actor], tried: &[Position]) -> Result<(), Interrupt> {
        let core = &self.wait_queues.core;
        let owner = |it: &Actor| {
            it.token
                .map_or(*it, |at| Actor::of(&core.stale_state(), it.session, at))
        };
        self.seen.extend(actors.iter().map(owner));
        self.next.extend(&self.seen);
        for position in tried {
            self.wait_outside(position, actors[0]).await?;
        }
        while let Some(actor) = self.next.pop() {
            self.read_nested(actor).await?;
            let keys = actor.keys(core, usize::MAX).await;
            for key in keys.map_err(Interrupt::Failed)? {
                self.step().await?;
                let Some(position) = Position::parse(&key, actor.session) else {
                    continue;
                };
                if self.queues.contains_key(&position.queue.0)
                    || !may_be_blocked(&core.stale_state(), &position, self.until)
                    || self.has_permits(&position).await?
                {
                    continue;
                }
                match position.rule {
                    Rule::Candidate => {
                        let node = self.node(&core.stale_state(), actor, &key);
                        self.wait_outside(&position, node).await?;
                    }
                    _ => self.read_queue(&position).await?,
                }
            }
        }
        Ok(())
    }

    /// Whether the key of `position` is in a semaphore's queue and fits into the limit.
    async fn has_permits(&self, position: &Position) -> Result<bool, Interrupt> {
        if position.request().is_none() {
            return Ok(false);
        }
        let limit = limit_in_graph(self.wait_queues, position).await;
        let limit = limit.map_err(Interrupt::Failed)?;
        let state = self.wait_queues.core.stale_state();
        let taken = |created: i64| state.permits_ahead(&queue_of(position), created + 1, limit);
        let taken = state.create_revision(&position.key).map(taken);
        Ok(taken.is_some_and(|taken| taken <= u64::from(limit)))
    }

    /// Returns the node of one of the keys of `actor`.
    fn node(&self, state: &State, actor: Actor, key: &[u8]) -> Actor {
        actor.part(state, state.create_revision(key).unwrap_or(0), self.leases)
    }

    /// Adds the edges that the Rust library has recorded between the nodes of a lease.
    fn read_nested_waits(&mut self, state: &State, lease: Actor) {
        let directory = prefix(&nested_waits(lease.session)).into();
        let records = keys_under(state, lease.session, directory).take(VISITED_MAX);
        let node = |token| lease.part(state, token, self.leases);
        let edges = records
            .filter_map(|key| parse_nested_wait(key))
            .map(|(outer, waiter)| (node(outer), node(waiter)));
        self.nested
            .extend(edges.filter(|(outer, waiter)| outer != waiter));
    }

    /// Adds the nested commands or the children that `actor` waits for.
    async fn read_nested(&mut self, actor: Actor) -> Result<(), Interrupt> {
        let descendants: Vec<Actor> = {
            let state = self.wait_queues.core.stale_state();
            match actor.token {
                Some(_) => actor.children(&state).take(VISITED_MAX).collect(),
                None => {
                    self.read_nested_waits(&state, actor);
                    let records = KeyRange::directory(nested_directory(actor.session).as_bytes());
                    let records = state.by_directory(&records).take(VISITED_MAX);
                    records.filter_map(descendant).map(Actor::lease).collect()
                }
            }
        };
        for descendant in descendants {
            self.step().await?;
            let state = self.wait_queues.core.stale_state();
            let nodes: BTreeSet<_> = match descendant.token {
                Some(_) => [descendant].into(),
                // A command has only a few keys.
                None => keys_of(&state, descendant.session)
                    .take(STEP)
                    .map(|key| self.node(&state, descendant, key))
                    .collect(),
            };
            self.nested
                .extend(nodes.into_iter().map(|node| (actor, node)));
            if self.seen.insert(descendant) {
                self.next.push(descendant);
            }
        }
        Ok(())
    }

    /// Accounts for one key. The caller must not hold the state's lock.
    async fn step(&mut self) -> Result<(), Interrupt> {
        self.visited += 1;
        if self.visited > VISITED_MAX {
            return Err(Interrupt::TooLarge);
        }
        if self.visited.is_multiple_of(STEP) {
            self.become_large().await;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn become_large(&mut self) {
        if self.large.is_none() {
            self.large = Some(self.wait_queues.searches.large.lock().await);
        }
    }

    /// Adds a candidate or a try, which waits for a queue without having a key in it.
    async fn wait_outside(&mut self, position: &Position, actor: Actor) -> Result<(), Interrupt> {
        let wanted = position.leader().unwrap_or_else(|| position.clone());
        self.read_queue(&wanted).await?;
        let weight = match wanted.rule {
            Rule::Permits(request) => request.wanted,
            Rule::Shared | Rule::Standby => 1,
            Rule::Exclusive | Rule::Candidate => EXCLUSIVE,
        };
        if let Some(queue) = self.queues.get_mut(&wanted.queue.0) {
            queue.entries.push(Entry {
                created: None,
                actor,
                weight,
                waiter: Some(position.key.clone()),
            });
        }
        Ok(())
    }

    /// Reads the queue of `position`, unless it has been read.
    async fn read_queue(&mut self, position: &Position) -> Result<(), Interrupt> {
        if self.queues.contains_key(&position.queue.0) {
            return Ok(());
        }
        let core = &self.wait_queues.core;
        let (name, range, readers) = (position.name(), queue_of(position), readers_of(position));
        let mut limit = None;
        if position.request().is_some() {
            let stored = limit_in_graph(self.wait_queues, position).await;
            limit = Some(stored.map_err(Interrupt::Failed)?);
        }
        let len = core.stale_state().ahead(&range, self.until + 1);
        if self.visited + len > VISITED_MAX {
            return Err(Interrupt::TooLarge);
        }
        if len >= STEP {
            self.become_large().await;
        }
        let keys: Vec<_> = core
            .stale_state()
            .created_until(&range, self.until)
            .collect();
        let mut entries = Vec::with_capacity(keys.len());
        for (created, key) in keys {
            self.step().await?;
            let state = core.stale_state();
            let exists = state.create_revision(&key) == Some(created);
            let Some(session) = state.lease_of(&key).filter(|_| exists) else {
                continue;
            };
            let waiter = Position::parse(&key, session).filter(|it| it.queue == position.queue);
            let has_other_keys = waiter.is_none() || keys_of(&state, session).nth(1).is_some();
            let actor = Actor::of(&state, session, created);
            if has_other_keys && self.seen.insert(actor) {
                self.next.push(actor);
            }
            entries.push(Entry {
                created: Some(created),
                actor: actor.part(&state, created, self.leases),
                weight: match limit {
                    Some(_) => permits_of(&key),
                    None if readers.contains(&key) => 1,
                    None => EXCLUSIVE,
                },
                waiter: waiter.map(|waiter| waiter.key),
            });
        }
        let queue = Queue {
            name,
            limit,
            entries,
        };
        self.queues.insert(position.queue.0.clone(), queue);
        Ok(())
    }
}

/// Reads the limit of the semaphore of `position`. A malformed limit counts as missing, so that it
/// cannot hide the rest of the graph.
async fn limit_in_graph(wait_queues: &WaitQueues, position: &Position) -> Result<u32, WaitError> {
    match wait_queues.limit(&position.name()).await {
        Err(WaitError::InvalidLimit) => Ok(0),
        stored => Ok(stored?.unwrap_or_default()),
    }
}

/// Whether the key of `position` was created by `until` and is not known to have acquired.
fn may_be_blocked(state: &State, position: &Position, until: i64) -> bool {
    let created = state.create_revision(&position.key);
    let Some(created) = created.filter(|created| *created <= until) else {
        return false;
    };
    match position.rule {
        Rule::Permits(_) => true,
        // A candidate that has a leader key waits with that key, if at all.
        Rule::Candidate => position
            .leader()
            .is_some_and(|leader| state.create_revision(&leader.key).is_none()),
        _ => blocker(state, position, created).is_some(),
    }
}

/// Returns the actors that the key of `position` may block. Only a semaphore has a `limit`.
fn actors_behind(state: &State, position: &Position, limit: Option<u32>) -> Vec<Actor> {
    if let Some(limit) = limit {
        // Fellow holders are not blocked, and there may be thousands.
        let waiters = waiting_successors(state, position, limit).take(PRECHECK_MAX + 1);
        let waiters = waiters.filter_map(|(key, _)| Actor::of_key(state, key));
        return waiters.collect();
    }
    let blocks_successors = match position.rule {
        Rule::Candidate => return Vec::new(),
        Rule::Shared => {
            let (queue, readers) = (queue_of(position), readers_of(position));
            let writer = state.predecessor_but(&queue, &readers, i64::MAX);
            writer.and_then(|key| state.create_revision(key)) > state.create_revision(&position.key)
        }
        _ => true,
    };
    let queued = blocks_successors.then(|| successors(state, position));
    let queued = queued.into_iter().flatten().map(|(key, _)| key);
    // Candidates with a priority are not in the leader's queue.
    let outside = KeyRange::directory(candidates(&position.name()).as_bytes());
    let keys = queued
        .chain(state.by_directory(&outside))
        .take(PRECHECK_MAX + 1);
    keys.filter_map(|key| Actor::of_key(state, key)).collect()
}

/// Whether a lock whose name encloses that of `position` has a newer key: a key of `a/b` also blocks the waiters of `a`.
fn may_block_enclosing_lock(state: &State, position: &Position) -> bool {
    if position.key.starts_with(RESERVED.as_bytes()) {
        return false;
    }
    let created = state.create_revision(&position.key);
    let has_newer_key = |directory: &[u8]| {
        // Leaves out the subdirectories, which belong to unrelated locks.
        let only = KeyRange::new([directory, b"/"].concat().into(), Bytes::new());
        let newest = state.by_directory(&only).next_back();
        newest.and_then(|key| state.create_revision(key)) > created
    };
    let names = std::iter::successors(Some(position.directory()), |name| Some(split_last(name)?.0));
    let mut enclosing = names.skip(1);
    enclosing.any(|name| {
        has_newer_key(name)
            || has_newer_key(&lock::readers(name))
            || has_newer_key(&lock::writers(name))
    })
}

/// Whether an actor that waits for `origin`, directly or not, may be ahead of `newest`. Waiters that joined behind `newest` run
/// their own search, and so do nested commands.
///
/// This walks the graph backwards, which usually ends at once, whereas the search visits the whole queue of `newest`.
async fn may_close_cycle(
    wait_queues: &WaitQueues,
    origin: Actor,
    newest: &Waiter,
) -> Result<bool, WaitError> {
    let core = &wait_queues.core;
    let (mut seen, mut next) = (BTreeSet::from([origin]), vec![origin]);
    let mut visited = 0;
    while let Some(actor) = next.pop() {
        let keys = match (actor == origin, actor.token) {
            // A new hold has only the keys of `newest`.
            (true, Some(_)) => Vec::new(),
            (true, None) => actor.keys(core, usize::MAX).await?,
            (false, _) => actor.keys(core, PRECHECK_MAX + 1).await?,
        };
        let others = || {
            keys.iter()
                .filter(|key| !newest.keys().any(|own| own == *key))
        };
        let mut limits = BTreeMap::new();
        for key in others() {
            if key.starts_with(SEMAPHORES.as_bytes())
                && let Some(position) = Position::parse(key, actor.session)
            {
                let limit = Box::pin(limit_in_graph(wait_queues, &position)).await?;
                limits.insert(key, limit);
            }
        }
        let state = core.stale_state();
        next.extend(actor.parent(&state).filter(|parent| seen.insert(*parent)));
        for key in others() {
            visited += usize::from(actor != origin);
            if let Some(position) = Position::parse(key, actor.session) {
                let is_wanted = |own: &Position| {
                    let leader = own.leader();
                    queue_of(leader.as_ref().unwrap_or(own)).contains(key)
                };
                let behind = actors_behind(&state, &position, limits.get(key).copied());
                if newest.positions.iter().any(is_wanted)
                    || behind.contains(&origin)
                    || may_block_enclosing_lock(&state, &position)
                {
                    return Ok(true);
                }
                visited += behind.len();
                next.extend(behind.into_iter().filter(|other| seen.insert(*other)));
            }
            if visited > PRECHECK_MAX {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

impl WaitQueues {
    /// Returns the cycle that `session` closes by waiting with `waiter`, starting at that session.
    ///
    /// # Errors
    /// A semaphore's limit or a hold's record cannot be read.
    pub async fn cycle(
        &self,
        waiter: &Waiter,
        session: i64,
    ) -> Result<Option<Vec<Wait>>, WaitError> {
        let actor = Actor::of(&self.core.stale_state(), session, waiter.create_revision);
        if !may_close_cycle(self, actor, waiter).await? {
            return Ok(None);
        }
        let tried = match waiter.is_hypothetical() {
            true => &waiter.positions[..],
            false => &[],
        };
        let cycle = |mut graph: Graph| {
            graph.retain_deadlocked();
            graph.cycle(actor)
        };
        let (actors, until) = ([actor], waiter.create_revision);
        let leases = actor.token.map_or(Leases::Whole, |_| Leases::Split);
        let found = Box::pin(self.search(&actors, tried, until, leases, cycle));
        Ok(found.await?.flatten())
    }

    /// Returns the node of a holder or waiter.
    pub(super) fn node(&self, session: i64, token: i64, leases: Leases) -> Actor {
        let state = self.core.stale_state();
        Actor::of(&state, session, token).part(&state, token, leases)
    }

    /// Calls `inspect` with the graph around `actors`, ignoring keys created after `until`. The first actor also waits at the
    /// positions in `tried`. Logs a warning and returns `None` if the graph is too large.
    pub(super) async fn search<T>(
        &self,
        actors: &[Actor],
        tried: &[Position],
        until: i64,
        leases: Leases,
        inspect: impl FnOnce(Graph) -> T,
    ) -> Result<Option<T>, WaitError> {
        core_thread::leave().await;
        let until = until.min(self.core.stale_state().revision());
        let mut search = Search {
            wait_queues: self,
            until,
            leases,
            queues: BTreeMap::new(),
            seen: BTreeSet::new(),
            next: Vec::new(),
            nested: Vec::new(),
            visited: 0,
            large: None,
        };
        match search.run(actors, tried).await {
            Ok(()) => {}
            Err(Interrupt::Failed(error)) => return Err(error),
            Err(Interrupt::TooLarge) => {
                if self.searches.gave_up.should_log(()) {
                    tracing::warn!(
                        session = actors.first().map(|actor| actor.session),
                        keys_max = VISITED_MAX,
                        "deadlock detection gave up: the wait-for graph has too many keys. A deadlock in it blocks its \
                         sessions until one of them times out or ends"
                    );
                }
                return Ok(None);
            }
        }
        if search.large.is_some() {
            core_thread::offload().await;
        }
        let mut graph = Graph::new(search.queues.into_values());
        for (ancestor, descendant) in search.nested {
            graph.nest(ancestor, descendant);
        }
        Ok(Some(inspect(graph)))
    }
}
