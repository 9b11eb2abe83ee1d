//! Spare files, from which the WAL makes its segments: purged segments, or new files of zeros.
//!
//! Preparing one takes syncs, so the writer leaves that to another thread. It waits for that
//! thread only when it rotates.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use batond_base::chaos::{Point, point};
use parking_lot::FairMutex;

use super::frame::PAGE;
use super::recover::Segment;
use super::segment::{Header, spare_name, spare_of};
use crate::{Disk, DiskFile, out_of_space};

/// Bytes that are zero-filled between syncs in the background. A larger sync would delay commits.
pub(super) const FILL_BYTES: u64 = 1 << 20;
/// Number of spares that are kept however short the log is.
const SPARES_MIN: usize = 2;

/// Housekeeping that the writer does not wait for.
pub(super) struct Chore {
    /// Purged segments, oldest first.
    pub(super) purged: Vec<Segment>,
    /// Number of segments that remain. A purge frees about half of the log, which then grows back,
    /// so as many spares are kept.
    pub(super) in_use: usize,
    /// Length of the next segment. Shorter spares are deleted.
    pub(super) len: u64,
    /// Whether to zero-fill a spare if there is none.
    pub(super) fill: bool,
}

/// The spares of one WAL.
pub(super) struct Spares<D: Disk> {
    /// Held for one step of a chore at a time, so that a rotation waits for at most one sync.
    pool: FairMutex<Pool<D>>,
    /// The first error of a chore. No file is changed after it.
    failure: OnceLock<io::Error>,
    closed: AtomicBool,
}

struct Pool<D: Disk> {
    disk: Arc<D>,
    /// Names and lengths of the files that can become a segment.
    ready: Vec<(String, u64)>,
    filling: Option<Preallocation<D::File>>,
    next_number: u64,
}

struct Preallocation<F> {
    file: F,
    name: String,
    filled: u64,
    len: u64,
}

impl<D: Disk> Spares<D> {
    /// Adopts the spares among `names`.
    pub(super) fn open(disk: Arc<D>, names: &[String]) -> io::Result<Self> {
        let (mut ready, mut next_number) = (Vec::new(), 0);
        for name in names {
            if let Some(number) = spare_of(name) {
                ready.push((name.clone(), disk.open(name)?.len()?));
                next_number = next_number.max(number + 1);
            }
        }
        Ok(Self {
            pool: FairMutex::new(Pool {
                disk,
                ready,
                filling: None,
                next_number,
            }),
            failure: OnceLock::new(),
            closed: AtomicBool::new(false),
        })
    }

    /// Fails if a chore has failed.
    pub(super) fn check(&self) -> io::Result<()> {
        match self.failure.get() {
            Some(error) => Err(io::Error::new(error.kind(), error.to_string())),
            None => Ok(()),
        }
    }

    /// Stops zero-filling, which would delay a shutdown.
    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Relaxed);
    }

    /// Performs a chore. [`check`](Self::check) reports its failure.
    pub(super) fn perform(&self, chore: &Chore) {
        for segment in &chore.purged {
            self.step(|pool| pool.recycle(segment));
        }
        let most = chore.in_use.max(SPARES_MIN);
        while self.step(|pool| pool.remove_one(chore.len, most)) == Some(true) {}
        let mut has_more = chore.fill;
        while has_more && !self.closed.load(Ordering::Relaxed) {
            has_more = self.step(|pool| pool.fill_ahead(chore.len)) == Some(true);
        }
    }

    /// Records a failure before it unlocks the pool: a failed sync of the directory must not be
    /// followed by a rotation, whose own sync could then report a false success.
    fn step<T>(&self, step: impl FnOnce(&mut Pool<D>) -> io::Result<T>) -> Option<T> {
        let mut pool = self.pool.lock();
        self.check().ok()?;
        step(&mut pool).map_err(|e| self.failure.set(e)).ok()
    }

    /// Makes a segment of at least `header.len` bytes, and sets that field to its real length. The
    /// file is renamed only after its header is durable.
    pub(super) fn make_segment(&self, header: &mut Header) -> io::Result<D::File> {
        let mut pool = self.pool.lock();
        self.check()?;
        let (spare, len) = loop {
            match pool.find(header.len) {
                Some(i) => break pool.ready.swap_remove(i),
                None => pool.fill(header.len, u64::MAX)?,
            }
        };
        header.len = len;
        let mut file = pool.disk.open(&spare)?;
        let mut page = header.encode();
        page.resize(PAGE, 0);
        file.write_at(0, &page)?;
        file.sync()?;
        point(Point::SegmentBeforeRename);
        pool.disk.rename(&spare, &header.name())?;
        point(Point::SegmentAfterRename);
        pool.disk.sync_dir()?;
        Ok(file)
    }
}

