//! The types that the WAL stores: Raft votes and entries.

use bytes::Bytes;

/// The position of an entry in the Raft log, ordered by term and then by index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// Term of the leader that wrote the entry.
    pub term: u64,
    /// Log index. Indexes are consecutive.
    pub index: u64,
}

/// A member's Raft vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Vote {
    /// The term the vote is for.
    pub term: u64,
    /// The candidate.
    pub member_id: u64,
    /// Whether a quorum granted the vote, which makes the candidate the leader of the term.
    pub committed: bool,
}

/// A Raft log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Term and index.
    pub id: LogId,
    /// The entry's payload.
    pub payload: Payload,
}

/// The payload of an entry. The WAL treats the bytes as opaque.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Payload {
    /// The no-op entry that a new leader appends at the start of its term.
    Blank,
    /// An encoded `log.Command`.
    Command(Bytes),
    /// An encoded `log.Membership`.
    Membership(Bytes),
}

impl Payload {
    /// Returns the payload size in bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Blank => 0,
            Self::Command(bytes) | Self::Membership(bytes) => bytes.len(),
        }
    }

    /// Returns whether the payload is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The WAL's state apart from the entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// The last vote saved.
    pub vote: Option<Vote>,
    /// An entry known to be committed. It may lag behind the commit index, but is never ahead of it.
    pub committed: Option<LogId>,
    /// The last entry that was purged.
    pub purged: Option<LogId>,
    /// The last entry, or `purged` if none is left.
    pub last: Option<LogId>,
}

impl LogState {
    /// Whether Raft has run on this log. An import writes no vote, and entries only in term 0.
    pub fn has_served(&self) -> bool {
        self.vote.is_some() || self.last.is_some_and(|last| last.term > 0)
    }
}

/// Returns the index that follows `last`.
pub(super) fn next_after(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| last.index + 1)
}
