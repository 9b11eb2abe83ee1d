//! Cancelling, promoting, purging, reviving and discarding jobs.

use std::collections::BTreeSet;

use baton_client::v1;
use futures_util::future::BoxFuture;

use super::jobs::JobState;
use crate::Error;
use crate::queue::{JobId, Queue, QueueView};

impl QueueView {
    /// Deletes jobs in any state but completed, and returns the ids of those that existed. Each job
    /// is cancelled atomically, which frees its deduplication key and unblocks its group and its
    /// set. The worker of a claimed job loses its claim, so its acknowledgement fails.
    ///
    /// # Errors
    /// A request failed. The call is safe to repeat, but then does not report the jobs that this
    /// call has cancelled.
    pub async fn cancel<'a>(
        &self,
        jobs: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<Vec<JobId>, Error> {
        let (queue, ids) = (self.name(), ids(jobs));
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let request = v1::CancelJobsRequest {
            queue,
            ids: ids.clone(),
        };
        Ok(without(ids, self.cancel_jobs(request).await?.skipped))
    }

    /// Makes jobs that are delayed or in retry backoff available immediately, and returns their
    /// ids. Skips all other jobs.
    ///
    /// # Errors
    /// A request failed. The call is safe to repeat.
    pub async fn run_now<'a>(
        &self,
        jobs: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<Vec<JobId>, Error> {
        let (queue, ids) = (self.name(), ids(jobs));
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let request = v1::RunJobsNowRequest {
            queue,
            ids: ids.clone(),
        };
        Ok(without(ids, self.run_jobs_now(request).await?.skipped))
    }

    /// Deletes the jobs in `states`, or all unclaimed jobs if `states` is empty. Keeps the queue's
    /// policy and schedules. A job that waits for a deleted part is dead-lettered.
    pub fn purge(&self, states: &[JobState]) -> BulkChange {
        let request = v1::PurgeQueueRequest {
            queue: self.name(),
            states: states.iter().map(|it| it.to_proto().into()).collect(),
            ..v1::PurgeQueueRequest::default()
        };
        let view = self.clone();
        BulkChange { view, request }
    }

    /// Requeues all dead jobs, as [`Queue::revive`] does, and returns their number.
    ///
    /// # Errors
    /// A request failed. Some of the jobs may have been requeued.
    pub async fn revive_all(&self) -> Result<u64, Error> {
        let request = v1::ReviveJobsRequest {
            queue: self.name(),
            all: true,
            ..v1::ReviveJobsRequest::default()
        };
        Ok(self.revive_jobs(request).await?.revived.into())
    }

    /// Permanently deletes all dead jobs, and returns their number. A job that waits for a deleted
    /// part is dead-lettered.
    ///
    /// # Errors
    /// A request failed. Some of the jobs may have been deleted.
    pub async fn discard_all(&self) -> Result<u64, Error> {
        let (queue, ids) = (self.name(), Vec::new());
        let request = v1::DiscardJobsRequest {
            queue,
            ids,
            all: true,
        };
        Ok(self.discard_jobs(request).await?.discarded.into())
    }
}

impl Queue {
    /// Requeues dead jobs at the tail of their priority or group, resets their attempt counts, and
    /// returns how many were requeued. The jobs of a group are requeued in push order.
    ///
    /// A job stays dead if another job now has its [key](crate::NewJob::key), or if it is
    /// [superseded](crate::JobInfo::is_superseded).
    ///
    /// # Errors
    /// A request failed. Some of the jobs may have been requeued.
    pub async fn revive<'a>(
        &self,
        dead: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<u64, Error> {
        self.revive_ids(ids(dead), false).await
    }

    /// Like [`revive`](Self::revive), but also requeues superseded jobs, whose older payloads then
    /// run after newer ones.
    ///
    /// # Errors
    /// As [`revive`](Self::revive).
    pub async fn force_revive<'a>(
        &self,
        dead: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<u64, Error> {
        self.revive_ids(ids(dead), true).await
    }

    async fn revive_ids(&self, ids: Vec<String>, force: bool) -> Result<u64, Error> {
        if ids.is_empty() {
            return Ok(0);
        }
        let queue = self.name().to_owned();
        let request = v1::ReviveJobsRequest {
            queue,
            ids,
            all: false,
            force,
        };
        Ok(self.view().revive_jobs(request).await?.revived.into())
    }

    /// Permanently deletes dead jobs and returns how many were deleted. A deleted part counts as
    /// finished.
    ///
    /// # Errors
    /// A request failed. Some of the jobs may have been deleted.
    pub async fn discard<'a>(
        &self,
        dead: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<u64, Error> {
        let (queue, ids) = (self.name().to_owned(), ids(dead));
        if ids.is_empty() {
            return Ok(0);
        }
        let request = v1::DiscardJobsRequest {
            queue,
            ids,
            all: false,
        };
        Ok(self.view().discard_jobs(request).await?.discarded.into())
    }
}

fn ids<'a>(jobs: impl IntoIterator<Item = &'a JobId>) -> Vec<String> {
    jobs.into_iter().map(JobId::to_string).collect()
}

/// Returns the distinct ids that were not skipped.
fn without(ids: Vec<String>, skipped: Vec<String>) -> Vec<JobId> {
    let mut seen = BTreeSet::from_iter(skipped);
    let changed = ids.into_iter().filter(|id| seen.insert(id.clone()));
    changed.filter_map(JobId::from_string).collect()
}

/// A [purge](QueueView::purge). Await it to get the number of deleted jobs.
///
/// It skips jobs that are pushed, or change their state, after it has started. If it fails or is
/// dropped, it may have deleted only some jobs.
#[derive(Debug)]
#[must_use = "nothing changes until this is awaited"]
pub struct BulkChange {
    view: QueueView,
    request: v1::PurgeQueueRequest,
}

impl BulkChange {
    /// Limits the purge to the jobs of this tenant. An empty name is refused.
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        self.request.tenant = Some(tenant.into());
        self
    }

    /// Limits the purge to the parts of this set and the jobs that wait for it, which abandons a
    /// [batch](crate::Queue::push_batch). An empty name is refused.
    pub fn set(mut self, set: impl Into<String>) -> Self {
        self.request.set = Some(set.into());
        self
    }
}

impl IntoFuture for BulkChange {
    type Output = Result<u64, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { Ok(self.view.purge_queue(self.request).await?.purged) })
    }
}
