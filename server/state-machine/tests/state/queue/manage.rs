//! Queue management on a real state, with workers and producers that act between its reads and writes.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use baton_proto::etcdserverpb::{TxnRequest, TxnResponse};
use baton_proto::log::queue_finish::Action as Ending;
use baton_proto::log::{QueueFinish, QueuePush, QueueStep};
use baton_proto::v1::{self as pb, JobState};
use baton_recipes_core::job_queue::manage::{
    self, Action, Bulk, ById, Expiry, ManageError, Names, Reader,
};
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_recipes_core::job_queue::{Dir, Keys, Policy, revive_by_id};
use baton_state_machine::{KeyRange, Response, State};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{NOW, end, job, keys, push, step, texts, world};
use crate::world::{World, put};

const STATES: [JobState; 5] = [
    JobState::Available,
    JobState::Claimed,
    JobState::Delayed,
    JobState::Blocked,
    JobState::Dead,
];

struct Store(Mutex<Shared>);

struct Shared {
    world: World,
    /// If set, producers and workers take random steps before each read and write.
    rivals: Option<StdRng>,
    held: Vec<pb::Job>,
    /// The jobs that were pushed and not acknowledged.
    live: BTreeSet<String>,
    /// Whether the store is a member's state, and not a remote server.
    has_index: bool,
    keys_read: usize,
    /// The keys that reads have scanned, and the size of those that they have selected before applying their limits.
    work: (usize, usize),
}

impl Shared {
    fn push(&mut self, jobs: Vec<QueuePush>) -> Vec<String> {
        let kinds = Vec::from_iter(
            jobs.iter()
                .map(|job| (job.priority as u16, super::tags(job))),
        );
        let result = self.world.step(push(jobs)).result;
        let pushed = baton_recipes_core::job_queue::step::pushed(kinds.into_iter(), &result);
        let ids: Vec<String> = pushed.into_iter().map(|job| job.id).collect();
        self.live.extend(ids.clone());
        ids
    }

    fn finish(&mut self, finish: QueueFinish) {
        let (id, is_ack) = (finish.id.clone(), finish.action() == Ending::Acknowledge);
        let finish = vec![finish];
        let result = self.world.step(QueueStep { finish, ..step() }).result;
        if is_ack && !result.finished[0].is_lost {
            self.live.remove(&id);
        }
    }

    fn act(&mut self, rng: &mut StdRng) {
        match rng.random_range(0..10) {
            0..3 => {
                let jobs = (0..rng.random_range(1..4))
                    .map(|_| random_job(rng))
                    .collect();
                self.push(jobs);
            }
            3..6 => self.held.extend(self.world.take(1)),
            _ if self.held.is_empty() => {}
            _ => {
                let job = self.held.swap_remove(rng.random_range(0..self.held.len()));
                let endings = [
                    Ending::Acknowledge,
                    Ending::Fail,
                    Ending::Fail,
                    Ending::Return,
                ];
                self.finish(QueueFinish {
                    attempts: rng.random_range(0..3),
                    retry_ms: Some(rng.random_range(0..2)),
                    ..end(&job, *endings.choose(rng).unwrap())
                });
            }
        }
    }

    fn interfere(&mut self) {
        if let Some(mut rng) = self.rivals.take() {
            while rng.random_bool(0.5) {
                self.act(&mut rng);
            }
            self.rivals = Some(rng);
        }
    }
}

fn random_job(rng: &mut StdRng) -> QueuePush {
    let mut job = job("x");
    job.priority = rng.random_range(0..3);
    match rng.random_range(0..4) {
        0 => job.due = NOW + rng.random_range(1..100),
        1 | 2 => job.group = format!("g{}", rng.random_range(0..3)),
        _ => {}
    }
    if rng.random_bool(0.3) {
        job.key = format!("k{}", rng.random_range(0..8));
    }
    job
}

impl Reader for Store {
    type Error = ManageError;

