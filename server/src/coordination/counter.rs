//! The Count RPC: reads a counter or adds to it.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::counter::{self, CounterError};

use super::dedup::with_note;
use super::{Coordinator, check_segment, read};
use crate::rpc::error::RpcError;

impl From<CounterError> for RpcError {
    fn from(error: CounterError) -> Self {
        match error {
            CounterError::NotAnInteger(_) => Self::NotAnInteger,
            CounterError::Overflow => Self::CounterOverflow,
        }
    }
}

/// Returns the value before and after the addition. Adding 0 is a linearizable read.
pub(crate) async fn count(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::CountRequest,
) -> Result<pb::CountResponse, RpcError> {
    check_segment("counter name", &request.counter)?;
    let key = counter::key(&request.counter);
    if request.add == 0 {
        coordinator.core().read_barrier().await?;
        let value = counter::value(read(coordinator, caller, &key).await?.as_ref())?;
        return Ok(pb::CountResponse {
            value,
            before: value,
        });
    }
    // Concurrent additions on this member would only make each other's compare-and-swap fail.
    let _turn = coordinator.wait_queues.turn(&key).await;
    loop {
        let stored = read(coordinator, caller, &key).await?;
        let (value, txn) = counter::add(&key, stored.as_ref(), request.add)?;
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
