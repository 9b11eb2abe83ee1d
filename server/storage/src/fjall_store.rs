//! The on-disk [`StateStore`]: a fjall database in a directory that can be replaced atomically.

mod rewrite;

use std::fs::{self, File};
use std::io;
use std::ops::Bound;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use baton_state_machine::{Arena, RowChange, Table};
use batond_base::chaos::{Point, point};
use batond_base::{memory, platform};
use bytes::Bytes;
use fjall::compaction::Leveled;
use fjall::config::BlockSizePolicy;
use fjall::{AbstractTree, Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use futures_util::future::{BoxFuture, join};
use futures_util::{FutureExt, StreamExt};
use parking_lot::{FairMutex, Mutex, RwLock};
use tokio::sync::mpsc;

use super::fjall_journal::{self, MARK_INTERVAL_BYTES, Mark, journal_number};
use super::fjall_view::FjallView;
use super::fs_util::{self, sync_dir};
use super::state_store::resume_after;
use super::{
    AllRows, Checkpoint, EachRow, Pages, Replacement, Row, Rows, SCAN_BYTES, Snapshot, StagedStore,
    StateStore, out_of_space,
};
use rewrite::{Rewrite, STEP_BYTES};

/// File that names the live state directory.
const CURRENT: &str = "CURRENT";
/// Marker file that names a state directory whose fsync failed.
const SYNC_FAILED: &str = "DOUBTED";
/// Directory that keeps an unreadable state until it has been rebuilt.
const DAMAGED: &str = "damaged-state";
/// File in a state directory that holds its [`Checkpoint`].
const CHECKPOINT: &str = "checkpoint";
/// An in-memory file system, if the OS has one.
const TMPFS: &str = "/dev/shm";
/// Block cache size. The page cache holds the hot data, so this only has to speed up reading the next row of a block.
const CACHE_BYTES: u64 = 4 << 20;
/// Maximum size of all journals. A start reads only the part after the last [mark](fjall_journal).
const JOURNAL_BYTES: u64 = 128 << 20;
/// Size at which a table's memtable is flushed. The memtable's actual memory usage is twice this.
const MEMTABLE_BYTES: u64 = 2 << 20;
/// Writes wait for a flush once a memtable has reached the memory limit divided by this.
const MEMTABLE_DIVISOR: u64 = 32;
/// Number of flushed memtables that start a merge. During a compaction, each one spans the oldest and the newest revisions, so a merge
/// rewrites the whole first level. fjall's default of 4 suits far larger memtables, and it stalls writes at 20.
const MERGED_MEMTABLES: u8 = 12;
/// Size of the files that a merge writes. The first level holds [`MERGED_MEMTABLES`] of them. A store keeps both settings from its
/// creation.
const MERGED_FILE_BYTES: u64 = 20 << 20;
/// Name of the thread on which fjall flushes memtables and merges files.
const WORKER_THREAD: &str = "fjall:worker";
/// Added to that thread's nice value. A merge cannot be paused, and all members merge at once during a compaction, so on busy cores
/// merges would take CPU time from renewals. If the thread falls behind, [writes wait](MEMTABLE_DIVISOR).
const WORKER_NICE: i32 = 10;
/// Data block size. Startup and backups scan rows sequentially, which is faster with large blocks.
const BLOCK_BYTES: u32 = 16 << 10;
/// Rows per batch when writing to a staged store.
const BATCH_ROWS: usize = 4096;
/// Maximum number of cached file descriptors. A large state has more files, but opening one takes microseconds.
const OPEN_FILES_MAX: usize = 32;
/// Free space that a copy leaves for the live store and the WAL, because a write that fails there stops the member.
const COPY_RESERVE_BYTES: u64 = 8 << 20;
/// Bytes that a copy writes between two checks of the free space.
const COPY_CHECK_BYTES: usize = 256 << 10;
/// Interval at which a pending flush is polled.
const FLUSH_POLL: Duration = Duration::from_millis(10);

/// Returns the disk usage of the files below `dir`, excluding journals. Files that are deleted concurrently count as zero.
///
/// A journal is deleted only once it has reached 64 MB and is fully flushed to tables, so its size is unrelated to the rows.
fn disk_usage(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else {
        return 0;
    };
    let usage_of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => disk_usage(&entry.path()),
        Ok(found) if found.is_file() && journal_number(&entry.file_name()).is_none() => {
            found.blocks() * 512
        }
        _ => 0,
    };
    entries.flatten().map(usage_of).sum()
}

/// A [`StateStore`] in a fjall database at `<dir>/state-<n>`. The file `<dir>/CURRENT` names the live database.
///
/// After a crash, the store holds a prefix of the batches that includes all batches before the last [`sync`](StateStore::sync).
/// After any error, it must be reopened.
///
/// After a failed fsync, data may exist only in the page cache, marked clean (Rebello et al., "Can Applications Recover from
/// fsync Failures?", USENIX ATC 2020). The directory is therefore marked, and the next open rewrites its contents to a new
/// directory. The marker needs no fsync: if it is lost, so is the page cache, and reads return what is really on disk.
pub struct FjallStore {
    dir: PathBuf,
    open: RwLock<Arc<OpenDatabase>>,
    /// Serializes replacements.
    replacing: Mutex<()>,
    /// Held during each write and replacement, which must not overlap a step of the rewrite.
    /// Fair, because a backlog of writes would otherwise starve the rewrite, which frees disk space.
    rewriting: FairMutex<Rewriting>,
}

/// The progress of [`StateStore::reclaim_step`].
#[derive(Default)]
enum Rewriting {
    #[default]
    Idle,
    Running(Rewrite),
    /// A write or a replacement has ended the rewrite. The next step returns the result.
    Ended(io::Result<()>),
    /// The store is settled, or `CURRENT` may name another database than the live one.
    Closed,
}

fn closed() -> io::Error {
    io::Error::other("the state store was shut down, or could not be switched to its copy")
}

