//! Jobs for workers that ask now and then. What they take is theirs for as long as a lease lives that nobody renews but they.

use std::future::pending;
use std::time::Duration;

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_state_machine::Remembered;
use bytes::Bytes;
use prost::Message;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::Response;

use super::{MOST, Queue, Taken, Worker};
use crate::base::core_thread::patient;
use crate::coordination::Coordinator;
use crate::coordination::acquire::{Kind, Waiting};
use crate::coordination::dedup::noting;
use crate::coordination::duplicate_calls::Copy;
use crate::coordination::session::Session;
use crate::coordination::wait_queue::Spot;
use crate::rpc::error::RpcError;
use crate::rpc::receipt::Receipt;

/// By default.
const TIME_LIMIT_MILLIS: u32 = 30_000;

/// A call that takes jobs, from the moment at which it had a lease for them.
struct Begun {
    lease: i64,
    revision: i64,
    session: Option<Session>,
}

/// The lease is known before any job is taken. If the call is sent again, what was claimed by it since then is its answer.
async fn begin(
    named: &Caller,
    coordinator: &Coordinator,
    session: Session,
) -> Result<Begun, RpcError> {
    let lease = session.lease;
    let mut revision = 0;
    if named.call.is_some() {
        let caller = noting(named, &lease);
        let begun = coordinator
            .rpc
            .write(&caller, TxnRequest::default())
            .await?;
        revision = begun.header.map_or(0, |header| header.revision);
    }
    Ok(Begun {
        lease,
        revision,
        session: Some(session),
    })
}

/// One that was sent before.
fn begun_before(first: Remembered) -> Option<Option<Begun>> {
    let lease = i64::decode(first.note).ok()?;
    Some(Some(Begun {
        lease,
        revision: first.revision,
        session: None,
    }))
}

/// Takes jobs. They are given back if the answer does not go out.
pub(crate) async fn take(
    coordinator: &Coordinator,
    named: Caller,
    request: pb::TakeJobsRequest,
) -> Result<Response<pb::TakeJobsResponse>, RpcError> {
    let caller = Caller {
        retry_id: Bytes::new(),
        call: None,
        ..named.clone()
    };
    let queue = Queue::new(request.queue)?;
    queue.check(coordinator, &caller)?;
    let most = usize::try_from(request.most).unwrap_or(MOST).clamp(1, MOST);
    let mut answer = pb::TakeJobsResponse {
        session: request.session,
        ..pb::TakeJobsResponse::default()
    };
    let limit = match request.time_limit_ms {
        0 => TIME_LIMIT_MILLIS,
        millis => millis,
    };
    let beginning = async {
        // Another member may know of jobs that this one has not heard of yet. If none is there either, it takes no lease to say
        // so.
        if !queue.has_free(coordinator, &caller).await? {
            coordinator.core.read_barrier().await?;
            if request.wait_ms == 0 && !queue.has_free(coordinator, &caller).await? {
                return Ok(None);
            }
        }
        let session = open(coordinator, &caller, request.session, limit).await?;
        begin(&named, coordinator, session).await.map(Some)
    };
    let begun = coordinator.once_or(&named, begun_before, beginning).await?;
    let Some(begun) = begun else {
        return Ok(Response::new(answer));
    };
    let is_first = begun.session.is_some();
    let mut session = match begun.session {
        Some(session) => session,
        None => open(coordinator, &caller, begun.lease, limit).await?,
    };
    let mut worker = Worker {
        lease: session.lease,
        value: request.value.into(),
        attempts: (request.attempts > 0).then_some(request.attempts),
        caller,
    };
    let copy = Copy::of(coordinator, &named, session.lease, is_first).await?;
    let grows_old = async {
        match &copy {
            Some(copy) => copy.grows_old().await,
            None => pending().await,
        }
    };
    let mut taken = match named.call {
        Some(_) => queue.resume(coordinator, &worker, begun.revision).await?,
        None => Vec::new(),
    };
    if taken.is_empty() {
        taken = take_now(coordinator, &queue, &worker, most).await?;
    }
    if taken.is_empty() && request.wait_ms > 0 {
        let patience = Duration::from_millis(request.wait_ms.into());
        let waiting = Waiting::new(Kind::Queue);
        worker.caller = coordinator.established(&worker.caller)?;
        let denied = coordinator.until_denied(|state| queue.may_change(state, &worker.caller));
        // A task of its own, because this call is paused while a long entry is applied. Dropping the set aborts it.
        let (mut renewing, for_renewals) = (JoinSet::new(), coordinator.clone());
        renewing.spawn(async move { session.keep(&for_renewals, || {}).await });
        taken = tokio::select! {
            biased;
            taken = wait(coordinator, &queue, &worker, most) => taken?,
            error = denied => return Err(error),
            () = grows_old => return Err(RpcError::SentAgain),
            () = sleep(patience) => Vec::new(),
            // The next call gets another one.
            _ = renewing.join_next() => {
                answer.session = 0;
                return Ok(Response::new(answer));
            }
        };
        waiting.granted();
        // The time limit begins now.
        session = Session::open(coordinator, &worker.caller, worker.lease, limit).await?;
    }
    if copy.as_ref().is_some_and(Copy::is_old) {
        return Err(RpcError::SentAgain);
    }
    answer.session = session.lease;
    answer.safe_ms = millis(session.safe_for());
    let (stays, jobs): (Vec<_>, _) = taken
        .into_iter()
        .map(|taken| (taken.stay, taken.job))
        .unzip();
    answer.jobs = jobs;
    let mut response = Response::new(answer);
    response.extensions_mut().insert(Receipt::new(move || {
        for stay in &stays {
            stay.keep();
        }
    }));
    Ok(response)
}

