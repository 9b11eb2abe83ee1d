//! Server schedules: the SetSchedule and DeleteSchedule RPCs. [`baton_recipes_core::cron::schedule`] defines the keys and
//! transactions.

mod list;
mod scheduler;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::cron::schedule::{Keys, PER_QUEUE_MAX, Stored, specs};
use baton_recipes_core::{cron, txn};
use baton_state_machine::{Access, KeyRange, Remembered, Response};
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::{Core, ReadBarrier, scan};
use bytes::Bytes;

pub use self::list::{all, list};
pub(crate) use self::scheduler::run;
use crate::rpc::error::RpcError;
use crate::{Coordinator, check_name};

/// Number of keys that one read of an enumeration returns.
const KEYS_PER_READ: usize = 1000;

/// Creates, replaces, pauses or resumes a schedule.
pub async fn set(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::SetScheduleRequest,
) -> Result<pb::ScheduleInfo, RpcError> {
    let core = coordinator.core();
    let wanted = request
        .schedule
        .ok_or_else(|| invalid("the field \"schedule\" is required".to_owned()))?;
    let keys = Keys::new(&wanted.queue, &wanted.name).map_err(invalid)?;
    let fields = [
        ("tenant", !wanted.tenant.is_empty()),
        ("key", !wanted.key.is_empty()),
        ("attempts", wanted.attempts > 0),
    ];
    coordinator.check_new_fields(fields).await?;
    let barrier = core.read_barrier().await?;
    // The leader pushes without a caller, so the schedule's author must be allowed to push.
    authorize(barrier, caller, &keys)?;
    let write = async {
        loop {
            let stored = read(core, &keys).await?.0;
            let Some(txn) = stored
                .set(wanted.clone(), now(coordinator.core()), jiff::tz::db())
                .map_err(invalid)?
            else {
                return Ok(());
            };
            if !stored.exists() {
                check_new(barrier, &keys)?;
            }
            if coordinator.rpc.write(caller, txn).await?.succeeded {
                return Ok(());
            }
        }
    };
    coordinator
        .deduplicate_with(caller, |_| Some(()), write)
        .await?;
    Ok(list::describe(core, &keys).await?.unwrap_or_default())
}

fn check_new(barrier: ReadBarrier<'_>, keys: &Keys) -> Result<(), RpcError> {
    let state = barrier.state();
    if state.count_keys(&under(specs(&keys.queue))) >= PER_QUEUE_MAX {
        let queue = keys.queue.name();
        return Err(invalid(format!(
            "queue {queue:?} has the maximum of {PER_QUEUE_MAX} schedules: delete one first"
        )));
    }
    Ok(())
}

/// Deletes a schedule.
pub async fn delete(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::DeleteScheduleRequest,
) -> Result<pb::DeleteScheduleResponse, RpcError> {
    let replay = |first: Remembered| match first.response {
        Some(Response::Txn(response)) => Some(response),
        _ => None,
    };
    if request.queue.is_empty() {
        let write = coordinator
            .rpc
            .write(caller, cron::delete(&check_name(request.name)?));
        let deleted = coordinator
            .deduplicate_with(caller, replay, write)
            .await?
            .succeeded;
        return Ok(pb::DeleteScheduleResponse { deleted });
    }
    let keys = Keys::new(&request.queue, &request.name).map_err(invalid)?;
    let write = coordinator.rpc.write(caller, keys.delete());
    let stored = Stored::new(
        keys,
        &coordinator.deduplicate_with(caller, replay, write).await?,
    );
    if let Some(job) = stored
        .progress
        .as_ref()
        .and_then(|progress| progress.job.as_ref())
    {
        // A marker that stays behind is harmless.
        let unmark = txn::when(
            Vec::new(),
            vec![txn::delete(&stored.keys.queue.schedule_marker(job))],
        );
        let _ = coordinator.core().propose(INTERNAL_CALLER, unmark).await;
    }
    Ok(pb::DeleteScheduleResponse {
        deleted: stored.exists(),
    })
}

fn authorize(barrier: ReadBarrier<'_>, caller: &Caller, keys: &Keys) -> Result<(), RpcError> {
    barrier.core().recheck_credentials(caller)?;
    let (state, queue) = (barrier.state(), under(keys.queue.root().to_owned().into()));
    let permissions = state.auth().permissions_of(Some(caller))?;
    permissions.check(Access::Read, &queue)?;
    Ok(permissions.check(Access::Write, &queue)?)
}

/// Reads a schedule from this member's state, without authorization. Also returns the revision of the read.
async fn read(core: &Core, keys: &Keys) -> Result<(Stored, i64), RpcError> {
    let (response, revision) = scan::internal_txn(core, &keys.read()).await?;
    Ok((Stored::new(keys.clone(), &response), revision))
}

/// Returns up to `limit` keys under `prefix` that follow the key `after`, without authorization. Empty at the end.
async fn keys_after(
    core: &Core,
    prefix: &Bytes,
    after: &[u8],
    limit: usize,
) -> Result<Vec<Bytes>, RpcError> {
    let all = txn::prefix(prefix);
    let start = Bytes::from([after, b"\0"].concat()).max(all.key.clone());
    if start >= all.range_end || core.stale_state().count_keys(&under(prefix.clone())) == 0 {
        return Ok(Vec::new());
    }
    let request = RangeRequest {
        key: start,
        keys_only: true,
        limit: limit as i64,
        ..all
    };
    let (response, _) =
        scan::internal_txn(core, &txn::when(Vec::new(), vec![txn::range(request)])).await?;
    Ok(txn::response::pairs(&response, 0)
        .iter()
        .map(|pair| pair.key.clone())
        .collect())
}

fn under(prefix: Bytes) -> KeyRange {
    let end = txn::prefix_end(&prefix);
    KeyRange::new(prefix, end)
}

fn invalid(message: String) -> RpcError {
    RpcError::InvalidSchedule(message.into())
}

/// Returns the cluster time, as Unix time in seconds.
fn now(core: &Core) -> u64 {
    core.clock().now().as_secs()
}
