//! Sends the concurrent pushes of a handle to one queue as one `PushJobs` call, which keeps their
//! order. If the call is refused, each push is sent alone, so that it gets its own result.

use std::sync::{Arc, Weak};
use std::time::Duration;

use baton_client::{Code, Error as ClientError, Refusal};
use parking_lot::Mutex;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

use super::handle::{BYTES_MAX, Queue, SessionQueue};
use super::mode::Mode;
use super::new_job::NewJob;
use super::push::Pushed;
use super::rpc::is_refusal;
use crate::Error;

/// Maximum number of jobs in a batch, as in the SDKs.
const JOBS_MAX: usize = 64;
/// Number of batches in flight at which the next one waits, and gathers further pushes.
const IN_FLIGHT: usize = 2;
/// Limits that wait, because a request may hang or have a long round trip.
const GATHER_MAX: Duration = Duration::from_millis(2);

/// `None` if each push must be sent alone.
type Outcome = Option<Result<Vec<Pushed>, Error>>;

struct Batch {
    queue: String,
    capacity: Option<u64>,
    /// Empty once the batch is closed.
    jobs: Mutex<Vec<NewJob>>,
    outcome: OnceCell<Outcome>,
}

/// A push's position in a batch.
pub(crate) struct BatchedPush {
    batch: Arc<Batch>,
    index: usize,
}

/// The batches of a handle.
pub(crate) struct PushCoalescer {
    /// The batches that wait for no earlier push, so that any push may join them.
    unblocked: Mutex<Vec<Weak<Batch>>>,
    in_flight: Semaphore,
}

impl Default for PushCoalescer {
    fn default() -> Self {
        Self {
            unblocked: Mutex::default(),
            in_flight: Semaphore::new(IN_FLIGHT),
        }
    }
}

impl PushCoalescer {
    /// Adds a push to a batch, or begins one. `predecessors` has the position of each push that
    /// must take effect first. Returns `None` if the push cannot be batched.
    pub(super) fn add(
        &self,
        queue: &Queue,
        jobs: &[NewJob],
        predecessors: &[Option<&BatchedPush>],
    ) -> Option<BatchedPush> {
        let [job] = jobs else { return None };
        if job.size(queue.name()) > BYTES_MAX / JOBS_MAX {
            return None;
        }
        let joined = match predecessors {
            [] => return Some(self.add_unblocked(queue, job)),
            [Some(only)] => only.batch.join(queue, job),
            _ => None,
        };
        Some(joined.unwrap_or_else(|| Batch::begin(queue, job)))
    }

    fn add_unblocked(&self, queue: &Queue, job: &NewJob) -> BatchedPush {
        let mut unblocked = self.unblocked.lock();
        let mut batches = unblocked.iter().rev().filter_map(Weak::upgrade);
        let joined = batches.find_map(|batch| batch.join(queue, job));
        joined.unwrap_or_else(|| {
            unblocked.retain(|it| it.upgrade().is_some_and(|it| has_room(&it.jobs.lock())));
            let push = Batch::begin(queue, job);
            unblocked.push(Arc::downgrade(&push.batch));
            push
        })
    }

    /// Returns the result of `push`, or `None` if it must be sent alone. The first caller sends the
    /// batch. Call this in the push's turn, even without a session: another push may send its job.
    pub(super) async fn result(
        &self,
        push: &BatchedPush,
        queue: Option<&SessionQueue>,
    ) -> Option<Result<Pushed, Error>> {
        let send = || Box::pin(self.send(&push.batch, queue));
        Some(match push.batch.outcome.get_or_init(send).await.as_ref()? {
            Ok(pushed) => Ok(pushed[push.index].clone()),
            Err(error) => Err(error.clone()),
        })
    }

    async fn send(&self, batch: &Batch, queue: Option<&SessionQueue>) -> Outcome {
        // An earlier sender took the jobs, and was dropped before it had a response.
        if batch.jobs.lock().is_empty() {
            let reason = "the runtime that was sending the push has shut down".to_owned();
            return Some(Err(ClientError::Unknown { reason }.into()));
        }
        let Some(queue) = queue.filter(|queue| queue.inner.mode != Mode::Portable) else {
            batch.jobs.lock().clear();
            return None;
        };
        let _permit = timeout(GATHER_MAX, self.in_flight.acquire()).await;
        let jobs = std::mem::take(&mut *batch.jobs.lock());
        match queue.push_on_server(&jobs, 0, true).await {
            Err(error) if jobs.len() > 1 && may_concern_one_job(&error) => None,
            result => Some(result),
        }
    }
}

impl Batch {
    fn begin(queue: &Queue, job: &NewJob) -> BatchedPush {
        let batch = Arc::new(Self {
            queue: queue.name().to_owned(),
            capacity: queue.overrides.capacity,
            jobs: Mutex::new(vec![job.clone()]),
            outcome: OnceCell::new(),
        });
        BatchedPush { batch, index: 0 }
    }

    fn join(self: &Arc<Self>, queue: &Queue, job: &NewJob) -> Option<BatchedPush> {
        let (mut jobs, key) = (self.jobs.lock(), &job.0.metadata.key);
        // The server merges the jobs of a call that share a key, which two calls would not do.
        let is_duplicate = key.is_some() && jobs.iter().any(|it| it.0.metadata.key == *key);
        let is_alike = self.queue == queue.name() && self.capacity == queue.overrides.capacity;
        (is_alike && has_room(&jobs) && !is_duplicate).then(|| {
            jobs.push(job.clone());
            let (batch, index) = (Arc::clone(self), jobs.len() - 1);
            BatchedPush { batch, index }
        })
    }
}

fn has_room(jobs: &[NewJob]) -> bool {
    (1..JOBS_MAX).contains(&jobs.len())
}

/// Whether no job was pushed, for a reason that may not apply to each job alone.
fn may_concern_one_job(error: &Error) -> bool {
    let has_code = |it: &Refusal| {
        matches!(
            it.code,
            Code::InvalidArgument | Code::ResourceExhausted | Code::PermissionDenied
        )
    };
    matches!(error, Error::Full { .. }) || is_refusal(error, has_code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_push_whose_sender_was_dropped_has_an_unknown_outcome() {
        // The sender has closed the batch, and has stored no outcome.
        let batch = Arc::new(Batch {
            queue: "q".to_owned(),
            capacity: None,
            jobs: Mutex::default(),
            outcome: OnceCell::new(),
        });
        let push = BatchedPush { batch, index: 1 };
        let result = PushCoalescer::default().result(&push, None).await;
        assert!(matches!(
            result,
            Some(Err(Error::Client(ClientError::Unknown { .. })))
        ));
    }
}