/// An error from opening the state store. The state can always be rebuilt: from the WAL if that reaches back far enough,
/// otherwise from another member.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The store is corrupt.
    #[error("the state store in {path} is damaged: {what}")]
    Damaged {
        /// The directory.
        path: PathBuf,
        /// Description of the corruption.
        what: String,
    },
    /// An I/O operation failed.
    #[error("cannot use the state store in {path}: {source}")]
    Io {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

impl StateError {
    fn of(path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            io::ErrorKind::InvalidData => Self::Damaged {
                path,
                what: source.to_string(),
            },
            _ => Self::Io { path, source },
        }
    }
}

/// An open database.
struct OpenDatabase {
    /// `None` only during `drop`.
    database: Option<Database>,
    rev: Keyspace,
    meta: Keyspace,
    /// Held while a batch is committed.
    writer: Mutex<()>,
    /// The database as it was before the batch that is being committed, if there is one. See [`OpenDatabase::view`].
    before_batch: Mutex<Option<fjall::Snapshot>>,
    marking: Mutex<Marking>,
    path: PathBuf,
    /// The database is not the live one, so its directory is deleted when the last reader drops it.
    replaced: AtomicBool,
    /// Delete on a background thread. Closing fjall waits for running compactions, which must not block the last reader.
    remove_async: AtomicBool,
}

/// The progress of the [marks](fjall_journal) in the journal.
#[derive(Default)]
struct Marking {
    /// Bytes of rows since the last mark.
    bytes: u64,
    /// The last mark, while the batches before it are being flushed.
    flushing: Option<Mark>,
}

impl Drop for OpenDatabase {
    fn drop(&mut self) {
        let database = self.database.take();
        if !self.replaced.load(Ordering::Relaxed) {
            return;
        }
        let path = self.path.clone();
        let remove = move || {
            drop(database);
            if let Err(error) = fs::remove_dir_all(&path) {
                tracing::warn!(%error, path = %path.display(), "cannot remove the old state store");
            }
        };
        match self.remove_async.load(Ordering::Relaxed) {
            true => remove_in_background(remove),
            false => remove(),
        }
    }
}

#[allow(clippy::disallowed_methods)] // Real file system only, and nothing waits for the removal.
fn remove_in_background(remove: impl FnOnce() + Send + 'static) {
    let thread = std::thread::Builder::new().name("old-state".to_owned());
    if let Err(error) = thread.spawn(remove) {
        tracing::warn!(%error, "cannot start the cleanup thread; the old state store will be removed at the next start");
    }
}

impl OpenDatabase {
    fn at(path: PathBuf) -> fjall::Result<Self> {
        if !path.try_exists()? {
            create_database(&path)?;
        }
        Self::open_or_create(path)
    }

    fn open_or_create(path: PathBuf) -> fjall::Result<Self> {
        let database = Database::builder(&path)
            .worker_threads(1)
            .manual_journal_persist(true)
            .max_journaling_size(JOURNAL_BYTES)
            .cache_size(CACHE_BYTES)
            .max_cached_files(Some(OPEN_FILES_MAX))
            .journal_compression(fjall::CompressionType::None)
            .open()?;
        let options = || {
            let merges = Leveled::default()
                .with_l0_threshold(MERGED_MEMTABLES)
                .with_table_target_size(MERGED_FILE_BYTES);
            KeyspaceCreateOptions::default()
                .compaction_strategy(Arc::new(merges))
                // See `flush_large_memtables`.
                .max_memtable_size(u64::MAX)
                // Point reads only ask for rows that are known to exist.
                .expect_point_read_hits(true)
                .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
        };
        Ok(Self {
            rev: database.keyspace("rev", options)?,
            meta: database.keyspace("meta", options)?,
            database: Some(database),
            writer: Mutex::new(()),
            before_batch: Mutex::new(None),
            marking: Mutex::default(),
            path,
            replaced: AtomicBool::new(false),
            remove_async: AtomicBool::new(false),
        })
    }

    fn database(&self) -> &Database {
        self.database
            .as_ref()
            .expect("the database is present until drop")
    }

    fn table(&self, table: Table) -> &Keyspace {
        match table {
            Table::Rev => &self.rev,
            Table::Meta => &self.meta,
        }
    }

    fn tables(&self) -> [&Keyspace; 2] {
        [&self.rev, &self.meta]
    }

    fn write(&self, rows: &[RowChange]) -> fjall::Result<()> {
        self.commit(rows)?;
        self.mark_journal(rows.iter().map(RowChange::bytes).sum())?;
        self.flush_large_memtables()
    }

    fn commit(&self, rows: &[RowChange]) -> fjall::Result<()> {
        let mut batch = self.database().batch();
        for row in rows {
            let table = self.table(row.table);
            match &row.value {
                Some(value) => batch.insert(table, &row.key[..], &value[..]),
                None => batch.remove(table, &row.key[..]),
            }
        }
        let writer = self.writer.lock();
        let before = self.view();
        *self.before_batch.lock() = Some(before);
        let committed = batch.commit();
        // A failed batch may be partly inserted, so later views stay before it.
        if committed.is_ok() {
            *self.before_batch.lock() = None;
        }
        drop(writer);
        committed
    }

    /// Notes a mark whose flush has finished, and writes the next one if it is due after `written` more bytes.
    fn mark_journal(&self, written: u64) -> fjall::Result<()> {
        let mut marking = self.marking.lock();
        marking.bytes += written;
        let is_flushing = |table: &&Keyspace| table.tree.sealed_memtable_count() > 0;
        if self.tables().iter().any(is_flushing) {
            return Ok(());
        }
        if let Some(mark) = marking.flushing.take()
            && let Err(error) = fjall_journal::note_flushed(&self.path, &mark)
        {
            tracing::debug!(%error, "cannot note the flushed part of the state store's journal");
        }
        if marking.bytes < MARK_INTERVAL_BYTES {
            return Ok(());
        }
        // Not when the database opens, because a new thread sets its name asynchronously.
        if let Err(error) = platform::lower_thread_priority(WORKER_THREAD, WORKER_NICE) {
            tracing::debug!(%error, "cannot lower the priority of the state store's merges");
        }
        #[allow(clippy::disallowed_methods, reason = "real file system only")]
        let mut mark: Mark = rand::random();
        // The search for the mark stops at each occurrence of its first byte, and an unused journal is all zeros.
        mark[0] = 0xf7;
        let key = Bytes::copy_from_slice(&mark);
        self.commit(&[RowChange { key, ..no_op() }])?;
        for table in self.tables() {
            table.rotate_memtable()?;
        }
        *marking = Marking {
            bytes: 0,
            flushing: Some(mark),
        };
        // `open_without_torn_batches` needs an intact batch that is newer than all tables.
        self.commit(&[no_op()])?;
        self.database().persist(PersistMode::SyncAll)
    }

