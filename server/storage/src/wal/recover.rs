//! WAL recovery: replays every segment, and fails if acknowledged data may be missing.

use std::collections::VecDeque;
use std::sync::Arc;

use super::OpenError;
use super::entry::{LogEntry, LogId, LogState, next_after};
use super::frame::{Found, SECTOR, read_batch};
use super::record::Record;
use super::segment::{self, Header};
use crate::Disk;

/// The on-disk location of a batch that contains entries.
#[derive(Clone, Debug)]
pub(super) struct BatchLocation {
    /// Index of the batch's first live entry.
    pub(super) first: u64,
    pub(super) batch: u64,
    pub(super) offset: u64,
    pub(super) len: usize,
    pub(super) segment: Arc<SegmentId>,
}

/// Identifies a segment to readers.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SegmentId {
    pub(super) name: String,
    pub(super) serial: u32,
}

/// A segment in use.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) id: Arc<SegmentId>,
    pub(super) len: u64,
    /// One past the index of the segment's last entry that has not been truncated.
    pub(super) next_index: u64,
}

/// The durable log: its state and the locations of its entries.
#[derive(Debug, Default)]
pub(super) struct DurableLog {
    pub(super) state: LogState,
    /// Index of the first remaining entry, or of the next entry if the log is empty.
    pub(super) first: u64,
    pub(super) locations: VecDeque<BatchLocation>,
    /// Oldest first; the last one is written to.
    pub(super) segments: Vec<Segment>,
}

impl DurableLog {
    /// Creates a log that starts from `state`, with no entries on disk.
    fn from_state(state: LogState) -> Self {
        Self {
            state,
            first: next_after(state.last),
            ..Self::default()
        }
    }

    /// Replays the records of the batch at `location` in the newest segment. Fails if an entry's index is not the next one.
    pub(super) fn replay<'a>(
        &mut self,
        records: impl Iterator<Item = &'a Record>,
        location: BatchLocation,
    ) -> Result<(), String> {
        let mut first = None::<u64>;
        for record in records {
            match record {
                Record::Entry(LogEntry { id, .. }) => {
                    let next = next_after(self.state.last);
                    if id.index != next {
                        return Err(format!("found entry {}, expected entry {next}", id.index));
                    }
                    self.state.last = Some(*id);
                    first = Some(first.unwrap_or(id.index));
                }
                Record::Vote(vote) => self.state.vote = Some(*vote),
                Record::Commit(id) => self.state.committed = self.state.committed.max(Some(*id)),
                Record::Truncate(last) => {
                    self.truncate(*last);
                    first = first.filter(|first| *first < next_after(*last));
                }
                Record::Purge(upto) => {
                    if self.state.last < Some(*upto) {
                        first = None;
                        self.truncate(Some(*upto));
                    }
                    self.purge(*upto);
                }
            }
        }
        if let Some(first) = first {
            if let Some(segment) = self.segments.last_mut() {
                segment.next_index = next_after(self.state.last);
            }
            self.locations
                .push_back(BatchLocation { first, ..location });
        }
        Ok(())
    }

    fn truncate(&mut self, last: Option<LogId>) {
        let next = next_after(last);
        self.state.last = last;
        self.first = self.first.min(next);
        while self
            .locations
            .back()
            .is_some_and(|location| location.first >= next)
        {
            self.locations.pop_back();
        }
        for segment in &mut self.segments {
            segment.next_index = segment.next_index.min(next);
        }
    }

    fn purge(&mut self, upto: LogId) {
        self.state.purged = self.state.purged.max(Some(upto));
        self.first = self.first.max(upto.index + 1);
        while self
            .locations
            .get(1)
            .is_some_and(|next| next.first <= upto.index + 1)
        {
            self.locations.pop_front();
        }
    }
}

/// In-memory cache of the newest entries.
#[derive(Debug, Default)]
pub(super) struct Tail {
    pub(super) entries: VecDeque<LogEntry>,
    bytes: usize,
}

impl Tail {
    pub(super) fn apply(&mut self, record: Record) {
        match record {
            Record::Entry(entry) => self.push(entry),
            Record::Truncate(last) => self.truncate(last),
            Record::Purge(upto) => self.purge(upto),
            Record::Vote(_) | Record::Commit(_) => {}
        }
    }

    fn push(&mut self, entry: LogEntry) {
        self.bytes += memory_size(&entry);
        self.entries.push_back(entry);
    }

    fn truncate(&mut self, last: Option<LogId>) {
        while self
            .entries
            .back()
            .is_some_and(|entry| entry.id.index >= next_after(last))
        {
            self.bytes -= self.entries.pop_back().as_ref().map_or(0, memory_size);
        }
    }

