//! The CancelJobs, RunJobsNow and PurgeQueue RPCs, and ReviveJobs and DiscardJobs for all dead jobs.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::Caller;
use baton_proto::v1::{self as pb, JobState};
use baton_recipes_core::job_queue::Keys;
use baton_recipes_core::job_queue::manage::{
    Action, Bulk, ById, Filter, ManageError, Reader, Revival,
};
use batond_replication::core::ReadBarrier;
use prost::Message;

use super::local::Local;
use crate::Coordinator;
use crate::common::dedup::{after_partial_effect, part, with_note, without_id};
use crate::job_queue::Queue;
use crate::rpc::error::RpcError;

/// The dedup note of one transaction of a [`ById`].
#[derive(Message)]
struct Changed {
    #[prost(uint32, repeated, tag = "1")]
    jobs: Vec<u32>,
}

/// The CancelJobs RPC: deletes uncompleted jobs by ID, even if they are claimed.
pub async fn cancel(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::CancelJobsRequest,
) -> Result<pb::CancelJobsResponse, RpcError> {
    let queue = Queue::new(request.queue)?;
    let (cancelled, skipped) =
        by_id(coordinator, caller, queue, Action::Cancel, request.ids).await?;
    Ok(pb::CancelJobsResponse { cancelled, skipped })
}

/// The RunJobsNow RPC: makes jobs that are delayed or in retry backoff available immediately.
pub async fn run_now(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::RunJobsNowRequest,
) -> Result<pb::RunJobsNowResponse, RpcError> {
    let queue = Queue::new(request.queue)?;
    let (promoted, skipped) =
        by_id(coordinator, caller, queue, Action::RunNow, request.ids).await?;
    Ok(pb::RunJobsNowResponse { promoted, skipped })
}

/// Returns the number of jobs that were changed, and the other ids. Each transaction is remembered with the jobs that it changed,
/// so a retry reports them as changed too.
async fn by_id(
    coordinator: &Coordinator,
    caller: &Caller,
    queue: Queue,
    action: Action,
    ids: Vec<String>,
) -> Result<(u32, Vec<String>), RpcError> {
    if ids.is_empty() {
        let why = "`ids` is empty, but must list at least one job ID";
        return Err(RpcError::InvalidQueueRequest(why.into()));
    }
    let mut change = ById::new(queue.keys.clone(), action, ids).map_err(Local::error)?;
    queue.authorize(coordinator, caller)?;
    let barrier = coordinator.core().read_barrier().await?;
    let local = Local::new(barrier, caller);
    for number in 0.. {
        let caller = part(caller, number);
        let commit_one = async {
            while let Some(batch) = change.next(&local).await? {
                let changed = Changed { jobs: batch.jobs };
                let caller = with_note(&caller, &changed);
                if coordinator.rpc.write(&caller, batch.txn).await?.succeeded {
                    return Ok(changed);
                }
            }
            Ok(Changed::default())
        };
        match coordinator.deduplicate(&caller, commit_one).await {
            Ok(changed) if changed.jobs.is_empty() => break,
            Ok(changed) => change.record(&changed.jobs),
            Err(error) if number > 0 => return Err(after_partial_effect(error)),
            Err(error) => return Err(error),
        }
    }
    let changed = u32::try_from(change.changed().count()).unwrap_or(u32::MAX);
    Ok((changed, change.skipped().map(str::to_owned).collect()))
}

/// The PurgeQueue RPC: deletes jobs in batches, so a failed call may have deleted only some.
pub async fn purge(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::PurgeQueueRequest,
) -> Result<pb::PurgeQueueResponse, RpcError> {
    let queue = Queue::new(request.queue.clone())?;
    let parse = |number: &i32| match JobState::try_from(*number) {
        Ok(JobState::Unspecified) | Err(_) => Err(Local::error(ManageError::InvalidState(*number))),
        Ok(state) => Ok(state),
    };
    let states = request
        .states
        .iter()
        .map(parse)
        .collect::<Result<Vec<_>, _>>()?;
    let filter = Filter::parse(request.tenant.as_deref(), request.set.as_deref());
    let filter = filter.map_err(Local::error)?;
    let start = |keys, until| Bulk::purge_matching(keys, &states, filter, until);
    let purged = bulk(coordinator, caller, &queue, start).await?;
    Ok(pb::PurgeQueueResponse { purged })
}

/// Runs a bulk operation and returns the number of jobs that it changed.
///
/// Its transactions are too many to remember, but idempotent. Only the starting revision and the final count are remembered, so a
/// retry completes the first attempt and spares the jobs that have arrived since.
pub async fn bulk(
    coordinator: &Coordinator,
    caller: &Caller,
    queue: &Queue,
    start: impl FnOnce(Keys, i64) -> Bulk,
) -> Result<u64, RpcError> {
    queue.authorize(coordinator, caller)?;
    let barrier = coordinator.core().read_barrier().await?;
    let anonymous = without_id(&coordinator.established(caller)?);
    let local = Local::new(barrier, &anonymous);
    let mut count = 0;
    let run = async {
        let first = part(caller, 1);
        let now = async {
            let revision = Bulk::revision(&local, &queue.keys).await?;
            remember(coordinator, &first, revision).await
        };
        let mut bulk = start(
            queue.keys.clone(),
            coordinator.deduplicate(&first, now).await?,
        );
        while let Some(txn) = bulk.next(&local).await? {
            count += bulk.record(&coordinator.rpc.write(&anonymous, txn).await?);
        }
        remember(coordinator, caller, count).await
    };
    match coordinator.deduplicate(caller, run).await {
        Err(error) if count > 0 => Err(after_partial_effect(error)),
        result => result,
    }
}

/// Marks the outdated jobs among `ids`, and returns the positions in `ids` in order of revival.
pub async fn prepare_revival(
    coordinator: &Coordinator,
    barrier: ReadBarrier<'_>,
    caller: &Caller,
    queue: &Queue,
    ids: &[String],
) -> Result<Vec<usize>, RpcError> {
    let anonymous = without_id(caller);
    let local = Local::new(barrier, &anonymous);
    let mut revival = Revival::of(&local, &queue.keys, ids).await?;
    while let Some(txn) = revival.next_supersession(&local).await? {
        coordinator.rpc.write(&anonymous, txn).await?;
    }
    Ok(revival.order(ids))
}

/// Stores `note` under the caller's request ID, if it has one.
async fn remember<N: Message>(
    coordinator: &Coordinator,
    caller: &Caller,
    note: N,
) -> Result<N, RpcError> {
    if !caller.retry_id.is_empty() {
        let caller = with_note(caller, &note);
        coordinator
            .rpc
            .write(&caller, TxnRequest::default())
            .await?;
    }
    Ok(note)
}
