//! Driver for the `baton.v1` gRPC API.

use std::time::Duration;

use baton_client::Client;
use baton_proto::v1::{
    self as pb, baton_client::BatonClient, hold_request::What, hold_response::Event,
};
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::conformance::driver::*;
use crate::conformance::harness::until_keys;

pub struct Grpc {
    pub baton: BatonClient<Channel>,
    store: Client,
    /// Claims jobs with the unary `TakeJobs` instead of a `Hold` stream.
    polling: bool,
}

/// Calls an RPC with the given request fields and returns the response.
macro_rules! rpc {
    ($driver:expr, $method:ident, $request:ident { $($field:ident $(: $value:expr)?),* }) => {{
        #[allow(clippy::needless_update, reason = "some calls set every field")]
        let request = pb::$request { $($field $(: $value)?,)* ..Default::default() };
        $driver.baton.clone().$method(request).await?.into_inner()
    }};
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        match status.code() {
            _ if status.message().contains("lease") => Self::Revoked,
            Code::Aborted => Self::NotAcquired,
            Code::InvalidArgument => Self::Invalid,
            Code::FailedPrecondition if status.message().contains("permits") => {
                Self::TooManyPermits
            }
            Code::ResourceExhausted => Self::QueueFull,
            _ => Self::Other(status.to_string()),
        }
    }
}

pub fn millis(duration: Duration) -> u32 {
    duration.as_millis().try_into().unwrap()
}

fn payload(job: &pb::Job) -> String {
    match &job.content {
        Some(pb::job::Content::Text(text)) => text.clone(),
        other => panic!("the payload is not text: {other:?}"),
    }
}

/// Returns the `Hold` request for a resource, and the retry backoff of a job in milliseconds.
pub fn hold_request(
    name: &str,
    resource: Resource,
    timeout: Option<Duration>,
) -> (pb::HoldRequest, Option<u64>) {
    let (mut request, mut retry_ms) = (pb::HoldRequest::default(), None);
    (request.ttl_ms, request.wait_ms) = (millis(TTL), timeout.map(millis));
    // The driver releases a hold by dropping its stream.
    request.keep_on_disconnect = Some(false);
    let what = match resource {
        Resource::Lock => What::Lock,
        Resource::SharedLock => {
            request.read = true;
            What::Lock
        }
        Resource::LockWith(other) => {
            request.also = vec![other];
            What::Lock
        }
        Resource::Permits(permits, limit) => {
            (request.permits, request.limit) = (permits, limit);
            What::Semaphore
        }
        Resource::Leadership(value, priority) => {
            (request.value, request.priority) = (value.into(), priority.map(u32::from));
            What::Election
        }
        Resource::Job => What::Queue,
        Resource::RetriedJob(attempts, backoff) => {
            (request.attempts, retry_ms) = (attempts, Some(millis(backoff).into()));
            request.value = LABEL.into();
            What::Queue
        }
        Resource::Instance(address, zone) => {
            let instance = request.instance.insert(pb::Instance::default());
            instance.address = address.into();
            instance.metadata.insert("zone".into(), zone.into());
            What::Service
        }
        Resource::Member(member, value) => {
            (request.member, request.value) = (member.into(), value.into());
            What::Group
        }
    };
    request.what = Some(what(name.into()));
    (request, retry_ms)
}

/// Reads a `Hold` stream until it reports a grant or a loss.
async fn next_grant(stream: &mut Streaming<pb::HoldResponse>) -> Result<pb::Held, Error> {
    loop {
        let response = stream.message().await?.expect("the stream is open");
        let is_lost = matches!(response.event, Some(Event::Lost(_)));
        assert_eq!(response.safe_ms == 0, is_lost, "{response:?}");
        match response.event {
            Some(Event::Held(held)) => return Ok(held),
            Some(Event::Lost(lost)) => {
                assert_eq!(stream.message().await?, None, "a loss ends the stream");
                return Err(match &*lost.reason {
                    "somebody else released it" => Error::Removed,
                    "its lease has expired, or somebody revoked it" => Error::Revoked,
                    _ => Error::Other(lost.reason),
                });
            }
            _ => {}
        }
    }
}

