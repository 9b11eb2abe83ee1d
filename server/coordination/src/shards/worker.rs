//! The calls of a worker: joining, SyncShards and ReleaseShards.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::shard_owner::State as Ownership;
use baton_recipes_core::priority::Priority;
use baton_recipes_core::session::after_drift;
use baton_recipes_core::shards::{self, Keys, WORKERS_MAX};
use baton_state_machine::{KeyRange, State};
use batond_base::clock::uptime;
use batond_replication::core::{ReadBarrier, scan};
use bytes::Bytes;
use tokio::task::consume_budget;
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::Xxh3;

use super::owner_of;
use crate::Coordinator;
use crate::common::ChangeListener;
use crate::common::lease::{RENEWALS_PER_TTL, check_session, millis, safe_after_renewal};
use crate::discovery::presence::Presence;
use crate::locks::wait_queue::keys_under;
use crate::rpc::error::RpcError;

/// Maximum number of shards that one transaction releases.
const RELEASE_BATCH_MAX: usize = 256;
/// Delay of a release whose failures cannot be stored. The leader grants those shards again at once.
const UNRECORDED_FAILURE_DELAY: Duration = Duration::from_millis(500);
/// The error of a failure that the worker does not explain.
const UNREQUESTED: &str = "the worker released the shard without being asked to";

/// Validates a request to join `group`, and returns the registration to write. Concurrent joins can exceed the limit by a few.
pub(crate) fn admit(
    coordinator: &Coordinator,
    caller: &Caller,
    group: &str,
    worker: Option<&pb::ShardWorker>,
    has_other_options: bool,
) -> Result<Presence, RpcError> {
    let invalid = |why: &str| RpcError::InvalidShardRequest(why.into());
    let worker = worker.ok_or_else(|| invalid("a `shard_group` needs a `worker`"))?;
    if has_other_options {
        return Err(invalid(
            "a `shard_group` takes no options other than `worker`",
        ));
    }
    let keys = Keys::new(group)?;
    let presence = Presence::shard_worker(&keys, worker)?;
    let state = coordinator.core().stale_state();
    // The leader attaches ownerships to the session, which the caller could not renew without permission on them.
    state.may_write(Some(caller), &keys.owners().0)?;
    let (start, end) = keys.workers();
    let is_full = state.count_keys(&KeyRange::new(start, end)) >= WORKERS_MAX;
    match is_full && state.create_revision(&presence.key).is_none() {
        true => Err(RpcError::TooManyWorkers),
        false => Ok(presence),
    }
}

/// A session's keys in one group, at one revision.
struct Snapshot {
    ownerships: Vec<Bytes>,
    is_member: bool,
    /// Never 0.
    version: u64,
}

impl Snapshot {
    fn of(state: &State, keys: &Keys, worker: &str, lease: i64) -> Self {
        let prefix = keys.owners().0;
        let ownerships: Vec<_> = keys_under(state, lease, prefix).cloned().collect();
        let is_member = state.lease_of(&keys.worker(worker)) == Some(lease);
        let mut digest = Xxh3::new();
        digest.update(&[is_member.into()]);
        for key in &ownerships {
            digest.update(key);
            digest.update(&state.mod_revision(key).unwrap_or(0).to_le_bytes());
        }
        Self {
            ownerships,
            is_member,
            version: digest.digest().max(1),
        }
    }
}

