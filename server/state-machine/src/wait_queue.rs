//! Wait queue queries: the live keys of a directory, ordered by create revision.

use baton_recipes_core::wait_queue::keys;

use crate::entry::KeyEntry;
use crate::key_range::KeyRange;
use crate::{Holder, State};

impl State {
    /// Returns the exclusive holder of a lock or election. Readers are not holders here.
    pub fn holder(&self, name: &[u8]) -> Option<Holder> {
        let first = self.first_created(&KeyRange::directory(name))?;
        let (first, _) = self.index.get(first)?;
        // The first key may be the writer's standby reader key, which has the same create revision.
        let key = keys::waiter(name, first.lease);
        let (own, _) = self.index.get(&key)?;
        let is_hold = first.lease != 0
            && (own.lease, own.create_revision) == (first.lease, first.create_revision);
        is_hold.then_some(Holder {
            key,
            fencing_token: own.create_revision,
        })
    }

    /// Returns the create revision of a key, if it exists.
    pub fn create_revision(&self, key: &[u8]) -> Option<i64> {
        Some(self.index.get(key)?.0.create_revision)
    }

    /// Returns the lease of a key (0 for none), if it exists.
    pub fn lease_of(&self, key: &[u8]) -> Option<i64> {
        Some(self.index.get(key)?.0.lease)
    }

    /// Returns the mod revision of a key, if it exists.
    pub fn mod_revision(&self, key: &[u8]) -> Option<i64> {
        Some(self.index.get(key)?.0.main)
    }

    /// Returns the newest key of `directory` that is older than `create_revision`.
    pub fn predecessor(&self, directory: &KeyRange, create_revision: i64) -> Option<&[u8]> {
        self.last_created(directory, create_revision, |_| true)
    }

    /// Like [`predecessor`](Self::predecessor), but skips `excluded`, which must consist of whole subdirectories.
    pub fn predecessor_but(
        &self,
        directory: &KeyRange,
        excluded: &KeyRange,
        create_revision: i64,
    ) -> Option<&[u8]> {
        self.last_created(directory, create_revision, |key| !excluded.contains(key))
    }

    /// `counts` must return the same result for all keys of a subdirectory.
    fn last_created(
        &self,
        directory: &KeyRange,
        create_revision: i64,
        counts: impl Fn(&[u8]) -> bool,
    ) -> Option<&[u8]> {
        let before = create_revision - 1;
        let Some(covering) = self.index.covering(directory) else {
            let created = self.created_in(directory);
            let earlier = created.filter(|(created, key)| *created <= before && counts(key));
            return Some(earlier.max()?.1);
        };
        let last = covering.last_created(i64::MIN, before, 1);
        self.created(last)
            .filter(|(_, key)| counts(key))
            .max()
            .map(|(_, key)| key)
    }

    /// Returns the oldest key of `directory` that is newer than `create_revision`.
    pub fn successor(&self, directory: &KeyRange, create_revision: i64) -> Option<&[u8]> {
        let after = create_revision + 1;
        let Some(covering) = self.index.covering(directory) else {
            let created = self.created_in(directory);
            let later = created.filter(|(created, _)| *created >= after);
            return Some(later.min()?.1);
        };
        let first = covering.first_created(after, i64::MAX, 1);
        self.created(first).min().map(|(_, key)| key)
    }

    /// Returns the keys of `directory` older than `create_revision`, unordered: all of them, or at least `enough`.
    pub fn earlier(&self, directory: &KeyRange, create_revision: i64, enough: usize) -> Vec<&[u8]> {
        let before = create_revision - 1;
        match self.index.covering(directory) {
            Some(covering) => {
                let first = covering.first_created(i64::MIN, before, enough);
                self.created(first).map(|(_, key)| key).collect()
            }
            None => {
                let created = self.created_in(directory);
                let earlier = created.filter(|(created, _)| *created <= before);
                earlier.take(enough).map(|(_, key)| key).collect()
            }
        }
    }

    /// Returns the oldest key of `directory`.
    pub fn first_created(&self, directory: &KeyRange) -> Option<&[u8]> {
        let Some(covering) = self.index.covering(directory) else {
            return Some(self.created_in(directory).min()?.1);
        };
        let first = covering.first_created(i64::MIN, i64::MAX, 1);
        self.created(first).min().map(|(_, key)| key)
    }

    /// Counts the keys of `directory` older than `revision`, in linear time.
    pub fn ahead(&self, directory: &KeyRange, revision: i64) -> usize {
        match self.index.covering(directory) {
            Some(covering) => covering.created_before(revision),
            None => {
                let created = self.created_in(directory);
                created.filter(|(created, _)| *created < revision).count()
            }
        }
    }

    /// Returns the keys in `range`, ordered by directory and then by create revision.
    pub fn by_directory(&self, range: &KeyRange) -> impl Iterator<Item = &[u8]> {
        self.index.by_directory(range).map(KeyEntry::key)
    }

    /// Pairs each live key with its create revision.
    fn created(&self, keys: Vec<Vec<u8>>) -> impl Iterator<Item = (i64, &[u8])> {
        let found = keys.into_iter().filter_map(|key| self.index.find(&key));
        found.filter_map(|entry| Some((entry.created()?, entry.key())))
    }

    /// Scans `directory`. This is the fallback when it has too many subdirectories for the index.
    fn created_in(&self, directory: &KeyRange) -> impl Iterator<Item = (i64, &[u8])> {
        let keys = self.index.live(directory);
        keys.filter_map(|entry| Some((entry.created()?, entry.key())))
    }
}
