//! [`StateStore`], the storage interface of the applied state: two ordered tables with atomic batches and snapshots.

use std::io;
use std::ops::Bound;
use std::sync::Arc;

use baton_state_machine::{RowChange, Table};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

use super::Checkpoint;

/// Rows of a table in key order.
pub type Rows = Vec<(Bytes, Bytes)>;

/// One row: table, key, value.
pub type Row = (Table, Bytes, Bytes);

/// The rows of a whole store in pages, sorted by table and key. An error means that the rows are incomplete.
pub type Pages = BoxStream<'static, io::Result<Vec<Row>>>;

/// Soft limit on the bytes that one scan returns. Rows may be large, and a paginated scan holds each page in memory and occupies
/// a thread while reading it.
pub const SCAN_BYTES: usize = 1 << 20;

/// Callback that receives the key and value of a row.
pub type EachRow<'a> = dyn FnMut(&[u8], &[u8]) -> io::Result<()> + 'a;

/// A complete, durable replacement for the live store. Dropping it deletes it.
pub trait StagedStore: Send {
    /// Adds rows durably.
    fn write(&mut self, rows: Vec<RowChange>) -> io::Result<()>;
    /// Returns a view of the staged rows.
    fn snapshot(&self) -> Arc<dyn Snapshot>;
    /// Replaces the live store atomically and durably.
    fn install(self: Box<Self>) -> io::Result<()>;
}

/// See [`StagedStore`].
pub type Replacement = Box<dyn StagedStore>;

/// Ordered tables with atomic batches. The flusher is the only writer, and writes after the response. Any thread may read.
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
    /// Returns up to `limit` rows starting at `from`, in key order, stopping early at about [`SCAN_BYTES`]. The result is empty
    /// only at the end of the table.
    fn scan(&self, table: Table, from: Bound<&[u8]>, limit: usize) -> io::Result<Rows> {
        self.snapshot().scan(table, from, limit)
    }
    /// Returns a view that holds only whole batches and never changes. Cheap, and safe on any thread during a write.
    fn snapshot(&self) -> Arc<dyn Snapshot>;
    /// Atomically and durably replaces all content with `rows`, which are sorted by table and key. A crash leaves either the old
    /// or the new content.
    fn replace(
        &self,
        rows: &mut dyn Iterator<Item = io::Result<(Table, Bytes, Bytes)>>,
    ) -> io::Result<()>;
    /// Stages `pages` as they arrive, without touching the live content. Gives up before they fill the disk.
    fn receive(self: Arc<Self>, pages: Pages) -> BoxFuture<'static, io::Result<Replacement>>;
    /// Stages a copy of `view`. Gives up before the copy fills the disk.
    fn copy(
        self: Arc<Self>,
        view: Arc<dyn Snapshot>,
    ) -> BoxFuture<'static, io::Result<Replacement>>;
    /// Prepares for shutdown by minimizing what the next start has to replay. No writes may follow.
    fn settle(&self) -> io::Result<()>;
    /// Returns the disk usage of the rows in bytes, excluding journals.
    fn disk_bytes(&self) -> u64;
    /// Returns the size of the current files of [`Table::Rev`], which include deleted rows.
    fn revision_disk_bytes(&self) -> u64;
    /// Returns the free disk space in bytes.
    fn free_disk_bytes(&self) -> io::Result<u64>;
    /// Takes one bounded step towards freeing the space of all deleted rows, which needs room for a
    /// copy of the others. One caller at a time repeats the call until it returns true or fails.
    fn reclaim_step(self: Arc<Self>) -> BoxFuture<'static, io::Result<bool>>;
}

/// A point-in-time view of a [`StateStore`].
pub trait Snapshot: Send + Sync + 'static {
    /// Reads one row.
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Bytes>>;
    /// Returns up to `limit` rows starting at `from`, in key order, stopping early at about [`SCAN_BYTES`]. The result is empty
    /// only at the end of the table.
    fn scan(&self, table: Table, from: Bound<&[u8]>, limit: usize) -> io::Result<Rows>;
    /// Calls `row` for every row of a table, in key order and without copying. Stops at the first error.
    fn each(&self, table: Table, row: &mut EachRow<'_>) -> io::Result<()>;
    /// Like [`scan`](Self::scan), but does not block the caller's thread. Starts after the key `after`, or at the first row.
    fn read(
        self: Arc<Self>,
        table: Table,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<'static, io::Result<Rows>>;
    /// Returns the checkpoint that was last saved for these rows, if it is readable.
    fn checkpoint(&self) -> Option<Checkpoint> {
        None
    }
    /// Deletes the checkpoint, so that the next start reads and checks all rows.
    fn discard_checkpoint(&self) {}
    /// Saves a checkpoint, if this store keeps one. The view must be durable and include the checkpoint's revisions.
    fn save_checkpoint(self: Arc<Self>, _: Checkpoint) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Returns the bound that resumes a scan after the key `last`, or starts it if `None`.
pub(super) fn resume_after(last: Option<&Bytes>) -> Bound<&[u8]> {
    last.map_or(Bound::Unbounded, |key| Bound::Excluded(&key[..]))
}

/// Returns `rows` as a single page.
pub fn one_page(rows: Vec<Row>) -> Pages {
    Box::pin(futures_util::stream::iter([Ok(rows)]))
}

/// Number of rows that [`AllRows`] reads per page.
const PAGE_ROWS: usize = 4096;

/// A paginated iterator over all rows of a view, ordered by table and key. It stops after the first error.
pub struct AllRows<'a> {
    view: &'a dyn Snapshot,
    table: Option<Table>,
    last: Option<Bytes>,
    page: std::vec::IntoIter<(Bytes, Bytes)>,
}

impl<'a> AllRows<'a> {
    /// Iterates over all rows of `view`.
    pub fn of(view: &'a dyn Snapshot) -> Self {
        Self::starting_at(view, Table::Rev)
    }

    /// Iterates from the first row of `table` to the end of `view`.
    pub fn starting_at(view: &'a dyn Snapshot, table: Table) -> Self {
        Self {
            view,
            table: Some(table),
            last: None,
            page: Vec::new().into_iter(),
        }
    }
}

/// The rows that a start from a [`Checkpoint`] reads.
#[derive(Debug)]
pub(super) struct LiveRows {
    /// Keys in [`Table::Rev`].
    pub keys: Vec<Bytes>,
    /// All rows after this key are read as well.
    pub behind: Bytes,
}

impl LiveRows {
    /// Returns the selected rows of [`Table::Rev`] in `view`, followed by all of [`Table::Meta`].
    pub(super) fn rows<'a>(
        &'a mut self,
        view: &'a dyn Snapshot,
    ) -> impl Iterator<Item = io::Result<(Table, Bytes, Bytes)>> + 'a {
        self.keys.sort_unstable();
        let some = self.keys.iter().map(|key| {
            let value = view.get(Table::Rev, key)?;
            let value = value.ok_or_else(|| io::Error::other(format!("row {key:?} is missing")))?;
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
            match self
                .view
                .scan(table, resume_after(self.last.as_ref()), PAGE_ROWS)
            {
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
