//! The wait-for graph of sessions, stored as the wait queues themselves.
//!
//! A waiter can be blocked by every older key, so a list of edges would be quadratic. Instead, the graph plays the queues forward:
//! a session that has acquired everywhere releases everything, which admits further waiters. The sessions that remain are
//! deadlocked. Every pass visits each entry a constant number of times.
//!
//! A lock is a semaphore in which a reader takes one permit and a writer takes all. A session also waits for the sessions of its
//! nested commands.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use baton_recipes_core::wait_queue::keys;
use bytes::Bytes;

/// The limit of a lock, and the weight of a writer.
pub(super) const EXCLUSIVE: u32 = u32::MAX;

/// An edge of the wait-for graph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// Lease of the waiting session.
    pub session: i64,
    /// Key of the waiter.
    pub key: Bytes,
    /// Name of the lock or election, or directory of the semaphore.
    pub name: String,
    /// Lease of the blocking session.
    pub behind: i64,
}

impl Wait {
    fn nested(session: i64, descendant: i64) -> Self {
        Self {
            session,
            key: keys::nested(session, descendant).into(),
            name: keys::NESTED_COMMAND.to_owned(),
            behind: descendant,
        }
    }
}

/// A holder or waiter.
#[derive(Debug)]
pub(super) struct Entry {
    /// Create revision, or `None` for a candidate or a try, which waits behind all keys and blocks no other entry.
    pub created: Option<i64>,
    pub session: i64,
    /// Number of permits.
    pub weight: u32,
    /// The key with which the session waits, or `None` for a foreign key, which only blocks.
    pub waiter: Option<Bytes>,
}

/// A wait queue.
#[derive(Debug)]
pub(super) struct Queue {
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
            (order, entry.session, Reverse(entry.weight), is_foreign)
        });
        // A writer and its standby reader key are one waiter.
        queue.entries.dedup_by(|a, b| {
            a.created.is_some() && (a.created, a.session) == (b.created, b.session)
        });
        Self {
            name: queue.name,
            limit: queue.limit,
            entries: queue.entries.into_iter().map(Some).collect(),
            granted: 0,
            taken: 0,
        }
    }

    /// Admits entries while they fit, and reports the session of each waiter among them.
    fn advance(&mut self, mut acquired: impl FnMut(i64)) {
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
                    acquired(entry.session);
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
    /// Returns the sessions that block the waiter, starting at the entry with index `from`.
    fn blockers(self, from: usize) -> impl DoubleEndedIterator<Item = i64> + use<'a> {
        let Self { queue, at, entry } = self;
        let older = queue.entries[from.min(at.1)..at.1].iter().flatten();
        let blocking = older.filter(move |older| {
            older.created.is_some() && !(queue.is_reader(entry) && queue.is_reader(older))
        });
        blocking.map(|older| older.session)
    }

    /// Like [`blockers`](Self::blockers), but skips those that were returned for another waiter.
    fn new_blockers(self, visited: &mut Visited) -> impl Iterator<Item = i64> + use<'a> {
        let visited = &mut visited[self.at.0][usize::from(self.queue.is_reader(self.entry))];
        let from = *visited;
        *visited = from.max(self.at.1);
        self.blockers(from)
    }

    fn wait(self, behind: i64) -> Wait {
        Wait {
            session: self.entry.session,
            key: self.entry.waiter.clone().unwrap_or_default(),
            name: self.queue.name.clone(),
            behind,
        }
    }
}

#[derive(Default)]
struct Session {
    /// Index of the queue and of the entry, for each of its entries.
    entries: Vec<(usize, usize)>,
    /// Number of its waiters that have not acquired, plus its descendants that have not finished.
    blocked: usize,
    /// Sessions of its nested commands.
    descendants: Vec<i64>,
    ancestors: Vec<i64>,
}

/// The wait-for graph.
pub(super) struct Graph {
    queues: Vec<Playing>,
    sessions: BTreeMap<i64, Session>,
}

impl Graph {
    /// Builds the graph. `queues` must include every queue in which one of their sessions is blocked.
    pub fn new(queues: impl IntoIterator<Item = Queue>) -> Self {
        let mut queues: Vec<_> = queues.into_iter().map(Playing::new).collect();
        let mut sessions: BTreeMap<i64, Session> = BTreeMap::new();
        for (number, queue) in queues.iter_mut().enumerate() {
            queue.advance(|_| {});
            for (at, entry) in queue.entries.iter().flatten().enumerate() {
                let session = sessions.entry(entry.session).or_default();
                session.entries.push((number, at));
                session.blocked += usize::from(at >= queue.granted && entry.waiter.is_some());
            }
        }
        Self { queues, sessions }
    }