    /// Returns a snapshot at a batch boundary, without waiting for the writer.
    ///
    /// fjall does not isolate a new snapshot from a batch in progress. The batch draws its sequence number first, and a flush
    /// or compaction that finishes meanwhile raises the visible sequence number past it. A snapshot opened at that moment sees
    /// the batch's rows appear one by one.
    fn view(&self) -> fjall::Snapshot {
        // Held until the snapshot is open, so that no batch begins in between.
        let before_batch = self.before_batch.lock();
        let current = || self.database().snapshot();
        before_batch.clone().unwrap_or_else(current)
    }

    fn snapshot(self: Arc<Self>) -> Arc<dyn Snapshot> {
        Arc::new(FjallSnapshot {
            view: FjallView::new(self.view(), self.rev.clone(), self.meta.clone()),
            open: self,
        })
    }

    fn write_durably(&self, rows: &[RowChange]) -> io::Result<()> {
        self.write(rows).map_err(to_io)?;
        let database = self.database();
        database.persist(PersistMode::SyncAll).map_err(to_io)
    }

    /// Flushes the memtable of `table` and waits for it. fjall's `rotate_memtable_and_wait` waits forever if the flush fails.
    fn flush(&self, table: &Keyspace) -> fjall::Result<()> {
        table.rotate_memtable()?;
        self.wait_for_flush(table)
    }

    #[allow(clippy::disallowed_methods)] // Real file system only, on a thread that may block.
    fn wait_for_flush(&self, table: &Keyspace) -> fjall::Result<()> {
        while table.tree.sealed_memtable_count() > 0 {
            // Fails once fjall's worker has failed, which nothing else reveals.
            self.database().persist(PersistMode::Buffer)?;
            std::thread::sleep(FLUSH_POLL);
        }
        Ok(())
    }

    /// Schedules a flush of each memtable that has reached its size limit, at most one per table at a time.
    ///
    /// fjall's own trigger queues another request with every batch until its worker responds. If that fills the queue, the worker
    /// deadlocks waiting for room in a queue that only it drains.
    fn flush_large_memtables(&self) -> fjall::Result<()> {
        let stall_bytes = memory::share(MEMTABLE_DIVISOR, u64::MAX).max(2 * MEMTABLE_BYTES);
        for table in self.tables() {
            let bytes = table.tree.active_memtable().size();
            // The worker flushes nothing while it merges files, and fjall would let the memtable grow without bound.
            if bytes >= stall_bytes {
                self.wait_for_flush(table)?;
            }
            if bytes >= MEMTABLE_BYTES && table.tree.sealed_memtable_count() == 0 {
                table.rotate_memtable()?;
            }
        }
        Ok(())
    }
}

impl FjallStore {
    /// Opens the store in `dir`, or creates an empty one. Removes the leftovers of an interrupted
    /// [`replace`](StateStore::replace).
    ///
    /// # Errors
    /// [`StateError::Damaged`] if it must be [set aside](Self::set_aside) and rebuilt.
    pub fn open(dir: impl Into<PathBuf>) -> Result<Self, StateError> {
        let dir = dir.into();
        let io = |path: &Path| {
            let path = path.to_owned();
            move |source| StateError::Io { path, source }
        };
        let name = match live_state(&dir).map_err(|source| StateError::of(&dir, source))? {
            Some(name) => name,
            None => {
                let name = state_name(1);
                set_current(&dir, &name).map_err(io(&dir))?;
                name
            }
        };
        // Make `CURRENT` durable before deleting the other states: until then, a crash could revert to one of them.
        sync_dir(&dir).map_err(io(&dir))?;
        remove_other_states(&dir, &name).map_err(io(&dir))?;
        let path = dir.join(name);
        let is_new = newest_journal(&path).is_err();
        // After a failed fsync, the tables may lack rows that the journal has.
        if !dir.join(SYNC_FAILED).exists()
            && let Err(error) = fjall_journal::trim(&path)
        {
            tracing::info!(%error, "cannot trim the state store's journal; replaying all of it");
        }
        // Opening syncs, too.
        let opened = match OpenDatabase::at(path.clone()) {
            Err(error @ fjall::Error::JournalRecovery(_)) => open_without_torn_batches(&dir, &path)
                .map_err(|cause| {
                    tracing::warn!(%cause, "cannot discard the unreadable tail of the state store's journal");
                    error
                }),
            opened => opened,
        };
        let open = opened.map_err(|error| {
            let is_used = matches!(error, fjall::Error::Locked);
            match into_io(error) {
                Ok(source) => {
                    if !is_used {
                        mark_sync_failed(&path);
                    }
                    StateError::Io { path, source }
                }
                Err(what) => StateError::Damaged { path, what },
            }
        })?;
        // Emptied by `settle`, or by fjall because it found no batch in the journal.
        let was_emptied = !is_new
            && newest_journal(&open.path)
                .and_then(|journal| fs::metadata(open.path.join(journal)))
                .is_ok_and(|journal| journal.len() == 0);
        let store = Self {
            dir,
            open: RwLock::new(Arc::new(open)),
            replacing: Mutex::new(()),
            rewriting: FairMutex::default(),
        };
        let begun = match was_emptied {
            true => store.begin_journal(),
            false => Ok(()),
        };
        begun
            .and_then(|()| store.rewrite_if_unsynced())
            .map_err(|source| StateError::of(&store.current().path, source))?;
        Ok(store)
    }