/// Waits for news, then returns the worker's shards and extends their deadline.
pub async fn sync(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::SyncShardsRequest,
) -> Result<pb::SyncShardsResponse, RpcError> {
    let (core, arrived_at) = (coordinator.core(), uptime());
    let (keys, lease) = (Keys::new(&request.group)?, check_session(request.session)?);
    shards::check_worker_id(&request.worker)?;
    core.stale_state()
        .may_write(Some(caller), &keys.owners().0)?;
    let snapshot = |state: &State| Snapshot::of(state, &keys, &request.worker, lease);
    let news = ChangeListener::of_keys(core, [keys.worker(&request.worker)]);
    let ttl = || core.lease_view().ttl(lease);
    let wait_max = ttl().unwrap_or_default() / RENEWALS_PER_TTL;
    let wait = Duration::from_millis(request.wait_ms.into()).min(wait_max);
    let changed = async {
        loop {
            // The worker may be granted thousands of shards while the call waits.
            core.leave_if_many_keys(lease).await;
            if snapshot(&core.stale_state()).version != request.version {
                break;
            }
            news.next().await;
        }
    };
    let _ = timeout(wait, changed).await;
    // A revocation that the read misses commits after this moment, and the leader then waits for one TTL.
    let waited = uptime().saturating_sub(arrived_at);
    let barrier = core.read_barrier().await?;
    barrier.state().may_write(Some(caller), &keys.owners().0)?;
    core.leave_if_many_keys(lease).await;
    let snapshot = snapshot(&barrier.state());
    let safe = after_drift(waited) + safe_after_renewal(ttl().ok_or(RpcError::LeaseNotFound)?);
    let mut response = pb::SyncShardsResponse {
        shards: Vec::new(),
        version: snapshot.version,
        unchanged: snapshot.version == request.version,
        is_member: snapshot.is_member,
        safe_ms: millis(safe),
        has_job_options: true,
    };
    if response.unchanged {
        return Ok(response);
    }
    for key in snapshot.ownerships {
        let owner = scan::pair(core, &key).await?.as_ref().and_then(owner_of);
        let is_own = |it: &pb::ShardOwner| it.worker == request.worker && it.session == lease;
        if let Some(owner) = owner.filter(|it| is_own(it) && it.state() != Ownership::Revoked) {
            response.shards.push(pb::OwnedShard {
                // The leader's request cannot end the long poll of a worker that has no registration.
                release_requested: owner.state() == Ownership::Releasing || !snapshot.is_member,
                shard: owner.shard,
                fencing_token: owner.fencing_token,
                key,
            });
        }
        consume_budget().await;
    }
    Ok(response)
}

/// The ReleaseShards RPC: ends ownerships, so that the shards can be granted again. Idempotent.
pub async fn release(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ReleaseShardsRequest,
) -> Result<pb::ReleaseShardsResponse, RpcError> {
    let (keys, lease) = (Keys::new(&request.group)?, check_session(request.session)?);
    shards::check_release(&request.shards)?;
    // This member may not have applied the grant, the request to release or the worker's departure yet.
    let barrier = coordinator.core().read_barrier().await?;
    for batch in request.shards.chunks(RELEASE_BATCH_MAX) {
        let write = |failures: Vec<RequestOp>| {
            let batch = batch.iter().map(|it| (it.shard.as_str(), it.fencing_token));
            let mut txn = shards::release(&keys, lease, batch);
            txn.success.splice(..0, failures);
            coordinator
                .rpc
                .write_planned(caller, txn, Priority::Release, 0)
        };
        let failures = failures(barrier, &keys, lease, batch, &request.error).await?;
        let has_failures = !failures.is_empty();
        match write(failures).await {
            // A release must not depend on free space, or on the permission to write a further key.
            Err(RpcError::NoSpace | RpcError::QuotaExceeded(_) | RpcError::PermissionDenied)
                if has_failures =>
            {
                sleep(UNRECORDED_FAILURE_DELAY).await;
                write(Vec::new()).await?
            }
            written => written?,
        };
    }
    Ok(pb::ReleaseShardsResponse {})
}

/// Returns the writes that count a failure for each of the `released` shards that a member gives up.
async fn failures(
    barrier: ReadBarrier<'_>,
    keys: &Keys,
    lease: i64,
    released: &[pb::OwnedShard],
    error: &str,
) -> Result<Vec<RequestOp>, RpcError> {
    // By shard, because a transaction must not write a key twice.
    let (core, mut writes) = (barrier.core(), BTreeMap::new());
    for shard in released {
        let pair = scan::pair(core, &keys.owner(&shard.shard, lease)).await?;
        let owner = pair.as_ref().and_then(owner_of);
        let Some(owner) = owner.filter(|it| it.fencing_token == shard.fencing_token) else {
            continue;
        };
        let error = match (owner.state(), error) {
            // A revocation has counted its own failure.
            (Ownership::Revoked, _) | (Ownership::Releasing, "") => continue,
            (Ownership::Owned, "") => UNREQUESTED,
            (_, error) => error,
        };
        if barrier.state().lease_of(&keys.worker(&owner.worker)) == Some(lease) {
            writes.insert(&shard.shard, shards::record_failure(keys, &owner, error));
        }
    }
    Ok(writes.into_values().collect())
}
