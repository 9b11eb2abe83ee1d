//! Claiming jobs for a worker, and resuming its claims after a retry or failover.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_recipes_core::job_queue::{Candidate, Claimant, Dir, Disposition, Finish};
use baton_recipes_core::txn;
use baton_recipes_core::txn::response;
use bytes::Bytes;

use super::queue::{Queue, now};
use crate::base::core_thread::pausable;
use crate::coordination::Coordinator;
use crate::coordination::wait_queue::{self, KeyRef};
use crate::rpc::error::RpcError;

/// A client that claims jobs.
#[derive(Clone, Debug)]
pub(crate) struct Worker {
    pub caller: Caller,
    pub lease: i64,
    /// The worker's label.
    pub value: Bytes,
    /// Maximum attempts before a job is dead-lettered.
    pub attempts: Option<u32>,
}

/// A job and its claim. Dropping it releases the claim.
#[derive(Debug)]
pub(crate) struct ClaimedJob {
    pub claim: Bytes,
    pub job: pb::Job,
    pub key_ref: KeyRef,
}

impl Queue {
    /// Claims up to `limit` available jobs without waiting. Claims whose outcome is unknown expire with the lease.
    pub(crate) async fn claim(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        limit: usize,
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        loop {
            self.promote_due(coordinator, &worker.caller).await?;
            let reservation = self.reserve(coordinator, limit);
            if reservation.jobs.is_empty() {
                return Ok(Vec::new());
            }
            // A task outlives a cancelled call, and releases the jobs by dropping them.
            let (queue, for_task, worker) = (self.clone(), coordinator.clone(), worker.clone());
            let task = tokio::spawn(pausable(async move {
                queue
                    .propose_claims(&for_task, &worker, &reservation.jobs)
                    .await
            }));
            let (jobs, won) = task.await.map_err(|_| RpcError::Stopped)??;
            coordinator.job_queues.spread.record(won);
            // Each lost race leaves fewer available jobs, so the loop ends.
            if !jobs.is_empty() {
                return Ok(jobs);
            }
        }
    }

    /// Resumes the claims that the worker's lease has made after `revision`.
    pub(super) async fn resume_since(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        revision: i64,
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        self.resume(coordinator, worker, BATCH_MAX, |token| token > revision)
            .await
    }

    /// Resumes the claim with this fencing token, if the worker's lease still has it.
    pub(crate) async fn resume_one(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        fencing_token: i64,
    ) -> Result<Option<ClaimedJob>, RpcError> {
        let jobs = self.resume(coordinator, worker, 1, |token| token == fencing_token);
        Ok(jobs.await?.pop())
    }

    async fn resume(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        limit: usize,
        is_wanted: impl Fn(i64) -> bool,
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        let mut held: Vec<Candidate> = {
            let state = coordinator.core().state().read();
            let keys = state.lease(worker.lease).map(|lease| &lease.keys);
            keys.into_iter()
                .flatten()
                .filter_map(|key| self.candidate_by_id(&state, self.keys.id(Dir::Claim, key)?))
                .filter(|job| is_wanted(job.claimed_at))
                .take(limit)
                .collect()
        };
        if held.is_empty() {
            return Ok(Vec::new());
        }
        held.sort();
        // The call that made the claims may be on another member and about to release them.
        let claims = held.iter().map(|job| self.keys.key(Dir::Claim, &job.id));
        coordinator
            .wait_queues
            .take_over(claims, worker.lease)
            .await?;
        Ok(self.propose_claims(coordinator, worker, &held).await?.0)
    }

    /// Claims the candidates that are unchanged, and dead-letters those without attempts left. Returns the deliverable jobs
    /// and the number of claims won.
    async fn propose_claims(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        candidates: &[Candidate],
    ) -> Result<(Vec<ClaimedJob>, usize), RpcError> {
        let claimant = Claimant {
            lease: worker.lease,
            label: &worker.value,
            counts_attempts: worker.attempts.is_some(),
        };
        let claims = candidates
            .iter()
            .map(|job| txn::nested(job.claim(&self.keys, claimant)));
        let txn = txn::when(Vec::new(), claims.collect());
        let committed = coordinator.core().propose(&worker.caller, txn).await?;
        let (mut jobs, mut won) = (Vec::new(), 0);
        for (index, candidate) in candidates.iter().enumerate() {
            let claimed = response::nested(&committed.response, index)
                .and_then(|response| candidate.claimed(response, committed.revision));
            let Some(claimed) = claimed else { continue };
            won += 1;
            let claim = self.keys.key(Dir::Claim, &candidate.id);
            let revisions = wait_queue::Claim {
                create_revision: claimed.job.token,
                mod_revision: committed.revision,
                held_before: false,
            };
            let key_ref = coordinator.wait_queues.own(&claim, revisions);
            // A resumed claim is not a new attempt.
            if candidate.is_available()
                && let Some(dead) = claimed.exhausted(worker.attempts, now())
            {
                let dead = vec![Finish::new(
                    claimed.job,
                    Disposition::Dead(dead),
                    Vec::new(),
                )];
                self.finish(coordinator, &worker.caller, dead, |_| ())
                    .await?;
                key_ref.keep();
                continue;
            }
            let job = claimed.into_proto();
            jobs.push(ClaimedJob {
                claim,
                job,
                key_ref,
            });
        }
        Ok((jobs, won))
    }
}
