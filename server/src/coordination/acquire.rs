//! What lock and campaign have in common: standing in line until the turn comes, and the answer that
//! tells so.

use std::sync::atomic::{AtomicBool, Ordering};

use baton_proto::etcdserverpb as pb;
use baton_proto::log::Caller;
use bytes::Bytes;
use metrics::{Counter, Gauge, counter, gauge};
use tonic::Response;
use tonic::metadata::MetadataMap;

use super::Coordinator;
use super::wait_queue::{NoPlace, Place, Spot};
use crate::core::admission::pair_cost;
use crate::rpc::error::RpcError;
use crate::rpc::metadata;
use crate::rpc::metadata::FENCING_TOKEN;
use crate::rpc::receipt::Receipt;

/// Seconds a hold lives whose caller brought no lease.
const ORPHAN_TTL: i64 = 60;

/// What one stands in line for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Lock,
    Election,
    Queue,
}

impl Kind {
    fn expired(self) -> RpcError {
        match self {
            Self::Lock | Self::Queue => RpcError::MutexExpired,
            Self::Election => RpcError::ElectionExpired,
        }
    }

    fn waiting(self) -> Gauge {
        match self {
            Self::Lock => gauge!("baton_lock_waiting"),
            Self::Election => gauge!("baton_election_waiting"),
            Self::Queue => gauge!("baton_queue_waiting"),
        }
    }

    fn granted(self) -> Counter {
        match self {
            Self::Lock => counter!("baton_lock_granted_total"),
            Self::Election => counter!("baton_election_granted_total"),
            Self::Queue => counter!("baton_queue_granted_total"),
        }
    }

    fn lapsed(self) -> Counter {
        match self {
            Self::Lock => counter!("baton_lock_expired_total"),
            Self::Election => counter!("baton_election_expired_total"),
            Self::Queue => counter!("baton_queue_expired_total"),
        }
    }

    fn cancelled(self) -> Counter {
        match self {
            Self::Lock => counter!("baton_lock_cancelled_total"),
            Self::Election => counter!("baton_election_cancelled_total"),
            Self::Queue => counter!("baton_queue_cancelled_total"),
        }
    }
}

/// A call that stands in line. Dropped before it is told how that ended, its caller went away.
pub(crate) struct Waiting {
    kind: Kind,
    has_ended: AtomicBool,
}

impl Waiting {
    pub(crate) fn new(kind: Kind) -> Self {
        kind.waiting().increment(1.0);
        Self {
            kind,
            has_ended: AtomicBool::new(false),
        }
    }

    fn ended(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }

    /// The caller was told that it holds.
    pub(crate) fn granted(&self) {
        self.ended();
        self.kind.granted().increment(1);
    }

    /// The caller is told why it never will.
    pub(crate) fn failed(&self, error: &RpcError) {
        self.ended();
        if *error == self.kind.expired() {
            self.kind.lapsed().increment(1);
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.kind.waiting().decrement(1.0);
        if !*self.has_ended.get_mut() {
            self.kind.cancelled().increment(1);
        }
    }
}

impl From<NoPlace> for RpcError {
    fn from(error: NoPlace) -> Self {
        match error {
            NoPlace::Failed(error) => error.into(),
            NoPlace::InLine => Self::InLineAlready,
            NoPlace::NotNow => Self::HeldByAnother,
            NoPlace::Expired => Self::MutexExpired,
            NoPlace::TooManyPermits => Self::TooManyPermits,
            NoPlace::NoLimit => Self::StoredLimit,
            NoPlace::Unread(error) => error.into(),
        }
    }
}

/// What is held.
pub(crate) struct Held {
    pub place: Place,
    /// The lease it lives by.
    pub lease: i64,
    /// The revision that made it so.
    pub since: i64,
    waiting: Waiting,
}

impl Coordinator {
    /// Stands in line for `name` until it is held. Dropped before, the place is given up.
    ///
    /// # Errors
    /// It was refused, the key went away, or the member cannot go on; all but a stopping member leave no
    /// key behind.
    pub(crate) async fn hold(
        &self,
        caller: &Caller,
        kind: Kind,
        request: &MetadataMap,
        name: &[u8],
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Held, RpcError> {
        let waiting = Waiting::new(kind);
        let end = metadata::stream_end(self.core.clone(), metadata::requires_leader(request));
        let held = tokio::select! {
            biased;
            held = self.stand(caller, kind, name, lease, value) => held,
            error = end => Err(error),
        };
        match held {
            Ok((place, lease, since)) => Ok(Held {
                place,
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

    async fn stand(
        &self,
        caller: &Caller,
        kind: Kind,
        name: &[u8],
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<(Place, i64, i64), RpcError> {
        self.make_room(name, value.as_ref()).await?;
        let lease = match lease {
            0 => Box::pin(self.orphan_lease(caller, name)).await?,
            lease => lease,
        };
        let spots = vec![Spot::alone(name, lease)];
        let place = self.line.enter(caller, spots, lease, value).await?;
        // A candidate may well lead elsewhere for ever, and be the next where others lead.
        if kind == Kind::Lock && !place.is_first {
            Box::pin(self.check_circle(caller, &place, lease)).await?;
        }
        let since = self.turn(caller, kind, &place).await?;
        Ok((place, lease, since))
    }

    /// Waits until there is room for a key in line.
    pub(crate) async fn make_room(
        &self,
        name: &[u8],
        value: Option<&Bytes>,
    ) -> Result<(), RpcError> {
        let pair_bytes = name.len() + value.map_or(0, Bytes::len);
        self.rpc.admission.space(pair_cost(pair_bytes)).await?;
        Ok(self.rpc.admission.backlog()?)
    }

    /// Waits until `place` holds, and gives the revision that made it so.
    pub(crate) async fn turn(
        &self,
        caller: &Caller,
        kind: Kind,
        place: &Place,
    ) -> Result<i64, RpcError> {
        if place.is_first {
            return Ok(place.entered_at);
        }
        let turn = self.line.wait(place).await;
        let since = turn.map_err(|error| match error {
            NoPlace::Expired => kind.expired(),
            error => error.into(),
        })?;
        // It may have stood for long, and its rights have gone. That of its place goes with them.
        let state = self.core.state().read();
        for key in place.keys() {
            state.may_write(Some(caller), key)?;
        }
        Ok(since)
    }

    /// What etcd gives whoever brings none. Nobody renews it.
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
            "a Lock or Campaign call came without a lease. It got one that nobody renews, and loses the lock when \
             that expires. Have the client grant a lease, pass it with the call, and keep it alive"
        );
        Ok(granted.id)
    }
}

impl Held {
    /// The answer, with the fencing token. The hold is given up if it does not go out.
    pub(crate) fn answer<T>(self, message: T) -> Response<T> {
        let Self { place, waiting, .. } = self;
        let mut response = Response::new(message);
        response
            .metadata_mut()
            .insert(FENCING_TOKEN, place.create_revision.into());
        response.extensions_mut().insert(Receipt::new(move || {
            place.keep();
            waiting.granted();
        }));
        response
    }
}
