//! Acknowledging jobs, alone or together with the next claim.

use std::borrow::Borrow;
use std::future::pending;

use baton_client::pb::request_op::Request;
use baton_client::pb::{PutRequest, RequestOp};
use baton_client::{Op, v1};
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_recipes_core::job_queue::{Dir, Disposition, Finish};
use baton_recipes_core::txn::delete;

use super::finish::Finished;
use super::handle::{BYTES_MAX, Queue, SessionQueue};
use super::id::JobId;
use super::job::Job;
use crate::Error;
use crate::task::run_detached;

/// A server's default `--max-txn-ops`. A nested transaction gets what the longest list of its parent leaves.
const TXN_OPS_MAX: usize = 128;
/// Baton also limits the conditions and operations of all nesting levels together.
const TOTAL_OPS_MAX: usize = 8 * TXN_OPS_MAX;
/// Maximum operations that remove one job.
const JOB_OPS_MAX: usize = 8;

/// A job to acknowledge, and its results.
type Ack<J> = (J, Vec<RequestOp>);

/// The result of acknowledging a batch of jobs.
#[derive(Default)]
pub(super) struct Acked {
    revision: i64,
    /// The jobs that were skipped because their claims were gone.
    pub lost: Vec<JobId>,
    /// The jobs that were claimed afterwards.
    pub next: Vec<Job>,
}

impl Job {
    /// Acknowledges the job, which deletes it, and returns the revision. The same commit stores its [output](Self::set_output)
    /// and pushes its [follow-ups](Self::then_push).
    ///
    /// Once polled, this runs in a task and completes even if you drop the future.
    ///
    /// # Errors
    /// [`Error::Stale`] if the claim was already lost: the job was cancelled, or another worker may hold it or have finished it.
    /// [`Error::Client`] if the server rejected the request, in which case the job is released, or, with an unknown outcome, if
    /// the session ended before a response arrived.
    pub async fn ack(self) -> Result<i64, Error> {
        Ok(self.ack_detached(Vec::new(), 0).await?.0)
    }

    /// Acknowledges the job and writes its results in one transaction. Only one of all the workers that ever claim the job
    /// succeeds.
    ///
    /// The operations are puts and deletes, at most ten fewer than the server's `--max-txn-ops` (128 by default).
    ///
    /// Any result other than a put with a UTF-8 key and no options needs a plain transaction, as every acknowledgement does on
    /// etcd. That transaction does not [retain](crate::QueuePolicy::completed_retention) the job, and does not wake a job that
    /// waits to [run after](crate::OnDuplicate::RunAfter) it, which therefore starts late.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the job has an output or follow-ups and needs a plain transaction. Otherwise the same as
    /// [`ack`](Self::ack).
    pub async fn ack_with<O: Into<Op>>(
        self,
        results: impl IntoIterator<Item = O>,
    ) -> Result<i64, Error> {
        let results = request_ops(results);
        Ok(self.ack_detached(results, 0).await?.0)
    }

    /// Acknowledges the job and claims the next one, if one is available. On Baton, both take a single commit, which doubles a busy
    /// worker's throughput.
    ///
    /// If you drop the future, the job is still acknowledged, and the next job is released.
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack). No job stays claimed.
    pub async fn ack_and_try_pop(self) -> Result<Option<Job>, Error> {
        Ok(self.ack_detached(Vec::new(), 1).await?.1)
    }

    async fn ack_detached(
        self,
        results: Vec<RequestOp>,
        claim: usize,
    ) -> Result<(i64, Option<Job>), Error> {
        run_detached(async move { self.report_success(results, claim).await }).await
    }

    /// Acknowledges the job and claims up to `claim` jobs, which is 0 or 1. Returns the revision and the next job.
    pub(super) async fn report_success(
        &self,
        results: Vec<RequestOp>,
        claim: usize,
    ) -> Result<(i64, Option<Job>), Error> {
        let mut acked = self
            .claim
            .queue
            .ack_batch(&[(self, results)], claim)
            .await?;
        match acked.lost.is_empty() {
            true => Ok((acked.revision, acked.next.pop())),
            false => Err(self.claim.stale()),
        }
    }
}

impl Queue {
    /// Acknowledges jobs in batches of up to 60. Returns the jobs that were not acknowledged because their claims were already
    /// lost: other workers may hold them or have finished them.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a job belongs to another queue, and the same as [`Job::ack`]. Unacknowledged jobs are released.
    pub async fn ack_all(&self, jobs: impl IntoIterator<Item = Job>) -> Result<Vec<JobId>, Error> {
        Ok(self.ack_all_and_try_pop(jobs, 0).await?.0)
    }

    /// Like [`ack_all`](Self::ack_all), but writes each job's results atomically with its acknowledgement, as
    /// [`Job::ack_with`] does. No two jobs may write the same key.
    ///
    /// # Errors
    /// The same as [`ack_all`](Self::ack_all).
    pub async fn ack_all_with<O: Into<Op>, R: IntoIterator<Item = O>>(
        &self,
        jobs: impl IntoIterator<Item = (Job, R)>,
    ) -> Result<Vec<JobId>, Error> {
        let with_results = |(job, results): (Job, R)| (job, request_ops(results));
        let jobs = jobs.into_iter().map(with_results).collect();
        Ok(self.ack_in_batches(jobs, 0).await?.0)
    }

