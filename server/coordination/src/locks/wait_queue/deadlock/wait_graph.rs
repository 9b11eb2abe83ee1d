//! The wait-for graph of [actors](Actor), stored as the wait queues themselves.
//!
//! A waiter can be blocked by every older key, so a list of edges would be quadratic. Instead, the graph plays the queues forward:
//! an actor that has acquired everywhere releases everything, which admits further waiters. The actors that remain are
//! deadlocked. Every pass visits each entry a constant number of times.
//!
//! A lock is a semaphore in which a reader takes one permit and a writer takes all. A session also waits for the sessions of its
//! nested commands, and a hold for its children.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use baton_recipes_core::wait_queue::keys;
use bytes::Bytes;

use super::actor::Actor;

/// The limit of a lock, and the weight of a writer.
pub const EXCLUSIVE: u32 = u32::MAX;

/// An edge of the wait-for graph. The edges from a hold to its children are not reported, because they stay within one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The waiting actor.
    pub actor: Actor,
    /// Key of the waiter.
    pub key: Bytes,
    /// Name of the lock or election, or directory of the semaphore.
    pub name: String,
    /// The blocking actor.
    pub behind: Actor,
}

impl Wait {
    /// Returns the edge to a nested command, or `None` for the child of a hold.
    fn nested(actor: Actor, descendant: Actor) -> Option<Self> {
        actor.token.is_none().then(|| Self {
            actor,
            key: keys::nested(actor.session, descendant.session).into(),
            name: keys::NESTED_COMMAND.to_owned(),
            behind: descendant,
        })
    }
}

/// A holder or waiter.
#[derive(Debug)]
pub struct Entry {
    /// Create revision, or `None` for a candidate or a try, which waits behind all keys and blocks no other entry.
    pub created: Option<i64>,
    /// The actor that holds or waits.
    pub actor: Actor,
    /// Number of permits.
    pub weight: u32,
    /// The key with which the actor waits, or `None` for a foreign key, which only blocks.
    pub waiter: Option<Bytes>,
}

/// A wait queue.
#[derive(Debug)]
pub struct Queue {
    /// See [`Wait::name`].
    pub name: String,
    /// `None` for a lock.
    pub limit: Option<u32>,
    /// In any order.
    pub entries: Vec<Entry>,
}

/// A queue that is being played forward.
struct Playing {
    name: String,
    limit: Option<u32>,
    /// Oldest first. `None` once released.
    entries: Vec<Option<Entry>>,
    /// Number of entries at the front that have acquired.
    granted: usize,
    /// Permits that those entries still hold.
    taken: u64,
}

impl Playing {
    fn new(mut queue: Queue) -> Self {
        queue.entries.sort_unstable_by_key(|entry| {
            // Entries without a key do not block each other, so the lightest goes first.
            let order = entry.created.ok_or(entry.weight);
            let is_foreign = entry.waiter.is_none();
            (order, entry.actor, Reverse(entry.weight), is_foreign)
        });
        // A writer and its standby reader key are one waiter.
        queue
            .entries
            .dedup_by(|a, b| a.created.is_some() && (a.created, a.actor) == (b.created, b.actor));
        Self {
            name: queue.name,
            limit: queue.limit,
            entries: queue.entries.into_iter().map(Some).collect(),
            granted: 0,
            taken: 0,
        }
    }

    /// Admits entries while they fit, and reports the actor of each waiter among them.
    fn advance(&mut self, mut acquired: impl FnMut(Actor)) {
        let limit = u64::from(self.limit.unwrap_or(EXCLUSIVE));
        while let Some(next) = self.entries.get(self.granted) {
            if let Some(entry) = next {
                let taken = self.taken + u64::from(entry.weight);
                // A request above the limit fails rather than waits.
                if self.taken > 0 && taken > limit {
                    return;
                }
                if entry.created.is_some() {
                    self.taken = taken;
                }
                if entry.waiter.is_some() {
                    acquired(entry.actor);
                }
            }
            self.granted += 1;
        }
    }

    fn release(&mut self, at: usize) {
        if let Some(entry) = self.entries[at].take()
            && at < self.granted
            && entry.created.is_some()
        {
            self.taken -= u64::from(entry.weight);
        }
    }

    fn is_reader(&self, entry: &Entry) -> bool {
        self.limit.is_none() && entry.weight != EXCLUSIVE
    }
}

/// A waiter that has not acquired.
#[derive(Clone, Copy)]
struct Blocked<'a> {
    queue: &'a Playing,
    /// Index of the queue, and of the entry in it.
    at: (usize, usize),
    entry: &'a Entry,
}

/// For each queue, the number of entries already visited on behalf of writers and of readers.
type Visited = Vec<[usize; 2]>;

