//! Client-renewed sessions, whose holds outlive any connection.
//!
//! All of a session is in the store ([`baton_recipes_core::session_holds`]), so any member serves any of its calls. No member
//! ends a hold on its own, not even after a failed call: a concurrent retry may already have told the client that it holds.

mod acquire;
pub mod binding;
mod carried;
mod changes;
mod close;
mod cursor;
mod feed;
mod follower;
pub mod hold;
mod in_flight;
mod polled;
mod release;
mod status;
mod stream_pacer;
mod target;
mod watch;
mod withdraw;

use std::time::Duration;

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::{Caller, OpenSession};
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_recipes_core::priority::Priority;
use baton_recipes_core::session_holds::{self, LABEL_BYTES_MAX, ended_key};
use baton_state_machine::Access;
use batond_base::client_capacity::{self, Demand};
use batond_replication::core::admission::{lease_cost, txn_cost};
use batond_replication::core::scan;
use bytes::Bytes;

use super::Coordinator;
use super::common::lease::{check_session, millis, safe_after_renewal, ttl_or_default};
use crate::rpc::error::RpcError;
use crate::rpc::last_rollback::Seen;

pub use acquire::acquire;
pub use close::close;
pub(super) use feed::Feeds;
pub(super) use in_flight::InFlightReleases;
pub use release::release;
pub(super) use stream_pacer::StreamPacer;
pub use watch::watch;

/// Grants a lease and writes the keys that make it a session.
pub async fn open(
    coordinator: &Coordinator,
    caller: &Caller,
    token_hash: Bytes,
    request: pb::OpenSessionRequest,
) -> Result<pb::OpenSessionResponse, RpcError> {
    if request.label.len() > LABEL_BYTES_MAX {
        let size = request.label.len();
        let why = format!("`label` has {size} bytes, but the maximum is {LABEL_BYTES_MAX}");
        return Err(RpcError::InvalidSessionRequest(why.into()));
    }
    client_capacity::admit(Demand::Session).map_err(|_| RpcError::MemberFull)?;
    let rpc = &coordinator.rpc;
    let (lease, ttl_ms) = (rpc.lease_ids.draw(), ttl_or_default(request.ttl_ms));
    rpc.check_hold_ttl("ttl_ms", ttl_ms)?;
    let open = OpenSession {
        lease,
        ttl_ms,
        label: request.label.into(),
        token_hash,
    };
    let cost = lease_cost() + txn_cost(&session_holds::open(lease, open.label.clone()));
    let opened = rpc.write_planned(caller, open, Priority::Acquire, cost);
    opened.await.map_err(|error| match error {
        RpcError::PermissionDenied => RpcError::SessionDenied(caller.user.as_str().into()),
        error => error,
    })?;
    Ok(pb::OpenSessionResponse {
        session: lease,
        ttl_ms,
        safe_ms: millis(safe_after_renewal(Duration::from_millis(ttl_ms.into()))),
        cluster_incarnation: coordinator.core().session_incarnation(),
    })
}

/// Renews a session. Must not wait for the state's lock: see [`batond_base::core_thread`].
pub async fn renew(
    coordinator: &Coordinator,
    caller: &Caller,
    token_hash: Bytes,
    attempt_timeout: Option<Duration>,
    request: pb::RenewSessionRequest,
) -> Result<pb::RenewSessionResponse, RpcError> {
    let (rpc, lease) = (&coordinator.rpc, check_session(request.session)?);
    rpc.check_lease(caller, Access::Write, lease)?;
    let ttl = rpc.renew_in_batch(lease, attempt_timeout).await?;
    let seen = Seen {
        session: lease,
        revision: request.seen_revision,
        incarnation: request.cluster_incarnation,
    };
    // Also for an unknown session, which may have been opened in the lost writes.
    let is_refused =
        rpc.is_ahead(seen) && !Box::pin(rpc.rolled_back(caller, &[seen])).await.is_empty();
    if is_refused || ttl == 0 {
        return Err(RpcError::LeaseNotFound);
    }
    binding::refresh(coordinator, caller, lease, token_hash);
    if !request.releases.is_empty() {
        release::start(coordinator, caller, lease, request.releases);
    }
    let ttl = rpc.ttl_of_renewed(lease).await?;
    let report = match &request.cursor {
        Some(cursor) => polled::report(coordinator, caller, lease, ttl, cursor).await,
        None => pb::RenewSessionResponse::default(),
    };
    Ok(pb::RenewSessionResponse {
        safe_ms: millis(safe_after_renewal(ttl)),
        cluster_incarnation: coordinator.core().session_incarnation(),
        revision: coordinator.core().hub().published(),
        ..report
    })
}

/// Plans the retirement of a hold's ID from this member's state, which may be outdated.
async fn retire(
    coordinator: &Coordinator,
    lease: i64,
    id: u64,
) -> Result<Vec<RequestOp>, RpcError> {
    let watermark = read(coordinator, &ended_key(lease)).await?;
    let state = coordinator.core().stale_state();
    Ok(state.retirement(lease, id, &watermark.unwrap_or_default().value))
}

/// Reads a key from this member's state, without the overhead of a scan if its value is in memory.
async fn read(coordinator: &Coordinator, key: &Bytes) -> Result<Option<KeyValue>, RpcError> {
    let cached = coordinator.core().stale_state().cached_pair(key);
    match cached {
        Some(pair) => Ok(Some(pair)),
        None => Ok(Box::pin(scan::pair(coordinator.core(), key)).await?),
    }
}

fn check_id(id: u64) -> Result<u64, RpcError> {
    match id {
        0 => Err(RpcError::InvalidSessionRequest(
            "`id` is required: number the holds of a session from 1".into(),
        )),
        id => Ok(id),
    }
}
