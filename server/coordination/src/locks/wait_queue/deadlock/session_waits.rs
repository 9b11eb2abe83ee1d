//! Collects what whole sessions wait for, whether or not the waits are nested in their holds.

use std::collections::{BTreeSet, VecDeque};

use baton_recipes_core::wait_queue::Position;
use tokio::task::consume_budget;

use super::actor::Actor;
use super::wait_graph::Wait;
use crate::locks::wait_queue::WaitQueues;
use crate::locks::wait_queue::position::queue_of;
use crate::locks::wait_queue::waiter::WaitError;

/// Maximum number of edges to collect.
const WAITS_MAX: usize = 100;

impl WaitQueues {
    /// Returns the waits of `sessions` outside the queue `name`, and then transitively those of the
    /// sessions that hold what they wait for.
    ///
    /// # Errors
    /// A semaphore's limit cannot be read.
    pub async fn waits_of_sessions(
        &self,
        sessions: &[i64],
        name: &str,
    ) -> Result<Vec<Wait>, WaitError> {
        let mut seen = BTreeSet::new();
        let mut next: VecDeque<_> = sessions
            .iter()
            .copied()
            .filter(|it| seen.insert(*it))
            .collect();
        let mut waits = Vec::new();
        while let Some(session) = next.pop_front() {
            // One edge per queue, so that many tasks behind one lock hide no other lock.
            let mut queues = BTreeSet::from([name.to_owned()]);
            for key in Actor::lease(session).keys(&self.core, usize::MAX).await? {
                consume_budget().await;
                let Some(position) = Position::parse(&key, session) else {
                    continue;
                };
                let wanted = position.leader().unwrap_or_else(|| position.clone());
                if !queues.contains(&wanted.name())
                    && let Some(wait) = self.wait_at(position, &wanted).await?
                {
                    queues.insert(wait.name.clone());
                    next.extend(Some(wait.behind.session).filter(|it| seen.insert(*it)));
                    waits.push(wait);
                    if waits.len() == WAITS_MAX {
                        return Ok(waits);
                    }
                }
            }
        }
        Ok(waits)
    }

    /// Returns the edge from the key of `position` to the oldest holder in the queue of `wanted`,
    /// or `None` if the key does not wait.
    async fn wait_at(
        &self,
        position: Position,
        wanted: &Position,
    ) -> Result<Option<Wait>, WaitError> {
        let Some(created) = self.core.stale_state().create_revision(&position.key) else {
            return Ok(None);
        };
        match self.is_waiting(&position, created).await {
            Ok(true) => {}
            Ok(false) | Err(WaitError::InvalidLimit) => return Ok(None),
            Err(error) => return Err(error),
        }
        let state = self.core.stale_state();
        // A candidate keeps its own key while it leads.
        let holder = state.first_created(&queue_of(wanted));
        let holder = holder.filter(|key| wanted.key != *key);
        let actors = holder.and_then(|key| Actor::of_key(&state, key));
        let actors = actors.zip(Actor::of_key(&state, &position.key));
        Ok(actors.map(|(behind, actor)| Wait {
            actor,
            key: position.key,
            name: wanted.name(),
            behind,
        }))
    }
}
