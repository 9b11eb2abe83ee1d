//! Driver for client-renewed sessions. It follows `docs/internals/session-protocol.md`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use baton_proto::v1::{
    self as pb, acquire_request, baton_client::BatonClient, error::Reason, hold_request::What,
    hold_status::State, lost,
};
use tokio::sync::{OnceCell, watch};
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::grpc::{Grpc, hold_request, millis};
use crate::conformance::driver::*;

pub struct Sessions {
    /// Makes the calls that need no session.
    grpc: Grpc,
    /// The session of all holds, as in one process. If `None`, each hold opens its own.
    shared: Option<OnceCell<Arc<Session>>>,
}

/// The latest status of each hold, or the error that has ended the session's stream.
type Holds = Result<BTreeMap<u64, pb::HoldStatus>, Status>;

/// A session that is never closed, so that closing it cannot hide a key that a release leaks.
struct Session {
    baton: BatonClient<Channel>,
    id: i64,
    next_hold: AtomicU64,
    holds: watch::Sender<Holds>,
}

fn reason(status: &Status) -> Option<Reason> {
    Reason::from_str_name(status.metadata().get("baton-error")?.to_str().ok()?)
}

fn call_error(status: &Status) -> Error {
    match reason(status) {
        Some(Reason::Busy) => Error::NotAcquired,
        Some(Reason::SessionExpired) => Error::Revoked,
        Some(Reason::InvalidArgument) => Error::Invalid,
        Some(Reason::Conflict) if status.message().contains("permits") => Error::TooManyPermits,
        _ => Error::Other(status.to_string()),
    }
}

fn loss_error(lost: pb::Lost) -> Error {
    match lost.code() {
        lost::Code::Released => Error::Removed,
        lost::Code::SessionExpired => Error::Revoked,
        _ => Error::Other(lost.reason),
    }
}

/// Records a status unless a later state is known, because `Acquire` and the stream can overtake each other.
fn merge(holds: &watch::Sender<Holds>, status: pb::HoldStatus) {
    holds.send_modify(|holds| {
        let Ok(holds) = holds else { return };
        let known = holds.entry(status.id).or_default();
        if (status.state, status.exceeds_limit) >= (known.state, known.exceeds_limit) {
            *known = status;
        }
    });
}

fn acquire_request(hold: pb::HoldRequest) -> pb::AcquireRequest {
    pb::AcquireRequest {
        what: hold.what.map(|what| match what {
            What::Lock(name) => acquire_request::What::Lock(name),
            What::Election(name) => acquire_request::What::Election(name),
            What::Semaphore(name) => acquire_request::What::Semaphore(name),
            What::Service(name) => acquire_request::What::Service(name),
            What::Group(name) => acquire_request::What::Group(name),
            other => panic!("`Acquire` cannot express {other:?}"),
        }),
        no_wait: hold.wait_ms == Some(0),
        value: hold.value,
        read: hold.read,
        also: hold.also,
        permits: hold.permits,
        limit: hold.limit,
        instance: hold.instance,
        member: hold.member,
        priority: hold.priority,
        ..Default::default()
    }
}

impl Session {
    async fn open(mut baton: BatonClient<Channel>) -> Result<Arc<Self>, Status> {
        let (ttl_ms, label) = (millis(TTL), LABEL.into());
        let opened = baton.open_session(pb::OpenSessionRequest { ttl_ms, label });
        let session = opened.await?.into_inner().session;
        // No test lasts until a renewal is due.
        let renewed = baton.renew_session(pb::RenewSessionRequest {
            session,
            ..Default::default()
        });
        assert!((1..ttl_ms).contains(&renewed.await?.into_inner().safe_ms));

        let stream = baton.watch_session(pb::WatchSessionRequest { session });
        let mut stream = stream.await?.into_inner();
        let holds = watch::Sender::new(Ok(BTreeMap::new()));
        let updates = holds.clone();
        tokio::spawn(async move {
            let error = loop {
                match stream.message().await {
                    Ok(Some(response)) => response
                        .holds
                        .into_iter()
                        .for_each(|it| merge(&updates, it)),
                    Ok(None) => break Status::unknown("the stream ended without an error"),
                    Err(error) => break error,
                }
            };
            updates.send_modify(|holds| *holds = Err(error));
        });
        Ok(Arc::new(Self {
            baton,
            id: session,
            next_hold: 1.into(),
            holds,
        }))
    }

