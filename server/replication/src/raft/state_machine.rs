//! openraft's `RaftStateMachine`, implemented on the apply loop.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use baton_state_machine::Table;
use batond_base::chaos::{Point, reach};
use batond_base::{feature_level, memory};
use batond_storage::apply::apply_loop::{ApplyLoop, Entry, Payload};
use batond_storage::flusher::Flusher;
use batond_storage::read_position;
use futures_util::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use tokio::sync::{RwLock, watch};

use super::log_limit::{Spans, Taken};
use super::log_store::{LogStore, Stored};
use super::snapshot::{Snapshot, SnapshotData};
use super::types::{
    EncodedCommand, LogId, SnapshotMeta, StoredMembership, TypeConfig, log_id, log_id_to_proto,
    membership_to_proto, stored_membership,
};

/// Maximum number of entries that are decoded ahead of applying them.
const BATCH_ENTRIES_MAX: usize = 256;
/// Maximum size of those entries, or less under a small memory limit. One entry may exceed it.
const BATCH_BYTES_MAX: u64 = 4 << 20;

/// Number of spans for which a snapshot may always be postponed, however small the state is. The log is purged one span after
/// the snapshot is taken, so it grows by one more.
const POSTPONED_SPANS: u64 = 2;

/// Adapts the [`ApplyLoop`] to openraft.
pub struct StateMachine {
    pub apply_loop: Arc<ApplyLoop>,
    /// The source of the commands, which are not in the entries that openraft passes.
    pub(super) log: LogStore,
    /// Read-locked while a snapshot is being sent to a member.
    pub sending: Arc<RwLock<()>>,
    /// Bytes of commands applied since a due snapshot was postponed.
    pub postponed_since: Option<u64>,
    pub(super) spans: Spans,
    /// Receives each snapshot that was built.
    pub(super) snapshots: watch::Sender<Taken>,
    /// Called with the reason when this member must stop.
    pub fatal: Arc<dyn Fn(String) + Send + Sync>,
}

/// Wraps a view of the state store as a Raft snapshot.
///
/// # Errors
/// The view's applied position cannot be read.
pub fn snapshot_of(view: Arc<dyn batond_storage::Snapshot>) -> io::Result<Snapshot> {
    let (applied, membership) = read_position(|key| view.get(Table::Meta, key))?;
    Ok(Snapshot {
        meta: SnapshotMeta {
            last_log_id: applied.map(log_id),
            last_membership: stored_membership(&membership),
        },
        snapshot: SnapshotData::View(view),
    })
}

/// Builds a snapshot by flushing the state store and taking a view of it.
pub struct SnapshotBuilder {
    flusher: Flusher,
    stored: Stored,
    snapshots: watch::Sender<Taken>,
    /// See [`Taken::catchup_bytes`].
    catchup_bytes: u64,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        reach(Point::SnapshotBuild).await;
        let snapshot = snapshot_of(self.flusher.snapshot().await?)?;
        self.stored.advance(snapshot.meta.last_log_id);
        let index = snapshot.meta.last_log_id.map(|id| id.index);
        tracing::info!(index, "saved snapshot");
        self.snapshots.send_replace(Taken {
            index: index.unwrap_or(0),
            catchup_bytes: self.catchup_bytes,
        });
        Ok(snapshot)
    }
}

