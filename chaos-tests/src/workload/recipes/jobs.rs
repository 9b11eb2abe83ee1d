//! Job queue operations: grouped and ungrouped jobs, retries and dead-lettering.

use std::time::Duration;

use baton_client::{Outcome, Put};
use baton_proto::v1::hold_request::What as Wanted;
use baton_proto::v1::job::Content;
use baton_proto::v1::{
    self as rpc, AcknowledgeJobRequest, AcknowledgeJobsRequest, DoneJob, ExtendJobsRequest,
    FailJobRequest, HoldRequest, Job, JobResult, PushJobRequest, PushJobsRequest, ReturnJobRequest,
    TakeJobsRequest, job_result, new_job, push_job_request,
};
use baton_recipes::{Error, Failed, JobInfo, JobQuery, JobState, NewJob, Queue};
use rand::RngExt;
use tokio::time::Instant;

use super::rpc::{NoResponse, method};
use super::{Actor, Done, HoldRecord, Incarnation, RETRY_DELAY, Role};
use crate::history::{Nanos, RecipeEvent, RecipeOp, Share};

/// Prefix of the results, one key per job.
pub const RESULTS: &str = "recipes/done/";
/// Maximum attempts per job.
pub const ATTEMPTS: u32 = 3;
/// The queue of the `recipes` workload, which library and RPC clients share.
pub const SHARED_QUEUE: QueueNames = QueueNames {
    queue: "jobs",
    job_prefix: "job/",
};
/// The queue of the `queue` workload.
pub const LIBRARY_QUEUE: QueueNames = QueueNames {
    queue: "tasks",
    job_prefix: "task/",
};

/// Visibility timeout of a job.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(2);
/// Visibility timeout of a job claimed by RPC, unless the worker extends it.
const SHORT_VISIBILITY_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for waiting for a job.
const WAIT_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum number of jobs in the queue.
const CAPACITY: u64 = 30;

/// The names that identify a queue's operations in a history.
#[derive(Debug, Clone, Copy)]
pub struct QueueNames {
    /// The queue's name.
    pub queue: &'static str,
    /// A job's operations are named by this prefix and the payload.
    pub job_prefix: &'static str,
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

/// Returns the job's payload.
fn payload(job: &Job) -> &str {
    match &job.content {
        Some(Content::Text(text)) => text,
        Some(Content::Data(_)) | None => "",
    }
}

async fn dead_jobs(queue: &Queue) -> Result<Vec<JobInfo>, Error> {
    let (mut jobs, mut query) = (Vec::new(), JobQuery::new(JobState::Dead));
    loop {
        let page = queue.view().jobs(query).await?;
        jobs.extend(page.jobs);
        match page.next {
            Some(cursor) => query = JobQuery::new(JobState::Dead).after(cursor),
            None => return Ok(jobs),
        }
    }
}

impl Actor {
    fn queue_names(&self) -> QueueNames {
        match self.role {
            Role::Queue => LIBRARY_QUEUE,
            _ => SHARED_QUEUE,
        }
    }

    fn job_name(&self, payload: &str) -> String {
        format!("{}{payload}", self.queue_names().job_prefix)
    }

    fn queue(&self, life: &Incarnation) -> Result<Queue, Error> {
        let (first, longest) = (Duration::from_millis(30), Duration::from_millis(200));
        let queue = life.baton.queue(self.queue_names().queue)?;
        let queue = queue
            .attempts(ATTEMPTS)
            .capacity(CAPACITY)
            .backoff(first, longest);
        Ok(match self.role {
            // Only the end of its lease takes a job from a partitioned worker.
            Role::Queue => queue,
            _ => queue.time_limit(VISIBILITY_TIMEOUT),
        })
    }

    pub(super) async fn queue_step(&mut self, life: &Incarnation) {
        let done = match self.rng.random() {
            true => self.push(life).await,
            false => self.work(life).await,
        };
        if let Err((name, started_at, error)) = done {
            self.failed(name, started_at, &error);
        }
    }

