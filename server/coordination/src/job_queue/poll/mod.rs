//! The NextJobs and TakeJobs RPCs, for workers that long-poll.
//!
//! On a busy queue, a call is one step, which acknowledges and claims. If that step finds no job, the call may [wait] and propose
//! further steps.
//!
//! A call that resumes a [parked](super::parked) position skips the first step, so an idle worker writes nothing. Its first
//! [part](parts) is then its claim. A retry takes itself for the first attempt and commits that part, which supersedes the waiting call.

mod abandon;
mod parts;
mod position;
mod record;
mod state;
mod wait;

use std::time::Duration;

use baton_proto::log::{Caller, QueueClaim, QueueFinish};
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use tonic::{Code, Response};

use self::state::Poll;
use super::claim::ClaimedJob;
use super::finish::Acknowledged;
use super::idle::Turn;
use super::queue::{Queue, policy_for_worker};
use super::visibility::Visibility;
use crate::Coordinator;
use crate::common::dedup::{after_partial_effect, without_id};
use crate::locks::wait_queue::KeyRef;
use crate::rpc::error::RpcError;
use crate::rpc::receipt::Receipt;

/// Serves TakeJobs, which is NextJobs without acknowledgements.
pub async fn take(
    coordinator: &Coordinator,
    identified: Caller,
    request: pb::TakeJobsRequest,
) -> Result<Response<pb::TakeJobsResponse>, RpcError> {
    let request = pb::NextJobsRequest {
        queue: request.queue,
        most: Some(request.most.max(1)),
        wait_ms: request.wait_ms,
        time_limit_ms: request.time_limit_ms,
        session: request.session,
        attempts: request.attempts,
        value: request.value,
        ..pb::NextJobsRequest::default()
    };
    let response = next(coordinator, identified, request).await?;
    Ok(response.map(|next| pb::TakeJobsResponse {
        jobs: next.jobs,
        session: next.session,
        safe_ms: next.safe_ms,
    }))
}

/// Acknowledges and claims jobs. Returns the claimed jobs to the queue if the response cannot be sent.
pub async fn next(
    coordinator: &Coordinator,
    identified: Caller,
    mut request: pb::NextJobsRequest,
) -> Result<Response<pb::NextJobsResponse>, RpcError> {
    let queue = Queue::new(std::mem::take(&mut request.queue))?;
    let caller = without_id(&identified);
    queue.authorize_worker(coordinator, &caller)?;
    let acks = std::mem::take(&mut request.acknowledge);
    let acks = queue.parse_acks(coordinator, &identified, acks).await?;
    // Without `client_renews`, the time limit is the TTL of the lease.
    let enforces = request.client_renews && request.enforce_time_limit;
    let mut poll = Poll {
        coordinator,
        queue: &queue,
        visibility: Visibility::new(coordinator, &queue, caller, &request),
        claim: QueueClaim {
            label: request.value.into(),
            most: request.most.unwrap_or(1).min(BATCH_MAX as u32),
            attempts: request.attempts,
            enforce_time_limit: enforces,
            time_limit_ms: if enforces { request.time_limit_ms } else { 0 },
            isolate: request.isolate,
            ..QueueClaim::default()
        },
        wait: Duration::from_millis(request.wait_ms.into()),
        session: request.session,
        resumed: None,
        identified,
        number: 0,
        is_retry: false,
        may_find_more: false,
        acknowledged: Acknowledged::default(),
        policy: None,
    };
    let claimed = match request.abandon {
        true => Box::pin(poll.abandon(&acks)).await,
        false => poll.run(&acks).await,
    };
    match claimed {
        Ok(claimed) => poll.respond(claimed),
        Err(error) if poll.acknowledged.revision == 0 || error == RpcError::SupersededByRetry => {
            Err(error)
        }
        Err(error) if error.wire().0 == Code::Unavailable => Err(after_partial_effect(error)),
        // The acknowledgements are committed, so the call has succeeded. The next call reports the error.
        Err(_) => poll.respond(Vec::new()),
    }
}

impl Poll<'_> {
    async fn run(&mut self, acks: &[QueueFinish]) -> Result<Vec<ClaimedJob>, RpcError> {
        let acks = self.commit_oversized(acks).await?;
        let mut jobs = Vec::new();
        if self.has_lost_first_part()? {
            (self.number, self.is_retry, self.may_find_more) = (1, true, true);
        } else if !acks.is_empty() || self.needs_first_step().await? {
            jobs = self.step(acks, Turn::Claim).await?;
        }
        if !jobs.is_empty() || self.claim.most == 0 {
            return Ok(jobs);
        }
        Box::pin(self.keep_trying()).await
    }

    /// Whether the call has waited for so long that the cluster remembers its claim, but no longer its first step.
    fn has_lost_first_part(&self) -> Result<bool, RpcError> {
        Ok(!self.wait.is_zero() && self.recall(1)?.is_some() && self.recall(0)?.is_none())
    }

    /// Whether a call without acknowledgements has a reason to commit a step before it responds or waits.
    async fn needs_first_step(&mut self) -> Result<bool, RpcError> {
        if self.claim.most == 0 {
            return Ok(false);
        }
        if self.queue.claimable(self.coordinator, 1)? > 0 {
            return Ok(true);
        }
        if !self.wait.is_zero() {
            if Box::pin(self.resume_position()).await? {
                return Ok(self.recall(0)?.is_some());
            }
            // The step tells a retry that it is one, and which lease to use.
            return Ok(self.identified.call.is_some());
        }
        // This member may lag.
        Box::pin(self.coordinator.core().read_barrier()).await?;
        Ok(self.queue.claimable(self.coordinator, 1)? > 0 || self.recall(0)?.is_some())
    }

    fn respond(self, claimed: Vec<ClaimedJob>) -> Result<Response<pb::NextJobsResponse>, RpcError> {
        let policy = match self.policy {
            Some(policy) => policy,
            None => self.queue.policy(self.coordinator)?,
        };
        let (claims, jobs): (Vec<_>, _) =
            claimed.into_iter().map(|it| (it.key_ref, it.job)).unzip();
        let mut response = Response::new(pb::NextJobsResponse {
            jobs,
            session: self.visibility.lease,
            safe_ms: self.visibility.safe_ms(),
            lost: self.acknowledged.lost,
            policy: policy_for_worker(policy),
            revision: self.acknowledged.revision,
            has_job_options: true,
            has_job_pipelines: true,
        });
        if !claims.is_empty() {
            let receipt = Receipt::new(move || claims.iter().for_each(KeyRef::keep));
            response.extensions_mut().insert(receipt);
        }
        Ok(response)
    }
}
