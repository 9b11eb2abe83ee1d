//! openraft's `RaftStateMachine`, implemented on the apply loop.

use std::io;
use std::sync::Arc;

use baton_state_machine::Table;
use futures_util::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use tokio::sync::RwLock;

use super::snapshot::{Snapshot, SnapshotData};
use super::types::{
    EncodedCommand, LogId, SnapshotMeta, StoredMembership, TypeConfig, log_id, log_id_to_proto,
    membership_to_proto, stored_membership,
};
use crate::apply::apply_loop::{ApplyLoop, Entry, Payload};
use crate::base::chaos::{Mutant, Point, planted, reach};
use crate::base::feature_level;
use crate::storage::flusher::{BACKLOG_BYTES_MAX, Flusher};
use crate::storage::{self, AllRows, read_position};

/// Entries applied under one hold of the state's lock.
const BATCH_ENTRIES_MAX: usize = 256;

/// Bytes by which the log may grow, however small the state is, while a snapshot is under way to a member.
const GROWTH_MIN: u64 = 256 << 20;

/// Gives openraft what it wants to know of the [`ApplyLoop`].
pub struct StateMachine {
    pub apply_loop: Arc<ApplyLoop>,
    /// Read-locked while a snapshot is under way to a member.
    pub sending: Arc<RwLock<()>>,
    /// Bytes of commands applied since a snapshot was due and not taken.
    pub postponed_since: Option<u64>,
    /// Told why this member must stop.
    pub fatal: Arc<dyn Fn(String) + Send + Sync>,
}

/// The snapshot a view of a state store is.
///
/// # Errors
/// If its position cannot be read.
pub fn snapshot_of(view: Arc<dyn storage::Snapshot>) -> io::Result<Snapshot> {
    let (applied, membership) = read_position(|key| view.get(Table::Meta, key))?;
    Ok(Snapshot {
        meta: SnapshotMeta {
            last_log_id: applied.map(log_id),
            last_membership: stored_membership(&membership),
        },
        snapshot: SnapshotData::View(view),
    })
}

/// Flushes, and takes a view of the store.
pub struct SnapshotBuilder {
    flusher: Flusher,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        reach(Point::SnapshotBuild).await;
        let snapshot = snapshot_of(self.flusher.snapshot().await?)?;
        let index = snapshot.meta.last_log_id.map(|id| id.index);
        tracing::info!(index, "saved snapshot");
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
            let mut applying = Vec::with_capacity(batch.len());
            let mut responders = Vec::new();
            let is_full = batch.len() == BATCH_ENTRIES_MAX;
            for item in batch {
                let (entry, responder) = item?;
                responders.extend(responder);
                if let (Some(grown), EntryPayload::Normal(EncodedCommand(bytes))) =
                    (&mut self.postponed_since, &entry.payload)
                {
                    *grown += bytes.len() as u64;
                }
                let id = log_id_to_proto(entry.log_id);
                let payload = match entry.payload {
                    EntryPayload::Blank => Payload::Blank,
                    EntryPayload::Normal(EncodedCommand(bytes)) => {
                        Payload::Command(feature_level::decode(id.index, bytes)?)
                    }
                    EntryPayload::Membership(m) => Payload::Membership(membership_to_proto(&m)),
                };
                applying.push(Entry { id, payload });
            }
            self.apply_loop.flusher.room(BACKLOG_BYTES_MAX).await;
            self.apply_loop.apply(applying).await?;
            for responder in responders {
                responder.send(());
            }
            if is_full {
                // There may be many more, and heartbeats must not wait for all of them.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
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
            (self.fatal)(format!("an entry cannot be applied: {error}"));
        }
        applied
    }

    /// None while one is under way: the log would be purged of the entries after it, and the member that receives it
    /// would need the next one at once, over a slow link for ever. But the log must not grow without limit for a member
    /// that takes nothing, and once the entries are more than the state, another snapshot is the shorter way.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        if !force && self.sending.try_write().is_err() {
            let grown = *self.postponed_since.get_or_insert(0);
            if grown < self.apply_loop.state.read().size_bytes().max(GROWTH_MIN) {
                return None;
            }
        }
        self.postponed_since = None;
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            flusher: self.apply_loop.flusher.clone(),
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
            // openraft re-installs its own snapshot only into a state that lost it; ours is kept.
            SnapshotData::View(view) => {
                let read = move || AllRows::of(&*view).collect::<io::Result<_>>();
                let rows = Arc::new(self.apply_loop.flusher.run(read).await??);
                Some(self.apply_loop.prepare(last, rows).await?)
            }
        };
        let prepared = prepared.ok_or_else(|| io::Error::other("a snapshot was given twice"))?;
        self.apply_loop.install(last, prepared).await
    }

    /// A view as of now, which has at least what the last snapshot had. None is kept, because the store gives back no
    /// space while a view may need it.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let mut snapshot = snapshot_of(self.apply_loop.store.snapshot())?;
        if planted(Mutant::TornSnapshot) {
            snapshot.snapshot = SnapshotData::View(self.apply_loop.flusher.snapshot().await?);
        }
        Ok(Some(snapshot).filter(|now| now.meta.last_log_id.is_some()))
    }
}
