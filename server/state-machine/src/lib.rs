#![doc = include_str!("../README.md")]
//!
//! # Entries
//! [`State::apply`] applies one committed entry and returns the response for the proposer, events for watchers, effects for the
//! lessor and rows for the state store. The same entries must produce the same bytes on every member, so this crate uses no
//! clock, file or randomness, and never depends on hash map order.

mod alarm;
mod applied;
mod apply;
mod archive;
mod arena;
mod auth;
mod bump;
mod changes;
mod compaction;
pub mod cost;
mod dedup;
mod directories;
mod entry;
mod evicted_requests;
mod guard_check;
mod guards;
mod hash;
mod history;
mod history_size;
mod hold_recording;
mod holds;
mod index;
mod index_builder;
mod initial_state;
mod invalidate;
mod invariants;
mod key_range;
mod lease;
mod load;
mod members;
mod memory;
mod partial_history;
mod predecessors;
mod prefixes;
mod queue;
mod quota_check;
mod quota_usage;
mod quotas;
mod range_scan;
mod response_size;
mod revision;
mod rows;
mod sessions;
mod sorted;
mod state;
mod txn;
mod txn_scan;
pub mod v2;
mod values;
pub mod visits;
mod wait_queue;

pub use applied::{
    Applied, ApplyError, Effect, Event, EventKind, Holder, NotHeld, Previous, Remembered, Response,
    RevisionEvents,
};
pub use archive::Archive;
pub use arena::Arena;
pub use auth::{
    Access, Auth, HOLD_TOMBSTONES_LEVEL, Permissions, RECIPE_RULES_LEVEL, ROOT, has_no_password,
};
pub use bump::REVISION_BUMP_KEY;
pub use compaction::{CompactCursor, rows_before};
pub use dedup::SCOPED_REQUEST_IDS_LEVEL;
pub use hash::{HashKv, HashScan};
pub use history::{HistoryScan, PastEvent};
pub use history_size::{CompactionPoint, HistorySize, HistorySurvey};
pub use index::Size;
pub use initial_state::InitialState;
pub use key_range::KeyRange;
pub use lease::{Lease, LeaseKeys};
pub use load::{LoadError, Loading};
pub use partial_history::OlderHistory;
pub use queue::QueueStepOutcome;
pub use quota_usage::{QUOTA_METADATA_LEVEL, QuotaExceeded, Resource, Usage, queue_of_prefix};
pub use quotas::{QUOTAS_MAX, Quotas, StorageQuota};
pub use range_scan::RangeScan;
pub use rows::{COMPACT as COMPACT_KEY, Rev};
pub use state::State;
pub use txn_scan::TxnScan;
pub use values::ValueCacheLimits;
pub use wait_queue::NUMBERED_WRITERS_LEVEL;

/// One changed row of the state store: what survives a restart, and what a snapshot is made of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// The row's table.
    pub table: Table,
    /// Key of the row; rows of a table are kept in key order.
    pub key: bytes::Bytes,
    /// The new content, or `None` where the row is removed.
    pub value: Option<bytes::Bytes>,
}

/// The two tables of the state store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Table {
    /// Revision to encoded `mvccpb.KeyValue`, append-only but for compaction. Keys are etcd's
    /// 17-byte revision keys (`8 bytes main`, `_`, `8 bytes sub`), with a trailing `t` on tombstones.
    Rev = 1,
    /// Everything else: leases, alarms, members, users, roles, positions.
    Meta = 2,
}
