//! Model-based tests: on random histories, every watcher must receive what a plain list of all events predicts.

use std::collections::BTreeMap;
use std::sync::Arc;

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, WatchResponse,
};
use baton_proto::log::{Command, command::Op};
use baton_proto::mvccpb;
use baton_recipes_core::txn;
use baton_state_machine::{
    CompactCursor, Event, EventKind, Loading, RevisionEvents, RowChange, State, Table,
    ValueCacheLimits,
};
use batond_base::state_lock::StateLock;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;
use parking_lot::Mutex;
use prost::Message;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::backlog::{Backlogs, TURN};
use super::ring::RingLimits;
use super::*;
use crate::compactor::ReadPins;

type Rows = Arc<Mutex<BTreeMap<(Table, Bytes), Bytes>>>;

/// A replicated state and its store.
struct Member {
    state: StateLock,
    history: History,
    hub: Arc<WatchHub>,
    pins: Arc<ReadPins>,
    rows: Rows,
    /// Applied, not yet in the store.
    unflushed: Vec<(i64, Vec<RowChange>)>,
    /// Applied, not yet published.
    unpublished: Vec<Arc<RevisionEvents>>,
    removing: CompactCursor,
}

/// Returns a loader for a state with a tiny value cache.
fn loading() -> Loading {
    Loading::keeping(ValueCacheLimits {
        long_bytes: 4,
        short: 0,
    })
}

impl Member {
    fn new(state: State) -> Self {
        let ring = Arc::new(Ring::new(
            1,
            RingLimits {
                bytes: usize::MAX,
                revisions: 12,
            },
        ));
        let rows = Rows::default();
        let read = {
            let rows = Arc::clone(&rows);
            move |key: &[u8]| {
                let key = (Table::Rev, Bytes::copy_from_slice(key));
                Ok(rows.lock().get(&key).cloned())
            }
        };
        let mut history = History::new(Arc::clone(&ring), Box::new(read));
        // A scan has room for about ten events.
        history.backlogs = Backlogs::new(3000);
        Self {
            state: StateLock::new(state),
            hub: WatchHub::new(ring, 1),
            history,
            pins: Arc::default(),
            rows,
            unflushed: Vec::new(),
            unpublished: Vec::new(),
            removing: CompactCursor::new(),
        }
    }

    fn source(&self) -> Source<'_> {
        Source {
            state: &self.state,
            history: &self.history,
            pins: &self.pins,
        }
    }

    fn apply(&mut self, op: Op) -> Vec<Arc<RevisionEvents>> {
        let command = Command {
            op: Some(op),
            ..Command::default()
        };
        let is_compaction = matches!(command.op, Some(Op::Compact(_)));
        let mut state = self.state.write();
        let applied = state.apply_reading(1, &command, &self.history, false);
        drop(state);
        for revision in &applied.events {
            self.history.ring().push(Arc::clone(revision));
        }
        self.unflushed.push((applied.revision, applied.rows));
        self.unpublished.extend(applied.events.iter().cloned());
        if is_compaction {
            self.removing = CompactCursor::new();
        }
        applied.events
    }

    fn flush(&mut self, batches: usize) {
        for (revision, rows) in self.unflushed.drain(..batches) {
            let mut stored = self.rows.lock();
            for row in rows {
                match row.value {
                    Some(value) => stored.insert((row.table, row.key), value),
                    None => stored.remove(&(row.table, row.key)),
                };
            }
            drop(stored);
            self.history.ring().flushed_to(revision);
        }
    }

    fn remove_compacted(&mut self, keys: usize) {
        let floor = self.pins.floor();
        let mut state = self.state.write();
        let rows = state.compact_step(&mut self.removing, keys, floor);
        self.unflushed.push((0, rows));
    }

    /// Installs a snapshot of `leader`.
    fn install(&mut self, leader: &mut Self) {
        leader.flush(leader.unflushed.len());
        let rows = leader.rows.lock().clone();
        let mut all = rows
            .iter()
            .map(|((table, key), value)| (*table, key.clone(), value.clone()));
        let state = loading().load(&mut all).unwrap();
        let revision = state.revision();
        *self.rows.lock() = rows;
        self.unflushed.clear();
        self.unpublished.clear();
        self.removing = CompactCursor::new();
        let mut current = self.state.write();
        *current = state;
        self.history.ring().reset(revision);
        drop(current);
        self.hub.reset(revision);
    }
}

