//! Reports a handler's verdict to the server.

use std::time::Duration;

use baton_client::pb::RequestOp;
use baton_client::{Outcome, Reason, Refusal};

use super::handler::{ActiveJob, Settled, Verdict};
use crate::queue::Job;
use crate::queue::ack::request_ops;
use crate::queue::ack_coalescing::AckCoalescer;
use crate::queue::claim::Retry;
use crate::queue::rpc::is_refusal;
use crate::{Error, LossReason};

/// Reports the verdict. With `claiming`, an acknowledgement also claims the next job of its queue, which is returned.
pub(super) async fn settle(
    job: &ActiveJob,
    verdict: Verdict,
    claiming: Option<&AckCoalescer>,
) -> (Settled, Option<Job>) {
    let verdict = match job.enclosing.is_lost() {
        true => Verdict::Release,
        false => verdict,
    };
    let claiming = match (job.loss(), &verdict) {
        (None, _) => claiming,
        // The session is only presumed lost. The server knows whether the claim still exists.
        (Some(reason), Verdict::Ack | Verdict::AckWith(_)) if reason.is_unconfirmed() => None,
        (Some(reason), _) if reason.is_unconfirmed() => {
            // A claim that expires would count as an attempt.
            let _ = job.report_release().await;
            return (Settled::Lost(reason), None);
        }
        (Some(reason), _) => return (Settled::Lost(reason), None),
    };
    let mut next = None;
    let settled = match verdict {
        Verdict::Ack => ack(job, Vec::new(), claiming, &mut next).await,
        Verdict::AckWith(results) => ack(job, request_ops(results), claiming, &mut next).await,
        Verdict::Fail(reason) => fail(job, &reason, Retry::ByPolicy).await,
        Verdict::RetryIn(delay, reason) => fail(job, &reason, Retry::After(delay)).await,
        Verdict::Bury(reason) => fail(job, &reason, Retry::Never).await,
        Verdict::Release => job.report_release().await.map(|()| Settled::Released),
        Verdict::Postpone(delay) => postpone(job, delay).await,
    };
    let settled = settled.unwrap_or_else(|error| match error {
        Error::Lost { reason, .. } => Settled::Lost(reason),
        Error::Stale { .. } => Settled::Lost(job.loss().unwrap_or(LossReason::Removed)),
        error => Settled::Error(error),
    });
    (settled, next)
}

async fn ack(
    job: &ActiveJob,
    results: Vec<RequestOp>,
    mut claiming: Option<&AckCoalescer>,
    next: &mut Option<Job>,
) -> Result<Settled, Error> {
    let can_share = results.is_empty() && job.claim.effects.lock().can_share_request();
    let mut no_space = None;
    loop {
        let acked = match claiming {
            Some(acks) if can_share => {
                acks.ack_and_try_pop(&job.claim.queue, job.job.clone())
                    .await
            }
            _ => {
                let acked = job.report_success(results.clone(), claiming.is_some().into());
                acked.await.map(|(_, next)| next)
            }
        };
        match acked {
            Ok(claimed) => {
                *next = claimed;
                return Ok(Settled::Acked);
            }
            // The refusal may concern the claim, or another job of the batch.
            Err(error) if is_refused(&error) && claiming.is_some() => {
                claiming = None;
                let is_full = |it: &Refusal| it.has_reason(Reason::QuotaExceeded);
                no_space = Some(error).filter(|it| is_refusal(it, is_full));
            }
            // The server postpones a job whose acknowledgement does not fit into the store.
            Err(stale @ Error::Stale { .. }) => return Err(no_space.unwrap_or(stale)),
            Err(error) => return fail_if_refused(job, "acknowledgement", error).await,
        }
    }
}

async fn postpone(job: &Job, delay: Duration) -> Result<Settled, Error> {
    match job.report(job.claim.postpone(delay)).await {
        Ok(()) => Ok(Settled::Postponed),
        Err(error) => fail_if_refused(job, "postponement", error).await,
    }
}

/// A released job would be delivered and refused again at once, forever.
async fn fail_if_refused(job: &Job, request: &str, error: Error) -> Result<Settled, Error> {
    if !is_refused(&error) {
        return Err(error);
    }
    let reason = format!("the {request} was refused: {error}");
    match fail(job, &reason, Retry::ByPolicy).await {
        Err(Error::Stale { .. }) => Err(error),
        failed => failed,
    }
}

fn is_refused(error: &Error) -> bool {
    matches!(error, Error::Client(_) | Error::Invalid(_)) && error.outcome() == Outcome::NotDone
}

async fn fail(job: &Job, reason: &str, retry: Retry) -> Result<Settled, Error> {
    let failed = job.report(job.claim.fail(reason, retry));
    failed.await.map(Settled::Failed)
}
