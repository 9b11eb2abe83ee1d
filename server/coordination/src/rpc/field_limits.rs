//! Size limits on the client-supplied fields that are stored. `docs/limits.md` lists them.
//!
//! Earlier releases stored longer fields. The limits therefore apply only before a request is proposed, and only to requests that
//! create something: reading, draining and deleting accept any name. Values and payloads are limited by the request size.

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{PutRequest, TxnRequest};
use baton_proto::v1::{self as pb, acquire_request, hold_request};
use baton_recipes_core::job_queue::{Dir, split_key};
use baton_recipes_core::wait_queue::keys::session_lease;

use super::error::RpcError;

/// Maximum length of a name, a label or similar text.
const NAME_BYTES_MAX: usize = 4096;
/// Maximum length of a field that contains several names or becomes a key of the state store, which aborts above 65,535 bytes.
const KEY_BYTES_MAX: usize = 65_000;

/// Error for a field that exceeds its limit.
#[derive(Debug, thiserror::Error)]
#[error("`{field}` has {len} bytes, but must have at most {max}")]
pub struct TooLong {
    field: &'static str,
    len: usize,
    max: usize,
}

impl From<TooLong> for RpcError {
    fn from(error: TooLong) -> Self {
        Self::InvalidField(error.to_string().into())
    }
}

pub(crate) type Checked = Result<(), TooLong>;

fn check(field: &'static str, len: usize, max: usize) -> Checked {
    match len > max {
        true => Err(TooLong { field, len, max }),
        false => Ok(()),
    }
}

fn name(field: &'static str, value: impl AsRef<[u8]>) -> Checked {
    check(field, value.as_ref().len(), NAME_BYTES_MAX)
}

/// Checks a field against [`KEY_BYTES_MAX`].
pub fn key(field: &'static str, value: impl AsRef<[u8]>) -> Checked {
    check(field, value.as_ref().len(), KEY_BYTES_MAX)
}

/// Checks the total length of a member's peer URLs.
pub fn peer_urls(urls: &[String]) -> Checked {
    name("peerURLs", urls.concat())
}

// The `limits` of rows in the table of RPCs. Sessions, shards, schedules, guards and quotas check their own, lower limits.

pub(super) fn acquire_rate(request: &pb::AcquireRateRequest) -> Checked {
    name("limiter", &request.limiter)
}

pub(super) fn arrive_at_latch(request: &pb::ArriveAtLatchRequest) -> Checked {
    name("latch", &request.latch)?;
    name("who", &request.who)
}

pub(super) fn ask_to_release(request: &pb::AskToReleaseRequest) -> Checked {
    name("reason", &request.reason)
}

pub(super) fn next_jobs(request: &pb::NextJobsRequest) -> Checked {
    name("value", &request.value)
}

pub(super) fn take_jobs(request: &pb::TakeJobsRequest) -> Checked {
    name("value", &request.value)
}

pub(super) fn pause_queue(request: &pb::PauseQueueRequest) -> Checked {
    name("queue", &request.queue)
}

pub(super) fn set_limit(request: &pb::SetLimitRequest) -> Checked {
    name("semaphore", &request.semaphore)
}

pub(super) fn push_job(request: &pb::PushJobRequest) -> Checked {
    name("queue", &request.queue)?;
    name("group", &request.group)?;
    name("tenant", &request.tenant)?;
    name("part_of", &request.part_of)?;
    name("after", &request.after)?;
    name("key", &request.key)
}

/// Checks a follow-up like a push.
pub(crate) fn follow_up(queue: &str, job: &pb::NewJob) -> Checked {
    name("queue", queue)?;
    new_job(job)
}

fn new_job(job: &pb::NewJob) -> Checked {
    name("group", &job.group)?;
    name("tenant", &job.tenant)?;
    name("part_of", &job.part_of)?;
    name("after", &job.after)?;
    name("key", &job.key)
}

pub(super) fn push_jobs(request: &pb::PushJobsRequest) -> Checked {
    name("queue", &request.queue)?;
    request.jobs.iter().try_for_each(new_job)
}

pub(super) fn count(request: &pb::CountRequest) -> Checked {
    match request.add {
        0 => Ok(()),
        _ => name("counter", &request.counter),
    }
}

pub(super) fn set_queue_policy(request: &pb::SetQueuePolicyRequest) -> Checked {
    match request.policy {
        Some(policy) if policy != pb::QueuePolicy::default() => name("queue", &request.queue),
        _ => Ok(()),
    }
}

