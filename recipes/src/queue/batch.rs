//! Batches: parts, and the jobs that wait for them. See "Batches" in
//! `docs/internals/worker-protocol.md`.

use baton_client::simulation::chance;
use baton_client::v1;

use super::{Job, NewJob, Pushed, Queue};
use crate::Error;

/// The result of [`Queue::push_batch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PushedBatch {
    /// Name of the batch's set, for [listing](crate::JobQuery::set) or
    /// [purging](crate::BulkChange::set) its jobs.
    pub set: String,
    /// One result for each part.
    pub parts: Vec<Pushed>,
    /// One result for each waiting job.
    pub then: Vec<Pushed>,
}

/// The parts of the set that a job waits or has waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BatchOutcome {
    /// The number of parts that were pushed.
    pub total: u64,
    /// The number of parts that were acknowledged, or cancelled or discarded by ID.
    pub finished: u64,
    /// The number of dead parts.
    pub dead: u64,
}

impl BatchOutcome {
    pub(super) fn from_proto(outcome: v1::BatchOutcome) -> Self {
        Self {
            total: outcome.total,
            finished: outcome.finished,
            dead: outcome.dead,
        }
    }
}

/// The jobs of a batch, with the waiting ones last.
struct Batch {
    set: String,
    jobs: Vec<NewJob>,
    parts: usize,
}

impl Batch {
    fn new<P: Into<NewJob>, T: Into<NewJob>>(
        parts: impl IntoIterator<Item = P>,
        then: impl IntoIterator<Item = T>,
    ) -> Result<Self, Error> {
        let parts: Vec<NewJob> = parts.into_iter().map(Into::into).collect();
        let then: Vec<NewJob> = then.into_iter().map(Into::into).collect();
        if then.is_empty() {
            let why = "a batch needs a job that waits for its parts: add one, or use push_all";
            return Err(Error::Invalid(why.to_owned()));
        }
        let mut all = then.iter().chain(&parts).map(|job| &job.0.metadata);
        if all.any(|it| it.relations.part_of.is_some() || it.relations.after.is_some()) {
            let why =
                "a job of a batch must not have part_of or after: the batch names its own set";
            return Err(Error::Invalid(why.to_owned()));
        }
        // A repeated batch must name the same set, or its keys would belong to another one.
        let random = || format!("{:016x}{:016x}", chance(), chance());
        let key = then.iter().find_map(|job| job.0.metadata.key.clone());
        let set = key.unwrap_or_else(random);
        let waiting = then.into_iter().map(|mut job| {
            job.0.allows_empty_set = true;
            job.after(&set)
        });
        Ok(Self {
            parts: parts.len(),
            jobs: parts
                .into_iter()
                .map(|job| job.part_of(&set))
                .chain(waiting)
                .collect(),
            set,
        })
    }
}

impl Queue {
    /// Pushes `parts`, and the jobs in `then`, which start once no part is unfinished. With no
    /// parts, they start at once. A dead part blocks them until it is revived or discarded by ID,
    /// unless they [allow dead parts](NewJob::allow_dead_parts).
    ///
    /// ```no_run
    /// # async fn example(queue: baton_recipes::Queue) -> Result<(), baton_recipes::Error> {
    /// queue.push_batch(["a.csv", "b.csv"], ["summary"]).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// A large batch takes several requests, and the waiting jobs go last. To make the call safe to
    /// repeat, give the jobs [keys](NewJob::key): unfinished jobs are then not added twice, and
    /// the waiting jobs still run after all parts. With the policy's
    /// [`unique_for`](crate::QueuePolicy::unique_for), finished jobs do not run again either.
    ///
    /// # Errors
    /// As [`push_all`](Self::push_all). [`Error::Invalid`] if `then` is empty, or a job names a set.
    /// [`Error::Client`] on etcd and in a namespace.
    #[doc(alias = "fan_in")]
    pub async fn push_batch<P: Into<NewJob>, T: Into<NewJob>>(
        &self,
        parts: impl IntoIterator<Item = P>,
        then: impl IntoIterator<Item = T>,
    ) -> Result<PushedBatch, Error> {
        let Batch { set, jobs, parts } = Batch::new(parts, then)?;
        let mut pushed = self.push_all(jobs).await?;
        Ok(PushedBatch {
            set,
            then: pushed.split_off(parts),
            parts: pushed,
        })
    }
}

impl Job {
    /// Like [`Queue::push_batch`], as [follow-ups](Self::then_push) in `queue`. Returns the name of
    /// the set.
    ///
    /// # Errors
    /// As [`then_push`](Self::then_push) and [`Queue::push_batch`].
    pub fn then_push_batch<P: Into<NewJob>, T: Into<NewJob>>(
        &self,
        queue: &str,
        parts: impl IntoIterator<Item = P>,
        then: impl IntoIterator<Item = T>,
    ) -> Result<String, Error> {
        let Batch { set, jobs, .. } = Batch::new(parts, then)?;
        self.then_push_all(queue, jobs).map(|()| set)
    }
}
