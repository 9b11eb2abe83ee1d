//! The holders and waiters of a lock, an election or a semaphore, derived from its keys.
//!
//! The server, the library and `batonctl` read the keys in their own ways, and all report them through [`Status`].

use std::collections::BTreeSet;

use baton_proto::mvccpb::KeyValue;

use super::election::{leader_key_of, priority_of};
use super::{Position, lock, semaphore};

/// A wait queue and its candidates with a priority.
#[derive(Debug)]
pub struct Status {
    name: String,
    limit: Option<u32>,
    /// One key per holder or waiter, oldest first.
    queue: Vec<KeyValue>,
    /// Number of keys at the front of `queue` that wait for no other key.
    front: usize,
    /// In order of succession.
    candidates: Vec<(u16, KeyValue)>,
}

impl Status {
    /// Returns the status of a lock or an election. `queue` has the keys under `<name>/`, oldest first.
    pub fn of_lock(name: String, mut queue: Vec<KeyValue>) -> Self {
        let is_reader = |pair: &KeyValue| lock::is_reader(&name, &pair.key);
        // A writer's standby reader key has the writer's create revision and lease.
        let waiter = |pair: &KeyValue| (pair.create_revision, pair.lease);
        let writers = queue.iter().filter(|pair| !is_reader(pair));
        let writers: BTreeSet<_> = writers.map(waiter).collect();
        queue.retain(|pair| !is_reader(pair) || !writers.contains(&waiter(pair)));
        Self {
            front: lock::holder_count(queue.iter().map(is_reader)),
            name,
            limit: None,
            queue,
            candidates: Vec::new(),
        }
    }

    /// Returns the status of the semaphore in `directory`. `queue` has the keys of its [`semaphore::queue`], oldest first.
    pub fn of_semaphore(directory: String, limit: u32, queue: Vec<KeyValue>) -> Self {
        Self {
            front: semaphore::holder_count(&queue, limit),
            name: directory,
            limit: Some(limit),
            queue,
            candidates: Vec::new(),
        }
    }

    /// Sets the candidates with a priority, given the keys under [`keys::candidates`](super::keys::candidates) in any order.
    ///
    /// Omits the key with which the leader has waited, if that has yet to be deleted. The server
    /// deletes it when it promotes a candidate, so if the leader's lease `is_sdk_session`, only a
    /// handover leaves one. Otherwise any older key of the leader's session may be that key.
    pub fn set_candidates(
        &mut self,
        mut keys: Vec<KeyValue>,
        is_sdk_session: impl Fn(i64) -> bool,
    ) {
        if let Some(leader) = self.queue.first() {
            let elected_at = leader.create_revision;
            let is_leftover = |pair: &KeyValue| {
                leader_key_of(&pair.key).is_some_and(|(_, key)| key == leader.key)
                    && pair.create_revision < elected_at
                    && (pair.mod_revision == elected_at || !is_sdk_session(leader.lease))
            };
            keys.retain(|pair| !is_leftover(pair));
        }
        self.candidates = succession(keys);
    }

    /// Returns the name of the lock or election, or the directory of the semaphore.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the total number of permits, or `None` if this is not a semaphore.
    pub fn limit(&self) -> Option<u32> {
        self.limit
    }

    /// Returns the keys of the wait queue, oldest first.
    pub fn queue(&self) -> impl Iterator<Item = StatusEntry<'_>> {
        self.queue
            .iter()
            .enumerate()
            .map(|(index, pair)| StatusEntry {
                status: self,
                index,
                pair,
                priority: None,
            })
    }

    /// Returns the waiting candidates with a priority, in order of succession.
    pub fn candidates(&self) -> impl Iterator<Item = StatusEntry<'_>> {
        let candidates = self.candidates.iter().enumerate();
        candidates.map(|(rank, (priority, pair))| StatusEntry {
            status: self,
            index: self.queue.len() + rank,
            pair,
            priority: Some(*priority),
        })
    }

    /// Returns the [`queue`](Self::queue) and then the [`candidates`](Self::candidates), which is the order of acquisition.
    pub fn entries(&self) -> impl Iterator<Item = StatusEntry<'_>> {
        self.queue().chain(self.candidates())
    }

    /// Returns the entries at position 0, including foreign keys, which block later waiters as a holder does.
    pub fn front(&self) -> impl Iterator<Item = StatusEntry<'_>> {
        self.queue().take(self.front)
    }

    /// Returns the holders.
    pub fn holders(&self) -> impl Iterator<Item = StatusEntry<'_>> {
        self.front().filter(|entry| !entry.is_foreign())
    }

    /// Returns the waiters, including candidates with a priority.
    pub fn waiters(&self) -> impl Iterator<Item = StatusEntry<'_>> {
        let behind = self.entries().skip(self.front);
        behind.filter(|entry| !entry.is_foreign())
    }

    /// Returns the foreign keys, oldest first. Each blocks the waiters that join after it.
    pub fn blockers(&self) -> impl Iterator<Item = StatusEntry<'_>> {
        self.queue().filter(StatusEntry::is_foreign)
    }
}

/// A holder, a waiter or a foreign key.
#[derive(Clone, Copy, Debug)]
pub struct StatusEntry<'a> {
    status: &'a Status,
    /// Index in [`Status::entries`].
    pub index: usize,
    /// The entry's key.
    pub pair: &'a KeyValue,
    /// Set only for a waiting candidate with a priority.
    pub priority: Option<u16>,
}

