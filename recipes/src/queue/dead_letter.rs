//! The dead-letter queue.

use std::time::{Duration, SystemTime};

use baton_client::mvccpb::KeyValue;
use baton_client::pb::TxnRequest;
use baton_client::{Get, Txn};
use baton_recipes_core::job_queue::manage::Revival;
use baton_recipes_core::job_queue::{Dir, JobMetadata, Keys, dead_letters, discard, revive_by_id};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::handle::Queue;
use super::id::JobId;
use super::view::{QueueView, job_id};
use crate::Error;
use crate::dedup::TxnOutcome;
use crate::task::run_detached;
use crate::wall_clock::system_time;

/// Maximum number of concurrent reads of payloads.
const CONCURRENT_READS: usize = 16;

/// A dead-lettered job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadJob {
    /// The job's id.
    pub id: JobId,
    /// The job's payload.
    pub payload: Bytes,
    /// Why the last attempt failed.
    pub reason: String,
    /// The number of attempts made.
    pub attempts: u32,
    /// The job's [group](crate::NewJob::group), if it has one.
    pub group: Option<String>,
    /// When the job was dead-lettered, by the worker's clock.
    pub since: SystemTime,
    /// Whether a newer job with its key has been pushed. Such a job is revived
    /// only by [`Queue::force_revive`].
    pub is_superseded: bool,
}

impl Queue {
    /// Lists up to `most` jobs that ran out of attempts or were [buried](crate::Job::bury), in id order, starting after `after`.
    ///
    /// # Errors
    /// A read failed.
    pub async fn dead_jobs(
        &self,
        after: Option<&JobId>,
        most: usize,
    ) -> Result<Vec<DeadJob>, Error> {
        self.view().dead_jobs(after, most).await
    }
}

impl QueueView {
    /// See [`Queue::dead_jobs`].
    ///
    /// # Errors
    /// A read failed.
    pub async fn dead_jobs(
        &self,
        after: Option<&JobId>,
        most: usize,
    ) -> Result<Vec<DeadJob>, Error> {
        let (keys, client) = (&self.keys, &self.client);
        let request = dead_letters(keys, after.map(JobId::as_str), most.max(1));
        let entries = client.get(Get { request }).await?.kvs;
        let mut dead = Vec::with_capacity(entries.len());
        // One read per payload, because together they may exceed the response size limit.
        let read = |entry: KeyValue| async move {
            let id = job_id(keys, &entry.key)?;
            let body = Get::key(keys.path(Dir::Body, id.as_str()));
            Ok::<_, Error>((id, entry, client.get(body).await?.kvs.pop()))
        };
        let mut jobs = stream::iter(entries).map(read).buffered(CONCURRENT_READS);
        while let Some((id, entry, body)) = jobs.try_next().await? {
            // The job may have left the queue since the first read.
            let Some(body) = body else {
                continue;
            };
            let metadata = JobMetadata::decode(&entry.value);
            dead.push(DeadJob {
                id,
                payload: body.value,
                is_superseded: metadata.is_superseded(),
                reason: metadata.error.unwrap_or_default(),
                attempts: metadata.failures,
                group: metadata.group,
                since: system_time(Duration::from_millis(metadata.died.unwrap_or_default())),
            });
        }
        Ok(dead)
    }
}

impl Queue {
    /// Requeues dead jobs at the tail of their priority or group, resets their attempt counts, and returns how many were
    /// requeued. A job stays dead if another job now has its [key](crate::NewJob::key).
    ///
    /// The jobs of a group are requeued in push order. A job whose key has had a newer payload
    /// stays dead, unless you call [`force_revive`](Self::force_revive).
    ///
    /// # Errors
    /// A request failed. Some of the jobs may have been requeued.
    pub async fn revive<'a>(
        &self,
        dead: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<u64, Error> {
        self.revive_ids(dead.into_iter().map(JobId::to_string).collect(), false)
            .await
    }

    /// Like [`revive`](Self::revive), but also requeues [superseded](DeadJob::is_superseded) jobs,
    /// whose older payloads then run after newer ones.
    ///
    /// # Errors
    /// As [`revive`](Self::revive).
    pub async fn force_revive<'a>(
        &self,
        dead: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<u64, Error> {
        self.revive_ids(dead.into_iter().map(JobId::to_string).collect(), true)
            .await
    }

    async fn revive_ids(&self, ids: Vec<String>, force: bool) -> Result<u64, Error> {
        let inner = self.bind().await?.inner;
        let session = inner.session();
        let mut revival = Revival::of(session, &inner.keys, &ids).await?;
        while let Some(request) = revival.next_supersession(session).await? {
            session
                .retry_txn("supersede jobs", &Txn { request })
                .await?;
        }
        let ids = revival
            .order(&ids)
            .into_iter()
            .map(|at| ids[at].clone())
            .collect();
        self.for_each_dead(ids, move |keys, id, entry| {
            revive_by_id(keys, id, entry, force)
        })
        .await
    }

    /// Permanently deletes dead jobs and returns how many were deleted.
    ///
    /// # Errors
    /// A request failed. Some of the jobs may have been deleted.
    pub async fn discard<'a>(
        &self,
        dead: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<u64, Error> {
        let ids = dead.into_iter().map(JobId::to_string).collect();
        self.for_each_dead(ids, |keys, id, entry| Some(discard(keys, id, entry)))
            .await
    }

    /// Runs one transaction for each job that is dead, and returns how many succeeded.
    async fn for_each_dead(
        &self,
        ids: Vec<String>,
        transition: impl Fn(&Keys, &str, &KeyValue) -> Option<TxnRequest> + Send + 'static,
    ) -> Result<u64, Error> {
        let inner = self.bind().await?.inner;
        run_detached(async move {
            let (session, mut count) = (inner.session(), 0);
            for id in ids {
                let key = inner.keys.path(Dir::Dead, id.as_str());
                let get = || inner.session.client().get(Get::key(&key));
                let found = session.retry("read dead-lettered job", get).await?;
                if let Some(entry) = found.kvs.first()
                    && let Some(request) = transition(&inner.keys, &id, entry)
                {
                    let outcome = inner.lanes.run(session, Txn { request }, false).await?;
                    count += u64::from(matches!(outcome, TxnOutcome::Done(_)));
                }
            }
            Ok(count)
        })
        .await
    }
}