    pub(super) async fn push(&mut self, life: &Incarnation) -> Done {
        let (started_at, job) = (self.now(), self.unique());
        let at = |error| ("queue", started_at, error);
        let queue = self.queue(life).map_err(at)?;
        let group = self.rng.random_range(0..4);
        let group = (group > 0).then(|| format!("g{group}"));
        let new = || {
            let new = NewJob::new(&job);
            group
                .iter()
                .fold(new, |new, group| new.group(group.clone()))
        };
        let pushed = queue.push(new()).await;
        let is_unknown = |error: &Error| error.outcome() == Outcome::Unknown;
        if pushed.as_ref().map_or_else(is_unknown, |_| true) {
            let mut recipe_op = self.recipe_op(
                self.job_name(&job),
                started_at,
                RecipeEvent::Pushed(group.clone()),
            );
            if pushed.is_err() {
                recipe_op.told = Nanos::MAX;
            }
            drop(HoldRecord::new(&self.context.recorder, [recipe_op]));
        }
        if self.carelessly {
            let _ = queue.push(new()).await;
        }
        pushed.map(drop).map_err(at)
    }

    pub(super) async fn work(&mut self, life: &Incarnation) -> Done {
        let started_at = self.now();
        let at = |error| ("queue", started_at, error);
        let queue = self.queue(life).map_err(at)?;
        let job = match self.rng.random() {
            true => queue.try_pop().await.map_err(at)?,
            false => match tokio::time::timeout(WAIT_TIMEOUT, queue.pop()).await {
                Ok(job) => Some(job.map_err(at)?),
                Err(_) => None,
            },
        };
        let Some(job) = job else { return Ok(()) };
        let payload = String::from_utf8_lossy(job.payload()).into_owned();
        let name = self.job_name(&payload);
        let mut belief = self.belief(&[&name], started_at, job.token().revision(), Share::Alone);
        self.use_it(life, &mut belief, || job.is_held()).await;
        drop(belief);
        let started_at = self.now();
        let at = |error| ("queue", started_at, error);
        match self.rng.random_range(0..100) {
            0..75 => {
                let result = Put::new(format!("{RESULTS}{payload}"), self.unique());
                match job.ack_with([result]).await {
                    Ok(_) => self.record(&name, started_at, RecipeEvent::Done),
                    Err(Error::Stale { .. }) => {}
                    Err(error) => return Err(at(error)),
                }
            }
            75..95 if self.carelessly => job.bury("as planted").await.map_err(at)?,
            75..95 => match job.fail("as planned").await {
                Ok(Failed::Dead) => self.record(&name, started_at, RecipeEvent::GaveUp),
                Ok(_) | Err(Error::Stale { .. }) => {}
                Err(error) => return Err(at(error)),
            },
            _ => drop(job),
        }
        Ok(())
    }

    /// Pushes one job or a batch by RPC.
    pub(super) async fn push_by_call(&mut self, life: &Incarnation) {
        let (started_at, job) = (self.now(), self.unique());
        let group = self.rng.random_range(0..4);
        let group = (group > 0).then(|| format!("g{group}"));
        let (queue, in_group) = (
            SHARED_QUEUE.queue.to_owned(),
            group.clone().unwrap_or_default(),
        );
        let (jobs, pushed) = if self.rng.random() {
            let request = PushJobRequest {
                queue,
                content: Some(push_job_request::Content::Text(job.clone())),
                group: in_group,
                capacity: CAPACITY,
                ..PushJobRequest::default()
            };
            let pushed = self.call_with_retries(life, "queue", request, method!(push_job));
            (vec![job], pushed.await.map(drop))
        } else {
            let jobs = (0..self.rng.random_range(1..=3)).map(|number| format!("{job}.{number}"));
            let jobs: Vec<String> = jobs.collect();
            let new = jobs.iter().map(|job| rpc::NewJob {
                content: Some(new_job::Content::Text(job.clone())),
                group: in_group.clone(),
                ..rpc::NewJob::default()
            });
            let request = PushJobsRequest {
                queue,
                jobs: new.collect(),
                capacity: CAPACITY,
                ..PushJobsRequest::default()
            };
            let pushed = self.call_with_retries(life, "queue", request, method!(push_jobs));
            (jobs, pushed.await.map(drop))
        };
        let told = match pushed {
            Ok(()) => self.now(),
            Err(NoResponse::Unknown) => Nanos::MAX,
            Err(NoResponse::Refused) => return,
        };
        let pushed = jobs.iter().map(|job| RecipeOp {
            told,
            ..self.recipe_op(
                self.job_name(job),
                started_at,
                RecipeEvent::Pushed(group.clone()),
            )
        });
        drop(HoldRecord::new(&self.context.recorder, pushed));
    }

