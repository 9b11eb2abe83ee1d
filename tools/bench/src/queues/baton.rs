//! Baton's job queue, through the `baton.v1` API and through the Rust library.

use anyhow::{Context, Result, bail, ensure};
use baton_proto::v1 as pb;
use baton_proto::v1::{job, new_job, push_job_request};
use baton_recipes::{Baton, Job, Queue};
use tokio::sync::{mpsc, oneshot};

use super::client::{Client, VISIBILITY_TIMEOUT};
use crate::grpc::Connection;
use crate::rpc::PUSH_JOB;

pub const QUEUE: &str = "jobs";
const WAIT_MS: u32 = 10_000;

/// A client of `baton.v1`.
pub struct Calls {
    connection: Connection,
    session: i64,
}

impl Calls {
    pub async fn open_many(urls: &[String], count: usize) -> Result<Vec<Self>> {
        let connections = Connection::open_many(urls, count).await?;
        let calls = connections.into_iter().map(|connection| Self {
            connection,
            session: 0,
        });
        Ok(calls.collect())
    }

    async fn next_jobs(
        &mut self,
        done: Vec<pb::DoneJob>,
        limit: usize,
        wait_ms: u32,
    ) -> Result<Vec<(String, pb::DoneJob)>> {
        let request = pb::NextJobsRequest {
            queue: QUEUE.to_owned(),
            most: Some(limit.try_into()?),
            wait_ms,
            time_limit_ms: u32::try_from(VISIBILITY_TIMEOUT.as_millis())?,
            session: self.session,
            acknowledge: done,
            ..pb::NextJobsRequest::default()
        };
        let path = "/baton.v1.Baton/NextJobs";
        let next: pb::NextJobsResponse = self.connection.call(path, &request).await?;
        ensure!(
            next.lost.is_empty(),
            "the claims on {:?} were lost",
            next.lost
        );
        self.session = next.session;
        let split = |job: pb::Job| {
            let Some(job::Content::Text(payload)) = job.content else {
                bail!("job {} has no text payload", job.id);
            };
            let claim = pb::DoneJob {
                id: job.id,
                fencing_token: job.fencing_token,
                results: Vec::new(),
                ..pb::DoneJob::default()
            };
            Ok((payload, claim))
        };
        next.jobs.into_iter().map(split).collect()
    }
}

impl Client for Calls {
    type Job = pb::DoneJob;

    async fn push(&mut self, payloads: &[String]) -> Result<()> {
        if let [payload] = payloads {
            let request = pb::PushJobRequest {
                queue: QUEUE.to_owned(),
                content: Some(push_job_request::Content::Text(payload.clone())),
                ..pb::PushJobRequest::default()
            };
            let _: pb::PushJobResponse = self.connection.call(PUSH_JOB, &request).await?;
            return Ok(());
        }
        let job = |payload: &String| pb::NewJob {
            content: Some(new_job::Content::Text(payload.clone())),
            ..pb::NewJob::default()
        };
        let request = pb::PushJobsRequest {
            queue: QUEUE.to_owned(),
            jobs: payloads.iter().map(job).collect(),
            ..pb::PushJobsRequest::default()
        };
        let path = "/baton.v1.Baton/PushJobs";
        let _: pb::PushJobsResponse = self.connection.call(path, &request).await?;
        Ok(())
    }

    async fn next(
        &mut self,
        done: Vec<Self::Job>,
        limit: usize,
    ) -> Result<Vec<(String, Self::Job)>> {
        self.next_jobs(done, limit, 0).await
    }

    async fn wait(&mut self) -> Result<Self::Job> {
        let job = self.next_jobs(Vec::new(), 1, WAIT_MS).await?.pop();
        Ok(job.context("no job was delivered to a waiting worker")?.1)
    }
}

/// A client of `baton-recipes`. Clones share the connection and the session.
#[derive(Clone)]
pub struct Library {
    queue: Queue,
}

impl Library {
    pub async fn open(urls: &[String]) -> Result<Self> {
        let client = baton_client::Client::new(urls)?;
        let baton = Baton::builder(&client).ttl(VISIBILITY_TIMEOUT).build();
        // Opened now, so that no phase measures it.
        baton.session().await?;
        Ok(Self {
            queue: baton.queue(QUEUE)?,
        })
    }

    pub async fn open_many(urls: &[String], count: usize) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for _ in 0..count {
            all.push(Self::open(urls).await?);
        }
        Ok(all)
    }

    /// Completes `jobs` jobs with the library's worker loop, and returns their payloads.
    pub async fn work(&self, concurrency: usize, jobs: usize) -> Result<Vec<String>> {
        let (sender, mut handled) = mpsc::unbounded_channel();
        let (stop, stopped) = oneshot::channel::<()>();
        let worker = self.queue.worker().concurrency(concurrency);
        let worker = worker
            .until(async { _ = stopped.await })
            .work(async move |job| Ok(sender.send(payload(&job))?));
        let mut payloads = Vec::new();
        let all_handled = async {
            while payloads.len() < jobs && handled.recv_many(&mut payloads, jobs).await > 0 {}
            drop(stop);
        };
        tokio::join!(worker, all_handled).0?;
        let left = self.queue.len().await?;
        ensure!(left == 0, "{left} jobs were not acknowledged");
        Ok(payloads)
    }
}

fn payload(job: &Job) -> String {
    String::from_utf8_lossy(job.payload()).into_owned()
}

impl Client for Library {
    type Job = Job;

    async fn push(&mut self, payloads: &[String]) -> Result<()> {
        self.queue
            .push_all(payloads.iter().map(String::as_str))
            .await?;
        Ok(())
    }

    async fn next(&mut self, done: Vec<Job>, limit: usize) -> Result<Vec<(String, Job)>> {
        let (lost, jobs) = self.queue.ack_all_and_try_pop(done, limit).await?;
        ensure!(lost.is_empty(), "the claims on {lost:?} were lost");
        Ok(jobs.into_iter().map(|job| (payload(&job), job)).collect())
    }

    async fn wait(&mut self) -> Result<Job> {
        Ok(self.queue.pop().await?)
    }
}
