//! The WAL writer: writes and syncs batches, and rotates segments.

use std::io;
use std::sync::{Arc, mpsc};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use batond_base::chaos::{Point, point};
use futures_util::future::BoxFuture;
use metrics::{Counter, counter};
use tokio::time::Instant;

use super::entry::{LogState, next_after};
use super::frame::{PAGE, SECTOR, framed_len, put_batch};
use super::recover::{Active, BatchLocation, Progress, Segment, SegmentId, recover};
use super::segment::{Header, segment_len, serial_of, spare_of};
use super::spares::{Chore, FILL_BYTES, Spares};
use super::{LogOptions, NextBatch, Op, OpenError, Shared};
use crate::{Disk, DiskFile};

/// Length of the first segment.
const FIRST_SEGMENT_BYTES: u64 = 4 << 20;
/// Factor by which each segment is larger than the previous one, up to the configured size.
const GROWTH: u64 = 4;
/// Minimum interval between checks that the segment is still in its directory. A check per batch
/// would add two system calls to every write.
const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The only writer of the WAL's segments.
pub(super) struct Writer<D: Disk> {
    disk: Arc<D>,
    pub(super) options: LogOptions,
    segment: Arc<SegmentId>,
    file: D::File,
    /// Length of the segment.
    len: u64,
    /// Offset of the next batch.
    position: u64,
    /// The already written part of the page that contains `position`.
    page: Vec<u8>,
    /// Number of the next batch.
    batch: u64,
    chain: u32,
    spares: Arc<Spares<D>>,
    /// Write position at which the writer next asks for a spare.
    fill_at: u64,
    /// Encoded records of the batch.
    records: Vec<u8>,
    written_bytes: Counter,
}

/// A batch that was written and not yet synced.
struct Written {
    location: BatchLocation,
    /// The new segment, if the batch is its first.
    new_segment: Option<Segment>,
}

/// Rewrites the first `len` bytes of a file in place.
///
/// After a failed fsync, the data may exist only in the page cache, marked clean. Reads return it, but a later successful fsync
/// does not write it (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020). Rewriting marks it dirty again.
fn rewrite_prefix(file: &mut impl DiskFile, len: u64) -> io::Result<()> {
    const STEP: u64 = 1 << 20;
    let mut bytes = Vec::new();
    let mut at = 0;
    while at < len {
        bytes.resize((len - at).min(STEP) as usize, 0);
        file.read_at(at, &mut bytes)?;
        file.write_at(at, &bytes)?;
        at += bytes.len() as u64;
    }
    Ok(())
}

impl<D: Disk> Writer<D> {
    /// Recovers the WAL and prepares it for writing.
    pub(super) fn open(disk: Arc<D>, options: LogOptions) -> Result<(Self, Progress), OpenError> {
        let mut names = disk.list().map_err(|source| OpenError::io("", source))?;
        let mut segments = segments(&names);
        if segments.is_empty() {
            if !options.create {
                return Err(OpenError::Missing);
            }
            begin(&disk, options.segment_bytes, &names).map_err(|e| OpenError::io("", e))?;
            names = disk.list().map_err(|source| OpenError::io("", source))?;
            segments = self::segments(&names);
        }
        let mut progress = Progress::default();
        let active = recover(&*disk, &segments, &mut progress, options.tail_bytes)?;
        let writer = Self::after(disk, options, &active, &names).map_err(|source| {
            OpenError::io(segments.last().map_or("", |(_, name)| name), source)
        })?;
        Ok((writer, progress))
    }

    /// Creates the writer after recovery. Makes the recovered data durable first, since it may exist only in the page cache.
    fn after(
        disk: Arc<D>,
        options: LogOptions,
        active: &Active,
        names: &[String],
    ) -> io::Result<Self> {
        let header = &active.header;
        let name = header.name();
        let mut file = disk.open(&name)?;
        let position = active.position;
        // Zero the remains of a torn write. They carry the next batch's number and could be mistaken for part of that batch.
        let torn_bytes = active.torn_end - position;
        if torn_bytes > 0 {
            file.write_at(position, &vec![0; torn_bytes as usize])?;
        }
        rewrite_prefix(&mut file, position)?;
        file.sync()?;
        disk.sync_dir()?;
        let mut page = vec![0; position as usize % PAGE];
        file.read_at(position - page.len() as u64, &mut page)?;
        let writer = Self {
            segment: Arc::new(SegmentId {
                name,
                serial: header.serial,
            }),
            file,
            len: header.len,
            position,
            page,
            batch: active.batch,
            chain: active.chain,
            spares: Arc::new(Spares::open(disk.clone(), names)?),
            // A member that writes little never needs a second segment.
            fill_at: header.len / 2,
            records: Vec::new(),
            written_bytes: counter!("etcd_disk_wal_write_bytes_total"),
            disk,
            options,
        };
        writer.spares.perform(&Chore {
            purged: Vec::new(),
            in_use: segments(names).len(),
            len: writer.next_len(),
            fill: false,
        });
        writer.spares.check()?;
        Ok(writer)
    }

