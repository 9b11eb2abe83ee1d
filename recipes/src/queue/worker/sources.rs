//! Claims the next job from a worker's queues. With several queues, the idle tasks share one poll.

use std::collections::{BTreeMap, VecDeque};

use baton_client::v1;
use parking_lot::Mutex;

use crate::Error;
use crate::queue::Job;
use crate::queue::handle::SessionQueue;
use crate::retry::Backoff;

/// Maximum wait of one `SelectQueue` call.
const LONG_POLL_MS: u32 = 20_000;

pub(super) struct Sources {
    queues: BTreeMap<String, SessionQueue>,
    request: v1::SelectQueueRequest,
    /// Maximum jobs per selection, so that one queue does not fill all slots.
    batch_max: usize,
    /// Held by the task that polls.
    turn: tokio::sync::Mutex<()>,
    idle: Mutex<Idle>,
}

/// The tasks that wait for a job, and the jobs that were claimed for them.
#[derive(Default)]
struct Idle {
    tasks: usize,
    jobs: VecDeque<Job>,
}

/// Counts a task as idle.
struct Waiting<'a>(&'a Mutex<Idle>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let idle = &mut *self.0.lock();
        idle.tasks -= 1;
        // Releases the job of a task that was cancelled.
        idle.jobs.truncate(idle.tasks);
    }
}

impl Sources {
    pub(super) fn new(weighted: Vec<(SessionQueue, u32)>, concurrency: usize) -> Self {
        let (mut queues, mut weights) = (BTreeMap::new(), Vec::new());
        for (source, weight) in weighted {
            let queue = source.name().to_owned();
            queues.insert(queue.clone(), source);
            weights.push(v1::WeightedQueue { queue, weight });
        }
        Self {
            queues,
            request: v1::SelectQueueRequest {
                queues: weights,
                wait_ms: LONG_POLL_MS,
            },
            batch_max: concurrency.div_ceil(4),
            turn: tokio::sync::Mutex::default(),
            idle: Mutex::default(),
        }
    }

    pub(super) fn has_one_queue(&self) -> bool {
        self.queues.len() == 1
    }

    /// Waits for the next job. Cancel safe.
    pub(super) async fn pop(&self) -> Result<Job, Error> {
        let first = self.queues.values().next().expect("a worker has a queue");
        match self.has_one_queue() {
            true => first.pop().await,
            false => Box::pin(self.pop_any(first)).await,
        }
    }

    async fn pop_any(&self, first: &SessionQueue) -> Result<Job, Error> {
        first.require_server("a worker with several queues")?;
        self.idle.lock().tasks += 1;
        let _waiting = Waiting(&self.idle);
        let _turn = self.turn.lock().await;
        let (session, mut backoff) = (first.inner.session(), None);
        loop {
            if let Some(job) = self.idle.lock().jobs.pop_front() {
                return Ok(job);
            }
            let select = || session.client.select_queue(&self.request);
            let selected = session.retry("select a queue", select).await?;
            let Some(queue) = self.queues.get(&selected.queue) else {
                backoff = None;
                continue;
            };
            let limit = self.idle.lock().tasks.min(self.batch_max);
            let jobs = queue.try_pop_many(limit).await?;
            match &mut backoff {
                _ if !jobs.is_empty() => self.idle.lock().jobs.extend(jobs),
                // Other workers can win the race for a job. A series of such losses must not become a busy loop.
                Some(backoff) => Backoff::pause(backoff).await,
                None => backoff = Some(Backoff::new()),
            }
        }
    }
}