    /// Claims jobs by RPC: one for the lifetime of a stream, or several with a visibility timeout.
    pub(super) async fn work_by_call(&mut self, life: &Incarnation) {
        let (started_at, sent) = (self.now(), Instant::now());
        if self.rng.random() {
            let request = HoldRequest {
                what: Some(Wanted::Queue(SHARED_QUEUE.queue.to_owned())),
                wait_ms: Some(millis(WAIT_TIMEOUT)),
                attempts: ATTEMPTS,
                ..HoldRequest::default()
            };
            if let Some(call) = self.hold(life, "queue", request).await {
                let jobs: Vec<Job> = call.held.job.iter().cloned().collect();
                let mut belief = self.belief_in_jobs(started_at, &jobs);
                self.use_it(life, &mut belief, || call.is_safe()).await;
                drop(belief);
                self.end_by_call(life, jobs).await;
            }
            return;
        }
        let request = TakeJobsRequest {
            queue: SHARED_QUEUE.queue.to_owned(),
            most: self.rng.random_range(1..=3),
            wait_ms: self.rng.random_range(0..=1) * millis(WAIT_TIMEOUT),
            time_limit_ms: millis(SHORT_VISIBILITY_TIMEOUT),
            attempts: ATTEMPTS,
            ..TakeJobsRequest::default()
        };
        let taken = self.call_with_retries(life, "queue", request, method!(take_jobs));
        let Ok(taken) = taken.await else { return };
        // The response may have been delayed by an unknown time.
        let until = sent + Duration::from_millis(taken.safe_ms.into());
        let mut belief = self.belief_in_jobs(started_at, &taken.jobs);
        self.use_it(life, &mut belief, || Instant::now() < until)
            .await;
        let is_long = !taken.jobs.is_empty() && self.rng.random();
        if is_long && self.rng.random() {
            self.take_longer(life, &mut belief, taken.session).await;
        } else if is_long {
            // By then other workers have claimed the jobs.
            self.context.sleep(SHORT_VISIBILITY_TIMEOUT * 2).await;
            drop(belief);
            return self.acknowledge_by_call(life, taken.jobs).await;
        }
        drop(belief);
        self.end_by_call(life, taken.jobs).await;
    }

    /// Keeps jobs beyond their visibility timeout by extending it.
    async fn take_longer(&mut self, life: &Incarnation, belief: &mut HoldRecord, session: i64) {
        for _ in 0..2 {
            let sent = Instant::now();
            let request = ExtendJobsRequest { session };
            let extended = self.call_with_retries(life, "queue", request, method!(extend_jobs));
            let Ok(extended) = extended.await else { return };
            let until = sent + Duration::from_millis(extended.safe_ms.into());
            belief
                .lasts(SHORT_VISIBILITY_TIMEOUT * 4 / 5, || Instant::now() < until)
                .await;
        }
    }

    fn belief_in_jobs(&self, started_at: Nanos, jobs: &[Job]) -> HoldRecord {
        let held = jobs.iter().map(|job| {
            let (share, token) = (Share::Alone, job.fencing_token);
            let held = RecipeEvent::Held { share, token };
            self.recipe_op(self.job_name(payload(job)), started_at, held)
        });
        HoldRecord::new(&self.context.recorder, held)
    }

