//! Collects the wait-for graph of all wait queues, and its deadlocks.

use tokio::task::consume_budget;

use super::actor::Leases;
use super::wait_graph::{Graph, Wait};
use crate::locks::wait_queue::WaitQueues;
use crate::locks::wait_queue::waiter::WaitError;

/// Maximum number of deadlocks to collect. Each costs a pass over the graph.
const DEADLOCKS_MAX: usize = 100;

/// A wait-for graph.
#[derive(Debug)]
pub struct AllWaits {
    /// The edges, in the order in which a response includes them.
    pub waits: Vec<Wait>,
    /// Cycles that must each be broken.
    pub deadlocks: Vec<Vec<Wait>>,
}

impl AllWaits {
    /// Maximum number of edges in a response.
    pub const SHOWN_MAX: usize = 500;
}

impl WaitQueues {
    /// Returns the graph of `waiters`, each given as its lease and its fencing token, or `None` if it is too large to search.
    ///
    /// # Errors
    /// A semaphore's limit or a hold's record cannot be read.
    pub async fn all_waits(&self, waiters: &[(i64, i64)]) -> Result<Option<AllWaits>, WaitError> {
        let mut actors = Vec::with_capacity(waiters.len());
        for &(session, token) in waiters {
            actors.push(self.node(session, token, Leases::Split));
            consume_budget().await;
        }
        let inspect = |mut graph: Graph| {
            let waits = graph.all_waits(AllWaits::SHOWN_MAX + 1);
            graph.retain_deadlocked();
            let next_deadlock = || {
                let cycle = graph.any_cycle(&actors)?;
                graph.give_up(cycle.first()?.actor);
                Some(cycle)
            };
            AllWaits {
                waits,
                deadlocks: std::iter::from_fn(next_deadlock)
                    .take(DEADLOCKS_MAX)
                    .collect(),
            }
        };
        self.search(&actors, &[], i64::MAX, Leases::Split, inspect)
            .await
    }
}
