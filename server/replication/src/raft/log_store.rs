//! openraft's `RaftLogStorage`, implemented on the WAL.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use batond_base::chaos::{Point, reach};
use batond_storage::wal::{self as wal, Log};
use futures_util::{Stream, TryStreamExt, stream};
use openraft::EntryPayload;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use tokio::sync::oneshot;

use super::types::{
    Entry, LogId, TypeConfig, Vote, entry_from_wal, entry_to_wal, log_id_from_wal, log_id_to_wal,
    vote_from_wal, vote_to_wal,
};

/// Maximum size of one read and of one replication message: large enough to fill a link, small enough to interleave.
const CHUNK_BYTES: usize = 1 << 20;

/// How far the state store is known to be durable, which bounds purges. Clones share the value.
#[derive(Clone, Default)]
pub(super) struct Stored(Arc<AtomicU64>);

impl Stored {
    /// Records that the state store has synced the entries up to `last`.
    pub(super) fn advance(&self, last: Option<LogId>) {
        let end = last.map_or(0, |id| id.index + 1);
        self.0.fetch_max(end, Ordering::Relaxed);
    }

    /// Returns the index of the first entry that may not be durable in the state store.
    fn end(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// openraft's log reader and writer. One handle serves as both, because [`Log`] orders its operations.
#[derive(Clone)]
pub struct LogStore {
    log: Log,
    hides_committed: bool,
    pub(super) stored: Stored,
}

impl LogStore {
    pub fn new(log: Log) -> Self {
        Self {
            log,
            hides_committed: false,
            stored: Stored::default(),
        }
    }

    /// Reports no commit index at the start, as if its lazily written record had been lost.
    pub fn hide_committed(&mut self) {
        self.hides_committed = true;
    }

    /// Returns the entries in `from..to`, limited to `bytes_max` but at least one.
    pub(super) fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        self.log
            .entries(from, to, bytes_max)?
            .into_iter()
            .map(|e| entry_from_wal(e).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e)))
            .collect()
    }

    /// Waits until all previous WAL operations are durable.
    pub async fn flushed(&self) -> io::Result<()> {
        Self::durable(|done| self.log.append(Vec::new(), done)).await
    }

    /// Starts an operation on the WAL thread and waits until it is durable.
    async fn durable(start: impl FnOnce(Box<dyn FnOnce(io::Result<()>) + Send>)) -> io::Result<()> {
        let (tx, rx) = oneshot::channel();
        start(Box::new(move |result| {
            let _ = tx.send(result);
        }));
        rx.await
            .unwrap_or_else(|_| Err(io::Error::other("the WAL is closed")))
    }
}

fn without_command(mut entry: Entry) -> Entry {
    if matches!(entry.payload, EntryPayload::Normal(_)) {
        entry.payload = EntryPayload::Blank;
    }
    entry
}

fn indexes(range: &impl RangeBounds<u64>) -> Range<u64> {
    let from = match range.start_bound() {
        Bound::Included(i) => *i,
        Bound::Excluded(i) => i + 1,
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(i) => i + 1,
        Bound::Excluded(i) => *i,
        Bound::Unbounded => u64::MAX,
    };
    from..to
}