/// Reads a stream to its end and returns the last message.
async fn last<T>(mut stream: Streaming<T>) -> Result<T, Error> {
    let mut last = None;
    while let Some(message) = stream.message().await? {
        last = Some(message);
    }
    Ok(last.expect("at least one message"))
}

impl Grpc {
    pub fn new(url: &str, polling: bool) -> Self {
        let baton = BatonClient::new(baton_test_cluster::client::Client::new(url).channel());
        let store = Client::new([url]).unwrap();
        Self {
            baton,
            store,
            polling,
        }
    }

    /// Runs `work` for a claimed job, and reports the outcome. `retry` has the maximum number of attempts and the backoff.
    pub async fn run_job(
        &self,
        name: &str,
        job: pb::Job,
        retry: (u32, Option<u64>),
        work: Work,
    ) -> Reply {
        let grant = Grant {
            token: job.fencing_token,
            key: format!("baton.recipes/queue/{name}/claim/{}", job.id),
            payload: payload(&job),
            attempt: job.attempt,
            last_error: job.last_error,
            ..Grant::default()
        };
        let (queue, id, fencing_token) = (name.into(), job.id, job.fencing_token);
        Ok(match work.run(grant).await {
            Ending::Done => empty(
                rpc! { self, acknowledge_job, AcknowledgeJobRequest { queue, id, fencing_token } },
            ),
            Ending::Return => {
                empty(rpc! { self, return_job, ReturnJobRequest { queue, id, fencing_token } })
            }
            Ending::Fail(code) => {
                let ((attempts, retry_ms), reason) = (retry, failure_reason(code));
                let failed = rpc! { self, fail_job, FailJobRequest {
                    queue, id, fencing_token, reason, attempts, retry_ms
                } };
                if failed.dead { "dead" } else { "retry" }.into()
            }
        })
    }
}

#[tonic::async_trait]
impl Driver for Grpc {
    async fn hold(
        &self,
        name: &str,
        resource: Resource,
        timeout: Option<Duration>,
        work: Work,
    ) -> Reply {
        let (request, retry_ms) = hold_request(name, resource, timeout);
        let attempts = request.attempts;
        if self.polling {
            let (wait_ms, time_limit_ms) = (millis(timeout.unwrap_or(TTL)), millis(TTL));
            let mut taken = rpc! { self, take_jobs, TakeJobsRequest {
                queue: name.into(), wait_ms, time_limit_ms, attempts
            } };
            let job = taken.jobs.pop().ok_or(Error::NotAcquired)?;
            return self.run_job(name, job, (attempts, retry_ms), work).await;
        }
        let mut stream = self.baton.clone().hold(request).await?.into_inner();
        let held = next_grant(&mut stream).await?;
        if let Some(job) = held.job {
            let reply = self.run_job(name, job, (attempts, retry_ms), work).await;
            assert!(
                next_grant(&mut stream).await.is_err(),
                "the stream ends with the job"
            );
            return reply;
        }
        let mut grant = Grant::default();
        (grant.token, grant.key) = (held.fencing_token, text(&held.key));
        tokio::select! {
            _ = work.run(grant) => drop(stream),
            lost = next_grant(&mut stream) => return Err(lost.unwrap_err()),
        }
        // The server releases the hold asynchronously after the call is cancelled.
        until_keys(&self.store, &text(&held.key), 0).await;
        Ok(String::new())
    }

