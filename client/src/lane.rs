//! The runtime of a client's connections and background tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::runtime::Handle;
use tokio::task::{JoinHandle, JoinSet};

/// Distinguishes the clients that [`Client::on_runtime`](crate::Client::on_runtime) derives from one
/// another. They share their endpoints, but no connection, task or lock that is held across an
/// `await`, so a blocked runtime stalls only its own client.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lane {
    pub(crate) id: u64,
    /// `None` for the runtime of the caller.
    runtime: Option<Handle>,
}

impl Lane {
    pub(crate) fn on(runtime: Handle) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            runtime: Some(runtime),
        }
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        match &self.runtime {
            Some(runtime) => runtime.spawn(task),
            None => tokio::spawn(task),
        }
    }

    /// Runs `task` on the lane's runtime until the caller is canceled. Returns `None` if that
    /// runtime has shut down.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let Some(runtime) = &self.runtime else {
            return Some(task.await);
        };
        let mut tasks = JoinSet::new();
        tasks.spawn_on(task, runtime);
        tasks.join_next().await?.ok()
    }
}

/// A value that keeps a lane's runtime running. Everything that the application holds has a clone.
/// Background tasks have none, or they would keep their own runtime alive.
#[derive(Clone, Default)]
pub(crate) struct Owner {
    _value: Option<Arc<dyn Send + Sync>>,
}

impl Owner {
    pub(crate) fn new(value: impl Send + Sync + 'static) -> Self {
        Self {
            _value: Some(Arc::new(value)),
        }
    }
}

impl std::fmt::Debug for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Owner").finish_non_exhaustive()
    }
}

/// The failure of a task whose runtime is gone.
pub(crate) const SHUT_DOWN: &str = "the client's runtime has shut down";
