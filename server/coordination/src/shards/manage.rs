//! The calls of an operator: configuring, inspecting, draining and deleting.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::priority::Priority;
use baton_recipes_core::shards::{self, Key, Keys};
use baton_recipes_core::txn::{self, compare_and_swap};
use batond_replication::core::scan;
use prost::Message;
use tokio::task::consume_budget;

use super::{config_of, existing_config, failure_of, owner_of, summary};
use crate::common::dedup::with_note;
use crate::rpc::error::RpcError;
use crate::{Coordinator, read};

/// Maximum number of groups in a page with summaries.
const SUMMARIES_MAX: usize = 100;
/// Maximum number of groups in one page.
const PAGE_MAX: usize = 1000;
/// Maximum number of failures in a group's description.
const FAILURES_MAX: usize = 200;

/// The SetShardGroup RPC: creates or reconfigures a group. Omitted settings keep their values.
pub async fn set(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::SetShardGroupRequest,
) -> Result<pb::SetShardGroupResponse, RpcError> {
    let keys = Keys::new(&request.group)?;
    let change = request.config.unwrap_or_default();
    let has_shards = change.count > 0 || !change.names.is_empty();
    if has_shards {
        shards::check_config(&change)?;
    }
    coordinator.core().read_barrier().await?;
    loop {
        let stored = read(coordinator, caller, &keys.config()).await?;
        let before = stored.as_ref().map(config_of).unwrap_or_default();
        let shards = if has_shards { &change } else { &before };
        let config = pb::ShardGroupConfig {
            drain_timeout_ms: change.drain_timeout_ms.or(before.drain_timeout_ms),
            rejoin_delay_ms: change.rejoin_delay_ms.or(before.rejoin_delay_ms),
            ..shards.clone()
        };
        if stored.is_some() && (request.create_only || config == before) {
            return Ok(pb::SetShardGroupResponse { changed: false });
        }
        if stored.is_none() && !has_shards {
            return Err(RpcError::ShardGroupNotFound(keys.name().into()));
        }
        let revision = stored.map_or(0, |stored| stored.mod_revision);
        let swap = compare_and_swap(&keys.config(), revision, config.encode_to_vec().into());
        let response = pb::SetShardGroupResponse { changed: true };
        let caller = with_note(caller, &response);
        if coordinator.rpc.write(&caller, swap).await?.succeeded {
            return Ok(response);
        }
    }
}

/// The GetShardGroup RPC: returns a group's configuration and workers at one revision.
pub async fn get(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::GetShardGroupRequest,
) -> Result<pb::ShardGroupInfo, RpcError> {
    let (core, keys) = (coordinator.core(), Keys::new(&request.group)?);
    core.read_barrier().await?;
    let (found, _) = scan::range(core, caller, &txn::prefix(&keys.root())).await?;
    let mut info = pb::ShardGroupInfo::default();
    let mut workers: BTreeMap<String, pb::ShardWorkerInfo> = BTreeMap::new();
    for pair in &found.kvs {
        match shards::parse(&pair.key).map(|(_, key)| key) {
            Some(Key::Config) => info.config = Some(config_of(pair)),
            Some(Key::Worker(id)) => {
                let worker = workers.entry(id.to_owned()).or_default();
                worker.worker = Message::decode(pair.value.clone()).ok();
                worker.session = pair.lease;
            }
            Some(Key::Drained(id)) => workers.entry(id.to_owned()).or_default().draining = true,
            Some(Key::Owner(_)) => info.owners.extend(owner_of(pair)),
            Some(Key::Failure { .. }) => info.failures.extend(failure_of(pair)),
            Some(Key::Last(_)) | None => {}
        }
        consume_budget().await;
    }
    let Some(config) = &info.config else {
        return Err(RpcError::ShardGroupNotFound(keys.name().into()));
    };
    let mut unowned: BTreeSet<_> = shards::shard_names(config)
        .take(shards::SHARDS_MAX)
        .collect();
    for owner in &info.owners {
        unowned.remove(&owner.shard);
        workers.entry(owner.worker.clone()).or_default().shards += 1;
    }
    info.unowned = unowned.len() as u32;
    for (id, mut worker) in workers {
        worker.worker.get_or_insert_default().id = id;
        info.workers.push(worker);
    }
    info.failures.truncate(FAILURES_MAX);
    info.failures.sort_by(|a, b| a.worker.cmp(&b.worker));
    if !request.with_owners {
        info.owners.clear();
    }
    Ok(info)
}

/// Lists the groups that the caller may read, skipping from one group to the next.
pub async fn list(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ListShardGroupsRequest,
) -> Result<pb::ListShardGroupsResponse, RpcError> {
    let core = coordinator.core();
    core.read_barrier().await?;
    let mut last = match &*request.after {
        "" => None,
        after => Some(Keys::new(after)?),
    };
    let limit = match request.with_summaries {
        true => SUMMARIES_MAX,
        false => PAGE_MAX,
    };
    let mut response = pb::ListShardGroupsResponse::default();
    while let Some(keys) = summary::next_group(core, last.as_ref()).await? {
        let keys = last.insert(keys);
        if response.groups.len() == limit {
            response.next = response.groups.last().cloned().unwrap_or_default();
            break;
        }
        match read(coordinator, caller, &keys.config()).await {
            Ok(Some(_)) => {}
            Ok(None) | Err(RpcError::PermissionDenied) => continue,
            Err(error) => return Err(error),
        }
        if request.with_summaries {
            let Some(summary) = summary::of(core, keys).await? else {
                continue;
            };
            response.summaries.push(summary);
        }
        response.groups.push(keys.name().to_owned());
    }
    Ok(response)
}

/// The DeleteShardGroup RPC: deletes a group. Fails while the group has a worker or an owner.
pub async fn delete(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::DeleteShardGroupRequest,
) -> Result<pb::DeleteShardGroupResponse, RpcError> {
    let txn = shards::delete_group(&Keys::new(&request.group)?);
    let written = coordinator
        .rpc
        .write_planned(caller, txn, Priority::Release, 0);
    match written.await?.response.succeeded {
        true => Ok(pb::DeleteShardGroupResponse {}),
        false => Err(RpcError::ShardGroupInUse),
    }
}

/// The DrainShardWorker RPC: starts or ends a drain, which moves a worker's shards to others.
pub async fn drain(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::DrainShardWorkerRequest,
) -> Result<pb::DrainShardWorkerResponse, RpcError> {
    let keys = Keys::new(&request.group)?;
    shards::check_worker_id(&request.worker)?;
    existing_config(coordinator, caller, &keys).await?;
    let (rpc, key) = (&coordinator.rpc, keys.drained(&request.worker));
    let is_member = read(coordinator, caller, &keys.worker(&request.worker))
        .await?
        .is_some();
    let response = pb::DrainShardWorkerResponse { is_member };
    let caller = with_note(caller, &response);
    if request.undo {
        let delete = DeleteRangeRequest {
            key,
            ..Default::default()
        };
        rpc.write(&caller, delete).await?;
    } else {
        rpc.write(
            &caller,
            PutRequest {
                key,
                ..Default::default()
            },
        )
        .await?;
    }
    Ok(response)
}
