//! A thread that applies entries off the core thread, so that Raft keeps running meanwhile.
//!
//! It takes heavy entries and, on machines with many CPUs, all large batches. There, a single thread for both Raft and applying
//! would be the bottleneck.

use std::io;
use std::sync::mpsc::{self, Sender};

use crate::storage::flusher::answered;

/// Serving clients takes four times as long as applying what they ask for. With fewer threads, this one would only take turns
/// with them.
const CLIENT_THREADS_MIN: usize = 4;

/// Ends when it is dropped.
pub struct ApplyThread {
    work: Sender<Box<dyn FnOnce() + Send>>,
    helps: bool,
}

impl ApplyThread {
    /// One beside so many threads for clients.
    ///
    /// # Errors
    /// The system refuses a thread.
    #[allow(clippy::disallowed_methods)] // In simulation there is none.
    pub fn beside(client_threads: usize) -> io::Result<Self> {
        let (work, queue) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
        std::thread::Builder::new()
            .name("apply".to_owned())
            .spawn(move || queue.into_iter().for_each(|work| work()))?;
        Ok(Self {
            work,
            helps: client_threads >= CLIENT_THREADS_MIN,
        })
    }

    /// Whether it is worthwhile to apply many entries there that take no time each.
    pub fn helps(&self) -> bool {
        self.helps
    }

    /// Does `work` there.
    ///
    /// # Errors
    /// If earlier work, or this, made it panic.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let (work, result) = answered(work);
        let _ = self.work.send(work);
        let result = result.await;
        result.map_err(|_| io::Error::other("the thread that applies entries ended"))
    }
}
