//! The pipeline queue of the `jobs` workload: follow-ups, retained results, enforced time limits,
//! postponement, isolation, deduplication modes and a rate limit.
//!
//! No operator cancels a job here, so every job must end as acknowledged, dead-lettered or replaced.

use std::time::Duration;

use baton_proto::v1::{self as rpc, OnDuplicate, QueuePolicy, job_output, job_result, new_job};
use rand::RngExt;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::rpc::{NoResponse, method};
use super::{Actor, Incarnation, RETRY_DELAY, STUCK_AFTER};
use crate::history::{Delivery, JobEvent, RecipeEvent, Report};

/// The queue.
pub const QUEUE: &str = "pipeline";
/// The queue of each acknowledgement's first follow-up. It has no workers.
pub const SINK: &str = "pipeline-sink";
/// Prefix of the results, which end in the job's id and hold a [`Completion`].
pub const RESULTS: &str = "recipes/pipeline/";
/// The policy's maximum attempts.
pub const ATTEMPTS: u32 = 3;
/// The workers' time limit.
pub const TIME_LIMIT_MS: u32 = 400;
/// The policy's maximum claims per [`RATE_PERIOD_MS`].
pub const RATE_LIMIT: u32 = 5;
/// The period of the rate limit.
pub const RATE_PERIOD_MS: u64 = 250;

/// The policy's capacity. Follow-ups exceed it at times, which must not stall their own queue.
const CAPACITY: u64 = 9;
/// Number of jobs up to which producers push. It leaves room for successors.
const BACKLOG: u64 = 6;
/// Longer than any jump of a clock, so that no record expires during the final reads.
const RETENTION_MS: u64 = 30 * 86_400_000;
/// The deduplication keys, of which the empty one means none.
const KEYS: [&str; 3] = ["", "a", "b"];
/// Interval at which clients retry the policy, and a hung worker polls for its claim.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// The payload of a job, as JSON. It repeats the job's options for the checker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Payload {
    /// Unique among all payloads.
    pub name: String,
    /// Whether an acknowledgement pushed the job.
    pub is_follow_up: bool,
    /// The deduplication key, or empty for none.
    pub key: String,
    /// Whether the job was pushed with `REPLACE`, given that it has a key.
    pub replaces: bool,
    /// The job's own maximum attempts, or 0 for none.
    pub attempts: u32,
    /// The job's own time limit, or 0 for none.
    pub time_limit_ms: u32,
}

impl Payload {
    fn into_job(self) -> rpc::NewJob {
        rpc::NewJob {
            content: Some(new_job::Content::Text(json(&self))),
            key: self.key,
            attempts: self.attempts,
            time_limit_ms: self.time_limit_ms,
            ..rpc::NewJob::default()
        }
    }
}

/// The result that an acknowledgement writes, as JSON. It repeats the rest of the request for the checker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Completion {
    /// The job's output.
    pub output: String,
    /// Names of the follow-ups' payloads.
    pub follow_ups: Vec<String>,
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

impl Actor {
    /// Stores the policy. Returns false if the load ends first.
    pub(super) async fn set_up_pipeline(&mut self) -> bool {
        while !self.context.stopped() {
            if let Some(life) = self.begin().await
                && self.try_set_up_pipeline(&life).await.is_some()
            {
                return true;
            }
            self.context.sleep(POLL_INTERVAL).await;
        }
        false
    }

    async fn try_set_up_pipeline(&mut self, life: &Incarnation) -> Option<()> {
        let request = rpc::SetQueuePolicyRequest {
            queue: QUEUE.to_owned(),
            policy: Some(QueuePolicy {
                attempts: Some(ATTEMPTS),
                backoff_ms: Some(30),
                capacity: Some(CAPACITY),
                completed_retention_ms: Some(RETENTION_MS),
                rate_limit: Some(RATE_LIMIT),
                rate_period_ms: Some(RATE_PERIOD_MS),
                ..QueuePolicy::default()
            }),
            ..rpc::SetQueuePolicyRequest::default()
        };
        let stored = self.call_with_retries(life, QUEUE, request, method!(set_queue_policy));
        stored.await.ok().map(drop)
    }

    /// Pushes and processes jobs until the load ends. The worker crashes, which ends its session, whenever a step returns `None`.
    pub(super) async fn run_pipeline(mut self) {
        while !self.context.stopped() {
            let Some(life) = self.begin().await else {
                continue;
            };
            while !self.context.stopped() && self.pipeline_step(&life).await.is_some() {
                self.context.rest(&mut self.rng).await;
            }
            self.context.sleep(RETRY_DELAY).await;
        }
    }