    /// Writes and syncs a first batch to an emptied journal, because a torn write is distinguished from other corruption by the
    /// intact batches before it. A full disk is ignored, since no further batches can be written either.
    fn begin_journal(&self) -> io::Result<()> {
        match self.write(vec![no_op()]).and_then(|()| self.sync()) {
            Err(error) if !out_of_space(&error) => Err(error),
            _ => Ok(()),
        }
    }

    fn rewrite_if_unsynced(&self) -> io::Result<()> {
        let path = self.current().path.clone();
        let mark = self.dir.join(SYNC_FAILED);
        let marked = match fs::read_to_string(&mark) {
            Ok(marked) => marked,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        if path.ends_with(&marked) {
            tracing::warn!(path = %path.display(), "an earlier fsync of the state store failed; rewriting the store");
            let view = self.snapshot();
            match self.replace(&mut AllRows::of(&*view)) {
                Err(error) if out_of_space(&error) => {
                    tracing::warn!(
                        "not enough disk space to rewrite the state store; using it as is until the next start. A power \
                         failure may corrupt it, and the data could then be recovered only from another member or a backup"
                    );
                    return Ok(());
                }
                replaced => replaced?,
            }
        }
        fs::remove_file(mark)
    }

    /// Quarantines the state in `dir`, which must not be open, so that an empty one can be created. Only the first quarantined
    /// state is kept, because later ones were never complete.
    ///
    /// # Errors
    /// A file system operation failed.
    pub fn set_aside(dir: &Path) -> io::Result<()> {
        let states = match live_state(dir) {
            Ok(name) => name.into_iter().collect(),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => state_names(dir)?,
            Err(error) => return Err(error),
        };
        states
            .iter()
            .try_for_each(|name| set_aside(dir, &dir.join(name)))
    }

    /// Removes the store in `dir`, in whatever condition it is. The store must not be open.
    pub(super) fn discard(dir: &Path) -> io::Result<()> {
        for name in state_names(dir)? {
            fs::remove_dir_all(dir.join(name))?;
        }
        for name in [CURRENT, SYNC_FAILED] {
            match fs::remove_file(dir.join(name)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        sync_dir(dir)
    }

    /// Removes what was [set aside](Self::set_aside) in `dir`, if anything.
    ///
    /// # Errors
    /// A file system operation failed.
    pub fn remove_quarantined(dir: &Path) -> io::Result<()> {
        match fs::remove_dir_all(dir.join(DAMAGED)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn current(&self) -> Arc<OpenDatabase> {
        self.open.read().clone()
    }
}

impl std::fmt::Debug for FjallStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("FjallStore")
            .field(&self.current().path)
            .finish()
    }
}

impl FjallStore {
    /// Creates an empty database, which is deleted on drop unless it is installed.
    fn create_staged(&self) -> io::Result<OpenDatabase> {
        let _one = self.replacing.lock();
        let path = next_state(&self.dir)?;
        // A snapshot is retried, so on a full disk the leftovers would add up.
        let open = OpenDatabase::at(path.clone())
            .inspect_err(|_| drop(fs::remove_dir_all(&path)))
            .map_err(to_io)?;
        open.replaced.store(true, Ordering::Relaxed);
        Ok(open)
    }

    /// Writes `rows` to a [new database](Self::create_staged).
    fn stage(
        &self,
        rows: &mut dyn Iterator<Item = io::Result<(Table, Bytes, Bytes)>>,
    ) -> io::Result<OpenDatabase> {
        let open = self.create_staged()?;
        ingest(&open, rows)?;
        // See `begin_journal`.
        open.write_durably(&[no_op()])?;
        fs_util::sync(&open.path)?;
        Ok(open)
    }

    /// Like [`stage`](Self::stage), for a store that is in use: gives up before the rows fill the disk.
    fn stage_within_reserve(
        self: Arc<Self>,
        rows: impl Iterator<Item = io::Result<Row>>,
    ) -> io::Result<Replacement> {
        check_copy_reserve(&self.dir)?;
        let open = self.stage(&mut within_reserve(&self.dir, rows))?;
        open.remove_async.store(true, Ordering::Relaxed);
        let open = Arc::new(open);
        Ok(Box::new(StagedDatabase { store: self, open }))
    }

    /// Like [`switch_to`](Self::switch_to), for other content, which needs no rewrite.
    fn install(&self, open: Arc<OpenDatabase>) -> io::Result<Arc<OpenDatabase>> {
        let mut rewriting = self.rewriting.lock();
        if let Rewriting::Running(_) = *rewriting {
            *rewriting = Rewriting::Ended(Ok(()));
        }
        self.switch_to(open)
    }

    /// Makes `open` the live database. Returns the previous one, which is deleted when its last
    /// reader drops it.
    fn switch_to(&self, open: Arc<OpenDatabase>) -> io::Result<Arc<OpenDatabase>> {
        let _one = self.replacing.lock();
        let name = open.path.file_name().unwrap_or_default().to_string_lossy();
        point(Point::ReplaceBeforeCurrent);
        // From here on, `CURRENT` may name this database even if the call fails, so it must not be deleted.
        open.replaced.store(false, Ordering::Relaxed);
        open.remove_async.store(false, Ordering::Relaxed);
        set_current(&self.dir, &name)?;
        point(Point::ReplaceAfterCurrent);
        let old = std::mem::replace(&mut *self.open.write(), open);
        old.replaced.store(true, Ordering::Relaxed);
        Ok(old)
    }

    /// See [`StateStore::reclaim_step`].
    fn rewrite_step(&self, step_bytes: u64) -> io::Result<bool> {
        let mut state = self.rewriting.lock();
        let mut rewrite = match std::mem::take(&mut *state) {
            Rewriting::Idle => {
                check_copy_reserve(&self.dir)?;
                Rewrite::new(self.create_staged()?, step_bytes)
            }
            Rewriting::Running(rewrite) => rewrite,
            Rewriting::Ended(result) => return result.map(|()| true),
            Rewriting::Closed => {
                *state = Rewriting::Closed;
                return Err(closed());
            }
        };
        let live = self.current();
        rewrite.step(&live)?;
        if !rewrite.is_complete() {
            *state = Rewriting::Running(rewrite);
            return Ok(false);
        }
        // See `begin_journal`. fjall has synced the tables of each step.
        rewrite.copy.write_durably(&[no_op()])?;
        // Without the checkpoint, the next start is only slower.
        let _ = fs::hard_link(
            live.path.join(CHECKPOINT),
            rewrite.copy.path.join(CHECKPOINT),
        );
        let switched = self.switch_to(rewrite.copy);
        drop(switched.inspect_err(|_| *state = Rewriting::Closed)?);
        drop(state);
        // Unless a reader still has the old files, they are gone before the next rewrite begins.
        live.remove_async.store(true, Ordering::Relaxed);
        if let Some(unread) = Arc::into_inner(live) {
            unread.remove_async.store(false, Ordering::Relaxed);
        }
        Ok(true)
    }
}

fn free_disk_bytes(dir: &Path) -> io::Result<u64> {
    let system = rustix::fs::statvfs(dir)?;
    Ok(system.f_bavail.saturating_mul(system.f_frsize))
}

fn check_copy_reserve(dir: &Path) -> io::Result<()> {
    if free_disk_bytes(dir)? >= COPY_RESERVE_BYTES {
        return Ok(());
    }
    let text = format!(
        "not enough free disk space in {}: a copy of the live data must fit with {} MiB to spare",
        dir.display(),
        COPY_RESERVE_BYTES >> 20
    );
    Err(io::Error::new(io::ErrorKind::StorageFull, text))
}

/// Fails `rows` before they fill the disk of `dir`.
fn within_reserve(
    dir: &Path,
    rows: impl Iterator<Item = io::Result<Row>>,
) -> impl Iterator<Item = io::Result<Row>> {
    let mut unchecked = 0;
    rows.map(move |row| {
        let (table, key, value) = row?;
        unchecked += key.len() + value.len();
        if unchecked >= COPY_CHECK_BYTES {
            unchecked = 0;
            check_copy_reserve(dir)?;
        }
        Ok((table, key, value))
    })
}

impl StateStore for FjallStore {
    fn write(&self, rows: Vec<RowChange>) -> io::Result<()> {
        let mut rewriting = self.rewriting.lock();
        if let Rewriting::Closed = *rewriting {
            return Err(closed());
        }
        let open = self.current();
        open.write(&rows).map_err(to_io).inspect_err(|error| {
            // The batch may be in the live database, and is not in the copy.
            *rewriting = Rewriting::Idle;
            // A write that fails on a full disk loses nothing, unlike an fsync that does.
            if !out_of_space(error) {
                mark_sync_failed(&open.path);
            }
        })?;
        if let Rewriting::Running(rewrite) = &mut *rewriting
            && let Err(error) = rewrite.follow(&open, rows)
        {
            *rewriting = Rewriting::Ended(Err(error));
        }
        Ok(())
    }

    #[allow(clippy::disallowed_methods)] // Real time is only recorded in a metric.
    fn sync(&self) -> io::Result<()> {
        let start = Instant::now();
        let open = self.current();
        let synced = open.database().persist(PersistMode::SyncAll);
        // The flush for the last mark may have finished after the last write.
        synced
            .and_then(|()| open.mark_journal(0))
            .map_err(to_io)
            .inspect_err(|_| mark_sync_failed(&open.path))?;
        metrics::histogram!("etcd_disk_backend_commit_duration_seconds").record(start.elapsed());
        Ok(())
    }

    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Bytes>> {
        let value = self.current().table(table).get(key).map_err(to_io)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.current().snapshot()
    }

    fn replace(
        &self,
        rows: &mut dyn Iterator<Item = io::Result<(Table, Bytes, Bytes)>>,
    ) -> io::Result<()> {
        let open = self.stage(rows)?;
        self.install(Arc::new(open)).map(drop)
    }

    fn receive(self: Arc<Self>, mut pages: Pages) -> BoxFuture<'static, io::Result<Replacement>> {
        let (tx, rx) = mpsc::channel(1);
        let feed = async move {
            while let Some(page) = pages.next().await {
                if tx.send(page.map(Some)).await.is_err() {
                    return;
                }
            }
            let _ = tx.send(Ok(None)).await;
        };
        let stage = move || self.stage_within_reserve(received_rows(rx));
        async move { join(feed, blocking(stage)).await.1 }.boxed()
    }

    fn copy(
        self: Arc<Self>,
        view: Arc<dyn Snapshot>,
    ) -> BoxFuture<'static, io::Result<Replacement>> {
        blocking(move || self.stage_within_reserve(AllRows::of(&*view)))
    }

    /// Flushes all rows to table files, which are synced when written, and truncates the journal. Otherwise the next start would
    /// replay up to 64 MB of journal, row by row.
    fn settle(&self) -> io::Result<()> {
        *self.rewriting.lock() = Rewriting::Closed;
        let open = self.current();
        for table in open.tables() {
            open.flush(table).map_err(to_io)?;
        }
        let journal = open.path.join(newest_journal(&open.path)?);
        File::options().write(true).open(journal)?.set_len(0)
    }

    fn disk_bytes(&self) -> u64 {
        disk_usage(&self.current().path)
    }

    fn revision_disk_bytes(&self) -> u64 {
        self.current().rev.disk_space()
    }

    fn free_disk_bytes(&self) -> io::Result<u64> {
        free_disk_bytes(&self.dir)
    }

    fn reclaim_step(self: Arc<Self>) -> BoxFuture<'static, io::Result<bool>> {
        blocking(move || self.rewrite_step(STEP_BYTES))
    }
}

