//! Shard groups. [`baton_recipes_core::shards`] defines the keys and the assignment, which the leader runs.

pub(crate) mod controller;
pub mod manage;
pub mod owners;
pub(crate) mod summary;
pub mod worker;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_recipes_core::shards::{self, Invalid, Key, Keys};
use baton_recipes_core::txn;
use batond_replication::core::{Core, scan};
use prost::Message;

use super::{Coordinator, read};
use crate::rpc::error::RpcError;

impl From<Invalid> for RpcError {
    fn from(invalid: Invalid) -> Self {
        Self::InvalidShardRequest(invalid.to_string().into())
    }
}

/// Parses an ownership key. Returns `None` for any other key.
fn owner_of(pair: &KeyValue) -> Option<pb::ShardOwner> {
    let (_, Key::Owner(shard)) = shards::parse(&pair.key)? else {
        return None;
    };
    Some(pb::ShardOwner {
        shard: shard.to_owned(),
        fencing_token: pair.create_revision,
        session: pair.lease,
        ..Message::decode(pair.value.clone()).ok()?
    })
}

/// Parses the key of a failure. Returns `None` for any other key.
fn failure_of(pair: &KeyValue) -> Option<pb::ShardFailure> {
    let (_, Key::Failure { shard, worker }) = shards::parse(&pair.key)? else {
        return None;
    };
    Some(pb::ShardFailure {
        shard: shard.to_owned(),
        worker: worker.to_owned(),
        count: u32::try_from(pair.version).unwrap_or(u32::MAX),
        ..Message::decode(pair.value.clone()).ok()?
    })
}

/// Parses the key of a configuration. A malformed one has no shards.
fn config_of(pair: &KeyValue) -> pb::ShardGroupConfig {
    Message::decode(pair.value.clone()).unwrap_or_default()
}

/// Reads a range without authorization. Also returns the revision.
async fn read_internally(
    core: &Core,
    range: RangeRequest,
) -> Result<(Vec<KeyValue>, i64), RpcError> {
    let read = txn::when(Vec::new(), vec![txn::range(range)]);
    let (found, revision) = scan::internal_txn(core, &read).await?;
    Ok((txn::response::pairs(&found, 0).to_vec(), revision))
}

/// Reads the configuration with a linearizable read.
async fn existing_config(
    coordinator: &Coordinator,
    caller: &Caller,
    keys: &Keys,
) -> Result<pb::ShardGroupConfig, RpcError> {
    coordinator.core().read_barrier().await?;
    let stored = read(coordinator, caller, &keys.config()).await?;
    let not_found = || RpcError::ShardGroupNotFound(keys.name().into());
    Ok(config_of(&stored.ok_or_else(not_found)?))
}
