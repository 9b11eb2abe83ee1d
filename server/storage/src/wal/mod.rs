//! The write-ahead log (WAL) of Raft votes and entries, with group commit.
//!
//! Calls update memory and queue the change. A single writer turns everything queued into one batch, one write and one fsync, and
//! then runs the callbacks in call order. Votes and entries therefore become durable strictly in submission order.
//!
//! # Why no library
//! The WAL cannot be rebuilt: a member that forgets an acknowledged entry and still votes breaks Raft's safety. What matters is
//! therefore how it handles corruption. `raft-log` and `raft-engine` append to a growing file and treat an unreadable tail as a torn
//! write, so after a bit flip or a truncation they may open with synced entries missing. [`frame`] tells the two cases apart, and
//! `tests/storage/damage.rs` checks that. Their speed is similar.
//!
//! # Guarantees
//! After a crash, [`Log::open`] either returns a prefix of the submitted changes that includes every acknowledged one, or fails and
//! says why. [`frame`] has the argument.
//!
//! # Failure
//! After a failed write or fsync the file's content is unknown: the kernel may drop the data and report success next time. The WAL
//! therefore never retries. The callbacks of that batch and of all later calls fail, and [`LogOptions::on_fatal`] is called, which
//! must end the process. The writer thread fails in the same way, with `NotFound`, once it notices
//! that its segment is no longer in the directory.
//!
//! A full disk is fatal too, but with advance warning. Segments are zero-filled before use, the next
//! one while the current one still has room. If that fails, the WAL logs a warning and continues
//! until the current segment is full. No acknowledged write is lost, and the member can restart
//! once space is freed.
//!
//! # Files
//! Segments are named `<serial>-<first index>.log`, and preallocated files `spare-<n>`. A new WAL starts with a small segment; each
//! next one is four times as long, up to [`LogOptions::segment_bytes`]. Purged segments are recycled as spares without zeroing,
//! because the serial number distinguishes old content from new.

mod entry;
mod frame;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod record;
mod recover;
mod segment;
mod spares;
mod writer;

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

use entry::next_after;
pub use entry::{LogEntry, LogId, LogState, Payload, Vote};
use record::Record;
use recover::{BatchLocation, DurableLog, Tail};

use super::{Disk, DiskFile, LOST_MEMBER_HELP};

/// Completion callback. Called once, when a change is durable or has failed.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// WAL configuration.
pub struct LogOptions {
    /// Target segment size in bytes. The first segments of a new WAL are smaller.
    pub segment_bytes: u64,
    /// Size of the in-memory cache of recent entries, in bytes.
    pub tail_bytes: usize,
    /// Soft limit on the size of a batch, in bytes. A single call may exceed it.
    pub batch_bytes: usize,
    /// Whether to create an empty WAL if none exists. If false, opening fails with [`OpenError::Missing`] instead.
    pub create: bool,
    /// Called once if the WAL fails. The process must exit, because nothing can be acknowledged any more.
    pub on_fatal: Box<dyn Fn(&io::Error) + Send + Sync>,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 16 << 20,
            tail_bytes: 2 << 20,
            batch_bytes: 4 << 20,
            create: true,
            on_fatal: Box::new(|_| {}),
        }
    }
}

impl LogOptions {
    /// Returns the defaults for a volume that holds `quota_bytes`. A small one gets small segments,
    /// because up to four are spare or partly used.
    pub fn within(quota_bytes: Option<u64>) -> Self {
        let defaults = Self::default();
        let share = quota_bytes.unwrap_or(u64::MAX) / 8;
        Self {
            segment_bytes: share.clamp(1 << 20, defaults.segment_bytes),
            ..defaults
        }
    }
}

/// How the writer is run.
pub enum Driver {
    /// On a dedicated thread.
    Thread,
    /// As a task on the current tokio runtime, for simulation.
    Task {
        /// Awaited before each fsync, to simulate its latency.
        sync: Box<dyn FnMut() -> BoxFuture<'static, ()> + Send>,
    },
}

