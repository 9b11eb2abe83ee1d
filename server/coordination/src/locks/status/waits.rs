//! The wait-for graph as a caller may see it, for `Why` and the inspection calls.

use std::collections::BTreeSet;

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;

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
        let graph = AllWaits {
            waits: around.waits,
            deadlocks: vec![around.deadlock],
            is_truncated: false,
        };
        Ok(Some(self.visible_waits(caller, &graph)))
    }

    /// Filters a graph by the caller's permissions.
    pub(crate) fn visible_waits(&self, caller: &Caller, graph: &AllWaits) -> VisibleWaits {
        let edge = |wait: &Wait| {
            let key = RangeRequest {
                key: wait.key.clone(),
                ..RangeRequest::default()
            };
            let state = self.core().state().read();
            Edge {
                wait: wait.clone(),
                is_readable: state.may_read(Some(caller), &key).is_ok(),
            }
        };
        let (edges, cycles) = (graph.waits.iter().map(edge), graph.deadlocks.iter());
        VisibleWaits {
            edges: edges.filter(|edge| edge.is_readable).collect(),
            deadlocks: cycles.map(|it| it.iter().map(edge).collect()).collect(),
            is_truncated: graph.is_truncated,
        }
    }
}
