//! An in-memory [`StateStore`] for simulation, which loses unsynced batches in a crash.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use baton_state_machine::visits::Counted;
use baton_state_machine::{RowChange, Table};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryStreamExt};
use parking_lot::{Mutex, MutexGuard};

use super::state_store::resume_after;
use super::{
    AllRows, EachRow, Pages, Replacement, Rows, SCAN_BYTES, Snapshot, StagedStore, StateStore,
};

/// Ordered tables in memory. Clones share the same store.
#[derive(Clone, Debug, Default)]
pub struct MemStore {
    state: Arc<Mutex<State>>,
    /// Epoch of the simulated process that this handle is attached to. Writes fail in any other epoch.
    process: Option<u64>,
}

type Tables = BTreeMap<(Table, Bytes), Bytes>;

#[derive(Debug, Default)]
struct State {
    rows: Arc<Tables>,
    /// Undo records for the batches since the last sync, oldest first.
    undo: Vec<Vec<RowChange>>,
    fails: bool,
    /// See [`MemStore::set_overhead`].
    overhead: u64,
    /// Number of simulated processes that have exited.
    epoch: u64,
}

impl MemStore {
    /// Creates an empty store.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a handle for a newly started simulated process. Its writes fail once [`crash`](Self::crash) or
    /// [`abandon`](Self::abandon) has ended that process.
    #[must_use]
    pub fn attach(&self) -> Self {
        Self {
            state: Arc::clone(&self.state),
            process: Some(self.state.lock().epoch),
        }
    }

    /// Adds `bytes` to the disk usage of a store that has rows.
    pub fn set_overhead(&self, bytes: u64) {
        self.state.lock().overhead = bytes;
    }

    /// Simulates a process exit. All writes are kept, including unsynced ones.
    pub fn abandon(&self) {
        self.state.lock().epoch += 1;
    }

    /// Locks the state for writing. Fails if errors are injected or the attached process has exited.
    fn lock_attached(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.state.lock();
        if state.fails {
            return Err(io::Error::other("injected error of the state store"));
        }
        match self.process {
            Some(process) if process != state.epoch => {
                Err(io::Error::other("the simulated process has exited"))
            }
            _ => Ok(state),
        }
    }

    fn stage(
        self: Arc<Self>,
        rows: &mut dyn Iterator<Item = io::Result<(Table, Bytes, Bytes)>>,
    ) -> io::Result<Replacement> {
        let rows = Arc::new(collect(rows)?);
        Ok(Box::new(StagedTables { store: self, rows }))
    }

    fn install(&self, rows: Arc<Tables>) -> io::Result<()> {
        let mut state = self.lock_attached()?;
        state.rows = rows;
        state.undo.clear();
        Ok(())
    }

    /// Returns the number of batches that a crash could lose.
    pub fn unsynced(&self) -> usize {
        self.state.lock().undo.len()
    }

    /// Simulates a power failure that keeps only the first `kept` batches since the last sync.
    pub fn crash(&self, kept: usize) {
        let mut state = self.state.lock();
        state.epoch += 1;
        let State { rows, undo, .. } = &mut *state;
        for batch in undo.drain(..).skip(kept).rev() {
            change(Arc::make_mut(rows), batch);
        }
    }

    /// Sets whether all writes and syncs fail.
    pub fn fail(&self, fails: bool) {
        self.state.lock().fails = fails;
    }

    /// Erases all rows, to simulate a lost or corrupt disk.
    pub fn wipe(&self) {
        let mut state = self.state.lock();
        state.rows = Arc::default();
        state.undo.clear();
    }
}

fn collect(
    rows: &mut dyn Iterator<Item = io::Result<(Table, Bytes, Bytes)>>,
) -> io::Result<Tables> {
    rows.map(|row| row.map(|(table, key, value)| ((table, key), value)))
        .collect()
}