    /// Waits until the hold `id` is in `state` or a later one. Fails if the hold is lost or cannot be granted.
    async fn until(&self, id: u64, state: State) -> Result<pb::HoldStatus, Error> {
        let mut holds = self.holds.subscribe();
        loop {
            let status = holds.borrow_and_update().as_ref().map_err(call_error)?[&id].clone();
            match status.state() {
                State::Lost => return Err(loss_error(status.lost.unwrap())),
                State::Waiting if status.exceeds_limit => return Err(Error::TooManyPermits),
                current if current == state => return Ok(status),
                _ => holds.changed().await.unwrap(),
            }
        }
    }

    async fn hold(
        &self,
        mut request: pb::AcquireRequest,
        timeout: Option<Duration>,
        work: Work,
    ) -> Reply {
        request.session = self.id;
        let acquired = loop {
            request.id = self.next_hold.fetch_add(1, Relaxed);
            match self.baton.clone().acquire(request.clone()).await {
                Err(status) if reason(&status) == Some(Reason::StaleHoldId) => {}
                Err(status) if reason(&status) == Some(Reason::Busy) => {
                    return Err(call_error(&status));
                }
                acquired => break acquired,
            }
        };
        let (session, id) = (self.id, request.id);
        let outcome = async {
            merge(
                &self.holds,
                acquired.map_err(|it| call_error(&it))?.into_inner(),
            );
            let held = tokio::time::timeout(timeout.unwrap_or(TTL), self.until(id, State::Held));
            let held = held.await.map_err(|_| Error::NotAcquired)??;
            let mut grant = Grant::default();
            (grant.token, grant.key) = (held.fencing_token, text(&held.key));
            tokio::select! {
                _ = work.run(grant) => Ok(String::new()),
                lost = self.until(id, State::Lost) => Err(lost.unwrap_err()),
            }
        };
        let outcome = outcome.await;
        let mut baton = self.baton.clone();
        let released = baton.release_hold(pb::ReleaseHoldRequest {
            session,
            id,
            ..Default::default()
        });
        let lost = released.await.unwrap().into_inner().lost;
        match (outcome, lost.map(loss_error)) {
            (Ok(_), Some(loss)) => Err(loss),
            (Err(Error::NotAcquired | Error::Invalid | Error::TooManyPermits), Some(loss)) => {
                panic!("the release of a hold that was never granted reports {loss:?}")
            }
            (outcome, _) => outcome,
        }
    }

    async fn claim(&self, queue: &str, hold: &pb::HoldRequest) -> Result<pb::Job, Error> {
        let mut request = Request::new(pb::NextJobsRequest {
            queue: queue.into(),
            session: self.id,
            client_renews: true,
            wait_ms: hold.wait_ms.unwrap_or(millis(TTL)),
            attempts: hold.attempts,
            value: hold.value.clone(),
            ..Default::default()
        });
        static CLAIMS: AtomicU64 = AtomicU64::new(0);
        let id = format!("{}-{}", self.id, CLAIMS.fetch_add(1, Relaxed));
        let id = id.parse().unwrap();
        request.metadata_mut().insert("baton-request-id", id);
        let response = self.baton.clone().next_jobs(request).await;
        let mut jobs = response.map_err(|it| call_error(&it))?.into_inner().jobs;
        jobs.pop().ok_or(Error::NotAcquired)
    }
}

impl Sessions {
    pub fn new(url: &str, is_shared: bool) -> Self {
        let (grpc, shared) = (Grpc::new(url, false), is_shared.then(OnceCell::new));
        Self { grpc, shared }
    }
}

#[tonic::async_trait]
impl Driver for Sessions {
    async fn hold(
        &self,
        name: &str,
        resource: Resource,
        timeout: Option<Duration>,
        work: Work,
    ) -> Reply {
        let open = || Session::open(self.grpc.baton.clone());
        let session = match &self.shared {
            Some(shared) => shared.get_or_try_init(open).await?.clone(),
            None => open().await?,
        };
        let (request, retry_ms) = hold_request(name, resource, timeout);
        if let Some(What::Queue(_)) = request.what {
            let (job, retry) = (
                session.claim(name, &request).await?,
                (request.attempts, retry_ms),
            );
            return self.grpc.run_job(name, job, retry, work).await;
        }
        session.hold(acquire_request(request), timeout, work).await
    }

    async fn call(&self, name: &str, call: Call) -> Reply {
        self.grpc.call(name, call).await
    }
}