    /// Starts the writer's thread and the thread for its chores. Both have ended once the returned
    /// thread has.
    #[allow(clippy::disallowed_methods)] // Production only: the simulation uses a task.
    pub(super) fn spawn(self, shared: Arc<Shared>) -> io::Result<JoinHandle<()>> {
        let (chores, queue) = mpsc::channel();
        let spares = self.spares.clone();
        let housekeeping = move || queue.iter().for_each(|chore| spares.perform(&chore));
        let housekeeper = Builder::new()
            .name("log-spares".to_owned())
            .spawn(housekeeping)?;
        Builder::new().name("log".to_owned()).spawn(move || {
            let spares = self.spares.clone();
            self.run(&shared, move |chore| drop(chores.send(chore)));
            spares.close();
            // The panic hook has already reported any panic.
            let _ = housekeeper.join();
        })
    }

    /// Writes until the last handle is dropped or the log fails.
    fn run(mut self, shared: &Shared, delegate: impl Fn(Chore)) {
        let mut next_check = Instant::now();
        while let Some(ops) = shared.wait(self.options.batch_bytes) {
            let written = self.write(&ops, shared);
            let synced = written.and_then(|written| self.sync().map(|()| written));
            let synced = synced.and_then(|it| self.check_link(&mut next_check).map(|()| it));
            if !self.finish(synced, ops, shared, &delegate) {
                return;
            }
        }
    }

    /// Fails if the segment has left its directory, unless the check is not `due` yet. Writes to an
    /// open file still succeed then, but a restart would not find them.
    fn check_link(&self, due: &mut Instant) -> io::Result<()> {
        let now = Instant::now();
        if now < *due {
            return Ok(());
        }
        *due = now + LINK_CHECK_INTERVAL;
        let name = &self.segment.name;
        if self.disk.is_unlinked(name, &self.file) {
            let text = format!("WAL segment {name} was deleted, moved or replaced while in use");
            return Err(io::Error::new(io::ErrorKind::NotFound, text));
        }
        Ok(())
    }