    async fn read(&self, txn: TxnRequest) -> Result<(TxnResponse, i64), ManageError> {
        let mut shared = self.0.lock().unwrap();
        shared.interfere();
        let Shared { world, work, .. } = &mut *shared;
        let mut scan = world.state.begin_txn(&txn, &world.rows).unwrap();
        while !scan.step(&world.state, 1) {
            work.0 += 1;
        }
        work.1 += scan.bytes();
        let response = scan.finish(&world.rows);
        let pairs = |at| baton_recipes_core::txn::response::pairs(&response, at).len();
        shared.keys_read += (0..response.responses.len()).map(pairs).sum::<usize>();
        Ok((response, shared.world.state.revision()))
    }

    async fn indexed_keys(
        &self,
        keys: &Keys,
        ids: &[String],
    ) -> Result<Option<Vec<Bytes>>, Self::Error> {
        let (shared, mut found) = (self.shared(), Vec::new());
        for id in ids {
            found.extend(shared.world.state.job_keys(keys, Dir::Later, id));
            found.extend(shared.world.state.job_keys(keys, Dir::Group, id));
        }
        Ok(shared.has_index.then_some(found))
    }

    fn is_set_pending(&self, keys: &Keys, set: u64) -> bool {
        self.shared().world.state.is_set_pending(keys, set)
    }

    fn batch_outcome(&self, keys: &Keys, set: u64) -> Option<pb::BatchOutcome> {
        let World { state, rows, .. } = &self.shared().world;
        Some(state.batch_outcome(keys, set, rows))
    }

    fn error(error: ManageError) -> ManageError {
        error
    }
}

/// Returns the result of a future that never suspends.
fn now<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("the store responds at once"),
    }
}

impl Store {
    fn new() -> Self {
        Self(Mutex::new(Shared {
            world: world(),
            rivals: None,
            held: Vec::new(),
            live: BTreeSet::new(),
            has_index: false,
            keys_read: 0,
            work: (0, 0),
        }))
    }

    /// Returns a queue with jobs in all states.
    fn random(rng: &mut StdRng) -> Self {
        let store = Self::new();
        for _ in 0..rng.random_range(20..120) {
            store.shared().act(rng);
        }
        store
    }

    fn shared(&self) -> std::sync::MutexGuard<'_, Shared> {
        self.0.lock().unwrap()
    }

    /// Pushes and dead-letters a job at each of these times.
    fn with_dead(times: impl IntoIterator<Item = u64>, new: impl Fn(u64) -> QueuePush) -> Self {
        let store = Self::new();
        for now in times {
            let world = &mut store.shared().world;
            world.step(push([new(now)]));
            let finish = vec![QueueFinish {
                attempts: 1,
                ..end(&world.take(1)[0], Ending::Fail)
            }];
            world.step(QueueStep {
                finish,
                now,
                ..step()
            });
        }
        store
    }

    fn write(&self, txn: TxnRequest) -> TxnResponse {
        let mut shared = self.shared();
        shared.interfere();
        match shared.world.apply(txn).outcome {
            Ok(Response::Txn(response)) => response,
            other => panic!("{other:?}"),
        }
    }

    fn change(&self, action: Action, ids: Vec<String>) -> Vec<String> {
        let mut change = ById::new(keys(), action, ids).unwrap();
        while let Some(batch) = now(change.next(self)).unwrap() {
            if self.write(batch.txn).succeeded {
                change.record(&batch.jobs);
            }
        }
        change.changed().map(str::to_owned).collect()
    }

    fn revision(&self) -> i64 {
        self.shared().world.state.revision()
    }

    fn run(&self, mut bulk: Bulk) -> u64 {
        let mut count = 0;
        while let Some(txn) = now(bulk.next(self)).unwrap() {
            count += bulk.record(&self.write(txn));
        }
        count
    }

    fn expire(&self, time: u64) {
        let mut expiry = Expiry::new(keys(), Dir::Dead, BATCH_MAX);
        while let Some(txn) = now(expiry.next(self, time)).unwrap() {
            self.write(txn);
        }
    }

    fn list(&self, state: JobState, most: u32) -> Vec<pb::Job> {
        let mut request = pb::ListJobsRequest {
            state: state.into(),
            most,
            ..pb::ListJobsRequest::default()
        };
        let mut jobs = Vec::new();
        loop {
            let page = now(manage::jobs(self, &keys(), &request, NOW)).unwrap();
            assert!(page.jobs.len() <= most as usize);
            jobs.extend(page.jobs.into_iter().filter_map(|info| info.job));
            if page.next.is_empty() {
                return jobs;
            }
            request.after = page.next;
        }
    }

    fn states(&self) -> BTreeMap<String, JobState> {
        let jobs = |state| {
            self.list(state, 7)
                .into_iter()
                .map(move |job| (job.id, state))
        };
        STATES.into_iter().flat_map(jobs).collect()
    }

    /// Finishes every job that is not dead. A job that is stuck, or a key that is left behind, fails the test.
    fn assert_drains(&self) {
        self.shared().rivals = None;
        let delayed = self.list(JobState::Delayed, 100);
        self.change(
            Action::RunNow,
            delayed.into_iter().map(|job| job.id).collect(),
        );
        self.run(Bulk::purge(keys(), &[JobState::Dead], self.revision()));
        let mut shared = self.shared();
        loop {
            let taken = shared.world.take(60);
            shared.held.extend(taken);
            let Some(job) = shared.held.pop() else { break };
            shared.finish(end(&job, Ending::Acknowledge));
        }
        assert_eq!(shared.world.state.key_count(), 0);
    }
}

