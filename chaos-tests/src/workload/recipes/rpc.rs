//! Client for the server-side recipes (`baton.v1`): streams that hold something while they are open, and idempotent calls that
//! are retried until they get a response.

use std::ops::RangeInclusive;
use std::time::Duration;

use baton_proto::etcdserverpb::LeaseRevokeRequest;
use baton_proto::etcdserverpb::lease_client::LeaseClient;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{Held, HoldRequest, HoldResponse};
use rand::RngExt;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Response, Status, Streaming};

use super::{Actor, Incarnation, RETRY_DELAY};
use crate::client::{Connection, NO_RESPONSE, is_definite_failure};
use crate::history::{Nanos, RecipeEvent};

/// A `baton.v1` client for one member.
pub type Baton = BatonClient<Connection>;

/// Turns a method of [`Baton`] into the closure that [`Actor::call_with_retries`] calls for each attempt.
macro_rules! method {
    ($name:ident) => {
        |mut baton, request| async move { baton.$name(request).await }
    };
}
pub(super) use method;

/// TTLs of holds by RPC, in milliseconds.
const TTL_MS: RangeInclusive<u32> = 1000..=2000;
/// Attempts after which a call's outcome is recorded as unknown.
const TRIES: u32 = 10;
/// Timeout after which a call is retried at another member, although the first may still execute it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a call has no response.
#[derive(Debug)]
pub enum NoResponse {
    /// The call was rejected and had no effect.
    Refused,
    /// The call may have taken effect.
    Unknown,
}

/// A hold tied to a stream. Released on drop.
pub struct Call {
    /// The grant.
    pub held: Held,
    /// The owning session, with which another call can resume the hold.
    pub session: i64,
    /// Deadline until which the hold is guaranteed.
    safe: watch::Receiver<Instant>,
}

impl Call {
    /// Returns whether the hold is still guaranteed.
    pub fn is_safe(&self) -> bool {
        Instant::now() < *self.safe.borrow()
    }
}

/// The response stream of a hold.
struct Responses {
    stream: Streaming<HoldResponse>,
    sent: Instant,
    /// Deadline until which the hold, or the position in the wait queue, is guaranteed.
    safe: Instant,
}

impl Responses {
    async fn of(
        mut baton: Baton,
        request: HoldRequest,
        call_timeout: Duration,
    ) -> Result<Self, Status> {
        let sent = Instant::now();
        let silence = |_| Status::unavailable(NO_RESPONSE);
        let stream = timeout(call_timeout, baton.hold(request)).await;
        Ok(Self {
            stream: stream.map_err(silence)??.into_inner(),
            sent,
            safe: sent + call_timeout,
        })
    }

    /// Returns the next response. The hold is lost if none arrives before the deadline.
    async fn next(&mut self) -> Result<HoldResponse, Status> {
        let response = timeout_at(self.safe, self.stream.message()).await;
        let response = response.map_err(|_| Status::unavailable(NO_RESPONSE))??;
        let response = response.ok_or_else(|| Status::unavailable("the call ended"))?;
        if let Some(Event::Lost(lost)) = response.event {
            return Err(Status::aborted(lost.reason));
        }
        let safe_for = Duration::from_millis(response.safe_ms.into());
        // The response may have been delayed.
        let upper_bound = self.sent + Duration::from_millis(response.safe_until_ms);
        self.safe = upper_bound.min(Instant::now() + safe_for);
        Ok(response)
    }

    /// Waits for the grant. A hold that outlives its stream is released through `release_via`.
    async fn held(mut self, release_via: Option<Connection>) -> Result<Call, Status> {
        loop {
            let response = self.next().await?;
            if let Some(Event::Held(held)) = response.event {
                let (safe_tx, safe) = watch::channel(self.safe);
                let revoke = LeaseRevokeRequest {
                    id: response.session,
                };
                tokio::spawn(async move {
                    self.follow(&safe_tx).await;
                    if let Some(connection) = release_via {
                        safe_tx.closed().await;
                        let mut leases = LeaseClient::new(connection);
                        let _ = timeout(ATTEMPT_TIMEOUT, leases.lease_revoke(revoke)).await;
                    }
                });
                return Ok(Call {
                    held,
                    session: response.session,
                    safe,
                });
            }
        }
    }