impl<'a> Blocked<'a> {
    /// Returns the actors that block the waiter, starting at the entry with index `from`.
    fn blockers(self, from: usize) -> impl DoubleEndedIterator<Item = Actor> + use<'a> {
        let Self { queue, at, entry } = self;
        let older = queue.entries[from.min(at.1)..at.1].iter().flatten();
        let blocking = older.filter(move |older| {
            older.created.is_some() && !(queue.is_reader(entry) && queue.is_reader(older))
        });
        blocking.map(|older| older.actor)
    }

    /// Like [`blockers`](Self::blockers), but skips those that were returned for another waiter.
    fn new_blockers(self, visited: &mut Visited) -> impl Iterator<Item = Actor> + use<'a> {
        let visited = &mut visited[self.at.0][usize::from(self.queue.is_reader(self.entry))];
        let from = *visited;
        *visited = from.max(self.at.1);
        self.blockers(from)
    }

    /// Returns the edge to the nearest blocker in a lock, or to the oldest holder of a semaphore.
    fn direct_wait(self) -> Option<Wait> {
        let behind = match self.queue.limit {
            Some(_) => self.blockers(0).next(),
            None => self.blockers(0).next_back(),
        };
        behind.map(|behind| self.wait(behind))
    }

    fn wait(self, behind: Actor) -> Wait {
        Wait {
            actor: self.entry.actor,
            key: self.entry.waiter.clone().unwrap_or_default(),
            name: self.queue.name.clone(),
            behind,
        }
    }
}

#[derive(Default)]
struct Node {
    /// Index of the queue and of the entry, for each of its entries.
    entries: Vec<(usize, usize)>,
    /// Number of its waiters that have not acquired, plus its descendants that have not finished.
    blocked: usize,
    /// The sessions of its nested commands, or the children of a hold.
    descendants: Vec<Actor>,
    ancestors: Vec<Actor>,
}

/// The wait-for graph.
pub struct Graph {
    queues: Vec<Playing>,
    actors: BTreeMap<Actor, Node>,
}

impl Graph {
    /// Builds the graph. `queues` must include every queue in which one of their actors is blocked.
    pub fn new(queues: impl IntoIterator<Item = Queue>) -> Self {
        let mut queues: Vec<_> = queues.into_iter().map(Playing::new).collect();
        let mut actors: BTreeMap<Actor, Node> = BTreeMap::new();
        for (number, queue) in queues.iter_mut().enumerate() {
            queue.advance(|_| {});
            for (at, entry) in queue.entries.iter().flatten().enumerate() {
                let actor = actors.entry(entry.actor).or_default();
                actor.entries.push((number, at));
                actor.blocked += usize::from(at >= queue.granted && entry.waiter.is_some());
            }
        }
        Self { queues, actors }
    }

    /// Makes `ancestor` wait until `descendant` has finished.
    pub fn nest(&mut self, ancestor: Actor, descendant: Actor) {
        let outer = self.actors.entry(ancestor).or_default();
        outer.descendants.push(descendant);
        outer.blocked += 1;
        let inner = self.actors.entry(descendant).or_default();
        inner.ancestors.push(ancestor);
    }

    /// Returns the descendants of `actor` that are blocked.
    fn descendants(&self, actor: Actor) -> impl Iterator<Item = Actor> {
        let all = self.actors.get(&actor).into_iter();
        let all = all.flat_map(|it| &it.descendants).copied();
        all.filter(|it| self.actors.get(it).is_some_and(|it| it.blocked > 0))
    }

    /// Orders actors by their newest blocked waiter. A waiter without a key in the queue counts as the newest.
    fn recency(&self, actor: Actor) -> (Option<i64>, Actor) {
        let created = |waiter: Blocked<'_>| waiter.entry.created.unwrap_or(i64::MAX);
        (self.blocked(actor).map(created).max(), actor)
    }

