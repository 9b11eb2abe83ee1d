//! Tests of the log store and the state machine, among them openraft's own suite.
//!
//! The suite takes shortcuts that a running Raft never takes, and that Baton's storage rejects. It
//! skips indexes, purges entries that were never applied, and applies entries that are not in the
//! log. [`SuiteLog`] and [`SuiteMachine`] add the missing steps, and delegate everything else.

use std::io;
use std::sync::Arc;

use baton_proto::etcdserverpb::PutRequest;
use baton_proto::log::{self, command::Op};
use baton_state_machine::{State, ValueCacheLimits};
use batond_base::state_lock::StateLock;
use batond_storage::apply::apply_loop::{ApplyLoop, ApplyTimes};
use batond_storage::apply::lessor::LeaseView;
use batond_storage::apply::pending_proposals::PendingProposals;
use batond_storage::flusher::{Flusher, Hooks};
use batond_storage::wal::{Driver, Log, LogOptions};
use batond_storage::watch::ring::RingLimits;
use batond_storage::watch::{History, Ring, WatchHub};
use batond_storage::{MemStore, SimDisk};
use futures_util::{Stream, TryStreamExt, stream};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{EntryPayload, StorageError};
use prost::Message;
use tokio::sync::watch;

use super::log_limit::Spans;
use super::log_store::LogStore;
use super::seeded;
use super::snapshot::{Snapshot, SnapshotData};
use super::state_machine::{SnapshotBuilder, StateMachine};
use super::types::{
    EncodedCommand, Entry, LogId, SnapshotMeta, StoredMembership, Term, TypeConfig, Vote,
};

impl From<u64> for Term {
    fn from(term: u64) -> Self {
        Self(term)
    }
}

fn log_store() -> LogStore {
    let driver = Driver::Task {
        sync: Box::new(|| Box::pin(std::future::ready(()))),
    };
    LogStore::new(Log::open(SimDisk::new(1), LogOptions::default(), driver).unwrap())
}

fn apply_loop() -> ApplyLoop {
    let state = State::new();
    let revision = state.revision();
    let store = Arc::new(MemStore::new());
    let hooks = Hooks {
        written: Box::new(|_| {}),
        failed: Box::new(|error| panic!("{error}")),
    };
    let (flusher, work) = Flusher::new(store.clone(), hooks);
    tokio::spawn(work.run());
    let ring = Arc::new(Ring::new(revision, RingLimits::default()));
    ApplyLoop {
        member_id: 1,
        lease_view: Arc::new(LeaseView::new(&state)),
        state: Arc::new(StateLock::new(state)),
        history: Arc::new(History::new(Arc::clone(&ring), Box::new(|_| Ok(None)))),
        hub: WatchHub::new(ring, revision),
        wakes: Arc::default(),
        activity: Arc::default(),
        effects: Box::new(|_| {}),
        waiters: Arc::new(PendingProposals::new(0)),
        removal: Arc::default(),
        flusher,
        store,
        hashes: Arc::default(),
        digests: Arc::default(),
        salvage_dir: None,
        diverged: watch::Sender::new(false),
        applied: watch::Sender::new(None),
        membership: Arc::default(),
        times: ApplyTimes::new(),
        values: ValueCacheLimits::default(),
        thread: None,
    }
}

/// Appends entries, after blank ones for the indexes that they skip. Returns all of them.
async fn append_without_gaps(
    store: &mut LogStore,
    entries: Vec<Entry>,
    callback: IOFlushed<TypeConfig>,
) -> io::Result<Vec<Entry>> {
    let last = store.get_log_state().await?.last_log_id;
    let first = entries[0].log_id;
    let blank = |index| Entry {
        log_id: LogId::new(first.leader_id, index),
        payload: EntryPayload::Blank,
    };
    let skipped = last.map_or(0, |id| id.index + 1)..first.index;
    let entries = Vec::from_iter(skipped.map(blank).chain(entries));
    store.append(entries.clone(), callback).await?;
    Ok(entries)
}

struct SuiteLog(LogStore);

impl RaftLogStorage<TypeConfig> for SuiteLog {
    type LogReader = LogStore;

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        append_without_gaps(&mut self.0, Vec::from_iter(entries), callback).await?;
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.0.stored.advance(Some(upto));
        self.0.purge(upto).await
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.0.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.0.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.0.save_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.0.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.0.read_committed().await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.0.truncate_after(last).await
    }
}

/// A state machine with a log of its own, which receives each entry just before it is applied.
struct SuiteMachine(StateMachine);

impl SuiteMachine {
    fn new() -> Self {
        Self(StateMachine {
            apply_loop: Arc::new(apply_loop()),
            log: log_store(),
            sending: Arc::default(),
            postponed_since: None,
            spans: Spans::new(None).0,
            snapshots: watch::Sender::default(),
            fatal: Arc::new(drop),
        })
    }

    async fn append_and_apply(&mut self, entries: Vec<Entry>) -> io::Result<()> {
        let entries = append_without_gaps(&mut self.0.log, entries, IOFlushed::noop()).await?;
        let entries = Vec::from_iter(entries.into_iter().map(|entry| Ok((entry, None))));
        self.0.apply(stream::iter(entries)).await
    }
}

impl RaftStateMachine<TypeConfig> for SuiteMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let entries = entries.map_ok(|(entry, _)| entry).try_collect().await?;
        self.append_and_apply(entries).await
    }

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.0.applied_state().await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        self.0.try_create_snapshot_builder(force).await
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.0.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        self.0.install_snapshot(meta, snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.0.get_current_snapshot().await
    }
}

struct Builder;

impl StoreBuilder<TypeConfig, SuiteLog, SuiteMachine> for Builder {
    async fn build(&self) -> Result<((), SuiteLog, SuiteMachine), StorageError<TypeConfig>> {
        Ok(((), SuiteLog(log_store()), SuiteMachine::new()))
    }
}

#[tokio::test(start_paused = true)]
async fn the_storage_passes_the_suite_of_openraft() {
    seeded(1, Box::pin(Suite::test_all(Builder))).await.unwrap();
}

#[tokio::test]
async fn a_backlog_of_large_entries_is_applied_before_all_of_it_is_decoded() {
    let put = log::Command {
        op: Some(Op::Put(PutRequest {
            key: "k".into(),
            value: vec![0; 1_000_000].into(),
            ..PutRequest::default()
        })),
        ..log::Command::default()
    };
    // Decoding the last command fails, so only the batches before its own are applied.
    let mut commands = vec![put.encode_to_vec(); 10];
    commands.push(vec![0xff]);
    let entries = (0..).zip(commands).map(|(index, command)| Entry {
        log_id: LogId::new_term_index(Term(1), index),
        payload: EntryPayload::Normal(EncodedCommand(command.into())),
    });
    let mut machine = SuiteMachine::new();
    let applied = machine.append_and_apply(entries.collect()).await;
    assert_eq!(applied.unwrap_err().kind(), io::ErrorKind::InvalidData);
    let (last, _) = machine.applied_state().await.unwrap();
    assert_eq!(last.map(|id| id.index), Some(7), "two batches of four");
}
