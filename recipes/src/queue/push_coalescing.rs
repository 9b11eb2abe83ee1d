//! Sends consecutive waiting pushes to one group as one `PushJobs` call, which keeps their order.

use std::sync::{Arc, OnceLock};

use baton_client::{Code, Refusal};
use parking_lot::Mutex;

use super::handle::{BYTES_MAX, Queue, SessionQueue};
use super::mode::Mode;
use super::new_job::NewJob;
use super::push::Pushed;
use super::rpc::is_refusal;
use crate::Error;

/// Maximum number of jobs in a batch, as in the SDKs.
const JOBS_MAX: usize = 64;

struct Batch {
    capacity: Option<u64>,
    /// Empty once the first push has its turn, which closes the batch.
    jobs: Mutex<Vec<NewJob>>,
    /// Stays unset if each push must be sent alone.
    outcome: OnceLock<Result<Vec<Pushed>, Error>>,
}

/// A push's position in a batch.
pub(crate) struct BatchedPush {
    batch: Arc<Batch>,
    index: usize,
}

impl BatchedPush {
    /// Joins the batch of `previous`, or begins one. Returns `None` if the push cannot be batched.
    pub(super) fn new(queue: &Queue, jobs: &[NewJob], previous: Option<&Self>) -> Option<Self> {
        let [job] = jobs else { return None };
        let (group, capacity) = (&job.0.metadata.group, queue.overrides.capacity);
        if group.is_none() || job.size(queue.name()) > BYTES_MAX / JOBS_MAX {
            return None;
        }
        if let Some(Self { batch, .. }) = previous {
            let mut jobs = batch.jobs.lock();
            let index = jobs.len();
            if (1..JOBS_MAX).contains(&index)
                && jobs[0].0.metadata.group == *group
                && batch.capacity == capacity
            {
                jobs.push(job.clone());
                let batch = Arc::clone(batch);
                return Some(Self { batch, index });
            }
        }
        let batch = Arc::new(Batch {
            capacity,
            jobs: Mutex::new(vec![job.clone()]),
            outcome: OnceLock::new(),
        });
        Some(Self { batch, index: 0 })
    }

    /// Returns the push's result, or `None` if it must be sent alone. Call it in the push's turn,
    /// even if the push has no session: an earlier push may have sent its job.
    pub(super) async fn result(
        &self,
        queue: Option<&SessionQueue>,
    ) -> Option<Result<Pushed, Error>> {
        let jobs = std::mem::take(&mut *self.batch.jobs.lock());
        if jobs.len() > 1 {
            let outcome = send(queue?, &jobs).await?;
            self.batch.outcome.get_or_init(|| outcome);
        }
        Some(match self.batch.outcome.get()? {
            Ok(pushed) => Ok(pushed[self.index].clone()),
            Err(error) => Err(error.clone()),
        })
    }
}

/// Returns `None` if no job was pushed, for a reason that may not apply to each job alone.
async fn send(queue: &SessionQueue, jobs: &[NewJob]) -> Option<Result<Vec<Pushed>, Error>> {
    if queue.inner.mode == Mode::Portable {
        return None;
    }
    let may_be_one_job = |it: &Refusal| {
        matches!(
            it.code,
            Code::InvalidArgument | Code::ResourceExhausted | Code::PermissionDenied
        )
    };
    match queue.push_on_server(jobs, 0, true).await {
        Err(Error::Full { .. }) => None,
        Err(error) if is_refusal(&error, may_be_one_job) => None,
        result => Some(result),
    }
}
