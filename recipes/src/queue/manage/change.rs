//! Cancelling, promoting, purging and reviving jobs.

use baton_recipes_core::job_queue::manage::{Action, Bulk, ById, Filter, Reader};
use futures_util::future::BoxFuture;

use super::jobs::JobState;
use super::remote::Remote;
use crate::Error;
use crate::queue::{JobId, QueueView};

impl QueueView {
    /// Deletes jobs in any state, and returns the ids of those that existed. Each job is cancelled atomically, which frees its
    /// deduplication key and unblocks its group. The worker of a claimed job loses its claim, so its acknowledgement fails.
    ///
    /// # Errors
    /// A request failed. The call is safe to repeat, but then does not report the jobs that this call has cancelled.
    pub async fn cancel<'a>(
        &self,
        jobs: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<Vec<JobId>, Error> {
        self.change(Action::Cancel, ids(jobs)).await
    }

    /// Makes jobs that are delayed or in retry backoff available immediately, and returns their ids. Skips all other jobs.
    ///
    /// # Errors
    /// A request failed. The call is safe to repeat.
    pub async fn run_now<'a>(
        &self,
        jobs: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<Vec<JobId>, Error> {
        self.change(Action::RunNow, ids(jobs)).await
    }

    async fn change(&self, action: Action, ids: Vec<String>) -> Result<Vec<JobId>, Error> {
        let mut change = ById::new(self.keys.clone(), action, ids).map_err(Remote::error)?;
        let run = async {
            while let Some(batch) = change.next(&self.reader()).await? {
                if self.write(batch.txn).await?.succeeded {
                    change.record(&batch.jobs);
                }
            }
            Ok(())
        };
        let result = run.await;
        let changed: Vec<JobId> = change.changed().filter_map(JobId::parse).collect();
        result.map_err(|error| after_changes(changed.len() as u64, error))?;
        Ok(changed)
    }

    /// Deletes the jobs in `states`, or all unclaimed jobs if `states` is empty. Keeps the queue's policy and schedules.
    pub fn purge(&self, states: &[JobState]) -> BulkChange {
        self.bulk(Selection::Purge(states.to_vec()))
    }

    /// Requeues all dead jobs and resets their attempt counts. A job stays dead if another job now has its
    /// [key](crate::NewJob::key), or if it is [superseded](crate::DeadJob::is_superseded).
    pub fn revive_all(&self) -> BulkChange {
        self.bulk(Selection::Revive)
    }

    /// Permanently deletes all dead jobs.
    pub fn discard_all(&self) -> BulkChange {
        self.purge(&[JobState::Dead])
    }

    fn bulk(&self, selection: Selection) -> BulkChange {
        BulkChange {
            view: self.clone(),
            selection,
            tenant: None,
            set: None,
            running: None,
            changed: 0,
        }
    }
}

fn ids<'a>(jobs: impl IntoIterator<Item = &'a JobId>) -> Vec<String> {
    jobs.into_iter().map(JobId::to_string).collect()
}

fn after_changes(jobs: u64, error: Error) -> Error {
    match jobs {
        0 => error,
        _ => Error::PartlyApplied {
            jobs,
            source: Box::new(error),
        },
    }
}

#[derive(Debug)]
enum Selection {
    Purge(Vec<JobState>),
    Revive,
}

/// A bulk operation on jobs, in batches. Await it to get the number of changed jobs, or call [`next_batch`](Self::next_batch) to
/// follow its progress.
///
/// It skips jobs that are pushed, or change their state, after it has started. If it fails or is dropped, it may have changed
/// only some jobs.
#[derive(Debug)]
#[must_use = "nothing changes until this is awaited"]
pub struct BulkChange {
    view: QueueView,
    selection: Selection,
    tenant: Option<String>,
    set: Option<String>,
    running: Option<Bulk>,
    changed: u64,
}

impl BulkChange {
    /// Limits a [purge](QueueView::purge) to the jobs of this tenant.
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.tenant = Some(tenant.into());
        self
    }

    /// Limits a [purge](QueueView::purge) to the parts of this set and the jobs that wait for it,
    /// which abandons a [batch](crate::Queue::push_batch).
    pub fn set(mut self, set: impl Into<String>) -> Self {
        self.set = Some(set.into());
        self
    }

    /// Changes the next batch of jobs and returns their number, or `None` at the end.
    ///
    /// # Errors
    /// A request failed. Another call starts over with the jobs that are then in the queue.
    pub async fn next_batch(&mut self) -> Result<Option<u64>, Error> {
        let batch = self.run_batch().await;
        let batch = batch.map_err(|error| after_changes(self.changed, error))?;
        self.changed += batch.unwrap_or_default();
        Ok(batch)
    }

    async fn run_batch(&mut self) -> Result<Option<u64>, Error> {
        let mut bulk = match self.running.take() {
            Some(bulk) => bulk,
            None => self.start().await?,
        };
        let changed = match bulk.next(&self.view.reader()).await? {
            Some(txn) => Some(bulk.record(&self.view.write(txn).await?)),
            None => None,
        };
        self.running = Some(bulk);
        Ok(changed)
    }

    async fn start(&self) -> Result<Bulk, Error> {
        let (keys, names) = (
            self.view.keys.clone(),
            [&self.tenant, &self.set].map(Option::as_deref),
        );
        // An empty name would select every job.
        if names.contains(&Some("")) {
            return Err(Error::Invalid(
                "the tenant or set to purge must not be empty".to_owned(),
            ));
        }
        if matches!(self.selection, Selection::Revive) && names != [None, None] {
            let why =
                "only a purge takes a tenant or a set: list the dead jobs, and revive them by ID";
            return Err(Error::Invalid(why.to_owned()));
        }
        let [tenant, set] = names.map(Option::unwrap_or_default);
        let until = Bulk::revision(&self.view.reader(), &keys).await?;
        Ok(match &self.selection {
            Selection::Purge(states) => {
                let states: Vec<_> = states.iter().map(|state| state.to_proto()).collect();
                Bulk::purge_matching(keys, &states, Filter::new(tenant, set), until)
            }
            Selection::Revive => Bulk::revive(keys, until),
        })
    }
}

impl IntoFuture for BulkChange {
    type Output = Result<u64, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        Box::pin(async move {
            while self.next_batch().await?.is_some() {}
            Ok(self.changed)
        })
    }
}
