//! The revision that a session's renewals carry, so that a cluster notices that it has lost writes.

use std::sync::atomic::{AtomicI64, Ordering};

/// The highest revision that one session has seen.
#[derive(Debug)]
pub struct Seen {
    /// The cluster's incarnation when the session was opened, or 0 if it is unknown.
    pub incarnation: u64,
    revision: AtomicI64,
}

impl Seen {
    /// Starts at 0, because a revision of an earlier session may belong to another cluster.
    pub fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            revision: AtomicI64::new(0),
        }
    }

    /// Records a fencing token of the session, or the revision of a renewal.
    pub fn raise(&self, revision: i64) {
        self.revision.fetch_max(revision, Ordering::Relaxed);
    }

    /// Returns the highest revision so far.
    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::Relaxed)
    }
}
