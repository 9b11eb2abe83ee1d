//! The WAL writer: writes and syncs batches, and rotates, preallocates and recycles segments.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use batond_base::chaos::{Point, point};
use futures_util::future::BoxFuture;
use metrics::{Counter, counter};
use tokio::time::Instant;

use super::entry::{LogState, next_after};
use super::frame::{PAGE, SECTOR, framed_len, put_batch};
use super::recover::{Active, BatchLocation, Progress, Segment, SegmentId, recover};
use super::segment::{FILL_BYTES, Header, segment_len, serial_of, spare_name, spare_of};
use super::{LogOptions, NextBatch, Op, OpenError, Shared};
use crate::{Disk, DiskFile, out_of_space};

/// Length of the first segment.
const FIRST_SEGMENT_BYTES: u64 = 4 << 20;
/// Factor by which each segment is larger than the previous one, up to the configured size.
const GROWTH: u64 = 4;
/// Maximum number of purged segments kept for recycling. Any others are deleted.
const SPARES_MAX: usize = 2;
/// Minimum interval between checks that the segment is still in its directory. A check per batch
/// would add two system calls to every write.
const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The only writer of the WAL's files.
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
    /// Files ready to become a segment, with their lengths.
    spares: Vec<(String, u64)>,
    /// The next spare, while it is being zero-filled.
    filling: Option<Preallocation<D::File>>,
    /// Write position at which preallocation is retried after the disk was full.
    retry_fill_at: u64,
    next_spare: u64,
    /// Encoded records of the batch.
    records: Vec<u8>,
    written_bytes: Counter,
}

