//! The position of a Raft log.

use baton_proto::log::LogId;

/// The ID of a log's last entry, in the order of Raft's election rule. An empty log has the
/// default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// 0 if no leader wrote the entry, because it derives from the flags or from a backup.
    pub term: u64,
    /// The index of the entry.
    pub index: u64,
}

impl From<LogId> for Position {
    fn from(LogId { term, index }: LogId) -> Self {
        Self { term, index }
    }
}

impl From<Position> for LogId {
    fn from(Position { term, index }: Position) -> Self {
        Self { term, index }
    }
}