    async fn pipeline_step(&mut self, life: &Incarnation) -> Option<()> {
        let key = KEYS[self.rng.random_range(0..KEYS.len())];
        self.push_to_pipeline(life, key, BACKLOG).await;
        let limit = self.rng.random_range(1..=3);
        let mut done = Vec::new();
        for job in self.claim_from_pipeline(life, limit).await? {
            if !job.key.is_empty() && self.rng.random_range(0..3) == 0 {
                self.push_to_pipeline(life, &job.key, 0).await;
            }
            if job.isolated {
                // Another job may crash the worker while the suspect waits.
                self.survive(30)?;
                self.report(life, &job, Report::Start).await?;
            }
            self.survive(15)?;
            match self.rng.random_range(0..100) {
                0..60 => done.push(job),
                60..80 => self.report(life, &job, Report::Fail).await?,
                _ => self.report(life, &job, Report::Postpone).await?,
            }
        }
        self.complete(life, &done, 3).await
    }

    /// Returns `None` with the given probability.
    fn survive(&mut self, crash_percent: u32) -> Option<()> {
        (self.rng.random_range(0..100) >= crash_percent).then_some(())
    }

    /// Claims one job at a time and hangs, while its session lives on.
    pub(super) async fn run_hung_worker(mut self) {
        while !self.context.stopped() {
            let Some(life) = self.begin().await else {
                continue;
            };
            while !self.context.stopped() && self.hang(&life).await.is_some() {}
            self.context.sleep(RETRY_DELAY).await;
        }
    }

    async fn hang(&mut self, life: &Incarnation) -> Option<()> {
        let Some(job) = self.claim_from_pipeline(life, 1).await?.pop() else {
            return Some(());
        };
        if job.isolated {
            self.report(life, &job, Report::Start).await?;
        }
        let mut limit = None;
        loop {
            sleep(POLL_INTERVAL).await;
            if self.context.stopped() {
                limit.get_or_insert(Instant::now() + STUCK_AFTER);
            }
            let (started_at, is_late) = (self.now(), limit.is_some_and(|it| it < Instant::now()));
            let (queue, id) = (QUEUE.to_owned(), job.id.clone());
            let request = rpc::GetJobRequest { queue, id };
            let info = self
                .call_with_retries(life, QUEUE, request, method!(get_job))
                .await;
            if info.ok()?.job?.fencing_token != job.fencing_token {
                // The claim is lost, so this must push no follow-up.
                return self.complete(life, &[job], 3).await;
            }
            if is_late {
                self.record(job.id, started_at, RecipeEvent::Job(JobEvent::Overdue));
                return None;
            }
        }
    }

