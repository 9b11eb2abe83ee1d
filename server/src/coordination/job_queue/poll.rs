//! The TakeJobs and ExtendJobs RPCs, for workers that long-poll. The claims' lease acts as the visibility timeout: once the call
//! has returned, only the worker renews it.

use std::future::pending;
use std::time::Duration;

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_state_machine::Remembered;
use bytes::Bytes;
use prost::Message;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::Response;

use super::claim::{ClaimedJob, Worker};
use super::queue::Queue;
use crate::base::core_thread::pausable;
use crate::coordination::Coordinator;
use crate::coordination::acquire::{Kind, Waiting};
use crate::coordination::dedup::with_note;
use crate::coordination::duplicate_calls::CallAttempt;
use crate::coordination::session::Session;
use crate::coordination::wait_queue::Position;
use crate::rpc::error::RpcError;
use crate::rpc::receipt::Receipt;

/// Default visibility timeout.
const DEFAULT_TIME_LIMIT_MS: u32 = 30_000;

/// The start of a TakeJobs call. A retry resumes the claims that `lease` has made after `revision`.
struct Start {
    lease: i64,
    revision: i64,
    /// `None` in a retry.
    session: Option<Session>,
}

/// Records the lease as the call's dedup note, before any job is claimed.
async fn record_start(
    identified: &Caller,
    coordinator: &Coordinator,
    session: Session,
) -> Result<Start, RpcError> {
    let lease = session.lease;
    let mut revision = 0;
    if identified.call.is_some() {
        let caller = with_note(identified, &lease);
        let start = coordinator
            .rpc
            .write(&caller, TxnRequest::default())
            .await?;
        revision = start.header.map_or(0, |header| header.revision);
    }
    Ok(Start {
        lease,
        revision,
        session: Some(session),
    })
}

/// Recovers the start of a call from its dedup note.
fn replay_start(first: Remembered) -> Option<Option<Start>> {
    let lease = i64::decode(first.note).ok()?;
    Some(Some(Start {
        lease,
        revision: first.revision,
        session: None,
    }))
}

/// Claims jobs, and releases them again if the response cannot be sent.
pub(crate) async fn take(
    coordinator: &Coordinator,
    identified: Caller,
    request: pb::TakeJobsRequest,
) -> Result<Response<pb::TakeJobsResponse>, RpcError> {
    let caller = Caller {
        retry_id: Bytes::new(),
        call: None,
        ..identified.clone()
    };
    let queue = Queue::new(request.queue)?;
    queue.authorize(coordinator, &caller)?;
    let max_jobs = usize::try_from(request.most)
        .unwrap_or(BATCH_MAX)
        .clamp(1, BATCH_MAX);
    let mut reply = pb::TakeJobsResponse {
        session: request.session,
        ..pb::TakeJobsResponse::default()
    };
    let limit = match request.time_limit_ms {
        0 => DEFAULT_TIME_LIMIT_MS,
        millis => millis,
    };
    let starting = async {
        // This member may lag. If the queue is still empty after a read barrier, respond without granting a lease.
        if !queue.has_work(coordinator, &caller).await? {
            coordinator.core().read_barrier().await?;
            if request.wait_ms == 0 && !queue.has_work(coordinator, &caller).await? {
                return Ok(None);
            }
        }
        let session = open(coordinator, &caller, request.session, limit).await?;
        record_start(&identified, coordinator, session)
            .await
            .map(Some)
    };
    let start = coordinator
        .deduplicate_with(&identified, replay_start, starting)
        .await?;
    let Some(start) = start else {
        return Ok(Response::new(reply));
    };
    let is_first = start.session.is_some();
    let mut session = match start.session {
        Some(session) => session,
        None => open(coordinator, &caller, start.lease, limit).await?,
    };
    let mut worker = Worker {
        lease: session.lease,
        value: request.value.into(),
        attempts: (request.attempts > 0).then_some(request.attempts),
        caller,
    };
    let attempt = CallAttempt::register(coordinator, &identified, session.lease, is_first).await?;
    let superseded = async {
        match &attempt {
            Some(attempt) => attempt.superseded().await,
            None => pending().await,
        }
    };
    let mut claimed = match identified.call {
        Some(_) => {
            queue
                .resume_since(coordinator, &worker, start.revision)
                .await?
        }
        None => Vec::new(),
    };
    if claimed.is_empty() {
        claimed = claim_detached(coordinator, &queue, &worker, max_jobs).await?;
    }
    if claimed.is_empty() && request.wait_ms > 0 {
        let timeout = Duration::from_millis(request.wait_ms.into());
        let waiting = Waiting::new(Kind::Queue);
        worker.caller = coordinator.established(&worker.caller)?;
        let denied = coordinator.until_denied(|state| queue.may_write(state, &worker.caller));
        // A separate task, because this call is paused while a long entry is applied. Dropping the set aborts it.
        let (mut renewing, for_renewals) = (JoinSet::new(), coordinator.clone());
        renewing.spawn(async move { session.keep(&for_renewals, || {}).await });
        claimed = tokio::select! {
            biased;
            claimed = wait(coordinator, &queue, &worker, max_jobs) => claimed?,
            error = denied => return Err(error),
            () = superseded => return Err(RpcError::SupersededByRetry),
            () = sleep(timeout) => Vec::new(),
            // The lease has ended. The next call gets a new one.
            _ = renewing.join_next() => {
                reply.session = 0;
                return Ok(Response::new(reply));
            }
        };
        waiting.granted();
        // The visibility timeout starts now.
        session = Session::open(coordinator, &worker.caller, worker.lease, limit).await?;
    }
    if attempt.as_ref().is_some_and(CallAttempt::is_superseded) {
        return Err(RpcError::SupersededByRetry);
    }
    reply.session = session.lease;
    reply.safe_ms = millis(session.safe_for());
    let (claims, jobs): (Vec<_>, _) = claimed
        .into_iter()
        .map(|claimed| (claimed.key_ref, claimed.job))
        .unzip();
    reply.jobs = jobs;
    let mut response = Response::new(reply);
    response.extensions_mut().insert(Receipt::new(move || {
        for claim in &claims {
            claim.keep();
        }
    }));
    Ok(response)
}