/// Management without rivals, for the tests of other modules.
impl World {
    fn manage<T>(&mut self, operation: impl FnOnce(&Store) -> T) -> T {
        let store = Store::new();
        std::mem::swap(self, &mut store.shared().world);
        let result = operation(&store);
        std::mem::swap(self, &mut store.shared().world);
        result
    }

    pub(super) fn cancel(&mut self, id: &str) {
        self.manage(|store| store.change(Action::Cancel, vec![id.into()]));
    }

    pub(super) fn run_now(&mut self, id: &str) {
        self.manage(|store| store.change(Action::RunNow, vec![id.into()]));
    }

    pub(super) fn purge(&mut self, states: &[JobState]) {
        self.manage(|store| store.run(Bulk::purge(keys(), states, store.revision())));
    }

    pub(super) fn purge_matching(&mut self, tenant: &str, set: &str) -> u64 {
        let filter = baton_recipes_core::job_queue::manage::Filter::new(tenant, set);
        self.manage(|store| store.run(Bulk::purge_matching(keys(), &[], filter, store.revision())))
    }

    pub(super) fn revive(&mut self, id: &str) {
        let entry = self.kv(&keys().path(Dir::Dead, id));
        self.apply(revive_by_id(&keys(), id, &entry, true).unwrap());
    }

    pub(super) fn revive_all(&mut self) -> u64 {
        self.manage(|store| store.run(Bulk::revive(keys(), store.revision())))
    }

    pub(super) fn expire_dead(&mut self, now: u64) {
        self.manage(|store| store.expire(now));
    }
}

#[test]
fn listings_and_lookups_agree_with_the_counts_and_the_delivery_order() {
    for seed in 0..8 {
        let store = Store::random(&mut StdRng::seed_from_u64(seed));
        let stats = now(manage::info(&store, &keys())).unwrap().stats.unwrap();
        let counts = [
            stats.free,
            stats.taken,
            stats.delayed,
            stats.behind,
            stats.dead,
        ];
        assert_eq!(
            STATES.map(|state| store.list(state, 3).len() as u64),
            counts,
            "seed {seed}"
        );
        let states = store.states();
        assert!(states.keys().eq(&store.shared().live), "seed {seed}");
        for (id, state) in states {
            for has_index in [false, true] {
                store.shared().has_index = has_index;
                let found = now(manage::job(&store, &keys(), &id, NOW)).unwrap();
                assert_eq!(found.map(|job| job.state()), Some(state), "seed {seed}");
            }
        }
        let listed = store
            .list(JobState::Available, 2)
            .into_iter()
            .map(|job| job.id);
        let shared = store.shared();
        let keys = keys();
        assert!(
            listed.eq(shared.world.state.available_jobs(&keys).map(|job| job.id)),
            "seed {seed}"
        );
    }
}