    fn blocked(&self, actor: Actor) -> impl Iterator<Item = Blocked<'_>> {
        let entries = self.actors.get(&actor).into_iter();
        entries.flat_map(|it| &it.entries).filter_map(|&at| {
            let queue = &self.queues[at.0];
            let entry = queue.entries[at.1].as_ref()?;
            let is_blocked = at.1 >= queue.granted && entry.waiter.is_some();
            is_blocked.then_some(Blocked { queue, at, entry })
        })
    }

    /// Returns up to `limit` waits of `actors` and their transitive blockers outside the queue `name`, and the actors reached.
    pub fn waits(
        &self,
        actors: &[Actor],
        name: &str,
        limit: usize,
    ) -> (Vec<Wait>, BTreeSet<Actor>) {
        let mut visited = vec![[0; 2]; self.queues.len()];
        let mut seen: BTreeSet<Actor> = actors.iter().copied().collect();
        let mut next: VecDeque<Actor> = seen.iter().copied().collect();
        let mut waits = Vec::new();
        while let Some(actor) = next.pop_front() {
            for waiter in self.blocked(actor) {
                if waits.len() == limit {
                    return (waits, seen);
                }
                if waiter.queue.name != name {
                    waits.extend(waiter.direct_wait());
                }
                let blockers = waiter.new_blockers(&mut visited);
                next.extend(blockers.filter(|blocker| seen.insert(*blocker)));
            }
            for descendant in self.descendants(actor).take(limit - waits.len()) {
                waits.extend(Wait::nested(actor, descendant));
                next.extend(seen.insert(descendant).then_some(descendant));
            }
        }
        (waits, seen)
    }

    /// Returns up to `per_queue` waits of each queue, and the waits for nested commands. All first
    /// waiters precede all second ones, and longer queues precede shorter ones, so that a truncated
    /// list shows as many queues as possible.
    pub fn all_waits(&self, per_queue: usize) -> Vec<Wait> {
        let mut ranked = Vec::new();
        for (number, queue) in self.queues.iter().enumerate() {
            let entries = queue.entries.iter().enumerate().skip(queue.granted);
            let length = entries.len();
            let waits = entries.filter_map(|(at, entry)| {
                let entry = entry.as_ref().filter(|it| it.waiter.is_some())?;
                let at = (number, at);
                Blocked { queue, at, entry }.direct_wait()
            });
            let waits = waits.take(per_queue).enumerate();
            ranked.extend(waits.map(|(rank, wait)| ((rank, Reverse(length)), wait)));
        }
        for &actor in self.actors.keys() {
            let nested = self
                .descendants(actor)
                .filter_map(|it| Wait::nested(actor, it));
            ranked.extend(nested.map(|wait| ((0, Reverse(0)), wait)));
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, wait)| wait).collect()
    }

    /// Repeatedly removes the actors that can proceed.
    pub fn retain_deadlocked(&mut self) {
        let free = self.actors.iter().filter(|(_, it)| it.blocked == 0);
        let mut free: Vec<Actor> = free.map(|(actor, _)| *actor).collect();
        while let Some(actor) = free.pop() {
            let finished = self.actors.remove(&actor).unwrap_or_default();
            let mut unblock = |id: Actor| {
                if let Some(actor) = self.actors.get_mut(&id) {
                    actor.blocked -= 1;
                    free.extend((actor.blocked == 0).then_some(id));
                }
            };
            finished.ancestors.into_iter().for_each(&mut unblock);
            for (queue, at) in finished.entries {
                self.queues[queue].release(at);
                self.queues[queue].advance(&mut unblock);
            }
        }
    }

    /// Removes a deadlocked actor, and all actors that can then proceed.
    pub fn give_up(&mut self, actor: Actor) {
        if let Some(node) = self.actors.get_mut(&actor) {
            node.blocked = 0;
        }
        self.retain_deadlocked();
    }

    /// Returns a cycle that one of `actors` is part of or waits for. It starts at its newest waiter, so that all clients agree
    /// on which one gives up. Call [`retain_deadlocked`](Self::retain_deadlocked) first.
    pub fn any_cycle(&self, actors: &[Actor]) -> Option<Vec<Wait>> {
        let deadlocked = actors.iter().filter(|it| self.actors.contains_key(it));
        let newest = *deadlocked.max_by_key(|it| self.recency(**it))?;
        let mut cycle = self.cycle(newest).or_else(|| self.cycle_ahead(newest))?;
        let start = (0..cycle.len()).max_by_key(|at| self.recency(cycle[*at].actor))?;
        cycle.rotate_left(start);
        Some(cycle)
    }

    /// Returns a cycle that the deadlocked actor `at` waits for.
    fn cycle_ahead(&self, mut at: Actor) -> Option<Vec<Wait>> {
        let mut seen = BTreeSet::new();
        while seen.insert(at) {
            at = match self.blocked(at).next() {
                Some(waiter) => waiter.blockers(0).next()?,
                None => self.descendants(at).next()?,
            };
        }
        self.cycle(at)
    }

    /// Returns the shortest cycle through `actor`, starting at it. Call [`retain_deadlocked`](Self::retain_deadlocked) first.
    pub fn cycle(&self, actor: Actor) -> Option<Vec<Wait>> {
        let mut visited = vec![[0; 2]; self.queues.len()];
        // The waiting actor, and its waiter unless it waits for a descendant.
        let mut reached_by: BTreeMap<Actor, (Actor, Option<Blocked<'_>>)> = BTreeMap::new();
        let wait = |(from, waiter): (Actor, Option<Blocked<'_>>), behind: Actor| match waiter {
            Some(waiter) => Some(waiter.wait(behind)),
            None => Wait::nested(from, behind),
        };
        let mut next = VecDeque::from([actor]);
        while let Some(at) = next.pop_front() {
            let queued = self.blocked(at).flat_map(|waiter| {
                let blockers = waiter.new_blockers(&mut visited);
                blockers.map(move |behind| (Some(waiter), behind))
            });
            let nested = self.descendants(at).map(|behind| (None, behind));
            for (waiter, behind) in queued.chain(nested) {
                if behind == actor {
                    let earlier =
                        |((from, _), _): &((Actor, _), _)| Some((*reached_by.get(from)?, *from));
                    let back = std::iter::successors(Some(((at, waiter), behind)), earlier);
                    let mut cycle: Vec<_> = back
                        .filter_map(|(from, behind)| wait(from, behind))
                        .collect();
                    cycle.reverse();
                    return Some(cycle);
                }
                reached_by.entry(behind).or_insert_with(|| {
                    next.push_back(behind);
                    (at, waiter)
                });
            }
        }
        None
    }
}
