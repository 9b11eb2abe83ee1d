//! Reference model of an etcd v3 MVCC store, written from the API specification and independently of any server.
//!
//! The model is append-only: a revision is a list of changes, and the state at every revision stays readable. It does not model
//! compaction, lease expiry or permissions; a lease is only an ID on a key.

mod draft;
mod range;

use std::collections::BTreeMap;
use std::ops::Bound;

use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

pub use draft::{Draft, Refusal};
pub use range::{SortKey, sort_keys};

/// The revision of an empty store.
pub const FIRST_REVISION: i64 = 1;

/// A change of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The key was written.
    Put(KeyValue),
    /// The key was deleted.
    Delete(Bytes),
}

impl Change {
    /// The key.
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Put(kv) => &kv.key,
            Self::Delete(key) => key,
        }
    }
}

/// The state of a key from a revision on, which is `None` after a deletion.
#[derive(Debug, Clone)]
struct Version {
    from: i64,
    kv: Option<KeyValue>,
}

/// An MVCC store that is never compacted.
#[derive(Debug, Clone, Default)]
pub struct Model {
    keys: BTreeMap<Bytes, Vec<Version>>,
    /// The changes of revision 2, 3 and so on.
    revisions: Vec<Vec<Change>>,
}

impl Model {
    /// Creates an empty store.
    pub fn new() -> Self {
        Self::default()
    }

    /// The newest revision.
    pub fn revision(&self) -> i64 {
        FIRST_REVISION + i64::try_from(self.revisions.len()).unwrap_or(i64::MAX - FIRST_REVISION)
    }

    /// Appends a revision with these changes, and returns its number.
    pub fn push(&mut self, changes: Vec<Change>) -> i64 {
        let from = self.revision() + 1;
        for change in &changes {
            let kv = match change {
                Change::Put(kv) => Some(kv.clone()),
                Change::Delete(_) => None,
            };
            let versions = self.keys.entry(change.key().clone()).or_default();
            versions.push(Version { from, kv });
        }
        self.revisions.push(changes);
        from
    }

    /// Returns the changes of a revision in order, or none if it does not exist.
    pub fn changes(&self, revision: i64) -> &[Change] {
        usize::try_from(revision - FIRST_REVISION - 1)
            .ok()
            .and_then(|at| self.revisions.get(at))
            .map_or(&[], Vec::as_slice)
    }

    /// Returns a key as of `revision`.
    pub fn get(&self, key: &[u8], revision: i64) -> Option<&KeyValue> {
        at(self.keys.get(key)?, revision)
    }

    /// Returns the keys in the range of `key` and `end` as of `revision`, in order.
    pub fn scan<'a>(
        &'a self,
        key: &'a [u8],
        end: &'a [u8],
        revision: i64,
    ) -> impl Iterator<Item = &'a KeyValue> {
        span(key, end)
            .into_iter()
            .flat_map(|bounds| self.keys.range::<[u8], _>(bounds))
            .filter_map(move |(_, versions)| at(versions, revision))
    }

    /// Starts evaluating a request against the state at `revision`.
    pub fn draft(&self, revision: i64) -> Draft<'_> {
        Draft::new(self, revision)
    }
}

fn at(versions: &[Version], revision: i64) -> Option<&KeyValue> {
    let after = versions.partition_point(|version| version.from <= revision);
    versions[..after].last()?.kv.as_ref()
}

/// The bounds of a key range.
type Span<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// Converts `key` and `range_end` to bounds. Returns `None` for an empty range.
fn span<'a>(key: &'a [u8], end: &'a [u8]) -> Option<Span<'a>> {
    match end {
        [] => Some((Bound::Included(key), Bound::Included(key))),
        [0] => Some((Bound::Included(key), Bound::Unbounded)),
        _ if end <= key => None,
        _ => Some((Bound::Included(key), Bound::Excluded(end))),
    }
}

/// Returns whether the range of `key` and `end` contains `candidate`.
pub fn covers(key: &[u8], end: &[u8], candidate: &[u8]) -> bool {
    match end {
        [] => key == candidate,
        [0] => key <= candidate,
        _ => key <= candidate && candidate < end,
    }
}

#[cfg(test)]
mod tests;
