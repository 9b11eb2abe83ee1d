//! Waiting for a worker's turn, while standing by for jobs that an unresponsive head of the wait queue leaves unclaimed.

use baton_recipes_core::job_queue::policy::standby_interval;
use tokio::time::sleep;

use super::claim::{ClaimedJob, Worker};
use super::queue::Queue;
use crate::coordination::Coordinator;
use crate::coordination::acquire::Kind;
use crate::coordination::wait_queue::Waiter;
use crate::rpc::error::RpcError;

impl Queue {
    /// Returns no jobs once `waiter` heads the wait queue, or earlier with up to `limit` jobs claimed on standby.
    pub(crate) async fn turn(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        waiter: &Waiter,
        limit: usize,
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        tokio::select! {
            biased;
            turn = coordinator.turn(&worker.caller, Kind::Queue, waiter) => turn.map(|_| Vec::new()),
            jobs = self.stand_by(coordinator, worker, waiter, limit) => jobs,
        }
    }

    async fn stand_by(
        &self,
        coordinator: &Coordinator,
        worker: &Worker,
        waiter: &Waiter,
        limit: usize,
    ) -> Result<Vec<ClaimedJob>, RpcError> {
        let mut previous = (None, None);
        loop {
            let ahead = coordinator.wait_queues.ahead(waiter);
            sleep(standby_interval(ahead)).await;
            let head = self.peek(coordinator, &worker.caller).await?;
            if head != (None, None) && head == previous {
                let jobs = self.claim(coordinator, worker, limit).await?;
                if !jobs.is_empty() {
                    return Ok(jobs);
                }
            }
            previous = head;
        }
    }
}