    /// Like [`run`](Self::run), but as an async task, which performs the chores itself.
    pub(super) async fn run_task(
        mut self,
        shared: Arc<Shared>,
        mut sync: Box<dyn FnMut() -> BoxFuture<'static, ()> + Send>,
    ) {
        let spares = self.spares.clone();
        loop {
            let ops = match shared.take(self.options.batch_bytes) {
                NextBatch::Ops(ops) => ops,
                NextBatch::Closed => return,
                NextBatch::Nothing => {
                    shared.work_task.notified().await;
                    continue;
                }
            };
            let written = self.write(&ops, &shared);
            sync().await;
            let synced = written.and_then(|written| self.sync().map(|()| written));
            if !self.finish(synced, ops, &shared, |chore| spares.perform(&chore)) {
                return;
            }
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        point(Point::LogBeforeSync);
        self.file.sync()?;
        point(Point::LogAfterSync);
        Ok(())
    }

    fn write(&mut self, ops: &[Op], shared: &Shared) -> io::Result<Written> {
        point(Point::LogBeforeWrite);
        self.records.clear();
        for record in ops.iter().flat_map(|op| &op.records) {
            record.encode(&mut self.records);
        }
        let len = framed_len(self.records.len());
        let mut new_segment = None;
        if self.position + len as u64 > self.len {
            let state = shared.inner.lock().content.state;
            new_segment = Some(self.begin_segment(state, len)?);
        }
        // A batch in the wrong place would overwrite synced sectors, or be invisible to recovery.
        assert!(
            self.position + len as u64 <= self.len,
            "a batch overruns its segment"
        );
        assert!(
            self.position.is_multiple_of(SECTOR as u64),
            "a batch starts inside a sector"
        );
        assert_eq!(
            self.page.len() as u64,
            self.position % PAGE as u64,
            "the page buffer does not end at the write position"
        );
        let page_at = self.position - self.page.len() as u64;
        let location = BatchLocation {
            first: 0,
            batch: self.batch,
            offset: self.position,
            len,
            segment: self.segment.clone(),
        };
        self.chain = put_batch(
            &mut self.page,
            self.position,
            self.segment.serial,
            self.batch,
            self.chain,
            &self.records,
        );
        let written = self.page.len();
        self.page.resize(written.next_multiple_of(PAGE), 0);
        self.file.write_at(page_at, &self.page)?;
        self.written_bytes.increment(len as u64);
        self.page.truncate(written);
        self.page.drain(..written / PAGE * PAGE);
        self.position += len as u64;
        self.batch += 1;
        Ok(Written {
            location,
            new_segment,
        })
    }

    /// Completes a batch, runs its callbacks, and delegates any chore. Returns false if the WAL has
    /// failed.
    fn finish(
        &mut self,
        synced: io::Result<Written>,
        mut ops: Vec<Op>,
        shared: &Shared,
        delegate: impl Fn(Chore),
    ) -> bool {
        let result = synced
            .and_then(|written| self.commit(written, &ops, shared))
            .and_then(|()| {
                for done in ops.iter_mut().filter_map(|op| op.done.take()) {
                    done(Ok(()));
                }
                if let Some(chore) = self.next_chore(shared) {
                    delegate(chore);
                }
                self.spares.check()
            });
        if let Err(error) = &result {
            shared.fail(error, ops);
            (self.options.on_fatal)(error);
        }
        result.is_ok()
    }

    fn commit(&self, written: Written, ops: &[Op], shared: &Shared) -> io::Result<()> {
        let mut inner = shared.inner.lock();
        let inner = &mut *inner;
        inner.content.segments.extend(written.new_segment);
        inner
            .content
            .replay(ops.iter().flat_map(|op| &op.records), written.location)
            .map_err(|what| io::Error::new(io::ErrorKind::InvalidData, what))?;
        inner.pending_truncations -= ops.iter().map(|op| op.pending_truncations).sum::<usize>();
        inner.assert_consistent();
        if inner.pending_truncations == 0 {
            let durable = next_after(inner.content.state.last);
            inner.tail.shrink(durable, shared.tail_bytes);
            let first_cached = inner.tail.entries.front().map(|entry| entry.id.index);
            let cached = first_cached.unwrap_or(next_after(inner.state.last));
            assert!(
                cached <= durable.max(next_after(inner.state.purged)),
                "entries {durable}..{cached} must stay cached until they are durable"
            );
        }
        Ok(())
    }

    /// Length of the next segment.
    fn next_len(&self) -> u64 {
        segment_len(self.options.segment_bytes.min(self.len * GROWTH), 0)
    }

    /// Rotates to a new segment with room for at least `needed` bytes.
    fn begin_segment(&mut self, state: LogState, needed: usize) -> io::Result<Segment> {
        let mut header = Header {
            serial: self.segment.serial + 1,
            len: segment_len(self.next_len(), needed),
            batch: self.batch,
            chain: self.chain,
            state,
        };
        self.file = self.spares.make_segment(&mut header)?;
        self.segment = Arc::new(SegmentId {
            name: header.name(),
            serial: header.serial,
        });
        self.len = header.len;
        self.position = SECTOR as u64;
        self.page = header.encode();
        self.fill_at = 0;
        Ok(Segment {
            id: self.segment.clone(),
            len: header.len,
            next_index: 0,
        })
    }

    /// Takes the segments whose entries are all purged out of the log, and asks for a spare if that
    /// is due. The request is repeated, because a full disk may have room again.
    fn next_chore(&mut self, shared: &Shared) -> Option<Chore> {
        let content = &mut shared.inner.lock().content;
        let first = next_after(content.state.purged);
        let (_active, older) = content.segments.split_last()?;
        let purged = older.iter().take_while(|it| it.next_index <= first).count();
        let fill = self.position >= self.fill_at;
        if fill {
            self.fill_at = self.position + FILL_BYTES;
        }
        (fill || purged > 0).then(|| Chore {
            purged: content.segments.drain(..purged).collect(),
            in_use: content.segments.len(),
            len: self.next_len(),
            fill,
        })
    }
}

/// Returns the serial numbers and names of the segments among `names`, in order.
pub(super) fn segments(names: &[String]) -> Vec<(u32, String)> {
    let mut segments: Vec<_> = names
        .iter()
        .filter_map(|name| Some((serial_of(name)?, name.clone())))
        .collect();
    segments.sort();
    segments
}

/// Creates the first segment of a new WAL.
fn begin<D: Disk>(disk: &Arc<D>, segment_bytes: u64, names: &[String]) -> io::Result<()> {
    for name in names.iter().filter(|name| spare_of(name).is_some()) {
        disk.remove(name)?;
    }
    let mut header = Header {
        serial: 1,
        len: segment_len(segment_bytes.min(FIRST_SEGMENT_BYTES), 0),
        batch: 1,
        chain: 0,
        state: LogState::default(),
    };
    let spares = Spares::open(disk.clone(), &[])?;
    spares.make_segment(&mut header).map(drop)
}