/// Returns a no-op change: the deletion of a row that never exists.
fn no_op() -> RowChange {
    RowChange {
        table: Table::Meta,
        key: Bytes::from_static(b"compacted"),
        value: None,
    }
}

/// Runs `work` on tokio's blocking thread pool.
#[allow(clippy::disallowed_methods)] // Not used in simulation. fjall reads and compacts on the caller's thread.
fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> BoxFuture<'static, io::Result<T>> {
    tokio::task::spawn_blocking(work)
        .map(|result| result.unwrap_or_else(|error| Err(io::Error::other(error))))
        .boxed()
}

/// Atomically creates an empty database at `path`.
///
/// fjall issues about fifty sequential fsyncs to create a database, which takes half a minute on a stalled disk. The database is
/// therefore created in memory, copied to disk, and synced in parallel.
fn create_database(path: &Path) -> fjall::Result<()> {
    let in_memory = || {
        let memory = tempfile::tempdir_in(TMPFS)?;
        drop(OpenDatabase::open_or_create(memory.path().join("state"))?);
        fjall::Result::Ok(memory)
    };
    let memory = match in_memory() {
        Ok(memory) => memory,
        Err(error) => {
            tracing::info!(%error, "cannot use {TMPFS}; creating the state store directly on disk");
            return Ok(());
        }
    };
    let made = memory.path().join("state");
    let copy = path.with_extension("new");
    if copy.try_exists()? {
        fs::remove_dir_all(&copy)?;
    }
    // The empty journal is a sparse file of 64 MiB.
    fs_util::copy(&made, &copy, fs_util::copy_sparse)
        .and_then(|()| fs_util::sync(&copy))
        .inspect_err(|_| drop(fs::remove_dir_all(&copy)))?;
    fs::rename(copy, path)?;
    path.parent().map_or(Ok(()), sync_dir)?;
    Ok(())
}

