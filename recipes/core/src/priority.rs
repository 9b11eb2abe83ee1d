//! The priority of a write, which decides what is refused first when the store is full or the server is overloaded.
//!
//! The priority follows from a request's shape and keys, because the Rust library and etcd's `concurrency` package lock with plain
//! transactions. A client can imitate these shapes, so a priority is not a security boundary.

use baton_proto::etcdserverpb::compare::CompareTarget;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use baton_proto::log::QueueStep;
use baton_proto::log::command::Op;

use crate::job_queue::{Dir, is_broken_set, split_key};
use crate::wait_queue::keys::{session_lease, split_last};
use crate::{RESERVED, counter};

/// Maximum size of the key and value of a put that counts as coordination rather than data.
pub const SMALL_BYTES: usize = 4096;

/// The priority of a write. The most urgent one compares lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Priority {
    /// Lease renewals.
    Renewal,
    /// Unlocks, lease revocations, deletions of single keys, and every way to end a job's claim.
    Release,
    /// Lease grants, entries in a wait queue, claims, and the small writes of other recipes.
    Acquire,
    /// Pushes, plain puts, range deletions and everything else.
    Bulk,
}

impl Priority {
    /// Classifies a put outside a transaction.
    pub fn of_put(put: &PutRequest) -> Self {
        Self::of_put_in(put, Scope::default()).max(Self::Acquire)
    }

    /// Classifies a deletion. The size of a range is unknown, except that recipes other than queues have few keys.
    pub fn of_delete(delete: &DeleteRangeRequest) -> Self {
        let is_in_recipe =
            is_coordination_key(&delete.key) && is_coordination_key(&delete.range_end);
        match delete.range_end.is_empty() || is_in_recipe {
            true => Self::Release,
            false => Self::Bulk,
        }
    }

    /// Classifies a transaction by its least urgent write in any branch. A transaction without writes is `Bulk`.
    pub fn of_txn(txn: &TxnRequest) -> Self {
        Self::of_txn_in(txn, Scope::default()).unwrap_or(Self::Bulk)
    }

    /// Classifies a queue step. A worker that claims no more jobs than it finishes adds no load, so its step is a release.
    pub fn of_step(step: &QueueStep) -> Self {
        let mut results = step.finish.iter().flat_map(|finish| &finish.results);
        let own = step.claims.iter().filter(|claim| claim.waiter == 0);
        let wanted: usize = own.map(|claim| claim.most as usize).sum();
        let is_large = results.any(|result| result.key.len() + result.value.len() > SMALL_BYTES)
            || step
                .claims
                .iter()
                .any(|claim| claim.label.len() > SMALL_BYTES);
        // One small follow-up takes the place of its job. More of them add load, like a push.
        let adds_jobs = step.finish.iter().any(|finish| {
            let mut jobs = finish.follow_ups.iter().flat_map(|step| &step.push);
            jobs.next()
                .is_some_and(|job| job.payload.len() > SMALL_BYTES)
                || jobs.next().is_some()
        });
        if is_large || adds_jobs || !step.push.is_empty() {
            Self::Bulk
        } else if step.finish.is_empty() || wanted > step.finish.len() {
            Self::Acquire
        } else {
            Self::Release
        }
    }

    fn of_txn_in(txn: &TxnRequest, outer: Scope<'_>) -> Option<Self> {
        let of_branch = |ops: &[RequestOp]| {
            let scope = Scope {
                conditions: &txn.compare,
                ends_claim_in: queue_with_deletion(ops, Dir::Claim).or(outer.ends_claim_in),
                promotes_in: queue_with_deletion(ops, Dir::Later),
            };
            let priorities = ops.iter().filter_map(|op| match op.request.as_ref()? {
                Request::RequestPut(put) => Some(Self::of_put_in(put, scope)),
                Request::RequestDeleteRange(delete) => Some(Self::of_delete(delete)),
                Request::RequestTxn(nested) => Self::of_txn_in(nested, scope),
                Request::RequestRange(_) => None,
            });
            priorities.max()
        };
        of_branch(&txn.success).max(of_branch(&txn.failure))
    }

