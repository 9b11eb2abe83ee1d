//! `Hold` for a queue: claims one job, or resumes a claim.

use std::convert::Infallible;
use std::pin::pin;

use baton_proto::log::QueueClaim;
use baton_proto::v1 as pb;
use baton_proto::v1::hold_response::Event;
use futures_util::FutureExt;
use tokio::time::sleep;

use super::{Hold, Responses, progress_interval, sleep_or_pending};
use crate::job_queue::{ClaimedJob, IdleWorker, Queue, Resumed, Turn, handoff};
use crate::rpc::error::RpcError;

impl Hold {
    /// Acquires a job of `queue`. `attempts` is 0 for that of the queue's policy.
    pub(super) async fn acquire_job(
        &self,
        queue: &Queue,
        attempts: u32,
        responses: &Responses,
    ) -> Result<ClaimedJob, RpcError> {
        let (coordinator, lease) = (&self.coordinator, self.session.lease);
        queue.authorize_worker(coordinator, &self.caller)?;
        if let Some(job) = self.resume_job(queue, attempts).await? {
            return Ok(job);
        }
        let claim = QueueClaim {
            lease,
            label: self.value.clone(),
            most: 1,
            attempts,
            ..QueueClaim::default()
        };
        // If the session is already queued, own its key so that it is deleted with this call. A resumed token that is not that
        // of a claim must be that of this key, or else the call must not claim a job.
        let is_queued = self.resumed != 0
            || coordinator
                .wait_queues
                .any_exists(&self.target.positions(lease, 0));
        let waiter = match is_queued {
            true => Some(self.enter().await?),
            false => None,
        };
        // A resumed waiter holds nothing that the client could rely on.
        self.end_retention();
        // The call has granted its lease or passed a read barrier, so this member's state is current.
        let ahead = if self.is_try() {
            0
        } else {
            queue.waiting(coordinator)
        };
        while queue.claimable(coordinator, ahead + 1)? > ahead {
            if let Some(job) = self.take_turn(queue, &claim, Turn::Claim).await? {
                return Ok(job);
            }
        }
        let waiter = match waiter {
            _ if self.is_try() => return Err(RpcError::NoAvailableJob),
            Some(waiter) => waiter,
            None => self.enter().await?,
        };
        let idle = IdleWorker::new(coordinator, queue, waiter);
        let mut timeout = pin!(sleep_or_pending(self.wait_timeout));
        let mut progress = pin!(self.report_position(&idle, responses));
        let mut denied =
            pin!(coordinator.until_denied(|state| queue.may_work(state, &self.caller)));
        loop {
            let turn = tokio::select! {
                biased;
                error = &mut denied => return Err(error),
                turn = idle.turn(claim.clone()) => turn?.ok_or(RpcError::MutexExpired)?,
                () = &mut timeout => return Err(RpcError::NoAvailableJob),
                never = &mut progress => match never {},
            };
            if let Some(job) = self.take_turn(queue, &claim, turn).await? {
                return Ok(job);
            }
            if timeout.as_mut().now_or_never().is_some() {
                return Err(RpcError::NoAvailableJob);
            }
        }
    }

    /// Resumes only the job with the call's fencing token: the session's other jobs belong to other calls.
    async fn resume_job(
        &self,
        queue: &Queue,
        attempts: u32,
    ) -> Result<Option<ClaimedJob>, RpcError> {
        if self.resumed <= 0 {
            return Ok(None);
        }
        let coordinator = &self.coordinator;
        let delivery = queue.claim_of(coordinator, self.session.lease, self.resumed, attempts)?;
        let Some(delivery) = delivery else {
            return Ok(None);
        };
        let jobs = queue.resume(coordinator, &self.caller, delivery, Resumed::Release);
        Ok(jobs.await?.pop())
    }

    async fn take_turn(
        &self,
        queue: &Queue,
        claim: &QueueClaim,
        turn: Turn,
    ) -> Result<Option<ClaimedJob>, RpcError> {
        let mut claimed = match turn {
            Turn::Claim => {
                let (caller, claim) = (self.caller.clone(), Some(claim.clone()));
                queue
                    .claim(&self.coordinator, caller, Vec::new(), claim, 0)
                    .await?
            }
            Turn::Handoff(handoff) => handoff::receive(handoff).await?,
        };
        Ok(claimed.jobs.pop())
    }

    /// Sends the worker's position, and then each change of it.
    async fn report_position(&self, idle: &IdleWorker<'_>, responses: &Responses) -> Infallible {
        let mut reported = None;
        loop {
            let ahead = idle.ahead();
            if reported.replace(ahead) != Some(ahead) {
                let ahead = u32::try_from(ahead).unwrap_or(u32::MAX);
                self.send(responses, Event::Waiting(pb::Waiting { ahead }))
                    .await;
            }
            sleep(progress_interval(ahead)).await;
        }
    }
}
