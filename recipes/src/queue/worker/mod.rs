//! The worker: runs a handler for each job, several at a time, and shuts down gracefully.

mod attempt;
mod handler;
mod isolation;
mod outcome;
mod sources;
mod task;

use std::collections::BTreeSet;
use std::fmt;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;
use tokio::time::sleep;

pub use self::handler::{ActiveJob, Handling, JobHandler, Settled, Stop, Verdict};
use self::isolation::Isolation;
use self::sources::Sources;
use self::task::{Handler, Observer, Tasks};
use super::ack_coalescing::AckCoalescer;
use super::handle::{Phase, Queue};
use super::job::Job;
use crate::hold::Usage;
use crate::retry::Backoff;
use crate::session::{Enclosing, ok_if_closed};
use crate::signals;
use crate::{Error, LossReason, Session};

type Middleware = Arc<dyn Fn(ActiveJob, Handling) -> Handling + Send + Sync>;

/// A long-running worker, created by [`Queue::worker`].
///
/// ```no_run
/// # async fn example(queue: baton_recipes::Queue) -> Result<(), baton_recipes::Error> {
/// let worker = queue.worker().concurrency(8).until_signal();
/// worker.work(async |job| {
///     println!("{}", job.text()?);
///     Ok(())
/// }).await
/// # }
/// ```
///
/// A job whose workers have died twice, or once before its last attempt, is suspected of crashing
/// them. On Baton, the worker finishes its other jobs and then runs the suspect alone. The server
/// limits this isolation, at first to seconds, so long jobs regain their concurrency. A suspect's
/// last attempt never overlaps with another suspect.
///
/// Move blocking or CPU-bound work to [`spawn_blocking`](tokio::task::spawn_blocking), together
/// with a clone of the [job](ActiveJob).
#[derive(Clone)]
#[must_use = "a worker does nothing until it is run"]
pub struct Worker {
    /// Each queue with its weight. Never empty.
    queues: Vec<(Queue, u32)>,
    concurrency: usize,
    grace: Duration,
    stop_timeout: Duration,
    observer: Option<Observer>,
    middleware: Vec<Middleware>,
    stops_on_signal: bool,
    until: Shared<BoxFuture<'static, ()>>,
    cutoff: Shared<BoxFuture<'static, ()>>,
}

/// Stops the handlers when it is dropped.
struct Control(watch::Sender<Phase>);

impl Drop for Control {
    fn drop(&mut self) {
        self.0.send_replace(Phase::Stopping);
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("queues", &self.queues)
            .field("concurrency", &self.concurrency)
            .finish_non_exhaustive()
    }
}

impl Queue {
    /// Returns a worker that claims jobs with this handle's settings.
    pub fn worker(&self) -> Worker {
        Worker {
            queues: vec![(self.clone(), 1)],
            concurrency: 1,
            grace: Duration::from_secs(25),
            stop_timeout: Duration::from_secs(2),
            observer: None,
            middleware: Vec::new(),
            stops_on_signal: false,
            until: pending().boxed().shared(),
            cutoff: pending().boxed().shared(),
        }
    }
}

