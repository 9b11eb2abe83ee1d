//! A thread that applies entries off the core thread, so that Raft keeps running meanwhile.
//!
//! It takes heavy entries and, on machines with many CPUs, all large batches. There, a single thread for both Raft and applying
//! would be the bottleneck.

use std::io;
use std::sync::mpsc::{self, Sender};

use crate::flusher::with_result;

/// Minimum number of client threads for offloading large batches. Serving a request costs four times as much as applying it, so
/// with fewer client threads the apply thread would only compete with them for CPU.
const CLIENT_THREADS_MIN: usize = 4;

/// Handle to the apply thread. Dropping it stops the thread.
pub struct ApplyThread {
    work: Sender<Box<dyn FnOnce() + Send>>,
    takes_large_batches: bool,
}

impl ApplyThread {
    /// Spawns the thread for a server with `client_threads` client threads.
    ///
    /// # Errors
    /// The OS cannot spawn a thread.
    #[allow(clippy::disallowed_methods)] // Not used in simulation.
    pub fn spawn(client_threads: usize) -> io::Result<Self> {
        let (work, queue) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
        std::thread::Builder::new()
            .name("apply".to_owned())
            .spawn(move || queue.into_iter().for_each(|work| work()))?;
        Ok(Self {
            work,
            takes_large_batches: client_threads >= CLIENT_THREADS_MIN,
        })
    }

    /// Returns whether large batches of cheap entries are worth offloading to this thread.
    pub fn takes_large_batches(&self) -> bool {
        self.takes_large_batches
    }

    /// Runs `work` on the apply thread and returns its result.
    ///
    /// # Errors
    /// The thread panicked in this or earlier work.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let (work, result) = with_result(work);
        let _ = self.work.send(work);
        let result = result.await;
        result.map_err(|_| io::Error::other("the apply thread exited"))
    }
}