    /// Makes `ancestor` wait until `descendant` has finished.
    pub fn nest(&mut self, ancestor: i64, descendant: i64) {
        let outer = self.sessions.entry(ancestor).or_default();
        outer.descendants.push(descendant);
        outer.blocked += 1;
        let inner = self.sessions.entry(descendant).or_default();
        inner.ancestors.push(ancestor);
    }

    /// Returns the descendants of `session` that are blocked.
    fn descendants(&self, session: i64) -> impl Iterator<Item = i64> {
        let all = self.sessions.get(&session).into_iter();
        let all = all.flat_map(|it| &it.descendants).copied();
        all.filter(|it| self.sessions.get(it).is_some_and(|it| it.blocked > 0))
    }

    /// Orders sessions by their newest blocked waiter. A waiter without a key in the queue counts as the newest.
    fn recency(&self, session: i64) -> (Option<i64>, i64) {
        let created = |waiter: Blocked<'_>| waiter.entry.created.unwrap_or(i64::MAX);
        (self.blocked(session).map(created).max(), session)
    }

    fn blocked(&self, session: i64) -> impl Iterator<Item = Blocked<'_>> {
        let entries = self.sessions.get(&session).into_iter();
        entries.flat_map(|it| &it.entries).filter_map(|&at| {
            let queue = &self.queues[at.0];
            let entry = queue.entries[at.1].as_ref()?;
            let is_blocked = at.1 >= queue.granted && entry.waiter.is_some();
            is_blocked.then_some(Blocked { queue, at, entry })
        })
    }

    /// Returns up to `most` waits of `sessions` and their transitive blockers outside the queue `name`, and the sessions reached.
    pub fn waits(&self, sessions: &[i64], name: &str, most: usize) -> (Vec<Wait>, BTreeSet<i64>) {
        let mut visited = vec![[0; 2]; self.queues.len()];
        let mut seen: BTreeSet<i64> = sessions.iter().copied().collect();
        let mut next: VecDeque<i64> = seen.iter().copied().collect();
        let mut waits = Vec::new();
        while let Some(session) = next.pop_front() {
            for waiter in self.blocked(session) {
                if waits.len() == most {
                    return (waits, seen);
                }
                if waiter.queue.name != name {
                    let behind = match waiter.queue.limit {
                        Some(_) => waiter.blockers(0).next(),
                        None => waiter.blockers(0).next_back(),
                    };
                    waits.extend(behind.map(|behind| waiter.wait(behind)));
                }
                let blockers = waiter.new_blockers(&mut visited);
                next.extend(blockers.filter(|blocker| seen.insert(*blocker)));
            }
            for descendant in self.descendants(session).take(most - waits.len()) {
                waits.push(Wait::nested(session, descendant));
                next.extend(seen.insert(descendant).then_some(descendant));
            }
        }
        (waits, seen)
    }

    /// Repeatedly removes the sessions that can proceed.
    pub fn retain_deadlocked(&mut self) {
        let free = self.sessions.iter().filter(|(_, it)| it.blocked == 0);
        let mut free: Vec<i64> = free.map(|(session, _)| *session).collect();
        while let Some(session) = free.pop() {
            let finished = self.sessions.remove(&session).unwrap_or_default();
            let mut unblock = |id: i64| {
                if let Some(session) = self.sessions.get_mut(&id) {
                    session.blocked -= 1;
                    free.extend((session.blocked == 0).then_some(id));
                }
            };
            finished.ancestors.into_iter().for_each(&mut unblock);
            for (queue, at) in finished.entries {
                self.queues[queue].release(at);
                self.queues[queue].advance(&mut unblock);
            }
        }
    }

    /// Returns a cycle that one of `sessions` is part of or waits for. It starts at its newest waiter, so that all clients agree
    /// on which one gives up. Call [`retain_deadlocked`](Self::retain_deadlocked) first.
    pub fn any_cycle(&self, sessions: &[i64]) -> Option<Vec<Wait>> {
        let deadlocked = sessions.iter().filter(|it| self.sessions.contains_key(it));
        let newest = *deadlocked.max_by_key(|it| self.recency(**it))?;
        let mut cycle = self.cycle(newest).or_else(|| self.cycle_ahead(newest))?;
        let start = (0..cycle.len()).max_by_key(|at| self.recency(cycle[*at].session))?;
        cycle.rotate_left(start);
        Some(cycle)
    }

    /// Returns a cycle that the deadlocked session `at` waits for.
    fn cycle_ahead(&self, mut at: i64) -> Option<Vec<Wait>> {
        let mut seen = BTreeSet::new();
        while seen.insert(at) {
            at = match self.blocked(at).next() {
                Some(waiter) => waiter.blockers(0).next()?,
                None => self.descendants(at).next()?,
            };
        }
        self.cycle(at)
    }

    /// Returns the shortest cycle through `session`, starting at it. Call [`retain_deadlocked`](Self::retain_deadlocked) first.
    pub fn cycle(&self, session: i64) -> Option<Vec<Wait>> {
        let mut visited = vec![[0; 2]; self.queues.len()];
        // The waiting session, and its waiter unless it waits for a nested command.
        let mut reached_by: BTreeMap<i64, (i64, Option<Blocked<'_>>)> = BTreeMap::new();
        let wait = |(from, waiter): (i64, Option<Blocked<'_>>), behind: i64| match waiter {
            Some(waiter) => waiter.wait(behind),
            None => Wait::nested(from, behind),
        };
        let mut next = VecDeque::from([session]);
        while let Some(at) = next.pop_front() {
            let queued = self.blocked(at).flat_map(|waiter| {
                let blockers = waiter.new_blockers(&mut visited);
                blockers.map(move |behind| (Some(waiter), behind))
            });
            let nested = self.descendants(at).map(|behind| (None, behind));
            for (waiter, behind) in queued.chain(nested) {
                if behind == session {
                    let earlier = |it: &Wait| Some(wait(*reached_by.get(&it.session)?, it.session));
                    let back = std::iter::successors(Some(wait((at, waiter), behind)), earlier);
                    let mut cycle: Vec<_> = back.collect();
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

#[cfg(test)]
mod tests {
    use super::*;

    const READ: u32 = 1;

    /// A queue of sessions with their weights, oldest first.
    fn queue(limit: Option<u32>, entries: impl IntoIterator<Item = (i64, u32)>) -> Queue {
        let entry = |(created, (session, weight))| Entry {
            created: Some(created),
            session,
            weight,
            waiter: Some(Bytes::new()),
        };
        Queue {
            name: String::new(),
            limit,
            entries: (1..).zip(entries).map(entry).collect(),
        }
    }

    /// Returns the sessions of the cycle through session 1, given that session 2 waits for a lock that session 1 holds.
    fn cycle(other: Queue) -> Option<Vec<i64>> {
        let mut graph = Graph::new([queue(None, [(1, EXCLUSIVE), (2, EXCLUSIVE)]), other]);
        graph.retain_deadlocked();
        assert_eq!(graph.any_cycle(&[1]).is_some(), graph.cycle(1).is_some());
        Some(graph.cycle(1)?.iter().map(|wait| wait.session).collect())
    }

    #[test]
    fn a_cycle_is_found_across_a_long_queue_and_omits_the_waiters_in_between() {
        for (limit, weight) in [(Some(1), 1), (None, READ), (None, EXCLUSIVE)] {
            let ahead = (2..20_000).map(|session| (session, weight));
            let entries = ahead.chain([(1, limit.unwrap_or(EXCLUSIVE))]);
            assert_eq!(cycle(queue(limit, entries)), Some(vec![1, 2]));
        }
    }

    #[test]
    fn permits_that_another_holder_can_release_are_no_deadlock() {
        assert_eq!(cycle(queue(Some(2), [(2, 1), (3, 1), (1, 1)])), None);
        assert!(cycle(queue(Some(2), [(2, 1), (3, 1), (1, 2)])).is_some());
    }

    #[test]
    fn a_reader_waits_for_a_reader_only_through_a_writer() {
        assert_eq!(cycle(queue(None, [(2, READ), (1, READ)])), None);
        let through_a_writer = queue(None, [(2, READ), (3, EXCLUSIVE), (1, READ)]);
        assert_eq!(cycle(through_a_writer), Some(vec![1, 3, 2]));
    }

    #[test]
    fn a_writer_does_not_wait_for_its_standby_reader_key() {
        let mut lock = queue(None, [(1, READ), (1, EXCLUSIVE)]);
        lock.entries[1].created = lock.entries[0].created;
        assert_eq!(cycle(lock), None);
    }

    #[test]
    fn candidates_do_not_wait_for_each_other() {
        let mut election = queue(None, [(3, EXCLUSIVE), (2, EXCLUSIVE), (1, EXCLUSIVE)]);
        election.entries[1].created = None;
        election.entries[2].created = None;
        assert_eq!(cycle(election), None);
    }
}
