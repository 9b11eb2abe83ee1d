//! The `Why` RPC: a queue's holders and waiters, with the wait-for graph around them.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_base::clock::millis;

use super::QueueName;
use super::waits::Edge;
use crate::rpc::error::RpcError;
use crate::{Coordinator, read};

/// Maximum number of holders and waiters in a response.
const SHOWN_MAX: u16 = 100;

impl Coordinator {
    /// Returns a queue's holders and waiters, and the waits that involve their sessions elsewhere.
    pub async fn why(&self, caller: &Caller, of: QueueName) -> Result<pb::WhyResponse, RpcError> {
        let (mut status, ..) = self.read_front(caller, of.clone(), Some(SHOWN_MAX)).await?;
        // The name of a lock may also be that of an election.
        if status.limit().is_none() {
            let candidates = self.readable_candidates(caller, status.name()).await?;
            status.set_candidates(candidates, |it| {
                self.core().stale_state().is_sdk_session(it)
            });
        }
        let shown = status.entries().take(SHOWN_MAX.into());
        let places = shown.map(|entry| pb::Place {
            since_ms: millis(self.age(&status, entry)),
            ..of.place(entry)
        });
        let places = places.collect();
        self.with_waits(caller, places, status.name()).await
    }

    /// Adds their labels and the wait-for graph around the queue `name` to its holders and waiters.
    pub(crate) async fn with_waits(
        &self,
        caller: &Caller,
        mut places: Vec<pb::Place>,
        name: &str,
    ) -> Result<pb::WhyResponse, RpcError> {
        self.label(caller, &mut places).await?;
        let graph = self.waits_around(caller, &places, name).await?;
        let mut response = pb::WhyResponse {
            places,
            incomplete: graph.is_none(),
            ..pb::WhyResponse::default()
        };
        if let Some(graph) = graph {
            for edge in graph.edges {
                response.waits.push(self.wait(caller, edge).await);
            }
            for edge in graph.deadlocks.into_iter().flatten() {
                response.deadlock.push(self.wait(caller, edge).await);
            }
        }
        Ok(response)
    }

    async fn wait(&self, caller: &Caller, Edge { wait, is_readable }: Edge) -> pb::Wait {
        let mut message = pb::Wait {
            session: wait.actor.session,
            behind: wait.behind.session,
            fencing_token: wait.actor.token.unwrap_or_default(),
            ..pb::Wait::default()
        };
        if is_readable {
            message.name = wait.name;
            if let Ok(Some(pair)) = read(self, caller, &wait.key).await {
                message.value = String::from_utf8_lossy(&pair.value).into_owned();
            }
        }
        message
    }
}