    fn of_put_in(put: &PutRequest, scope: Scope<'_>) -> Self {
        let is_small = put.key.len() + put.value.len() <= SMALL_BYTES;
        match split_key(&put.key) {
            // These move an existing job, whatever its size.
            Some((queue, Dir::Body | Dir::Item | Dir::Later | Dir::Dead))
                if scope.ends_claim_in == Some(queue) =>
            {
                Self::Release
            }
            Some((queue, Dir::Item)) if scope.promotes_in == Some(queue) => Self::Acquire,
            _ if !is_small => Self::Bulk,
            // A worker's results commit with its acknowledgement.
            _ if scope.ends_claim_in.is_some() => Self::Release,
            // A purge marks a set in the transaction that deletes its parts.
            Some(_) if is_broken_set(&put.key) => Self::Release,
            // An operator must be able to pause a queue or change its policy under overload.
            Some((_, Dir::Claim | Dir::Attempt | Dir::Line | Dir::Config)) => Self::Acquire,
            Some(_) => Self::Bulk,
            // A session's bookkeeping does not lower the priority of the transaction that it accompanies.
            None if session_lease(&put.key).is_some() => Self::Release,
            None if is_coordination_key(&put.key) || is_lock_key(put, scope.conditions) => {
                Self::Acquire
            }
            None => Self::Bulk,
        }
    }
}

/// The effect of a write on job queues, with a step or, as portable clients do, with plain writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QueueWork {
    /// The write changes no queue.
    None,
    /// The write only confirms or gives up claims, or leaves a wait queue. Such a release must not wait behind a backlog: the
    /// Rust library stops renewing a session whose claims stay in doubt.
    Settlement,
    /// Any other change.
    Jobs,
}

impl QueueWork {
    /// Classifies `op` by its greatest effect in any branch.
    pub fn of(op: &Op) -> Self {
        match op {
            Op::QueueStep(_) => Self::Jobs,
            Op::Put(put) => Self::of_put(put),
            Op::Txn(txn) => Self::of_txn(txn),
            _ => Self::None,
        }
    }

    fn of_txn(txn: &TxnRequest) -> Self {
        let mut greatest = Self::None;
        for op in txn.success.iter().chain(&txn.failure) {
            match Self::of_txn_op(op) {
                Self::Jobs => return Self::Jobs,
                effect => greatest = greatest.max(effect),
            }
        }
        greatest
    }

    fn of_txn_op(op: &RequestOp) -> Self {
        match &op.request {
            Some(Request::RequestPut(put)) => Self::of_put(put),
            Some(Request::RequestDeleteRange(delete)) => Self::of_key(&delete.key, |dir| {
                delete.range_end.is_empty() && matches!(dir, Dir::Claim | Dir::Attempt | Dir::Line)
            }),
            Some(Request::RequestTxn(nested)) => Self::of_txn(nested),
            Some(Request::RequestRange(_)) | None => Self::None,
        }
    }

    fn of_put(put: &PutRequest) -> Self {
        Self::of_key(&put.key, |dir| put.ignore_value && dir == Dir::Claim)
    }

    fn of_key(key: &[u8], settles: impl FnOnce(Dir) -> bool) -> Self {
        if !key.starts_with(crate::job_queue::PREFIX.as_bytes()) {
            Self::None
        } else if split_key(key).is_some_and(|(_, dir)| settles(dir)) {
            Self::Settlement
        } else {
            Self::Jobs
        }
    }
}

/// The context of an operation within its transaction.
#[derive(Clone, Copy, Default)]
struct Scope<'a> {
    conditions: &'a [Compare],
    /// The queue in which this branch or an enclosing one deletes a claim.
    ends_claim_in: Option<&'a [u8]>,
    /// The queue in which this branch makes a delayed job available.
    promotes_in: Option<&'a [u8]>,
}

/// Returns the name of the first queue in whose `dir` one of `ops` deletes a key.
fn queue_with_deletion(ops: &[RequestOp], dir: Dir) -> Option<&[u8]> {
    ops.iter().find_map(|op| match &op.request {
        Some(Request::RequestDeleteRange(delete)) => {
            let (queue, found) = split_key(&delete.key)?;
            (found == dir).then_some(queue)
        }
        _ => None,
    })
}

