//! Inspecting a job queue: the QueueStats RPC, and the workers that the Why RPC shows.

use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::{Dir, stats};
use baton_recipes_core::txn;
use baton_recipes_core::txn::response::pairs;
use batond_base::clock::millis;
use batond_replication::core::scan;

use super::queue::Queue;
use crate::Coordinator;
use crate::locks::status::place_of;
use crate::rpc::error::RpcError;

/// Maximum number of busy workers listed, and of idle ones.
const LISTED_MAX: usize = 100;

impl Queue {
    /// Counts the jobs in each state.
    pub async fn stats(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<pb::QueueStatsResponse, RpcError> {
        let txn = stats::request(&self.keys, true);
        let barrier = coordinator.core().read_barrier().await?;
        let (response, _) = scan::txn(barrier, caller, &txn).await?;
        Ok(stats::parse(&response))
    }

    /// Lists busy workers and then idle ones, each oldest first, with what they wait for elsewhere.
    pub async fn workers(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<pb::WhyResponse, RpcError> {
        let oldest = |dir| txn::range(self.keys.oldest(dir, "", LISTED_MAX));
        let txn = txn::when(Vec::new(), vec![oldest(Dir::Claim), oldest(Dir::Line)]);
        let barrier = coordinator.core().read_barrier().await?;
        let (response, _) = scan::txn(barrier, caller, &txn).await?;
        let place = |pair: &KeyValue| {
            let job = self.keys.id(Dir::Claim, &pair.key);
            pb::Place {
                job: job.unwrap_or_default().to_owned(),
                since_ms: millis(coordinator.wait_queues.since(pair.create_revision)),
                ..place_of(pair, job.is_some())
            }
        };
        let workers = pairs(&response, 0).iter().chain(pairs(&response, 1));
        let places = workers.map(place).collect();
        coordinator.with_waits(caller, places, &self.line()).await
    }
}
