//! The holds and waiters that are being released in the background. A later request for one of
//! their names waits for them: rule 7 of "Outages" in `docs/internals/session-protocol.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use super::shutdown::CLEANUP_TIMEOUT;
use crate::Name;

/// The signal of a hold's task, which drops the sender once its keys are gone.
type Task = watch::Receiver<()>;

fn is_running(task: &Task) -> bool {
    task.has_changed().is_ok()
}

/// The pending releases by name. The sessions of one handle share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Releases(Arc<Mutex<BTreeMap<Name, Vec<Task>>>>);

/// A caller's interest in a hold or its acquisition. Dropping it marks the hold as releasing.
pub(crate) struct Interest {
    releases: Releases,
    names: Vec<Name>,
    task: Task,
}

impl Interest {
    /// Resolves when the hold's keys are gone. Cancel safe.
    pub(crate) async fn released(&self) {
        let _ = self.task.clone().changed().await;
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        if !is_running(&self.task) {
            return;
        }
        let mut pending = self.releases.0.lock();
        for name in self.names.drain(..) {
            // Both cleanups are amortized.
            if pending.len().is_power_of_two() && !pending.contains_key(&name) {
                pending.retain(|_, tasks| tasks.iter().any(is_running));
            }
            let tasks = pending.entry(name).or_default();
            if tasks.len().is_power_of_two() {
                tasks.retain(is_running);
            }
            tasks.push(self.task.clone());
        }
    }
}

impl Releases {
    /// Returns the caller's interest in a new hold, and the sender that the hold's task keeps.
    pub(crate) fn track(&self, names: Vec<Name>) -> (Interest, watch::Sender<()>) {
        let ((running, task), releases) = (watch::channel(()), self.clone());
        let interest = Interest {
            releases,
            names,
            task,
        };
        (interest, running)
    }

    /// Waits for the releases of `names` that are pending now. A request that cannot be refused
    /// just queues behind them, so it waits only briefly. Cancel safe.
    pub(crate) async fn finished(&self, names: &[Name], can_be_refused: bool) {
        let pending = |name| self.0.lock().get(name).cloned().unwrap_or_default();
        let tasks = Vec::from_iter(names.iter().flat_map(pending));
        let all = async {
            for mut task in tasks {
                let _ = task.changed().await;
            }
        };
        match can_be_refused {
            true => all.await,
            false => drop(timeout(CLEANUP_TIMEOUT, all).await),
        }
    }
}
