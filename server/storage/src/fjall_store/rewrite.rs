//! Copies the live database into a new one, in bounded steps between its writes.
//!
//! fjall frees a deleted row only when it merges the row's file, which may never happen to the
//! oldest revisions. Its full merge cannot be divided or stopped, and blocks flushes until it ends.
//!
//! The copy always equals the live database up to a cursor: a step advances the cursor, and a write
//! before the cursor goes to both databases. Writes also pay for steps, so a rewrite ends under any
//! load, and buffers nothing. After a crash, the next start deletes the copy.

use std::io;
use std::ops::Bound;
use std::sync::Arc;

use baton_state_machine::{RowChange, Table};
use bytes::Bytes;
use fjall::{AbstractTree, Keyspace, Readable};

use super::{OpenDatabase, check_copy_reserve, ingest, to_io, within_reserve};
use crate::state_store::resume_after;

/// Bytes of rows that one step copies.
pub(super) const STEP_BYTES: u64 = 8 << 20;
/// Bytes of files that a step may read for each byte that it may copy. Most rows can be deleted.
const READ_RATIO: u64 = 4;
/// Bytes of copying that each written byte pays for. A store grows by at most a fifth of its data
/// during a rewrite, which `docs/limits.md#disk-use` relies on.
const PAID_RATIO: u64 = 8;

/// A rewrite in progress. The caller excludes writes to the live database during each call.
pub(super) struct Rewrite {
    pub(super) copy: Arc<OpenDatabase>,
    /// The table that is being copied, and its last copied key. `None` once the copy is complete.
    cursor: Option<(Table, Option<Bytes>)>,
    step_bytes: u64,
    /// Bytes of copying that writes have yet to pay for.
    owed: u64,
}