impl Worker {
    /// Sets how many handlers run at a time, each in its own task. The default is 1.
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.concurrency = handlers;
        self
    }

    /// Also works on `queue`, which must come from the same handle. Up to 4096 queues share the worker's concurrency, its handler
    /// and one poll. The handler tells them apart with [`Job::queue`].
    ///
    /// Among the queues that have jobs, each is selected with a probability in proportion to its weight, so none starves. This
    /// is unavailable on etcd and in a namespace.
    pub fn add_queue(mut self, queue: &Queue, weight: u32) -> Self {
        self.queues.push((queue.clone(), weight));
        self
    }

    /// Sets the weight of the first queue, relative to those of [`add_queue`](Self::add_queue). The default is 1.
    pub fn weight(mut self, weight: u32) -> Self {
        self.queues[0].1 = weight;
        self
    }

    /// Wraps the handler, for example in a tracing span. Middleware that is added first is outermost.
    ///
    /// ```
    /// # fn example(worker: baton_recipes::Worker) -> baton_recipes::Worker {
    /// worker.middleware(|job, handling| async move {
    ///     let result = handling.await;
    ///     println!("trace {:?}: {result:?}", job.headers().get("traceparent"));
    ///     result
    /// })
    /// # }
    /// ```
    pub fn middleware<F>(
        mut self,
        middleware: impl Fn(ActiveJob, Handling) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Verdict, String>> + Send + 'static,
    {
        let boxed = move |job, handling| Handling(Box::pin(middleware(job, handling)));
        self.middleware.push(Arc::new(boxed));
        self
    }

    /// Sets how long running handlers may continue after a shutdown has begun. The default is 25 s.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Sets how long a handler may continue once it has been [told to stop](ActiveJob::stopped). Its future is then dropped. The
    /// default is 2 s.
    ///
    /// Work that cannot be dropped, such as a blocking call, is then *abandoned*: the worker uses
    /// its slot for the next job, but does not release its job before it ends. A Tokio runtime
    /// waits for such work when it is dropped, so call [`std::process::exit`] after
    /// [`Error::HungHandlers`].
    pub fn stop_timeout(mut self, limit: Duration) -> Self {
        self.stop_timeout = limit;
        self
    }

    /// Calls `observer` with the outcome of each job, for logs and metrics.
    pub fn on_settled(mut self, observer: impl Fn(&Job, &Settled) + Send + Sync + 'static) -> Self {
        self.observer = Some(Arc::new(observer));
        self
    }

    /// Makes [`work`](Self::work) shut down on SIGTERM or SIGINT (Ctrl-C or Ctrl-Break on Windows).
    /// A second signal ends the grace period.
    ///
    /// The signal handlers stay installed for the rest of the process, so the signals no longer
    /// terminate it. After the first signal, every further worker with this option returns at once.
    pub fn until_signal(mut self) -> Self {
        self.stops_on_signal = true;
        self
    }

    /// Makes [`work`](Self::work) shut down when `shutdown` resolves. The handle's other recipes
    /// continue.
    pub fn until(mut self, shutdown: impl Future<Output = ()> + Send + 'static) -> Self {
        self.until = shutdown.boxed().shared();
        self
    }

    /// Ends the grace period of a shutdown early when `cutoff` resolves.
    pub fn cutoff(mut self, cutoff: impl Future<Output = ()> + Send + 'static) -> Self {
        self.cutoff = cutoff.boxed().shared();
        self
    }

    /// Runs `handler` for each job until the handle is [shut down](crate::Baton::shutdown), and then
    /// returns `Ok`. `Ok(())` acknowledges the job, and an error or a panic [fails](Job::fail) it.
    /// For other outcomes, return a [`Verdict`].
    ///
    /// The handler is an async closure or function. Each job gets a clone of it, so keep shared
    /// state in an `Arc`, and move that into the closure.
    ///
    /// On shutdown, the worker stops claiming and waits for its handlers. After the [grace period](Self::grace), it
    /// [stops](ActiveJob::stopped) the remaining ones. Unless such a handler still succeeds, its job is released, which does not
    /// count as an attempt. A job is never released while its handler runs, or a clone of
    /// the job exists. Dropping the future shuts down in the background,
    /// without a grace period.
    ///
    /// The worker of a [handle](crate::Baton) outlives any outage. If the session's deadline
    /// passes, the handlers are stopped. Once the cluster responds, the worker acknowledges the
    /// jobs that have succeeded, releases the others, and continues with a new session.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the concurrency or a weight is 0, or a queue is repeated or has
    /// another handle. [`Error::Config`] if the signal handlers cannot be installed. After a
    /// shutdown: [`Error::HungHandlers`] if more handlers are [abandoned](Self::stop_timeout) than
    /// 32 and than the concurrency, and the permanent errors of [`Queue::pop`].
    pub async fn work<H, T>(self, handler: H) -> Result<(), Error>
    where
        H: AsyncFn(ActiveJob) -> anyhow::Result<T> + JobHandler<T>,
        T: Into<Verdict>,
    {
        let handler: Handler = Arc::new(move |job| {
            let verdict = |result: anyhow::Result<T>| {
                result.map(Into::into).map_err(|error| format!("{error:#}"))
            };
            Handling(Box::pin(handler.clone().handle(job).map(verdict)))
        });
        let handler = self.middleware.iter().cloned().rfold(handler, wrap);
        ok_if_closed(self.run(handler).await).map_err(|error| self.queues[0].0.explain(error))
    }

    async fn run(&self, handler: Handler) -> Result<(), Error> {
        if self.concurrency == 0 {
            return Err(Error::Invalid(
                "worker concurrency must be at least 1, got 0".to_owned(),
            ));
        }
        let (first, mut names) = (&self.queues[0].0, BTreeSet::new());
        for (queue, weight) in &self.queues {
            let name = queue.name();
            let rule = if *weight == 0 {
                "its weight is 0, but must be at least 1"
            } else if !queue.baton.is_same(&first.baton) {
                "all queues of a worker must belong to the same handle"
            } else if !names.insert(name) {
                "it is listed twice; list it once, with a higher weight"
            } else {
                continue;
            };
            return Err(Error::Invalid(format!(
                "cannot work on queue {name:?}: {rule}"
            )));
        }
        let signals = self.stops_on_signal.then(signals::count).transpose();
        let signals = signals.map_err(|error| {
            Error::Config(format!("cannot install the signal handlers: {error}"))
        })?;
        let shutdown = or_signal(self.until.clone(), signals.clone(), 1).shared();
        let cutoff = or_signal(self.cutoff.clone(), signals, 2).shared();
        let (baton, mut backoff, abandoned) = (&first.baton, Backoff::new(), Arc::default());
        // Taken now, because a hold that is ending has none to give.
        let usages = Arc::new(Enclosing::current().usages());
        loop {
            let control = Control(watch::Sender::new(Phase::Running));
            let tasks = |session| {
                self.tasks(
                    session,
                    &handler,
                    control.0.subscribe(),
                    &abandoned,
                    &usages,
                )
            };
            let tasks = tokio::select! {
                biased;
                tasks = Box::pin(baton.persist(tasks)) => Arc::new(tasks?),
                () = shutdown.clone() => return Ok(()),
            };
            match Box::pin(supervise(tasks, control, shutdown.clone(), cutoff.clone())).await {
                Err(error) if baton.outlives(&error) => {
                    tracing::warn!(queue = first.name(), "restarting the worker: {error}");
                }
                result => return result,
            }
            tokio::select! {
                biased;
                () = shutdown.clone() => return Ok(()),
                () = backoff.pause() => {}
            }
        }
    }

    async fn tasks(
        &self,
        session: Session,
        handler: &Handler,
        phase: watch::Receiver<Phase>,
        abandoned: &Arc<AtomicUsize>,
        usages: &Arc<Vec<Usage>>,
    ) -> Result<Tasks, Error> {
        let enclosing = Enclosing::current();
        enclosing.check()?;
        let mut queues = Vec::new();
        for (queue, weight) in &self.queues {
            let mut queue = queue.in_session(session.clone()).await?;
            queue.worker = Some(phase.clone());
            queues.push((queue, *weight));
        }
        Ok(Tasks {
            handler: handler.clone(),
            abandoned: abandoned.clone(),
            usages: Arc::downgrade(usages),
            queue: queues[0].0.clone(),
            sources: Sources::new(queues, self.concurrency),
            isolation: Isolation::new(self.concurrency),
            acks: AckCoalescer::default(),
            phase,
            enclosing,
            concurrency: self.concurrency,
            grace: self.grace,
            stop_timeout: self.stop_timeout,
            observer: self.observer.clone(),
        })
    }
}

