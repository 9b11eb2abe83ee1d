//! The wait-for graph as a caller may see it, for `Why` and the inspection calls.

use std::collections::BTreeSet;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use tokio::task::consume_budget;

use crate::Coordinator;
use crate::locks::wait_queue::{AllWaits, Wait};
use crate::rpc::error::RpcError;

/// An edge of the wait-for graph.
pub(crate) struct Edge {
    pub wait: Wait,
    /// Whether the caller may read the waiter's key. If not, a response must reveal only the two actors.
    pub is_readable: bool,
}

/// A wait-for graph, filtered by a caller's permissions.
pub(crate) struct VisibleWaits {
    /// The readable edges.
    pub edges: Vec<Edge>,
    /// Whole cycles, including the edges that are not readable.
    pub deadlocks: Vec<Vec<Edge>>,
    /// Whether there are further edges.
    pub is_truncated: bool,
}

impl Coordinator {
    /// Returns the graph around the `places` of the wait queue `name`, or `None` if it is too large to search.
    pub(crate) async fn waits_around(
        &self,
        caller: &Caller,
        places: &[pb::Place],
        name: &str,
    ) -> Result<Option<VisibleWaits>, RpcError> {
        // The search visits all keys of each entry's session, which may hold many nested names.
        let mut blockers = BTreeSet::new();
        let is_root = |it: &&pb::Place| it.foreign_key.is_empty() || blockers.insert(it.session);
        let roots = places.iter().filter(is_root);
        let waiters = roots.map(|it| (it.session, it.fencing_token));
        let waiters: Vec<_> = waiters.collect();
        let Some(around) = self.wait_queues.waits_around(&waiters, name).await? else {
            return Ok(None);
        };
        // A wait that is not nested is no edge of the search, but may still be why a holder hangs.
        let holders = places.iter().filter(|it| it.holds).map(|it| it.session);
        let holders: Vec<_> = holders.collect();
        let mut unnested = self.wait_queues.waits_of_sessions(&holders, name).await?;
        let known: BTreeSet<_> = around
            .waits
            .iter()
            .map(|it| (it.actor.session, &it.name))
            .collect();
        unnested.retain(|it| !known.contains(&(it.actor.session, &it.name)));
        let graph = AllWaits {
            waits: [around.waits, unnested].concat(),
            deadlocks: vec![around.deadlock],
        };
        Ok(Some(self.visible_waits(caller, &graph).await))
    }

    /// Filters a graph by the caller's permissions.
    pub(crate) async fn visible_waits(&self, caller: &Caller, graph: &AllWaits) -> VisibleWaits {
        let mut edges = Vec::new();
        for wait in &graph.waits {
            edges.extend(Some(self.edge(caller, wait)).filter(|edge| edge.is_readable));
            if edges.len() > AllWaits::SHOWN_MAX {
                break;
            }
            consume_budget().await;
        }
        let is_truncated = edges.len() > AllWaits::SHOWN_MAX;
        edges.truncate(AllWaits::SHOWN_MAX);
        let cycle = |waits: &Vec<Wait>| waits.iter().map(|it| self.edge(caller, it)).collect();
        VisibleWaits {
            edges,
            deadlocks: graph.deadlocks.iter().map(cycle).collect(),
            is_truncated,
        }
    }

    /// Checks whether the caller may read a wait.
    pub(crate) fn edge(&self, caller: &Caller, wait: &Wait) -> Edge {
        let key = RangeRequest {
            key: wait.key.clone(),
            ..RangeRequest::default()
        };
        let state = self.core().stale_state();
        Edge {
            wait: wait.clone(),
            is_readable: state.may_read(Some(caller), &key).is_ok(),
        }
    }
}
