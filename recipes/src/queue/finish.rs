//! A claim, and the requests that fail or release it.

use std::time::{Duration, SystemTime};

use baton_client::simulation::chance;
use baton_client::{Error as ClientError, Get, RequestId, Txn, pb, v1};
use baton_recipes_core::job_queue::{
    Claimed, Dir, Disposition, Finish, HeldJob, JobMetadata, JobOptions, Policy, Relations, finish,
};
use baton_recipes_core::txn::response::pairs;
use bytes::Bytes;
use parking_lot::Mutex;

use super::effects::Effects;
use super::handle::{Inner, SessionQueue, malformed};
use super::id::JobId;
use super::rpc::{Call, is_refusal, is_stale, unsupported};
use crate::dedup::TxnOutcome;
use crate::response::revision;
use crate::retry::is_transient;
use crate::wall_clock::{after_ms, millis, now_ms, system_time};
use crate::{Error, Fence, Lost, Token};

/// The outcome of a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failed {
    /// The job is retried at this time or soon after.
    #[doc(alias = "Retry")]
    Again(SystemTime),
    /// The job has been [dead-lettered](crate::Queue::dead_jobs).
    Dead,
    /// The job has been deleted, because a push [replaced](crate::OnDuplicate::Replace) it while
    /// it ran.
    Superseded,
}

impl Failed {
    fn again_at(due: u64) -> Self {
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
    pub attempt: u32,
    pub metadata: JobMetadata,
    /// The policy at the time of the claim, with the handle's overrides and the time limit that the server enforces.
    pub policy: Policy,
    /// Whether the server enforces the time limit.
    pub is_enforced: bool,
    /// Whether the job is suspected of crashing its workers. Its attempt begins only with [`start`](Self::start).
    pub is_isolated: bool,
    /// A suspect's isolation ends once a job of its worker has run for this long. `None` for never.
    pub isolation: Option<Duration>,
    /// Whether this is the last attempt of a suspect.
    pub is_exclusive: bool,
    pub effects: Mutex<Effects>,
    /// `None` if the server made the claim.
    held: Option<HeldJob>,
}

impl Claim {
    pub(super) fn portable(
        queue: SessionQueue,
        id: JobId,
        token: Token,
        claimed: Claimed,
        policy: Policy,
    ) -> Self {
        Self {
            queue,
            id,
            token,
            payload: claimed.payload,
            attempt: claimed.job.attempt,
            metadata: claimed.job.metadata.clone(),
            policy,
            is_enforced: false,
            is_isolated: false,
            isolation: None,
            is_exclusive: false,
            effects: Mutex::default(),
            held: Some(claimed.job),
        }
    }

    pub(super) fn from_proto(
        queue: SessionQueue,
        job: v1::Job,
        mut policy: Policy,
    ) -> Result<Self, Error> {
        let enforced = Some(job.time_limit_ms).filter(|limit| *limit > 0);
        policy.time_limit_ms = enforced.or(policy.time_limit_ms);
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        let token = Token::from_revision(job.fencing_token);
        Ok(Self {
            id: JobId::from_string(job.id)
                .ok_or_else(|| malformed("a claimed job has an invalid ID"))?,
            token: token.ok_or_else(|| malformed("a claimed job has no fencing token"))?,
            payload: match job.content {
                Some(v1::job::Content::Text(text)) => text.into(),
                Some(v1::job::Content::Data(data)) => data,
                None => Bytes::new(),
            },
            attempt: job.attempt.max(1),
            metadata: JobMetadata {
                error: text(job.last_error),
                group: text(job.group),
                key: text(job.key),
                options: JobOptions {
                    headers: job.headers,
                    attempts: Some(job.max_attempts).filter(|max| *max > 0),
                    ..JobOptions::default()
                },
                relations: Relations {
                    tenant: text(job.tenant),
                    part_of: text(job.part_of),
                    after: text(job.after),
                    ..Relations::default()
                },
                ..JobMetadata::default()
            },
            queue,
            policy,
            is_enforced: enforced.is_some(),
            is_isolated: job.isolated,
            isolation: (job.isolation_ms > 0)
                .then(|| Duration::from_millis(job.isolation_ms.into())),
            is_exclusive: job.exclusive,
            effects: Mutex::default(),
            held: None,
        })
    }

