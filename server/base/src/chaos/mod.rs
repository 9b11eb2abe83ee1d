//! Failpoints, at which a fault campaign crashes or stalls the server.
//!
//! They exist only with the feature `chaos`, which the tests enable. Otherwise [`point`] and
//! [`reach`] are no-ops. A build with the feature says so at startup.
//!
//! | Interface | Purpose |
//! |---|---|
//! | `BATON_CHAOS_POINTS` | Failpoints armed at startup: `log.before_sync=crash:3,apply.before=stall:200` |
//! | `BATON_CHAOS_LEVEL` | The feature level to publish, so that the cluster behaves as with an older member |
//! | `GET /debug/chaos/points` | Every failpoint with its hit count and action, as JSON |
//! | `PUT /debug/chaos/points?arm=…` | Arms these failpoints and disarms all others; without `arm`, disarms all |
//!
//! The actions are:
//!
//! - `crash`, `crash:N`: the process kills itself on the first or N-th hit since the failpoint was armed.
//! - `stall:MS`, `stall:MS:N`: each hit, or each of the first N, waits MS milliseconds. In synchronous code this blocks the thread of
//!   the WAL, the flusher or the apply loop.
//!
//! Unknown names and actions are rejected, because a fault that silently does nothing looks like a server that tolerates it.
//!
//! In simulation all members share one thread and the process must survive, so [`simulate`] replaces all actions with a callback.

macro_rules! points {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// A failpoint.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Point {
            $($(#[doc = $doc])+ $variant,)+
        }

        #[cfg(feature = "chaos")]
        impl Point {
            /// All failpoints.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Returns the name by which the failpoint is armed.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

points! {
    /// Before a WAL batch is written.
    LogBeforeWrite = "log.before_write",
    /// After a WAL batch is written, before it is synced.
    LogBeforeSync = "log.before_sync",
    /// After a WAL batch is synced, before it is acknowledged.
    LogAfterSync = "log.after_sync",
    /// Before a fully prepared WAL segment is renamed into place.
    SegmentBeforeRename = "segment.before_rename",
    /// After a WAL segment is renamed, before the rename is durable.
    SegmentAfterRename = "segment.after_rename",
    /// Before a purged WAL segment is removed.
    PurgeBeforeRemove = "purge.before_remove",
    /// After a purged WAL segment is removed, before the removal is durable.
    PurgeAfterRemove = "purge.after_remove",
    /// Before a vote is saved.
    VoteBeforeSave = "vote.before_save",
    /// After a vote is durable, before it is acknowledged.
    VoteAfterSave = "vote.after_save",
    /// Before conflicting entries are truncated.
    TruncateBefore = "truncate.before",
    /// Before a batch of committed entries is applied.
    ApplyBefore = "apply.before",
    /// After a batch is applied to the state, before its rows are queued.
    ApplyBeforeRows = "apply.before_rows",
    /// After the rows of a batch are queued, before any notification.
    ApplyAfterRows = "apply.after_rows",
    /// After watchers are notified of a batch, before its proposers are.
    ApplyBeforeAnswer = "apply.before_answer",
    /// Before rows are written to the state store.
    FlushBeforeWrite = "flush.before_write",
    /// After rows are written to the state store.
    FlushAfterWrite = "flush.after_write",
    /// Before the state store is synced.
    FlushBeforeSync = "flush.before_sync",
    /// After the state store is synced.
    FlushAfterSync = "flush.after_sync",
    /// Before a snapshot is built.
    SnapshotBuild = "snapshot.build",
    /// Before a snapshot chunk is sent.
    SnapshotSend = "snapshot.send",
    /// After a snapshot chunk is received.
    SnapshotReceive = "snapshot.receive",
    /// After a snapshot is fully received, before it replaces the state store.
    InstallBeforeReplace = "install.before_replace",
    /// After the new state store is complete, before it becomes current.
    ReplaceBeforeCurrent = "replace.before_current",
    /// After the new state store becomes current, before the old one is removed.
    ReplaceAfterCurrent = "replace.after_current",
    /// After the state store is replaced, before the in-memory state is.
    InstallAfterReplace = "install.after_replace",
    /// Before a batch of compacted rows is removed.
    CompactBatch = "compact.batch",
    /// Before a response with events is sent on a watch stream.
    WatchSend = "watch.send",
    /// Before a watcher reads history that is no longer in memory.
    WatchScan = "watch.scan",
    /// After a snapshot is installed, before watchers are notified of the changes that they missed.
    WatchReset = "watch.reset",
    /// Before an election observer looks up the leader.
    ObserveLook = "observe.look",
    /// Before lease expirations are proposed.
    LeaseExpire = "lease.expire",
    /// After a lease is renewed in memory, before leadership is confirmed.
    LeaseRenew = "lease.renew",
    /// Before a read index is requested from the leader.
    ReadIndexSend = "read_index.send",
    /// Before the leader returns a read index to another member.
    ReadIndexAnswer = "read_index.answer",
    /// After a read index is received from the leader.
    ReadIndexReceive = "read_index.receive",
    /// Before a proposal is forwarded to the leader.
    ForwardSend = "forward.send",
    /// After the leader receives a forwarded proposal.
    ForwardReceive = "forward.receive",
}

#[cfg(feature = "chaos")]
mod failpoints;
#[cfg(all(test, feature = "chaos"))]
mod tests;
#[cfg(feature = "chaos")]
pub use failpoints::{arm, point, points, reach, simulate, start};

/// Returns the feature level that a test wants this member to publish.
pub(crate) fn feature_level() -> Option<u32> {
    #[cfg(feature = "chaos")]
    return std::env::var("BATON_CHAOS_LEVEL").ok()?.parse().ok();
    #[cfg(not(feature = "chaos"))]
    None
}

/// Hits a failpoint in synchronous code. A no-op in this build.
#[cfg(not(feature = "chaos"))]
#[inline(always)]
pub fn point(_: Point) {}

/// Hits a failpoint in asynchronous code. A no-op in this build.
#[cfg(not(feature = "chaos"))]
#[inline(always)]
pub fn reach(_: Point) -> std::future::Ready<()> {
    std::future::ready(())
}
