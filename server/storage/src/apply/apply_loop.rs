//! The apply loop: applies committed Raft entries to the state machine. For each batch it
//!
//! 1. applies every entry, records its events in the ring, where later entries can read them, and queues the changed rows for the
//!    state store. If compacted history awaits removal, it also removes an amount in proportion to those rows;
//! 2. passes the effects to the lessor, the compactor and authentication, so that a watcher that lost a permission gets no later
//!    event;
//! 3. publishes the events to watchers and wakes the waiters of deleted keys;
//! 4. responds to local proposals.
//!
//! Publishing precedes responding, so once a write is acknowledged, its event is on its way to every watcher on this member.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::command::Op;
use baton_proto::log::{self, Command};
use baton_state_machine::{
    Applied, Effect, RevisionEvents, RowChange, Size, State, Table, ValueCacheLimits, cost,
};
use batond_base::chaos::{Point, point, reach};
use batond_base::state_lock::StateLock;
use batond_base::{core_thread, feature_level};
use bytes::Bytes;
use futures_util::{FutureExt, TryFutureExt};
use metrics::{Histogram, counter, histogram};
use parking_lot::{Mutex, RwLockWriteGuard};
use prost::Message;
use tokio::sync::watch;
use tokio::time::Instant;

use super::activity::{Activity, AppliedEntry, Cause};
use super::apply_thread::ApplyThread;
use super::delete_notify::DeleteNotifier;
use super::lessor::LeaseView;
use super::pending_proposals::{Outcome, PendingProposals};
use crate::compactor::Removal;
use crate::flusher::{BACKLOG_BYTES_MAX, Flusher};
use crate::salvage;
use crate::state_digest::StateDigests;
use crate::state_hash::{self, StateHashes};
use crate::watch::{History, WatchHub};
use crate::{
    APPLIED_KEY, MEMBERSHIP_KEY, Replacement, STATE_HASH_KEY, Snapshot, StateStore, read_position,
};

/// The payload of a Raft log entry.
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all values hold a command"
)]
pub enum Payload {
    /// The no-op entry that a new leader appends at the start of its term.
    Blank,
    /// A state machine command.
    Command(Command),
    /// A membership change.
    Membership(log::Membership),
}

impl Payload {
    fn ops(&self) -> impl Iterator<Item = &Op> {
        let commands = match self {
            Self::Command(command) => feature_level::parts(command),
            Self::Blank | Self::Membership(_) => &[],
        };
        commands.iter().filter_map(|command| command.op.as_ref())
    }

    /// Returns the commands that share the entry, if any, and then the entry's own payload.
    fn into_parts(mut self) -> impl Iterator<Item = Self> {
        let shared = match &mut self {
            Self::Command(command) => std::mem::take(&mut command.batch),
            Self::Blank | Self::Membership(_) => Vec::new(),
        };
        shared.into_iter().map(Self::Command).chain([self])
    }
}

/// Callback that receives the effects of a batch.
pub type OnEffects = Box<dyn Fn(&[Effect]) + Send + Sync>;

/// A committed entry.
pub struct Entry {
    /// Term and index.
    pub id: log::LogId,
    /// The entry's payload.
    pub payload: Payload,
}

/// The only writer of the state machine.
pub struct ApplyLoop {
    /// ID of the local member.
    pub member_id: u64,
    /// The state machine. Only the apply loop writes to it.
    pub state: Arc<StateLock>,
    /// The part of the state that renewals read.
    pub lease_view: Arc<LeaseView>,
    /// Recent events, and access to values that are not cached in memory.
    pub history: Arc<History>,
    /// Publishes events to watchers.
    pub hub: Arc<WatchHub>,
    /// Wakes waiters when keys are deleted.
    pub wakes: Arc<DeleteNotifier>,
    /// Observes locks and job queues for metrics.
    pub activity: Arc<Activity>,
    /// Receives the effects of each batch.
    pub effects: OnEffects,
    /// Local proposals that await their outcome.
    pub waiters: Arc<PendingProposals>,
    /// Writes changed rows to the state store.
    pub flusher: Flusher,
    /// The removal of compacted history, which each batch advances.
    pub removal: Arc<Removal>,
    /// The state store.
    pub store: Arc<dyn StateStore>,
    /// The state hash after each entry.
    pub hashes: Arc<StateHashes>,
    /// Digests of the whole store, for full comparisons.
    pub digests: Arc<StateDigests>,
    /// Directory for saving a local state that contradicts an incoming snapshot. `None` in simulation.
    pub salvage_dir: Option<PathBuf>,
    /// Becomes true when an entry declares that this member has diverged.
    pub diverged: watch::Sender<bool>,
    /// The last applied entry, updated after each batch.
    pub applied: watch::Sender<Option<log::LogId>>,
    /// The membership as of the last applied entry.
    pub membership: Arc<Mutex<log::StoredMembership>>,
    /// Apply latency metrics.
    pub times: ApplyTimes,
    /// Limits of the in-memory value cache.
    pub values: ValueCacheLimits,
    /// Thread for applying heavy batches. `None` in simulation.
    pub thread: Option<ApplyThread>,
}