    /// Acknowledges jobs until the queue is empty.
    pub(super) async fn drain_pipeline(&mut self) {
        let limit = Instant::now() + STUCK_AFTER;
        while Instant::now() < limit {
            if let Some(life) = self.begin().await
                && self.try_drain(&life, limit).await.is_some()
            {
                return;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn try_drain(&mut self, life: &Incarnation, limit: Instant) -> Option<()> {
        while Instant::now() < limit {
            let (started_at, queue) = (self.now(), QUEUE.to_owned());
            let request = rpc::QueueStatsRequest { queue };
            let stats = self.call_with_retries(life, QUEUE, request, method!(queue_stats));
            let stats = stats.await.ok()?;
            if stats.free + stats.taken + stats.delayed == 0 {
                self.record(QUEUE, started_at, RecipeEvent::Job(JobEvent::Drained));
                break;
            }
            let jobs = self.claim_from_pipeline(life, RATE_LIMIT).await?;
            if let Some(suspect) = jobs.first().filter(|job| job.isolated) {
                self.report(life, suspect, Report::Start).await?;
            }
            self.complete(life, &jobs, 1).await?;
        }
        Some(())
    }

    /// Pushes a job with random options. A `capacity` of 0 means that of the policy.
    async fn push_to_pipeline(&mut self, life: &Incarnation, key: &str, capacity: u64) {
        let (started_at, name) = (self.now(), self.unique());
        let payload = Payload {
            name: name.clone(),
            is_follow_up: false,
            key: key.to_owned(),
            attempts: self.rng.random_range(0..=ATTEMPTS + 1),
            time_limit_ms: self.rng.random_range(0..=2) * TIME_LIMIT_MS,
            replaces: !self.rng.random::<bool>(),
        };
        let (on_duplicate, event) = match (key, payload.replaces) {
            ("", _) => (OnDuplicate::Skip, None),
            (_, false) => (OnDuplicate::RunAfter, Some(JobEvent::Requested)),
            (_, true) => (OnDuplicate::Replace, Some(JobEvent::Replaced(name))),
        };
        let request = rpc::PushJobsRequest {
            queue: QUEUE.to_owned(),
            jobs: vec![rpc::NewJob {
                on_duplicate: on_duplicate.into(),
                ..payload.into_job()
            }],
            capacity,
            ..rpc::PushJobsRequest::default()
        };
        let pushed = self
            .call_with_retries(life, QUEUE, request, method!(push_jobs))
            .await;
        if let Some((job, event)) = pushed.ok().and_then(|mut it| it.jobs.pop()).zip(event) {
            self.record(job.id, started_at, RecipeEvent::Job(event));
        }
    }

    /// Claims jobs as an SDK's worker does. Returns `None` if the session may have claims that the worker does not know.
    async fn claim_from_pipeline(
        &mut self,
        life: &Incarnation,
        limit: u32,
    ) -> Option<Vec<rpc::Job>> {
        let started_at = self.now();
        let request = rpc::NextJobsRequest {
            queue: QUEUE.to_owned(),
            most: Some(limit),
            wait_ms: 200,
            session: life.session.id().lease(),
            client_renews: true,
            enforce_time_limit: true,
            time_limit_ms: TIME_LIMIT_MS,
            isolate: true,
            ..rpc::NextJobsRequest::default()
        };
        let next = self.call_with_retries(life, QUEUE, request, method!(next_jobs));
        let jobs = next.await.ok()?.jobs;
        for job in &jobs {
            let delivered = JobEvent::Delivered(Delivery {
                token: job.fencing_token,
                attempt: job.attempt,
                is_isolated: job.isolated,
                jobs: jobs.len(),
            });
            self.record(&job.id, started_at, RecipeEvent::Job(delivered));
        }
        Some(jobs)
    }

    /// Starts, fails or postpones a job. Returns `None` unless the call succeeds.
    async fn report(&mut self, life: &Incarnation, job: &rpc::Job, report: Report) -> Option<()> {
        let (started_at, queue) = (self.now(), QUEUE.to_owned());
        let (id, fencing_token) = (job.id.clone(), job.fencing_token);
        let is_confirmed = match report {
            Report::Start => {
                let request = rpc::StartJobRequest {
                    queue,
                    id,
                    fencing_token,
                };
                let started = self.call_with_retries(life, QUEUE, request, method!(start_job));
                started.await.is_ok()
            }
            Report::Fail => {
                let request = rpc::FailJobRequest {
                    queue,
                    id,
                    fencing_token,
                    ..rpc::FailJobRequest::default()
                };
                let failed = self.call_with_retries(life, QUEUE, request, method!(fail_job));
                failed.await.is_ok()
            }
            Report::Postpone => {
                let request = rpc::ReturnJobRequest {
                    queue,
                    id,
                    fencing_token,
                    delay_ms: self.rng.random_range(1..=100),
                };
                let returned = self.call_with_retries(life, QUEUE, request, method!(return_job));
                returned.await.is_ok()
            }
        };
        let reported = JobEvent::Reported {
            token: fencing_token,
            report,
            is_confirmed,
        };
        self.record(&job.id, started_at, RecipeEvent::Job(reported));
        is_confirmed.then_some(())
    }

    /// Acknowledges jobs, each with up to `limit` follow-ups. Fails the jobs if the call is refused.
    async fn complete(
        &mut self,
        life: &Incarnation,
        jobs: &[rpc::Job],
        limit: usize,
    ) -> Option<()> {
        if jobs.is_empty() {
            return Some(());
        }
        let request = rpc::AcknowledgeJobsRequest {
            queue: QUEUE.to_owned(),
            jobs: jobs.iter().map(|job| self.done(job, limit)).collect(),
        };
        let done = self.call_with_retries(life, QUEUE, request, method!(acknowledge_jobs));
        match done.await {
            Ok(_) => {}
            Err(NoResponse::Unknown) => return None,
            Err(NoResponse::Refused) => {
                for job in jobs {
                    self.report(life, job, Report::Fail).await?;
                }
            }
        }
        Some(())
    }

    fn done(&mut self, job: &rpc::Job, limit: usize) -> rpc::DoneJob {
        let count = self.rng.random_range(0..=limit);
        let completion = Completion {
            output: format!("output {}.", self.unique()),
            follow_ups: (0..count).map(|_| self.unique()).collect(),
        };
        let follow_up = |(index, name): (usize, &String)| {
            let payload = Payload {
                name: name.clone(),
                is_follow_up: true,
                ..Payload::default()
            };
            rpc::FollowUp {
                queue: if index == 0 { SINK } else { QUEUE }.to_owned(),
                job: Some(payload.into_job()),
            }
        };
        let names = completion.follow_ups.iter();
        rpc::DoneJob {
            id: job.id.clone(),
            fencing_token: job.fencing_token,
            results: vec![rpc::JobResult {
                key: format!("{RESULTS}{}", job.id),
                content: Some(job_result::Content::Text(json(&completion))),
                delete: false,
            }],
            follow_ups: names.enumerate().map(follow_up).collect(),
            exceed_capacity: false,
            output: Some(rpc::JobOutput {
                content: Some(job_output::Content::Text(completion.output)),
            }),
        }
    }
}