/// Only `limited_get_log_entries` returns commands. openraft collects the results of the other
/// reads in memory without a limit in bytes, so they return blank entries in place of commands.
///
/// That departs from the trait's contract. It is safe because openraft replicates only through
/// `limited_get_log_entries`, and otherwise needs only IDs and memberships, while the state machine
/// reads the commands itself. Check that at each update of openraft.
impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let Range { start, end } = indexes(&range);
        let first = self.log.state().purged.map_or(0, |id| id.index + 1);
        let entries = self.entries_stream(start.max(first)..end).await;
        entries.try_collect().await
    }

    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + Send {
        let (log, range) = (&*self, indexes(&range));
        let pieces = stream::try_unfold(range.start, move |start| async move {
            if start >= range.end {
                return Ok(None);
            }
            if start > range.start {
                tokio::task::yield_now().await;
            }
            let piece = log.read(start, range.end, CHUNK_BYTES)?;
            let next = piece.last().map(|entry| entry.log_id.index + 1);
            let piece = stream::iter(piece.into_iter().map(without_command).map(Ok));
            io::Result::Ok(next.map(|next| (piece, next)))
        });
        pieces.try_flatten()
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.log.state().vote.map(vote_from_wal))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end, CHUNK_BYTES)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.log.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(log_id_from_wal),
            last_log_id: state.last.or(state.purged).map(log_id_from_wal),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        reach(Point::VoteBeforeSave).await;
        let (vote, saved) = (vote_to_wal(vote), self.log.state().vote);
        let voted = |vote: wal::Vote| (vote.term, vote.member_id);
        if let Some(saved) = saved {
            assert!(
                vote.term >= saved.term,
                "the term must not decrease: {vote:?} follows {saved:?}"
            );
            // A committed vote names the elected leader, which need not be this member's choice.
            assert!(
                vote.term > saved.term || vote.committed || vote.member_id == saved.member_id,
                "a member must vote once per term: {vote:?} follows {saved:?}"
            );
        }
        if vote.committed && saved.map(voted) == Some(voted(vote)) {
            // Only the committed flag changed. It needs no sync, because the member learns it again after a crash.
            self.log.save_vote(vote, Box::new(|_| {}));
            return Ok(());
        }
        Self::durable(|done| self.log.save_vote(vote, done)).await?;
        reach(Point::VoteAfterSave).await;
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(committed) = committed {
            self.log.save_committed(log_id_to_wal(&committed));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let committed = self.log.state().committed.filter(|_| !self.hides_committed);
        Ok(committed.map(log_id_from_wal))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries = entries.into_iter().map(entry_to_wal).collect();
        let done: wal::Done = Box::new(|result| callback.io_completed(result));
        self.log.append(entries, done);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        reach(Point::TruncateBefore).await;
        let last = last.as_ref().map(log_id_to_wal);
        let state = self.log.state();
        if last.map(|id| id.index) > state.last.map(|id| id.index) {
            return Ok(());
        }
        let committed = state.committed;
        if last < committed {
            let text = format!(
                "cannot truncate the Raft log after {last:?}: entries up to {committed:?} are committed"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        // The commit index is written lazily, so after a restart it can be behind the state store.
        let stored = self.stored.end();
        if last.map_or(0, |id| id.index + 1) < stored {
            let text = format!(
                "cannot truncate the Raft log after {last:?}: entries below {stored} are applied"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        Self::durable(|done| self.log.truncate_after(last, done)).await
    }

    /// Does not wait for the disk, which would stall Raft. Purged entries may reappear after a crash.
    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let stored = self.stored.end();
        assert!(
            upto.index < stored,
            "a purge must not pass the state store's {stored} durable entries, but ends at {upto}"
        );
        let (tx, mut refused) = oneshot::channel();
        let done = move |result| {
            let _ = tx.send(result);
        };
        self.log.purge(log_id_to_wal(&upto), Box::new(done));
        refused.try_recv().unwrap_or(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::log;
    use batond_storage::SimDisk;
    use batond_storage::wal::{Driver, LogOptions};

    use super::super::types::{EncodedCommand, Term, log_id};
    use super::*;

    fn empty_store() -> LogStore {
        let driver = Driver::Task {
            sync: Box::new(|| Box::pin(std::future::ready(()))),
        };
        LogStore::new(Log::open(SimDisk::new(1), LogOptions::default(), driver).unwrap())
    }

    #[tokio::test]
    #[should_panic(expected = "a member must vote once per term")]
    async fn a_second_vote_in_a_term_is_detected() {
        let mut store = empty_store();
        store.save_vote(&Vote::new(Term(2), 1)).await.unwrap();
        store.save_vote(&Vote::new(Term(2), 3)).await.unwrap();
    }

    #[tokio::test]
    #[should_panic(expected = "the state store's 5 durable entries")]
    async fn a_purge_ahead_of_the_state_store_is_detected() {
        let mut store = empty_store();
        let [stored, next] = [4, 5].map(|index| log_id(log::LogId { term: 1, index }));
        store.stored.advance(Some(stored));
        store.purge(next).await.unwrap();
    }

    async fn store_of_large_entries() -> LogStore {
        let store = empty_store();
        let entries = (0..5).map(|index| Entry {
            log_id: log_id(log::LogId { term: 1, index }),
            payload: EntryPayload::Normal(EncodedCommand(vec![0; CHUNK_BYTES].into())),
        });
        let entries = entries.map(entry_to_wal).collect();
        LogStore::durable(|done| store.log.append(entries, done))
            .await
            .unwrap();
        store
    }

    #[tokio::test]
    async fn the_entries_that_a_start_reads_are_complete_but_hold_no_commands() {
        let mut store = store_of_large_entries().await;
        let read = store.try_get_log_entries(1..4).await.unwrap();
        let read = Vec::from_iter(read.into_iter().map(|it| (it.log_id.index, it.payload)));
        assert_eq!(read, [1, 2, 3].map(|index| (index, EntryPayload::Blank)));
    }

    #[tokio::test]
    async fn the_entries_to_apply_are_complete_but_hold_no_commands() {
        let mut store = store_of_large_entries().await;
        let read = store.entries_stream(1..4).await;
        let read = read.map_ok(|entry| (entry.log_id.index, entry.payload));
        let read: Vec<_> = read.try_collect().await.unwrap();
        assert_eq!(read, [1, 2, 3].map(|index| (index, EntryPayload::Blank)));
    }
}
