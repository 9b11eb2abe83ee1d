//! The thread of a handle, which keeps its lease independent of the application's runtime.

use baton_client::Client;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};

use super::health::Failures;

/// A current-thread runtime that a handle shares with its [siblings](super::Baton::sibling).
#[derive(Clone, Debug)]
pub(super) struct Thread {
    pub(super) runtime: Handle,
    /// Each handle has a receiver.
    pub(super) handles: watch::Sender<()>,
    pub(super) failures: Failures,
}

impl Thread {
    /// Starts a thread, and returns a client whose connections run on it. The thread ends with the
    /// last clone of that client, so the thread's own cleanup tasks keep it running.
    #[allow(clippy::disallowed_methods, reason = "a simulation starts no thread")]
    pub(super) fn start(client: &Client) -> (Self, Client) {
        let (owner, dropped) = oneshot::channel::<()>();
        let runtime = if client.is_simulated() {
            Handle::current()
        } else {
            let runtime = Builder::new_current_thread()
                .enable_all()
                .thread_name("baton-blocking")
                .build();
            let runtime = runtime.expect("cannot create the runtime of a Baton handle");
            let handle = runtime.handle().clone();
            let run = move || {
                let _ = runtime.block_on(dropped);
                // A name lookup may still be blocking.
                runtime.shutdown_background();
            };
            let thread = std::thread::Builder::new()
                .name("baton".to_owned())
                .spawn(run);
            thread.expect("cannot start the thread of a Baton handle");
            handle
        };
        let client = client.on_runtime(runtime.clone(), owner);
        let thread = Self {
            runtime,
            handles: watch::Sender::default(),
            failures: Failures::default(),
        };
        (thread, client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_thread_ends_with_the_last_clone_of_its_client() {
        let (thread, client) = Thread::start(&Client::new(["unused.invalid:1"]).unwrap());
        let clone = client.clone();
        drop(client);
        let task = thread.runtime.spawn(std::future::pending::<()>());
        thread.runtime.spawn(async {}).await.unwrap();
        drop(clone);
        assert!(task.await.unwrap_err().is_cancelled());
    }
}
