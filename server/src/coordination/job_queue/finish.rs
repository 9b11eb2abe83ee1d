//! The AcknowledgeJob(s), FailJob and ReturnJob RPCs.

use baton_proto::etcdserverpb::{RangeRequest, RequestOp};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::job_result::Content;
use baton_recipes_core::job_queue::policy::{BATCH_MAX, Backoff};
use baton_recipes_core::job_queue::{
    Dir, Disposition, Finish, HeldJob, JobMetadata, Shape, finish, id,
};
use baton_recipes_core::txn;
use bytes::Bytes;
use prost::Message;

use super::queue::{Queue, millis, now, random};
use crate::base::chaos::{Mutant, planted};
use crate::coordination::dedup::{part, with_note};
use crate::coordination::{Coordinator, read};
use crate::core::scan;
use crate::rpc::error::RpcError;

impl Queue {
    /// Acknowledges jobs and writes their results. Returns the ids of the jobs whose fencing token is stale.
    pub(crate) async fn acknowledge(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: Vec<pb::DoneJob>,
    ) -> Result<Vec<String>, RpcError> {
        self.authorize(coordinator, caller)?;
        let mut lost = Vec::new();
        for (number, jobs) in jobs.chunks(BATCH_MAX).enumerate() {
            let caller = part(caller, number);
            let batch = self.acknowledge_batch(coordinator, &caller, jobs);
            lost.extend(coordinator.deduplicate(&caller, batch).await?.lost);
        }
        Ok(lost)
    }

    async fn acknowledge_batch(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        jobs: &[pb::DoneJob],
    ) -> Result<pb::AcknowledgeJobsResponse, RpcError> {
        let (mut acks, mut lost) = (Vec::new(), Vec::new());
        for job in jobs {
            match self
                .held(coordinator, caller, &job.id, job.fencing_token)
                .await
            {
                Ok(held) => {
                    let results = job.results.iter().cloned().map(put_result).collect();
                    acks.push(Finish::new(held, Disposition::Ack, results));
                }
                Err(RpcError::JobNotHeld) if planted(Mutant::LostUnsaid) => {}
                Err(RpcError::JobNotHeld) => lost.push(job.id.clone()),
                Err(error) => return Err(error),
            }
        }
        let response = |lost_later: &[String]| pb::AcknowledgeJobsResponse {
            lost: lost.iter().chain(lost_later).cloned().collect(),
        };
        let lost_later = self.finish(coordinator, caller, acks, response).await?;
        Ok(response(&lost_later))
    }

    /// Schedules a retry of a failed job, or dead-letters it after its last attempt.
    pub(crate) async fn fail(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        request: &pb::FailJobRequest,
    ) -> Result<pb::FailJobResponse, RpcError> {
        self.authorize(coordinator, caller)?;
        let (id, token) = (&request.id, request.fencing_token);
        let mut job = self.held(coordinator, caller, id, token).await?;
        if let Some(payload) = &mut job.plain_payload {
            let entry = read(coordinator, caller, &self.keys.key(Dir::Job, id)).await?;
            *payload = entry.ok_or(RpcError::JobNotHeld)?.value;
        }
        let dead = job.is_last_attempt(Some(request.attempts).filter(|max| *max > 0));
        let (disposition, retry_ms) = if dead {
            (job.dead_letter(&request.reason, now()), 0)
        } else {
            let backoff = || millis(Backoff::default().delay(job.attempt, random(coordinator)));
            let delay = request.retry_ms.unwrap_or_else(backoff);
            (
                job.retry(&request.reason, now().saturating_add(delay)),
                delay,
            )
        };
        let response = pb::FailJobResponse { dead, retry_ms };
        let failed = vec![Finish::new(job, disposition, Vec::new())];
        let lost = self
            .finish(coordinator, caller, failed, |_| response)
            .await?;
        lost.is_empty()
            .then_some(response)
            .ok_or(RpcError::JobNotHeld)
    }

    /// Puts a job back at its old position.
    pub(crate) async fn release(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        id: &str,
        fencing_token: i64,
    ) -> Result<(), RpcError> {
        self.authorize(coordinator, caller)?;
        let job = self.held(coordinator, caller, id, fencing_token).await?;
        let mut txn = job.release(&self.keys);
        txn.failure.push(txn::range(RangeRequest {
            key: self.keys.key(Dir::Claim, id),
            keys_only: true,
            ..RangeRequest::default()
        }));
        match coordinator.rpc.write(caller, txn).await?.succeeded {
            true => Ok(()),
            false => Err(RpcError::JobNotHeld),
        }
    }

    /// Looks up the job that is claimed with this fencing token. The payload of a plain job is left empty.
    async fn held(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        id: &str,
        token: i64,
    ) -> Result<HeldJob, RpcError> {
        // Token 0 would match a missing claim.
        if !id::is_valid(id) || token <= 0 {
            return Err(RpcError::JobNotHeld);
        }
        let core = coordinator.core();
        let [claim, attempt, plain] =
            [Dir::Claim, Dir::Attempt, Dir::Job].map(|dir| self.keys.key(dir, id));
        let is_held = || core.state().read().create_revision(&claim) == Some(token);
        if !is_held() {
            // This member may lag.
            core.read_barrier().await?;
            if !is_held() {
                return Err(RpcError::JobNotHeld);
            }
        }
        let [is_plain, has_attempt] = {
            let state = core.state().read();
            [&plain, &attempt].map(|key| state.create_revision(key).is_some())
        };
        let metadata = match is_plain {
            true => JobMetadata::default(),
            false => {
                let entry = read(coordinator, caller, &self.keys.key(Dir::Item, id)).await?;
                JobMetadata::decode(&entry.ok_or(RpcError::JobNotHeld)?.value)
            }
        };
        let attempt = match has_attempt {
            true => read(coordinator, caller, &attempt).await?,
            false => None,
        };
        let payload = is_plain.then(Bytes::new);
        Ok(HeldJob::new(
            id.to_owned(),
            token,
            payload,
            metadata,
            attempt.as_ref(),
        ))
    }

    /// Finishes, in one transaction, the jobs that are still claimed, and returns the ids of the others. `note` turns those ids
    /// into the response that a retry of the call gets.
    pub(super) async fn finish<N: Message>(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        mut jobs: Vec<Finish>,
        note: impl Fn(&[String]) -> N,
    ) -> Result<Vec<String>, RpcError> {
        let mut lost = Vec::new();
        while !jobs.is_empty() {
            for job in &mut jobs {
                if let Some(request) = job.successor_request(&self.keys) {
                    let (group, revision) =
                        scan::range(coordinator.core(), caller, &request).await?;
                    job.set_successor(&self.keys, &group.kvs, revision);
                }
            }
            let txn = finish(&self.keys, &jobs, Shape::Server);
            let caller = with_note(caller, &note(&lost));
            let response = coordinator.rpc.write(&caller, txn).await?;
            if response.succeeded {
                break;
            }
            for (index, job) in std::mem::take(&mut jobs).into_iter().enumerate() {
                match job.is_lost(&response, index) {
                    true => lost.push(job.job.id),
                    false => jobs.push(job),
                }
            }
        }
        Ok(lost)
    }
}

fn put_result(result: pb::JobResult) -> RequestOp {
    let value = match result.content {
        Some(Content::Text(text)) => text.into(),
        Some(Content::Data(data)) => data,
        None => Bytes::new(),
    };
    txn::put(&result.key.into(), value, 0)
}