/// Applies row changes and returns their undo records.
fn change(tables: &mut Tables, rows: Vec<RowChange>) -> Vec<RowChange> {
    let mut undo: Vec<_> = rows
        .into_iter()
        .map(|row| {
            let key = (row.table, row.key.clone());
            let value = match row.value {
                Some(value) => tables.insert(key, value),
                None => tables.remove(&key),
            };
            RowChange {
                table: row.table,
                key: row.key,
                value,
            }
        })
        .collect();
    undo.reverse();
    undo
}

impl StateStore for MemStore {
    fn write(&self, rows: Vec<RowChange>) -> io::Result<()> {
        let mut state = self.lock_attached()?;
        let undo = change(Arc::make_mut(&mut state.rows), rows);
        state.undo.push(undo);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.lock_attached()?;
        state.undo.clear();
        Ok(())
    }

    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.snapshot().get(table, key)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(MemSnapshot(self.state.lock().rows.clone()))
    }

    fn replace(
        &self,
        rows: &mut dyn Iterator<Item = io::Result<(Table, Bytes, Bytes)>>,
    ) -> io::Result<()> {
        self.install(Arc::new(collect(rows)?))
    }

    fn receive(self: Arc<Self>, pages: Pages) -> BoxFuture<'static, io::Result<Replacement>> {
        async move { self.stage(&mut pages.try_concat().await?.into_iter().map(Ok)) }.boxed()
    }

    fn copy(
        self: Arc<Self>,
        view: Arc<dyn Snapshot>,
    ) -> BoxFuture<'static, io::Result<Replacement>> {
        let staged = self.stage(&mut AllRows::of(&*view));
        std::future::ready(staged).boxed()
    }

    fn settle(&self) -> io::Result<()> {
        Ok(())
    }

    fn disk_bytes(&self) -> u64 {
        let rows = self.state.lock().rows.clone();
        let bytes = |((_, key), value): (&(Table, Bytes), &Bytes)| key.len() + value.len();
        match rows.iter().map(bytes).sum::<usize>() {
            0 => 0,
            bytes => bytes as u64 + self.state.lock().overhead,
        }
    }

    fn free_disk_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn revision_disk_bytes(&self) -> u64 {
        0
    }

    fn reclaim_step(self: Arc<Self>) -> BoxFuture<'static, io::Result<bool>> {
        std::future::ready(Ok(true)).boxed()
    }
}

struct StagedTables {
    store: Arc<MemStore>,
    rows: Arc<Tables>,
}

impl StagedStore for StagedTables {
    fn write(&mut self, rows: Vec<RowChange>) -> io::Result<()> {
        change(Arc::make_mut(&mut self.rows), rows);
        Ok(())
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(MemSnapshot(Arc::clone(&self.rows)))
    }

    fn install(self: Box<Self>) -> io::Result<()> {
        self.store.install(self.rows)
    }
}

struct MemSnapshot(Arc<Tables>);

impl Snapshot for MemSnapshot {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(self.0.get(&(table, Bytes::copy_from_slice(key))).cloned())
    }

    fn scan(&self, table: Table, from: Bound<&[u8]>, limit: usize) -> io::Result<Rows> {
        let from = from.map(|key| (table, Bytes::copy_from_slice(key)));
        let from = match from {
            Bound::Unbounded => Bound::Included((table, Bytes::new())),
            bound => bound,
        };
        let mut bytes = 0;
        let rows = self.0.range((from, Bound::Unbounded)).counted();
        Ok(rows
            .take_while(|((of, _), _)| *of == table)
            .take(limit)
            .take_while(|((_, key), value)| {
                let had = bytes;
                bytes += key.len() + value.len();
                had < SCAN_BYTES
            })
            .map(|((_, key), value)| (key.clone(), value.clone()))
            .collect())
    }

    fn each(&self, table: Table, row: &mut EachRow<'_>) -> io::Result<()> {
        let rows = self.0.iter().filter(|((of, _), _)| *of == table);
        rows.counted()
            .try_for_each(|((_, key), value)| row(key, value))
    }

    fn read(
        self: Arc<Self>,
        table: Table,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<'static, io::Result<Rows>> {
        std::future::ready(self.scan(table, resume_after(after.as_ref()), limit)).boxed()
    }
}
