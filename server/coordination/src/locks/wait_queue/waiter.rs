//! A call that has joined one or more wait queues, and the ways in which joining or waiting fails.

use std::sync::Arc;

use baton_recipes_core::wait_queue::{Position, Rule};
use baton_state_machine::State;
use batond_replication::core::ProposeError;
use batond_replication::core::scan::ScanError;
use bytes::Bytes;
use tokio::sync::Notify;

use super::key_refs::KeyRef;

/// Create revision of a waiter that has not joined.
const HYPOTHETICAL: i64 = i64::MAX - 1;

/// A waiter or holder. Dropping it deletes its keys, unless they are [kept](Self::keep).
#[derive(Debug)]
pub struct Waiter {
    /// Create revision of all its keys, which is also its fencing token.
    pub create_revision: i64,
    /// Revision at which the keys were created or found.
    pub entered_at: i64,
    /// Whether it was first in the queue at `entered_at`. Computed only for a single exclusive position.
    pub is_first: bool,
    /// Never empty.
    pub(super) positions: Vec<Position>,
    pub(super) refs: Vec<KeyRef>,
    /// Notified when a wait finds that the waiter cannot acquire yet.
    pub(super) blocked: Notify,
}

impl Waiter {
    /// A waiter without keys at the end of each queue, for checking a failed try-lock for deadlock.
    pub fn hypothetical(positions: Vec<Position>) -> Self {
        Self::existing(positions, HYPOTHETICAL)
    }

    /// A waiter whose keys belong to a client-renewed session. Dropping it deletes nothing.
    pub fn existing(positions: Vec<Position>, create_revision: i64) -> Self {
        Self {
            create_revision,
            entered_at: create_revision,
            is_first: false,
            positions,
            refs: Vec::new(),
            blocked: Notify::new(),
        }
    }

    pub(super) fn is_hypothetical(&self) -> bool {
        self.create_revision == HYPOTHETICAL
    }

    /// Returns its position in each queue.
    pub fn positions(&self) -> &[Position] {
        &self.positions
    }

    /// Returns its key in each queue.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.positions.iter().map(|position| &position.key)
    }

    /// Returns its first key.
    pub fn key(&self) -> &Bytes {
        &self.positions[0].key
    }

    /// Makes the keys outlive the waiter, because the client has been told that it holds them.
    pub fn keep(&self) {
        self.refs.iter().for_each(KeyRef::keep);
    }

    /// Whether this is a candidate with a priority.
    pub fn is_candidacy(&self) -> bool {
        self.positions[0].rule == Rule::Candidate
    }

    /// Resolves when a concurrent wait finds that the waiter cannot acquire yet.
    pub async fn blocked(&self) {
        self.blocked.notified().await;
    }

    pub(super) fn exists(&self, state: &State) -> bool {
        self.keys()
            .all(|key| state.create_revision(key) == Some(self.create_revision))
    }
}

/// Why a call could not join a queue, or will never acquire.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WaitError {
    /// The proposal failed.
    #[error(transparent)]
    Failed(#[from] ProposeError),
    /// Another call of the session has one of the keys, with this fencing token.
    #[error("the session is already in one of these wait queues")]
    AlreadyQueued(i64),
    /// The conditions for joining do not hold.
    #[error("the conditions for joining the wait queue are not met")]
    NotFree,
    /// The key is gone: its lease ended, or a client deleted it.
    #[error("session is expired")]
    Expired,
    /// The request exceeds the semaphore's limit.
    #[error("the requested permits exceed the semaphore's limit")]
    TooManyPermits,
    /// The semaphore's stored limit is not a number.
    #[error("the semaphore's stored limit is not a number")]
    InvalidLimit,
    /// A permanent foreign key blocks the queue. The text names the key and the remedy.
    #[error("{0}")]
    NameCollision(Arc<str>),
    /// A read failed.
    #[error(transparent)]
    Read(#[from] ScanError),
}
