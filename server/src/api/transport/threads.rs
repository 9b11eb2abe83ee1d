//! The pool of RPC threads, each with its own single-threaded runtime.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Barrier};
use std::thread::JoinHandle;

use batond_base::core_thread;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::thread_placement::{Runtimes, offload};
use super::wake_batch::WakeBatch;

/// The RPC thread pool.
#[derive(Debug)]
pub struct Threads {
    threads: Vec<Thread>,
    runtimes: Runtimes,
}

#[derive(Debug)]
struct Thread {
    runtime: Handle,
    /// Dropping this sender stops the thread.
    running: oneshot::Sender<Infallible>,
    join: JoinHandle<()>,
}

impl Threads {
    /// Starts `count` RPC threads (at least one). Associates them with the calling thread, which
    /// must be the core thread.
    ///
    /// # Errors
    /// A thread or a runtime cannot be created.
    pub fn start(count: usize) -> io::Result<Self> {
        let total = count.max(1);
        let end = Arc::new(Barrier::new(total));
        let threads = (0..total)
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

    /// Returns the threads' runtimes.
    pub fn runtimes(&self) -> &Runtimes {
        &self.runtimes
    }

    /// Stops and joins the threads, dropping their pending tasks.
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
        let runtime = core_thread::runtime()?;
        let handle = runtime.handle().clone();
        let (running, stopped) = oneshot::channel::<Infallible>();
        let join = std::thread::Builder::new()
            .name(format!("rpc-{number}"))
            .spawn(move || {
                runtime.spawn(WakeBatch::install());
                let _ = runtime.block_on(stopped);
                runtime.block_on(offload::finish());
                // Wait for all threads to stop. A migrated connection may still poll a timer of another thread's runtime, and
                // tokio panics if that runtime has shut down.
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