struct Preallocation<F> {
    file: F,
    name: String,
    filled: u64,
    len: u64,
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
            begin(&*disk, options.segment_bytes, &names).map_err(|e| OpenError::io("", e))?;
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
        let mut writer = Self {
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
            spares: Vec::new(),
            filling: None,
            retry_fill_at: 0,
            next_spare: names
                .iter()
                .filter_map(|name| spare_of(name))
                .max()
                .map_or(0, |number| number + 1),
            records: Vec::new(),
            written_bytes: counter!("etcd_disk_wal_write_bytes_total"),
            disk,
            options,
        };
        for name in names.iter().filter(|name| spare_of(name).is_some()) {
            let len = writer.disk.open(name)?.len()?;
            if len >= writer.next_len() && writer.spares.len() < SPARES_MAX {
                writer.spares.push((name.clone(), len));
            } else {
                writer.disk.remove(name)?;
            }
        }
        Ok(writer)
    }

    /// Writes until the last handle is dropped or the log fails.
    pub(super) fn run(mut self, shared: &Shared) {
        let mut next_check = Instant::now();
        while let Some(ops) = shared.wait(self.options.batch_bytes) {
            let written = self.write(&ops, shared);
            let synced = written.and_then(|written| self.sync().map(|()| written));
            let synced = synced.and_then(|it| self.check_link(&mut next_check).map(|()| it));
            if !self.finish(synced, ops, shared) {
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

    /// Like [`run`](Self::run), but as an async task.
    pub(super) async fn run_task(
        mut self,
        shared: Arc<Shared>,
        mut sync: Box<dyn FnMut() -> BoxFuture<'static, ()> + Send>,
    ) {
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
            if !self.finish(synced, ops, &shared) {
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

    /// Completes a batch, runs its callbacks, and then retires and preallocates segments. Returns false if the WAL has failed.
    fn finish(&mut self, synced: io::Result<Written>, mut ops: Vec<Op>, shared: &Shared) -> bool {
        let result = synced
            .and_then(|written| self.commit(written, &ops, shared))
            .and_then(|()| {
                for done in ops.iter_mut().filter_map(|op| op.done.take()) {
                    done(Ok(()));
                }
                self.retire(shared)?;
                self.prepare_next(shared)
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
        let len = segment_len(self.next_len(), needed);
        let spare = loop {
            if let Some(i) = self.spares.iter().position(|(_, spare)| *spare >= len) {
                break self.spares.swap_remove(i);
            }
            if self
                .filling
                .as_ref()
                .is_none_or(|filling| filling.len < len)
            {
                self.drop_filling()?;
                self.start_filling(len)?;
            }
            self.fill_up_to(u64::MAX)?;
        };
        let header = Header {
            serial: self.segment.serial + 1,
            len: spare.1,
            batch: self.batch,
            chain: self.chain,
            state,
        };
        self.file = make_segment(&*self.disk, &spare.0, &header)?;
        self.segment = Arc::new(SegmentId {
            name: header.name(),
            serial: header.serial,
        });
        self.len = header.len;
        self.position = SECTOR as u64;
        self.page = header.encode();
        self.retry_fill_at = 0;
        Ok(Segment {
            id: self.segment.clone(),
            len: header.len,
            next_index: 0,
        })
    }

    /// Frees the segments whose entries are all purged. Removes them one at a time, oldest first, so that a power failure never
    /// leaves a gap in the sequence.
    fn retire(&mut self, shared: &Shared) -> io::Result<()> {
        loop {
            let segment = {
                let content = &mut shared.inner.lock().content;
                let purged = next_after(content.state.purged);
                if content.segments.len() < 2 || content.segments[0].next_index > purged {
                    return Ok(());
                }
                content.segments.remove(0)
            };
            assert_ne!(
                segment.id, self.segment,
                "the active segment is being retired"
            );
            point(Point::PurgeBeforeRemove);
            if segment.len >= self.next_len() && self.spares.len() < SPARES_MAX {
                let name = self.spare_name();
                self.disk.rename(&segment.id.name, &name)?;
                self.spares.push((name, segment.len));
            } else {
                self.disk.remove(&segment.id.name)?;
            }
            point(Point::PurgeAfterRemove);
            self.disk.sync_dir()?;
        }
    }

    /// Zero-fills the next segment incrementally while the second half of the current one is written.
    fn prepare_next(&mut self, shared: &Shared) -> io::Result<()> {
        let half = self.len / 2;
        if !self.spares.is_empty() {
            shared.space_low.store(false, Ordering::Relaxed);
            return Ok(());
        }
        if self.position < half.max(self.retry_fill_at) {
            return Ok(());
        }
        let mut step = || {
            if self.filling.is_none() {
                self.start_filling(self.next_len())?;
            }
            let next = self.filling.as_ref().map_or(0, |next| next.len);
            self.fill_up_to(next * (self.position - half) / half)
        };
        match step() {
            Err(error) if out_of_space(&error) => {
                tracing::warn!(%error, "not enough disk space for the next WAL segment");
                shared.space_low.store(true, Ordering::Relaxed);
                self.retry_fill_at = self.position + FILL_BYTES;
                self.drop_filling()
            }
            result => {
                shared.space_low.store(false, Ordering::Relaxed);
                result
            }
        }
    }

    fn start_filling(&mut self, len: u64) -> io::Result<()> {
        let name = self.spare_name();
        self.filling = Some(Preallocation {
            file: self.disk.create(&name)?,
            name,
            filled: 0,
            len,
        });
        Ok(())
    }

    /// Zero-fills one more step towards offset `end`, and turns the file into a spare once it is complete.
    fn fill_up_to(&mut self, end: u64) -> io::Result<()> {
        let Some(mut filling) = self.filling.take() else {
            return Ok(());
        };
        let result = filling.step(end);
        if result.is_ok() && filling.filled == filling.len {
            self.spares.push((filling.name, filling.len));
        } else {
            self.filling = Some(filling);
        }
        result
    }

    fn drop_filling(&mut self) -> io::Result<()> {
        match self.filling.take() {
            Some(filling) => self.disk.remove(&filling.name),
            None => Ok(()),
        }
    }

    fn spare_name(&mut self) -> String {
        self.next_spare += 1;
        spare_name(self.next_spare - 1)
    }
}

impl<F: DiskFile> Preallocation<F> {
    /// Writes and syncs one step of zeros. This blocks appends, so it writes only as much as is needed to reach `end`.
    fn step(&mut self, end: u64) -> io::Result<()> {
        const ZEROS: &[u8] = &[0; 128 << 10];
        let end = end.min(self.len).min(self.filled + FILL_BYTES);
        if self.filled >= end {
            return Ok(());
        }
        while self.filled < end {
            let len = ZEROS.len().min((self.len - self.filled) as usize);
            self.file.write_at(self.filled, &ZEROS[..len])?;
            self.filled += len as u64;
        }
        self.file.sync()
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
fn begin<D: Disk>(disk: &D, segment_bytes: u64, names: &[String]) -> io::Result<()> {
    for name in names.iter().filter(|name| spare_of(name).is_some()) {
        disk.remove(name)?;
    }
    let header = Header {
        serial: 1,
        len: segment_len(segment_bytes.min(FIRST_SEGMENT_BYTES), 0),
        batch: 1,
        chain: 0,
        state: LogState::default(),
    };
    let mut filling = Preallocation {
        name: spare_name(0),
        file: disk.create(&spare_name(0))?,
        filled: 0,
        len: header.len,
    };
    while filling.filled < filling.len {
        filling.step(u64::MAX)?;
    }
    make_segment(disk, &filling.name, &header).map(|_| ())
}

/// Turns a spare into a segment. The file is renamed only after its header is durable.
fn make_segment<D: Disk>(disk: &D, spare: &str, header: &Header) -> io::Result<D::File> {
    let mut file = disk.open(spare)?;
    let mut page = header.encode();
    page.resize(PAGE, 0);
    file.write_at(0, &page)?;
    file.sync()?;
    point(Point::SegmentBeforeRename);
    disk.rename(spare, &header.name())?;
    point(Point::SegmentAfterRename);
    disk.sync_dir()?;
    Ok(file)
}
