//! Blocking acquisition for etcd's `Lock` and `Campaign` RPCs.

use baton_proto::etcdserverpb as pb;
use baton_proto::log::Caller;
use batond_replication::core::admission::pair_cost;
use bytes::Bytes;
use tonic::Response;
use tonic::metadata::MetadataMap;

use super::metrics::{Kind, Waiting};
use super::wait_queue::{OnForeignKey, Position, WaitError, Waiter};
use crate::Coordinator;
use crate::rpc::error::RpcError;
use crate::rpc::metadata::{self, FENCING_TOKEN};
use crate::rpc::receipt::Receipt;

/// TTL in seconds of the lease for a request without one.
const ORPHAN_TTL: i64 = 60;

impl From<WaitError> for RpcError {
    fn from(error: WaitError) -> Self {
        match error {
            WaitError::Failed(error) => error.into(),
            WaitError::AlreadyQueued(token) => Self::AlreadyInWaitQueue(token),
            WaitError::NotFree => Self::AlreadyHeld,
            WaitError::Expired => Self::MutexExpired,
            WaitError::TooManyPermits => Self::TooManyPermits,
            WaitError::InvalidLimit => Self::InvalidStoredLimit,
            WaitError::NameCollision(why) => Self::NameCollision(why),
            WaitError::Read(error) => error.into(),
        }
    }
}

/// An acquired lock or leadership.
pub struct Held {
    pub waiter: Waiter,
    /// Lease of the holder's key.
    pub lease: i64,
    /// Revision at which it was acquired.
    pub since: i64,
    waiting: Waiting,
}

impl Coordinator {
    /// Waits until the caller holds `name`. Dropping the future leaves the queue.
    ///
    /// # Errors
    /// The request was rejected, the key was deleted, or the member cannot continue. Only a stopping member leaves the key
    /// behind.
    pub async fn hold(
        &self,
        caller: &Caller,
        kind: Kind,
        request: &MetadataMap,
        name: &[u8],
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Held, RpcError> {
        let waiting = Waiting::new(kind);
        let end = metadata::stream_end(self.core().clone(), metadata::requires_leader(request));
        let held = tokio::select! {
            biased;
            held = self.enter_and_wait(caller, kind, name, lease, value) => held,
            error = end => Err(error),
        };
        match held {
            Ok((waiter, lease, since)) => Ok(Held {
                waiter,
                lease,
                since,
                waiting,
            }),
            Err(error) => {
                waiting.failed(&error);
                Err(error)
            }
        }
    }

    async fn enter_and_wait(
        &self,
        caller: &Caller,
        kind: Kind,
        name: &[u8],
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<(Waiter, i64, i64), RpcError> {
        // Any lease will do, and the one of a call without a lease must not expire in the wait.
        let (core, key) = (self.core(), || [Position::exclusive(name, 1).key]);
        let is_delayed = || core.delays_holds() && core.delays_hold(&key(), 1);
        core.wait_while(is_delayed).await;
        let lease = match lease {
            0 => Box::pin(self.orphan_lease(caller, name)).await?,
            lease => lease,
        };
        let cost = pair_cost(name.len() + value.as_ref().map_or(0, Bytes::len));
        let ticket = self.rpc.admit_acquisition(caller, cost).await?;
        let positions = vec![Position::exclusive(name, lease)];
        let waiter = self
            .wait_queues
            .enter(ticket.by(caller), positions, lease, value)
            .await?;
        ticket.committed(self.core());
        // Elections are exempt: a session may legitimately lead one forever while it waits in another.
        if kind == Kind::Lock && !waiter.is_first {
            Box::pin(self.check_deadlock(caller, &waiter, lease)).await?;
        }
        let since = self.turn(caller, kind, &waiter, OnForeignKey::Wait).await?;
        Ok((waiter, lease, since))
    }

    /// Waits until `waiter` acquires, and returns the revision at which it did.
    pub(crate) async fn turn(
        &self,
        caller: &Caller,
        kind: Kind,
        waiter: &Waiter,
        reaction: OnForeignKey<'_>,
    ) -> Result<i64, RpcError> {
        if waiter.is_first {
            return Ok(waiter.entered_at);
        }
        let turn = self.wait_queues.wait_with(waiter, reaction).await;
        let since = turn.map_err(|error| match error {
            WaitError::Expired => kind.expired(),
            error => error.into(),
        })?;
        // The caller may have lost its permission during the wait.
        let state = self.core().stale_state();
        for key in waiter.keys() {
            state.may_write(Some(caller), key)?;
        }
        Ok(since)
    }

    /// Grants a lease for a request without one, as etcd does. The lease is never renewed.
    async fn orphan_lease(&self, caller: &Caller, name: &[u8]) -> Result<i64, RpcError> {
        let grant = pb::LeaseGrantRequest {
            id: 0,
            ttl: ORPHAN_TTL,
        };
        let granted = self.rpc.grant(caller, grant).await?;
        tracing::warn!(
            name = %String::from_utf8_lossy(name),
            lease = format!("{:x}", granted.id),
            ttl_seconds = granted.ttl,
            "Lock or Campaign called without a lease: the server granted one that is never renewed, so the lock is lost when \
             the lease expires. The client should grant a lease, pass it with the call, and keep it alive"
        );
        Ok(granted.id)
    }
}

impl Held {
    /// Builds the response with the fencing token. The hold is released unless the response is sent.
    pub fn respond<T>(self, message: T) -> Response<T> {
        let Self {
            waiter, waiting, ..
        } = self;
        let mut response = Response::new(message);
        response
            .metadata_mut()
            .insert(FENCING_TOKEN, waiter.create_revision.into());
        response.extensions_mut().insert(Receipt::new(move || {
            waiter.keep();
            waiting.granted();
        }));
        response
    }
}