impl<D: Disk> Pool<D> {
    /// Returns the position of a spare of at least `len` bytes.
    fn find(&self, len: u64) -> Option<usize> {
        self.ready.iter().position(|(_, spare)| *spare >= len)
    }

    /// Turns a purged segment into a spare. Each rename is synced before the next, so that a power
    /// failure leaves no gap between the segments.
    fn recycle(&mut self, segment: &Segment) -> io::Result<()> {
        let name = self.next_name();
        point(Point::PurgeBeforeRemove);
        self.disk.rename(&segment.id.name, &name)?;
        point(Point::PurgeAfterRemove);
        self.disk.sync_dir()?;
        self.ready.push((name, segment.len));
        Ok(())
    }

    /// Deletes a spare that is shorter than `len` or beyond the first `most`. Returns false if
    /// there is none.
    fn remove_one(&mut self, len: u64, most: usize) -> io::Result<bool> {
        let short = self.ready.iter().position(|(_, spare)| *spare < len);
        let Some(i) = short.or((self.ready.len() > most).then_some(most)) else {
            return Ok(false);
        };
        self.disk.remove(&self.ready.swap_remove(i).0)?;
        Ok(true)
    }

    /// Zero-fills one step unless a spare is ready. Returns false when there is nothing more to do.
    /// A full disk is not an error yet, because the active segment still has room.
    fn fill_ahead(&mut self, len: u64) -> io::Result<bool> {
        if self.find(len).is_some() {
            return Ok(false);
        }
        match self.fill(len, FILL_BYTES) {
            Err(error) if out_of_space(&error) => {
                tracing::warn!(%error, "not enough disk space for the next WAL segment");
                self.drop_filling().map(|()| false)
            }
            result => result.map(|()| true),
        }
    }

    /// Writes and syncs up to `bytes` more zeros of a new spare of at least `len` bytes.
    fn fill(&mut self, len: u64, bytes: u64) -> io::Result<()> {
        const ZEROS: &[u8] = &[0; 128 << 10];
        if self.filling.as_ref().is_none_or(|next| next.len < len) {
            self.drop_filling()?;
            let name = self.next_name();
            self.filling = Some(Preallocation {
                file: self.disk.create(&name)?,
                name,
                filled: 0,
                len,
            });
        }
        let next = self.filling.as_mut().expect("a file is being filled");
        let end = next.len.min(next.filled.saturating_add(bytes));
        while next.filled < end {
            let zeros = &ZEROS[..ZEROS.len().min((end - next.filled) as usize)];
            next.file.write_at(next.filled, zeros)?;
            next.filled += zeros.len() as u64;
        }
        next.file.sync()?;
        let complete = self.filling.take_if(|next| next.filled == next.len);
        self.ready.extend(complete.map(|it| (it.name, it.len)));
        Ok(())
    }

    fn drop_filling(&mut self) -> io::Result<()> {
        match self.filling.take() {
            Some(filling) => self.disk.remove(&filling.name),
            None => Ok(()),
        }
    }

    fn next_name(&mut self) -> String {
        self.next_number += 1;
        spare_name(self.next_number - 1)
    }
}
