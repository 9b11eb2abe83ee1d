//! The status of queues, and pausing.

use baton_client::Client;
use baton_client::v1 as pb;
use baton_recipes_core::job_queue::manage::{self, Names};

use super::policy::QueuePolicy;
use super::remote::Remote;
use crate::Error;
use crate::queue::{JobId, QueueCounts, QueueView};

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
    /// A queue that this queue's follow-ups have overfilled. No job is delivered until it has room.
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
    /// The number of dead parts. They block the set until they are revived or discarded.
    pub dead: u64,
    /// A job that waits for the set.
    pub waiting_job: JobId,
}

impl QueueStatus {
    fn from_proto(info: pb::QueueInfo) -> Self {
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
                waiting_job: JobId::from_string(it.waiting_job)?,
            })
        });
        Self {
            name: info.queue,
            counts: QueueCounts::from_proto(stats),
            idle_workers: stats.waiting,
            policy: QueuePolicy::from_stored(info.policy.unwrap_or_default().into()),
            paused: info.paused,
            tenants: tenants.collect(),
            sets: sets.collect(),
            held_back_by: Some(info.held_back_by).filter(|name| !name.is_empty()),
        }
    }
}

impl QueueView {
    /// Lists the queues that have jobs, idle workers, settings or schedules, and that the user may read. On etcd or in a
    /// namespace, the user must be able to read all queues.
    ///
    /// # Errors
    /// A read failed.
    pub async fn list(client: &Client) -> Result<Vec<QueueStatus>, Error> {
        if !client.is_baton().await? {
            return Self::list_by_keys(client).await;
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

    /// Lists the queues without the ListQueues RPC, which etcd lacks and which ignores a namespace.
    async fn list_by_keys(client: &Client) -> Result<Vec<QueueStatus>, Error> {
        let (reader, mut names, mut queues) = (Remote(client), Names::after(None), Vec::new());
        while let Some(keys) = manage::next_queue(&reader, &mut names).await? {
            queues.push(QueueStatus::from_proto(manage::info(&reader, &keys).await?));
        }
        Ok(queues)
    }

    /// Returns the queue's job counts, settings, largest tenants and awaited sets.
    ///
    /// # Errors
    /// The read failed.
    pub async fn status(&self) -> Result<QueueStatus, Error> {
        // Only a member has the counts of tenants and sets.
        let info = if self.client.is_baton().await? {
            let queue = self.keys.name().to_owned();
            self.client.get_queue(pb::GetQueueRequest { queue }).await?
        } else {
            manage::info(&self.reader(), &self.keys).await?
        };
        Ok(QueueStatus::from_proto(info))
    }

    /// Stops the delivery of jobs. Pushes are still accepted, and workers can finish the jobs that they have claimed. Idempotent.
    ///
    /// # Errors
    /// The request failed.
    pub async fn pause(&self) -> Result<(), Error> {
        self.write(manage::pause(&self.keys)).await.map(drop)
    }

    /// Resumes the delivery of jobs. Idempotent.
    ///
    /// # Errors
    /// The request failed.
    pub async fn resume(&self) -> Result<(), Error> {
        self.write(manage::resume(&self.keys)).await.map(drop)
    }
}