/// An error from opening the WAL.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The WAL should exist but does not.
    #[error(
        "the WAL is missing. This member may have lost votes and writes that it acknowledged, so it must not rejoin under its \
         current ID. {help}",
        help = LOST_MEMBER_HELP
    )]
    Missing,
    /// Synced data is corrupt or missing.
    #[error(
        "the WAL is damaged in {0}. Nothing was changed. This member may have lost entries that it acknowledged, so it must \
         not rejoin under its current ID. {help}",
        help = LOST_MEMBER_HELP
    )]
    Damaged(Damage),
    /// A newer release wrote the WAL.
    #[error(
        "{file} has WAL format {found}, but this version supports only formats up to {known}: run the version that wrote it"
    )]
    NewerFormat {
        /// File name in the WAL directory.
        file: String,
        /// The file's format version.
        found: u32,
        /// The newest format version that this release supports.
        known: u32,
    },
    /// An I/O operation failed.
    #[error("cannot read or write WAL file {file:?}: {source}")]
    Io {
        /// File name in the WAL directory, or empty for the directory itself.
        file: String,
        /// The underlying error.
        source: io::Error,
    },
}

/// The location and description of WAL corruption.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file} at byte {offset}: {what}")]
pub struct Damage {
    /// File name in the WAL directory.
    pub file: String,
    /// Byte offset in the file.
    pub offset: u64,
    /// Description of the corruption.
    pub what: String,
}

impl OpenError {
    fn damaged(file: &str, offset: u64, what: &str) -> Self {
        Self::Damaged(Damage {
            file: file.to_owned(),
            offset,
            what: what.to_owned(),
        })
    }

    fn io(file: &str, source: io::Error) -> Self {
        Self::Io {
            file: file.to_owned(),
            source,
        }
    }
}

/// Handle to a member's WAL. Clones share the WAL. When the last clone is dropped, the writer writes the queued changes and
/// exits.
#[derive(Clone)]
pub struct Log {
    shared: Arc<Shared>,
    _open: Arc<OpenGuard>,
}

/// A weak handle that does not keep the WAL open.
#[derive(Clone)]
pub struct WeakLog(Weak<OpenGuard>);

impl WeakLog {
    /// Returns the WAL if it is still open.
    pub fn upgrade(&self) -> Option<Log> {
        let open = self.0.upgrade()?;
        Some(Log {
            shared: open.shared.clone(),
            _open: open,
        })
    }
}

/// State shared by the handles and the writer.
struct Shared {
    inner: Mutex<Inner>,
    /// Wakes the writer thread. `work_task` does the same for a writer task.
    work: Condvar,
    work_task: Notify,
    tail_bytes: usize,
    /// Reads from a segment, given its name, an offset and a buffer.
    read: ReadFile,
}

type ReadFile = Box<dyn Fn(&str, u64, &mut [u8]) -> io::Result<()> + Send + Sync>;

struct Inner {
    /// The state that callers see, including changes that are not durable yet.
    state: LogState,
    tail: Tail,
    /// The durable state and the on-disk locations of entries.
    content: DurableLog,
    queue: VecDeque<Op>,
    /// Number of queued records that truncate the log. While it is nonzero, `content` and `tail` may hold different entries at
    /// the same index.
    pending_truncations: usize,
    closed: bool,
    failed: Option<Failure>,
}

/// One call, queued for the writer.
struct Op {
    records: Vec<Record>,
    /// Number of `records` that truncate the log.
    pending_truncations: usize,
    done: Option<Done>,
}

/// The result of polling the queue.
enum NextBatch {
    Ops(Vec<Op>),
    /// No batch is ready yet.
    Nothing,
    /// The WAL is closed and the queue is drained.
    Closed,
}

#[derive(Clone)]
struct Failure {
    kind: io::ErrorKind,
    text: String,
}

impl Failure {
    fn error(&self) -> io::Error {
        io::Error::new(self.kind, format!("the WAL has failed: {}", self.text))
    }
}