/// Blocks for the rows of each page. `None` marks the end, so that the rows of a canceled transfer never pass for complete.
fn received_rows(
    mut pages: mpsc::Receiver<io::Result<Option<Vec<Row>>>>,
) -> impl Iterator<Item = io::Result<Row>> {
    let mut page = Vec::new().into_iter();
    std::iter::from_fn(move || {
        while page.len() == 0 {
            let canceled = || Err(io::Error::other("the transfer was canceled"));
            match pages.blocking_recv().unwrap_or_else(canceled) {
                Ok(next) => page = next?.into_iter(),
                Err(error) => return Some(Err(error)),
            }
        }
        page.next().map(Ok)
    })
}

/// Bulk-loads rows that are sorted by table and key.
fn ingest(
    open: &OpenDatabase,
    rows: &mut dyn Iterator<Item = io::Result<(Table, Bytes, Bytes)>>,
) -> io::Result<()> {
    let mut rows = rows.peekable();
    while let Some(table) = rows
        .peek()
        .and_then(|row| row.as_ref().ok())
        .map(|row| row.0)
    {
        let mut ingestion = open.table(table).start_ingestion().map_err(to_io)?;
        let of_table = |row: &io::Result<(Table, Bytes, Bytes)>| {
            row.as_ref().is_ok_and(|(next, _, _)| *next == table)
        };
        while let Some(row) = rows.next_if(of_table) {
            let (_, key, value) = row?;
            ingestion.write(&key[..], &value[..]).map_err(to_io)?;
        }
        // Finishing syncs the files, which is wasted on rows that end in an error.
        if let Some(Err(error)) = rows.next_if(Result::is_err) {
            return Err(error);
        }
        ingestion.finish().map_err(to_io)?;
    }
    match rows.next() {
        Some(Err(error)) => Err(error),
        _ => Ok(()),
    }
}

struct StagedDatabase {
    store: Arc<FjallStore>,
    open: Arc<OpenDatabase>,
}

impl StagedStore for StagedDatabase {
    fn write(&mut self, rows: Vec<RowChange>) -> io::Result<()> {
        for batch in rows.chunks(BATCH_ROWS) {
            self.open.write(batch).map_err(to_io)?;
        }
        self.open.write_durably(&[])
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::clone(&self.open).snapshot()
    }

    fn install(self: Box<Self>) -> io::Result<()> {
        let old = self.store.install(self.open)?;
        old.remove_async.store(true, Ordering::Relaxed);
        Ok(())
    }
}

struct FjallSnapshot {
    view: FjallView,
    open: Arc<OpenDatabase>,
}

impl Snapshot for FjallSnapshot {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Bytes>> {
        let value = self.view.get(table, key).map_err(to_io)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, table: Table, from: Bound<&[u8]>, limit: usize) -> io::Result<Rows> {
        let mut rows = Rows::new();
        let mut copies = Arena::default();
        let mut bytes = 0;
        for row in self.view.scan(table, from).take(limit) {
            let (key, value) = row.map_err(to_io)?;
            bytes += key.len() + value.len();
            rows.push((copies.of(&key), copies.of(&value)));
            if bytes >= SCAN_BYTES {
                break;
            }
        }
        Ok(rows)
    }

    fn each(&self, table: Table, row: &mut EachRow<'_>) -> io::Result<()> {
        for found in self.view.scan(table, Bound::Unbounded) {
            let (key, value) = found.map_err(to_io)?;
            row(&key, &value)?;
        }
        Ok(())
    }

    fn read(
        self: Arc<Self>,
        table: Table,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<'static, io::Result<Rows>> {
        blocking(move || self.scan(table, resume_after(after.as_ref()), limit))
    }

    fn checkpoint(&self) -> Option<Checkpoint> {
        Checkpoint::decode(&fs::read(self.open.path.join(CHECKPOINT)).ok()?)
    }

    fn discard_checkpoint(&self) {
        if let Err(error) = fs::remove_file(self.open.path.join(CHECKPOINT))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot remove the state store's checkpoint");
        }
    }

    fn save_checkpoint(
        self: Arc<Self>,
        checkpoint: Checkpoint,
    ) -> BoxFuture<'static, io::Result<()>> {
        blocking(move || fs_util::write_durably(&self.open.path, CHECKPOINT, &checkpoint.encode()))
    }
}

