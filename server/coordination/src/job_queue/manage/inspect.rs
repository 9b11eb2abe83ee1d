//! The ListQueues, GetQueue, ListJobs and GetJob RPCs.

use std::collections::BTreeMap;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::Keys;
use baton_recipes_core::job_queue::manage::{self, ManageError, Reader};
use batond_base::core_thread;

use super::age::oldest_available;
use super::claims;
use super::local::Local;
use super::names::queues;
use crate::Coordinator;
use crate::common::page::Filter;
use crate::job_queue::Queue;
use crate::job_queue::queue::{now, read_state};
use crate::rpc::error::RpcError;

async fn info(
    coordinator: &Coordinator,
    local: &Local<'_>,
    keys: &Keys,
) -> Result<pb::QueueInfo, RpcError> {
    let mut info = manage::info(local, keys).await?;
    let stats = info.stats.unwrap_or_default();
    if stats.free + stats.delayed > 0 {
        // Each job may have a priority of its own.
        core_thread::leave_to_visit((stats.free + stats.taken) as usize).await;
        info.oldest_age_ms = oldest_available(coordinator, keys);
    }
    if stats.taken > 0 {
        claims::count(coordinator, keys, &mut info).await?;
    }
    // Each job may have a tenant or a set of its own.
    core_thread::leave_to_visit((stats.taken + stats.delayed + stats.behind + stats.dead) as usize)
        .await;
    (info.tenants, info.sets, info.held_back_by) = read_state(coordinator, |state, values| {
        (
            state.largest_tenants(keys, values),
            state.awaited_sets(keys, values),
            state.held_back_by(keys, values).unwrap_or_default(),
        )
    })?;
    Ok(info)
}

/// Describes all queues, without a read barrier or authorization.
pub async fn all_queues(coordinator: &Coordinator) -> Result<Vec<pb::QueueInfo>, RpcError> {
    let (local, mut all) = (Local::internal(coordinator), Vec::new());
    for keys in queues(coordinator.core(), None) {
        all.push(info(coordinator, &local, &keys).await?);
    }
    Ok(all)
}

/// Counts the jobs that the capacity limits, for each of `queues` that has a capacity.
pub fn direct_jobs(coordinator: &Coordinator, queues: &[pb::QueueInfo]) -> BTreeMap<String, u64> {
    let count = |info: &pb::QueueInfo| {
        info.policy?.capacity?;
        let keys = Keys::new(&info.queue).ok()?;
        let len = coordinator.core().stale_state().direct_len(&keys);
        Some((info.queue.clone(), len))
    };
    queues.iter().filter_map(count).collect()
}

/// The ListQueues RPC: returns one page of the queues that the caller may read.
pub async fn list_queues(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ListQueuesRequest,
) -> Result<pb::ListQueuesResponse, RpcError> {
    let invalid_cursor = |_| Local::error(ManageError::InvalidCursor(request.after.clone()));
    let after = (!request.after.is_empty()).then(|| Keys::new(&request.after));
    let after = after.transpose().map_err(invalid_cursor)?;
    let core = coordinator.core();
    let local = Local::new(core.read_barrier().await?, caller);
    core.recheck_credentials(caller)?;
    let (mut page, filter) = (
        pb::ListQueuesResponse::default(),
        Filter::new(&request.filter),
    );
    for keys in queues(core, after.as_ref()) {
        tokio::task::consume_budget().await;
        if !filter.matches(keys.name()) {
            continue;
        }
        let info = match info(coordinator, &local, &keys).await {
            Err(RpcError::PermissionDenied) => continue,
            info => info?,
        };
        if page.queues.len() == manage::page_size(request.most) {
            page.next = page.queues[page.queues.len() - 1].queue.clone();
            break;
        }
        page.queues.push(info);
    }
    Ok(page)
}

/// The GetQueue RPC: returns a queue's policy and job counts. An unused queue is reported as empty.
pub async fn get_queue(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::GetQueueRequest,
) -> Result<pb::QueueInfo, RpcError> {
    let queue = Queue::new(request.queue)?;
    let local = Local::new(coordinator.core().read_barrier().await?, caller);
    info(coordinator, &local, &queue.keys).await
}

/// The ListJobs RPC: returns one page of a queue's jobs in one state, without claiming them.
pub async fn list_jobs(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ListJobsRequest,
) -> Result<pb::ListJobsResponse, RpcError> {
    let queue = Queue::new(request.queue.clone())?;
    let local = Local::new(coordinator.core().read_barrier().await?, caller);
    manage::jobs(&local, &queue.keys, &request, now(coordinator)).await
}

/// The GetJob RPC: returns one job in any state, without claiming it.
pub async fn get_job(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::GetJobRequest,
) -> Result<pb::JobInfo, RpcError> {
    let queue = Queue::new(request.queue)?;
    let local = Local::new(coordinator.core().read_barrier().await?, caller);
    let job = manage::job(&local, &queue.keys, &request.id, now(coordinator)).await?;
    job.ok_or(RpcError::JobNotFound)
}
