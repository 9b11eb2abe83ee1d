//! The index entry of a key: its newest change, its cached value and its uncompacted history.

use bytes::{Buf, Bytes};

use crate::Archive;
use crate::changes::{Change, Changes, Encoded, NUMBERS, number};
use crate::sorted::Item;

/// A key, its newest change and its cached value (if any), in one allocation:
///
/// ```text
/// length of the key, key, numbers of the change, value
/// ```
///
/// Numbers are encoded as varints.
#[derive(Clone, Debug)]
struct Newest(Box<[u8]>);

/// Equality ignores whether the value is cached.
impl PartialEq for Newest {
    fn eq(&self, other: &Self) -> bool {
        let ((change, value), (other_change, other_value)) = (self.change(), other.change());
        let may_be_equal = value.zip(other_value).is_none_or(|(a, b)| a == b);
        self.key() == other.key() && change == other_change && may_be_equal
    }
}

impl Newest {
    fn new(key: &[u8], change: &Change, value: Option<&[u8]>) -> Self {
        let numbers: [u64; NUMBERS] = [
            change.version.cast_unsigned(),
            change.main.cast_unsigned(),
            u64::from(change.sub) << 1 | u64::from(value.is_none()),
            // For most keys this difference is 0 or small.
            change
                .main
                .wrapping_sub(change.create_revision)
                .cast_unsigned(),
            change.lease.cast_unsigned(),
            u64::from(change.row_bytes),
        ];
        let mut key_len = Encoded::default();
        key_len.add(key.len() as u64);
        let mut encoded = Encoded::default();
        numbers.into_iter().for_each(|number| encoded.add(number));
        Self(
            [
                key_len.bytes(),
                key,
                encoded.bytes(),
                value.unwrap_or_default(),
            ]
            .concat()
            .into(),
        )
    }

    /// Splits the buffer into the key and the rest.
    fn split(&self) -> (&[u8], &[u8]) {
        let mut rest = &self.0[..];
        let len = number(&mut rest) as usize;
        rest.split_at(len)
    }

    fn key(&self) -> &[u8] {
        self.split().0
    }

    fn change(&self) -> Visible<'_> {
        let (_, mut rest) = self.split();
        let [version, main, sub, age, lease, row_bytes] = [(); NUMBERS].map(|()| number(&mut rest));
        let main = main.cast_signed();
        let change = Change {
            main,
            sub: (sub >> 1) as u32,
            row_bytes: row_bytes as u32,
            create_revision: main.wrapping_sub(age.cast_signed()),
            version: version.cast_signed(),
            lease: lease.cast_signed(),
        };
        let is_here = sub & 1 == 0;
        (change, is_here.then_some(rest))
    }

    /// The change, and its value without a copy.
    fn into_parts(self) -> (Change, Option<Bytes>) {
        let (change, value) = self.change();
        let value = match value.map(<[u8]>::len) {
            None => None,
            Some(0) => Some(Bytes::new()),
            Some(len) => {
                let mut bytes = Bytes::from(self.0);
                bytes.advance(bytes.len() - len);
                Some(bytes)
            }
        };
        (change, value)
    }
}

/// A key and its changes. There can be millions of entries, so the layout is compact.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct KeyEntry {
    newest: Newest,
    /// Superseded changes, oldest first. Compaction removes them incrementally. `None` if there are none, as for most keys.
    older: Option<Box<Changes>>,
}

impl Item for KeyEntry {
    const IS_INDIRECT: bool = true;

    fn key(&self) -> &[u8] {
        self.newest.key()
    }
}

/// A change of a key, with its value where that is in memory.
pub(crate) type Visible<'a> = (Change, Option<&'a [u8]>);

/// Passes the value of a change to `read`, loading it from `archive` if it is not cached.
pub(crate) fn with_value<T>(
    (change, value): Visible<'_>,
    archive: &dyn Archive,
    read: impl FnOnce(&[u8]) -> T,
) -> T {
    match value {
        Some(value) => read(value),
        None => read(&archive.read(change.rev()).value),
    }
}

impl KeyEntry {
    /// `value` is `None` if it is not cached.
    pub fn new(key: &[u8], newest: &Change, value: Option<&[u8]>) -> Self {
        Self {
            newest: Newest::new(key, newest, value),
            older: None,
        }
    }

    pub fn key(&self) -> &[u8] {
        self.newest.key()
    }

    /// Reads the first byte of the entry's allocation, to prefetch it.
    pub fn first_byte(&self) -> u8 {
        self.newest.0[0]
    }

