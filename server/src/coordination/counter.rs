//! The Count RPC: reads a counter or adds to it.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::counter::{self, CounterError};

use super::common::dedup::with_note;
use super::{Coordinator, check_segment, read};
use crate::rpc::error::RpcError;

/// Returns the value before and after the addition. Adding 0 is a linearizable read.
pub(crate) async fn count(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::CountRequest,
) -> Result<pb::CountResponse, RpcError> {
    check_segment("counter name", &request.counter)?;
    let key = counter::key(&request.counter);
    let rejected = |error: CounterError| match error {
        CounterError::NotAnInteger(value) => RpcError::not_an_integer(&value),
        CounterError::Overflow => RpcError::CounterOverflow(request.add),
    };
    if request.add == 0 {
        coordinator.core().read_barrier().await?;
        let stored = read(coordinator, caller, &key).await?;
        let value = counter::value(stored.as_ref()).map_err(rejected)?;
        return Ok(pb::CountResponse {
            value,
            before: value,
        });
    }
    // Concurrent additions on this member would only make each other's compare-and-swap fail.
    let _turn = coordinator.wait_queues.turn(&key).await;
    loop {
        let stored = read(coordinator, caller, &key).await?;
        let (value, txn) = counter::add(&key, stored.as_ref(), request.add).map_err(rejected)?;
        let response = pb::CountResponse {
            value,
            before: value - request.add,
        };
        if coordinator
            .rpc
            .write(&with_note(caller, &response), txn)
            .await?
            .succeeded
        {
            return Ok(response);
        }
    }
}
