//! The Count RPC: reads a counter or adds to it.

use baton_proto::log::{AddToCounter, Caller};
use baton_proto::v1 as pb;
use baton_recipes_core::counter;
use baton_recipes_core::priority::Priority;
use batond_replication::core::admission::pair_cost;

use super::{Coordinator, check_segment, read};
use crate::rpc::error::RpcError;

/// Length of the longest `i64` in decimal.
const VALUE_BYTES_MAX: usize = 20;

/// Returns the value before and after the addition. Adding 0 is a linearizable read.
pub async fn count(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::CountRequest,
) -> Result<pb::CountResponse, RpcError> {
    check_segment("counter name", &request.counter)?;
    let key = counter::key(&request.counter);
    if request.add == 0 {
        coordinator.core().read_barrier().await?;
        let stored = read(coordinator, caller, &key).await?;
        let value = counter::value(stored.as_ref())?;
        return Ok(pb::CountResponse {
            value,
            before: value,
        });
    }
    let cost = pair_cost(key.len() + VALUE_BYTES_MAX);
    let add = AddToCounter {
        key,
        delta: request.add,
    };
    let written = coordinator
        .rpc
        .write_planned(caller, add, Priority::Bulk, cost);
    Ok(written.await?.response)
}
