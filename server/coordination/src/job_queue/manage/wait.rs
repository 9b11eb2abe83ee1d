//! The WaitForJob RPC. A call watches only the keys of its own job, so other jobs of the queue cost it nothing.

use std::time::Duration;

use baton_proto::log::Caller;
use baton_proto::v1::{self as pb, JobState};
use baton_recipes_core::job_queue::Dir;
use baton_state_machine::{Access, State};
use tokio::time::sleep;

use super::get_job;
use crate::Coordinator;
use crate::common::ChangeListener;
use crate::job_queue::Queue;
use crate::rpc::error::RpcError;

/// Returns a job once it is completed or dead, or in any state once the wait has passed.
pub async fn wait_for_job(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::WaitForJobRequest,
) -> Result<pb::JobInfo, RpcError> {
    let pb::WaitForJobRequest { queue, id, wait_ms } = request;
    let request = pb::GetJobRequest { queue, id };
    if wait_ms == 0 {
        return get_job(coordinator, caller, request).await;
    }
    let (core, queue) = (coordinator.core(), Queue::new(request.queue.clone())?);
    let timeout = sleep(Duration::from_millis(wait_ms.into()));
    let barrier = core.read_barrier().await?;
    let caller = coordinator.established(caller)?;
    let all_keys = queue.all_keys();
    let denied = coordinator.until_denied(|state| {
        let permissions = state.auth().permissions_of(Some(&caller))?;
        permissions.check(Access::Read, &all_keys)
    });
    tokio::pin!(timeout, denied);

    let keys =
        [Dir::Job, Dir::Body, Dir::Dead, Dir::Done].map(|dir| queue.keys.key(dir, &request.id));
    let changes = ChangeListener::of_keys(core, keys.clone());
    // The state's lock is held for a whole log entry, so this never sees a job between its removal and its completion.
    let is_live = |state: &State| {
        let [plain, body, dead, done] = keys
            .each_ref()
            .map(|key| state.create_revision(key).is_some());
        (plain || body) && !dead && !done
    };
    loop {
        if !is_live(&barrier.state()) {
            let job = Box::pin(get_job(coordinator, &caller, request.clone())).await?;
            // A dead job may have been revived in the meantime.
            if matches!(job.state(), JobState::Completed | JobState::Dead) {
                return Ok(job);
            }
        }
        tokio::select! {
            biased;
            error = &mut denied => return Err(error),
            () = &mut timeout => return Box::pin(get_job(coordinator, &caller, request)).await,
            () = changes.next() => {}
        }
    }
}
