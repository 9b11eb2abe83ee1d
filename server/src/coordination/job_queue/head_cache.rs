//! A cache of the first available jobs of each queue, so that a claim need not scan past all claimed jobs.
//!
//! The cache follows the watch ring and is only a hint: each job is checked against the state before it is handed out. Jobs are
//! reserved while a claim is in flight, so concurrent calls on one member never race for the same job.

use std::collections::{BTreeMap, BTreeSet};

use baton_recipes_core::job_queue::policy::Spread;
use baton_recipes_core::job_queue::{Candidate, Dir};
use baton_state_machine::{Event, EventKind, State};
use bytes::Bytes;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use super::queue::Queue;
use crate::core::Core;
use crate::watch::Ring;

/// Number of cached queues at which idle ones are evicted.
const QUEUES_MAX: usize = 1000;
/// Beyond this many revisions, a rescan is cheaper than catching up.
const CHANGES_MAX: usize = 1000;
/// Maximum cached jobs per queue.
const CACHED_MAX: usize = 10_000;

/// The job queue state that a member's calls share.
#[derive(Debug, Default)]
pub(crate) struct JobQueues {
    heads: Mutex<BTreeMap<String, HeadCache>>,
    /// Avoids races with the calls of other members.
    pub(super) spread: Spread,
    /// Held while promoting delayed jobs.
    pub(super) promoting: tokio::sync::Mutex<()>,
}

impl JobQueues {
    pub(super) fn head(&self, queue: &Queue) -> MappedMutexGuard<'_, HeadCache> {
        let name = queue.keys.name();
        let mut heads = self.heads.lock();
        if heads.len() >= QUEUES_MAX {
            heads.retain(|other, head| !head.reserved.is_empty() || other == name);
        }
        MutexGuard::map(heads, |heads| heads.entry(name.to_owned()).or_default())
    }
}

#[derive(Debug, Default)]
pub(super) struct HeadCache {
    available: BTreeSet<Candidate>,
    /// Jobs after this one are not cached. `None` if the whole queue is.
    last: Option<Candidate>,
    /// The revision that the cache reflects.
    revision: i64,
    /// Entry keys of the reserved jobs.
    reserved: BTreeSet<Bytes>,
}

impl HeadCache {
    /// Reserves the first `limit` available jobs. The caller must [unreserve](Self::unreserve) them, claimed or not.
    pub(super) fn reserve(&mut self, queue: &Queue, core: &Core, limit: usize) -> Vec<Candidate> {
        let state = core.state().read();
        if !self.catch_up(queue, &state, core.history().ring()) {
            self.rescan(queue, &state, limit);
        }
        self.revision = state.revision();
        let mut jobs = Vec::new();
        loop {
            while jobs.len() < limit
                && let Some(cached) = self.available.pop_first()
            {
                let current = queue.candidate_by_id(&state, &cached.id);
                match current.filter(Candidate::is_available) {
                    Some(current) if current == cached => jobs.push(current),
                    // The job has been retried since, and has a new position.
                    Some(current) => self.insert(current),
                    None => {}
                }
            }
            if jobs.len() == limit || self.last.is_none() {
                break;
            }
            jobs.clear();
            self.rescan(queue, &state, limit);
        }
        self.reserved.extend(jobs.iter().map(|job| job.key.clone()));
        jobs
    }

    pub(super) fn unreserve(&mut self, jobs: Vec<Candidate>) {
        for job in jobs {
            self.reserved.remove(&job.key);
            self.insert(job);
        }
    }

    fn insert(&mut self, job: Candidate) {
        if self.last.as_ref().is_none_or(|last| job <= *last) {
            self.available.insert(job);
        }
        if self.available.len() > CACHED_MAX {
            self.available.pop_last();
            self.last = self.available.last().cloned();
        }
    }

    /// Refills the cache by merging both entry directories, which the state indexes in creation order. It caches `limit` jobs
    /// plus one for each job skipped, which amortizes the scan.
    fn rescan(&mut self, queue: &Queue, state: &State, limit: usize) {
        let ranges = Candidate::DIRS.map(|dir| (dir, queue.range(dir)));
        let [mut plain, mut items] = ranges.each_ref().map(|(dir, range)| {
            let candidate = |key| queue.candidate(state, *dir, key);
            state.by_directory(range).filter_map(candidate).peekable()
        });
        (self.available, self.last) = (BTreeSet::new(), None);
        let mut skipped = 0;
        while self.available.len() < limit + skipped {
            let is_plain = match (plain.peek(), items.peek()) {
                (Some(job), Some(item)) => job < item,
                (job, _) => job.is_some(),
            };
            let next = if is_plain { &mut plain } else { &mut items };
            let Some(job) = next.next() else { return };
            match job.is_available() && !self.reserved.contains(&job.key) {
                true => drop(self.available.insert(job)),
                false => skipped += 1,
            }
        }
        self.last = self.available.last().cloned();
    }

    /// Adds the jobs that have become available. Returns false if the ring no longer has all changes, or there are too many.
    fn catch_up(&mut self, queue: &Queue, state: &State, ring: &Ring) -> bool {
        let behind = state.revision() - self.revision;
        if behind == 0 {
            return true;
        }
        let changes = ring.read(self.revision + 1, state.revision(), CHANGES_MAX);
        let Some(changes) = changes.filter(|changes| changes.len() as i64 == behind) else {
            return false;
        };
        for event in changes.iter().flat_map(|changes| changes.events()) {
            let job = made_available(queue, state, event);
            if let Some(job) = job.filter(|job| !self.reserved.contains(&job.key)) {
                self.insert(job);
            }
        }
        true
    }
}

/// Returns the job whose entry `event` created or whose claim it deleted.
fn made_available(queue: &Queue, state: &State, event: &Event) -> Option<Candidate> {
    let id = |dir| queue.keys.id(dir, &event.kv.key);
    let id = match event.kind {
        EventKind::Put if event.kv.version > 1 => None,
        EventKind::Put => Candidate::DIRS.into_iter().find_map(id),
        EventKind::Delete => id(Dir::Claim),
    };
    queue.candidate_by_id(state, id?)
}