    async fn call(&self, name: &str, call: Call) -> Reply {
        use pb::line_request::Of;
        let name = name.to_owned();
        Ok(match call {
            Call::Tokens => {
                let line = rpc! { self, line, LineRequest { of: Some(Of::Lock(name)) } };
                list(line.places.iter().map(|it| it.fencing_token))
            }
            Call::ForceRelease(fencing_token) => {
                let of = Some(pb::release_request::Of::Lock(name));
                let response = rpc! { self, release, ReleaseRequest { of, fencing_token } };
                response
                    .released
                    .then(String::new)
                    .ok_or(Error::NoSuchHold)?
            }
            Call::Semaphore => {
                let line = rpc! { self, line, LineRequest { of: Some(Of::Semaphore(name)) } };
                semaphore_state(
                    line.limit,
                    line.places.iter().map(|it| (it.holds, it.permits)),
                )
            }
            Call::SetLimit(limit) => {
                empty(rpc! { self, set_limit, SetLimitRequest { semaphore: name, limit } })
            }
            Call::Candidates => {
                let line = rpc! { self, line, LineRequest { of: Some(Of::Election(name)) } };
                list(
                    line.places
                        .iter()
                        .chain(&line.candidates)
                        .map(|it| &it.value),
                )
            }
            Call::Add(add) => {
                let sum = rpc! { self, count, CountRequest { counter: name, add } };
                assert_eq!(sum.before + add, sum.value);
                sum.value.to_string()
            }
            Call::Arrive(who, count) => {
                let (latch, who) = (name, who.into());
                let latch =
                    rpc! { self, arrive_at_latch, ArriveAtLatchRequest { latch, count, who } };
                latch.missing.to_string()
            }
            Call::AwaitLatch(count) => {
                let states =
                    rpc! { self, wait_at_latch, WaitAtLatchRequest { latch: name, count } };
                assert_eq!(last(states).await?.missing, 0);
                String::new()
            }
            Call::ResetLatch => {
                empty(rpc! { self, reset_latch, ResetLatchRequest { latch: name } })
            }
            Call::CloseBarrier => {
                empty(rpc! { self, close_barrier, BarrierRequest { barrier: name } })
            }
            Call::OpenBarrier => {
                empty(rpc! { self, open_barrier, BarrierRequest { barrier: name } })
            }
            Call::AwaitBarrier => {
                let states = rpc! { self, wait_at_barrier, BarrierRequest { barrier: name } };
                assert!(last(states).await?.open);
                String::new()
            }
            Call::BarrierState => {
                let mut states = rpc! { self, wait_at_barrier, BarrierRequest { barrier: name } };
                barrier_state(states.message().await?.unwrap().open)
            }
            Call::Instances => {
                let found = rpc! { self, find_service, FindServiceRequest { service: name } };
                let all = found.instances.iter();
                list(all.map(|it| format!("{} {}", it.address, it.metadata["zone"])))
            }
            Call::Members => {
                let group = rpc! { self, list_group, ListGroupRequest { group: name } };
                let all = group.members.iter();
                list(all.map(|it| format!("{} {}", it.member, it.value)))
            }
            Call::Push(job) => {
                rpc! { self, push_job, PushJobRequest {
                    queue: name,
                    content: Some(pb::push_job_request::Content::Text(job.payload.into())),
                    priority: job.priority.map(u32::from),
                    delay_ms: job.delay.map_or(0, millis).into(),
                    group: job.group.unwrap_or_default().into(),
                    key: job.key.unwrap_or_default().into(),
                    capacity: job.capacity.unwrap_or_default()
                } }
                .id
            }
            Call::JobCounts => {
                let jobs = rpc! { self, queue_stats, QueueStatsRequest { queue: name } };
                job_counts([jobs.free, jobs.taken, jobs.delayed, jobs.behind, jobs.dead])
            }
            Call::DeadJobs => {
                let dead = rpc! { self, dead_jobs, DeadJobsRequest { queue: name } };
                let jobs = dead.jobs.into_iter().filter_map(|dead| dead.job);
                list(jobs.map(|it| format!("{} {} {}", payload(&it), it.attempt, it.last_error)))
            }
            Call::Revive(id) => {
                let jobs =
                    rpc! { self, revive_jobs, ReviveJobsRequest { queue: name, ids: vec![id] } };
                jobs.revived.to_string()
            }
            Call::Discard(id) => {
                let jobs =
                    rpc! { self, discard_jobs, DiscardJobsRequest { queue: name, ids: vec![id] } };
                jobs.discarded.to_string()
            }
            call => self.manage(name, call).await?,
        })
    }
}