/// Whether `key` belongs to a recipe that stores no application data.
fn is_coordination_key(key: &[u8]) -> bool {
    let is_under = |prefix: &str| key.starts_with(prefix.as_bytes());
    let is_in_recipe = is_under(RESERVED) && key[RESERVED.len()..].contains(&b'/');
    is_in_recipe && !is_under(crate::job_queue::PREFIX) && !is_under(counter::PREFIX)
}

/// Whether `put` writes a leased key that is named after its lease, as in a wait queue, or that the transaction tests for
/// existence, as locks with a single key do.
pub(crate) fn is_lock_key(put: &PutRequest, conditions: &[Compare]) -> bool {
    let is_named_after_lease = || {
        let last = split_last(&put.key).and_then(|(_, last)| str::from_utf8(last).ok());
        last.is_some_and(|last| i64::from_str_radix(last, 16) == Ok(put.lease))
    };
    let is_tested = |condition: &Compare| {
        matches!(
            condition.target(),
            CompareTarget::Create | CompareTarget::Version
        ) && condition.key == put.key
    };
    (put.lease != 0 || put.ignore_lease)
        && (is_named_after_lease() || conditions.iter().any(is_tested))
}

#[cfg(test)]
mod tests {
    use baton_proto::log::{QueueClaim, QueueFinish, QueuePush, QueueWrite};
    use baton_proto::mvccpb::KeyValue;
    use bytes::Bytes;

    use super::Priority::{Acquire, Bulk, Release};
    use super::*;
    use crate::job_queue::{
        Candidate, Claimant, Disposition, Finish, HeldJob, JobMetadata, Keys, finish, promote,
    };
    use crate::txn::{delete, if_created, if_modified, nested, put, when};
    use crate::wait_queue::{election, keys, semaphore};

    fn of(ops: Vec<RequestOp>) -> Priority {
        Priority::of_txn(&when(Vec::new(), ops))
    }

    fn large() -> Bytes {
        vec![0; SMALL_BYTES].into()
    }

    #[test]
    fn only_small_leased_keys_in_the_shape_of_a_lock_are_acquisitions() {
        let (waiter, single) = (keys::waiter(b"lock", -31), Bytes::from("lock"));
        assert_eq!(of(vec![put(&waiter, Bytes::new(), -31)]), Acquire);
        assert_eq!(of(vec![put(&waiter, large(), -31)]), Bulk);
        assert_eq!(of(vec![put(&waiter, Bytes::new(), 0)]), Bulk);
        let create = |condition| when(vec![condition], vec![put(&single, Bytes::new(), 7)]);
        assert_eq!(Priority::of_txn(&create(if_created(&single, 0))), Acquire);
        assert_eq!(Priority::of_txn(&create(if_modified(&single, 0))), Bulk);
        assert_eq!(
            of(vec![semaphore::init_limit(&keys::semaphore("s"), 3)]),
            Acquire
        );
        let successor = KeyValue {
            key: format!("{}/00001/7", keys::candidates("e")).into(),
            lease: 7,
            ..KeyValue::default()
        };
        let hand_over = election::hand_over("e", &waiter, 5, &successor);
        assert_eq!(Priority::of_txn(&hand_over), Acquire);
    }

    #[test]
    fn session_bookkeeping_does_not_change_the_priority_of_a_transaction() {
        let lane = put(&keys::lane(7, 0).into(), Bytes::new(), 7);
        assert_eq!(of(vec![delete(&"lock/7".into()), lane.clone()]), Release);
        assert_eq!(of(vec![put(&"data".into(), Bytes::new(), 0), lane]), Bulk);
    }

    #[test]
    fn a_step_is_a_release_unless_it_adds_work() {
        let of_step = |pushed, finished, most, result: Bytes| {
            let results = vec![QueueWrite {
                key: "r".into(),
                value: result,
                is_delete: false,
            }];
            Priority::of_step(&QueueStep {
                push: vec![QueuePush::default(); pushed],
                finish: vec![
                    QueueFinish {
                        results,
                        ..QueueFinish::default()
                    };
                    finished
                ],
                claims: vec![QueueClaim {
                    most,
                    ..QueueClaim::default()
                }],
                ..QueueStep::default()
            })
        };
        assert_eq!(of_step(0, 2, 2, Bytes::new()), Release);
        assert_eq!(of_step(0, 2, 3, Bytes::new()), Acquire);
        assert_eq!(of_step(0, 0, 1, Bytes::new()), Acquire);
        assert_eq!(of_step(0, 1, 0, large()), Bulk);
        assert_eq!(of_step(1, 0, 0, Bytes::new()), Bulk);
    }

