//! The GetWaitGraph RPC, and the part of the wait-for graph that a caller may see.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use baton_proto::log::Caller;
use baton_proto::v1 as pb;

use super::resource;
use super::viewer::Viewer;
use crate::coordination::Coordinator;
use crate::coordination::locks::wait_queue::{Actor, AllWaits, Wait};
use crate::rpc::error::RpcError;

pub(crate) async fn graph(
    coordinator: &Coordinator,
    caller: &Caller,
    _: pb::GetWaitGraphRequest,
) -> Result<pb::WaitGraph, RpcError> {
    let viewer = Viewer::linearizable(coordinator, caller).await?;
    render(&viewer, coordinator.survey().await?.waits.as_ref()).await
}

/// Returns the graph around the `waiters` of the wait queue `name`, each given as its lease and its fencing token.
pub(super) async fn around(
    viewer: &Viewer<'_>,
    waiters: &[(i64, i64)],
    name: &str,
) -> Result<pb::WaitGraph, RpcError> {
    let around = viewer.coordinator.wait_queues.waits_around(waiters, name);
    let waits = around.await?.map(|around| AllWaits {
        waits: around.waits,
        deadlocks: vec![around.deadlock],
        is_truncated: false,
    });
    render(viewer, waits.as_ref()).await
}

async fn render(viewer: &Viewer<'_>, all: Option<&AllWaits>) -> Result<pb::WaitGraph, RpcError> {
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
    for wait in &all.waits {
        if viewer.may_read_key(&wait.key) {
            graph.edges.push(renderer.edge(wait).await?);
        }
    }
    for cycle in &all.deadlocks {
        if cycle.iter().any(|wait| viewer.may_read_key(&wait.key)) {
            let mut edges = Vec::with_capacity(cycle.len());
            for wait in cycle {
                edges.push(renderer.edge(wait).await?);
            }
            graph.deadlocks.push(pb::Deadlock { edges });
        }
    }
    Ok(graph)
}

struct Renderer<'a> {
    viewer: &'a Viewer<'a>,
    /// By session.
    labels: BTreeMap<i64, String>,
}

impl Renderer<'_> {
    async fn edge(&mut self, wait: &Wait) -> Result<pb::WaitEdge, RpcError> {
        let is_readable = self.viewer.may_read_key(&wait.key);
        let token = self.viewer.core().state().read().create_revision(&wait.key);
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