#[test]
fn a_cancellation_that_races_with_workers_removes_exactly_the_jobs_that_it_reports() {
    for seed in 0..30 {
        let mut rng = StdRng::seed_from_u64(seed);
        let store = Store::random(&mut rng);
        let mut ids: Vec<String> = store.shared().live.iter().cloned().collect();
        ids.retain(|_| rng.random_bool(0.6));
        store.shared().has_index = seed >= 15;
        store.shared().rivals = Some(rng);
        let cancelled = store.change(Action::Cancel, ids.clone());
        store.shared().rivals = None;
        for id in &cancelled {
            assert!(
                store.shared().live.remove(id),
                "seed {seed}: {id} was also acknowledged"
            );
        }
        let states = store.states();
        assert!(ids.iter().all(|id| !states.contains_key(id)), "seed {seed}");
        assert!(states.keys().eq(&store.shared().live), "seed {seed}");
        store.assert_drains();
    }
}

#[test]
fn a_purge_removes_exactly_the_jobs_in_its_states() {
    for seed in 0..10 {
        let mut rng = StdRng::seed_from_u64(seed);
        let store = Store::random(&mut rng);
        let count = rng.random_range(1..=5);
        let states: Vec<_> = STATES.sample(&mut rng, count).copied().collect();
        let mut kept = store.states();
        let before = kept.len();
        kept.retain(|_, state| !states.contains(state));
        let purged = store.run(Bulk::purge(keys(), &states, store.revision()));
        assert_eq!(purged as usize, before - kept.len(), "seed {seed}");
        assert!(store.states().keys().eq(kept.keys()), "seed {seed}");
        store.assert_drains();
    }
}

#[test]
fn bulk_changes_that_race_with_workers_spare_new_jobs_and_leave_a_working_queue() {
    for seed in 0..15 {
        let mut rng = StdRng::seed_from_u64(seed);
        let store = Store::random(&mut rng);
        let old = store.shared().live.clone();
        let until = store.revision();
        store.shared().rivals = Some(rng);
        store.run(match seed % 3 {
            0 => Bulk::revive(keys(), until),
            1 => Bulk::purge(keys(), &STATES, until),
            _ => Bulk::purge(keys(), &[], until),
        });
        store.shared().rivals = None;
        let (states, live) = (store.states(), store.shared().live.clone());
        assert!(
            live.difference(&old).all(|id| states.contains_key(id)),
            "seed {seed}"
        );
        store.assert_drains();
    }
}

#[test]
fn pages_continue_within_the_jobs_of_one_push() {
    let (store, mut ids) = (Store::new(), Vec::new());
    for len in [3, 300, 4500, 1] {
        // Jobs with a deduplication key are in another directory.
        let key = |at: usize| {
            if at % 9 == 1 {
                format!("{len}-{at}")
            } else {
                String::new()
            }
        };
        let jobs = (0..len).map(|at| QueuePush {
            key: key(at),
            ..job("x")
        });
        ids.extend(store.shared().push(jobs.collect()));
    }
    let listed = store.list(JobState::Available, 250);
    assert!(listed.into_iter().map(|job| job.id).eq(ids));
}

#[test]
fn a_page_of_large_jobs_stays_below_the_default_message_limit_of_grpc() {
    let store = Store::new();
    store.shared().push(vec![job(&"x".repeat(1 << 20)); 5]);
    let page = now(manage::jobs(
        &store,
        &keys(),
        &pb::ListJobsRequest::default(),
        NOW,
    ))
    .unwrap();
    assert_eq!(page.jobs.len(), 2);
    assert_eq!(store.list(JobState::Available, 100).len(), 5);
}

#[test]
fn cancelling_a_delayed_job_does_not_read_the_other_delayed_jobs() {
    let store = Store::new();
    let delayed = |due| QueuePush { due, ..job("x") };
    store.shared().push(vec![delayed(NOW + 1); 500]);
    let ids = store.shared().push(vec![delayed(NOW + 2)]);
    assert_eq!(store.change(Action::Cancel, ids.clone()), ids);
    assert!(store.shared().keys_read < 10);
}