/// Stops the writer when the last handle is dropped.
struct OpenGuard {
    shared: Arc<Shared>,
    thread: Mutex<Option<std::thread::JoinHandle<()>>>,
}

impl Drop for OpenGuard {
    fn drop(&mut self) {
        self.shared.inner.lock().closed = true;
        self.shared.wake();
        if let Some(thread) = self.thread.lock().take()
            && thread.thread().id() != std::thread::current().id()
        {
            // The panic hook has already reported any panic of the writer.
            let _ = thread.join();
        }
    }
}

/// The readable contents of a WAL, up to the first error.
#[derive(Debug)]
pub struct Survey {
    /// The state after the last readable batch.
    pub state: LogState,
    /// The readable entries that were neither purged nor truncated.
    pub entries: Vec<LogEntry>,
    /// File name and size in bytes of each segment that was reached, including one with a corrupt batch.
    pub segments: Vec<(String, u64)>,
    /// The error that prevents opening the WAL, if any.
    pub error: Option<OpenError>,
}

/// Reads a WAL up to the first error, without modifying it.
pub fn survey<D: Disk>(disk: &D) -> Survey {
    let mut progress = recover::Progress::default();
    let result = disk
        .list()
        .map_err(|source| OpenError::io("", source))
        .and_then(|names| {
            let names = writer::segments(&names);
            recover::recover(disk, &names, &mut progress, usize::MAX)
        });
    let segments = progress.content.segments.iter();
    Survey {
        state: progress.content.state,
        segments: segments.map(|s| (s.id.name.clone(), s.len)).collect(),
        entries: progress.tail.entries.into(),
        error: result.err(),
    }
}

/// Reads the vote and the bounds of the WAL on `disk`, without changing it.
///
/// # Errors
/// The WAL cannot be read, or may be missing acknowledged data.
pub fn read_state<D: Disk>(disk: &D) -> Result<LogState, OpenError> {
    let names = disk.list().map_err(|source| OpenError::io("", source))?;
    let mut progress = recover::Progress::default();
    recover::recover(disk, &writer::segments(&names), &mut progress, 0)?;
    Ok(progress.content.state)
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Log").field(&self.state()).finish()
    }
}

impl Log {
    /// Opens the WAL on `disk`, replays it, and starts the writer.
    ///
    /// # Errors
    /// The WAL cannot be read, or may be missing acknowledged data. It is left unchanged.
    ///
    /// # Panics
    /// With [`Driver::Task`] outside of a tokio runtime.
    pub fn open<D: Disk>(disk: D, options: LogOptions, driver: Driver) -> Result<Self, OpenError> {
        let disk = Arc::new(disk);
        let (writer, progress) = writer::Writer::open(disk.clone(), options)?;
        let tail_bytes = writer.options.tail_bytes;
        let shared = Arc::new(Shared {
            inner: Mutex::new(Inner {
                state: progress.content.state,
                tail: progress.tail,
                content: progress.content,
                queue: VecDeque::new(),
                pending_truncations: 0,
                closed: false,
                failed: None,
            }),
            work: Condvar::new(),
            work_task: Notify::new(),
            tail_bytes,
            read: Box::new(move |name, offset, buf| disk.open(name)?.read_at(offset, buf)),
        });
        let thread = match driver {
            Driver::Thread => {
                let thread = writer.spawn(shared.clone());
                Some(thread.map_err(|source| OpenError::io("", source))?)
            }
            Driver::Task { sync } => {
                tokio::spawn(writer.run_task(shared.clone(), sync));
                None
            }
        };
        Ok(Self {
            _open: Arc::new(OpenGuard {
                shared: shared.clone(),
                thread: Mutex::new(thread),
            }),
            shared,
        })
    }

    /// Returns the state, including submitted changes that are not durable yet.
    pub fn state(&self) -> LogState {
        self.shared.inner.lock().state
    }

    /// Returns the ID of the last durable entry, or `None` if there is none or a truncation is pending.
    pub fn last_durable(&self) -> Option<LogId> {
        let inner = self.shared.inner.lock();
        inner
            .content
            .state
            .last
            .filter(|_| inner.pending_truncations == 0)
    }