/// Returns the name of the live state, or `None` if there is none yet.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if `CURRENT` is missing or corrupt. All other states get deleted, so the name must not be
/// guessed.
fn live_state(dir: &Path) -> io::Result<Option<String>> {
    let name = current(dir)?.filter(|name| state_number(name).is_some());
    let states = state_names(dir)?;
    let is_there = name.as_ref().is_some_and(|name| states.contains(name));
    // While a quarantined state is being rebuilt, the live directory may not exist yet.
    if is_there || states.is_empty() || dir.join(DAMAGED).try_exists()? {
        return Ok(name);
    }
    let text = format!(
        "the file {CURRENT} does not name an existing state store: it must contain {}",
        states.join(" or ")
    );
    Err(io::Error::new(io::ErrorKind::InvalidData, text))
}

pub(super) fn current(dir: &Path) -> io::Result<Option<String>> {
    match fs::read(dir.join(CURRENT)) {
        Ok(name) => Ok(Some(String::from_utf8_lossy(&name).trim_end().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn set_current(dir: &Path, name: &str) -> io::Result<()> {
    fs_util::write_durably(dir, CURRENT, format!("{name}\n").as_bytes())
}

/// Records that an fsync of `state` failed.
fn mark_sync_failed(state: &Path) {
    let (Some(dir), Some(name)) = (state.parent(), state.file_name()) else {
        return;
    };
    if let Err(error) = fs::write(dir.join(SYNC_FAILED), name.as_encoded_bytes()) {
        tracing::warn!(%error, "cannot record that an fsync of the state store failed");
    }
}

fn state_name(number: u64) -> String {
    format!("state-{number}")
}

fn state_number(name: &str) -> Option<u64> {
    name.strip_prefix("state-")?.parse().ok()
}

fn state_names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        names.extend(entry?.file_name().into_string());
    }
    names.retain(|name| state_number(name).is_some());
    names.sort();
    Ok(names)
}

/// Removes all states but `live`, including those whose [creation](create_database) was interrupted.
fn remove_other_states(dir: &Path, live: &str) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let name = name.to_str().unwrap_or_default();
        if name != live && state_number(name.trim_end_matches(".new")).is_some() {
            fs::remove_dir_all(dir.join(name))?;
        }
    }
    Ok(())
}

/// Returns the path for the next state directory.
fn next_state(dir: &Path) -> io::Result<PathBuf> {
    let names = state_names(dir)?;
    let last = names.iter().filter_map(|name| state_number(name)).max();
    Ok(dir.join(state_name(last.unwrap_or(0) + 1)))
}

fn set_aside(dir: &Path, state: &Path) -> io::Result<()> {
    let aside = dir.join(DAMAGED);
    if aside.try_exists()? {
        fs::remove_dir_all(state)?;
    } else {
        fs::rename(state, aside)?;
    }
    sync_dir(dir)
}

/// Replaces `damaged` with a copy whose journal ends before the first unreadable batch, and quarantines `damaged`.
///
/// Unsynced writes reach the disk in any order, so a power failure can leave holes in the journal. fjall drops a final batch that
/// has no end marker, but rejects one that has an end marker and a hole before it. fjall does not report the offset, so this
/// function bisects for it by opening copies with a truncated journal. With a large journal, that takes a few seconds.
///
/// # Errors
/// Fails if the tables have later batches than the truncated journal: the journal is synced before a table is written, so the
/// cause is not a torn write. Also fails on an I/O error, or if an earlier fsync failed, since the tables may then be corrupt
/// too.
fn open_without_torn_batches(dir: &Path, damaged: &Path) -> io::Result<OpenDatabase> {
    if dir.join(SYNC_FAILED).try_exists()? {
        return Err(io::Error::other(
            "an earlier fsync of the state store failed",
        ));
    }
    let path = next_state(dir)?;
    let journal = newest_journal(damaged)?;
    let content = fs::read(damaged.join(&journal))?;
    let open_cut = |len: usize| {
        if path.try_exists()? {
            fs::remove_dir_all(&path)?;
        }
        // Hard links are safe: fjall modifies no existing file except the newest journal.
        fs_util::copy(damaged, &path, |from, to| fs::hard_link(from, to))?;
        fs::remove_file(path.join(&journal))?;
        fs::write(path.join(&journal), &content[..len])?;
        OpenDatabase::at(path.clone())
    };
    let mut whole = 0;
    let mut torn = content.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
    while torn - whole > 1 {
        let middle = whole.midpoint(torn);
        match open_cut(middle) {
            Ok(_) => whole = middle,
            Err(fjall::Error::JournalRecovery(_)) => torn = middle,
            Err(error) => return Err(to_io(error)),
        }
    }
    let open = open_cut(whole).map_err(to_io)?;
    let newest = |seqno: fn(&fjall::AnyTree) -> Option<fjall::SeqNo>| {
        let of_tables = open.tables().map(|table| seqno(&table.tree));
        of_tables.into_iter().max().flatten()
    };
    let in_journal = newest(AbstractTree::get_highest_memtable_seqno);
    if in_journal < newest(AbstractTree::get_highest_persisted_seqno) {
        open.replaced.store(true, Ordering::Relaxed);
        return Err(io::Error::other(
            "the on-disk tables hold newer batches than the journal",
        ));
    }
    fs_util::sync(&path)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    set_current(dir, &name)?;
    set_aside(dir, damaged)?;
    tracing::warn!(path = %path.display(), "discarded torn writes at the end of the state store after a power failure");
    Ok(open)
}

/// Returns the file name of the newest journal.
fn newest_journal(state: &Path) -> io::Result<String> {
    let mut newest = None;
    for entry in fs::read_dir(state)? {
        newest = newest.max(journal_number(&entry?.file_name()));
    }
    let number = newest.ok_or(io::ErrorKind::NotFound)?;
    Ok(format!("{number}.jnl"))
}

