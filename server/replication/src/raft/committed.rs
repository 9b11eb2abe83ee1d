//! Commits and reads Raft log entries without waiting for the apply loop.

use std::ops::RangeInclusive;

use batond_storage::wal::{Log, LogId, Payload};
use bytes::Bytes;
use tokio::sync::oneshot;

use super::Raft;
use super::log_store::LogStore;
use super::types::FnResponder;

/// Maximum size of the entries in one read.
const READ_BYTES: usize = 256 << 10;

impl Raft {
    /// Appends a command if this member leads `term`, and returns true once the entry is committed. On false, the outcome is
    /// unknown.
    pub async fn commit(&self, command: Bytes, term: u64) -> bool {
        let (committed, is_committed) = oneshot::channel();
        let responder = FnResponder {
            complete: Box::new(drop),
            committed: Some(committed),
        };
        !self.timers.refuses_proposals()
            && self.write(command, term, responder).await.is_ok()
            && is_committed.await.is_ok()
    }

    /// Whether the log consists of the entries that each founder derives from its flags or its restored backup.
    pub fn has_only_initial_entries(&self) -> bool {
        self.last_log_id()
            .is_some_and(|id| id.index == 0 || id.leader_id.term.0 == 0)
    }

    /// Returns the indexes of the last durable entry and of the last appended entry.
    pub fn sync_progress(&self) -> (u64, u64) {
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        let progress = |log: Log| (index(log.last_durable()), index(log.state().last));
        self.log.upgrade().map(progress).unwrap_or_default()
    }

    /// Waits until all appended entries are durable. If the WAL fails, it stops the member.
    pub async fn synced(&self) {
        if let Some(log) = self.log.upgrade() {
            let _ = LogStore::new(log).flushed().await;
        }
    }

    /// Reads the first few of these committed entries: the index of each, and its command if it has one. Returns `None` if the
    /// first one cannot be read.
    pub fn commands(&self, indexes: RangeInclusive<u64>) -> Option<Vec<(u64, Option<Bytes>)>> {
        let log = self.log.upgrade()?;
        let entries = log.entries(*indexes.start(), indexes.end() + 1, READ_BYTES);
        let entries = entries.ok().filter(|entries| !entries.is_empty())?;
        let commands = entries.into_iter().map(|entry| match entry.payload {
            Payload::Command(command) => (entry.id.index, Some(command)),
            Payload::Blank | Payload::Membership(_) => (entry.id.index, None),
        });
        Some(commands.collect())
    }
}