    /// Drops the entries up to `upto`, or all entries if the last one precedes `upto`.
    fn purge(&mut self, upto: LogId) {
        if self.entries.back().is_some_and(|entry| entry.id < upto) {
            self.truncate(None);
        }
        self.shrink(upto.index + 1, 0);
    }

    /// Evicts the oldest entries below `index` until the cache holds at most `bytes`.
    pub(super) fn shrink(&mut self, index: u64, bytes: usize) {
        while self.bytes > bytes
            && self
                .entries
                .front()
                .is_some_and(|entry| entry.id.index < index)
        {
            self.bytes -= self.entries.pop_front().as_ref().map_or(0, memory_size);
        }
    }
}

/// The data recovered so far. It is useful to an operator even if the rest of the WAL is corrupt.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) content: DurableLog,
    pub(super) tail: Tail,
}

/// The position at which writing resumes after recovery.
pub(super) struct Active {
    /// Header of the active segment.
    pub(super) header: Header,
    /// Offset of the next batch.
    pub(super) position: u64,
    /// End offset of the remains of a torn write, or `position` if there are none.
    pub(super) torn_end: u64,
    /// Number of the next batch.
    pub(super) batch: u64,
    pub(super) chain: u32,
}

/// Replays the segments in `names`, which is sorted by serial number. Caches up to `tail_bytes` of the newest entries.
pub(super) fn recover<D: Disk>(
    disk: &D,
    names: &[(u32, String)],
    progress: &mut Progress,
    tail_bytes: usize,
) -> Result<Active, OpenError> {
    let Progress { content, tail } = progress;
    let mut previous = None::<(u32, String, u64, u64, u32)>;
    let mut active = None;
    for (i, (serial, name)) in names.iter().enumerate() {
        let (header, file) = segment::load(disk, name, *serial)?;
        if header.name() != *name {
            let what = format!(
                "the segment file was renamed: its header has the name {}",
                header.name()
            );
            return Err(OpenError::damaged(name, 0, &what));
        }
        if i == 0 {
            *content = DurableLog::from_state(header.state);
        }
        if let Some((before, before_name, position, batch, chain)) = &previous {
            if before + 1 != *serial {
                let what = format!("the preceding segment {} is missing", serial - 1);
                return Err(OpenError::damaged(name, 0, &what));
            }
            if (*batch, *chain) != (header.batch, header.chain) {
                let what = format!(
                    "the segment ends before batch {batch}, but the next one begins with {}",
                    header.batch
                );
                return Err(OpenError::damaged(before_name, *position, &what));
            }
            if content.state != header.state {
                return Err(OpenError::damaged(
                    name,
                    0,
                    "the segment's initial state does not match the final state of the preceding segment",
                ));
            }
        }
        let id = Arc::new(SegmentId {
            name: name.clone(),
            serial: *serial,
        });
        content.segments.push(Segment {
            id: id.clone(),
            len: header.len,
            next_index: 0,
        });
        let (mut position, mut batch, mut chain) = (SECTOR, header.batch, header.chain);
        let torn_end = loop {
            match read_batch(&file, position, *serial, batch, chain) {
                Found::Damage { offset, what } => {
                    return Err(OpenError::damaged(name, offset as u64, &what));
                }
                Found::End { torn_end } => break torn_end,
                Found::Batch {
                    records,
                    len,
                    chain: with,
                } => {
                    let damaged = |what: &str| OpenError::damaged(name, position as u64, what);
                    let records = Record::decode_all(&records)
                        .ok_or_else(|| damaged("a record cannot be decoded"))?;
                    let location = BatchLocation {
                        first: 0,
                        batch,
                        offset: position as u64,
                        len,
                        segment: id.clone(),
                    };
                    content
                        .replay(records.iter(), location)
                        .map_err(|what| damaged(&what))?;
                    for record in records {
                        tail.apply(record);
                    }
                    tail.shrink(u64::MAX, tail_bytes);
                    position += len;
                    batch += 1;
                    chain = with;
                }
            }
        };
        previous = Some((*serial, name.clone(), position as u64, batch, chain));
        if i + 1 == names.len() {
            active = Some(Active {
                header,
                position: position as u64,
                torn_end: torn_end as u64,
                batch,
                chain,
            });
        }
    }
    let purged = next_after(content.state.purged);
    if content.first > purged {
        let name = names.first().map_or("", |(_, name)| name);
        let what = format!(
            "the WAL begins with entry {}, but only entries before {purged} were purged: a segment is missing",
            content.first
        );
        return Err(OpenError::damaged(name, 0, &what));
    }
    active.ok_or(OpenError::Missing)
}

/// Returns the approximate memory usage of an entry, in bytes.
fn memory_size(entry: &LogEntry) -> usize {
    entry.payload.len() + 64
}
