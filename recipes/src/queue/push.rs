//! Pushing jobs.

use baton_client::v1;

use super::handle::{BYTES_MAX, Queue, SessionQueue, malformed};
use super::id::JobId;
use super::manage::QueueStatus;
use super::mode::Mode;
use super::new_job::NewJob;
use super::rpc::{Call, is_full, is_refusal};
use crate::Error;
use crate::task::run_detached;

/// Maximum jobs in one `PushJobs` call, so that the server can remember its response for a retry.
const CALL_JOBS_MAX: usize = 4000;

/// The result of pushing one job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pushed {
    /// The id of the new job, or of the existing job with the same [key](NewJob::key).
    pub id: JobId,
    /// False if the push added no job, because it was deduplicated or has [replaced](crate::OnDuplicate::Replace) a job.
    pub is_new: bool,
}

impl Queue {
    /// Appends a job to its priority and returns its id. If the queue has a job with the same [key](NewJob::key), returns that
    /// job's id instead and adds nothing.
    ///
    /// A push whose response is lost is retried, and still creates one job, even if that job has already been acknowledged.
    /// Once polled, the push runs in a task: if you drop the future, the job may or may not be pushed. A handle's pushes that share
    /// a group or a key take effect in the order in which they are first polled. Concurrent pushes
    /// share requests, and each still has its own result.
    ///
    /// # Errors
    /// [`Error::Full`] if the queue is at its [capacity](Queue::capacity). [`Error::Lost`] if the session had already ended.
    /// [`Error::Client`] if no session can be opened, or the server rejects the request; the outcome is unknown if that happens, or the session ends, during
    /// a retry.
    pub async fn push(&self, job: impl Into<NewJob>) -> Result<JobId, Error> {
        let pushed = self.push_all([job]).await?.pop();
        let pushed = pushed.ok_or_else(|| malformed("the push response has no outcome"))?;
        Ok(pushed.id)
    }

    /// Pushes jobs in order, in atomic batches. On Baton, a batch has up to 4000 jobs and 1 MiB. On etcd, it has up to 60 jobs
    /// with distinct [groups](NewJob::group) and deduplication keys.
    ///
    /// # Errors
    /// The same as [`push`](Self::push). No job is pushed if one is invalid or if they do not all
    /// fit the capacity and the job quota. [`Error::PartlyPushed`], which lists the pushed jobs, if
    /// a batch other than the first fails.
    pub async fn push_all<J: Into<NewJob>>(
        &self,
        jobs: impl IntoIterator<Item = J>,
    ) -> Result<Vec<Pushed>, Error> {
        let intercept = |job: J| self.intercept(job.into());
        let jobs: Vec<NewJob> = jobs.into_iter().map(intercept).collect();
        jobs.iter().try_for_each(NewJob::validate)?;
        let names = jobs.iter().flat_map(|job| order_names(self.name(), job));
        let (order, coalescer) = (self.baton.push_order(), self.baton.push_coalescer());
        let mut turn = order.join(names, |earlier| coalescer.add(self, &jobs, earlier));
        let queue = self.clone();
        run_detached(async move {
            // Before the turn, so that waiting pushes share one attempt to open a session.
            let bound = queue.bind().await;
            turn.wait().await;
            let coalescer = queue.baton.push_coalescer();
            if let Some(batched) = turn.value()
                && let Some(result) = coalescer.result(batched, bound.as_ref().ok()).await
            {
                return result.map(|pushed| vec![pushed]);
            }
            let queue = bound?;
            let mut pushed = Vec::with_capacity(jobs.len());
            while pushed.len() < jobs.len() {
                // Boxed, so that the task of a batched push stays small.
                let push = Box::pin(queue.push_first(&jobs[pushed.len()..], pushed.is_empty()));
                match push.await {
                    Ok(batch) => pushed.extend(batch),
                    Err(error) if pushed.is_empty() => return Err(error),
                    Err(error) => {
                        let (total, source) = (jobs.len(), Box::new(error));
                        return Err(Error::PartlyPushed {
                            pushed,
                            total,
                            source,
                        });
                    }
                }
            }
            Ok(pushed)
        })
        .await
        .map_err(|error| self.explain(error))
    }
}

