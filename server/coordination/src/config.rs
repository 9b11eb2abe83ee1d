//! The Follow RPC: streams all values under a small prefix, and again after each change.

use std::time::Duration;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::config::{FOLLOW_BYTES_MAX, FOLLOW_KEYS_MAX, setting};
use baton_recipes_core::txn;
use baton_state_machine::KeyRange;
use batond_base::payload::ResponseCharge;
use batond_replication::core::scan;
use tokio::time::timeout;

use super::common::ChangeListener;
use super::{Coordinator, KEEPALIVE_INTERVAL, Responses};
use crate::rpc::error::RpcError;

/// Maximum time for which a queued snapshot is charged. A stalled client must not keep the charge.
const QUEUED_CHARGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Streams snapshots until the client disconnects.
pub async fn follow(
    coordinator: &Coordinator,
    caller: &Caller,
    prefix: &str,
    responses: &Responses<pb::FollowResponse>,
) -> Result<(), RpcError> {
    let core = coordinator.core();
    if prefix.is_empty() {
        return Err(RpcError::KeyNotProvided);
    }
    let all = RangeRequest {
        limit: FOLLOW_KEYS_MAX,
        ..txn::prefix(&prefix.to_owned().into())
    };
    // Subscribe before the first read, so that no change is missed.
    let changes =
        ChangeListener::of_range(core, &KeyRange::new(all.key.clone(), all.range_end.clone()));
    core.read_barrier().await?;
    let caller = &coordinator.established(caller)?;
    // Reserved first, so that no snapshot waits in memory for a slow client.
    while let Ok(permit) = responses.reserve().await {
        let (found, revision) = scan::range(core, caller, &all).await?;
        let bytes: usize = found
            .kvs
            .iter()
            .map(|kv| kv.key.len() + kv.value.len())
            .sum();
        if found.more || bytes > FOLLOW_BYTES_MAX {
            return Err(RpcError::FollowLimitExceeded);
        }
        // A change wakes all followers, and they may all read before any connection takes a snapshot.
        let mut queued = ResponseCharge::default();
        queued.grow_to(bytes)?;
        let settings = found.kvs.iter().filter_map(|kv| setting(prefix, kv));
        let values = settings
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        drop(found);
        permit.send(Ok(pb::FollowResponse { values, revision }));
        let _ = timeout(QUEUED_CHARGE_TIMEOUT, responses.reserve()).await;
        drop(queued);
        // On a timeout, the same snapshot serves as a keepalive.
        let _ = timeout(KEEPALIVE_INTERVAL, changes.next()).await;
    }
    Ok(())
}