#[test]
fn cancelling_a_delayed_job_of_a_large_push_does_not_read_the_whole_push() {
    let store = Store::new();
    let job = QueuePush {
        due: NOW + 1,
        ..job("x")
    };
    let last = store.shared().push(vec![job; 3000]).split_off(2999);
    assert_eq!(store.change(Action::Cancel, last.clone()), last);
    assert!(store.shared().keys_read < 3000);
}

#[test]
fn a_restarted_member_finds_and_cancels_a_job_without_visiting_the_backlog() {
    let store = Store::new();
    let mut shared = store.shared();
    let mut ids = shared.push(vec![job("retried")]);
    for retry_ms in [0, 1000] {
        let job = shared.world.take(1).remove(0);
        shared.finish(QueueFinish {
            retry_ms: Some(retry_ms),
            ..end(&job, Ending::Fail)
        });
    }
    let delayed = (1..500).map(|delay| QueuePush {
        due: NOW + delay,
        ..job("x")
    });
    ids.extend(shared.push(delayed.collect()).pop());
    let blocked = QueuePush {
        group: "g".into(),
        ..job("x")
    };
    for _ in 0..2 {
        ids.extend(shared.push(vec![blocked.clone(); 500]).pop());
    }
    let loaded = State::load(&mut shared.world.rows.all()).unwrap();
    (shared.world.state, shared.has_index) = (loaded, true);
    drop(shared);
    for id in ids {
        assert!(
            now(manage::job(&store, &keys(), &id, NOW))
                .unwrap()
                .is_some()
        );
        assert_eq!(store.change(Action::Cancel, vec![id.clone()]), [id]);
        let (scanned, bytes) = std::mem::take(&mut store.shared().work);
        assert!(scanned == 0 && bytes < 10_000, "{scanned}, {bytes}");
    }
}

#[test]
fn the_search_for_the_oldest_available_job_does_not_visit_the_backlog() {
    let (store, keys) = (Store::new(), keys());
    let mut shared = store.shared();
    let ids = [1, 3, 2, 4].map(|priority| {
        shared.push(vec![
            QueuePush {
                priority,
                ..job("x")
            };
            50
        ])
    });
    let claimed = shared.world.take(60);
    let (all, mut visited) = (keys.all(Dir::Job), 0);
    let is_available = |key: &[u8]| {
        visited += 1;
        claimed.iter().all(|job| keys.key(Dir::Job, &job.id) != key)
    };
    let range = KeyRange::new(all.key, all.range_end);
    let oldest = shared.world.state.first_created_where(&range, is_available);
    assert_eq!(oldest.unwrap(), keys.key(Dir::Job, &ids[1][0]));
    assert!(visited <= claimed.len() + ids.len(), "{visited}");
}

#[test]
fn revived_jobs_keep_the_order_of_their_group_whatever_their_priorities() {
    let store = Store::with_dead(0..5, |time| QueuePush {
        group: "g".into(),
        priority: (time * 3 % 5) as u32,
        ..job(&time.to_string())
    });
    assert_eq!(store.run(Bulk::revive(keys(), store.revision())), 5);
    let mut shared = store.shared();
    for payload in 0..5 {
        let jobs = shared.world.take(60);
        assert_eq!(texts(&jobs), payload.to_string());
        shared.finish(end(&jobs[0], Ending::Acknowledge));
    }
}

fn retention(millis: u64) -> Policy {
    Policy {
        dead_retention_ms: Some(millis),
        ..Policy::default()
    }
}

#[test]
fn retention_deletes_the_expired_dead_jobs_of_every_priority() {
    let store = Store::with_dead(1..=150, |time| QueuePush {
        priority: u32::from(time % 10 == 0),
        ..job(&time.to_string())
    });
    store.expire(u64::MAX);
    assert_eq!(store.shared().world.count(Dir::Dead), 150);
    store.shared().world.set_policy(retention(1000));
    store.expire(1148);
    assert_eq!(texts(&store.list(JobState::Dead, 100)), "149 150");
    assert_eq!(store.shared().world.count(Dir::Body), 2);
}

#[test]
fn an_expiry_that_was_planned_under_an_older_policy_deletes_nothing() {
    let store = Store::with_dead([1], |_| job("x"));
    store.shared().world.set_policy(retention(1));
    let txn = now(Expiry::new(keys(), Dir::Dead, BATCH_MAX).next(&store, 10))
        .unwrap()
        .unwrap();
    store.shared().world.set_policy(retention(1000));
    assert!(!store.write(txn).succeeded);
}

