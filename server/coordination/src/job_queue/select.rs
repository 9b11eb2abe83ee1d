//! The SelectQueue RPC, for workers of many queues.

use std::collections::BTreeSet;
use std::time::Duration;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_state_machine::State;
use batond_base::core_thread;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::consume_budget;
use tokio::time::{Instant, sleep_until};

use super::queue::{Queue, now, policy_for_worker, random, read_state};
use super::selectors::Selector;
use crate::Coordinator;
use crate::rpc::error::RpcError;

/// Maximum number of queues in one call.
const QUEUES_MAX: usize = 4096;

/// Waits until one of the queues has a claimable job, and returns that queue.
pub async fn select(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::SelectQueueRequest,
) -> Result<pb::SelectQueueResponse, RpcError> {
    let deadline = Instant::now() + Duration::from_millis(request.wait_ms.into());
    core_thread::leave().await;
    let queues = parse(&request.queues)?;
    let weights: Vec<_> = request.queues.iter().map(|it| it.weight.max(1)).collect();
    let barrier = coordinator.core().read_barrier().await?;
    let caller = coordinator.established(caller)?;
    let may_work = |state: &State| queues.iter().try_for_each(|it| it.may_work(state, &caller));
    may_work(&barrier.state())?;
    let selector = match request.wait_ms {
        0 => None,
        _ => Some(Selector::new(coordinator, &queues).await),
    };
    let mut chosen = choose(coordinator, &queues, &weights, selector.as_ref()).await?;
    if let (None, Some(mut selector)) = (chosen, selector) {
        chosen = tokio::select! {
            biased;
            error = coordinator.until_denied(may_work) => return Err(error),
            index = selector.woken() => Some(index),
            () = sleep_until(deadline) => None,
        };
    }
    let mut response = pb::SelectQueueResponse {
        has_job_options: true,
        ..pb::SelectQueueResponse::default()
    };
    if let Some(queue) = chosen.map(|index| &queues[index]) {
        let policy = queue.policy(coordinator)?;
        response.queue = queue.keys.name().to_owned();
        response.policy = policy_for_worker(policy);
    }
    Ok(response)
}

fn parse(listed: &[pb::WeightedQueue]) -> Result<Vec<Queue>, RpcError> {
    let invalid = |text: String| RpcError::InvalidQueueRequest(text.into());
    if !(1..=QUEUES_MAX).contains(&listed.len()) {
        return Err(invalid(format!(
            "`queues` has {} entries, but must have between 1 and {QUEUES_MAX}",
            listed.len()
        )));
    }
    let (mut names, mut queues) = (BTreeSet::new(), Vec::with_capacity(listed.len()));
    for name in listed.iter().map(|entry| &entry.queue) {
        queues.push(Queue::new(name.clone())?);
        if !names.insert(name) {
            return Err(invalid(format!(
                "`queues` repeats the queue {name:?}: list each queue once, and use `weight` to prefer it"
            )));
        }
    }
    Ok(queues)
}

/// Returns the index of a queue with a claimable job, chosen with a probability in proportion to its weight.
///
/// Each queue draws an exponentially distributed time whose rate is its weight, and the earliest wins. A queue that cannot win is
/// not read, and neither is one that `selector` knows to be empty.
async fn choose(
    coordinator: &Coordinator,
    queues: &[Queue],
    weights: &[u32],
    selector: Option<&Selector>,
) -> Result<Option<usize>, RpcError> {
    let mut rng = StdRng::seed_from_u64(random(coordinator));
    let (mut chosen, mut earliest) = (None, f64::INFINITY);
    for (index, (queue, weight)) in queues.iter().zip(weights).enumerate() {
        if selector.is_some_and(|it| it.is_empty(index)) {
            continue;
        }
        let time = -(1.0 - rng.random::<f64>()).ln() / f64::from(*weight);
        if time >= earliest {
            continue;
        }
        consume_budget().await;
        if queue.claimable(coordinator, 1)? > 0 {
            // The planner waives the isolation budget, because it cannot see the other queues.
            let is_last_resort = read_state(coordinator, |state, values| {
                state.has_only_excess_suspects(&queue.keys, now(coordinator), values)
            })?;
            match is_last_resort {
                true => chosen = chosen.or(Some(index)),
                false => (chosen, earliest) = (Some(index), time),
            }
        } else if let Some(selector) = selector {
            selector.refresh(index);
        }
    }
    Ok(chosen)
}
