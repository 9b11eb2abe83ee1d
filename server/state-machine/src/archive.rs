//! [`Archive`], the interface for reading values that are not cached in memory.

use baton_proto::mvccpb::KeyValue;

use crate::{Previous, Rev};

/// Storage for all values. The state caches only the newest value of each key, within its [limits](crate::ValueCacheLimits).
///
/// The pair at a [`Rev`] is immutable, so reads are deterministic wherever it is stored.
pub trait Archive {
    /// The pair written at `rev`.
    ///
    /// # Panics
    /// If nothing was written there or it was removed by compaction: the index knows both.
    fn read(&self, rev: Rev) -> KeyValue;
}

/// A stub for a state that caches all newest values and never reads older ones.
pub(crate) struct NoArchive;

impl Archive for NoArchive {
    fn read(&self, rev: Rev) -> KeyValue {
        panic!("cannot read the value at {rev:?}: no archive is configured")
    }
}

/// Context for building an entry's response.
#[derive(Clone, Copy)]
pub(crate) struct ResponseContext<'a> {
    pub archive: &'a dyn Archive,
    /// Whether the response is needed. If not, reads that only fill in the response are skipped.
    pub is_awaited: bool,
}

impl ResponseContext<'_> {
    pub fn pair(&self, previous: &Previous) -> Option<KeyValue> {
        previous.pair(|rev| self.is_awaited.then(|| self.archive.read(rev)))
    }
}