impl Rewrite {
    /// Begins to fill the empty database `copy`.
    pub(super) fn new(copy: OpenDatabase, step_bytes: u64) -> Self {
        Self {
            copy: Arc::new(copy),
            cursor: Some((Table::Rev, None)),
            step_bytes,
            owed: 0,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.cursor.is_none()
    }

    /// Follows a batch that was just written to `live`.
    pub(super) fn follow(
        &mut self,
        live: &OpenDatabase,
        mut rows: Vec<RowChange>,
    ) -> io::Result<()> {
        self.owed += PAID_RATIO * rows.iter().map(RowChange::bytes).sum::<u64>();
        if let Some((table, last)) = &self.cursor {
            rows.retain(|row| (row.table, Some(&row.key)) <= (*table, last.as_ref()));
        }
        check_copy_reserve(&self.copy.path)?;
        if !rows.is_empty() {
            self.copy.write(&rows).map_err(to_io)?;
        }
        while self.owed >= self.step_bytes && !self.is_complete() {
            self.step(live)?;
        }
        Ok(())
    }

    /// Copies the next rows of `live`.
    pub(super) fn step(&mut self, live: &OpenDatabase) -> io::Result<()> {
        let Some((table, mut last)) = self.cursor.clone() else {
            return Ok(());
        };
        self.owed = self.owed.saturating_sub(self.step_bytes);
        let end = end_of_files(
            live.table(table),
            last.as_ref(),
            READ_RATIO * self.step_bytes,
        );
        let until = end.as_deref().map_or(Bound::Unbounded, Bound::Included);
        let view = live.view();
        let mut found =
            view.range::<&[u8], _>(live.table(table), (resume_after(last.as_ref()), until));
        let mut room = self.step_bytes;
        let rows = std::iter::from_fn(|| {
            let row = (room > 0).then(|| found.next())??.into_inner();
            Some(row.map_err(to_io).map(|(key, value)| {
                room = room.saturating_sub((key.len() + value.len()) as u64);
                let key = last.insert(Bytes::from_owner(key)).clone();
                (table, key, Bytes::from_owner(value))
            }))
        });
        ingest(&self.copy, &mut within_reserve(&self.copy.path, rows))?;
        self.cursor = match (room, end, table) {
            (0, ..) => Some((table, last)),
            (_, Some(end), _) => Some((table, Some(end))),
            (_, None, Table::Rev) => Some((Table::Meta, None)),
            (_, None, Table::Meta) => None,
        };
        Ok(())
    }
}

/// Returns the key at which a scan after `last` has read about `bytes` of files, unless it reaches
/// the end of the table first.
fn end_of_files(table: &Keyspace, last: Option<&Bytes>, bytes: u64) -> Option<Bytes> {
    let version = table.tree.current_version();
    let files = version
        .iter_tables()
        .map(|it| (&it.metadata.key_range.max()[..], it.metadata.file_size));
    let mut ahead =
        Vec::from_iter(files.filter(|(end, _)| last.is_none_or(|last| *end > &last[..])));
    ahead.sort_unstable();
    let mut read = 0;
    let (end, _) = ahead.into_iter().find(|(_, size)| {
        read += size;
        read >= bytes
    })?;
    Some(Bytes::copy_from_slice(end))
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::super::{FjallStore, Rewriting};
    use super::*;
    use crate::{AllRows, MemStore, Row, StateStore};

    fn change(table: Table, key: u32, len: Option<usize>) -> RowChange {
        RowChange {
            table,
            key: Bytes::copy_from_slice(&key.to_be_bytes()),
            value: len.map(|len| vec![len as u8; len].into()),
        }
    }

    fn all(store: &dyn StateStore) -> Vec<Row> {
        AllRows::of(&*store.snapshot())
            .map(Result::unwrap)
            .collect()
    }

    /// Returns a store with 100 rows of 1,000 bytes, a tenth of which a rewrite has copied.
    fn amid_a_rewrite(dir: &std::path::Path) -> FjallStore {
        let store = FjallStore::open(dir).unwrap();
        let rows = (0..100).map(|key| change(Table::Rev, key, Some(1000)));
        store.write(rows.collect()).unwrap();
        assert!(!store.rewrite_step(10_000).unwrap());
        store
    }

    #[test]
    fn any_order_of_steps_writes_and_restarts_keeps_all_rows() {
        let mut rewrites = 0;
        for seed in 0..4 {
            let (mut rng, dir) = (SmallRng::seed_from_u64(seed), tempfile::tempdir().unwrap());
            let (mut store, model) = (FjallStore::open(dir.path()).unwrap(), MemStore::new());
            for round in 0..150 {
                let table = [Table::Rev, Table::Meta][rng.random_range(0..2)];
                match rng.random_range(0..40) {
                    0 => {
                        store.sync().unwrap();
                        // As in a crash, nothing removes the copy before the next start.
                        if let Rewriting::Running(it) = &*store.rewriting.lock() {
                            it.copy
                                .replaced
                                .store(false, std::sync::atomic::Ordering::Relaxed);
                        }
                        drop(store);
                        store = FjallStore::open(dir.path()).unwrap();
                    }
                    1..4 => store.current().flush(store.current().table(table)).unwrap(),
                    4..12 => rewrites += u32::from(store.rewrite_step(100 << seed).unwrap()),
                    _ => {
                        let len = rng.random_bool(0.7).then(|| rng.random_range(0..60));
                        let rows = vec![change(table, rng.random_range(0..20), len)];
                        model.write(rows.clone()).unwrap();
                        store.write(rows).unwrap();
                    }
                }
                assert_eq!(all(&store), all(&model), "seed {seed}, round {round}");
            }
        }
        assert!(rewrites > 10, "{rewrites}");
    }

    #[test]
    fn writing_a_fifth_of_the_data_completes_the_copy() {
        let dir = tempfile::tempdir().unwrap();
        let store = amid_a_rewrite(dir.path());
        for key in 100..120 {
            store
                .write(vec![change(Table::Rev, key, Some(1000))])
                .unwrap();
        }
        assert!(matches!(&*store.rewriting.lock(), Rewriting::Running(it) if it.is_complete()));
    }

    #[test]
    fn a_rewrite_does_not_undo_a_replacement() {
        let dir = tempfile::tempdir().unwrap();
        let store = amid_a_rewrite(dir.path());
        let row = (Table::Rev, Bytes::from_static(b"new"), Bytes::new());
        store.replace(&mut [Ok(row.clone())].into_iter()).unwrap();
        while !store.rewrite_step(10_000).unwrap() {}
        assert_eq!(all(&store), [row]);
    }

    #[test]
    fn a_failure_of_the_copy_fails_the_rewrite_but_no_write() {
        let dir = tempfile::tempdir().unwrap();
        let store = amid_a_rewrite(dir.path());
        std::fs::rename(dir.path().join("state-2"), dir.path().join("lost")).unwrap();
        store
            .write(vec![change(Table::Rev, 100, Some(10_000))])
            .unwrap();
        assert!(store.rewrite_step(10_000).is_err());
        assert_eq!(all(&store).len(), 101);
    }
}