impl StatusEntry<'_> {
    /// Returns 0 for every key at the [front](Status::front), 1 for the next key, and so on.
    pub fn position(&self) -> usize {
        (self.index + 1).saturating_sub(self.status.front)
    }

    /// Whether the key is in the wait queue without being a session's holder or waiter, such as data or a nested lock.
    pub fn is_foreign(&self) -> bool {
        let (name, KeyValue { key, lease, .. }) = (&self.status.name, self.pair);
        if self.priority.is_some() {
            false
        } else if self.status.limit.is_some() {
            *lease == 0 || Position::parse(key, *lease).is_none_or(|it| it.name() != *name)
        } else {
            !lock::is_waiter(name.as_bytes(), key, *lease)
        }
    }

    /// Whether the key holds or requests a lock in shared mode.
    pub fn is_reader(&self) -> bool {
        self.status.limit.is_none() && lock::is_reader(&self.status.name, &self.pair.key)
    }

    /// Returns the number of permits held or requested, or 0 if this is not a semaphore.
    pub fn permits(&self) -> u32 {
        let limit = self.status.limit;
        limit.map_or(0, |_| semaphore::permits_of(&self.pair.key))
    }
}

/// Sorts candidates into the order in which they will lead, each with its priority. Omits keys that are not candidates.
pub fn succession(keys: Vec<KeyValue>) -> Vec<(u16, KeyValue)> {
    let with_priority = |pair: KeyValue| Some((priority_of(&pair.key)?, pair));
    let mut candidates: Vec<_> = keys.into_iter().filter_map(with_priority).collect();
    candidates.sort_by_key(|(priority, pair)| (*priority, pair.create_revision));
    candidates
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a key whose create revision is its lease.
    fn pair(key: &str, lease: i64) -> KeyValue {
        KeyValue {
            key: key.to_owned().into(),
            create_revision: lease,
            lease,
            ..KeyValue::default()
        }
    }

    /// Returns keys that are attached to the lease in their last digit.
    fn pairs(keys: &[&str]) -> Vec<KeyValue> {
        let lease = |key: &str| key[key.len() - 1..].parse().unwrap_or(0);
        keys.iter().map(|key| pair(key, lease(key))).collect()
    }

    fn of_lock(name: &str, keys: &[&str]) -> Status {
        Status::of_lock(name.to_owned(), pairs(keys))
    }

    /// Returns the leases of the holders and of the waiters.
    fn leases(status: &Status) -> (Vec<i64>, Vec<i64>) {
        let holders = status.holders().map(|it| it.pair.lease).collect();
        (holders, status.waiters().map(|it| it.pair.lease).collect())
    }

    #[test]
    fn the_readers_before_the_first_writer_hold() {
        let keys = [
            "a/+readers/0/1",
            "a/+readers/0/2",
            "a/+writers/1/3",
            "a/+readers/0/4",
        ];
        let status = of_lock("a", &keys);
        assert_eq!(leases(&status), (vec![1, 2], vec![3, 4]));
        assert!(status.entries().map(|it| it.position()).eq([0, 0, 1, 2]));
    }

    #[test]
    fn a_writer_with_a_standby_reader_key_is_one_holder() {
        let status = of_lock("a", &["a/+readers/0/1", "a/1", "a/+readers/0/2"]);
        assert_eq!(leases(&status), (vec![1], vec![2]));
    }

    #[test]
    fn a_foreign_key_blocks_without_holding_or_waiting() {
        let status = of_lock("a", &["a/+readers-data", "a/+readers/0/2", "a/b/3"]);
        assert_eq!(leases(&status), (vec![], vec![2]));
        assert_eq!(status.front().count(), 1);
        assert!(status.blockers().map(|it| it.index).eq([0, 2]));
    }

    #[test]
    fn a_lock_that_is_named_like_a_readers_directory_is_exclusive() {
        let status = of_lock("a/+readers/0", &["a/+readers/0/1", "a/+readers/0/2"]);
        assert_eq!(leases(&status), (vec![1], vec![2]));
    }

    #[test]
    fn candidates_wait_behind_the_queue_by_priority_and_then_by_age() {
        let mut status = of_lock("a", &["a/1", "a/5"]);
        status.set_candidates(
            pairs(&[
                "baton.recipes/candidates/a/00002/3",
                "baton.recipes/candidates/a/00002/2",
                "baton.recipes/candidates/a/00001/4",
            ]),
            |_| false,
        );
        assert_eq!(leases(&status), (vec![1], vec![5, 4, 2, 3]));
    }

    #[test]
    fn a_malformed_key_is_not_a_candidate() {
        let mut status = of_lock("a", &["a/1"]);
        status.set_candidates(pairs(&["baton.recipes/candidates/a/data"]), |_| false);
        assert_eq!(status.candidates().count(), 0);
    }

    #[test]
    fn a_candidate_of_the_leaders_session_is_listed_unless_it_has_become_that_leader() {
        // The leader was elected at revision 5.
        let is_listed = |create_revision, mod_revision, is_sdk_session| {
            let mut status = of_lock("a", &["a/5"]);
            let candidate = KeyValue {
                create_revision,
                mod_revision,
                ..pair("baton.recipes/candidates/a/00002/5", 5)
            };
            status.set_candidates(vec![candidate], |_| is_sdk_session);
            status.candidates().count() == 1
        };
        for is_sdk_session in [false, true] {
            assert!(is_listed(6, 6, is_sdk_session));
            assert!(!is_listed(4, 5, is_sdk_session));
            assert_eq!(is_listed(4, 4, is_sdk_session), is_sdk_session);
        }
    }

    #[test]
    fn permits_are_held_up_to_the_limit() {
        let keys = pairs(&[
            "baton.recipes/semaphore/s/line/0/2/1",
            "baton.recipes/semaphore/s/line/0/2/2",
            "baton.recipes/semaphore/s/line/0/1/3",
        ]);
        let status = Status::of_semaphore("baton.recipes/semaphore/s".to_owned(), 3, keys);
        assert_eq!(leases(&status), (vec![1], vec![2, 3]));
    }
}
