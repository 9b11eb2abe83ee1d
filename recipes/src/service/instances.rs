//! A watched list of a service's instances, with weighted random selection.

use std::collections::BTreeMap;
use std::sync::Arc;

use baton_client::simulation::chance;
use baton_recipes_core::discovery;
use bytes::Bytes;
use tokio::sync::watch;

use super::changes::{InstanceChange, InstanceChanges};
use super::instance::Instance;
use crate::freshness::Freshness;
use crate::task::Task;

/// A watched list of a service's instances. Reads send no request.
///
/// A change is applied immediately, and further changes within the next 100 ms are batched. While no server is reachable, the
/// list keeps the last known instances.
///
/// Cheap to clone.
#[derive(Clone)]
pub struct Instances {
    view: watch::Receiver<View>,
    freshness: Freshness,
    _task: Arc<Task>,
}

/// The instances as an implicit binary tree, in which the children of node `i` are `2i + 1` and `2i + 2`. Both a change and a
/// pick take logarithmic time.
#[derive(Debug, Default)]
struct View {
    nodes: Vec<Node>,
    /// Index of each key's node.
    by_key: BTreeMap<Bytes, usize>,
}

#[derive(Debug)]
struct Node {
    key: Bytes,
    instance: Instance,
    /// Effective weight of this node and its descendants.
    total: u64,
}

impl std::fmt::Debug for Instances {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.all()).finish()
    }
}

impl Instances {
    pub(super) async fn follow(mut changes: InstanceChanges) -> Self {
        let mut view = View::default();
        view.apply(changes.next().await);
        let (sender, view) = watch::channel(view);
        let freshness = changes.freshness().clone();
        let resubscribe = changes.resubscriber();
        let first = update(sender.clone(), changes, false);
        let task = Task::supervise("service instances", first, move || {
            update(sender.clone(), resubscribe(), true)
        });
        Self {
            view,
            freshness,
            _task: Arc::new(task),
        }
    }

    /// Returns a copy of all instances, regardless of status, in ID order. To process only the changes of a large service, use
    /// [`Service::changes`](crate::Service::changes).
    pub fn all(&self) -> Vec<Instance> {
        let view = self.view.borrow();
        let nodes = view.by_key.values().map(|at| &view.nodes[*at]);
        let mut all: Vec<_> = nodes.map(|node| node.instance.clone()).collect();
        all.sort_by(|a, b| a.id.cmp(&b.id));
        all
    }

    /// Picks a ready instance by weighted random selection. Returns `None` if no ready instance has a nonzero weight.
    pub fn pick(&self) -> Option<Instance> {
        self.view.borrow().pick(chance()).cloned()
    }

    /// Returns whether the list's watch is up. From a detected disconnect until the reload, the list may be stale.
    pub fn is_current(&self) -> bool {
        self.freshness.is_current()
    }

    /// Waits until the list has changed since the last call, or since opening. A clone inherits what its original has seen.
    ///
    /// Cancel safe.
    pub async fn changed(&mut self) {
        if self.view.changed().await.is_err() {
            // The sender is dropped only if the runtime is shutting down.
            std::future::pending::<()>().await;
        }
    }
}

/// Applies `changes` to `view`. With `rebuild`, the first batch replaces the view, because a panic may have lost changes.
async fn update(view: watch::Sender<View>, mut changes: InstanceChanges, mut rebuild: bool) {
    loop {
        let changes = changes.next().await;
        view.send_modify(|view| {
            if std::mem::take(&mut rebuild) {
                *view = View::default();
            }
            view.apply(changes);
        });
        tokio::time::sleep(discovery::UPDATE_INTERVAL).await;
    }
}

impl View {
    fn pick(&self, random: u64) -> Option<&Instance> {
        let (mut at, mut share) = (0, random.checked_rem(self.total(0))?);
        loop {
            let instance = &self.nodes.get(at)?.instance;
            let Some(below) = share.checked_sub(instance.effective_weight().into()) else {
                return Some(instance);
            };
            let left = 2 * at + 1;
            (at, share) = match below.checked_sub(self.total(left)) {
                None => (left, below),
                Some(rest) => (left + 1, rest),
            };
        }
    }

    fn total(&self, at: usize) -> u64 {
        self.nodes.get(at).map_or(0, |node| node.total)
    }

    fn apply(&mut self, changes: Vec<InstanceChange>) {
        for InstanceChange { key, now, .. } in changes {
            self.remove(&key);
            if let Some(instance) = now {
                let at = self.nodes.len();
                self.by_key.insert(key.clone(), at);
                self.nodes.push(Node {
                    key,
                    instance,
                    total: 0,
                });
                self.update_totals(at);
            }
        }
    }

    fn remove(&mut self, key: &Bytes) {
        let Some(at) = self.by_key.remove(key) else {
            return;
        };
        self.nodes.swap_remove(at);
        if let Some(moved) = self.nodes.get(at) {
            self.by_key.insert(moved.key.clone(), at);
        }
        self.update_totals(self.nodes.len());
        self.update_totals(at);
    }

    /// Recomputes the totals from `at`, which may have been removed, up to the root.
    fn update_totals(&mut self, at: usize) {
        for at in std::iter::successors(Some(at), |at| Some(at.checked_sub(1)? / 2)) {
            let below = self.total(2 * at + 1) + self.total(2 * at + 2);
            if let Some(node) = self.nodes.get_mut(at) {
                node.total = u64::from(node.instance.effective_weight()) + below;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Status;

    #[test]
    fn ready_instances_are_picked_in_proportion_to_their_weights_after_any_changes() {
        let mut view = View::default();
        assert_eq!(view.pick(0), None);
        let mut expected = BTreeMap::new();
        for step in 0..300_u32 {
            let id = (step * 7 % 23).to_string();
            let instance = Instance::new(&id).weight(step % 4);
            let (now, weight) = match step % 5 {
                0 | 1 => (None, 0),
                2 => (Some(instance.status(Status::Draining)), 0),
                _ => (Some(instance), step % 4),
            };
            let (key, before) = (id.clone().into(), None);
            view.apply(vec![InstanceChange { before, now, key }]);
            expected.insert(id, weight);
            expected.retain(|_, weight| *weight > 0);
            let mut picked = BTreeMap::new();
            for random in 0..expected.values().sum::<u32>() {
                let instance = view.pick(random.into()).unwrap();
                *picked.entry(instance.id.clone()).or_default() += 1;
            }
            assert_eq!(picked, expected);
            assert_eq!(view.pick(0).is_none(), expected.is_empty());
        }
    }
}