    /// Like [`ack_all`](Self::ack_all), but also claims up to `most` available jobs (maximum 60), as [`Job::ack_and_try_pop`] does.
    /// Returns the jobs whose claims were lost, and the new jobs.
    ///
    /// # Errors
    /// The same as [`ack_all`](Self::ack_all).
    pub async fn ack_all_and_try_pop(
        &self,
        jobs: impl IntoIterator<Item = Job>,
        most: usize,
    ) -> Result<(Vec<JobId>, Vec<Job>), Error> {
        let jobs: Vec<_> = jobs.into_iter().map(|job| (job, Vec::new())).collect();
        if jobs.is_empty() && most > 0 {
            return Ok((Vec::new(), self.try_pop_many(most).await?));
        }
        self.ack_in_batches(jobs, most.min(BATCH_MAX)).await
    }

    async fn ack_in_batches(
        &self,
        jobs: Vec<Ack<Job>>,
        claim: usize,
    ) -> Result<(Vec<JobId>, Vec<Job>), Error> {
        let is_foreign = |(job, _): &&Ack<Job>| job.claim.queue.name() != self.name();
        if let Some((job, _)) = jobs.iter().find(is_foreign) {
            return Err(Error::Invalid(format!(
                "job {} belongs to queue {:?}: acknowledge it there",
                job.id(),
                job.claim.queue.name()
            )));
        }
        let queue = self.clone();
        run_detached(async move {
            let queue = queue.bind().await?;
            let (mut rest, mut lost, mut next) = (&jobs[..], Vec::new(), Vec::new());
            while !rest.is_empty() {
                let shapes = rest[..compatible_len(rest)]
                    .iter()
                    .map(|(job, results)| (job.group().is_some(), &results[..]));
                let batch;
                (batch, rest) = rest.split_at(batch_len(shapes));
                let acked = queue
                    .ack_batch(batch, if rest.is_empty() { claim } else { 0 })
                    .await?;
                lost.extend(acked.lost);
                next = acked.next;
            }
            Ok((lost, next))
        })
        .await
    }
}

impl SessionQueue {
    /// Acknowledges, in one transaction, the jobs that are still claimed. Then claims up to `claim` jobs. Not cancel safe.
    pub(super) async fn ack_batch<J: Borrow<Job>>(
        &self,
        batch: &[Ack<J>],
        claim: usize,
    ) -> Result<Acked, Error> {
        let jobs = || batch.iter().map(|(job, _)| job.borrow());
        jobs().for_each(Job::settle);
        let acked = match batch.iter().map(done_job).collect() {
            Some(acknowledge) => self.ack_on_server(acknowledge, claim).await,
            None => Box::pin(self.ack_portable(batch, claim)).await,
        };
        if acked.is_err() {
            jobs().for_each(Job::unsettle);
        }
        acked
    }

    async fn ack_on_server(
        &self,
        acknowledge: Vec<v1::DoneJob>,
        claim: usize,
    ) -> Result<Acked, Error> {
        let request = v1::NextJobsRequest {
            acknowledge,
            ..self.next_request(claim)
        };
        let mut response = self.next_jobs(request, pending()).await?;
        let lost = std::mem::take(&mut response.lost)
            .into_iter()
            .filter_map(JobId::from_string);
        Ok(Acked {
            revision: response.revision,
            lost: lost.collect(),
            next: self.delivered(response)?,
        })
    }

    async fn ack_portable<J: Borrow<Job>>(
        &self,
        batch: &[Ack<J>],
        claim: usize,
    ) -> Result<Acked, Error> {
        let (mut acked, mut acks) = (Acked::default(), Vec::with_capacity(batch.len()));
        for (job, results) in batch {
            let job: &Job = job.borrow();
            let (claim, mut results) = (&job.claim, results.clone());
            if !claim.effects.lock().is_empty() {
                let why = "the results of a job with an output or follow-ups must be puts with \
                           UTF-8 keys and no options";
                return Err(Error::Invalid(why.to_owned()));
            }
            // The server cleans up a leftover run only at its deadline, which these may lack.
            let may_have_run =
                claim.is_isolated || claim.attempt > 1 || job.progress.get().is_some();
            if !claim.is_portable() && may_have_run {
                results.push(delete(&self.inner.keys.key(Dir::Run, job.id().as_str())));
            }
            let held = claim.held().await?;
            acks.push(Finish::new(held, Disposition::Ack, results));
        }
        while !acks.is_empty() {
            match self.inner.finish(&mut acks).await? {
                Finished::At(revision) => {
                    acked.revision = revision;
                    break;
                }
                Finished::Lost(indexes) => {
                    let id = |index: &usize| JobId::parse(&acks[*index].job.id);
                    acked.lost.extend(indexes.iter().filter_map(id));
                    for index in indexes.into_iter().rev() {
                        acks.remove(index);
                    }
                }
            }
        }
        if claim > 0 {
            // An error must not hide the acknowledgement. The worker's next `pop` reports it.
            acked.next = self.try_pop_many(claim).await.unwrap_or_default();
        }
        Ok(acked)
    }
}