/// A batch that takes longer to apply than this counts as slow.
const SLOW: Duration = Duration::from_millis(100);
/// Minimum cost of a batch that justifies waking the apply thread, or yielding to other tasks afterwards.
const LARGE_BATCH: u64 = cost::LIGHT / 4;
/// Retry interval of readers while a Raft snapshot replaces the state.
pub const INSTALL_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Apply latency histograms, by operation and outcome. Internal operations that etcd does not report (lease expiry, publishing a
/// member's name) are not measured, nor are the rare changes to users and roles.
pub struct ApplyTimes {
    puts: [Histogram; 2],
    deletes: [Histogram; 2],
    txns: [Histogram; 2],
    compactions: [Histogram; 2],
    grants: [Histogram; 2],
    revocations: [Histogram; 2],
    alarms: [Histogram; 2],
    /// Entries that take longer are logged.
    slow: Duration,
}

impl ApplyTimes {
    /// Registers the histograms with the installed metrics recorder.
    pub fn new() -> Self {
        let of = |op: &'static str| {
            ["false", "true"].map(|success| {
                histogram!(
                    "etcd_server_apply_duration_seconds",
                    "op" => op, "success" => success, "version" => "v3"
                )
            })
        };
        Self {
            puts: of("Put"),
            deletes: of("DeleteRange"),
            txns: of("Txn"),
            compactions: of("Compaction"),
            grants: of("LeaseGrant"),
            revocations: of("LeaseRevoke"),
            alarms: of("Alarm"),
            slow: Duration::MAX,
        }
    }

    /// Logs a warning for each entry that takes longer than `slow` to apply.
    #[must_use]
    pub fn warn_above(self, slow: Duration) -> Self {
        Self { slow, ..self }
    }

    fn record(&self, command: &Command, applied: &Applied, took: Duration) {
        let (op, by_success) = match command.op {
            Some(Op::Put(_)) => ("Put", &self.puts),
            Some(Op::DeleteRange(_)) => ("DeleteRange", &self.deletes),
            Some(Op::Txn(_) | Op::QueueStep(_) | Op::AddToCounter(_)) => ("Txn", &self.txns),
            Some(Op::AcquireHold(_) | Op::ReleaseHold(_)) => ("Txn", &self.txns),
            Some(Op::Compact(_)) => ("Compaction", &self.compactions),
            Some(Op::LeaseGrant(_) | Op::OpenSession(_)) => ("LeaseGrant", &self.grants),
            Some(Op::LeaseRevoke(_)) => ("LeaseRevoke", &self.revocations),
            Some(Op::Alarm(_)) => ("Alarm", &self.alarms),
            _ => return,
        };
        if took > self.slow {
            tracing::warn!(
                op,
                ?took,
                "expected-duration" = ?self.slow,
                "apply request took too long"
            );
        }
        by_success[usize::from(applied.outcome.is_ok())].record(took);
    }
}

impl Default for ApplyTimes {
    fn default() -> Self {
        Self::new()
    }
}

