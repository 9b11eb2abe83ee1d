//! Runs the recipes' own transactions on a state machine, and checks the resulting metrics.

use std::time::Duration;

use baton_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, RequestOp};
use baton_proto::log::queue_finish::Action;
use baton_proto::log::{Command, Expire, QueueFinish, QueueStep};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::job_queue::{
    Dir, Disposition, Finish, HeldJob, JobMetadata, Keys, NewJob, finish,
};
use baton_recipes_core::txn::{delete, delete_prefix, put, when};
use baton_recipes_core::wait_queue::{Position, keys, semaphore};
use baton_state_machine::Rev;
use batond_base::telemetry::metrics::Text;
use bytes::Bytes;

use super::*;

struct NoArchive;

impl Archive for NoArchive {
    fn read(&self, rev: Rev) -> KeyValue {
        panic!("the value at {rev:?} is cached")
    }
}

/// The leader of term 1, with the leases 1 to 4.
struct Member {
    state: State,
    activity: Activity,
    term: u64,
    now: Instant,
}

impl Member {
    fn new() -> Self {
        let mut member = Self {
            state: State::new(),
            activity: Activity::default(),
            term: 1,
            now: Instant::now(),
        };
        member.activity.start(&MetricNames::parse("*").unwrap());
        member.activity.lead(1);
        for id in 1..=4 {
            member.apply(Op::LeaseGrant(LeaseGrantRequest { id, ttl: 60 }));
        }
        member
    }

    /// Applies `op` one second after the previous one.
    fn apply(&mut self, op: Op) {
        self.now += Duration::from_secs(1);
        let command = Command {
            op: Some(op),
            ..Command::default()
        };
        let applied = self.state.apply(self.term, &command, None);
        applied.outcome.unwrap();
        self.activity.observe(&AppliedEntry {
            term: self.term,
            cause: Cause::of(command.op.as_ref()),
            revisions: &applied.events,
            effects: &applied.effects,
            state: &self.state,
            archive: &NoArchive,
            time: self.now,
        });
    }

    fn write(&mut self, ops: impl IntoIterator<Item = RequestOp>) {
        self.apply(Op::Txn(when(Vec::new(), ops.into_iter().collect())));
    }

    fn join(&mut self, position: &Position, lease: i64) {
        self.write([put(&position.key, Bytes::new(), lease)]);
    }

    fn expire(&mut self, leases: &[i64]) {
        self.apply(Op::Expire(Expire {
            term: self.term,
            lease_ids: leases.to_vec(),
            left: Vec::new(),
        }));
    }

    fn value(&self, series: &str) -> u64 {
        let mut text = Text::default();
        self.activity.counts().1.write(&mut text);
        let text = String::from(text);
        let value = text.lines().find_map(|line| line.strip_prefix(series));
        value.expect(series).trim().parse().unwrap()
    }

    /// Returns the number and the total seconds of a lock's waits or holds.
    fn times(&self, what: &str, lock: &str) -> [u64; 2] {
        ["count", "sum"]
            .map(|it| self.value(&format!("baton_lock_{what}_seconds_{it}{{lock={lock:?}}}")))
    }

    fn expired(&self, lock: &str) -> u64 {
        self.value(&format!("baton_lock_holds_expired_total{{lock={lock:?}}}"))
    }

    fn jobs(&self) -> [u64; 5] {
        [
            "pushed",
            "completed",
            "failed",
            "dead_lettered",
            "claims_expired",
        ]
        .map(|it| self.value(&format!("baton_queue_{it}_total{{queue=\"q\"}}")))
    }

    /// Pushes a job to the queue `q` and claims it with lease 1.
    fn claimed_job(&mut self, id: &str, is_plain: bool) -> HeldJob {
        let mut job = NewJob::new("payload".into());
        job.metadata.key = (!is_plain).then(|| id.to_owned());
        self.write([job.push(&queue(), id, false)]);
        let key = |dir, lease| put(&queue().key(dir, id), Bytes::new(), lease);
        self.write([key(Dir::Claim, 1), key(Dir::Attempt, 0)]);
        let (token, payload) = (self.state.revision(), is_plain.then_some(job.payload));
        let attempt = KeyValue {
            version: 1,
            mod_revision: token,
            ..KeyValue::default()
        };
        HeldJob::new(id.to_owned(), token, payload, job.metadata, Some(&attempt))
    }
}

fn queue() -> Keys {
    Keys::new("q").unwrap()
}

fn writer(lease: i64) -> Position {
    Position::exclusive(b"a", lease)
}

#[tokio::test]
async fn a_handoff_ends_one_hold_and_one_wait() {
    let mut member = Member::new();
    for lease in 1..=3 {
        member.join(&writer(lease), lease);
    }
    member.write([delete(&writer(3).key)]);
    assert_eq!(member.times("wait", "a"), [1, 0]);
    assert_eq!(member.times("hold", "a"), [0, 0]);
    member.write([delete(&writer(1).key)]);
    assert_eq!(member.times("wait", "a"), [2, 3]);
    member.apply(Op::LeaseRevoke(LeaseRevokeRequest { id: 2 }));
    assert_eq!(member.times("hold", "a"), [2, 4 + 1]);
    assert_eq!(member.expired("a"), 0);
    let trackers = member.activity.trackers.lock();
    assert!(trackers.as_ref().unwrap().locks.is_empty());
}

#[tokio::test]
async fn only_the_holder_loses_a_hold_when_it_expires_together_with_a_waiter() {
    let mut member = Member::new();
    for lease in 1..=3 {
        member.join(&writer(lease), lease);
    }
    member.expire(&[1, 2]);
    assert_eq!(member.expired("a"), 1);
    assert_eq!(member.times("wait", "a"), [2, 1]);
}

