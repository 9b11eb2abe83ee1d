//! [`StateStore`], the storage interface of the applied state: two ordered tables with atomic batches and snapshots.

use std::io;
use std::ops::Bound;
use std::sync::Arc;

use baton_state_machine::{RowChange, Table};
use bytes::Bytes;
use futures_util::future::BoxFuture;

/// Rows of a table in key order.
pub type Rows = Vec<(Bytes, Bytes)>;

/// Bytes of rows at which a scan returns: rows may be large, and who scans page by page holds a page in
/// memory and a thread while it is read.
pub const SCAN_BYTES: usize = 1 << 20;

/// Is given the key and the value of a row.
pub type EachRow<'a> = dyn FnMut(&[u8], &[u8]) -> io::Result<()> + 'a;

/// A complete, durable replacement for the live store. Dropping it deletes it.
pub trait StagedStore: Send {
    /// Adds rows durably.
    fn write(&mut self, rows: Vec<RowChange>) -> io::Result<()>;
    /// Replaces the live store atomically and durably.
    fn install(self: Box<Self>) -> io::Result<()>;
}

/// See [`StagedStore`].
pub type Replacement = Box<dyn StagedStore>;

/// Ordered tables with atomic batches. Written behind the answers by one flusher; read by anyone.
///
/// A batch is visible once [`write`](Self::write) returns, and durable after the next
/// [`sync`](Self::sync). A crash leaves a prefix of the batches, never a part of one.
pub trait StateStore: Send + Sync + 'static {
    /// Applies a batch.
    fn write(&self, rows: Vec<RowChange>) -> io::Result<()>;
    /// Makes every batch before it durable.
    fn sync(&self) -> io::Result<()>;
    /// Reads one row, possibly from a batch that is still being written. Rows that must agree are read from a
    /// [`snapshot`](Self::snapshot).
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Bytes>>;
    /// Up to `limit` rows from `from` on, in key order; fewer where they would take much more than
    /// [`SCAN_BYTES`], and none only at the end.
    fn scan(&self, table: Table, from: Bound<&[u8]>, limit: usize) -> io::Result<Rows>;
    /// Returns a view that holds only whole batches and never changes. Cheap, and safe on any thread during a write.
    fn snapshot(&self) -> Arc<dyn Snapshot>;
    /// Replaces everything by `rows` (table by table, in key order) in one durable step: after a
    /// crash there is all of the old or all of the new content.
    fn replace(
        &self,
        rows: &mut dyn Iterator<Item = io::Result<(Table, Bytes, Bytes)>>,
    ) -> io::Result<()>;
    /// The long part of [`replace`](Self::replace): writes `rows` beside the content in use.
    fn prepare(
        self: Arc<Self>,
        rows: &mut dyn Iterator<Item = io::Result<(Table, Bytes, Bytes)>>,
    ) -> io::Result<Replacement>;
    /// [Prepares](Self::prepare) what is `needed` of a view.
    fn copy(
        self: Arc<Self>,
        view: Arc<dyn Snapshot>,
        needed: LiveRows,
    ) -> BoxFuture<'static, io::Result<Replacement>>;
    /// Leaves the next start as little to replay as it can. Nothing may be written after it.
    fn settle(&self) -> io::Result<()>;
    /// Bytes that rows take on disk, without journals.
    fn disk_bytes(&self) -> u64;
    /// Bytes of disk that are free for more.
    fn free_disk_bytes(&self) -> io::Result<u64>;
    /// Gives back space that removed rows still occupy. Slow; reads and writes go on.
    fn reclaim(self: Arc<Self>) -> BoxFuture<'static, io::Result<()>>;
}

/// A view of a [`StateStore`] at one moment.
pub trait Snapshot: Send + Sync + 'static {
    /// One row.
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Bytes>>;
    /// Up to `limit` rows from `from` on, in key order; fewer where they would take much more than
    /// [`SCAN_BYTES`], and none only at the end.
    fn scan(&self, table: Table, from: Bound<&[u8]>, limit: usize) -> io::Result<Rows>;
    /// Hands every row of a table to `row`, in key order and without copying it. Ends with the first error.
    fn each(&self, table: Table, row: &mut EachRow<'_>) -> io::Result<()>;
    /// [`scan`](Self::scan)s the rows after `after`, or from the first on, without blocking the caller's thread.
    fn read(
        self: Arc<Self>,
        table: Table,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<'static, io::Result<Rows>>;
}

/// Where a scan goes on after the row `last`, or where it begins.
pub(super) fn behind(last: Option<&Bytes>) -> Bound<&[u8]> {
    last.map_or(Bound::Unbounded, |key| Bound::Excluded(&key[..]))
}

/// Rows an [`AllRows`] asks for at a time.
const PAGE_ROWS: usize = 4096;

/// Every row of a view, table by table in key order, read page by page. Ends after the first error.
pub struct AllRows<'a> {
    view: &'a dyn Snapshot,
    table: Option<Table>,
    last: Option<Bytes>,
    page: std::vec::IntoIter<(Bytes, Bytes)>,
}

impl<'a> AllRows<'a> {
    /// From the first row on.
    pub fn of(view: &'a dyn Snapshot) -> Self {
        Self::starting_at(view, Table::Rev)
    }

    /// From the first row of a table on.
    pub fn starting_at(view: &'a dyn Snapshot, table: Table) -> Self {
        Self {
            view,
            table: Some(table),
            last: None,
            page: Vec::new().into_iter(),
        }
    }
}

/// The rows that survive a compaction.
#[derive(Debug)]
pub struct LiveRows {
    /// Keys in [`Table::Rev`].
    pub keys: Vec<Bytes>,
    /// All rows behind this are needed, too.
    pub behind: Bytes,
}

impl LiveRows {
    /// What `view` has of them, and all of the other table.
    pub(super) fn rows<'a>(
        &'a mut self,
        view: &'a dyn Snapshot,
    ) -> impl Iterator<Item = io::Result<(Table, Bytes, Bytes)>> + 'a {
        self.keys.sort_unstable();
        let some = self.keys.iter().map(|key| {
            let value = view.get(Table::Rev, key)?;
            let value = value.ok_or_else(|| io::Error::other(format!("no row {key:?}")))?;
            Ok((Table::Rev, key.clone(), value))
        });
        some.chain(AllRows {
            last: Some(self.behind.clone()),
            ..AllRows::of(view)
        })
    }
}

impl Iterator for AllRows<'_> {
    type Item = io::Result<(Table, Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let table = self.table?;
            if let Some((key, value)) = self.page.next() {
                self.last = Some(key.clone());
                return Some(Ok((table, key, value)));
            }
            match self.view.scan(table, behind(self.last.as_ref()), PAGE_ROWS) {
                Ok(rows) if rows.is_empty() => {
                    self.last = None;
                    self.table = (table == Table::Rev).then_some(Table::Meta);
                }
                Ok(rows) => self.page = rows.into_iter(),
                Err(error) => {
                    self.table = None;
                    return Some(Err(error));
                }
            }
        }
    }
}
