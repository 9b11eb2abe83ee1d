//! Claiming jobs: the public calls, and waiting on the server.

use std::future::pending;

use baton_client::v1;
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use tokio::sync::oneshot;

use super::claim::Claim;
use super::handle::{Queue, SessionQueue, malformed};
use super::job::Job;
use super::mode::Mode;
use crate::retry::Backoff;
use crate::session::{Cleanup, Shared};
use crate::{Error, LossReason};

impl Queue {
    /// Waits for the next available job and claims it. Waiting workers are served in FIFO order.
    ///
    /// This is cancel safe, so it works with `tokio::time::timeout`: dropping the future leaves no claim or waiter behind.
    ///
    /// # Errors
    /// [`Error::Lost`] at a shutdown, [`Error::Client`] if the server rejects a request. The wait
    /// continues through an outage, as in [`Mutex::lock`](crate::Mutex::lock).
    #[doc(alias = "claim")]
    pub async fn pop(&self) -> Result<Job, Error> {
        first(self.pop_many(1).await?)
    }

    /// Waits until a job is available, then claims up to `most` jobs (maximum 60) in one request.
    ///
    /// Dropping the future has the same effect as for [`pop`](Self::pop).
    ///
    /// # Errors
    /// The same as [`pop`](Self::pop).
    pub async fn pop_many(&self, most: usize) -> Result<Vec<Job>, Error> {
        let pop = |session| async move { self.in_session(session).await?.pop_many(most).await };
        let jobs = Box::pin(self.baton.rejoin(pop)).await;
        jobs.map_err(|error| self.explain(error))
    }

    /// Claims a job if one is available, without waiting. This is cancel safe.
    ///
    /// # Errors
    /// The same as [`pop`](Self::pop).
    pub async fn try_pop(&self) -> Result<Option<Job>, Error> {
        Ok(self.try_pop_many(1).await?.pop())
    }

    /// Claims up to `most` available jobs (maximum 60) in one request, without waiting.
    ///
    /// # Errors
    /// The same as [`pop`](Self::pop).
    pub async fn try_pop_many(&self, most: usize) -> Result<Vec<Job>, Error> {
        let queue = self.bind().await.map_err(|error| self.explain(error))?;
        queue.try_pop_many(most).await
    }
}

impl SessionQueue {
    pub(super) async fn pop(&self) -> Result<Job, Error> {
        first(self.pop_many(1).await?)
    }

    async fn pop_many(&self, most: usize) -> Result<Vec<Job>, Error> {
        self.claim_while_live(|| self.wait_for_jobs(most.clamp(1, BATCH_MAX)))
            .await
    }

    pub(super) async fn try_pop_many(&self, most: usize) -> Result<Vec<Job>, Error> {
        self.claim_while_live(|| self.claim_available(most.clamp(1, BATCH_MAX)))
            .await
    }

    /// Repeats `claim` after the verdict if a suspension loses its jobs, which are released.
    async fn claim_while_live<F>(&self, claim: impl Fn() -> F) -> Result<Vec<Job>, Error>
    where
        F: Future<Output = Result<Vec<Job>, Error>>,
    {
        let session = self.inner.session();
        let is_suspended = |job: &Job| job.period.loss() == Some(LossReason::Suspended);
        let claims = async {
            loop {
                session.live().await?;
                let jobs = claim().await?;
                if !jobs.iter().any(is_suspended) {
                    return Ok(jobs);
                }
            }
        };
        // Boxed, because a worker's futures would exceed the compiler's recursion limit.
        let jobs = session.acquire(false, Box::pin(claims)).await;
        jobs.map_err(|error| self.explain(error))
    }

    async fn wait_for_jobs(&self, limit: usize) -> Result<Vec<Job>, Error> {
        if self.inner.mode == Mode::Portable {
            return Box::pin(self.pop_portable(limit)).await;
        }
        let (cancel, cancelled) = oneshot::channel();
        let _cancel = CancelOnDrop(self.inner.session(), Some(cancel));
        let queue = self.clone();
        let waiting = async move { queue.wait_on_server(limit, cancelled).await };
        match self.detach(waiting).await? {
            // The worker is draining, and its task drops this future.
            jobs if jobs.is_empty() => pending().await,
            jobs => Ok(jobs),
        }
    }