pub(super) fn request_ops<O: Into<Op>>(ops: impl IntoIterator<Item = O>) -> Vec<RequestOp> {
    ops.into_iter().map(|op| op.into().op).collect()
}

/// Returns `None` if the claim is portable, or the RPC cannot express a result.
fn done_job<J: Borrow<Job>>((job, results): &Ack<J>) -> Option<v1::DoneJob> {
    let job: &Job = job.borrow();
    if job.claim.is_portable() {
        return None;
    }
    Some(v1::DoneJob {
        id: job.id().as_str().to_owned(),
        fencing_token: job.token().revision(),
        results: results.iter().map(job_result).collect::<Option<_>>()?,
        exceed_capacity: job.claim.queue.worker.is_some(),
        ..job.claim.effects.lock().to_proto()
    })
}

/// Converts a put that has a UTF-8 key and no options.
fn job_result(op: &RequestOp) -> Option<v1::JobResult> {
    let Some(Request::RequestPut(PutRequest {
        key,
        value,
        lease: 0,
        prev_kv: false,
        ignore_value: false,
        ignore_lease: false,
    })) = &op.request
    else {
        return None;
    };
    Some(v1::JobResult {
        key: str::from_utf8(key).ok()?.to_owned(),
        content: Some(v1::job_result::Content::Data(value.clone())),
    })
}

fn is_job_result(op: &RequestOp) -> bool {
    job_result(op).is_some()
}

/// Returns how many of the first jobs may share a request. A job that needs a plain transaction must not take the others with
/// it, because they would not be retained.
fn compatible_len(jobs: &[Ack<Job>]) -> usize {
    let kind = |(job, results): &Ack<Job>| {
        let can_share = job.claim.effects.lock().can_share_request();
        can_share.then(|| !job.claim.is_portable() && results.iter().all(is_job_result))
    };
    let first = jobs.first().and_then(kind);
    let compatible = jobs
        .iter()
        .take(BATCH_MAX)
        .take_while(|job| first.is_some() && kind(job) == first);
    compatible.count().max(1)
}

/// Returns how many of the first jobs go in one request, given whether each has a group, and its results.
fn batch_len<'a>(jobs: impl Iterator<Item = (bool, &'a [RequestOp])>) -> usize {
    // The lane adds one condition, and five operations in total.
    let (mut conditions, mut nested_ops, mut total, mut bytes) = (1, 0, 6, 0);
    let fitting = jobs.take(BATCH_MAX).take_while(|(has_group, results)| {
        conditions += 1 + usize::from(*has_group);
        nested_ops = nested_ops.max(JOB_OPS_MAX + results.len());
        // Each job also has up to two conditions, its nested transaction, and a read in the failure branch.
        total += 4 + JOB_OPS_MAX + results.len();
        bytes += results.iter().map(size).sum::<usize>();
        conditions + nested_ops <= TXN_OPS_MAX && total <= TOTAL_OPS_MAX && bytes <= BYTES_MAX
    });
    fitting.count().max(1)
}

/// Estimates the encoded size of a result.
fn size(op: &RequestOp) -> usize {
    const FRAMING: usize = 32;
    FRAMING
        + match &op.request {
            Some(Request::RequestPut(put)) => put.key.len() + put.value.len(),
            Some(Request::RequestDeleteRange(delete)) => delete.key.len() + delete.range_end.len(),
            Some(Request::RequestTxn(txn)) => {
                txn.success.iter().chain(&txn.failure).map(size).sum()
            }
            _ => 0,
        }
}

#[cfg(test)]
mod tests {
    use baton_client::{Delete, Put};

    use super::*;

    fn len_of(has_group: bool, results: &[RequestOp]) -> usize {
        batch_len(std::iter::repeat_n((has_group, results), 200))
    }

    #[test]
    fn a_batch_is_limited_by_count_operations_and_size() {
        assert_eq!(len_of(false, &[]), BATCH_MAX);
        let many = request_ops(vec![Put::new("key", ""); 115]);
        assert_eq!((len_of(false, &many), len_of(true, &many)), (4, 2));
        assert_eq!(len_of(false, &many[..10]), 46);
        let large = request_ops([Put::new(vec![b'k'; BYTES_MAX / 2], "")]);
        assert_eq!(len_of(false, &large), 1);
    }

    #[test]
    fn only_a_put_with_a_text_key_and_no_options_is_sent_as_a_job_result() {
        let converts = |op: Op| job_result(&op.op).is_some();
        assert!(converts(Put::new("key", [0xff]).into()));
        assert!(!converts(Put::new([0xff], "").into()));
        assert!(!converts(Put::new("key", "").lease(7).into()));
        assert!(!converts(Delete::key("key").into()));
    }
}