    /// Returns the index from which the newest durable entries take about `bytes` on disk, or 0 if all take less.
    pub fn first_within(&self, bytes: u64) -> u64 {
        let mut total = 0;
        let inner = self.shared.inner.lock();
        let first = inner.content.locations.iter().rev().find(|batch| {
            total += batch.len as u64;
            total >= bytes
        });
        first.map_or(0, |batch| batch.first)
    }

    /// Returns a weak handle that does not keep the WAL open.
    pub fn downgrade(&self) -> WeakLog {
        WeakLog(Arc::downgrade(&self._open))
    }

    /// Appends entries. They are readable immediately. `done` is called once they and all earlier changes are durable.
    ///
    /// If the entries do not directly follow the last entry, `done` receives an error and the WAL is unchanged.
    pub fn append(&self, entries: Vec<LogEntry>, done: Done) {
        self.submit(entries.into_iter().map(Record::Entry).collect(), Some(done));
    }

    /// Saves a vote. `done` is called when it is durable.
    pub fn save_vote(&self, vote: Vote, done: Done) {
        self.submit(vec![Record::Vote(vote)], Some(done));
    }

    /// Records that the entries up to `id` are committed. The record is written lazily with the next batch: if it is lost, the
    /// member learns the commit index from the leader again.
    pub fn save_committed(&self, id: LogId) {
        self.submit(vec![Record::Commit(id)], None);
    }

    /// Removes the entries after `last`, or all entries if `None`. `done` is called when the truncation is durable.
    pub fn truncate_after(&self, last: Option<LogId>, done: Done) {
        self.submit(vec![Record::Truncate(last)], Some(done));
    }

    /// Purges the entries up to `upto` and frees the segments that hold only purged entries. `upto` may be past the last entry,
    /// as after installing a snapshot, and the log then continues from there. `done` is called when the purge is durable.
    pub fn purge(&self, upto: LogId, done: Done) {
        self.submit(vec![Record::Purge(upto)], Some(done));
    }

    fn submit(&self, records: Vec<Record>, done: Option<Done>) {
        let mut inner = self.shared.inner.lock();
        let refused = match &inner.failed {
            Some(failure) => Some(failure.error()),
            None => inner.order_error(&records),
        };
        if let Some(error) = refused {
            drop(inner);
            if let Some(done) = done {
                done(Err(error));
            }
            return;
        }
        let before = inner.pending_truncations;
        for record in &records {
            inner.accept(record);
        }
        let wake = done.is_some();
        let pending_truncations = inner.pending_truncations - before;
        inner.queue.push_back(Op {
            records,
            pending_truncations,
            done,
        });
        drop(inner);
        if wake {
            self.shared.wake();
        }
    }

    /// Returns the entries with an index in `from..to`, limited to `max_bytes` but at least one if any exists. Entries that are
    /// not cached are read from disk.
    ///
    /// # Errors
    /// `NotFound` if entry `from` is purged, `InvalidData` if the disk returned different data than was written, or the disk's
    /// I/O error. A caller that never requests purged entries may treat every error as fatal.
    pub fn entries(&self, from: u64, to: u64, max_bytes: usize) -> io::Result<Vec<LogEntry>> {
        let mut found = Vec::<LogEntry>::new();
        let mut bytes = 0;
        loop {
            let next = found.last().map_or(from, |entry| entry.id.index + 1);
            let (locations, limit) = {
                let inner = self.shared.inner.lock();
                if next < next_after(inner.state.purged) {
                    return Err(io::Error::new(
                        io::ErrorKind::NotFound,
                        "the entry has been purged",
                    ));
                }
                let to = to.min(next_after(inner.state.last));
                if next >= to || (bytes >= max_bytes && !found.is_empty()) {
                    return Ok(found);
                }
                let first = inner
                    .tail
                    .entries
                    .front()
                    .map_or(to, |entry| entry.id.index);
                if next >= first {
                    let skip = (next - first) as usize;
                    for entry in inner.tail.entries.range(skip..(to - first) as usize) {
                        bytes += entry.payload.len();
                        if bytes > max_bytes && !found.is_empty() {
                            break;
                        }
                        found.push(entry.clone());
                    }
                    return Ok(found);
                }
                let limit = to.min(first);
                (
                    inner.locations(next, limit, max_bytes.saturating_sub(bytes)),
                    limit,
                )
            };
            for (entry, end) in self.read_batches(&locations)? {
                let wanted = found.last().map_or(from, |entry| entry.id.index + 1);
                if entry.id.index == wanted && wanted < end.min(limit) {
                    bytes += entry.payload.len();
                    if bytes > max_bytes && !found.is_empty() {
                        return Ok(found);
                    }
                    found.push(entry);
                }
            }
            if found.last().is_none_or(|entry| entry.id.index < next) {
                // Either the segment was purged and recycled during the read, or it is corrupt.
                if next >= next_after(self.state().purged) {
                    let text =
                        format!("entry {next} is missing from its recorded position in the WAL");
                    return Err(io::Error::new(io::ErrorKind::InvalidData, text));
                }
            }
        }
    }