pub(super) fn set_schedule(request: &pb::SetScheduleRequest) -> Checked {
    match &request.schedule {
        Some(schedule) => {
            name("queue", &schedule.queue)?;
            name("tenant", &schedule.tenant)?;
            name("key", &schedule.key)
        }
        None => Ok(()),
    }
}

/// Checks the name of a barrier that is being closed.
pub(crate) fn barrier(barrier: &[u8]) -> Checked {
    name("barrier", barrier)
}

/// Checks a `Hold` request.
pub(crate) fn hold(request: &pb::HoldRequest) -> Checked {
    use hold_request::What;
    // A hold from before an upgrade must be resumable.
    if request.fencing_token != 0 {
        return Ok(());
    }
    match &request.what {
        Some(What::Lock(lock)) => name("lock", lock)?,
        Some(What::Election(election)) => name("election", election)?,
        Some(What::Semaphore(semaphore)) => name("semaphore", semaphore)?,
        Some(What::Service(service)) => name("service", service)?,
        Some(What::Group(group)) => name("group", group)?,
        Some(What::Once(once)) => name("once", once)?,
        Some(What::Queue(_)) => name("value", &request.value)?,
        None => {}
    }
    hold_options(&request.also, &request.member, request.instance.as_ref())
}

/// Checks an `Acquire` request.
pub(crate) fn acquire(request: &pb::AcquireRequest) -> Checked {
    use acquire_request::What;
    match &request.what {
        Some(What::Lock(lock)) => name("lock", lock)?,
        Some(What::Election(election)) => name("election", election)?,
        Some(What::Semaphore(semaphore)) => name("semaphore", semaphore)?,
        Some(What::Service(service)) => name("service", service)?,
        Some(What::Group(group)) => name("group", group)?,
        Some(What::ShardGroup(_)) | None => {}
    }
    hold_options(&request.also, &request.member, request.instance.as_ref())
}

fn hold_options(also: &[String], member: &str, instance: Option<&pb::Instance>) -> Checked {
    also.iter().try_for_each(|lock| name("also", lock))?;
    if let Some(instance) = instance {
        name("instance.id", &instance.id)?;
        name("instance.address", &instance.address)?;
    }
    name("member", member)
}

/// Checks a client's put of a queue's or a session's key. Quotas never refuse most of these keys.
pub fn put(put: &PutRequest) -> Checked {
    put_in(put, false)
}

/// Applies [`put`] to all branches of a client's transaction.
pub fn txn(txn: &TxnRequest) -> Checked {
    txn_in(txn, false)
}

fn txn_in(txn: &TxnRequest, is_move: bool) -> Checked {
    for branch in [&txn.success, &txn.failure] {
        let ops = || branch.iter().filter_map(|op| op.request.as_ref());
        let is_move = is_move || ops().any(|op| matches!(op, Request::RequestDeleteRange(_)));
        for op in ops() {
            match op {
                Request::RequestPut(put) => put_in(put, is_move)?,
                Request::RequestTxn(nested) => txn_in(nested, is_move)?,
                Request::RequestRange(_) | Request::RequestDeleteRange(_) => {}
            }
        }
    }
    Ok(())
}

/// `is_move` means that the put accompanies a deletion, as in every transition of an existing job.
fn put_in(put: &PutRequest, is_move: bool) -> Checked {
    let Some((queue, dir)) = split_key(&put.key) else {
        if session_lease(&put.key).is_some() {
            name("session key", &put.key)?;
            name("session label", &put.value)?;
        }
        return Ok(());
    };
    let is_slash = |byte: &u8| *byte == b'/';
    // The key is `baton.recipes/queue/<queue>/<dir>/<tail>`.
    let tail = put.key.splitn(5, is_slash).nth(4).unwrap_or_default();
    match dir {
        Dir::Claim | Dir::Attempt | Dir::Run | Dir::Line => name("worker label", &put.value)?,
        Dir::Config
        | Dir::Delivery
        | Dir::OpenSet
        | Dir::DeadKey
        | Dir::Overfilled
        | Dir::Held
        | Dir::SetTotal
        | Dir::BrokenSet
        | Dir::Successor => name("queue setting", &put.value)?,
        _ if is_move => return Ok(()),
        Dir::Job | Dir::Body | Dir::Done | Dir::Schedule => name("queue", queue)?,
        Dir::Item | Dir::Later | Dir::Dead | Dir::Group | Dir::Dedup => {
            key("job metadata", &put.value)?
        }
    }
    match dir {
        Dir::Group => tail
            .splitn(2, is_slash)
            .try_for_each(|part| name("group", part)),
        _ => name("key", tail),
    }
}
