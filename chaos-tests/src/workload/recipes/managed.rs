//! The `jobs` workload: a queue with a stored policy that an operator pauses, resumes and cancels jobs in, and a schedule that
//! ticks every second. Workers pass no options, so only the policy limits them. The options of jobs are in
//! [`pipeline`](super::pipeline).

use baton_proto::v1::job_result::Content;
use baton_proto::v1::schedule::Missed;
use baton_proto::v1::{self as rpc, JobState, QueuePolicy};
use rand::RngExt;
use tokio::time::Instant;

use super::rpc::method;
use super::{Actor, Incarnation, STUCK_AFTER};
use crate::history::RecipeEvent;

/// The queue that has a policy.
pub const QUEUE: &str = "managed";
/// The policy's maximum attempts.
pub const ATTEMPTS: u32 = 2;
/// The policy's limit on claimed jobs.
pub const CONCURRENCY: u32 = 4;
/// Prefix of the results, which end in the job's id.
pub const RESULTS: &str = "recipes/managed/";
/// The queue that the schedule pushes to.
pub const TICKS: &str = "ticks";

const SCHEDULE: &str = "each-second";
/// Bounds the jobs of both queues. A clock that jumps ahead makes many ticks due at once.
const CAPACITY: u64 = 30;

impl Actor {
    /// Stores the policies and the schedule. Returns false if the load ends first.
    pub(super) async fn set_up_queues(&mut self) -> bool {
        while !self.context.stopped() {
            if let Some(life) = self.begin().await
                && self.try_set_up(&life).await.is_some()
            {
                return true;
            }
        }
        false
    }

    async fn try_set_up(&mut self, life: &Incarnation) -> Option<()> {
        for queue in [QUEUE, TICKS] {
            let request = rpc::SetQueuePolicyRequest {
                queue: queue.to_owned(),
                policy: Some(QueuePolicy {
                    attempts: Some(ATTEMPTS),
                    backoff_ms: Some(100),
                    time_limit_ms: Some(1000),
                    capacity: Some(CAPACITY),
                    concurrency: Some(CONCURRENCY),
                    ..QueuePolicy::default()
                }),
                ..rpc::SetQueuePolicyRequest::default()
            };
            self.call_with_retries(life, queue, request, method!(set_queue_policy))
                .await
                .ok()?;
        }
        let schedule = Some(rpc::Schedule {
            queue: TICKS.to_owned(),
            name: SCHEDULE.to_owned(),
            cron: "* * * * * *".to_owned(),
            missed: Some(Missed::All.into()),
            ..rpc::Schedule::default()
        });
        let request = rpc::SetScheduleRequest { schedule };
        self.call_with_retries(life, TICKS, request, method!(set_schedule))
            .await
            .ok()
            .map(drop)
    }

    /// Deletes the schedule, so that the store stops changing before the final reads.
    pub(super) async fn delete_schedule(&mut self) {
        let limit = Instant::now() + STUCK_AFTER;
        while Instant::now() < limit {
            let Some(life) = self.begin().await else {
                continue;
            };
            let (queue, name) = (TICKS.to_owned(), SCHEDULE.to_owned());
            let request = rpc::DeleteScheduleRequest { queue, name };
            if self
                .call_with_retries(&life, TICKS, request, method!(delete_schedule))
                .await
                .is_ok()
            {
                return;
            }
        }
    }

    /// Makes one call as a producer, an operator or a worker. The checker reads most outcomes from the witness.
    pub(super) async fn managed_step(&mut self, life: &Incarnation) {
        let queue = QUEUE.to_owned();
        match self.rng.random_range(0..100) {
            0..25 => {
                let jobs = vec![rpc::NewJob::default(); self.rng.random_range(1..=4)];
                let request = rpc::PushJobsRequest {
                    queue,
                    jobs,
                    ..rpc::PushJobsRequest::default()
                };
                let _ = self
                    .call_with_retries(life, QUEUE, request, method!(push_jobs))
                    .await;
            }
            25..31 => {
                let request = rpc::PauseQueueRequest { queue };
                let _ = self
                    .call_with_retries(life, QUEUE, request, method!(pause_queue))
                    .await;
            }
            31..45 => {
                let request = rpc::ResumeQueueRequest { queue };
                let _ = self
                    .call_with_retries(life, QUEUE, request, method!(resume_queue))
                    .await;
            }
            45..58 => self.cancel_a_job(life).await,
            58..60 => {
                let request = rpc::PurgeQueueRequest {
                    queue: TICKS.to_owned(),
                    ..Default::default()
                };
                let _ = self
                    .call_with_retries(life, TICKS, request, method!(purge_queue))
                    .await;
            }
            _ => self.work_by_policy(life).await,
        }
    }

    async fn cancel_a_job(&mut self, life: &Incarnation) {
        let states = [JobState::Available, JobState::Claimed, JobState::Delayed];
        let request = rpc::ListJobsRequest {
            queue: QUEUE.to_owned(),
            state: states[self.rng.random_range(0..states.len())].into(),
            most: 1,
            ..rpc::ListJobsRequest::default()
        };
        let listed = self
            .call_with_retries(life, QUEUE, request, method!(list_jobs))
            .await;
        let first = listed.ok().and_then(|mut page| page.jobs.pop()?.job);
        let Some(job) = first else { return };
        let (started_at, queue, ids) = (self.now(), QUEUE.to_owned(), vec![job.id.clone()]);
        let request = rpc::CancelJobsRequest { queue, ids };
        let response = self
            .call_with_retries(life, QUEUE, request, method!(cancel_jobs))
            .await;
        if response.is_ok_and(|response| response.cancelled == 1) {
            self.record(QUEUE, started_at, RecipeEvent::Cancelled(job.id));
        }
    }

    /// Claims jobs twice in a row, and acknowledges, fails or abandons each.
    async fn work_by_policy(&mut self, life: &Incarnation) {
        let (mut session, mut done) = (0, Vec::new());
        for limit in [self.rng.random_range(1..=CONCURRENCY + 1), 1, 0] {
            let request = rpc::NextJobsRequest {
                queue: QUEUE.to_owned(),
                most: Some(limit),
                wait_ms: if limit > 1 {
                    self.rng.random_range(0..=1) * 200
                } else {
                    0
                },
                session,
                acknowledge: std::mem::take(&mut done),
                ..rpc::NextJobsRequest::default()
            };
            let Ok(next) = self
                .call_with_retries(life, QUEUE, request, method!(next_jobs))
                .await
            else {
                return;
            };
            if next.jobs.is_empty() {
                return;
            }
            session = next.session;
            self.context.rest(&mut self.rng).await;
            for rpc::Job {
                id, fencing_token, ..
            } in next.jobs
            {
                match self.rng.random_range(0..100) {
                    0..50 => {
                        let (key, content) =
                            (format!("{RESULTS}{id}"), Some(Content::Text(self.unique())));
                        let results = vec![rpc::JobResult {
                            key,
                            content,
                            delete: false,
                        }];
                        done.push(rpc::DoneJob {
                            id,
                            fencing_token,
                            results,
                            ..rpc::DoneJob::default()
                        });
                    }
                    50..97 => {
                        let queue = QUEUE.to_owned();
                        let request = rpc::FailJobRequest {
                            queue,
                            id,
                            fencing_token,
                            ..rpc::FailJobRequest::default()
                        };
                        let _ = self
                            .call_with_retries(life, QUEUE, request, method!(fail_job))
                            .await;
                    }
                    _ => {}
                }
            }
        }
    }
}
