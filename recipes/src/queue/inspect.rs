//! Read-only views of a queue: its length, counts, next job and workers.

use baton_client::v1::QueueStatsResponse;
use baton_client::{Get, Txn};
use baton_recipes_core::job_queue::{Dir, stats};
use baton_recipes_core::txn::range;
use baton_recipes_core::txn::response::pairs;
use bytes::Bytes;

use super::handle::Queue;
use super::id::JobId;
use super::view::{QueueView, job_id};
use crate::response::revision;
use crate::{Error, SessionId, Token};

/// The state of a queue at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueInfo {
    /// The number of unacknowledged jobs, claimed ones included.
    pub jobs: u64,
    /// The claimed jobs, in id order.
    pub claims: Vec<ClaimInfo>,
    /// The sessions of idle workers, in wait order. Workers that share a session count once.
    pub idle: Vec<SessionId>,
    /// The revision.
    pub revision: i64,
}

/// A worker's claim on a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimInfo {
    /// The job.
    pub job: JobId,
    /// The worker's session.
    pub session: SessionId,
    /// The claim's fencing token.
    pub token: Token,
    /// The session's label; empty if it has none.
    pub label: String,
}

/// An available job, as returned by [`Queue::peek`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "AvailableJob")]
pub struct Waiting {
    /// The job's id.
    pub id: JobId,
    /// The job's payload.
    pub payload: Bytes,
}

/// The number of jobs in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueCounts {
    /// Available to workers.
    #[doc(alias = "available")]
    pub free: u64,
    /// Claimed by workers.
    #[doc(alias = "claimed")]
    pub taken: u64,
    /// Pushed with a delay, in retry backoff, or waiting for isolation or for a predecessor.
    pub delayed: u64,
    /// Blocked by an earlier job of their group, or by the parts of a set.
    #[doc(alias = "blocked")]
    pub behind: u64,
    /// Dead-lettered. These do not count towards the queue's length.
    pub dead: u64,
    /// Acknowledged and [retained](crate::QueuePolicy::completed_retention). These do not count towards the queue's length.
    pub completed: u64,
}

impl QueueCounts {
    pub(super) fn from_proto(stats: QueueStatsResponse) -> Self {
        Self {
            free: stats.free,
            taken: stats.taken,
            delayed: stats.delayed,
            behind: stats.behind,
            dead: stats.dead,
            completed: stats.completed,
        }
    }
}

impl Queue {
    /// Returns the number of unacknowledged jobs, claimed ones included.
    ///
    /// # Errors
    /// The read failed.
    pub async fn len(&self) -> Result<u64, Error> {
        let view = self.view();
        let request = stats::len_request(&view.keys);
        let response = view.client.txn(Txn { request }).await?;
        Ok(stats::len(&response))
    }

    /// Returns whether [`len`](Self::len) is 0.
    ///
    /// # Errors
    /// The read failed.
    pub async fn is_empty(&self) -> Result<bool, Error> {
        Ok(self.len().await? == 0)
    }

    /// Returns the number of jobs in each state.
    ///
    /// # Errors
    /// The read failed.
    pub async fn counts(&self) -> Result<QueueCounts, Error> {
        self.view().counts().await
    }

    /// Returns the next available job without claiming it.
    ///
    /// # Errors
    /// The same as [`pop`](Self::pop).
    pub async fn peek(&self) -> Result<Option<Waiting>, Error> {
        let inner = self.bind().await?.inner;
        loop {
            let Some(first) = inner.scan(1).await?.available.into_iter().next() else {
                return Ok(None);
            };
            let id = inner.job_id(&first.key)?;
            let key = match first.is_plain {
                true => first.key,
                false => inner.keys.key(Dir::Body, &first.id),
            };
            // The job may have been acknowledged since the scan.
            if let Some(found) = inner.session.client().get(Get::key(key)).await?.kvs.pop() {
                let payload = found.value;
                return Ok(Some(Waiting { id, payload }));
            }
        }
    }

    /// Returns the current claims and idle workers.
    ///
    /// # Errors
    /// The read failed.
    pub async fn inspect(&self) -> Result<QueueInfo, Error> {
        self.view().inspect().await
    }
}

impl QueueView {
    /// See [`Queue::counts`].
    ///
    /// # Errors
    /// The read failed.
    pub async fn counts(&self) -> Result<QueueCounts, Error> {
        let request = stats::request(&self.keys, false);
        let response = self.client.txn(Txn { request }).await?;
        Ok(QueueCounts::from_proto(stats::parse(&response)))
    }

    /// See [`Queue::inspect`].
    ///
    /// # Errors
    /// The read failed.
    pub async fn inspect(&self) -> Result<QueueInfo, Error> {
        let keys = &self.keys;
        let mut request = stats::len_request(keys);
        request
            .success
            .extend([keys.all(Dir::Claim), keys.oldest(Dir::Line, "", 0)].map(range));
        let response = self.client.txn(Txn { request }).await?;
        let mut claims = Vec::new();
        for claim in pairs(&response, stats::LEN_OPS) {
            if let Some(token) = Token::from_revision(claim.create_revision) {
                claims.push(ClaimInfo {
                    job: job_id(keys, &claim.key)?,
                    session: SessionId::from_lease(claim.lease),
                    token,
                    label: String::from_utf8_lossy(&claim.value).into_owned(),
                });
            }
        }
        let idle = pairs(&response, stats::LEN_OPS + 1).iter();
        Ok(QueueInfo {
            jobs: stats::len(&response),
            claims,
            idle: idle
                .map(|waiter| SessionId::from_lease(waiter.lease))
                .collect(),
            revision: revision(response.header.as_ref()),
        })
    }
}
