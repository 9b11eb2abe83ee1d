//! A snapshot of a fjall database that a slow scan can hold without retaining later writes.
//!
//! While a [`fjall::Snapshot`] is open, lsm-tree keeps every later version of each tree, with its memtables and files. Everything that
//! is written during a comparison or a backup would stay in memory. The first scan therefore trades the snapshot for the one version
//! of each tree that it reads. That is safe because a version owns its data: memtables only grow, and a file is deleted only when its
//! last reference is dropped.

use std::ops::Bound;
use std::sync::Arc;

use baton_state_machine::Table;
use fjall::{AbstractTree, Keyspace, KvPair, Readable, SeqNo, UserValue};
use parking_lot::Mutex;

type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);
type Pairs = Box<dyn Iterator<Item = fjall::Result<KvPair>>>;
/// Reads a range of one version. A closure, because lsm-tree does not export the version's type.
type Version = Arc<dyn Fn(&Bounds) -> Pairs + Send + Sync>;

/// One value for each table.
#[derive(Clone)]
struct PerTable<T> {
    rev: T,
    meta: T,
}

impl<T> PerTable<T> {
    fn of(&self, table: Table) -> &T {
        match table {
            Table::Rev => &self.rev,
            Table::Meta => &self.meta,
        }
    }
}

enum Source {
    /// Only a snapshot has fast point reads.
    Snapshot(fjall::Snapshot, PerTable<Keyspace>),
    Versions(PerTable<Version>),
}

pub(super) struct FjallView(Mutex<Source>);

impl FjallView {
    /// Wraps a snapshot that was opened between two batches.
    pub(super) fn new(snapshot: fjall::Snapshot, rev: Keyspace, meta: Keyspace) -> Self {
        Self(Mutex::new(Source::Snapshot(
            snapshot,
            PerTable { rev, meta },
        )))
    }

    pub(super) fn get(&self, table: Table, key: &[u8]) -> fjall::Result<Option<UserValue>> {
        let versions = match &*self.0.lock() {
            Source::Snapshot(snapshot, tables) => return snapshot.get(tables.of(table), key),
            Source::Versions(versions) => versions.clone(),
        };
        let only = Bound::Included(key.to_vec());
        let pair = versions.of(table)(&(only.clone(), only)).next();
        Ok(pair.transpose()?.map(|(_, value)| value))
    }

    /// Iterates over a table in key order, starting at `from`.
    pub(super) fn scan(&self, table: Table, from: Bound<&[u8]>) -> Pairs {
        self.versions().of(table)(&(from.map(<[u8]>::to_vec), Bound::Unbounded))
    }

    fn versions(&self) -> PerTable<Version> {
        let mut source = self.0.lock();
        let versions = match &*source {
            Source::Versions(versions) => return versions.clone(),
            Source::Snapshot(snapshot, tables) => PerTable {
                rev: version_at(&tables.rev, snapshot.seqno()),
                meta: version_at(&tables.meta, snapshot.seqno()),
            },
        };
        *source = Source::Versions(versions.clone());
        versions
    }
}

/// Returns the version that an open snapshot with this `seqno` reads.
fn version_at(table: &Keyspace, seqno: SeqNo) -> Version {
    let version = table
        .tree
        .get_version_history_lock()
        .get_version_for_snapshot(seqno);
    Arc::new(move |bounds: &Bounds| -> Pairs {
        let rows = lsm_tree::Tree::create_internal_range::<Vec<u8>, _>(
            version.clone(),
            bounds,
            seqno,
            None,
        );
        Box::new(rows.map(|row| Ok(row.map(|row| (row.key.user_key, row.value))?)))
    })
}

#[cfg(test)]
mod tests {
    use fjall::{Database, KeyspaceCreateOptions};

    use super::*;

    const VALUE_BYTES: usize = 100_000;

    /// Scans a view once, and then overwrites and deletes its rows through many flushes and merges.
    fn after_later_writes(check: impl FnOnce(&FjallView, &Keyspace)) {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::builder(dir.path()).open().unwrap();
        let [rev, meta] = ["rev", "meta"].map(|name| {
            database
                .keyspace(name, KeyspaceCreateOptions::default)
                .unwrap()
        });
        rev.insert("flushed", "old").unwrap();
        rev.insert("gone", "old").unwrap();
        rev.rotate_memtable_and_wait().unwrap();
        rev.insert("unflushed", "old").unwrap();
        rev.remove("gone").unwrap();
        let view = FjallView::new(database.snapshot(), rev.clone(), meta);
        assert_eq!(view.scan(Table::Meta, Bound::Unbounded).count(), 0);
        for _ in 0..20 {
            rev.remove("flushed").unwrap();
            rev.insert("gone", "new").unwrap();
            rev.insert("unflushed", vec![0; VALUE_BYTES]).unwrap();
            rev.rotate_memtable_and_wait().unwrap();
            rev.major_compact().unwrap();
        }
        check(&view, &rev);
    }

    #[test]
    fn a_scanned_view_does_not_retain_later_writes() {
        after_later_writes(|_, table| {
            let retained = table.tree.version_memtable_size_sum();
            assert!(retained < 5 * VALUE_BYTES as u64, "{retained}");
        });
    }

    #[test]
    fn a_scanned_view_keeps_its_rows_through_merges() {
        after_later_writes(|view, _| {
            let rows = Vec::from_iter(view.scan(Table::Rev, Bound::Unbounded).map(Result::unwrap));
            let expected: [KvPair; 2] =
                ["flushed", "unflushed"].map(|key| (key.into(), "old".into()));
            assert_eq!(rows, expected);
            for (key, value) in expected {
                assert_eq!(view.get(Table::Rev, &key).unwrap(), Some(value));
            }
            assert!(view.get(Table::Rev, b"gone").unwrap().is_none());
        });
    }
}
