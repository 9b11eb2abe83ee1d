//! A claim, and the requests that fail or release it.

use std::time::{Duration, SystemTime};

use baton_client::simulation::chance;
use baton_client::{Error as ClientError, RequestId, Txn, v1};
use baton_recipes_core::job_queue::{Dir, HeldJob, Policy};
use bytes::Bytes;
use parking_lot::Mutex;

use super::effects::Effects;
use super::handle::{SessionQueue, malformed};
use super::id::JobId;
use super::rpc::{Call, is_refusal, is_stale};
use crate::wall_clock::{millis, now_ms, system_time};
use crate::{Error, Fence, Lost, Token};

/// The outcome of a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failed {
    /// The job is retried at this time or soon after.
    #[doc(alias = "Retry")]
    Again(SystemTime),
    /// The job has been dead-lettered.
    Dead,
    /// The job has been deleted, because a push [replaced](crate::OnDuplicate::Replace) it while
    /// it ran.
    Superseded,
}

impl Failed {
    pub(super) fn again_at(due: u64) -> Self {
        Self::Again(system_time(Duration::from_millis(due)))
    }
}

/// How to continue after a failed attempt.
#[derive(Clone, Copy, Debug)]
pub(super) enum Retry {
    ByPolicy,
    After(Duration),
    Never,
}

/// A worker's claim on a job. Dropping it does not release the job.
pub(super) struct Claim {
    pub queue: SessionQueue,
    pub id: JobId,
    pub token: Token,
    pub payload: Bytes,
    /// The job as it was delivered, without its ID and payload.
    pub job: v1::Job,
    /// The policy at the time of the claim, with the handle's overrides and the time limit that the server enforces.
    pub policy: Policy,
    pub effects: Mutex<Effects>,
    /// The state that a claim of the portable queue needs for its transactions.
    pub portable: Option<HeldJob>,
}

pub(super) fn payload(content: Option<v1::job::Content>) -> Bytes {
    match content {
        Some(v1::job::Content::Text(text)) => text.into(),
        Some(v1::job::Content::Data(data)) => data,
        None => Bytes::new(),
    }
}

impl Claim {
    pub(super) fn from_proto(
        queue: SessionQueue,
        mut job: v1::Job,
        mut policy: Policy,
        portable: Option<HeldJob>,
    ) -> Result<Self, Error> {
        let enforced = Some(job.time_limit_ms).filter(|limit| *limit > 0);
        policy.time_limit_ms = enforced.or(policy.time_limit_ms);
        let id = JobId::from_string(std::mem::take(&mut job.id));
        let token = Token::from_revision(job.fencing_token);
        Ok(Self {
            id: id.ok_or_else(|| malformed("a claimed job has an invalid ID"))?,
            token: token.ok_or_else(|| malformed("a claimed job has no fencing token"))?,
            payload: payload(job.content.take()),
            job,
            queue,
            policy,
            effects: Mutex::default(),
            portable,
        })
    }

    /// A suspect's isolation ends once a job of its worker has run for this long. `None` for never.
    pub(super) fn isolation(&self) -> Option<Duration> {
        Some(Duration::from_millis(self.job.isolation_ms.into())).filter(|it| !it.is_zero())
    }

    pub(super) fn key(&self) -> String {
        self.queue.inner.keys.path(Dir::Claim, self.id.as_str())
    }

    pub(super) fn fence(&self) -> Fence {
        Fence {
            name: format!("{}/{}", self.queue.name(), self.id),
            key: self.key(),
            token: self.token,
            session: self.queue.inner.session.id(),
        }
    }

    pub(super) fn stale(&self) -> Error {
        Error::Stale {
            fence: self.fence(),
        }
    }

    pub(super) fn time_limit(&self) -> Option<Duration> {
        let limit = self.policy.time_limit_ms?;
        Some(Duration::from_millis(limit.into()))
    }

    /// Starts the attempt of a suspect. Returns false if the claim is gone.
    pub(super) async fn start(&self) -> Result<bool, Error> {
        let session = self.queue.inner.session();
        let request = v1::StartJobRequest {
            queue: self.queue.name().to_owned(),
            id: self.id.to_string(),
            fencing_token: self.token.revision(),
        };
        let start = || session.client.start_job(&request);
        match session.retry("start an isolated job", start).await {
            Err(error) if is_refusal(&error, is_stale) => Ok(false),
            started => started.map(|_| true),
        }
    }

