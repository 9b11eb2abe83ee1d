//! The calls of a router: looking up and watching the owners of shards.

use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::find_shard_owner_request::Of;
use baton_recipes_core::shards::{self, Key, Keys};
use baton_state_machine::KeyRange;
use batond_replication::core::scan;

use super::{config_of, existing_config, owner_of};
use crate::discovery::directory::{Directory, Entry};
use crate::locks::wait_queue::first_created;
use crate::rpc::error::RpcError;
use crate::{Coordinator, Responses};

/// The FindShardOwner RPC: resolves a shard by name or by key, and returns its owner, if any.
pub async fn find(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::FindShardOwnerRequest,
) -> Result<pb::FindShardOwnerResponse, RpcError> {
    let keys = Keys::new(&request.group)?;
    let invalid = |why: &str| RpcError::InvalidShardRequest(why.into());
    let of = request.of.ok_or_else(|| invalid("set `shard` or `key`"))?;
    let config = existing_config(coordinator, caller, &keys).await?;
    let shard = match of {
        Of::Shard(shard) if shards::has_shard(&config, &shard) => shard,
        Of::Shard(shard) => return Err(RpcError::ShardNotFound(shard.into())),
        Of::Key(_) if config.count == 0 => {
            return Err(invalid(
                "`key` requires a group with a shard count, but this group has named shards; set `shard` instead",
            ));
        }
        Of::Key(key) => shards::shard_of(key.as_bytes(), config.count).to_string(),
    };
    let first = first_created(&KeyRange::directory(keys.lock(&shard).as_bytes()));
    let (found, _) = scan::range(coordinator.core(), caller, &first).await?;
    let owner = found.kvs.first().and_then(owner_of);
    Ok(pb::FindShardOwnerResponse { shard, owner })
}

/// Streams the configuration and the owners until the client disconnects.
pub async fn watch(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::WatchShardOwnersRequest,
    responses: &Responses<pb::ShardOwnerChanges>,
) -> Result<(), RpcError> {
    let routes = Directory::<Route>::under(&Keys::new(&request.group)?.root());
    routes.watch_changes(coordinator, caller, responses).await
}

/// A key that routers follow.
#[derive(Clone, PartialEq)]
enum Route {
    Config(pb::ShardGroupConfig),
    Owner(pb::ShardOwner),
}

/// The ID of [`Route::Config`], which no shard can have.
const CONFIG: &str = "";

impl Entry for Route {
    type List = pb::ShardOwnerChanges;
    type Changes = pb::ShardOwnerChanges;

    fn decode(_: &[u8], pair: &KeyValue) -> Option<Self> {
        match shards::parse(&pair.key)?.1 {
            Key::Config => Some(Self::Config(config_of(pair))),
            _ => owner_of(pair).map(Self::Owner),
        }
    }

    fn id(&self) -> &str {
        match self {
            Self::Config(_) => CONFIG,
            Self::Owner(owner) => &owner.shard,
        }
    }

    fn list(all: Vec<Self>) -> Self::List {
        Self::changes(true, all, Vec::new())
    }

    fn changes(snapshot: bool, changed: Vec<Self>, mut removed: Vec<String>) -> Self::Changes {
        let is_deleted = removed.iter().any(|id| id == CONFIG);
        let mut config = (snapshot || is_deleted).then(pb::ShardGroupConfig::default);
        let mut owners = Vec::new();
        for route in changed {
            match route {
                Self::Config(changed) => config = Some(changed),
                Self::Owner(owner) => owners.push(owner),
            }
        }
        removed.retain(|id| id != CONFIG);
        pb::ShardOwnerChanges {
            snapshot,
            config,
            removed,
            owners,
        }
    }
}