/// Renews the lease of all jobs that were taken with this session. Tells for how many milliseconds they are safe.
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

/// That of an earlier call, or a new one if there is none or it has ended.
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
        RpcError::TtlTooShort => RpcError::TimeLimitTooShort,
        error => error,
    })
}

/// A task does it. If nobody waits for the jobs any more once they are taken, they are given back.
async fn take_now(
    coordinator: &Coordinator,
    queue: &Queue,
    worker: &Worker,
    most: usize,
) -> Result<Vec<Taken>, RpcError> {
    let (coordinator, queue, worker) = (coordinator.clone(), queue.clone(), worker.clone());
    let taking = tokio::spawn(patient(async move {
        queue.take(&coordinator, &worker, most).await
    }));
    taking.await.unwrap_or(Err(RpcError::Stopped))
}

/// Stands in line for jobs.
async fn wait(
    coordinator: &Coordinator,
    queue: &Queue,
    worker: &Worker,
    most: usize,
) -> Result<Vec<Taken>, RpcError> {
    let spot = Spot::alone(queue.line().as_bytes(), worker.lease);
    let value = Some(worker.value.clone());
    coordinator.make_room(&spot.key, value.as_ref()).await?;
    // The session may stand there from a call whose member stopped. That place is this call's now, and goes with it, even if
    // nobody waits any more by then.
    let (line, worker_of_it) = (coordinator.line.clone(), worker.clone());
    let entering = tokio::spawn(patient(async move {
        let Worker { caller, lease, .. } = worker_of_it;
        line.take_over([spot.key.clone()].into_iter(), lease)
            .await?;
        let place = line.enter_for_call(&caller, vec![spot], lease, value);
        Ok::<_, RpcError>(place.await?)
    }));
    let place = entering.await.map_err(|_| RpcError::Stopped)??;
    let left = queue.turn(coordinator, worker, &place, most).await?;
    if !left.is_empty() {
        return Ok(left);
    }
    let news = queue.news(coordinator, &worker.caller);
    loop {
        let taken = take_now(coordinator, queue, worker, most).await?;
        if !taken.is_empty() {
            return Ok(taken);
        }
        news.next().await?;
    }
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}