    /// Publishes the hold's deadline until the hold is lost or released.
    async fn follow(mut self, safe_tx: &watch::Sender<Instant>) {
        loop {
            tokio::select! {
                biased;
                () = safe_tx.closed() => return,
                response = self.next() => {
                    let is_lost = response.is_err();
                    safe_tx.send_replace(if is_lost { self.sent } else { self.safe });
                    if is_lost {
                        return;
                    }
                }
            }
        }
    }
}

impl Actor {
    /// Acquires a hold through a stream to any member.
    pub(super) async fn hold(
        &mut self,
        life: &Incarnation,
        name: &str,
        mut request: HoldRequest,
    ) -> Option<Call> {
        let started_at = self.now();
        request.ttl_ms = self.rng.random_range(TTL_MS);
        let member = self.context.any_member(&mut self.rng);
        // Releasing by a disconnect is safe only if no fault closes a holder's connection.
        let resets = self.context.resets_connections;
        request.keep_on_disconnect = (!resets).then_some(false);
        let release_via = resets.then(|| life.process.line(member));
        let baton = life.process.baton(member);
        let responses = Responses::of(baton, request, self.context.call_timeout);
        let held = async { responses.await?.held(release_via).await };
        match self.wait(name, held).await {
            Ok(call) => call,
            Err(status) => {
                self.refused(name, started_at, &status);
                None
            }
        }
    }

    /// Tries members in turn until one responds. All attempts carry the same idempotency key. Some responses are deliberately
    /// dropped.
    pub(super) async fn call_with_retries<Q: Clone, A, F>(
        &mut self,
        life: &Incarnation,
        name: &str,
        request: Q,
        call: impl Fn(Baton, Request<Q>) -> F,
    ) -> Result<A, NoResponse>
    where
        F: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let started_at = self.now();
        let mut id = self.unique();
        let mut is_heard = self.rng.random_range(0..4) > 0;
        for attempt in 0..TRIES {
            if life.process.is_cut_off() {
                break;
            }
            let mut request = Request::new(request.clone());
            if let Ok(id) = MetadataValue::try_from(&id) {
                request.metadata_mut().insert("baton-request-id", id);
            }
            let member = self.context.any_member(&mut self.rng);
            let response = call(life.process.baton(member), request);
            match timeout(ATTEMPT_TIMEOUT, response).await {
                Ok(Ok(response)) if is_heard => return Ok(response.into_inner()),
                Ok(Err(status)) if is_refusal(&status) => {
                    self.refused(name, started_at, &status);
                    // A rejection, for example by a learner, says nothing about earlier attempts.
                    return Err(match attempt {
                        0 => NoResponse::Refused,
                        _ => NoResponse::Unknown,
                    });
                }
                Ok(Ok(_)) => is_heard = true,
                Ok(Err(_)) | Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
            if self.carelessly {
                id = self.unique();
            }
        }
        Err(NoResponse::Unknown)
    }

    /// Records a rejection that no fault explains.
    fn refused(&self, name: &str, started_at: Nanos, status: &Status) {
        let is_of_server = std::error::Error::source(status).is_none();
        let is_own = match status.code() {
            Code::InvalidArgument => status.message().starts_with("baton: "),
            Code::Internal => is_of_server,
            Code::OutOfRange | Code::PermissionDenied | Code::DataLoss | Code::AlreadyExists => {
                true
            }
            _ => status.message().contains("baton-request-id"),
        };
        if is_own {
            self.record(name, started_at, RecipeEvent::Refused(status.to_string()));
        }
    }
}

/// Returns whether a rejection is final. After a transient error, another member may still accept the call.
fn is_refusal(status: &Status) -> bool {
    let is_about_now = matches!(status.code(), Code::Unavailable | Code::Unauthenticated);
    !is_about_now && (is_definite_failure(status) || status.message().starts_with("baton: "))
}
