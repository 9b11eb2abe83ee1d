//! The pool of RPC threads, each with its own single-threaded runtime.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Barrier};
use std::thread::JoinHandle;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::thread_placement::{Runtimes, offload};
use super::wake_batch::WakeBatch;
use crate::base::core_thread;

/// Threads with a runtime each.
#[derive(Debug)]
pub struct Threads {
    threads: Vec<Thread>,
    runtimes: Runtimes,
}

#[derive(Debug)]
struct Thread {
    runtime: Handle,
    /// Dropped, it ends the thread.
    running: oneshot::Sender<Infallible>,
    join: JoinHandle<()>,
}

impl Threads {
    /// Starts `count` of them, at least one, as the RPC threads of the calling thread, which is the core thread.
    ///
    /// # Errors
    /// The system refuses a thread or a runtime.
    pub fn start(count: usize) -> io::Result<Self> {
        let count = count.max(1);
        let end = Arc::new(Barrier::new(count));
        let threads = (0..count)
            .map(|number| Thread::start(number, Arc::clone(&end)))
            .collect::<io::Result<Vec<_>>>()?;
        let handles = threads.iter().map(|thread| thread.runtime.clone());
        let handles: Vec<_> = handles.collect();
        core_thread::set_rpc_threads(handles.clone());
        Ok(Self {
            runtimes: Runtimes::new(handles),
            threads,
        })
    }

    /// Their runtimes.
    pub fn runtimes(&self) -> &Runtimes {
        &self.runtimes
    }

    /// Ends them; tasks are dropped where they wait.
    pub fn stop(self) {
        let ended = self.threads.into_iter().map(|thread| {
            drop(thread.running);
            thread.join
        });
        for thread in ended.collect::<Vec<_>>() {
            let _ = thread.join();
        }
    }
}

impl Thread {
    #[allow(clippy::disallowed_methods)] // Outside of simulation: there, services are called directly.
    fn start(number: usize, end: Arc<Barrier>) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (running, stopped) = oneshot::channel::<Infallible>();
        let join = std::thread::Builder::new()
            .name(format!("rpc-{number}"))
            .spawn(move || {
                runtime.spawn(WakeBatch::install());
                let _ = runtime.block_on(stopped);
                runtime.block_on(offload::finish());
                // Connections have moved between the threads. If one still ran, it might ask a timer of another's runtime that
                // has been shut down, and tokio panics.
                end.wait();
                runtime.shutdown_background();
            })?;
        Ok(Self {
            runtime: handle,
            running,
            join,
        })
    }
}