/// A watcher and what it has been sent.
struct Client {
    watcher: Watcher,
    cursor: Cursor,
    mailbox: Arc<Mailbox>,
    with_prev: bool,
    /// All matching events before this revision were received.
    next: i64,
    cancelled: bool,
}

impl Client {
    /// Returns the next revision with events for this watcher, and those events.
    fn expected(&self, model: &BTreeMap<i64, Arc<RevisionEvents>>) -> Option<(i64, Vec<Event>)> {
        model.range(self.next..).find_map(|(revision, events)| {
            let events: Vec<Event> = events
                .events
                .iter()
                .filter(|event| self.watcher.spec().wants(event.kind, &event.kv.key))
                .cloned()
                .collect();
            (!events.is_empty()).then_some((*revision, events))
        })
    }

    fn receive(
        &mut self,
        batch: &Batch,
        model: &BTreeMap<i64, Arc<RevisionEvents>>,
        compact_revision: i64,
    ) -> Result<(), String> {
        let response = WatchResponse::decode(Bytes::from(batch.events.concat())).unwrap();
        let mut received = response.events.into_iter().peekable();
        while received.peek().is_some() {
            let Some((revision, events)) = self.expected(model) else {
                return Err(format!("expected no event, got {:?}", received.next()));
            };
            for event in events {
                let got = received
                    .next()
                    .ok_or("a revision was split across batches")?;
                let kind = match event.kind {
                    EventKind::Put => mvccpb::event::EventType::Put,
                    EventKind::Delete => mvccpb::event::EventType::Delete,
                };
                if (got.r#type(), got.kv.as_ref()) != (kind, Some(&event.kv)) {
                    return Err(format!("expected {event:?}, got {got:?}"));
                }
                let previous = event.previous.as_ref();
                let previous =
                    previous.map(|it| it.pair(|_| None).expect("the leader caches all values"));
                let prev_is_right = match &got.prev_kv {
                    Some(_) => self.with_prev && got.prev_kv == previous,
                    None => !self.with_prev || previous.is_none() || revision <= compact_revision,
                };
                if !prev_is_right {
                    return Err(format!("previous pair of {event:?} is {:?}", got.prev_kv));
                }
            }
            self.next = revision + 1;
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Planted {
    Nothing,
    /// Occasionally drops an announcement.
    LostAnnouncement,
    /// Occasionally delivers a batch twice.
    RepeatedBatch,
}

fn key(rng: &mut StdRng) -> Bytes {
    Bytes::from(format!("k{}", rng.random_range(0..8)))
}

fn random_change(rng: &mut StdRng) -> Op {
    let put = |rng: &mut StdRng| PutRequest {
        key: key(rng),
        value: rng.random::<u32>().to_string().into(),
        ..PutRequest::default()
    };
    match rng.random_range(0..10) {
        0..5 => Op::Put(put(rng)),
        5..8 => Op::DeleteRange(DeleteRangeRequest {
            key: key(rng),
            range_end: if rng.random_bool(0.3) {
                key(rng)
            } else {
                Bytes::new()
            },
            prev_kv: false,
        }),
        _ => {
            let first = put(rng);
            let mut second = put(rng);
            while second.key == first.key {
                second = put(rng);
            }
            let ops = [first, second].map(|put| RequestOp {
                request: Some(Request::RequestPut(put)),
            });
            Op::Txn(TxnRequest {
                success: ops.into(),
                ..TxnRequest::default()
            })
        }
    }
}

fn random_client(rng: &mut StdRng, member: &Member) -> Option<Client> {
    let range_end = match rng.random_range(0..4) {
        0 => Bytes::from_static(&[0]),
        1 => key(rng),
        _ => Bytes::new(),
    };
    let keys = Watched::new(key(rng), range_end)?;
    let (revision, compacted) = {
        let state = member.state.read();
        (state.revision(), state.compact_revision())
    };
    let start_revision = match rng.random_range(0..4) {
        0 => revision + rng.random_range(1..15),
        1 => rng.random_range(compacted.max(1)..=revision),
        _ => 0,
    };
    let spec = WatcherSpec {
        keys,
        start_revision,
        no_put: rng.random_bool(0.1),
        no_delete: rng.random_bool(0.1),
    };
    let with_prev = rng.random_bool(0.5);
    let mailbox = Mailbox::new();
    let watcher = member.hub.register(spec, revision, &mailbox);
    let expected_from = match start_revision {
        0 => revision + 1,
        start => start,
    };
    assert_eq!(watcher.registered().from, expected_from);
    Some(Client {
        cursor: Cursor::new(&watcher, with_prev, compacted),
        watcher,
        mailbox,
        with_prev,
        next: expected_from,
        cancelled: false,
    })
}

async fn poll_client(
    client: &mut Client,
    member: &Member,
    model: &BTreeMap<i64, Arc<RevisionEvents>>,
    planted: Planted,
    rng: &mut StdRng,
) -> Result<bool, String> {
    for due in client.mailbox.take().into_iter().map(|(_, due)| due) {
        if planted == Planted::LostAnnouncement && rng.random_bool(0.02) {
            continue;
        }
        client.cursor.announce(due);
    }
    client.cursor.limit_batches(rng.random_range(1..200));
    match client.cursor.read(&client.watcher, member.source()).await {
        Read::Events(batch) => {
            let compacted = member.state.read().compact_revision();
            client.receive(&batch, model, compacted)?;
            if planted == Planted::RepeatedBatch && rng.random_bool(0.02) {
                client.receive(&batch, model, compacted)?;
            }
            Ok(true)
        }
        Read::CaughtUp => Ok(false),
        Read::Compacted { compact_revision } => {
            client.cancelled = true;
            let compacted = member.state.read().compact_revision();
            if compact_revision > compacted {
                return Err(format!("compacted at {compact_revision}, not {compacted}"));
            }
            // Whether the compacted revisions matched the watcher can no longer be determined.
            if compact_revision <= client.cursor.next() {
                return Err("cancelled although no needed revision was compacted".into());
            }
            Ok(false)
        }
        Read::Lost => Err("values are missing".into()),
    }
}

async fn run(seed: u64, planted: Planted) -> Result<usize, String> {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut leader = Member::new(State::new());
    let mut member = Member::new(loading().finish().unwrap());
    // Operations that the leader has applied and the member has not.
    let mut lag: Vec<Op> = Vec::new();
    let mut model: BTreeMap<i64, Arc<RevisionEvents>> = BTreeMap::new();
    let mut clients: Vec<Client> = Vec::new();
    let mut sent = 0;
    for _ in 0..2_000 {
        match rng.random_range(0..100) {
            0..40 => {
                let op = random_change(rng);
                for events in leader.apply(op.clone()) {
                    model.insert(events.revision, events);
                }
                lag.push(op);
            }
            40..55 => {
                let count = rng.random_range(0..=lag.len());
                for op in lag.drain(..count) {
                    member.apply(op);
                }
            }
            55..65 => {
                let count = rng.random_range(0..=member.unpublished.len());
                let batch: Vec<_> = member.unpublished.drain(..count).collect();
                member.hub.publish(&batch);
            }
            65..72 => {
                let count = rng.random_range(0..=member.unflushed.len());
                member.flush(count);
            }
            72..76 => clients.extend(random_client(rng, &member)),
            76 if !clients.is_empty() => {
                clients.swap_remove(rng.random_range(0..clients.len()));
            }
            77 => {
                let (low, high) = {
                    let state = leader.state.read();
                    (state.compact_revision().max(0) + 1, state.revision())
                };
                if low < high {
                    let op = Op::Compact(CompactionRequest {
                        revision: rng.random_range(low..=high.min(low + 30)),
                        physical: false,
                    });
                    leader.apply(op.clone());
                    lag.push(op);
                }
            }
            78..82 => {
                leader.remove_compacted(3);
                member.remove_compacted(3);
            }
            82 if rng.random_bool(0.2) => {
                member.install(&mut leader);
                lag.clear();
            }
            _ if !clients.is_empty() => {
                let client = rng.random_range(0..clients.len());
                let client = &mut clients[client];
                if !client.cancelled {
                    sent += usize::from(poll_client(client, &member, &model, planted, rng).await?);
                }
            }
            _ => {}
        }
    }
    for op in lag.drain(..) {
        member.apply(op);
    }
    member.hub.publish(&std::mem::take(&mut member.unpublished));
    for client in clients.iter_mut().filter(|client| !client.cancelled) {
        while poll_client(client, &member, &model, planted, rng).await? {}
        if let Some((revision, _)) = client.expected(&model)
            && !client.cancelled
        {
            return Err(format!("revision {revision} was never sent"));
        }
    }
    Ok(sent)
}

#[tokio::test(start_paused = true)]
async fn every_watcher_gets_each_event_once_in_order_or_is_cancelled_by_compaction() {
    let mut sent = 0;
    for seed in 0..40 {
        sent += run(seed, Planted::Nothing)
            .await
            .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
    assert!(sent > 3_000, "only {sent} batches were sent");
}

#[tokio::test(start_paused = true)]
async fn the_model_detects_a_lost_announcement() {
    let mut detected = 0;
    for seed in 0..20 {
        detected += usize::from(run(seed, Planted::LostAnnouncement).await.is_err());
    }
    assert!(detected > 10, "detected in {detected} of 20 runs");
}

#[tokio::test(start_paused = true)]
async fn the_model_detects_a_duplicate_batch() {
    let mut detected = 0;
    for seed in 0..20 {
        detected += usize::from(run(seed, Planted::RepeatedBatch).await.is_err());
    }
    assert!(detected > 10, "detected in {detected} of 20 runs");
}

/// Returns a member whose ring has evicted most of the 100 revisions of one key.
fn member_with_history() -> Member {
    let mut member = Member::new(State::new());
    member.history.backlogs = Backlogs::new(1 << 20);
    for _ in 0..100 {
        member.apply(Op::Put(PutRequest {
            key: "k".into(),
            ..PutRequest::default()
        }));
        member.hub.publish(&std::mem::take(&mut member.unpublished));
        member.flush(1);
    }
    member
}

fn watch_from(member: &Member, start_revision: i64) -> (Watcher, Cursor) {
    let spec = WatcherSpec {
        keys: Watched::new("k".into(), "l".into()).unwrap(),
        start_revision,
        no_put: false,
        no_delete: false,
    };
    let revision = member.state.read().revision();
    let watcher = member.hub.register(spec, revision, &Mailbox::new());
    let cursor = Cursor::new(&watcher, true, -1);
    (watcher, cursor)
}

async fn replay(member: &Member) -> Read {
    let (watcher, mut cursor) = watch_from(member, 1);
    cursor.read(&watcher, member.source()).await
}

/// Returns a member, and replays that have read one event each and fill its budget for backlogs.
async fn member_with_stalled_replays() -> (Member, Vec<Cursor>) {
    let mut member = member_with_history();
    member.history.backlogs = Backlogs::new(3000);
    let mut stalled = Vec::new();
    loop {
        let (watcher, mut cursor) = watch_from(&member, 1);
        cursor.limit_batches(1);
        if cursor
            .try_read(&watcher, member.source(), |_| true)
            .await
            .is_none()
        {
            return (member, stalled);
        }
        stalled.push(cursor);
        assert!(stalled.len() < 10, "no replay had to wait");
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_replays_delay_a_long_replay_by_one_turn() {
    let (member, _stalled) = member_with_stalled_replays().await;
    let read = tokio::time::timeout(2 * TURN, replay(&member)).await;
    assert!(matches!(read, Ok(Read::Events(_))), "{read:?}");
}

#[tokio::test(start_paused = true)]
async fn stalled_replays_do_not_delay_a_short_replay() {
    let (member, _stalled) = member_with_stalled_replays().await;
    let (watcher, mut cursor) = watch_from(&member, member.history.ring().first() - 2);
    let read = cursor.try_read(&watcher, member.source(), |_| true).await;
    assert!(matches!(read, Some(Read::Events(_))), "{read:?}");
}

#[tokio::test(start_paused = true)]
async fn a_revision_is_postponed_once_it_outgrows_its_charge() {
    let mut member = Member::new(State::new());
    let put = |key: &'static str| txn::put(&key.into(), Bytes::new(), 0);
    for _ in 0..20 {
        member.apply(Op::Txn(txn::when(Vec::new(), vec![put("k"), put("k2")])));
        member.hub.publish(&std::mem::take(&mut member.unpublished));
        member.flush(1);
    }
    let (watcher, mut cursor) = watch_from(&member, 1);
    cursor.limit_batches(1);
    let read = cursor.try_read(&watcher, member.source(), |_| false).await;
    assert!(read.is_none(), "{read:?}");
    let read = cursor.read(&watcher, member.source()).await;
    assert!(
        matches!(&read, Read::Events(batch) if (batch.last, batch.events.len()) == (2, 2)),
        "{read:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn other_tasks_run_between_any_two_replays() {
    let member = member_with_history();
    let mut replays = Box::pin(join_all((0..20).map(|_| replay(&member))));
    let mut other_turns = 0;
    while replays.as_mut().now_or_never().is_none() {
        tokio::task::yield_now().await;
        other_turns += 1;
    }
    assert!(other_turns >= 20, "{other_turns}");
}

#[tokio::test(start_paused = true)]
async fn a_compaction_during_a_replay_cancels_the_watcher() {
    let member = member_with_history();
    let mut waiting = Box::pin(replay(&member));
    assert!(waiting.as_mut().now_or_never().is_none());
    let compact = Command {
        op: Some(Op::Compact(CompactionRequest {
            revision: 101,
            physical: false,
        })),
        ..Command::default()
    };
    drop(
        member
            .state
            .write()
            .apply_reading(1, &compact, &member.history, false),
    );
    member.rows.lock().clear();
    let read = waiting.await;
    assert!(
        matches!(
            read,
            Read::Compacted {
                compact_revision: 101
            }
        ),
        "{read:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watchers_that_register_while_revisions_are_published_miss_none() {
    const REVISIONS: i64 = 3_000;
    let mut member = Member::new(State::new());
    let watched = Watched::new(Bytes::new(), Bytes::from_static(&[0])).unwrap();
    let hub = Arc::clone(&member.hub);
    let watchers: Vec<_> = (0..8)
        .map(|_| {
            let (hub, watched) = (Arc::clone(&hub), watched.clone());
            tokio::spawn(async move {
                let mut registered = 0;
                loop {
                    let mailbox = Mailbox::new();
                    let spec = WatcherSpec {
                        keys: watched.clone(),
                        start_revision: 0,
                        no_put: false,
                        no_delete: false,
                    };
                    let watcher = hub.register(spec, 0, &mailbox);
                    registered += 1;
                    let from = watcher.registered().from;
                    if from > REVISIONS {
                        return registered;
                    }
                    mailbox.announced().await;
                    let [(_, due)] = mailbox.take()[..] else {
                        panic!("expected exactly one announcement");
                    };
                    assert_eq!(due.first, from, "every revision matches");
                    tokio::task::yield_now().await;
                }
            })
        })
        .collect();
    for n in 0..REVISIONS {
        member.apply(Op::Put(PutRequest {
            key: "k".into(),
            value: n.to_string().into(),
            ..PutRequest::default()
        }));
        member.hub.publish(&std::mem::take(&mut member.unpublished));
        tokio::task::yield_now().await;
    }
    for watcher in watchers {
        assert!(watcher.await.unwrap() > 0);
    }
}
