//! Collects the part of the wait-for graph that `Why` shows around one queue.

use std::collections::{BTreeSet, VecDeque};

use baton_recipes_core::wait_queue::semaphore::permits_of;
use baton_recipes_core::wait_queue::{Position, Rule};

use super::actor::{Actor, Leases};
use super::wait_graph::{Graph, Wait};
use crate::locks::wait_queue::WaitQueues;
use crate::locks::wait_queue::position::{queue_of, readers_of, successors};
use crate::locks::wait_queue::waiter::WaitError;

/// Maximum number of edges to collect.
const WAITS_MAX: usize = 100;
/// Maximum number of successors to examine per key.
const BEHIND_MAX: usize = 10;

/// The wait-for graph around a queue.
#[derive(Debug)]
pub struct Around {
    /// Wait-for edges from and to the queue's actors in other queues, followed transitively.
    pub waits: Vec<Wait>,
    /// A cycle that one of the actors is part of or waits for. Empty if there is none.
    pub deadlock: Vec<Wait>,
}

impl WaitQueues {
    /// Returns the graph around the `waiters` of the queue `name`, each given as its lease and its fencing token. Returns `None`
    /// if the graph is too large to search.
    ///
    /// # Errors
    /// A semaphore's limit or a hold's record cannot be read.
    pub async fn waits_around(
        &self,
        waiters: &[(i64, i64)],
        name: &str,
    ) -> Result<Option<Around>, WaitError> {
        let nodes = |leases| Vec::from_iter(waiters.iter().map(|it| self.node(it.0, it.1, leases)));
        let cycle = |mut graph: Graph, actors: &[Actor]| {
            graph.retain_deadlocked();
            graph.any_cycle(actors).unwrap_or_default()
        };
        // Everything else that a session waits for can explain a delay, but proves no deadlock.
        let actors = &nodes(Leases::Whole);
        let inspect = |graph: Graph| {
            let (waits, seen) = graph.waits(actors, name, WAITS_MAX);
            let deadlock = cycle(graph, actors);
            (Around { waits, deadlock }, seen)
        };
        let Some((mut around, seen)) = self
            .search(actors, &[], i64::MAX, Leases::Whole, inspect)
            .await?
        else {
            return Ok(None);
        };
        if !around.deadlock.is_empty() {
            let holds = &nodes(Leases::Split);
            let certain = self.search(holds, &[], i64::MAX, Leases::Split, |graph| {
                cycle(graph, holds)
            });
            around.deadlock = certain.await?.unwrap_or_default();
        }
        self.add_waits_for(actors, name, seen, &mut around.waits)
            .await?;
        Ok(Some(around))
    }

    /// Adds who waits for `actors` outside the queue `name`, transitively. Skips the actors in `seen`.
    async fn add_waits_for(
        &self,
        actors: &[Actor],
        name: &str,
        mut seen: BTreeSet<Actor>,
        waits: &mut Vec<Wait>,
    ) -> Result<(), WaitError> {
        let mut next: VecDeque<Actor> = actors.iter().copied().collect();
        while let Some(behind) = next.pop_front() {
            let parent = behind.parent(&self.core.stale_state());
            next.extend(parent.filter(|parent| seen.insert(*parent)));
            for key in behind.keys(&self.core, usize::MAX).await? {
                if waits.len() >= WAITS_MAX {
                    return Ok(());
                }
                let position = Position::parse(&key, behind.session);
                let Some(position) = position.filter(|it| it.name() != name) else {
                    continue;
                };
                for (waiter, actor) in self.blocked_by(&position).await? {
                    if seen.insert(actor) {
                        next.push_back(actor);
                        waits.push(Wait {
                            actor,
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

    /// Returns the first few waiters that the key of `position` blocks directly, each with its actor.
    async fn blocked_by(&self, position: &Position) -> Result<Vec<(Position, Actor)>, WaitError> {
        let limit = match position.rule {
            Rule::Candidate => return Ok(Vec::new()),
            Rule::Permits(_) => Some(self.limit(&position.name()).await?.unwrap_or_default()),
            _ => None,
        };
        let state = self.core.stale_state();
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
            (waiter.queue == position.queue).then_some((waiter, Actor::of_key(&state, key)?))
        };
        Ok(behind.into_iter().filter_map(waiter).collect())
    }
}