impl StateMachine {
    async fn apply_all<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut batches = entries.ready_chunks(BATCH_ENTRIES_MAX);
        while let Some(batch) = batches.next().await {
            let count = batch.len() as u64;
            let mut responders = Vec::new();
            let mut end = 0;
            for item in batch {
                let (entry, responder) = item?;
                responders.extend(responder);
                end = entry.log_id.index + 1;
            }
            let mut next = self.apply_batch(end - count..end).await?;
            while next < end {
                tokio::task::yield_now().await;
                next = self.apply_batch(next..end).await?;
            }
            for responder in responders {
                responder.send(());
            }
        }
        Ok(())
    }

    /// Applies as many of these entries as fit into one batch, and returns the next index.
    async fn apply_batch(&mut self, indexes: Range<u64>) -> io::Result<u64> {
        let bytes_max = memory::scaled(BATCH_BYTES_MAX) as usize;
        let entries = self.log.read(indexes.start, indexes.end, bytes_max)?;
        assert!(!entries.is_empty(), "the WAL has every committed entry");
        let next = indexes.start + entries.len() as u64;
        let mut command_bytes = 0;
        let mut applying = Vec::with_capacity(entries.len());
        for entry in entries {
            let id = log_id_to_proto(entry.log_id);
            let payload = match entry.payload {
                EntryPayload::Blank => Payload::Blank,
                EntryPayload::Normal(EncodedCommand(bytes)) => {
                    command_bytes += bytes.len() as u64;
                    Payload::Command(feature_level::decode(id.index, bytes)?)
                }
                EntryPayload::Membership(m) => Payload::Membership(membership_to_proto(&m)),
            };
            applying.push(Entry { id, payload });
        }
        self.apply_loop.apply(applying).await?;
        if let Some(grown) = &mut self.postponed_since {
            *grown += command_bytes;
        }
        let state_bytes = || self.apply_loop.state.read_in_apply_loop().size_bytes();
        self.spans.record(command_bytes, next - 1, state_bytes);
        Ok(next)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let last = *self.apply_loop.applied.borrow();
        let membership = stored_membership(&self.apply_loop.membership.lock());
        Ok((last.map(log_id), membership))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let applied = self.apply_all(entries).await;
        if let Err(error) = &applied {
            (self.fatal)(format!("failed to apply an entry: {error}"));
        }
        applied
    }

    /// Postpones the snapshot while another is being sent. Otherwise the entries after the one in transit would be purged, and
    /// its receiver would need a new snapshot at once, endlessly on a slow link. The postponement ends when the log has grown by
    /// more than the state's size: a stalled receiver must not grow the log forever, and a new snapshot is cheaper by then.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        if !force && self.sending.try_write().is_err() {
            let grown = *self.postponed_since.get_or_insert(0);
            let growth_min = POSTPONED_SPANS * self.spans.bytes_min;
            let state_bytes = self.apply_loop.state.read_in_apply_loop().size_bytes();
            if grown < state_bytes.max(growth_min) {
                return None;
            }
        }
        self.postponed_since = None;
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let state = &self.apply_loop.state;
        let state_bytes = match state.loaded().has(0) {
            true => state.read_in_apply_loop().size_bytes(),
            false => u64::MAX,
        };
        SnapshotBuilder {
            flusher: self.apply_loop.flusher.clone(),
            stored: self.log.stored.clone(),
            snapshots: self.snapshots.clone(),
            catchup_bytes: state_bytes.min(self.spans.bytes_min),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        let last = meta.last_log_id.map(log_id_to_proto).unwrap_or_default();
        let prepared = match snapshot {
            SnapshotData::Prepared(prepared) => prepared.lock().take(),
            // openraft reinstalls a local snapshot only if the state machine lost its state, and this one is persistent.
            SnapshotData::View(view) => {
                let store = Arc::clone(&self.apply_loop.store);
                let staged = store.copy(view).await?;
                Some(self.apply_loop.prepare(last, staged).await?)
            }
        };
        let prepared =
            prepared.ok_or_else(|| io::Error::other("the same snapshot was installed twice"))?;
        self.apply_loop.install(last, prepared).await?;
        self.log.stored.advance(meta.last_log_id);
        Ok(())
    }

    /// Returns a fresh view, which is at least as new as the last snapshot. No view is retained, because an open view keeps the
    /// store from reclaiming space.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let snapshot = snapshot_of(self.apply_loop.store.snapshot())?;
        Ok(Some(snapshot).filter(|now| now.meta.last_log_id.is_some()))
    }
}