/// Resolves with `future`, or once the process has received `wanted` signals.
async fn or_signal(
    future: impl Future<Output = ()>,
    signals: Option<watch::Receiver<u8>>,
    wanted: u8,
) {
    let Some(mut signals) = signals else {
        return future.await;
    };
    tokio::select! {
        biased;
        () = future => {}
        _ = signals.wait_for(|count| *count >= wanted) => {}
    }
}

fn wrap(handler: Handler, middleware: Middleware) -> Handler {
    Arc::new(move |job| {
        let (handler, inner) = (handler.clone(), job.clone());
        middleware(job, Handling(Box::pin(async move { handler(inner).await })))
    })
}

/// Runs the tasks until the shutdown or the first error, and then waits for all of them.
async fn supervise(
    shared: Arc<Tasks>,
    control: Control,
    shutdown: impl Future<Output = ()>,
    cutoff: impl Future<Output = ()>,
) -> Result<(), Error> {
    let (session, enclosing) = (shared.queue.inner.session(), &shared.enclosing);
    let spawn = |slot| tokio::spawn(shared.clone().work(slot)).map(joined);
    let mut tasks: FuturesUnordered<_> = (0..shared.concurrency).map(spawn).collect();
    let mut requested = pin!(async {
        tokio::select! {
            biased;
            () = shutdown => Ok(()),
            error = session.interrupted(enclosing, true) => Err(error),
        }
    });
    let (mut result, is_requested) = tokio::select! {
        biased;
        result = &mut requested => (result, true),
        Some(failed) = tasks.next() => (failed, false),
    };
    control.0.send_replace(Phase::Draining);
    let grace = async {
        // The handlers have stopped with the session. Only their outcomes are left, which wait for the end of the outage.
        if !is_requested && session.period().loss() == Some(LossReason::DeadlinePassed) {
            let _ = requested.await;
        }
        tokio::select! {
            biased;
            () = cutoff => {}
            () = sleep(shared.grace) => {}
        }
        drop(control);
        pending::<()>().await;
    };
    let drained = async {
        while let Some(ended) = tasks.next().await {
            if result.is_ok() {
                result = ended;
            }
        }
    };
    tokio::select! {
        biased;
        () = drained => {}
        () = grace => {}
    }
    session.cleaned_up().await;
    result.and(enclosing.check())
}

/// Propagates a panic of the observer.
fn joined(task: Result<Result<(), Error>, tokio::task::JoinError>) -> Result<(), Error> {
    task.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(_) => Err(Error::lost(LossReason::Closed)),
    })
}