    /// The newest change and its value, unless the key is deleted.
    pub fn live(&self) -> Option<Visible<'_>> {
        Some(self.newest.change()).filter(|(change, _)| !change.is_tombstone())
    }

    /// Returns the change that is visible at `revision`.
    pub fn at(&self, revision: i64) -> Option<Visible<'_>> {
        let (newest, value) = self.newest.change();
        let (change, value) = if newest.main <= revision {
            (newest, value)
        } else {
            let older = self.older().split(|change| change.main <= revision);
            (older.before?, None)
        };
        (!change.is_tombstone()).then_some((change, value))
    }

    pub fn newest(&self) -> Change {
        self.newest.change().0
    }

    pub fn older(&self) -> &Changes {
        static NONE: Changes = Changes::NONE;
        self.older.as_deref().unwrap_or(&NONE)
    }

    /// Whether the key is live and has superseded changes.
    pub fn is_rewritten(&self) -> bool {
        self.older.is_some() && self.live().is_some()
    }

    /// All changes, oldest first.
    pub fn changes(&self) -> impl Iterator<Item = Visible<'_>> {
        self.changes_from(0)
    }

    /// Iterates over the changes after the first `skipped`. The newest change is never skipped.
    pub fn changes_from(&self, skipped: usize) -> impl Iterator<Item = Visible<'_>> {
        let older = self.older().iter_from(skipped);
        let older = older.map(|change| (change, None));
        older.chain([self.newest.change()])
    }

    /// Whether the value is not cached.
    pub fn lacks_value(&self) -> bool {
        self.newest.change().1.is_none()
    }

    /// Size of the allocation for the key and its newest value. Does not dereference it.
    pub fn newest_bytes(&self) -> usize {
        self.newest.0.len()
    }

    /// Evicts the cached value.
    pub fn forget_value(&mut self) {
        self.newest = Newest::new(self.key(), &self.newest(), None);
    }

    /// Appends a change. Returns the previous value if it was cached.
    pub fn push(&mut self, change: &Change, value: Option<&[u8]>) -> Option<Bytes> {
        let newest = Newest::new(self.key(), change, value);
        let (before, value) = std::mem::replace(&mut self.newest, newest).into_parts();
        self.older.get_or_insert_default().push(before);
        value
    }

    /// Puts the changes of `earlier` that precede all changes of this entry in front of them. Passes each one to `added`.
    pub fn prepend(&mut self, earlier: &Self, mut added: impl FnMut(&Change)) {
        let first = self.older().iter_from(0).next().unwrap_or(self.newest());
        let mut older = Changes::default();
        let earlier = earlier.changes().map(|(change, _)| change);
        for change in earlier.take_while(|change| change.rev() < first.rev()) {
            added(&change);
            older.push(change);
        }
        if !older.is_empty() {
            self.older()
                .iter_from(0)
                .for_each(|change| older.push(change));
            self.older = Some(Box::new(older));
        }
    }

    /// Removes up to `max` superseded changes, oldest first, that are not visible at or above `revision`. Keeps every change
    /// *at* `revision`. Returns true if the entry has no changes left.
    pub fn compact(&mut self, revision: i64, max: usize, removed: &mut Vec<Change>) -> bool {
        let is_below = |change: &Change| change.main < revision;
        let newest = self.newest();
        if let Some(older) = &mut self.older {
            let gone = if is_below(&newest) {
                older.len()
            } else {
                let split = older.split(is_below);
                let at_revision = split.behind.unwrap_or(newest).main == revision;
                let is_put = |change: Change| !change.is_tombstone();
                let keeps_one = !at_revision && split.before.is_some_and(is_put);
                split.at - usize::from(keeps_one)
            };
            older.take(gone.min(max), removed);
            if !older.is_empty() {
                return false;
            }
            self.older = None;
        }
        // The tombstone is removed last, or the key would reappear.
        let is_over = newest.is_tombstone() && is_below(&newest);
        if is_over {
            removed.push(newest);
        }
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_reads_back_as_it_was_written() {
        let put = Change {
            main: 900,
            sub: 3,
            row_bytes: 70_000,
            create_revision: 5,
            version: 200,
            lease: -7,
        };
        let extreme = Change {
            main: i64::MAX,
            sub: u32::MAX,
            row_bytes: u32::MAX,
            create_revision: 1,
            version: i64::MAX,
            lease: i64::MIN,
        };
        for change in [put, extreme] {
            for key in [&b""[..], b"k", &[7; 127], &[7; 128], &[7; 70_000]] {
                for value in [None, Some(&b""[..]), Some(b"v"), Some(&[9; 300])] {
                    let mut entry = KeyEntry::new(key, &change, value);
                    assert_eq!(entry.key(), key);
                    assert_eq!(entry.live(), Some((change, value)));
                    let before = entry.push(&change, Some(b"next"));
                    assert_eq!(before.as_deref(), value);
                    assert_eq!(entry.key(), key);
                    assert!(entry.older().iter_from(0).eq([change]));
                }
            }
        }
    }
}