    fn result(&mut self, job: &Job) -> JobResult {
        JobResult {
            key: format!("{RESULTS}{}", payload(job)),
            content: Some(job_result::Content::Text(self.unique())),
            delete: false,
        }
    }

    /// Acknowledges jobs in a batch, or finishes each one individually.
    async fn end_by_call(&mut self, life: &Incarnation, jobs: Vec<Job>) {
        if self.rng.random() {
            return self.acknowledge_by_call(life, jobs).await;
        }
        for job in jobs {
            self.end_one_by_call(life, job).await;
        }
    }

    async fn acknowledge_by_call(&mut self, life: &Incarnation, jobs: Vec<Job>) {
        let started_at = self.now();
        let done = jobs.iter().map(|job| DoneJob {
            id: job.id.clone(),
            fencing_token: job.fencing_token,
            results: vec![self.result(job)],
            ..DoneJob::default()
        });
        let request = AcknowledgeJobsRequest {
            queue: SHARED_QUEUE.queue.to_owned(),
            jobs: done.collect(),
        };
        let done = self.call_with_retries(life, "queue", request, method!(acknowledge_jobs));
        let Ok(done) = done.await else { return };
        for job in jobs.iter().filter(|job| !done.lost.contains(&job.id)) {
            self.record(self.job_name(payload(job)), started_at, RecipeEvent::Done);
        }
    }

    async fn end_one_by_call(&mut self, life: &Incarnation, job: Job) {
        let (started_at, name) = (self.now(), self.job_name(payload(&job)));
        let (queue, fencing_token) = (SHARED_QUEUE.queue.to_owned(), job.fencing_token);
        match self.rng.random_range(0..100) {
            0..75 => {
                let request = AcknowledgeJobRequest {
                    queue,
                    fencing_token,
                    results: vec![self.result(&job)],
                    id: job.id,
                    ..AcknowledgeJobRequest::default()
                };
                let done = self.call_with_retries(life, "queue", request, method!(acknowledge_job));
                if done.await.is_ok() {
                    self.record(&name, started_at, RecipeEvent::Done);
                }
            }
            75..95 => {
                let request = FailJobRequest {
                    queue,
                    id: job.id,
                    fencing_token,
                    reason: "as planned".to_owned(),
                    attempts: if self.carelessly { 1 } else { ATTEMPTS },
                    retry_ms: Some(self.rng.random_range(30..=200)),
                    ..FailJobRequest::default()
                };
                let failed = self.call_with_retries(life, "queue", request, method!(fail_job));
                if failed.await.is_ok_and(|failed| failed.dead) {
                    self.record(&name, started_at, RecipeEvent::GaveUp);
                }
            }
            _ => {
                let request = ReturnJobRequest {
                    queue,
                    id: job.id,
                    fencing_token,
                    ..ReturnJobRequest::default()
                };
                let returned = self.call_with_retries(life, "queue", request, method!(return_job));
                // If this fails, the visibility timeout expires.
                let _ = returned.await;
            }
        }
    }

    /// Drains the queue, then records the dead-lettered jobs and the remaining count.
    pub(super) async fn settle(&mut self, life: &Incarnation, limit: Instant) -> Result<(), Error> {
        let queue = self.queue(life)?;
        while !queue.is_empty().await? {
            if Instant::now() >= limit {
                return Ok(());
            }
            if let Err((name, started_at, error)) = self.work(life).await {
                self.failed(name, started_at, &error);
                if !life.session.is_alive() {
                    return Err(error);
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        let started_at = self.now();
        for dead in dead_jobs(&queue).await? {
            let payload = String::from_utf8_lossy(&dead.payload).into_owned();
            let (id, attempts) = (dead.id.to_string(), dead.attempts);
            self.record(
                self.job_name(&payload),
                started_at,
                RecipeEvent::Dead { id, attempts },
            );
        }
        self.record(self.queue_names().queue, started_at, RecipeEvent::Drained);
        match self.role {
            Role::Queue => Ok(()),
            _ => self.total(life).await,
        }
    }
}