/// Classifies a fjall error as an I/O error (`Ok`) or as corruption (`Err`, with a description).
fn into_io(error: fjall::Error) -> Result<io::Error, String> {
    let damaged = |error: &io::Error| {
        matches!(
            error.kind(),
            io::ErrorKind::NotFound
                // The store's creation was interrupted.
                | io::ErrorKind::AlreadyExists
                | io::ErrorKind::UnexpectedEof
                | io::ErrorKind::InvalidData
        )
    };
    match error {
        fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error))
            if !damaged(&error) =>
        {
            Ok(error)
        }
        fjall::Error::Locked => Ok(io::Error::other("it is in use by another process")),
        fjall::Error::Poisoned => Ok(io::Error::other(
            "an earlier write to its files failed; the server log has the cause",
        )),
        error => Err(format!("{error:?}")),
    }
}

fn to_io(error: fjall::Error) -> io::Error {
    into_io(error).unwrap_or_else(|what| io::Error::new(io::ErrorKind::InvalidData, what))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn put(n: u8) -> RowChange {
        RowChange {
            table: if n.is_multiple_of(2) {
                Table::Rev
            } else {
                Table::Meta
            },
            key: vec![n].into(),
            value: Some(vec![n; 1000].into()),
        }
    }

    #[test]
    fn a_settled_store_reopens_with_all_rows_and_an_empty_journal() {
        let dir = tempfile::tempdir().unwrap();
        for start in 0..3 {
            let store = FjallStore::open(dir.path()).unwrap();
            for n in 0..start * 10 {
                let found = store.get(put(n).table, &[n]).unwrap();
                assert_eq!(found, put(n).value, "row {n} at start {start}");
            }
            let rows = (start * 10..(start + 1) * 10).map(put);
            store.write(rows.collect()).unwrap();
            // The latest write must win, also over the contents of an earlier journal.
            store.write(vec![put(0)]).unwrap();
            store.settle().unwrap();
            let path = store.current().path.clone();
            drop(store);
            let journal = path.join(newest_journal(&path).unwrap());
            assert_eq!(fs::metadata(journal).unwrap().len(), 0);
        }
    }

    #[test]
    fn a_failed_flush_ends_a_shutdown() {
        let dir = tempfile::tempdir().unwrap();
        let store = FjallStore::open(dir.path()).unwrap();
        store.write(vec![put(0)]).unwrap();
        fs::remove_dir_all(store.current().rev.path().join("tables")).unwrap();
        assert!(store.settle().is_err());
    }

    #[test]
    fn the_rows_of_a_canceled_transfer_end_in_an_error() {
        let (tx, rx) = tokio::sync::mpsc::channel(1);
        let page = vec![(Table::Rev, Bytes::from_static(b"k"), Bytes::new())];
        tx.try_send(Ok(Some(page))).unwrap();
        drop(tx);
        let mut rows = received_rows(rx);
        assert!(rows.next().unwrap().is_ok());
        assert!(rows.next().unwrap().is_err());
    }

    #[test]
    fn an_empty_journal_occupies_little_disk_space() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        create_database(&path).unwrap();
        // Without a usable tmpfs, nothing is created yet.
        if let Ok(journal) = newest_journal(&path) {
            let blocks = fs::metadata(path.join(journal)).unwrap().blocks();
            assert!(blocks * 512 < 1 << 20, "{blocks} blocks");
        }
    }

    #[test]
    fn an_interrupted_creation_is_restarted() {
        let dir = tempfile::tempdir().unwrap();
        for half in ["state-1.new", "state-2.new"].map(|name| dir.path().join(name)) {
            fs::create_dir(&half).unwrap();
            fs::write(half.join("version"), "half").unwrap();
        }
        drop(FjallStore::open(dir.path()).unwrap());
        let mut left = fs::read_dir(dir.path()).unwrap().count();
        left -= usize::from(dir.path().join(CURRENT).exists());
        assert_eq!(left, 1, "only the state and CURRENT remain");
    }

    #[test]
    fn a_missing_or_corrupt_current_file_deletes_no_state() {
        let dir = tempfile::tempdir().unwrap();
        drop(FjallStore::open(dir.path()).unwrap());
        let name = dir.path().join(CURRENT);
        let mut damaged = vec![Vec::new(), b"..\n".to_vec(), b"\xff".to_vec()];
        for at in 0.."state-1".len() {
            let mut flipped = b"state-1\n".to_vec();
            flipped[at] ^= 2;
            damaged.push(flipped);
        }
        let refused = || match FjallStore::open(dir.path()).unwrap_err() {
            StateError::Damaged { what, .. } => assert!(what.contains("must contain state-1")),
            error => panic!("{error}"),
        };
        for content in damaged {
            fs::write(&name, &content).unwrap();
            refused();
        }
        fs::remove_file(&name).unwrap();
        refused();
        fs::write(&name, "state-1").unwrap();
        drop(FjallStore::open(dir.path()).unwrap());

        fs::write(&name, "").unwrap();
        FjallStore::set_aside(dir.path()).unwrap();
        assert!(dir.path().join(DAMAGED).exists());
        FjallStore::open(dir.path()).unwrap();
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the call may block forever")]
    fn writes_do_not_fill_the_queue_of_a_busy_worker() {
        let dir = tempfile::tempdir().unwrap();
        let store = FjallStore::open(dir.path()).unwrap();
        let open = store.current();
        let put = |key: u32, len| RowChange {
            table: Table::Rev,
            key: Bytes::copy_from_slice(&key.to_be_bytes()),
            value: Some(vec![0; len].into()),
        };
        let busy = open.rev.tree.get_flush_lock();
        for key in 0..2 {
            let large = put(key, MEMTABLE_BYTES as usize);
            store.write(vec![large]).unwrap();
        }
        let waiting = open.rev.tree.sealed_memtable_count();
        assert_eq!(waiting, 1, "only one memtable is flushed at a time");
        // fjall's queue has room for 1000.
        for key in 2..2000 {
            store.write(vec![put(key, 1)]).unwrap();
        }
        let (sender, receiver) = mpsc::channel();
        let rev = open.rev.clone();
        std::thread::spawn(move || sender.send(rev.rotate_memtable().is_ok()));
        // The timeout only elapses if the test fails.
        let has_room = receiver.recv_timeout(Duration::from_secs(30));
        drop(busy);
        assert_eq!(has_room, Ok(true));
    }
}
