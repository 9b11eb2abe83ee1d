//! Baton's job queue, through the `baton.v1` API and through the Rust library.

use anyhow::{Context, Result, bail};
use baton_proto::v1 as pb;
use baton_proto::v1::{job, push_job_request};
use baton_recipes::{Job, Queue, Session};

use super::client::{Client, VISIBILITY_TIMEOUT};
use crate::grpc::Connection;

const QUEUE: &str = "jobs";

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
}

impl Client for Calls {
    type Job = pb::Job;

    async fn add(&mut self, content: &str) -> Result<()> {
        let request = pb::PushJobRequest {
            queue: QUEUE.to_owned(),
            content: Some(push_job_request::Content::Text(content.to_owned())),
            ..pb::PushJobRequest::default()
        };
        let path = "/baton.v1.Baton/PushJob";
        let _: pb::PushJobResponse = self.connection.call(path, &request).await?;
        Ok(())
    }

    async fn take(&mut self) -> Result<Option<(String, pb::Job)>> {
        let request = pb::TakeJobsRequest {
            queue: QUEUE.to_owned(),
            time_limit_ms: u32::try_from(VISIBILITY_TIMEOUT.as_millis())?,
            session: self.session,
            ..pb::TakeJobsRequest::default()
        };
        let path = "/baton.v1.Baton/TakeJobs";
        let mut taken: pb::TakeJobsResponse = self.connection.call(path, &request).await?;
        self.session = taken.session;
        let Some(mut taken) = taken.jobs.pop() else {
            return Ok(None);
        };
        let Some(job::Content::Text(content)) = taken.content.take() else {
            bail!("job {} has no text payload", taken.id);
        };
        Ok(Some((content, taken)))
    }

    async fn finish(&mut self, job: pb::Job) -> Result<()> {
        let request = pb::AcknowledgeJobRequest {
            queue: QUEUE.to_owned(),
            id: job.id,
            fencing_token: job.fencing_token,
            ..pb::AcknowledgeJobRequest::default()
        };
        let path = "/baton.v1.Baton/AcknowledgeJob";
        let _: pb::AcknowledgeJobResponse = self.connection.call(path, &request).await?;
        Ok(())
    }
}

/// A client of `baton-recipes`.
pub struct Library {
    queue: Queue,
    _session: Session,
}

impl Library {
    pub async fn open_many(urls: &[String], count: usize) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for _ in 0..count {
            let client = baton_client::Client::new(urls)?;
            let session = Session::open(&client, VISIBILITY_TIMEOUT).await?;
            all.push(Self {
                queue: session.queue(QUEUE)?,
                _session: session,
            });
        }
        Ok(all)
    }
}

impl Client for Library {
    type Job = Job;

    async fn add(&mut self, content: &str) -> Result<()> {
        self.queue.push(content).await?;
        Ok(())
    }

    async fn take(&mut self) -> Result<Option<(String, Job)>> {
        let Some(job) = self.queue.try_pop().await? else {
            return Ok(None);
        };
        let content = String::from_utf8(job.payload().to_vec())
            .context("a job's payload is not valid UTF-8")?;
        Ok(Some((content, job)))
    }

    async fn finish(&mut self, job: Job) -> Result<()> {
        job.ack().await?;
        Ok(())
    }
}
