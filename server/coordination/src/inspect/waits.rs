//! The GetWaitGraph RPC, and the wait-for graph in the responses of the inspection calls.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use tokio::task::consume_budget;

use super::resource;
use super::viewer::Viewer;
use crate::Coordinator;
use crate::locks::status::waits::{Edge, VisibleWaits};
use crate::locks::wait_queue::{Actor, Wait};
use crate::rpc::error::RpcError;

/// Maximum number of possible deadlocks in a response.
const POSSIBLE_MAX: usize = 100;

/// The GetWaitGraph RPC: returns the cluster's wait-for graph, as far as the caller may see it.
pub async fn graph(
    coordinator: &Coordinator,
    caller: &Caller,
    _: pb::GetWaitGraphRequest,
) -> Result<pb::WaitGraph, RpcError> {
    let viewer = Viewer::linearizable(coordinator, caller).await?;
    let survey = coordinator.survey().await?;
    let waits = match &survey.waits {
        Some(waits) => Some(coordinator.visible_waits(caller, waits).await),
        None => None,
    };
    render(&viewer, waits, &survey.possible_deadlocks).await
}

/// Converts a graph, which is `None` if it was too large to search. Omits the cycles that have no readable edge.
pub(super) async fn render(
    viewer: &Viewer<'_>,
    all: Option<VisibleWaits>,
    possible_deadlocks: &[Vec<Wait>],
) -> Result<pb::WaitGraph, RpcError> {
    let mut graph = pb::WaitGraph::default();
    let Some(all) = all else {
        graph.incomplete = true;
        return Ok(graph);
    };
    graph.truncated = all.is_truncated;
    let mut renderer = Renderer {
        viewer,
        labels: BTreeMap::new(),
    };
    for edge in &all.edges {
        graph.edges.push(renderer.edge(edge).await?);
    }
    for cycle in &all.deadlocks {
        graph.deadlocks.extend(renderer.cycle(cycle).await?);
    }
    for cycle in possible_deadlocks {
        let edge = |wait| viewer.coordinator.edge(viewer.caller, wait);
        let cycle: Vec<_> = cycle.iter().map(edge).collect();
        graph
            .possible_deadlocks
            .extend(renderer.cycle(&cycle).await?);
        if graph.possible_deadlocks.len() == POSSIBLE_MAX {
            break;
        }
        consume_budget().await;
    }
    Ok(graph)
}

struct Renderer<'a> {
    viewer: &'a Viewer<'a>,
    /// By session.
    labels: BTreeMap<i64, String>,
}

impl Renderer<'_> {
    async fn cycle(&mut self, cycle: &[Edge]) -> Result<Option<pb::Deadlock>, RpcError> {
        if !cycle.iter().any(|edge| edge.is_readable) {
            return Ok(None);
        }
        let mut edges = Vec::with_capacity(cycle.len());
        for edge in cycle {
            edges.push(self.edge(edge).await?);
        }
        Ok(Some(pb::Deadlock { edges }))
    }

    async fn edge(&mut self, edge: &Edge) -> Result<pb::WaitEdge, RpcError> {
        let (wait, is_readable) = (&edge.wait, edge.is_readable);
        let token = self.viewer.state().create_revision(&wait.key);
        Ok(pb::WaitEdge {
            waiter: Some(self.node(wait.actor).await?),
            blocker: Some(self.node(wait.behind).await?),
            resource: is_readable.then(|| resource::of_wait_queue(&wait.name)),
            fencing_token: token.filter(|_| is_readable).unwrap_or(0),
        })
    }

    async fn node(&mut self, actor: Actor) -> Result<pb::WaitNode, RpcError> {
        let (coordinator, caller) = (self.viewer.coordinator, self.viewer.caller);
        let label = match self.labels.entry(actor.session) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(coordinator.label_of(caller, actor.session).await?),
        };
        Ok(pb::WaitNode {
            session: actor.session,
            hold: actor.token.unwrap_or(0),
            label: label.clone(),
        })
    }
}
