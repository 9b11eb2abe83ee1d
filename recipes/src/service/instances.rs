//! A watched list of a service's instances, with weighted random selection.

use std::collections::BTreeMap;
use std::sync::Arc;

use baton_client::Client;
use baton_client::simulation::chance;
use baton_recipes_core::discovery;
use tokio::sync::watch;

use super::{Instance, Status};
use crate::task::Task;
use crate::{Cache, Change, Changes, Error};

/// A watched list of a service's instances. Reads send no request.
///
/// A change is applied immediately, and further changes within the next 100 ms are batched. While no server is reachable, the
/// list keeps the last known instances.
///
/// Cheap to clone.
#[derive(Clone)]
pub struct Instances {
    view: watch::Receiver<View>,
    _task: Arc<Task>,
}

#[derive(Debug, Default, PartialEq)]
struct View {
    instances: Vec<Instance>,
    /// Cumulative weights, parallel to `instances`. An instance that is not ready adds 0.
    cumulative_weights: Vec<u64>,
}

impl std::fmt::Debug for Instances {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list()
            .entries(&self.view.borrow().instances)
            .finish()
    }
}

impl Instances {
    pub(super) async fn open(client: &Client, name: &str) -> Result<Self, Error> {
        let prefix = discovery::prefix(name);
        let mut changes = Cache::open(client, &prefix).await?.changes();
        let mut registry = Registry {
            prefix,
            instances: BTreeMap::new(),
        };
        registry.apply(changes.next().await);
        let (sender, view) = watch::channel(registry.view());
        let task = Task::spawn(follow(registry, changes, sender));
        Ok(Self {
            view,
            _task: Arc::new(task),
        })
    }

    /// Returns all instances, regardless of status, in ID order.
    pub fn all(&self) -> Vec<Instance> {
        self.view.borrow().instances.clone()
    }

    /// Picks a ready instance by weighted random selection. Returns `None` if no ready instance has a nonzero weight.
    pub fn pick(&self) -> Option<Instance> {
        self.view.borrow().pick(chance()).cloned()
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

impl View {
    fn pick(&self, random: u64) -> Option<&Instance> {
        let total = self
            .cumulative_weights
            .last()
            .copied()
            .filter(|total| *total > 0)?;
        let share = random % total;
        let at = self
            .cumulative_weights
            .partition_point(|until| *until <= share);
        self.instances.get(at)
    }
}

struct Registry {
    prefix: String,
    instances: BTreeMap<String, Instance>,
}

impl Registry {
    fn apply(&mut self, change: Change) {
        for key in change.keys {
            let id = discovery::id(&self.prefix, &key.key);
            let now = key.now.as_ref();
            let instance = now.and_then(|pair| Instance::decode(&id, &pair.value));
            if let (Some(pair), None) = (now, &instance) {
                let key = String::from_utf8_lossy(&pair.key);
                tracing::warn!(%key, "skipping a key that is not a valid service instance");
            }
            match instance {
                Some(instance) => self.instances.insert(id, instance),
                None => self.instances.remove(&id),
            };
        }
    }

    fn view(&self) -> View {
        let mut total = 0;
        let cumulative_weights = self.instances.values().map(|instance| {
            if instance.status == Status::Ready {
                total += u64::from(instance.weight);
            }
            total
        });
        View {
            cumulative_weights: cumulative_weights.collect(),
            instances: self.instances.values().cloned().collect(),
        }
    }
}

async fn follow(mut registry: Registry, mut changes: Changes, view: watch::Sender<View>) {
    loop {
        registry.apply(changes.next().await);
        let new = registry.view();
        view.send_if_modified(|view| {
            let is_new = *view != new;
            *view = new;
            is_new
        });
        tokio::time::sleep(discovery::UPDATE_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_instances_are_picked_in_proportion_to_their_weights() {
        let instances = [
            Instance::new("a"),
            Instance::new("b").weight(0),
            Instance::new("c").weight(3),
            Instance::new("d").weight(9).status(Status::Draining),
        ];
        let registry = Registry {
            prefix: String::new(),
            instances: instances.map(|it| (it.id.clone(), it)).into(),
        };
        let view = registry.view();
        let picked = (0..8).map(|random| &*view.pick(random).unwrap().id);
        assert_eq!(picked.collect::<String>(), "acccaccc");
        assert_eq!(View::default().pick(0), None);
    }
}
