//! The size and health of shard groups, without authorization.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::v1 as pb;
use baton_recipes_core::shards::{self, Key, Keys};
use baton_recipes_core::txn;
use baton_state_machine::KeyRange;
use batond_replication::core::{Core, scan};
use tokio::task::consume_budget;

use super::{config_of, failure_of, read_internally};
use crate::rpc::error::RpcError;

/// Returns the first group that has keys after the group `after`, or the first of all.
pub(super) async fn next_group(
    core: &Core,
    after: Option<&Keys>,
) -> Result<Option<Keys>, RpcError> {
    let mut rest = RangeRequest {
        limit: 1,
        keys_only: true,
        ..txn::prefix(&shards::PREFIX.into())
    };
    if let Some(after) = after {
        rest.key = txn::prefix_end(&after.root());
    }
    while let Some(first) = read_internally(core, rest.clone()).await?.0.pop() {
        consume_budget().await;
        match shards::parse(&first.key).and_then(|(name, _)| Keys::new(name).ok()) {
            Some(keys) => return Ok(Some(keys)),
            None => rest.key = [&first.key[..], b"\0"].concat().into(),
        }
    }
    Ok(None)
}

/// Returns `None` if the group does not exist.
pub(super) async fn of(
    core: &Core,
    keys: &Keys,
) -> Result<Option<pb::ShardGroupSummary>, RpcError> {
    let Some(config) = scan::pair(core, &keys.config()).await? else {
        return Ok(None);
    };
    let count = |range: &KeyRange| core.stale_state().count_keys(range);
    let (start, end) = keys.workers();
    let mut summary = pb::ShardGroupSummary {
        group: keys.name().to_owned(),
        workers: u32::try_from(count(&KeyRange::new(start, end))).unwrap_or(u32::MAX),
        ..pb::ShardGroupSummary::default()
    };
    let config = config_of(&config);
    let names: Vec<_> = shards::shard_names(&config)
        .take(shards::SHARDS_MAX)
        .collect();
    for shard in names {
        let owners = KeyRange::directory(keys.lock(&shard).as_bytes());
        summary.shards += 1;
        summary.unowned += u32::from(count(&owners) == 0);
        consume_budget().await;
    }
    add_failures(core, keys, &mut summary).await?;
    Ok(Some(summary))
}

async fn add_failures(
    core: &Core,
    keys: &Keys,
    summary: &mut pb::ShardGroupSummary,
) -> Result<(), RpcError> {
    let (key, range_end) = keys.failures();
    let all = RangeRequest {
        key,
        range_end,
        keys_only: true,
        ..RangeRequest::default()
    };
    let (found, _) = read_internally(core, all).await?;
    let mut last = None;
    for pair in &found {
        if let Some((_, Key::Failure { shard, .. })) = shards::parse(&pair.key) {
            summary.failing += u32::from(last.replace(shard) != Some(shard));
        }
        consume_budget().await;
    }
    if let Some(latest) = found.iter().max_by_key(|it| it.mod_revision) {
        summary.failure = scan::pair(core, &latest.key)
            .await?
            .as_ref()
            .and_then(failure_of);
    }
    Ok(())
}

pub(crate) async fn all(core: &Core) -> Result<Vec<pb::ShardGroupSummary>, RpcError> {
    let (mut summaries, mut last) = (Vec::new(), None);
    while let Some(keys) = next_group(core, last.as_ref()).await? {
        summaries.extend(of(core, &keys).await?);
        last = Some(keys);
    }
    Ok(summaries)
}