impl SessionQueue {
    /// Pushes as many of `jobs` as go in one request. The first batch of a call checks that all of them fit the capacity.
    async fn push_first(&self, jobs: &[NewJob], is_first: bool) -> Result<Vec<Pushed>, Error> {
        if self.inner.mode == Mode::Portable {
            // Boxed, like the other portable calls, to keep the futures of the RPCs small.
            return Box::pin(self.push_portable(jobs, is_first)).await;
        }
        let (batch, rest) = jobs.split_at(fitting(self.name(), jobs, CALL_JOBS_MAX));
        self.push_on_server(batch, rest.len(), is_first).await
    }

    /// Sends one request of a call that has `remaining` further jobs.
    pub(super) async fn push_on_server(
        &self,
        jobs: &[NewJob],
        remaining: usize,
        is_first: bool,
    ) -> Result<Vec<Pushed>, Error> {
        // To the server, a capacity of 0 means none.
        if self.overrides.capacity == Some(0) {
            return Err(Box::pin(self.full_on_server()).await?);
        }
        let request = v1::PushJobsRequest {
            queue: self.name().to_owned(),
            jobs: jobs.iter().map(NewJob::to_proto).collect(),
            capacity: self.overrides.capacity.unwrap_or(0),
            remaining: remaining as u64,
            admitted: !is_first,
        };
        let (call, client) = (Call::new(false), self.inner.session.client());
        let push = || client.push_jobs(&request, &call.id);
        let response = match call.conclude(self.send(&call, push).await) {
            Ok(response) => response,
            Err(error) if is_refusal(&error, is_full) => {
                return Err(Box::pin(self.full_on_server()).await.unwrap_or(error));
            }
            Err(error) => return Err(error),
        };
        let pushed = response.jobs.into_iter().map(|job| {
            let (id, is_new) = (JobId::from_string(job.id)?, !job.existed);
            Some(Pushed { id, is_new })
        });
        match pushed.collect::<Option<Vec<_>>>() {
            Some(pushed) if pushed.len() == jobs.len() => Ok(pushed),
            _ => Err(malformed(
                "the push response does not have an ID for each job",
            )),
        }
    }

    /// Returns the error for a full queue, with the numbers that the server's refusal lacks.
    async fn full_on_server(&self) -> Result<Error, Error> {
        let queue = self.name().to_owned();
        let client = self.inner.session.client();
        let status =
            QueueStatus::from_proto(client.get_queue(v1::GetQueueRequest { queue }).await?);
        let jobs = status.counts.unfinished();
        let capacities = status
            .policy
            .capacity
            .into_iter()
            .chain(self.overrides.capacity);
        Ok(self.full(jobs, capacities.min().unwrap_or(jobs)))
    }

    pub(super) fn full(&self, jobs: u64, capacity: u64) -> Error {
        Error::Full {
            queue: self.name().to_owned(),
            jobs,
            capacity,
        }
    }
}

/// Returns the names under which a job's push is ordered. A queue's name contains no `/`.
fn order_names(queue: &str, NewJob(job): &NewJob) -> impl Iterator<Item = String> {
    let fields = [("group", &job.metadata.group), ("key", &job.metadata.key)];
    fields
        .into_iter()
        .filter_map(move |(field, value)| Some(format!("{queue}/{field}/{}", value.as_ref()?)))
}

/// Returns how many of the first jobs, up to `limit`, fit the size of a request.
pub(super) fn fitting(queue: &str, jobs: &[NewJob], limit: usize) -> usize {
    let mut bytes = 0;
    let fitting = jobs.iter().take(limit).take_while(|job| {
        bytes += job.size(queue);
        bytes <= BYTES_MAX
    });
    fitting.count().max(1)
}