#[tokio::test]
async fn a_hold_from_before_a_snapshot_blocks_waiters_and_can_expire_but_has_no_duration() {
    let mut member = Member::new();
    member.join(&writer(1), 1);
    member.join(&writer(2), 2);
    member.activity.reset();
    member.join(&writer(3), 3);
    member.expire(&[2]);
    assert_eq!(
        (member.expired("a"), member.times("wait", "a")),
        (0, [1, 0])
    );
    member.expire(&[1]);
    assert_eq!(
        (member.expired("a"), member.times("wait", "a")),
        (1, [2, 2])
    );
    assert_eq!(member.times("hold", "a"), [0, 0]);
}

#[tokio::test]
async fn readers_acquire_when_a_writer_downgrades_and_the_writer_keeps_holding() {
    let mut member = Member::new();
    let reader = |lease| Position::shared("a", lease, 0);
    member.write([writer(1), reader(1)].map(|it| put(&it.key, Bytes::new(), 1)));
    member.join(&reader(2), 2);
    member.join(&reader(3), 3);
    member.join(&writer(4), 4);
    member.write([delete(&writer(1).key)]);
    assert_eq!(member.times("wait", "a"), [3, 3 + 2]);
    assert_eq!(member.times("hold", "a"), [0, 0]);
    member.write([delete(&reader(1).key)]);
    assert_eq!(member.times("hold", "a"), [1, 5]);
}

#[tokio::test]
async fn permits_are_acquired_when_a_holder_leaves_or_the_limit_rises() {
    let mut member = Member::new();
    let directory = keys::semaphore("s");
    let set_limit = |limit: &'static str| put(&semaphore::limit_key(&directory), limit.into(), 0);
    let permits = |lease, wanted| {
        let request = semaphore::Request { wanted, limit: 0 };
        Position::permits(&directory, lease, semaphore::Number::Client(0), request)
    };
    member.write([set_limit("3")]);
    for (lease, wanted) in [(1, 2), (2, 2), (3, 1), (4, 1)] {
        member.join(&permits(lease, wanted), lease);
    }
    assert_eq!(member.times("wait", "s")[0], 1);
    member.write([delete(&permits(1, 2).key)]);
    assert_eq!(member.times("wait", "s")[0], 3);
    member.write([set_limit("4")]);
    assert_eq!(member.times("wait", "s"), [4, 3 + 2 + 2]);
}

#[tokio::test]
async fn a_member_counts_only_the_entries_of_its_own_term_but_times_holds_across_terms() {
    let mut member = Member::new();
    member.term = 2;
    member.join(&writer(1), 1);
    member.term = 3;
    member.activity.lead(3);
    member.write([delete(&writer(1).key)]);
    assert_eq!(member.times("wait", "a"), [0, 0]);
    assert_eq!(member.times("hold", "a"), [1, 1]);
}

#[tokio::test]
async fn every_outcome_of_every_form_of_job_is_counted_once() {
    let metadata = JobMetadata::default;
    for (disposition, counts) in [
        (Disposition::Ack, [1, 1, 0, 0, 0]),
        (Disposition::Retry(5, metadata()), [1, 0, 1, 0, 0]),
        (Disposition::Dead(metadata()), [1, 0, 1, 1, 0]),
    ] {
        // A transaction that finishes several jobs nests the operations of each.
        for (is_plain, len) in [(true, 1), (false, 1), (true, 2), (false, 2)] {
            let mut member = Member::new();
            let mut jobs = Vec::new();
            for index in 0..len {
                let job = member.claimed_job(&format!("00100/{index}"), is_plain);
                jobs.push(Finish::new(job, disposition.clone(), Vec::new()));
            }
            member.apply(Op::Txn(finish(&queue(), &jobs)));
            let counts = counts.map(|count| count * len);
            assert_eq!(member.jobs(), counts, "{disposition:?} {is_plain} {len}");
        }
    }
}

#[tokio::test]
async fn a_returned_expired_or_deleted_job_is_neither_completed_nor_failed() {
    let mut member = Member::new();
    let job = member.claimed_job("00100/a", true);
    member.apply(Op::Txn(job.release(&queue())));
    member.write([delete(&queue().key(Dir::Job, &job.id))]);
    member.claimed_job("00100/b", true);
    let root = queue().root().to_owned().into();
    member.apply(Op::DeleteRange(delete_prefix(&root)));
    member.claimed_job("00100/c", true);
    member.expire(&[1]);
    assert_eq!(member.jobs(), [3, 0, 0, 0, 1]);
}

#[tokio::test]
async fn every_outcome_of_a_step_is_counted_once() {
    for (action, attempts, counts) in [
        (Action::Acknowledge, 0, [1, 1, 0, 0, 0]),
        (Action::Fail, 0, [1, 0, 1, 0, 0]),
        (Action::Fail, 1, [1, 0, 1, 1, 0]),
        (Action::Return, 0, [1, 0, 0, 0, 0]),
    ] {
        for rules in [0, 17] {
            let mut member = Member::new();
            let job = member.claimed_job("00100/a", true);
            let finish = QueueFinish {
                id: job.id,
                fencing_token: job.token,
                action: action.into(),
                attempts,
                retry_ms: Some(5),
                ..QueueFinish::default()
            };
            member.apply(Op::QueueStep(QueueStep {
                queue: "q".into(),
                finish: vec![finish],
                has_job_options: true,
                rules,
                ..QueueStep::default()
            }));
            assert_eq!(member.jobs(), counts, "{action:?} with rules {rules}");
        }
    }
}
