//! The job RPCs of `baton.v1`, in which the server chooses the jobs, so that claims never conflict.
//!
//! Each call has a request ID, which makes its retries idempotent.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use baton_client::{Error as ClientError, Outcome, Reason, Refusal, RequestId, v1};

use super::handle::{Phase, SessionQueue};
use crate::retry::{Backoff, is_transient};
use crate::{Error, LossReason};

/// The request ID of a call, and what is known about its attempts.
pub(super) struct Call {
    pub id: RequestId,
    /// Whether an attempt without a response may have taken effect, or may still do so.
    is_in_doubt: AtomicBool,
    /// Whether the call reports the outcome of a job.
    has_outcome: bool,
}

impl Call {
    pub(super) fn new(has_outcome: bool) -> Self {
        Self {
            id: RequestId::random(),
            is_in_doubt: AtomicBool::new(false),
            has_outcome,
        }
    }

    fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(Relaxed)
    }

    /// Converts the last attempt's result, which does not reveal the outcome of an earlier attempt if it is an error.
    pub(super) fn conclude<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        match result {
            Err(error) if self.is_in_doubt() => Err(unknown(&error)),
            result => result,
        }
    }
}

/// Whether a call was refused because the job is not claimed with its fencing token.
pub(super) fn is_stale(refusal: &Refusal) -> bool {
    refusal.has_reason(Reason::NotHeld)
}

/// Whether a push was refused because its queue is at its capacity.
pub(super) fn is_full(refusal: &Refusal) -> bool {
    refusal.has_reason(Reason::QueueFull)
}

fn unknown(error: &Error) -> Error {
    let reason = format!("a response was lost, and the retry failed: {error}");
    ClientError::Unknown { reason }.into()
}

/// Whether `error` is a refusal that `matches` accepts.
pub(super) fn is_refusal(error: &Error, matches: impl FnOnce(&Refusal) -> bool) -> bool {
    matches!(error, Error::Client(ClientError::Refused(refusal)) if matches(refusal))
}

impl SessionQueue {
    /// Keeps retrying the report of an outcome whose `result` is that the session's deadline has passed, until the worker's grace
    /// period ends. The claim often outlives an outage, and the server fences the report if it does not.
    pub(super) async fn or_after_deadline<T, F>(
        &self,
        result: Result<T, Error>,
        request: impl Fn() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let is_unconfirmed =
            matches!(&result, Err(Error::Lost { reason, .. }) if reason.is_unconfirmed());
        let Some(phase) = self.worker.as_ref().filter(|_| is_unconfirmed) else {
            return result;
        };
        let (mut phase, mut backoff) = (phase.clone(), Backoff::new());
        let retries = async {
            loop {
                match request().await {
                    Err(error) if is_transient(&error) => backoff.pause().await,
                    result => return result,
                }
            }
        };
        tokio::select! {
            biased;
            _ = phase.wait_for(|phase| *phase == Phase::Stopping) => result,
            result = Box::pin(retries) => Ok(result?),
        }
    }

    /// Retries a call until the server responds or the session ends, or [longer](Self::or_after_deadline) for an outcome.
    pub(super) async fn send<T, F>(&self, call: &Call, request: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let attempt = || async {
            // Set first, so that it stays set if this future is dropped.
            let was_in_doubt = call.is_in_doubt.swap(true, Relaxed);
            let result = request().await;
            if !matches!(&result, Err(error) if error.outcome() == Outcome::Unknown) {
                call.is_in_doubt.store(was_in_doubt, Relaxed);
            }
            result
        };
        let mut result = self.inner.session().retry("job RPC", &attempt).await;
        if call.has_outcome {
            result = self.or_after_deadline(result, &attempt).await;
        }
        match result {
            Err(error) if is_refusal(&error, Refusal::is_lease_not_found) => {
                self.inner.session().check_now();
                Err(Error::lost(LossReason::Revoked))
            }
            result => result,
        }
    }

    /// Acknowledges and claims jobs. The response has every job that the call will ever claim, even after a lost response or once
    /// `cancelled` has ended the wait for a job.
    ///
    /// Not cancel safe: a dropped call can leave a claim that lasts as long as the session.
    pub(super) async fn next_jobs(
        &self,
        request: v1::NextJobsRequest,
        cancelled: impl Future<Output = ()>,
    ) -> Result<v1::NextJobsResponse, Error> {
        let call = Call::new(!request.acknowledge.is_empty());
        let client = self.inner.session.client();
        let result = tokio::select! {
            biased;
            result = self.send(&call, || client.next_jobs(&request, &call.id)) => result,
            () = cancelled => Ok(v1::NextJobsResponse::default()),
        };
        let is_final = match &result {
            // A late attempt would claim again once the jobs of this response are gone.
            Ok(_) => request.most == Some(0),
            // Claims end with the session.
            Err(error) => matches!(error, Error::Lost { .. }) && request.acknowledge.is_empty(),
        };
        if is_final || !call.is_in_doubt() {
            return result;
        }
        let done = match Box::pin(self.abandon(request, &call.id)).await {
            // The session has ended, and with it whatever a late attempt claims.
            Err(_) if call.has_outcome && result.is_ok() => return result,
            done => done?,
        };
        if !done.jobs.is_empty() || done.revision != 0 {
            return Ok(done);
        }
        result.map(|response| v1::NextJobsResponse {
            jobs: Vec::new(),
            ..response
        })
    }

    /// Returns what a call has done, and keeps its attempts from doing more. If that keeps failing, the session is no longer
    /// renewed, so that an unknown claim expires.
    async fn abandon(
        &self,
        mut request: v1::NextJobsRequest,
        id: &RequestId,
    ) -> Result<v1::NextJobsResponse, Error> {
        request.abandon = true;
        let abandon = || self.inner.session.client().next_jobs(&request, id);
        let done = self.inner.session().until_settled(abandon).await;
        done.map_err(|error| unknown(&error))
    }
}
