//! Acknowledging jobs, alone or together with the next claim.

use std::borrow::Borrow;
use std::future::pending;

use baton_client::pb::request_op::Request;
use baton_client::pb::{DeleteRangeRequest, PutRequest, RequestOp};
use baton_client::{Op, v1};
use baton_recipes_core::job_queue::policy::BATCH_MAX;

use super::handle::{BYTES_MAX, Queue, SessionQueue};
use super::id::JobId;
use super::job::Job;
use super::mode::Mode;
use crate::Error;

/// A server's default `--max-txn-ops`. A nested transaction gets what the longest list of its parent leaves.
const TXN_OPS_MAX: usize = 128;
/// Baton also limits the conditions and operations of all nesting levels together.
const TOTAL_OPS_MAX: usize = 8 * TXN_OPS_MAX;
/// Maximum operations that remove one job.
const JOB_OPS_MAX: usize = 8;

/// A job to acknowledge, and its results.
pub(super) type Ack<J> = (J, Vec<RequestOp>);

/// The result of acknowledging a batch of jobs.
#[derive(Default)]
pub(super) struct Acked {
    pub revision: i64,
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
    /// A result is a put or a delete of one UTF-8 key, without options such as a lease. A job has
    /// at most ten fewer than the server's `--max-txn-ops` (128 by default).
    ///
    /// # Errors
    /// [`Error::Invalid`] for any other result, in which case the job is released. Otherwise the
    /// same as [`ack`](Self::ack).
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
        self.detach(|job| async move {
            let acked = job.report_success(results, claim).await;
            acked.map_err(|error| job.claim.queue.explain(error))
        })
        .await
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
        let is_foreign = |(job, _): &&Ack<Job>| job.queue() != self.name();
        if let Some((job, _)) = jobs.iter().find(is_foreign) {
            return Err(Error::Invalid(format!(
                "job {} belongs to queue {:?}: acknowledge it there",
                job.id(),
                job.claim.queue.name()
            )));
        }
        let Some((first, _)) = jobs.first() else {
            return Ok((Vec::new(), Vec::new()));
        };
        let (origin, queue) = (first.claim.queue.clone(), self.clone());
        origin
            .detach(async move {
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
            .map_err(|error| self.explain(error))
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
        let acked = match self.inner.mode {
            Mode::Server => self.ack_on_server(batch, claim).await,
            Mode::Portable => Box::pin(self.ack_portable(batch, claim)).await,
        };
        if acked.is_err() {
            jobs().for_each(Job::unsettle);
        }
        acked
    }

    async fn ack_on_server<J: Borrow<Job>>(
        &self,
        batch: &[Ack<J>],
        claim: usize,
    ) -> Result<Acked, Error> {
        let request = v1::NextJobsRequest {
            acknowledge: batch.iter().map(done_job).collect::<Result<_, _>>()?,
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
}

pub(super) fn request_ops<O: Into<Op>>(ops: impl IntoIterator<Item = O>) -> Vec<RequestOp> {
    ops.into_iter().map(|op| op.into().op).collect()
}

fn done_job<J: Borrow<Job>>((job, results): &Ack<J>) -> Result<v1::DoneJob, Error> {
    let job: &Job = job.borrow();
    let Some(results) = results.iter().map(job_result).collect() else {
        return Err(Error::Invalid(format!(
            "cannot acknowledge job {} of queue {:?}: each result must be a put or a delete of one \
             UTF-8 key, without options. Write anything else first, in a transaction with the \
             job's fence",
            job.id(),
            job.queue()
        )));
    };
    Ok(v1::DoneJob {
        id: job.id().as_str().to_owned(),
        fencing_token: job.token().revision(),
        results,
        ..job.claim.effects.lock().to_proto()
    })
}

/// Converts a put or a delete of one UTF-8 key that has no options.
fn job_result(op: &RequestOp) -> Option<v1::JobResult> {
    let (key, value) = match op.request.as_ref()? {
        Request::RequestPut(PutRequest {
            key,
            value,
            lease: 0,
            prev_kv: false,
            ignore_value: false,
            ignore_lease: false,
        }) => (key, Some(value.clone())),
        Request::RequestDeleteRange(DeleteRangeRequest {
            key,
            range_end,
            prev_kv: false,
        }) if range_end.is_empty() => (key, None),
        _ => return None,
    };
    Some(v1::JobResult {
        key: str::from_utf8(key).ok()?.to_owned(),
        delete: value.is_none(),
        content: value.map(v1::job_result::Content::Data),
    })
}

/// Returns how many of the first jobs may share a request.
fn compatible_len(jobs: &[Ack<Job>]) -> usize {
    let can_share = |(job, _): &&Ack<Job>| job.claim.effects.lock().can_share_request();
    let compatible = jobs.iter().take(BATCH_MAX).take_while(can_share);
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
    fn a_job_result_is_a_put_or_delete_of_one_text_key_without_options() {
        let converts = |op: Op| job_result(&op.op).is_some();
        assert!(converts(Put::new("key", [0xff]).into()));
        assert!(!converts(Put::new([0xff], "").into()));
        assert!(!converts(Put::new("key", "").lease(7).into()));
        assert!(converts(Delete::key("key").into()));
        assert!(!converts(Delete::prefix("key").into()));
    }
}