    /// Whether a transaction made the claim, as on etcd. Transactions then also end it.
    pub(super) fn is_portable(&self) -> bool {
        self.held.is_some()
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

    /// Returns the state that a portable transaction needs. If the claim is gone, the state is arbitrary, and the transaction's
    /// condition fails.
    pub(super) async fn held(&self) -> Result<HeldJob, Error> {
        if let Some(held) = &self.held {
            return Ok(held.clone());
        }
        let (session, read) = (self.queue.inner.session(), self.read_request());
        Ok(self.parse_held(&session.retry_txn("read claimed job", &read).await?))
    }

    fn read_request(&self) -> Txn {
        let get = |dir| Get::key(self.queue.inner.keys.path(dir, self.id.as_str()));
        Txn::new()
            .then(get(Dir::Job).keys_only())
            .then(get(Dir::Item))
            .then(get(Dir::Attempt).keys_only())
    }

    fn parse_held(&self, response: &pb::TxnResponse) -> HeldJob {
        let [plain, item, attempt] = std::array::from_fn(|index| pairs(response, index).first());
        HeldJob::new(
            self.id.to_string(),
            self.token.revision(),
            plain.map(|_| self.payload.clone()),
            item.map(|item| JobMetadata::decode(&item.value))
                .unwrap_or_default(),
            attempt,
        )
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
        let inner = &self.queue.inner;
        if !self.is_portable() {
            let (request, call) = (self.fail_request(reason, retry), Call::new(true));
            let fail = || inner.session.client().fail_job(&request, &call.id);
            let response = self.send(&call, fail).await?;
            return Ok(match response.dead {
                true => Failed::Dead,
                false if response.superseded => Failed::Superseded,
                false => Failed::again_at(now_ms().saturating_add(response.retry_ms)),
            });
        }
        let held = self.held().await?;
        let delay = match retry {
            Retry::After(delay) => Some(delay),
            Retry::ByPolicy if !held.is_last_attempt(self.policy.attempts) => {
                Some(self.policy.retry_delay(held.attempt, chance()))
            }
            Retry::ByPolicy | Retry::Never => None,
        };
        let (disposition, failed) = match delay.map(after_ms) {
            Some(due) => (held.retry(reason, due), Failed::again_at(due)),
            None => (held.dead_letter(reason, now_ms()), Failed::Dead),
        };
        match inner.finish_one(held, disposition).await? {
            Finished::At(_) => Ok(failed),
            Finished::Lost(_) => Err(self.stale()),
        }
    }

    /// Leaves to the server's current policy whatever the handle does not override.
    fn fail_request(&self, reason: &str, retry: Retry) -> v1::FailJobRequest {
        let overrides = &self.queue.overrides;
        let (attempts, retry_ms) = match retry {
            Retry::ByPolicy => {
                let backoff = |_| self.policy.retry_ms(self.attempt, chance());
                // To the server, a limit of 1 is a permanent failure, which would override the job's own limit.
                let attempts = self.metadata.options.attempts.or(overrides.attempts);
                (attempts.unwrap_or(0), overrides.backoff_ms.map(backoff))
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
        if self.is_portable() {
            return Err(unsupported("a postponement"));
        }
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
            // Unlike the transaction, the RPC keeps the count of abandoned attempts that identifies a suspect.
            if !self.is_portable() {
                match client.return_job(&request, &id).await {
                    Err(error) if !is_transient(&error) => {}
                    returned => return returned.map(drop),
                }
            }
            let request = match &self.held {
                Some(held) => held.release(&inner.keys),
                None => self
                    .parse_held(&client.txn(self.read_request()).await?)
                    .release(&inner.keys),
            };
            client.txn(Txn { request }).await.map(drop)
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

/// The result of finishing a batch of jobs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Finished {
    /// All jobs were finished at this revision.
    At(i64),
    /// Nothing was written, because the claims at these indexes are gone.
    Lost(Vec<usize>),
}

impl Inner {
    /// Finishes one job without results.
    pub(super) async fn finish_one(
        &self,
        job: HeldJob,
        disposition: Disposition,
    ) -> Result<Finished, Error> {
        self.finish(&mut [Finish::new(job, disposition, Vec::new())])
            .await
    }

    /// Finishes all of these jobs or none.
    pub(super) async fn finish(&self, jobs: &mut [Finish]) -> Result<Finished, Error> {
        loop {
            self.read_successors(jobs).await?;
            let request = finish(&self.keys, jobs);
            let response = match self
                .lanes
                .run(self.session(), Txn { request }, true)
                .await?
            {
                TxnOutcome::Done(at) => return Ok(Finished::At(at)),
                TxnOutcome::NotDone(response) => response,
            };
            let is_lost = |index: &usize| jobs[*index].is_lost(&response, *index);
            let lost: Vec<usize> = (0..jobs.len()).filter(is_lost).collect();
            if !lost.is_empty() {
                return Ok(Finished::Lost(lost));
            }
        }
    }

    async fn read_successors(&self, jobs: &mut [Finish]) -> Result<(), Error> {
        let (mut txn, mut grouped) = (Txn::new(), Vec::new());
        for job in jobs {
            if let Some(request) = job.successor_request(&self.keys) {
                txn = txn.then(Get { request });
                grouped.push(job);
            }
        }
        if grouped.is_empty() {
            return Ok(());
        }
        let response = self
            .session()
            .retry_txn("find next job in group", &txn)
            .await?;
        let revision = revision(response.header.as_ref());
        for (index, job) in grouped.into_iter().enumerate() {
            let group = job.group().unwrap_or_default().to_owned();
            let next = job.set_successor(&self.keys, pairs(&response, index), revision);
            // A key that does not round-trip would never be deleted, and its job would succeed itself forever.
            if let Some((id, member)) = next
                && (JobId::parse(id).is_none() || self.keys.member(&group, id) != member.key)
            {
                return Err(self.foreign_key(&member.key));
            }
        }
        Ok(())
    }
}