#[test]
fn keys_that_do_not_follow_the_layout_are_skipped() {
    let store = Store::new();
    store.shared().push(vec![job("a")]);
    for tail in [
        "q/job/00001",
        "q/job/01000/x/y",
        "q/job/z",
        "q/later/x",
        "q-",
        "/x",
        "q-1/job/01000/a",
    ] {
        store
            .shared()
            .world
            .apply(put(&format!("baton.recipes/queue/{tail}"), ""));
    }
    assert_eq!(store.states().len(), 1);
    let mut names = Names::after(None);
    let queues = std::iter::from_fn(|| now(manage::next_queue(&store, &mut names)).unwrap());
    assert_eq!(
        queues
            .map(|keys| keys.name().to_owned())
            .collect::<Vec<_>>(),
        ["q-1", "q"]
    );
}

#[test]
fn a_payload_without_an_entry_is_an_error_that_names_its_key() {
    let (store, payload) = (Store::new(), keys().path(Dir::Body, "01000/a"));
    store.shared().world.apply(put(&payload, ""));
    let found = now(manage::job(&store, &keys(), "01000/a", NOW));
    assert_eq!(found, Err(ManageError::NoEntry { payload }));
}

#[test]
fn completed_jobs_are_listed_until_their_retention_has_passed() {
    let store = Store::new();
    for (after, payload) in [(0, "a"), (10, "b")] {
        let world = &mut store.shared().world;
        world.set_policy(Policy {
            completed_retention_ms: Some(100),
            ..Policy::default()
        });
        world.step_after(after, push([job(payload)]));
        let jobs = world.take(1);
        world.step_after(after, super::finish(&jobs, Ending::Acknowledge));
    }
    let listed = [99, 100, 110].map(|after| {
        let mut expiry = Expiry::new(keys(), Dir::Done, BATCH_MAX);
        while let Some(txn) = now(expiry.next(&store, NOW + after)).unwrap() {
            store.write(txn);
        }
        texts(&store.list(JobState::Completed, 1))
    });
    assert_eq!(listed, ["a b", "b", ""]);
}

#[test]
fn a_listing_can_be_filtered_by_error() {
    let store = Store::new();
    for reason in ["Disk full", "timeout", "the DISK is gone"] {
        let world = &mut store.shared().world;
        world.step(push([job(reason)]));
        let mut step = super::finish(&world.take(1), Ending::Fail);
        (step.finish[0].reason, step.finish[0].attempts) = (reason.into(), 1);
        world.step(step);
    }
    let request = pb::ListJobsRequest {
        state: JobState::Dead.into(),
        error: "disk".into(),
        ..pb::ListJobsRequest::default()
    };
    let page = now(manage::jobs(&store, &keys(), &request, NOW)).unwrap();
    let jobs: Vec<_> = page.jobs.into_iter().filter_map(|info| info.job).collect();
    assert_eq!(texts(&jobs), "Disk full the DISK is gone");
}

#[test]
fn the_deduplication_key_stays_with_the_job_that_survives_a_cancellation() {
    let keyed = || QueuePush {
        key: "k".into(),
        on_duplicate: pb::OnDuplicate::RunAfter.into(),
        ..job("j")
    };
    let holder = |store: &Store| store.shared().world.value(&keys().path(Dir::Dedup, "k"));
    for (cancelled, survivor) in [
        (&[0][..], Some(1)),
        (&[1], Some(0)),
        (&[0, 1], None),
        (&[1, 0], None),
    ] {
        let store = Store::new();
        let ids = [(); 2].map(|()| {
            store.shared().world.step_after(0, push([keyed()]));
            store.shared().world.take_after(0);
            holder(&store).unwrap()
        });
        store.change(
            Action::Cancel,
            cancelled.iter().map(|at| ids[*at].clone()).collect(),
        );
        assert_eq!(
            holder(&store),
            survivor.map(|at: usize| ids[at].clone()),
            "{cancelled:?}"
        );
    }
}