    async fn claim_available(&self, limit: usize) -> Result<Vec<Job>, Error> {
        if self.inner.mode == Mode::Portable {
            return Box::pin(self.try_pop_portable(limit)).await;
        }
        let (queue, cleanup) = (self.clone(), self.inner.session().cleanup());
        // The task outlives a cancelled call, and releases the jobs by dropping them before
        // `cleanup`.
        let claiming = async move {
            let jobs = queue.claim_on_server(limit, 0, pending()).await?;
            Ok::<_, Error>((jobs, cleanup))
        };
        Ok(self.detach(claiming).await?.0)
    }

    /// Waits for jobs until the caller cancels or its worker drains, which may be on an idle
    /// runtime. A session has one position in the wait queue, so its callers take turns.
    async fn wait_on_server(
        &self,
        limit: usize,
        mut caller: oneshot::Receiver<Cleanup>,
    ) -> Result<Vec<Job>, Error> {
        let mut cancelled = Box::pin(async move {
            tokio::select! {
                biased;
                cleanup = &mut caller => cleanup.ok(),
                () = self.draining() => Some(self.inner.session().cleanup()),
            }
        });
        let (turns, mut cleanup) = (&self.inner.turns, None);
        let mut turn = turns.try_acquire().ok();
        let mut backoff = Backoff::new();
        loop {
            let wait_ms = if turn.is_some() { u32::MAX } else { 0 };
            let on_cancel = async {
                match turn {
                    Some(_) => cleanup = Some((&mut cancelled).await),
                    // A call that does not wait ends soon anyway.
                    None => pending().await,
                }
            };
            let jobs = self.claim_on_server(limit, wait_ms, on_cancel).await?;
            if cleanup.is_some() {
                // Dropped before `cleanup`, so that closing the session waits for their release.
                drop(jobs);
                return Ok(Vec::new());
            }
            if !jobs.is_empty() {
                return Ok(jobs);
            }
            tokio::select! {
                biased;
                _ = &mut cancelled => return Ok(Vec::new()),
                next = turns.acquire(), if turn.is_none() => turn = next.ok(),
                // Another client has removed this worker from the wait queue. It rejoins at the back.
                () = backoff.pause(), if turn.is_some() => {}
            }
        }
    }

    async fn claim_on_server(
        &self,
        limit: usize,
        wait_ms: u32,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Vec<Job>, Error> {
        let request = v1::NextJobsRequest {
            wait_ms,
            ..self.next_request(limit)
        };
        self.delivered(self.next_jobs(request, cancelled).await?)
    }

    /// Returns a request that claims up to `limit` jobs with the session's lease.
    pub(super) fn next_request(&self, limit: usize) -> v1::NextJobsRequest {
        let session = &self.inner.session;
        v1::NextJobsRequest {
            queue: self.name().to_owned(),
            most: u32::try_from(limit).ok(),
            session: session.id().lease(),
            attempts: self.overrides.attempts.unwrap_or(0),
            value: session.label().to_owned(),
            client_renews: true,
            enforce_time_limit: true,
            time_limit_ms: self.overrides.time_limit_ms.map_or(0, |limit| limit.max(1)),
            isolate: self.worker.is_some(),
            ..v1::NextJobsRequest::default()
        }
    }

    pub(super) fn delivered(&self, response: v1::NextJobsResponse) -> Result<Vec<Job>, Error> {
        let policy = self.effective(response.policy.unwrap_or_default().into());
        let claim = |job| Claim::from_proto(self.clone(), job, policy, None).map(Job::new);
        // All are converted first, so that an invalid job does not keep the others from being released.
        let jobs: Vec<_> = response.jobs.into_iter().map(claim).collect();
        jobs.into_iter().collect()
    }
}

fn first(mut jobs: Vec<Job>) -> Result<Job, Error> {
    jobs.pop()
        .ok_or_else(|| malformed("a claimed job is missing"))
}

/// Tells the task of a `pop` that its caller is gone.
struct CancelOnDrop<'a>(&'a Shared, Option<oneshot::Sender<Cleanup>>);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(cancel) = self.1.take().filter(|cancel| !cancel.is_closed()) {
            let _ = cancel.send(self.0.cleanup());
        }
    }
}