impl ApplyLoop {
    /// Applies consecutive entries, in batches that are [light](cost::LIGHT) or consist of one heavy entry.
    ///
    /// # Errors
    /// The other thread has exited, or an entry or revision is out of order. The member must then stop applying entries, or it
    /// would diverge and spread the damage.
    pub async fn apply(self: &Arc<Self>, mut entries: Vec<Entry>) -> io::Result<()> {
        self.check_order(&entries)?;
        self.until_loaded_for(&entries).await;
        while !entries.is_empty() {
            // Before each batch, because small entries can write large rows.
            self.flusher.room(BACKLOG_BYTES_MAX).await;
            let (len, cost) = self.next_batch(&entries);
            let rest = entries.split_off(len);
            let batch = std::mem::replace(&mut entries, rest);
            let blocked = match cost < cost::LIGHT {
                true => self.apply_light(batch, cost).await?,
                false => Some(batch),
            };
            let held_lock_long = cost >= LARGE_BATCH || blocked.is_some();
            if let Some(batch) = blocked {
                self.apply_with_readers_paused(batch).await?;
            }
            // Heartbeats, renewals and the tasks that waited for the state's lock run before the next batch.
            if held_lock_long || !entries.is_empty() {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Waits until the keys are loaded, and the old revisions that transactions among `entries` read.
    async fn until_loaded_for(&self, entries: &[Entry]) {
        let loaded = self.state.loaded();
        if loaded.has(0) {
            return;
        }
        loaded.until_keys().await;
        for entry in entries {
            for op in Vec::from_iter(entry.payload.ops()) {
                if let Op::Txn(txn) = op {
                    loaded.require(State::oldest_read(txn)).await;
                }
            }
        }
    }

    /// Replaces the state without keys, with which the member has started, by the same state with them.
    pub async fn install_keys(&self, state: State) {
        let (revision, history_from) = (state.revision(), state.history_from());
        let mut current = core_thread::write_state(&self.state).await;
        self.lease_view.reset(&state);
        self.hashes.set_revision(revision);
        self.history.ring().begin_after(revision);
        self.hub.reset(revision);
        self.flusher
            .discard(std::mem::replace(&mut *current, state));
        self.state.loaded().set_history_from(history_from);
    }

    /// Returns the length and the cost of the first batch of `entries`.
    fn next_batch(&self, entries: &[Entry]) -> (usize, u64) {
        let state = self.state.read_in_apply_loop();
        let mut total = 0;
        for (len, entry) in entries.iter().enumerate() {
            let costs = entry.payload.ops().map(|op| state.cost(op, cost::LIGHT));
            let cost = costs.sum::<u64>().max(cost::ENTRY);
            if len > 0 && total + cost >= cost::LIGHT {
                return (len, total);
            }
            total += cost;
        }
        (entries.len(), total)
    }

    /// Applies a light batch, or returns it if a long read holds the state's lock.
    async fn apply_light(
        self: &Arc<Self>,
        batch: Vec<Entry>,
        cost: u64,
    ) -> io::Result<Option<Vec<Entry>>> {
        let apply = |this: &Self| match this.state.try_write_for(core_thread::WRITE_WAIT_MAX) {
            Some(state) => this.apply_to(state, batch).map(|()| None),
            None => Ok(Some(batch)),
        };
        match &self.thread {
            Some(thread) if cost >= LARGE_BATCH && thread.takes_large_batches() => {
                let this = Arc::clone(self);
                let _paused = core_thread::pause_this_thread();
                thread.run(move || apply(&this)).await?
            }
            _ => apply(self),
        }
    }

    /// Applies a batch on another thread, which may hold the state's lock for any time.
    async fn apply_with_readers_paused(self: &Arc<Self>, batch: Vec<Entry>) -> io::Result<()> {
        let this = Arc::clone(self);
        let _paused = core_thread::pause_readers().await;
        let apply = move || this.apply_to(this.state.write(), batch);
        match &self.thread {
            Some(thread) => thread.run(apply).await?,
            None => self.flusher.run(apply).await?,
        }
    }

    fn check_order(&self, entries: &[Entry]) -> io::Result<()> {
        let mut before = *self.applied.borrow();
        for Entry { id, .. } in entries {
            let follows = before.is_none_or(|b| id.index == b.index + 1 && id.term >= b.term);
            if !follows {
                return Err(out_of_order(format!(
                    "entry {id:?} is out of order: it does not follow {before:?}"
                )));
            }
            before = Some(*id);
        }
        Ok(())
    }

    fn apply_to(
        &self,
        mut state: RwLockWriteGuard<'_, State>,
        entries: Vec<Entry>,
    ) -> io::Result<()> {
        let Some(last) = entries.last().map(|e| e.id) else {
            return Ok(());
        };
        // `check_order` has passed, so only a second writer can have moved the position.
        let (first, before) = (entries[0].id, *self.applied.borrow());
        assert!(
            before.is_none_or(|before| before.index + 1 == first.index),
            "entries must be applied without gaps or repeats: {first:?} follows {before:?}"
        );
        let mut events: Vec<Arc<RevisionEvents>> = Vec::new();
        let mut effects = Vec::new();
        let mut rows: Vec<RowChange> = Vec::new();
        let mut outcomes = Vec::new();
        point(Point::ApplyBefore);
        let started = Instant::now();
        let mut revision = state.revision();
        for entry in entries {
            let (id, rows_before) = (entry.id, rows.len());
            let is_compared = self.restart_hash_if_requested(&entry.payload);
            for payload in entry.payload.into_parts() {
                let cause = Cause::of(payload.ops().next());
                let part = Entry { id, payload };
                let mut applied = self.apply_one(&mut state, part, &mut outcomes, &mut rows);
                for changes in &applied.events {
                    revision = next_revision(revision, id, changes)?;
                    self.history.ring().push(changes.clone());
                }
                assert_revision(&state, revision);
                self.activity.observe(&AppliedEntry {
                    term: id.term,
                    cause,
                    revisions: &applied.events,
                    effects: &applied.effects,
                    state: &state,
                    archive: &*self.history,
                    time: started,
                });
                events.append(&mut applied.events);
                effects.append(&mut applied.effects);
                rows.append(&mut applied.rows);
            }
            self.hashes.add(id, &rows[rows_before..], revision);
            if is_compared {
                // Every member must digest the same state, wherever its batch ends.
                self.queue_rows(std::mem::take(&mut rows), id, revision);
                let view = self.flusher.view().map_ok(|(view, _)| view);
                self.digests.start(id.index, revision, view.boxed());
            }
        }
        point(Point::ApplyBeforeRows);
        self.queue_rows(rows, last, revision);
        let written = events.iter().map(|it| it.events.len()).sum();
        self.removal.advance_for(&mut state, written);
        self.lease_view.update(&state, &effects, &events);
        // Otherwise the next batch can take the lock before a parked reader wakes, again and again.
        RwLockWriteGuard::unlock_fair(state);
        if started.elapsed() > SLOW {
            counter!("etcd_server_slow_apply_total").increment(1);
        }
        point(Point::ApplyAfterRows);

        if !effects.is_empty() {
            (self.effects)(&effects);
        }
        let member = self.member_id;
        if effects.contains(&Effect::DataDiffers { member }) {
            self.diverged.send_replace(true);
        }
        if *self.diverged.borrow() {
            // The cluster has just moved past the tokens that this member issued, so it must issue no more.
            events.clear();
            self.waiters.stopped();
        }
        if !events.is_empty() {
            self.hub.publish(&events);
            self.wakes.deleted(&events);
        }
        point(Point::ApplyBeforeAnswer);
        // Respond first: observers of `applied` assume that all proposals up to that entry have their outcome.
        for (id, outcome) in outcomes {
            self.waiters.complete(id, outcome);
        }
        self.applied.send_replace(Some(last));
        if last.term > before.map_or(0, |id| id.term) {
            self.waiters.term_applied(last.term);
        }
        Ok(())
    }

    /// Returns whether the entry starts a full comparison.
    fn restart_hash_if_requested(&self, payload: &Payload) -> bool {
        let Payload::Command(Command {
            op: Some(Op::BeginStateHash(begin)),
            ..
        }) = payload
        else {
            return false;
        };
        if begin.compare.is_none_or(|compare| compare.restart_hash) {
            self.hashes.restart(begin.compare.is_some());
        }
        begin.compare.is_some()
    }

    /// Queues the rows of the entries up to `last`, with the position and the hash that must be stored atomically with them.
    fn queue_rows(&self, mut rows: Vec<RowChange>, last: log::LogId, revision: i64) {
        rows.push(meta_row(APPLIED_KEY, last.encode_to_vec()));
        rows.extend(self.hashes.row().map(|row| meta_row(STATE_HASH_KEY, row)));
        let generation = self.history.ring().generation();
        self.flusher.write(rows, Some(revision), generation);
    }

    fn apply_one(
        &self,
        state: &mut State,
        entry: Entry,
        outcomes: &mut Vec<(u64, Outcome)>,
        rows: &mut Vec<RowChange>,
    ) -> Applied {
        match entry.payload {
            Payload::Blank => {
                let blank = Command::default();
                let mut applied = state.apply_reading(entry.id.term, &blank, &*self.history, false);
                applied.effects.push(Effect::TermBegun);
                applied
            }
            Payload::Command(command) => {
                let is_awaited =
                    command.origin == self.member_id && self.waiters.is_waiting(command.request_id);
                let started = Instant::now();
                let mut applied =
                    state.apply_reading(entry.id.term, &command, &*self.history, is_awaited);
                self.times.record(&command, &applied, started.elapsed());
                if is_awaited {
                    outcomes.push((command.request_id, Outcome::of(&mut applied)));
                }
                applied
            }
            Payload::Membership(membership) => {
                let applied = state.set_membership(&membership);
                let mut current = self.membership.lock();
                let before = current.membership.take().unwrap_or_default();
                let left = before.nodes.into_keys();
                let left = left.filter(|id| !membership.nodes.contains_key(id));
                current.removed.extend(left);
                current.log_id = Some(entry.id);
                current.membership = Some(membership);
                rows.push(meta_row(MEMBERSHIP_KEY, current.encode_to_vec()));
                applied
            }
        }
    }

    /// Loads the state of a staged snapshot, leaving the live state untouched. All work that grows with the snapshot's
    /// size belongs here, because Raft neither votes nor accepts entries during [`install`](Self::install).
    ///
    /// # Errors
    /// The rows do not form a valid state, or cannot be read.
    pub async fn prepare(&self, last: log::LogId, content: Replacement) -> io::Result<Prepared> {
        self.state.loaded().until_keys().await;
        self.save_if_contradicted(last, content.snapshot()).await?;
        let values = self.values;
        let prepare = move || -> io::Result<_> {
            let (state, membership, hash) = load(&*content.snapshot(), last, values)?;
            Ok(Parts {
                state,
                membership,
                hash,
                content,
            })
        };
        Ok(Prepared {
            flusher: self.flusher.clone(),
            parts: Some(self.flusher.run(prepare).await??),
        })
    }

    /// The local state may hold the only copy of an acknowledged write, if other members have lost data or diverged. A snapshot
    /// must not destroy that copy.
    async fn save_if_contradicted(
        &self,
        last: log::LogId,
        incoming: Arc<dyn Snapshot>,
    ) -> io::Result<()> {
        let has_state = self.applied.borrow().is_some();
        let Some(dir) = self.salvage_dir.clone().filter(|_| has_state) else {
            return Ok(());
        };
        let own =
            core_thread::pausable(state_view(&self.state, &self.history, &self.flusher)).await?;
        let member = self.member_id;
        let save =
            move || salvage::save_if_contradicted(&dir, member, own, (last.index, &*incoming));
        self.flusher.run(save).await?
    }

    /// Installs a prepared snapshot, replacing the state, the state store and the applied position.
    ///
    /// # Errors
    /// The snapshot is older than the last applied entry, or the store cannot be replaced.
    pub async fn install(&self, last: log::LogId, mut prepared: Prepared) -> io::Result<()> {
        let applied = *self.applied.borrow();
        if applied.is_some_and(|applied| last.index < applied.index) {
            return Err(out_of_order(format!(
                "cannot install a snapshot that ends at {last:?}: {applied:?} is already applied"
            )));
        }
        let parts = prepared.parts.take();
        let Parts {
            state,
            membership,
            hash,
            content,
        } = parts
            .ok_or_else(|| out_of_order("the same snapshot was installed twice".to_owned()))?;
        reach(Point::InstallBeforeReplace).await;
        self.flusher.replace(content).await?;
        reach(Point::InstallAfterReplace).await;
        let revision = state.revision();
        let compact_revision = state.compact_revision();
        let replaced = {
            let mut current = core_thread::write_state(&self.state).await;
            assert_eq!(
                *self.applied.borrow(),
                applied,
                "no entry may be applied while the snapshot at {last:?} is installed"
            );
            self.lease_view.reset(&state);
            self.hashes.resume(hash, revision);
            *self.membership.lock() = membership;
            let revisions = self.history.ring().reset(revision);
            let activity = self.activity.reset();
            self.state.loaded().set_history_from(0);
            self.digests.forget();
            (std::mem::replace(&mut *current, state), revisions, activity)
        };
        let compacted = Effect::Compacted {
            revision: compact_revision,
        };
        // The entries that the snapshot covers may have invalidated tokens. As with applied entries, the effects go first, so
        // that a watcher that lost a permission gets no later event.
        (self.effects)(&[
            compacted,
            Effect::MembersChanged,
            Effect::AuthChanged,
            Effect::AllTokensEnded,
            Effect::V2Replaced,
            Effect::LeasesReplaced,
        ]);
        point(Point::WatchReset);
        let (hub, wakes) = (Arc::clone(&self.hub), Arc::clone(&self.wakes));
        let notify = move || {
            hub.reset(revision);
            wakes.all();
        };
        self.flusher.run(notify).await?;
        tracing::info!(index = last.index, revision, "installed snapshot");
        self.waiters.snapshot_installed(last.term);
        self.applied.send_replace(Some(last));
        self.waiters.term_applied(last.term);
        self.flusher.discard(replaced);
        Ok(())
    }
}

/// Returns an immutable view of the state store with everything applied so far, and the size of its key history.
pub async fn state_view(
    state: &StateLock,
    history: &History,
    flusher: &Flusher,
) -> io::Result<(Arc<dyn Snapshot>, Size)> {
    state.loaded().require(0).await;
    loop {
        let (size, generation, view) = {
            let state = state.read();
            (
                state.changes_size(),
                history.ring().generation(),
                flusher.view(),
            )
        };
        let (view, view_generation) = view.await?;
        if generation == view_generation {
            return Ok((view, size));
        }
        // A Raft snapshot replaces the state store shortly before it replaces the state.
        tokio::time::sleep(INSTALL_RETRY_INTERVAL).await;
    }
}

/// A Raft snapshot that is loaded and ready to install.
pub struct Prepared {
    flusher: Flusher,
    /// `None` once the snapshot is installed.
    parts: Option<Parts>,
}

struct Parts {
    state: State,
    membership: log::StoredMembership,
    hash: Option<log::StoredStateHash>,
    /// The rows, staged in the state store.
    content: Replacement,
}

impl Drop for Prepared {
    fn drop(&mut self) {
        if let Some(parts) = self.parts.take() {
            self.flusher.discard(parts);
        }
    }
}

/// Builds the state, the membership and the state hash (if present) from the rows of a snapshot.
fn load(
    view: &dyn Snapshot,
    last: log::LogId,
    values: ValueCacheLimits,
) -> io::Result<(State, log::StoredMembership, Option<log::StoredStateHash>)> {
    let state = crate::load::whole(view, values)?;
    let (_, membership) = read_position(|key| view.get(Table::Meta, key))?;
    let hash = view.get(Table::Meta, STATE_HASH_KEY)?;
    let hash = state_hash::decode(hash, last)?;
    Ok((state, membership, hash))
}

/// Returns the revision of an entry's changes, after checking that it directly follows `revision`.
fn next_revision(revision: i64, id: log::LogId, changes: &RevisionEvents) -> io::Result<i64> {
    let made = changes.revision;
    if changes.follows(revision) {
        return Ok(made);
    }
    Err(out_of_order(format!(
        "entry {id:?} produced revision {made}, which does not follow revision {revision}"
    )))
}

/// Checks the state after an entry, before its rows, events or response leave the apply loop. `recorded` is the revision of the
/// last event.
fn assert_revision(state: &State, recorded: i64) {
    assert_eq!(
        state.revision(),
        recorded,
        "the revision differs from that of the last event"
    );
    assert!(
        state.compact_revision() <= recorded,
        "the compact revision is ahead of the current revision"
    );
}

fn out_of_order(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

fn meta_row(key: &'static [u8], value: Vec<u8>) -> RowChange {
    RowChange {
        table: Table::Meta,
        key: Bytes::from_static(key),
        value: Some(value.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use baton_proto::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, PutRequest};
    use futures_util::FutureExt;

    use super::*;
    use crate::flusher::{Hooks, Work};
    use crate::watch::Ring;
    use crate::watch::ring::RingLimits;
    use crate::{MemStore, Row, one_page};

    fn command(op: Op) -> Command {
        Command {
            op: Some(op),
            ..Command::default()
        }
    }

    fn put(key: usize) -> Command {
        command(Op::Put(PutRequest {
            key: format!("k{key}").into(),
            value: "v".into(),
            ..PutRequest::default()
        }))
    }

    /// Returns the first entries of a log: puts that cost `total` together.
    fn puts(total: u64) -> Vec<Entry> {
        let entry = |index| Entry {
            id: log::LogId { term: 1, index },
            payload: Payload::Command(put(index as usize)),
        };
        (1..=total / cost::of_write(1, 0)).map(entry).collect()
    }

    async fn prepare(
        apply_loop: &ApplyLoop,
        last: log::LogId,
        rows: Vec<Row>,
    ) -> io::Result<Prepared> {
        let staged = Arc::clone(&apply_loop.store)
            .receive(one_page(rows))
            .await?;
        apply_loop.prepare(last, staged).await
    }

    /// Returns an apply loop over `state`, and the flusher's work queue.
    fn apply_loop_over(state: State) -> (Arc<ApplyLoop>, Work) {
        let revision = state.revision();
        let store = Arc::new(MemStore::new());
        let (flusher, work) = Flusher::new(store.clone(), Hooks::none());
        let ring = Arc::new(Ring::new(revision, RingLimits::default()));
        let apply_loop = ApplyLoop {
            member_id: 1,
            lease_view: Arc::new(LeaseView::new(&state)),
            state: Arc::new(StateLock::new(state)),
            history: Arc::new(History::new(Arc::clone(&ring), Box::new(|_| Ok(None)))),
            hub: WatchHub::new(ring, revision),
            wakes: Arc::default(),
            activity: Arc::default(),
            effects: Box::new(|_| {}),
            waiters: Arc::new(PendingProposals::new(0)),
            removal: Arc::default(),
            flusher,
            store,
            hashes: Arc::default(),
            digests: Arc::default(),
            salvage_dir: None,
            diverged: watch::Sender::new(false),
            applied: watch::Sender::new(None),
            membership: Arc::default(),
            times: ApplyTimes::new(),
            values: ValueCacheLimits::default(),
            thread: None,
        };
        (Arc::new(apply_loop), work)
    }

    #[tokio::test]
    async fn an_out_of_order_entry_is_rejected() {
        let (apply_loop, _work) = apply_loop_over(State::new());
        apply_loop
            .applied
            .send_replace(Some(log::LogId { term: 2, index: 5 }));
        let apply = async |term, index| {
            let (id, payload) = (log::LogId { term, index }, Payload::Command(put(0)));
            apply_loop.apply(vec![Entry { id, payload }]).await
        };
        for (term, index) in [(2, 5), (2, 7), (1, 6)] {
            assert!(apply(term, index).await.is_err(), "{index} in {term}");
        }
        assert_eq!(apply_loop.state.read().key_count(), 0);
        apply(2, 6).await.unwrap();
    }

    #[tokio::test]
    async fn commands_have_the_same_outcomes_in_one_entry_as_in_several() {
        let grant = || command(Op::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 }));
        let commands = (0..).zip([put(0), grant(), grant(), put(0)]);
        let batch = Vec::from_iter(commands.map(|(request_id, command)| Command {
            origin: 1,
            request_id,
            ..command
        }));
        let outcomes = async |commands: Vec<Command>| {
            let (apply_loop, _work) = apply_loop_over(State::new());
            let outcomes = [0, 1, 2, 3].map(|id| apply_loop.waiters.wait(id, 1));
            let entries = (1..).zip(commands).map(|(index, command)| Entry {
                id: log::LogId { term: 1, index },
                payload: Payload::Command(command),
            });
            apply_loop.apply(entries.collect()).await.unwrap();
            outcomes.map(|mut it| format!("{:?}", it.try_recv().unwrap()))
        };
        let separate = outcomes(batch.clone()).await;
        let shared = Command {
            batch,
            ..Command::default()
        };
        assert_eq!(outcomes(vec![shared]).await, separate);
    }

    #[test]
    fn an_out_of_order_revision_is_rejected() {
        let events = State::new().apply(1, &put(0), None).events;
        let made = events[0].revision;
        let id = log::LogId::default();
        let taken = [made - 2, made - 1, made].map(|last| next_revision(last, id, &events[0]).ok());
        assert_eq!(taken, [None, Some(made), None]);
    }

    #[tokio::test]
    async fn a_snapshot_older_than_the_applied_index_is_rejected() {
        let (apply_loop, work) = apply_loop_over(State::new());
        let [old, applied] = [4, 5].map(|index| log::LogId { term: 1, index });
        apply_loop.applied.send_replace(Some(applied));
        let installed = async {
            let prepared = prepare(&apply_loop, old, Vec::new()).await?;
            apply_loop.install(old, prepared).await
        };
        let refused = tokio::select! {
            refused = installed => refused,
            () = work.run() => panic!("the flusher exited early"),
        };
        assert!(refused.is_err());
    }

    #[tokio::test]
    async fn a_heavy_deletion_is_applied_by_the_flusher() {
        let mut state = State::new();
        for key in 0..(cost::LIGHT / cost::ROW) as usize {
            state.apply(1, &put(key), None);
        }
        let (apply_loop, work) = apply_loop_over(state);
        let delete = DeleteRangeRequest {
            key: "k".into(),
            range_end: "l".into(),
            ..DeleteRangeRequest::default()
        };
        let entry = Entry {
            id: log::LogId { term: 1, index: 1 },
            payload: Payload::Command(command(Op::DeleteRange(delete))),
        };
        let mut applied = pin!(apply_loop.apply(vec![entry]));
        let first_poll = applied.as_mut().now_or_never();
        assert!(first_poll.is_none(), "this work would block Raft");
        assert!(work.run().now_or_never().is_none());
        let second_poll = applied.as_mut().now_or_never();
        assert!(second_poll.is_none(), "it must yield to waiting readers");
        applied
            .now_or_never()
            .expect("the batch was applied")
            .unwrap();
        assert_eq!(apply_loop.state.read().key_count(), 0);
    }

    #[tokio::test]
    async fn a_large_batch_is_applied_on_the_apply_thread() {
        let (apply_loop, _work) = apply_loop_over(State::new());
        let mut apply_loop = Arc::into_inner(apply_loop).unwrap();
        apply_loop.thread = Some(ApplyThread::spawn(4).unwrap());
        let apply_loop = Arc::new(apply_loop);
        let mut applied = pin!(apply_loop.apply(puts(LARGE_BATCH)));
        let first_poll = applied.as_mut().now_or_never();
        assert!(first_poll.is_none(), "this work would block Raft");
        applied.await.unwrap();
        assert_eq!(apply_loop.state.read().key_count(), puts(LARGE_BATCH).len());
    }

    #[tokio::test]
    async fn a_backlog_of_light_entries_yields_after_each_light_batch() {
        let (apply_loop, _work) = apply_loop_over(State::new());
        let mut applied = pin!(apply_loop.apply(puts(4 * cost::LIGHT)));
        let mut before = 0;
        while applied.as_mut().now_or_never().is_none() {
            let keys = apply_loop.state.read().key_count();
            assert!(keys - before < puts(cost::LIGHT).len());
            before = keys;
        }
        let keys = apply_loop.state.read().key_count();
        assert!(keys - before < puts(cost::LIGHT).len());
        assert_eq!(keys, puts(4 * cost::LIGHT).len());
    }

    #[tokio::test]
    async fn the_rows_of_a_snapshot_are_read_by_the_flusher() {
        let (apply_loop, work) = apply_loop_over(State::new());
        let malformed = (Table::Rev, Bytes::new(), Bytes::new());
        let rows = vec![malformed];
        let mut prepared = pin!(prepare(&apply_loop, log::LogId::default(), rows));
        let first_poll = prepared.as_mut().now_or_never();
        assert!(
            first_poll.is_none(),
            "this work would block the core thread"
        );
        assert!(work.run().now_or_never().is_none());
        let refused = prepared.now_or_never().expect("the rows were loaded");
        assert!(refused.is_err());
    }

    /// Otherwise watchers would receive events for keys that the snapshot's roles do not let them read.
    #[tokio::test]
    async fn a_snapshots_auth_effects_precede_its_watch_notifications() {
        let rows = State::new().apply(1, &put(0), None).rows.into_iter();
        let rows = rows.filter_map(|row| Some((row.table, row.key, row.value?)));
        let rows = rows.collect();
        let (apply_loop, work) = apply_loop_over(State::new());
        let mut apply_loop = Arc::into_inner(apply_loop).unwrap();
        let hub = Arc::clone(&apply_loop.hub);
        let published = Arc::clone(&hub);
        let (sender, receiver) = std::sync::mpsc::channel();
        apply_loop.effects = Box::new(move |_| sender.send(published.published()).unwrap());
        let last = log::LogId::default();
        let installed = async {
            let prepared = prepare(&apply_loop, last, rows).await?;
            apply_loop.install(last, prepared).await
        };
        tokio::select! {
            installed = installed => installed.unwrap(),
            () = work.run() => panic!("the flusher exited early"),
        }
        assert_eq!(receiver.recv().unwrap() + 1, hub.published());
    }

    #[tokio::test]
    async fn a_state_that_a_snapshot_replaced_is_dropped_by_the_flusher() {
        let mut state = State::new();
        let grant = LeaseGrantRequest { id: 7, ttl: 60 };
        drop(state.apply(1, &command(Op::LeaseGrant(grant)), None));
        let put = PutRequest {
            key: "lock/holder".into(),
            lease: 7,
            ..PutRequest::default()
        };
        drop(state.apply(1, &command(Op::Put(put)), None));
        // The state shares this key's buffer.
        let lease = state.lease(7).expect("granted above");
        let key = lease.keys.first().expect("attached above").clone();
        let (apply_loop, work) = apply_loop_over(state);
        let mut work = pin!(work.run());
        let last = log::LogId::default();
        let installed = async {
            let prepared = prepare(&apply_loop, last, Vec::new()).await?;
            apply_loop.install(last, prepared).await
        };
        let installed = tokio::select! {
            biased;
            () = &mut work => panic!("the flusher exited early"),
            installed = installed => installed,
        };
        installed.expect("no rows make an empty state");
        assert_eq!(apply_loop.state.read().key_count(), 0);
        assert!(!key.is_unique(), "this work would block Raft");
        assert!(work.now_or_never().is_none());
        assert!(key.is_unique());
    }

    #[test]
    #[should_panic(expected = "the revision differs")]
    fn a_revision_without_an_event_is_detected() {
        let mut state = State::new();
        let recorded = state.revision();
        state.apply(1, &put(0), None);
        assert_revision(&state, recorded);
    }
}