/// Renews the lease of all jobs claimed with this session. Returns for how many milliseconds the claims are guaranteed.
pub(crate) async fn extend(
    coordinator: &Coordinator,
    caller: &Caller,
    session: i64,
) -> Result<u32, RpcError> {
    if session == 0 {
        return Err(RpcError::LeaseNotFound);
    }
    let session = Session::open(coordinator, caller, session, 0).await?;
    Ok(millis(session.safe_for()))
}

/// Renews the session of an earlier call, or opens a new one if there is none or it has expired.
async fn open(
    coordinator: &Coordinator,
    caller: &Caller,
    session: i64,
    limit: u32,
) -> Result<Session, RpcError> {
    let opened = match Session::open(coordinator, caller, session, limit).await {
        Err(RpcError::LeaseNotFound) if session != 0 => {
            Session::open(coordinator, caller, 0, limit).await
        }
        opened => opened,
    };
    opened.map_err(|error| match error {
        RpcError::TtlTooShort => RpcError::VisibilityTimeoutTooShort,
        error => error,
    })
}

/// Claims jobs in a task, which releases them if the call has been cancelled in the meantime.
async fn claim_detached(
    coordinator: &Coordinator,
    queue: &Queue,
    worker: &Worker,
    max_jobs: usize,
) -> Result<Vec<ClaimedJob>, RpcError> {
    let (coordinator, queue, worker) = (coordinator.clone(), queue.clone(), worker.clone());
    let task = tokio::spawn(pausable(async move {
        queue.claim(&coordinator, &worker, max_jobs).await
    }));
    task.await.unwrap_or(Err(RpcError::Stopped))
}

/// Joins the wait queue and waits for jobs.
async fn wait(
    coordinator: &Coordinator,
    queue: &Queue,
    worker: &Worker,
    max_jobs: usize,
) -> Result<Vec<ClaimedJob>, RpcError> {
    let position = Position::exclusive(queue.line().as_bytes(), worker.lease);
    let value = Some(worker.value.clone());
    coordinator
        .admit_waiter(&position.key, value.as_ref())
        .await?;
    // The lease may still have a waiter key from a call whose member stopped. This call takes the key over, in a task so that
    // the key is removed even if the call is cancelled.
    let (wait_queues, for_task) = (coordinator.wait_queues.clone(), worker.clone());
    let entering = tokio::spawn(pausable(async move {
        let Worker { caller, lease, .. } = for_task;
        wait_queues
            .take_over([position.key.clone()].into_iter(), lease)
            .await?;
        let waiter = wait_queues.enter_for_call(&caller, vec![position], lease, value);
        Ok::<_, RpcError>(waiter.await?)
    }));
    let waiter = entering.await.map_err(|_| RpcError::Stopped)??;
    let on_standby = queue.turn(coordinator, worker, &waiter, max_jobs).await?;
    if !on_standby.is_empty() {
        return Ok(on_standby);
    }
    let listener = queue.listen(coordinator, &worker.caller);
    loop {
        let claimed = claim_detached(coordinator, queue, worker, max_jobs).await?;
        if !claimed.is_empty() {
            return Ok(claimed);
        }
        listener.next().await?;
    }
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}