    #[test]
    fn a_purge_that_breaks_a_set_is_a_release() {
        let keys = Keys::new("q").unwrap();
        let part = delete(&keys.key(Dir::Body, "01000/a"));
        let mark = put(&keys.broken_set(1), "0".into(), 0);
        assert_eq!(of(vec![part, mark]), Release);
    }

    #[test]
    fn a_range_deletion_is_bulk_work() {
        let range = |key: &'static str, range_end: &'static str| {
            Priority::of_delete(&DeleteRangeRequest {
                key: key.into(),
                range_end: range_end.into(),
                prev_kv: false,
            })
        };
        assert_eq!(range("a", ""), Release);
        assert_eq!(range("a", "b"), Bulk);
        assert_eq!(range("baton.recipes/", "baton.recipes0"), Bulk);
    }

    #[test]
    fn every_step_of_a_job_after_its_push_outranks_bulk_work() {
        let (keys, id) = (Keys::new("q").unwrap(), "01000/a");
        for dir in [Dir::Job, Dir::Body, Dir::Item, Dir::Group, Dir::Dedup] {
            let push = put(&keys.key(dir, id), Bytes::new(), 7);
            assert_eq!(of(vec![nested(when(Vec::new(), vec![push]))]), Bulk);
        }
        let entry = KeyValue {
            key: keys.later(1, id),
            ..KeyValue::default()
        };
        assert_eq!(of(vec![promote(&keys, id, &entry)]), Acquire);
        let candidate = Candidate {
            id: id.into(),
            key: keys.key(Dir::Job, id),
            create_revision: 2,
            is_plain: true,
        };
        let worker = Claimant {
            lease: 7,
            label: &Bytes::new(),
        };
        assert_eq!(Priority::of_txn(&candidate.claim(&keys, worker)), Acquire);

        let job = HeldJob::new(id.into(), 3, Some(large()), JobMetadata::default(), None);
        let result = |value| vec![put(&"result".into(), value, 0)];
        for count in [1, 2] {
            let end = |disposition, results| {
                let mut jobs = vec![Finish::new(job.clone(), disposition, results)];
                jobs.resize_with(count, || {
                    Finish::new(job.clone(), Disposition::Ack, Vec::new())
                });
                Priority::of_txn(&finish(&keys, &jobs))
            };
            assert_eq!(end(job.retry("failed", 1), Vec::new()), Release);
            assert_eq!(end(job.dead_letter("failed", 1), Vec::new()), Release);
            assert_eq!(end(Disposition::Ack, result(Bytes::new())), Release);
            assert_eq!(end(Disposition::Ack, result(large())), Bulk);
        }
    }

    #[test]
    fn returning_or_resuming_a_claim_settles_it_but_claiming_or_finishing_does_not() {
        let (keys, id) = (Keys::new("mail").unwrap(), "01000/a");
        let job = HeldJob::new(id.into(), 3, Some(large()), JobMetadata::default(), None);
        let write_claim = |ignore_value| {
            let write = crate::txn::op(Request::RequestPut(PutRequest {
                key: keys.key(Dir::Claim, id),
                ignore_value,
                ..PutRequest::default()
            }));
            when(Vec::new(), vec![nested(when(Vec::new(), vec![write]))])
        };
        assert_eq!(
            QueueWork::of_txn(&job.release(&keys)),
            QueueWork::Settlement
        );
        assert_eq!(QueueWork::of_txn(&write_claim(true)), QueueWork::Settlement);
        assert_eq!(QueueWork::of_txn(&write_claim(false)), QueueWork::Jobs);
        let ack = Finish::new(job, Disposition::Ack, Vec::new());
        assert_eq!(QueueWork::of_txn(&finish(&keys, &[ack])), QueueWork::Jobs);
    }
}
