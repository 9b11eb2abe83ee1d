//! The `AcquireRate` RPC. [`baton_recipes_core::rate_limiter`] has the algorithm, and [`dispatcher`] makes the reservations.

mod dispatcher;

use std::time::Duration;

use baton_proto::etcdserverpb::{RangeRequest, TxnRequest};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::rate_limiter::{self, Rate, RateError, Request};
use baton_state_machine::State;
use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Coordinator;
use super::common::dedup::with_note;
use crate::rpc::error::RpcError;
use crate::rpc::metadata::stream_end;
pub(crate) use dispatcher::RateLimiters;
use dispatcher::{Call, Outcome};

const DEFAULT_PERIOD: Duration = Duration::from_secs(1);

impl From<RateError> for RpcError {
    fn from(error: RateError) -> Self {
        Self::InvalidRate(error.to_string().into())
    }
}

/// Responds when the permits are valid, or as soon as it is clear that they cannot be valid within `wait_ms`.
pub async fn acquire(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::AcquireRateRequest,
) -> Result<pb::AcquireRateResponse, RpcError> {
    let (key, permits) = parse(&request)?;
    let wait = request.wait_ms.map(u64::from).map(Duration::from_millis);
    let deadline = wait.map(|wait| Instant::now() + wait);
    let acquire = wait_for(coordinator, caller, key, permits, deadline);
    tokio::select! {
        biased;
        response = coordinator.deduplicate(caller, acquire) => response,
        error = stream_end(coordinator.core().clone(), false) => Err(error),
    }
}

fn parse(request: &pb::AcquireRateRequest) -> Result<(Bytes, Request), RpcError> {
    if request.limiter.is_empty() {
        return Err(RpcError::InvalidRate("`limiter` must not be empty".into()));
    }
    let period = match request.period_ms {
        0 => DEFAULT_PERIOD,
        millis => Duration::from_millis(millis),
    };
    let mut rate = Rate::new(request.limit, period)?;
    if request.burst != 0 {
        rate.burst = request.burst;
    }
    let permits = rate.request(request.permits.max(1))?;
    Ok((rate_limiter::key(&request.limiter), permits))
}

async fn wait_for(
    coordinator: &Coordinator,
    caller: &Caller,
    key: Bytes,
    request: Request,
    deadline: Option<Instant>,
) -> Result<pb::AcquireRateResponse, RpcError> {
    let barrier = coordinator.core().read_barrier().await?;
    let caller = coordinator.established(caller)?;
    authorize(&barrier.state(), &caller, &key)?;
    let (reply, outcome) = oneshot::channel();
    let call = Call {
        // One write serves many calls, so it cannot carry a request ID.
        caller: Caller {
            retry_id: Bytes::new(),
            call: None,
            ..caller.clone()
        },
        request,
        deadline,
        reply,
    };
    coordinator.rate_limiters.submit(coordinator, key, call);
    let permits = match outcome.await.map_err(|_| RpcError::Stopped)?? {
        Outcome::Reserved(permits) => permits,
        Outcome::TooLate { wait } => {
            let millis = wait.as_nanos().div_ceil(1_000_000);
            return Ok(pb::AcquireRateResponse {
                acquired: false,
                retry_after_ms: u64::try_from(millis).unwrap_or(u64::MAX),
            });
        }
    };
    permits.consume().await;
    let response = pb::AcquireRateResponse {
        acquired: true,
        retry_after_ms: 0,
    };
    if caller.call.is_some() {
        // Records the call for deduplication. A retry that precedes this write acquires new permits, which lowers the rate.
        let caller = with_note(&caller, &response);
        coordinator
            .rpc
            .write(&caller, TxnRequest::default())
            .await?;
    }
    Ok(response)
}

/// Checks the permissions that the caller would need to reserve the permits itself.
fn authorize(state: &State, caller: &Caller, key: &Bytes) -> Result<(), RpcError> {
    let read = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    state.may_read(Some(caller), &read)?;
    Ok(state.may_write(Some(caller), key)?)
}
