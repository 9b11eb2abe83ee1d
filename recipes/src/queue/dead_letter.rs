//! Jobs that are not tried any more.

use std::time::{Duration, SystemTime};

use baton_client::{Compare, Delete, Get, Put, Txn};
use bytes::Bytes;

use super::ticket::Ticket;
use super::{JobId, Queue};
use crate::Error;
use crate::once::Once;
use crate::owned::owned_by_a_task;
use crate::wall_clock::system_time;

/// A job that isn't tried any more.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadJob {
    /// The job's id.
    pub id: JobId,
    /// The job's content, as it was pushed.
    pub payload: Bytes,
    /// Why the last attempt failed.
    pub reason: String,
    /// How often it was tried.
    pub attempts: u32,
    /// The job's [group](super::NewJob::group), if it has one.
    pub group: Option<String>,
    /// When it was given up, by the clock of the worker that did.
    pub since: SystemTime,
}

impl Queue {
    /// The jobs that aren't tried any more: those that failed too often, and those that were [buried](super::Job::bury). At
    /// most so many, by priority and name, beginning behind the job `after`.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn dead_jobs(
        &self,
        after: Option<&JobId>,
        most: usize,
    ) -> Result<Vec<DeadJob>, Error> {
        let (layout, client) = (&self.inner.layout, self.inner.session.client());
        let all = layout.dead_jobs();
        let end = baton_client::prefix_end(&all);
        let get = match after {
            None => Get::prefix(&all),
            Some(after) => Get::range(format!("{}\0", layout.dead(after)), end),
        };
        let most = i64::try_from(most.max(1)).unwrap_or(i64::MAX);
        let tickets = client.get(get.limit(most)).await?.kvs;
        let mut dead = Vec::with_capacity(tickets.len());
        for ticket in tickets {
            let id = layout.id(&ticket.key)?;
            // One by one: together they may be more than fits into an answer.
            let body = client.get(Get::key(layout.body(&id))).await?.kvs.pop();
            // Gone: it was put back, or removed.
            let Some(body) = body else { continue };
            let Ticket {
                failures,
                error,
                group,
                died,
                ..
            } = Ticket::decode(&ticket.value);
            dead.push(DeadJob {
                id,
                payload: body.value,
                reason: error.unwrap_or_default(),
                attempts: failures,
                group,
                since: system_time(Duration::from_millis(died.unwrap_or_default())),
            });
        }
        Ok(dead)
    }

    /// Puts dead jobs back, to be tried as if they were new, each behind all others of its priority or group. Returns how many
    /// of them there were. One whose [key](super::NewJob::key) another job has by now stays dead.
    ///
    /// # Errors
    /// Those of a write. Some of the jobs may be back then.
    pub async fn revive<'a>(
        &self,
        dead: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<u64, Error> {
        self.settle(dead, true).await
    }

    /// Removes dead jobs for good. Returns how many of them there were.
    ///
    /// # Errors
    /// Those of a write. Some of the jobs may be gone then.
    pub async fn discard<'a>(
        &self,
        dead: impl IntoIterator<Item = &'a JobId>,
    ) -> Result<u64, Error> {
        self.settle(dead, false).await
    }

    async fn settle<'a>(
        &self,
        dead: impl IntoIterator<Item = &'a JobId>,
        is_back: bool,
    ) -> Result<u64, Error> {
        let ids: Vec<JobId> = dead.into_iter().cloned().collect();
        let queue = self.clone();
        owned_by_a_task(async move {
            let mut settled = 0;
            for id in ids {
                settled += u64::from(queue.settle_one(&id, is_back).await?);
            }
            Ok(settled)
        })
        .await
    }

    async fn settle_one(&self, id: &JobId, is_back: bool) -> Result<bool, Error> {
        let inner = &self.inner;
        let key = inner.layout.dead(id);
        let get = || inner.session.client().get(Get::key(&key));
        let found = inner
            .session()
            .until_answered("to look for a dead job", get)
            .await?;
        let Some(found) = found.kvs.first() else {
            return Ok(false);
        };
        let txn = Txn::new()
            .when(Compare::created_at(&key, found.create_revision))
            .then(Delete::key(&key));
        let txn = match is_back {
            true => {
                let ticket = Ticket {
                    failures: 0,
                    died: None,
                    ..Ticket::decode(&found.value)
                };
                // Another job may have been pushed with its key since.
                let txn = match &ticket.key {
                    Some(key) => {
                        let key = inner.layout.dedup(key);
                        let is_free = Compare::absent(&key);
                        txn.when(is_free).then(Put::new(key, id.to_string()))
                    }
                    None => txn,
                };
                txn.then(inner.enter(id, &ticket))
            }
            false => txn.then(Delete::key(inner.layout.body(id))),
        };
        let once = inner.lanes.run(inner.session(), txn, false).await?;
        Ok(matches!(once, Once::Done(_)))
    }
}
