//! The PushJob and PushJobs RPCs.

use baton_proto::etcdserverpb::{TxnRequest, TxnResponse};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::{Batch, InvalidJob, NewJob, duplicate_of, id, stats};
use baton_recipes_core::txn;

use super::queue::{Queue, now};
use crate::base::chaos::{Mutant, planted};
use crate::coordination::Coordinator;
use crate::coordination::dedup::{self, part, with_note};
use crate::rpc::error::RpcError;

/// The dedup note of a push is the random part of its ids, or this value if the queue was full. A draw is never 0.
const FULL: i64 = 0;

impl Queue {
    /// Pushes the job of a PushJob request.
    pub(crate) async fn push_one(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        request: pb::PushJobRequest,
    ) -> Result<pb::PushJobResponse, RpcError> {
        let capacity = request.capacity;
        let job = NewJob::from_request(request, now()).map_err(invalid)?;
        let pushed = self.push(coordinator, caller, vec![job], capacity);
        Ok(pushed.await?.pop().unwrap_or_default())
    }

    /// Pushes the jobs of a PushJobs request, or none if one is invalid.
    pub(crate) async fn push_all(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: Vec<pb::NewJob>,
        capacity: u64,
    ) -> Result<Vec<pb::PushJobResponse>, RpcError> {
        let jobs = jobs.into_iter().map(|job| NewJob::from_proto(job, now()));
        let jobs: Result<Vec<NewJob>, InvalidJob> = jobs.collect();
        let jobs = jobs.map_err(invalid)?;
        self.push(coordinator, caller, jobs, capacity).await
    }

    /// Pushes jobs in order, one transaction per batch. A `capacity` of 0 means no limit.
    async fn push(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        mut jobs: Vec<NewJob>,
        capacity: u64,
    ) -> Result<Vec<pb::PushJobResponse>, RpcError> {
        let mut pushed = Vec::with_capacity(jobs.len());
        for number in 0.. {
            if jobs.is_empty() {
                break;
            }
            // The first batch checks the capacity for all.
            let capacity = if number == 0 { capacity } else { 0 };
            let caller = part(caller, number);
            let batch = self.push_batch(coordinator, &caller, &jobs, capacity);
            let outcome = coordinator.deduplicate_with(&caller, dedup::txn, batch);
            let (random, response) = outcome.await.map_err(|error| match error {
                // That error promises that nothing was pushed.
                RpcError::TooManyRequests if number > 0 => RpcError::Timeout,
                error => error,
            })?;
            if random == FULL {
                return Err(RpcError::QueueFull);
            }
            for (index, job) in jobs.drain(..response.responses.len()).enumerate() {
                let existing = duplicate_of(&response, index);
                pushed.push(pb::PushJobResponse {
                    id: match existing {
                        Some(id) => String::from_utf8_lossy(id).into_owned(),
                        None => job_id(&job, random, index),
                    },
                    existed: existing.is_some(),
                });
            }
        }
        Ok(pushed)
    }

    /// Pushes the longest prefix of `jobs` that forms a batch. Returns the dedup note and one response per job pushed.
    async fn push_batch(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: &[NewJob],
        capacity: u64,
    ) -> Result<(i64, TxnResponse), RpcError> {
        let rpc = &coordinator.rpc;
        if capacity > 0 {
            let counts = self.stats(coordinator, caller).await?;
            let len = counts.free + counts.taken + counts.delayed + counts.behind;
            if !stats::has_room(len, jobs.len(), capacity) {
                if !caller.retry_id.is_empty() {
                    // Record the rejection: a duplicate of this call may have found room on another member.
                    rpc.write(&with_note(caller, &FULL), TxnRequest::default())
                        .await?;
                }
                return Ok((FULL, TxnResponse::default()));
            }
        }
        let random = rpc.lease_ids.draw();
        let mut batch = Batch::default();
        let pushes = jobs.iter().enumerate().map_while(|(index, job)| {
            let is_blocked = batch.add(job)? && !planted(Mutant::GroupFree);
            Some(job.push(&self.keys, &job_id(job, random, index), is_blocked))
        });
        let txn = txn::when(Vec::new(), pushes.collect());
        Ok((random, rpc.write(&with_note(caller, &random), txn).await?))
    }
}

fn invalid(error: InvalidJob) -> RpcError {
    match error {
        InvalidJob::Priority => RpcError::InvalidPriority,
        InvalidJob::Group => RpcError::InvalidGroup,
        InvalidJob::DelayInGroup => RpcError::DelayInGroup,
    }
}

fn job_id(job: &NewJob, random: i64, index: usize) -> String {
    id::new(job.priority, random.cast_unsigned(), Some(index))
}
