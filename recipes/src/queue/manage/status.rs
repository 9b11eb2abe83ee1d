//! The status of queues, and pausing.

use baton_client::v1 as pb;

use super::policy::QueuePolicy;
use crate::queue::mode::Mode;
use crate::queue::{JobId, Queue, QueueView, portable};
use crate::{Baton, Error};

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
    /// Acknowledged and [retained](crate::QueuePolicy::completed_retention). These do not count
    /// towards the queue's length.
    pub completed: u64,
}

impl QueueCounts {
    pub(in crate::queue) fn unfinished(self) -> u64 {
        self.free + self.taken + self.delayed + self.behind
    }
}

/// A queue's job counts and settings at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueStatus {
    /// The queue's name.
    pub name: String,
    /// The number of jobs in each state.
    pub counts: QueueCounts,
    /// The number of sessions that wait for a job.
    pub idle_workers: u64,
    /// The stored policy.
    pub policy: QueuePolicy,
    /// Whether delivery is [paused](QueueView::pause).
    pub paused: bool,
    /// The ten tenants with the most available and claimed jobs, largest first.
    pub tenants: Vec<TenantInfo>,
    /// Up to ten sets that a job waits for: first those with the most dead parts, then the largest.
    pub sets: Vec<JobSetInfo>,
    /// A queue that this queue's follow-ups have filled beyond its capacity or quota. The tenants
    /// whose follow-ups wait there get only a trickle of claims from this queue.
    pub held_back_by: Option<String>,
}

/// The jobs of one [tenant](crate::NewJob::tenant) in a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TenantInfo {
    /// The tenant's name.
    pub tenant: String,
    /// The number of available jobs, including those that the tenant's limit holds back.
    pub available: u64,
    /// The number of claimed jobs.
    pub claimed: u64,
}

/// A set of jobs that another job [waits for](crate::NewJob::after).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobSetInfo {
    /// The set's name.
    pub name: String,
    /// The number of unfinished parts, including dead ones.
    pub parts: u64,
    /// The number of dead parts. Unless the waiting job
    /// [allows them](crate::NewJob::allow_dead_parts), they block it until they are revived, or
    /// discarded by ID.
    pub dead: u64,
    /// The number of parts that were pushed.
    pub total: u64,
    /// The number of parts that were acknowledged, or cancelled or discarded by ID.
    pub finished: u64,
    /// A job that waits for the set.
    pub waiting_job: JobId,
}

impl QueueStatus {
    pub(in crate::queue) fn from_proto(info: pb::QueueInfo) -> Self {
        let stats = info.stats.unwrap_or_default();
        let tenants = info.tenants.into_iter().map(|it| TenantInfo {
            tenant: it.tenant,
            available: it.available,
            claimed: it.claimed,
        });
        let sets = info.sets.into_iter().filter_map(|it| {
            Some(JobSetInfo {
                name: it.name,
                parts: it.parts,
                dead: it.dead,
                total: it.total,
                finished: it.finished,
                waiting_job: JobId::from_string(it.waiting_job)?,
            })
        });
        Self {
            name: info.queue,
            counts: QueueCounts {
                free: stats.free,
                taken: stats.taken,
                delayed: stats.delayed,
                behind: stats.behind,
                dead: stats.dead,
                completed: stats.completed,
            },
            idle_workers: stats.waiting,
            policy: QueuePolicy::from_proto(info.policy.unwrap_or_default()),
            paused: info.paused,
            tenants: tenants.collect(),
            sets: sets.collect(),
            held_back_by: Some(info.held_back_by).filter(|name| !name.is_empty()),
        }
    }
}

impl Baton {
    /// Lists the queues that have jobs, idle workers, settings or schedules, and that the user may read. On etcd or in a
    /// namespace, the user must be able to read all queues.
    ///
    /// # Errors
    /// A read failed.
    pub async fn queues(&self) -> Result<Vec<QueueStatus>, Error> {
        let client = self.client();
        if Mode::of(client).await? == Mode::Portable {
            let queues = portable::manage::list_queues(client).await?;
            return Ok(queues.into_iter().map(QueueStatus::from_proto).collect());
        }
        let (mut queues, mut after) = (Vec::new(), String::new());
        loop {
            let request = pb::ListQueuesRequest {
                after,
                ..pb::ListQueuesRequest::default()
            };
            let page = client.list_queues(request).await?;
            queues.extend(page.queues.into_iter().map(QueueStatus::from_proto));
            if page.next.is_empty() {
                return Ok(queues);
            }
            after = page.next;
        }
    }
}

impl Queue {
    /// Returns the number of unacknowledged jobs, claimed ones included.
    ///
    /// # Errors
    /// The read failed.
    pub async fn len(&self) -> Result<u64, Error> {
        Ok(self.counts().await?.unfinished())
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
        Ok(self.view().status().await?.counts)
    }
}

impl QueueView {
    /// Returns the queue's job counts, settings, largest tenants and awaited sets.
    ///
    /// # Errors
    /// The read failed.
    pub async fn status(&self) -> Result<QueueStatus, Error> {
        let request = pb::GetQueueRequest { queue: self.name() };
        self.get_queue(request).await.map(QueueStatus::from_proto)
    }

    /// Stops the delivery of jobs. Pushes are still accepted, and workers can finish the jobs that they have claimed. Idempotent.
    ///
    /// # Errors
    /// The request failed.
    pub async fn pause(&self) -> Result<(), Error> {
        let request = pb::PauseQueueRequest { queue: self.name() };
        self.pause_queue(request).await.map(drop)
    }

    /// Resumes the delivery of jobs. Idempotent.
    ///
    /// # Errors
    /// The request failed.
    pub async fn resume(&self) -> Result<(), Error> {
        let request = pb::ResumeQueueRequest { queue: self.name() };
        self.resume_queue(request).await.map(drop)
    }
}
