//! Wait queue queries: the live keys of a directory, ordered by create revision.
//!
//! Every `directory` parameter is a [`KeyRange::directory`].

use baton_recipes_core::wait_queue::{keys, lock};
use bytes::Bytes;

use crate::directories::Listed;
use crate::entry::KeyEntry;
use crate::key_range::KeyRange;
use crate::{Holder, State};

/// First feature level at whose commands a [numbered writer](baton_recipes_core::name::WRITERS) counts as a holder, for write guards and the hold
/// history. The level in the command selects the rule, so that members of all releases apply the command alike.
pub const NUMBERED_WRITERS_LEVEL: u32 = 13;

impl State {
    /// Returns the exclusive holder of a lock or election. Readers are not holders here.
    pub fn holder(&self, name: &[u8]) -> Option<Holder> {
        self.holder_at(name, NUMBERED_WRITERS_LEVEL)
    }

    /// Returns the [`holder`](Self::holder) by the rules of a feature level.
    pub(crate) fn holder_at(&self, name: &[u8], level: u32) -> Option<Holder> {
        let first_key = self.first_created(&KeyRange::directory(name))?;
        let (first, _) = self.index.get(first_key)?;
        let is_writer = level >= NUMBERED_WRITERS_LEVEL
            && keys::waiter_directory(first_key, first.lease).map(lock::strip_writer) == Some(name);
        let key = match is_writer {
            true => Bytes::copy_from_slice(first_key),
            // The first key may be the writer's standby reader key, which has the same create revision.
            false => keys::waiter(name, first.lease),
        };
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

    /// Returns the length of a key's value, or 0 if the key does not exist.
    pub fn value_len(&self, key: &[u8]) -> usize {
        self.index.find(key).map_or(0, crate::quotas::value_len)
    }

    /// Returns the mod revision of a key, if it exists.
    pub fn mod_revision(&self, key: &[u8]) -> Option<i64> {
        Some(self.index.get(key)?.0.main)
    }

    /// Returns the revision of a key's last put, even if the key is deleted but not yet compacted.
    pub fn last_put(&self, key: &[u8]) -> Option<i64> {
        let key = KeyRange::new(Bytes::copy_from_slice(key), Bytes::new());
        let changes = self.index.all_after(&key, None).next()?.changes();
        let puts = changes.filter(|(change, _)| !change.is_tombstone());
        puts.last().map(|(change, _)| change.main)
    }

    /// Returns the newest key of `directory` that is older than `create_revision`.
    pub fn predecessor(&self, directory: &KeyRange, create_revision: i64) -> Option<&[u8]> {
        let older = self.created(directory, 0, create_revision - 1);
        let last = older.filter_map(|mut keys| keys.next_back());
        self.key_of(last.max_by(Listed::compare)?)
    }

    /// Like [`predecessor`](Self::predecessor), but skips the subdirectory `excluded`.
    pub fn predecessor_but(
        &self,
        directory: &KeyRange,
        excluded: &KeyRange,
        create_revision: i64,
    ) -> Option<&[u8]> {
        let older = self.created(directory, 0, create_revision - 1);
        let last = older.filter_map(|keys| {
            let mut keys = keys.rev().take_while(|it| !excluded.contains(it.directory));
            // `excluded` may be a part of a flat directory.
            keys.find(|it| !excluded.contains(&it.key()))
        });
        self.key_of(last.max_by(Listed::compare)?)
    }

    /// Returns the oldest key of `directory` that is newer than `create_revision`.
    pub fn successor(&self, directory: &KeyRange, create_revision: i64) -> Option<&[u8]> {
        let newer = self.created(directory, create_revision.saturating_add(1), i64::MAX);
        let first = newer.filter_map(|mut keys| keys.next());
        self.key_of(first.min_by(Listed::compare)?)
    }

    /// Returns the oldest key of `directory`.
    pub fn first_created(&self, directory: &KeyRange) -> Option<&[u8]> {
        self.successor(directory, 0)
    }

    /// Returns the oldest key of `directory` that is wanted. Stops at the first such key of each subdirectory.
    pub fn first_created_where(
        &self,
        directory: &KeyRange,
        mut is_wanted: impl FnMut(&[u8]) -> bool,
    ) -> Option<&[u8]> {
        let mut first: Option<Listed<'_>> = None;
        for keys in self.created(directory, 0, i64::MAX) {
            let mut older =
                keys.take_while(move |it| first.is_none_or(|first| it.compare(&first).is_lt()));
            first = older.find(|it| is_wanted(&it.key())).or(first);
        }
        self.key_of(first?)
    }

    /// Returns the revision at which the oldest key of `directory`, created at `create_revision`, stopped waiting for older keys.
    /// Falls back to `create_revision` if that happened before this state was loaded.
    pub fn first_since(&self, directory: &KeyRange, create_revision: i64) -> i64 {
        let queue = self.index.directories().under(directory);
        let advanced_at = queue.advanced_at(create_revision);
        advanced_at.unwrap_or_default().max(create_revision)
    }

    /// Returns the keys of `directory` created at or before `revision`, each with its create revision, unordered.
    pub fn created_until<'a>(
        &'a self,
        directory: &'a KeyRange,
        revision: i64,
    ) -> impl Iterator<Item = (i64, Vec<u8>)> {
        let keys = self.created(directory, 0, revision).flatten();
        keys.map(|it| (it.create_revision, it.key()))
    }

    /// Counts the keys of `directory` older than `revision`.
    pub fn ahead(&self, directory: &KeyRange, revision: i64) -> usize {
        let queue = self.index.directories().under(directory);
        queue.created_before(revision)
    }

    /// Sums the permits of the keys older than `revision` in a semaphore's queue. Returns at most `limit + 1`.
    pub fn permits_ahead(&self, directory: &KeyRange, revision: i64, limit: u32) -> u64 {
        let queue = self.index.directories().under(directory);
        queue.permits_before(revision).min(u64::from(limit) + 1)
    }

    /// Returns the keys of the directories in `range`, ordered by directory and then by create revision.
    pub fn by_directory(&self, range: &KeyRange) -> impl DoubleEndedIterator<Item = &[u8]> {
        self.index.by_directory(range).map(KeyEntry::key)
    }

    /// Returns the lowest key in `range`.
    pub fn first_key(&self, range: &KeyRange) -> Option<&[u8]> {
        self.index.live(range).next().map(KeyEntry::key)
    }

    /// Counts the keys in `range`, without visiting them.
    pub fn count_keys(&self, range: &KeyRange) -> usize {
        self.index.count(range)
    }

    /// Returns, for each subdirectory, the keys with a create revision in `min..=max`, oldest first.
    fn created<'a>(
        &'a self,
        directory: &'a KeyRange,
        min: i64,
        max: i64,
    ) -> impl Iterator<Item = impl DoubleEndedIterator<Item = Listed<'a>>> {
        self.index.directories().under(directory).created(min, max)
    }

    fn key_of(&self, listed: Listed<'_>) -> Option<&[u8]> {
        self.index.find(&listed.key()).map(KeyEntry::key)
    }
}
