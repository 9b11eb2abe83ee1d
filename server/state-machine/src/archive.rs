//! [`Archive`], the interface for reading values that are not cached in memory.

use baton_proto::mvccpb::KeyValue;

use crate::Previous;

/// The place of one change in history: its revision, and its number within that revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rev {
    /// The revision.
    pub main: i64,
    /// Counts the changes of one revision from 0.
    pub sub: i64,
}

/// All values. The state has only the newest of each key in memory, and not even all of those if it
/// [keeps](crate::ValuesKept) fewer.
///
/// What stands at a [`Rev`] never changes, so reading it is deterministic wherever it is kept.
pub trait Archive {
    /// The pair written at `rev`.
    ///
    /// # Panics
    /// If nothing was written there or it was removed by compaction: the index knows both.
    fn read(&self, rev: Rev) -> KeyValue;
}

/// Of a state that has all newest values in memory, where no others are read.
pub(crate) struct NoArchive;

impl Archive for NoArchive {
    fn read(&self, rev: Rev) -> KeyValue {
        panic!("what stands at {rev:?} is to be read, and there is no archive")
    }
}

/// How the answer to an entry is made.
#[derive(Clone, Copy)]
pub(crate) struct ResponseContext<'a> {
    pub archive: &'a dyn Archive,
    /// Otherwise nobody sees it, and what only reads is left out.
    pub is_awaited: bool,
}

impl ResponseContext<'_> {
    pub fn pair(&self, previous: &Previous) -> Option<KeyValue> {
        previous.pair(|rev| self.is_awaited.then(|| self.archive.read(rev)))
    }
}
