//! Who stands in line under a name: live keys of a directory, in the order of their create revisions.

use bytes::Bytes;

use crate::State;
use crate::entry::KeyEntry;
use crate::key_range::KeyRange;

/// A lease as keys have it.
pub fn hex(lease: i64) -> String {
    let sign = if lease < 0 { "-" } else { "" };
    format!("{sign}{:x}", lease.unsigned_abs())
}

/// The key by which the owner of `lease` stands in line for `name`.
pub fn place(name: &[u8], lease: i64) -> Bytes {
    [name, b"/", hex(lease).as_bytes()].concat().into()
}

/// Who has a lock, or leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The key of the hold.
    pub key: Bytes,
    /// Its create revision.
    pub fencing_token: i64,
}

impl State {
    /// Who holds a lock, or leads. Those who only read together hold nothing.
    pub fn holder(&self, name: &[u8]) -> Option<Holder> {
        let first = self.first_created(&KeyRange::directory(name))?;
        let (first, _) = self.index.get(first)?;
        // Whoever writes may have another place, among those who read, which was made at the same revision.
        let key = place(name, first.lease);
        let (own, _) = self.index.get(&key)?;
        let is_hold = first.lease != 0
            && (own.lease, own.create_revision) == (first.lease, first.create_revision);
        is_hold.then_some(Holder {
            key,
            fencing_token: own.create_revision,
        })
    }

    /// The create revision of a key, `None` where it does not exist.
    pub fn create_revision(&self, key: &[u8]) -> Option<i64> {
        Some(self.index.get(key)?.0.create_revision)
    }

    /// The lease that a key is attached to, 0 for none; `None` where it does not exist.
    pub fn lease_of(&self, key: &[u8]) -> Option<i64> {
        Some(self.index.get(key)?.0.lease)
    }

    /// The revision of a key's last modification, `None` where it does not exist.
    pub fn mod_revision(&self, key: &[u8]) -> Option<i64> {
        Some(self.index.get(key)?.0.main)
    }

    /// The key of `directory` created last before `create_revision`.
    pub fn predecessor(&self, directory: &KeyRange, create_revision: i64) -> Option<&[u8]> {
        self.last_created(directory, create_revision, |_| true)
    }

    /// The same without the keys of `apart`, which has whole directories of it.
    pub fn predecessor_but(
        &self,
        directory: &KeyRange,
        apart: &KeyRange,
        create_revision: i64,
    ) -> Option<&[u8]> {
        self.last_created(directory, create_revision, |key| !apart.contains(key))
    }

    /// `counts` says the same of all keys of a directory.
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

    /// The key of `directory` created first after `create_revision`.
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

    /// Keys of `directory` created before `create_revision`, in no order: all, or at least `most`.
    pub fn earlier(&self, directory: &KeyRange, create_revision: i64, most: usize) -> Vec<&[u8]> {
        let before = create_revision - 1;
        match self.index.covering(directory) {
            Some(covering) => {
                let first = covering.first_created(i64::MIN, before, most);
                self.created(first).map(|(_, key)| key).collect()
            }
            None => {
                let created = self.created_in(directory);
                let earlier = created.filter(|(created, _)| *created <= before);
                earlier.take(most).map(|(_, key)| key).collect()
            }
        }
    }

    /// The key of `directory` created first.
    pub fn first_created(&self, directory: &KeyRange) -> Option<&[u8]> {
        let Some(covering) = self.index.covering(directory) else {
            return Some(self.created_in(directory).min()?.1);
        };
        let first = covering.first_created(i64::MIN, i64::MAX, 1);
        self.created(first).min().map(|(_, key)| key)
    }

    /// How many keys of `directory` were created before `revision`. Visits each.
    pub fn ahead(&self, directory: &KeyRange, revision: i64) -> usize {
        match self.index.covering(directory) {
            Some(covering) => covering.created_before(revision),
            None => {
                let created = self.created_in(directory);
                created.filter(|(created, _)| *created < revision).count()
            }
        }
    }

    /// The keys of all directories in `range`, one directory after the other, and in each the first created first.
    pub fn by_directory(&self, range: &KeyRange) -> impl Iterator<Item = &[u8]> {
        self.index.by_directory(range).map(KeyEntry::key)
    }

    /// Live keys, each with its create revision.
    fn created(&self, keys: Vec<Vec<u8>>) -> impl Iterator<Item = (i64, &[u8])> {
        let found = keys.into_iter().filter_map(|key| self.index.find(&key));
        found.filter_map(|entry| Some((entry.created()?, entry.key())))
    }

    /// By a scan: the index keeps no order over so many directories.
    fn created_in(&self, directory: &KeyRange) -> impl Iterator<Item = (i64, &[u8])> {
        let keys = self.index.live(directory);
        keys.filter_map(|entry| Some((entry.created()?, entry.key())))
    }
}
