//! Collects the part of the wait-for graph that `Why` shows around one queue.

use std::collections::{BTreeSet, VecDeque};

use baton_recipes_core::wait_queue::semaphore::permits_of;
use baton_recipes_core::wait_queue::{Position, Rule};
use bytes::Bytes;

use super::WaitQueues;
use super::position::{keys_of, queue_of, readers_of, successors};
use super::wait_graph::{Graph, Wait};
use super::waiter::WaitError;

/// Maximum number of edges to collect.
const WAITS_MAX: usize = 100;
/// Maximum number of successors to examine per key.
const BEHIND_MAX: usize = 10;

/// The wait-for graph around a queue.
#[derive(Debug)]
pub struct Around {
    /// Wait-for edges from and to the queue's sessions in other queues, followed transitively.
    pub waits: Vec<Wait>,
    /// A cycle that one of the sessions is part of or waits for. Empty if there is none.
    pub deadlock: Vec<Wait>,
}

impl WaitQueues {
    /// Returns the graph around the `sessions` of the queue `name`, or `None` if it is too large to search.
    ///
    /// # Errors
    /// A semaphore's limit cannot be read.
    pub async fn waits_around(
        &self,
        sessions: &[i64],
        name: &str,
    ) -> Result<Option<Around>, WaitError> {
        let inspect = |mut graph: Graph| {
            let (waits, seen) = graph.waits(sessions, name, WAITS_MAX);
            graph.retain_deadlocked();
            let deadlock = graph.any_cycle(sessions).unwrap_or_default();
            (Around { waits, deadlock }, seen)
        };
        let Some((mut around, seen)) = self.search(sessions, &[], i64::MAX, inspect).await? else {
            return Ok(None);
        };
        self.add_waits_for(sessions, name, seen, &mut around.waits)
            .await?;
        Ok(Some(around))
    }

    /// Adds who waits for `sessions` outside the queue `name`, transitively. Skips the sessions in `seen`.
    async fn add_waits_for(
        &self,
        sessions: &[i64],
        name: &str,
        mut seen: BTreeSet<i64>,
        waits: &mut Vec<Wait>,
    ) -> Result<(), WaitError> {
        let mut next: VecDeque<i64> = sessions.iter().copied().collect();
        while let Some(behind) = next.pop_front() {
            let keys: Vec<Bytes> = keys_of(&self.core.state().read(), behind)
                .cloned()
                .collect();
            for key in keys {
                if waits.len() >= WAITS_MAX {
                    return Ok(());
                }
                let Some(position) = Position::parse(&key, behind).filter(|it| it.name() != name)
                else {
                    continue;
                };
                for (waiter, session) in self.blocked_by(&position).await? {
                    if seen.insert(session) {
                        next.push_back(session);
                        waits.push(Wait {
                            session,
                            name: waiter.name(),
                            key: waiter.key,
                            behind,
                        });
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the first few waiters that the key of `position` blocks directly, each with its session.
    async fn blocked_by(&self, position: &Position) -> Result<Vec<(Position, i64)>, WaitError> {
        let limit = match position.rule {
            Rule::Candidate => return Ok(Vec::new()),
            Rule::Permits(_) => Some(self.limit(&position.name()).await?.unwrap_or_default()),
            _ => None,
        };
        let state = self.core.state().read();
        let mut behind: Vec<_> = successors(&state, position).take(BEHIND_MAX).collect();
        if let Some(limit) = limit {
            let first = behind.first().and_then(|it| state.create_revision(it.0));
            let mut taken = state.permits_ahead(&queue_of(position), first.unwrap_or(0), limit);
            behind.retain(|(key, _)| {
                taken += u64::from(permits_of(key));
                taken > u64::from(limit)
            });
        } else {
            // Keys behind the next writer wait for that writer.
            let readers = readers_of(position);
            let writer = behind.iter().position(|(key, _)| !readers.contains(key));
            behind.truncate(writer.map_or(BEHIND_MAX, |at| at + 1));
            behind.retain(|(key, _)| position.rule != Rule::Shared || !readers.contains(key));
        }
        let waiter = |(key, session)| {
            let waiter = Position::parse(key, session)?;
            (waiter.queue == position.queue).then_some((waiter, session))
        };
        Ok(behind.into_iter().filter_map(waiter).collect())
    }
}
