//! The `timers` workload: polls all members for a permit and a delayed job that are not due until long after the run.
//!
//! Only a wrong clock can grant either, so the check does not depend on latency. A majority of the clocks must be right.

use baton_proto::v1 as rpc;

use super::rpc::method;
use super::{Actor, Incarnation};
use crate::history::RecipeEvent;

/// The rate limiter, which has one permit per [`DELAY_MS`].
pub const LIMITER: &str = "slow-rate";
/// The queue, whose jobs are delayed by [`DELAY_MS`].
pub const QUEUE: &str = "delayed";
/// 12 hours.
pub const DELAY_MS: u64 = 12 * 3_600_000;

impl Actor {
    /// Pushes a delayed job, and polls the queue and the rate limiter.
    pub(super) async fn timers_step(&mut self, life: &Incarnation) {
        let push = rpc::PushJobRequest {
            queue: QUEUE.to_owned(),
            delay_ms: DELAY_MS,
            ..Default::default()
        };
        let _ = self
            .call_with_retries(life, QUEUE, push, method!(push_job))
            .await;

        let started_at = self.now();
        let take = rpc::TakeJobsRequest {
            queue: QUEUE.to_owned(),
            most: 1,
            ..Default::default()
        };
        if let Ok(taken) = self
            .call_with_retries(life, QUEUE, take, method!(take_jobs))
            .await
        {
            self.record(
                QUEUE,
                started_at,
                RecipeEvent::Polled(!taken.jobs.is_empty()),
            );
        }

        let started_at = self.now();
        let acquire = rpc::AcquireRateRequest {
            limiter: LIMITER.to_owned(),
            limit: 1,
            period_ms: DELAY_MS,
            wait_ms: Some(0),
            ..Default::default()
        };
        if let Ok(permit) = self
            .call_with_retries(life, LIMITER, acquire, method!(acquire_rate))
            .await
        {
            self.record(LIMITER, started_at, RecipeEvent::Polled(permit.acquired));
        }
    }
}