impl Grpc {
    async fn manage(&self, queue: String, call: Call) -> Reply {
        let state = |name: &&str| pb::JobState::from_str_name(&name.to_uppercase()).unwrap() as i32;
        Ok(match call {
            Call::ReviveAll => rpc! { self, revive_jobs, ReviveJobsRequest { queue, all: true } }
                .revived
                .to_string(),
            Call::DiscardAll => {
                rpc! { self, discard_jobs, DiscardJobsRequest { queue, all: true } }
                    .discarded
                    .to_string()
            }
            Call::SetPolicy(new) => {
                let policy = Some(pb::QueuePolicy {
                    attempts: new.attempts,
                    backoff_ms: new.backoff.map(|time| millis(time).into()),
                    capacity: new.capacity,
                    dead_retention_ms: new.dead_retention.map(|time| millis(time).into()),
                    concurrency: new.concurrency,
                    ..pb::QueuePolicy::default()
                });
                let response =
                    rpc! { self, set_queue_policy, SetQueuePolicyRequest { queue, policy } };
                let policy = response.policy.unwrap();
                Policy::describe(policy.attempts, policy.capacity)
            }
            Call::ResetPolicy => {
                empty(rpc! { self, set_queue_policy, SetQueuePolicyRequest { queue, reset: true } })
            }
            Call::Pause => empty(rpc! { self, pause_queue, PauseQueueRequest { queue } }),
            Call::Resume => empty(rpc! { self, resume_queue, ResumeQueueRequest { queue } }),
            Call::QueueStatus => {
                let page = rpc! { self, list_queues, ListQueuesRequest { most: 1000 } };
                queue_status(
                    page.queues
                        .iter()
                        .find(|it| it.queue == queue)
                        .map(|it| it.paused),
                )
            }
            Call::Jobs(name) => {
                let (mut after, mut jobs) = (String::new(), Vec::new());
                loop {
                    let page = rpc! { self, list_jobs, ListJobsRequest {
                        queue: queue.clone(), state: state(&name), after, most: 2
                    } };
                    jobs.extend(page.jobs.iter().flat_map(|it| &it.job).map(payload));
                    after = page.next;
                    if after.is_empty() {
                        break list(jobs);
                    }
                }
            }
            Call::Inspect(id) => match self
                .baton
                .clone()
                .get_job(pb::GetJobRequest { queue, id })
                .await
            {
                Err(status) if status.code() == Code::NotFound => "not found".into(),
                response => {
                    let info = response?.into_inner();
                    let (state, job) =
                        (info.state().as_str_name().to_lowercase(), info.job.unwrap());
                    job_summary(
                        &payload(&job),
                        &state,
                        job.attempt,
                        &job.last_error,
                        job.enqueued_ms > 0,
                    )
                }
            },
            Call::Cancel(ids) => rpc! { self, cancel_jobs, CancelJobsRequest { queue, ids } }
                .cancelled
                .to_string(),
            Call::RunNow(ids) => rpc! { self, run_jobs_now, RunJobsNowRequest { queue, ids } }
                .promoted
                .to_string(),
            Call::Purge(states) => {
                let states = states.iter().map(state).collect();
                rpc! { self, purge_queue, PurgeQueueRequest { queue, states } }
                    .purged
                    .to_string()
            }
            other => unreachable!("{other:?} is not a management call"),
        })
    }
}