    /// Reads consecutive batches of one segment. Pairs each entry with the index from which a later batch supersedes its batch.
    fn read_batches(&self, locations: &[(BatchLocation, u64)]) -> io::Result<Vec<(LogEntry, u64)>> {
        let (Some((first, _)), Some((last, _))) = (locations.first(), locations.last()) else {
            return Ok(Vec::new());
        };
        let mut bytes = vec![0; (last.offset - first.offset) as usize + last.len];
        match (self.shared.read)(&first.segment.name, first.offset, &mut bytes) {
            // The segment was purged concurrently. The caller checks for that.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            result => result?,
        }
        let mut entries = Vec::new();
        for (location, end) in locations {
            let at = (location.offset - first.offset) as usize;
            let batch = &bytes[at..at + location.len];
            let records = frame::reread_batch(
                batch,
                location.offset,
                location.segment.serial,
                location.batch,
            );
            let Some(records) = records.and_then(|records| Record::decode_all(&records)) else {
                break;
            };
            let mut batch = Tail::default();
            for record in records {
                batch.apply(record);
            }
            entries.extend(batch.entries.into_iter().map(|entry| (entry, *end)));
        }
        Ok(entries)
    }
}

impl Inner {
    /// Returns an error if the entries in `records` have an index gap or a decreasing term.
    fn order_error(&self, records: &[Record]) -> Option<io::Error> {
        let mut before = self.state.last;
        for record in records {
            let Record::Entry(LogEntry { id, .. }) = record else {
                continue;
            };
            let next = next_after(before);
            let term = before.map_or(0, |before| before.term);
            let text = if id.index != next {
                format!("cannot append entry {}: the next index is {next}", id.index)
            } else if id.term < term {
                format!(
                    "cannot append entry {next} with term {}: the previous entry has the higher term {term}",
                    id.term
                )
            } else {
                before = Some(*id);
                continue;
            };
            return Some(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        None
    }

    /// Checks, before a batch is acknowledged, that recovery would reproduce what callers have seen.
    fn assert_consistent(&self) {
        assert!(
            self.failed.is_none(),
            "a failed WAL must acknowledge nothing"
        );
        let (durable, last) = (self.content.state.last, self.state.last);
        assert!(
            self.pending_truncations > 0 || durable <= last,
            "the durable log must not pass the accepted log: {durable:?} is after {last:?}"
        );
        if self.queue.is_empty() {
            assert_eq!(
                self.content.state, self.state,
                "the durable state differs from the accepted state"
            );
            assert_eq!(
                self.pending_truncations, 0,
                "a truncation was never written"
            );
        }
    }

    /// Applies a record to the state that callers see.
    fn accept(&mut self, record: &Record) {
        let state = &mut self.state;
        match record {
            Record::Entry(LogEntry { id, .. }) => {
                // Reads find a cached entry by its offset.
                let cached = self.tail.entries.back().map(|entry| entry.id);
                assert!(
                    cached.is_none_or(|cached| cached.index + 1 == id.index),
                    "cached entries must be contiguous: {id:?} follows {cached:?}"
                );
                state.last = Some(*id);
            }
            Record::Vote(vote) => state.vote = Some(*vote),
            Record::Commit(id) => state.committed = state.committed.max(Some(*id)),
            Record::Truncate(last) => {
                let ends = next_after(state.purged)..=next_after(state.last);
                assert!(
                    ends.contains(&next_after(*last)),
                    "a truncation must end inside the log: {last:?} is outside {state:?}"
                );
                state.last = *last;
                self.pending_truncations += 1;
            }
            Record::Purge(upto) => {
                state.purged = state.purged.max(Some(*upto));
                if state.last < Some(*upto) {
                    state.last = Some(*upto);
                    self.pending_truncations += 1;
                }
            }
        }
        self.tail.apply(record.clone());
    }

    /// Dequeues the operations for the next batch.
    fn take(&mut self, batch_bytes: usize) -> NextBatch {
        if !self.closed && self.queue.iter().all(|op| op.done.is_none()) {
            return NextBatch::Nothing;
        }
        let mut bytes = 0;
        let mut ops = Vec::new();
        while bytes < batch_bytes
            && let Some(op) = self.queue.pop_front()
        {
            bytes += op.records.iter().map(Record::size).sum::<usize>();
            ops.push(op);
        }
        if ops.is_empty() {
            NextBatch::Closed
        } else {
            NextBatch::Ops(ops)
        }
    }

    /// Locates the entries in `from..to`. Returns consecutive batches of one segment, up to about `max_bytes`, each with the
    /// index from which a later batch supersedes it.
    fn locations(&self, from: u64, to: u64, max_bytes: usize) -> Vec<(BatchLocation, u64)> {
        let locations = &self.content.locations;
        let start = locations.partition_point(|location| location.first <= from);
        let mut found = Vec::<(BatchLocation, u64)>::new();
        for i in start.saturating_sub(1)..locations.len() {
            let location = &locations[i];
            let end = locations.get(i + 1).map_or(u64::MAX, |next| next.first);
            if let Some((first, _)) = found.first() {
                if location.first >= to || location.segment != first.segment {
                    break;
                }
                let span = (location.offset - first.offset) as usize + location.len;
                if span > max_bytes {
                    break;
                }
            }
            found.push((location.clone(), end));
        }
        found
    }
}

impl Shared {
    fn wake(&self) {
        self.work.notify_one();
        self.work_task.notify_one();
    }

    /// Blocks until a batch is ready. Returns `None` once the WAL is closed and drained.
    fn wait(&self, batch_bytes: usize) -> Option<Vec<Op>> {
        let mut inner = self.inner.lock();
        loop {
            match inner.take(batch_bytes) {
                NextBatch::Ops(ops) => return Some(ops),
                NextBatch::Closed => return None,
                NextBatch::Nothing => self.work.wait(&mut inner),
            }
        }
    }

    fn take(&self, batch_bytes: usize) -> NextBatch {
        self.inner.lock().take(batch_bytes)
    }

    /// Marks the WAL as failed, and fails `ops` and all queued operations.
    fn fail(&self, error: &io::Error, ops: Vec<Op>) {
        let failure = Failure {
            kind: error.kind(),
            text: error.to_string(),
        };
        let queued = {
            let mut inner = self.inner.lock();
            inner.failed = Some(failure.clone());
            std::mem::take(&mut inner.queue)
        };
        for done in ops.into_iter().chain(queued).filter_map(|op| op.done) {
            done(Err(failure.error()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimDisk;

    #[test]
    #[should_panic(expected = "the durable state differs")]
    fn a_vote_that_bypassed_the_queue_is_detected() {
        let log = Log::open(SimDisk::new(1), LogOptions::default(), Driver::Thread).unwrap();
        let mut inner = log.shared.inner.lock();
        inner.accept(&Record::Vote(Vote::default()));
        inner.assert_consistent();
    }
}