    /// Sends a call that ends the claim.
    async fn send<T, F>(&self, call: &Call, request: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        match self.queue.send(call, request).await {
            // An earlier attempt would have been replayed, and a late one finds the claim gone too.
            Err(error) if is_refusal(&error, is_stale) => Err(self.stale()),
            result => call.conclude(result),
        }
    }

    /// Reports a failed attempt.
    pub(super) async fn fail(&self, reason: &str, retry: Retry) -> Result<Failed, Error> {
        if let Some(held) = &self.portable {
            return Box::pin(self.fail_portable(held, reason, retry)).await;
        }
        let client = self.queue.inner.session.client();
        let (request, call) = (self.fail_request(reason, retry), Call::new(true));
        let fail = || client.fail_job(&request, &call.id);
        let response = self.send(&call, fail).await?;
        Ok(match response.dead {
            true => Failed::Dead,
            false if response.superseded => Failed::Superseded,
            false => Failed::again_at(now_ms().saturating_add(response.retry_ms)),
        })
    }

    /// Leaves to the server's current policy whatever the handle does not override.
    fn fail_request(&self, reason: &str, retry: Retry) -> v1::FailJobRequest {
        let overrides = &self.queue.overrides;
        let (attempts, retry_ms) = match retry {
            Retry::ByPolicy => {
                let backoff = |_| self.policy.retry_ms(self.job.attempt.max(1), chance());
                // To the server, a limit of 1 is a permanent failure, which would override the job's own limit.
                let attempts = overrides.attempts.map_or(0, |_| self.job.max_attempts);
                (attempts, overrides.backoff_ms.map(backoff))
            }
            Retry::After(delay) => (u32::MAX, Some(millis(delay))),
            Retry::Never => (1, None),
        };
        v1::FailJobRequest {
            queue: self.queue.name().to_owned(),
            id: self.id.to_string(),
            fencing_token: self.token.revision(),
            // The server stores less than this, and would refuse a very long request.
            reason: reason.chars().take(4096).collect(),
            attempts,
            retry_ms,
            stack_trace: self.effects.lock().stack_trace.clone(),
        }
    }

    /// Delays the job without counting the attempt.
    pub(super) async fn postpone(&self, delay: Duration) -> Result<(), Error> {
        self.queue.require_server("a postponement")?;
        let client = self.queue.inner.session.client();
        let (request, call) = (self.return_request(delay), Call::new(true));
        let postpone = || client.return_job(&request, &call.id);
        self.send(&call, postpone).await.map(drop)
    }

    fn return_request(&self, delay: Duration) -> v1::ReturnJobRequest {
        v1::ReturnJobRequest {
            queue: self.queue.name().to_owned(),
            id: self.id.to_string(),
            fencing_token: self.token.revision(),
            delay_ms: millis(delay),
        }
    }

    /// Releases the claim, retrying for as long as the session lives. While it keeps failing,
    /// renewals pause, so that the claim expires with the session. Gives up at `lost`.
    pub(super) async fn release(&self, lost: Lost) -> Result<(), Error> {
        let inner = &self.queue.inner;
        let client = inner.session.client();
        let (request, id) = (self.return_request(Duration::ZERO), RequestId::random());
        let release = || async {
            if let Some(held) = &self.portable {
                let request = held.release(&inner.keys);
                return client.txn(Txn { request }).await.map(drop);
            }
            match client.return_job(&request, &id).await {
                Err(error) if error.refusal().is_some_and(is_stale) => Ok(()),
                returned => returned.map(drop),
            }
        };
        let released = inner.session().settle_until(lost, &release).await;
        self.queue.or_after_deadline(released, &release).await
    }

    /// Ends a claim whose worker cannot be told the result: fails the job for `reason` if there is one, and otherwise releases it.
    pub(super) async fn give_up(&self, reason: Option<&str>) {
        let (queue, job) = (self.queue.name(), &self.id);
        if let Some(reason) = reason {
            let failed = self.fail(reason, Retry::ByPolicy).await;
            tracing::warn!(queue, %job, "{reason}: {failed:?}");
            if matches!(failed, Ok(_) | Err(Error::Stale { .. })) {
                return;
            }
        }
        if let Err(error) = self.release(self.queue.inner.session().abandoned()).await {
            tracing::debug!(queue, %job, "cannot release the job; it is requeued when its session ends: {error}");
        }
    }
}
